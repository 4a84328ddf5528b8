//! A running node: its sockets, threads and tasks, from start to stop.
//!
//! Owns: [`Daemon`]. Does not: read the configuration file, set up logging, wait for signals.
//! Invariants: every thread and task started here is ended and waited for by [`Daemon::stop`]; listeners for clients
//! are bound first and open last.
//! Limits: two threads for sockets; worker, log writer, checkpoint writer, compaction and the look at memory have a thread each.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate_config::Config;
use quorate_node::NodeConfig;
use quorate_node::event::Event;
use quorate_node::node::{Node, RestoredGroup};
use quorate_storage::LogReader;
use tokio::runtime::{Handle, Runtime};
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinHandle as Task, JoinSet};
use tokio::time::timeout;

use crate::admin::http::AdminServer;
use crate::admin::reload::{Outcome, Reloader};
use crate::admin::routes;
use crate::clients::recheck;
use crate::disk::backup;
use crate::disk::backup::views::PartReader;
use crate::disk::data_dir::{DataFolder, Recovered, random};
use crate::disk::disk_full::DiskReserve;
use crate::disk::founding::Settings;
use crate::disk::log_source::StoredLog;
use crate::disk::scrub::scrub;
use crate::disk::snapshots::{Install, SnapshotReceiver, SnapshotSource};
use crate::inbox::heartbeat::Heartbeat;
use crate::inquiry;
use crate::limits::{CLIENT_CLOSE_TIMEOUT, DEPARTURE_LOOK_EVERY, EXPORT_STOP_TIMEOUT, STOP_TIMEOUT};
use crate::net::site::SiteNode;
use crate::peers::receiver::PeerContext;
use crate::peers::repair::ServedLog;
use crate::process::clock::Clock;
use crate::process::logging::LogLevel;
use crate::serve::boot::{Booted, boot};
use crate::serve::error::StartError;
use crate::serve::flow_workers::FlowWorkers;
use crate::serve::links_thread::LinksThread;
use crate::serve::site::{self, SiteLink};
use crate::serve::sockets::{Addresses, advertised};
use crate::serve::threads::{Storage, Threads};
use crate::serve::wiring::Wiring;
use crate::serve::{config_check, first_definitions, recovery};
use crate::status::events::NodeEvent;
use crate::status::metrics::Metrics;
use crate::status::opentelemetry::Telemetry;
use crate::status::opentelemetry::exporter::Exporter;
use crate::status::opentelemetry::otlp::Span;
use crate::watch::context::WatchContext;
use crate::watch::health::Health;
use crate::watch::{admission, flows, key_sets, sampler, split_cluster, sys_topics, token_secrets};
use crate::worker::drain::{Departure, DepartureCause};

/// Where the settings of a node come from.
pub struct Source {
    /// The file that the configuration was read from.
    pub file: Option<PathBuf>,
    /// The log of the process.
    pub log: Arc<LogLevel>,
}

/// A running node.
pub struct Daemon {
    runtime: Handle,
    wiring: Wiring,
    health: Arc<Health>,
    addresses: Addresses,
    listeners: Vec<Task<()>>,
    admin: AdminServer,
    /// What looks at the node, or does something for it, once in a while.
    watches: Vec<Task<()>>,
    /// Watches the peer and admin certificates.
    renewal: JoinSet<()>,
    reserve: Arc<DiskReserve>,
    reloader: Arc<Reloader>,
    /// Sends spans, until it is told that no more come.
    exporter: Option<(watch::Sender<bool>, Task<()>)>,
    threads: Threads,
    _links_thread: Option<LinksThread>,
    /// Outlives the worker, so that the raft links stay up to write its last messages.
    _worker_runtime: Arc<Runtime>,
    /// The receiver of the links holds this only weakly.
    _peers: Arc<PeerContext>,
    /// Keeps the lock on the data folder.
    _folder: DataFolder,
}

impl Daemon {
    /// Starts a node. Waits for the other first nodes at a first start, unless `stop` becomes true. Must not be called
    /// from a task.
    pub fn start(
        config: &Config,
        runtime: &Handle,
        stop: watch::Receiver<bool>,
    ) -> Result<Daemon, StartError> {
        let log = Arc::new(LogLevel::foreign(&config.log));
        Daemon::start_from(config, Source { file: None, log }, runtime, stop)
    }

