//! What client connections ask for, turned into commands; what the groups answer, turned into events.
//!
//! Owns: CONNECT with takeover, publishes, SUBSCRIBE with the cluster barrier, UNSUBSCRIBE, acknowledgements, close.
//! Does not: parse packets or match topics; see `client` and `routing`.
//! Invariants: `Connected` is given only when no other connection of the client can acknowledge any more.
//! Spec: contract D1, D4, D10, D11. See: docs/decisions/0008-takeover-waits-for-a-lease.md.

use core::time::Duration;
use std::sync::Arc;

use quorate_codec::{PacketId, ReasonCode, RetainHandling, Text, Thin, TopicFilter};
use quorate_connection::Deadline;
use quorate_state::command::{Command, SessionExpiry, SubscribeFilter};
use quorate_state::control::PREFETCH_LEVEL;
use quorate_state::hash::{client_hash, partition_of_client};
use quorate_state::{
    CONTROL, ConnId, DeliverySeq, Epoch, GroupId, Incarnation, NodeId, Owner, Reply, SessionId, ShareVersion,
    StreamId, StreamSeq, SubscriptionList, Voucher, WillId,
};

use super::Node;
use super::connection::{Connection, Held, Pending, Waiting};
use super::operate::OperationNumber;
use crate::action::Action;
use crate::durable::Durable;
use crate::edge::{
    ClientEvent, ClientRequest, ConnectRequest, DirectMessage, Lineage, PublishNumber, PublishOutcome,
};
use crate::limits::PROMPT_ASKS_MAX;
use crate::peer::PeerMessage;
use crate::pending_retain::PendingRetain;

/// What a command in this node's streams was for. A `u8` says how often it may be repeated before a tick; see `PROMPT_ASKS_MAX`.
#[derive(Debug)]
pub(super) enum Op {
    Connect(ConnId),
    /// A worker asks for the session of this flow.
    ConnectWorker(ConnId, Text),
    Publish(ConnId, PublishNumber),
    /// A publish in the partition that is to retain it.
    Retain(ConnId, PublishNumber, PendingRetain),
    PublishOnce(ConnId, PublishNumber, Option<Arc<DirectMessage>>, Option<PendingRetain>),
    PublishIdentified(ConnId, PublishNumber, Option<Arc<DirectMessage>>, Option<PendingRetain>),
    /// Publishes wait until this partition has retained their messages.
    AskOutbox(GroupId, Vec<super::once::Unstored>, u8),
    Subscribe(Box<Subscribing>),
    /// This node announces a route to that partition.
    EarlyRoute(GroupId, TopicFilter),
    /// With what the node knows of the filters, when the partition knows only some of them.
    Unsubscribe(ConnId, PacketId, Option<Vec<bool>>),
    /// Filters of a SUBSCRIBE or UNSUBSCRIBE whose last ones come with the next command.
    Part,
    /// A session joins a share group; the SUBSCRIBE that waits for it and the filter's place in it.
    ShareJoin(ConnId, TopicFilter, Option<(u64, usize)>),
    /// With the number of deliveries that it ends.
    Acknowledge(ConnId, usize),
    Release(ConnId, PacketId, u8),
    Receive(ConnId, Vec<PacketId>),
    Will(WillId, Option<PendingRetain>),
    AwaitWills(ConnId, u8),
    DeferLive(ConnId),
    /// So many bytes of retained messages for durable sessions.
    Enqueue(usize),
    Closed(ConnId),
    Join([u8; 16]),
    Operation(OperationNumber),
    /// A change of the definitions.
    Define(super::definitions::Proposed),
    /// The routes of a flow were asked for.
    AwaitFlow(super::flows::Settling),
    /// The event of a resource.
    Event(OperationNumber),
    /// The answer changes nothing here.
    Quiet,
}

