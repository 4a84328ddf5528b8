//! The old will comes before anything that the client's next connection publishes.

use quorate_state::{RetainedLook, Will};

use super::*;

/// Topic of the wills: its partition is another one than the session's.
const TOPIC: &str = "device/state";

const CLIENT: &str = "c";

fn will(payload: &'static str) -> Will {
    let message = Message {
        topic: TopicName::new(text(TOPIC)).unwrap(),
        qos: QoS::AtLeastOnce,
        retain: true,
        expiry_s: None,
        publisher: 0,
        properties: Bytes::new(),
        payload: Bytes::from_static(payload.as_bytes()),
    };
    Will { delay_s: 0, message }
}

impl World {
    fn connect_with_will(&mut self, node: u64, conn: u64, payload: &'static str) {
        self.connect_as(node, conn, "v1", payload);
    }

    fn connect_as(&mut self, node: u64, conn: u64, name: &str, payload: &'static str) {
        let connect = ConnectRequest {
            client_id: text(CLIENT),
            clean_start: true,
            expiry: SessionExpiry::AtClose,
            receive_max: 10,
            principal: Identity::new(text(name), Voucher::Nothing),
            will: Some(will(payload)),
            positions: false,
        };
        self.request(node, conn, ClientRequest::Connect(Box::new(connect)));
    }

    fn is_open(&self, node: u64, conn: u64) -> bool {
        matches!(self.events(node, conn).first(), Some(ClientEvent::Connected { .. }))
    }

    /// The retained message of the wills' topic on each node.
    fn retained(&self) -> Vec<Option<Bytes>> {
        let group = partition_of_topic(TOPIC, 4);
        assert_ne!(group, home(CLIENT));
        let of = |member: &Member| {
            let partition = member.node.groups[&group].machine().partition().unwrap();
            let filter = TopicFilter::new(text(TOPIC)).unwrap();
            let look = RetainedLook { max: 1, examined_max: 9, until: LogIndex(u64::MAX) };
            let found = partition.retained(&filter, None, look, partition.now()).items;
            let body = member.node.body(group, found.first()?.1).unwrap();
            Some(Message::decode(&body).unwrap().payload)
        };
        self.members.values().map(of).collect()
    }

    fn close(&mut self, node: u64, conn: u64) {
        self.request(node, conn, ClientRequest::Closed { expiry: None, normal: false });
    }
}

#[test]
fn connack_waits_for_the_will_of_the_connection_before() {
    for taken_over in [true, false] {
        for next in [1, 2] {
            let mut world = World::new(3);
            world.until("ready", World::ready);
            world.followed = Some(Vec::new());
            world.connect_with_will(1, 1, "1");
            world.until("first open", |world| world.is_open(1, 1));
            if !taken_over {
                world.close(1, 1);
            }
            world.connect_with_will(next, 2, "2");
            if taken_over {
                world.until("first told", |world| world.events(1, 1).len() == 2);
                world.drain();
                assert!(!world.is_open(next, 2));
                world.close(1, 1);
            }
            world.until("handed over", |world| world.followed.as_ref().is_some_and(|asked| asked.len() == 1));
            world.drain();
            assert_eq!(world.handed_over, [Bytes::from_static(b"1")]);
            assert!(!world.is_open(next, 2), "another node may not have it yet");
            let (node, number) = world.followed.as_mut().unwrap().remove(0);
            assert!(world.hurried.is_empty());
            world.event(node, Event::HandOversArrived(number));
            world.until("second open", |world| world.is_open(next, 2));
            assert!(node.0 == next || world.hurried.contains(&(home(CLIENT), NodeId(next))));
            let first = Some(Bytes::from_static(b"1"));
            assert!(world.retained().contains(&first), "{taken_over} {next}: {:?}", world.retained());
            assert!(world.members.values().all(|member| member.node.wills.is_idle()));
        }
    }
}

