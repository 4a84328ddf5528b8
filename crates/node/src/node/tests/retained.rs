//! Retained messages for new subscriptions: when SUBACK leaves, what is asked of whom, and how much comes at once.

use std::ops::Range;

use super::*;
use crate::peer::{RetainedRoom, RetainedWish};

const READ: u8 = 25;
const READ_SINGLY: u8 = 13;
const BOUND: u8 = 18;
const BOUND_WITH_FILTERS: u8 = 31;

fn seen(world: &World, node: u64, conn: u64, what: fn(&ClientEvent) -> bool) -> usize {
    world.events(node, conn).iter().filter(|event| what(event)).count()
}

fn retained(event: &ClientEvent) -> bool {
    matches!(event, ClientEvent::Retained { .. })
}

fn given(event: &ClientEvent) -> bool {
    matches!(event, ClientEvent::RetainedGiven)
}

fn subscribed(event: &ClientEvent) -> bool {
    matches!(event, ClientEvent::Subscribed { .. })
}

/// Stores a message of so many bytes for each topic, on a connection of its own.
fn retain(world: &mut World, node: u64, conn: u64, topics: &[String], bytes: usize) {
    world.connect(node, conn, &format!("pub-{conn}"), SessionExpiry::AtClose);
    let now = world.now;
    let member = world.members.get_mut(&NodeId(node)).unwrap();
    for (number, topic) in (1..).zip(topics) {
        let message = Message {
            topic: TopicName::new(text(topic)).unwrap(),
            qos: QoS::AtLeastOnce,
            retain: true,
            expiry_s: None,
            publisher: 0,
            properties: Bytes::new(),
            payload: Bytes::from(vec![b'x'; bytes]),
        };
        let mut command = BytesMut::new();
        Command::Publish { message, store_retained: true, fan_out: true }.encode(&mut command);
        let group = partition_of_topic(topic, cluster_config().partitions);
        let request =
            ClientRequest::Publish { number, targets: vec![(group, command.freeze())], retain: None };
        member.node.step(Event::Client(ConnId(conn), request), now);
    }
    world.turn(NodeId(node));
    world.until("all retained", |world| world.applied(node, conn).len() == topics.len());
}

/// Sends these SUBSCRIBEs together, with packet identifiers from 1 on.
fn subscribe_all(world: &mut World, node: u64, conn: u64, packets: Vec<Vec<SubscribeFilter>>) {
    let now = world.now;
    let member = world.members.get_mut(&NodeId(node)).unwrap();
    for (packet_id, filters) in (1..).zip(packets) {
        let packet_id = PacketId::new(packet_id).unwrap();
        member.node.step(Event::Client(ConnId(conn), ClientRequest::Subscribe { packet_id, filters }), now);
    }
    world.turn(NodeId(node));
}

/// Takes all pages until so many retained messages have come, and no more.
fn take(world: &mut World, node: u64, conn: u64, count: usize) {
    let mut pages = 0;
    while topics(world, node, conn).len() < count {
        world.until("a page", |world| {
            seen(world, node, conn, given) > pages || topics(world, node, conn).len() == count
        });
        pages = seen(world, node, conn, given);
        world.request(node, conn, ClientRequest::RetainedTaken);
    }
    assert_eq!(topics(world, node, conn).len(), count);
}

/// The topics of all retained messages that a connection was given, in order of their names.
fn topics(world: &World, node: u64, conn: u64) -> Vec<String> {
    let topic = |event: &ClientEvent| match event {
        ClientEvent::Retained { message, .. } => Some(message.topic.as_str().to_owned()),
        _ => None,
    };
    let mut topics: Vec<String> = world.events(node, conn).iter().filter_map(topic).collect();
    topics.sort();
    topics
}

#[test]
fn retained_message_is_read_after_suback_from_its_partition() {
    let mut world = World::new(3);
    world.until("ready", World::ready);
    world.connect(2, 1, "pub", SessionExpiry::AtClose);
    let group = partition_of_topic("r/1", cluster_config().partitions);
    world.publish(2, 1, 1, "r/1", group, true);
    world.until("applied", |world| world.applied(2, 1).len() == 1);
    for (node, expiry) in [(1, SessionExpiry::AtClose), (3, DURABLE)] {
        world.connect(node, 9, &format!("sub-{node}"), expiry);
        world.subscribe(node, 9, "r/+");
        world.until("retained", |world| {
            world.events(node, 9).iter().any(|event| match event {
                ClientEvent::Retained { message, .. } => message.topic.as_str() == "r/1",
                ClientEvent::Deliver(delivery) => delivery.retain,
                _ => false,
            })
        });
    }
}

