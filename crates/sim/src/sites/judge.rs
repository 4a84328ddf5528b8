//! What two sites are judged by.
//!
//! Owns: the fate of every message, and a shadow of each group that applies what its site has committed, entry by entry.
//! Invariants: looking changes nothing that a node would notice. Spec: contract D17.

use core::time::Duration;
use std::collections::BTreeMap;
use std::hash::Hasher;

use bytes::Bytes;
use quorate_codec::QoS;
use quorate_node::limits::TICK;
use quorate_node::machine::Machine;
use quorate_state::command::Batch;
use quorate_state::site::{Mode, Progress, Role, Start};
use quorate_state::{GroupId, LeaderCommand, LogIndex, SiteTerm, StreamId};

use super::clients::SUBSCRIBERS;
use super::disk::FIRST;
use super::{NAMES, Sites};
use crate::payload;

/// Nothing is acknowledged in a term after the first acknowledgement in a higher one.
pub(super) const ONE_ACTIVE: &str = "D17-one-active-site";

/// At the same position of the same reign, all replicas of both sites have the same state.
pub(super) const PREFIX: &str = "D17-standby-is-prefix";

/// A followed group has taken no command that its sender has not made, and forgotten none that its receiver has not taken.
pub(super) const GROUPS_FIT: &str = "D17-groups-fit";

/// A planned switch loses nothing, and a promotion nothing that is older than the lag shown or was confirmed by both sites.
pub(super) const NO_LOSS: &str = "D17-loss-within-lag";

/// QoS 2 stays exactly once through a planned switch, and through the promotion of a site that the other one has waited for.
const ONCE: &str = "D17-exactly-once";

pub(super) const LIVENESS: &str = "liveness";

/// Shadows are hashed at every so many positions: a hash reads the whole state.
const HASH_EVERY: u64 = 16;

#[derive(Default)]
pub(super) struct Judge {
    messages: Vec<Fate>,
    /// Since when each subscriber has its subscription.
    subscribed: [Option<Duration>; SUBSCRIBERS],
    highest_acknowledged: SiteTerm,
    /// Each site has shown that it has everything that was acknowledged before this moment.
    complete_at: [Duration; 2],
    /// The terms that began with a promotion, and how complete their site was.
    promotions: BTreeMap<SiteTerm, Duration>,
    /// The messages before this one were sent before a promotion that may have lacked entries.
    repeatable: usize,
    shadows: BTreeMap<(usize, GroupId), Machine>,
    /// The bytes of the history up to a position, and the hash of the state there.
    states: BTreeMap<(GroupId, SiteTerm, LogIndex), (u64, Option<u64>)>,
    roles: [Option<(Role, SiteTerm)>; 2],
}

struct Fate {
    /// The subscribers that had subscribed before it was sent, and have not got it.
    owed: [bool; SUBSCRIBERS],
    /// It goes to a share group, so one subscriber is enough.
    is_shared: bool,
    /// How often it was delivered with QoS 2.
    exact_deliveries: usize,
    is_mirrored: bool,
    acknowledged: Option<(SiteTerm, Duration)>,
}

impl Judge {
    pub(super) fn messages(&self) -> usize {
        self.messages.len()
    }

    fn is_current(&self, term: SiteTerm) -> bool {
        self.promotions.range(term.next()..).next().is_none()
    }

    /// The status says that a promotion loses nothing. That includes what was acknowledged earlier in the term.
    fn mirrored(&mut self, term: SiteTerm) {
        for fate in &mut self.messages {
            fate.is_mirrored |= fate.acknowledged.is_some_and(|(of, _)| of == term);
        }
    }

    fn is_missing(&self, fate: &Fate) -> bool {
        let Some((term, at)) = fate.acknowledged else { return false };
        let may_be_lost = self.promotions.range(term.next()..).any(|(_, complete_at)| at >= *complete_at);
        fate.owed.contains(&true) && (fate.is_mirrored || !may_be_lost)
    }
}

impl Sites {
    pub(super) fn is_mirrored(&self, place: usize) -> bool {
        self.shape.waits_for_both
            && self.status(place, false).and_then(|it| it.standing).is_some_and(|it| it.is_mirrored)
    }

    pub(super) fn published(&mut self, place: usize, is_shared: bool) {
        let owed = self.judge.subscribed.map(|since| since.is_some());
        self.judge.messages.push(Fate {
            owed,
            is_shared,
            exact_deliveries: 0,
            is_mirrored: self.is_mirrored(place),
            acknowledged: None,
        });
    }

