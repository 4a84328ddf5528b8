//! A fresh cluster of one build, and one load on it.
//!
//! Invariants: its nodes end with it. Limits: Linux, whose `/proc` has their CPU time and memory.

use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::workloads::Load;
use crate::process::{self, Running};

/// Away from those of a development cluster, and below the ports that Linux gives to clients.
const PORTS: [&str; 4] = ["--mqtt-port", "21883", "--admin-port", "29883"];

/// Nodes that are ready still balance their leaders, and fill a spare segment of the log.
const SETTLING: Duration = Duration::from_millis(3500);

const REST: Duration = Duration::from_secs(4);

pub struct Cluster {
    _dev: Running,
    brokers: Vec<String>,
    pids: Vec<String>,
}

impl Cluster {
    /// Replaces the data in this folder.
    pub fn start(program: &Path, nodes: u16, folder: &Path) -> Result<Cluster> {
        fs::create_dir_all(folder).with_context(|| format!("create {}", folder.display()))?;
        let log = folder.join("nodes.log");
        let mut command = Command::new(program);
        command.args(["dev", "--fresh", "--json", "--nodes", &nodes.to_string()]).args(PORTS);
        command.arg("--dir").arg(folder.join("nodes"));
        command.stdout(Stdio::piped()).stderr(File::create(&log).context("create the nodes' log")?);
        let mut dev = Running(command.spawn().context("start the nodes")?);
        let mut line = String::new();
        BufReader::new(dev.0.stdout.as_mut().context("read from the nodes")?).read_line(&mut line)?;
        let ready: Value = serde_json::from_str(&line)
            .with_context(|| format!("the nodes did not become ready; see {}", log.display()))?;
        let of_nodes = |field: &str| -> Vec<String> {
            let nodes = ready.get("nodes").and_then(Value::as_array).into_iter().flatten();
            nodes.filter_map(|node| Some(node.get(field)?.to_string().replace('"', ""))).collect()
        };
        let_pass(SETTLING);
        Ok(Cluster { brokers: of_nodes("mqtt"), pids: of_nodes("pid"), _dev: dev })
    }

    /// The result of a load, whose clients are this program, and the memory of the largest node after it.
    pub fn measure(&self, load: &Load, clients: &Path) -> Result<Value> {
        let mut result = self.run(load, clients)?;
        let fields = result.as_object_mut().context("read the result as an object")?;
        for (field, line) in [("resident_bytes", "VmRSS:"), ("peak_bytes", "VmHWM:")] {
            fields
                .insert(field.to_owned(), json!(self.pids.iter().filter_map(|pid| memory(pid, line)).max()));
        }
        Ok(result)
    }

    fn run(&self, load: &Load, clients: &Path) -> Result<Value> {
        let command = |name: &str, nodes: usize| {
            let brokers = self.brokers.get(..nodes).unwrap_or_default().join(",");
            let mut command = Command::new(clients);
            command.args([name, "--output", "json", "--brokers", &brokers]);
            command
        };
        let bench = |arguments: &str, nodes: usize| {
            let mut bench = command("bench", nodes);
            bench.args(arguments.split(' ')).args(["--server-pids", &self.pids.join(",")]);
            bench
        };
        match load {
            Load::Spread(arguments) => result_of(&mut bench(arguments, self.brokers.len())),
            Load::First(arguments) => result_of(&mut bench(arguments, 1)),
            Load::Lossy(arguments) => result_despite_losses(&mut bench(arguments, self.brokers.len())),
            Load::Rest => self.rest(),
            Load::Kill => self.kill_during(command("verify", self.brokers.len()).args(["--duration", "3s"])),
        }
    }

    fn rest(&self) -> Result<Value> {
        let (before, began) = (self.run_time()?, Instant::now());
        let_pass(REST);
        let spent = self.run_time()?.saturating_sub(before);
        Ok(json!({ "cpu_percent": 100.0 * spent.div_duration_f64(began.elapsed()) }))
    }

    /// Of all threads. The ticks of 10 ms that `quorate bench` counts are too coarse for a node at rest.
    fn run_time(&self) -> Result<Duration> {
        let mut sum = Duration::ZERO;
        for pid in &self.pids {
            for thread in fs::read_dir(format!("/proc/{pid}/task")).context("list a node's threads")? {
                let path = thread?.path().join("schedstat");
                let text = fs::read_to_string(&path).with_context(|| format!("read {}", path.display()))?;
                sum += Duration::from_nanos(text.split(' ').next().unwrap_or_default().parse()?);
            }
        }
        Ok(sum)
    }

    fn kill_during(&self, verify: &mut Command) -> Result<Value> {
        let first = self.pids.first().context("find the first node")?;
        std::thread::scope(|scope| {
            let killing = scope.spawn(|| {
                let_pass(Duration::from_secs(1));
                process::output(Command::new("kill").args(["-KILL", first]))
            });
            let result = result_of(verify)?;
            ensure!(killing.join().is_ok_and(|killed| killed.is_ok()), "could not kill process {first}");
            Ok(result)
        })
    }
}

/// Bytes in a line of a process's status. A node that was killed has none.
fn memory(pid: &str, name: &str) -> Option<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix(name))?;
    Some(line.split_whitespace().next()?.parse::<u64>().ok()? * 1024)
}

fn result_of(command: &mut Command) -> Result<Value> {
    serde_json::from_str(&process::output(command)?)
        .with_context(|| format!("read the result of {command:?}"))
}

/// A bench that has lost messages fails, but still prints its result.
fn result_despite_losses(bench: &mut Command) -> Result<Value> {
    let ended = bench.stdin(Stdio::null()).output().with_context(|| format!("start {bench:?}"))?;
    serde_json::from_slice(&ended.stdout).with_context(|| {
        format!("{bench:?} ended with {}: {}", ended.status, String::from_utf8_lossy(&ended.stderr).trim())
    })
}

#[expect(clippy::disallowed_methods, reason = "the time itself is a part of the measurement")]
fn let_pass(time: Duration) {
    std::thread::sleep(time);
}
