//! One task per client connection: moves bytes between its socket and its [`Client`].
//!
//! Owns: the loop of a connection, its timer, its input. Does not: understand MQTT.
//! Invariants: what the node sent is handled in order; one write per turn; an idle connection holds no buffers;
//! what the client wants done is carried out before what it says is written; a busy connection gives way to others;
//! a deadline of the client is looked at only after its socket; who said DISCONNECT and sees the socket closed finds the
//! session as it was left, on any node.
//! Limits: `CLIENT_OUTPUT_BYTES_MAX` of unsent output stops the reading and the taking of direct deliveries;
//! `CLIENT_TURN_BYTES` moved without giving way; a packet above `LARGE_PACKET_BYTES` is read when there is room for all of it.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::{Buf, BytesMut};
use futures_util::FutureExt;
use futures_util::future::Either::{Left, Right};
use quorate_access::Identity;
use quorate_codec::{ReasonCode, ThinDeque, announced_len};
use quorate_config::PrincipalSource;
use quorate_node::client::{
    Attempt, Client, ClientConfig, CloseCause, Denial, Pressure, Principal, Reading, Timer, Verdict,
};
use quorate_node::edge::{ClientEvent, ClientOutput, ClientRequest, DirectDelivery};
use quorate_state::effect::DropReason;
use tokio::task::coop::cooperative;
use tokio::time::{Instant, Sleep, timeout};

use crate::access::logins::per_user::Seat;
use crate::access::wall_time;
use crate::clients::authentication::principal;
use crate::clients::connection_limits::{Pass, Place};
use crate::clients::context::ClientContext;
use crate::clients::end_reason::End;
use crate::clients::handshake::Origin;
use crate::clients::large_packets::Reserved;
use crate::clients::login::LoginSteps;
use crate::clients::patience::Patience;
use crate::clients::publish_times::PublishTimes;
use crate::clients::quick_acks::QuickAcks;
use crate::inbox::Haste;
use crate::limits::{
    CLIENT_CLOSE_TIMEOUT, CLIENT_OUTPUT_BYTES_MAX, CLIENT_READ_BYTES, CLIENT_TURN_BYTES, PRESSED_READ_BYTES,
    PULLING_SOCKET_BYTES_MAX, UNAUTHENTICATED_BYTES_MAX,
};
use crate::net::revocation::Revocations;
use crate::net::socket::Progress;
use crate::net::transport::Transport;
use crate::status::client_log::Who;
use crate::status::disconnects::Ended;
use crate::status::metrics::Refusal;
use crate::status::metrics::causes::DisconnectCause;
use crate::status::metrics::listeners::ListenerFigures;
use crate::status::opentelemetry::connection_trace::ConnectionTrace;
use crate::status::packet_trace::Watched;
use crate::worker::drain::DepartureCause;
use crate::worker::mailbox::Mailbox;
use crate::worker::pace::GiveWay;

/// A timer that is never due by itself.
const FAR: Duration = Duration::from_secs(24 * 3600);

/// A timer is due no sooner than this: it then fires after the runtime has looked at the sockets.
const NEAR: Duration = Duration::from_millis(1);

/// What is known of a connection before it speaks MQTT.
pub struct Arrival {
    /// Where it comes from.
    pub origin: Origin,
    /// Where its principal comes from; `None` for a process of the node itself.
    pub principal: Option<PrincipalSource>,
    /// The revocation lists of its listener.
    pub revocations: Revocations,
    /// Its place among those that have not sent their CONNECT; given back when they have.
    pub pass: Option<Pass>,
    /// When it was accepted: the deadline of CONNECT counts from there.
    pub accepted_at: Duration,
}

/// Serves one connection until it ends, and keeps its place among those of its listener as long. Over a pipe, the HTTP
/// connection keeps the place.
pub fn serve(
    shared: Arc<ClientContext>,
    config: Arc<ClientConfig>,
    transport: Transport,
    arrival: Box<Arrival>,
    place: Option<Place>,
    figures: Arc<ListenerFigures>,
) -> Pin<Box<impl Future<Output = ()>>> {
    // An `async fn` would keep room for its arguments.
    let mut task = ConnectionTask::open(shared, config, transport, arrival, figures);
    // tokio aligns a task to 128 bytes, for which the allocator would add as much again to one of this size.
    Box::pin(async move {
        let ended = task.run().await;
        // In a box, or every connection would have room for this future.
        Box::pin(task.close(ended)).await;
        drop((task, place));
    })
}

/// Whether a denial can be what ended a connection in this way.
fn follows_denial(cause: Option<CloseCause>, accepted: bool) -> bool {
    let codes = [
        ReasonCode::NOT_AUTHORIZED,
        ReasonCode::IMPLEMENTATION_SPECIFIC_ERROR,
        ReasonCode::PAYLOAD_FORMAT_INVALID,
    ];
    matches!(cause, Some(CloseCause::Broker(code)) if !accepted || codes.contains(&code))
}

