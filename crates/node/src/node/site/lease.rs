//! The site's lease: the active site's leader of control asks for it, and the other site's grants it.
//!
//! Owns: both ends, this node's talk with the arbiter, and its doubt in a leader that was silent.
//! Invariants: a lease counts from when it was asked for, and only within one leadership and term; a standby grants one only
//! after a proof of leadership that began after the request; a follower confirms no leader whose clock may have stood still
//! until that leader has given its lease up.
//! Limits: `LEASE_REQUESTS_MAX`. Spec: contract D17. See: docs/decisions/0063-second-site.md.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use quorate_state::control::SITES_LEVEL;
use quorate_state::site::{Role, SiteCommand};
use quorate_state::{CONTROL, Incarnation, NodeId, SiteTerm};
use raft::eraftpb::{Message, MessageType};

use super::Node;
use crate::consensus::group::Group;
use crate::limits::{LEASE_REQUESTS_MAX, SITE_ASK_AGAIN, SITE_LEADER_SILENCE, SITE_LEASE, SITE_LEASE_RENEW};
use crate::site::{Answer, Ask, SiteMessage, SitePeer, Want, Word, millis};
use crate::ticker::is_tick_for;

#[derive(Default)]
pub(super) struct SiteLease {
    /// As leader: the lease's term and end.
    held: Option<(SiteTerm, Duration)>,
    /// Elsewhere: its end, as the leader told. It is only shown.
    told_until: Duration,
    last_number: u64,
    asked_at: Option<Duration>,
    /// Requests for a lease that no voter has refused or outlived, oldest first.
    unanswered: VecDeque<(u64, SiteTerm, Duration)>,
    /// The arbiter's last answer, and when it came.
    pub(super) arbiter: Option<(Answer, Duration)>,
    /// As a standby's leader: when it may last have granted a lease.
    granted_at: Option<Duration>,
    /// Requests that wait for a proof of leadership, by sender, with its round.
    proving: BTreeMap<SitePeer, (Ask, u64)>,
    /// As follower: when a leader of control was last heard.
    leader_heard_at: Option<Duration>,
    doubt: Option<u64>,
}

impl SiteLease {
    pub(super) fn told(&mut self, until: Duration) {
        self.told_until = until;
    }

    pub(super) fn assured(&mut self, number: u64) {
        self.doubt.take_if(|doubt| *doubt == number);
    }

    pub(super) fn leads_no_more(&mut self) {
        self.give_up();
        self.granted_at = None;
        self.proving.clear();
    }

    /// As a standby's leader: for how long the site has granted no lease.
    pub(super) fn quiet(&self, now: Duration) -> Duration {
        self.granted_at.map_or(Duration::ZERO, |at| now.saturating_sub(at))
    }

    pub(super) fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    fn give_up(&mut self) {
        (self.held, self.asked_at) = (None, None);
        self.unanswered.clear();
    }

    fn left(&self, term: SiteTerm, now: Duration) -> Option<Duration> {
        let (_, until) = self.held.filter(|(held, _)| *held == term)?;
        until.checked_sub(now).filter(|left| !left.is_zero())
    }
}

impl Node {
    /// As leader of control: whether an incarnation may serve clients on the lease that it is granted now.
    pub(in crate::node) fn may_serve(&self, incarnation: Incarnation, now: Duration) -> bool {
        self.standing().is_none_or(|standing| {
            let is_leased = !standing.needs_lease() || self.site.lease.left(standing.term, now).is_some();
            standing.role.serves() && incarnation > standing.floor && is_leased
        })
    }

    /// How long the site's lease lasts, as far as this node knows.
    pub(super) fn site_lease_left(&self, now: Duration) -> Option<Duration> {
        let standing = self.standing().filter(|standing| standing.role.serves())?;
        if self.leads.contains(&CONTROL) {
            return self.site.lease.left(standing.term, now);
        }
        self.site.lease.told_until.checked_sub(now)
    }

