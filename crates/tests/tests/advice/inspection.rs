//! Commands that inspect and clean up a running cluster.

use quorate_tests::raw::{Connect, Raw};
use quorate_tests::{Cluster, wait_for};

use crate::Scenario;
use crate::command::Command;
use crate::operator::{Operator, connect, store_message};

pub const INSPECTION: Scenario = Scenario {
    test: "running_cluster_is_inspected_and_cleaned_up",
    commands: &[
        "cluster limits",
        "events",
        "explain",
        "log-level",
        "publishers",
        "queues",
        "reload",
        "retained",
        "sessions",
        "slow-consumers",
        "status",
        "subscriptions",
        "top",
        "trace",
    ],
};

const PLACEHOLDERS: [(&str, &str); 7] = [
    ("CLIENT_ID", "pump-7"),
    ("FILTER", "plant/#"),
    ("TOPIC", "plant/7/state"),
    ("TEXT", "pump"),
    ("NODE", "n2"),
    ("NAME", "n2"),
    ("KEY=VALUE", "queue_bytes_max=1GiB"),
];

/// Connects the client of the manual's examples, with its subscription and its retained message.
fn pump(cluster: &Cluster) -> Raw {
    let mut pump = connect(cluster, 0, &Connect { clean: true, ..Connect::durable("pump-7") });
    // In this order, no late alarm of the previous connection can arrive before the PUBACK.
    pump.publish_acked("plant/7/state", b"running", true).unwrap();
    pump.subscribe("plant/+/alarm").unwrap();
    pump
}

fn try_command(operator: &mut Operator, cluster: &Cluster, mut command: Command) {
    let mut pump = pump(cluster);
    if command.is("top") && !command.has("--once") {
        // tests/broker/top.rs runs it on a terminal.
        command.words.push("--once".to_owned());
    }
    if command.has("--check") {
        // A busy machine can make a healthy node unready for a moment.
        return wait_for("a passed check", || operator.start(command.clone()).wait().success().then_some(()))
            .unwrap();
    }
    let mut running = operator.start(command.clone());
    if command.is("trace") {
        running.until("a traced packet", |trace| {
            pump.publish("plant/7/alarm", b"hot", false, None).unwrap();
            trace.stdout().contains("plant/7/alarm")
        });
    } else if command.has("--follow") || command.has("--watch") {
        running.until("output", |stream| !stream.stdout().is_empty());
        assert!(!running.has_exited(), "{}", running.transcript());
    } else {
        running.succeed();
    }
}

#[test]
fn running_cluster_is_inspected_and_cleaned_up() {
    let cluster = Cluster::start("advice-inspection", 3).unwrap();
    let mut operator = Operator::new(&INSPECTION, &cluster);
    std::fs::write(cluster.dir().join("token"), "0123456789abcdef\n").unwrap();
    store_message(&cluster);
    let plain = [
        "events",
        "log-level",
        "publishers",
        "reload",
        "slow-consumers",
        "top",
        "explain node",
        "explain group 3",
    ];
    for command in plain.map(Command::parse).into_iter().chain(operator.advised("")) {
        try_command(
            &mut operator,
            &cluster,
            command.filling(&PLACEHOLDERS).replacing("--token-file", "token"),
        );
    }

    let mut pump = pump(&cluster);
    // Listings come from a replica, which may lag behind the acknowledgement.
    let mut shows = |command: &str, text: &str, is_shown: bool| {
        wait_for(command, || (operator.run(command).contains(text) == is_shown).then_some(())).unwrap();
    };
    shows("status", "n3", true);
    shows("queues", "offline", true);
    shows("cluster limits", "queue_bytes_max", true);
    shows("sessions list", "pump-7", true);
    shows("subscriptions list", "plant/+/alarm", true);
    shows("retained get plant/7/state", "cnVubmluZw==", true);
    shows("retained delete plant/7/state", "plant/7/state", true);
    shows("retained list", "plant/7/state", false);
    shows("sessions kick pump-7", "pump-7", true);
    while pump.read().unwrap().is_some() {}
    shows("sessions purge pump-7", "pump-7", true);
    shows("sessions list", "pump-7", false);
}