#[test]
fn retained_messages_of_groups_without_a_replica_here_reach_every_node() {
    // Each node lacks one of four partitions, and has heard nothing of who leads it.
    let mut world = World::new(4);
    world.until("ready", World::ready);
    for node in 1..=4 {
        world.connect(node, node, &format!("sub-{node}"), SessionExpiry::AtClose);
    }
    for number in 1..=20 {
        let topic = format!("kept/{number}");
        let group = partition_of_topic(&topic, cluster_config().partitions);
        world.publish(1, 1, number, &topic, group, true);
    }
    world.until("all retained", |world| world.applied(1, 1).len() == 20);
    for node in 1..=4 {
        world.subscribe(node, node, "kept/+");
        world.until("a page", |world| seen(world, node, node, retained) == 20);
    }
}

#[test]
fn retained_messages_come_in_pages_that_the_client_asks_for() {
    let mut world = World::new(1);
    world.until("ready", World::ready);
    let stored: Vec<String> = (0..200).map(|number| format!("r/{number}")).collect();
    retain(&mut world, 1, 1, &stored, 4096);
    world.connect(1, 2, "sub", SessionExpiry::AtClose);
    world.subscribe(1, 2, "r/+");
    let mut pages = 0;
    while topics(&world, 1, 2).len() < 200 {
        world.until("a page", |world| seen(world, 1, 2, given) > pages);
        pages += 1;
        let before = topics(&world, 1, 2).len();
        assert!(before * 4096 <= pages * limits::RETAINED_PAGE_BYTES_MAX);
        let start = world.now;
        world.until("time passed", |world| world.now > start + Duration::from_secs(1));
        assert_eq!(topics(&world, 1, 2).len(), before, "the client has not asked for more");
        world.request(1, 2, ClientRequest::RetainedTaken);
    }
    let mut wanted = stored;
    wanted.sort();
    assert_eq!(topics(&world, 1, 2), wanted);
    world.request(1, 2, ClientRequest::Closed { expiry: None, normal: false });
    assert!(world.members[&NodeId(1)].node.retained.is_idle());
}

#[test]
fn suback_does_not_wait_until_the_client_has_taken_what_it_asked_for_before() {
    let mut world = World::new(1);
    world.until("ready", World::ready);
    let stored: Vec<String> = (0..100).map(|number| format!("r/{number}")).collect();
    retain(&mut world, 1, 1, &stored, 4096);
    world.connect(1, 2, "slow", SessionExpiry::AtClose);
    subscribe_all(&mut world, 1, 2, vec![vec![subscription("r/#")]]);
    world.until("a page", |world| seen(world, 1, 2, given) == 1);
    subscribe_all(&mut world, 1, 2, vec![vec![subscription("r/1")]; 50]);
    world.until("all SUBACKs", |world| seen(world, 1, 2, subscribed) == 51);
    assert!(seen(&world, 1, 2, retained) < 100);
    world.connect(1, 3, "other", SessionExpiry::AtClose);
    world.subscribe(1, 3, "r/7");
    world.until("another client has its message", |world| topics(world, 1, 3) == ["r/7"]);
}

#[test]
fn suback_waits_while_too_much_is_to_be_read() {
    let mut world = World::new(1);
    world.until("ready", World::ready);
    retain(&mut world, 1, 1, &["r/1".to_owned()], 1);
    world.connect(1, 2, "slow", SessionExpiry::AtClose);
    subscribe_all(&mut world, 1, 2, vec![vec![subscription("r/1")]]);
    world.until("a page", |world| seen(world, 1, 2, given) == 1);
    // One filter is stored once, however often it is subscribed to.
    let long = format!("{}/+", "x".repeat(60_000));
    let many = vec![subscription(&long); limits::RETAINED_QUEUED_BYTES_MAX / 60_000 + 1];
    subscribe_all(&mut world, 1, 2, vec![many, vec![subscription("r/+")]]);
    world.until("SUBACK of the one that is too much", |world| seen(world, 1, 2, subscribed) == 2);
    let start = world.now;
    world.until("time passed", |world| world.now > start + Duration::from_secs(1));
    assert_eq!(seen(&world, 1, 2, subscribed), 2);
    world.request(1, 2, ClientRequest::RetainedTaken);
    world.until("the next SUBACK", |world| seen(world, 1, 2, subscribed) == 3);
    world.until("its message", |world| topics(world, 1, 2).len() == 2);
}

