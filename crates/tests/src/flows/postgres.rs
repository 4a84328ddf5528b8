//! A PostgreSQL server of a test's own.
//!
//! Owns: its processes and its folder. Does not: sync to disk unless asked to; the page cache survives kill -9.
//! Invariants: it runs below a shell that ends it when its input closes, so it does not outlive the test's process.

use std::fs;
use std::io::Write;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, ensure};

use super::folder::{Folder, write_secret};
use super::{Database, PASSWORD, process};
use crate::wait_for;

/// Memory is mapped from files in the folder, because kill -9 would leave it behind in `/dev/shm`.
const SETTINGS: &str = "listen_addresses = '127.0.0.1'\nfsync = off\nshared_buffers = 32MB\n\
    dynamic_shared_memory_type = mmap\n";

const ACCESS: &str = "local all all trust\nhost all flow 127.0.0.1/32 scram-sha-256\n";

/// Runs its arguments, and signals them when a line comes or the input closes.
const KEEPER: &str = "\"$@\" >>log 2>&1 & read signal; kill -${signal:-QUIT} $!; wait";

/// A server with the database `plant`, which the login `flow` owns.
pub struct Postgres {
    keeper: Option<Child>,
    programs: PathBuf,
    folder: Folder,
}

impl Postgres {
    /// Creates and starts a server. Says "skipped" and returns `None` if PostgreSQL is not installed.
    ///
    /// # Errors
    /// When it does not start.
    pub fn start(test: &str) -> Result<Option<Postgres>> {
        Postgres::start_with(test, "")
    }

    /// As [`Postgres::start`], with further lines for `postgresql.conf`, such as `fsync = on`.
    ///
    /// # Errors
    /// As there.
    pub fn start_with(test: &str, settings: &str) -> Result<Option<Postgres>> {
        let Some(programs) = Postgres::programs() else {
            eprintln!("skipped: PostgreSQL is not installed");
            return Ok(None);
        };
        let folder = Folder::new(test, "postgres")?;
        let mut server = Postgres { keeper: None, programs, folder };
        let flags = "-D data -U postgres -E UTF8 --locale=C --no-sync --wal-segsize=1";
        succeed(server.folder.command(server.programs.join("initdb")).args(flags.split(' ')), "")?;
        fs::write(server.folder().join("data/postgresql.conf"), format!("{SETTINGS}{settings}\n"))?;
        fs::write(server.folder().join("data/pg_hba.conf"), ACCESS)?;
        write_secret(&server.url_file(), &server.url())?;
        server.restart()?;
        let setup =
            format!("CREATE ROLE flow LOGIN PASSWORD '{PASSWORD}'; CREATE DATABASE plant OWNER flow;");
        server.psql("postgres", "postgres", &setup)?;
        Ok(Some(server))
    }

    /// The folder with `initdb` and the other programs: where Debian installs them, or else on the path.
    pub fn programs() -> Option<PathBuf> {
        let versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
        let is_complete =
            |bin: &PathBuf| ["initdb", "postgres", "psql"].iter().all(|name| bin.join(name).exists());
        let newest = versions.map(|version| version.path().join("bin")).filter(is_complete).max();
        newest.or_else(|| std::env::split_paths(&std::env::var_os("PATH")?).find(is_complete))
    }

    /// Its port on 127.0.0.1.
    pub fn port(&self) -> u16 {
        self.folder.port
    }

    /// Its folder, with `data`, `log` and the Unix socket.
    pub fn folder(&self) -> &Path {
        &self.folder.path
    }

    /// As [`Database::sql`], as the superuser.
    ///
    /// # Errors
    /// As there.
    pub fn sql_as_superuser(&self, statements: &str) -> Result<Vec<String>> {
        self.psql("postgres", "plant", statements)
    }

    /// Shuts it down in order, as `pg_ctl stop` does. Returns when it has ended.
    ///
    /// # Errors
    /// When it does not run.
    pub fn stop(&mut self) -> Result<()> {
        self.end("INT")
    }

