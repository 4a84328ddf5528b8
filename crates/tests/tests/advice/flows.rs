//! Operating flows: every `quorate flow` command, in the state that the manual or a hint gives it for.

use quorate_api::flows::{FlowState, FlowStatus};
use quorate_tests::flows::{Database, Postgres, publish};
use quorate_tests::{Cluster, wait_for};
use serde_json::json;

use crate::Scenario;
use crate::command::Command;
use crate::foreign::{excerpt, quoted};
use crate::operator::Operator;
use crate::setup::tls_listener;

pub const FLOWS: Scenario =
    Scenario { test: "every_command_about_flows_has_its_effect", commands: &["flow"] };

const COLUMNS: &str = "columns = { topic = \"topic\", value = { from = \"payload\", type = \"integer\" } }";

/// A node, its database, and an operator.
struct Plant {
    operator: Operator,
    cluster: Cluster,
    database: Postgres,
}

impl Plant {
    /// Adds a flow that takes the topic of its name into the table of its name.
    fn add(&self, name: &str, further_keys: &str) {
        let to = self.database.to(name);
        let keys = format!("from = {{ topics = [\"{name}\"] }}\n{to}\n{COLUMNS}\n{further_keys}");
        self.cluster.add_flow(name, &keys, &self.database).unwrap();
    }

    fn publish(&self, topic: &str, values: &[u32]) {
        let messages = values.iter().map(|value| (topic.to_owned(), value.to_string()));
        publish(self.cluster.node(0).mqtt_port, messages).unwrap();
    }

    fn sql(&self, statements: &str) -> Vec<String> {
        self.database.sql(statements).unwrap()
    }

    fn wait_values(&self, table: &str, values: &[&str]) {
        let found = || self.sql(&format!("SELECT value FROM {table} ORDER BY value"));
        let has_them = wait_for("the rows", || (found() == values).then_some(()));
        assert!(has_them.is_ok(), "{table} has {:?} instead of {values:?}", found());
    }

    fn wait_state(&self, name: &str, state: FlowState) -> String {
        let status = self.cluster.wait_flow(name, state.as_str(), |status| status.state == state).unwrap();
        status.reason.unwrap_or_default()
    }

    /// Makes dead letters of these values, which fit the table again afterwards.
    fn refuse(&self, name: &str, values: &[u32]) {
        self.sql(&format!("ALTER TABLE {name} ADD CONSTRAINT nothing_fits CHECK (false) NOT VALID"));
        self.publish(name, values);
        self.database.wait_count("quorate_dead", values.len() as u64).unwrap();
        self.sql(&format!("ALTER TABLE {name} DROP CONSTRAINT nothing_fits"));
    }
}

fn inspect_pause_and_resume(plant: &mut Plant) {
    plant.add("readings", "");
    plant.operator.expect("flow tables readings.toml", "CREATE TABLE");
    plant.operator.expect("flow check readings.toml", "readings");
    plant.publish("readings", &[1]);
    plant.wait_values("readings", &["1"]);
    plant.wait_state("readings", FlowState::Running);
    plant.operator.expect("flow check readings", "readings");
    plant.operator.expect("flow list", "running");
    plant.operator.expect("flow status readings", "running");

    plant.operator.run("flow pause readings");
    plant.publish("readings", &[2]);
    plant
        .cluster
        .run(&format!("apply readings.toml --admin http://{}", plant.cluster.node(0).admin))
        .unwrap();
    plant.operator.expect("flow list", "paused");
    plant.wait_values("readings", &["1"]);
    plant.operator.run("flow resume readings");
    plant.wait_values("readings", &["1", "2"]);
}

fn drop_and_retry_dead_letters(plant: &mut Plant) {
    plant.refuse("readings", &[98, 3]);
    plant.operator.expect("flow dead list readings", "nothing_fits");
    let first = plant.sql("SELECT min(id) FROM quorate_dead").remove(0);
    plant.operator.run(Command::parse("flow dead drop readings --id ID").with("--id", first));
    plant.operator.run("flow dead retry readings");
    plant.wait_values("readings", &["1", "2", "3"]);
    plant.refuse("readings", &[99]);
    plant.operator.run("flow dead drop readings --all");
    assert_eq!(plant.database.count("quorate_dead").unwrap(), 0);

    plant.add("states", "key = [\"topic\"]");
    plant.refuse("states", &[1]);
    plant.publish("states", &[2]);
    plant.wait_values("states", &["2"]);
    assert!(!plant.operator.start("flow dead retry states").wait().success());
    plant.operator.run("flow dead retry states --replace-newer");
    plant.wait_values("states", &["1"]);

    plant.operator.run("flow pause states");
    plant.publish("states", &[3]);
    plant.operator.run("flow remove states --drop");
    assert!(plant.cluster.flow_status("states").is_err());
    plant.wait_values("states", &["1"]);
}

