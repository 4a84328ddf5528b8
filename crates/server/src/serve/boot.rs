//! The first half of a start: open the data directory, bind, find the cluster and recover the log.
//!
//! Owns: the order of these steps. Does not: run the node; `daemon` does.
//! Invariants: once its socket is bound, the admin listener reports what the start is waiting for.

use std::sync::Arc;

use quorate_config::Config;
use quorate_state::command::NodeRecord;
use quorate_state::{Incarnation, NodeId};
use tokio::net::TcpListener;
use tokio::runtime::{Handle, Runtime};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::admin::guard::Guard;
use crate::admin::http::AdminServer;
use crate::admin::starting;
use crate::clients::listener::ListenerError;
use crate::disk::data_dir::{DataFolder, Recovered};
use crate::disk::disk_full::{DiskReserve, Stopping};
use crate::disk::founding::{Founding, Settings, text};
use crate::inbox::Inbox;
use crate::inbox::question::Question;
use crate::net::hello::{Hello, LinkKind};
use crate::net::peer::{Links, Local, PeerPlace, QueueLimits};
use crate::net::tls::PeerTls;
use crate::peers::certificates::{self, PeerCertificates};
use crate::peers::receiver::PeerReceiver;
use crate::peers::repair::RepairPeers;
use crate::process::memory_budget::MemoryBudget;
use crate::serve::error::StartError;
use crate::serve::first_start::FirstStart;
use crate::serve::links_thread::LinksThread;
use crate::serve::recovery::Recovery;
use crate::serve::sockets::{Addresses, Sockets, bind};
use crate::status::diagnostics::Diagnostics;
use crate::status::memory;
use crate::status::metrics::{Metrics, listeners};
use crate::status::startup::StartupStatus;

/// A node that knows its cluster and its identity, and does not run yet.
pub struct Booted {
    pub founding: Founding,
    pub record: NodeRecord,
    pub addresses: Addresses,
    pub admin: AdminServer,
    pub guard: Arc<Guard>,
    pub reserve: Arc<DiskReserve>,
    /// Memory that the process may use, if known.
    pub budget_bytes: Option<u64>,
    pub budget: MemoryBudget,
    pub network: Network,
    pub metrics: Arc<Metrics>,
    pub diagnostics: Arc<Diagnostics>,
    /// Watches the peer and admin certificates until it is dropped.
    pub renewal: JoinSet<()>,
    /// `None` on a single node.
    pub repair_peers: Option<Arc<RepairPeers>>,
    pub folder: DataFolder,
}

/// The links to other nodes, and the inbox that they deliver to.
pub struct Network {
    pub local: Arc<Local>,
    pub inbox: Arc<Inbox<Question>>,
    pub receiver: Arc<PeerReceiver>,
    /// `None` on a single node.
    pub links: Option<Arc<Links>>,
    /// The files behind the links.
    pub certificates: Option<Arc<PeerCertificates>>,
    /// Where the links run.
    pub thread: Option<LinksThread>,
    /// Where the worker waits, and reads the raft links.
    pub worker_runtime: Arc<Runtime>,
}

