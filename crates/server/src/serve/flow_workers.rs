//! The node's own workers: one child process for each flow that names no `worker`.
//!
//! Owns: the children, and the Unix socket on which they connect. Does not: choose which node's child works a flow.
//! Invariants: a node without such flows has neither; a child ends with its node, even after kill -9, because its standard input
//! closes; a child's crash never touches the node. Limits: `FLOWS_MAX`, `FLOW_RESTART_PAUSE`.
//! See: docs/decisions/0058-flow-sessions.md.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::sync::Arc;

use quorate_config::LogFormat;
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::Command;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::sleep;

use crate::clients::context::ClientContext;
use crate::clients::listener::Listener;
use crate::disk::data_dir::random;
use crate::disk::founding::hex;
use crate::limits::FLOW_RESTART_PAUSE;
use crate::process::logging::LogLevel;

/// What the workers are started with.
pub struct FlowWorkers {
    pub clients: Arc<ClientContext>,
    pub data_dir: PathBuf,
    pub log: Arc<LogLevel>,
    pub log_format: LogFormat,
}

impl FlowWorkers {
    /// Follows the definitions until the node stops, and then waits for the workers' connections to end.
    pub async fn run(self) {
        let mut stopping = self.clients.stopping.subscribe();
        let mut listener = JoinSet::new();
        tokio::select! {
            _ = stopping.wait_for(|stopping| *stopping) => {}
            () = Arc::new(self).follow(&mut listener) => {}
        }
        listener.join_all().await;
    }

    async fn follow(self: Arc<Self>, listener: &mut JoinSet<()>) {
        let mut changed = self.clients.access.changed.subscribe();
        let (mut children, mut running) = (JoinSet::new(), BTreeMap::<String, AbortHandle>::new());
        let mut socket = None;
        loop {
            let wanted = self.wanted();
            if socket.is_none() && !wanted.is_empty() {
                socket = self.listen(listener);
            }
            running.iter().filter(|(name, _)| !wanted.contains(*name)).for_each(|(_, child)| child.abort());
            running.retain(|name, _| wanted.contains(name));
            while children.try_join_next().is_some() {}
            for (name, socket) in wanted.into_iter().zip(socket.iter().cycle()) {
                running
                    .entry(name.clone())
                    .or_insert_with(|| children.spawn(self.clone().keep(name, socket.clone())));
            }
            if changed.changed().await.is_err() {
                return;
            }
        }
    }

    fn wanted(&self) -> BTreeSet<String> {
        let definitions = self.clients.access.definitions.read();
        definitions
            .flows
            .values()
            .filter(|flow| flow.worker.is_none())
            .map(|flow| flow.name.clone())
            .collect()
    }

    /// Opens the socket. The data folder may not do: a socket's path is short, and some file systems have no sockets.
    fn listen(&self, tasks: &mut JoinSet<()>) -> Option<PathBuf> {
        let spare =
            random::<8>().map(|name| std::env::temp_dir().join(format!("quorate-{}.sock", hex(&name))));
        let mut errors = Vec::new();
        for path in [self.data_dir.join("flows.sock")].into_iter().chain(spare.ok()) {
            match Listener::bind_for_workers(path.clone()) {
                Ok(listener) => {
                    tasks.spawn(listener.run(self.clients.clone()));
                    return Some(path);
                }
                Err(error) => errors.push(error.to_string()),
            }
        }
        tracing::error!(
            errors = errors.join("; "),
            "this node works no flows: it cannot open a socket for its workers"
        );
        None
    }

    /// Keeps one worker running. Dropping the future kills it.
    async fn keep(self: Arc<Self>, flow: String, socket: PathBuf) {
        loop {
            let ended = self.start(&flow, &socket).await;
            sleep(FLOW_RESTART_PAUSE).await;
            // Still here: neither the flow nor the node was about to end.
            match ended {
                Ok(status) => tracing::warn!(flow, %status, "a flow's worker has ended; starting another"),
                Err(error) => tracing::error!(flow, %error, "cannot start a flow's worker; trying again"),
            }
        }
    }

    async fn start(&self, flow: &str, socket: &Path) -> io::Result<ExitStatus> {
        let format = match self.log_format {
            LogFormat::Text => "text",
            LogFormat::Json => "json",
        };
        let mut command = own_program()?;
        command.args(["flow", "run", flow, "--unix"]).arg(socket);
        command.args(["--child", "--log-format", format, "--log-level", &self.log.now().0]);
        let mut hang_up = signal(SignalKind::hangup())?;
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::null()).kill_on_drop(true).spawn()?;
        // `wait` would close it.
        let _stdin = child.stdin.take();
        let pid = child.id().and_then(|id| Pid::from_raw(i32::try_from(id).ok()?));
        loop {
            tokio::select! {
                status = child.wait() => return status,
                // The worker shares the log file, which may have been moved. If the signal fails, the worker has ended.
                Some(()) = hang_up.recv() => drop(pid.map(|pid| kill_process(pid, Signal::HUP))),
            }
        }
    }
}

/// This very program, even if a package upgrade has replaced its file.
fn own_program() -> io::Result<Command> {
    let path = std::env::current_exe()?;
    let is_replaced = cfg!(target_os = "linux") && !path.exists();
    let mut command = Command::new(if is_replaced { Path::new("/proc/self/exe") } else { &path });
    command.arg0("quorate");
    Ok(command)
}