/// Whether the node ended the connection, and its client may still be sending and has a last word to read.
fn ended_here(cause: Option<CloseCause>) -> bool {
    match cause {
        Some(CloseCause::Violation(_) | CloseCause::Broker(_)) => true,
        // A client that takes nothing reads no last word.
        Some(CloseCause::Deadline(timer)) => timer != Timer::Output,
        Some(CloseCause::Disconnect(_) | CloseCause::Eof) | None => false,
    }
}

/// Why the node has just closed the connection or refused a message, whether or not a packet says so.
fn refusal_of(client: &Client, out: &ClientOutput) -> Option<ReasonCode> {
    let dropped = |reasons: &[DropReason]| out.dropped.iter().any(|(reason, _)| reasons.contains(reason));
    if let Some(CloseCause::Broker(reason)) = client.close_cause() {
        Some(reason)
    } else if dropped(&[DropReason::RateExceeded, DropReason::MemoryLow, DropReason::DiskLow]) {
        Some(ReasonCode::QUOTA_EXCEEDED)
    } else if dropped(&[DropReason::Fenced]) {
        Some(ReasonCode::SERVER_UNAVAILABLE)
    } else {
        out.denials.iter().any(|denial| denial.enforced).then_some(ReasonCode::NOT_AUTHORIZED)
    }
}

/// What the client wants done. It takes room only while the connection is awake.
#[derive(Default)]
struct Output(Option<Box<ClientOutput>>);

impl Output {
    fn get(&mut self) -> &mut ClientOutput {
        self.0.get_or_insert_default()
    }
}

/// What has ended the wait of a connection.
enum Woken {
    /// Its mailbox has something, there is room for its large packet, or a link has caught up.
    News,
    Verdict(Box<Verdict>),
    Socket(io::Result<Progress>),
    Timer,
}

/// How far the CONNECT has come.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Opening,
    /// It has gone to the cluster.
    Identified,
    Accepted,
}

impl Stage {
    fn is_identified(self) -> bool {
        self != Stage::Opening
    }

    fn is_accepted(self) -> bool {
        self == Stage::Accepted
    }
}

struct ConnectionTask {
    shared: Arc<ClientContext>,
    mailbox: Arc<Mailbox>,
    client: Client,
    transport: Transport,
    /// Kept until CONNECT, then only when there is a certificate.
    arrival: Option<Box<Arrival>>,
    /// Bytes that are no whole packet yet, or that the client does not want yet.
    input: BytesMut,
    /// Direct deliveries taken out of the mailbox that wait for the socket.
    waiting: ThinDeque<DirectDelivery>,
    out: Output,
    /// Bytes read and written since this task last gave way.
    moved: u32,
    figures: Arc<ListenerFigures>,
    /// When the connection has to go, and why.
    departs: Option<Box<(Duration, DepartureCause)>>,
    stage: Stage,
    quick_acks: QuickAcks,
    /// Where the client comes from.
    address: Option<SocketAddr>,
    /// The socket broke.
    broke: Option<io::ErrorKind>,
    /// The log says that messages of the client wait.
    told_held: bool,
    publishes: PublishTimes,
    patience: Patience,
    /// Who watches this connection.
    watched: Watched,
    /// Spans, when something is traced at all.
    trace: Option<Box<ConnectionTrace>>,
    /// Room for a large packet.
    reserved: Reserved,
    login: LoginSteps,
    /// Its place in the quota of its user, if there is one.
    seat: Option<Box<Seat>>,
    /// What it waits for before its socket is read again. All else goes on meanwhile.
    way: Option<Box<GiveWay>>,
    /// The latest denial that may end the connection.
    denied: Option<Box<Denial>>,
}

impl ConnectionTask {
    fn open(
        shared: Arc<ClientContext>,
        config: Arc<ClientConfig>,
        transport: Transport,
        arrival: Box<Arrival>,
        figures: Arc<ListenerFigures>,
    ) -> ConnectionTask {
        let config = shared.for_its_level(config);
        let (owner, mailbox) = shared.open();
        let (accepted_at, address) = (arrival.accepted_at, arrival.origin.address);
        let client =
            Client::new(owner, config, accepted_at)
                .from_address(address.map(|address| address.ip()))
                .acting_for(arrival.principal.map_or(Principal::Node, |source| {
                    principal(source, arrival.origin.certificate.as_ref())
                }));
        let client = client.in_history(shared.history());
        // The HTTP listener lets no caller set `quorate-once`.
        let client = if matches!(transport, Transport::Pipe(_)) { client.taking_once() } else { client };
        shared.metrics.connections_accepted.add(1);
        figures.connections.up();
        ConnectionTask {
            mailbox,
            client,
            transport,
            arrival: Some(arrival),
            input: BytesMut::new(),
            waiting: ThinDeque::default(),
            out: Output::default(),
            moved: 0,
            departs: None,
            figures,
            stage: Stage::Opening,
            quick_acks: QuickAcks::default(),
            address,
            broke: None,
            told_held: false,
            publishes: PublishTimes::default(),
            patience: Patience::new(accepted_at),
            watched: Watched::default(),
            trace: shared.telemetry.as_ref().map(|to| ConnectionTrace::new(to.clone(), owner, accepted_at)),
            reserved: Reserved::default(),
            login: LoginSteps::default(),
            seat: None,
            way: None,
            denied: None,
            shared,
        }
    }

