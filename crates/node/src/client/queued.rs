//! A message that waits in a connection's memory.
//!
//! Owns: its size and its remaining lifetime. Does not: queue or send; see `direct`.
//! Spec: MQTT 5, 3.3.2.3.3.

use core::time::Duration;
use std::sync::Arc;

use quorate_codec::QoS;

use super::limits::QUEUED_MESSAGE_OVERHEAD_BYTES;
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
    /// As in [`crate::edge::DirectDelivery`].
    pub(super) is_compact: bool,
}

impl Queued {
    pub(super) fn bytes(&self) -> usize {
        self.message.bytes() + QUEUED_MESSAGE_OVERHEAD_BYTES
    }

    /// To be called before it waits.
    pub(super) fn compact(&mut self) {
        if !std::mem::replace(&mut self.is_compact, true) {
            self.message = self.message.compacted();
        }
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
