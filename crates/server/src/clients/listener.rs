//! Listeners for clients: accept, count, hand over to a task per connection.
//!
//! Owns: the certificates of a listener, the tasks of its connections, following `admission`. Does not: speak MQTT.
//! Invariants: a connection that may not come in is closed before anything is read from it or written to it, unless its
//! address stands in a PROXY header. New certificates count for connections that come after them; a new
//! revocation list counts for open ones too.
//! Limits: `ListenerLimits`, kept by the gate; `TLS_LOOK_EVERY`.

use std::io;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use parking_lot::Mutex;
use quorate_config::{Bind, ListenerKind, ListenerSettings};
use quorate_node::client::ClientConfig;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep_until, timeout};

use crate::access::wall_time;
use crate::clients::admission::Shut;
use crate::clients::connection::{self, Arrival};
use crate::clients::connection_limits::{Gate, Place};
use crate::clients::context::ClientContext;
use crate::clients::end_reason::{self, Awaited};
use crate::clients::handshake::{ArrivalError, Handshake, Origin, arrive};
use crate::clients::http;
use crate::clients::listen_socket::ListenSocket;
use crate::clients::recheck::wake_all;
use crate::limits::{ACCEPT_PAUSE, LISTENER_LOOK_EVERY, TLS_LOOK_EVERY};
use crate::net::certificate_remedy::remedy_of;
use crate::net::listener_tls::{ListenerTls, ListenerTlsError, Look};
use crate::net::revocation::Revocations;
use crate::net::socket::Socket;
use crate::net::transport::Transport;
use crate::net::websocket::UpgradeError;
use crate::status::client_log::Who;
use crate::status::disconnects::Ended;
use crate::status::events::NodeEvent;
use crate::status::metrics::listeners::ListenerFigures;
use crate::status::metrics::{HandshakeFailure, Refusal};
use crate::worker::client_settings::LiveSettings;

/// A listener that has its address, and is shut until it runs and the node takes clients.
pub struct Listener {
    settings: ListenerSettings,
    socket: ListenSocket,
    tls: Option<ListenerTls>,
    /// The lists of `tls`, for open connections. A reload replaces `tls`, but not this.
    revocations: Revocations,
    gate: Arc<Gate>,
    state: Arc<ListenerState>,
    /// Only processes of the node's own user can connect, and only to work flows.
    is_for_workers: bool,
}

/// What others may know of a listener.
pub struct ListenerState {
    /// Its name.
    pub name: String,
    /// What it speaks.
    pub kind: ListenerKind,
    /// Where it listens, with the port that the system chose when 0 was asked for.
    pub address: Bind,
    /// It accepts connections.
    listening: AtomicBool,
    /// The last attempt to accept failed, for this reason.
    failed: Mutex<Option<String>>,
    /// Most connections it lets in.
    connections_max: AtomicUsize,
    gate: Arc<Gate>,
}

impl ListenerState {
    /// Whether the socket is open and accepted from.
    pub fn is_listening(&self) -> bool {
        self.listening.load(Ordering::Relaxed)
    }

    /// Why nobody can connect here although the node takes clients (`shut` is `None`), or will when it has started; `None` when somebody
    /// can, as far as the listener has room, and when it is shut for a reason that has a clause of its own.
    pub fn trouble(&self, shut: Option<Shut>) -> Option<String> {
        if let Some(error) = self.failed.lock().as_ref() {
            return Some(format!("the listener {} cannot accept: {error}", self.name));
        }
        let should_listen = matches!(shut, None | Some(Shut::Starting));
        (should_listen && !self.is_listening()).then(|| format!("the listener {} is not open yet", self.name))
    }

    /// Whether a new connection would be let in, or why not.
    ///
    /// # Errors
    /// With a sentence.
    pub fn accepts(&self) -> Result<(), String> {
        if let Some(error) = self.failed.lock().as_ref() {
            return Err(format!("the listener cannot accept: {error}"));
        }
        let max = self.connections_max.load(Ordering::Relaxed);
        if self.gate.connections() >= max {
            return Err(format!("the listener is at its limit of {max} connections"));
        }
        Ok(())
    }
}

