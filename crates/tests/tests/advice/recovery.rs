//! Founding a new cluster from a backup, or from the last surviving data folder.

use std::path::Path;
use std::process;

use quorate_tests::fault::lacking;
use quorate_tests::{Cluster, wait_for};

use crate::command::Command;
use crate::operator::{Operator, Running, assert_message_survived, store_message};
use crate::{Scenario, sources};

pub const BACKUP: Scenario =
    Scenario { test: "backup_restores_a_lost_node", commands: &["backup", "restore"] };

pub const RESCUE: Scenario =
    Scenario { test: "lost_majority_is_rescued_from_the_last_folder", commands: &["rescue"] };

/// Restores every node, all of them stopped, and checks the data.
fn restore(operator: &mut Operator, cluster: &mut Cluster) {
    operator.run("restore plant.backup --check");
    for place in 0..cluster.nodes.len() {
        cluster.wipe(place).unwrap();
        for line in ["restore plant.backup --check --config FILE", "restore plant.backup --config FILE"] {
            operator.run(Command::parse(line).with("--config", cluster.config_file(place).display()));
        }
        cluster.restart(place).unwrap();
    }
    (0..cluster.nodes.len()).for_each(|place| cluster.wait_ready(place).unwrap());
    assert_message_survived(cluster, cluster.nodes.len() - 1);
}

#[test]
fn backup_restores_a_lost_node() {
    let mut cluster = Cluster::start("advice-backup", 1).unwrap();
    let mut operator = Operator::new(&BACKUP, &cluster);
    store_message(&cluster);
    operator.run("backup plant.backup");
    cluster.kill_all().unwrap();
    restore(&mut operator, &mut cluster);
}

#[test]
fn backup_that_curl_downloaded_restores_a_lost_node() {
    if lacking("backup over HTTP", &["curl"]) {
        return;
    }
    let mut cluster = Cluster::start("advice-download", 1).unwrap();
    let mut operator = Operator::new(&Scenario { commands: &["restore"], ..BACKUP }, &cluster);
    store_message(&cluster);
    let page = sources::read(Path::new("docs/operations/backup.md"));
    let line = page.lines().find(|line| line.starts_with("curl ")).unwrap();
    let (before, after) = line.split_once("127.0.0.1:9883").unwrap();
    let line = format!("{before}{}{after}", cluster.node(0).admin);
    let mut shell = process::Command::new("sh");
    Running::start(shell.args(["-c", &line]).env("no_proxy", "*"), cluster.dir()).succeed();
    cluster.kill_all().unwrap();
    restore(&mut operator, &mut cluster);
}

#[test]
fn lost_majority_is_rescued_from_the_last_folder() {
    let mut cluster = Cluster::start("advice-rescue", 3).unwrap();
    let mut operator = Operator::new(&RESCUE, &cluster);
    // With n3 gone first, every acknowledgement proves that n1 has the message.
    cluster.stop(2).unwrap();
    store_message(&cluster);
    cluster.kill(1).unwrap();
    wait_for("explain to point to the runbook", || {
        let mut explain = operator.start("explain node");
        explain.wait();
        explain.stdout().find("lost-majority")
    })
    .unwrap();
    assert_eq!(operator.start("rescue n1/data plant.backup").wait().code(), Some(69), "n1 still runs");

    cluster.kill(0).unwrap();
    operator.run("rescue n3/data n1/data both.backup");
    operator.run("restore both.backup --check");
    operator.run("rescue n1/data plant.backup");
    restore(&mut operator, &mut cluster);
}
