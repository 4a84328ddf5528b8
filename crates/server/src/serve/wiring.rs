//! Creates the state that rooms share, and hands each room the parts it needs.
//!
//! Invariants: only `serve` sees all parts.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64};

use parking_lot::{Mutex, RwLock};
use quorate_config::Config;
use quorate_node::routing::Routing;
use quorate_state::{NodeId, SessionLimits};
use tokio::sync::{Semaphore, watch};

use crate::access::Access;
use crate::admin::reload::{ReloadTargets, Reloader};
use crate::admin::state::{AdminState, Backups};
use crate::clients::admission::Admission;
use crate::clients::context::ClientContext;
use crate::clients::large_packets::LargePackets;
use crate::clients::linger::Lingering;
use crate::clients::listener::Listener;
use crate::disk::backup::views::{BackupViews, PartReader};
use crate::disk::founding::hex;
use crate::inbox::Inbox;
use crate::inbox::heartbeat::Heartbeat;
use crate::inbox::joins::Joins;
use crate::inbox::operations::Operations;
use crate::inbox::question::Question;
use crate::inquiry::context::InquiryContext;
use crate::limits::{SERVER_TESTS_MAX, WALKS_AT_ONCE_MAX};
use crate::net::peer::Links;
use crate::net::site::links::SiteLinks;
use crate::peers::inquiries::Inquiries;
use crate::peers::receiver::PeerContext;
use crate::process::clock::Clock;
use crate::process::handshake_threads::HandshakeThreads;
use crate::process::logging::LogLevel;
use crate::serve::boot::Booted;
use crate::status::diagnostics::Diagnostics;
use crate::status::headroom::Headroom;
use crate::status::memory::Memory;
use crate::status::metrics::Metrics;
use crate::status::metrics::process::ProcessFigures;
use crate::status::opentelemetry::Telemetry;
use crate::status::resources::Resources;
use crate::status::split_cluster::SplitCluster;
use crate::watch::context::WatchContext;
use crate::watch::health::Health;
use crate::worker::client_settings::{ClientSettings, client_config};
use crate::worker::drain::Drain;
use crate::worker::event_loop::WorkerContext;
use crate::worker::lease::Lease;
use crate::worker::mailbox::Mailboxes;
use crate::worker::router::Router;

/// Every part that more than one room uses.
pub struct Wiring {
    pub access: Arc<Access>,
    pub node: NodeId,
    pub clock: Clock,
    pub inbox: Arc<Inbox<Question>>,
    pub links: Option<Arc<Links>>,
    pub site_links: Arc<SiteLinks>,
    pub metrics: Arc<Metrics>,
    pub heartbeat: Arc<Heartbeat>,
    pub router: Arc<Router>,
    pub lease: Arc<Lease>,
    pub drain: Arc<Drain>,
    pub client_settings: Arc<ClientSettings>,
    pub resources: Arc<Resources>,
    pub diagnostics: Arc<Diagnostics>,
    pub admission: Arc<Admission>,
    pub backup_views: Arc<BackupViews>,
    pub joins: Arc<Joins>,
    pub operations: Arc<Operations>,
    pub inquiries: Arc<Inquiries>,
    pub stopping: watch::Sender<bool>,
}

impl Wiring {
    /// The parts of a node whose sessions have these limits.
    pub fn new(
        config: &Config,
        booted: &Booted,
        clock: Clock,
        heartbeat: Arc<Heartbeat>,
        limits: SessionLimits,
    ) -> Wiring {
        let client_config = client_config(config, booted.founding.settings(), booted.budget);
        let resources = Resources { headroom: Headroom::default(), memory: Memory::new(booted.budget_bytes) };
        resources.headroom.limit_disk(config.storage.disk_soft_bytes);
        let access = Access::default();
        access.logins.derive_decoys_from(&booted.founding.cluster_id());
        Wiring {
            access: Arc::new(access),
            node: booted.record.id,
            clock,
            inbox: booted.network.inbox.clone(),
            links: booted.network.links.clone(),
            site_links: Arc::default(),
            metrics: booted.metrics.clone(),
            heartbeat,
            router: Arc::new(router(booted, clock)),
            lease: Arc::new(Lease::new(booted.record.incarnation)),
            drain: Arc::new(Drain::new(clock, booted.metrics.clone())),
            client_settings: Arc::new(ClientSettings::new(client_config, limits)),
            resources: Arc::new(resources),
            diagnostics: booted.diagnostics.clone(),
            admission: Arc::default(),
            backup_views: Arc::default(),
            joins: Arc::default(),
            operations: Arc::default(),
            inquiries: Arc::default(),
            stopping: watch::Sender::new(false),
        }
    }

    pub fn worker(&self) -> WorkerContext {
        WorkerContext {
            resources: self.resources.clone(),
            site_links: self.site_links.clone(),
            access: self.access.clone(),
            clock: self.clock,
            inbox: self.inbox.clone(),
            links: self.links.clone(),
            metrics: self.metrics.clone(),
            heartbeat: self.heartbeat.clone(),
            router: self.router.clone(),
            lease: self.lease.clone(),
            drain: self.drain.clone(),
            client_settings: self.client_settings.clone(),
            backup_views: self.backup_views.clone(),
            joins: self.joins.clone(),
            operations: self.operations.clone(),
            diagnostics: self.diagnostics.clone(),
        }
    }

