//! Leases from control, and the barrier that rests on them.
//!
//! Owns: [`LeaseTable`], what the control leader knows of the nodes' leases and positions; [`Lease`], a node's own.
//! Does not: send, declare a node dead; it says when that is due.
//! Invariants: a lease is granted only after a leadership proof that began no earlier than the request, so that a lease from a
//! former leader ends before a new one may count it as ended; the barrier never passes a node that may hold a lease.
//! Limits: one entry per node; LEASE_REQUESTS_MAX. Spec: contract D10, D11. See: docs/decisions/0008-takeover-waits-for-a-lease.md,
//! docs/decisions/0046-acknowledgements-need-a-fresh-lease.md.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use quorate_state::{Incarnation, LogIndex, NodeId};

use crate::lease_requests::{LeaseRequests, RequestNumber};
use crate::limits::{
    LEADER_STALL_MIN, LEASE, LEASE_ASK_AGAIN, LEASE_RENEW_AFTER, LEASE_REQUESTS_MAX, LEASE_WAIT,
};

/// A node's own lease, and its requests for it.
#[derive(Debug, Default)]
pub struct Lease {
    until: Duration,
    /// Until then control counts the node as alive. It is later than `until` where the site does not serve.
    member_until: Duration,
    requests: LeaseRequests,
    /// Somebody waits for the grant of this request.
    wanted: RequestNumber,
    /// Requests without an answer, oldest first, each with the time at which it was sent: a lease counts from there.
    unanswered: VecDeque<(RequestNumber, Duration)>,
    sent_at: Option<Duration>,
    sent_to: Option<Leadership>,
}

/// Whom a request was sent to: a leader of control, as the asking node knew it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Leadership {
    /// The leader.
    pub leader: NodeId,
    /// Term of the last entry applied at the asking node: a new leader takes requests once it has committed one of its term.
    pub term: u64,
}

impl Lease {
    /// Whether no request was sent in this incarnation.
    pub fn is_unasked(&self) -> bool {
        self.sent_at.is_none()
    }

    /// Whether a renewal is worth a request.
    pub fn is_due(&self, now: Duration) -> bool {
        self.sent_at.is_none_or(|at| now.saturating_sub(at) >= LEASE_RENEW_AFTER)
    }

    /// Whether somebody waits for a grant.
    pub fn is_wanted(&self) -> bool {
        self.wanted > self.requests.granted
    }

    /// Whether somebody waits for a request, and none that could be answered is underway. One is underway at a time: what is read
    /// meanwhile is covered by the next.
    pub fn is_awaited(&self, to: Leadership, now: Duration) -> bool {
        let LeaseRequests { sent, granted } = self.requests;
        let late = self.sent_at.is_none_or(|at| now.saturating_sub(at) >= LEASE_ASK_AGAIN);
        self.is_wanted() && (sent == granted || late || self.sent_to != Some(to))
    }

    /// Somebody waits for the grant of this request.
    pub fn want(&mut self, request: RequestNumber) {
        self.wanted = self.wanted.max(request);
    }

    /// A request leaves now: its number.
    pub fn request(&mut self, to: Leadership, now: Duration) -> RequestNumber {
        self.requests.sent = self.requests.sent.next();
        (self.sent_at, self.sent_to) = (Some(now), Some(to));
        if self.unanswered.len() >= LEASE_REQUESTS_MAX {
            self.unanswered.pop_front();
        }
        self.unanswered.push_back((self.requests.sent, now));
        self.requests.sent
    }

    /// A request was granted. Gives the new end of the lease when it moved; `None` when the answer is to nothing that is underway.
    pub fn granted(&mut self, request: RequestNumber) -> Option<Option<Duration>> {
        let until = self.admitted(request)?;
        self.requests.granted = self.requests.granted.max(request);
        Some((until > self.until).then(|| {
            self.until = until;
            until
        }))
    }

    /// A request was answered: the node is a member until then. `None` when the answer is to nothing that is underway.
    pub fn admitted(&mut self, request: RequestNumber) -> Option<Duration> {
        let (_, sent_at) = self.unanswered.iter().find(|(number, _)| *number == request).copied()?;
        self.unanswered.retain(|(number, _)| *number > request);
        self.member_until = self.member_until.max(sent_at + LEASE);
        Some(sent_at + LEASE)
    }

    /// Whether control counts the node as alive, whether or not it may serve clients.
    pub fn is_member(&self, now: Duration) -> bool {
        now < self.member_until
    }

    /// The site no longer serves. Returns whether this node did.
    pub fn stop_serving(&mut self) -> bool {
        self.wanted = self.requests.granted;
        !std::mem::take(&mut self.until).is_zero()
    }

    /// How far the requests are.
    pub fn requests(&self) -> LeaseRequests {
        self.requests
    }

    /// Gives the lease up at once. Numbers go on: nothing that is granted now counts.
    pub fn end(&mut self) {
        (self.until, self.member_until) = (Duration::ZERO, Duration::ZERO);
        self.unanswered.clear();
        self.sent_at = None;
    }

