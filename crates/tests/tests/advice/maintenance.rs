//! Draining a node, moving leadership, restarting all nodes in turn and finalizing an upgrade.

use quorate_tests::raw::{Connect, Raw};
use quorate_tests::{Cluster, wait_for};

use crate::Scenario;
use crate::command::Command;
use crate::operator::{Operator, assert_message_survived, store_message};

pub const DRAIN: Scenario = Scenario {
    test: "drained_node_gives_up_clients_and_leadership_until_undrained",
    commands: &["cluster drain", "cluster drain-status", "cluster transfer", "cluster undrain"],
};

pub const RESTART: Scenario = Scenario {
    test: "rolling_restart_restarts_each_node_once_while_it_is_drained",
    commands: &["cluster rolling-restart"],
};

pub const FINALIZE: Scenario = Scenario {
    test: "finalize_raises_the_level_of_an_upgraded_cluster",
    commands: &["cluster finalize", "cluster level"],
};

fn leads(cluster: &Cluster, place: usize) -> bool {
    let state = cluster.state(place, false).unwrap();
    state.groups.iter().any(|group| group.leader == Some(state.node_id))
}

#[test]
fn drained_node_gives_up_clients_and_leadership_until_undrained() {
    let cluster = Cluster::start("advice-drain", 3).unwrap();
    let mut operator = Operator::new(&DRAIN, &cluster);
    store_message(&cluster);
    operator.run("cluster drain n2 --dry-run");
    cluster.wait_ready(1).unwrap();

    operator.run("cluster drain n2 --grace 30s --wait");
    operator.expect("cluster drain-status n2", "n2");
    assert!(!leads(&cluster, 1));
    assert!(Raw::is_turned_away(cluster.node(1).mqtt_port, &Connect::transient("late")));
    operator.run("cluster undrain n2");
    cluster.wait_ready(1).unwrap();
    assert_message_survived(&cluster, 1);

    operator.run("cluster transfer --from n3");
    wait_for("n3 to lead nothing", || (!leads(&cluster, 2)).then_some(())).unwrap();
    operator.run("cluster transfer --to n3");
    wait_for("n3 to lead again", || leads(&cluster, 2).then_some(())).unwrap();
}

#[test]
fn rolling_restart_restarts_each_node_once_while_it_is_drained() {
    let mut cluster = Cluster::start("advice-rolling", 3).unwrap();
    let mut operator = Operator::new(&RESTART, &cluster);
    store_message(&cluster);
    operator.run("cluster rolling-restart --dry-run");

    // The test acts as the service manager: a file asks it to restart a node.
    let command = Command::parse("cluster rolling-restart --exec 'touch \"$QUORATE_NODE/restart\"'");
    let mut rolling = operator.start(command.with("--grace", "1s"));
    let requests = [0, 1, 2].map(|place| cluster.config_file(place).with_file_name("restart"));
    let mut restarts = [0; 3];
    for _ in 0..3 {
        rolling.until("a restart request", |_| requests.iter().any(|file| file.exists()));
        let place = requests.iter().position(|file| std::fs::remove_file(file).is_ok()).unwrap();
        assert_eq!(cluster.get(place, "/readyz").unwrap().0, 503, "the node is drained first");
        cluster.stop(place).unwrap();
        cluster.restart(place).unwrap();
        restarts[place] += 1;
    }
    rolling.succeed();
    assert_eq!(restarts, [1; 3]);
    (0..3).for_each(|place| cluster.wait_ready(place).unwrap());
    assert_message_survived(&cluster, 2);
}

#[test]
fn finalize_raises_the_level_of_an_upgraded_cluster() {
    let mut cluster = Cluster::start("advice-finalize", 1).unwrap();
    let mut operator = Operator::new(&FINALIZE, &cluster);
    // A backup from version 0.2 gives the state after an upgrade: a new binary at the old level.
    let backup = concat!(env!("CARGO_MANIFEST_DIR"), "/../server/tests/golden/cluster-v1.backup");
    cluster.kill(0).unwrap();
    cluster.wipe(0).unwrap();
    cluster.configure(0, |text| text + "\n[cluster]\npartitions = 2\n").unwrap();
    operator.run(Command::parse("restore FILE --config n1/quorate.toml").filling(&[("FILE", backup)]));
    cluster.restart(0).unwrap();
    cluster.wait_ready(0).unwrap();

    let levels = |operator: &mut Operator| -> serde_json::Value {
        serde_json::from_str(&operator.run("cluster level --output json")).unwrap()
    };
    wait_for("the hint", || operator.run("cluster level").find("quorate cluster finalize")).unwrap();
    operator.run("cluster finalize --dry-run");
    assert_eq!(levels(&mut operator)["level"], 2);
    operator.run("cluster finalize");
    let after = levels(&mut operator);
    assert_eq!(after["level"], after["supported"][0]["level"]);
}