    /// As [`Daemon::start`], with what a reload needs to know of the process.
    pub fn start_from(
        config: &Config,
        source: Source,
        runtime: &Handle,
        stop: watch::Receiver<bool>,
    ) -> Result<Daemon, StartError> {
        Daemon::begin(config, source, runtime, stop).map_err(|error| match error {
            StartError::Boot(error) => StartError::Boot(error.in_folder(&config.node.data_dir)),
            error => error,
        })
    }

    fn begin(
        config: &Config,
        source: Source,
        runtime: &Handle,
        stop: watch::Receiver<bool>,
    ) -> Result<Daemon, StartError> {
        let site_end = site::end(config)?;
        let (booted, recovered, sockets) = boot(config, runtime, stop)?;
        let Recovered { log, checkpoints, groups, lost: _ } = recovered;
        let (node, wiring) = new_node(config, &booted, groups, log.reader())?;
        report_boot(&booted, &wiring)?;

        let snapshots = SnapshotSource { checkpoints, reader: log.reader(), inbox: wiring.inbox.clone() };
        let storage = Storage { log, snapshots, staged: Arc::default() };
        let parts = PartReader {
            reader: storage.log.reader(),
            cluster: booted.founding.cluster_config(),
            partition: booted.founding.settings().partition_config(),
        };
        let peers = attach_peers(&booted, &wiring, &storage, parts.clone());
        let (reader, rate) = (storage.log.reader(), config.storage.scrub_bytes_per_second);
        let mut watches =
            vec![runtime.spawn(scrub(reader, rate, wiring.inbox.clone(), wiring.metrics.clone()))];
        let watched = Arc::new(wiring.watch(&sockets.clients));
        let threads = Threads::start(config, &booted, &wiring, watched.clone(), node, storage, runtime)?;

        let (reloader, file_watches) = start_reloader(config, &source, &booted, &wiring, runtime);
        let state = wiring.admin(config, &booted, &watched, parts, source.log.clone(), reloader.clone());
        if !config.cluster.definitions.is_empty() {
            wiring.access.set_awaits_files(true);
            watches.push(
                runtime.spawn(first_definitions::apply(state.clone(), config.cluster.definitions.clone())),
            );
        }
        if let (Some(settings), Some(end), Some(listener)) = (config.site.clone(), site_end, sockets.site) {
            let site = booted.founding.cluster_config().site_id();
            let own = SiteNode { site, id: booted.record.id, name: booted.record.name.clone() };
            watches.push(runtime.spawn(SiteLink { admin: state.clone(), settings, end, own }.run(listener)));
        }
        booted.guard.attach(state.access.clone());
        booted.admin.set_routes(routes::router(state, booted.guard.clone()));
        watches.extend(file_watches);
        watches.extend(start_watches(config, &booted, &watched, source.log.clone(), runtime));

        let (telemetry, spans) = Telemetry::new(&config.telemetry, wiring.clock, &wiring.metrics).unzip();
        let exporter = spans.and_then(|spans| start_exporter(config, &booted, spans, runtime));
        let clients = Arc::new(wiring.clients(&booted, telemetry));
        watches.push(runtime.spawn(recheck::run(clients.clone())));
        let (data_dir, log_format) = (config.node.data_dir.clone(), config.log.format);
        let key_file = config.secrets.key_file.clone();
        let workers =
            FlowWorkers { clients: clients.clone(), data_dir, key_file, log: source.log, log_format };
        let listeners = sockets
            .clients
            .into_iter()
            .map(|listener| runtime.spawn(listener.run(clients.clone())))
            .chain([runtime.spawn(workers.run())])
            .collect();
        Ok(Daemon {
            runtime: runtime.clone(),
            wiring,
            health: watched.health.clone(),
            addresses: booted.addresses,
            listeners,
            admin: booted.admin,
            watches,
            renewal: booted.renewal,
            reserve: booted.reserve,
            reloader,
            exporter,
            threads,
            _links_thread: booted.network.thread,
            _worker_runtime: booted.network.worker_runtime,
            _peers: peers,
            _folder: booted.folder,
        })
    }