/// A SUBSCRIBE on its way through the session's partition.
#[derive(Debug)]
pub(super) struct Subscribing {
    pub(super) conn: ConnId,
    pub(super) packet_id: PacketId,
    pub(super) filters: Vec<SubscribeFilter>,
    /// Per filter, whether the connection had it.
    pub(super) existed: Vec<bool>,
    pub(super) needs: Vec<(StreamId, StreamSeq)>,
}

/// How a connection ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum End {
    /// DISCONNECT with Normal disconnection.
    Normal,
    /// Without a word, or for what the client did.
    Lost,
    /// The cluster had no more use for it.
    ByCluster,
}

impl Node {
    pub(super) fn client_request(&mut self, conn: ConnId, request: ClientRequest, now: Duration) {
        self.route_resumed(conn);
        match request {
            // Unanswered, so the client sends it again when it has reconnected.
            ClientRequest::Publish { .. }
            | ClientRequest::PublishOnce { .. }
            | ClientRequest::PublishIdentified { .. }
                if self.is_pausing() => {}
            ClientRequest::Connect(request) => self.connect(conn, *request),
            ClientRequest::Publish { number, targets, mut retain } => {
                for (group, command) in targets {
                    let op = match retain.take_if(|retain| retain.group() == group) {
                        Some(retain) => Op::Retain(conn, number, retain),
                        None => Op::Publish(conn, number),
                    };
                    self.push_encoded(group, command, op);
                }
            }
            ClientRequest::PublishOnce { number, group, command, direct, retain } => {
                self.push_encoded(group, command, Op::PublishOnce(conn, number, direct, retain));
            }
            ClientRequest::PublishIdentified { number, publish } => {
                self.publish_identified(conn, number, *publish)
            }
            ClientRequest::HandedOver(retain) => drop(retain),
            ClientRequest::Subscribe { packet_id, filters } => self.subscribe(conn, packet_id, filters),
            ClientRequest::Unsubscribe { packet_id, filters } => self.unsubscribe(conn, packet_id, filters),
            ClientRequest::Acknowledged { packet_ids } => self.acknowledge(conn, packet_ids),
            ClientRequest::Declined { packet_ids } => {
                if let Some((group, Held { session, epoch, .. })) = self.held(conn) {
                    let op = Op::Acknowledge(conn, packet_ids.len());
                    self.push(group, &Command::Decline { session, epoch, packet_ids }, op);
                }
            }
            ClientRequest::Recall { number, packet_id } => {
                if let Some((group, Held { session, epoch, .. })) = self.held(conn) {
                    self.push(
                        group,
                        &Command::Recall { session, epoch, packet_id },
                        Op::Publish(conn, number),
                    );
                }
            }
            ClientRequest::Note { number, note, resets } => {
                if let Some((group, Held { session, epoch, .. })) = self.held(conn) {
                    self.push(
                        group,
                        &Command::FlowNote { session, epoch, note, resets },
                        Op::Publish(conn, number),
                    );
                }
            }
            ClientRequest::Claim { number, claim } => {
                if let Some((group, Held { session, epoch, .. })) = self.held(conn) {
                    self.push(
                        group,
                        &Command::ClaimMessage { session, epoch, claim },
                        Op::Publish(conn, number),
                    );
                }
            }
            ClientRequest::Release { packet_id } => self.release(conn, packet_id, PROMPT_ASKS_MAX - 1),
            ClientRequest::Received { packet_ids } => {
                if let Some((group, held)) = self.held(conn) {
                    let (session, epoch) = (held.session, held.epoch);
                    let command = Command::Receive { session, epoch, packet_ids: packet_ids.clone() };
                    self.push(group, &command, Op::Receive(conn, packet_ids));
                }
            }
            ClientRequest::DeliveriesWritten { lacks_payload } => self.allowance.written(conn, lacks_payload),
            ClientRequest::RouteResumed => {}
            ClientRequest::RetainedTaken => self.retained_taken(conn, now),
            ClientRequest::Closed { expiry, normal } => {
                self.closed(conn, expiry, if normal { End::Normal } else { End::Lost });
            }
            ClientRequest::SentAway => self.closed(conn, None, End::ByCluster),
        }
    }