    /// Counts and tells the end, and gives the client the time to read a last word.
    async fn close(&mut self, ended: io::Result<()>) {
        let (shared, owner) = (&self.shared, self.client.owner());
        if let Some(trace) = self.trace.take() {
            trace.finish(self.client.close_cause(), shared.clock.now());
        }
        shared.router.mailboxes.close(owner.conn);
        self.figures.connections.down();
        if let Some(client_id) = self.client.client_id().filter(|_| self.client.works_flow()) {
            shared.diagnostics.flows.left(client_id, owner.conn, shared.clock.now());
            if !self.stage.is_accepted() {
                // A standby asks for the session again and again, which is no news.
                return shared.metrics.connections_closed.add(1);
            }
        }
        let stopping = shared.drain.departure.borrow().is_stop();
        self.denied = self
            .denied
            .take()
            .filter(|_| follows_denial(self.client.close_cause(), self.stage.is_accepted()));
        let cause = match self.denied {
            Some(_) if self.stage.is_accepted() => shared.metrics.connection_denied(),
            Some(_) | None => {
                shared.metrics.connection_ended(self.client.close_cause(), self.stage.is_accepted(), stopping)
            }
        };
        self.tell_end(cause);
        if let Err(error) = ended {
            tracing::debug!(conn_id = owner.conn.0, %error, "connection failed");
        } else if let Some(socket) = self.transport.socket().filter(|_| ended_here(self.client.close_cause()))
        {
            shared.lingering.wait(socket).await;
        }
    }

    async fn run(&mut self) -> io::Result<()> {
        self.heed_departure();
        let mut sleep = pin!(tokio::time::sleep(FAR));
        // A list may have come between the handshake and the opening of the mailbox.
        self.check_certificate();
        self.arm(sleep.as_mut());
        loop {
            self.look_for_traces();
            if self.mailbox.take_nudge() {
                self.heed_departure();
                self.recheck();
            }
            self.handle_mailbox();
            self.handle_input();
            self.carry_out().await;
            if let Err(error) = self.write_what_fits() {
                // In a box, or every connection would have room for this future.
                Box::pin(self.write_failed(error)).await;
            }
            if let Some(trace) = &mut self.trace {
                trace.written(self.shared.clock.now());
            }
            if self.client.is_closed() {
                (self.login, self.seat) = (LoginSteps::default(), None);
                // In a box, or every connection would have room for this future.
                return Box::pin(self.finish()).await;
            }
            if self.has_work() || self.moved as usize >= CLIENT_TURN_BYTES {
                // A socket that is always ready would keep this thread for itself: no task or timer would run.
                self.moved = 0;
                tokio::task::yield_now().await;
            }
            if self.has_work() {
                continue;
            }
            self.ack_unanswered();
            self.release_buffers();
            if let Err(refusal) = self.make_room_for_connect() {
                self.shared.metrics.refused(refusal);
                self.progressed(Err(io::Error::other(refusal.to_string())));
                continue;
            }
            match self.wait(sleep.as_mut()).await {
                Woken::News => (),
                Woken::Verdict(verdict) => self.handle_verdict(*verdict),
                Woken::Socket(progress) => self.progressed(progress),
                Woken::Timer => self.timer_fired(),
            }
        }
    }

    /// Waits for the first thing that needs a turn. An idle connection stays here, and `select!` would take more room.
    fn wait(&mut self, mut sleep: Pin<&mut Sleep>) -> impl Future<Output = Woken> {
        let gives_way = self.gives_way();
        let lacks = if self.pass().is_some() { None } else { self.reserved.lacks(&self.input) };
        self.reserved.allocate(&mut self.input);
        let read = self.declare_reading(gives_way || lacks.is_some());
        self.review_packet_deadline();
        self.arm(sleep.as_mut());
        let (mailbox, login) = (&self.mailbox, &mut self.login);
        // What keeps the socket from being read. In one box, or every connection would have room for both.
        let mut hindrance = match (&mut self.way, lacks) {
            (Some(way), _) => Some(Box::pin(Left(poll_fn(|context| way.poll_release(context))))),
            (None, Some(bytes)) => {
                Some(Box::pin(Right(self.shared.large_packets.reserve(bytes, &mut self.reserved))))
            }
            (None, None) => None,
        };
        let (output, following) = next_output(&mut self.client);
        let mut socket = self.transport.turn(read, &mut self.input, output, following);
        // News that never ends must not keep the thread from other tasks.
        cooperative(poll_fn(move |context| {
            if mailbox.poll_arrival(context).is_ready() {
                Poll::Ready(Woken::News)
            } else if let Poll::Ready(verdict) = login.poll_verdict(context) {
                Poll::Ready(Woken::Verdict(verdict))
            } else if hindrance.as_mut().is_some_and(|hindrance| hindrance.poll_unpin(context).is_ready()) {
                Poll::Ready(Woken::News)
            } else if let Poll::Ready(progress) = socket.poll_unpin(context) {
                Poll::Ready(Woken::Socket(progress))
            } else {
                sleep.poll_unpin(context).map(|()| Woken::Timer)
            }
        }))
    }

