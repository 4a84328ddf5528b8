//! A gateway with more similar filters than a node announces one by one. See: docs/decisions/0090-summary-routes.md.

use std::time::Duration;

use quorate_api::RouteExplanation;
use quorate_tests::raw::{Connect, Packet, Raw, publish_bytes, subscribe_bytes};
use quorate_tests::{Cluster, DEADLINE, wait_at_most};

/// More than `FAMILY_ROUTES_MAX`.
const FILTERS: usize = 4200;
const NO_MATCHING_SUBSCRIBERS: u8 = 0x10;

fn topic(number: usize) -> String {
    format!("plant/{number:04}/cmd")
}

/// Other clients must connect first: on a busy machine, so many routes can cost a debug build its lease for a moment, which closes its listener.
fn subscribed_gateway(cluster: &Cluster, session: &Connect) -> Raw {
    let (mut gateway, _) = Raw::connect(cluster.node(2).mqtt_port, session).unwrap();
    let filters: Vec<String> = (0..FILTERS).map(topic).collect();
    gateway.send(&subscribe_bytes(1, &filters.iter().map(String::as_str).collect::<Vec<_>>())).unwrap();
    assert!(matches!(gateway.read().unwrap(), Some(Packet::Suback { reason: 1, .. })));
    gateway
}

#[test]
fn explanation_names_only_nodes_that_have_a_subscriber() {
    let cluster = Cluster::start("summary-explained", 3).unwrap();
    let (mut pump, _) = Raw::connect(cluster.node(1).mqtt_port, &Connect::durable("pump")).unwrap();
    let _gateway = subscribed_gateway(&cluster, &Connect::durable("gateway"));
    pump.subscribe(&topic(FILTERS)).unwrap();
    let explain = |place, number| -> RouteExplanation {
        let (_, body) = cluster.get(place, &format!("/v1/route?topic={}", topic(number))).unwrap();
        serde_json::from_str(&body).unwrap()
    };
    for (number, place) in [(0, 2), (FILTERS - 1, 2), (FILTERS, 1)] {
        assert_eq!(explain(0, number).nodes_qos0, [explain(place, number).node], "topic {number}");
    }
}

#[test]
fn gateway_gets_exactly_its_qos_0_messages_before_and_after_its_node_is_killed() {
    let mut cluster = Cluster::start("summary-routes", 3).unwrap();
    let (mut publisher, _) = Raw::connect(cluster.node(0).mqtt_port, &Connect::transient("office")).unwrap();
    let session = Connect::durable("gateway");
    let mut gateway = subscribed_gateway(&cluster, &session);
    gateway.unsubscribe(&topic(FILTERS - 2)).unwrap();

    publisher.send(&publish_bytes(&topic(FILTERS), b"on", false, Some(1))).unwrap();
    assert!(matches!(
        publisher.read().unwrap(),
        Some(Packet::Puback { reason: NO_MATCHING_SUBSCRIBERS, .. })
    ));
    let (_, explanation) = cluster.get(0, &format!("/v1/route?topic={}", topic(FILTERS))).unwrap();
    assert!(explanation.contains("no_receivers"), "{explanation}");

    let mut check = |gateway: &mut Raw| {
        for number in [FILTERS, FILTERS - 2, 0, FILTERS - 1] {
            publisher.send(&publish_bytes(&topic(number), b"on", false, None)).unwrap();
        }
        for number in [0, FILTERS - 1] {
            assert_eq!(gateway.receive().unwrap().topic, topic(number));
        }
    };
    check(&mut gateway);
    let unmatched = cluster.metric(2, "quorate_forwards_unmatched_total").unwrap();
    assert_eq!(unmatched.into_values().collect::<Vec<_>>(), [2.0]);
    cluster.kill(2).unwrap();
    let (mut gateway, is_present) = Raw::connect(cluster.node(1).mqtt_port, &session).unwrap();
    assert!(is_present);
    // Its route follows those of the resumed filters.
    gateway.subscribe("barrier").unwrap();
    check(&mut gateway);
}

#[test]
fn gateway_that_resumes_on_another_node_gets_qos_0_without_sending_anything() {
    let cluster = Cluster::start("summary-silent", 3).unwrap();
    let (mut publisher, _) = Raw::connect(cluster.node(0).mqtt_port, &Connect::transient("office")).unwrap();
    let session = Connect::durable("gateway");
    subscribed_gateway(&cluster, &session).disconnect().unwrap();
    let (mut gateway, _) = Raw::connect(cluster.node(1).mqtt_port, &session).unwrap();
    let got = wait_at_most(DEADLINE, "a route to the gateway's new node", || {
        publisher.send(&publish_bytes(&topic(FILTERS - 1), b"on", false, None)).unwrap();
        gateway.read_within(Duration::from_millis(20)).unwrap()
    });
    assert!(matches!(got.unwrap(), Some(Packet::Publish(got)) if got.topic == topic(FILTERS - 1)));
}
