//! Links to the other nodes: two connections per pair of nodes, over mutual TLS, that come back by themselves.
//!
//! The raft link carries consensus, streams and control; the routing link carries direct messages. Of two nodes, the
//! one with the smaller name dials both; a node that starts probes the others, which makes them dial at once. A
//! snapshot, a backup or a join request has a connection of its own.
//!
//! Owns: dialling, accepting, Hello. Does not: know what messages mean, or queue them; see `lane`.
//! Invariants: per peer and link first in, first out, but for what is urgent, which goes before the rest; a peer is reported down after its last message and before the
//! first message of the next connection; at most one connection per peer and link delivers at a time. An unknown
//! node, another cluster, an older incarnation or a certificate for another name gets no link.
//! Limits: `PEER_OUTGOING_BYTES_MAX` per link (the raft link is dropped when full, the routing link drops the
//! message), `FRAME_BYTES_MAX`, `PEER_HANDSHAKES_MAX`. See: docs/formats/peer-frame.md.

mod error;
mod frame_queue;
mod incoming;
mod knock;
mod lane;
mod remote_task;
mod socket;

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Instant;

use bytes::BytesMut;
use futures_util::future::BoxFuture;
use parking_lot::{Mutex, RwLock};
use quorate_state::{Incarnation, NodeId};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::task::JoinSet;
use tokio::task::coop::unconstrained;
use tokio::time::timeout;
use tokio_rustls::TlsStream;

use crate::limits::{
    ACCEPT_PAUSE, ADDRESS_BYTES_MAX, HELLO_BYTES_MAX, PEER_BACKOFF_MAX, PEER_BACKOFF_MIN,
    PEER_HANDSHAKE_TIMEOUT, PEER_HANDSHAKES_MAX, PEER_IDLE_MAX, PEER_KEEP_ALIVE, PEER_SILENT_PROBE,
    PEER_WRITE_BYTES,
};
use crate::net::frame::{self, Frame, FrameError, FrameKind};
use crate::net::hello::{Fingerprint, Hello, LinkKind};
use crate::net::peer_addresses::PeerAddresses;
use crate::net::tls::{PeerTls, check_name};

pub use error::PeerError;
pub use frame_queue::FrameQueue;
pub use incoming::Incoming;
use lane::{Lane, QueueFull};
pub use lane::{QueueLimits, Urgency};
use remote_task::RemoteTask;
use socket::PeerSocket;

/// Takes what comes from peers.
pub trait LinkReceiver: Send + Sync + 'static {
    /// The raft link to a peer is up.
    fn up(&self, peer: NodeId) -> BoxFuture<'_, ()>;
    /// The raft link to a peer is down; nothing of it comes later.
    fn down(&self, peer: NodeId) -> BoxFuture<'_, ()>;
    /// After the raft link to a peer went down, nothing listened at its address.
    fn refused(&self, peer: NodeId) -> BoxFuture<'_, ()>;
    /// Consumes the frames of a raft or routing link until the link fails or must be closed, and returns the reason.
    /// Called once per link, so frames cost no dynamic dispatch.
    fn read<'a>(&'a self, peer: NodeId, link: LinkKind, incoming: Incoming<'a>) -> BoxFuture<'a, PeerError>;
    /// A peer opened a connection for a snapshot.
    fn snapshot(&self, peer: NodeId, connection: PeerConnection) -> BoxFuture<'_, ()>;
    /// A peer opened a connection to read parts of a backup.
    fn backup(&self, peer: NodeId, connection: PeerConnection) -> BoxFuture<'_, ()>;
    /// A node of this cluster asks for records that are damaged there, or what was seen of it.
    fn repair(&self, from: NodeId, connection: PeerConnection) -> BoxFuture<'_, ()>;
    /// A node that is no member asks to join.
    fn join(&self, hello: Hello, connection: PeerConnection) -> BoxFuture<'_, ()>;
    /// A member says that this node was removed from the cluster.
    fn gone(&self);
}

/// Who this node is, as told to every peer.
pub struct Local {
    hello: RwLock<Hello>,
    /// The settings of its cluster, for who has others.
    settings: String,
    /// Where other nodes reach this one.
    address: String,
    /// Names and addresses of other nodes in this node's configuration.
    configured: HashMap<String, String>,
}

impl Local {
    /// Starts out with this Hello; its `link` does not matter.
    pub fn new(hello: Hello) -> Self {
        Local {
            hello: RwLock::new(hello),
            settings: String::new(),
            address: String::new(),
            configured: HashMap::new(),
        }
    }

