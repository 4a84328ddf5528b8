//! `quorate flow replay`: into a table and into topics, interrupted, and from a damaged archive.

use std::fs;

use quorate_codec::{Publish, PublishProperties, QoS, Text};
use quorate_tests::access::Administer;
use quorate_tests::device::{Device, message};
use quorate_tests::flows::Database;

use crate::plant::Plant;

fn killed_replay_continues<D: Database>(plant: &Plant<D>) {
    plant.add("n", &plant.archive(""));
    plant.publish("n", 0..600);
    plant.expect("n", 0..600);
    plant.create_table("again");
    let replay = "flow replay n --into table:again --yes";
    assert_eq!(plant.json(&format!("{replay} --dry-run"), 0)["messages"], 600);
    assert_eq!(plant.count("again"), 0);

    let slowly = format!("{replay} --rate 20 --admin http://{}", plant.cluster.admin_address());
    let mut first = plant.cluster.spawn(&slowly).unwrap();
    plant.database.wait_count("again", 10).unwrap();
    first.kill().unwrap();
    first.wait().unwrap();
    assert_eq!(plant.json(replay, 0)["continued"], true);
    assert_eq!(plant.numbers("again"), Vec::from_iter(0..600));
    assert_eq!(plant.json(replay, 0)["rows"], 0);

    let span = format!("--from {} --to {}", plant.place("n", 100), plant.place("n", 199));
    plant.sql("DELETE FROM n WHERE n BETWEEN 100 AND 199");
    assert_eq!(plant.json(&format!("flow replay n {span} --yes"), 0)["rows"], 100);
    plant.publish("n", 600..610);
    plant.expect("n", (0..100).chain(200..600).chain(100..200).chain(600..610));
}

#[test]
fn killed_replay_continues_and_postgres_has_each_row_once() {
    Plant::postgres("replay-postgres", 1).inspect(killed_replay_continues);
}

#[test]
fn killed_replay_continues_and_sql_server_has_each_row_once() {
    killed_replay_continues(&Plant::tdsim("replay-mssql", 1));
}

#[test]
fn flipped_byte_is_named_and_passed_over_only_on_request() {
    let plant = Plant::tdsim("replay-damaged", 1);
    plant.add("n", &plant.archive(""));
    for n in 0..3 {
        plant.publish("n", n..n + 1);
        plant.expect("n", 0..=n);
    }
    let damaged = plant.objects("n").remove(1);
    let mut bytes = fs::read(&damaged).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(&damaged, bytes).unwrap();
    let name = damaged.to_str().unwrap();
    assert!(plant.run("flow verify n", 1).0.contains(name));

    plant.create_table("again");
    assert!(plant.run("flow replay n --into table:again --yes", 1).1.contains(name));
    assert_eq!(plant.numbers("again"), [0]);
    assert_eq!(plant.json("flow replay n --into table:again --skip-damaged --yes", 0)["objects_skipped"], 1);
    assert_eq!(plant.numbers("again"), [0, 2]);
}

#[test]
fn replay_into_topics_keeps_what_the_publisher_sent_and_never_feeds_its_own_archive() {
    let plant = Plant::tdsim("replay-topics", 1);
    plant.add_archive("raw", &plant.archive(""));
    plant.cluster.wait_flow_dry("raw").unwrap();
    let device = Device::start("device", &[plant.port()], &["again/#"]).unwrap();
    let properties = Some(Box::new(PublishProperties {
        content_type: Some(Text::from_static("image/png")),
        user_properties: vec![(Text::from_static("camera"), Text::from_static("\"7\""))],
        ..PublishProperties::default()
    }));
    device.publish(
        Publish { retain: true, properties: properties.clone(), ..message("raw/a", [0xff, 0]) },
        QoS::AtLeastOnce,
    );
    device.publish(message("raw/b", "other"), QoS::AtLeastOnce);
    device.wait_published().unwrap();
    plant.cluster.wait_flow_dry("raw").unwrap();

    let replay = format!("flow replay raw --broker 127.0.0.1:{} --yes --into topics", plant.port());
    assert!(plant.run(&replay, 2).1.contains("would archive the messages again"));
    assert_eq!(plant.json(&format!("{replay}:again/ --filter +/a"), 0)["messages"], 1);
    let arrived = device.wait_received(1).unwrap().remove(0);
    assert_eq!(arrived, Publish { qos: arrived.qos, properties, ..message("again/raw/a", [0xff, 0]) });
    assert_eq!(plant.json(&format!("{replay}:again/ --filter +/a"), 0)["messages"], 0);
    assert_eq!(plant.json(&format!("{replay}:again/ --filter +/a --label second"), 0)["messages"], 1);
}

#[test]
fn message_that_a_restored_cluster_has_archived_again_is_replayed_once() {
    let mut plant = Plant::tdsim("replay-restored", 1);
    plant.add_archive("raw", &plant.archive(""));
    plant.publish("raw", 0..10);
    plant.cluster.wait_flow_dry("raw").unwrap();
    plant.run("flow pause raw", 0);
    plant.publish("raw", 10..20);
    plant.run("backup backup", 0);
    plant.run("flow resume raw", 0);
    plant.publish("raw", 20..30);
    plant.cluster.wait_flow_dry("raw").unwrap();

    plant.cluster.kill_all().unwrap();
    plant.cluster.wipe(0).unwrap();
    plant
        .cluster
        .run(&format!("restore backup --config {}", plant.cluster.config_file(0).display()))
        .unwrap();
    plant.cluster.restart(0).unwrap();
    plant.cluster.wait_ready(0).unwrap();
    plant.cluster.wait_settled().unwrap();
    plant.run("flow resume raw", 0);
    plant.publish("raw", 30..40);
    plant.cluster.wait_flow_dry("raw").unwrap();

    let device = Device::start("device", &[plant.port()], &["again/#"]).unwrap();
    let replay = format!("flow replay raw --broker 127.0.0.1:{} --into topics:again/ --yes", plant.port());
    assert_eq!(plant.json(&replay, 0)["messages"], 40);
    device.wait_received(40).unwrap();
    assert_eq!(device.lines(), Vec::from_iter((0..40).map(|n| format!("again/raw/a {n}"))));
}
