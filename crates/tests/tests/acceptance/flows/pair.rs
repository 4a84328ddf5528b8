//! Two `tdsim` processes on one file, as the primary and the synchronous secondary of an availability group.
//!
//! Invariants: the primary is killed only while it holds the write lock, and so within a transaction of the flow.

use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard};

use anyhow::Result;
use quorate_tests::flows::{Database, Tdsim, process};
use quorate_tests::{pause, wait_at_most, wait_for};

use super::failover::Failover;
use super::plant::PATIENCE;

pub struct Pair {
    members: Mutex<Members>,
    url: String,
    url_file: PathBuf,
}

struct Members {
    primary: Tdsim,
    secondary: Tdsim,
    is_whole: bool,
    /// Kills that followed a proof of an open transaction, which are all.
    proven_kills: u64,
    /// How often the primary was stopped to look for one.
    looks: u64,
}

impl Pair {
    pub fn start(test: &str) -> Pair {
        let primary = Tdsim::start(test).unwrap();
        let secondary = primary.start_secondary().unwrap();
        let url = format!("{};Failover Partner=tcp:127.0.0.1,{}", primary.url(), secondary.port());
        let url_file = primary.url_file();
        std::fs::write(&url_file, &url).unwrap();
        let members = Members { primary, secondary, is_whole: true, proven_kills: 0, looks: 0 };
        Pair { members: Mutex::new(members), url, url_file }
    }

    fn members(&self) -> MutexGuard<'_, Members> {
        self.members.lock().unwrap()
    }
}

/// Whether some transaction has written and not ended. It then holds the one lock of the file, so another write times out.
pub fn has_open_write(server: &Tdsim) -> bool {
    let outcome = server.sql("SET LOCK_TIMEOUT 0; DELETE FROM quorate_position WHERE flow = 'none'");
    outcome.is_err_and(|error| error.to_string().contains("Lock request time out"))
}

/// Sends SIGSTOP, and returns when it has reached every thread.
pub fn freeze(pid: u32) {
    process::signal(pid, "STOP").unwrap();
    let is_frozen = || {
        let mut threads = std::fs::read_dir(format!("/proc/{pid}/task")).ok()?.flatten();
        let status = |thread: std::fs::DirEntry| std::fs::read_to_string(thread.path().join("status"));
        threads.all(|thread| status(thread).is_ok_and(|status| status.contains("State:\tT"))).then_some(())
    };
    wait_for("a process to stop", is_frozen).unwrap();
}

impl Failover for Pair {
    fn is_whole(&self) -> bool {
        self.members().is_whole
    }

    /// Freezes the primary at random moments until the secondary finds the lock held. The frozen process is then killed.
    fn kill_primary(&self) {
        let members = &mut *self.members();
        let pid = members.primary.pid().unwrap();
        let catch = || {
            pause();
            members.looks += 1;
            freeze(pid);
            let is_caught = has_open_write(&members.secondary);
            if !is_caught {
                process::signal(pid, "CONT").unwrap();
            }
            is_caught.then_some(())
        };
        wait_at_most(PATIENCE, "a transaction on the primary", catch).unwrap();
        members.primary.kill().unwrap();
        assert!(!has_open_write(&members.secondary), "the lock was not the killed primary's");
        members.proven_kills += 1;
        members.is_whole = false;
        std::mem::swap(&mut members.primary, &mut members.secondary);
    }

    fn wait_promoted(&self) {
        self.members().primary.ask("role primary").unwrap();
    }

    fn rejoin(&self) {
        let mut members = self.members();
        members.secondary.restart_as_secondary().unwrap();
        members.is_whole = true;
    }

    fn evidence(&self) -> String {
        let members = self.members();
        format!("{} within a transaction, found in {} looks", members.proven_kills, members.looks)
    }
}

impl Database for Pair {
    fn engine(&self) -> &'static str {
        "mssql"
    }

    fn url(&self) -> String {
        self.url.clone()
    }

    fn url_file(&self) -> PathBuf {
        self.url_file.clone()
    }

    fn sql(&self, statements: &str) -> Result<Vec<String>> {
        self.members().primary.sql(statements)
    }

    fn kill(&mut self) -> Result<()> {
        self.kill_primary();
        Ok(())
    }

    fn restart(&mut self) -> Result<()> {
        self.wait_promoted();
        self.rejoin();
        Ok(())
    }
}