    /// How long the lease still holds; `None` when it does not.
    pub fn left(&self, now: Duration) -> Option<Duration> {
        self.member_until.checked_sub(now).filter(|left| !left.is_zero())
    }

    /// Whether the node may serve clients, by this node's clock.
    pub fn holds(&self, now: Duration) -> bool {
        now < self.until
    }
}

/// A request for a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Request {
    /// Who asks.
    pub node: NodeId,
    /// In which incarnation.
    pub incarnation: Incarnation,
    /// Echoed. Nodes of version 0.2 send their time in milliseconds.
    pub number: RequestNumber,
}

/// The control leader's view of all leases. Starts anew with each leadership.
#[derive(Debug)]
pub struct LeaseTable {
    /// When a node may last have been given a lease, in this node's time.
    granted_at: BTreeMap<NodeId, Duration>,
    /// Which incarnation that was; one not seen before is given a whole wait.
    incarnations: BTreeMap<NodeId, Incarnation>,
    applied: BTreeMap<NodeId, LogIndex>,
    waiting: Vec<Request>,
    in_round: Vec<Request>,
    round: Option<u64>,
    ticked_at: Duration,
    since: Duration,
    barrier: LogIndex,
}

impl LeaseTable {
    /// A new leadership: every node may just have been given a lease by the former leader.
    pub fn new(now: Duration) -> Self {
        LeaseTable {
            granted_at: BTreeMap::new(),
            incarnations: BTreeMap::new(),
            applied: BTreeMap::new(),
            waiting: Vec::new(),
            in_round: Vec::new(),
            round: None,
            ticked_at: now,
            since: now,
            barrier: LogIndex(0),
        }
    }

    /// A node asks, and says how far it has applied control.
    pub fn asked(&mut self, request: Request, applied: LogIndex) {
        self.applied_to(request.node, applied);
        self.waiting.retain(|waiting| waiting.node != request.node);
        self.waiting.push(request);
    }

    /// A node has applied control up to here.
    pub fn applied_to(&mut self, node: NodeId, applied: LogIndex) {
        self.applied.insert(node, applied);
    }

    /// Whether a round of proof is to be started for those who wait.
    pub fn wants_round(&self) -> bool {
        self.round.is_none() && !self.waiting.is_empty()
    }

    /// A round was started: it covers all who asked before.
    pub fn round_started(&mut self, round: u64) {
        self.round = Some(round);
        self.in_round = std::mem::take(&mut self.waiting);
    }

    /// A round succeeded: these may be granted, if their incarnation lives and they have applied the barrier.
    pub fn round_done(
        &mut self,
        round: u64,
        now: Duration,
        lives: impl Fn(NodeId, Incarnation) -> bool,
    ) -> Vec<Request> {
        if self.round != Some(round) {
            return Vec::new();
        }
        self.round = None;
        let mut granted = std::mem::take(&mut self.in_round);
        granted.retain(|request| lives(request.node, request.incarnation) && self.grant(request.node, now));
        granted
    }

    /// Leadership is proven for the request of a live node. Whether it gets its lease: it must have applied the barrier.
    pub fn grant(&mut self, node: NodeId, now: Duration) -> bool {
        let is_granted = self.applied.get(&node).is_some_and(|applied| *applied >= self.barrier);
        if is_granted {
            self.granted_at.insert(node, now);
        }
        is_granted
    }

    /// Time passes; call at every tick. After a stall of this node itself, nobody's lease counts as ended.
    pub fn tick(&mut self, beat_period: Duration, now: Duration) {
        if now.saturating_sub(self.ticked_at) > beat_period + LEADER_STALL_MIN {
            self.since = now;
            self.granted_at.clear();
        }
        self.ticked_at = now;
    }

    /// Whether the lease of a live node has certainly ended, and had the time to be renewed.
    pub fn ended(&mut self, node: NodeId, incarnation: Incarnation, now: Duration) -> bool {
        if self.incarnations.insert(node, incarnation) != Some(incarnation) {
            self.granted_at.insert(node, now);
        }
        let granted_at = self.granted_at.get(&node).copied().unwrap_or(self.since).max(self.since);
        now.saturating_sub(granted_at) > LEASE_WAIT
    }

    /// Whether a node has let half of its lease pass without a renewal.
    pub fn is_one_ending(&self, now: Duration) -> bool {
        self.granted_at.values().any(|at| (*at + LEASE / 2..*at + LEASE_WAIT).contains(&now))
    }

    /// Whether the barrier is not known yet, or a node has applied more than it says.
    pub fn barrier_may_move(&self) -> bool {
        self.barrier == LogIndex(0) || self.applied.values().any(|applied| *applied > self.barrier)
    }

