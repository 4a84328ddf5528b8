//! The node's own workers, for the flows that name no `worker`: one child process for each table, and one for all bridges.
//!
//! Owns: the children, and the Unix socket on which they connect. Does not: choose which node's child works a flow, except that
//! MQTT bridges that meet each other go to the leader of control, because they count copies in one process.
//! Invariants: a node without flows has neither, and one at a passive site has no child; a child ends with its node, even after kill -9, because its standard input
//! closes; a child's crash never touches the node.
//! Limits: `FLOWS_MAX`, `BRIDGES_MAX`, `FLOW_RESTART_PAUSE`, `FLOW_CRASH_KEPT`, `FLOW_LEADERLESS_KEPT`.
//! See: docs/decisions/0058-flow-sessions.md.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Duration;

use quorate_config::LogFormat;
use quorate_flow::definition::mqtt::MqttBridge;
use quorate_flow::definition::{Bridge, Flow};
use quorate_state::CONTROL;
use rustix::process::{Pid, Signal, kill_process};
use tokio::io::AsyncWriteExt;
use tokio::process::ChildStdin;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet, spawn_blocking};
use tokio::time::{Instant, sleep};

use crate::clients::context::ClientContext;
use crate::clients::listener::Listener;
use crate::disk::data_dir::random;
use crate::disk::founding::hex;
use crate::inbox::question::{Question, ask_own};
use crate::limits::{FLOW_CRASH_KEPT, FLOW_LEADERLESS_KEPT, FLOW_RESTART_PAUSE, LOOK_EVERY};
use crate::process::logging::LogLevel;
use crate::process::program;

/// What the workers are started with.
pub struct FlowWorkers {
    pub clients: Arc<ClientContext>,
    pub data_dir: PathBuf,
    pub key_file: Option<PathBuf>,
    pub log: Arc<LogLevel>,
    pub log_format: LogFormat,
}

/// What one child works.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Job {
    Table(String),
    /// Those that its standard input lists.
    Bridges,
}

/// The flows that the nodes work.
#[derive(Default)]
struct Wanted {
    tables: Vec<String>,
    bridges: Vec<String>,
    mqtt: Vec<(String, MqttBridge)>,
    /// The MQTT bridges that meet another one.
    meeting: BTreeSet<String>,
    /// The dead letters of every bridge are read through the socket, whoever works it.
    needs_socket: bool,
}

/// When one job's worker is started again.
#[derive(Default)]
struct Restarts {
    crashed_at: Option<Instant>,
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
        let (mut children, mut running) = (JoinSet::new(), BTreeMap::<Job, AbortHandle>::new());
        let (socket, mut led_at) = (&self.clients.diagnostics.flows.socket, None);
        let listed = watch::Sender::new(String::new());
        let mut wanted = self.wanted(Wanted::default()).await;
        loop {
            if socket.get().is_none()
                && wanted.needs_socket
                && let Some(path) = self.listen(listener)
            {
                socket.get_or_init(|| path);
            }
            let leads = !wanted.meeting.is_empty() && self.leads(&mut led_at).await;
            let here = wanted.bridges.iter().filter(|name| leads || !wanted.meeting.contains(*name));
            let line = here.map(String::as_str).collect::<Vec<_>>().join(" ");
            let tables = wanted.tables.iter().cloned().map(Job::Table);
            let mut jobs: BTreeSet<Job> = tables.chain((!line.is_empty()).then_some(Job::Bridges)).collect();
            if self.clients.drain.is_passive() {
                jobs.clear();
            }
            if *listed.borrow() != line {
                listed.send_replace(line);
            }
            running.iter().filter(|(job, _)| !jobs.contains(*job)).for_each(|(_, child)| child.abort());
            running.retain(|job, _| jobs.contains(job));
            while children.try_join_next().is_some() {}
            for (job, socket) in jobs.into_iter().zip(socket.get().into_iter().cycle()) {
                running.entry(job.clone()).or_insert_with(|| {
                    children.spawn(self.clone().keep(job, socket.clone(), listed.subscribe()))
                });
            }
            tokio::select! {
                changed = changed.changed() => match changed {
                    Ok(()) => wanted = self.wanted(wanted).await,
                    Err(_) => return,
                },
                () = self.clients.drain.site_turned.notified() => {}
                () = sleep(LOOK_EVERY), if !wanted.meeting.is_empty() => {}
            }
        }
    }

    async fn wanted(&self, before: Wanted) -> Wanted {
        let mut wanted = Wanted::of(self.clients.access.definitions.read().flows.values());
        wanted.meeting = if wanted.mqtt == before.mqtt {
            before.meeting
        } else {
            // It compares every rule with every other. It fails only while the runtime ends.
            let mqtt = wanted.mqtt.clone();
            spawn_blocking(move || meeting(&mqtt)).await.unwrap_or_default()
        };
        wanted
    }

    /// Whether this node leads control, or did a moment ago and knows no successor.
    async fn leads(&self, led_at: &mut Option<Instant>) -> bool {
        let status = ask_own(&self.clients.inbox, Question::Status).await;
        let is_leader = status.and_then(|status| {
            let leader = status.groups.iter().find(|group| group.group == CONTROL)?.leader?;
            Some(leader == status.id)
        });
        if let Some(is_leader) = is_leader {
            *led_at = is_leader.then(Instant::now);
        }
        led_at.is_some_and(|at| at.elapsed() < FLOW_LEADERLESS_KEPT)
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
    async fn keep(self: Arc<Self>, job: Job, socket: PathBuf, mut listed: watch::Receiver<String>) {
        let flow = match &job {
            Job::Table(name) => name,
            Job::Bridges => "(bridges)",
        };
        let mut restarts = Restarts::default();
        loop {
            let ended = self.start(&job, &socket, &mut listed).await;
            sleep(restarts.pause(ended.as_ref().ok().copied(), Instant::now())).await;
            // Still here: it has crashed, or neither the flow nor the node was about to end.
            match ended {
                Ok(status) => tracing::warn!(flow, %status, "a flow's worker has ended; starting another"),
                Err(error) => tracing::error!(flow, %error, "cannot start a flow's worker; trying again"),
            }
        }
    }

    async fn start(
        &self,
        job: &Job,
        socket: &Path,
        listed: &mut watch::Receiver<String>,
    ) -> io::Result<ExitStatus> {
        let format = match self.log_format {
            LogFormat::Text => "text",
            LogFormat::Json => "json",
        };
        let mut command = program::child(self.key_file.as_deref())?;
        let flows = match job {
            Job::Table(name) => name,
            Job::Bridges => "--listed",
        };
        command.args(["flow", "run", flows, "--unix"]).arg(socket);
        command.args(["--child", "--log-format", format, "--log-level", &self.log.now().0]);
        let mut hang_up = signal(SignalKind::hangup())?;
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::null()).spawn()?;
        // `wait` would close it.
        let mut stdin = child.stdin.take();
        let mut listing = std::pin::pin!(async {
            if let (Job::Bridges, Some(stdin)) = (job, &mut stdin) {
                list(stdin, listed).await;
            }
            std::future::pending::<Infallible>().await
        });
        let pid = child.id().and_then(|id| Pid::from_raw(i32::try_from(id).ok()?));
        loop {
            tokio::select! {
                status = child.wait() => return status,
                never = &mut listing => match never {},
                // The worker shares the log file, which may have been moved. If the signal fails, the worker has ended.
                Some(()) = hang_up.recv() => drop(pid.map(|pid| kill_process(pid, Signal::HUP))),
            }
        }
    }
}

