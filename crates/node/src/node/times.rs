//! Replicated time over times in which the whole cluster was off: nodes tell each other how much has passed, and take their wall clocks in.
//!
//! Owns: when that is told, and to whom. Does not: decide which clocks count; [`crate::consensus::time`] does.
//! Invariants: a peer hears it before any message of Raft, so that a leader knows the clocks of those who elected it; nothing of it
//! happens before the level that has it.
//! See: docs/decisions/0048-time-in-which-all-was-off.md.

use core::time::Duration;

use quorate_state::control::CLOCKS_LEVEL;
use quorate_state::{GroupId, NodeId};

use super::Node;
use crate::consensus::group::Group;
use crate::consensus::time::{ToldTime, WallTime};
use crate::limits::{ORIGIN_STEP_MS, TIMES_TOLD_EVERY, TIMES_TOLD_MAX};
use crate::peer::PeerMessage;

/// This node's wall clock, as last read.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct WallClock {
    read: Option<(WallTime, Duration)>,
    /// When time was last told to all.
    told_at: Duration,
    /// It counted in the last pass over all groups.
    counted: bool,
}

impl WallClock {
    fn now(&self, now: Duration) -> Option<WallTime> {
        let (WallTime(wall), at) = self.read?;
        let passed = i64::try_from(now.saturating_sub(at).as_millis()).unwrap_or(i64::MAX);
        Some(WallTime(wall.saturating_add(passed)))
    }
}

impl Node {
    /// The shell has read the wall clock.
    pub(super) fn wall_clock_read(&mut self, wall: WallTime) {
        // Each group must note at once that the clock was set.
        if self.wall_clock.now(self.now).is_some_and(|expected| expected.0.abs_diff(wall.0) >= ORIGIN_STEP_MS)
        {
            self.beat.stir(self.now);
        }
        self.wall_clock.read = Some((wall, self.now));
    }

    /// What the wall clock shows, if the cluster's level lets it count. After a start, control may not have come to that level again when
    /// groups need the clock; what was written of the clock says then that it had been there.
    pub(super) fn wall_time(&self) -> Option<WallTime> {
        let counts = || {
            self.control().is_some_and(|control| control.level() >= CLOCKS_LEVEL)
                || self.groups.values().any(Group::has_clock_origin)
        };
        self.wall_clock.now(self.now).filter(|_| counts())
    }

    /// The wall clock for a pass over all groups.
    pub(super) fn wall_time_for_pass(&mut self) -> Option<WallTime> {
        let wall = self.wall_time();
        if self.wall_clock_is_new() {
            self.groups.wake_all();
            // Links that came up before the first reading, or before the level, have carried no time. A new leader would wait for it.
            self.peers_up.clone().into_iter().for_each(|peer| self.tell_times(peer));
        }
        self.wall_clock.counted = wall.is_some();
        wall
    }

    /// Whether the wall clock began to count in the last pass: groups have yet to note it.
    pub(super) fn wall_clock_is_new(&self) -> bool {
        !self.wall_clock.counted && self.wall_time().is_some()
    }

    /// A link is up: the peer hears what this node knows of all groups.
    pub(super) fn tell_times(&mut self, peer: NodeId) {
        let times = self.times_of(|_, _| true);
        self.send_times(&[peer], &times);
    }

    /// Again and again the others hear of groups that this node leads, for they follow its clock, and of those of which it knows nothing yet:
    /// whoever knows more answers.
    pub(super) fn tick_times(&mut self, now: Duration) {
        if now.saturating_sub(self.wall_clock.told_at) < TIMES_TOLD_EVERY {
            return;
        }
        self.wall_clock.told_at = now;
        let times = self.times_of(|group, told| !told.ran || group.leader() == Some(self.id()));
        let peers: Vec<NodeId> = self.peers_up.iter().copied().collect();
        self.send_times(&peers, &times);
    }

    /// The others hear of groups whose time this node has just learned.
    pub(super) fn tell_time_news(&mut self) {
        let news: Vec<GroupId> =
            self.groups.awake_mut().filter_map(|group| group.take_time_news().then(|| group.id())).collect();
        if news.is_empty() {
            return;
        }
        let mut times = self.times_of(|_, _| true);
        times.retain(|(group, _)| news.contains(group));
        let peers: Vec<NodeId> = self.peers_up.iter().copied().collect();
        self.send_times(&peers, &times);
    }

    /// A peer tells what it knows. Where it knows less, it is answered.
    pub(super) fn times_told(&mut self, from: NodeId, times: Vec<(GroupId, ToldTime)>) {
        let (now, wall) = (self.now, self.wall_time());
        let mut answers = Vec::new();
        for (id, told) in times {
            let Some(group) = self.groups.get_mut(&id) else { continue };
            group.time_told(from, told, now);
            let own = group.tell_time(now, wall);
            if own.ran && !told.ran {
                answers.push((id, own));
            }
        }
        self.send_times(&[from], &answers);
    }

    fn times_of(&self, which: impl Fn(&Group, &ToldTime) -> bool) -> Vec<(GroupId, ToldTime)> {
        let wall = self.wall_time();
        let told = |group: &Group| {
            let told = group.tell_time(self.now, wall);
            which(group, &told).then(|| (group.id(), told))
        };
        self.groups.values().filter_map(told).collect()
    }

    fn send_times(&mut self, to: &[NodeId], times: &[(GroupId, ToldTime)]) {
        if self.wall_time().is_none() {
            return;
        }
        for peer in to {
            for times in times.chunks(TIMES_TOLD_MAX) {
                self.send(*peer, PeerMessage::Times(times.to_vec()));
            }
        }
    }
}
