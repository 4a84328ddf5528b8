//! Binds all sockets of a node, so that a port in use fails the start early.

use std::net::SocketAddr;
use std::sync::Arc;

use quorate_config::limits::HANDSHAKES_MAX;
use quorate_config::{Bind, Config, ListenerKind, ListenerSettings};
use quorate_state::command::AdvertisedListener;
use quorate_state::limits::LISTENERS_PER_NODE_MAX;
use tokio::net::TcpListener;
use tokio::sync::Semaphore;

use crate::clients::listener::{Listener, ListenerError};
use crate::disk::founding::text;
use crate::serve::error::StartError;

/// The sockets for clients, peers and the other site.
pub(super) struct Sockets {
    pub clients: Vec<Listener>,
    pub peer: Option<TcpListener>,
    pub site: Option<TcpListener>,
}

/// Where a node listens, with the ports that the system chose.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Addresses {
    /// Listeners for clients, in the order of the configuration.
    pub clients: Vec<(ListenerKind, Bind)>,
    /// Admin HTTP.
    pub admin: SocketAddr,
    admin_url: String,
}

impl Addresses {
    /// The first TCP port for plain MQTT, else for MQTT on TLS, else the first of all MQTT listeners; empty when there is none.
    pub fn mqtt(&self) -> String {
        let first = |wanted: ListenerKind| {
            self.clients.iter().find(|(kind, bind)| *kind == wanted && bind.address().is_some())
        };
        let any = || self.clients.iter().find(|(kind, _)| !kind.is_http());
        let best = first(ListenerKind::Tcp).or_else(|| first(ListenerKind::Tls)).or_else(any);
        best.map(|(_, bind)| bind.to_string()).unwrap_or_default()
    }

    /// URL at which commands reach the admin listener.
    pub fn admin_url(&self) -> String {
        self.admin_url.clone()
    }
}

impl Sockets {
    pub(super) fn addresses(&self, admin: &TcpListener, config: &Config) -> Result<Addresses, StartError> {
        let failed = |source| ListenerError::Bind { bind: config.admin.bind.into(), source };
        let states = self.clients.iter().map(Listener::state);
        let clients = states.map(|state| (state.kind, state.address.clone())).collect();
        let admin = admin.local_addr().map_err(failed)?;
        Ok(Addresses { clients, admin, admin_url: config.admin.url(admin) })
    }
}

/// Returns the admin socket separately, because it serves before the others do.
pub(super) async fn bind(config: &Config) -> Result<(Sockets, TcpListener), StartError> {
    let failed = |address: SocketAddr| move |source| ListenerError::Bind { bind: address.into(), source };
    let mut clients = Vec::new();
    let handshakes = Arc::new(Semaphore::new(HANDSHAKES_MAX));
    for settings in &config.listeners {
        clients.push(Listener::bind(settings.clone(), handshakes.clone())?);
    }
    let admin = TcpListener::bind(config.admin.bind).await.map_err(failed(config.admin.bind))?;
    let peer = match &config.peer {
        Some(peer) => Some(TcpListener::bind(peer.bind).await.map_err(failed(peer.bind))?),
        None => None,
    };
    let site = match &config.site {
        Some(site) => Some(TcpListener::bind(site.bind).await.map_err(failed(site.bind))?),
        None => None,
    };
    Ok((Sockets { clients, peer, site }, admin))
}

/// Where clients reach this node.
pub(super) fn advertised(listeners: &[ListenerSettings], addresses: &Addresses) -> Vec<AdvertisedListener> {
    let bound = addresses.clients.iter().map(|(_, bind)| bind);
    let reached = listeners.iter().zip(bound).filter_map(|(settings, bound)| {
        let address = settings.reached_at(bound)?;
        Some(AdvertisedListener { name: text(&settings.name), address: text(&address) })
    });
    reached.take(LISTENERS_PER_NODE_MAX).collect()
}
