//! A bridge to Mosquitto: what travels, what is refused, and what a lost connection changes.

use std::io::{Read, Write};
use std::net::TcpListener;

use quorate_api::flows::FlowState;
use quorate_codec::{Publish, QoS};
use quorate_tests::access::Administer;
use quorate_tests::device::{Device, message, property};
use quorate_tests::flows::process;
use quorate_tests::mosquitto::Mosquitto;
use quorate_tests::{Cluster, DEADLINE, wait_for};

const UP_AND_DOWN: &str =
    r#"[{ filter = "up/#", direction = "out" }, { filter = "down/#", direction = "in" }]"#;

const VERSIONS: [&str; 2] = ["5", "3.1.1"];

/// One node and a Mosquitto, and a client at each that hears everything.
struct Pair {
    here: Device,
    there: Device,
    cluster: Cluster,
    remote: Mosquitto,
}

impl Pair {
    fn start(test: &str, configuration: &str) -> Option<Pair> {
        let remote = Mosquitto::start(test, configuration).unwrap()?;
        let cluster = Cluster::start(test, 1).unwrap();
        let here = Device::start("here", &cluster.ports_from(0), &["#"]).unwrap();
        Some(Pair { here, there: Device::start("there", &[remote.port()], &["#"]).unwrap(), cluster, remote })
    }

    /// Applies the flow `hq`, and waits until it runs.
    fn bridge(&self, keys: &str, topics: &str) {
        let remote = format!("remote = {{ mqtt = \"{}\", {keys} }}", self.remote.url());
        self.cluster.apply_flow("hq", &format!("{remote}\ntopics = {topics}")).unwrap();
        self.cluster.wait_flow_dry("hq").unwrap();
    }

    /// Sends a marker each way. When both have arrived, so has everything that was published before.
    fn flush(&self, round: usize) {
        for (from, to, topic) in [(&self.here, &self.there, "up/end"), (&self.there, &self.here, "down/end")]
        {
            from.publish(message(topic, round.to_string()), QoS::AtLeastOnce);
            wait_line(to, &format!("{topic} {round}"));
        }
        self.cluster.wait_flow_dry("hq").unwrap();
    }
}

#[track_caller]
fn wait_line(device: &Device, line: &str) {
    let found = wait_for(line, || device.lines().iter().any(|known| known == line).then_some(()));
    assert!(found.is_ok(), "{line:?} is not among {:?}", device.lines());
}

/// The messages on topics that begin so.
fn on(device: &Device, start: &str) -> Vec<Publish> {
    device
        .received()
        .into_iter()
        .filter(|message| message.topic.as_ref().unwrap().as_str().starts_with(start))
        .collect()
}

fn payloads(device: &Device, start: &str) -> Vec<String> {
    on(device, start).iter().map(|message| String::from_utf8_lossy(&message.payload).into_owned()).collect()
}

fn retained(topic: &str, payload: &str) -> Publish {
    Publish { retain: true, ..message(topic, payload) }
}

#[test]
fn messages_cross_in_order_with_their_qos_and_prefixes_and_wait_while_the_remote_is_away() {
    for version in VERSIONS {
        // Mosquitto closes the connection of a client that exceeds this.
        let Some(mut pair) = Pair::start("bridge-order", "max_inflight_messages 20") else { return };
        let topics = r#"[{ filter = "up/#", direction = "out" }, { filter = "down/#", direction = "in" },
            { filter = "+", direction = "both", qos = 1, local_prefix = "near/", remote_prefix = "far/" }]"#;
        pair.bridge(&format!("version = \"{version}\""), topics);
        for (device, topic) in [(&pair.here, "near/a"), (&pair.there, "far/b")] {
            device.publish(message(topic, "x"), QoS::ExactlyOnce);
        }
        pair.here.publish(message("up/0", "x"), QoS::AtMostOnce);
        pair.there.publish(message("down/0", "x"), QoS::AtMostOnce);
        for (device, topic, qos) in [
            (&pair.there, "far/a", 1),
            (&pair.here, "near/b", 1),
            (&pair.there, "up/0", 0),
            (&pair.here, "down/0", 0),
        ] {
            wait_line(device, &format!("{topic} x"));
            assert_eq!(on(device, topic)[0].qos.level() as u8, qos, "{topic}");
        }
        pair.flush(0);

        let numbers: Vec<String> = (0..300).map(|number| number.to_string()).collect();
        numbers
            .iter()
            .for_each(|number| pair.there.publish(message("down/n", number.clone()), QoS::ExactlyOnce));
        pair.there.wait_published().unwrap();
        pair.remote.stop().unwrap();
        numbers
            .iter()
            .for_each(|number| pair.here.publish(message("up/n", number.clone()), QoS::ExactlyOnce));
        pair.here.wait_published().unwrap();
        let away =
            pair.cluster.wait_flow("hq", "to notice", |status| status.state == FlowState::Retrying).unwrap();
        assert!(away.reason.unwrap().contains(&pair.remote.url()));
        pair.remote.restart().unwrap();
        wait_line(&pair.there, "up/n 299");
        wait_line(&pair.here, "down/n 299");
        pair.flush(1);
        assert_eq!(
            (payloads(&pair.there, "up/n"), payloads(&pair.here, "down/n")),
            (numbers.clone(), numbers),
            "{version}"
        );
        assert_eq!(on(&pair.there, "up/n")[0].qos.level(), QoS::ExactlyOnce);
        assert_eq!(
            (on(&pair.here, "near/").len(), on(&pair.there, "far/").len()),
            (2, 2),
            "nothing comes back"
        );
        pair.cluster.check_log().unwrap();
    }
}