/// Brings a node to the point where it can run. Waits for other nodes where it must, unless `stop` becomes true.
pub fn boot(
    config: &Config,
    runtime: &Handle,
    stop: watch::Receiver<bool>,
) -> Result<(Booted, Recovered, Sockets), StartError> {
    let guard = Arc::new(Guard::load(&config.admin)?);
    let mut folder = DataFolder::open(&config.node.data_dir, &config.node.name)?;
    let reserve = Arc::new(DiskReserve::open(folder.disk.clone(), config.storage.disk_reserve_bytes));
    runtime.block_on(reserve.wait_to_start(stop.clone())).map_err(|Stopping| StartError::Stopped)?;
    let (mut sockets, admin) = runtime.block_on(bind(config))?;
    let addresses = sockets.addresses(&admin, config)?;
    let settings = match &folder.founding {
        Some(founding) => founding.settings().clone(),
        None => folder.first_settings(config)?,
    };
    let waiting: Arc<StartupStatus> = Arc::default();
    let routes = starting::router(waiting.clone(), guard.clone());
    let admin = AdminServer::start(admin, routes, guard.certificate(), runtime);

    let budget_bytes = memory_limit(config);
    let budget = MemoryBudget::of(budget_bytes);
    folder.cache_bytes_max = budget.body_cache_bytes(config.storage.body_cache_bytes);
    let (metrics, diagnostics): (Arc<Metrics>, Arc<Diagnostics>) = Default::default();
    let network = Network::start(config, &folder, &settings, budget, sockets.peer.take(), &metrics)?;
    // A start can take long, and may be waiting for the very links that a renewed certificate brings.
    let mut renewal = JoinSet::new();
    if let Some(files) = network.certificates.clone() {
        renewal.spawn_on(certificates::watch(files, metrics.clone(), diagnostics.clone()), runtime);
    }
    if let Some(certificate) = guard.certificate() {
        renewal.spawn_on(certificate.watch(metrics.clone(), diagnostics.clone()), runtime);
    }
    let links = network.links.as_ref();
    let (founding, mut peers) = match &folder.founding {
        Some(founding) => (founding.clone(), Vec::new()),
        None => {
            let own = network.local.hello(LinkKind::Probe);
            let (settings, addresses, waiting) = (&settings, &addresses, &waiting);
            let first = FirstStart { config, settings, own, links, addresses, cluster: None, waiting };
            first.run(&mut folder, runtime, stop.clone())?
        }
    };

    let repair_peers = links.map(|links| RepairPeers::new(links, listed_peers(config), metrics.clone()));
    let repair_peers = repair_peers.transpose().map_err(StartError::Thread)?;
    let recovery = Recovery {
        others: repair_peers.as_ref(),
        receiver: &network.receiver,
        config,
        founding: &founding,
        links,
        addresses: &addresses,
        reserve: &reserve,
        metrics: &metrics,
        waiting: &waiting,
    };
    let (recovered, new_peers) = recovery.recover(&mut folder, runtime, stop)?;
    peers.extend(new_peers);
    network.connect(config, &folder, &founding, peers);

    let record = node_record(config, &folder, &addresses);
    tracing::info!(
        node_id = record.id.0,
        incarnation = record.incarnation.0,
        cluster = founding.settings().cluster(),
        groups = recovered.groups.len(),
        "node starts"
    );
    let booted = Booted {
        founding,
        record,
        addresses,
        admin,
        guard,
        reserve,
        budget_bytes,
        budget,
        network,
        metrics,
        diagnostics,
        renewal,
        repair_peers,
        folder,
    };
    Ok((booted, recovered, sockets))
}

impl Network {
    /// Listens for peers. Links are set up by [`Network::connect`].
    fn start(
        config: &Config,
        folder: &DataFolder,
        settings: &Settings,
        budget: MemoryBudget,
        listener: Option<TcpListener>,
        metrics: &Metrics,
    ) -> Result<Network, StartError> {
        let listed = listed_peers(config);
        let own = config.peer.as_ref().map_or("", |peer| peer.advertise.as_str());
        let local = Local::new(hello_of(folder, settings)).with_settings(settings.text()).at(own, &listed);
        let local = Arc::new(local);
        let inbox: Arc<Inbox<Question>> =
            Arc::new(Inbox::new(budget.client_inbox_bytes(), budget.peer_inbox_bytes()));
        let receiver = Arc::new(PeerReceiver::new(inbox.clone()));
        let worker_runtime = crate::worker::waiter::runtime().map_err(StartError::Thread)?;
        let (mut certificates, mut thread) = (None, None);
        let links = match (&config.peer, listener) {
            (Some(peer), Some(listener)) => {
                let stamps = certificates::stamps(peer);
                let tls = PeerTls::load(peer)?;
                metrics
                    .listeners
                    .register(listeners::PEER, None)
                    .certificate_expiry_s
                    .set(tls.expires_at_s());
                if let Err(error) = tls.check(&config.node.name) {
                    tracing::warn!(%error, "no link between nodes can be established until the certificate in [peer] is replaced");
                }
                let started = LinksThread::start().map_err(StartError::Thread)?;
                let links = Links::new(
                    local.clone(),
                    tls,
                    receiver.clone(),
                    started.handle().clone(),
                    worker_runtime.handle().clone(),
                    QueueLimits {
                        raft: budget.raft_outgoing_bytes(config.limits.packet_bytes_max),
                        routing: budget.peer_outgoing_bytes(),
                    },
                );
                let failed = |source| ListenerError::Bind { bind: peer.bind.into(), source };
                links.listen(started.adopt(listener).map_err(failed)?);
                thread = Some(started);
                certificates = Some(Arc::new(PeerCertificates::new(
                    peer.clone(),
                    &config.node.name,
                    links.clone(),
                    stamps,
                )));
                Some(links)
            }
            _ => None,
        };
        Ok(Network { local, inbox, receiver, links, certificates, thread, worker_runtime })
    }

