//! `quorate bench` does the work that it reports, and leaves nothing behind.

use quorate_tests::{Cluster, wait_for};
use serde_json::Value;

fn address(cluster: &Cluster) -> String {
    format!("127.0.0.1:{}", cluster.node(0).mqtt_port)
}

fn bench(cluster: &Cluster, arguments: &str) -> Value {
    let said = cluster.run(&format!("bench {arguments} --brokers {} --output json", address(cluster)));
    serde_json::from_str(&said.unwrap()).unwrap()
}

fn total(cluster: &Cluster, metric: &str) -> f64 {
    cluster.metric(0, metric).unwrap().values().sum()
}

#[test]
fn shapes_do_the_work_that_they_report_and_clean_up() {
    let cluster = Cluster::start("bench-shapes", 1).unwrap();
    for (arguments, figure, expected) in [
        ("shared --messages 40 --persistent", "/load/delivered", 40),
        ("queue-drain --messages 40 --retained", "/load/delivered", 40),
        ("light --messages 10 --receive-maximum 1", "/load/delivered", 10),
        ("request-response --messages 9 --publishers 2 --qos 0", "/rounds/count", 9),
        ("request-response --messages 9 --qos 2 --persistent", "/rounds/count", 9),
        ("request-response --messages 9 --protocol-version mqttv311", "/rounds/count", 9),
        ("connect --connections 7 --persistent", "/rounds/count", 7),
        ("resume --filters 30 --per-packet 8 --times 2", "/rounds/count", 2),
        ("storm --connections 5 --persistent", "/storm/resumed", 5),
        ("subscribe --filters 30 --per-packet 8 --retained --times 1", "/subscribe/packets", 4),
        ("retained --messages 70 --times 2", "/subscribe/filters", 1),
    ] {
        let report = bench(&cluster, arguments);
        assert_eq!(report.pointer(figure), Some(&Value::from(expected)), "{arguments}: {report}");
    }
    for metric in ["quorate_sessions", "quorate_retained_messages"] {
        wait_for(metric, || (total(&cluster, metric) < 1.0).then_some(())).unwrap();
    }
}

#[test]
fn retained_flag_makes_even_qos_0_reach_a_partition() {
    let cluster = Cluster::start("bench-retained", 1).unwrap();
    bench(&cluster, "one-to-one --messages 25 --qos 0 --retained");
    assert_eq!(total(&cluster, "quorate_publishes_durable_total"), 26.0, "the last one deletes");
    wait_for("the deletion", || (total(&cluster, "quorate_retained_messages") < 1.0).then_some(())).unwrap();
}

#[test]
fn peer_gets_the_same_load_in_each_turn() {
    let [own, peer] = ["bench-own", "bench-peer"].map(|name| Cluster::start(name, 1).unwrap());
    let report = bench(&own, &format!("one-to-one --messages 25 --turns 2 --peer {}", address(&peer)));
    for cluster in [&own, &peer] {
        wait_for("50 messages", || (total(cluster, "quorate_publishes_in_total") == 50.0).then_some(()))
            .unwrap();
    }
    let rate = |runs: &str, turn: usize| report[runs][turn]["load"]["delivery_rate"].as_f64().unwrap();
    let ratio = |turn| rate("runs", turn) / rate("peer_runs", turn);
    let figures = report["figures"].as_array().unwrap();
    let figure = figures.iter().find(|figure| figure["name"] == "delivered per second").unwrap();
    let expected = ratio(0).midpoint(ratio(1));
    assert!((figure["ratio"].as_f64().unwrap() / expected - 1.0).abs() < 1e-6, "{report}");
}

#[test]
fn too_many_packets_are_refused_before_anything_is_retained() {
    let cluster = Cluster::start("bench-refused", 1).unwrap();
    let flags = format!("--filters 65536 --per-packet 1 --retained --brokers {}", address(&cluster));
    let refusal = cluster.run(&format!("bench subscribe {flags}")).unwrap_err().to_string();
    assert!(refusal.contains("65536 packets need more packet identifiers"), "{refusal}");
    assert!(total(&cluster, "quorate_publishes_in_total") < 1.0, "messages were published");
}