    /// An entry for each acknowledgement would double the syncs of a light load.
    fn acknowledge(&mut self, conn: ConnId, packet_ids: Vec<PacketId>) {
        let Some((group, Held { session, epoch, .. })) = self.held(conn) else { return };
        let op = Op::Acknowledge(conn, packet_ids.len());
        let command = Command::Acknowledge { session, epoch, packet_ids };
        let Some(connection) = self.connections.all.get_mut(&conn) else { return };
        connection.note_acknowledgement(self.now);
        if connection.may_gather_acknowledgements() {
            self.push_unhurried(group, &command, op);
            return;
        }
        let wants_prefetch = connection.wants_prefetch();
        self.push(group, &command, op);
        if wants_prefetch && self.control().is_some_and(|control| control.level() >= PREFETCH_LEVEL) {
            self.push(group, &Command::Prefetch { session, epoch }, Op::Quiet);
        }
    }

    fn release(&mut self, conn: ConnId, packet_id: PacketId, retries: u8) {
        if let Some((group, held)) = self.held(conn) {
            let command = Command::Release { session: held.session, epoch: held.epoch, packet_id };
            self.push(group, &command, Op::Release(conn, packet_id, retries));
        }
    }

    /// Asks again for the packet identifiers that could not be released yet.
    pub(super) fn tick_releases(&mut self) {
        for (conn, packet_id) in std::mem::take(&mut self.connections.unsettled) {
            self.release(conn, packet_id, 0);
        }
    }

    fn release_done(
        &mut self,
        (conn, packet_id): (ConnId, PacketId),
        retries: u8,
        reply: Option<Reply>,
        proof: Durable<()>,
    ) {
        let found = match reply {
            None => true,
            Some(Reply::NotFound) => false,
            Some(Reply::Unsettled) if retries > 0 => return self.release(conn, packet_id, retries - 1),
            Some(Reply::Unsettled) => return self.connections.unsettled.push((conn, packet_id)),
            Some(_) => return self.lost_session(conn),
        };
        if self.connections.all.contains_key(&conn) {
            self.client(conn, ClientEvent::Released { packet_id: proof.map(|()| packet_id), found });
        }
    }

    pub(super) fn publish_done(
        &mut self,
        conn: ConnId,
        number: PublishNumber,
        reply: Option<Reply>,
        proof: Durable<()>,
    ) {
        let outcome = match reply {
            None => PublishOutcome::Applied,
            Some(Reply::Duplicate) => PublishOutcome::Duplicate,
            Some(Reply::Claimed(verdict)) => PublishOutcome::Claimed(verdict),
            Some(Reply::Rejected(reason)) => PublishOutcome::Rejected(reason),
            Some(Reply::Fenced) => return self.lost_session(conn),
            Some(_) => PublishOutcome::Rejected(ReasonCode::UNSPECIFIED_ERROR),
        };
        if self.connections.all.contains_key(&conn) {
            self.client(conn, ClientEvent::PublishApplied { number: proof.map(|()| number), outcome });
        }
    }

    pub(super) fn held(&self, conn: ConnId) -> Option<(GroupId, Held)> {
        let connection = self.connections.all.get(&conn)?;
        Some((connection.group, connection.held.clone()?))
    }

