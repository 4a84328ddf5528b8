//! `quorate dev`: a cluster on this machine, one process of this program per node.
//!
//! Owns: starting and ending the processes, waiting until they are ready.
//! Does not: restart a node that exited; users kill nodes to watch the failover.
//! Invariants: no node outlives this command: each holds a pipe from it and ends when the pipe closes.
//! Limits: DEV_NODES_MAX, DEV_STOP_WAIT_MAX.

mod cert;
mod layout;
mod logs;
mod secure;
mod sites;
mod welcome;

use std::fs::File;
use std::net::SocketAddr;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::PathBuf;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use anyhow::{Context, anyhow};
use clap::Args;
use quorate_api::Readiness;
use rustix::process::{Pid, Signal, kill_process};
use serde::Serialize;
use tokio::process::{Child, ChildStdin, Command};
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinSet;

use crate::exit::{Exit, Failure, Outcome};
use crate::limits::DEV_STOP_WAIT_MAX;
use crate::{http, output};
use secure::Secrets;
use welcome::Welcome;

/// Flags of `quorate dev`.
#[derive(Args, Debug)]
#[command(after_help = "\
All nodes listen on 127.0.0.1, on consecutive ports: MQTT from --mqtt-port, admin from --admin-port, peers from \
--mqtt-port + 10000, and WebSocket from 8083 (or from --mqtt-port + 1000 if that is not 1883).
Each node logs to DIR/nI/quorate.log; warnings and errors also appear on the terminal.
Restart a killed node with: quorate serve --config DIR/nI/quorate.toml")]
pub struct DevArgs {
    /// Number of nodes
    #[arg(long, default_value_t = 3)]
    nodes: u16,
    /// With 2, start two clusters of that many nodes, east and west, and their arbiter. The ports of west are 10 higher
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=2))]
    sites: u8,
    /// Directory for configuration, certificates and data; kept between runs
    #[arg(long, default_value = "./quorate-dev")]
    dir: PathBuf,
    /// MQTT port of the first node
    #[arg(long, default_value_t = layout::MQTT_PORT)]
    mqtt_port: u16,
    /// Admin port of the first node
    #[arg(long, default_value_t = 9883)]
    admin_port: u16,
    /// Delete the node directories, certificates and secrets first
    #[arg(long)]
    fresh: bool,
    /// Enforce access rules: start with a user, a role and an administrator's token, whose secrets are kept in DIR
    #[arg(long)]
    secure: bool,
    /// Print one line of JSON when the cluster is ready, and the full logs on standard error
    #[arg(long)]
    json: bool,
}

/// The line that `--json` prints.
#[derive(Serialize)]
struct Ready<'a> {
    nodes: Vec<ReadyNode<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    secure: Option<&'a Secrets>,
    #[serde(skip_serializing_if = "Option::is_none")]
    arbiter_pid: Option<u32>,
}

#[derive(Serialize)]
struct ReadyNode<'a> {
    name: &'a str,
    pid: u32,
    mqtt: String,
    admin: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    site: Option<&'a str>,
}

/// A started node. `_pipe` is the standard input that the node watches.
struct Node {
    plan: layout::NodePlan,
    pid: u32,
    ended: bool,
    _pipe: Option<ChildStdin>,
}

type Ended = JoinSet<(usize, std::io::Result<ExitStatus>)>;

/// Runs the command until it is interrupted or every node has ended.
pub async fn run(args: DevArgs) -> Outcome {
    let plans = prepare(&args)?;
    let mut terminate = signal(SignalKind::terminate()).context("listen for SIGTERM")?;
    let mut interrupt = signal(SignalKind::interrupt()).context("listen for SIGINT")?;
    let arbiter = plans
        .first()
        .and_then(|plan| plan.site.as_ref())
        .map(|site| start_arbiter(&args, site.arbiter))
        .transpose()?;
    let (mut nodes, mut ended) = start(&args, plans)?;
    let outcome = tokio::select! {
        outcome = watch(&args, &mut nodes, &mut ended, arbiter.as_ref().and_then(Child::id)) => outcome,
        _ = interrupt.recv() => Ok(()),
        _ = terminate.recv() => Ok(()),
    };
    stop(&mut nodes, &mut ended).await;
    outcome
}

/// Plans the ports and writes the directory.
fn prepare(args: &DevArgs) -> Outcome<Vec<layout::NodePlan>> {
    let plan = if args.sites == 1 { layout::plan } else { sites::plan };
    let plans = plan(args.nodes, args.mqtt_port, args.admin_port).map_err(Failure::usage)?;
    let taken = layout::taken(&plans);
    if !taken.is_empty() {
        return Err(Failure::usage(format!("some ports are taken:\n  {}", taken.join("\n  ")))
            .hint("stop the process that uses them, or choose others with --mqtt-port and --admin-port"));
    }
    if args.fresh {
        layout::remove(&args.dir)?;
    }
    if !plans.iter().any(|plan| plan.dir(&args.dir).join(layout::DATA_DIR).exists()) {
        Secrets::in_dir(&args.dir).remove()?;
    }
    layout::write(&args.dir, &plans).map_err(|error| {
        Failure::new(Exit::Usage, error.context(format!("cannot reuse {}", args.dir.display())))
            .hint("repeat the flags it was created with, choose another --dir, or start over with --fresh")
    })?;
    if args.sites > 1 {
        sites::ensure_secrets(&args.dir, &plans)?;
        return Ok(plans);
    }
    secure::ensure_key(&args.dir.join(layout::KEY_FILE))?;
    if plans.len() > 1 {
        let names: Vec<String> = plans.iter().map(|plan| plan.name.clone()).collect();
        cert::ensure(&args.dir.join("tls"), &names)?;
    }
    Ok(plans)
}

