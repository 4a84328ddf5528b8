//! Whoever runs the broker learns why a client was closed, refused or silent: from the log, events, traces and findings.

use std::io::{BufRead, BufReader, Read};

use quorate_tests::raw::{Connect, Raw};
use quorate_tests::{Cluster, Serve, wait_for};
use serde_json::Value;

/// CONNECT of MQTT 3.1.1 with Clean Session 1.
fn connect_311(client_id: &str) -> Vec<u8> {
    let length = u8::try_from(client_id.len()).unwrap();
    let mut packet = vec![0x10, 12 + length];
    packet.extend(b"\0\x04MQTT\x04\x02\0\x3c\0");
    packet.push(length);
    packet.extend(client_id.as_bytes());
    packet
}

/// Standard output of a command.
fn said(serve: &Serve, command: &str) -> String {
    let output = serve.run(command).unwrap();
    String::from_utf8_lossy(&output.stdout).into_owned()
}

fn wait_logged(serve: &Serve, parts: &[&str]) -> String {
    let line = |log: String| {
        log.lines().find(|line| parts.iter().all(|part| line.contains(part))).map(str::to_owned)
    };
    wait_for(&format!("a line with {parts:?}"), || line(serve.log().ok()?)).unwrap()
}

#[test]
fn log_and_trace_name_who_came_who_went_and_why() {
    let mut serve = Serve::new("who-and-why").unwrap();
    let port = serve.port;
    serve.start(&format!("[[listener]]\nbind = \"127.0.0.1:{port}\"\n")).unwrap();
    let trace = format!("trace client pump-7 --seconds 60 --events-max 6 --admin http://{}", serve.admin());
    let mut trace = serve.spawn(&trace).unwrap();
    // The trace runs when the command says who is asked.
    let mut begun = String::new();
    BufReader::new(trace.stderr.as_mut().unwrap()).read_line(&mut begun).unwrap();
    assert!(begun.contains("packets as"), "{begun}");

    let (mut client, _) = Raw::connect(port, &Connect::transient("pump-7")).unwrap();
    wait_logged(&serve, &["client connected", "client_id=\"pump-7\"", "address=\"127.0.0.1:"]);
    // A PUBLISH of QoS 3.
    client.send(b"\x36\x02\0\0").unwrap();
    wait_logged(&serve, &["client disconnected", "client_id=\"pump-7\"", "protocol_error", "QoS 3"]);
    let mut refused = Raw::open(port).unwrap();
    // The reserved flag of CONNECT is set; the identifier has a line feed in it.
    let mut connect = connect_311("pump-7\n");
    connect[9] = 0x03;
    refused.send(&connect).unwrap();
    wait_logged(&serve, &["client refused", "client_id=\"pump-7\\n\"", "malformed CONNECT"]);
    let mut hello = Raw::open(port).unwrap();
    hello.send(b"\x16\x03\x01\x02\0\x01\0\x01\xfc\x03\x03").unwrap();
    wait_logged(&serve, &["client refused", "a TLS handshake where the listener expects MQTT"]);

    let (second, _) = Raw::connect(port, &Connect::transient("pump-7")).unwrap();
    drop(second);
    let mut shown = String::new();
    trace.stdout.take().unwrap().read_to_string(&mut shown).unwrap();
    trace.wait().unwrap();
    assert!(shown.contains("PUBLISH") && shown.contains("why=\"malformed PUBLISH: QoS 3"), "{shown}");
    assert!(shown.contains("(end) why=\"the client broke a rule"), "{shown}");
    let explained = said(&serve, &format!("explain session pump-7 --admin http://{}", serve.admin()));
    assert!(explained.contains("last_end: ") && explained.contains("127.0.0.1:"), "{explained}");
}

#[test]
fn events_name_the_identifier_that_two_programs_fight_for() {
    let cluster = Cluster::start("contested", 3).unwrap();
    let mut last = Vec::new();
    // Each connects to a node of its own, as behind a load balancer.
    for round in 0..6 {
        let port = cluster.node(round % 2).mqtt_port;
        last.push(Raw::connect(port, &Connect::transient("twin")).unwrap().0);
    }
    let admin = cluster.node(0).admin.clone();
    let contested = wait_for("the event", || {
        let (status, body) = cluster.get(0, "/v1/events?limit=1000").ok()?;
        let page: Value = serde_json::from_str(&body).ok().filter(|_| status == 200)?;
        page["events"].as_array()?.iter().find(|event| event["kind"] == "client_contested").cloned()
    });
    let contested = contested.unwrap();
    assert_eq!(contested["client_id"], "twin", "{admin}");
    let text = contested["text"].as_str().unwrap();
    assert_eq!(text.matches("127.0.0.1:").count(), 2, "both addresses: {text}");
    assert!(text.contains(" at n2"), "the other side is connected to another node: {text}");
}

#[test]
fn level_in_the_words_of_others_logs_what_it_says() {
    let mut serve = Serve::new("level-warning").unwrap();
    let sections = format!(
        "[log]\nlevel = \"Warning\"\n[storage]\ndisk_soft_bytes = \"32TiB\"\n[[listener]]\nbind = \"127.0.0.1:{}\"\n",
        serve.port
    );
    serve.start(&sections).unwrap();
    wait_logged(&serve, &["WARN", "storage.disk_soft_bytes"]);
    assert!(!serve.log().unwrap().contains("INFO"), "{}", serve.log().unwrap());
    let admin = format!("--admin http://{}", serve.admin());
    let refused = serve.run(&format!("log-level wran {admin}")).unwrap();
    assert!(!refused.status.success());
    assert!(String::from_utf8_lossy(&refused.stderr).contains("`wran` is not a log level"), "{refused:?}");
    assert!(said(&serve, &format!("log-level INFORMATION {admin}")).contains("info"));

    // A client of MQTT 3.1.1 cannot be told that its message is not taken in: the node tells everybody else.
    let mut client = Raw::open(serve.port).unwrap();
    client.send(&connect_311("old")).unwrap();
    wait_logged(&serve, &["client connected", "client_id=\"old\""]);
    client.send(b"\x32\x06\0\x01t\0\x07x").unwrap();
    wait_logged(&serve, &["wait without an acknowledgement", "client_id=\"old\"", "storage.disk_soft_bytes"]);
    for command in ["explain node", "status", "explain session old", "doctor --config quorate.toml"] {
        let text = said(&serve, &format!("{command} {admin}"));
        assert!(text.contains("storage.disk_soft_bytes"), "{command}:\n{text}");
    }
}
