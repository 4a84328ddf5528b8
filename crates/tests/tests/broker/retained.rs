//! Retained messages for clients that subscribe to much at once, on one node and on three.

use std::collections::BTreeSet;
use std::process::{Command, Stdio};

use quorate_tests::fault::lacking;
use quorate_tests::raw::{Connect, Packet, Publish, Raw, publish_bytes, subscribe_bytes};
use quorate_tests::{Cluster, wait_for};

/// What came for a client, in order, up to so many SUBACKs and messages.
fn receive(raw: &mut Raw, mut subacks: usize, mut messages: usize) -> Vec<Packet> {
    let mut packets = Vec::new();
    while subacks > 0 || messages > 0 {
        let packet = raw.read().unwrap().expect("the connection stays");
        match &packet {
            Packet::Suback { reason, .. } => {
                assert!(*reason < 0x80);
                subacks -= 1;
            }
            Packet::Publish(publish) => {
                raw.puback(publish.packet_id.unwrap()).unwrap();
                messages -= 1;
            }
            other => panic!("{other:?}"),
        }
        packets.push(packet);
    }
    packets
}

fn connect(cluster: &Cluster, node: usize, connect: &Connect) -> Raw {
    cluster.connect(node % cluster.nodes.len(), connect).unwrap().0
}

#[test]
fn retained_messages_of_hundreds_of_filters_come_after_their_suback() {
    for nodes in [1, 3] {
        let cluster = Cluster::start(&format!("retained-wild-{nodes}"), nodes).unwrap();
        let mut publisher = connect(&cluster, 1, &Connect::transient("bridge"));
        let topics: Vec<String> = (0..400).map(|number| format!("home/{number}/state")).collect();
        for (packet_id, topic) in (1..).zip(&topics) {
            publisher.send(&publish_bytes(topic, b"on", true, Some(packet_id))).unwrap();
        }
        for _ in &topics {
            assert!(matches!(publisher.read().unwrap(), Some(Packet::Puback { reason: 0, .. })));
        }
        for wanted in [Connect::transient("transient"), Connect::durable("durable")] {
            let mut raw = connect(&cluster, 0, &wanted);
            let filters: Vec<String> = (0..400).map(|number| format!("home/{number}/+")).collect();
            let filters: Vec<&str> = filters.iter().map(String::as_str).collect();
            let (first, second) = filters.split_at(200);
            raw.send(&[subscribe_bytes(1, first), subscribe_bytes(2, second)].concat()).unwrap();
            let packets = receive(&mut raw, 2, 400);
            assert!(matches!(packets[0], Packet::Suback { .. }), "SUBACK comes first");
            let found = packets.iter().filter_map(|packet| match packet {
                Packet::Publish(Publish { topic, retain: true, .. }) => Some(topic.clone()),
                _ => None,
            });
            assert_eq!(found.collect::<BTreeSet<_>>(), topics.iter().cloned().collect());
        }
    }
}

#[test]
fn subscriber_gets_a_retained_message_that_is_not_stored_yet() {
    for nodes in [1, 3] {
        let cluster = Cluster::start(&format!("retained-race-{nodes}"), nodes).unwrap();
        for wanted in [Connect::transient("transient"), Connect::durable("durable")] {
            let topics: Vec<String> =
                (0..40).map(|number| format!("{}/{number}", wanted.client_id)).collect();
            // With the routes in place, a SUBSCRIBE needs no commit and is faster than the publish.
            let mut other = connect(&cluster, 0, &Connect::transient("other"));
            other.send(&subscribe_bytes(1, &topics.iter().map(String::as_str).collect::<Vec<_>>())).unwrap();
            receive(&mut other, 1, 0);
            let mut raw = connect(&cluster, 0, &wanted);
            for (number, topic) in (1..).zip(&topics) {
                let packet_id = (number % 2 == 0).then_some(100 + number);
                raw.send(
                    &[publish_bytes(topic, b"on", true, packet_id), subscribe_bytes(number, &[topic])]
                        .concat(),
                )
                .unwrap();
                loop {
                    let packet = raw.read().unwrap_or_else(|error| panic!("{topic} never came: {error}"));
                    let Packet::Publish(publish) = packet.expect("the connection stays") else { continue };
                    publish.packet_id.into_iter().for_each(|packet_id| raw.puback(packet_id).unwrap());
                    if publish.topic == *topic {
                        break;
                    }
                }
            }
        }
    }
}

