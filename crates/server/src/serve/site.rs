//! Keeps a node's links to the other site and the arbiter.
//!
//! Owns: dialling, accepting, and reading. Does not: understand messages; the node does. Send or take a fill; see `admin::site`.
//! Invariants: the node hears of a link before its first message, and of its end after the last. Limits: `SITE_CONNECTIONS_MAX`.

use std::sync::Arc;

use quorate_config::{Config, SiteSettings};
use quorate_node::Event;
use quorate_node::site::{SiteConfig, SiteMessage, SitePeer};
use quorate_state::field::Field;
use tokio::io::AsyncRead;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::admin::site::fill;
use crate::admin::state::AdminState;
use crate::disk::founding::text;
use crate::limits::{SITE_CONNECTIONS_MAX, SITE_DIAL_PAUSE, SITE_IDLE_MAX};
use crate::net::site::{Greeting, Input, SiteConnection, SiteEnd, SiteError, SiteNode};
use crate::net::tls::{TlsError, TlsFiles};

/// A node's end of all links that leave its site.
pub struct SiteLink {
    pub admin: AdminState,
    pub settings: SiteSettings,
    pub end: SiteEnd,
    pub own: SiteNode,
}

/// What the node needs of `[site]`.
pub fn node_config(settings: &SiteSettings) -> SiteConfig {
    SiteConfig {
        name: text(&settings.name),
        has_arbiter: settings.arbiter.is_some(),
        waits_for_both: settings.waits_for_both,
        automatic: settings.automatic,
        return_time: settings.return_time,
    }
}

/// Reads the certificates of `[site]`; `None` without it.
pub fn end(config: &Config) -> Result<Option<SiteEnd>, TlsError> {
    let both = config.site.as_ref().zip(config.peer.as_ref());
    both.map(|(site, peer)| SiteEnd::new(TlsFiles::of(peer, site.ca_file.as_deref()))).transpose()
}

impl SiteLink {
    /// Runs until it is dropped, which ends all links.
    pub async fn run(self, listener: TcpListener) {
        let (this, mut own, mut accepted) = (Arc::new(self), JoinSet::new(), JoinSet::new());
        for address in this.settings.peers.iter().chain(&this.settings.arbiter) {
            own.spawn(this.clone().dial(address.clone()));
        }
        let filler = this.clone();
        own.spawn(async move {
            fill::watch(&filler.admin, &filler.end, &filler.own, &filler.settings.peers).await
        });
        loop {
            let Ok((socket, _)) = listener.accept().await else {
                sleep(SITE_DIAL_PAUSE).await;
                continue;
            };
            while accepted.try_join_next().is_some() {}
            if accepted.len() < SITE_CONNECTIONS_MAX {
                accepted.spawn(this.clone().serve(socket));
            }
        }
    }

    async fn dial(self: Arc<Self>, address: String) {
        let is_arbiter = self.settings.arbiter.as_ref() == Some(&address);
        let what =
            format!("{} {address}", if is_arbiter { "the arbiter at" } else { "the other site's node at" });
        loop {
            let error = match self.end.dial(&address, &Greeting::Link(self.own.clone())).await {
                Ok(connection) if (connection.other == Greeting::Arbiter) != is_arbiter => {
                    SiteError::Refused("site.peers must name nodes, and site.arbiter the arbiter".to_owned())
                }
                Ok(connection) => {
                    self.admin.site_links.note(&what, None);
                    tracing::info!(address, "link that leaves the site is up");
                    self.carry(connection).await
                }
                Err(error) => error,
            };
            if self.admin.site_links.note(&what, Some(error.to_string())) {
                tracing::info!(address, %error, "link that leaves the site is down");
            }
            sleep(SITE_DIAL_PAUSE).await;
        }
    }

    async fn serve(self: Arc<Self>, socket: TcpStream) {
        let error = match self.end.accept(socket, &Greeting::Link(self.own.clone())).await {
            Ok(connection) => match connection.other {
                Greeting::Link(_) => self.carry(connection).await,
                Greeting::Fill(SiteNode { site, .. }) => {
                    return fill::serve(&self.admin, site, connection.output).await;
                }
                Greeting::Arbiter => SiteError::Stranger,
            },
            Err(error) => error,
        };
        // The side that dials reports it.
        tracing::debug!(%error, "a connection from another site has ended");
    }

    /// Carries messages both ways until the connection fails.
    async fn carry(&self, connection: SiteConnection) -> SiteError {
        let SiteConnection { other, mut input, mut output } = connection;
        let peer = match other {
            Greeting::Link(node) | Greeting::Fill(node) => SitePeer::Node(node.site, node.id),
            Greeting::Arbiter => SitePeer::Arbiter,
        };
        let (links, inbox) = (&self.admin.site_links, &self.admin.inbox);
        let lane = links.open(peer, || inbox.post_link(Event::SiteUp(peer)));
        let error = tokio::select! {
            error = lane.write_to(&mut output) => error,
            Err(error) = self.read(peer, &mut input) => error,
        };
        links.close(peer, &lane, |has_another| {
            inbox.post_link(Event::SiteDown(peer));
            if has_another {
                inbox.post_link(Event::SiteUp(peer));
            }
        });
        error
    }

    async fn read(&self, peer: SitePeer, input: &mut Input<impl AsyncRead + Unpin>) -> Result<(), SiteError> {
        loop {
            let (mut next, mut events, mut bytes) = (Some(input.read(SITE_IDLE_MAX).await?), Vec::new(), 0);
            while let Some(frame) = next {
                if !frame.payload.is_empty() {
                    bytes += frame.payload.len();
                    events.push(Event::Site(
                        peer,
                        SiteMessage::of_bytes(&frame.payload).map_err(|_| SiteError::Stranger)?,
                    ));
                }
                next = input.buffered()?;
            }
            self.admin.inbox.post_peer(events, bytes).await;
        }
    }
}
