//! The threads of a node: worker, log writer, checkpoint writer, compaction, and the watches of memory and disk.
//!
//! Invariants: the worker ends before the checkpoint writer, and that before the log writer, so that each can finish its work.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::thread::JoinHandle;

use quorate_config::Config;
use quorate_node::node::Node;
use quorate_storage::Log;
use tokio::runtime::Handle;

use crate::disk::checkpoint_writer::{CheckpointJob, CheckpointWriter};
use crate::disk::compaction::{Compaction, SiteKeep};
use crate::disk::log_writer::{LogJob, LogWriter};
use crate::disk::snapshots::{SnapshotSender, SnapshotSource, Staged, send_places};
use crate::limits::{CHECKPOINT_JOBS_MAX, LOG_BATCHES_MAX, LOOK_EVERY, SITE_KEEP_FREE_BYTES};
use crate::process::clock::until_beat;
use crate::serve::boot::Booted;
use crate::serve::error::StartError;
use crate::serve::wiring::Wiring;
use crate::watch::context::WatchContext;
use crate::watch::data_dir::FolderWatch;
use crate::watch::{disk_space, memory};
use crate::worker::event_loop::Worker;
use crate::worker::waiter::Waiter;

/// The running threads, each with the channel that stops it.
pub struct Threads {
    worker: JoinHandle<()>,
    log: (SyncSender<LogJob>, JoinHandle<()>),
    checkpoint_writer: (SyncSender<CheckpointJob>, JoinHandle<()>),
    compaction: (SyncSender<()>, JoinHandle<()>),
    memory: (SyncSender<()>, JoinHandle<()>),
    disk_watch: (SyncSender<()>, JoinHandle<()>),
}

/// The recovered storage that the threads take over.
pub struct Storage {
    pub log: Log,
    pub snapshots: SnapshotSource,
    /// Snapshots that were received and wait to be installed.
    pub staged: Arc<Staged>,
}

impl Threads {
    /// Starts all threads, the worker last.
    pub fn start(
        config: &Config,
        booted: &Booted,
        wiring: &Wiring,
        watched: Arc<WatchContext>,
        node: Node,
        storage: Storage,
        runtime: &Handle,
    ) -> Result<Threads, StartError> {
        let waiter = Waiter::new(booted.network.worker_runtime.clone()).map_err(StartError::Thread)?;
        let (log_sender, log_jobs) = sync_channel(LOG_BATCHES_MAX);
        let (shortenings, shortenings_asked) = sync_channel(1);
        let checkpoints = checkpoint_writer(booted, wiring, &storage, log_sender.clone(), runtime);
        let compaction = Compaction {
            log_bytes_target: config.storage.log_bytes_target,
            site_keep: config.site.as_ref().map(|site| SiteKeep {
                bytes_max: site.keep_bytes,
                free_bytes_min: config.storage.disk_soft_bytes + SITE_KEEP_FREE_BYTES,
                disk: booted.folder.disk.clone(),
            }),
            log: log_sender.clone(),
            shortenings,
            inbox: wiring.inbox.clone(),
            bodies: storage.log.bodies(),
            reserve: booted.reserve.clone(),
            backup_views: wiring.backup_views.clone(),
            metrics: wiring.metrics.clone(),
        };
        let (inbox, metrics) = (wiring.inbox.clone(), wiring.metrics.clone());
        let writer = LogWriter::new(storage.log, inbox, metrics, booted.reserve.clone(), shortenings_asked);

        let log = (log_sender, spawn("log", move || writer.run(&log_jobs))?);
        let checkpoint_writer =
            spawn_with_queue("keeper", CHECKPOINT_JOBS_MAX, move |jobs| checkpoints.run(jobs))?;
        let compaction = spawn_with_queue("compaction", 1, move |stop| compaction.run(stop))?;
        let (resources, metrics, clock) = (wiring.resources.clone(), wiring.metrics.clone(), wiring.clock);
        let memory = spawn_with_queue("memory", 1, move |stop| {
            memory::watch(&resources.memory, &metrics, clock, stop)
        })?;
        let disk_watch = spawn_with_queue("disk-watch", 1, disk_watch(config, booted, watched))?;
        let worker = Worker::new(node, wiring.worker(), log.0.clone(), checkpoint_writer.0.clone());
        let worker = spawn("worker", move || worker.run(waiter))?;
        Ok(Threads { worker, log, checkpoint_writer, compaction, memory, disk_watch })
    }

    /// Waits for the worker, which must have been told to stop, then stops the other threads.
    pub fn stop(self) {
        join("worker", self.worker);
        drop(self.compaction.0);
        drop(self.memory.0);
        // A thread that has ended already needs no word.
        let _ended_already = self.checkpoint_writer.0.send(CheckpointJob::Stop);
        join("keeper", self.checkpoint_writer.1);
        let _ended_already = self.log.0.send(LogJob::Stop);
        join("log", self.log.1);
        join("compaction", self.compaction.1);
        join("memory", self.memory.1);
        // Last, because the writers may need it to release the reserve.
        drop(self.disk_watch.0);
        join("disk-watch", self.disk_watch.1);
    }
}

/// Both checks can block. As tasks, each would wake two or three threads of an idle node.
fn disk_watch(
    config: &Config,
    booted: &Booted,
    watched: Arc<WatchContext>,
) -> impl FnOnce(&Receiver<()>) + use<> {
    let folder = FolderWatch { path: config.node.data_dir.clone(), lock: booted.folder.lock.clone() };
    let (disk, reserve) = (booted.folder.disk.clone(), booted.reserve.clone());
    move |stop| loop {
        folder.look();
        disk_space::look(&watched, disk.as_ref(), &reserve);
        if stop.recv_timeout(until_beat(LOOK_EVERY)) != Err(RecvTimeoutError::Timeout) {
            return;
        }
    }
}

fn checkpoint_writer(
    booted: &Booted,
    wiring: &Wiring,
    storage: &Storage,
    log: SyncSender<LogJob>,
    runtime: &Handle,
) -> CheckpointWriter {
    let sender = wiring.links.clone().map(|links| SnapshotSender {
        source: storage.snapshots.clone(),
        links,
        metrics: wiring.metrics.clone(),
        runtime: runtime.clone(),
        places: send_places(),
    });
    CheckpointWriter {
        checkpoints: storage.snapshots.checkpoints.clone(),
        bodies: storage.log.bodies(),
        staged: storage.staged.clone(),
        backup_views: wiring.backup_views.clone(),
        sender,
        identity: booted.folder.identity.clone(),
        disk: booted.folder.disk.clone(),
        reserve: booted.reserve.clone(),
        local: booted.network.local.clone(),
        log,
        inbox: wiring.inbox.clone(),
        metrics: wiring.metrics.clone(),
    }
}

fn spawn_with_queue<T: Send + 'static>(
    name: &str,
    capacity: usize,
    run: impl FnOnce(&Receiver<T>) + Send + 'static,
) -> Result<(SyncSender<T>, JoinHandle<()>), StartError> {
    let (sender, receiver) = sync_channel(capacity);
    Ok((sender, spawn(name, move || run(&receiver))?))
}

fn join(name: &str, thread: JoinHandle<()>) {
    if thread.join().is_err() {
        tracing::error!(thread = name, "a thread panicked");
    }
}

fn spawn(name: &str, run: impl FnOnce() + Send + 'static) -> Result<JoinHandle<()>, StartError> {
    std::thread::Builder::new().name(name.to_owned()).spawn(run).map_err(StartError::Thread)
}