    /// Until every client connection has gone, or had its time.
    async fn depart(&self, grace: Duration) {
        let wiring = &self.wiring;
        let from = wiring.clock.now() + grace;
        let departure = Departure::paced(from, wiring.metrics.connections(), DepartureCause::Stop);
        wiring.drain.departure.send_replace(departure);
        wiring.diagnostics.events.note(&NodeEvent::Stopping);
        wiring.inbox.report(Event::Leave);
        let end = departure.end().unwrap_or_default() + CLIENT_CLOSE_TIMEOUT;
        while wiring.metrics.connections() > 0 && wiring.clock.now() < end {
            tokio::time::sleep(DEPARTURE_LOOK_EVERY).await;
        }
    }

    /// Where it listens.
    pub fn addresses(&self) -> &Addresses {
        &self.addresses
    }

    /// Its readiness and liveness.
    pub fn health(&self) -> &Health {
        &self.health
    }

    /// Its counters.
    pub fn metrics(&self) -> &Arc<Metrics> {
        &self.wiring.metrics
    }

    /// Reads the configuration and the certificates again. Must not be called from a task.
    pub fn reload(&self) -> Outcome {
        self.reloader.reload()
    }

    /// Stops cleanly: no new connections, leadership moves away, clients may stay for `grace`, then they are told to go at
    /// a pace that the other nodes take well, the log is synced. Must not be called from a task.
    pub fn stop(self, grace: Duration) {
        self.runtime.block_on(self.depart(grace));
        self.wiring.stopping.send_replace(true);
        self.runtime.block_on(async {
            for listener in self.listeners {
                let abort = listener.abort_handle();
                if timeout(STOP_TIMEOUT / 2, listener).await.is_err() {
                    tracing::warn!("some client connections did not end in time");
                    abort.abort();
                }
            }
        });
        self.reserve.stop();
        self.wiring.inbox.stop();
        self.threads.stop();
        self.watches.iter().for_each(Task::abort);
        drop(self.renewal);
        drop(self.admin);
        if let Some((no_more, exporter)) = self.exporter {
            no_more.send_replace(true);
            let abort = exporter.abort_handle();
            if self.runtime.block_on(async { timeout(EXPORT_STOP_TIMEOUT, exporter).await }).is_err() {
                abort.abort();
            }
        }
        if let Some(links) = &self.wiring.links {
            self.runtime.block_on(links.stop());
        }
        tracing::info!("node stopped");
    }
}

/// What the configuration says of the whole cluster counts at the first start only. `settings` are those in force.
fn tell_differences(settings: &Settings, config: &Config) {
    let mut differences = settings.differences(&Settings::of(config));
    // Nodes come and go by other ways than this list, and where they are is looked up in it.
    differences.retain(|(key, ..)| *key != "cluster.bootstrap");
    if differences.is_empty() {
        return;
    }
    let told =
        differences.iter().map(|(key, in_force, configured)| format!("{key}: {in_force}, not {configured}"));
    tracing::warn!(
        in_force = told.collect::<Vec<_>>().join("; "),
        "cluster-wide settings keep their stored values and ignore the configuration; \
         `quorate cluster limits` changes those in [limits]"
    );
}

/// Builds the pure node from its recovered groups, and the shared state around it.
fn new_node(
    config: &Config,
    booted: &Booted,
    groups: Vec<RestoredGroup>,
    reader: LogReader,
) -> Result<(Node, Wiring), StartError> {
    let clock = Clock::start();
    let founded = booted.founding.settings().clone();
    let node_config = NodeConfig {
        record: booted.record.clone(),
        cluster: booted.founding.cluster_config(),
        partition: founded.partition_config(),
        listeners: advertised(&config.listeners, &booted.addresses),
        seed: u64::from_le_bytes(random()?),
        memory: booted.budget.of_node(),
        copies_per_step_max: quorate_node::limits::COPIES_PER_STEP_MAX,
        family_routes_max: quorate_node::limits::FAMILY_ROUTES_MAX,
        site: config.site.as_ref().map(site::node_config),
    };
    let heartbeat = Arc::new(Heartbeat::new(clock));
    let log = StoredLog { reader, beat: heartbeat.clone() };
    let node = Node::new(node_config, groups, Arc::new(log), clock.now())?;
    let in_force = node.session_limits().map_or(founded.clone(), |limits| founded.with(limits));
    tell_differences(&in_force, config);
    Ok((node, Wiring::new(config, booted, clock, heartbeat, in_force.session_limits())))
}