    fn connect(&mut self, conn: ConnId, request: ConnectRequest) {
        if self.renewing {
            self.client(conn, ClientEvent::Refused(ReasonCode::SERVER_UNAVAILABLE));
            return;
        }
        let ConnectRequest { client_id, clean_start, expiry, receive_max, mut principal, positions, will } =
            request;
        let is_flow = principal.voucher == Voucher::Flow;
        if is_flow && self.is_worked(client_id.as_str()) == Some(true) {
            return self.stand_by(conn, client_id);
        }
        if !self.orders_wills() {
            principal.voucher = Voucher::Unsaid;
        }
        let group = partition_of_client(client_id.as_str(), self.config.cluster.partitions);
        let lineage = if positions { self.lineage(group).map(Box::new) } else { None };
        let positions = lineage.is_some();
        let connection = Connection {
            lineage,
            is_flow,
            group,
            client: client_hash(client_id.as_str()),
            held: None,
            pending: None,
            open: false,
            next_delivery: DeliverySeq(1),
            resync_again_at: Deadline::at(Duration::ZERO),
            early: Thin::default(),
            filters: Default::default(),
            receive_max,
            inflight: 0,
            largest_bytes: 0,
            pushed_bytes: 0,
            prompt_until: Deadline::NEVER,
            acknowledged_in_a_row: 0,
            reports_at_once: is_flow || positions,
            closing: false,
        };
        self.connections.all.insert(conn, Box::new(connection));
        let owner = Owner { node: self.id, incarnation: self.incarnation, conn };
        let op = if is_flow { Op::ConnectWorker(conn, client_id.clone()) } else { Op::Connect(conn) };
        let command = Command::Connect {
            client_id,
            owner,
            clean_start,
            expiry,
            receive_max,
            principal,
            positions,
            will,
        };
        self.push(group, &command, op);
    }

    /// A command of this node's stream is applied.
    pub(super) fn op_done(&mut self, group: GroupId, done: Durable<(Op, Option<Reply>)>, now: Duration) {
        let ((op, reply), proof) = done.split();
        match op {
            Op::ConnectWorker(conn, client_id)
                if reply == Some(Reply::ConnectRefused(ReasonCode::CLIENT_IDENTIFIER_NOT_VALID)) =>
            {
                if self.forget_refused(conn) {
                    self.stand_by(conn, client_id);
                }
            }
            Op::Connect(conn) | Op::ConnectWorker(conn, _) => {
                self.connect_done(group, conn, reply, proof, now)
            }
            Op::Publish(conn, number) => self.publish_done(conn, number, reply, proof),
            Op::Retain(conn, number, stored) => {
                drop(stored);
                self.publish_done(conn, number, reply, proof);
            }
            Op::PublishOnce(conn, number, direct, retain) => {
                // Whoever repeats it gets no second hand-over, so this one must not depend on the connection.
                if reply.is_none() {
                    self.actions.extend(direct.map(Action::HandOver));
                    self.follow_outbox(group, retain);
                }
                self.publish_done(conn, number, reply, proof);
            }
            Op::PublishIdentified(conn, number, direct, retain) => {
                self.identified_done(group, (conn, number), (direct, retain), reply, proof);
            }
            Op::AskOutbox(to, waiting, retries) => {
                self.outbox_told((group, to), waiting, retries, reply.as_ref())
            }
            Op::Release(conn, packet_id, retries) => {
                self.release_done((conn, packet_id), retries, reply, proof)
            }
            Op::Receive(conn, packet_ids) => match reply {
                None if self.connections.all.contains_key(&conn) => {
                    let packet_ids = proof.map(|()| packet_ids);
                    self.client(conn, ClientEvent::Received { packet_ids });
                }
                _ => self.lost_session(conn),
            },
            Op::EarlyRoute(home, filter) => self.check_route(home, filter),
            Op::Part => self.connections.parts.keep(group, reply),
            Op::Subscribe(subscribing) => {
                let reply = self.connections.parts.complete(group, reply);
                self.subscribe_done(group, *subscribing, proof, reply);
            }
            Op::Unsubscribe(conn, packet_id, known) => match self.connections.parts.complete(group, reply) {
                Some(Reply::Unsubscribed(existed)) if self.connections.all.contains_key(&conn) => {
                    let packet_id = proof.map(|()| packet_id);
                    let existed = known.unwrap_or(existed);
                    self.client(conn, ClientEvent::Unsubscribed { packet_id, existed });
                }
                _ => self.lost_session(conn),
            },
            Op::ShareJoin(conn, filter, waiting) => {
                self.share_joined(group, conn, &filter, waiting, reply);
            }
            Op::Acknowledge(conn, count) => {
                if let Some(connection) = self.connections.all.get_mut(&conn) {
                    self.allowance.release(connection.note_ended(count));
                }
                if reply == Some(Reply::Fenced) {
                    self.lost_session(conn);
                }
            }
            Op::Enqueue(bytes) => self.retained.enqueue_applied(group, bytes),
            Op::DeferLive(conn) => self.live_deferred(conn, now),
            Op::Closed(conn) => self.client(conn, ClientEvent::Ended),
            Op::Will(will, retain) => self.will_done(group, (will, retain), reply, now),
            Op::AwaitWills(conn, retries) => self.wills_answered(conn, retries, reply),
            Op::Join(disk) => self.join_done(disk, reply),
            Op::Operation(number) => self.operated(number, reply),
            Op::Define(proposed) => self.defined(proposed, reply),
            Op::AwaitFlow(settling) => self.flow_answered(group, settling, reply),
            Op::Event(number) => self.event_taken(number, reply),
            Op::Quiet => {}
        }
    }

