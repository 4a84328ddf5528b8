//! The tasks that run cargo: `ci`, `fix`, `sim` and `conformance`.
//!
//! Owns: the order of the steps and how their result is reported.
//! Does not: judge sources itself; that is `tidy`.
//! Invariants: every cargo call of `ci` is `--locked`, so that the lock file is never written; the tests find the
//! binary through `QUORATE_BIN`.

use std::path::Path;
use std::process::Command;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

use crate::cargo::{build_workspace, cargo, cargo_command, target_folder};
use crate::{dashboard, faults, interface, interop, process, telemetry, test_run, tidy};

/// Number of seeds that `ci` simulates, from seed 1. A count, unlike a duration, gives the same run on every machine.
const SIMULATION_SEEDS: &str = "1000";

/// The steps that run the simulator, with its arguments. Planted bugs show that the invariants can fail.
/// The seeds come last: they use every core, and the other steps may have ended by then.
const SIMULATIONS: [(&str, &[&str]); 3] =
    [("ledger", &["--ledger"]), ("mutants", &["--prove"]), ("simulation", &["--seeds", SIMULATION_SEEDS])];

/// Cargo's arguments before those of the simulator.
const RUN_SIMULATOR: [&str; 7] =
    ["run", "--locked", "--release", "--quiet", "--package", "quorate-sim", "--"];

/// How long faults are injected into real nodes in `ci`.
const FAULT_MINUTES: &str = "2";

/// Faults of `ci`: those whose promises do not depend on how fast the machine is.
const FAULTS: [&str; 22] = [
    "folder-gone",
    "kill-leader",
    "kill-follower",
    "kill-all",
    "kill-persist",
    "power-cut",
    "power-cut-all",
    "stop-leader",
    "standstill",
    "hung-disk",
    "partition",
    "partition-one-way",
    "partition-overlapping",
    "reset-storm",
    "link-flap",
    "sync-error",
    "full-disk",
    "flipped-bit",
    "truncated-file",
    "empty-disk",
    "old-image",
    "swapped-disks",
];

/// Runs every check of a change, cheapest first, and begins no further one when one has failed.
pub fn ci(root: &Path) -> Result<()> {
    let started = Instant::now();
    let mut report = Vec::new();
    timed(&mut report, "format", || cargo(root, &["fmt", "--all", "--check"], &[]))?;
    timed(&mut report, "tidy", || tidy::run(root))?;
    timed(&mut report, "clippy", || {
        let arguments = ["clippy", "--locked", "--workspace", "--all-targets", "--", "--deny", "warnings"];
        cargo(root, &arguments, &[])
    })?;
    timed(&mut report, "build", || build_workspace(root))?;
    timed(&mut report, "interface", || interface::verify(root))?;
    // The simulator's results do not depend on time, so it runs while the other steps wait for their servers.
    std::thread::scope(|scope| {
        let (sender, simulated) = mpsc::sync_channel(SIMULATIONS.len());
        scope.spawn(move || {
            SIMULATIONS.iter().all(|(_, arguments)| sender.send(sim_in_spare_time(root, arguments)).is_ok())
        });
        run_programs(root, &mut report)?;
        SIMULATIONS.iter().try_for_each(|(name, _)| {
            timed(&mut report, name, || simulated.recv()?.map(|said| print!("{said}")))
        })
    })?;
    println!("\n== all steps passed in {}", shown(started.elapsed()));
    for (name, elapsed) in report {
        println!("   {name:<12} {}", shown(elapsed));
    }
    Ok(())
}

