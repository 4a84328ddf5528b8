//! What the groups of two sites are judged by.
//!
//! Owns: a shadow of each group that applies what its site has committed, entry by entry. Does not: follow messages; see `fates`.
//! Invariants: looking changes nothing that a node would notice. Spec: contract D17.

use core::time::Duration;
use std::collections::BTreeMap;

use quorate_node::limits::TICK;
use quorate_node::machine::Machine;
use quorate_state::site::{Mode, Progress, Role, Start};
use quorate_state::{GroupId, LogIndex, SiteTerm, StreamId};

use super::disk::FIRST;
use super::{NAMES, Sites};
use crate::trace::{commands_of, trace_line};

/// The lag that a standby shows grows while nothing happens there.
const LAG_GROWS: &str = "D17-lag-grows";

/// No node of a standby shows less lag than the age of an entry that its site lacks.
const LAG_COVERS: &str = "D17-lag-covers";

/// At the same position of the same reign, all replicas of both sites have the same state.
pub(super) const PREFIX: &str = "D17-standby-is-prefix";

/// A followed group has taken no command that its sender has not made, and forgotten none that its receiver has not taken.
pub(super) const GROUPS_FIT: &str = "D17-groups-fit";

pub(super) const LIVENESS: &str = "liveness";

/// Shadows are hashed at every so many positions: a hash reads the whole state.
const HASH_EVERY: u64 = 16;

#[derive(Default)]
pub(super) struct Judge {
    /// Each site has shown that it has everything that was acknowledged before this moment.
    complete_at: [Duration; 2],
    shadows: BTreeMap<(usize, GroupId), Machine>,
    /// The bytes of the history up to a position, and the hash of the state there.
    states: BTreeMap<(GroupId, SiteTerm, LogIndex), (u64, Option<u64>)>,
    /// When a position was first seen committed.
    committed_by: BTreeMap<(GroupId, SiteTerm, LogIndex), Duration>,
    roles: [Option<(Role, SiteTerm)>; 2],
}

impl Sites {
    /// A node has learnt that its site is the active one.
    pub(super) fn observe_reign(&mut self, place: usize) {
        let control = self.status(place, false).and_then(|status| status.groups.first().copied());
        let Some((_, Progress { reign, .. }, _)) = control else { return };
        if reign.start == Start::Unplanned {
            let site = self.site_of(place);
            self.fates.promoted(site, reign.term, self.judge.complete_at[site]);
        }
    }

    pub(super) fn observe(&mut self) {
        (0..self.hosts.len()).for_each(|place| self.advance_shadows(place));
        for (site, name) in NAMES.iter().enumerate() {
            self.check_fit(site);
            self.check_lag_covers(site);
            let Some((place, status)) = self.leader(site) else { continue };
            match status.standing.as_ref().filter(|_| status.serves) {
                Some(standing) if self.is_mirrored(place) => self.fates.mirrored(1 - site, standing.term),
                Some(_) => self.fates.no_longer_mirrored(),
                None => {}
            }
            let role = status.standing.map(|standing| (standing.role, standing.term));
            if std::mem::replace(&mut self.judge.roles[site], role) != role {
                self.note(format!("{name} is {role:?}"));
            }
            // A process that stands still shows nobody a lag.
            let is_running = self.hosts[place].paused_until + TICK <= self.now;
            if let (Some((Role::Standby, _)), Some(lag)) = (role, status.lag.filter(|_| is_running)) {
                let complete_at = &mut self.judge.complete_at[site];
                *complete_at = self.now.saturating_sub(at_most(lag)).max(*complete_at);
                self.check_lag_grows(place, lag);
            }
        }
        if self.random.permille(200) {
            let place = self.random.below(self.hosts.len());
            self.check_replicas(place);
        }
    }

    fn check_lag_covers(&mut self, site: usize) {
        let shadows = self.judge.shadows.iter().filter(|((of, _), _)| *of == site);
        let lacking = shadows.filter_map(|((_, group), shadow)| {
            let here = shadow.progress().filter(|here| here.mode == Mode::Following)?;
            let next = (*group, here.reign.term, LogIndex(here.position.0 + 1));
            Some((self.now - *self.judge.committed_by.get(&next)?, next))
        });
        let Some((age, entry)) = lacking.max() else { return };
        let too_short = self.places_of(site).find_map(|place| {
            let status = self.status(place, false)?;
            let follows = matches!(status.standing?.role, Role::Standby | Role::Handed | Role::Promoting);
            Some((place, status.lag.filter(|lag| follows && at_most(*lag) < age)?))
        });
        if let Some((place, lag)) = too_short {
            let name = self.name(place);
            self.breaks(LAG_COVERS, format!("{name} shows a lag of {lag:?}, but {entry:?} is {age:?} old"));
        }
    }

    fn check_lag_grows(&mut self, place: usize, lag: Duration) {
        let host = &self.hosts[place];
        let later =
            host.process.as_ref().and_then(|it| it.node.site_status(false, host.clock(self.now) + TICK).lag);
        if later < Some(lag + TICK) {
            self.breaks(
                LAG_GROWS,
                format!("{} shows a lag of {lag:?}, and {later:?} a tick later", self.name(place)),
            );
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
                } else {
                    shadow.skip(entry.index);
                }
                if let Some(progress) = shadow.progress() {
                    if self.is_traced {
                        let (name, commands) = (NAMES[site], commands_of(&entry.data));
                        trace_line(
                            self.now,
                            &format!("{name} has {}/{}: {commands}", group.0, progress.position.0),
                        );
                    }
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
        let entry = (group, at.reign.term, at.position);
        self.judge.committed_by.entry(entry).or_insert(self.now);
        let known = self.judge.states.entry(entry).or_insert((at.bytes, hash));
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
        self.fates.are_settled()?;
        let mut positions: Vec<_> =
            (0..self.hosts.len()).flat_map(|place| self.check_replicas(place)).collect();
        positions.sort_unstable();
        positions.dedup();
        if positions.len() != self.shape.partitions as usize + 1 {
            return Err((LIVENESS, format!("replicas stay at different positions: {positions:?}")));
        }
        self.note(format!(
            "{} of {} messages were acknowledged",
            self.fates.acknowledged(),
            self.fates.messages()
        ));
        Ok(())
    }
}

/// How long a span that a node has measured can really be: clocks run up to a tenth apart.
fn at_most(span: Duration) -> Duration {
    span * 11 / 10
}
