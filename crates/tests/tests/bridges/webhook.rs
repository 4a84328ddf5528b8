//! Flows that post to a URL: what a server gets, and what each of its answers does.
//!
//! Barred addresses are tested in `quorate-flow`, with a resolver's answer and without a socket.

mod server;

use std::path::Path;
use std::time::Duration;

use aws_lc_rs::hmac;
use data_encoding::BASE64;
use quorate_api::flows::FlowState;
use quorate_codec::{Publish, PublishProperties, QoS, Text};
use quorate_tests::device::{Device, message, property};
use quorate_tests::{Cluster, wait_for};
use serde_json::Value;

use self::server::{BODY_BYTES_MAX, Reply, Request, Server, taken};

/// One node, and a client that publishes and hears dead letters.
struct Plant {
    device: Device,
    cluster: Cluster,
}

impl Plant {
    fn start(test: &str) -> Plant {
        let cluster = Cluster::start(test, 1).unwrap();
        Plant { device: Device::start("device", &cluster.ports_from(0), &["dead/#"]).unwrap(), cluster }
    }

    /// Applies a flow that posts the topics below its name.
    fn hook(&self, name: &str, url: &str, keys: &str) {
        let flow = format!("from.topics = [\"{name}/#\"]\n[flow.{name}.to]\nhttp = \"{url}\"\n{keys}");
        self.cluster.apply_flow(name, &flow).unwrap();
    }

    fn publish(&self, topic: &str, payloads: &[&str]) {
        payloads.iter().for_each(|payload| self.device.publish(message(topic, *payload), QoS::AtLeastOnce));
        self.device.wait_published().unwrap();
    }

    fn secret(&self, name: &str, text: &str) -> String {
        let file = self.cluster.dir().join(name);
        std::fs::write(&file, format!("{text}\n")).unwrap();
        format!("file:{}", file.display())
    }

    fn operate(&self, command: &str, name: &str) {
        let output = self.cluster.operate(0, &["flow", command, name]).unwrap();
        assert!(output.status.success(), "{output:?}");
    }

    /// Waits for a state whose reason has these words, and returns the whole status as text.
    fn wait_reason(&self, name: &str, state: FlowState, words: &str) -> String {
        let status = self.cluster.wait_flow(name, words, |status| {
            status.state == state && status.reason.as_ref().is_some_and(|reason| reason.contains(words))
        });
        format!("{:?}", status.unwrap())
    }

    /// The reasons of the dead letters, once there are so many.
    fn reasons(&self, count: usize) -> Vec<String> {
        let letters = self.device.wait_received(count).unwrap();
        letters.iter().map(|letter| property(letter, "quorate-reason").unwrap().to_owned()).collect()
    }
}

fn manual_blocks(language: &str) -> Vec<String> {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/operations/http.md");
    let page = std::fs::read_to_string(page).unwrap();
    let blocks = page.split("```").filter_map(|block| block.strip_prefix(language)?.strip_prefix('\n'));
    blocks.map(str::to_owned).collect()
}

/// In `shown`, `…` stands for any text.
#[track_caller]
fn assert_like(found: &str, shown: &str) {
    let mut pieces = shown.trim_end().split('…');
    let rest = found.strip_prefix(pieces.next().unwrap());
    let rest = rest.and_then(|rest| pieces.try_fold(rest, |rest, piece| Some(rest.split_once(piece)?.1)));
    assert_eq!(rest, Some(""), "the manual shows\n{shown}\nbut the server got\n{found}");
}