    pub fn peers(&self) -> PeerContext {
        PeerContext {
            clock: self.clock,
            links: self.links.clone(),
            metrics: self.metrics.clone(),
            router: self.router.clone(),
            inquiries: self.inquiries.clone(),
            joins: self.joins.clone(),
            backup_views: self.backup_views.clone(),
            diagnostics: self.diagnostics.clone(),
        }
    }

    pub fn clients(&self, booted: &Booted, telemetry: Option<Arc<Telemetry>>) -> ClientContext {
        ClientContext {
            access: self.access.clone(),
            clock: self.clock,
            inbox: self.inbox.clone(),
            metrics: self.metrics.clone(),
            router: self.router.clone(),
            lease: self.lease.clone(),
            drain: self.drain.clone(),
            client_settings: self.client_settings.clone(),
            resources: self.resources.clone(),
            diagnostics: self.diagnostics.clone(),
            admission: self.admission.clone(),
            stopping: self.stopping.clone(),
            telemetry,
            large_packets: LargePackets::new(booted.budget.large_packets_bytes()),
            lingering: Lingering::default(),
            handshake_threads: HandshakeThreads::default(),
        }
    }

    pub fn watch(&self, listeners: &[Listener]) -> WatchContext {
        WatchContext {
            operations: self.operations.clone(),
            access: self.access.clone(),
            clock: self.clock,
            inbox: self.inbox.clone(),
            links: self.links.clone(),
            metrics: self.metrics.clone(),
            router: self.router.clone(),
            resources: self.resources.clone(),
            diagnostics: self.diagnostics.clone(),
            stopping: self.stopping.clone(),
            health: Arc::new(self.health(listeners)),
            inquiry: Arc::new(self.inquiry()),
        }
    }

    pub fn reload_targets(&self) -> ReloadTargets {
        ReloadTargets {
            client_settings: self.client_settings.clone(),
            resources: self.resources.clone(),
            metrics: self.metrics.clone(),
            diagnostics: self.diagnostics.clone(),
        }
    }

    pub fn admin(
        &self,
        config: &Config,
        booted: &Booted,
        watch: &WatchContext,
        parts: PartReader,
        log: Arc<LogLevel>,
        reloader: Arc<Reloader>,
    ) -> AdminState {
        let settings = booted.founding.settings();
        AdminState {
            site_links: self.site_links.clone(),
            site_name: config.site.as_ref().map(|site| site.name.as_str().into()),
            access: self.access.clone(),
            node: self.node,
            clock: self.clock,
            inbox: self.inbox.clone(),
            links: self.links.clone(),
            metrics: self.metrics.clone(),
            client_settings: self.client_settings.clone(),
            operations: self.operations.clone(),
            backup_views: self.backup_views.clone(),
            resources: self.resources.clone(),
            diagnostics: self.diagnostics.clone(),
            stopping: self.stopping.clone(),
            router: self.router.clone(),
            health: watch.health.clone(),
            inquiry: watch.inquiry.clone(),
            log,
            reloader,
            cluster_name: settings.cluster().into(),
            cluster_id: hex(&booted.founding.cluster_id()).into(),
            node_name: config.node.name.as_str().into(),
            backups: Arc::new(Backups::new(settings.clone(), parts)),
            zone: config.node.zone.as_str().into(),
            key_file: config.secrets.key_file.as_deref().map(Arc::from),
            server_tests: Arc::new(Semaphore::new(SERVER_TESTS_MAX)),
            process: ProcessFigures {
                disk: booted.folder.disk.clone(),
                data_dir: config.node.data_dir.clone(),
            },
        }
    }

    fn health(&self, listeners: &[Listener]) -> Health {
        Health {
            access: self.access.clone(),
            clock: self.clock,
            inbox: self.inbox.clone(),
            metrics: self.metrics.clone(),
            heartbeat: self.heartbeat.clone(),
            lease: self.lease.clone(),
            drain: self.drain.clone(),
            resources: self.resources.clone(),
            admission: self.admission.clone(),
            listeners: listeners.iter().map(Listener::state).collect(),
            split: SplitCluster::default(),
        }
    }

    fn inquiry(&self) -> InquiryContext {
        InquiryContext {
            access: self.access.clone(),
            node: self.node,
            clock: self.clock,
            inbox: self.inbox.clone(),
            links: self.links.clone(),
            inquiries: self.inquiries.clone(),
            router: self.router.clone(),
            lease: self.lease.clone(),
            resources: self.resources.clone(),
            diagnostics: self.diagnostics.clone(),
            walks: Semaphore::new(WALKS_AT_ONCE_MAX),
        }
    }
}

fn router(booted: &Booted, clock: Clock) -> Router {
    let (node, partitions) = (booted.record.id, booted.founding.settings().partitions());
    Router {
        node,
        clock,
        inbox: booted.network.inbox.clone(),
        links: booted.network.links.clone(),
        metrics: booted.metrics.clone(),
        routing: RwLock::new(Routing::new(node, partitions)),
        system: RwLock::default(),
        paces: Mutex::default(),
        partitions,
        mailboxes: Mailboxes::new(booted.budget.mailbox_bytes(), booted.budget.mailboxes_bytes()),
        level: AtomicU32::new(0),
        history: AtomicU64::new(booted.founding.cluster_config().site_id().0),
    }
}
