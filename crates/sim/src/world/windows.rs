//! An operator who narrows and widens the window of every session while messages are in flight.
//!
//! Owns: the changes. Does not: lower the limits of queues, whose drops the checkers would hold against the cluster; or change the window that a
//! connection asks for, so each is like one from before the change.
//! Invariants: after healing, the window is as it began, for a backlog would take too long through a narrow one.
//! See: docs/decisions/0052-session-limits.md.

use quorate_node::Event as NodeEvent;
use quorate_node::node::Operation;
use quorate_state::SessionLimits;

use super::{Occurrence, Phase, World};

/// The number of all these operations, apart from those of faults, backups and revocations. Nobody waits for an answer.
const NUMBER: u64 = 3_000_000;

impl World {
    /// Asks some node for another window than the one that it knows.
    pub(super) fn change_window(&mut self) {
        let after = self.random.millis(200, 1800);
        self.schedule(after, Occurrence::Window);
        let place = self.random.below(self.hosts.len());
        let Some(process) = &self.hosts[place].process else { return };
        let first = self.settings.partition.session_limits();
        let (generation, replaces) = (process.generation, process.node.session_limits().unwrap_or(first));
        let inflight_max = match self.phase {
            Phase::Faults => *self.random.pick(&[1, 2, 5, first.inflight_max]),
            _ => first.inflight_max,
        };
        if inflight_max != replaces.inflight_max {
            let operation =
                Operation::SetLimits { limits: SessionLimits { inflight_max, ..replaces }, replaces };
            self.report(place, generation, NodeEvent::Operate { number: NUMBER, operation });
        }
    }
}