    /// Looks whether the connection may stay.
    fn heed_departure(&mut self) {
        let departure = *self.shared.drain.departure.borrow();
        let conn = self.client.owner().conn;
        self.departs = departure.moment(conn).map(Box::new);
        let must_go = departure.is_on() || self.shared.drain.is_passive();
        let server = must_go.then(|| self.shared.drain.server_reference(&self.figures.name, conn));
        self.client.refer_to(server.flatten());
    }

    fn reading(&mut self) -> Reading {
        if self.client.output_bytes() >= CLIENT_OUTPUT_BYTES_MAX {
            Reading::Blocked
        } else if self.client.wants_read() {
            Reading::Open
        } else {
            Reading::Busy
        }
    }

    /// The place of a connection whose CONNECT has not come whole.
    fn pass(&mut self) -> Option<&mut Pass> {
        self.arrival.as_mut().and_then(|arrival| arrival.pass.as_mut())
    }

    /// Takes room for a large CONNECT when more has come than a small one has.
    fn make_room_for_connect(&mut self) -> Result<(), Refusal> {
        let outgrows = self.input.len() >= UNAUTHENTICATED_BYTES_MAX || self.transport.outgrows();
        let Some(pass) = self.pass().filter(|pass| outgrows && !pass.is_wide()) else { return Ok(()) };
        pass.widen()?;
        self.transport.widen_allowance();
        // At once: a buffer that grows with what comes takes up to twice as much.
        let missing = announced_len(&self.input).map_or(0, |bytes| bytes.saturating_sub(self.input.len()));
        self.input.reserve(missing);
        Ok(())
    }

    /// Tells the client whether its socket is read in this turn; not while it waits for room or gives way. Gives how much at once: little
    /// while memory is short, and before it is known who the client is.
    fn declare_reading(&mut self, waits: bool) -> usize {
        let reading = match self.reading() {
            Reading::Open if waits => Reading::Busy,
            reading => reading,
        };
        let now = self.shared.clock.now();
        self.client.set_reading(reading, now);
        let direct_wait =
            !self.waiting.is_empty() && self.client.output_bytes() >= self.direct_output_bytes();
        self.client.await_output(direct_wait, now);
        let is_stranger = self.pass().is_some_and(|pass| !pass.is_wide());
        match self.shared.resources.memory.pressure() {
            _ if reading != Reading::Open => 0,
            _ if is_stranger => UNAUTHENTICATED_BYTES_MAX.saturating_sub(self.input.len()).max(1),
            Pressure::None => self.reserved.read_bytes(&self.input).unwrap_or(CLIENT_READ_BYTES),
            Pressure::High | Pressure::Full => PRESSED_READ_BYTES,
        }
    }

    /// A WebSocket message may take as long as Keep Alive allows, unless it keeps others waiting for room.
    fn review_packet_deadline(&mut self) {
        self.client
            .waive_packet_deadline(self.transport.is_within_message() && !self.reserved.is_contended());
    }

    /// Something can be done without waiting.
    fn has_work(&mut self) -> bool {
        self.client.has_work()
            || self.has_unread_packet()
            || (!self.waiting.is_empty() && takes_direct(&self.client, self.direct_output_bytes()))
    }

    /// A packet had to wait for a full window or for output, and no longer does. Nothing else may come to wake the connection.
    fn has_unread_packet(&mut self) -> bool {
        self.stage.is_accepted()
            && announced_len(&self.input).is_some_and(|bytes| bytes <= self.input.len())
            && self.reading() == Reading::Open
    }

    fn direct_output_bytes(&self) -> usize {
        self.shared.resources.memory.output_bytes(self.shared.metrics.connections())
    }

    fn handle_event(&mut self, event: ClientEvent) {
        let (client, out) = (&mut self.client, self.out.get());
        self.shared.with_context(|context, now| client.handle_event(event, context, out, now));
    }

    fn handle_verdict(&mut self, verdict: Verdict) {
        let (client, out) = (&mut self.client, self.out.get());
        self.shared.with_context(|context, now| client.handle_verdict(verdict, context, out, now));
    }

