//! Repository tasks; `cargo xtask help` lists them.
//!
//! Owns: what "checked" means for a change, and the rules of the repository as executable checks.
//! Does not: depend on any other crate of the workspace; write to the tree, except in `fix`, `interface` and on request.
//! Invariants: `ci` stops at the first failing step and says which one it was.
//! See: CONTRIBUTING.md, STYLE.md.
#![cfg_attr(test, allow(clippy::unwrap_used, clippy::indexing_slicing))]
// A task runner talks to a person on standard output.
#![allow(clippy::print_stdout)]

mod cargo;
mod ci;
mod dashboard;
mod deploy;
mod faults;
mod fuzz;
mod interface;
mod interop;
mod markdown;
mod package;
mod process;
mod programs;
mod speed;
mod telemetry;
mod test_run;
mod tidy;
mod tree;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result, bail};

const USAGE: &str = "\
Usage: cargo xtask <task>

  ci             run every check that a change must pass: format, tidy, clippy, tests, interop, faults and
                 1,000 simulator seeds; writes nothing to the tree
  fix            apply clippy's fixes, format the code, and regenerate docs/operations/cli.md and the interface list
  tidy           check the repository's rules: import direction, banned calls, the released interface, the manual
  interface [BINARY SOURCES]
                 regenerate crates/xtask/interface/current.txt, the list of flags, routes, fields, keys, metrics and
                 exit codes; with arguments, print the list for another build and its source tree
  sim [ARGS]     run the simulator (release build) with ARGS: --seeds N, --start S, --seed S, --seconds T
  fuzz [TARGET...] [--seconds N] [--merge]
                 run the fuzz targets (default: all, 60 seconds each); --merge adds new inputs to fuzz/corpus
  interop [--enforce] [CLIENT...]
                 run third-party clients (default: all) against a three-node cluster (docs/interop.md)
  faults [--scenario NAME]... [--minutes N] [--seed N] [--enforce] [--list]
                 inject faults into real nodes and check the clients' histories (docs/operations/faults.md)
  faults --gaps [--beside NAME,...] [--rounds N] [--times N] [--report FILE]
                 measure how long a fault stalls publishers, side by side with another broker
  speed RELEASE [--turns N] [WORKLOAD...]
                 measure this build, or QUORATE_BIN, beside RELEASE, a binary of version 0.2.0; fails if a figure
                 misses its floor (default: all workloads, 5 turns; docs/benchmarks.md)
  telemetry [PART...]
                 test the alerts and the Grafana dashboard against a real Prometheus and Alertmanager;
                 PART is rules, alerts or dashboard (default: all; docs/operations/telemetry.md)
  conformance [SECTION] [--nodes 1|3] [--write]
                 run the conformance table, or one section such as 3.3, on one node and on three;
                 --write regenerates docs/conformance.md
  package deb|tar
                 build a Debian package or a tarball, with the manual, in target/package
  deploy-check [--write] [CHECK...]
                 test the files in deploy/ with the tools that are installed; CHECK selects checks by prefix;
                 --write regenerates deploy/kubernetes/quorate.yaml; QUORATE_BIN selects an existing binary
  dashboard [--only WORDS] [--shots DIR] [--base URL] [--mqtt-port N] [--admin-port N]
                 test the dashboard's scripts, then drive it in a browser against a three-node cluster
                 (docs/operations/dashboard.md)
  help           print this text";

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match run(&arguments) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: &[String]) -> Result<()> {
    let Some((task, rest)) = arguments.split_first() else {
        bail!("no task given\n{USAGE}");
    };
    let free = [
        "sim",
        "fuzz",
        "interop",
        "faults",
        "speed",
        "telemetry",
        "conformance",
        "deploy-check",
        "dashboard",
        "package",
        "interface",
    ];
    if !free.contains(&task.as_str()) && !rest.is_empty() {
        bail!("{task} takes no arguments\n{USAGE}");
    }
    let root = repository_root()?;
    match task.as_str() {
        "ci" => ci::ci(&root),
        "fix" => ci::fix(&root),
        "tidy" => tidy::run(&root),
        "interface" => interface::run(&root, rest),
        "sim" => ci::sim(&root, rest),
        "fuzz" => fuzz::run(&root, rest),
        "interop" => interop::run(&root, rest),
        "faults" => faults::run(&root, rest),
        "speed" => speed::run(&root, rest),
        "telemetry" => telemetry::run(&root, rest),
        "conformance" => ci::conformance(&root, rest),
        "package" => package::run(&root, rest),
        "deploy-check" => deploy::run(&root, rest),
        "dashboard" => dashboard::run(&root, rest),
        "help" | "--help" | "-h" => {
            println!("{USAGE}");
            Ok(())
        }
        other => bail!("unknown task {other:?}\n{USAGE}"),
    }
}

/// The folder that holds the workspace: two above this crate.
fn repository_root() -> Result<PathBuf> {
    let crate_folder = PathBuf::from(env!("CARGO_MANIFEST_DIR"));
    let root = crate_folder.parent().and_then(|crates| crates.parent());
    root.map(PathBuf::from).context("find the repository root above crates/xtask")
}
