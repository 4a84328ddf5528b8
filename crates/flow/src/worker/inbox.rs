//! The messages that a worker has received and not settled.
//!
//! Owns: their order, their packet identifiers, and the bound on those of QoS 0. Does not: read, write or send.
//! Invariants: a packet identifier is released only when its message is settled, and in the order received; every message of QoS 0
//! is settled or counted as dropped. Limits: the session's window; `QOS0_MESSAGES_MAX`, `QOS0_BYTES_MAX`, `BATCH_MESSAGES_MAX`.

use std::collections::VecDeque;

use bytes::Bytes;
use jiff::Timestamp;
use quorate_codec::{PacketId, Publish, PublishQoS};

use super::limits::{BATCH_MESSAGES_MAX, QOS0_BYTES_MAX, QOS0_MESSAGES_MAX};
use crate::message::Message;
use crate::position::Position;

/// What waits for the database, and what for the broker.
#[derive(Default)]
pub struct Inbox {
    waiting: VecDeque<Message>,
    /// Of the messages with a position, waiting or in a batch.
    packet_ids: VecDeque<PacketId>,
    /// Of the messages that an archive has, and a table may lack.
    archived: VecDeque<(Position, PacketId)>,
    acknowledged: Vec<PacketId>,
    /// Bytes of the payloads that wait.
    payload_bytes: usize,
    /// Messages of QoS 0 that wait, and their bytes.
    qos0_waiting: (usize, usize),
    /// Those that wait or are in a batch.
    qos0_unsettled: u64,
}

/// What became of a PUBLISH.
#[derive(PartialEq, Eq, Debug)]
pub enum Taken {
    Waits,
    /// It has QoS 0, and there is no room.
    Dropped,
}

impl Inbox {
    /// Takes a PUBLISH, or says what the broker did wrong. Without `takes_qos0` there is no room for QoS 0.
    pub fn take(
        &mut self,
        publish: Publish,
        takes_qos0: bool,
        received: Timestamp,
    ) -> Result<Taken, &'static str> {
        let qos = publish.qos;
        let message = Message::of(publish, received)?;
        match qos {
            PublishQoS::AtMostOnce => {
                let (messages, bytes) = self.qos0_waiting;
                let bytes = bytes + size(&message);
                if !takes_qos0 || messages >= QOS0_MESSAGES_MAX || (messages > 0 && bytes > QOS0_BYTES_MAX) {
                    return Ok(Taken::Dropped);
                }
                self.qos0_waiting = (messages + 1, bytes);
                self.qos0_unsettled += 1;
            }
            PublishQoS::AtLeastOnce(packet_id) => self.packet_ids.push_back(packet_id),
            PublishQoS::ExactlyOnce(_) => return Err("a message came with QoS 2"),
        }
        self.payload_bytes += message.payload.len();
        self.waiting.push_back(message);
        Ok(Taken::Waits)
    }

    /// Moves waiting messages to the end of a batch.
    pub fn fill(&mut self, batch: &mut Vec<Message>) {
        // A batch that is tried again must not gather what the bound on QoS 0 keeps out.
        if batch.iter().any(|message| message.position.is_none()) {
            return;
        }
        let count = BATCH_MESSAGES_MAX.saturating_sub(batch.len()).min(self.waiting.len());
        for message in self.waiting.drain(..count) {
            if message.position.is_none() {
                self.qos0_waiting = (self.qos0_waiting.0 - 1, self.qos0_waiting.1 - size(&message));
            }
            self.payload_bytes -= message.payload.len();
            batch.push(message);
        }
    }

    /// The first messages of the batch are committed: takes them out, and releases their packet identifiers.
    pub fn settle(&mut self, batch: &mut Vec<Message>, count: usize) {
        for message in batch.drain(..count.min(batch.len())) {
            match message.position {
                Some(_) => self.acknowledged.extend(self.packet_ids.pop_front()),
                None => self.qos0_unsettled -= 1,
            }
        }
    }

    /// How many messages wait, and the bytes of their payloads.
    pub fn waiting(&self) -> (usize, usize) {
        (self.waiting.len(), self.payload_bytes)
    }

    /// A whole batch is archived. Its packet identifiers wait for [`Inbox::release`].
    pub fn archive(&mut self, batch: Vec<Message>) {
        for message in batch {
            match message.position {
                Some(position) => self.archived.extend(self.packet_ids.pop_front().map(|id| (position, id))),
                None => self.qos0_unsettled -= 1,
            }
        }
    }

    /// Releases the archived messages up to a position, and then all others but the newest `held_max`.
    pub fn release(&mut self, through: Position, held_max: usize) {
        while let Some(&(position, packet_id)) = self.archived.front()
            && (position <= through || self.archived.len() > held_max)
        {
            self.archived.pop_front();
            self.acknowledged.push(packet_id);
        }
    }

    /// So many messages of QoS 0 were taken out of the batch, because their commit may have happened.
    pub fn give_up(&mut self, count: u64) {
        self.qos0_unsettled -= count;
    }

    /// The packet identifiers to acknowledge now.
    pub fn take_acknowledged(&mut self) -> Vec<PacketId> {
        std::mem::take(&mut self.acknowledged)
    }

    /// Messages of QoS 0 that end with the connection.
    pub fn qos0_unsettled(&self) -> u64 {
        self.qos0_unsettled
    }
}

