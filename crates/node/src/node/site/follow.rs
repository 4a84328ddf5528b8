//! The standby's end of the link: its leaders fetch entries and propose them to their own quorum.
//!
//! Owns: the entries that wait, the gate, and the lag. Does not: remember a position; the group's state does.
//! Invariants: an entry is proposed only when the committed state of every other group fits it, so the groups fit each other
//! wherever the link ends. Limits: the sender's window bounds what waits; `SITE_STALL`, `SITE_GONE_WAIT`.
//! See: docs/decisions/0063-second-site.md.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use quorate_state::site::{Mode, Need, Progress, Role, SharedEntry, Step, needs};
use quorate_state::{CONTROL, FillId, GroupId, LogIndex, NodeId, StreamId, StreamSeq};

use super::{Node, leads_to};
use crate::limits::{ENTRY_BYTES_MAX, SITE_GONE_WAIT, SITE_STALL};
use crate::machine::Machine;
use crate::site::lag::{Lag, Moment, stored_lag_ms};
use crate::site::{Marks, SiteMessage, SitePeer, Word, millis};

#[derive(Default)]
pub(super) struct Following {
    /// For the groups that this node leads.
    inflows: BTreeMap<GroupId, Inflow>,
    /// What leaders have told of groups without a replica here.
    marks: BTreeMap<GroupId, Marks>,
    lags: BTreeMap<GroupId, Lag>,
}

#[derive(Default)]
struct Inflow {
    source: Option<SitePeer>,
    /// The position of the first entry that waits, or of the next to come.
    next: LogIndex,
    waiting: VecDeque<SharedEntry>,
    /// The group's position, and when it last moved or was asked to.
    moved: (LogIndex, Duration),
    /// Nodes that lack the next entry, and since when the first of them does.
    lacking: BTreeSet<SitePeer>,
    lacking_since: Option<Duration>,
}

impl Following {
    pub(super) fn link_reset(&mut self, peer: SitePeer) {
        for inflow in self.inflows.values_mut() {
            inflow.source.take_if(|source| *source == peer);
        }
    }

    pub(super) fn forget(&mut self, group: GroupId) {
        self.inflows.remove(&group);
    }

    /// The site no longer follows the history that was measured.
    pub(super) fn forget_lags(&mut self) {
        self.lags.clear();
    }
}

impl Node {
    /// How far a group's committed state is, as far as this node knows.
    pub(super) fn progress_of(&self, group: GroupId) -> Option<Progress> {
        let here = self.groups.get(&group).and_then(|group| group.machine().progress());
        let told = self.site.following.marks.get(&group).map(|marks| marks.progress);
        here.into_iter().chain(told).max_by_key(order)
    }

    /// The progress of all groups, control first; `None` while one is unknown.
    pub(super) fn all_progress(&self) -> Option<Vec<Progress>> {
        (0..=self.config.cluster.partitions).map(|group| self.progress_of(GroupId(group))).collect()
    }

    /// As a standby: the age of the oldest entry that it may lack. Unknown until the wall clock has been read.
    pub(super) fn own_lag(&self) -> Option<Duration> {
        let standing = self.standing().filter(|standing| follows(standing.role))?;
        let now = millis(self.now).cast_signed();
        // A lag must not be too short. Replicated time omits an outage until there is a quorum.
        let (control, wall) = (self.groups.get(&CONTROL)?, self.wall_time()?);
        let time = control.clock(self.now).max(control.tell_time(self.now, Some(wall)).time);
        let stored = stored_lag_ms(standing.complete_at, time, wall);
        let measured = (0..=self.config.cluster.partitions)
            .map(|group| self.site.following.lags.get(&GroupId(group)).and_then(Lag::complete_at))
            .min()
            .flatten();
        let measured = measured.map(|at: Moment| now.saturating_sub(at).max(0).cast_unsigned());
        Some(Duration::from_millis(measured.map_or(stored, |measured| measured.min(stored))))
    }

    /// As a standby: what the active site last told of a group.
    pub(super) fn active_has(&self, group: GroupId) -> Option<Progress> {
        self.site.following.lags.get(&group)?.last()
    }