/// The arbiter ends when it is dropped.
fn start_arbiter(args: &DevArgs, bind: SocketAddr) -> Outcome<Child> {
    if let Err(error) = std::net::TcpListener::bind(bind) {
        return Err(Failure::usage(format!("the arbiter needs {bind}: {error}"))
            .hint("choose other ports with --mqtt-port"));
    }
    let mut command = Command::new(std::env::current_exe().context("find this program")?);
    command.args(sites::arbiter_arguments(&args.dir, bind)).arg("--exit-with-parent").process_group(0);
    command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped()).kill_on_drop(true);
    let mut child = command.spawn().context("start the arbiter")?;
    let log = args.dir.join("arbiter.log");
    let log = (!args.json).then(|| File::create(&log).with_context(|| format!("create {}", log.display())));
    logs::forward(layout::ARBITER, child.stderr.take(), log.transpose()?);
    Ok(child)
}

fn start(args: &DevArgs, plans: Vec<layout::NodePlan>) -> anyhow::Result<(Vec<Node>, Ended)> {
    let program = std::env::current_exe().context("find this program")?;
    let mut nodes = Vec::new();
    let mut ended = Ended::new();
    for (at, plan) in plans.into_iter().enumerate() {
        let log = plan.dir(&args.dir).join(layout::LOG_FILE);
        let create = || File::create(&log).with_context(|| format!("create {}", log.display()));
        // A script that asks for JSON reads the whole log from standard error.
        let log = (!args.json).then(create).transpose()?;
        let mut command = std::process::Command::new(&program);
        command.arg("serve").arg("--config").arg(plan.config_file(&args.dir)).arg("--exit-with-parent");
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        // Its own process group: Ctrl-C reaches this command only, which then ends the nodes in order.
        command.process_group(0);
        // If this function fails half way, the pipes close and the nodes started so far end.
        let mut child = Command::from(command).spawn().with_context(|| format!("start {}", plan.name))?;
        let pid = child.id().context("a child that was not waited for has a process id")?;
        logs::forward(&plan.label(), child.stdout.take(), None);
        logs::forward(&plan.label(), child.stderr.take(), log);
        nodes.push(Node { plan, pid, ended: false, _pipe: child.stdin.take() });
        ended.spawn(wait(at, child));
    }
    Ok((nodes, ended))
}

async fn wait(at: usize, mut child: Child) -> (usize, std::io::Result<ExitStatus>) {
    (at, child.wait().await)
}

/// Waits until every node is ready, says so, then reports the nodes that end until none is left.
async fn watch(args: &DevArgs, nodes: &mut [Node], ended: &mut Ended, arbiter_pid: Option<u32>) -> Outcome {
    let admins: Vec<(String, String)> =
        nodes.iter().map(|node| (node.plan.label(), admin_url(node))).collect();
    let active = tokio::select! {
        active = all_ready(&admins) => active,
        Some(end) = ended.join_next() => {
            let (at, status) = end.context("wait for a node")?;
            let name = mark_ended(nodes, at);
            let error = anyhow!("{name} {} before the cluster was ready", describe(status));
            return Err(Failure::from(error).hint("see its log above"));
        }
    };
    if let Some(admin) = active.filter(|_| args.secure) {
        let hint = "if the token in the cluster's directory was changed or lost, start over with --fresh";
        Secrets::in_dir(&args.dir).establish(admin).await.map_err(|failure| failure.hint(hint))?;
    }
    let welcome = Welcome::new(&args.dir)?;
    announce(args, &welcome, nodes, arbiter_pid)?;
    while let Some(end) = ended.join_next().await {
        let (at, status) = end.context("wait for a node")?;
        let name = mark_ended(nodes, at);
        if let Some(node) = nodes.get(at) {
            eprintln!(
                "{name} {}. Start it again with: {}",
                describe(status),
                welcome.serve_command(&node.plan)
            );
        }
    }
    Err(Failure::from(anyhow!("every node has exited")).hint("see their logs above, or run `quorate doctor`"))
}

fn admin_url(node: &Node) -> String {
    format!("http://{}", node.plan.admin)
}

fn mark_ended(nodes: &mut [Node], at: usize) -> String {
    nodes.get_mut(at).map_or_else(String::new, |node| {
        node.ended = true;
        node.plan.label()
    })
}

