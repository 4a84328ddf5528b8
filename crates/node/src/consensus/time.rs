//! What a node knows of a group's replicated time, over leaders, restarts and times in which the whole cluster was off.
//!
//! Owns: [`GroupTime`], and the rule by which a leader takes its time from the clocks of a quorum. Does not: read a clock, stamp entries.
//! Invariants: while some replica has run since the last entry was stamped, time goes on by monotonic clocks alone; otherwise it goes on to
//! what the wall clocks of a quorum agree has come, so that no clock alone makes it too late; the clock of the leader counts, and the others
//! follow it, so that the fastest of all clocks does not make time run ahead.
//! See: docs/decisions/0048-time-in-which-all-was-off.md.

use core::time::Duration;
use std::collections::BTreeMap;

use quorate_state::{NodeId, Timestamp};

use crate::limits::{CLOCKS_AGREE_MS, CLOCKS_WAIT, ORIGIN_DRIFT_MS_MAX, ORIGIN_STEP_MS};

/// What a node's wall clock shows, in milliseconds since 1970.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct WallTime(pub i64);

/// What a node's wall clock showed, or would have, when a group's replicated time was 0. It stays the same for as long as clock and
/// replicated time go on, so it is seldom written, and says after a restart how much time has passed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ClockOrigin(pub i64);

/// What a node tells the others of a group's time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ToldTime {
    /// The time, at least.
    pub time: Timestamp,
    /// It has run since the last entry was stamped, or has heard from one that has. Otherwise it goes by its wall clock.
    pub ran: bool,
}

/// A time, and when it was that on this node's monotonic clock.
#[derive(Clone, Copy, Debug)]
struct Mark {
    time: Timestamp,
    at: Duration,
}

impl Mark {
    fn now(self, now: Duration) -> Timestamp {
        let passed = u64::try_from(now.saturating_sub(self.at).as_millis()).unwrap_or(u64::MAX);
        Timestamp(self.time.0.saturating_add(passed))
    }
}

/// What this node knows of the replicated time of a group.
#[derive(Debug)]
pub struct GroupTime {
    mark: Mark,
    /// See [`ToldTime::ran`].
    ran: bool,
    /// As last written by this node.
    origin: Option<ClockOrigin>,
    /// What the other members said, and when.
    told: BTreeMap<NodeId, (Mark, bool)>,
    /// Since when this node, as leader, waits for more clocks.
    waits_since: Option<Duration>,
    /// Others are to hear that this node goes by its monotonic clock now.
    is_news: bool,
}

impl GroupTime {
    /// After a start, with the time of the checkpoint and what was last written of the wall clock.
    pub fn new(time: Timestamp, origin: Option<ClockOrigin>, now: Duration) -> GroupTime {
        let mark = Mark { time, at: now };
        GroupTime { mark, ran: false, origin, told: BTreeMap::new(), waits_since: None, is_news: false }
    }

    /// The time by monotonic clocks. Ahead of what it was when the leader stamped the same moment by nothing, behind it by the way of
    /// the last entry.
    pub fn now(&self, now: Duration) -> Timestamp {
        self.mark.now(now)
    }

    /// It is at least this time: an entry of the log says so.
    pub fn reached(&mut self, time: Timestamp, now: Duration) {
        if time > self.now(now) {
            self.mark = Mark { time, at: now };
        }
    }

    /// Time stands still at the last stamp of another site.
    pub fn stand_at(&mut self, time: Timestamp, now: Duration) {
        self.mark = Mark { time, at: now };
    }

    /// A leader that runs has stamped an entry, or a replica that ran says it.
    pub fn heard(&mut self, time: Timestamp, now: Duration) {
        self.reached(time, now);
        self.is_news |= !std::mem::replace(&mut self.ran, true);
    }

    /// Another member tells what it knows. Who has run knows better than any but the leader.
    pub fn told(&mut self, from: NodeId, told: ToldTime, now: Duration) {
        self.told.insert(from, (Mark { time: told.time, at: now }, told.ran));
        if told.ran && !self.ran {
            self.heard(told.time, now);
        }
    }

    /// The leader tells the time: a clock that has run faster than its own goes back to it.
    pub fn follow(&mut self, time: Timestamp, now: Duration) {
        self.heard(time, now);
        self.mark = Mark { time, at: now };
    }

