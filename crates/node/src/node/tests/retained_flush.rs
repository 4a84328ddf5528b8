//! A SUBSCRIBE waits for retained messages that were routed without it.

use quorate_state::Will;

use super::*;
use crate::limits::{FLUSH_WAIT_MAX, FLUSHES_MAX};

const TOPIC: &str = "device/state";

/// The frame that asks for a flush.
const FLUSH: u8 = 34;

/// The subscriber's connection.
const READER: u64 = 9;

fn message() -> Message {
    Message {
        topic: TopicName::new(text(TOPIC)).unwrap(),
        qos: QoS::AtLeastOnce,
        retain: true,
        expiry_s: None,
        publisher: 0,
        properties: Bytes::new(),
        payload: Bytes::from_static(b"on"),
    }
}

fn topic_group() -> GroupId {
    partition_of_topic(TOPIC, cluster_config().partitions)
}

impl World {
    fn with_reader(node: u64) -> World {
        let mut world = World::new(3);
        world.until("ready", World::ready);
        world.connect(node, READER, "reader", SessionExpiry::AtClose);
        world
    }

    /// A publish that a connection has routed, and not handed to its node yet.
    fn route_retained(&self, node: u64) -> ClientRequest {
        let retain = self.members[&NodeId(node)].routing.begin_retain(&message());
        let targets = vec![(topic_group(), publish_command(1, TOPIC, true))];
        ClientRequest::Publish { number: 1, targets, retain }
    }

    fn begin_subscribe(&mut self, node: u64, filter: &str) {
        let (packet_id, filters) = (PacketId::new(1).unwrap(), vec![subscription(filter)]);
        self.request(node, READER, ClientRequest::Subscribe { packet_id, filters });
        self.drain();
    }

    fn subacks(&self, node: u64) -> usize {
        self.events(node, READER)
            .iter()
            .filter(|event| matches!(event, ClientEvent::Subscribed { .. }))
            .count()
    }

    fn has_read(&self, node: u64) -> bool {
        self.events(node, READER)
            .iter()
            .any(|event| matches!(event, ClientEvent::Retained { .. } | ClientEvent::RetainedEnqueued(_)))
    }

    fn pass(&mut self, time: Duration) {
        let end = self.now + time;
        self.until("the time", |world| world.now >= end);
    }

    /// A client whose partition has another leader than the topic's.
    fn client_elsewhere(&self) -> String {
        let leader = |group| self.members[&NodeId(1)].node.leader_of(group);
        let mut names = (0..).map(|number| format!("device-{number}"));
        names.find(|name| leader(home(name)) != leader(topic_group())).unwrap()
    }

    /// A message is on its way through an outbox: the reader must wait for it, and then read it.
    fn check_reader_waits_for_outbox(&mut self) {
        let kept = self.drain_but_outboxes(topic_group());
        assert!(!kept.is_empty(), "nothing is in an outbox");
        self.begin_subscribe(1, TOPIC);
        assert_eq!(self.subacks(1), 0);
        self.network.extend(kept);
        self.drain();
        assert!(self.has_read(1));
    }
}

#[test]
fn subscribe_reads_a_message_that_any_node_has_routed_before_it() {
    for (writer, is_known) in [(1, false), (2, false), (1, true), (2, true)] {
        let mut world = World::with_reader(1);
        if is_known {
            world.connect(1, 8, "other", SessionExpiry::AtClose);
            world.subscribe(1, 8, TOPIC);
        }
        let publish = world.route_retained(writer);
        world.begin_subscribe(1, TOPIC);
        world.pass(FLUSH_WAIT_MAX / 2);
        assert_eq!(world.subacks(1), 0);
        let later = world.route_retained(writer);
        world.request(writer, 1, publish);
        world.drain();
        assert_eq!(world.subacks(1), 1, "a later message does not delay SUBACK");
        drop(later);
        world.pass(limits::TICK);
        assert!(world.has_read(1), "from node {writer}, route known: {is_known}");
    }
}