/// Mosquitto 2.0.11 exceeds its window when it has a backlog, and forgets in a restart which of the excess it has released.
#[test]
fn qos_2_comes_in_once_from_a_mosquitto_that_restarts_with_a_backlog() {
    const MESSAGES: usize = 3000;
    for version in VERSIONS {
        let Some(mut pair) = Pair::start("bridge-backlog", "") else { return };
        pair.bridge(&format!("version = \"{version}\""), UP_AND_DOWN);
        let admin = pair.cluster.admin_address();
        pair.cluster.run(&format!("flow pause hq --admin http://{admin}")).unwrap();
        pair.cluster.wait_flow("hq", "to pause", |status| status.state == FlowState::Paused).unwrap();
        let numbers: Vec<String> = (0..MESSAGES).map(|number| number.to_string()).collect();
        for number in &numbers {
            pair.there.publish(message("down/n", number.clone()), QoS::ExactlyOnce);
        }
        pair.there.wait_published().unwrap();
        pair.cluster.run(&format!("flow resume hq --admin http://{admin}")).unwrap();
        pair.here.wait_received(100).unwrap();
        pair.remote.stop().unwrap();
        pair.remote.restart().unwrap();
        pair.flush(0);
        wait_line(&pair.here, &format!("down/n {}", MESSAGES - 1));
        let arrived = payloads(&pair.here, "down/n");
        assert!(arrived == numbers, "MQTT {version}: {} of {MESSAGES} have arrived", arrived.len());
    }
}

#[test]
fn remote_gets_a_message_only_when_the_archive_has_it() {
    let Some(pair) = Pair::start("bridge-archive", "") else { return };
    let folder = pair.cluster.dir().join("archive");
    let keys = format!("remote = {{ mqtt = \"{}\" }}\ntopics = {UP_AND_DOWN}", pair.remote.url());
    pair.cluster.apply_flow("hq", &format!("{keys}\narchive = \"{}\"", folder.display())).unwrap();
    let numbers: Vec<String> = (0..1500).map(|number| number.to_string()).collect();
    numbers.iter().for_each(|number| pair.here.publish(message("up/n", number.clone()), QoS::ExactlyOnce));
    pair.here.wait_published().unwrap();
    pair.cluster.wait_flow("hq", "to miss its folder", |status| status.state == FlowState::Stopped).unwrap();
    assert_eq!(pair.there.count(), 0);
    std::fs::create_dir(folder).unwrap();
    pair.there.wait_received(1).unwrap();
    process::signal(process::children(pair.cluster.node(0).pid)[0], "KILL").unwrap();
    wait_line(&pair.there, "up/n 1499");
    pair.cluster.wait_flow_dry("hq").unwrap();
    assert!(payloads(&pair.there, "up/n") == numbers);
    let verified =
        pair.cluster.run(&format!("flow verify hq --admin http://{}", pair.cluster.admin_address()));
    assert!(verified.unwrap().contains("with 1,500 messages, 0 faults"));

    // A replay reaches only the remote, and a second one does not find the first in the archive.
    let (admin, port) = (pair.cluster.admin_address(), pair.cluster.node(0).mqtt_port);
    for round in [2, 3] {
        pair.cluster
            .run(&format!(
                "flow replay hq --yes --label {round} --admin http://{admin} --broker 127.0.0.1:{port}"
            ))
            .unwrap();
        pair.cluster.wait_flow_dry("hq").unwrap();
        pair.there.wait_received(round * 1500).unwrap();
    }
    assert!(payloads(&pair.there, "up/n") == [&numbers[..]; 3].concat());
    assert_eq!(payloads(&pair.here, "up/n").len(), 1500);
}

