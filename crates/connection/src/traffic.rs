//! What went through a connection: packets and messages in both directions.
//!
//! Owns: [`Traffic`]. Does not: count bytes of the socket; the shell does.
//! Invariants: a packet counts when it was decoded, or added to the output; it counts once.

use quorate_codec::Vacant;

/// Counts since they were last taken, see [`crate::Connection::take_traffic`].
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Traffic {
    /// Packets from the client, of any type.
    pub packets_in: u64,
    /// Packets to the client, of any type.
    pub packets_out: u64,
    /// PUBLISH packets from the client.
    pub publishes_in: u64,
    /// Bytes of their payloads.
    pub publish_bytes_in: u64,
    /// PUBLISH packets to the client.
    pub publishes_out: u64,
    /// Bytes of their payloads.
    pub publish_bytes_out: u64,
}

impl Vacant for Traffic {
    fn vacant<'a>() -> &'a Self {
        &Traffic {
            packets_in: 0,
            packets_out: 0,
            publishes_in: 0,
            publish_bytes_in: 0,
            publishes_out: 0,
            publish_bytes_out: 0,
        }
    }

    fn is_vacant(&self) -> bool {
        self == Self::vacant()
    }
}
