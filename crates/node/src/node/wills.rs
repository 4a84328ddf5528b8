//! Publishing the wills that are due in the partitions that this node leads, and what clients wait for on that account.
//!
//! Owns: which wills are on their way, whether all who take them directly have them, and which connections of this node wait with
//! their CONNACK for the wills of those before them. Does not: decide when a will is due (the partition does), or know routes.
//! Invariants: a will is routed only under the lease, so that no subscription in force is missed; direct receivers get it
//! when the partition has confirmed that it left, which it does once; CONNACK leaves when the partition says that nothing is owed.
//! Limits: WILLS_IN_PROGRESS_MAX and WILL_BYTES_IN_PROGRESS_MAX for each partition; the others wait there. HAND_OVER_WAIT_MAX for a node
//! that does not answer, WILLS_WAIT_MAX for a connection.
//! Spec: contract D12. See: docs/decisions/0016-wills.md, docs/decisions/0047-old-will-first.md.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_codec::ReasonCode;
use quorate_state::command::Command;
use quorate_state::control::WILLS_LEVEL;
use quorate_state::effect::DropReason;
use quorate_state::{ConnId, Epoch, GroupId, Message, Reply, WillAuthor, WillId};

use super::Node;
use super::clients::Op;
use super::connection::{AwaitedWills, Held, Pending};
use super::fresh_lease::RoutedWill;
use crate::action::{Action, Note};
use crate::edge::{ClientEvent, DirectMessage};
use crate::limits::{
    HAND_OVER_WAIT_MAX, HAND_OVERS_ASKED_EVERY, PROMPT_ASKS_MAX, WILL_BYTES_IN_PROGRESS_MAX,
    WILLS_ASKED_EVERY, WILLS_IN_PROGRESS_MAX, WILLS_WAIT_MAX,
};
use crate::pending_retain::PendingRetain;

/// What this node does about wills.
#[derive(Debug, Default)]
pub(super) struct Wills {
    /// On their way into the outboxes, by partition.
    under_way: BTreeMap<GroupId, BTreeMap<WillId, UnderWay>>,
    hand_overs: HandOvers,
    /// Connections of this node that wait, by home partition and hash of the client identifier.
    awaited: BTreeMap<(GroupId, u64), BTreeSet<ConnId>>,
}

#[derive(Debug)]
struct UnderWay {
    message: Arc<DirectMessage>,
    /// The partition wants to hear when everybody has it.
    is_confirmed: bool,
    /// The policy denies it: it leaves its partition, and goes nowhere.
    is_denied: bool,
}

/// Wills that were handed to those who take them directly, and may still be on the links between nodes.
#[derive(Debug, Default)]
struct HandOvers {
    /// Number of the last question.
    number: u64,
    /// When it was asked first; `None` when it is answered. One at a time, each for all that gathered before.
    asked_at: Option<Duration>,
    /// When it was asked last.
    repeated_at: Duration,
    /// What it is about.
    asked: BTreeMap<GroupId, Vec<WillId>>,
    /// What the next one is about.
    gathered: BTreeMap<GroupId, Vec<WillId>>,
}

impl Wills {
    /// A new incarnation has begun: what the old one sent is lost, or not known to have arrived.
    pub(super) fn forget(&mut self) {
        let number = self.hand_overs.number;
        *self = Wills { hand_overs: HandOvers { number, ..HandOvers::default() }, ..Wills::default() };
    }

    /// Nothing is under way or waits.
    #[cfg(test)]
    pub(super) fn is_idle(&self) -> bool {
        let HandOvers { asked_at, gathered, .. } = &self.hand_overs;
        self.under_way.is_empty() && self.awaited.is_empty() && asked_at.is_none() && gathered.is_empty()
    }

    /// A connection waits no longer.
    pub(super) fn gives_up(&mut self, group: GroupId, client: u64, conn: ConnId) {
        if let Some(conns) = self.awaited.get_mut(&(group, client)) {
            conns.remove(&conn);
            if conns.is_empty() {
                self.awaited.remove(&(group, client));
            }
        }
    }
}

impl Node {
    /// Whether the cluster knows what level 3 says of wills.
    pub(super) fn orders_wills(&self) -> bool {
        self.control().is_some_and(|control| control.level() >= WILLS_LEVEL)
    }

    /// As leader, and under the lease: sends wills that are due on their way.
    pub(super) fn route_wills(&mut self, now: Duration) {
        if !self.lease.holds(now) {
            return;
        }
        for group in self.leads.iter().copied().collect::<Vec<_>>() {
            self.route_wills_of(group);
        }
    }

