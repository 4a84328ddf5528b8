//! The listener of kind `http`: `POST /publish/TOPIC`, with curl and by hand.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

use bytes::BytesMut;
use data_encoding::BASE64;
use quorate_codec::{Limits, Packet, ProtocolVersion, Publish, Role, decode};
use quorate_tests::access::Administer;
use quorate_tests::credentials::{add_issuer, claims, token};
use quorate_tests::fault::lacking;
use quorate_tests::http::Answer;
use quorate_tests::raw::{Connect, Raw};
use quorate_tests::{Cluster, DEADLINE, Serve, uninterrupted, wait_for};
use serde_json::{Value, json};

/// One HTTP/1.1 connection.
struct Caller(BufReader<TcpStream>);

impl Caller {
    fn to(port: u16) -> Caller {
        let stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
        stream.set_read_timeout(Some(DEADLINE)).unwrap();
        Caller(BufReader::new(stream))
    }

    fn send(&mut self, text: &str) {
        self.0.get_mut().write_all(text.as_bytes()).unwrap();
    }

    fn answer(&mut self) -> Answer {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            assert!(self.0.read_line(&mut head).unwrap() > 0, "the connection ended after {head:?}");
        }
        let mut answer = Answer { status: head[9..12].parse().unwrap(), head, body: String::new() };
        let length = answer.header("content-length").map_or(0, |length| length.parse().unwrap());
        (&mut self.0).take(length).read_to_string(&mut answer.body).unwrap();
        answer
    }

    fn ask(&mut self, line: &str, headers: &[&str], body: &str) -> Answer {
        let headers: String = headers.iter().flat_map(|header| [header, "\r\n"]).collect();
        self.send(&format!(
            "{line} HTTP/1.1\r\nHost: q\r\n{headers}Content-Length: {}\r\n\r\n{body}",
            body.len()
        ));
        self.answer()
    }

    fn post(&mut self, target: &str, headers: &[&str], body: &str) -> Answer {
        self.ask(&format!("POST /publish/{target}"), headers, body)
    }

    fn is_closed(&mut self) -> bool {
        matches!(uninterrupted(|| self.0.read(&mut [0])), Ok(0))
    }
}

fn post(port: u16, target: &str, headers: &[&str], body: &str) -> Answer {
    Caller::to(port).post(target, headers, body)
}

/// `expected` is the status, followed by the error's code or the header `Quorate-Outcome`.
#[track_caller]
fn check(answer: &Answer, expected: &str) {
    let word = answer.header("quorate-outcome").map_or_else(|| answer.code(), str::to_owned);
    assert_eq!(format!("{} {word}", answer.status).trim_end(), expected, "{answer:?}");
    let has = |header| answer.header(header).is_some();
    assert_eq!(has("retry-after"), [429, 503].contains(&answer.status), "{answer:?}");
    assert_eq!(has("www-authenticate"), answer.status == 401, "{answer:?}");
    assert_eq!(has("allow"), answer.status == 405, "{answer:?}");
}

fn basic(user: &str, password: &str) -> String {
    format!("Authorization: Basic {}", BASE64.encode(format!("{user}:{password}").as_bytes()))
}

/// The status of each request that curl makes.
fn curl(dir: &Path, arguments: &str) -> String {
    let mut command = Command::new("curl");
    command.args(["-q", "-s", "--noproxy", "*", "-m", "60", "-w", "%{stderr}%{http_code} "]);
    let output = command.args(arguments.split(' ')).current_dir(dir).output().unwrap();
    String::from_utf8(output.stderr).unwrap().trim_end().to_owned()
}

/// A subscriber of all topics that shows the properties of messages. It acknowledges nothing.
struct Subscriber(TcpStream, BytesMut);