    /// The definitions or a revocation list have changed. Every call of the client begins with a check of its rights.
    fn recheck(&mut self) {
        self.check_certificate();
        let (client, out) = (&mut self.client, self.out.get());
        self.shared.with_context(|context, now| client.handle_timeout(context, out, now));
    }

    /// Keeps the connection in the count for its user's quota, from the moment that its request for a session is about to leave.
    /// A seat taken any sooner would make the connection look like a takeover of itself, which every quota allows.
    fn keep_seat(&mut self) {
        let Some(max) = self.client.rights().and_then(|rights| rights.quota().connections) else {
            self.seat = None;
            return;
        };
        if self.seat.is_some() {
            return;
        }
        if !self.stage.is_identified() {
            if !self.out.get().requests.iter().any(|request| matches!(request, ClientRequest::Connect(_))) {
                return;
            }
            self.seat = self.seat_among(max.get());
            if self.seat.is_some() {
                return;
            }
            let (client, out) = (&mut self.client, self.out.get());
            self.shared.with_context(|context, now| client.exceeds_connections(context, out, now));
        }
        // Those that stay count beyond the quota: in `report`, and when the quota is newer than the connection.
        if !self.client.is_closed() {
            self.seat = self.seat_among(u64::MAX);
        }
    }

    fn seat_among(&self, max: u64) -> Option<Box<Seat>> {
        let user = self.client.identity().and_then(Identity::principal);
        self.shared.access.logins.per_user.seat(user, self.client.client_id()?, max).map(Box::new)
    }

    fn check_certificate(&mut self) {
        if self.arrival.as_ref().is_some_and(|arrival| arrival.revocations.revokes(&arrival.origin.chain)) {
            let (client, out) = (&mut self.client, self.out.get());
            let why = "the client's certificate is revoked in client_crl_file";
            self.shared.with_context(|context, now| client.expel(why, context, out, now));
        }
    }

    /// Tells operators what the gate has denied.
    fn note_denials(&mut self) {
        // In MQTT 3 a denied PUBLISH closes the connection only after the answers to earlier ones.
        let may_close = |attempt| matches!(attempt, Attempt::Connect | Attempt::Will | Attempt::Publish);
        if let Some(last) =
            self.out.get().denials.iter().rfind(|denial| denial.enforced && may_close(denial.attempt))
        {
            self.denied = Some(Box::new(last.clone()));
        }
        let (address, now) = (self.address.map(|address| address.ip()), wall_time());
        for denial in self.out.get().denials.drain(..) {
            self.shared.access.refusals.note(denial, address, now, &self.shared.metrics.access);
        }
    }

    /// Records packets if somebody watches by now.
    fn look_for_traces(&mut self) {
        let client_id = || self.client.client_id().filter(|_| self.stage.is_identified());
        if let Some(recording) = self.watched.look(client_id, &self.shared.diagnostics.packet_traces) {
            self.client.observe(recording);
        }
    }

    fn handle_mailbox(&mut self) {
        // Taken first and handled last, so that no delivery overtakes an event.
        self.take_direct();
        let mut events = self.mailbox.take_events();
        // A stored value finds its place among the live ones that came before it, so they go first. They wait for the read anyway.
        if let Some(at) = events.iter().position(|event| matches!(event, ClientEvent::Retained { .. })) {
            let later = events.split_off(at);
            self.handle_events(std::mem::replace(&mut events, later));
            self.handle_direct();
            self.take_direct();
            self.handle_direct();
        }
        self.handle_events(events);
        self.handle_direct();
    }

    fn take_direct(&mut self) {
        if self.waiting.is_empty() {
            self.waiting = VecDeque::from(self.mailbox.take_direct()).into();
        }
    }

