//! Ten faults, and what `quorate doctor --flow` makes of each.

use quorate_tests::access::Administer;
use quorate_tests::mosquitto::Mosquitto;
use quorate_tests::publisher::{FLOW, Makerspace, add_server, event, post, switch};
use quorate_tests::{Cluster, wait_for};
use serde_json::{Value, json};

/// Waits until the doctor finds exactly this.
#[track_caller]
fn expect(cluster: &Cluster, flow: &str, codes: &[&str]) {
    let mut report = Value::Null;
    let found = wait_for("the diagnosis", || {
        let output = cluster.operate(0, &["doctor", "--flow", flow, "--output", "json"]).unwrap();
        report = serde_json::from_slice(&output.stdout).unwrap();
        let found =
            report["findings"].as_array().unwrap().iter().map(|finding| finding["code"].as_str().unwrap());
        found.eq(codes.iter().copied()).then_some(output.status.code())
    });
    assert_eq!(found.ok(), Some(Some(if codes.is_empty() { 0 } else { 4 })), "{codes:?}: {report:#}");
    eprintln!("{codes:?}: {}", report["findings"][0]["message"]);
}

fn mosquitto(test: &str, files: &[(&str, &str)], configuration: &str) -> Mosquitto {
    let mut broker = Mosquitto::new(test).unwrap().unwrap();
    files.iter().for_each(|(name, text)| std::fs::write(broker.folder().join(name), text).unwrap());
    broker.configure(configuration).unwrap();
    broker.restart().unwrap();
    broker
}

#[test]
fn ten_faults_get_ten_right_diagnoses() {
    let Some(mut space) = Makerspace::start("publisher-doctor", 1, "").unwrap() else { return };
    let (cluster, port) = (&space.cluster, space.broker.port());
    expect(cluster, FLOW, &[]);

    let closed = mosquitto("publisher-closed", &[], "allow_anonymous false");
    let strict = mosquitto(
        "publisher-strict",
        &[("acl", "topic write machine/#\n")],
        "acl_file acl\nmessage_size_limit 20",
    );
    let certificate = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let files =
        [("cert.pem", &*certificate.cert.pem()), ("key.pem", &*certificate.signing_key.serialize_pem())];
    let stranger = mosquitto("publisher-stranger", &files, "certfile cert.pem\nkeyfile key.pem");
    let admin_port: u16 = cluster.node(0).admin.rsplit(':').next().unwrap().parse().unwrap();
    // No resolver is asked for a name with so long a label.
    let unknown = format!("{}.invalid", "a".repeat(64));
    for (code, port, fields) in [
        ("network", 1, Value::Null),
        ("dns", port, json!({ "host": unknown })),
        ("credentials", closed.port(), json!({ "username": "door", "password": "wrong" })),
        ("certificate", stranger.port(), json!({ "useTls": true, "caFile": cluster.dir().join("ca.pem") })),
        ("broker", admin_port, Value::Null),
    ] {
        let other = rcgen::generate_simple_self_signed(["other".to_owned()]).unwrap();
        std::fs::write(cluster.dir().join("ca.pem"), other.cert.pem()).unwrap();
        let id = add_server(cluster, port, &fields).unwrap();
        expect(cluster, &format!("server-{id}"), &[&format!("flow_{code}")]);
        let test = cluster.demand(&format!("POST /mqtt/servers/{id}/test"), &Value::Null).unwrap();
        assert!(test["success"] == false && test["cause"] == code, "{test}");
    }
    for (code, templates) in [
        ("flow_topic_permission", json!({ "inUseTopic": "door" })),
        ("flow_size", json!({ "inUseMessage": "longer than the broker allows" })),
    ] {
        let id = add_server(cluster, strict.port(), &Value::Null).unwrap();
        cluster.demand("PUT /resources/1/mqtt", &switch(id, &templates)).unwrap();
        post(cluster, 0, 1, &event(0)).unwrap();
        expect(cluster, &format!("server-{id}"), &[code]);
    }

    space.define(2, &json!({ "inUseMessage": r#"{"a": 1{{#if user.guest}},{{/if}} }"# })).unwrap();
    let refused =
        cluster.call("POST /resources/2/events", &json!({ "event": "started", "user": { "guest": true } }));
    assert_eq!(refused.unwrap().code(), "template_failed");
    expect(cluster, FLOW, &["flow_template"]);
    space.define(2, &Value::Null).unwrap();
    expect(cluster, FLOW, &[]);

    let cluster = &mut space.cluster;
    cluster.stop(0).unwrap();
    cluster.restart_in(0, &[("MQTT_RETRY_DELAY_MS", "5s")]).unwrap();
    cluster.wait_ready(0).unwrap();
    expect(cluster, FLOW, &["flow_retry_settings"]);

    cluster.stop(0).unwrap();
    cluster.restart(0).unwrap();
    cluster.wait_ready(0).unwrap();
    expect(cluster, FLOW, &[]);
    cluster.configure(0, |text| text + "\n[storage]\ndisk_soft_bytes = \"1000GiB\"\n").unwrap();
    assert!(cluster.operate(0, &["reload"]).unwrap().status.success());
    expect(cluster, FLOW, &["flow_resources"]);
    assert_eq!(cluster.call("POST /resources/2/events", &event(0)).unwrap().code(), "no_room");
}
