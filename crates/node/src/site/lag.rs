//! How far a standby is behind.
//!
//! Owns: the moment before which everything committed at the active site is here. Does not: compare the clocks of two sites: a report echoes the
//! receiver's own. Invariants: that moment is never too late, and stands still while no report comes.
//! Limits: `LAG_REPORTS_MAX`. See: docs/decisions/0096-lag-by-two-clocks.md.

use std::collections::VecDeque;

use quorate_state::site::{CompleteAt, Mode, Progress};
use quorate_state::{LogIndex, Timestamp};

use crate::consensus::time::WallTime;
use crate::limits::{LAG_REPORTS_MAX, ORIGIN_DRIFT_MS_MAX};

/// Milliseconds on this node's clock. It is negative for a moment before the process started.
pub(crate) type Moment = i64;

/// The lag in milliseconds by what the standing says, when control's time and the wall clock show this.
pub(crate) fn stored_lag_ms(complete_at: CompleteAt, time: Timestamp, wall: WallTime) -> u64 {
    let by_time = time.0.saturating_sub(complete_at.time.0);
    let by_wall = complete_at.wall_ms.and_then(|at| u64::try_from(wall.0).ok()?.checked_sub(at));
    // Replicated time rounds an outage down, and the wall clock may be another node's.
    by_time.max(by_wall.unwrap_or(0)) + 2 * ORIGIN_DRIFT_MS_MAX.unsigned_abs()
}

/// The active site's group was at this position and time after this moment.
#[derive(Clone, Copy, Debug)]
struct Sighting {
    position: LogIndex,
    time: Timestamp,
    after: Moment,
}

impl Sighting {
    fn of(there: Progress, after: Moment) -> Sighting {
        Sighting { position: there.position, time: there.time, after }
    }

    /// The moment of another time, if the group's time ran evenly in between.
    fn moment_of(self, time: Timestamp) -> Moment {
        self.after.saturating_add(time.0.cast_signed().saturating_sub(self.time.0.cast_signed()))
    }
}

/// The lag of one group, measured on this node's clock.
#[derive(Default, Debug)]
pub(crate) struct Lag {
    /// Those whose positions are not here yet. Oldest first.
    awaited: VecDeque<Sighting>,
    /// The last whose position is here.
    passed: Option<Sighting>,
    last: Option<(Progress, Moment)>,
    complete_at: Option<Moment>,
}

impl Lag {
    /// The active site was at `there` after this moment.
    pub(crate) fn told(&mut self, there: Progress, after: Moment) {
        if self.awaited.len() >= LAG_REPORTS_MAX {
            self.awaited.pop_back();
        }
        self.awaited.push_back(Sighting::of(there, after));
        self.last = Some((there, after));
    }

    /// The standby's quorum is at `here`.
    pub(crate) fn reached(&mut self, here: Progress) {
        while let Some(&seen) = self.awaited.front().filter(|seen| seen.position <= here.position) {
            self.passed = self.awaited.pop_front();
            self.complete_at = self.complete_at.max(Some(seen.after));
        }
        // After a break no report tells of the entries in between, but none of them is older than the last one here.
        // The time of a group that has handed over stands still, so it says nothing about their age.
        if let Some((there, at)) = self.last.filter(|(there, _)| there.mode == Mode::Writing) {
            // Time that the group lost during the break makes counting back too late, but not counting forward.
            let back = Sighting::of(there, at).moment_of(here.time).min(at);
            let forward = self.passed.map_or(back, |passed| passed.moment_of(here.time));
            self.complete_at = self.complete_at.max(Some(back.min(forward)));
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
    use quorate_state::FillId;
    use quorate_state::site::Reign;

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
    fn time_that_the_active_site_lost_during_a_break_does_not_shorten_the_lag() {
        let mut lag = Lag::default();
        lag.told(at(5, 9_000), 100);
        lag.reached(at(5, 9_000));
        lag.told(at(900, 49_000), 60_100);
        lag.reached(at(5, 9_000));
        assert_eq!(lag.complete_at(), Some(100));
        lag.reached(at(6, 10_000));
        assert_eq!(lag.complete_at(), Some(1_100));
        lag.reached(at(900, 49_000));
        assert_eq!(lag.complete_at(), Some(60_100));
    }

    #[test]
    fn stored_lag_goes_by_the_clock_that_has_advanced_more() {
        let complete_at = CompleteAt { time: Timestamp(10_000), wall_ms: Some(70_000) };
        let lag = |time, wall| stored_lag_ms(complete_at, Timestamp(time), WallTime(wall));
        assert_eq!(lag(13_000, 73_000), 3_500);
        assert_eq!(lag(9_000, 73_000), 3_500, "replicated time went back");
        for wall in [71_000, 0, -1] {
            assert_eq!(lag(13_000, wall), 3_500, "{wall:?}");
        }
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