#[test]
fn message_above_mosquittos_size_limit_becomes_a_dead_letter() {
    let Some(pair) = Pair::start("bridge-size", "message_size_limit 10") else { return };
    pair.bridge("version = \"5\"", UP_AND_DOWN);
    for qos in [QoS::AtLeastOnce, QoS::ExactlyOnce] {
        pair.here.publish(message("up/large", "more than ten bytes"), qos);
    }
    pair.flush(0);
    pair.cluster.wait_flow("hq", "to keep both", |status| status.dead_letters == Some(2)).unwrap();
}

#[test]
fn example_of_the_manual_works_as_written() {
    let Some(pair) = Pair::start("bridge-manual", "") else { return };
    let page = include_str!("../../../../docs/operations/bridges.md");
    let blocks =
        |language: &'static str| page.split("```").filter_map(move |block| block.strip_prefix(language));
    let definition = blocks("toml\n").next().unwrap().replace("tcp://127.0.0.1:1900", &pair.remote.url());
    std::fs::write(pair.cluster.dir().join("hq.toml"), definition).unwrap();
    for command in blocks("sh\n").flat_map(str::lines) {
        let arguments = command.strip_prefix("quorate ").unwrap();
        pair.cluster.run(&format!("{arguments} --admin http://{}", pair.cluster.node(0).admin)).unwrap();
    }
    pair.cluster.wait_flow_dry("hq").unwrap();
    pair.here.publish(message("plant/oven", "x"), QoS::AtLeastOnce);
    pair.there.publish(message("site1/commands/stop", "x"), QoS::AtLeastOnce);
    wait_line(&pair.there, "site1/plant/oven x");
    wait_line(&pair.here, "commands/stop x");
}

#[test]
fn retained_messages_and_deletions_travel_and_are_not_sent_again() {
    for version in VERSIONS {
        let Some(mut pair) = Pair::start("bridge-retained", "") else { return };
        let keys = format!("version = \"{version}\"");
        for (device, side) in [(&pair.here, "up"), (&pair.there, "down")] {
            device.publish(retained(&format!("{side}/old"), "1"), QoS::AtLeastOnce);
            device.wait_published().unwrap();
        }
        pair.bridge(&keys, UP_AND_DOWN);
        for (device, side) in [(&pair.here, "up"), (&pair.there, "down")] {
            device.publish(retained(&format!("{side}/gone"), "2"), QoS::AtLeastOnce);
            device.publish(retained(&format!("{side}/gone"), ""), QoS::AtLeastOnce);
        }
        pair.flush(0);
        // Neither a new connection nor a new worker asks for them again. QoS 1 may repeat what was in flight, which is the marker.
        pair.remote.stop().unwrap();
        pair.cluster.kill(0).unwrap();
        pair.remote.restart().unwrap();
        pair.cluster.restart(0).unwrap();
        pair.flush(1);
        for (device, side, port) in
            [(&pair.there, "up", pair.remote.port()), (&pair.here, "down", pair.cluster.node(0).mqtt_port)]
        {
            assert_eq!(payloads(device, &format!("{side}/old")), ["1"], "{version} {side}");
            let late =
                Device::start("late", &[port], &[&format!("{side}/gone"), &format!("{side}/old")]).unwrap();
            late.wait_received(1).unwrap();
            assert_eq!(late.lines(), [format!("{side}/old 1")], "{version}");
        }
    }
}

#[test]
fn changed_topics_count_at_the_remote() {
    let Some(pair) = Pair::start("bridge-topics", "log_type subscribe\nlog_type unsubscribe") else { return };
    pair.bridge(
        "client_id = \"plant\"",
        r#"[{ filter = "old/#", direction = "in" }, { filter = "down/#", direction = "in" }]"#,
    );
    pair.bridge(
        "client_id = \"plant\"",
        r#"[{ filter = "new/#", direction = "in" }, { filter = "down/#", direction = "in" }]"#,
    );
    let asked = || {
        pair.remote
            .log()
            .lines()
            .filter_map(|line| Some(line.split_once(": plant ")?.1.to_owned()))
            .collect::<Vec<_>>()
    };
    wait_for("the subscriptions", || (asked().len() >= 4).then_some(())).unwrap();
    ["old/a", "new/a"]
        .into_iter()
        .for_each(|topic| pair.there.publish(message(topic, "x"), QoS::AtLeastOnce));
    wait_line(&pair.here, "new/a x");
    assert_eq!(pair.here.count(), 1);
    assert!(asked().contains(&"old/#".to_owned()), "{:?}", asked());
}