    /// Copies the data of the stopped server.
    ///
    /// # Errors
    /// When it runs, or has a copy already.
    pub fn save_copy(&self) -> Result<()> {
        ensure!(self.keeper.is_none() && !self.folder().join("copy").exists(), "stop it, and copy it once");
        succeed(self.folder.command("/bin/cp").args(["-Rp", "data", "copy"]), "").map(drop)
    }

    /// Replaces the data of the stopped server with the copy: every later commit is lost.
    ///
    /// # Errors
    /// When it runs, or has no copy.
    pub fn restore_copy(&self) -> Result<()> {
        ensure!(self.keeper.is_none(), "PostgreSQL still runs");
        fs::remove_dir_all(self.folder().join("data"))?;
        Ok(fs::rename(self.folder().join("copy"), self.folder().join("data"))?)
    }

    fn end(&mut self, signal: &str) -> Result<()> {
        let mut keeper = self.keeper.take().context("PostgreSQL does not run")?;
        writeln!(keeper.stdin.as_mut().context("the input is piped")?, "{signal}")?;
        keeper.wait()?;
        Ok(())
    }

    fn psql(&self, user: &str, database: &str, statements: &str) -> Result<Vec<String>> {
        let mut psql = self.folder.command(self.programs.join("psql"));
        psql.args(["-XqAt", "-P", "null=NULL", "-v", "ON_ERROR_STOP=1", "-U", user, "-d", database]);
        psql.args(["-p", &self.port().to_string(), "-h"]).arg(self.folder());
        let rows = succeed(&mut psql, statements).with_context(|| format!("run {statements}"))?;
        Ok(rows.lines().map(str::to_owned).collect())
    }
}

impl Database for Postgres {
    fn engine(&self) -> &'static str {
        "postgres"
    }

    fn url(&self) -> String {
        format!("postgres://flow:{PASSWORD}@127.0.0.1:{}/plant", self.port())
    }

    fn url_file(&self) -> PathBuf {
        self.folder.url_file()
    }

    fn sql(&self, statements: &str) -> Result<Vec<String>> {
        self.psql("flow", "plant", statements)
    }

    fn kill(&mut self) -> Result<()> {
        let keeper = self.keeper.as_ref().context("PostgreSQL does not run")?.id();
        let postmaster = *process::children(keeper).first().context("PostgreSQL has ended")?;
        // While it is stopped, it starts no further child and does not react to the death of one.
        process::signal(postmaster, "STOP")?;
        let children = process::children(postmaster);
        for child in &children {
            // It may have ended by itself.
            let _ = process::signal(*child, "KILL");
        }
        self.end("KILL")?;
        children.into_iter().try_for_each(process::wait_ended)
    }

    fn restart(&mut self) -> Result<()> {
        ensure!(self.keeper.is_none(), "PostgreSQL still runs");
        let mut shell = self.folder.command("/bin/sh");
        shell.args(["-c", KEEPER, "sh"]).arg(self.programs.join("postgres"));
        shell.args(["-D", "data", "-p", &self.port().to_string(), "-k"]).arg(self.folder());
        shell.process_group(0).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        self.keeper = Some(shell.spawn().context("start PostgreSQL")?);
        wait_for("PostgreSQL to start", || self.psql("postgres", "postgres", "SELECT 1").ok().map(drop))
            .with_context(|| fs::read_to_string(self.folder().join("log")).unwrap_or_default())
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        let _ = self.end("QUIT");
    }
}

/// Runs a program with this input, and returns its output.
fn succeed(command: &mut Command, input: &str) -> Result<String> {
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    // If it ends before it has read everything, its own words say why.
    let _ = child.stdin.take().context("the input is piped")?.write_all(input.as_bytes());
    let output = child.wait_with_output()?;
    let said = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{:?} ended with {}: {said}", command.get_program(), output.status);
    Ok(String::from_utf8(output.stdout)?)
}
