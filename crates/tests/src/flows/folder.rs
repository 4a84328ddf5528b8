//! Where a test's database lives: a temporary folder and a port.
//!
//! Owns: the folder, which is removed with the value. Does not: hold the port while the database is down.

use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};

use anyhow::{Context, Result};

/// The ports of databases lie between those of clusters, and below the range of outgoing connections: one of those must not
/// take the port of a killed database.
const PORT_FIRST: u32 = 27_000;
const PORTS: u32 = 2_000;

/// PostgreSQL refuses to run as root.
const NOBODY: u32 = 65_534;

/// A temporary folder and a port that was free. If the tests run as root, the folder belongs to `nobody`.
pub struct Folder {
    /// Where it is.
    pub path: PathBuf,
    /// The port on 127.0.0.1.
    pub port: u16,
    user: Option<u32>,
}

impl Folder {
    /// Makes one, named after a test and what it is for.
    ///
    /// # Errors
    /// When it cannot be made, or no port is free.
    pub fn new(test: &str, server: &str) -> Result<Folder> {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let next = |_| PORT_FIRST + (std::process::id() * 37 + NEXT.fetch_add(1, Ordering::Relaxed)) % PORTS;
        let mut ports = (0..PORTS).map(next).filter_map(|port| u16::try_from(port).ok());
        let port =
            ports.find(|port| TcpListener::bind(("127.0.0.1", *port)).is_ok()).context("a free port")?;
        let name = format!("quorate-test-{}-{test}-{server}-{port}", std::process::id());
        let path = std::env::temp_dir().join(name);
        fs::create_dir(&path).with_context(|| format!("create {}", path.display()))?;
        let user = (fs::metadata(&path)?.uid() == 0).then_some(NOBODY);
        chown(&path, user, user)?;
        Ok(Folder { path, port, user })
    }

    /// Runs in this folder as its owner, without the variables, such as `PGHOST`, of whoever runs the tests.
    pub fn command(&self, program: impl AsRef<Path>) -> Command {
        let mut command = Command::new(program.as_ref());
        command.current_dir(&self.path).env_clear().env("PGCLIENTENCODING", "UTF8");
        if let Some(user) = self.user {
            command.uid(user).gid(user);
        }
        command
    }

    pub(super) fn url_file(&self) -> PathBuf {
        self.path.join("url")
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.path);
    }
}

pub(super) fn write_secret(file: &Path, text: &str) -> Result<()> {
    fs::write(file, format!("{text}\n"))?;
    Ok(fs::set_permissions(file, fs::Permissions::from_mode(0o600))?)
}
