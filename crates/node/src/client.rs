//! Everything that happens on behalf of one client connection on its node.
//!
//! Owns: [`Client`]: the protocol machine of the connection, its session policy, the order of its acknowledgements,
//! and the session itself when it ends with the connection (transient); its access control, in `authentication`, `admission` and `gate`.
//! Does not: read or write sockets, replicate, know other connections.
//! Invariants: nothing that promises something is sent while the node's lease has passed, or before a lease was granted that was asked for
//! after the packet was read; what is withheld leaves in order when there is one; `Closed` is asked once per `Connect`, and nothing is acknowledged after it.
//! Limits: `limits`, and [`ClientConfig`]. Spec: MQTT 5, 3.1, 3.2, 3.14, 4.1.
//! See: docs/decisions/0001-session-homed-partitions.md, docs/decisions/0008-takeover-waits-for-a-lease.md,
//! docs/decisions/0046-acknowledgements-need-a-fresh-lease.md.

use core::net::IpAddr;
use core::time::Duration;
use std::sync::Arc;

use bytes::{Buf, BytesMut};
use quorate_access::{Identity, Mode, Policy, Rights, WallTime};
use quorate_codec::{Connect, PacketId, ReasonCode, Text, Thin, ThinDeque};
pub use quorate_connection::{CloseCause, Deadline, Ending, PacketRecord, Reading, Timer, Traffic};
use quorate_connection::{Connection, Event};
use quorate_state::command::SessionExpiry;
use quorate_state::control::History;
use quorate_state::definitions::Revision;
use quorate_state::effect::DropReason;
use quorate_state::{Epoch, GroupId, Incarnation, Owner, SessionId};

use crate::edge::{ClientEvent, ClientOutput, ClientRequest, DirectDelivery, LocalChange};
use crate::lease_requests::{LeaseRequests, RequestNumber};
use crate::routing::Routing;
use crate::system_topics::SystemTopics;
pub use authentication::Principal;
use connect::expiry_of_seconds;
pub use denial::{Attempt, Denial};
use direct::Outgoing;
pub use flows::{FlowEntry, Flows};
use gate::Gate;
pub use login::{Login, Verdict};
use publish::Publishing;
use revocation::Revocation;
use subscribe::Subscribing;
use worker::Worker;

mod acknowledgements;
mod admission;
mod authentication;
mod claim;
mod connect;
mod dead_letter;
mod deferred;
mod denial;
mod direct;
mod flows;
mod gate;
pub mod limits;
mod login;
mod once;
mod positions;
mod publish;
mod queued;
mod rates;
mod remote_bridge;
mod revocation;
mod subscribe;
mod system;
mod topic_cache;
mod worker;

use limits::{
    FILTERS_PENDING_MAX, LEFT_WAIT_MAX, PUBLISHES_PENDING_MAX, RETRY_AFTER, ROOM_RETRY_AFTER,
    SUBSCRIBES_PENDING_MAX,
};

/// What holds for all client connections of a node.
#[derive(Clone, Debug)]
pub struct ClientConfig {
    /// Limits and capabilities of the protocol machine.
    pub connection: Arc<quorate_connection::Config>,
    /// Longest session expiry granted, in seconds; `u32::MAX` grants sessions that never expire.
    pub session_expiry_max_s: u32,
    /// Most QoS 1 messages inflight to a client, whatever Receive Maximum it announces. At least 1.
    pub inflight_max: u16,
    /// Messages that wait for the window of a transient session; beyond, the newest are dropped and counted.
    pub direct_queue_messages_max: usize,
    /// Bytes of such messages.
    pub direct_queue_bytes_max: usize,
    /// Subscriptions per session.
    pub subscriptions_max: usize,
    /// Partitions of the cluster.
    pub partitions: u32,
    /// Whether a client may connect without a user name.
    pub anonymous_allowed: bool,
    /// Whether a CONNECT that comes while the node is taken out of service is answered with the name of another server. Otherwise its
    /// connection is closed without an answer, which no client takes as final.
    pub refers: bool,
}