    /// The current leader has stamped an entry. If its clock stood still, this one goes back with it: deadlines count from the
    /// stamp, so a successor that is ahead would reach them early. An entry older than the leader's last word sets nothing back.
    pub fn follow_stamp(&mut self, stamp: Timestamp, now: Duration) {
        if stamp >= self.mark.time {
            self.follow(stamp, now);
        } else {
            self.heard(stamp, now);
        }
    }

    /// The link to a member has ended: it may come back with another clock.
    pub fn forget(&mut self, member: NodeId) {
        self.told.remove(&member);
    }

    /// What this node tells others.
    pub fn tell(&self, now: Duration, wall: Option<WallTime>) -> ToldTime {
        let time = if self.ran { self.now(now) } else { self.by_wall_clock(now, wall) };
        ToldTime { time, ran: self.ran }
    }

    /// Whether the wall clock was ever written for the group.
    pub fn has_origin(&self) -> bool {
        self.origin.is_some()
    }

    /// Whether the others have yet to hear that this node goes by its monotonic clock; said once.
    pub fn take_news(&mut self) -> bool {
        std::mem::take(&mut self.is_news)
    }

    /// The time by this node's wall clock, as far as it is later than by the monotonic one. What the origin may have moved since it was
    /// written is taken off: nothing may end early for it.
    fn by_wall_clock(&self, now: Duration, wall: Option<WallTime>) -> Timestamp {
        let known = self.now(now);
        let (Some(WallTime(wall)), Some(ClockOrigin(origin))) = (wall, self.origin) else { return known };
        let passed = wall.saturating_sub(origin).saturating_sub(ORIGIN_DRIFT_MS_MAX);
        Timestamp(u64::try_from(passed).unwrap_or(0)).max(known)
    }

    /// This node is the leader: whether it knows the time from which it goes on. If nobody has run since the last entry, that is the latest
    /// one that a quorum of clocks agrees has come. While members that have said nothing could change it by much, it waits for them a
    /// little: then one of the clocks that it knows is wrong. Without a wall clock, time goes on where it stood.
    pub fn may_lead(
        &mut self,
        me: NodeId,
        voters: [&[u64]; 2],
        now: Duration,
        wall: Option<WallTime>,
    ) -> bool {
        if !self.ran {
            let known = self.now(now);
            let own = self.by_wall_clock(now, wall);
            let agreed = |unknown: Timestamp| {
                let clock = |id: &u64| match NodeId(*id) {
                    id if id == me => own,
                    id => self.told.get(&id).map_or(unknown, |(mark, _)| mark.now(now)),
                };
                let halves = voters.iter().filter(|voters| !voters.is_empty());
                halves.map(|voters| agreed_by_quorum(voters.iter().map(clock).collect())).min()
            };
            let least = agreed(known).unwrap_or(known).max(known);
            let most = agreed(Timestamp(u64::MAX)).unwrap_or(known);
            let since = *self.waits_since.get_or_insert(now);
            let waits = most.0.saturating_sub(least.0) > CLOCKS_AGREE_MS;
            if wall.is_some() && waits && now.saturating_sub(since) < CLOCKS_WAIT {
                return false;
            }
            self.heard(if wall.is_some() { least } else { known }, now);
        }
        self.waits_since = None;
        true
    }

    /// This node does not lead any more.
    pub fn leads_no_more(&mut self) {
        self.waits_since = None;
    }

    /// The origin, when it is to be written, and whether that is worth a sync of its own. Otherwise it may wait for the next one: it counts
    /// only for entries that are written with it or after it. A clock that was set is worth one, for there may be no entry for long.
    pub fn origin_to_write(&mut self, now: Duration, wall: Option<WallTime>) -> Option<(ClockOrigin, bool)> {
        let wall = wall.filter(|_| self.ran)?;
        let time = i64::try_from(self.now(now).0).ok()?;
        let origin = ClockOrigin(wall.0.saturating_sub(time));
        let moved = self.origin.map(|known| known.0.abs_diff(origin.0));
        if moved.is_some_and(|moved| moved < ORIGIN_DRIFT_MS_MAX.unsigned_abs()) {
            return None;
        }
        self.origin = Some(origin);
        Some((origin, moved.is_some_and(|moved| moved >= ORIGIN_STEP_MS)))
    }
}

