//! The MQTT clients: `pub`, `sub` and `rr`, and the load generators `bench` and `verify`.

use quorate_tests::Cluster;
use quorate_tests::raw::{Connect, Raw};

use crate::Scenario;
use crate::command::Command;
use crate::operator::{Operator, connect};
use crate::setup::tls_listener;

pub const CLIENTS: Scenario =
    Scenario { test: "clients_publish_and_receive", commands: &["pub", "rr", "sub"] };

pub const LOAD: Scenario =
    Scenario { test: "load_generators_complete_at_a_small_scale", commands: &["bench", "verify"] };

/// Commands that `dev` and `cert client` print with their own ports and paths.
const HINTED: [&str; 3] = [
    "sub -t 'hello/#' -q 1 -v",
    "pub -t hello/world -q 1 -m 'it works'",
    "pub --cafile CA --cert CERT --key KEY -t TOPIC -m hello",
];

fn try_sub(operator: &mut Operator, command: &Command, topic: &str, peer: &mut Raw) {
    let topic = topic.replace(['+', '#'], "7");
    let is_system = topic.starts_with("$SYS");
    let mut publish = || {
        if !is_system {
            peer.publish_acked(&topic, b"sample", true).unwrap();
        }
    };
    publish();
    let exits = ["-C", "-E", "--retained-only"].iter().any(|flag| command.has(flag));
    let mut sub = operator.start(command.clone());
    if !command.has("-E") {
        sub.until("a message", |sub| sub.stdout().contains(if is_system { "\n" } else { "sample" }));
    }
    if command.has("quorate-position") {
        assert!(sub.stdout().starts_with("quorate-position:"), "{}", sub.transcript());
    }
    if exits {
        sub.until("the last message", |sub| {
            publish();
            sub.has_exited()
        });
        sub.succeed();
    }
}

fn try_pub_or_rr(operator: &mut Operator, command: &Command, topic: &str, peer: &mut Raw) {
    peer.publish_acked(topic, b"", true).unwrap();
    peer.subscribe(topic).unwrap();
    let mut client = operator.start(command.clone());
    if command.is("pub") {
        client.succeed();
    }
    assert_eq!(
        peer.receive().unwrap().payload,
        command.value("-m").unwrap_or_default().as_bytes(),
        "{command:?}"
    );
    if let Some(response_topic) = command.value("-e") {
        peer.publish_acked(response_topic, b"response", false).unwrap();
        assert_eq!(client.succeed(), "response\n");
    }
}

#[test]
fn clients_publish_and_receive() {
    let mut cluster = Cluster::start("advice-clients", 1).unwrap();
    let mut operator = Operator::new(&CLIENTS, &cluster);
    let tls_port = tls_listener(&mut cluster);
    std::fs::write(cluster.dir().join("options"), "-q 1\n").unwrap();
    for command in HINTED.map(Command::parse).into_iter().chain(operator.advised("")) {
        let port = if command.has("--cafile") { tls_port } else { cluster.node(0).mqtt_port };
        let topic = command.value("-t").unwrap_or("a/b").to_owned();
        let url = command.value("-L").and_then(|url| url.split_once("://"));
        let command = match url.map(|(scheme, _)| format!("{scheme}://127.0.0.1:{port}/{topic}")) {
            Some(url) => command.with("-L", url),
            None => command.with("-h", "127.0.0.1").with("-p", port).with("-t", &topic),
        };
        let command = command
            .replacing("--cafile", "tls/ca.pem")
            .replacing("--cert", "tls/pump-7.pem")
            .replacing("--key", "tls/pump-7.key")
            .replacing("-o", "options")
            .replacing("-W", 60);
        let mut peer = connect(&cluster, 0, &Connect::transient("peer"));
        // No example finds the session of an earlier one.
        if let Some(client_id) = command.value("-i") {
            connect(&cluster, 0, &Connect::transient(client_id)).disconnect().unwrap();
        }
        let try_client = if command.is("sub") { try_sub } else { try_pub_or_rr };
        try_client(&mut operator, &command, &topic, &mut peer);
        if !topic.starts_with("$SYS") {
            let mut cleaner = connect(&cluster, 0, &Connect::transient("cleaner"));
            cleaner.publish_acked(&topic.replace(['+', '#'], "7"), b"", true).unwrap();
        }
    }
}

#[test]
fn load_generators_complete_at_a_small_scale() {
    let cluster = Cluster::start("advice-load", 1).unwrap();
    let mut operator = Operator::new(&LOAD, &cluster);
    let node = cluster.node(0);
    for command in operator.advised("") {
        let command = command
            .with("--brokers", format!("127.0.0.1:{}", node.mqtt_port))
            .with("--duration", "300ms")
            .with("--rate", 200)
            .replacing("--server-pids", node.pid)
            .replacing("--peer", format!("127.0.0.1:{}", node.mqtt_port))
            .replacing("--peer-pids", node.pid)
            .replacing("--server-admin", format!("http://{}", node.admin))
            .replacing("--connections", 20)
            .replacing("--publishers", 4)
            .replacing("--subscribers", 4)
            .replacing("--payload", 1024)
            .replacing("--filters", 20)
            .replacing("--messages", 60);
        assert!(!operator.run(command.clone()).is_empty(), "{command:?} prints no report");
    }
}