/// The steps that run what was built.
fn run_programs(root: &Path, report: &mut Vec<(&'static str, Duration)>) -> Result<()> {
    // The conformance table is one of them: it also holds that docs/conformance.md is up to date.
    timed(report, "tests", || test_run::workspace(root))?;
    timed(report, "packages", || packages(root))?;
    timed(report, "alert rules", || telemetry::test_rules(root))?;
    timed(report, "dashboard", || dashboard::check(root))?;
    timed(report, "interop", || interop::run_cheap(root))?;
    timed(report, "faults", || faults_slice(root))
}

/// Builds and runs the simulator with the lowest priority, and returns what it printed.
fn sim_in_spare_time(root: &Path, arguments: &[&str]) -> Result<String> {
    let mut command = Command::new("nice");
    command.current_dir(root).args(["-n", "19"]).arg(cargo_command(root).get_program());
    process::output(command.args(RUN_SIMULATOR).args(arguments))
}

/// Builds, unpacks and runs the packages that the README tells users to install.
fn packages(root: &Path) -> Result<()> {
    if !cfg!(target_os = "linux") {
        println!("== packages: skipped, they need Linux");
        return Ok(());
    }
    let binary = target_folder(root)?.join("debug").join("quorate");
    // Compressing a debug build would take most of the step's time.
    let environment = [("QUORATE_BIN", binary.as_path()), ("DPKG_DEB_COMPRESSOR_LEVEL", Path::new("0"))];
    let xtask = ["run", "--locked", "--quiet", "--package", "quorate-xtask", "--"];
    cargo(root, &[&xtask[..], &["deploy-check", "debian-package", "tarball"]].concat(), &environment)
}

/// Some minutes of faults, as far as this machine can inject them.
fn faults_slice(root: &Path) -> Result<()> {
    if !cfg!(target_os = "linux") {
        println!("== faults: skipped, they need Linux");
        return Ok(());
    }
    // A debug build replays its log slowly, and the log grows with the run: two short ones recover in the time that is promised.
    for half in FAULTS.chunks(FAULTS.len().div_ceil(2)) {
        let chosen = half.iter().flat_map(|name| ["--scenario", name]);
        let arguments: Vec<&str> = chosen.chain(["--minutes", FAULT_MINUTES]).collect();
        faults::run_built(root, &arguments)?;
    }
    Ok(())
}

/// Applies the fixes of clippy, formats the tree and regenerates the files that describe the program.
pub fn fix(root: &Path) -> Result<()> {
    let arguments = ["clippy", "--workspace", "--all-targets", "--fix", "--allow-dirty", "--allow-staged"];
    cargo(root, &arguments, &[])?;
    cargo(root, &["fmt", "--all"], &[])?;
    write_cli(root)?;
    interface::run(root, &[])
}

/// Renews docs/operations/cli.md from the command line itself.
fn write_cli(root: &Path) -> Result<()> {
    let arguments = ["run", "--quiet", "--package", "quorate", "--", "man", "--markdown"];
    println!("$ cargo {} > docs/operations/cli.md", arguments.join(" "));
    let output = cargo_command(root).args(arguments).output().context("start cargo run")?;
    if !output.status.success() {
        bail!("cargo {} failed: {}", arguments.join(" "), String::from_utf8_lossy(&output.stderr));
    }
    std::fs::write(root.join("docs/operations/cli.md"), output.stdout).context("write docs/operations/cli.md")
}

/// Runs the simulator with the given arguments, in a release build.
pub fn sim(root: &Path, arguments: &[String]) -> Result<()> {
    let mut all = RUN_SIMULATOR.to_vec();
    all.extend(arguments.iter().map(String::as_str));
    cargo(root, &all, &[])
}

/// Runs the conformance table with the given arguments; one without a dash is a section. `ci` runs the whole table with
/// the tests, which it is one of.
pub fn conformance(root: &Path, arguments: &[String]) -> Result<()> {
    let mut all =
        vec!["test", "--locked", "--quiet", "--package", "quorate-tests", "--test", "conformance", "--"];
    let mut value_of_flag = false;
    for argument in arguments {
        if !argument.starts_with('-') && !value_of_flag {
            all.push("--section");
        }
        value_of_flag = argument == "--nodes";
        all.push(argument);
    }
    cargo(root, &all, &[])
}

fn timed(
    report: &mut Vec<(&'static str, Duration)>,
    name: &'static str,
    step: impl FnOnce() -> Result<()>,
) -> Result<()> {
    println!("\n== {name}");
    let started = Instant::now();
    let result = step();
    let elapsed = started.elapsed();
    match &result {
        Ok(()) => println!("== {name}: passed in {}", shown(elapsed)),
        Err(_) => println!("== {name}: FAILED after {}", shown(elapsed)),
    }
    report.push((name, elapsed));
    result.with_context(|| format!("step {name}"))
}

fn shown(elapsed: Duration) -> String {
    format!("{:.1} s", elapsed.as_secs_f64())
}
