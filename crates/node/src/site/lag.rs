//! How far a standby's group is behind, measured on one clock.
//!
//! Owns: the moment before which everything committed at the active site is here. Does not: compare clocks: a report echoes the
//! receiver's own. Invariants: that moment is never too late, and stands still while no report comes.
//! Limits: `LAG_REPORTS_MAX`.

use std::collections::VecDeque;

use quorate_state::LogIndex;
use quorate_state::site::{Mode, Progress};

use crate::limits::LAG_REPORTS_MAX;

/// Milliseconds on this node's clock. It is negative for a moment before the process started.
pub(crate) type Moment = i64;

#[derive(Default, Debug)]
pub(crate) struct Lag {
    /// Positions that the active site had at a moment, and that are not here yet. Oldest first.
    awaited: VecDeque<(LogIndex, Moment)>,
    last: Option<(Progress, Moment)>,
    complete_at: Option<Moment>,
}

impl Lag {
    /// The active site was at `there` after this moment.
    pub(crate) fn told(&mut self, there: Progress, after: Moment) {
        if self.awaited.len() >= LAG_REPORTS_MAX {
            self.awaited.pop_back();
        }
        self.awaited.push_back((there.position, after));
        self.last = Some((there, after));
    }

    /// The standby's quorum is at `here`.
    pub(crate) fn reached(&mut self, here: Progress) {
        while let Some(&(_, at)) = self.awaited.front().filter(|(position, _)| *position <= here.position) {
            self.awaited.pop_front();
            self.complete_at = self.complete_at.max(Some(at));
        }
        // After a break no report tells of the entries in between, but none of them is older than the last one here.
        // The time of a group that has handed over stands still, so it says nothing about their age.
        if let Some((there, at)) = self.last.filter(|(there, _)| there.mode == Mode::Writing) {
            let behind = there.time.0.saturating_sub(here.time.0).cast_signed();
            self.complete_at = self.complete_at.max(Some(at.saturating_sub(behind)));
        }
    }

    pub(crate) fn complete_at(&self) -> Option<Moment> {
        self.complete_at
    }

    /// What the active site last told.
    pub(crate) fn last(&self) -> Option<Progress> {
        self.last.map(|(there, _)| there)
    }
}

#[cfg(test)]
mod tests {
    use quorate_state::site::Reign;
    use quorate_state::{FillId, Timestamp};

    use super::*;

    fn at(position: u64, time: u64) -> Progress {
        let (position, time) = (LogIndex(position), Timestamp(time));
        Progress {
            mode: Mode::Writing,
            fill: FillId(1),
            reign: Reign::default(),
            position,
            bytes: 0,
            time,
            mirror: Default::default(),
        }
    }

    #[test]
    fn idle_group_is_complete_and_one_behind_a_break_is_as_old_as_its_last_entry() {
        let mut lag = Lag::default();
        lag.told(at(5, 9_000), 100);
        lag.reached(at(5, 1_000));
        assert_eq!(lag.complete_at(), Some(100));
        lag.told(at(900, 69_000), 60_100);
        lag.reached(at(5, 1_000));
        assert_eq!(lag.complete_at(), Some(100));
        lag.reached(at(400, 39_000));
        assert_eq!(lag.complete_at(), Some(30_100));
        lag.reached(at(900, 68_000));
        assert_eq!(lag.complete_at(), Some(60_100));
    }

    #[test]
    fn lag_grows_while_the_last_entries_of_a_switch_are_missing() {
        let mut lag = Lag::default();
        lag.told(at(5, 1_000), 100);
        lag.reached(at(5, 1_000));
        lag.told(Progress { mode: Mode::Following, ..at(9, 1_500) }, 20_000);
        lag.reached(at(5, 1_000));
        assert_eq!(lag.complete_at(), Some(100));
        lag.reached(at(9, 1_500));
        assert_eq!(lag.complete_at(), Some(20_000));
    }
}
