//! The links within and between the sites, and the arbiter at the end of some.
//!
//! Owns: delays, cuts and losses; the arbiter's process and file. Does not: decide on cuts; see `operator`.
//! Invariants: a link keeps the order; one that broke carries nothing until both ends were told that it is down and up again.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_node::Event;
use quorate_node::limits::SITE_PROMOTION_WAIT;
use quorate_node::peer::PeerMessage;
use quorate_node::site::{Arbiter, Ballot, SiteMessage, SitePeer};
use quorate_state::NodeId;
use quorate_state::field::Field;

use super::{Occurrence, Sites};
use crate::mutant::Mutant;

#[derive(Default)]
pub(super) struct Links {
    /// By the places at their ends, the lower one first.
    all: BTreeMap<(usize, usize), Link>,
    /// Sites that cannot reach each other, the lower one first. The arbiter counts as site 2.
    pub(super) cuts: BTreeSet<(usize, usize)>,
    arbiter: Option<Arbiter>,
    ballot: Option<Ballot>,
}

#[derive(Default)]
struct Link {
    state: State,
    session: u64,
    /// When the last message arrives, in each direction.
    clear: [Duration; 2],
    cut_until: Duration,
}

#[derive(Clone, Copy, PartialEq, Eq, Default)]
enum State {
    #[default]
    Down,
    Up,
    /// Its ends do not know yet.
    Broken,
}

impl Sites {
    pub(super) fn node_at(&self, place: usize) -> NodeId {
        NodeId((place % self.shape.nodes) as u64 + 1)
    }

    pub(super) fn place_of(&self, from: usize, peer: SitePeer) -> usize {
        match peer {
            SitePeer::Node(_, node) => self.places_of(1 - self.site_of(from)).start + node.0 as usize - 1,
            SitePeer::Arbiter => self.arbiter(),
        }
    }

    pub(super) fn is_linked(&self, a: usize, b: usize) -> bool {
        self.links.all.get(&(a.min(b), a.max(b))).is_some_and(|link| link.state == State::Up)
    }

    /// A link loses what is under way, and cannot come up for a while.
    pub(super) fn cut_link(&mut self, a: usize, b: usize, span: Duration) {
        let link = self.links.all.entry((a.min(b), a.max(b))).or_default();
        link.cut_until = link.cut_until.max(self.now + span);
        if link.state == State::Up {
            link.state = State::Broken;
        }
    }

    pub(super) fn tend_links(&mut self) {
        let last = self.arbiter();
        for (a, b) in (0..last).flat_map(|a| (a + 1..=last).map(move |b| (a, b))) {
            let runs = |place: usize| {
                self.hosts.get(place).map_or(self.links.arbiter.is_some(), |host| host.process.is_some())
            };
            let is_open =
                runs(a) && runs(b) && !self.links.cuts.contains(&(self.site_of(a), self.site_of(b)));
            let link = self.links.all.entry((a, b)).or_default();
            match link.state {
                State::Up if !is_open => link.state = State::Broken,
                State::Broken if self.random.permille(400) => {
                    link.state = State::Down;
                    self.tell_ends(a, b, Event::PeerDown, Event::SiteDown);
                }
                State::Down if is_open && link.cut_until <= self.now && self.random.permille(600) => {
                    (link.state, link.session) = (State::Up, link.session + 1);
                    self.tell_ends(a, b, Event::PeerUp, Event::SiteUp);
                }
                State::Up | State::Broken | State::Down => {}
            }
        }
    }

    fn tell_ends(&mut self, a: usize, b: usize, near: fn(NodeId) -> Event, far: fn(SitePeer) -> Event) {
        for (place, other) in [(a, b), (b, a)] {
            let is_near = self.site_of(a) == self.site_of(b);
            self.report(place, if is_near { near(self.node_at(other)) } else { far(self.peer_at(other)) });
        }
    }

    fn peer_at(&self, place: usize) -> SitePeer {
        if place == self.arbiter() {
            return SitePeer::Arbiter;
        }
        SitePeer::Node(self.cluster(self.site_of(place)).site_id(), self.node_at(place))
    }

    pub(super) fn send(&mut self, from: usize, to: usize, bytes: Bytes) {
        let is_far = self.site_of(from) != self.site_of(to);
        let chance = if is_far && !self.operator.is_calm() { self.shape.lossy_permille } else { 0 };
        if !self.is_linked(from, to) || self.random.permille(chance) {
            return;
        }
        let delay_max = if is_far { self.shape.delay_max } else { Duration::from_millis(1) };
        let delay = self.random.between(delay_max / 10, delay_max);
        let link = self.links.all.entry((from.min(to), from.max(to))).or_default();
        let clear = &mut link.clear[usize::from(from < to)];
        *clear = (self.now + delay).max(*clear);
        let (after, session) = (*clear - self.now, link.session);
        for _ in 0..=u8::from(self.random.permille(chance)) {
            self.schedule(after, Occurrence::Arrive { from, to, session, bytes: bytes.clone() });
        }
    }

    pub(super) fn arrive(&mut self, (from, to): (usize, usize), session: u64, bytes: Bytes) {
        if !self.is_linked(from, to) || self.links.all[&(from.min(to), from.max(to))].session != session {
            return;
        }
        if self.site_of(from) == self.site_of(to) {
            let message = PeerMessage::decode(bytes).expect("our own encoding");
            return self.report(to, Event::Peer(self.node_at(from), message));
        }
        let mut message = SiteMessage::of_bytes(&bytes).expect("our own encoding");
        if to == self.arbiter() {
            return self.ask_arbiter(from, &message);
        }
        if let (Some(Mutant::GapAccepted), SiteMessage::Entries { group, first, entries }) =
            (self.mutant, &mut message)
            && let Some(next) =
                self.hosts[to].process.as_mut().and_then(|process| process.fetched.get_mut(group))
        {
            *first = (*first).min(*next);
            next.0 = next.0.max(first.0 + entries.len() as u64);
        }
        self.report(to, Event::Site(self.peer_at(from), message));
    }

    pub(super) fn boot_arbiter(&mut self) {
        self.links.arbiter.get_or_insert(Arbiter::new(self.links.ballot, self.now));
    }

    /// The process at a place ends, and loses what is not durable.
    pub(super) fn kill(&mut self, place: usize) {
        match self.hosts.get_mut(place) {
            Some(host) => host.process = None,
            None => self.links.arbiter = None,
        }
        for other in (0..=self.arbiter()).filter(|other| *other != place) {
            self.cut_link(place, other, Duration::ZERO);
        }
    }

    fn ask_arbiter(&mut self, from: usize, message: &SiteMessage) {
        let site = self.cluster(self.site_of(from)).site_id();
        let (Some(arbiter), SiteMessage::Ask(ask)) = (&mut self.links.arbiter, message) else { return };
        let mut answer = arbiter.answer(site, *ask, self.now);
        if self.mutant != Some(Mutant::TermNotDurable) || self.links.ballot.is_none() {
            self.links.ballot = arbiter.ballot();
        }
        if self.mutant == Some(Mutant::PromotionTooEarly) {
            answer.quiet_ms += SITE_PROMOTION_WAIT.as_millis() as u64;
        }
        self.send(self.arbiter(), from, SiteMessage::Answer(answer).to_bytes());
    }
}
