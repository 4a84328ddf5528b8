//! The parts of the node that client connections use.
//!
//! Owns: [`ClientContext`], and the order in which the output of a connection is carried out.
//! Invariants: a local subscription is in the router before the worker hears of it. Locks are held for one turn of one
//! connection, never across an await.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_node::client::{ClientConfig, Context};
use quorate_node::edge::{ClientEvent, ClientOutput};
use quorate_node::lease_requests::Wait;
use quorate_node::{Event, RequestNumber};
use quorate_state::control::{History, LARGE_PACKETS_LEVEL};
use quorate_state::{ConnId, Owner};
use tokio::sync::watch;

use crate::access::Access;
use crate::clients::admission::Admission;
use crate::clients::large_packets::LargePackets;
use crate::clients::linger::Lingering;
use crate::inbox::question::Question;
use crate::inbox::{Haste, Inbox};
use crate::limits::SMALL_PACKET_BYTES_MAX;
use crate::process::clock::Clock;
use crate::process::handshake_threads::HandshakeThreads;
use crate::status::diagnostics::Diagnostics;
use crate::status::metrics::Metrics;
use crate::status::opentelemetry::Telemetry;
use crate::status::resources::Resources;
use crate::worker::client_settings::ClientSettings;
use crate::worker::drain::Drain;
use crate::worker::lease::{Lease, LeaseState};
use crate::worker::mailbox::Mailbox;
use crate::worker::pace::GiveWay;
use crate::worker::router::Router;

/// Shared by all listeners and connections.
pub struct ClientContext {
    /// Who may do what.
    pub access: Arc<Access>,
    /// Monotonic time.
    pub clock: Clock,
    /// Inbox of the worker.
    pub inbox: Arc<Inbox<Question>>,
    /// Counters.
    pub metrics: Arc<Metrics>,
    /// Routes and mailboxes.
    pub router: Arc<Router>,
    /// The node's lease.
    pub lease: Arc<Lease>,
    /// Whether client connections may stay.
    pub drain: Arc<Drain>,
    /// Settings for new client connections.
    pub client_settings: Arc<ClientSettings>,
    /// Free memory, disk space and file descriptors.
    pub resources: Arc<Resources>,
    /// Records kept for operators.
    pub diagnostics: Arc<Diagnostics>,
    /// Whether listeners are open.
    pub admission: Arc<Admission>,
    /// Becomes true when the node stops.
    pub stopping: watch::Sender<bool>,
    /// Receives spans; `None` when tracing is off.
    pub telemetry: Option<Arc<Telemetry>>,
    /// Memory for large packets that are being read.
    pub large_packets: LargePackets,
    /// Closed connections whose input is still being discarded.
    pub lingering: Lingering,
    /// Where TLS handshakes are computed, and tokens checked.
    pub handshake_threads: HandshakeThreads,
}

impl ClientContext {
    /// Calls `handle` with the context of this moment.
    pub fn with_context<T>(&self, handle: impl FnOnce(&Context<'_>, Duration) -> T) -> T {
        let lease = *self.lease.state.read();
        let definitions = self.access.definitions.read();
        let routing = self.router.routing.read();
        let system = self.router.system.read();
        let LeaseState { until: lease_until, requests: lease_requests, incarnation } = lease;
        let draining = self.drain.departure.borrow().is_on() || self.drain.is_passive();
        let (intake, pressure) = (self.resources.headroom.intake(), self.resources.memory.pressure());
        let context = Context {
            routing: &routing,
            system: &system,
            lease_until,
            lease_requests,
            incarnation,
            draining,
            intake,
            pressure,
            policy: &definitions.policy,
            flows: &definitions.flow_entries,
            revision: definitions.revision,
            wall: crate::access::wall_time(),
        };
        handle(&context, self.clock.now())
    }

    /// The history that the cluster holds.
    pub fn history(&self) -> History {
        History(self.router.history.load(Ordering::Relaxed))
    }

    /// A new connection: its identity and mailbox.
    pub fn open(&self) -> (Owner, Arc<Mailbox>) {
        let incarnation = self.lease.state.read().incarnation;
        let (conn, mailbox) = self.router.mailboxes.open();
        (Owner { node: self.router.node, incarnation, conn }, mailbox)
    }

    /// Carries out what a connection wants, in the order that keeps promises: subscriptions here, then direct messages,
    /// then requests to the node. Returns how the connection is to give way.
    pub async fn carry_out(
        &self,
        conn: ConnId,
        out: &mut ClientOutput,
        haste: Haste,
    ) -> Option<Box<GiveWay>> {
        if !out.local.is_empty() {
            self.router.apply_local(conn, &mut out.local);
        }
        if let Some(needed) = out.needs_lease.take() {
            self.wait_for_lease(conn, needed);
        }
        let way = self.router.send_direct(out);
        for (reason, count) in out.dropped.drain(..) {
            self.metrics.dropped(reason, count);
        }
        if !out.requests.is_empty() {
            // In a box, or every connection would have room for this future.
            Box::pin(self.inbox.post_requests(conn, &mut out.requests, haste)).await;
        }
        way
    }

    /// Acknowledgements of a connection wait for the grant of this request for the lease.
    fn wait_for_lease(&self, conn: ConnId, needed: RequestNumber) {
        let wait = self.lease.waiters.lock().wait(conn, needed);
        match wait {
            Wait::Over => self.router.mailboxes.deliver_events(&mut vec![(conn, ClientEvent::LeaseGranted)]),
            Wait::First => self.inbox.report(Event::LeaseWanted(needed)),
            Wait::Joined => {}
        }
    }

    /// Settings of a new connection: other nodes may not know frames as large as its packets would become.
    pub fn for_its_level(&self, config: Arc<ClientConfig>) -> Arc<ClientConfig> {
        let small =
            self.router.links.is_some() && self.router.level.load(Ordering::Relaxed) < LARGE_PACKETS_LEVEL;
        if !small || config.connection.limits.packet_bytes_max <= SMALL_PACKET_BYTES_MAX {
            return config;
        }
        let mut own = ClientConfig::clone(&config);
        Arc::make_mut(&mut own.connection).limits.packet_bytes_max = SMALL_PACKET_BYTES_MAX;
        Arc::new(own)
    }
}