#[test]
fn many_filters_take_one_question_for_each_partition() {
    let mut world = World::new(3);
    world.until("ready", World::ready);
    let stored: Vec<String> = (0..500).map(|number| format!("home/{number}/state")).collect();
    retain(&mut world, 1, 1, &stored, 10);
    for (conn, last) in [(2, "+"), (3, "state")] {
        let filters: Vec<_> = (0..500).map(|n| subscription(&format!("home/{n}/{last}"))).collect();
        world.connect(1, conn, &format!("sub-{conn}"), SessionExpiry::AtClose);
        world.frames.clear();
        // As one packet, and one by one.
        let packets =
            if conn == 2 { vec![filters] } else { filters.into_iter().map(|one| vec![one]).collect() };
        let count = packets.len();
        subscribe_all(&mut world, 1, conn, packets);
        take(&mut world, 1, conn, 500);
        assert_eq!(seen(&world, 1, conn, subscribed), count);
        let sent = |kind| world.frames.get(&kind).copied().unwrap_or_default();
        let partitions = cluster_config().partitions as usize;
        assert!(sent(READ) <= partitions, "{} reads", sent(READ));
        let bounds = sent(BOUND) + sent(BOUND_WITH_FILTERS);
        assert!(bounds <= partitions, "{bounds} questions up to where");
        assert_eq!(sent(READ_SINGLY), 0);
    }
}

#[test]
fn many_filters_are_not_read_if_nothing_is_retained_below_their_common_levels() {
    let mut world = World::new(3);
    world.until("ready", World::ready);
    retain(&mut world, 1, 1, &["home/state/99".to_owned()], 10);
    for (conn, kind, count) in [(2, "command", 0), (3, "state", 1)] {
        let filters = (0..100).map(|number| subscription(&format!("home/{kind}/{number}/#"))).collect();
        world.connect(1, conn, kind, SessionExpiry::AtClose);
        subscribe_all(&mut world, 1, conn, vec![filters]);
        world.until("SUBACK", |world| seen(world, 1, conn, subscribed) == 1);
        take(&mut world, 1, conn, count);
        assert_eq!(world.frames.contains_key(&READ), count > 0, "{kind}");
    }
}

#[test]
fn nodes_of_a_lower_level_are_asked_as_they_know_it() {
    let level_2 = |id| NodeRecord { level: 2, ..record(id) };
    let mut world = World::of_nodes((1..=3).map(level_2).collect(), 42);
    world.until("ready", World::ready);
    let stored: Vec<String> = (0..30).map(|number| format!("home/{number}/state")).collect();
    retain(&mut world, 1, 1, &stored, 10);
    world.connect(2, 2, "sub", SessionExpiry::AtClose);
    subscribe_all(&mut world, 2, 2, vec![(0..30).map(|n| subscription(&format!("home/{n}/+"))).collect()]);
    take(&mut world, 2, 2, 30);
    assert!(world.frames.contains_key(&READ_SINGLY) && !world.frames.contains_key(&READ));
}

#[test]
fn messages_larger_than_a_page_come_one_by_one() {
    let mut world = World::new(1);
    world.until("ready", World::ready);
    let small: Vec<String> = (0..20).map(|number| format!("r/{number}")).collect();
    let large: Vec<String> = (20..24).map(|number| format!("r/{number}")).collect();
    retain(&mut world, 1, 1, &small, 100);
    retain(&mut world, 1, 2, &large, limits::RETAINED_PAGE_BYTES_MAX + 1);
    world.connect(1, 3, "sub", SessionExpiry::AtClose);
    world.subscribe(1, 3, "r/+");
    take(&mut world, 1, 3, 24);
    assert!(seen(&world, 1, 3, given) >= large.len());
}