/// The latest time that more than half of these have reached.
fn agreed_by_quorum(mut times: Vec<Timestamp>) -> Timestamp {
    let quorum = times.len() / 2 + 1;
    times.sort_unstable_by(|a, b| b.cmp(a));
    times.get(quorum - 1).copied().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    const ME: NodeId = NodeId(1);
    const OTHERS: [NodeId; 4] = [NodeId(2), NodeId(3), NodeId(4), NodeId(5)];
    const HOUR: i64 = 3_600_000;
    const YEAR: i64 = 365 * 24 * HOUR;
    /// What right clocks show at a start, when the group's time stands at 10 s and the last entry is an hour old.
    const NOW: i64 = 1_700_000_000_000;
    const STOOD: Timestamp = Timestamp(10_000);

    fn at(ms: i64) -> Duration {
        Duration::from_millis(u64::try_from(ms).unwrap())
    }

    /// A node after a start whose wall clock is wrong by so much, and which was right before.
    fn started(error: i64) -> (GroupTime, WallTime) {
        let origin = ClockOrigin(NOW - HOUR - 10_000);
        (GroupTime::new(STOOD, Some(origin), at(0)), WallTime(NOW + error))
    }

    /// What a leader with right clock makes of a cluster of `count`, where these others answer with clocks that are wrong by so much:
    /// how much time has passed, and whether it waited for more answers.
    fn passed(count: usize, errors: &[i64]) -> (i64, bool) {
        let (mut leader, wall) = started(0);
        for (from, error) in OTHERS.iter().zip(errors) {
            let (other, wall) = started(*error);
            leader.told(*from, other.tell(at(0), Some(wall)), at(0));
        }
        let voters: Vec<u64> = (1..=count as u64).collect();
        let leads = leader.may_lead(ME, [&voters, &[]], at(0), Some(wall));
        let waited = !leads;
        let later = if waited { i64::try_from(CLOCKS_WAIT.as_millis()).unwrap() } else { 0 };
        assert!(leads || leader.may_lead(ME, [&voters, &[]], at(later), Some(WallTime(wall.0 + later))));
        let time = i64::try_from(leader.now(at(later)).0).unwrap();
        (time - 10_000 - later, waited)
    }

    #[test]
    fn follower_goes_back_with_a_leader_whose_clock_stood_still_but_not_for_an_old_entry() {
        let mut follower = GroupTime::new(STOOD, None, at(0));
        follower.follow(Timestamp(20_000), at(0));
        // The leader missed 450 of these 500 ms.
        follower.follow_stamp(Timestamp(20_050), at(500));
        assert_eq!(follower.now(at(2_500)), Timestamp(22_050));
        follower.follow_stamp(Timestamp(15_000), at(2_500));
        assert_eq!(follower.now(at(2_500)), Timestamp(22_050));
    }

    /// An hour, but for what the origin may have moved.
    const COUNTED: i64 = HOUR - ORIGIN_DRIFT_MS_MAX;

    #[test]
    fn time_in_which_all_was_off_is_what_a_quorum_of_clocks_agrees_on() {
        assert_eq!(passed(1, &[]), (COUNTED, false));
        assert_eq!(passed(3, &[0]), (COUNTED, false), "the third could not change it");
        assert_eq!(passed(3, &[0, YEAR]), (COUNTED, false), "one clock that is a year ahead");
        assert_eq!(passed(3, &[0, -NOW]), (COUNTED, false), "one clock that starts in 1970");
        assert_eq!(passed(5, &[YEAR, -NOW, 0, 0]), (COUNTED, false));
        assert_eq!(passed(5, &[YEAR, YEAR, 0, 0]), (COUNTED, false));
    }

    #[test]
    fn clocks_that_differ_make_the_leader_wait_for_the_others_a_little() {
        assert_eq!(passed(3, &[-NOW]), (0, true), "one of two is wrong, and nobody says which");
        assert_eq!(passed(3, &[YEAR]), (COUNTED, true));
        assert_eq!(passed(3, &[]), (0, true), "nobody has said anything");
        assert_eq!(passed(5, &[-NOW, -NOW]), (0, true));
    }

    #[test]
    fn joint_membership_takes_what_both_quorums_agree_on() {
        let (mut leader, wall) = started(0);
        for (from, error) in OTHERS.iter().zip([0, -NOW, -NOW]) {
            let (other, wall) = started(error);
            leader.told(*from, other.tell(at(0), Some(wall)), at(0));
        }
        assert!(leader.may_lead(ME, [&[1, 2], &[1, 3, 4]], at(0), Some(wall)));
        assert_eq!(leader.now(at(0)), STOOD);
    }

    #[test]
    fn wall_clocks_count_for_nothing_while_a_replica_has_run() {
        let (mut leader, wall) = started(YEAR);
        let (mut other, _) = started(0);
        other.heard(Timestamp(20_000), at(0));
        leader.told(OTHERS[0], other.tell(at(5_000), Some(wall)), at(5_000));
        assert!(leader.take_news() && !leader.take_news());
        assert!(leader.may_lead(ME, [&[1, 2, 3], &[]], at(5_000), Some(wall)));
        assert_eq!(leader.now(at(6_000)), Timestamp(26_000), "by monotonic clocks alone");
    }

    #[test]
    fn clock_that_runs_fast_does_not_make_the_time_of_its_leader_run_ahead() {
        let (mut leader, wall) = started(0);
        assert!(leader.may_lead(ME, [&[1], &[]], at(0), Some(wall)));
        let (begin, mut fast) = (leader.now(at(0)), started(0).0);
        fast.heard(begin, at(0));
        // An hour of the leader's clock is a second more on the other one.
        leader.told(OTHERS[0], fast.tell(at(HOUR + 1_000), None), at(HOUR));
        assert_eq!(leader.now(at(HOUR)).0, begin.0 + 3_600_000);
        fast.follow(leader.tell(at(HOUR), None).time, at(HOUR + 1_000));
        assert_eq!(fast.now(at(HOUR + 1_000)), leader.now(at(HOUR)), "it may lead next");
    }

    #[test]
    fn entry_of_a_leader_that_runs_ends_the_say_of_the_wall_clock() {
        let (mut replica, wall) = started(0);
        assert!(replica.tell(at(0), Some(wall)).time.0 > 3_600_000);
        replica.heard(Timestamp(11_000), at(0));
        assert_eq!(replica.tell(at(50), Some(wall)), ToldTime { time: Timestamp(11_050), ran: true });
    }

    #[test]
    fn time_stands_where_no_clock_is_known() {
        let (mut leader, _) = started(0);
        assert!(leader.may_lead(ME, [&[1, 2, 3], &[]], at(0), None));
        assert_eq!(leader.now(at(7)), Timestamp(10_007));
        let mut first = GroupTime::new(Timestamp(0), None, at(0));
        assert!(first.may_lead(ME, [&[1], &[]], at(0), Some(WallTime(NOW))));
        assert_eq!(first.now(at(0)), Timestamp(0));
    }

    #[test]
    fn origin_is_written_when_time_begins_to_run_and_when_somebody_sets_the_clock() {
        let mut time = GroupTime::new(Timestamp(0), None, at(0));
        assert_eq!(time.origin_to_write(at(0), Some(WallTime(NOW))), None, "the time is not known yet");
        assert!(time.may_lead(ME, [&[1], &[]], at(0), Some(WallTime(NOW))));
        assert_eq!(time.origin_to_write(at(0), Some(WallTime(NOW))), Some((ClockOrigin(NOW), false)));
        assert_eq!(time.origin_to_write(at(HOUR), Some(WallTime(NOW + HOUR + 100))), None);
        let drifted = Some((ClockOrigin(NOW + 300), false));
        assert_eq!(time.origin_to_write(at(HOUR), Some(WallTime(NOW + HOUR + 300))), drifted);
        let set = Some((ClockOrigin(NOW - HOUR), true));
        assert_eq!(time.origin_to_write(at(HOUR), Some(WallTime(NOW))), set);
    }

    #[test]
    fn restart_after_an_outage_that_did_not_count_whole_does_not_make_up_for_it() {
        // Sessions that began meanwhile would end early by as much.
        let (mut time, wall) = started(0);
        time.heard(STOOD, at(0));
        let (origin, _) = time.origin_to_write(at(0), Some(wall)).unwrap();
        let mut again = GroupTime::new(STOOD, Some(origin), at(0));
        assert!(again.may_lead(ME, [&[1], &[]], at(0), Some(WallTime(wall.0 + 5_000))));
        let passed = again.now(at(0)).0 - STOOD.0;
        assert!((4_000..=5_000).contains(&passed), "{passed}");
    }
}