    /// The position that all of `live` have applied, if it has moved.
    pub fn barrier(&mut self, live: impl Iterator<Item = NodeId>) -> Option<LogIndex> {
        let lowest = live.map(|node| self.applied.get(&node).copied().unwrap_or_default()).min()?;
        if lowest <= self.barrier {
            return None;
        }
        self.barrier = lowest;
        Some(lowest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::{BEAT, TICK};

    const A: NodeId = NodeId(1);
    const B: NodeId = NodeId(2);

    fn request(node: NodeId) -> Request {
        Request { node, incarnation: Incarnation(1), number: RequestNumber(7) }
    }

    fn ms(n: u64) -> Duration {
        Duration::from_millis(n)
    }

    const LED: Leadership = Leadership { leader: A, term: 1 };

    #[test]
    fn lease_counts_from_when_it_was_asked_for() {
        let mut lease = Lease::default();
        assert!(!lease.holds(ms(0)) && lease.is_due(ms(100)));
        let (first, second) = (lease.request(LED, ms(100)), lease.request(LED, ms(150)));
        assert_eq!(lease.granted(second), Some(Some(ms(150) + LEASE)));
        assert!(lease.holds(ms(149) + LEASE));
        assert!(!lease.holds(ms(150) + LEASE));
        assert_eq!((lease.left(ms(150)), lease.left(ms(150) + LEASE)), (Some(LEASE), None));
        assert_eq!(lease.granted(first), None, "the later one covers it");
        let third = lease.request(LED, ms(150));
        assert_eq!(lease.granted(third), Some(None), "a clock that stands still gives no longer lease");
        let fourth = lease.request(LED, ms(160));
        lease.end();
        assert_eq!(lease.granted(fourth), None);
        assert!(!lease.holds(ms(160)));
        assert_eq!(lease.requests(), LeaseRequests { sent: fourth, granted: third });
    }

    #[test]
    fn one_request_is_underway_at_a_time_until_it_is_late_or_the_leader_changes() {
        let mut lease = Lease::default();
        let first = lease.request(LED, ms(0));
        assert!(!lease.is_awaited(LED, ms(0)), "nobody waits");
        lease.want(first.next());
        assert!(!lease.is_awaited(LED, ms(1)), "one is underway");
        assert!(lease.is_awaited(LED, LEASE_ASK_AGAIN));
        assert!(lease.is_awaited(Leadership { term: 2, ..LED }, ms(1)));
        lease.granted(first);
        assert!(lease.is_awaited(LED, ms(1)));
        let second = lease.request(LED, ms(1));
        lease.granted(second);
        assert!(!lease.is_awaited(LED, ms(99)) && !lease.is_due(LEASE_RENEW_AFTER), "it counts as a renewal");
    }

    #[test]
    fn grant_needs_a_round_that_began_after_the_request() {
        let mut table = LeaseTable::new(ms(0));
        table.asked(request(A), LogIndex(3));
        assert!(table.wants_round());
        table.round_started(1);
        table.asked(request(B), LogIndex(3));
        assert_eq!(table.round_done(1, ms(10), |_, _| true), [request(A)]);
        assert!(table.wants_round());
    }

    #[test]
    fn grant_refused_to_a_dead_incarnation_and_behind_the_barrier() {
        let mut table = LeaseTable::new(ms(0));
        table.applied_to(A, LogIndex(9));
        assert_eq!(table.barrier([A].into_iter()), Some(LogIndex(9)));
        table.asked(request(A), LogIndex(9));
        table.asked(request(B), LogIndex(8));
        table.round_started(1);
        assert_eq!(table.round_done(1, ms(10), |_, _| true), [request(A)]);
        table.asked(request(A), LogIndex(9));
        table.round_started(2);
        assert_eq!(table.round_done(2, ms(20), |_, _| false), []);
    }

    #[test]
    fn lease_ends_only_after_a_whole_wait_of_this_leadership() {
        let mut table = LeaseTable::new(ms(0));
        assert!(!table.ended(A, Incarnation(1), ms(0)));
        let late = LEASE_WAIT + ms(1);
        let mut now = ms(0);
        while now + TICK < late {
            now += TICK;
            table.tick(BEAT, now);
        }
        assert!(!table.ended(A, Incarnation(1), LEASE_WAIT));
        assert!(table.ended(A, Incarnation(1), late));
        assert!(!table.ended(A, Incarnation(2), late), "a new incarnation has not asked yet");
        assert!(!LeaseTable::new(ms(100)).ended(A, Incarnation(1), late));
    }

    #[test]
    fn lease_not_ended_right_after_a_pause_of_the_leader() {
        let mut table = LeaseTable::new(ms(0));
        table.tick(BEAT, ms(5000));
        assert!(!table.ended(A, Incarnation(1), ms(5000)));
    }

    #[test]
    fn barrier_is_the_lowest_of_the_live() {
        let mut table = LeaseTable::new(ms(0));
        table.applied_to(A, LogIndex(9));
        assert_eq!(table.barrier([A, B].into_iter()), None);
        table.applied_to(B, LogIndex(5));
        assert_eq!(table.barrier([A, B].into_iter()), Some(LogIndex(5)));
        assert_eq!(table.barrier([A, B].into_iter()), None);
        assert_eq!(table.barrier([A].into_iter()), Some(LogIndex(9)));
    }
}
