//! Processes that a test's nodes and databases have started, as `/proc` shows them.
//!
//! Owns: finding and signalling them. Does not: find a process by its name alone; it may belong to another test.

use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};

use crate::wait_for;

/// The running children of a process.
pub fn children(parent: u32) -> Vec<u32> {
    let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    pids.filter(|pid| parent_of(*pid) == Some(parent)).collect()
}

/// The command line of a process; empty when it has ended.
pub fn arguments(pid: u32) -> Vec<String> {
    let line = std::fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    line.split_terminator('\0').map(str::to_owned).collect()
}

/// Whether a process runs or is stopped. A zombie does not count: in a container, nobody may ever wait for an orphan.
pub fn runs(pid: u32) -> bool {
    parent_of(pid).is_some()
}

/// How long the present threads of a process and of its children have run.
pub fn cpu_time(pid: u32) -> Duration {
    let threads = std::fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    let times = threads.filter_map(|thread| {
        let counts = std::fs::read_to_string(thread.path().join("schedstat")).ok()?;
        counts.split(' ').next()?.parse().ok().map(Duration::from_nanos)
    });
    times.chain(children(pid).into_iter().map(cpu_time)).sum()
}

/// Sends a signal by name (`KILL`, `STOP`, `CONT`, `TERM`).
///
/// # Errors
/// When the process is gone.
pub fn signal(pid: u32, signal: &str) -> Result<()> {
    let output = Command::new("kill").args([format!("-{signal}"), pid.to_string()]).output()?;
    ensure!(output.status.success(), "kill -{signal} {pid}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

/// Waits until a process has ended.
///
/// # Errors
/// When it does not in time.
pub fn wait_ended(pid: u32) -> Result<()> {
    wait_for(&format!("process {pid} to end"), || (!runs(pid)).then_some(()))
}

/// `None` when the process has ended.
fn parent_of(pid: u32) -> Option<u32> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // The name before the state may hold spaces and parentheses.
    let mut fields = stat.rsplit_once(')')?.1.split_whitespace();
    fields.next().filter(|state| !["Z", "X"].contains(state))?;
    fields.next()?.parse().ok()
}
