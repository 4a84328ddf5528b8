//! Settings for client connections, from the configuration and the limits of the cluster.
//!
//! Owns: [`ClientSettings`] and the translation. Does not: choose limits.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_codec::Limits;
use quorate_codec::limits::{PACKET_BYTES_MAX, VARINT_MAX};
use quorate_config::{Config, ListenerSettings};
use quorate_node::client::ClientConfig;
use quorate_state::SessionLimits;
use tokio::sync::watch;

use crate::disk::founding::Settings;
use crate::limits::CONNECT_BYTES_MAX;
use crate::net::listener_tls::ListenerTls;
use crate::process::memory_budget::MemoryBudget;

/// Messages that wait for the window of one transient session, besides those in its mailbox. From half of this on, they
/// stay in the mailbox.
const DIRECT_QUEUE_MESSAGES_MAX: usize = 20_000;

/// A client without Keep Alive is closed after so long without a packet (abuse: dead sockets pile up).
const IDLE_DEADLINE: Duration = Duration::from_secs(24 * 3600);

/// What listeners and the connections that come to them go by.
pub struct LiveSettings {
    /// What holds for all client connections.
    pub client_config: Arc<ClientConfig>,
    /// Listeners that may have changed, by their names.
    pub listeners: Vec<LiveListener>,
}

/// A listener's part.
pub struct LiveListener {
    /// Its settings.
    pub settings: ListenerSettings,
    /// Certificates that were just read.
    pub tls: Option<ListenerTls>,
}

/// The settings in force for new connections. A reload and the cluster's limits both change them.
pub struct ClientSettings {
    /// Listeners subscribe to this.
    pub live: watch::Sender<Arc<LiveSettings>>,
    /// The limits of each session.
    pub limits: Mutex<SessionLimits>,
}

impl ClientSettings {
    /// The settings at the start.
    pub fn new(client_config: ClientConfig, limits: SessionLimits) -> ClientSettings {
        let live = LiveSettings { client_config: Arc::new(client_config), listeners: Vec::new() };
        ClientSettings { live: watch::Sender::new(Arc::new(live)), limits: Mutex::new(limits) }
    }

    /// Has connections that come from now on go by these settings.
    pub fn replace(&self, client_config: &ClientConfig, listeners: Vec<LiveListener>) {
        let limits = self.limits.lock();
        let client_config = Arc::new(with_limits(client_config, *limits));
        self.live.send_replace(Arc::new(LiveSettings { client_config, listeners }));
    }

    /// An operator has given each session these limits.
    pub fn limit_sessions(&self, new: SessionLimits) {
        *self.limits.lock() = new;
        let client_config = self.live.borrow().client_config.clone();
        self.replace(&client_config, Vec::new());
    }
}

/// Settings for client connections. What replicas must agree on comes from the founding until an operator changes it, see
/// [`with_limits`]; the rest from the file.
pub fn client_config(config: &Config, settings: &Settings, budget: MemoryBudget) -> ClientConfig {
    let limits = &config.limits;
    let packet_bytes_max = budget.packet_bytes(limits.packet_bytes_max);
    if packet_bytes_max < limits.packet_bytes_max {
        let configured_bytes = limits.packet_bytes_max;
        tracing::warn!(
            packet_bytes_max,
            configured_bytes,
            "packet size is limited to 1/64 of the memory budget"
        );
    }
    // What is so near to the largest packet of the protocol means that one: clients are told no limit then.
    let packet_bytes_max = if packet_bytes_max > VARINT_MAX { PACKET_BYTES_MAX } else { packet_bytes_max };
    let connection = quorate_node::ConnectionConfig {
        limits: Limits { packet_bytes_max, connect_bytes_max: CONNECT_BYTES_MAX, ..Limits::default() },
        connect_deadline: limits.connect_timeout,
        keep_alive_max_s: u16::try_from(limits.keep_alive_max.as_secs()).unwrap_or(u16::MAX),
        idle_deadline: IDLE_DEADLINE,
        receive_max: limits.receive_max,
        topic_alias_max: limits.topic_alias_max,
        ..quorate_node::ConnectionConfig::default()
    };
    let in_force = settings.session_limits();
    let config = ClientConfig {
        connection: Arc::new(connection),
        session_expiry_max_s: in_force.session_expiry_max_s,
        inflight_max: in_force.inflight_max,
        direct_queue_messages_max: DIRECT_QUEUE_MESSAGES_MAX,
        direct_queue_bytes_max: budget.direct_queue_bytes(),
        subscriptions_max: 0,
        partitions: settings.partitions(),
        anonymous_allowed: limits.anonymous,
        refers: false,
    };
    with_limits(&config, in_force)
}

/// The same for connections that come when sessions have these limits.
pub fn with_limits(config: &ClientConfig, limits: SessionLimits) -> ClientConfig {
    let subscriptions_max = usize::try_from(limits.subscriptions_max).unwrap_or(usize::MAX);
    let mut config = ClientConfig {
        session_expiry_max_s: limits.session_expiry_max_s,
        inflight_max: limits.inflight_max,
        subscriptions_max,
        ..config.clone()
    };
    Arc::make_mut(&mut config.connection).limits.filters_per_packet_max =
        subscriptions_max.max(Limits::default().filters_per_packet_max);
    config
}