    /// The home partition says that the session is another connection's.
    pub(super) fn lost_session(&mut self, conn: ConnId) {
        self.close_here(conn, ReasonCode::SESSION_TAKEN_OVER);
    }

    /// Tells a connection of this node to close, once.
    pub(super) fn close_here(&mut self, conn: ConnId, reason: ReasonCode) {
        if let Some(connection) = self.connections.all.get_mut(&conn)
            && !std::mem::replace(&mut connection.closing, true)
        {
            self.client(conn, ClientEvent::Close(reason));
        }
    }

    fn connect_done(
        &mut self,
        group: GroupId,
        conn: ConnId,
        reply: Option<Reply>,
        proof: Durable<()>,
        now: Duration,
    ) {
        match reply {
            Some(Reply::Connected {
                session,
                epoch,
                session_present,
                previous,
                subscriptions,
                next_delivery,
                expiry,
                version,
                owes_wills,
                acknowledged,
                note,
            }) => {
                // A durable session that is resumed to end with this connection stays the partition's until then.
                let durable = session_present || expiry != SessionExpiry::AtClose;
                let held = Held { session, epoch, durable };
                let Some(connection) = self.connections.all.get_mut(&conn) else {
                    // Closed before it was answered: give the session up again.
                    let command = self.end_of((session, epoch), None, End::ByCluster);
                    self.push(group, &command, Op::Quiet);
                    return;
                };
                connection.held = Some(held);
                let lineage = connection.lineage.take().filter(|_| durable);
                connection.lineage =
                    lineage.map(|lineage| Box::new(Lineage { acknowledged, note, ..*lineage }));
                // Deliveries may have come before this answer: they count already.
                connection.next_delivery = connection.next_delivery.max(next_delivery);
                let session_present = proof.map(|()| session_present);
                let wills = if owes_wills { self.await_wills(conn, now) } else { None };
                if previous.is_empty() && wills.is_none() {
                    self.open(conn, session_present, expiry, subscriptions, version);
                    return;
                }
                for owner in &previous {
                    self.connections.awaited.entry(*owner).or_default().insert(conn);
                }
                let awaited = previous.iter().copied().collect();
                let pending =
                    Pending { previous: awaited, wills, session_present, expiry, subscriptions, version };
                if let Some(connection) = self.connections.all.get_mut(&conn) {
                    connection.pending = Some(Box::new(pending));
                }
                for owner in previous {
                    self.close_previous(owner);
                }
            }
            Some(Reply::ConnectRefused(reason)) => self.refuse(conn, reason),
            _ => self.refuse(conn, ReasonCode::SERVER_UNAVAILABLE),
        }
    }

    fn refuse(&mut self, conn: ConnId, reason: ReasonCode) {
        if self.forget_refused(conn) {
            self.client(conn, ClientEvent::Refused(reason));
        }
    }

