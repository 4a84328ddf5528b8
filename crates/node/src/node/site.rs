//! A node's part in one of two sites: its links to the other one, and what it hears there.
//!
//! Owns: reports, and whom to believe. Does not: change roles (`role`), grant or hold the site's lease (`lease`), send entries
//! (`feed`), wait for the standby (`mirror`), or take entries (`follow`, `fill`).
//! Invariants: only the partner's messages count, and before there is one only those of a single cluster that fits.
//! Spec: contract D17. See: docs/decisions/0063-second-site.md.

mod feed;
mod fill;
mod follow;
mod lease;
mod mirror;
mod role;
mod status;
mod wish;

use core::time::Duration;
use std::collections::BTreeMap;

use quorate_state::command::AdvertisedListener;
use quorate_state::control::NodeStatus;
use quorate_state::site::{Mode, Progress, Reign, Role, Standing, Start};
use quorate_state::{CONTROL, Control, GroupId, NodeId, SiteId};

pub use fill::{Piece, RestEntries};
pub use status::{ArbiterState, OtherSite, SiteStatus};
pub use wish::Wish;

use super::Node;
use crate::action::Action;
use crate::limits::{SITE_ANSWER_KEPT, SITE_REPORT_EVERY, SITE_SILENCE};
use crate::peer::PeerMessage;
use crate::site::{Report, SiteMessage, SitePeer, Word, millis};
use crate::ticker::is_tick_for;

/// All that a node keeps about sites. It is empty and costs nothing in a cluster that is none.
#[derive(Default)]
pub(super) struct Site {
    /// The links that are up, each with its last report and when that came.
    links: BTreeMap<SitePeer, Option<(Box<Report>, Duration)>>,
    /// What the leader of control at the other site said last.
    other: Option<Other>,
    reported_at: Duration,
    lease: lease::SiteLease,
    feeds: feed::Feeds,
    held: BTreeMap<GroupId, mirror::Held>,
    following: follow::Following,
    pieces: fill::Pieces,
    steering: role::Steering,
}

struct Other {
    id: SiteId,
    report: Box<Report>,
    standing: Standing,
    reign: Reign,
    at: Duration,
}

/// Whether a group in reign `here` can get its next entries from one in reign `there`.
fn leads_to(here: Reign, there: Reign) -> bool {
    here.term == there.term && here.start == there.start
        || there.start == Start::Planned && there.parent == here.term
}

impl Node {
    pub(super) fn standing(&self) -> Option<&Standing> {
        self.control()?.standing()
    }

    fn role(&self) -> Option<Role> {
        self.standing().map(|standing| standing.role)
    }

    /// Whether this node may give partitions commands: the cluster is no site, or the active one.
    pub fn is_at_active_site(&self) -> bool {
        self.standing().is_none_or(|standing| standing.role.serves() && self.incarnation > standing.floor)
    }

    /// Whether this site writes the entries of a group that has a replica here.
    pub(super) fn writes(&self, group: GroupId) -> bool {
        let progress = self.groups.get(&group).and_then(|group| group.machine().progress());
        progress.is_none_or(|progress| progress.mode == Mode::Writing)
    }

    fn partner(&self) -> Option<SiteId> {
        Some(self.standing()?.partner.as_ref()?.id)
    }

    /// The linked nodes of the partner.
    fn partner_nodes(&self) -> impl Iterator<Item = (SitePeer, Option<&Report>)> {
        let partner = self.partner();
        let links = self.site.links.iter();
        let theirs =
            links.filter(move |(peer, _)| matches!(peer, SitePeer::Node(id, _) if Some(*id) == partner));
        theirs.map(|(peer, heard)| (*peer, heard.as_ref().map(|(report, _)| &**report)))
    }

    /// The other site, if its leader of control was heard a moment ago.
    fn other_now(&self) -> Option<&Other> {
        self.site.other.as_ref().filter(|other| self.now.saturating_sub(other.at) < SITE_SILENCE)
    }

    fn send_site(&mut self, to: SitePeer, message: SiteMessage) {
        if self.site.links.contains_key(&to) {
            self.actions.push_back(Action::SendSite(to, message));
        }
    }

    fn say(&mut self, to: NodeId, word: Word) {
        self.send(to, PeerMessage::Site(word));
    }

    pub(super) fn site_link(&mut self, peer: SitePeer, is_up: bool) {
        self.site.following.link_reset(peer);
        if is_up {
            self.site.links.insert(peer, None);
        } else {
            self.site.feeds.link_reset(peer);
            self.site.links.remove(&peer);
        }
    }