    pub(super) fn acknowledged(&mut self, place: usize, term: SiteTerm, message: usize) {
        self.trace.write_u128(self.now.as_micros());
        let (highest, is_mirrored) = (self.judge.highest_acknowledged, self.is_mirrored(place));
        if term < highest {
            let seen =
                format!("{} acknowledges in term {}, after term {} has", self.name(place), term.0, highest.0);
            self.breaks(ONE_ACTIVE, seen);
        }
        self.judge.highest_acknowledged = term.max(highest);
        let fate = &mut self.judge.messages[message];
        (fate.acknowledged, fate.is_mirrored) = (Some((term, self.now)), fate.is_mirrored && is_mirrored);
    }

    pub(super) fn subscribed(&mut self, subscriber: usize, term: SiteTerm) {
        if self.judge.is_current(term) {
            self.judge.subscribed[subscriber].get_or_insert(self.now);
        }
    }

    pub(super) fn resumed(&mut self, subscriber: usize, term: SiteTerm, is_present: bool) {
        if !is_present && self.judge.is_current(term) && self.judge.subscribed[subscriber].is_some() {
            self.breaks(NO_LOSS, format!("the session of s{subscriber} is gone in term {}", term.0));
        }
    }

    pub(super) fn delivered(&mut self, subscriber: usize, qos: QoS, payload: &[u8]) {
        let (Some(id), true) = payload::read(payload) else {
            return self.breaks(NO_LOSS, format!("s{subscriber} gets a message that nobody has sent"));
        };
        let fate = &mut self.judge.messages[id.seq as usize];
        fate.owed[subscriber] = false;
        if fate.is_shared {
            fate.owed.fill(false);
        }
        fate.exact_deliveries += usize::from(qos == QoS::ExactlyOnce);
    }

    /// A node has learnt that its site is the active one.
    pub(super) fn observe_reign(&mut self, place: usize) {
        let control = self.status(place, false).and_then(|status| status.groups.first().copied());
        let Some((_, Progress { reign, .. }, _)) = control else { return };
        let complete_at = self.judge.complete_at[self.site_of(place)];
        if reign.start == Start::Unplanned && !self.judge.promotions.contains_key(&reign.term) {
            self.judge.promotions.insert(reign.term, complete_at);
            for since in &mut self.judge.subscribed {
                since.take_if(|since| *since >= complete_at);
            }
        }
    }

    pub(super) fn observe(&mut self) {
        (0..self.hosts.len()).for_each(|place| self.advance_shadows(place));
        for (site, name) in NAMES.iter().enumerate() {
            self.check_fit(site);
            let Some((place, status)) = self.leader(site) else { continue };
            if let Some(standing) = status.standing.as_ref().filter(|it| it.is_mirrored && status.serves) {
                self.judge.mirrored(standing.term);
            }
            let role = status.standing.map(|standing| (standing.role, standing.term));
            if std::mem::replace(&mut self.judge.roles[site], role) != role {
                self.note(format!("{name} is {role:?}"));
            }
            // A process that stands still shows nobody a lag: what it holds is as old as its last tick.
            let is_running = self.hosts[place].paused_until + TICK <= self.now;
            if let (Some((Role::Standby, _)), Some(lag)) = (role, status.lag.filter(|_| is_running)) {
                // Clocks run up to a tenth apart.
                let complete_at = &mut self.judge.complete_at[site];
                *complete_at = self.now.saturating_sub(lag * 11 / 10).max(*complete_at);
            }
        }
        if self.random.permille(200) {
            let place = self.random.below(self.hosts.len());
            self.check_replicas(place);
        }
    }

    fn advance_shadows(&mut self, place: usize) {
        let (site, host) = (self.site_of(place), &self.hosts[place]);
        let Some(process) = &host.process else { return };
        let disk = host.disk.clone();
        for status in process.node.status(false, host.clock(self.now)).groups {
            let (group, groups) = (status.group, disk.groups());
            let Some(stored) = groups.get(&group) else { continue };
            let mut shadow =
                self.judge.shadows.remove(&(site, group)).unwrap_or_else(|| self.first_shadow(place, group));
            for entry in (shadow.applied().0 + 1..=status.applied.0).map_while(|index| stored.entry(index)) {
                if entry.entry_type == 0 {
                    shadow
                        .apply(entry.index, (&entry.context, &entry.data), &mut Vec::new())
                        .expect("a node has applied it");
                    if !entry.context.is_empty() && takes_over_with_loss(&entry.data) {
                        self.judge.repeatable = self.judge.messages.len();
                    }
                } else {
                    shadow.skip(entry.index);
                }
                if let Some(progress) = shadow.progress() {
                    let hash = progress.position.0.is_multiple_of(HASH_EVERY).then(|| shadow.shared_hash());
                    self.check_state(place, (group, progress, hash));
                }
            }
            self.judge.shadows.insert((site, group), shadow);
        }
    }