    /// Forgets a connection that gets no session. Returns whether it still waits for its answer.
    fn forget_refused(&mut self, conn: ConnId) -> bool {
        let Some(connection) = self.connections.all.remove(&conn) else { return false };
        self.allowance.closed(conn, connection.pushed_bytes);
        true
    }

    /// Has a former connection closed, unless it is certainly gone.
    fn close_previous(&mut self, previous: Owner) {
        if previous.node == self.id {
            if previous.incarnation == self.incarnation && self.connections.all.contains_key(&previous.conn) {
                self.close_here(previous.conn, ReasonCode::SESSION_TAKEN_OVER);
            } else {
                self.previous_ended(previous);
            }
        } else if self.certainly_dead(previous.node, previous.incarnation) {
            self.previous_ended(previous);
        } else {
            self.close_displaced(previous, ReasonCode::SESSION_TAKEN_OVER);
        }
    }

    /// Asks again for every takeover that waits for a connection of `node`.
    pub(super) fn ask_previous_again(&mut self, node: NodeId) {
        let awaited = self.connections.awaited.keys().filter(|previous| previous.node == node);
        for previous in awaited.copied().collect::<Vec<_>>() {
            self.close_displaced(previous, ReasonCode::SESSION_TAKEN_OVER);
        }
    }

    /// A node asks to close a connection here.
    pub(super) fn close_for_peer(
        &mut self,
        from: NodeId,
        incarnation: Incarnation,
        conn: ConnId,
        reason: u8,
    ) {
        if incarnation == self.incarnation && self.connections.all.contains_key(&conn) {
            self.connections.closers.entry(conn).or_default().insert(from);
            let reason = ReasonCode::from_value(reason).unwrap_or(ReasonCode::SESSION_TAKEN_OVER);
            self.close_here(conn, reason);
        } else {
            self.send(from, PeerMessage::ConnClosed { incarnation, conn });
        }
    }

    /// Former connections that fit are gone.
    pub(super) fn previous_gone(&mut self, fits: impl Fn(&Owner) -> bool) {
        let gone: Vec<Owner> =
            self.connections.awaited.keys().filter(|previous| fits(previous)).copied().collect();
        for previous in gone {
            self.previous_ended(previous);
        }
    }

    /// A former connection is closed: opens every connection that waited for it alone.
    pub(super) fn previous_ended(&mut self, previous: Owner) {
        for (conn, pending) in self.connections.ended(previous) {
            let Pending { session_present, expiry, subscriptions, version, .. } = pending;
            self.open(conn, session_present, expiry, subscriptions, version);
        }
    }

    /// The session is this connection's alone, and the wills of those before it have arrived.
    pub(super) fn open(
        &mut self,
        conn: ConnId,
        session_present: Durable<bool>,
        expiry: SessionExpiry,
        subscriptions: SubscriptionList,
        version: ShareVersion,
    ) {
        let Some(connection) = self.connections.all.get_mut(&conn) else { return };
        let Some(held) = connection.held.clone() else { return };
        connection.open = true;
        let early = connection.early.take_all();
        let (group, lineage) = (connection.group, connection.lineage.take());
        let of_flow = subscriptions.iter().take_while(|_| connection.is_flow);
        let seeds: Vec<SubscribeFilter> =
            of_flow.filter(|one| one.options.retain_handling == RetainHandling::Always).collect();
        self.resume_local_routes(conn, &subscriptions);
        self.rejoin_shares(conn, &subscriptions, version);
        self.client(
            conn,
            ClientEvent::Connected {
                session_present,
                group,
                session: held.session,
                epoch: held.epoch,
                expiry,
                subscriptions,
                lineage,
            },
        );
        for delivery in early {
            self.client(conn, ClientEvent::Deliver(delivery));
        }
        if self.allowance.is_pulling(conn) {
            self.client(conn, ClientEvent::DeliveriesPaused);
        }
        if !seeds.is_empty() {
            // As if the worker had subscribed again. It never does, so nobody takes the answer for a SUBACK.
            self.subscribe(conn, PacketId::new(1).expect("1 is not 0"), seeds);
        }
    }