    /// The same, with the text of the settings behind its `agreement`.
    #[must_use]
    pub fn with_settings(self, settings: String) -> Self {
        Local { settings, ..self }
    }

    /// The same at an address, with what its configuration says of others.
    #[must_use]
    pub fn at(self, address: &str, others: &[(String, String)]) -> Self {
        Local { address: address.to_owned(), configured: others.iter().cloned().collect(), ..self }
    }

    /// The Hello for a connection of this kind.
    pub fn hello(&self, link: LinkKind) -> Hello {
        Hello { link, ..self.hello.read().clone() }
    }

    /// Changes what is told from now on: identity after bootstrap, a new incarnation.
    pub fn update(&self, change: impl FnOnce(&mut Hello)) {
        change(&mut self.hello.write());
    }
}

/// One connection to a peer, frame by frame.
pub struct PeerConnection {
    stream: TlsStream<PeerSocket>,
    input: BytesMut,
}

impl PeerConnection {
    fn new(stream: TlsStream<PeerSocket>) -> Self {
        PeerConnection { stream, input: BytesMut::new() }
    }

    /// Reads one frame of at most `bytes_max`; waits at most `PEER_IDLE_MAX` for each piece of it.
    pub async fn read(&mut self, bytes_max: usize) -> Result<Frame, PeerError> {
        loop {
            if let Some(frame) = frame::take(&mut self.input, bytes_max)? {
                return Ok(frame);
            }
            self.input.reserve(4096);
            let read = timeout(PEER_IDLE_MAX, self.stream.read_buf(&mut self.input));
            if read.await.map_err(|_| PeerError::Timeout)?? == 0 {
                return Err(PeerError::Closed);
            }
        }
    }

    /// Writes one frame; waits at most `PEER_IDLE_MAX` for the peer to take each piece of it.
    pub async fn write(&mut self, kind: FrameKind, payload: &[u8]) -> Result<(), PeerError> {
        let mut out = BytesMut::with_capacity(payload.len() + 8);
        if !frame::append(&mut out, kind, |out| out.extend_from_slice(payload)) {
            return Err(PeerError::Frame(FrameError::Length(payload.len())));
        }
        for piece in out.chunks(PEER_WRITE_BYTES) {
            let write = async {
                self.stream.write_all(piece).await?;
                self.stream.flush().await
            };
            timeout(PEER_IDLE_MAX, write).await.map_err(|_| PeerError::Timeout)??;
        }
        Ok(())
    }

    async fn write_hello(&mut self, hello: &Hello) -> Result<(), PeerError> {
        let mut payload = BytesMut::new();
        hello.encode(&mut payload);
        self.write(FrameKind::Hello, &payload).await
    }

    /// The other side's Hello, for this node; or its word that this node is gone.
    async fn read_hello_for(&mut self, own: NodeId) -> Result<Hello, PeerError> {
        let frame = self.read(HELLO_BYTES_MAX).await?;
        if frame.kind == FrameKind::Gone && frame.payload == own.0.to_le_bytes().as_slice() && own.0 != 0 {
            return Err(PeerError::Gone);
        }
        Self::hello_of(&frame)
    }

    async fn read_hello(&mut self) -> Result<Hello, PeerError> {
        Self::hello_of(&self.read(HELLO_BYTES_MAX).await?)
    }

    fn hello_of(frame: &Frame) -> Result<Hello, PeerError> {
        if frame.kind != FrameKind::Hello {
            return Err(PeerError::Refused("its first frame is not a hello"));
        }
        Ok(Hello::decode(&frame.payload)?)
    }

    /// Ends the connection in order, so that the peer reads all that was written.
    pub async fn close(mut self) {
        let _closed_anyway = timeout(PEER_KEEP_ALIVE, self.stream.shutdown()).await;
    }
}

/// Where a peer is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PeerPlace {
    /// Identity.
    pub id: NodeId,
    /// Name, as in its certificate.
    pub name: String,
    /// `host:port`.
    pub address: String,
}

struct Peer {
    name: String,
    addresses: RwLock<PeerAddresses>,
    id: NodeId,
    incarnation: AtomicU64,
    /// Last incarnation that was declared dead: it gets no routing link.
    dead: AtomicU64,
    raft: Lane,
    routing: Lane,
    dial_now: [Notify; 2],
    /// The raft link has gone down.
    broke: Notify,
    dialled_by_us: bool,
    removed: watch::Sender<bool>,
    connected: AtomicBool,
}

impl Peer {
    fn lane(&self, kind: LinkKind) -> &Lane {
        if kind == LinkKind::Routing { &self.routing } else { &self.raft }
    }