fn describe(status: std::io::Result<ExitStatus>) -> String {
    match status {
        Ok(status) => match (status.code(), status.signal()) {
            (Some(code), _) => format!("exited with code {code}"),
            (None, Some(signal)) => format!("was killed by signal {signal}"),
            (None, None) => "ended".to_owned(),
        },
        Err(error) => format!("has an unknown exit status: {error}"),
    }
}

/// Returns when each node is ready or a standby, with the admin address of a ready one. Says every few seconds what it is waiting for.
async fn all_ready(admins: &[(String, String)]) -> Option<&String> {
    const PAUSE: Duration = Duration::from_millis(50);
    const TOLD_EVERY: Duration = Duration::from_secs(5);
    let (mut told, mut active) = (tokio::time::Instant::now(), None);
    for (name, admin) in admins {
        loop {
            let problem = match http::get(admin, "/readyz").await {
                Ok(response) if response.status == 200 => {
                    active.get_or_insert(admin);
                    break;
                }
                Ok(response) if is_passive(&response.body) => break,
                Ok(response) => unready(&response.body),
                Err(error) => format!("{:#}", anyhow::Error::from(error)),
            };
            if told.elapsed() > TOLD_EVERY {
                told = tokio::time::Instant::now();
                eprintln!("waiting for {name}: {problem}");
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
    active
}

/// Whether a node lacks nothing but an active site, and that is not about to change.
fn is_passive(body: &[u8]) -> bool {
    let is_settled = |reason: &str| reason.ends_with("the standby") || reason.contains("fenced");
    serde_json::from_slice::<Readiness>(body).is_ok_and(|readiness| {
        readiness.failed().all(|clause| clause.name == "site" && is_settled(&clause.reason))
    })
}

/// Why a node says it is not ready.
fn unready(body: &[u8]) -> String {
    match serde_json::from_slice::<Readiness>(body) {
        Ok(readiness) => {
            let reasons: Vec<String> =
                readiness.failed().map(|clause| format!("{}: {}", clause.name, clause.reason)).collect();
            reasons.join(", ")
        }
        Err(_) => String::from_utf8_lossy(body).trim().to_owned(),
    }
}

fn announce(
    args: &DevArgs,
    welcome: &Welcome,
    nodes: &[Node],
    arbiter_pid: Option<u32>,
) -> anyhow::Result<()> {
    if args.json {
        let nodes = nodes.iter().map(|node| ReadyNode {
            name: &node.plan.name,
            pid: node.pid,
            mqtt: node.plan.mqtt.to_string(),
            admin: admin_url(node),
            site: node.plan.site_name(),
        });
        return output::print_json(&Ready { nodes: nodes.collect(), secure: welcome.secrets(), arbiter_pid });
    }
    let nodes: Vec<_> = nodes.iter().map(|node| (&node.plan, node.pid)).collect();
    output::print(&welcome.text(&nodes))
}

/// Asks every node to end, and kills what has not ended in time.
async fn stop(nodes: &mut [Node], ended: &mut Ended) {
    send(nodes, Signal::TERM);
    let all = async {
        while let Some(end) = ended.join_next().await {
            if let Ok((at, _)) = end {
                mark_ended(nodes, at);
            }
        }
    };
    if tokio::time::timeout(DEV_STOP_WAIT_MAX, all).await.is_err() {
        for node in nodes.iter().filter(|node| !node.ended) {
            eprintln!(
                "{} did not stop within {} s and was killed",
                node.plan.name,
                DEV_STOP_WAIT_MAX.as_secs()
            );
        }
        send(nodes, Signal::KILL);
        while ended.join_next().await.is_some() {}
    }
}

/// Signals the nodes that have not been waited for, so that no process id is reused by another process.
fn send(nodes: &[Node], signal: Signal) {
    for node in nodes.iter().filter(|node| !node.ended) {
        if let Some(pid) = i32::try_from(node.pid).ok().and_then(Pid::from_raw)
            && let Err(error) = kill_process(pid, signal)
            && error != rustix::io::Errno::SRCH
        {
            eprintln!("signal {}: {error}", node.plan.name);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reasons_of_an_unready_node_are_named() {
        let body = br#"{"ready":false,"clauses":[{"name":"lease","ok":false,"reason":"no quorum"},
            {"name":"log","ok":true}]}"#;
        assert_eq!(unready(body), "lease: no quorum");
        assert_eq!(unready(b" starting \n"), "starting");
    }

    #[test]
    fn the_json_line_has_the_documented_form() {
        let nodes = vec![ReadyNode {
            name: "n1",
            site: None,
            pid: 7,
            mqtt: "127.0.0.1:1883".into(),
            admin: "http://127.0.0.1:9883".into(),
        }];
        assert_eq!(
            serde_json::to_string(&Ready { nodes, arbiter_pid: None, secure: None }).unwrap(),
            r#"{"nodes":[{"name":"n1","pid":7,"mqtt":"127.0.0.1:1883","admin":"http://127.0.0.1:9883"}]}"#
        );
    }
}
