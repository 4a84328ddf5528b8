//! Calls to cargo, shared by all tasks.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};

/// Runs cargo in the root of the repository with its output passed through.
pub fn cargo(root: &Path, arguments: &[&str], environment: &[(&str, &Path)]) -> Result<()> {
    println!("$ cargo {}", arguments.join(" "));
    let status = cargo_command(root)
        .args(arguments)
        .envs(environment.iter().copied())
        .status()
        .with_context(|| format!("start cargo {}", arguments.join(" ")))?;
    if !status.success() {
        bail!("cargo {} ended with {status}", arguments.join(" "));
    }
    Ok(())
}

/// Builds every program and test. A smaller selection would choose other features, and compile the server once more.
pub fn build_workspace(root: &Path) -> Result<()> {
    cargo(root, &["build", "--locked", "--workspace", "--bins", "--tests"], &[])
}

/// Cargo as the caller runs it, in the root of the repository.
pub fn cargo_command(root: &Path) -> Command {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.current_dir(root);
    command
}

/// What `cargo metadata` says about the workspace alone; needs no network.
pub fn cargo_metadata(root: &Path) -> Result<serde_json::Value> {
    let output = cargo_command(root)
        .args(["metadata", "--no-deps", "--offline", "--format-version", "1"])
        .output()
        .context("start cargo metadata")?;
    if !output.status.success() {
        bail!("cargo metadata failed: {}", String::from_utf8_lossy(&output.stderr));
    }
    serde_json::from_slice(&output.stdout).context("parse the output of cargo metadata")
}

/// Where cargo builds.
pub fn target_folder(root: &Path) -> Result<PathBuf> {
    let metadata = cargo_metadata(root)?;
    let folder = metadata.get("target_directory").and_then(|value| value.as_str());
    folder.map(PathBuf::from).context("find target_directory in cargo metadata")
}