    /// Whether a Hello may have a link of this kind: what an incarnation that is dead has to hand over is too old. It still
    /// gets the raft link, or it would never hear that it is dead.
    fn lives(&self, hello: &Hello, kind: LinkKind) -> Result<(), PeerError> {
        if kind == LinkKind::Routing && hello.incarnation.0 <= self.dead.load(Ordering::Acquire) {
            return Err(PeerError::Refused("its incarnation was declared dead"));
        }
        Ok(())
    }

    /// Its name, and where it is to be dialled.
    fn place(&self) -> (String, String) {
        (self.name.clone(), self.addresses.read().next().to_owned())
    }

    fn dial_both(&self) {
        for notify in &self.dial_now {
            notify.notify_one();
        }
    }

    /// After each break of the raft link, looks whether the peer still listens. Runs until the peer is removed.
    async fn knock_loop(self: Arc<Self>, receiver: Arc<dyn LinkReceiver>) {
        let mut removed = self.removed.subscribe();
        loop {
            tokio::select! {
                biased;
                _ = removed.wait_for(|removed| *removed) => return,
                () = self.broke.notified() => (),
            }
            // Taken once: a dial that fails moves on to older addresses, where a refusal says nothing.
            let (name, address) = self.place();
            if knock::refuses(&address, || self.connected.load(Ordering::Relaxed)).await {
                receiver.refused(self.id).await;
                tracing::info!(peer = %name, "peer refuses connections; its process seems to have ended");
            }
        }
    }
}

/// All links of this node.
pub struct Links {
    local: Arc<Local>,
    /// What new links begin with.
    tls: RwLock<PeerTls>,
    receiver: Arc<dyn LinkReceiver>,
    peers: RwLock<HashMap<NodeId, Arc<Peer>>>,
    gone: RwLock<Vec<NodeId>>,
    tasks: Mutex<JoinSet<()>>,
    stopped: watch::Sender<bool>,
    runtime: Handle,
    raft_reader: Handle,
    queue_limits: QueueLimits,
}

impl Links {
    /// Without peers yet. Raft links are read on `raft_reader`, and all else runs on `runtime`. So many bytes may wait on each link, and one message.
    pub fn new(
        local: Arc<Local>,
        tls: PeerTls,
        receiver: Arc<dyn LinkReceiver>,
        runtime: Handle,
        raft_reader: Handle,
        queue_limits: QueueLimits,
    ) -> Arc<Self> {
        Arc::new(Links {
            local,
            tls: RwLock::new(tls),
            receiver,
            peers: RwLock::new(HashMap::new()),
            gone: RwLock::default(),
            tasks: Mutex::new(JoinSet::new()),
            stopped: watch::Sender::new(false),
            runtime,
            raft_reader,
            queue_limits,
        })
    }

    /// From now on links begin with another certificate; those that stand go on.
    pub fn set_tls(&self, tls: PeerTls) {
        *self.tls.write() = tls;
    }

    /// Takes the listener and accepts peers until [`Links::stop`].
    pub fn listen(self: &Arc<Self>, listener: TcpListener) {
        let links = self.clone();
        self.tasks.lock().spawn_on(async move { links.accept_loop(listener).await }, &self.runtime);
    }

    /// Identities that the cluster has removed, all of them.
    pub fn set_gone(&self, gone: Vec<NodeId>) {
        *self.gone.write() = gone;
    }

    /// Whether who asks is of this cluster and was removed from it. A node that asks to join is somebody new.
    fn is_gone(&self, hello: &Hello) -> bool {
        let of_this_cluster = hello.cluster_id == self.local.hello(LinkKind::Probe).cluster_id;
        of_this_cluster && hello.link != LinkKind::Join && self.gone.read().contains(&hello.id)
    }

    /// Replaces the set of peers: new ones get links, missing ones lose theirs.
    pub fn set_peers(self: &Arc<Self>, places: Vec<PeerPlace>) {
        let own = self.local.hello(LinkKind::Probe);
        let mut peers = self.peers.write();
        peers.retain(|id, peer| {
            let stays = places.iter().any(|place| place.id == *id && place.name == peer.name);
            if !stays {
                peer.removed.send_replace(true);
            }
            stays
        });
        for place in places {
            if place.id == own.id {
                continue;
            }
            if let Some(peer) = peers.get(&place.id) {
                if peer.addresses.write().remember(&place.address) {
                    peer.dial_both();
                }
                continue;
            }
            let peer = Arc::new(Peer {
                id: place.id,
                incarnation: AtomicU64::new(0),
                dead: AtomicU64::new(0),
                raft: Lane::new(LinkKind::Raft, self.queue_limits.raft),
                routing: Lane::new(LinkKind::Routing, self.queue_limits.routing),
                dial_now: [Notify::new(), Notify::new()],
                broke: Notify::new(),
                dialled_by_us: own.name < place.name,
                removed: watch::Sender::new(false),
                connected: AtomicBool::new(false),
                addresses: RwLock::new(PeerAddresses::new(
                    &place.address,
                    self.local.configured.get(&place.name).map(String::as_str),
                )),
                name: place.name,
            });
            peers.insert(peer.id, peer.clone());
            self.spawn_tasks(&peer);
        }
    }