/// Records the findings of the boot in metrics and events.
fn report_boot(booted: &Booted, wiring: &Wiring) -> Result<(), StartError> {
    let Booted { folder, metrics, .. } = booted;
    metrics.damaged_folders.set(folder.damaged_kept()?.len() as u64);
    metrics.backup_last_s.set(backup::last::read(folder.disk.as_ref()));
    if let Some(damaged) = &folder.rejoined {
        wiring.diagnostics.events.note(&recovery::event(damaged));
    }
    Ok(())
}

/// Lets peers reach the node's connections and storage.
fn attach_peers(booted: &Booted, wiring: &Wiring, storage: &Storage, parts: PartReader) -> Arc<PeerContext> {
    let context = Arc::new(wiring.peers());
    let install = Install {
        checkpoints: storage.snapshots.checkpoints.clone(),
        bodies: storage.log.bodies(),
        reserve: booted.reserve.clone(),
    };
    let snapshots = Arc::new(SnapshotReceiver {
        install,
        staged: storage.staged.clone(),
        inbox: wiring.inbox.clone(),
        alone: tokio::sync::Mutex::new(()),
    });
    let (receiver, reader) = (&booted.network.receiver, &storage.snapshots.reader);
    receiver.attach(&context, snapshots, storage.snapshots.clone(), parts, booted.founding.clone());
    receiver.serve_repairs(Some(ServedLog { log: reader.clone(), goes_on: true }));
    if let Some(peers) = &booted.repair_peers {
        reader.repair_from(peers.clone());
    }
    context
}

/// Builds the reloader and starts the task that watches the configuration file.
fn start_reloader(
    config: &Config,
    source: &Source,
    booted: &Booted,
    wiring: &Wiring,
    runtime: &Handle,
) -> (Arc<Reloader>, Option<Task<()>>) {
    let Wiring { metrics, diagnostics, .. } = wiring;
    let task = source
        .file
        .clone()
        .map(|file| runtime.spawn(config_check::watch(file.into(), metrics.clone(), diagnostics.clone())));
    let reloader = Reloader::new(
        source.file.clone(),
        config.clone(),
        booted.founding.settings().clone(),
        booted.guard.clone(),
        source.log.clone(),
        wiring.reload_targets(),
        booted.budget,
    );
    (Arc::new(reloader.renewing(booted.network.certificates.clone())), task)
}

/// Starts the periodic tasks, and the one that answers inquiries.
fn start_watches(
    config: &Config,
    booted: &Booted,
    context: &Arc<WatchContext>,
    log: Arc<LogLevel>,
    runtime: &Handle,
) -> Vec<Task<()>> {
    let founding = &booted.founding;
    let cluster = (founding.settings().cluster().to_owned(), founding.cluster_id());
    vec![
        runtime.spawn(sys_topics::run(context.clone(), config.sys.interval)),
        runtime.spawn(inquiry::run(context.inquiry.clone())),
        runtime.spawn(sampler::run(context.clone(), log)),
        runtime.spawn(token_secrets::watch(context.clone())),
        runtime.spawn(flows::watch(context.clone())),
        runtime.spawn(key_sets::watch(context.clone())),
        runtime.spawn(admission::watch(context.health.clone())),
        runtime.spawn(split_cluster::Watch::new(config, cluster).run(context.clone())),
    ]
}

/// Starts the span exporter if a collector is configured.
fn start_exporter(
    config: &Config,
    booted: &Booted,
    spans: mpsc::Receiver<Span>,
    runtime: &Handle,
) -> Option<(watch::Sender<bool>, Task<()>)> {
    let endpoint = config.telemetry.otlp_endpoint.clone()?;
    let resource = vec![
        ("service.name", "quorate".to_owned()),
        ("service.version", env!("CARGO_PKG_VERSION").to_owned()),
        ("service.instance.id", config.node.name.clone()),
        ("quorate.cluster", booted.founding.settings().cluster().to_owned()),
    ];
    let exporter = Exporter { spans, endpoint, resource, metrics: booted.metrics.clone() };
    let (no_more, told) = watch::channel(false);
    Some((no_more, runtime.spawn(exporter.run(told))))
}

#[cfg(test)]
mod tests;
