//! Order: outages, kills, `latest`, and messages that the broker refuses.

use quorate_tests::access::Administer;
use quorate_tests::publisher::{FLOW, Makerspace, event, payload, post};
use serde_json::{Value, json};

#[test]
fn machine_stays_off_through_outages_of_the_broker_and_kills_of_nodes() {
    let Some(mut space) = Makerspace::start("publisher-outages", 3, "").unwrap() else { return };
    space.outages(4).unwrap();
}

#[test]
fn each_event_arrives_once_though_the_worker_is_killed() {
    let Some(space) = Makerspace::start("publisher-kills", 3, "").unwrap() else { return };
    space.kills(200, 2).unwrap();
}

#[test]
fn latest_replaces_a_start_even_if_the_end_waits_far_behind_it() {
    let Some(mut space) = Makerspace::start("publisher-latest", 1, "").unwrap() else { return };
    space.define(1, &json!({ "latest": true, "retain": true })).unwrap();
    space.define(2, &json!({ "qos": 1 })).unwrap();
    space.broker.stop().unwrap();
    space.cluster.wait_flow(FLOW, "to notice", |status| !status.connected).unwrap();
    post(&space.cluster, 0, 1, &event(0)).unwrap();
    // More than the worker holds, so that it cannot see the end.
    (0..200).for_each(|number| drop(post(&space.cluster, 0, 2, &event(number)).unwrap()));
    (1..=4).for_each(|number| drop(post(&space.cluster, 0, 1, &event(number)).unwrap()));
    assert_eq!(post(&space.cluster, 0, 1, &event(2)).unwrap(), "outdated");
    let queue = &space.cluster.demand("GET /mqtt/servers/1/status", &Value::Null).unwrap()["queue"];
    assert!(queue["length"] == 205 && queue["oldestAgeMs"].as_u64() > Some(0), "{queue}");

    space.broker.restart().unwrap();
    assert_eq!(space.wait_heard(1, 4).unwrap(), [1, 3, 4].map(payload));
    assert_eq!(space.wait_heard(2, 199).unwrap(), Vec::from_iter((0..200).map(payload)));
    for message in space.machine.received() {
        let expected = if message.topic.unwrap().as_str() == "machine/1" { (2, true) } else { (1, false) };
        assert_eq!((message.qos.level() as u8, message.retain), expected);
        assert!(message.properties.is_none_or(|properties| properties.user_properties.is_empty()));
    }
}

/// With no bound on its queues, Debian's Mosquitto also closes the connection after each refusal.
#[test]
fn refused_event_is_given_up_only_for_a_later_one_and_holds_no_other_resource_up() {
    let Some(mut space) = Makerspace::start("publisher-refused", 1, "message_size_limit 20").unwrap() else {
        return;
    };
    space.cluster.stop(0).unwrap();
    let variables = [("MQTT_MAX_RETRIES", "2"), ("MQTT_RETRY_DELAY_MS", "50"), ("DEBUG_MODE", "true")];
    space.cluster.restart_in(0, &variables).unwrap();
    space.cluster.wait_ready(0).unwrap();
    let long = "{{eventId}} is longer than the broker allows";
    space.define(1, &json!({ "inUseMessage": long })).unwrap();
    space.define(2, &Value::Null).unwrap();
    let cluster = &space.cluster;

    // A start with an end behind it gets its retries, and never follows that end.
    cluster.demand(&format!("POST /v1/flows/{FLOW}/pause"), &Value::Null).unwrap();
    (0..2).for_each(|number| drop(post(cluster, 0, 1, &event(number)).unwrap()));
    cluster.demand(&format!("POST /v1/flows/{FLOW}/resume"), &Value::Null).unwrap();
    assert_eq!(space.wait_heard(1, 1).unwrap(), [payload(1)]);
    let status = cluster.wait_flow(FLOW, "to count", |status| status.counts.sent == 1).unwrap();
    assert_eq!((status.counts.refusals, status.dead_letters), (3, Some(1)));
    let letters = cluster.demand(&format!("GET /v1/flows/{FLOW}/dead"), &Value::Null).unwrap();
    assert!(letters["letters"][0]["reason"].as_str().unwrap().ends_with("it was tried 3 times"), "{letters}");
    assert_eq!(
        cluster.call(&format!("POST /v1/flows/{FLOW}/dead/retry"), &json!({})).unwrap().code(),
        "flow_publisher"
    );
    assert!(cluster.log().unwrap().contains("the broker has refused an event"), "DEBUG_MODE logs each try");

    post(cluster, 0, 1, &event(2)).unwrap();
    let status = cluster.wait_flow(FLOW, "to try on", |status| status.counts.refusals > 6).unwrap();
    assert_eq!((status.overdue, status.dead_letters), (1, Some(1)));
    post(cluster, 0, 2, &event(0)).unwrap();
    space.wait_heard(2, 0).unwrap();
    for resource in [1, 2] {
        assert_eq!(
            cluster.call(&format!("DELETE /resources/{resource}/mqtt"), &Value::Null).unwrap().status,
            200
        );
    }
    assert_eq!(cluster.call("DELETE /mqtt/servers/1", &Value::Null).unwrap().code(), "server_has_messages");

    space.broker.stop().unwrap();
    space.broker.configure("").unwrap();
    space.broker.restart().unwrap();
    assert_eq!(space.cluster.wait_flow_dry(FLOW).unwrap().overdue, 0);
    space.machine.wait_received(3).unwrap();
    assert_eq!(space.heard(1), ["off 1", "2 is longer than the broker allows"]);
    assert_eq!(space.cluster.call("DELETE /mqtt/servers/1?drop=true", &Value::Null).unwrap().status, 200);
}