    /// A peer's incarnation was declared dead: messages that it sent, and that wait for it, are given up. Its clients may be
    /// on other nodes by now, and must not get what they have had.
    pub fn declare_dead(&self, node: NodeId, incarnation: Incarnation) {
        if let Some(peer) = self.peers.read().get(&node) {
            peer.dead.fetch_max(incarnation.0, Ordering::AcqRel);
            peer.routing.renew();
        }
    }

    /// Control says that a node lives in this incarnation. It may have messages for this node before the two have a link.
    pub fn declare_live(&self, node: NodeId, incarnation: Incarnation) {
        if let Some(peer) = self.peers.read().get(&node) {
            peer.incarnation.fetch_max(incarnation.0, Ordering::AcqRel);
        }
    }

    /// This node begins a new incarnation, which `tell` puts into its Hello: as for a peer, towards all. Nothing that waits
    /// leaves under the new one.
    pub fn restart(&self, tell: impl FnOnce()) {
        let peers = self.peers.read();
        let waiting: Vec<_> = peers.values().map(|peer| peer.routing.empty()).collect();
        tell();
        drop(waiting);
        peers.values().for_each(|peer| peer.routing.renew());
    }

    fn spawn_tasks(self: &Arc<Self>, peer: &Arc<Peer>) {
        let mut tasks = self.tasks.lock();
        tasks.spawn_on(peer.clone().knock_loop(self.receiver.clone()), &self.runtime);
        if peer.dialled_by_us {
            for kind in [LinkKind::Raft, LinkKind::Routing] {
                let (links, peer) = (self.clone(), peer.clone());
                tasks.spawn_on(async move { links.dial_loop(&peer, kind).await }, &self.runtime);
            }
        } else {
            let (links, peer) = (self.clone(), peer.clone());
            tasks.spawn_on(async move { links.wake_loop(&peer).await }, &self.runtime);
        }
    }

    /// Queues a message on the raft link. False: the link is down or full, and the message is lost.
    pub fn send(&self, to: NodeId, urgency: Urgency, encode: impl FnOnce(&mut FrameQueue)) -> bool {
        self.peers.read().get(&to).is_some_and(|peer| peer.raft.push(urgency, encode))
    }

    /// Calls `tell` once little waits on the raft link, or the link is gone. It must not call back.
    pub fn when_drained(&self, to: NodeId, tell: impl FnOnce() + Send + 'static) {
        match self.peers.read().get(&to) {
            Some(peer) => peer.raft.when_drained(tell),
            None => tell(),
        }
    }

    /// Queues a message on the routing link; it waits there while the link is down. False: the queue is full.
    pub fn forward(&self, to: NodeId, encode: impl FnOnce(&mut FrameQueue)) -> bool {
        self.queue_routed(to, Urgency::Plain, [encode]) == 1
    }

    /// The same for several messages. Returns how many were queued.
    pub fn forward_all(&self, to: NodeId, all: impl Iterator<Item = impl FnOnce(&mut FrameQueue)>) -> usize {
        self.queue_routed(to, Urgency::Plain, all)
    }

    /// As [`Links::forward`], but ahead of what is queued, for a message that may be lost.
    pub fn forward_first(&self, to: NodeId, encode: impl FnOnce(&mut FrameQueue)) {
        self.queue_routed(to, Urgency::Urgent, [encode]);
    }

    fn queue_routed(
        &self,
        to: NodeId,
        urgency: Urgency,
        all: impl IntoIterator<Item = impl FnOnce(&mut FrameQueue)>,
    ) -> usize {
        self.peers.read().get(&to).map_or(0, |peer| {
            let queued = all.into_iter().map(|encode| usize::from(peer.routing.push(urgency, encode))).sum();
            peer.routing.send_soon(Instant::now());
            queued
        })
    }

    /// Lets the raft links write what was queued: once per turn, so that it leaves in one write.
    /// Returns when to call again at the latest.
    pub fn flush(&self) -> Option<Instant> {
        let now = Instant::now();
        self.peers.read().values().filter_map(|peer| peer.raft.flush(now)).min()
    }