    pub(super) fn site_message(&mut self, from: SitePeer, message: SiteMessage) {
        let is_heeded = match from {
            SitePeer::Node(id, _) => self.partner() == Some(id),
            SitePeer::Arbiter => matches!(message, SiteMessage::Answer(_)),
        };
        match message {
            SiteMessage::Report(report) => self.reported(from, report),
            _ if !is_heeded => {}
            SiteMessage::Fetch { group, after } => self.begin_feed(from, group, after),
            SiteMessage::Stop(group) => self.site.feeds.stop(from, group),
            SiteMessage::Confirm { group, progress } => self.confirmed(group, progress),
            SiteMessage::Entries { group, first, entries } => self.entries_came(from, group, first, entries),
            SiteMessage::Gone(group) => self.entries_gone(from, group),
            SiteMessage::Ask(ask) => self.site_lease_asked(from, ask),
            SiteMessage::Answer(answer) => self.voter_answered(from, answer),
        }
    }

    pub(super) fn site_word(&mut self, from: NodeId, word: Word) {
        match word {
            Word::Marks { group, marks } => self.marks_told(group, marks),
            Word::Member { incarnation, number } => self.member_lease_granted(incarnation, number),
            Word::Leased(left_ms) => self.site.lease.told(self.now + Duration::from_millis(left_ms)),
            Word::Doubt(number) => self.doubted(from, number),
            Word::Assured(number) => self.site.lease.assured(number),
            Word::Piece { group, fill, number, data } => self.piece_came(from, group, (fill, number), data),
            Word::ReadRest { number, group, after } => self.rest_asked(from, number, group, after),
            Word::Rest { number, entries, time_ms } => self.rest_came(number, entries, time_ms),
        }
    }

    pub(super) fn tick_site(&mut self, now: Duration) {
        if self.config.site.is_none() && self.standing().is_none() {
            return;
        }
        self.heed_role(now);
        self.tick_site_lease(now);
        self.steer(now);
        self.tick_following(now);
        self.tick_pieces(now);
        if is_tick_for(self.site.reported_at + SITE_REPORT_EVERY, now) {
            self.site.reported_at = now;
            let links = self.site.links.iter().filter(|(peer, _)| **peer != SitePeer::Arbiter);
            let unanswered = links.filter(|(_, heard)| {
                !heard
                    .as_ref()
                    .is_some_and(|(theirs, at)| self.answers(theirs) && now < *at + SITE_ANSWER_KEPT)
            });
            self.report(&unanswered.map(|(peer, _)| *peer).collect::<Vec<_>>(), now);
            self.leads.clone().into_iter().for_each(|group| self.tell_marks(group));
        }
    }

    /// The work of one pass, before the groups are collected.
    pub(super) fn turn_site(&mut self, now: Duration) {
        self.propose_followed(now);
        self.feed();
    }

    pub(super) fn site_has_work(&self) -> bool {
        self.has_followed_to_propose() || self.has_entries_to_feed()
    }

    /// A group has applied entries.
    pub(super) fn site_applied(&mut self, group: GroupId) {
        if group == CONTROL && self.standing().is_some() {
            self.heed_role(self.now);
        }
        self.release_held(group);
        if !self.writes(group) {
            self.confirm(group);
            self.tell_marks(group);
            self.answer_pieces();
        }
    }

    /// A leadership has ended, or the group has turned: nothing that was under way for it counts.
    pub(super) fn forget_site_work(&mut self, group: GroupId) {
        self.site.following.forget(group);
        self.site.held.remove(&group);
        if group == CONTROL && !self.leads.contains(&CONTROL) {
            self.site.lease.leads_no_more();
        }
    }

    /// Listeners of the other site, if it is the active one.
    pub(super) fn listeners_of_active_site(&self) -> Vec<AdvertisedListener> {
        let serves = self.site.other.as_ref().is_some_and(|other| other.standing.role.serves());
        let reports = self.partner_nodes().filter_map(|(_, report)| report).filter(|_| serves);
        reports.flat_map(|report| report.listeners.iter().cloned()).collect()
    }

    /// Whether a report is answered at once. A standby counts its lag from the report that the answer echoes, so any wait would add to it.
    /// An answer has no lag, and is therefore never answered.
    fn answers(&self, theirs: &Report) -> bool {
        theirs.lag_ms.is_some() && self.own_lag().is_none()
    }