    /// The command that tells a partition how the connection of this epoch ended.
    fn end_of(&self, of: (SessionId, Epoch), expiry: Option<SessionExpiry>, end: End) -> Command {
        let (session, epoch) = of;
        if end == End::ByCluster && self.orders_wills() {
            return Command::SentAway { session, epoch };
        }
        Command::Disconnect { session, epoch, expiry, normal: end == End::Normal }
    }

    fn closed(&mut self, conn: ConnId, expiry: Option<SessionExpiry>, end: End) {
        let Some(mut connection) = self.connections.all.remove(&conn) else {
            return self.standby_closed(conn);
        };
        if let Some(held) = &connection.held {
            // Who never got a CONNACK did not have the connection that a will is for, and is likely to try again.
            let end = if connection.open || end == End::Normal { end } else { End::ByCluster };
            let command = self.end_of((held.session, held.epoch), expiry, end);
            self.push(connection.group, &command, Op::Closed(conn));
        } else {
            self.client(conn, ClientEvent::Ended);
        }
        self.leave_local_routes(conn, connection.client, connection.filters.take_all());
        self.allowance.closed(conn, connection.pushed_bytes);
        self.retained.connection_closed(conn);
        self.connections.subscribes.connection_closed(conn);
        if let Some(pending) = &connection.pending {
            self.connections.gives_up(conn, pending);
            self.wills.gives_up(connection.group, connection.client, conn);
        }
        let (node, incarnation) = (self.id, self.incarnation);
        self.previous_ended(Owner { node, incarnation, conn });
        for node in self.connections.closers.remove(&conn).unwrap_or_default() {
            self.send(node, PeerMessage::ConnClosed { incarnation, conn });
        }
    }

    fn subscribe(&mut self, conn: ConnId, packet_id: PacketId, filters: Vec<SubscribeFilter>) {
        let Some((group, held)) = self.held(conn) else { return };
        let existed: Vec<bool> = {
            let known = self.connections.all.get(&conn).map(|connection| &connection.filters);
            filters.iter().map(|f| known.is_some_and(|known| known.contains_key(&f.filter))).collect()
        };
        let mut needs: Vec<(StreamId, StreamSeq)> =
            filters.iter().map(|subscription| self.add_local_route(conn, subscription)).collect();
        let early = held.durable.then(|| self.announce_early(group, &filters)).flatten();
        needs.extend(early.as_ref().map(|early| early.announcement));
        // Otherwise the partition announces its routes. If this node leads it or control, both reach control together, and share one entry.
        if !held.durable || !(self.leads.contains(&CONTROL) || self.leads.contains(&group)) {
            self.send_routes();
        }
        // The partition has all subscriptions of a durable session, and the shared ones of a transient session.
        let is_replicated = |subscription: &&SubscribeFilter| held.durable || subscription.filter.is_shared();
        let replicated: Vec<SubscribeFilter> = filters.iter().filter(is_replicated).cloned().collect();
        if !replicated.is_empty() {
            let subscribing = Subscribing { conn, packet_id, filters, existed, needs };
            let bytes = |subscription: &SubscribeFilter| subscription.filter.as_str().len();
            let (session, epoch, routed_after) =
                (held.session, held.epoch, early.map(|early| early.routed_after));
            let command = |filters| Command::Subscribe { session, epoch, filters, routed_after };
            self.push_in_parts(group, replicated, bytes, command, Op::Subscribe(Box::new(subscribing)));
            return;
        }
        let reasons = filters.iter().map(|f| granted(f.options.qos)).collect();
        let retained = wanted_retained(filters, &existed);
        // A transient session promises nothing beyond its connection: what makes its SUBACK true is the barrier alone.
        let packet_id = Durable::committed(packet_id);
        self.wait(Waiting { conn, packet_id, reasons, retained, needs, flush: None });
    }