    fn route_wills_of(&mut self, id: GroupId) {
        let Some(partition) = self.groups.get(&id).and_then(|group| group.machine().partition()) else {
            return;
        };
        let under_way = self.wills.under_way.entry(id).or_default();
        let mut room = WILLS_IN_PROGRESS_MAX.saturating_sub(under_way.len());
        let mut bytes: usize = under_way.values().map(|will| will.message.message.payload.len()).sum();
        let mut chosen = Vec::new();
        for (will, message, is_confirmed) in partition.due_wills(WillId(0)) {
            if room == 0 || bytes >= WILL_BYTES_IN_PROGRESS_MAX {
                break;
            }
            if !under_way.contains_key(&will) {
                room -= 1;
                bytes += message.bytes as usize;
                chosen.push((will, message, is_confirmed));
            }
        }
        if under_way.is_empty() && chosen.is_empty() {
            self.wills.under_way.remove(&id);
        }
        for (will, reference, is_confirmed) in chosen {
            let read = |body| Some((Message::decode(&body).ok()?, Box::new(WillAuthor::decode(&body).ok()?)));
            let Some((message, author)) = self.body(id, reference).and_then(read) else {
                // It stays due, and is tried again with the next tick.
                self.actions.push_back(Action::Note(Note::BodyUnreadable(id, reference.index)));
                continue;
            };
            let message = Arc::new(DirectMessage::new(message));
            let under_way = UnderWay { message: Arc::clone(&message), is_confirmed, is_denied: false };
            self.wills.under_way.entry(id).or_default().insert(will, under_way);
            self.actions.push_back(Action::RouteWill { group: id, will, message, author });
        }
    }

    /// The targets of a will are found.
    pub(super) fn will_routed(&mut self, routed: RoutedWill) {
        if self.wills.under_way.get(&routed.group).is_some_and(|wills| wills.contains_key(&routed.will)) {
            self.send_will(routed);
        }
    }

    /// The author of a will has lost the right to it.
    pub(super) fn will_denied(&mut self, group: GroupId, will: WillId) {
        if let Some(under_way) = self.wills.under_way.get_mut(&group).and_then(|wills| wills.get_mut(&will)) {
            under_way.is_denied = true;
        }
        self.will_routed(RoutedWill { group, will, targets: Vec::new(), retain: None });
    }

    /// The partition has let the will go, or says that another node was faster, or that it must wait.
    pub(super) fn will_done(
        &mut self,
        group: GroupId,
        (will, retain): (WillId, Option<PendingRetain>),
        reply: Option<Reply>,
        now: Duration,
    ) {
        let under_way = self.wills.under_way.get_mut(&group).and_then(|wills| wills.remove(&will));
        self.follow_outbox(group, retain.filter(|_| reply.is_none()));
        if reply.is_none()
            && let Some(UnderWay { message, is_confirmed, is_denied }) = under_way
        {
            let dropped = Action::Dropped(DropReason::NotAuthorized, 1);
            self.actions.push_back(if is_denied { dropped } else { Action::HandOver(message) });
            if is_confirmed {
                self.wills.hand_overs.gathered.entry(group).or_default().push(will);
            }
        }
        if reply != Some(Reply::Unsettled) && self.leads.contains(&group) && self.lease.holds(now) {
            self.route_wills_of(group);
        }
    }

    /// Asks whether the wills that were handed over have reached the nodes that they went to, unless it waits for an answer.
    pub(super) fn follow_hand_overs(&mut self, now: Duration) {
        let hand_overs = &mut self.wills.hand_overs;
        if hand_overs.asked_at.is_some() || hand_overs.gathered.is_empty() {
            return;
        }
        hand_overs.asked = std::mem::take(&mut hand_overs.gathered);
        hand_overs.asked_at = Some(now);
        hand_overs.repeated_at = now;
        hand_overs.number += 1;
        self.actions.push_back(Action::FollowHandOvers(hand_overs.number));
    }

    /// What was handed over before this question has reached all other nodes.
    pub(super) fn hand_overs_arrived(&mut self, number: u64) {
        let hand_overs = &mut self.wills.hand_overs;
        if number != hand_overs.number || hand_overs.asked_at.take().is_none() {
            return;
        }
        for (group, wills) in std::mem::take(&mut hand_overs.asked) {
            self.push(group, &Command::WillsHandedOver { wills }, Op::Quiet);
        }
    }

    /// Whether the wills of the client's connections before this epoch have arrived, as the replica here knows.
    fn has_settled(&self, group: GroupId, client: u64, epoch: Epoch) -> bool {
        let partition = self.groups.get(&group).and_then(|group| group.machine().partition());
        partition.is_some_and(|partition| partition.has_settled_wills(client, epoch))
    }

    /// A CONNECT is applied, and wills of the client's earlier connections have not arrived everywhere: its CONNACK waits for them.
    /// `None` when they have by now.
    pub(super) fn await_wills(&mut self, conn: ConnId, now: Duration) -> Option<AwaitedWills> {
        let connection = self.connections.all.get(&conn)?;
        let (group, client, epoch) =
            (connection.group, connection.client, connection.held.as_ref().map(|held| held.epoch)?);
        if self.has_settled(group, client, epoch) {
            return None;
        }
        self.wills.awaited.entry((group, client)).or_default().insert(conn);
        let is_asked = !self.has_replica_of(group);
        if is_asked {
            self.ask_for_wills(conn, PROMPT_ASKS_MAX - 1);
        }
        Some(AwaitedWills { since: now, asked_at: now, is_asked })
    }

