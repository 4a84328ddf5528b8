//! The rules of the repository as checks: what no compiler and no clippy lint would notice.
//!
//! Owns: reading the tree once, running each rule on it.
//! Does not: change anything.
//! Invariants: each rule is proven by a doctored example in its tests; the tree itself is checked by a unit test,
//! so that plain `cargo test` holds the rules too.
//! See: STYLE.md.

mod circles;
mod dependencies;
mod documents;
mod finding;
mod hints;
mod imports;
mod limits;
mod manual;
mod prose;
mod released;
mod rooms;
mod source;
mod source_rules;
pub mod telemetry;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, bail};

use self::finding::Finding;
use crate::cargo::cargo_metadata;
use crate::interface;
use crate::tree::{TextFile, files_where, text_files, text_of};

/// Checks the tree and prints every finding; an error when there is one.
pub fn run(root: &Path) -> Result<()> {
    let findings = check(root)?;
    for finding in &findings {
        println!("{finding}");
    }
    if !findings.is_empty() {
        bail!("{} broken rules of the repository, see STYLE.md", findings.len());
    }
    println!("tidy: nothing found");
    Ok(())
}

/// All findings in the tree below `root`, ordered by place.
pub fn check(root: &Path) -> Result<Vec<Finding>> {
    let rust = text_files(root, "rs")?;
    let markdown = text_files(root, "md")?;
    let sources = source::read(&rust);
    let interfaces = files_where(root, |path| path.starts_with(interface::FOLDER))?;
    let shipped = files_where(root, |path| {
        path.starts_with("deploy/") || path.starts_with("crates/server/dashboard/")
    })?;
    let mut findings = dependencies::check(&cargo_metadata(root)?)?;
    findings.extend(source_rules::check(&sources));
    findings.extend(documents::check(&markdown, &sources, &|path| root.join(path).exists()));
    findings.extend(documents::check_code_map(&markdown, &crate_folders(root)?));
    findings.extend(rooms::check(&sources));
    findings.extend(circles::check(&sources));
    findings.extend(released::check(&interfaces));
    findings.extend(manual::check(&markdown, text_of(&interfaces, interface::CURRENT)));
    findings.extend(limits::check(&markdown, &sources));
    findings.extend(hints::check(&markdown, &sources, &shipped));
    findings.extend(prose::check(&markdown));
    findings.extend(check_lints(root)?);
    findings.extend(check_image_tags(root)?);
    findings.extend(telemetry::check(&telemetry_files(root, markdown)?));
    findings.sort_by(|a, b| (&a.path, a.line, a.rule).cmp(&(&b.path, b.line, b.rule)));
    Ok(findings)
}

/// The documents, with the alert rules, their tests and the dashboard.
fn telemetry_files(root: &Path, mut files: Vec<TextFile>) -> Result<Vec<TextFile>> {
    for path in [telemetry::RULES, telemetry::RULE_TESTS, telemetry::DASHBOARD] {
        let text = fs::read_to_string(root.join(path)).with_context(|| format!("read {path}"))?;
        files.push(TextFile { path: path.to_owned(), text });
    }
    Ok(files)
}

/// Every crate takes the lints of the workspace, which forbid unsafe code.
fn check_lints(root: &Path) -> Result<Vec<Finding>> {
    let mut findings = Vec::new();
    for name in crate_folders(root)? {
        let path = format!("crates/{name}/Cargo.toml");
        let text = fs::read_to_string(root.join(&path)).with_context(|| format!("read {path}"))?;
        findings.extend(missing_lints(&path, &text));
    }
    Ok(findings)
}

fn missing_lints(path: &str, manifest: &str) -> Option<Finding> {
    let lines: Vec<&str> = manifest.lines().map(str::trim).collect();
    let found = lines.windows(2).any(|pair| matches!(pair, ["[lints]", "workspace = true"]));
    let message = "add [lints] workspace = true: it forbids unsafe code and unwrap".to_string();
    (!found).then(|| Finding { path: path.to_string(), line: 0, rule: "lints", message })
}

/// Files that name the version of the program, in the tag of its image or as the chart's.
const NAMES_THE_VERSION: [&str; 4] = [
    "deploy/container/Containerfile",
    "deploy/helm/quorate/Chart.yaml",
    "deploy/kubernetes/quorate.yaml",
    "docs/operations/deploy.md",
];

/// The image that the pages build, and the one that the chart starts, are of this version.
fn check_image_tags(root: &Path) -> Result<Vec<Finding>> {
    let read = |path: &str| fs::read_to_string(root.join(path)).with_context(|| format!("read {path}"));
    let manifest = read("Cargo.toml")?;
    let version = manifest.lines().find_map(|line| line.strip_prefix("version = "));
    let version = version.context("the version in Cargo.toml")?.trim_matches('"');
    let mut findings = Vec::new();
    for path in NAMES_THE_VERSION {
        findings.extend(stale_tags(version, path, &read(path)?));
    }
    Ok(findings)
}

fn stale_tags(version: &str, path: &str, text: &str) -> Vec<Finding> {
    let is_stale = |line: &str| {
        ["quorate:", "appVersion: \"", "app.kubernetes.io/version: \""].iter().any(|before| {
            let named = line.split(before).skip(1);
            let mut versions = named.filter(|rest| rest.starts_with(|c: char| c.is_ascii_digit()));
            versions.any(|rest| !rest.starts_with(version))
        })
    };
    let lines = text.lines().enumerate().filter(|(_, line)| is_stale(line));
    let message = format!("names another version than {version}, which Cargo.toml has");
    let found = lines.map(|(at, _)| Finding {
        path: path.to_owned(),
        line: at + 1,
        rule: "version",
        message: message.clone(),
    });
    found.collect()
}

/// Names of the folders below `crates/` that hold a crate, sorted.
fn crate_folders(root: &Path) -> Result<Vec<String>> {
    let folder = root.join("crates");
    let mut names = Vec::new();
    for entry in fs::read_dir(&folder).with_context(|| format!("list {}", folder.display()))? {
        let entry = entry.with_context(|| format!("list {}", folder.display()))?;
        if entry.path().join("Cargo.toml").is_file() {
            names.push(entry.file_name().to_string_lossy().into_owned());
        }
    }
    names.sort();
    Ok(names)
}
