//! The messages of a bridge that its archive does not have yet.
//!
//! Owns: their order, and the bound on those of QoS 0. Does not: store them.
//! Invariants: the relay sees a message only after it is archived. Limits: the session's window; `OUTBOX_QOS0_BYTES_MAX`.

use jiff::Timestamp;
use quorate_codec::{Publish, PublishQoS};
use tokio::time::Instant;

use super::limits::{MESSAGE_OVERHEAD_BYTES, OUTBOX_QOS0_BYTES_MAX};
use crate::message::Message;

#[derive(Default)]
pub struct Unarchived {
    /// Each with the time at which it came, from which its expiry counts.
    packets: Vec<(Publish, Instant)>,
    /// The last of those, which are in no batch yet.
    waiting: Vec<Message>,
    qos0_bytes: usize,
}

impl Unarchived {
    /// Takes a PUBLISH, or says what the cluster did wrong. Returns false for one of QoS 0 that finds no room.
    pub fn push(
        &mut self,
        publish: Publish,
        (now, time): (Instant, Timestamp),
    ) -> Result<bool, &'static str> {
        let bytes = qos0_bytes(&publish);
        if bytes > 0 && self.qos0_bytes > 0 && self.qos0_bytes + bytes > OUTBOX_QOS0_BYTES_MAX {
            return Ok(false);
        }
        self.waiting.push(Message::of(publish.clone(), time)?);
        self.packets.push((publish, now));
        self.qos0_bytes += bytes;
        Ok(true)
    }

    /// How many messages wait for a batch, and the bytes of their payloads.
    pub fn waiting(&self) -> (usize, usize) {
        (self.waiting.len(), self.waiting.iter().map(|message| message.payload.len()).sum())
    }

    pub fn take_batch(&mut self) -> Vec<Message> {
        std::mem::take(&mut self.waiting)
    }

    /// The first so many are archived. Returns them for the relay.
    pub fn archived(&mut self, count: usize) -> Vec<(Publish, Instant)> {
        let packets: Vec<_> = self.packets.drain(..count.min(self.packets.len())).collect();
        self.qos0_bytes -= packets.iter().map(|(publish, _)| qos0_bytes(publish)).sum::<usize>();
        packets
    }

    /// Messages of QoS 0 that end with the connection.
    pub fn qos0_count(&self) -> u64 {
        self.packets.iter().filter(|(publish, _)| publish.qos == PublishQoS::AtMostOnce).count() as u64
    }
}

fn qos0_bytes(publish: &Publish) -> usize {
    if publish.qos == PublishQoS::AtMostOnce { publish.payload.len() + MESSAGE_OVERHEAD_BYTES } else { 0 }
}

#[cfg(test)]
mod tests {
    use quorate_client::{publish_packet, topic_name};

    use super::*;

    #[test]
    fn qos_0_is_bounded_until_it_is_archived() {
        let publish = publish_packet(
            topic_name("a").unwrap(),
            vec![0; OUTBOX_QOS0_BYTES_MAX / 3].into(),
            PublishQoS::AtMostOnce,
        );
        let push = |unarchived: &mut Unarchived| {
            unarchived.push(publish.clone(), (Instant::now(), Timestamp::UNIX_EPOCH)).unwrap()
        };
        let mut unarchived = Unarchived::default();
        assert!(push(&mut unarchived) && unarchived.take_batch().len() == 1);
        assert!(push(&mut unarchived) && !push(&mut unarchived));
        assert_eq!((unarchived.archived(1).len(), unarchived.qos0_count()), (1, 1));
        assert!(push(&mut unarchived));
    }
}