impl Subscriber {
    fn at(port: u16) -> Subscriber {
        let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
        stream.set_read_timeout(Some(DEADLINE)).unwrap();
        stream.write_all(&Connect::transient("watcher").encode()).unwrap();
        let mut subscriber = Subscriber(stream, BytesMut::new());
        assert!(matches!(subscriber.packet(), Packet::ConnAck(_)));
        // QoS 2, Retain As Published.
        subscriber.0.write_all(b"\x82\x07\0\x01\0\0\x01#\x0a").unwrap();
        assert!(matches!(subscriber.packet(), Packet::SubAck(_)));
        subscriber
    }

    fn packet(&mut self) -> Packet {
        loop {
            if let Some(packet) =
                decode(&mut self.1, ProtocolVersion::V5, Role::Server, &Limits::of_protocol()).unwrap()
            {
                return packet;
            }
            let mut piece = [0; 16 * 1024];
            let read = uninterrupted(|| self.0.read(&mut piece)).unwrap();
            assert!(read > 0, "the subscriber was disconnected");
            self.1.extend_from_slice(&piece[..read]);
        }
    }

    fn message(&mut self) -> Publish {
        match self.packet() {
            Packet::Publish(publish) => publish,
            other => panic!("{other:?}"),
        }
    }
}

fn user_properties(message: &Publish) -> Vec<(&str, &str)> {
    let properties = message.properties.iter().flat_map(|properties| &properties.user_properties);
    properties.map(|(name, value)| (name.as_str(), value.as_str())).collect()
}

/// MQTT on the node's port, and HTTP with these keys on the next one.
fn listeners(serve: &Serve, keys: &str) -> String {
    let (mqtt, http) = (serve.port, serve.port + 1);
    format!("[[listener]]\nbind = \"127.0.0.1:{mqtt}\"\n[[listener]]\nbind = \"127.0.0.1:{http}\"\n{keys}\n")
}

/// A node, and the port of its HTTP listener.
fn node(test: &str, keys: &str) -> (Serve, u16) {
    let mut serve = Serve::new(test).unwrap();
    serve.start(&listeners(&serve, &format!("kind = \"http\"\n{keys}"))).unwrap();
    let port = serve.port + 1;
    (serve, port)
}

/// A cluster with HTTP listeners in place of those for WebSocket, and their ports.
fn cluster(test: &str, nodes: usize) -> (Cluster, Vec<u16>) {
    let mut cluster = Cluster::start(test, nodes).unwrap();
    for place in 0..nodes {
        cluster.configure(place, |text| text.replace("\"websocket\"", "\"http\"\nonce = \"7d\"")).unwrap();
    }
    kill_and_restart(&mut cluster);
    let ports = cluster.nodes.iter().map(|node| node.mqtt_port + 1000).collect();
    (cluster, ports)
}

fn kill_and_restart(cluster: &mut Cluster) {
    cluster.kill_all().unwrap();
    (0..cluster.nodes.len()).for_each(|place| cluster.restart(place).unwrap());
    (0..cluster.nodes.len()).for_each(|place| cluster.wait_ready(place).unwrap());
}

fn wait_for_metric(node: &impl Administer, line: &str) {
    let metrics = || node.call("GET /metrics", &Value::Null).unwrap().body;
    wait_for(line, || metrics().lines().any(|found| found == line).then_some(())).unwrap();
}

