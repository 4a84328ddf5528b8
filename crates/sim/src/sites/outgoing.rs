//! A simulated publisher's open exchanges, and their packet identifiers.

use quorate_codec::{Packet, PacketId, Publish};

use crate::client::ack;

/// Messages of one publisher without an answer.
const UNANSWERED_MAX: u16 = 8;

/// A publisher's open exchanges, oldest first.
#[derive(Default)]
pub(super) struct Outgoing(Vec<Exchange>);

pub(super) struct Exchange {
    pub(super) packet_id: PacketId,
    /// The message and its packet, until the first answer.
    pub(super) unanswered: Option<(usize, Publish)>,
}

impl Outgoing {
    /// The lowest, so that a site which wrongly remembers one soon drops a message.
    pub(super) fn free_packet_id(&self) -> Option<PacketId> {
        (1..=UNANSWERED_MAX).filter_map(PacketId::new).find(|id| self.0.iter().all(|it| it.packet_id != *id))
    }

    pub(super) fn begin(&mut self, packet_id: PacketId, message: usize, publish: Publish) {
        self.0.push(Exchange { packet_id, unanswered: Some((message, publish)) });
    }

    pub(super) fn exchanges(&self) -> &[Exchange] {
        &self.0
    }

    /// Returns the message that a packet acknowledges, and the packet that must follow.
    pub(super) fn answer(&mut self, packet: &Packet) -> Option<(usize, Option<Packet>)> {
        let (Packet::PubAck(answer) | Packet::PubRec(answer) | Packet::PubComp(answer)) = packet else {
            return None;
        };
        let at = self.0.iter().position(|it| it.packet_id == answer.packet_id)?;
        let accepted = self.0[at].unanswered.take().filter(|_| !answer.reason.is_failure());
        let goes_on = accepted.is_some() && matches!(packet, Packet::PubRec(_));
        if !goes_on {
            self.0.remove(at);
        }
        Some((accepted?.0, goes_on.then(|| Packet::PubRel(ack(answer.packet_id)))))
    }
}