/// What a client needs to know of its node in every call. The lease and the incarnation are to be read together: an incarnation that was
/// declared dead never sees a lease again, even if the node has a new one.
#[derive(Clone, Copy, Debug)]
pub struct Context<'a> {
    /// Routes and local subscriptions.
    pub routing: &'a Routing,
    /// Current values below `$SYS`.
    pub system: &'a SystemTopics,
    /// From this time on, nothing is acknowledged.
    pub lease_until: Duration,
    /// How far the node's requests for its lease are. To be read after the bytes that the call is about.
    pub lease_requests: LeaseRequests,
    /// The node's incarnation that holds the lease.
    pub incarnation: Incarnation,
    /// The node takes no new clients: it is taken out of service, or stops.
    pub draining: bool,
    /// Whether the node's disk has room for messages.
    pub intake: Intake,
    /// Whether the node's memory is short.
    pub pressure: Pressure,
    /// Who may do what.
    pub policy: &'a Policy,
    /// The defined flows.
    pub flows: &'a Flows,
    /// The revision of the definitions that `policy` and `flows` reflect.
    pub revision: Revision,
    /// The calendar time, at which credentials and bans end.
    pub wall: WallTime,
}

/// Whether messages of clients are taken in. Everything else is: acknowledgements and what frees room most of all.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Intake {
    /// They are.
    #[default]
    Open,
    /// The disk has little room left. QoS 1 and 2 of MQTT 5 are refused with Quota exceeded (0x97); MQTT 3 has no word for it, so
    /// its publishers are not read until there is room. QoS 0 needs no disk and goes on; only what was to be retained of it is
    /// dropped and counted.
    Closed,
}

/// How short the memory of the node is.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum Pressure {
    /// There is enough.
    #[default]
    None,
    /// Little is left. A client that publishes is read in small pieces with pauses between them; all that it sends is taken, its
    /// acknowledgements and PINGREQ too. Nothing is refused.
    High,
    /// Nearly nothing is left. CONNECT is not answered, its connection is closed; messages are refused as with
    /// [`Intake::Closed`], but for QoS 0, all of which is dropped and counted.
    Full,
}

/// One client connection. Sans IO, like the machine within: `handle_*` take input with `now`; after each, the shell
/// carries out `ClientOutput`, writes [`Client::output`] and asks [`Client::poll_timeout`].
#[derive(Debug)]
pub struct Client {
    owner: Owner,
    config: Arc<ClientConfig>,
    connection: Connection,
    phase: Phase,
    /// Other servers for the client, in case that it has to go.
    server_reference: Option<Box<Text>>,
    /// Hash of the client identifier; 0 before CONNECT.
    client_hash: u64,
    gate: Gate,
    /// Set if the client works a flow.
    worker: Option<Box<Worker>>,
    /// Its CONNECT had the bit of Mosquitto's bridges.
    is_bridge: bool,
    /// What CONNACK says of the cluster. After CONNECT it is set only if the client has asked.
    history: Option<History>,
    /// See [`Client::taking_once`].
    takes_once: bool,
    publishing: Publishing,
    subscribing: Subscribing,
    revocation: Revocation,
    outgoing: Outgoing,
    /// PUBACKs and PUBCOMPs for the durable session that the node has not been told of yet.
    acknowledged: Thin<Vec<PacketId>>,
    /// As `acknowledged`, for deliveries that the gate kept back.
    declined: Thin<Vec<PacketId>>,
    /// As `acknowledged`, for PUBRECs.
    received: Thin<Vec<PacketId>>,
    /// What the node said before a lease covered it, from the first event that makes a promise on, each with the request that it needs.
    withheld: ThinDeque<(RequestNumber, ClientEvent)>,
    /// The request whose grant covers all that was read until now and wants an answer.
    needed: RequestNumber,
    /// The last one that the shell was told to be needed.
    needed_told: RequestNumber,
    /// A PUBLISH that came after a change of subscriptions which is not in the routing table yet, or a SUBSCRIBE that waits for
    /// the answers of other nodes, or an UNSUBSCRIBE that waits for a `revocation`. What came after it waits in the connection.
    deferred: Option<Box<Event>>,
    /// The node has more retained messages and waits for a word.
    retained_given: bool,
    /// The node waits to hear that the partition's messages are written.
    deliveries_paused: bool,
    /// When to look again whether what waits may go on.
    retry_at: Deadline,
    /// Until when the client is not read, because it has published while memory is short.
    rests_until: Deadline,
    /// Until when a connection that its client has ended waits for the answers to its publishes.
    left_until: Deadline,
}

