//! Positions in MQTT: the user properties with which a client asks for them, and gets them.
//!
//! Owns: their names and texts. Does not: decide who gets positions; the session's partition does.
//! Invariants: a message's position is its first user property, so a publisher cannot forge it.
//! See: docs/decisions/0058-flow-sessions.md.

use std::fmt::Write;

use bytes::{BufMut, BytesMut};
use quorate_codec::{Connect, Text};
use quorate_state::MessagePosition;
use quorate_state::site::Origin;

use super::{DurableSession, text};
use crate::edge::Lineage;

const POSITION: &str = "quorate-position";
const SESSION: &str = "quorate-session";

/// The identifier of a user property (MQTT 5, 2.2.2.2).
const USER_PROPERTY: u8 = 0x26;

/// Whether a CONNECT asks for positions.
pub(super) fn are_wanted(connect: &Connect) -> bool {
    has_flag(connect, POSITION)
}

/// Whether a CONNECT has a user property with the value `1`.
pub(super) fn has_flag(connect: &Connect, flag: &str) -> bool {
    connect.user_properties.iter().any(|(name, value)| name.as_str() == flag && value.as_str() == "1")
}

/// The property of CONNACK that says what the positions count in.
pub(super) fn session_property(lineage: &Lineage, session: DurableSession) -> (Text, Text) {
    let mut value =
        format!("history={} partition={} epoch={}", lineage.history, session.group, session.epoch);
    // Writing to a string cannot fail.
    if let Some(position) = lineage.acknowledged {
        let _ = write!(value, " acknowledged={position}");
    }
    if lineage.switched > 0 {
        let _ = write!(value, " switched={}", lineage.switched);
    }
    for (history, cut) in &lineage.ancestors {
        let _ = write!(value, " parent={history}:{cut}");
    }
    (Text::from_static(SESSION), text(&value))
}

/// The encoded properties of a message, with its position before the publisher's. An origin follows the position, after a space.
pub(super) fn prepend(position: MessagePosition, origin: Option<Origin>, properties: &[u8]) -> BytesMut {
    const NAME_BYTES: u16 = 16;
    const POSITION_BYTES: u16 = 24;
    const _: () = assert!(POSITION.len() == NAME_BYTES as usize);
    let origin = origin.map(|origin| format!(" {origin}")).unwrap_or_default();
    let value_bytes = POSITION_BYTES + u16::try_from(origin.len()).expect("an origin is three numbers");
    let mut out = BytesMut::with_capacity(usize::from(5 + NAME_BYTES + value_bytes) + properties.len());
    out.put_u8(USER_PROPERTY);
    out.put_u16(NAME_BYTES);
    out.put_slice(POSITION.as_bytes());
    out.put_u16(value_bytes);
    // The buffer grows, so writing cannot fail.
    let _ = write!(out, "{position}{origin}");
    out.put_slice(properties);
    out
}