/// Three nodes with a retained message on `image`, and a node that does not lead its partition.
fn with_image(bytes: usize) -> (World, u64) {
    let mut world = World::new(3);
    world.until("settled", |world| world.ready() && world.now >= Duration::from_secs(10));
    retain(&mut world, 1, 1000, &["image".to_owned()], bytes);
    let leader =
        world.members[&NodeId(1)].node.leader_of(partition_of_topic("image", cluster_config().partitions));
    (world, leader.unwrap().0 % 3 + 1)
}

#[test]
fn fleet_shares_a_large_message_in_the_log_and_on_the_links() {
    const DEVICES: u64 = 200;
    for (bytes, filter) in [(300_000, "image"), (300_000, "+"), (100_000, "image")] {
        let (mut world, node) = with_image(bytes);
        (1..=DEVICES)
            .for_each(|conn| assert!(!world.connect(node, conn, &format!("device-{conn}"), DURABLE)));
        world.sent_bytes.clear();
        (1..=DEVICES)
            .for_each(|conn| subscribe_all(&mut world, node, conn, vec![vec![subscription(filter)]]));
        world.drain();
        assert!(world.members[&NodeId(node)].node.retained.is_idle());
        assert!((1..=DEVICES).all(|conn| world.delivered(node, conn).iter().map(String::len).eq([bytes])));
        let log = world.members[&NodeId(node)].log.0.lock().unwrap();
        let logged = log.values().map(|entry| entry.data.len()).sum::<usize>() / bytes;
        let sent = world.sent_bytes.values().sum::<usize>() / bytes;
        assert!(logged <= 20 && sent <= 80, "{logged} copies in the log and {sent} on the links");
    }
}

#[test]
fn fleet_that_reads_small_messages_leaves_the_streams_to_others() {
    const DEVICES: u64 = 600;
    let (mut world, node) = with_image(1);
    let stored: Vec<String> = (0..40).map(|number| format!("r/{number}")).collect();
    retain(&mut world, 1, 1001, &stored, 1000);
    (1..=DEVICES).for_each(|conn| assert!(!world.connect(node, conn, &format!("device-{conn}"), DURABLE)));
    (1..=DEVICES).for_each(|conn| subscribe_all(&mut world, node, conn, vec![vec![subscription("r/+")]]));
    while let Some((from, to, message)) = world.network.pop_front() {
        world.event(to, Event::Peer(from, message));
        let bytes: usize = world.members[&NodeId(node)].node.streams.values().map(NodeStream::bytes).sum();
        assert!(bytes < limits::RETAINED_PAGES_BYTES * 3 / 2, "{bytes} bytes of commands");
    }
    let node = &world.members[&NodeId(node)].node;
    assert!(node.retained.is_idle());
    let counts = node.groups.values().filter_map(|group| Some(group.machine().partition()?.counts()));
    assert_eq!(
        counts.map(|counts| counts.queued_messages).sum::<u64>(),
        DEVICES * 30,
        "ten more are in flight"
    );
}

#[test]
fn large_messages_of_exact_filters_each_reach_their_subscription() {
    let (mut world, node) = with_image(300_000);
    let stored: Vec<String> = (0..9).map(|number| format!("r/{number}")).collect();
    retain(&mut world, 1, 1001, &stored, 300_000);
    world.connect(node, 1, "s", DURABLE);
    let identified =
        |(id, topic): (u32, &String)| SubscribeFilter { identifier: Some(id), ..subscription(topic) };
    subscribe_all(
        &mut world,
        node,
        1,
        vec![(1..).zip(&stored).map(identified).chain([subscription("+")]).collect()],
    );
    world.drain();
    let delivered = world.events(node, 1).iter().filter_map(|event| match event {
        ClientEvent::Deliver(one) => {
            Some((one.identifiers.first().copied(), one.message.as_ref()?.topic.as_str()))
        }
        _ => None,
    });
    let mut delivered: Vec<_> = delivered.collect();
    delivered.sort_unstable();
    let wanted = (1..).map(Some).zip(stored.iter().map(String::as_str));
    assert_eq!(delivered, [(None, "image")].into_iter().chain(wanted).collect::<Vec<_>>());
}