    fn first_shadow(&self, place: usize, group: GroupId) -> Machine {
        let mut first = self.first_groups(self.site_of(place), self.node_at(place)).into_iter();
        let records = first.find(|first| first.group == group).expect("replicas do not move").records;
        let cluster = self.cluster(self.site_of(place));
        Machine::restore(group, &cluster, &self.settings.partition, LogIndex(FIRST.index), records)
            .expect("a first checkpoint")
    }

    /// Compares the replicas of a node with all states seen so far, and returns their positions.
    fn check_replicas(&mut self, place: usize) -> Vec<(GroupId, SiteTerm, LogIndex)> {
        let mut groups = self.status(place, true).map(|status| status.groups).unwrap_or_default();
        groups.retain(|(.., hash)| hash.is_some());
        groups.iter().for_each(|state| self.check_state(place, *state));
        groups.into_iter().map(|(group, at, _)| (group, at.reign.term, at.position)).collect()
    }

    fn check_state(&mut self, place: usize, (group, at, hash): (GroupId, Progress, Option<u64>)) {
        if matches!(at.mode, Mode::Filling(_)) {
            return;
        }
        let known = self.judge.states.entry((group, at.reign.term, at.position)).or_insert((at.bytes, hash));
        known.1 = known.1.or(hash);
        if *known != (at.bytes, hash.or(known.1)) {
            let known = *known;
            self.breaks(
                PREFIX,
                format!(
                    "{} has {hash:?} in group {group} at {at:?}, and another had {known:?}",
                    self.name(place)
                ),
            );
        }
    }

    fn check_fit(&mut self, site: usize) {
        let shadows = self.judge.shadows.iter().filter(|((of, _), _)| *of == site);
        let followed = shadows.filter_map(|((_, group), shadow)| {
            Some((*group, shadow, shadow.progress().filter(|at| at.mode == Mode::Following)?.fill))
        });
        let mut pairs = followed.clone().flat_map(|from| followed.clone().map(move |to| (from, to)));
        let misfit = pairs.find_map(|((from, sender, fill), (to, receiver, other_fill))| {
            let ((forgotten, made), taken) = (sender.outbox_span(to), receiver.stream_applied(StreamId::Group(from)));
            (from != to && fill == other_fill && !(forgotten..=made).contains(&taken))
                .then(|| format!("group {to} has taken {taken:?} from {from}, which has made {made:?} and forgotten {forgotten:?}"))
        });
        if let Some(misfit) = misfit {
            self.breaks(GROUPS_FIT, format!("at {}, {misfit}", NAMES[site]));
        }
    }

    /// # Errors
    /// What is not delivered yet, was repeated, or is not equal on both sites.
    pub(super) fn at_rest(&mut self) -> Result<(), (&'static str, String)> {
        let mut fates = self.judge.messages.iter().enumerate();
        if let Some((number, fate)) = fates.find(|(_, fate)| self.judge.is_missing(fate)) {
            let (acknowledged, promotions) = (fate.acknowledged, &self.judge.promotions);
            return Err((
                NO_LOSS,
                format!("message {number} of {acknowledged:?} is not delivered; promotions: {promotions:?}"),
            ));
        }
        let mut exact = self.judge.messages.iter().enumerate().skip(self.judge.repeatable);
        if let Some((number, fate)) = exact.find(|(_, fate)| fate.exact_deliveries > 1) {
            return Err((ONCE, format!("message {number} is delivered {} times", fate.exact_deliveries)));
        }
        let mut positions: Vec<_> =
            (0..self.hosts.len()).flat_map(|place| self.check_replicas(place)).collect();
        positions.sort_unstable();
        positions.dedup();
        if positions.len() != self.shape.partitions as usize + 1 {
            return Err((LIVENESS, format!("replicas stay at different positions: {positions:?}")));
        }
        let acknowledged = self.judge.messages.iter().filter(|fate| fate.acknowledged.is_some()).count();
        self.note(format!("{acknowledged} of {} messages were acknowledged", self.judge.messages.len()));
        Ok(())
    }
}

fn takes_over_with_loss(data: &Bytes) -> bool {
    let mut commands = Batch::decode(data).into_iter().flat_map(|batch| batch.leader);
    commands.any(|command| matches!(command, LeaderCommand::Takeover(takeover) if !takeover.is_whole))
}
