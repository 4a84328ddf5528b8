//! What a node says of its site: for operators and readiness.
//!
//! Owns: [`SiteStatus`]. Does not: format it for HTTP. Invariants: reading changes nothing.

use core::time::Duration;

use quorate_codec::Text;
use quorate_state::control::History;
use quorate_state::site::{Progress, Role, Standing};
use quorate_state::{CONTROL, GroupId, SiteTerm};

use super::Node;
use crate::limits::{SITE_LEASE_RENEW, SITE_SILENCE};
use crate::node::Clause;
use crate::site::SitePeer;

/// A node's view of its site.
#[derive(Clone, Debug)]
pub struct SiteStatus {
    /// What control has agreed on; `None` until the cluster has become a site.
    pub standing: Option<Standing>,
    /// This node leads control.
    pub leads: bool,
    /// This node has a quorum at its own site.
    pub has_quorum: bool,
    /// This node may acknowledge.
    pub serves: bool,
    /// How long the site's lease lasts.
    pub lease_left: Option<Duration>,
    /// The history that the site holds.
    pub history: History,
    /// The other site, if this node hears it.
    pub other: Option<OtherSite>,
    /// The arbiter.
    pub arbiter: ArbiterState,
    /// The age of the oldest entry that the standby may lack; `None` if that is unknown, or there is no standby.
    pub lag: Option<Duration>,
    /// Bytes of entries that the standby is known to lack.
    pub lag_bytes: u64,
    /// Why the other cluster is refused, and what to do.
    pub trouble: Option<String>,
    /// How often the standby had to be filled again, since this node started.
    pub refills: u64,
    /// How long ago the other site claimed to be active in a lower term.
    pub lower_term_met: Option<Duration>,
    /// Each group, with the hash of its shared state if that was asked for and a replica is here.
    pub groups: Vec<(GroupId, Progress, Option<u64>)>,
}

/// What the other site says of itself.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OtherSite {
    /// Its name.
    pub name: Text,
    /// Its role.
    pub role: Role,
    /// Its term.
    pub term: SiteTerm,
    /// Each of its nodes that this node hears may acknowledge.
    pub serves: bool,
}

/// Whether the arbiter can be counted on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ArbiterState {
    /// None is configured.
    None,
    /// It does not answer.
    Down,
    /// It answers, and has no record of these two sites.
    Unbound,
    /// It answers and votes.
    Up,
}

impl Node {
    /// What this node knows of its site.
    pub fn site_status(&self, with_hash: bool, now: Duration) -> SiteStatus {
        let groups = (0..=self.config.cluster.partitions).map(GroupId);
        let lacking = |group: GroupId| {
            let (here, there) =
                (self.progress_of(group)?, self.active_has(group).or(self.standby_has(group))?);
            Some(here.bytes.abs_diff(there.bytes))
        };
        let told = self.site.other.as_ref().filter(|_| self.partner().is_some()).and_then(|other| {
            Some(Duration::from_millis(other.report.lag_ms?) + now.saturating_sub(other.at))
        });
        SiteStatus {
            standing: self.standing().cloned(),
            leads: self.leads.contains(&CONTROL),
            has_quorum: self.lease.is_member(now),
            serves: self.lease.holds(now),
            lease_left: self.site_lease_left(now),
            history: self.control().map_or(History(0), |control| control.history()),
            other: self.other_now().map(|other| OtherSite {
                name: other.report.name.clone(),
                role: other.standing.role,
                term: other.standing.term,
                serves: self.partner_nodes().filter_map(|(_, report)| report).all(|report| report.serves),
            }),
            arbiter: self.arbiter_state(),
            // The last event may be a tick ago, or a stall.
            lag: self.own_lag().map(|lag| lag + now.saturating_sub(self.now)).or(told),
            lag_bytes: groups.clone().filter_map(lacking).sum(),
            trouble: self.site_trouble(),
            refills: self.site.steering.refills,
            lower_term_met: self.site.steering.lower_term_at.map(|at| now.saturating_sub(at)),
            groups: groups.filter_map(|id| self.site_group(id, with_hash)).collect(),
        }
    }

    /// One of [`SiteStatus::groups`]. Its hash costs as much as that of [`Node::hashed_group`].
    pub fn site_group(&self, id: GroupId, with_hash: bool) -> Option<(GroupId, Progress, Option<u64>)> {
        let replica = self.groups.get(&id).map(|group| group.machine()).filter(|_| with_hash);
        let progress = replica.and_then(|machine| machine.progress()).or(self.progress_of(id))?;
        Some((id, progress, replica.map(|machine| machine.shared_hash())))
    }

    /// The clause of readiness; `None` in a cluster that is no site.
    pub(in crate::node) fn site_clause(&self, now: Duration) -> Option<Clause> {
        let reason = match self.role()? {
            Role::Active | Role::Pausing if self.lease.holds(now) || !self.lease.is_member(now) => None,
            Role::Active | Role::Pausing => Some("this site has no lease from the other site or the arbiter"),
            Role::New => Some("this site is new, and waits to meet the other one"),
            Role::Filling => Some("this site is a standby that is being filled"),
            Role::Standby | Role::Handed => Some("this site is the standby"),
            Role::Promoting | Role::Taking(_) => Some("this site is taking over"),
            Role::Fenced => Some("this site is fenced: the other site has a higher term"),
        };
        Some(Clause { name: "site", ok: reason.is_none(), reason: reason.unwrap_or("active").to_owned() })
    }

    pub(super) fn arbiter_state(&self) -> ArbiterState {
        let is_fresh =
            |(_, at): &(_, Duration)| self.now.saturating_sub(*at) < SITE_LEASE_RENEW + SITE_SILENCE;
        match self.site.lease.arbiter.filter(is_fresh) {
            _ if self.config.site.as_ref().is_none_or(|config| !config.has_arbiter) => ArbiterState::None,
            Some((answer, _)) if answer.term.is_some() => ArbiterState::Up,
            Some(_) => ArbiterState::Unbound,
            None => ArbiterState::Down,
        }
    }

    pub(super) fn site_trouble(&self) -> Option<String> {
        self.site.links.iter().find_map(|(peer, heard)| match (peer, heard) {
            (SitePeer::Node(id, _), Some((report, _))) => self.misfit(*id, report),
            _ => None,
        })
    }
}
