//! Writes messages for the client, at once or in pieces.
//!
//! Invariants: a PUBLISH that is refused leaves no byte in the output. Limits: `SHARED_PAYLOAD_BYTES_MIN`, the client's window and packet size.
//! See: docs/decisions/0097-large-messages-are-pulled-in-pieces.md.

use bytes::Bytes;
use quorate_codec::{PublishParts, PublishQoS, ReasonCode};

use super::{Connection, Phase};
use crate::close::Explanation;
use crate::delivery::{Delivery, NotSent, parts};
use crate::flow_control::Awaits;
use crate::limits::SHARED_PAYLOAD_BYTES_MIN;
use crate::topic_alias::Naming;

impl Connection {
    /// Sends a message.
    ///
    /// # Errors
    /// [`NotSent`], and nothing was sent.
    ///
    /// # Panics
    /// If bytes are missing from a message of QoS 0, or from two messages at once.
    pub fn deliver(&mut self, delivery: &Delivery<'_>) -> Result<(), NotSent> {
        if self.phase != Phase::Open {
            return Err(NotSent::Closed);
        }
        if let Some(packet_id) = delivery.qos.packet_id() {
            if self.outbound.awaits(packet_id).is_some() {
                return Err(self.identifier_in_use());
            }
            if self.outbound.room() == 0 {
                return Err(NotSent::WindowFull);
            }
        }
        let mut naming = self.outbound_aliases.naming(delivery.topic);
        if !self.write_publish(delivery, naming) {
            // Setting an alias takes more bytes than the name alone.
            if !matches!(naming, Naming::Set(_)) || !self.write_publish(delivery, Naming::Name) {
                return Err(NotSent::TooLarge);
            }
            naming = Naming::Name;
        }
        if let Naming::Set(alias) = naming {
            self.outbound_aliases.set(delivery.topic, alias);
        }
        match delivery.qos {
            PublishQoS::AtMostOnce => {}
            PublishQoS::AtLeastOnce(packet_id) => self.outbound.begin(packet_id, Awaits::PubAck),
            PublishQoS::ExactlyOnce(packet_id) => self.outbound.begin(packet_id, Awaits::PubRec),
        }
        Ok(())
    }

    /// Whether the end of a delivery's payload is still missing.
    pub fn lacks_payload(&self) -> bool {
        self.output.incomplete().is_some()
    }

    /// Adds the next bytes of that payload. More than are missing end the connection.
    pub fn continue_payload(&mut self, piece: Bytes) {
        if !self.output.fill_gap(piece) {
            // A defect elsewhere, maybe on another node: the client starts anew.
            self.fail(ReasonCode::UNSPECIFIED_ERROR, Explanation::text("payload longer than announced"));
        }
    }

    /// Whether the PUBLISH was written: one that the client is too small for is not [MQTT-3.1.2-24].
    fn write_publish(&mut self, delivery: &Delivery<'_>, naming: Naming) -> bool {
        let Delivery { payload, missing_bytes, .. } = *delivery;
        let (before, payload_bytes) = (self.output.len(), payload.len() + missing_bytes);
        let is_shared = payload.len() >= SHARED_PAYLOAD_BYTES_MIN;
        let copied: &[u8] = if is_shared { &[] } else { payload };
        let (head, following_bytes) =
            (PublishParts { payload: copied, ..parts(delivery, naming) }, payload_bytes - copied.len());
        let written =
            quorate_codec::encode_publish_head(&head, following_bytes, self.version, self.output.end());
        if !self.keep_if_it_fits(before, written.is_ok(), following_bytes) {
            return false;
        }
        if is_shared {
            self.output.share(payload);
        }
        if missing_bytes > 0 {
            let packet_id = delivery.qos.packet_id().expect("only a message that is kept can be continued");
            self.output.leave_gap(packet_id, missing_bytes);
        }
        self.traffic.publishes_out += 1;
        self.traffic.publish_bytes_out += payload_bytes as u64;
        if let Some(observer) = &mut self.observer {
            observer.note_delivery(delivery, self.output.len() - before);
        }
        true
    }
}
