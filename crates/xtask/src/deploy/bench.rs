//! The test bench that every deployment check receives, and the result that it returns.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result};

use crate::tree::{read, write};

/// How a check ended, if it did not fail.
pub enum Checked {
    /// With what it found.
    Passed(String),
    /// Not run, and why.
    Skipped(String),
}

/// What the checks work on.
pub struct Bench {
    /// Root of the repository.
    pub root: PathBuf,
    /// The program, built.
    pub binary: PathBuf,
    /// A folder for files, emptied before.
    pub scratch: PathBuf,
    /// Regenerate the generated files.
    pub write: bool,
}

impl Bench {
    /// The text of a file below `deploy/`.
    pub fn deploy_file(&self, path: &str) -> Result<String> {
        read(&self.root.join("deploy").join(path))
    }

    /// An empty folder for one check.
    pub fn folder(&self, name: &str) -> Result<PathBuf> {
        let folder = self.scratch.join(name);
        fs::create_dir_all(&folder).with_context(|| format!("create {}", folder.display()))?;
        Ok(folder)
    }
}

/// What a check says when a program is missing.
pub fn missing(program: &str) -> Result<Checked> {
    Ok(Checked::Skipped(format!("{program} is not installed")))
}

/// A node alone, as configured in a folder, with all ports chosen by the system. Its log goes to `log` there.
pub fn node_command(program: &Path, folder: &Path) -> Result<Command> {
    let config = "[node]\ndata_dir = \"data\"\n[[listener]]\nbind = \"127.0.0.1:0\"\n[admin]\nbind = \"127.0.0.1:0\"\n";
    write(&folder.join("quorate.toml"), config)?;
    let log = fs::File::create(folder.join("log")).context("create the log")?;
    let mut command = Command::new(program);
    command.current_dir(folder).stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
    Ok(command)
}