/// So many come in a tick that their leader sets them aside.
#[test]
fn last_of_many_retained_qos_0_messages_reaches_a_new_subscriber_and_outlasts_a_stop() {
    const TOPIC: &str = "meter/power";
    for nodes in [1, 3] {
        let mut cluster = Cluster::start(&format!("retained-qos-0-{nodes}"), nodes).unwrap();
        let report = |cluster: &Cluster, values: std::ops::RangeInclusive<u16>| {
            let mut meter = connect(cluster, 0, &Connect::transient("meter"));
            meter.subscribe(TOPIC).unwrap();
            for value in values.map(u16::to_be_bytes) {
                meter.send(&publish_bytes(TOPIC, &value, true, None)).unwrap();
                while meter.receive().unwrap().payload != value {}
            }
        };
        let stored = |cluster: &Cluster| {
            let mut reader = connect(cluster, nodes - 1, &Connect::transient("reader"));
            reader.subscribe(TOPIC).unwrap();
            reader.receive().unwrap().payload
        };
        report(&cluster, 1..=1000);
        assert_eq!(stored(&cluster), 1000_u16.to_be_bytes());
        let timed: f64 = cluster.metric(0, "quorate_publish_seconds_count").unwrap().values().sum();
        assert_eq!(timed, 0.0, "their wait would look like slow commits");
        report(&cluster, 1001..=2000);
        cluster.stop(0).unwrap();
        cluster.restart(0).and_then(|()| cluster.wait_ready(0)).unwrap();
        assert_eq!(stored(&cluster), 2000_u16.to_be_bytes());
    }
}

#[test]
fn stored_value_does_not_overtake_earlier_values_of_its_publisher() {
    const LAST: u8 = 6;
    for nodes in [1, 3] {
        let cluster = Cluster::start(&format!("retained-order-{nodes}"), nodes).unwrap();
        let mut publisher = connect(&cluster, 0, &Connect::transient("device"));
        let mut subscriber = connect(&cluster, 1, &Connect::transient("dashboard"));
        for number in 1..=100 {
            let topic = format!("state/{number}");
            let value = |value: u8| publish_bytes(&topic, &[value], true, Some(value.into()));
            subscriber.send(&subscribe_bytes(number, &[&topic])).unwrap();
            for value in (1..=LAST).map(value) {
                publisher.send(&value).unwrap();
            }
            (0..LAST).for_each(|_| assert!(publisher.read().unwrap().is_some()));
            let (mut values, mut is_subscribed) = (Vec::new(), false);
            while !is_subscribed || values.last() != Some(&u8::MAX) {
                if let Packet::Publish(publish) = subscriber.read().unwrap().expect("the connection stays") {
                    publish.packet_id.into_iter().for_each(|packet_id| subscriber.puback(packet_id).unwrap());
                    values.push(publish.payload[0]);
                } else {
                    // A live message marks the end of the retained ones.
                    is_subscribed = true;
                    publisher.send(&publish_bytes(&topic, &[u8::MAX], false, None)).unwrap();
                }
            }
            assert!(values.is_sorted() && values.contains(&LAST), "{nodes} nodes, {topic}: {values:?}");
        }
    }
}

#[test]
fn thousands_of_single_subscribes_are_all_acknowledged_and_then_in_force() {
    for nodes in [1, 3] {
        let cluster = Cluster::start(&format!("subscribe-singles-{nodes}"), nodes).unwrap();
        for wanted in [Connect::transient("transient"), Connect::durable("durable")] {
            let mut raw = connect(&cluster, 0, &wanted);
            let packet =
                |number: u16| subscribe_bytes(number, &[&format!("{}/{number}/+", wanted.client_id)]);
            raw.send(&(1..=3000).flat_map(packet).collect::<Vec<u8>>()).unwrap();
            receive(&mut raw, 3000, 0);
            let mut publisher = connect(&cluster, 2, &Connect::transient("publisher"));
            for number in [1, 1500, 3000] {
                publisher.publish_acked(&format!("{}/{number}/x", wanted.client_id), b"x", false).unwrap();
                receive(&mut raw, 0, 1);
            }
        }
    }
}