#[test]
fn subscribe_waits_for_a_message_that_is_routed_before_its_route_is_in_force() {
    let mut world = World::with_reader(1);
    let control = world.members[&NodeId(1)].node.leader_of(CONTROL).unwrap();
    let writer = [2, 3].into_iter().find(|node| NodeId(*node) != control).unwrap();
    let (packet_id, filters) = (PacketId::new(1).unwrap(), vec![subscription(TOPIC)]);
    world.request(1, READER, ClientRequest::Subscribe { packet_id, filters });
    // The question overtakes the route.
    let is_question = |(_, to, message): &(_, NodeId, _)| {
        to.0 == writer && matches!(message, PeerMessage::RetainedFlush { .. })
    };
    let at = world.network.iter().position(is_question).unwrap();
    let (from, to, question) = world.network.remove(at).unwrap();
    world.event(to, Event::Peer(from, question));
    let publish = world.route_retained(writer);
    world.drain();
    assert_eq!(world.subacks(1), 0);
    world.request(writer, 1, publish);
    world.drain();
    assert!(world.has_read(1));
}

#[test]
fn stored_value_is_not_read_while_a_newer_one_may_have_come_live() {
    for expiry in [SessionExpiry::AtClose, DURABLE] {
        let mut world = World::new(3);
        world.until("ready", World::ready);
        world.connect(1, READER, "reader", expiry);
        world.request(2, 1, world.route_retained(2));
        world.drain();
        let (packet_id, filters) = (PacketId::new(1).unwrap(), vec![subscription(TOPIC)]);
        world.request(1, READER, ClientRequest::Subscribe { packet_id, filters });
        while world.subacks(1) == 0 {
            let (from, to, message) = world.network.pop_front().unwrap();
            world.event(to, Event::Peer(from, message));
        }
        let newer = world.route_retained(2);
        world.drain();
        world.request(2, 1, newer);
        world.drain();
        assert!(world.events(1, READER).iter().any(|event| matches!(event, ClientEvent::RetainedEnded)));
        assert!(!world.has_read(1), "{expiry:?}");
    }
}

#[test]
fn subscribe_waits_for_a_will_in_an_outbox() {
    let mut world = World::with_reader(1);
    let connect = ConnectRequest {
        client_id: text(&world.client_elsewhere()),
        clean_start: true,
        expiry: SessionExpiry::AtClose,
        receive_max: 10,
        principal: Identity::new(text(""), Voucher::Nothing),
        will: Some(Will { delay_s: 0, message: message() }),
        positions: false,
    };
    world.request(2, 1, ClientRequest::Connect(Box::new(connect)));
    world.until("open", |world| !world.events(2, 1).is_empty());
    world.request(2, 1, ClientRequest::Closed { expiry: None, normal: false });
    world.check_reader_waits_for_outbox();
}

#[test]
fn subscribe_waits_for_qos_2_in_an_outbox() {
    for writer in 1..=3 {
        let mut world = World::with_reader(1);
        world.connect(writer, 1, &world.client_elsewhere(), DURABLE);
        let ClientEvent::Connected { group, session, epoch, .. } = world.events(writer, 1)[0] else {
            panic!()
        };
        let (targets, retain) = world.members[&NodeId(writer)].routing.targets(&message());
        let (packet_id, mut command) = (PacketId::new(1).unwrap(), BytesMut::new());
        Command::PublishOnce { session, epoch, packet_id, targets, message: message() }.encode(&mut command);
        let command = command.freeze();
        world.request(
            writer,
            1,
            ClientRequest::PublishOnce { number: 1, group, command, direct: None, retain },
        );
        world.check_reader_waits_for_outbox();
    }
}

#[test]
fn subscribe_waits_for_no_other_partition_and_no_message_that_is_given_up() {
    let mut world = World::with_reader(1);
    let publish = world.route_retained(2);
    let mut topics = (0..).map(|number| format!("other/{number}"));
    world.begin_subscribe(1, &topics.find(|topic| partition_of_topic(topic, 4) != topic_group()).unwrap());
    assert_eq!(world.subacks(1), 1);
    world.begin_subscribe(1, TOPIC);
    assert_eq!(world.subacks(1), 1);
    drop(publish);
    world.pass(limits::TICK);
    assert_eq!(world.subacks(1), 2);
}