    fn report(&mut self, to: &[SitePeer], now: Duration) {
        let (Some(config), Some(control)) = (&self.config.site, self.control()) else { return };
        // A leader that is cut off from its quorum knows nothing new.
        let led =
            self.leads.iter().filter(|_| self.lease.is_member(now)).filter_map(|id| self.groups.get(id));
        let groups: Vec<(GroupId, Progress)> = led
            .filter_map(|group| {
                let progress = group.machine().progress()?;
                let time = if progress.mode == Mode::Writing { group.stamp(now) } else { progress.time };
                Some((group.id(), Progress { time, ..progress }))
            })
            .collect();
        let reign = control.progress().map(|progress| progress.reign).unwrap_or_default();
        let standing = control.standing().filter(|_| self.leads.contains(&CONTROL));
        let report = Report {
            name: config.name.clone(),
            partitions: self.config.cluster.partitions,
            level: level_spoken(control).unwrap_or(self.config.record.level),
            standing: standing.map(|standing| (standing.clone(), reign)),
            at_ms: millis(now),
            echo_ms: None,
            serves: self.lease.holds(now),
            lag_ms: self.own_lag().map(millis),
            listeners: self.config.listeners.clone(),
            groups,
        };
        for (peer, heard) in self.site.links.iter().filter(|(peer, _)| to.contains(peer)) {
            let echo_ms = heard.as_ref().map(|(theirs, _)| theirs.at_ms);
            let message = SiteMessage::Report(Box::new(Report { echo_ms, ..report.clone() }));
            self.actions.push_back(Action::SendSite(*peer, message));
        }
    }

    fn reported(&mut self, from: SitePeer, report: Box<Report>) {
        let (SitePeer::Node(id, _), Some(link)) = (from, self.site.links.get_mut(&from)) else { return };
        *link = Some((report.clone(), self.now));
        if self.answers(&report) {
            self.report(&[from], self.now);
        }
        if self.misfit(id, &report).is_some() {
            if let Some((theirs, _)) = report.standing.as_ref().filter(|_| self.partner() == Some(id)) {
                self.note_given_up(theirs);
            }
            return;
        }
        if self.partner() == Some(id) {
            for (group, progress) in &report.groups {
                self.confirmed(*group, *progress);
                self.lag_told(*group, *progress, report.echo_ms);
            }
        }
        if let Some((standing, reign)) = report.standing.clone() {
            self.note_lower_term(&standing);
            self.site.other = Some(Other { id, report, standing, reign, at: self.now });
        }
    }

    /// Why this site cannot work with the cluster that has sent a report, and what to do.
    fn misfit(&self, id: SiteId, report: &Report) -> Option<String> {
        let (config, control) = (self.config.site.as_ref()?, self.control()?);
        let (name, partitions) = (&report.name, self.config.cluster.partitions);
        let is_third = |peer: &SitePeer| matches!(peer, SitePeer::Node(other, _) if *other != id);
        let theirs = report.standing.as_ref().map(|(standing, _)| standing);
        let their_partner = theirs.and_then(|standing| standing.partner.as_ref());
        let has_state = |role| !matches!(role, Role::New | Role::Filling);
        Some(if id == control.site_id() {
            "site.peers names a node of this cluster: list the nodes of the other site".to_owned()
        } else if *name == config.name {
            format!("both sites are called {name}: give one of them another site.name")
        } else if report.partitions != partitions {
            let there = report.partitions;
            format!(
                "{name} has {there} partitions and this site has {partitions}: found the standby again, with empty data \
                 folders and the active site's cluster.partitions"
            )
        } else if report.level < control.level() {
            let (there, here) = (report.level, control.level());
            format!(
                "a node of {name} speaks only level {there}, and this site uses level {here}: upgrade {name}"
            )
        } else if let Some(partner) = control.standing()?.partner.as_ref().filter(|partner| partner.id != id)
        {
            format!(
                "{name} is not the cluster that this site is paired with ({}): correct site.peers, or run `quorate site \
                 leave` at the active site to replace the standby",
                partner.name
            )
        } else if self.partner().is_none() && self.site.links.keys().any(is_third) {
            "the nodes in site.peers belong to different clusters: list the nodes of one".to_owned()
        } else if let Some(partner) = their_partner.filter(|partner| partner.id != control.site_id()) {
            format!(
                "{name} is paired with another cluster ({}): run `quorate site leave` there to replace it",
                partner.name
            )
        } else if has_state(theirs?.role)
            && has_state(self.role()?)
            && (their_partner.is_none() || self.partner().is_none())
        {
            format!(
                "this site and {name} each have data of their own: stop the one that is to be the standby, empty its data \
                 folders, and start it with [site]"
            )
        } else {
            return None;
        })
    }
}

/// The highest level that all nodes of a cluster speak; `None` until they have all said.
fn level_spoken(control: &Control) -> Option<u32> {
    let staying = control.nodes().filter(|(_, status)| *status != NodeStatus::Removed);
    staying.map(|(record, _)| record.level).min().filter(|level| *level > 0)
}