    fn handle_events(&mut self, events: Vec<ClientEvent>) {
        if !events.is_empty() {
            self.client.reserve_output(&events);
            let accepted_before = self.stage.is_accepted();
            let (client, out, metrics) = (&mut self.client, self.out.get(), &self.shared.metrics);
            let (stage, publishes) = (&mut self.stage, &mut self.publishes);
            let (trace, patience) = (&mut self.trace, &mut self.patience);
            self.shared.with_context(|context, now| {
                for event in events {
                    if let Some(trace) = trace {
                        trace.event(&event, now);
                    }
                    match &event {
                        ClientEvent::Deliver(delivery) => {
                            metrics.deliveries_session.add(1);
                            patience.note_delivery(delivery);
                        }
                        ClientEvent::DeliveriesPaused => {
                            metrics.delivery_pauses.add(1);
                            limit_unsent(&self.transport);
                        }
                        ClientEvent::Retained { .. } => metrics.deliveries_retained.add(1),
                        ClientEvent::PublishApplied { number, .. } => {
                            metrics.publishes_applied.add(1);
                            if let Some(took) = publishes.applied(*number.get(), now) {
                                metrics.publish_time.observe(took);
                            }
                        }
                        ClientEvent::Connected { .. } => {
                            metrics.connects.add(1);
                            *stage = Stage::Accepted;
                        }
                        ClientEvent::Refused(_)
                        | ClientEvent::Piece(_)
                        | ClientEvent::Released { .. }
                        | ClientEvent::Received { .. }
                        | ClientEvent::Marked(_)
                        | ClientEvent::LeaseGranted
                        | ClientEvent::Subscribed { .. }
                        | ClientEvent::Unsubscribed { .. }
                        | ClientEvent::RetainedGiven
                        | ClientEvent::RetainedEnqueued(_)
                        | ClientEvent::RetainedEnded
                        | ClientEvent::Ended
                        | ClientEvent::Close(_) => (),
                    }
                    client.handle_event(event, context, out, now);
                }
            });
            if self.stage.is_accepted() && !accepted_before {
                self.shared.diagnostics.client_log.connected(self.who(), self.shared.clock.now());
            }
        }
    }

    fn handle_direct(&mut self) {
        if self.waiting.is_empty() {
            return;
        }
        let output_bytes_max = self.direct_output_bytes();
        let (client, out, waiting) = (&mut self.client, self.out.get(), &mut self.waiting);
        let (mailbox, trace) = (&self.mailbox, &mut self.trace);
        self.shared.with_context(|context, now| {
            let before = waiting.len();
            let next = |client: &mut Client| {
                let delivery =
                    takes_direct(client, output_bytes_max).then(|| waiting.pop_front()).flatten()?;
                if let Some(trace) = trace {
                    trace.direct(&delivery.message.message, delivery.qos, now);
                }
                Some(delivery)
            };
            client.handle_direct(next, context, out, now);
            if waiting.len() < before {
                mailbox.progressed(now);
            }
        });
    }