/// Retains a message on `many/0`, `many/1` and so on.
fn retain_many(cluster: &Cluster, count: u16) {
    let mut publisher = connect(cluster, 1, &Connect::transient("filler"));
    for window in (0..count).collect::<Vec<_>>().chunks(200) {
        let packet = |number: &u16| publish_bytes(&format!("many/{number}"), b"old", true, Some(number + 1));
        publisher.send(&window.iter().flat_map(packet).collect::<Vec<u8>>()).unwrap();
        for _ in window {
            assert!(matches!(publisher.read().unwrap(), Some(Packet::Puback { reason: 0, .. })));
        }
    }
}

/// `--retained-only` stops at the first live message, and each deletion comes back to the subscriber as one.
#[test]
fn mosquitto_sub_removes_ten_thousand_retained_messages_in_one_run() {
    if lacking("removing retained messages", &["mosquitto_sub"]) {
        return;
    }
    for nodes in [1, 3] {
        let cluster = Cluster::start(&format!("retained-remove-{nodes}"), nodes).unwrap();
        retain_many(&cluster, 10_000);
        let ask = |what: &str| {
            cluster.run(&format!("retained {what} --admin http://{}", cluster.node(0).admin)).unwrap()
        };
        assert!(ask("list").contains("many/"));
        // Version 2.0.11 does not exit after the last deletion, with Mosquitto's broker either.
        let mut remover = Command::new("mosquitto_sub")
            .args(["-h", "127.0.0.1", "-p", &cluster.node(0).mqtt_port.to_string()])
            .args(["-t", "many/#", "--remove-retained", "--retained-only", "-W", "90"])
            .stdout(Stdio::null())
            .spawn()
            .unwrap();
        let emptied = wait_for("the deletions", || (!ask("list").contains("many/")).then_some(()));
        remover.kill().unwrap();
        remover.wait().unwrap();
        assert!(emptied.is_ok(), "left on {nodes} nodes:\n{}", ask("usage"));
    }
}

fn check_live_messages_wait(session: &Connect) {
    const RETAINED: u16 = 3000;
    for nodes in [1, 3] {
        let cluster =
            Cluster::start(&format!("retained-first-{}-{nodes}", session.client_id), nodes).unwrap();
        retain_many(&cluster, RETAINED);
        let mut publisher = connect(&cluster, 2, &Connect::transient("publisher"));
        // The small window holds most retained messages back until the live ones have been published.
        let mut subscriber = connect(&cluster, 0, &Connect { receive_max: 100, ..session.clone() });
        subscriber.subscribe("many/#").unwrap();

        let mut retained = BTreeSet::new();
        for count in 0..RETAINED {
            let Publish { topic, retain, .. } = subscriber.receive().unwrap();
            assert!(retain, "{nodes} nodes: {topic} arrived after only {count} retained messages");
            assert!(retained.insert(topic), "a retained message arrived twice");
            if count == 0 {
                publisher.publish("many/live-0", b"new", false, None).unwrap();
                publisher.publish("many/live-1", b"new", false, Some(1)).unwrap();
            }
        }
        let mut live = [(); 2].map(|()| subscriber.receive().unwrap().topic);
        live.sort();
        assert_eq!(live, ["many/live-0", "many/live-1"]);
    }
}

#[test]
fn live_messages_follow_all_retained_ones_for_a_transient_session() {
    check_live_messages_wait(&Connect::transient("transient"));
}

#[test]
fn live_messages_follow_all_retained_ones_for_a_durable_session() {
    check_live_messages_wait(&Connect::durable("durable"));
}
