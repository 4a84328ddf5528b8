//! Runs the commands of the manual, the alerts and the program's hints, each in the state that it is meant for.
//!
//! Owns: which test is responsible for which command.
//! Does not: run the few commands of other programs that `foreign` lists with their reasons.
//! Invariants: every command belongs to a scenario, whose test is not ignored and fails unless it has run that command.
#![allow(clippy::unwrap_used, clippy::indexing_slicing)]

mod access;
mod archive_tour;
mod clients;
mod command;
mod container;
mod flow_tour;
mod flows;
mod foreign;
mod front_door;
mod http_publish;
mod inspection;
mod machine;
mod maintenance;
mod membership;
mod operator;
mod programs;
mod publisher_tour;
mod recovery;
mod setup;
mod sites;
mod sources;
mod systemd;
mod tour;

use command::Command;

/// A test, and the commands that it must run.
struct Scenario {
    test: &'static str,
    /// Leading words of its commands.
    commands: &'static [&'static str],
}

const SCENARIOS: [&Scenario; 15] = [
    &access::ACCESS,
    &clients::CLIENTS,
    &clients::LOAD,
    &flows::FLOWS,
    &front_door::HAPROXY,
    &front_door::NGINX,
    &inspection::INSPECTION,
    &maintenance::DRAIN,
    &maintenance::FINALIZE,
    &maintenance::RESTART,
    &membership::MEMBERSHIP,
    &recovery::BACKUP,
    &recovery::RESCUE,
    &setup::SETUP,
    &sites::SITES,
];

impl Scenario {
    /// The name of a command group, such as `cluster`, belongs to every scenario that runs one of the group's commands.
    fn owns(&self, command: &Command) -> bool {
        self.commands.iter().any(|name| command.is(name) || Command::parse(name).covers(command))
    }
}

/// Whether a plain `cargo test` runs this test, according to the test harness.
fn runs_by_default(test: &str) -> bool {
    let listed = |flags: &[&str]| {
        let output =
            std::process::Command::new(std::env::current_exe().unwrap()).args(flags).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8_lossy(&output.stdout).contains(&format!("::{test}: test\n"))
    };
    listed(&["--list"]) && !listed(&["--list", "--ignored"])
}

#[test]
fn every_command_belongs_to_a_test_that_is_not_ignored() {
    let mut orphans = sources::advice();
    orphans.retain(|advice| !SCENARIOS.iter().any(|scenario| scenario.owns(&advice.command)));
    assert!(orphans.is_empty(), "no scenario runs these commands: {orphans:#?}");
    for Scenario { test, commands } in SCENARIOS {
        assert!(runs_by_default(test), "{test} is missing or ignored, so CI does not run {commands:?}");
    }
}