#[test]
fn examples_of_the_manual_post_what_it_shows_over_tls() {
    let plant = Plant::start("webhook-manual");
    let (dir, key) = (plant.cluster.dir(), [7; 32]);
    let server = Server::with_tls(&dir.join("hook-ca.pem"));
    let host = format!("127.0.0.1:{}", server.port);
    plant.secret("hook.token", "Bearer marked");
    plant.secret("hook.key", &format!("whsec_{}", BASE64.encode(&key)));
    let ca_file = format!("ca_file = \"{}/hook-ca.pem\"", dir.display());
    let write = |name: &str, text: &str| {
        let text = text.replace("example.com", &host).replace("/etc/quorate", dir.to_str().unwrap());
        std::fs::write(dir.join(name), text).unwrap();
    };
    let apply = |name| {
        plant.cluster.run(&format!("apply {name} --admin http://{}", plant.cluster.node(0).admin)).unwrap()
    };
    let flows = manual_blocks("toml");

    write("alarms.toml", &flows[0]);
    let untrusted = plant.cluster.spawn("flow check alarms.toml").unwrap().wait_with_output().unwrap();
    assert!(!untrusted.status.success() && format!("{untrusted:?}").contains("ca_file"), "{untrusted:?}");
    write("alarms.toml", &format!("{}{ca_file}\n", flows[0]));
    assert!(plant.cluster.run("flow check alarms.toml").unwrap().contains("trusted certificate"));
    assert!(server.requests().is_empty());
    apply("alarms.toml");
    plant.publish("alarm/boiler 1", &[r#"{"celsius":97}"#]);
    let request = server.wait_requests(1).remove(0);
    let whole = request.head.replace('\r', "").replace(&host, "example.com") + &request.text();
    assert_like(&whole, &manual_blocks("text")[0]);
    let header = |name| request.header(name).unwrap();
    let signed = format!("{}.{}.{}", header("webhook-id"), header("webhook-timestamp"), request.text());
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), signed.as_bytes());
    assert_eq!(header("webhook-signature"), format!("v1,{}", BASE64.encode(tag.as_ref())));
    assert_eq!((header("idempotency-key"), header("authorization")), (header("quorate-id"), "Bearer marked"));

    write(
        "readings.toml",
        &(flows[1].replace("batch =", &format!("{ca_file}, batch =")) + "paused = true\n"),
    );
    apply("readings.toml");
    plant.device.publish(message("plant/1", "21.5"), QoS::AtLeastOnce);
    plant.device.publish(message("plant/2", [0xff, 0]), QoS::AtLeastOnce);
    plant.device.wait_published().unwrap();
    plant.operate("resume", "readings");
    plant.cluster.wait_flow("readings", "to post", |status| status.counts.sent == 2).unwrap();
    // The first message may leave before the second reaches the worker.
    assert_like(
        &server.bodies()[1..].concat().replace("][", ","),
        &manual_blocks("json")[0].replace("\n ", ""),
    );
}

#[test]
fn messages_arrive_in_order_on_one_connection_and_hostile_text_stays_text() {
    let (plant, server) = (Plant::start("webhook-text"), Server::start(|_, _| taken()));
    plant.hook("a", &format!("{}/in/{{topic}}?x=1", server.url()), "headers = { X-Site = \"one\" }");
    let numbers: Vec<String> = (0..300).map(|number| number.to_string()).collect();
    plant.publish("a", &numbers.iter().map(String::as_str).collect::<Vec<_>>());
    let requests = server.wait_requests(300);
    assert_eq!(server.bodies(), numbers);
    assert!(requests.is_sorted_by(|one, next| one.header("quorate-id") < next.header("quorate-id")));
    assert!(requests.iter().all(|request| request.connection == requests[0].connection));

    let text = Text::from_static("\r\nX-Evil: \"é\"\u{1}?&=%");
    let encoded = "%0D%0AX-Evil%3A%20%22%C3%A9%22%01%3F%26%3D%25";
    let user_properties = vec![(text.clone(), text.clone())];
    let properties =
        PublishProperties { user_properties, content_type: Some(text.clone()), ..Default::default() };
    let hostile = message(&format!("a/{}", text.as_str()), [0xff, 0]);
    plant.publish("a/../../admin", &["astray"]);
    plant.device.publish(
        Publish { retain: true, properties: Some(Box::new(properties)), ..hostile },
        QoS::ExactlyOnce,
    );
    let request = server.wait_requests(301).remove(300);
    assert_eq!((request.target(), &request.body[..]), (&*format!("/in/a%2F{encoded}?x=1"), &[0xff, 0][..]));
    for (name, value) in [
        ("quorate-topic", &*format!("a/{encoded}")),
        ("quorate-properties", &format!("{encoded}={encoded}")),
        ("quorate-content-type", encoded),
        ("content-type", "application/octet-stream"),
        ("quorate-retain", "true"),
        ("x-site", "one"),
    ] {
        assert_eq!(request.header(name), Some(value), "{request:?}");
    }
    assert_eq!(request.header("x-evil"), None);
    assert!(plant.reasons(1)[0].contains("another path"));

    plant.device.publish(message("a", ""), QoS::AtMostOnce);
    assert!(server.wait_requests(302)[301].header("idempotency-key").unwrap().starts_with("qos0-"));
}