    fn subscribe_done(
        &mut self,
        group: GroupId,
        subscribing: Subscribing,
        proof: Durable<()>,
        reply: Option<Reply>,
    ) {
        self.send_routes();
        let Subscribing { conn, packet_id, filters, existed, mut needs } = subscribing;
        let (Some(Reply::Subscribed(results)), Some((_, held))) = (reply, self.held(conn)) else {
            self.lost_session(conn);
            return;
        };
        needs.extend(results.iter().filter_map(|result| Some((StreamId::Group(group), result.route?))));
        let mut results = results.into_iter();
        let mut reasons = Vec::with_capacity(filters.len());
        let mut made = (Vec::new(), Vec::new());
        let mut joins = Vec::new();
        for (at, (subscription, existed)) in filters.into_iter().zip(existed).enumerate() {
            let asked = held.durable || subscription.filter.is_shared();
            let Some(result) = asked.then(|| results.next()).flatten() else {
                reasons.push(granted(subscription.options.qos));
                made.0.push(subscription);
                made.1.push(existed);
                continue;
            };
            reasons.push(result.reason);
            if result.version != ShareVersion(0) {
                joins.push((at, subscription.clone(), result.version));
            }
            if !result.reason.is_failure() {
                made.0.push(subscription);
                made.1.push(result.existed);
            }
        }
        let retained = wanted_retained(made.0, &made.1);
        let packet_id = proof.map(|()| packet_id);
        self.join_shares(Waiting { conn, packet_id, reasons, retained, needs, flush: None }, joins);
    }

    fn unsubscribe(&mut self, conn: ConnId, packet_id: PacketId, filters: Vec<TopicFilter>) {
        let Some((group, held)) = self.held(conn) else { return };
        let existed: Vec<bool> = filters.iter().map(|filter| self.leave_local_route(conn, filter)).collect();
        let asked: Vec<TopicFilter> =
            filters.into_iter().filter(|filter| held.durable || filter.is_shared()).collect();
        if !asked.is_empty() {
            let known = (!held.durable).then_some(existed);
            let bytes = |filter: &TopicFilter| filter.as_str().len();
            let command =
                |filters| Command::Unsubscribe { session: held.session, epoch: held.epoch, filters };
            self.push_in_parts(group, asked, bytes, command, Op::Unsubscribe(conn, packet_id, known));
        } else {
            let packet_id = Durable::committed(packet_id);
            self.client(conn, ClientEvent::Unsubscribed { packet_id, existed });
        }
    }

    /// All connections are told to close: this incarnation is over.
    pub(super) fn close_all(&mut self, reason: ReasonCode) {
        let all: Vec<ConnId> = self.connections.all.keys().copied().collect();
        for conn in all {
            self.close_here(conn, reason);
        }
    }
}

/// SUBACK reason for a granted QoS.
fn granted(qos: quorate_codec::QoS) -> ReasonCode {
    match qos {
        quorate_codec::QoS::AtMostOnce => ReasonCode::GRANTED_QOS_0,
        quorate_codec::QoS::AtLeastOnce => ReasonCode::GRANTED_QOS_1,
        quorate_codec::QoS::ExactlyOnce => ReasonCode::GRANTED_QOS_2,
    }
}

/// The subscriptions that want retained messages [MQTT-3.3.1-9, MQTT-3.3.1-10, MQTT-3.3.1-11]. Shared ones never do
/// (MQTT 5, 4.8.2).
fn wanted_retained(filters: Vec<SubscribeFilter>, existed: &[bool]) -> Vec<SubscribeFilter> {
    filters
        .into_iter()
        .zip(existed)
        .filter(|(subscription, existed)| match subscription.options.retain_handling {
            _ if subscription.filter.is_shared() => false,
            RetainHandling::Always => true,
            RetainHandling::IfNew => !**existed,
            RetainHandling::Never => false,
        })
        .map(|(subscription, _)| subscription)
        .collect()
}