#[test]
fn large_message_precedes_live_ones_unless_one_has_replaced_it() {
    for (is_replaced, lengths) in [(false, &[300_000, 1][..]), (true, &[1])] {
        let (mut world, node) = with_image(300_000);
        let source = partition_of_topic("image", cluster_config().partitions);
        let client = (0..1000).map(|salt| format!("s{salt}")).find(|client| home(client) == source);
        world.connect(node, 1, &client.unwrap(), DURABLE);
        world.late_retained = Some(Vec::new());
        world.subscribe(node, 1, "image");
        world.publish(node, 1, 1, "image", source, is_replaced);
        world.drain();
        assert!(world.delivered(node, 1).is_empty());
        world.network.extend(world.late_retained.take().unwrap());
        world.drain();
        assert_eq!(world.delivered(node, 1).iter().map(String::len).collect::<Vec<_>>(), lengths);
        assert!(world.members[&NodeId(node)].node.retained.is_idle());
    }
}

#[test]
fn partition_that_does_not_answer_holds_up_its_own_messages_alone() {
    let mut world = World::new(3);
    world.until("ready", World::ready);
    world.until("leadership spread", |world| {
        world.members.values().all(|member| !member.node.leads.is_empty())
    });
    let stored: Vec<String> = (0..40).map(|number| format!("r/{number}")).collect();
    retain(&mut world, 1, 1, &stored, 10);
    let control = world.leader_of_control();
    let silent = *world.members.keys().find(|id| **id != control).unwrap();
    // What control says has to reach it.
    let reader = *world.members.keys().find(|id| ![silent, control].contains(id)).unwrap();
    let is_led_by_others = |world: &World, topic: &str| {
        let group = partition_of_topic(topic, cluster_config().partitions);
        !world.members[&silent].node.leads.contains(&group)
    };
    let others = stored.iter().filter(|topic| is_led_by_others(&world, topic)).count();
    assert!(0 < others && others < stored.len());
    world.connect(reader.0, 2, "sub", SessionExpiry::AtClose);
    subscribe_all(&mut world, reader.0, 2, vec![vec![subscription("r/+")]]);
    world.cut.insert((silent, reader));
    world.until("what others lead", |world| topics(world, reader.0, 2).len() == others);
    world.cut.clear();
    for (at, of) in [(silent, reader), (reader, silent)] {
        world.event(at, Event::PeerDown(of));
        world.event(at, Event::PeerUp(of));
    }
    take(&mut world, reader.0, 2, stored.len());
}

/// A durable subscriber of `t/#` that has the retained messages of all partitions but one, whose answer is still missing, when a
/// live message with the payload `1` is committed. Returns the missing answers too.
fn interrupted_read() -> (World, Vec<(NodeId, NodeId, PeerMessage)>) {
    let mut world = World::new(3);
    world.until("ready", World::ready);
    retain(&mut world, 1, 1, &(0..8).map(|number| format!("t/{number}")).collect::<Vec<_>>(), 1);
    world.connect(2, 1, "s", SessionExpiry::Never);
    world.late_retained = Some(Vec::new());
    world.subscribe(2, 1, "t/#");
    let mut late = world.late_retained.replace(Vec::new()).unwrap();
    let last = late.split_off(late.len() - 1);
    late.into_iter().for_each(|(from, to, answer)| world.event(to, Event::Peer(from, answer)));
    world.until("some retained messages", |world| !world.delivered(2, 1).is_empty());
    world.publish(2, 1, 1, "t/live", home("s"), false);
    world.until("the commit", |world| world.applied(2, 1) == [1]);
    assert!(world.delivered(2, 1).iter().all(|payload| payload == "x"));
    (world, last)
}

#[test]
fn durable_session_gets_no_live_message_between_retained_ones() {
    let (mut world, late) = interrupted_read();
    world.late_retained = None;
    world.network.extend(late);
    world.drain();
    assert_eq!(world.delivered(2, 1).concat(), "xxxxxxxx1");
    assert!(world.members[&NodeId(2)].node.retained.is_idle());
}

#[test]
fn silent_partition_does_not_keep_live_messages_from_a_durable_session() {
    let (mut world, _) = interrupted_read();
    let since = world.now;
    world.until("the live message", |world| world.delivered(2, 1).concat().ends_with('1'));
    assert!(world.now <= since + limits::RETAINED_STALL_MAX + limits::TICK);
}