    pub(in crate::node) fn tick_site_lease(&mut self, now: Duration) {
        let Some((role, term)) = self.standing().map(|standing| (standing.role, standing.term)) else {
            return;
        };
        let leads = self.leads.contains(&CONTROL);
        if leads {
            // The leader before may have granted one just now.
            self.site.lease.granted_at.get_or_insert(now);
        }
        let want = match role {
            Role::Active | Role::Pausing | Role::Taking(_) if leads && self.partner().is_some() => {
                Want::Lease
            }
            Role::Promoting if leads => Want::Vote(0),
            _ => Want::Nothing,
        };
        let is_urgent = want != Want::Nothing && self.site.lease.left(term, now).is_none();
        let every = if is_urgent { SITE_ASK_AGAIN } else { SITE_LEASE_RENEW };
        if self.site.lease.asked_at.is_some_and(|at| !is_tick_for(at + every, now)) {
            return;
        }
        let partner = self.partner().filter(|_| leads);
        let lease = &mut self.site.lease;
        let ask = Ask { number: lease.next_number(), term, partner, want };
        lease.asked_at = Some(now);
        if want == Want::Lease {
            if lease.unanswered.len() >= LEASE_REQUESTS_MAX {
                lease.unanswered.pop_front();
            }
            lease.unanswered.push_back((ask.number, term, now));
            let voters: Vec<SitePeer> = self.partner_nodes().map(|(peer, _)| peer).collect();
            voters.into_iter().for_each(|peer| self.send_site(peer, SiteMessage::Ask(ask)));
        }
        self.send_site(SitePeer::Arbiter, SiteMessage::Ask(ask));
    }

    /// This node has begun to lead control: acknowledgements wait for the site's lease.
    pub(in crate::node) fn ask_site_lease_now(&mut self, now: Duration) {
        self.site.lease.give_up();
        self.tick_site_lease(now);
    }

    pub(super) fn voter_answered(&mut self, from: SitePeer, answer: Answer) {
        if from == SitePeer::Arbiter {
            self.site.lease.arbiter = Some((answer, self.now));
            self.vote_answered(answer);
        }
        let lease = &mut self.site.lease;
        let asked = lease.unanswered.iter().find(|(number, ..)| *number == answer.number).copied();
        let Some((_, term, at)) = asked.filter(|_| answer.is_granted) else { return };
        if lease.held < Some((term, at + SITE_LEASE)) {
            lease.held = Some((term, at + SITE_LEASE));
            let left_ms = millis((at + SITE_LEASE).saturating_sub(self.now));
            self.peers_up.clone().into_iter().for_each(|peer| self.say(peer, Word::Leased(left_ms)));
        }
        // Only now would the site not silence itself by needing leases.
        if from == SitePeer::Arbiter && self.standing().is_some_and(|standing| !standing.is_arbitrated) {
            self.steer_to(SiteCommand::Arbitrate { term, on: true });
        }
    }

    /// The active site asks this one.
    pub(super) fn site_lease_asked(&mut self, from: SitePeer, ask: Ask) {
        if ask.want == Want::Lease
            && let Some(round) = self.groups.get_mut(&CONTROL).and_then(Group::prove_leadership)
        {
            self.site.lease.proving.insert(from, (ask, round));
        }
    }

    /// This node has proved that it leads control, and has applied all that was committed before.
    pub(in crate::node) fn grant_site_leases(&mut self, proven: u64, now: Duration) {
        let Some((role, term)) = self.standing().map(|standing| (standing.role, standing.term)) else {
            return;
        };
        let (due, later): (BTreeMap<_, _>, _) = std::mem::take(&mut self.site.lease.proving)
            .into_iter()
            .partition(|(_, (_, round))| *round <= proven);
        self.site.lease.proving = later;
        for (to, (ask, _)) in due {
            let is_voter = matches!(role, Role::Filling | Role::Standby | Role::Handed | Role::Fenced);
            let is_granted = is_voter && ask.term >= term;
            if is_granted {
                self.site.lease.granted_at = Some(now);
            }
            let answer = Answer { number: ask.number, term: Some(term), is_granted, quiet_ms: 0 };
            self.send_site(to, SiteMessage::Answer(answer));
        }
    }

    /// Looks at a message of control before Raft does. A leader that was silent may have stood still with its clock, and believe in
    /// a site lease that has ended: its heartbeats are answered, but prove nothing.
    pub(in crate::node) fn heed_leader(&mut self, from: NodeId, message: &mut Message) {
        let has_arbiter = self.config.site.as_ref().is_some_and(|site| site.has_arbiter);
        let is_heartbeat = message.get_msg_type() == MessageType::MsgHeartbeat;
        if !has_arbiter || !is_heartbeat || self.control().is_none_or(|control| control.level() < SITES_LEVEL)
        {
            return;
        }
        let (lease, now) = (&mut self.site.lease, self.now);
        if lease.leader_heard_at.replace(now).is_none_or(|at| now.saturating_sub(at) > SITE_LEADER_SILENCE) {
            lease.doubt = Some(lease.next_number());
        }
        if let Some(number) = lease.doubt {
            message.context.clear();
            self.say(from, Word::Doubt(number));
        }
    }

    pub(super) fn doubted(&mut self, by: NodeId, number: u64) {
        self.ask_site_lease_now(self.now);
        self.say(by, Word::Assured(number));
    }
}