/// A listener cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum ListenerError {
    /// The socket.
    #[error("listen on {bind}: {source}{}", remedy_of_bind(bind, source))]
    Bind {
        /// Where.
        bind: Bind,
        /// Cause.
        source: io::Error,
    },
    /// The certificates.
    #[error("set up TLS for the listener on {bind}: {source}")]
    Tls {
        /// Where.
        bind: Bind,
        /// Cause.
        source: ListenerTlsError,
    },
}

/// What to do when a socket cannot be opened, after a semicolon.
fn remedy_of_bind(bind: &Bind, error: &io::Error) -> String {
    let Some(address) = bind.address() else { return String::new() };
    let port = address.port();
    match error.kind() {
        io::ErrorKind::AddrInUse => format!(
            "; another program has port {port}, or this node is already running: \
             `ss -ltnp 'sport = :{port}'` shows which. Stop it, or choose another port"
        ),
        io::ErrorKind::AddrNotAvailable => format!(
            "; this machine has no such address: `ip address` lists its addresses; 0.0.0.0:{port} listens on all"
        ),
        io::ErrorKind::PermissionDenied if port < 1024 => {
            "; ports below 1024 need root or CAP_NET_BIND_SERVICE".to_owned()
        }
        _ => String::new(),
    }
}

impl Listener {
    /// Reads the certificates and takes the address.
    pub fn bind(
        settings: ListenerSettings,
        node_handshakes: Arc<Semaphore>,
    ) -> Result<Listener, ListenerError> {
        let tls = settings.tls.as_ref().map(ListenerTls::load).transpose();
        let tls = tls.map_err(|source| ListenerError::Tls { bind: settings.bind.clone(), source })?;
        let failed = |source| ListenerError::Bind { bind: settings.bind.clone(), source };
        let socket = ListenSocket::bind(&settings).map_err(failed)?;
        let gate = Arc::new(Gate::new(settings.limits.clone(), node_handshakes));
        let state = Arc::new(ListenerState {
            name: settings.name.clone(),
            kind: settings.kind,
            address: socket.address(),
            listening: AtomicBool::new(false),
            failed: Mutex::default(),
            connections_max: AtomicUsize::new(settings.limits.connections_max),
            gate: gate.clone(),
        });
        Ok(Listener {
            settings,
            socket,
            tls,
            revocations: Revocations::default(),
            gate,
            state,
            is_for_workers: false,
        })
    }

    /// The Unix socket on which the node's own processes work flows. No configuration names it.
    pub fn bind_for_workers(path: PathBuf) -> Result<Listener, ListenerError> {
        let plain = ListenerSettings::plain(ListenerKind::Tcp, Bind::Path(path));
        // No configured listener can have this name.
        let settings = ListenerSettings { name: "(flows)".to_owned(), socket_mode: 0o600, ..plain };
        let handshakes = Arc::new(Semaphore::new(settings.limits.handshakes_max));
        Ok(Listener { is_for_workers: true, ..Listener::bind(settings, handshakes)? })
    }

    /// What others may know of it.
    pub fn state(&self) -> Arc<ListenerState> {
        self.state.clone()
    }

