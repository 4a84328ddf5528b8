//! Retained QoS 0 messages share their entries while many come: nobody awaits them, so a sync for each would be wasted.
//!
//! Owns: when this node's leaders set them aside, and for how long. Does not: keep them; see `stream::intake`.
//! Invariants: none is set aside beyond the next tick, or while a SUBSCRIBE is likely to wait for it.
//! Limits: `UNHURRIED_RETAINS_MIN`. See: docs/decisions/0117-retained-qos-0-shares-entries.md.

use core::time::Duration;

use quorate_state::{Command, StreamId};

use super::Node;
use crate::consensus::group::Group;
use crate::limits::{TICK, UNHURRIED_RETAINS_MIN};
use crate::stream::Piece;

#[derive(Debug, Default)]
pub(super) struct UnhurriedRetains {
    /// Pieces that have only such messages, since the last tick.
    arrivals: usize,
    /// Whether they are set aside.
    can_wait: bool,
    /// The messages that a flush waits for can arrive after its question.
    hurried_until: Duration,
}

impl Node {
    /// Counts a piece that has only retained QoS 0 messages, and says whether it can wait.
    pub(super) fn is_unhurried(&mut self, stream: StreamId, piece: &Piece) -> bool {
        // An outbox carries wills, which a CONNECT may wait for.
        if matches!(stream, StreamId::Group(_)) || !piece.commands.iter().all(Command::only_retains_qos_0) {
            return false;
        }
        self.unhurried_retains.arrivals += 1;
        self.unhurried_retains.can_wait
    }

    pub(super) fn tick_unhurried_retains(&mut self, now: Duration) {
        self.end_unhurried_retains();
        let are_many = std::mem::take(&mut self.unhurried_retains.arrivals) >= UNHURRIED_RETAINS_MIN;
        // Below level 3, a leader does not hear of other nodes' flushes.
        self.unhurried_retains.can_wait =
            are_many && now >= self.unhurried_retains.hurried_until && !self.leaving && self.peers_flush();
    }

    /// Has what is set aside proposed in this turn, and sets nothing aside for at least the length of a tick.
    pub(super) fn hurry_retains(&mut self) {
        self.end_unhurried_retains();
        self.unhurried_retains.hurried_until = self.now + TICK;
    }

    fn end_unhurried_retains(&mut self) {
        if std::mem::take(&mut self.unhurried_retains.can_wait) {
            self.groups.values_mut().filter_map(Group::leading).for_each(|leading| leading.intake.hurry());
        }
    }
}