#[test]
fn curl_publishes_at_each_qos_with_properties_and_large_bodies() {
    if lacking("publishing with curl", &["curl"]) {
        return;
    }
    let (serve, port) = node("http-curl", "");
    let mut subscriber = Subscriber::at(serve.port);
    let url = format!("http://127.0.0.1:{port}/publish");
    assert_eq!(
        curl(serve.dir(), &format!("-d on {url}/a?qos=0 {url}/a {url}/a?qos=2 {url}/a?qos=2")),
        "204 204 204 204"
    );
    assert_eq!([(); 4].map(|()| subscriber.message().qos.level() as u8), [0, 1, 2, 2]);
    // The subscriber, and one session for the four requests.
    wait_for_metric(&serve, "quorate_connects_total 2");

    let query = "retain=true&expiry=3600&property=unit:%C2%B0C&property=note:a+%22b%22%0D%0A";
    assert_eq!(
        curl(
            serve.dir(),
            &format!("-d 21 -H Content-Type:text/plain {url}/a%20%22b%22/%0D%0A%C3%A4?{query}")
        ),
        "204"
    );
    let message = subscriber.message();
    assert_eq!(message.topic.as_ref().unwrap().as_str(), "a \"b\"/\r\nä");
    assert_eq!(user_properties(&message), [("unit", "°C"), ("note", "a \"b\"\r\n")]);
    let properties = message.properties.unwrap();
    assert_eq!(properties.content_type.as_deref(), Some("text/plain"));
    assert!(message.retain && properties.message_expiry_s.is_some_and(|left| left <= 3600));

    // At this size curl waits for `100 Continue`.
    let large: Vec<u8> = (0..=250).cycle().take(1_200_000).collect();
    std::fs::write(serve.dir().join("large"), &large).unwrap();
    for header in ["Accept:*/*", "Transfer-Encoding:chunked"] {
        assert_eq!(curl(serve.dir(), &format!("-H {header} --data-binary @large {url}/large")), "204");
        assert!(subscriber.message().payload == large, "{header}");
    }
    wait_for_metric(&serve, "quorate_http_requests_total{result=\"published\"} 7");
    wait_for_metric(&serve, "quorate_connections 1");
}

#[test]
fn bad_requests_are_refused_and_publish_nothing() {
    let (mut serve, port) = node("http-bad", "packet_bytes_max = \"1KiB\"");
    let mut subscriber = Subscriber::at(serve.port);
    let mut stalled = Caller::to(port);
    stalled.send("POST /publish/a HTTP/1.1\r\n");
    let mut kept = Caller::to(port);
    check(&kept.post("first", &[], ""), "204");
    assert_eq!(subscriber.message().topic.unwrap().as_str(), "first");

    for topic in ["a/+/b", "a/%2B", "a/%23", "", "$SYS/x", "%24retry/x", "a%00", "a%FF", "a%2", "a%zz"] {
        check(&post(port, topic, &[], "x"), "400 topic_invalid");
    }
    let forged = ["property=quorate-once:60:k", "property=quorate-link:flow/x", "property=quorate-via:0"];
    for query in forged.iter().chain(&["qos=3", "retain=yes", "retian=true", "expiry=-1", "property=a"]) {
        check(&post(port, &format!("a?{query}"), &[], "x"), "400 query_invalid");
    }
    for (header, expected) in [
        ("Origin: https://example.com", "403 origin_foreign"),
        ("Origin: http://q", "403 origin_foreign"),
        ("Idempotency-Key: k", "400 once_not_configured"),
        ("Quorate-Via: elsewhere", "400 header_invalid"),
        ("Content-Encoding: gzip", "415 encoding_unsupported"),
        ("Authorization: Bearer only-a-secret", "401 login_refused"),
        (&format!("Padding: {}", "x".repeat(20_000)), "431"),
    ] {
        check(&post(port, "a", &[header], "x"), expected);
    }
    check(&post(port, &"a/".repeat(40), &[], "x"), "400 limit_exceeded");
    check(&Caller::to(port).ask("GET /publish/a", &[], ""), "405 method_not_allowed");
    check(&Caller::to(port).ask("POST /v1/users", &[], ""), "404 path_not_found");
    check(&post(port, "a", &[], &"x".repeat(3_000_000)), "413 body_too_large");
    for (rest, expected) in [
        ("Content-Length: 1024\r\n\r\n".to_owned(), "413 body_too_large"),
        (format!("Transfer-Encoding: chunked\r\n\r\n400\r\n{}\r\n", "x".repeat(1024)), "413 body_too_large"),
        ("Transfer-Encoding: chunked\r\n\r\n1\r\nx\r\nnonsense\r\n".to_owned(), "400 body_invalid"),
    ] {
        let mut caller = Caller::to(port);
        caller.send(&format!("POST /publish/a HTTP/1.1\r\n{rest}"));
        check(&caller.answer(), expected);
        assert!(caller.is_closed());
    }
    assert!(Raw::connect(port, &Connect::transient("lost")).is_err());
    wait_for("the log", || serve.log().unwrap().contains("takes only POST /publish/TOPIC").then_some(()))
        .unwrap();

    // The largest body that the refusal names does fit.
    let refusal = post(port, "last", &[], &"x".repeat(1024)).body;
    let fits: usize = refusal.split(' ').find_map(|word| word.parse().ok()).unwrap();
    check(&kept.post("last", &[], &"x".repeat(fits)), "204");
    assert_eq!(subscriber.message().topic.unwrap().as_str(), "last");
    assert!(stalled.is_closed(), "headers that never end");

    serve.signal("TERM").unwrap();
    assert!(kept.is_closed());
    assert_eq!(serve.wait().unwrap().code(), Some(0));
    assert!(!serve.log().unwrap().contains("did not end in time"));
}