#[test]
fn message_that_the_remote_refuses_becomes_one_dead_letter_and_the_next_arrives() {
    // MQTT 5 says its bound in CONNACK. In MQTT 3.1.1, Mosquitto just closes the connection.
    for (version, words) in
        [("5", "the remote takes 262144"), ("3.1.1", "ended 3 connections upon this message")]
    {
        let Some(pair) = Pair::start("bridge-refused", "max_packet_size 262144") else { return };
        pair.bridge(&format!("version = \"{version}\""), UP_AND_DOWN);
        for payload in [b"before".to_vec(), vec![b'x'; 300 << 10], b"after".to_vec()] {
            pair.here.publish(message("up/a", payload), QoS::ExactlyOnce);
        }
        wait_line(&pair.there, "up/a after");
        pair.flush(0);
        assert_eq!(payloads(&pair.there, "up/a"), ["before", "after"]);
        let [letter] = &on(&pair.here, "dead/hq")[..] else { panic!("one dead letter") };
        assert_eq!((letter.payload.len(), property(letter, "quorate-topic")), (300 << 10, Some("up/a")));
        assert!(property(letter, "quorate-reason").unwrap().contains(words), "{:?}", letter.properties);
    }
}

#[test]
fn message_that_is_not_authorised_becomes_a_dead_letter_with_the_remotes_words() {
    let Some(mut pair) = Pair::start("bridge-rights", "") else { return };
    pair.remote.stop().unwrap();
    std::fs::write(pair.remote.folder().join("acl"), "topic readwrite #\ntopic deny up/secret\n").unwrap();
    pair.remote.configure("acl_file acl").unwrap();
    pair.remote.restart().unwrap();
    pair.bridge("version = \"5\"", UP_AND_DOWN);
    [QoS::AtLeastOnce, QoS::ExactlyOnce]
        .into_iter()
        .for_each(|qos| pair.here.publish(message("up/secret", "x"), qos));
    pair.flush(0);
    wait_for("two dead letters", || (on(&pair.here, "dead/hq").len() == 2).then_some(())).unwrap();
    for letter in on(&pair.here, "dead/hq") {
        assert!(
            property(&letter, "quorate-reason").unwrap().to_lowercase().contains("not authorized"),
            "{letter:?}"
        );
    }
}

#[test]
fn inbound_topic_with_wildcards_or_below_dollar_becomes_a_dead_letter() {
    let cluster = Cluster::start("bridge-misnamed", 1).unwrap();
    let here = Device::start("here", &cluster.ports_from(0), &["#"]).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let remote =
        format!("remote = {{ mqtt = \"tcp://{}\", version = \"3.1.1\" }}", listener.local_addr().unwrap());
    let topics = "topics = [{ filter = \"#\", direction = \"in\", remote_prefix = \"r/\" }]";
    cluster.apply_flow("hq", &format!("{remote}\n{topics}")).unwrap();
    listener.set_nonblocking(true).unwrap();
    let (mut broker, _) = wait_for("the bridge", || listener.accept().ok()).unwrap();
    broker.set_nonblocking(false).unwrap();
    broker.set_read_timeout(Some(DEADLINE)).unwrap();
    broker
        .write_all(b"\x20\x02\0\0\x32\x08\0\x03r/+\0\x01x\x32\x09\0\x04r/$a\0\x02x\x32\x08\0\x03r/a\0\x03x")
        .unwrap();
    let mut heard = Vec::new();
    while !heard.ends_with(b"\x40\x02\0\x01\x40\x02\0\x02\x40\x02\0\x03") {
        let mut byte = [0];
        broker.read_exact(&mut byte).unwrap();
        heard.extend(byte);
    }
    here.wait_received(3).unwrap();
    let topics: Vec<_> = on(&here, "dead/hq")
        .iter()
        .map(|letter| property(letter, "quorate-topic").unwrap().to_owned())
        .collect();
    assert_eq!(
        (topics, payloads(&here, "a")),
        (vec!["r/+".to_owned(), "$a".to_owned()], vec!["x".to_owned()])
    );
}