#[test]
fn flush_ends_when_its_node_is_declared_down() {
    let mut world = World::with_reader(1);
    let _publish = world.route_retained(2);
    let began = world.now;
    world.begin_subscribe(1, TOPIC);
    world.kill(2);
    world.until("SUBACK", |world| world.subacks(1) == 1);
    assert!(world.now < began + FLUSH_WAIT_MAX);
}

#[test]
fn stuck_message_costs_a_bounded_time_and_number_of_questions() {
    let mut world = World::with_reader(1);
    let _publish = world.route_retained(2);
    for _ in 0..3 * FLUSHES_MAX {
        world.begin_subscribe(1, TOPIC);
    }
    assert_eq!((world.subacks(1), world.frames[&FLUSH]), (0, 2 * FLUSHES_MAX));
    world.pass(FLUSH_WAIT_MAX);
    assert_eq!(world.subacks(1), 3 * FLUSHES_MAX);
}

impl World {
    /// A reader on the first node, whose last flushes have found nothing underway.
    fn with_calm_reader() -> World {
        let mut world = World::with_reader(1);
        world.connect(1, 8, "other", SessionExpiry::AtClose);
        world.subscribe(1, 8, "other/1");
        world.subscribe(1, 8, "other/2");
        world
    }

    /// Subscribes with one packet for each filter, and delivers all frames except the questions for a flush, which it returns.
    fn subscribe_but_flush(&mut self, filters: &[&str]) -> Vec<(NodeId, NodeId, PeerMessage)> {
        for (filter, number) in filters.iter().zip(1..) {
            let (packet_id, filters) = (PacketId::new(number).unwrap(), vec![subscription(filter)]);
            let request = Event::Client(ConnId(READER), ClientRequest::Subscribe { packet_id, filters });
            self.members.get_mut(&NodeId(1)).unwrap().node.step(request, self.now);
        }
        self.turn(NodeId(1));
        let mut kept = Vec::new();
        while let Some((from, to, message)) = self.network.pop_front() {
            match message {
                PeerMessage::RetainedFlush { .. } => kept.push((from, to, message)),
                message => self.event(to, Event::Peer(from, message)),
            }
        }
        kept
    }
}

#[test]
fn calm_flush_is_the_last_round_trip_before_suback() {
    let mut world = World::with_calm_reader();
    let questions = world.subscribe_but_flush(&["device/#"]);
    assert_eq!(world.subacks(1), 0);
    world.frames.clear();
    world.network.extend(questions);
    world.drain();
    assert_eq!((world.subacks(1), world.frames.values().sum()), (1, 2));
}

#[test]
fn early_bound_does_not_hide_a_message_that_is_stored_after_it() {
    for is_stored_before_the_cut in [true, false] {
        let mut world = World::with_calm_reader();
        let publish = world.route_retained(2);
        let mut questions = world.subscribe_but_flush(&[TOPIC]);
        if !is_stored_before_the_cut {
            world.network.extend(questions.drain(..));
            world.drain();
        }
        world.request(2, 1, publish);
        world.drain();
        world.network.extend(questions);
        world.drain();
        assert!(world.has_read(1), "stored before the cut: {is_stored_before_the_cut}");
    }
}

#[test]
fn message_that_is_underway_through_several_flushes_is_no_lull() {
    let mut world = World::with_calm_reader();
    let publish = world.route_retained(2);
    let topics = (3..).map(|number| format!("other/{number}"));
    for topic in topics.filter(|topic| partition_of_topic(topic, 4) != topic_group()).take(2) {
        world.subscribe(1, 8, &topic);
    }
    let questions = world.subscribe_but_flush(&[TOPIC]);
    world.request(2, 1, publish);
    world.drain();
    world.network.extend(questions);
    world.drain();
    assert!(world.has_read(1));
}

#[test]
fn early_bound_counts_only_for_the_subscribe_that_asked() {
    for filters in [&[TOPIC][..], &["device/none", TOPIC]] {
        let mut world = World::with_calm_reader();
        world.request(2, 1, world.route_retained(2));
        world.drain();
        world.subscribe(1, 8, "other/3");
        world.subscribe(1, 8, "other/4");
        let questions = world.subscribe_but_flush(filters);
        world.network.extend(questions);
        world.drain();
        assert_eq!((world.subacks(1), world.has_read(1)), (filters.len(), true), "{filters:?}");
    }
}