#[test]
fn cluster_that_is_short_of_room_answers_429_until_there_is_room() {
    let queue = "[limits]\nqueue_messages_max = 1";
    let (serve, port) = node("http-room", queue);
    let (mut away, _) = Raw::connect(serve.port, &Connect::durable("away")).unwrap();
    away.subscribe("full").unwrap();
    away.disconnect().unwrap();
    let mut caller = Caller::to(port);
    check(&caller.post("full", &[], "1"), "204");
    check(&caller.post("full", &[], "2"), "429 quota_exceeded");

    let mut with_disk_limit = |limit: &str, status| {
        let keys = format!("kind = \"http\"\n{queue}\n[storage]\ndisk_soft_bytes = \"{limit}\"");
        serve.configure(&listeners(&serve, &keys)).unwrap();
        serve.signal("HUP").unwrap();
        wait_for("the status", || Some(caller.post("a", &[], "x")).filter(|answer| answer.status == status))
            .unwrap()
    };
    check(&with_disk_limit("32TiB", 429), "429 quota_exceeded");
    check(&post(port, "a?qos=0&retain=true", &[], "x"), "429 quota_exceeded");
    check(&with_disk_limit("0", 204), "204");
}

#[test]
fn enforce_applies_logins_rights_topic_rules_and_revocation() {
    const KEY: &str = "a secret of at least thirty-two bytes";
    let (cluster, ports) = cluster("http-enforce", 1);
    let port = ports[0];
    cluster.add_role("sensor", &["allow publish plant/%u/#"]).unwrap();
    let bound = json!({ "rules": ["allow publish #"], "client_id": "%u-*", "connections_max": 1 });
    let (rule, rate) = (json!({ "retain": false, "require": ["v"] }), json!({ "rate": 1 }));
    cluster
        .apply(&[
            ("role", "bound", bound),
            ("topic", "plant/+/strict", rule),
            ("topic", "plant/+/slow", rate),
        ])
        .unwrap();
    let secret = cluster.add_user("bob", &["sensor"]).unwrap();
    let (bob, eve) = (basic("bob", &secret), basic("eve", &cluster.add_user("eve", &["bound"]).unwrap()));
    add_issuer(&cluster, "shop", KEY, "sensor").unwrap();
    let bearer = |key| format!("Authorization: Bearer {}", token(key, &claims("ada")));
    cluster.enforce().unwrap();

    // One connection, whose credentials change.
    let mut caller = Caller::to(port);
    for (target, header, expected) in [
        ("plant/bob/a", &bob, "204"),
        ("plant/ada/a", &bob, "403 publish_denied"),
        ("plant/ada/a?qos=0", &bob, "403 publish_denied"),
        ("plant/bob/a?qos=0", &bob, "204"),
        ("plant/ada/a?qos=2", &bob, "403 publish_denied"),
        ("plant/bob/strict?retain=true", &bob, "403 topic_rule_broken"),
        ("plant/bob/strict", &bob, "400 payload_invalid"),
        ("plant/ada/a", &bearer(KEY), "204"),
        ("plant/bob/a", &bearer(KEY), "403 publish_denied"),
        ("plant/bob/a", &format!("Authorization: Bearer bob:{secret}"), "204"),
        ("plant/bob/a", &"Accept: */*".to_owned(), "401 login_refused"),
        ("a?client_prefix=eve-", &eve, "204"),
    ] {
        check(&caller.post(target, &[header], "{}"), expected);
    }
    check(&post(port, "a?client_prefix=eve-", &[&eve], ""), "429 quota_exceeded");
    check(&post(port, "a", &[&eve], ""), "403 client_id_refused");
    check(&post(port, "plant/ada/a", &[&bearer("another key")], ""), "401 login_refused");
    check(&caller.post("plant/bob/a", &[&basic("bob", "wrong")], ""), "401 login_refused");
    assert!(caller.is_closed(), "each guess needs a connection of its own");

    let mut caller = Caller::to(port);
    let limited = wait_for("the rate", || {
        Some(caller.post("plant/bob/slow", &[&bob], "")).filter(|answer| answer.status != 204)
    });
    check(&limited.unwrap(), "429 quota_exceeded");
    let admin =
        |command: &[&str]| assert!(cluster.operate(0, command).unwrap().status.success(), "{command:?}");
    admin(&["user", "disable", "bob"]);
    admin(&["user", "enable", "bob"]);
    check(&caller.post("plant/bob/a", &[&bob], ""), "204");
    admin(&["user", "revoke", "bob", "sensor"]);
    check(&caller.post("plant/bob/a", &[&bob], ""), "403 publish_denied");
    admin(&["user", "rotate", "bob", "--overlap", "0s"]);
    check(&caller.post("plant/bob/a", &[&bob], ""), "401 login_refused");
    assert!(!cluster.log().unwrap().contains(&secret));
    cluster.check_log().unwrap();
}