    /// All peers, whether there is a link or not.
    pub fn ids(&self) -> Vec<NodeId> {
        self.peers.read().keys().copied().collect()
    }

    /// Peers that are known in an incarnation that nobody has declared dead, whether there is a link to them or not.
    pub fn alive(&self) -> Vec<NodeId> {
        let peers = self.peers.read();
        let alive =
            |peer: &&Arc<Peer>| peer.incarnation.load(Ordering::Acquire) > peer.dead.load(Ordering::Acquire);
        peers.values().filter(alive).map(|peer| peer.id).collect()
    }

    /// Names of the peers whose raft link is up.
    pub fn names_connected(&self) -> BTreeSet<String> {
        let peers = self.peers.read();
        let connected = peers.values().filter(|peer| peer.connected.load(Ordering::Relaxed));
        connected.map(|peer| peer.name.clone()).collect()
    }

    /// Peers whose raft link is up.
    pub fn connected(&self) -> Vec<NodeId> {
        let peers = self.peers.read();
        peers.values().filter(|peer| peer.connected.load(Ordering::Relaxed)).map(|peer| peer.id).collect()
    }

    /// The disk that this node names to others.
    pub fn own_disk(&self) -> Fingerprint {
        self.local.hello(LinkKind::Probe).disk
    }

    /// Exchanges Hello with whoever listens at `address` and must be called `name`.
    pub async fn probe(&self, name: &str, address: &str) -> Result<Hello, PeerError> {
        let own = self.local.hello(LinkKind::Probe);
        let (mut connection, hello) = self.handshake(name, address, &own).await?;
        if !self.local.address.is_empty() {
            // A node before 0.3.0 has closed already.
            let _heard_or_not = connection.write(FrameKind::Address, self.local.address.as_bytes()).await;
        }
        connection.close().await;
        Ok(hello)
    }

    /// The settings of whoever listens at `address` and must be called `name`, as text.
    pub async fn settings_of(&self, name: &str, address: &str) -> Result<String, PeerError> {
        let own = self.local.hello(LinkKind::Settings);
        let (mut connection, _) = self.handshake(name, address, &own).await?;
        let frame = connection.read(HELLO_BYTES_MAX).await?;
        connection.close().await;
        String::from_utf8(frame.payload.to_vec())
            .map_err(|_| PeerError::Refused("its settings are not valid text"))
    }

    /// Opens a connection of its own to a known peer: for a snapshot, or to read a backup.
    pub async fn open(self: &Arc<Self>, to: NodeId, kind: LinkKind) -> Result<PeerConnection, PeerError> {
        let peer = self.peers.read().get(&to).cloned();
        let peer = peer.ok_or(PeerError::Refused("it is not a member"))?;
        let (name, address) = peer.place();
        let own = self.local.hello(kind);
        let (connection, hello) = self.handshake(&name, &address, &own).await?;
        self.check_member(&hello)?;
        Ok(connection)
    }

    /// Opens a connection to a node of this cluster to ask for damaged records, or what it has seen of this node; also before control has named the members.
    pub async fn open_repair(&self, name: &str, address: &str) -> Result<PeerConnection, PeerError> {
        let own = self.local.hello(LinkKind::Repair);
        let (connection, hello) = self.handshake(name, address, &own).await?;
        if own.is_fresh() || hello.cluster_id != own.cluster_id {
            return Err(PeerError::Refused("it is not in this cluster"));
        }
        Ok(connection)
    }

    /// Names and addresses of all peers.
    pub fn places(&self) -> Vec<(String, String)> {
        let peers = self.peers.read();
        peers.values().map(|peer| peer.place()).collect()
    }

    /// All addresses at which a peer is looked for; `None` for who is none.
    pub fn addresses_of(&self, id: NodeId) -> Option<String> {
        self.peers.read().get(&id).map(|peer| peer.addresses.read().to_string())
    }

    /// Opens a connection to a member of a cluster that this node wants to join, as who it wants to be there.
    pub async fn open_join(
        &self,
        own: &Hello,
        name: &str,
        address: &str,
    ) -> Result<(PeerConnection, Hello), PeerError> {
        self.handshake(name, address, &Hello { link: LinkKind::Join, ..own.clone() }).await
    }

    /// Closes all links and waits for their tasks.
    pub async fn stop(&self) {
        self.stopped.send_replace(true);
        let mut tasks = std::mem::take(&mut *self.tasks.lock());
        tasks.shutdown().await;
    }