fn run_a_worker_of_its_own(plant: &mut Plant, tls_port: u16) {
    let secret = plant.operator.run("user add loader");
    std::fs::write(plant.cluster.dir().join("loader.secret"), secret).unwrap();
    plant.add("alarms", "worker = \"loader\"");
    plant.publish("alarms", &[1]);
    let line = quoted("docs/operations/flows.md", "quorate flow run ");
    let command = Command::parse(line.trim_start_matches("quorate "));
    let mut worker = plant.operator.start(command.with("--brokers", format!("127.0.0.1:{tls_port}")));
    worker.until("its row", |_| plant.database.count("alarms").unwrap() == 1);
    assert_eq!(plant.cluster.flow_child(0, "alarms"), None);

    plant.publish("alarms", &[2]);
    plant.operator.run("flow remove alarms");
    plant.wait_values("alarms", &["1", "2"]);
    assert!(!worker.wait().success(), "a worker ends with its flow");
}

fn restore_and_adopt(plant: &mut Plant) {
    // The backup holds a message that the table gets before the restore.
    plant.operator.run("flow pause readings");
    plant.publish("readings", &[4]);
    plant.operator.run("backup plant.backup");
    plant.operator.run("flow resume readings");
    plant.wait_values("readings", &["1", "2", "3", "4"]);
    plant.cluster.stop(0).unwrap();
    plant.cluster.wipe(0).unwrap();
    plant.operator.run("restore plant.backup --config n1/quorate.toml");
    plant.cluster.restart(0).unwrap();
    plant.cluster.wait_ready(0).unwrap();
    plant.operator.run("flow resume readings");
    plant.publish("readings", &[5]);
    let reason = plant.wait_state("readings", FlowState::Stopped);
    plant.operator.run(excerpt(&reason, "flow adopt ", "`"));
    plant.wait_values("readings", &["1", "2", "3", "4", "5"]);
}

/// The file is written by hand, in the history that the restore has ended. `sites` replays one that a site has saved.
fn replay_a_rest(plant: &mut Plant, before: &FlowStatus) {
    let line = json!({
        "history": before.history, "partition": before.partition, "publisher": "0000000000000001", "routed": true, "copy": false,
        "position": "000000010000000000000000", "time": "2026-01-01T00:00:00Z", "topic": "readings", "qos": 1, "retain": false,
        "payload": "6",
    });
    std::fs::write(plant.cluster.dir().join("rest.jsonl"), format!("{line}\n")).unwrap();
    for _ in 0..2 {
        plant.operator.run("flow replay readings --rest rest.jsonl");
        plant.wait_values("readings", &["1", "2", "3", "4", "5", "6"]);
    }
    let broker = format!("127.0.0.1:{}", plant.cluster.node(0).mqtt_port);
    let replay = Command::parse("flow replay --rest rest.jsonl --into topics").with("--broker", broker);
    plant.operator.expect(replay, "replayed 1 message");
    plant.wait_values("readings", &["1", "2", "3", "4", "5", "6", "6"]);
}

fn verify_replay_and_prune(plant: &mut Plant) {
    let folder = plant.cluster.dir().join("archive");
    std::fs::create_dir(&folder).unwrap();
    plant.add("raw", &format!("archive = {{ url = \"{}\", keep = \"30d\" }}", folder.display()));
    plant.publish("raw", &[1]);
    plant.wait_values("raw", &["1"]);
    plant.operator.expect("flow verify raw", "0 faults");
    plant.sql("DELETE FROM raw");
    plant.operator.run("flow replay raw");
    plant.wait_values("raw", &["1"]);
    let broker = format!("127.0.0.1:{}", plant.cluster.node(0).mqtt_port);
    let replay = Command::parse("flow replay raw --into topics:again/ --yes").with("--broker", broker);
    plant.operator.expect(replay, "replayed 1 message");
    plant.operator.expect("flow prune raw", "removed 0 rows and 0 objects");
}

fn import_bridges(plant: &mut Plant) {
    for (file, name, host) in [("mosquitto.conf", "hq", "hq"), ("hq.conf", "back", "plant-1")] {
        let text = format!("connection {name}\naddress {host}\ntopic # both\n");
        std::fs::write(plant.cluster.dir().join(file), text).unwrap();
    }
    plant.operator.expect("flow import mosquitto.conf --hostname plant-1", "\"plant-1.hq\"");
    plant.operator.expect("flow import mosquitto.conf hq.conf", "replaces = \"*.back\"");
}

#[test]
fn every_command_about_flows_has_its_effect() {
    let Some(database) = Postgres::start("advice-flows").unwrap() else { return };
    let mut cluster = Cluster::start("advice-flows", 1).unwrap();
    let tls_port = tls_listener(&mut cluster);
    let mut plant = Plant { operator: Operator::new(&FLOWS, &cluster), cluster, database };
    import_bridges(&mut plant);
    inspect_pause_and_resume(&mut plant);
    drop_and_retry_dead_letters(&mut plant);
    run_a_worker_of_its_own(&mut plant, tls_port);
    verify_replay_and_prune(&mut plant);
    let before = plant.cluster.wait_flow("readings", "a status", |_| true).unwrap();
    restore_and_adopt(&mut plant);
    replay_a_rest(&mut plant, &before);
}