    /// Who the client is, as far as it has said so.
    fn who(&self) -> Who<'_> {
        let refused = || self.client.ending()?.client_id.as_ref().map(|client_id| client_id.as_str());
        let identified = self.client.client_id().filter(|_| self.stage.is_identified());
        Who {
            client_id: identified.or(self.watched.client_id()).or_else(refused),
            address: self.address,
            listener: &self.figures.name,
        }
    }

    /// A client that cannot be told why it gets no acknowledgement has somebody who looks into the log.
    fn tell_held(&mut self) {
        let shared = &self.shared;
        let reason = shared.resources.held_reason();
        self.told_held = self.client.holds_publishes() && reason.is_some();
        if let Some(reason) = reason.filter(|_| self.told_held) {
            shared.diagnostics.client_log.held(self.who(), &reason, shared.clock.now());
            if let Some(client_id) = self.who().client_id {
                shared.diagnostics.packet_traces.told(client_id, "(waits)", false, &reason);
            }
        }
    }

    /// Tells operators that the connection has ended, and why.
    fn tell_end(&self, cause: DisconnectCause) {
        let (who, now) = (self.who(), self.shared.clock.now());
        let (close, ending) = (self.client.close_cause(), self.client.ending());
        let denied = self.denied.as_ref().map(|denial| denial.why.as_str());
        let reason = End { cause, close, ending, broke: self.broke, denied }.reason();
        let log = &self.shared.diagnostics.client_log;
        let by_client = matches!(cause, DisconnectCause::Client | DisconnectCause::Lost);
        if self.stage.is_accepted() {
            log.ended(who, cause.name(), &reason, by_client, now);
        } else if who.client_id.is_some() || !by_client {
            log.refused(who, cause.name(), &reason, now);
        } else {
            // Whoever looks whether the port is open says nothing, and comes every few seconds.
            tracing::debug!(address = who.address(), reason, "connection ended without a CONNECT");
        }
        let Some(client_id) = who.client_id else { return };
        self.shared.diagnostics.packet_traces.ended(client_id, by_client, &reason);
        self.shared.diagnostics.disconnects.note(Ended {
            client_id: client_id.into(),
            address: self.address,
            at: now,
            taken_over: cause == DisconnectCause::Takeover,
            reason: reason.into(),
        });
    }

    fn handle_input(&mut self) {
        if self.client.has_work() {
            let (client, out) = (&mut self.client, self.out.get());
            self.shared.with_context(|context, now| client.handle_timeout(context, out, now));
        }
        if self.input.is_empty() || self.reading() != Reading::Open {
            return;
        }
        let (client, out, input) = (&mut self.client, self.out.get(), &mut self.input);
        let trace = &mut self.trace;
        self.shared.with_context(|context, now| {
            if let Some(trace) = trace {
                trace.read(now);
            }
            client.handle_bytes(input, context, out, now);
        });
    }

    fn progressed(&mut self, progress: io::Result<Progress>) {
        match progress {
            Ok(progress) => {
                self.shared.metrics.client_bytes_in.add_len(progress.read);
                self.count_moved(progress.read, progress.written);
                if !progress.ended {
                    return;
                }
            }
            Err(error) => {
                self.broke = Some(error.kind());
                tracing::debug!(%error, "connection broke");
            }
        }
        self.look_for_traces();
        // What came with the end is still worth handling: a DISCONNECT, most of all.
        self.handle_input();
        let (client, out) = (&mut self.client, self.out.get());
        self.shared.with_context(|context, now| client.handle_eof(context, out, now));
    }

    /// CONNECT has come whole and goes to the cluster: the client has said who it is.
    fn connect_came(&mut self) {
        let Some(arrival) = &mut self.arrival else { return };
        let connect = self.out.get().requests.iter().find_map(|request| match request {
            ClientRequest::Connect(connect) => Some(connect),
            _ => None,
        });
        // Only the first session of an HTTP connection has a pass.
        if arrival.pass.take().is_none() && connect.is_none() {
            return;
        }
        self.transport.lift_allowance();
        if connect.is_some() {
            self.stage = Stage::Identified;
        }
        if let Some(connect) = connect
            && let Some(recording) =
                self.watched.identify(connect.client_id.as_str(), &self.shared.diagnostics.packet_traces)
        {
            // What was recorded so far is handed over first: with it, the CONNECT.
            self.watched.hand_over(self.client.take_observed());
            self.client.observe(recording);
        }
        let Origin { address, certificate, .. } = &arrival.origin;
        let certificate = certificate.as_ref().map(tracing::field::display);
        tracing::debug!(conn_id = self.client.owner().conn.0, ?address, certificate, "client connects");
        if arrival.origin.certificate.is_none() {
            self.arrival = None;
        }
    }

    async fn carry_out(&mut self) {
        let haste = self.review_output();
        if let Some(way) = self.shared.carry_out(self.client.owner().conn, self.out.get(), haste).await {
            self.give_way(way);
        }
    }

    /// Does this connection's own part of what the client wants, and says how soon the worker must take its requests.
    fn review_output(&mut self) -> Haste {
        if let Some(login) = self.out.get().login.take() {
            self.login.begin(*login, self.shared.clone());
        }
        self.keep_seat();
        if let Transport::Pipe(pipe) = &self.transport
            && let Some(reason) = refusal_of(&self.client, self.out.get())
        {
            pipe.refuse(reason);
        }
        if !self.out.get().denials.is_empty() {
            self.note_denials();
        }
        for report in self.out.get().flow_reports.drain(..) {
            let (client_id, conn) = (self.client.client_id().unwrap_or_default(), self.client.owner().conn);
            self.shared.diagnostics.flows.report(client_id, conn, &report, self.shared.clock.now());
        }
        let traffic = self.client.take_traffic();
        if traffic.publishes_in > 0 {
            self.mailbox.published(traffic.publishes_in, traffic.publish_bytes_in);
            self.quick_acks.refill();
        }
        self.shared.metrics.count_traffic(traffic);
        if self.client.holds_publishes() != self.told_held {
            self.tell_held();
        }
        let haste = self.note_requests();
        if self.watched.is_watched() {
            self.watched.hand_over(self.client.take_observed());
        }
        if let Some(trace) = &mut self.trace {
            trace.leaving(self.out.get(), self.shared.clock.now());
        }
        haste
    }

    /// Notes the requests that are about to leave, and says how soon the worker must take them.
    fn note_requests(&mut self) -> Haste {
        if self.out.get().requests.is_empty() {
            return Haste::Unhurried;
        }
        self.connect_came();
        let (requests, now) = (&self.out.get().requests, self.shared.clock.now());
        self.publishes.begin(requests, now);
        self.patience.judge(requests, self.publishes.open(), now)
    }

    /// Writes without waiting what the socket takes.
    fn write_what_fits(&mut self) -> io::Result<()> {
        if self.client.has_output() {
            let (output, following) = next_output(&mut self.client);
            let written = self.transport.write_now(output, following)?;
            self.count_moved(0, written);
        }
        Ok(())
    }

    fn give_way(&mut self, way: Box<GiveWay>) {
        self.shared.metrics.client_link_waits.add(way.awaits_link().into());
        match &mut self.way {
            Some(earlier) => earlier.extend(*way),
            None => self.way = Some(way),
        }
    }

    /// Whether the publisher still gives way.
    fn gives_way(&mut self) -> bool {
        if let Some(over) = self.way.take_if(|way| self.shared.clock.now() >= way.deadline()) {
            self.shared.metrics.client_pauses.add(over.has_pause().into());
        }
        self.way.is_some()
    }

    /// The node hears of it as of any other end. Otherwise it would take the connection for open, and the next one of this client would
    /// wait for its end.
    async fn write_failed(&mut self, error: io::Error) {
        self.client.discard_output();
        self.progressed(Err(error));
        let haste = self.review_output();
        let _closed_anyway = self.shared.carry_out(self.client.owner().conn, self.out.get(), haste).await;
    }

    fn count_moved(&mut self, read: usize, written: usize) {
        self.shared.metrics.client_bytes_out.add_len(written);
        self.moved = self.moved.saturating_add(u32::try_from(read + written).unwrap_or(u32::MAX));
        self.quick_acks.moved(read, written);
    }

    /// A PUBACK, a QoS 0 message or a part of a packet has no answer that would carry TCP's acknowledgement.
    fn ack_unanswered(&mut self) {
        if !self.input.is_empty() {
            // The rest of a packet is always urgent.
            self.quick_acks.refill();
        }
        if self.quick_acks.take(self.client.owes_answer())
            && let Some(socket) = self.transport.socket()
        {
            socket.quick_ack();
        }
    }

    fn timer_fired(&mut self) {
        if let Some(&(at, cause)) = self.departs.as_deref()
            && self.shared.clock.now() >= at
        {
            self.departs = None;
            self.handle_event(ClientEvent::Close(cause.reason()));
        }
        let due = self.client.poll_timeout().is_some_and(|time| self.shared.clock.now() >= time);
        if due {
            self.review_packet_deadline();
            let (client, out) = (&mut self.client, self.out.get());
            self.shared.with_context(|context, now| client.handle_timeout(context, out, now));
        }
    }

    /// Sets the timer when it would come too late, or has come. One that comes early is set again then: cheaper than
    /// moving it with every packet.
    fn arm(&self, sleep: Pin<&mut Sleep>) {
        let departs = self.departs.as_deref().map(|(at, _)| *at);
        let goes_on = self.way.as_deref().map(GiveWay::deadline);
        let wanted = match self.client.poll_timeout().into_iter().chain(departs).chain(goes_on).min() {
            Some(time) => Instant::from_std(self.shared.clock.instant(time)).max(Instant::now() + NEAR),
            None if sleep.is_elapsed() => Instant::now() + FAR,
            None => return,
        };
        if sleep.is_elapsed() || wanted < sleep.deadline() {
            sleep.reset(wanted);
        }
    }

    /// Gives empty buffers back: an idle connection must cost little.
    fn release_buffers(&mut self) {
        if self.input.is_empty() {
            self.input = BytesMut::new();
        }
        self.client.release_buffers();
        self.waiting.release_buffer();
        self.out = Output::default();
        self.publishes.release();
    }

    /// Writes what is left and ends the stream.
    async fn finish(&mut self) -> io::Result<()> {
        if self.client.has_said_goodbye() {
            // If the cluster cannot apply it now, it will: the socket need not wait for that.
            let _ = timeout(CLIENT_CLOSE_TIMEOUT, self.session_ended()).await;
        }
        timeout(CLIENT_CLOSE_TIMEOUT, self.write_rest()).await.unwrap_or(Ok(()))
    }

    async fn write_rest(&mut self) -> io::Result<()> {
        let (output, following) = next_output(&mut self.client);
        self.transport.finish(output, following).await
    }

    /// Waits until the session's partition has applied what the client asked for before its DISCONNECT.
    async fn session_ended(&mut self) {
        while !self.mailbox.take_events().iter().any(|event| matches!(event, ClientEvent::Ended)) {
            poll_fn(|context| self.mailbox.poll_arrival(context)).await;
        }
    }
}