fn size(message: &Message) -> usize {
    let properties =
        message.properties.iter().map(|(name, value)| name.len() + value.len() + 2 * size_of::<Bytes>());
    message.topic.as_str().len() + message.payload.len() + properties.sum::<usize>()
}

#[cfg(test)]
mod tests {
    use quorate_client::{publish_packet, text, topic_name};
    use quorate_codec::PublishProperties;

    use super::*;
    use crate::property::POSITION;

    fn publish(id: u16, positions: &[u64], payload: usize) -> Publish {
        let qos = PacketId::new(id).map_or(PublishQoS::AtMostOnce, PublishQoS::AtLeastOnce);
        let property = |index: &u64| {
            (text(POSITION).unwrap(), text(&Position { index: *index, offset: 0 }.to_string()).unwrap())
        };
        let properties = PublishProperties {
            user_properties: positions.iter().map(property).collect(),
            ..Default::default()
        };
        Publish {
            properties: Some(Box::new(properties)),
            ..publish_packet(topic_name("a").unwrap(), vec![0; payload].into(), qos)
        }
    }

    fn take(inbox: &mut Inbox, publish: Publish) -> Result<Taken, &'static str> {
        inbox.take(publish, true, Timestamp::UNIX_EPOCH)
    }

    #[test]
    fn only_the_first_property_of_a_qos_1_message_is_its_position() {
        let (mut inbox, mut batch) = (Inbox::default(), Vec::new());
        take(&mut inbox, publish(1, &[5, 99], 1)).unwrap();
        take(&mut inbox, publish(0, &[99], 1)).unwrap();
        assert!(take(&mut inbox, publish(2, &[], 1)).is_err());
        inbox.fill(&mut batch);
        let seen = batch
            .iter()
            .map(|message| (message.position.map(|position| position.index), message.properties.len()));
        assert_eq!(seen.collect::<Vec<_>>(), [(Some(5), 1), (None, 1)]);
    }

    #[test]
    fn only_settled_messages_are_acknowledged() {
        let (mut inbox, mut batch) = (Inbox::default(), Vec::new());
        for id in [7, 0, 8, 0, 9] {
            take(&mut inbox, publish(id, &[id.into()], 1)).unwrap();
        }
        inbox.fill(&mut batch);
        assert!(inbox.take_acknowledged().is_empty());
        inbox.settle(&mut batch, 3);
        assert_eq!(inbox.take_acknowledged().iter().map(|id| id.get()).collect::<Vec<_>>(), [7, 8]);
        assert_eq!((batch.len(), inbox.qos0_unsettled()), (2, 1));
    }

    #[test]
    fn archived_messages_wait_for_the_table_as_far_as_they_are_held() {
        let (mut inbox, mut batch) = (Inbox::default(), Vec::new());
        for id in [7, 0, 8, 9] {
            take(&mut inbox, publish(id, &[id.into()], 1)).unwrap();
        }
        inbox.fill(&mut batch);
        inbox.archive(batch);
        for (index, held_max, expected) in [(7, usize::MAX, 7), (7, 1, 8), (9, 1, 9)] {
            inbox.release(Position { index, offset: 0 }, held_max);
            assert_eq!(inbox.take_acknowledged(), [PacketId::new(expected).unwrap()]);
        }
        assert_eq!((inbox.qos0_unsettled(), inbox.waiting()), (0, (0, 0)));
    }

    #[test]
    fn qos_0_is_bounded_also_while_a_batch_is_tried_again() {
        let (mut inbox, mut batch) = (Inbox::default(), Vec::new());
        let mut taken = 0;
        for _ in 0..20 {
            taken +=
                usize::from(take(&mut inbox, publish(0, &[], QOS0_BYTES_MAX / 2 - 1)) == Ok(Taken::Waits));
            inbox.fill(&mut batch);
        }
        assert_eq!((taken, batch.len()), (3, 1));
        assert_eq!(take(&mut inbox, publish(1, &[1], 1)), Ok(Taken::Waits));
    }
}
