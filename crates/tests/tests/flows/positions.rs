//! Positions for an ordinary client that asks for them.

use quorate_codec::{ConnAck, Publish, PublishQoS};
use quorate_tests::{Cluster, flows};

use crate::client::{Client, ID, durable, message};

const POSITION: &str = "quorate-position";
const ASKING: [(&str, &str); 1] = [(POSITION, "1")];

#[test]
fn position_comes_first_and_only_to_a_client_that_asks() {
    let cluster = Cluster::start("positions", 1).unwrap();
    let port = cluster.node(0).mqtt_port;
    let (mut asking, answer) = Client::connect(port, durable("asking", &ASKING));
    let session = session(&answer).unwrap();
    assert_eq!(
        session.iter().map(|(name, _)| name).take(3).collect::<Vec<_>>(),
        ["history", "partition", "epoch"]
    );
    assert!(is_hexadecimal(&session[0].1, 16), "{session:?}");
    let (mut plain, answer) = Client::connect(port, durable("plain", &[]));
    assert_eq!(self::session(&answer), None);
    asking.subscribe("plant/+");
    plain.subscribe("plant/+");

    let (mut publisher, _) = Client::connect(port, durable("publisher", &[]));
    let forged = [(POSITION, "7fffffffffffffff00000000"), ("unit", "celsius")];
    publisher.publish(message("plant/a", "1", PublishQoS::AtLeastOnce(ID), &forged));
    let delivered = asking.receive();
    assert_ne!(position(&delivered), forged[0].1);
    assert_eq!(properties(&delivered)[1..], forged);
    assert_eq!(properties(&plain.receive()), forged);

    publisher.publish(message("plant/a", "2", PublishQoS::AtLeastOnce(ID), &[]));
    assert!(position(&asking.receive()) > position(&delivered));
    assert_eq!(properties(&plain.receive()), []);

    publisher.publish(message("plant/a", "3", PublishQoS::AtMostOnce, &[]));
    assert_eq!(properties(&asking.receive()), []);
    cluster.check_log().unwrap();
}

#[test]
fn positions_grow_beyond_the_usual_window_and_stay_when_the_leader_is_killed() {
    // More than `limits.inflight_max`, which is 256. None is acknowledged.
    const COUNT: u32 = 1_000;
    let mut cluster = Cluster::start("positions-kill", 3).unwrap();
    let publish = |port, numbers: std::ops::Range<u32>| {
        flows::publish(port, numbers.map(|n| ("plant/a".to_owned(), n.to_string()))).unwrap();
    };
    let receive = |client: &mut Client, count| -> Vec<(String, String)> {
        let read =
            |message: Publish| (position(&message), String::from_utf8(message.payload.to_vec()).unwrap());
        (0..count).map(|_| read(client.receive())).collect()
    };
    let (mut client, answer) = Client::connect(cluster.node(0).mqtt_port, durable("asking", &ASKING));
    let before = session(&answer).unwrap();
    client.subscribe("plant/+");
    publish(cluster.node(1).mqtt_port, 0..COUNT);
    let first = receive(&mut client, COUNT);

    let leader = leader_of(&cluster, &before[1].1);
    cluster.kill(leader).unwrap();
    drop(client);
    let port = cluster.node((leader + 1) % 3).mqtt_port;
    let (mut client, answer) = Client::connect(port, durable("asking", &ASKING));
    let after = session(&answer).unwrap();
    assert!(answer.session_present && after[..2] == before[..2], "{before:?}, then {after:?}");
    assert!(after[2].1.parse::<u64>().unwrap() > before[2].1.parse().unwrap(), "{before:?}, then {after:?}");
    publish(port, COUNT..COUNT + 10);
    let again = receive(&mut client, COUNT + 10);
    assert_eq!(again[..first.len()], first);
    assert!(again.is_sorted_by(|earlier, later| earlier.0 < later.0), "{again:?}");
    assert!(again.iter().zip(0_u32..).all(|((_, payload), n)| *payload == n.to_string()), "{again:?}");
}

/// The place of the node that leads a partition.
fn leader_of(cluster: &Cluster, partition: &str) -> usize {
    let state = cluster.state(0, false).unwrap();
    let group = state.groups.iter().find(|group| group.id == partition.parse::<u32>().unwrap()).unwrap();
    let leader = state.nodes.iter().find(|node| Some(node.id) == group.leader).unwrap();
    cluster.nodes.iter().position(|node| node.name == leader.name).unwrap()
}

/// The names and values in `quorate-session`.
fn session(answer: &ConnAck) -> Option<Vec<(String, String)>> {
    let (_, text) = answer.properties.user_properties.iter().find(|(name, _)| *name == "quorate-session")?;
    let pairs = text.split(' ').map(|pair| pair.split_once('=').unwrap());
    Some(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
}

fn properties(message: &Publish) -> Vec<(&str, &str)> {
    let pairs = message.properties.iter().flat_map(|properties| &properties.user_properties);
    pairs.map(|(name, value)| (name.as_str(), value.as_str())).collect()
}

#[track_caller]
fn position(message: &Publish) -> String {
    let (name, value) = properties(message)[0];
    assert!(name == POSITION && is_hexadecimal(value, 24), "{message:?}");
    value.to_owned()
}

fn is_hexadecimal(text: &str, digits: usize) -> bool {
    text.len() == digits && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}