/// A pulled message stops counting once it is written, so it must not pile up in the kernel instead.
fn limit_unsent(transport: &Transport) {
    if let Some(Err(error)) = transport.socket().map(|socket| socket.limit_unsent(PULLING_SOCKET_BYTES_MAX)) {
        tracing::debug!(%error, "cannot limit the unsent bytes of a socket");
    }
}

/// The bytes that the transport can write, and how many follow them behind a payload that is incomplete.
fn next_output(client: &mut Client) -> (&mut impl Buf, usize) {
    let (all, ready) = (client.output_bytes(), client.output_slices());
    let following = all - ready.remaining();
    (ready, following)
}

/// Whether direct deliveries are taken out of the mailbox now.
fn takes_direct(client: &Client, output_bytes_max: usize) -> bool {
    client.output_bytes() < output_bytes_max && client.wants_direct()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// From 1,280 bytes on it would take 1,536. See: docs/decisions/0073-small-connections.md.
    #[test]
    fn task_of_a_connection_stays_small() {
        fn size<A, B, C, D, E, F, Task>(_: impl Fn(A, B, C, D, E, F) -> Pin<Box<Task>>) -> usize {
            size_of::<Task>()
        }
        assert!(
            size(serve) < 1280,
            "{} bytes, {} of them its state",
            size(serve),
            size_of::<ConnectionTask>()
        );
    }
}