#[test]
fn busy_or_silent_server_gets_the_message_again_and_nothing_overtakes() {
    let plant = Plant::start("webhook-busy");
    let replies: [fn() -> Reply; 7] = [
        || Reply::With("429 Slow\r\nRetry-After: 3", String::new()),
        || {
            Reply::With(
                "503 Away\r\nDate: Sun, 06 Nov 1994 08:49:00 GMT\r\nRetry-After: Sun, 06 Nov 1994 08:49:03 GMT",
                String::new(),
            )
        },
        || Reply::With("408 Late", String::new()),
        || Reply::With("500 Broken", "later".to_owned()),
        || Reply::Stall(""),
        || Reply::Close(""),
        || Reply::Close("not HTTP\r\n\r\n"),
    ];
    let start = |(number, reply): (usize, fn() -> Reply)| {
        let server = Server::start(
            move |request, earlier| if request.body == b"2" && earlier == 0 { reply() } else { taken() },
        );
        plant.hook(&format!("f{number}"), &server.url(), if number == 4 { "timeout = \"2s\"" } else { "" });
        plant.publish(&format!("f{number}"), &["1", "2", "3"]);
        server
    };
    let servers: Vec<Server> = replies.into_iter().enumerate().map(start).collect();
    for (number, server) in servers.iter().enumerate() {
        let status = plant.cluster.wait_flow_dry(&format!("f{number}")).unwrap();
        let requests = server.wait_requests(4);
        assert_eq!(server.bodies(), ["1", "2", "2", "3"], "{number}");
        assert_eq!(requests[1].header("idempotency-key"), requests[2].header("idempotency-key"));
        // Load can only lengthen a pause.
        assert!(number > 1 || requests[2].at - requests[1].at >= Duration::from_secs(3), "{number}");
        assert_eq!(status.counts.dead, 0);
    }
}

#[test]
fn refused_or_redirected_message_becomes_a_dead_letter_and_the_next_follows() {
    let plant = Plant::start("webhook-refused");
    let server = Server::start(|request, _| match &request.body[..] {
        b"400" => Reply::With("400 Bad", format!("no such\r\nsensor {}", "and so on ".repeat(20_000))),
        b"413" => Reply::With("413 Large", "too long".to_owned()),
        b"307" => Reply::With("307 There\r\nLocation: /elsewhere", String::new()),
        b"404" => Reply::With("404 Unknown", String::new()),
        b"flood" => Reply::Flood,
        b"slow" => Reply::Stall("HTTP/1.1 202 Accepted\r\nContent-Length: 5\r\n\r\n"),
        _ => taken(),
    });
    plant.hook("a", &server.url(), "dead_statuses = [404]");
    let large = "x".repeat(3 * BODY_BYTES_MAX);
    plant.publish("a", &["400", "413", "307", "404", &large, "flood", "slow", "last"]);
    let status = plant
        .cluster
        .wait_flow("a", "to finish", |status| status.counts.sent + status.counts.dead == 8)
        .unwrap();
    assert_eq!(server.bodies(), ["400", "413", "307", "404", "flood", "slow", "last"]);
    assert!(server.requests().iter().all(|request| request.target() == "/"));
    let words = [
        "400 Bad Request: no such sensor",
        ": too long",
        "307 Temporary Redirect to /elsewhere",
        "404",
        ": unread",
    ];
    for (reason, words) in plant.reasons(5).iter().zip(words) {
        assert!(reason.contains(words) && reason.len() < 400, "{reason}");
    }
    assert_eq!((status.counts.sent, &plant.device.received()[0].payload[..]), (3, &b"400"[..]));
}

#[test]
fn wrong_token_keeps_the_backlog_and_no_secret_is_shown() {
    let plant = Plant::start("webhook-token");
    let server = Server::start(|request, _| match request.header("authorization").unwrap() {
        "Bearer marked2" if request.body == b"bad" => Reply::With("400 Bad", request.head.clone()),
        "Bearer marked2" => taken(),
        token => Reply::With("401 Who", format!("{token} may not post to {}", request.target())),
    });
    let url = plant.secret("url", &format!("{}/marked0", server.url()));
    let token = plant.secret("token", "Bearer marked1");
    plant.hook("a", &url, &format!("headers = {{ Authorization = \"{token}\" }}"));
    plant.publish("a", &["1", "bad", "2"]);
    let mut shown =
        plant.wait_reason("a", FlowState::Stopped, "401 Unauthorized: *** *** may not post to /***");
    assert!(server.bodies().iter().all(|body| body == "1"));
    plant.secret("token", "Bearer marked2");
    plant.cluster.wait_flow_dry("a").unwrap();
    assert!(server.bodies().ends_with(&["1", "1", "bad", "2"].map(String::from)));
    shown.extend(plant.reasons(1));
    shown += &plant.cluster.run("flow check a.toml").unwrap();
    shown += &plant.cluster.log().unwrap();
    assert!(!shown.contains("marked") && !shown.contains(&server.url()), "{shown}");
}