#[test]
fn connack_waits_for_no_tick_on_a_node_without_a_replica() {
    let mut world = World::new(5);
    world.until("ready", World::ready);
    let next =
        (1..=5).find(|node| !world.members[&NodeId(*node)].node.groups.contains_key(&home(CLIENT))).unwrap();
    world.connect_with_will(1, 1, "1");
    world.until("first open", |world| world.is_open(1, 1));
    world.close(1, 1);
    world.connect_with_will(next, 2, "2");
    world.drain();
    assert!(world.is_open(next, 2));
    assert_eq!(world.handed_over, [Bytes::from_static(b"1")]);
}

#[test]
fn connack_waits_for_nothing_after_a_normal_end() {
    let mut world = World::new(3);
    world.until("ready", World::ready);
    world.followed = Some(Vec::new());
    world.connect_with_will(1, 1, "1");
    world.until("first open", |world| world.is_open(1, 1));
    world.request(1, 1, ClientRequest::Closed { expiry: None, normal: true });
    world.connect_with_will(2, 2, "2");
    world.until("second open", |world| world.is_open(2, 2));
    assert!(world.handed_over.is_empty() && world.followed == Some(Vec::new()));
}

#[test]
fn node_that_does_not_confirm_a_will_is_not_waited_for_for_ever() {
    let mut world = World::new(3);
    world.until("ready", World::ready);
    world.followed = Some(Vec::new());
    world.connect_with_will(1, 1, "1");
    world.until("first open", |world| world.is_open(1, 1));
    world.close(1, 1);
    world.connect_with_will(2, 2, "2");
    let start = world.now;
    world.until("second open", |world| world.is_open(2, 2));
    assert!(world.now - start >= limits::HAND_OVER_WAIT_MAX);
}

#[test]
fn client_is_told_to_try_again_when_the_old_will_cannot_arrive() {
    let mut world = World::new(3);
    world.until("ready", World::ready);
    world.connect_with_will(1, 1, "1");
    world.until("first open", |world| world.is_open(1, 1));
    // No outbox moves while a backup holds the session's partition; it prolongs its hold.
    for round in 0..4 {
        let hold = Command::Backup {
            backup: quorate_state::BackupId(1),
            step: quorate_state::command::BackupStep::Hold { ms: 4_000 },
        };
        let node = &mut world.members.get_mut(&NodeId(1)).unwrap().node;
        node.push(home(CLIENT), &hold, Op::Quiet);
        world.turn(NodeId(1));
        if round == 0 {
            world.close(1, 1);
            world.connect_with_will(2, 2, "2");
        }
        let until = world.now + Duration::from_secs(3);
        world.until("the next hold", |world| world.now >= until);
    }
    let refused = |event: &ClientEvent| matches!(event, ClientEvent::Refused(ReasonCode::SERVER_UNAVAILABLE));
    assert!(matches!(world.events(2, 2), [event] if refused(event)), "{:?}", world.events(2, 2));
    // Its own will is not published on that account: the client is back.
    world.close(2, 2);
    world.connect_with_will(3, 3, "3");
    world.until("third open", |world| world.is_open(3, 3));
    assert_eq!(world.handed_over, [Bytes::from_static(b"1")]);
}

#[test]
fn will_of_a_dead_node_waits_for_the_client_to_come_back() {
    for comes_back in [true, false] {
        let mut world = World::new(3);
        world.until("ready", World::ready);
        world.connect_with_will(1, 1, "1");
        world.until("first open", |world| world.is_open(1, 1));
        world.kill(1);
        if comes_back {
            world.connect_with_will(2, 2, "2");
            world.until("second open", |world| world.is_open(2, 2));
        }
        let until = world.now + Duration::from_secs(8);
        world.until("time passed", |world| world.now >= until);
        assert_eq!(world.handed_over.is_empty(), comes_back);
    }
}

#[test]
fn will_of_an_author_without_rights_reaches_nobody_and_holds_up_nobody() {
    let mut world = World::new(3);
    world.until("ready", World::ready);
    world.connect_as(1, 1, "revoked", "1");
    world.until("first open", |world| world.is_open(1, 1));
    world.close(1, 1);
    world.connect_with_will(2, 2, "2");
    world.until("second open", |world| world.is_open(2, 2));
    assert!(world.handed_over.is_empty());
    assert_eq!(world.retained(), [None, None, None]);
}
