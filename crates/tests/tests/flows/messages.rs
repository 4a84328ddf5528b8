//! What becomes of each kind of message: keyed, left out, retained, of QoS 0 or 2, expired.

use quorate_codec::{Publish, PublishQoS};
use quorate_tests::flows::{self, Database, process};
use quorate_tests::raw::{Connect, Raw};
use quorate_tests::wait_for;

use crate::client::{Client, ID, durable, message};
use crate::plant::Plant;

#[test]
fn key_keeps_the_newest_row_in_postgres() {
    let Some(plant) = Plant::postgres("flow-key", 1) else { return };
    newest_wins(&plant);
}

#[test]
fn key_keeps_the_newest_row_in_tdsim() {
    newest_wins(&Plant::tdsim("flow-key-tds", 1));
}

fn newest_wins(plant: &Plant<impl Database>) {
    let keys = format!(
        r#"from = {{ topics = ["plant/+/state"] }}
        where = {{ "json:/quality" = "good" }}
        {}
        key = ["line"]
        columns = {{ line = "topic:2", n = {{ from = "json:/n", type = "integer" }} }}"#,
        plant.database.to("states")
    );
    plant.cluster.add_flow("states", &keys, &plant.database).unwrap();
    let state = |line: &str, n: u32, quality: &str| {
        (format!("plant/{line}/state"), format!(r#"{{"n": {n}, "quality": "{quality}"}}"#))
    };
    let rows = || {
        plant.wait_written("states", 2);
        plant.sql("SELECT line, n FROM states ORDER BY line")
    };
    // Queued first, so that one batch holds each key many times.
    plant.run("flow pause states", 0);
    flows::publish(plant.port(), (1..=50).flat_map(|n| [state("a", n, "good"), state("b", n, "good")]))
        .unwrap();
    plant.run("flow resume states", 0);
    assert_eq!(rows(), ["a|50", "b|50"]);
    flows::publish(plant.port(), [state("a", 7, "good"), state("b", 8, "bad"), state("c", 9, "good")])
        .unwrap();
    assert_eq!(rows(), ["a|7", "b|50", "c|9"]);
    plant.wait_metric("states", "messages_total outcome=\"left_out\"", 1.0);
    assert_eq!(plant.count("quorate_dead"), 0);
}

#[test]
fn retained_messages_are_taken_once_and_only_if_asked_for() {
    let Some(mut plant) = Plant::postgres("flow-retained", 1) else { return };
    let (mut publisher, _) = Raw::connect(plant.port(), &Connect::transient("publisher")).unwrap();
    publisher.publish("plant/0", b"0", true, None).unwrap();
    for n in 1..20 {
        publisher.publish_acked(&format!("plant/{n}"), n.to_string().as_bytes(), true).unwrap();
    }
    publisher.publish_acked("later/a", b"20", true).unwrap();
    wait_retained(&plant, "plant/0", true);
    for (name, more) in [("taking", "retained = true"), ("leaving", "")] {
        plant.create_table(name);
        plant.cluster.add_flow(name, &plant.keys_from(name, &["plant/+"], more), &plant.database).unwrap();
    }
    // Retained messages of different topics come in no particular order.
    let expect = |plant: &Plant<_>, count| {
        plant.wait_written("taking", count);
        let mut numbers = plant.numbers("taking");
        numbers.sort_unstable();
        assert_eq!(numbers, Vec::from_iter(0..count));
    };
    expect(&plant, 20);
    assert_eq!(plant.count("taking WHERE place IS NULL"), 0, "each has a position");

    let keys = plant.keys_from("taking", &["plant/+", "later/+"], "retained = true");
    plant.cluster.apply_flow("taking", &keys).unwrap();
    expect(&plant, 21);

    process::signal(plant.cluster.flow_worker("taking").unwrap().1, "KILL").unwrap();
    publisher.publish_acked("plant/1", b"21", true).unwrap();
    expect(&plant, 22);

    plant.cluster.stop(0).unwrap();
    plant.cluster.restart(0).unwrap();
    plant.cluster.wait_ready(0).unwrap();
    plant.cluster.wait_flow_dry("taking").unwrap();
    plant.publish("plant", 22..23);
    expect(&plant, 23);
    plant.expect("leaving", 21..23);
}

#[test]
fn qos_0_is_counted_apart_qos_2_is_written_once_and_expiry_is_ignored() {
    let Some(plant) = Plant::postgres("flow-qos", 1) else { return };
    plant.add("readings", "");
    plant.cluster.wait_flow_dry("readings").unwrap();
    let (mut publisher, _) = Client::connect(plant.port(), durable("publisher", &[]));
    for n in 0..5 {
        // QoS 0 has no position, whatever its publisher claims.
        let forged = [("quorate-position", "7fffffffffffffff00000000")];
        publisher.publish(message("readings/a", &n.to_string(), PublishQoS::AtMostOnce, &forged));
    }
    plant.expect("readings", 0..5);
    assert_eq!(plant.count("readings WHERE place IS NULL"), 5);
    assert_eq!(plant.sql("SELECT messages FROM quorate_position"), ["0"]);

    for n in 5..10 {
        let once = message("readings/a", &n.to_string(), PublishQoS::ExactlyOnce(ID), &[]);
        publisher.publish(once.clone());
        // As if the PUBREC had been lost with the connection.
        publisher = Client::connect(plant.port(), durable("publisher", &[])).0;
        publisher.publish(Publish { dup: true, ..once });
        publisher.release();
    }
    plant.expect("readings", 0..10);
    plant.wait_metric("readings", "messages_total outcome=\"row\"", 10.0);
    plant.wait_metric("readings", "qos0_total outcome=\"written\"", 5.0);
    plant.wait_metric("readings", "qos0_total outcome=\"dropped\"", 0.0);
    assert_eq!(plant.cluster.flow_status("readings").unwrap().counts.qos0_written, 5);

    plant.run("flow pause readings", 0);
    let (mut expiring, _) = Raw::connect(plant.port(), &Connect::transient("expiring")).unwrap();
    expiring.publish_expiring("readings/a", b"10", false, 1).unwrap();
    // A later message with the same interval shows when the broker takes that one for expired.
    expiring.publish_expiring("clock", b"tick", true, 1).unwrap();
    wait_retained(&plant, "clock", false);
    assert_eq!(plant.count("readings"), 10);
    plant.run("flow resume readings", 0);
    plant.expect("readings", 0..11);
    plant.cluster.check_log().unwrap();
}

fn wait_retained(plant: &Plant<impl Database>, topic: &str, is_retained: bool) {
    let get = || plant.cluster.operate(0, &["retained", "get", topic]).unwrap().status.success();
    wait_for(&format!("the retained message of {topic}"), || (get() == is_retained).then_some(())).unwrap();
}