impl Restarts {
    /// A worker that crashes is replaced at once. If it keeps crashing, the pause lets another node's worker take the session.
    /// `status` is `None` if it did not start.
    fn pause(&mut self, status: Option<ExitStatus>, now: Instant) -> Duration {
        let has_crashed = status.is_some_and(|status| status.signal().is_some());
        let is_first =
            has_crashed && self.crashed_at.replace(now).is_none_or(|at| now >= at + FLOW_CRASH_KEPT);
        if is_first { Duration::ZERO } else { FLOW_RESTART_PAUSE }
    }
}

impl Wanted {
    fn of<'a>(flows: impl Iterator<Item = &'a Flow>) -> Wanted {
        let mut wanted = Wanted::default();
        for flow in flows {
            wanted.needs_socket |= flow.worker.is_none() || flow.bridge().is_some();
            match flow.bridge() {
                _ if flow.worker.is_some() => {}
                None => wanted.tables.push(flow.name.clone()),
                Some(bridge) => {
                    wanted.bridges.push(flow.name.clone());
                    if let Bridge::Mqtt(mqtt @ MqttBridge { publisher: None, .. }) = bridge {
                        wanted.mqtt.push((flow.name.clone(), mqtt.clone()));
                    }
                }
            }
        }
        wanted
    }
}

fn meeting(bridges: &[(String, MqttBridge)]) -> BTreeSet<String> {
    let meets = |(name, bridge): &&(String, MqttBridge)| {
        bridges.iter().any(|(other_name, other)| other_name != name && bridge.meets(other))
    };
    bridges.iter().filter(meets).map(|(name, _)| name.clone()).collect()
}

/// Writes each list of bridges as one line. If that fails, the child has ended.
async fn list(stdin: &mut ChildStdin, listed: &mut watch::Receiver<String>) {
    loop {
        let line = format!("{}\n", *listed.borrow_and_update());
        if stdin.write_all(line.as_bytes()).await.is_err() || listed.changed().await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_crash_in_a_while_is_followed_by_no_pause() {
        let killed = Some(ExitStatus::from_raw(Signal::KILL.as_raw()));
        let failed = Some(ExitStatus::from_raw(1 << 8));
        let (mut restarts, mut now) = (Restarts::default(), Instant::now());
        for (step, (after, status, pause)) in [
            (Duration::ZERO, None, FLOW_RESTART_PAUSE),
            (Duration::ZERO, Some(ExitStatus::default()), FLOW_RESTART_PAUSE),
            (Duration::ZERO, failed, FLOW_RESTART_PAUSE),
            (Duration::ZERO, killed, Duration::ZERO),
            (FLOW_CRASH_KEPT / 2, killed, FLOW_RESTART_PAUSE),
            (FLOW_CRASH_KEPT / 2, killed, FLOW_RESTART_PAUSE),
            (FLOW_CRASH_KEPT, killed, Duration::ZERO),
        ]
        .into_iter()
        .enumerate()
        {
            now += after;
            assert_eq!(restarts.pause(status, now), pause, "step {step}");
        }
    }
}