#[test]
fn refused_batch_is_halved_until_the_bad_messages_are_found() {
    let plant = Plant::start("webhook-batch");
    // The space matters: each entry has the cluster's random identity, whose hexadecimal digits can spell "bad".
    let is_refused = |request: &Request| request.text().contains("bad ");
    let server =
        Server::start(
            move |request, _| {
                if is_refused(request) { Reply::With("422 No", "bad".to_owned()) } else { taken() }
            },
        );
    plant.hook("a", &server.url(), "batch = 16\nbatch_bytes = \"4KiB\"");
    plant.operate("pause", "a");
    let payload = |number: usize| match number {
        7 | 8 | 90 => format!("bad {number}"),
        40..60 => format!("\"{number:>500}\n"),
        70 => "x".repeat(5000),
        _ => number.to_string(),
    };
    let mut payloads: Vec<String> = (0..100).map(payload).collect();
    plant.publish("a", &payloads.iter().map(String::as_str).collect::<Vec<_>>());
    plant.operate("resume", "a");
    plant.cluster.wait_flow_dry("a").unwrap();
    let (mut arrived, mut most) = (Vec::new(), 0);
    for request in server.requests() {
        let entries: Vec<Value> = serde_json::from_slice(&request.body).unwrap();
        assert!(request.body.len() <= 4096 || entries.len() == 1, "{request:?}");
        most = most.max(entries.len());
        arrived.extend(
            entries
                .iter()
                .filter(|_| !is_refused(&request))
                .map(|entry| entry["payload"].as_str().unwrap().to_owned()),
        );
    }
    payloads.retain(|payload| !payload.contains("bad"));
    assert_eq!(arrived, payloads);
    assert!((2..=16).contains(&most), "{most}");
    plant.reasons(3);
    assert_eq!(plant.device.lines(), ["dead/a bad 7", "dead/a bad 8", "dead/a bad 90"]);
}

#[test]
fn connection_that_the_server_has_closed_is_opened_again_without_trouble() {
    let plant = Plant::start("webhook-idle");
    let server = Server::start(|request, _| match &request.body[..] {
        b"said" => Reply::Close("HTTP/1.1 204 Fine\r\nConnection: close\r\n\r\n"),
        _ => Reply::Close("HTTP/1.1 204 Fine\r\n\r\n"),
    });
    plant.hook("a", &server.url(), "");
    plant.publish("a", &["idle"]);
    wait_for("the server to close", || (server.closed() > 0).then_some(())).unwrap();
    // A setback would drop one of these.
    let payloads = ["unsaid", "said"].repeat(20);
    payloads.iter().for_each(|payload| plant.device.publish(message("a", *payload), QoS::AtMostOnce));
    server.wait_requests(41);
    assert_eq!(server.bodies()[1..], payloads);
    let log = plant.cluster.log().unwrap();
    assert!(!log.contains("gave no answer"), "{log}");
}

#[test]
fn webhook_to_its_own_cluster_does_not_loop() {
    let Plant { device, mut cluster } = Plant::start("webhook-loop");
    cluster.configure(0, |text| text.replace("\"websocket\"", "\"http\"\nonce = \"1h\"")).unwrap();
    cluster.stop(0).unwrap();
    cluster.restart(0).unwrap();
    cluster.wait_ready(0).unwrap();
    let plant = Plant { device, cluster };
    let watcher = Device::start("watcher", &plant.cluster.ports_from(0), &["#"]).unwrap();
    let url = format!("http://127.0.0.1:{}/publish", plant.cluster.node(0).mqtt_port + 1000);
    plant.hook("a", &format!("{url}/{{topic}}"), "");
    plant.hook("b", &format!("{url}/b"), "batch = 10");
    for name in ["a", "b"] {
        plant.publish(name, &["1", "2", "3"]);
        plant.cluster.wait_flow(name, "to post", |status| status.counts.sent >= 3).unwrap();
        assert_eq!(plant.cluster.wait_flow_dry(name).unwrap().counts.sent, 3);
    }
    plant.publish("end", &["."]);
    watcher.wait_received(7).unwrap();
    assert_eq!(watcher.lines(), ["a 1", "a 2", "a 3", "b 1", "b 2", "b 3", "end ."]);
}