/// How far the connection has come.
#[derive(Debug)]
enum Phase {
    /// No CONNECT yet.
    Opening(Principal),
    /// The shell judges the proof of this CONNECT, from which the secrets are taken out.
    Proving(Box<Connect>),
    /// The node was asked to connect.
    Requested {
        /// Client identifier for CONNACK, when the client sent none.
        assigned: Option<Text>,
    },
    /// CONNACK was sent.
    Open {
        /// The session, when it is its partition's; `None` when it ends with the connection.
        durable: Option<DurableSession>,
    },
    /// Nothing more is acknowledged.
    Closed,
}

/// Where the session of a connection is, when it outlives the connection.
#[derive(Clone, Copy, Debug)]
struct DurableSession {
    group: GroupId,
    session: SessionId,
    epoch: Epoch,
}

impl Client {
    /// A connection that was just accepted. `owner` is unique in the cluster for ever: client identifiers are
    /// assigned from it.
    #[must_use]
    pub fn new(owner: Owner, config: Arc<ClientConfig>, now: Duration) -> Client {
        let connection = Connection::new(config.connection.clone(), now);
        Client {
            owner,
            config,
            connection,
            phase: Phase::Opening(Principal::UserName),
            server_reference: None,
            client_hash: 0,
            gate: Gate::default(),
            worker: None,
            is_bridge: false,
            history: None,
            takes_once: false,
            publishing: Publishing::default(),
            subscribing: Subscribing::default(),
            revocation: Revocation::default(),
            outgoing: Outgoing::default(),
            acknowledged: Thin::default(),
            declined: Thin::default(),
            received: Thin::default(),
            withheld: ThinDeque::default(),
            needed: RequestNumber::default(),
            needed_told: RequestNumber::default(),
            deferred: None,
            retained_given: false,
            deliveries_paused: false,
            retry_at: Deadline::NEVER,
            rests_until: Deadline::NEVER,
            left_until: Deadline::NEVER,
        }
    }

    /// The same connection with a principal that does not come from its CONNECT. Counts until CONNECT.
    #[must_use]
    pub fn acting_for(self, principal: Principal) -> Client {
        Client { phase: Phase::Opening(principal), ..self }
    }

    /// The same connection with the address of its client, for bans; `None` on a Unix socket.
    #[must_use]
    pub fn from_address(mut self, address: impl Into<Option<IpAddr>>) -> Client {
        self.gate.address = address.into();
        self
    }

    /// The same connection with the history of its cluster, for the bridge of another cluster that asks for it.
    #[must_use]
    pub fn in_history(self, history: History) -> Client {
        Client { history: Some(history), ..self }
    }

    /// The same connection for a listener that gives its messages identifiers, in the user property `quorate-once`.
    #[must_use]
    pub fn taking_once(self) -> Client {
        Client { takes_once: true, ..self }
    }

    /// Whether `quorate-once` means something on this connection. For other clients it is a user property like any other.
    fn takes_once(&self) -> bool {
        self.takes_once || self.works_flow()
    }

    /// Bytes came from the client.
    pub fn handle_bytes(
        &mut self,
        input: &mut BytesMut,
        context: &Context<'_>,
        out: &mut ClientOutput,
        now: Duration,
    ) {
        self.begin_call(context, out, now);
        self.connection.take_methods(context.policy.mode() != Mode::Open);
        self.connection.handle_bytes(input, now);
        self.finish_call(context, out, now);
    }

    /// The node answers, or has something for the client.
    pub fn handle_event(
        &mut self,
        event: ClientEvent,
        context: &Context<'_>,
        out: &mut ClientOutput,
        now: Duration,
    ) {
        self.begin_call(context, out, now);
        if self.must_withhold(&event, context, now) {
            // The read does not wait for SUBACK, so live values from now on may be newer than what it finds.
            if matches!(event, ClientEvent::Subscribed { retained: true, .. }) {
                self.outgoing.expect_read(now);
            }
            self.withheld.push_back((self.needed, event));
        } else {
            self.obey_node(event, out, now);
        }
        self.finish_call(context, out, now);
    }

    /// Messages reached this connection directly: takes them as long as `next` gives one. Each is dropped and counted when the session
    /// cannot take it.
    pub fn handle_direct(
        &mut self,
        mut next: impl FnMut(&mut Client) -> Option<DirectDelivery>,
        context: &Context<'_>,
        out: &mut ClientOutput,
        now: Duration,
    ) {
        self.begin_call(context, out, now);
        while let Some(delivery) = next(self) {
            match self.phase {
                Phase::Open { .. } => self.deliver_direct(delivery, out, now),
                Phase::Opening(_) | Phase::Proving(_) | Phase::Requested { .. } | Phase::Closed => {
                    out.dropped.push((DropReason::SessionEnded, 1))
                }
            }
        }
        self.finish_call(context, out, now);
    }