#[test]
fn ban_applies_to_the_address_in_a_proxy_header() {
    let (serve, port) = node("http-proxy", "proxy_protocol = true\nproxy_trusted = [\"127.0.0.1\"]");
    serve.add_role("all", &["allow publish #"]).unwrap();
    serve
        .apply(&[
            ("grant", "anonymous", json!({ "roles": ["all"] })),
            ("ban", "network:192.0.2.0/25", json!({})),
        ])
        .unwrap();
    serve.enforce().unwrap();
    for (client, expected) in [("192.0.2.7", "403 banned"), ("192.0.2.200", "204")] {
        let mut caller = Caller::to(port);
        caller.send(&format!("PROXY TCP4 {client} 127.0.0.1 4000 {port}\r\n"));
        check(&caller.post("a", &[], "x"), expected);
    }
}

#[test]
fn client_certificate_is_the_principal_over_tls() {
    if lacking("publishing with curl", &["curl"]) {
        return;
    }
    let mut serve = Serve::new("http-tls").unwrap();
    for arguments in ["cert ca --dir tls", "cert node n1 --dir tls", "cert client pump-7 --dir tls"] {
        assert!(serve.run(arguments).unwrap().status.success(), "{arguments}");
    }
    let keys = "kind = \"http-tls\"\ncert_file = \"tls/n1.pem\"\nkey_file = \"tls/n1.key\"\n\
                client_certificate = \"optional\"\nclient_ca_file = \"tls/ca.pem\"\nprincipal = \"certificate\"";
    serve.start(&listeners(&serve, keys)).unwrap();
    serve.add_role("pump", &["allow publish %u/#"]).unwrap();
    serve.apply(&[("grant", "certificate", json!({ "roles": ["pump"] }))]).unwrap();
    serve.enforce().unwrap();
    std::fs::write(serve.dir().join("body"), [0; 100_000]).unwrap();
    let url = format!("https://localhost:{}/publish", serve.port + 1);
    let request = format!("-4 --cacert tls/ca.pem --data-binary @body {url}/pump-7/a {url}/pump-8/a");
    assert_eq!(
        curl(serve.dir(), &format!("--cert tls/pump-7.pem --key tls/pump-7.key {request}")),
        "204 403"
    );
    assert_eq!(curl(serve.dir(), &request), "403 403");
}