    async fn handshake(
        &self,
        name: &str,
        address: &str,
        own: &Hello,
    ) -> Result<(PeerConnection, Hello), PeerError> {
        let exchange = async {
            let stream = PeerSocket::new(TcpStream::connect(address).await?)?;
            let tls = self.tls.read().clone();
            let mut connection = PeerConnection::new(tls.connect(stream, name).await?);
            connection.write_hello(own).await?;
            let hello = connection.read_hello_for(own.id).await?;
            if hello.name != name {
                return Err(PeerError::Refused("it has a different name"));
            }
            Ok((connection, hello))
        };
        let outcome =
            timeout(PEER_HANDSHAKE_TIMEOUT, exchange).await.map_err(|_| PeerError::Timeout).flatten();
        if matches!(outcome, Err(PeerError::Gone)) {
            self.receiver.gone();
        }
        outcome
    }

    /// The known peer that this Hello is from, if it may have a link.
    fn check_member(self: &Arc<Self>, hello: &Hello) -> Result<Arc<Peer>, PeerError> {
        let own = self.local.hello(LinkKind::Probe);
        if own.is_fresh() || hello.cluster_id != own.cluster_id {
            return Err(PeerError::Refused("it is not in this cluster"));
        }
        let known = self.peers.read().get(&hello.id).cloned();
        let peer = match known {
            Some(peer) => peer,
            None => self.successor(hello).ok_or(PeerError::Refused("it is not a member"))?,
        };
        if peer.name != hello.name {
            return Err(PeerError::Refused("it has a different name"));
        }
        let member = own.members.iter().find(|member| member.id == hello.id);
        if member.is_some_and(|member| member.disk != hello.disk) {
            return Err(PeerError::Refused("it has a different disk"));
        }
        if hello.link == LinkKind::Repair {
            // It has yet to begin an incarnation, and to hear whether its disk is the last one.
            return Ok(peer);
        }
        let known = peer.incarnation.fetch_max(hello.incarnation.0, Ordering::AcqRel);
        if Incarnation(known) > hello.incarnation {
            return Err(PeerError::Refused("its incarnation is older than one seen before"));
        }
        Ok(peer)
    }

    /// A known node that has joined anew, as its certificate and its name say, under an identity that this node has not heard of yet.
    /// After a restart of all nodes nobody may know of it but itself, and without it there may be no quorum that could tell.
    fn successor(self: &Arc<Self>, hello: &Hello) -> Option<Arc<Peer>> {
        // A new identity always comes with a new disk.
        let founders = self.local.hello(LinkKind::Probe).members;
        if self.is_gone(hello) || founders.iter().any(|member| member.disk == hello.disk) {
            return None;
        }
        let place = |peer: &Arc<Peer>| {
            let (name, address) = peer.place();
            PeerPlace { id: peer.id, name, address }
        };
        let mut places: Vec<PeerPlace> = self.peers.read().values().map(place).collect();
        let place = places.iter_mut().find(|place| place.name == hello.name && place.id < hello.id)?;
        tracing::info!(
            peer = %place.name,
            before = place.id.0,
            node_id = hello.id.0,
            "peer has a new identity, which control has not confirmed yet"
        );
        place.id = hello.id;
        self.set_peers(places);
        self.peers.read().get(&hello.id).cloned()
    }

