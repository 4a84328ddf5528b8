//! The size of a queue, and the quotas on it.
//!
//! Owns: whether a message has room. Does not: make room; `delivery` does for sessions, and `dispatch` for share groups.

use crate::config::PartitionConfig;
use crate::effect::DropReason;

/// What a queue holds, or may hold.
#[derive(Clone, Copy, Debug)]
pub(crate) struct QueueSize {
    pub(crate) messages: u64,
    pub(crate) bytes: u64,
}

impl QueueSize {
    /// The quotas in force.
    pub(crate) fn max_of(config: &PartitionConfig) -> Self {
        Self { messages: config.queue_messages_max, bytes: config.queue_bytes_max }
    }

    /// Which quota one more message would exceed.
    pub(crate) fn excess(self, max: Self, bytes: u32) -> Option<DropReason> {
        if self.messages >= max.messages {
            Some(DropReason::QueueMessages)
        } else if self.bytes + u64::from(bytes) > max.bytes {
            Some(DropReason::QueueBytes)
        } else {
            None
        }
    }

    /// Whether an empty queue with these quotas has room for a message.
    pub(crate) fn can_hold(self, bytes: u32) -> bool {
        Self { messages: 0, bytes: 0 }.excess(self, bytes).is_none()
    }

    /// Quotas under which a queue keeps its present size. They apply while new limits are on their way to the queues: one broadcast would
    /// otherwise drop the excess of all of them in one entry.
    pub(crate) fn at_least(self, size: Self) -> Self {
        Self { messages: self.messages.max(size.messages), bytes: self.bytes.max(size.bytes) }
    }
}