    pub(super) fn lag_told(&mut self, group: GroupId, there: Progress, echo_ms: Option<u64>) {
        let Some(here) = self.progress_of(group).filter(|here| here.mode == Mode::Following) else { return };
        let has_written = there.mode == Mode::Writing || there.reign.ended;
        if let Some(echo_ms) = echo_ms.filter(|echo_ms| *echo_ms <= millis(self.now))
            && has_written
            && leads_to(here.reign, there.reign)
        {
            let lag = self.site.following.lags.entry(group).or_default();
            lag.told(there, echo_ms.cast_signed());
            lag.reached(here);
        }
    }

    pub(super) fn tick_following(&mut self, now: Duration) {
        if !self.role().is_some_and(follows) {
            return self.site.following.inflows.clear();
        }
        for group in (0..=self.config.cluster.partitions).map(GroupId) {
            let Some(here) = self.progress_of(group).filter(|here| here.mode == Mode::Following) else {
                continue;
            };
            if let Some(lag) = self.site.following.lags.get_mut(&group) {
                lag.reached(here);
            }
            if self.leads.contains(&group) {
                self.fetch(group, here, now);
            }
        }
    }

    /// Asks for a group's entries if they do not come: from its leader if that has them.
    fn fetch(&mut self, group: GroupId, here: Progress, now: Duration) {
        let is_behind = self.active_has(group).is_some_and(|there| there.position > here.position);
        let mut sources: Vec<(bool, SitePeer)> = (self.partner_nodes())
            .filter_map(|(peer, report)| Some((!report?.groups.iter().any(|(led, _)| *led == group), peer)))
            .collect();
        sources.sort_unstable();
        let inflow = self.site.following.inflows.entry(group).or_default();
        if inflow.moved.0 != here.position || !is_behind {
            inflow.moved = (here.position, now);
            inflow.lacking_since = None;
        }
        let is_stalled = inflow.waiting.is_empty() && now.saturating_sub(inflow.moved.1) >= SITE_STALL;
        let is_lost = inflow.lacking_since.is_some_and(|since| now.saturating_sub(since) >= SITE_GONE_WAIT);
        if is_stalled || !is_behind {
            inflow.lacking.clear();
        }
        let best = sources.into_iter().find(|(_, peer)| !inflow.lacking.contains(peer));
        let Some((is_follower, source)) = best else {
            if is_lost {
                self.refill();
            }
            return;
        };
        // A follower that feeds already stays the source until a leader is known.
        if is_stalled || inflow.source.is_none() || (inflow.source != Some(source) && !is_follower) {
            (inflow.source, inflow.next, inflow.moved.1) = (Some(source), LogIndex(here.position.0 + 1), now);
            inflow.waiting.clear();
            self.send_site(source, SiteMessage::Fetch { group, after: here });
        }
    }

    pub(super) fn entries_came(
        &mut self,
        from: SitePeer,
        group: GroupId,
        first: LogIndex,
        entries: Vec<SharedEntry>,
    ) {
        let inflow = self.site.following.inflows.get_mut(&group);
        let Some(inflow) = inflow.filter(|inflow| inflow.source == Some(from)) else {
            return self.send_site(from, SiteMessage::Stop(group));
        };
        // Behind a gap they are from before the last fetch, and come again.
        if let Some(known) = (inflow.next.0 + inflow.waiting.len() as u64).checked_sub(first.0) {
            inflow.waiting.extend(entries.into_iter().skip(usize::try_from(known).unwrap_or(usize::MAX)));
        }
    }

    pub(super) fn entries_gone(&mut self, from: SitePeer, group: GroupId) {
        if let Some(inflow) = self.site.following.inflows.get_mut(&group) {
            inflow.source.take_if(|source| *source == from);
            inflow.lacking.insert(from);
            inflow.lacking_since.get_or_insert(self.now);
        }
    }

    pub(super) fn has_followed_to_propose(&self) -> bool {
        self.site
            .following
            .inflows
            .iter()
            .any(|(group, inflow)| self.fitting(*group, inflow).next().is_some())
    }

    pub(super) fn propose_followed(&mut self, now: Duration) {
        let inflows = self.site.following.inflows.iter();
        let due: Vec<(GroupId, usize)> =
            inflows.map(|(id, inflow)| (*id, self.fitting(*id, inflow).count())).collect();
        for (id, count) in due.into_iter().filter(|(_, count)| *count > 0) {
            let (Some(inflow), Some(group)) =
                (self.site.following.inflows.get_mut(&id), self.groups.get_mut(&id))
            else {
                continue;
            };
            let steps = inflow.waiting.iter().take(count).zip(inflow.next.0..).map(|(entry, position)| {
                let SharedEntry { term, turn, opening, data } = entry.clone();
                (Step::Follow { position: LogIndex(position), term, turn, opening }, data)
            });
            if group.propose_steps(steps, &mut self.windows, now) {
                inflow.waiting.drain(..count);
                inflow.next.0 += count as u64;
            }
        }
    }