#[test]
fn remote_gets_no_acknowledgement_while_the_cluster_has_no_room() {
    let Some(pair) = Pair::start("bridge-room", "") else { return };
    // A paused flow that refuses publishers at its bound.
    let full = "from = { topics = [\"down/n\"] }\nto = { http = \"http://127.0.0.1:1\" }\npaused = true";
    pair.cluster.apply_flow("full", &format!("{full}\nbacklog = {{ messages = 5 }}")).unwrap();
    let remote = format!("remote = {{ mqtt = \"{}\" }}\ntopics = {UP_AND_DOWN}", pair.remote.url());
    pair.cluster.apply_flow("hq", &remote).unwrap();
    pair.cluster.wait_flow_dry("hq").unwrap();
    (0..50).for_each(|number| pair.there.publish(message("down/n", number.to_string()), QoS::AtLeastOnce));
    let has_no_room =
        |reason: &Option<String>| reason.as_ref().is_some_and(|reason| reason.contains("no room"));
    pair.cluster.wait_flow("hq", "to wait for room", |status| has_no_room(&status.reason)).unwrap();
    // What the killed bridge has not acknowledged, Mosquitto sends again.
    let mut cluster = pair.cluster;
    cluster.kill(0).unwrap();
    cluster.restart(0).unwrap();
    cluster.wait_ready(0).unwrap();
    cluster.apply_flow("full", full).unwrap();
    cluster
        .wait_flow("full", "to have all", |status| {
            status.backlog.as_ref().is_some_and(|backlog| backlog.messages == 50)
        })
        .unwrap();
}

#[test]
fn once_takes_a_message_in_once_over_a_restart() {
    let Some(mut pair) = Pair::start("bridge-once", "") else { return };
    pair.bridge("once = \"1h\", once_by = \"content\"", UP_AND_DOWN);
    for (round, qos) in [QoS::AtMostOnce, QoS::AtLeastOnce, QoS::ExactlyOnce].into_iter().enumerate() {
        (0..20).for_each(|number| pair.there.publish(message("down/n", number.to_string()), qos));
        pair.flush(round);
        if round == 1 {
            pair.cluster.stop(0).unwrap();
            pair.cluster.restart(0).unwrap();
        }
    }
    pair.flush(3);
    assert_eq!(payloads(&pair.here, "down/n"), (0..20).map(|number| number.to_string()).collect::<Vec<_>>());
}

#[test]
fn remote_without_no_local_sends_nothing_back() {
    let Some(pair) = Pair::start("bridge-echo", "") else { return };
    pair.bridge("version = \"3.1.1\", bridge_bit = false", r##"[{ filter = "#", direction = "both" }]"##);
    (0..3).for_each(|_| pair.here.publish(message("same", "on"), QoS::AtLeastOnce));
    pair.flush(0);
    (0..2).for_each(|_| pair.there.publish(message("same", "on"), QoS::AtLeastOnce));
    pair.flush(1);
    assert_eq!((on(&pair.here, "same").len(), on(&pair.there, "same").len()), (5, 5));
}

#[test]
fn clusters_that_bridge_to_each_other_take_no_message_twice() {
    let clusters = ["bridge-a", "bridge-b"].map(|test| Cluster::start(test, 1).unwrap());
    let devices =
        clusters.each_ref().map(|cluster| Device::start("device", &cluster.ports_from(0), &["#"]).unwrap());
    for (cluster, other) in clusters.iter().zip(clusters.iter().rev()) {
        let remote = format!("remote = {{ mqtt = \"tcp://127.0.0.1:{}\" }}", other.node(0).mqtt_port);
        cluster
            .apply_flow("peer", &format!("{remote}\ntopics = [{{ filter = \"#\", direction = \"out\" }}]"))
            .unwrap();
        cluster.wait_flow_dry("peer").unwrap();
    }
    for (device, topic) in devices.iter().zip(["a", "b"]) {
        (0..3).for_each(|_| device.publish(message(topic, "on"), QoS::AtLeastOnce));
    }
    for cluster in &clusters {
        cluster.wait_flow("peer", "to have stopped three", |status| status.counts.looped >= 3).unwrap();
    }
    for (device, other) in devices.iter().zip(devices.iter().rev()) {
        device.publish(message("end", "x"), QoS::AtLeastOnce);
        wait_line(other, "end x");
    }
    assert_eq!(devices.each_ref().map(|device| (on(device, "a").len(), on(device, "b").len())), [(3, 3); 2]);
}
