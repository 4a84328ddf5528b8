//! The cost of copies: a command of twenty bytes can put a message into every session of a partition, or send hundreds.
//!
//! Owns: the estimates, and the budget of a stream or a log. Does not: hold commands back; its users do.
//! Invariants: estimates only pace the work, and never change its result. See: docs/decisions/0076-copies-are-made-in-steps.md.

use quorate_state::Partition;

use crate::limits::APPLY_BYTES_MAX;
use crate::machine::Machine;

/// No publish takes fewer bytes of an entry.
const PUBLISH_BYTES: u64 = 16;

/// Where a step has room for so many messages to all subscriptions, matching each message twice costs more than it saves.
const UNCOUNTED_MESSAGES: u64 = 512;

/// The partition, if it is large enough for its commands to be worth an estimate.
pub fn estimator(machine: &Machine, step: u64) -> Option<&Partition> {
    machine.partition().filter(|partition| partition.copies_max() * UNCOUNTED_MESSAGES > step)
}

/// The copies that a replica has made so far.
pub fn made(machine: &Machine) -> u64 {
    machine.partition().map_or(0, Partition::copies_made)
}

/// Bytes of entries whose publishes cannot make more than these copies with the present subscriptions.
pub fn bytes_for(partition: &Partition, copies: u64) -> u64 {
    (copies * PUBLISH_BYTES / partition.copies_max().max(1)).min(APPLY_BYTES_MAX)
}

/// Lets one step of copies into a stream or a log, and the next when that is applied.
#[derive(Debug, Default)]
pub struct Budget {
    copies: u64,
    /// The position that completed the last step.
    awaited: u64,
}

impl Budget {
    /// Counts the copies of what was appended at a position.
    pub fn charge(&mut self, copies: u64, position: u64, step: u64) {
        self.copies += copies;
        if self.copies >= step {
            *self = Budget { copies: 0, awaited: position };
        }
    }

    /// Whether the next step must wait.
    pub fn is_spent(&self, applied: u64) -> bool {
        applied < self.awaited
    }
}