#[test]
fn message_that_has_left_this_cluster_is_counted_and_not_published() {
    let (serve, port) = node("http-via", "");
    let mut subscriber = Subscriber::at(serve.port);
    let state = serve.demand("GET /v1/cluster/state", &Value::Null).unwrap();
    let own = &state["cluster_id"].as_str().unwrap()[..16];
    let mut caller = Caller::to(port);
    check(&caller.post("a", &[&format!("Quorate-Via: 0123456789abcdef, {own}")], "back"), "204 looped");
    check(&caller.post("a", &["Quorate-Via: 0123456789abcdef"], "new"), "204");
    let message = subscriber.message();
    assert_eq!(message.payload, "new");
    assert_eq!(user_properties(&message), [("quorate-via", "0123456789abcdef")]);
    wait_for_metric(&serve, "quorate_http_requests_total{result=\"looped\"} 1");
}

#[test]
fn key_is_taken_once_on_any_node_and_204_survives_kill_9_of_all_nodes() {
    let (mut cluster, ports) = cluster("http-three", 3);
    let (mut away, _) = Raw::connect(cluster.node(0).mqtt_port, &Connect::durable("away")).unwrap();
    away.subscribe("orders").unwrap();
    away.disconnect().unwrap();
    // Key N first goes to node N, at QoS N.
    let order = |key: usize, place: usize| {
        let target = format!("orders?qos={}", place % 3);
        post(ports[place % 3], &target, &[&format!("Idempotency-Key: order {key}")], &key.to_string())
    };
    for key in 0..3 {
        check(&order(key, key), "204");
        check(&order(key, key + 1), "204 repeated");
    }
    check(&post(ports[0], "orders", &[], "3"), "204");
    kill_and_restart(&mut cluster);
    (0..3).for_each(|key| check(&order(key, key + 2), "204 repeated"));
    check(&order(4, 1), "204");
    let (mut back, _) = Raw::connect(cluster.node(2).mqtt_port, &Connect::durable("away")).unwrap();
    assert_eq!([(); 5].map(|()| back.receive().unwrap().payload[0]), *b"01234");
    cluster.check_log().unwrap();
}

#[test]
fn stopping_node_closes_the_connection_and_one_without_a_majority_acknowledges_nothing() {
    let (mut cluster, ports) = cluster("http-trouble", 3);
    let [mut drained, mut first, mut alone] = [0, 2, 2].map(|place| Caller::to(ports[place]));
    for caller in [&mut drained, &mut first, &mut alone] {
        check(&caller.post("a", &[], "x"), "204");
    }
    cluster.stop(0).unwrap();
    assert!(drained.is_closed());
    cluster.kill(1).unwrap();
    wait_for("the lease to end", || TcpStream::connect(("127.0.0.1", ports[2])).err()).unwrap();
    // Other credentials need a new session.
    check(&alone.post("a", &[&basic("other", "")], "x"), "503 node_unavailable");
    first.send("POST /publish/a HTTP/1.1\r\nContent-Length: 0\r\n\r\n");
    cluster.signal(2, "TERM").unwrap();
    assert_eq!(first.answer().status, 503);
}