    /// The entries at the front that can be proposed together now.
    fn fitting<'a>(&'a self, id: GroupId, inflow: &'a Inflow) -> impl Iterator<Item = &'a SharedEntry> {
        let may_propose = |group: &&crate::consensus::group::Group| {
            !inflow.waiting.is_empty()
                && self.disk.admits_proposal(group, self.now)
                && group.may_propose(self.now)
        };
        let here = self.groups.get(&id).filter(may_propose).and_then(|group| group.machine().progress());
        let mut bytes = 0;
        inflow.waiting.iter().take_while(move |entry| {
            let has_room = bytes < ENTRY_BYTES_MAX;
            bytes += entry.data.len();
            has_room
                && here.is_some_and(|here| needs(&entry.data).all(|need| self.is_met(need, id, here.fill)))
        })
    }

    /// The gate. A group that has begun a reign makes other commands under the same numbers, so only one that follows counts.
    fn is_met(&self, need: Need, by: GroupId, fill: FillId) -> bool {
        let (Need::Made(other, seq) | Need::Taken(other, seq)) = need;
        let suffices = |progress: Progress, (made, taken): (StreamSeq, StreamSeq)| {
            let reached = if matches!(need, Need::Made(..)) { made } else { taken };
            progress.mode == Mode::Following && progress.fill == fill && reached >= seq
        };
        let machine = self.groups.get(&other).map(|group| group.machine());
        let told = self.site.following.marks.get(&other);
        other == by
            || machine.is_some_and(|machine| {
                machine.progress().is_some_and(|at| suffices(at, commands(machine, by)))
            })
            || told.is_some_and(|told| {
                told.commands.iter().any(|(group, seqs)| *group == by && suffices(told.progress, *seqs))
            })
    }

    /// As leader: tells the source how far the quorum is.
    pub(super) fn confirm(&mut self, group: GroupId) {
        let source = self.site.following.inflows.get(&group).and_then(|inflow| inflow.source);
        if let (Some(source), Some(progress)) = (source, self.progress_of(group)) {
            self.send_site(source, SiteMessage::Confirm { group, progress });
        }
    }

    /// As leader: tells the nodes that do not vote in a group how far it is.
    pub(super) fn tell_marks(&mut self, id: GroupId) {
        let Some(group) = self.groups.get(&id).filter(|group| group.is_leading()) else { return };
        let voters = &group.members().voters;
        let outside: Vec<NodeId> =
            self.peers_up.iter().copied().filter(|node| !voters.contains(&node.0)).collect();
        let Some(progress) = group.machine().progress().filter(|_| !outside.is_empty()) else { return };
        let all = (0..=self.config.cluster.partitions)
            .map(|other| (GroupId(other), commands(group.machine(), GroupId(other))));
        let marks =
            Marks { progress, commands: all.filter(|(_, seqs)| *seqs != Default::default()).collect() };
        for node in outside {
            self.say(node, Word::Marks { group: id, marks: marks.clone() });
        }
    }

    pub(super) fn marks_told(&mut self, group: GroupId, marks: Marks) {
        let known = self.site.following.marks.get(&group);
        if known.is_none_or(|known| order(&known.progress) <= order(&marks.progress)) {
            self.site.following.marks.insert(group, marks);
            self.answer_pieces();
        }
    }
}

/// Whether a site in this role takes the other site's entries.
fn follows(role: Role) -> bool {
    matches!(role, Role::Standby | Role::Handed | Role::Promoting)
}

/// A later state of a group is greater.
fn order(progress: &Progress) -> (FillId, u64, LogIndex) {
    let pieces = match progress.mode {
        Mode::Filling(pieces) => pieces,
        Mode::Writing | Mode::Following => u64::MAX,
    };
    (progress.fill, pieces, progress.position)
}

/// The last command that a group has made for another one, and the last that it has taken from it.
fn commands(machine: &Machine, other: GroupId) -> (StreamSeq, StreamSeq) {
    (machine.outbox_span(other).1, machine.stream_applied(StreamId::Group(other)))
}
