//! The messages that a bridge has from the cluster, until the remote has them.
//!
//! Owns: their order, over any number of attempts; their expiry; the bound on those of QoS 0. Does not: read, write or acknowledge.
//! Invariants: an unsettled message of QoS 1 or 2 is handed out again after a rewind, before any later one; one of QoS 0 is handed out at
//! most once. Limits: the session's window; `OUTBOX_QOS0_BYTES_MAX`.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use quorate_codec::{PublishProperties, PublishQoS, Text, TopicName};
use tokio::time::Instant;

use super::limits::{MESSAGE_OVERHEAD_BYTES, OUTBOX_QOS0_BYTES_MAX};
use crate::position::Position;
use crate::publisher::Tag;

/// A message on its way to the remote.
#[derive(Clone, PartialEq, Debug)]
pub struct Outgoing {
    /// Its topic in the cluster.
    pub topic: TopicName,
    /// The QoS and packet identifier with which the cluster sent it.
    pub qos: PublishQoS,
    /// Whether the remote may have it already, from this process or another.
    pub dup: bool,
    /// Whether this process has handed it out before.
    pub is_resent: bool,
    /// Its RETAIN flag.
    pub retain: bool,
    /// Its identity, which is the same for each repeat: `HISTORY-PARTITION-POSITION`. A message of QoS 0 has none.
    pub id: Option<Text>,
    /// The value of `quorate-via` to send with it.
    pub via: Text,
    /// The link over which it entered the cluster; `None` if a client published it.
    pub link: Option<Text>,
    /// Set if it belongs to the event of a resource, with its position.
    pub event: Option<(Tag, Position)>,
    /// The publisher's properties, with what is left of the expiry.
    pub properties: PublishProperties,
    /// Its payload.
    pub payload: Bytes,
}

/// Names a message that was handed out.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Ticket(u64);

/// The next message.
pub enum Next {
    /// It is for the remote.
    Send(Ticket, Outgoing),
    /// It has expired before anybody sent it.
    Expired(Outgoing),
}

#[derive(Default)]
pub struct Outbox {
    waiting: VecDeque<Box<Held>>,
    sent: BTreeMap<Ticket, Box<Held>>,
    tickets: u64,
    qos0_bytes: usize,
}

struct Held {
    message: Outgoing,
    since: Instant,
}

impl Outbox {
    /// Takes a message. Returns false for one of QoS 0 that finds no room.
    pub fn push(&mut self, message: Outgoing, now: Instant) -> bool {
        let bytes = qos0_bytes(&message);
        if bytes > 0 && self.qos0_bytes > 0 && self.qos0_bytes + bytes > OUTBOX_QOS0_BYTES_MAX {
            return false;
        }
        self.qos0_bytes += bytes;
        self.waiting.push_back(Box::new(Held { message, since: now }));
        true
    }

    pub fn next(&mut self, now: Instant) -> Option<Next> {
        let held = self.waiting.pop_front()?;
        let waited_s = u32::try_from(now.saturating_duration_since(held.since).as_secs()).unwrap_or(u32::MAX);
        let mut message = held.message.clone();
        if let Some(expiry_s) = &mut message.properties.message_expiry_s {
            // An exchange that may have begun is finished [MQTT-3.3.2-5].
            if waited_s > 0 && waited_s >= *expiry_s && !message.dup {
                self.qos0_bytes -= qos0_bytes(&message);
                return Some(Next::Expired(message));
            }
            *expiry_s = expiry_s.saturating_sub(waited_s).max(1);
        }
        self.tickets += 1;
        self.sent.insert(Ticket(self.tickets), held);
        Some(Next::Send(Ticket(self.tickets), message))
    }

    /// Takes a message out for good. `None` if its ticket is from before a rewind.
    pub fn settle(&mut self, ticket: Ticket) -> Option<Outgoing> {
        let message = self.sent.remove(&ticket)?.message;
        self.qos0_bytes -= qos0_bytes(&message);
        Some(message)
    }

    /// Puts back what was handed out and not settled. Returns how many messages of QoS 0 were given up instead.
    pub fn rewind(&mut self) -> u64 {
        let mut given_up = 0;
        while let Some((_, mut held)) = self.sent.pop_last() {
            if held.message.qos == PublishQoS::AtMostOnce {
                self.qos0_bytes -= qos0_bytes(&held.message);
                given_up += 1;
            } else {
                (held.message.dup, held.message.is_resent) = (true, true);
                self.waiting.push_front(held);
            }
        }
        given_up
    }

    /// Forgets the messages that wait, because another owner hands them out again.
    pub fn forget_waiting(&mut self) {
        self.waiting = VecDeque::new();
    }

    /// Whether everything that was handed out is settled.
    pub fn is_answered(&self) -> bool {
        self.sent.is_empty()
    }

    /// Messages of QoS 0 that wait.
    pub fn qos0_waiting(&self) -> u64 {
        self.waiting.iter().filter(|held| held.message.qos == PublishQoS::AtMostOnce).count() as u64
    }
}

fn qos0_bytes(message: &Outgoing) -> usize {
    match message.qos {
        PublishQoS::AtMostOnce => {
            message.topic.as_str().len() + message.payload.len() + MESSAGE_OVERHEAD_BYTES
        }
        PublishQoS::AtLeastOnce(_) | PublishQoS::ExactlyOnce(_) => 0,
    }
}