    /// The time of [`Client::poll_timeout`] has come. Harmless when called early.
    pub fn handle_timeout(&mut self, context: &Context<'_>, out: &mut ClientOutput, now: Duration) {
        self.begin_call(context, out, now);
        self.connection.handle_timeout(now);
        self.finish_call(context, out, now);
    }

    /// The shell answers `ClientOutput::login`.
    pub fn handle_verdict(
        &mut self,
        verdict: Verdict,
        context: &Context<'_>,
        out: &mut ClientOutput,
        now: Duration,
    ) {
        self.begin_call(context, out, now);
        self.obey_verdict(verdict, context, out, now);
        self.finish_call(context, out, now);
    }

    /// The client is gone without DISCONNECT.
    pub fn handle_eof(&mut self, context: &Context<'_>, out: &mut ClientOutput, now: Duration) {
        self.connection.handle_eof();
        self.review(context, out, now);
        self.finish_call(context, out, now);
    }

    /// Whether the shell reads from now on: to be said before it waits for something. Silence of a client that is not
    /// read is not held against it.
    pub fn set_reading(&mut self, reading: Reading, now: Duration) {
        self.connection.set_reading(reading, now);
    }

    /// Whether direct deliveries wait in the shell for room in the output. See [`Connection::await_output`].
    pub fn await_output(&mut self, direct_wait: bool, now: Duration) {
        self.connection.await_output(direct_wait || self.deliveries_paused, now);
    }

    /// See [`Connection::waive_packet_deadline`].
    pub fn waive_packet_deadline(&mut self, waived: bool) {
        self.connection.waive_packet_deadline(waived);
    }

    /// Whether there is more to do as soon as the `ClientOutput` is carried out: then call [`Client::handle_timeout`]
    /// without waiting.
    #[must_use]
    pub fn has_work(&self) -> bool {
        let waits = |event: &Event| matches!(event, Event::Unsubscribe(_)) && self.unsubscribe_waits();
        let has_event = self.deferred.as_deref().is_some_and(|event| !waits(event))
            && self.subscribing.waits_until().is_none()
            && self.left_until == Deadline::NEVER;
        has_event || self.is_drained()
    }