#[test]
fn question_for_a_bound_confirms_only_the_leader_of_its_term() {
    let mut world = World::new(3);
    world.until("ready", World::ready);
    let group = GroupId(1);
    let leader = world.members[&NodeId(1)].node.leader_of(group).unwrap();
    let term = world.members[&leader].node.groups[&group].term();
    let follower = NodeId(leader.0 % 3 + 1);
    let answered_at_once = [None, Some(term - 1), Some(term), Some(term + 1)].map(|confirms| {
        world.drain();
        let filters = vec![subscription("a/#").filter];
        let query = PeerMessage::RetainedBoundQuery { group, query: 1, filters, confirms };
        world.event(leader, Event::Peer(follower, query));
        world.network.iter().any(|(_, _, message)| matches!(message, PeerMessage::RetainedBound { .. }))
    });
    assert_eq!(answered_at_once, [false, false, true, false]);
}

/// A single node whose first partition has twice the topics that one question may look at.
fn with_many_topics() -> World {
    let mut world = World::new(1);
    world.until("ready", World::ready);
    let all = (0..).map(|number| format!("r/{number}/state"));
    let own = all.filter(|topic| partition_of_topic(topic, cluster_config().partitions) == GroupId(1));
    retain(&mut world, 1, 1, &Vec::from_iter(own.take(2 * limits::RETAINED_EXAMINED_MAX)), 1);
    world
}

/// Hands that node questions with these numbers, as from a peer, whose filter makes it look at every topic.
fn ask_in_vain(world: &mut World, queries: Range<u64>) {
    let (now, node) = (world.now, &mut world.members.get_mut(&NodeId(1)).unwrap().node);
    node.peers_up.insert(NodeId(2));
    for query in queries {
        let filters =
            vec![RetainedWish { filter: subscription("r/+/alarm").filter, until: LogIndex(u64::MAX) }];
        let room = RetainedRoom { messages: 1, bytes: 100 };
        let question = PeerMessage::RetainedRead { group: GroupId(1), query, filters, after: None, room };
        node.step(Event::Peer(NodeId(2), question), now);
    }
}

/// The numbers of the questions that one turn answers.
fn answered_in_a_turn(world: &mut World) -> Vec<u64> {
    let (now, node) = (world.now, &mut world.members.get_mut(&NodeId(1)).unwrap().node);
    node.turn(now);
    let answered = |action| match action {
        Action::Send(_, PeerMessage::RetainedFound { query, .. }) => Some(query),
        _ => None,
    };
    std::iter::from_fn(|| node.poll_action()).filter_map(answered).collect()
}

#[test]
fn searches_leave_each_turn_short_and_a_repeated_one_is_answered_once() {
    let mut world = with_many_topics();
    let per_turn = limits::RETAINED_EXAMINED_PER_TURN_MAX / limits::RETAINED_EXAMINED_MAX;
    ask_in_vain(&mut world, 0..40);
    let mut answered = answered_in_a_turn(&mut world);
    assert_eq!(answered.len(), per_turn);
    ask_in_vain(&mut world, 20..40);
    while world.members[&NodeId(1)].node.has_work() {
        answered.extend(answered_in_a_turn(&mut world));
    }
    assert_eq!(answered, Vec::from_iter(0..40));
}

#[test]
fn searches_are_shorter_while_many_wait() {
    let mut world = with_many_topics();
    ask_in_vain(&mut world, 0..1000);
    let per_turn = limits::RETAINED_EXAMINED_PER_TURN_MAX / limits::RETAINED_EXAMINED_MIN;
    assert_eq!(answered_in_a_turn(&mut world).len(), per_turn);
}

#[test]
fn search_that_nobody_repeats_is_not_made() {
    let mut world = with_many_topics();
    ask_in_vain(&mut world, 0..40);
    answered_in_a_turn(&mut world);
    world.now += limits::RETAINED_UNREPEATED_MAX;
    ask_in_vain(&mut world, 39..40);
    answered_in_a_turn(&mut world);
    world.members.get_mut(&NodeId(1)).unwrap().node.step(Event::Tick, world.now);
    assert_eq!(answered_in_a_turn(&mut world), [39]);
}