    fn has_replica_of(&self, group: GroupId) -> bool {
        self.groups.get(&group).is_some_and(|group| group.machine().partition().is_some())
    }

    fn ask_for_wills(&mut self, conn: ConnId, retries: u8) {
        if let Some((group, Held { session, epoch, .. })) = self.held(conn) {
            self.push(group, &Command::AwaitWills { session, epoch }, Op::AwaitWills(conn, retries));
        }
    }

    /// A replica here says that a client's wills have arrived.
    pub(super) fn wills_settled(&mut self, group: GroupId, client: u64) {
        let waiting = self.wills.awaited.get(&(group, client)).cloned().unwrap_or_default();
        for conn in waiting {
            let held = self.connections.all.get(&conn).and_then(|connection| connection.held.as_ref());
            if held.is_some_and(|held| self.has_settled(group, client, held.epoch)) {
                self.stop_waiting_for_wills(conn);
            }
        }
    }

    /// The partition has answered whether the wills have arrived.
    pub(super) fn wills_answered(&mut self, conn: ConnId, retries: u8, reply: Option<Reply>) {
        match reply {
            None => self.stop_waiting_for_wills(conn),
            Some(Reply::Unsettled) if retries > 0 => self.ask_for_wills(conn, retries - 1),
            Some(Reply::Unsettled) => {
                let connection = self.connections.all.get_mut(&conn);
                let pending = connection.and_then(|connection| connection.pending.as_mut());
                if let Some(wills) = pending.and_then(|pending| pending.wills.as_mut()) {
                    wills.is_asked = false;
                }
            }
            Some(_) => self.lost_session(conn),
        }
    }

    fn stop_waiting_for_wills(&mut self, conn: ConnId) {
        let Some(connection) = self.connections.all.get_mut(&conn) else { return };
        let (group, client) = (connection.group, connection.client);
        let Some(pending) = connection.pending.as_mut() else { return };
        pending.wills = None;
        let ready = pending.previous.is_empty();
        self.wills.gives_up(group, client, conn);
        if ready && let Some(pending) = self.take_pending(conn) {
            let Pending { session_present, expiry, subscriptions, version, .. } = pending;
            self.open(conn, session_present, expiry, subscriptions, version);
        }
    }

    fn take_pending(&mut self, conn: ConnId) -> Option<Pending> {
        self.connections.all.get_mut(&conn)?.pending.take().map(|pending| *pending)
    }

    /// Looks after what waits: a node that does not answer is not waited for for ever; a partition that has no replica here, or one
    /// that lags, is asked; and a client that has waited for too long tries again.
    pub(super) fn tick_wills(&mut self, now: Duration) {
        let HandOvers { number, asked_at, repeated_at, .. } = self.wills.hand_overs;
        if asked_at.is_some_and(|asked| now.saturating_sub(asked) >= HAND_OVER_WAIT_MAX) {
            self.hand_overs_arrived(number);
        } else if asked_at.is_some() && now.saturating_sub(repeated_at) >= HAND_OVERS_ASKED_EVERY {
            // A question or an answer is lost where too much waits for a link.
            self.wills.hand_overs.repeated_at = now;
            self.actions.push_back(Action::FollowHandOvers(number));
        }
        let waiting: Vec<ConnId> = self.wills.awaited.values().flatten().copied().collect();
        for conn in waiting {
            self.tick_awaited_wills(conn, now);
        }
    }

    fn tick_awaited_wills(&mut self, conn: ConnId, now: Duration) {
        let has_replica = self.connections.all.get(&conn).is_some_and(|one| self.has_replica_of(one.group));
        let every = if has_replica { WILLS_ASKED_EVERY } else { Duration::ZERO };
        let Some(connection) = self.connections.all.get_mut(&conn) else { return };
        let Some(wills) = connection.pending.as_mut().and_then(|pending| pending.wills.as_mut()) else {
            return;
        };
        if now.saturating_sub(wills.since) >= WILLS_WAIT_MAX {
            // Its will is not published on that account: a connection without CONNACK counts as ended by the cluster.
            if !std::mem::replace(&mut connection.closing, true) {
                self.client(conn, ClientEvent::Refused(ReasonCode::SERVER_UNAVAILABLE));
            }
            return;
        }
        if wills.is_asked || now.saturating_sub(wills.asked_at) < every {
            return;
        }
        wills.is_asked = true;
        wills.asked_at = now;
        self.ask_for_wills(conn, 0);
    }
}
