//! A message that waits in a connection's memory.
//!
//! Owns: its size, its remaining lifetime, and the copy that frees its publisher's buffer. Does not: queue or send; see `direct`.
//! Spec: MQTT 5, 3.3.2.3.3.

use core::time::Duration;
use std::sync::Arc;

use bytes::Bytes;
use quorate_codec::QoS;
use quorate_state::Message;

use super::limits::{QUEUED_COPY_BYTES_MAX, QUEUED_MESSAGE_OVERHEAD_BYTES};
use crate::edge::DirectMessage;

/// A message and how it is to be delivered.
#[derive(Debug)]
pub(super) struct Queued {
    pub(super) qos: QoS,
    pub(super) retain: bool,
    pub(super) identifiers: Vec<u32>,
    /// Remaining lifetime in seconds at `since`.
    pub(super) expiry_s: Option<u32>,
    pub(super) since: Duration,
    pub(super) message: Arc<DirectMessage>,
}

impl Queued {
    pub(super) fn bytes(&self) -> usize {
        let message = &self.message.message;
        let variable = message.topic.text().len() + message.properties.len() + message.payload.len();
        variable + QUEUED_MESSAGE_OVERHEAD_BYTES
    }

    /// Remaining lifetime: [MQTT-3.3.2-6] the time waited here is taken off. `Err` when it has passed.
    pub(super) fn expiry_left(&self, now: Duration) -> Result<Option<u32>, Expired> {
        let Some(expiry_s) = self.expiry_s else { return Ok(None) };
        let waited = now.saturating_sub(self.since);
        let lifetime = Duration::from_secs(u64::from(expiry_s));
        if waited > Duration::ZERO && waited >= lifetime {
            return Err(Expired);
        }
        let waited_s = u32::try_from(waited.as_secs()).unwrap_or(u32::MAX);
        Ok(Some(expiry_s.saturating_sub(waited_s)))
    }
}

pub(super) struct Expired;

/// A small message is copied before it waits: it shares the storage of all that its publisher sent with it, and would
/// keep that in memory. A large one is most of that storage, and may wait for many sessions.
pub(super) fn owned(shared: Arc<DirectMessage>) -> Arc<DirectMessage> {
    let message = &shared.message;
    if message.topic.text().len() + message.properties.len() + message.payload.len() > QUEUED_COPY_BYTES_MAX {
        return shared;
    }
    let Message { qos, retain, expiry_s, publisher, .. } = *message;
    let topic = message.topic.copied();
    let [properties, payload] =
        [&message.properties, &message.payload].map(|bytes| Bytes::copy_from_slice(bytes));
    Arc::new(DirectMessage {
        message: Message { topic, qos, retain, expiry_s, publisher, properties, payload },
    })
}