    /// When to call [`Client::handle_timeout`] at the latest.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Duration> {
        if self.is_drained() {
            return Some(Duration::ZERO);
        }
        let keep_alive = self.connection.poll_timeout();
        let marks = self.subscribing.waits_until();
        let live = self.outgoing.deferred_until();
        let own = self.retry_at.min(self.rests_until).min(self.left_until).time();
        [keep_alive, own, marks, live, self.gate.poll_timeout()].into_iter().flatten().min()
    }

    /// What went through the connection since the last call.
    pub fn take_traffic(&mut self) -> Traffic {
        self.connection.take_traffic()
    }

    /// From now on each packet is recorded, with so many bytes of payloads; with `None`, none is.
    pub fn observe(&mut self, payload_bytes_max: Option<usize>) {
        self.connection.observe(payload_bytes_max);
    }

    /// Takes the records of packets out, with the number of those that there was no room for.
    pub fn take_observed(&mut self) -> (Vec<PacketRecord>, u64) {
        self.connection.take_observed()
    }

    /// Bytes to write to the client; the shell takes out what it has written.
    pub fn output(&mut self) -> &mut BytesMut {
        self.connection.output()
    }

    /// See [`Connection::output_slices`].
    pub fn output_slices(&mut self) -> &mut impl Buf {
        self.connection.output_slices()
    }

    /// See [`Connection::discard_output`].
    pub fn discard_output(&mut self) {
        self.connection.discard_output();
    }

    /// See [`Connection::has_output`].
    pub fn has_output(&self) -> bool {
        self.connection.has_output()
    }

    /// See [`Connection::output_bytes`].
    pub fn output_bytes(&self) -> usize {
        self.connection.output_bytes()
    }

    /// Makes room for the output of these events. A buffer that grows with each message is copied again and again.
    pub fn reserve_output(&mut self, events: &[ClientEvent]) {
        /// The packet's header, and the properties that a delivery usually adds.
        const FRAMING_BYTES: usize = 16;
        let messages = events.iter().filter_map(|event| match event {
            ClientEvent::Deliver(delivery) => delivery.message.as_ref(),
            _ => None,
        });
        let copied = messages
            .filter(|message| message.payload.len() < quorate_connection::limits::SHARED_PAYLOAD_BYTES_MIN);
        self.connection.reserve_output(copied.map(|message| message.encoded_len() + FRAMING_BYTES).sum());
    }

    /// Gives empty buffers back: an idle connection must cost little.
    pub fn release_buffers(&mut self) {
        self.connection.release_buffers();
        self.publishing.release_buffers();
        self.subscribing.release_buffers();
        self.outgoing.release_buffers();
        self.withheld.release_buffer();
    }

    /// Whether the connection is over: write what is left and close the socket.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.connection.is_closed() && self.deferred.is_none()
    }

    /// Why the connection is over; `None` while it is not.
    #[must_use]
    pub fn close_cause(&self) -> Option<CloseCause> {
        self.connection.close_cause()
    }

    /// What is known of the end besides its cause.
    #[must_use]
    pub fn ending(&self) -> Option<&Ending> {
        self.connection.ending()
    }

    /// Whether the client ended the connection by DISCONNECT: its socket is closed after `ClientEvent::Ended`.
    #[must_use]
    pub fn has_said_goodbye(&self) -> bool {
        // One that leaves in the middle of its authentication has no session to wait for.
        matches!(self.connection.close_cause(), Some(CloseCause::Disconnect(_))) && self.ending().is_none()
    }

    /// Whether bytes of the client are welcome. While not, the shell leaves them in the socket.
    #[must_use]
    pub fn wants_read(&self) -> bool {
        self.connection.wants_read()
            && self.deferred.is_none()
            && !self.is_slow()
            && self.rests_until == Deadline::NEVER
            && !self.gate.rests()
            && !self.publishing.holds()
            && self.publishing.waiting() < PUBLISHES_PENDING_MAX
            && self.subscribing.waiting() < SUBSCRIBES_PENDING_MAX
            && self.subscribing.waiting_filters() < FILTERS_PENDING_MAX
    }

    /// Whether a CONNECT, PUBLISH, PUBREL, SUBSCRIBE or UNSUBSCRIBE of the client waits for its answer.
    #[must_use]
    pub fn owes_answer(&self) -> bool {
        self.connection.owes_answer()
            || self.deferred.is_some()
            || self.publishing.is_releasing()
            || self.subscribing.waiting() > 0
    }

    /// Whether messages of the client wait until there is room for them: a client of MQTT 3 cannot be told.
    #[must_use]
    pub fn holds_publishes(&self) -> bool {
        self.publishing.holds()
    }

    /// Whether direct deliveries are welcome. While not, the shell keeps them; those that are given nevertheless may be
    /// dropped.
    #[must_use]
    pub fn wants_direct(&self) -> bool {
        !self.is_slow() && !self.outgoing.is_half_full(&self.config) && !self.is_draining()
    }

    /// The connection.
    #[must_use]
    pub fn owner(&self) -> Owner {
        self.owner
    }

    /// The client identifier, or the assigned one; `None` until a CONNECT is considered.
    #[must_use]
    pub fn client_id(&self) -> Option<&str> {
        self.gate.claim.client_id()
    }

    /// Who the client is; `None` if nobody has asked (`open`), or if it has not proved the name that it gave.
    #[must_use]
    pub fn identity(&self) -> Option<&Identity> {
        self.gate.identity()
    }

    /// What the client may do; `None` in `open`, and in `report` if `enforce` would refuse it.
    #[must_use]
    pub fn rights(&self) -> Option<&Rights> {
        self.gate.rights()
    }

    fn fenced(&self, context: &Context<'_>, now: Duration) -> bool {
        now >= context.lease_until || context.incarnation != self.owner.incarnation
    }

    fn is_transient(&self) -> bool {
        matches!(self.phase, Phase::Open { durable: None })
    }

    fn is_over(&self) -> bool {
        matches!(self.phase, Phase::Closed)
    }

    /// A packet was read that wants an answer: a lease has to cover it that is asked for from now on.
    fn needs_lease(&mut self, context: &Context<'_>) -> RequestNumber {
        self.needed = context.lease_requests.needed();
        self.needed
    }

    /// What every call begins with. The rights come first: what was withheld must pass the gate as it is now.
    fn begin_call(&mut self, context: &Context<'_>, out: &mut ClientOutput, now: Duration) {
        self.review(context, out, now);
        self.release(context, out, now);
    }

    /// Lets go what was withheld, as far as a lease covers it.
    fn release(&mut self, context: &Context<'_>, out: &mut ClientOutput, now: Duration) {
        let covered = |(needed, _): &(RequestNumber, ClientEvent)| context.lease_requests.cover(*needed);
        while !self.fenced(context, now) && self.withheld.front().is_some_and(covered) {
            let Some((_, event)) = self.withheld.pop_front() else { break };
            self.obey_node(event, out, now);
        }
    }

    /// What makes a promise waits for the lease; so does what came after it, except what ends the connection.
    fn must_withhold(&self, event: &ClientEvent, context: &Context<'_>, now: Duration) -> bool {
        match event {
            ClientEvent::Refused(_) | ClientEvent::Close(_) | ClientEvent::Ended => false,
            // Settled in order, and not while fenced: see `settle_publishes`.
            ClientEvent::PublishApplied { .. } => false,
            // Promises nothing: the SUBSCRIBE that waits for it is only begun.
            ClientEvent::Marked(_) | ClientEvent::LeaseGranted => false,
            ClientEvent::Connected { .. }
            | ClientEvent::Released { .. }
            | ClientEvent::Subscribed { .. }
            | ClientEvent::Unsubscribed { .. } => {
                self.fenced(context, now)
                    || !context.lease_requests.cover(self.needed)
                    || !self.withheld.is_empty()
            }
            ClientEvent::Deliver(_)
            | ClientEvent::Piece(_)
            | ClientEvent::Received { .. }
            | ClientEvent::Retained { .. }
            | ClientEvent::DeliveriesPaused
            | ClientEvent::RetainedGiven
            | ClientEvent::RetainedEnqueued(_)
            | ClientEvent::RetainedEnded => self.gate.is_shut || !self.withheld.is_empty(),
        }
    }

    fn obey_node(&mut self, event: ClientEvent, out: &mut ClientOutput, now: Duration) {
        if self.is_over() {
            return;
        }
        match event {
            ClientEvent::Connected {
                session_present,
                group,
                session,
                epoch,
                expiry,
                subscriptions,
                lineage,
            } => {
                let session = DurableSession { group, session, epoch };
                self.connected(&session_present, (session, lineage), expiry, subscriptions, out, now);
            }
            ClientEvent::Refused(reason) => self.refuse_connect(reason, out),
            ClientEvent::PublishApplied { number, outcome } => self.publish_applied(number, outcome),
            ClientEvent::Released { packet_id, found } => self.released(&packet_id, found),
            ClientEvent::Received { packet_ids } => self.receipt_is_durable(&packet_ids),
            ClientEvent::Marked(number) => self.subscribing.marked(number),
            ClientEvent::Subscribed { packet_id, reasons, retained } => {
                if retained {
                    self.outgoing.expect_read(now);
                } else {
                    self.outgoing.retained_ended();
                }
                self.subscribed(packet_id.into_inner(), &reasons, out)
            }
            ClientEvent::Unsubscribed { packet_id, existed } => {
                self.unsubscribed(packet_id.into_inner(), existed)
            }
            ClientEvent::Deliver(delivery) => self.deliver_session(delivery, out, now),
            ClientEvent::Piece(piece) => self.connection.continue_payload(piece),
            ClientEvent::Retained { qos, identifier, expiry_s, message } => {
                self.outgoing.expect_retained(now);
                self.deliver_retained(qos, identifier, expiry_s, message, out, now);
            }
            ClientEvent::DeliveriesPaused => self.deliveries_paused = true,
            ClientEvent::RetainedGiven => self.retained_given = true,
            ClientEvent::RetainedEnqueued(count) => self.outgoing.expect_enqueued(count, now),
            ClientEvent::RetainedEnded => self.outgoing.retained_ended(),
            ClientEvent::Close(ReasonCode::USE_ANOTHER_SERVER) => {
                self.send_away(ReasonCode::USE_ANOTHER_SERVER, out);
            }
            ClientEvent::Close(reason) => self.close(reason, out),
            // The shell waits for it; here all is over already.
            ClientEvent::Ended => {}
            // What it covers leaves with this call, as with any other.
            ClientEvent::LeaseGranted => {}
        }
    }

    /// What the client wants, in order and as far as it may be done now: a PUBLISH that follows a SUBSCRIBE or UNSUBSCRIBE of
    /// the same client is routed when that is in the routing table, and a SUBSCRIBE is begun when nothing older is underway.
    fn obey_connection(&mut self, context: &Context<'_>, out: &mut ClientOutput, now: Duration) {
        while let Some(event) = self.next_event(out, now) {
            if self.is_over() {
                continue;
            }
            match event {
                Event::Connect(connect) => self.connect(connect, context, out, now),
                Event::Publish { publish, topic, token } if self.works_flow() => {
                    self.worker_publishes(publish, topic, token, context, out, now);
                }
                Event::Auth(_) | Event::Subscribe(_) | Event::Unsubscribe(_) if self.works_flow() => {
                    self.close(ReasonCode::NOT_AUTHORIZED, out);
                }
                Event::Auth(step) => Client::continue_login(step, out),
                Event::Publish { mut publish, topic, token } => {
                    self.mark_link(&mut publish, context);
                    self.publish(publish, topic, token, context, out, now)
                }
                Event::Release(packet_id) => self.release_publish(packet_id, context, out),
                Event::Received(packet_id) => self.delivery_received(packet_id),
                Event::Acknowledged(packet_id) => self.delivery_acknowledged(packet_id),
                Event::Subscribe(subscribe) => {
                    self.needs_lease(context);
                    self.subscribe(&subscribe, out, now);
                }
                Event::Unsubscribe(unsubscribe) => {
                    self.needs_lease(context);
                    self.unsubscribe(&unsubscribe, out);
                }
                Event::Closed { .. } if self.stays_for_answers(context, out, now) => {
                    self.deferred = Some(Box::new(event));
                    return;
                }
                Event::Closed { expiry_s } => {
                    let expiry = expiry_s.map(|seconds| self.capped(expiry_of_seconds(seconds)));
                    self.finish(expiry, out);
                }
            }
        }
    }

    /// The client has ended the connection. What it published before is handed over and answered first, as far as that takes no longer
    /// than LEFT_WAIT_MAX: many programs send and go, and would send nothing again.
    fn stays_for_answers(&mut self, context: &Context<'_>, out: &mut ClientOutput, now: Duration) -> bool {
        self.settle_publishes(context, out, now);
        self.left_until = self.left_until.min(Deadline::at(now + LEFT_WAIT_MAX));
        self.connection.takes_answers() && self.publishing.waiting() > 0 && !self.left_until.has_come(now)
    }

    fn next_event(&mut self, out: &mut ClientOutput, now: Duration) -> Option<Event> {
        let deferred = self.deferred.take().map(|deferred| *deferred);
        let Some(event) = deferred.or_else(|| self.connection.poll_event()) else {
            // What is read from now on may be newer than the marks.
            self.subscribing.forget_marks();
            return None;
        };
        let waits = match &event {
            Event::Publish { .. } => out.local.iter().any(|change| *change != LocalChange::Index),
            Event::Subscribe(subscribe) => self.waits_for_marks(subscribe, out, now),
            Event::Unsubscribe(_) => self.unsubscribe_waits(),
            _ => false,
        };
        if waits {
            self.deferred = Some(Box::new(event));
            return None;
        }
        Some(event)
    }

    /// What every call ends with. Whatever was sent may have ended the connection: its end is obeyed before the call
    /// returns, so that the node hears of it.
    fn finish_call(&mut self, context: &Context<'_>, out: &mut ClientOutput, now: Duration) {
        let planned = std::mem::take(&mut self.retry_at);
        if context.pressure == Pressure::None || self.rests_until.has_come(now) {
            self.rests_until = Deadline::NEVER;
        }
        self.revoke_subscriptions(out);
        self.obey_connection(context, out, now);
        if !self.is_over() {
            self.report_drained(out);
            self.settle_publishes(context, out, now);
            self.give_system_topics(context, out, now);
            self.pump(out, now);
            self.pump_deferred(out, now);
            self.obey_connection(context, out, now);
        }
        if self.is_over() {
            return;
        }
        self.gate.wind(context.wall, now);
        let report_at = self.gather_acknowledged(planned, out, now);
        self.await_grant(context, out);
        // Prefetched messages may wait for as long as there is a backlog, and hold up no retained ones.
        let is_behind = self.is_transient() && self.outgoing.waits_for_output();
        if self.retained_given && !self.is_slow() && !is_behind {
            self.retained_given = false;
            out.requests.push(ClientRequest::RetainedTaken);
        }
        // A lease that is asked for is told of; one that has ended comes back at a time that nobody tells.
        let waits_for_lease =
            self.fenced(context, now) && (!self.withheld.is_empty() || self.publishing.waits_for_lease());
        if self.subscribing.index_more(out) || self.has_work() {
            self.retry_at = Deadline::at(now);
        } else if waits_for_lease
            || ((self.outgoing.waits_for_output() || self.outgoing.is_deferring() || self.retained_given)
                && self.is_stalled())
        {
            self.retry_at = Deadline::at(now + RETRY_AFTER);
        } else if self.publishing.holds() {
            self.retry_at = Deadline::at(now + ROOM_RETRY_AFTER);
        }
        self.retry_at = self.retry_at.min(report_at);
    }

    /// Asks to be woken by a grant if something waits for that alone. While a partition commits, the grant usually comes unnoticed.
    fn await_grant(&mut self, context: &Context<'_>, out: &mut ClientOutput) {
        let requests = context.lease_requests;
        if self.needed <= self.needed_told || requests.cover(self.needed) {
            return;
        }
        let withheld = self.withheld.iter().rev().map(|(needed, _)| *needed);
        let awaited = withheld.chain(self.publishing.grants_needed()).find(|needed| !requests.cover(*needed));
        if let Some(needed) = awaited.filter(|needed| *needed > self.needed_told) {
            self.needed_told = needed;
            out.needs_lease = Some(needed);
        }
    }

    /// Sends the client to another server: a client of MQTT 5 is told which, if that is known (MQTT 5, 4.11), and if it has a session
    /// here or its listener refers clients.
    fn send_away(&mut self, unknown: ReasonCode, out: &mut ClientOutput) {
        let told = matches!(self.phase, Phase::Open { .. }) || self.config.refers;
        match self.server_reference.take().filter(|_| told) {
            Some(server) => self.connection.redirect(ReasonCode::USE_ANOTHER_SERVER, *server),
            None => self.connection.close(unknown),
        }
        self.finish(None, out);
    }

    /// Other servers for the client, in case that it has to go; `None` when none is known.
    pub fn refer_to(&mut self, server_reference: Option<Text>) {
        self.server_reference = server_reference.map(Box::new);
    }

    fn close(&mut self, reason: ReasonCode, out: &mut ClientOutput) {
        self.connection.close(reason);
        self.finish(None, out);
    }

    /// The connection is over, whatever the cause: from here on nothing is acknowledged.
    fn finish(&mut self, expiry: Option<SessionExpiry>, out: &mut ClientOutput) {
        let phase = std::mem::replace(&mut self.phase, Phase::Closed);
        self.publishing.clear();
        self.withheld.clear();
        self.deliveries_paused = false;
        self.deferred = None;
        let dropped = self.outgoing.clear();
        if dropped > 0 {
            out.dropped.push((DropReason::SessionEnded, dropped));
        }
        if self.subscribing.is_known_outside() {
            out.local.push(LocalChange::RemoveAll);
        }
        self.subscribing.clear();
        self.revocation = Revocation::default();
        self.gate.stop();
        match phase {
            Phase::Requested { .. } | Phase::Open { .. } => {
                self.report_acknowledged(out);
                out.requests.push(match self.connection.close_cause() {
                    _ if self.gate.drops_will => ClientRequest::Closed { expiry, normal: true },
                    Some(CloseCause::Broker(reason)) if is_for_the_node(reason) => ClientRequest::SentAway,
                    cause => {
                        let normal = CloseCause::Disconnect(ReasonCode::NORMAL_DISCONNECTION);
                        ClientRequest::Closed { expiry, normal: cause == Some(normal) }
                    }
                });
            }
            Phase::Opening(_) | Phase::Proving(_) | Phase::Closed => {}
        }
    }
}

/// Whether a connection ends with this reason because its node is taken out of service or stops, and not for what its client did.
fn is_for_the_node(reason: ReasonCode) -> bool {
    [ReasonCode::USE_ANOTHER_SERVER, ReasonCode::SERVER_MOVED, ReasonCode::SERVER_SHUTTING_DOWN]
        .contains(&reason)
}

fn text(made: &str) -> Text {
    Text::parse(made).expect("what is made of texts and numbers is valid")
}

#[cfg(test)]
mod tests;