    /// Announces the node's final identity and links to these peers, or to the founders if there are none.
    fn connect(&self, config: &Config, folder: &DataFolder, founding: &Founding, mut peers: Vec<PeerPlace>) {
        self.local.update(|hello| {
            hello.id = NodeId(folder.identity.node_id);
            hello.disk = folder.identity.disk_uuid;
            hello.incarnation = Incarnation(folder.identity.incarnation);
            hello.cluster_id = founding.cluster_id();
            hello.members = founding.members();
        });
        if peers.is_empty() {
            peers = first_peers(founding, &config.node.name);
        }
        if let Some(links) = &self.links {
            links.set_peers(peers);
        }
    }
}

fn memory_limit(config: &Config) -> Option<u64> {
    let budget_bytes = config.limits.memory_bytes.or_else(memory::limit_of_system);
    if budget_bytes.is_none() {
        tracing::warn!(
            "no memory limit is known, so the node cannot detect low memory: set limits.memory_bytes"
        );
    }
    budget_bytes
}

fn hello_of(folder: &DataFolder, settings: &Settings) -> Hello {
    let founding = folder.founding.as_ref();
    Hello {
        link: LinkKind::Probe,
        cluster: settings.cluster().to_owned(),
        agreement: settings.fingerprint(),
        cluster_id: founding.map_or([0; 16], Founding::cluster_id),
        name: folder.identity.node_name.clone(),
        id: NodeId(folder.identity.node_id),
        disk: folder.identity.disk_uuid,
        incarnation: Incarnation(folder.identity.incarnation),
        members: founding.map(Founding::members).unwrap_or_default(),
    }
}

/// Names and addresses of the other nodes in the configuration.
fn listed_peers(config: &Config) -> Vec<(String, String)> {
    let others = config.cluster.bootstrap.iter().filter(|node| node.name != config.node.name);
    others.map(|node| (node.name.clone(), node.peer.clone())).collect()
}

/// Peers to begin with, until control says who they are.
fn first_peers(founding: &Founding, own_name: &str) -> Vec<PeerPlace> {
    founding
        .founders()
        .filter(|(member, _)| member.name != own_name)
        .map(|(member, peer)| PeerPlace { id: member.id, name: member.name, address: peer.to_owned() })
        .collect()
}

fn node_record(config: &Config, folder: &DataFolder, addresses: &Addresses) -> NodeRecord {
    NodeRecord {
        id: NodeId(folder.identity.node_id),
        name: text(&config.node.name),
        disk: folder.identity.disk_uuid,
        incarnation: Incarnation(folder.identity.incarnation),
        peer: text(config.peer.as_ref().map_or("", |peer| peer.advertise.as_str())),
        mqtt: text(&addresses.mqtt()),
        admin: text(&addresses.admin_url()),
        zone: text(&config.node.zone),
        version: text(env!("CARGO_PKG_VERSION")),
        level: quorate_state::LEVEL,
    }
}