    /// Accepts until the node stops, then waits for its connections to end.
    pub async fn run(mut self, shared: Arc<ClientContext>) {
        let figures = shared.metrics.listeners.register(&self.state.name, Some(self.state.kind.name()));
        let mut live = shared.client_settings.live.subscribe();
        let client_config = live.borrow_and_update().client_config.clone();
        let mut service = Arc::new(self.service(&shared, &client_config, figures));
        self.tell_expiry(&service);
        self.apply_revocations(&service).await;
        let mut stopping = shared.stopping.subscribe();
        let mut look = interval(TLS_LOOK_EVERY);
        look.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut connections: JoinSet<()> = JoinSet::new();
        let mut admission = shared.admission.subscribe();
        // While connections cannot be taken: when to look whether they could be, should nobody come.
        let mut look_again = self.follow(*admission.borrow_and_update(), None);
        loop {
            let accepting = async {
                if self.tls.is_some() {
                    shared.handshake_threads.await_room().await;
                }
                self.socket.accept().await
            };
            let accepted = tokio::select! {
                () = stopping.wait_for(|stopping| *stopping).map(drop) => break,
                accepted = accepting => accepted,
                Some(_) = connections.join_next() => continue,
                _ = look.tick(), if self.tls.is_some() => {
                    self.renew(&service).await;
                    self.apply_revocations(&service).await;
                    continue;
                }
                () = wait_until(look_again), if look_again.is_some() => {
                    look_again = self.follow(*admission.borrow_and_update(), None);
                    if look_again.is_none() {
                        look_again = self.fails(shared.resources.headroom.has_files().err());
                    }
                    continue;
                }
                Ok(()) = admission.changed() => {
                    look_again = self.follow(*admission.borrow_and_update(), look_again);
                    continue;
                }
                Ok(()) = live.changed() => {
                    let settings = live.borrow_and_update().clone();
                    self.adopt(&service, &settings);
                    self.apply_revocations(&service).await;
                    service = Arc::new(self.service(&shared, &settings.client_config, service.figures.clone()));
                    look_again = self.follow(*admission.borrow_and_update(), look_again);
                    continue;
                }
            };
            match accepted {
                Ok((socket, origin)) => match shared.resources.headroom.lets_in(&socket) {
                    Ok(()) => {
                        if look_again.is_some() {
                            look_again = self.fails(None);
                        }
                        self.admit(&service, &mut connections, socket, origin);
                    }
                    Err(error) => {
                        service.refused(Refusal::OpenFiles, &origin);
                        look_again = self.fails(Some(error.to_string()));
                    }
                },
                Err(error) => {
                    look_again = self.fails(Some(error.to_string()));
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
        self.state.listening.store(false, Ordering::Relaxed);
        drop(self.socket);
        while connections.join_next().await.is_some() {}
    }

    /// Opens or shuts the socket, as the node takes clients or not. Gives when to look again: when it failed, else as it was unless
    /// something has changed.
    fn follow(&mut self, shut: Option<Shut>, look_again: Option<Instant>) -> Option<Instant> {
        let opens = match shut {
            None => true,
            // Its clients are told where else to go.
            Some(Shut::Leaving | Shut::Passive) => self.settings.refer,
            Some(Shut::WrongCluster | Shut::Starting | Shut::Fenced | Shut::Memory) => false,
        };
        let bind = &self.settings.bind;
        match (opens, self.socket.is_open()) {
            (true, false) => {
                if let Err(error) = self.socket.open() {
                    return self.fails(Some(format!("it cannot be opened: {error}")));
                }
                tracing::info!(%bind, "listener is open");
            }
            (false, true) => {
                self.socket.shut();
                let reason = shut.map(tracing::field::display);
                tracing::info!(%bind, reason, "listener is closed");
            }
            (true, true) | (false, false) => return look_again,
        }
        self.state.listening.store(self.socket.is_open(), Ordering::Relaxed);
        self.fails(None)
    }

    /// Connections cannot be taken, for this reason, or can be again. Gives when to look again: a node that is not ready is
    /// sent nobody, so that a listener that waited for the next connection might wait for ever.
    fn fails(&self, reason: Option<String>) -> Option<Instant> {
        let mut failed = self.state.failed.lock();
        match &reason {
            Some(reason) if failed.is_none() => {
                tracing::warn!(bind = %self.settings.bind, reason, "listener cannot accept");
            }
            None if failed.is_some() => {
                tracing::info!(bind = %self.settings.bind, "listener can accept again");
            }
            _ => (),
        }
        let fails = reason.is_some();
        *failed = reason;
        fails.then(|| Instant::now() + LISTENER_LOOK_EVERY)
    }

    /// What is shared by the connections that come from now on.
    fn service(
        &self,
        shared: &Arc<ClientContext>,
        client_config: &Arc<ClientConfig>,
        figures: Arc<ListenerFigures>,
    ) -> Service {
        Service::new(&self.settings, shared.clone(), self.gate.clone(), client_config, figures)
    }

    /// Takes over what may change while it runs. What it needs was read and checked before.
    fn adopt(&mut self, service: &Service, live: &LiveSettings) {
        let Some(own) = live.listeners.iter().find(|listener| listener.settings.name == self.settings.name)
        else {
            return;
        };
        self.gate.set_limits(own.settings.limits.clone());
        self.state.connections_max.store(own.settings.limits.connections_max, Ordering::Relaxed);
        if let (Some(tls), Some(_)) = (&own.tls, &self.tls) {
            self.tls = Some(tls.clone());
            self.replaced(service);
        }
        self.settings = own.settings.clone();
    }

    fn replaced(&self, service: &Service) {
        let shared = &service.shared;
        shared.metrics.certificates_replaced.add(1);
        shared.diagnostics.events.note(&NodeEvent::CertificatesReplaced(self.settings.name.clone()));
        tracing::info!(bind = %self.settings.bind, "new certificates are in force");
        self.tell_expiry(service);
    }

    /// Looks for new certificates and revocation lists.
    async fn renew(&mut self, service: &Service) {
        let Some(mut tls) = self.tls.clone() else { return };
        // A large list would hold up the connections of this thread.
        let looked = tokio::task::spawn_blocking(move || (tls.look(), tls.look_at_lists(), tls)).await;
        let Ok((certificates, lists, tls)) = looked else { return };
        self.tls = Some(tls);
        let (shared, name) = (&service.shared, &self.settings.name);
        match lists {
            Look::Same => (),
            Look::Replaced => {
                shared.diagnostics.events.note(&NodeEvent::RevocationsReplaced(name.clone()));
                tracing::info!(bind = %self.settings.bind, "a new revocation list is in force");
            }
            Look::Kept(error) => {
                shared.diagnostics.events.note(&NodeEvent::RevocationsKept(name.clone(), error.to_string()));
                tracing::warn!(bind = %self.settings.bind, %error, "the old revocation list stays in force: correct the file");
            }
        }
        match certificates {
            Look::Same => (),
            Look::Replaced => self.replaced(service),
            Look::Kept(error) => {
                shared.metrics.certificates_kept.add(1);
                let event = NodeEvent::CertificatesKept(self.settings.name.clone(), error.to_string());
                shared.diagnostics.events.note(&event);
                tracing::warn!(bind = %self.settings.bind, %error, "the old certificates stay in force: correct the files");
            }
        }
    }

    /// Shows the state of the revocation lists, and has open connections check their certificates if the lists have changed.
    async fn apply_revocations(&self, service: &Service) {
        let Some(tls) = &self.tls else { return };
        let (lists, figures) = (tls.revocation_lists(), &service.figures);
        let has_expired = lists.has_expired(wall_time().0);
        if has_expired && figures.revocation_list_expired.value() == 0 {
            tracing::warn!(bind = %self.settings.bind, "the revocation list has expired and stays in force: install a new one");
        }
        figures.revocation_list_expired.set(u64::from(has_expired));
        figures.revocation_list_broken.set(u64::from(tls.has_broken_lists()));
        if self.revocations.replace(lists) {
            wake_all(&service.shared).await;
        }
    }

    fn tell_expiry(&self, service: &Service) {
        if let Some(tls) = &self.tls {
            service.figures.certificate_expiry_s.set(tls.expires_at_s());
        }
    }

    /// Gives a connection a task, or closes it.
    fn admit(&self, service: &Arc<Service>, connections: &mut JoinSet<()>, socket: Socket, origin: Origin) {
        let now = service.shared.clock.now();
        let entered = service.gate.enter(now).and_then(|(place, mut pass)| {
            match (&self.settings.proxy, origin.address) {
                (Some(proxy), Some(from)) => {
                    if !proxy.trusted.iter().any(|network| network.contains(from.ip())) {
                        return Err(Refusal::ProxyUntrusted);
                    }
                }
                (None, Some(from)) => pass.identify(from.ip(), now)?,
                (_, None) => (),
            }
            Ok((place, pass))
        });
        match entered {
            Ok((place, pass)) => {
                if let Socket::Tcp(stream) = &socket
                    && let Err(error) = stream.set_nodelay(true)
                {
                    tracing::debug!(%error, "connection broke during setup");
                    return;
                }
                let arrival = Box::new(Arrival {
                    origin,
                    principal: (!self.is_for_workers).then_some(self.settings.principal),
                    revocations: self.revocations.clone(),
                    pass: Some(pass),
                    accepted_at: now,
                });
                let handshake = Handshake {
                    proxy: self.settings.proxy.is_some(),
                    tls: self.tls.as_ref().map(ListenerTls::config),
                    websocket: self.settings.kind.is_websocket(),
                    packet_bytes_max: service.packet_bytes_max,
                };
                // Whatever is around the task of a connection, or comes before it, costs memory as long as it lasts:
                // most connections get it as it is.
                if self.settings.kind.is_http() {
                    let shaking = Box::pin(shake_hands(service.clone(), handshake, socket, arrival));
                    connections.spawn(serve_http_after(shaking, service.clone(), place, self.settings.once));
                } else if handshake.is_empty() {
                    let (shared, config) = (service.shared.clone(), service.client_config.clone());
                    let figures = service.figures.clone();
                    let (transport, place) = (Transport::Plain(socket), Some(place));
                    connections.spawn(connection::serve(shared, config, transport, arrival, place, figures));
                } else {
                    let shaking = Box::pin(shake_hands(service.clone(), handshake, socket, arrival));
                    connections.spawn(serve_after(shaking, service.clone(), place));
                }
            }
            Err(refusal) => service.refused(refusal, &origin),
        }
    }
}

/// At that time; never, without one.
async fn wait_until(time: Option<Instant>) {
    match time {
        Some(time) => sleep_until(time).await,
        None => std::future::pending().await,
    }
}

/// What the connections of a listener share.
struct Service {
    shared: Arc<ClientContext>,
    gate: Arc<Gate>,
    client_config: Arc<ClientConfig>,
    packet_bytes_max: usize,
    handshake_timeout: Duration,
    bind: Bind,
    figures: Arc<ListenerFigures>,
}

impl Service {
    fn new(
        settings: &ListenerSettings,
        shared: Arc<ClientContext>,
        gate: Arc<Gate>,
        client_config: &Arc<ClientConfig>,
        figures: Arc<ListenerFigures>,
    ) -> Service {
        let client_config = match (settings.limits.packet_bytes_max, settings.refer) {
            (None, false) => client_config.clone(),
            (packet_bytes_max, refers) => {
                let mut own = ClientConfig { refers, ..ClientConfig::clone(client_config) };
                let limits = &mut Arc::make_mut(&mut own.connection).limits;
                limits.packet_bytes_max = limits.packet_bytes_max.min(packet_bytes_max.unwrap_or(u32::MAX));
                Arc::new(own)
            }
        };
        let packet_bytes_max = client_config.connection.limits.packet_bytes_max;
        Service {
            gate,
            packet_bytes_max: usize::try_from(packet_bytes_max).unwrap_or(usize::MAX),
            // What comes before CONNECT is part of the time until CONNECT.
            handshake_timeout: settings
                .limits
                .handshake_timeout
                .min(client_config.connection.connect_deadline),
            client_config,
            bind: settings.bind.clone(),
            shared,
            figures,
        }
    }

    fn refused(&self, refusal: Refusal, origin: &Origin) {
        self.shared.metrics.refused(refusal);
        self.tell(None, origin, refusal.name(), &refusal.to_string());
    }

    /// Tells operators why somebody did not get as far as MQTT.
    fn tell(&self, client_id: Option<&str>, origin: &Origin, cause: &'static str, reason: &str) {
        let now = self.shared.clock.now();
        let who = Who { client_id, address: origin.address, listener: &self.figures.name };
        self.shared.diagnostics.client_log.refused(who, cause, reason, now);
        let Some(client_id) = client_id else { return };
        self.shared.diagnostics.packet_traces.ended(client_id, false, reason);
        self.shared.diagnostics.disconnects.note(Ended {
            client_id: client_id.into(),
            address: origin.address,
            at: now,
            taken_over: false,
            reason: reason.into(),
        });
    }

    /// As [`Service::tell`], for a handshake.
    fn tell_failed(&self, origin: &Origin, error: &ArrivalError) {
        let instead = match error {
            ArrivalError::NotTls(instead)
            | ArrivalError::WebSocket(UpgradeError::Refused { instead: Some(instead), .. }) => instead,
            // Whoever looks whether the port is open comes every few seconds.
            ArrivalError::Silence | ArrivalError::Io(_) | ArrivalError::WebSocket(UpgradeError::Io(_)) => {
                tracing::debug!(bind = %self.bind, address = ?origin.address, %error, "handshake failed");
                return;
            }
            ArrivalError::Tls(cause) => {
                let reason = match remedy_of(cause) {
                    Some(remedy) => format!("{remedy} ({error})"),
                    None => error.to_string(),
                };
                return self.tell(None, origin, "handshake", &reason);
            }
            other => return self.tell(None, origin, "handshake", &other.to_string()),
        };
        let awaited =
            if matches!(error, ArrivalError::NotTls(_)) { Awaited::Tls } else { Awaited::WebSocket };
        let reason = end_reason::instead(instead.spoken, awaited);
        self.tell(instead.client_id.as_deref(), origin, "handshake", &reason);
    }
}

/// A handshake. In a box, so that its state goes when it is done.
type Shaking = Pin<Box<dyn Future<Output = Option<(Transport, Box<Arrival>)>> + Send>>;

async fn serve_after(shaking: Shaking, service: Arc<Service>, place: Place) {
    let Some((transport, arrival)) = shaking.await else { return };
    let (shared, config) = (service.shared.clone(), service.client_config.clone());
    let figures = service.figures.clone();
    drop(service);
    connection::serve(shared, config, transport, arrival, Some(place), figures).await;
}

async fn serve_http_after(shaking: Shaking, service: Arc<Service>, place: Place, once: Option<Duration>) {
    let Some((transport, arrival)) = shaking.await else { return };
    let Some(stream) = transport.into_carrier() else { return };
    let (shared, config) = (service.shared.clone(), service.client_config.clone());
    http::serve(shared, config, stream, arrival, place, service.figures.clone(), once).await;
}

/// Speaks what comes before MQTT within its time; says why when that fails.
async fn shake_hands(
    service: Arc<Service>,
    handshake: Handshake,
    socket: Socket,
    mut arrival: Box<Arrival>,
) -> Option<(Transport, Box<Arrival>)> {
    let mut pass = arrival.pass.take()?;
    let ClientContext { clock, handshake_threads, .. } = &*service.shared;
    let arriving = arrive(handshake, socket, &mut arrival.origin, &mut pass, handshake_threads, *clock);
    let failure = match timeout(service.handshake_timeout, arriving).await {
        Ok(Ok(transport)) => {
            arrival.pass = Some(pass);
            return Some((transport, arrival));
        }
        Ok(Err(ArrivalError::Refused(refusal))) => {
            service.refused(refusal, &arrival.origin);
            return None;
        }
        Ok(Err(error)) => {
            service.tell_failed(&arrival.origin, &error);
            match error {
                ArrivalError::Io(_)
                | ArrivalError::WebSocket(UpgradeError::Io(_))
                | ArrivalError::Refused(_) => HandshakeFailure::Broken,
                ArrivalError::Proxy(_) => HandshakeFailure::Proxy,
                ArrivalError::Tls(_)
                | ArrivalError::NotTls(_)
                | ArrivalError::Silence
                | ArrivalError::Identity(_) => HandshakeFailure::Tls,
                ArrivalError::WebSocket(UpgradeError::Refused { .. }) => HandshakeFailure::WebSocket,
            }
        }
        Err(_) => {
            service.tell(None, &arrival.origin, "handshake", "the handshake took too long");
            HandshakeFailure::Timeout
        }
    };
    service.shared.metrics.handshake_failed(failure);
    None
}