    async fn dial_loop(self: &Arc<Self>, peer: &Arc<Peer>, kind: LinkKind) {
        let mut backoff = PEER_BACKOFF_MIN;
        let mut removed = peer.removed.subscribe();
        let mut failures: u64 = 0;
        while !*removed.borrow() {
            let (name, address) = peer.place();
            let outcome = async {
                let own = self.local.hello(kind);
                let (connection, hello) = self.handshake(&name, &address, &own).await?;
                if self.check_member(&hello)?.id != peer.id {
                    return Err(PeerError::Refused("its identity has changed"));
                }
                Ok((connection, hello))
            }
            .await;
            let error = match outcome {
                Ok((connection, hello)) => {
                    let begun = Instant::now();
                    let error = self.run_link(peer, &hello, kind, connection).await;
                    // A link that is refused after its Hello is no success: it would be dialled again, and logged, without a pause.
                    if begun.elapsed() > PEER_BACKOFF_MAX {
                        backoff = PEER_BACKOFF_MIN;
                        failures = 0;
                    }
                    error
                }
                Err(error) => {
                    peer.addresses.write().failed(&address);
                    error
                }
            };
            failures += 1;
            if failures == 1 {
                tracing::info!(peer = %name, %address, link = ?kind, %error, "link to peer is down");
            } else {
                tracing::debug!(peer = %name, %address, link = ?kind, %error, failures, "link to peer is still down");
            }
            let now = peer.dial_now.get(usize::from(kind == LinkKind::Routing));
            let wake = async {
                match now {
                    Some(notify) => notify.notified().await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                () = tokio::time::sleep(backoff) => backoff = (backoff * 2).min(PEER_BACKOFF_MAX),
                () = wake => backoff = PEER_BACKOFF_MIN,
                _ = removed.changed() => (),
            }
        }
    }

    /// Asks a peer that is to dial us to do it now, until it has, and when it is silent: it may not know this node any more.
    async fn wake_loop(&self, peer: &Arc<Peer>) {
        let mut removed = peer.removed.subscribe();
        let mut backoff = PEER_BACKOFF_MIN;
        let mut backoff_max = PEER_BACKOFF_MAX;
        while !*removed.borrow() {
            if peer.connected.load(Ordering::Relaxed) {
                backoff_max = PEER_SILENT_PROBE;
                backoff = backoff_max;
            } else {
                let (name, address) = peer.place();
                match self.probe(&name, &address).await {
                    Ok(_) => backoff = backoff_max,
                    Err(_) => peer.addresses.write().failed(&address),
                }
            }
            tokio::select! {
                () = tokio::time::sleep(backoff) => backoff = (backoff * 2).min(backoff_max),
                _ = removed.changed() => (),
            }
        }
    }

    async fn accept_loop(self: Arc<Self>, listener: TcpListener) {
        let handshakes = Arc::new(Semaphore::new(PEER_HANDSHAKES_MAX));
        let mut stopped = self.stopped.subscribe();
        let mut links: JoinSet<()> = JoinSet::new();
        loop {
            let permit = handshakes.clone().acquire_owned().await;
            let accepted = tokio::select! {
                accepted = listener.accept() => accepted,
                Some(_) = links.join_next() => continue,
                _ = stopped.changed() => break,
            };
            match accepted {
                Ok((stream, address)) => {
                    let this = self.clone();
                    links.spawn(async move {
                        if let Err(error) = this.accept(stream, permit).await {
                            tracing::debug!(%address, %error, "connection from a peer ended");
                        }
                    });
                }
                Err(error) => {
                    tracing::warn!(%error, "peer listener cannot accept");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
        links.shutdown().await;
    }

    async fn accept<P: Send>(
        self: &Arc<Self>,
        stream: TcpStream,
        handshake_permit: P,
    ) -> Result<(), PeerError> {
        let exchange = async {
            let stream = PeerSocket::new(stream)?;
            let tls = self.tls.read().clone();
            let mut connection = PeerConnection::new(tls.accept(stream).await?);
            let hello = connection.read_hello().await?;
            check_name(&connection.stream, &hello.name)?;
            if self.is_gone(&hello) {
                connection.write(FrameKind::Gone, &hello.id.0.to_le_bytes()).await?;
                connection.close().await;
                return Err(PeerError::Refused("it was removed from the cluster"));
            }
            // Who gets no link gets no Hello: it must not take the link for one that is up.
            let peer = self.link_partner(&hello)?;
            connection.write_hello(&self.local.hello(hello.link)).await?;
            Ok::<_, PeerError>((connection, hello, peer))
        };
        let (mut connection, hello, peer) =
            timeout(PEER_HANDSHAKE_TIMEOUT, exchange).await.map_err(|_| PeerError::Timeout)??;
        drop(handshake_permit);
        match (hello.link, peer) {
            (LinkKind::Probe, peer) => {
                if let Some(peer) = peer {
                    let told = timeout(PEER_HANDSHAKE_TIMEOUT, connection.read(ADDRESS_BYTES_MAX)).await;
                    if let Ok(Ok(frame)) = told
                        && frame.kind == FrameKind::Address
                        && let Some(address) = address_in(&frame.payload)
                        && peer.addresses.write().learn(address)
                    {
                        tracing::info!(peer = %peer.name, address, "peer announced a new address");
                    }
                    peer.dial_both();
                }
                connection.close().await;
                Ok(())
            }
            (LinkKind::Raft | LinkKind::Routing, Some(peer)) => {
                Err(self.run_link(&peer, &hello, hello.link, connection).await)
            }
            (LinkKind::Snapshot, Some(peer)) => {
                self.receiver.snapshot(peer.id, connection).await;
                Ok(())
            }
            (LinkKind::Backup, Some(peer)) => {
                self.receiver.backup(peer.id, connection).await;
                Ok(())
            }
            (LinkKind::Repair, _) => {
                self.receiver.repair(hello.id, connection).await;
                Ok(())
            }
            (LinkKind::Settings, _) => {
                connection.write(FrameKind::Settings, self.local.settings.as_bytes()).await?;
                connection.close().await;
                Ok(())
            }
            (LinkKind::Raft | LinkKind::Routing | LinkKind::Snapshot | LinkKind::Backup, None) => {
                Err(PeerError::Refused("it is not a member"))
            }
            (LinkKind::Join, _) => {
                self.receiver.join(hello, connection).await;
                Ok(())
            }
        }
    }

    /// The member that asks for a link; `None` for who only asks a question, a member or not.
    fn link_partner(self: &Arc<Self>, hello: &Hello) -> Result<Option<Arc<Peer>>, PeerError> {
        match hello.link {
            LinkKind::Probe => Ok(self.check_member(hello).ok()),
            LinkKind::Join | LinkKind::Settings => Ok(None),
            LinkKind::Repair => {
                let own = self.local.hello(LinkKind::Probe);
                if own.is_fresh() || hello.cluster_id != own.cluster_id {
                    return Err(PeerError::Refused("it is not in this cluster"));
                }
                // While this node mends its own log it does not know the members yet.
                if self.peers.read().is_empty() { Ok(None) } else { self.check_member(hello).map(Some) }
            }
            LinkKind::Raft | LinkKind::Routing | LinkKind::Snapshot | LinkKind::Backup => {
                let peer = self.check_member(hello).inspect_err(|error| {
                    tracing::debug!(peer = %hello.name, %error, "peer link refused");
                })?;
                let lasts = matches!(hello.link, LinkKind::Raft | LinkKind::Routing);
                if peer.dialled_by_us && lasts {
                    return Err(PeerError::Refused("this node dials it"));
                }
                peer.lives(hello, hello.link)?;
                Ok(Some(peer))
            }
        }
    }

    /// Runs one connection until it ends; tells why it did.
    async fn run_link(
        &self,
        peer: &Arc<Peer>,
        hello: &Hello,
        kind: LinkKind,
        mut connection: PeerConnection,
    ) -> PeerError {
        let lane = peer.lane(kind);
        let mut generation = 0;
        lane.latest.send_modify(|latest| {
            *latest += 1;
            generation = *latest;
        });
        let mut latest = lane.latest.subscribe();
        if let Err(error) = peer.lives(hello, kind) {
            return error;
        }
        // The connection before this one ends as soon as it sees the newer generation, reports down, and lets go.
        let _session = lane.session.lock().await;
        if *latest.borrow_and_update() != generation {
            return PeerError::Replaced;
        }
        if kind == LinkKind::Raft
            && let Err(error) = connection.stream.get_mut().0.divide(&self.raft_reader)
        {
            return error.into();
        }
        let (reader, writer) = tokio::io::split(connection.stream);
        let writer = lane.open(writer);
        if kind == LinkKind::Raft {
            peer.connected.store(true, Ordering::Relaxed);
            self.receiver.up(peer.id).await;
            tracing::info!(peer = %peer.name, "link to peer is up");
        }
        let mut removed = peer.removed.subscribe();
        let (receiver, from) = (self.receiver.clone(), peer.clone());
        let read = Box::pin(async move {
            let incoming = Incoming::new(from.lane(kind), generation, reader, connection.input);
            let read = receiver.read(from.id, kind, incoming);
            // Within tokio's budget, a heartbeat behind a full socket buffer would wait for several turns of the worker.
            if kind == LinkKind::Raft { unconstrained(read).await } else { read.await }
        });
        let runtime = if kind == LinkKind::Raft { &self.raft_reader } else { &self.runtime };
        let error = tokio::select! {
            error = RemoteTask::spawn(runtime, read).join() => error.unwrap_or(PeerError::Closed),
            ended = lane.write(writer) => ended.map_or_else(PeerError::Io, |QueueFull| PeerError::QueueFull),
            _ = latest.changed() => PeerError::Replaced,
            _ = removed.wait_for(|removed| *removed) => PeerError::Refused("it is no longer a member"),
        };
        lane.close();
        if kind == LinkKind::Raft {
            peer.connected.store(false, Ordering::Relaxed);
            self.receiver.down(peer.id).await;
            peer.broke.notify_one();
            if !peer.dialled_by_us {
                tracing::info!(peer = %peer.name, %error, "link to peer is down");
            }
        }
        error
    }
}

/// What a peer says of its address, if it is one.
fn address_in(payload: &[u8]) -> Option<&str> {
    let address = std::str::from_utf8(payload).ok()?;
    let (host, port) = address.rsplit_once(':')?;
    let is_plain =
        !host.is_empty() && !address.contains(|letter: char| letter.is_control() || letter.is_whitespace());
    (is_plain && port.parse::<u16>().is_ok()).then_some(address)
}

#[cfg(test)]
mod tests;
