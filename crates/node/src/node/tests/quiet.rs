//! What a light load and an idle cluster cost in entries and frames.

use super::*;

/// The kind of a frame with a Raft message.
const RAFT: u8 = 1;

/// Node 1 has a durable subscriber with a window of 10 on connection 1, and a publisher on connection 2.
fn with_subscriber(filter: &str) -> World {
    let mut world = World::new(3);
    world.until("ready", World::ready);
    world.connect(1, 1, "sub", DURABLE);
    world.subscribe(1, 1, filter);
    world.connect(1, 2, "pub", SessionExpiry::AtClose);
    pass(&mut world, Duration::from_secs(2));
    world
}

fn pass(world: &mut World, time: Duration) {
    let end = world.now + time;
    world.until("the time has passed", |world| world.now >= end);
}

fn publish(world: &mut World, number: u64) {
    world.publish(1, 2, number, "a/b", home("sub"), false);
    world.drain();
}

/// Acknowledges the last delivery.
fn acknowledge(world: &mut World) {
    let last = world.events(1, 1).iter().rev().find_map(|event| match event {
        ClientEvent::Deliver(delivery) => Some(delivery.packet_id),
        _ => None,
    });
    world.request(1, 1, ClientRequest::Acknowledged { packet_ids: vec![last.unwrap()] });
    world.drain();
}

fn entries(world: &World, group: GroupId) -> u64 {
    world.members[&NodeId(1)].node.groups[&group].applied().0
}

/// Messages in flight, as each replica knows them.
fn inflight(world: &World) -> Vec<u64> {
    let of =
        |member: &Member| member.node.groups[&home("sub")].machine().partition().unwrap().counts().inflight;
    world.members.values().map(of).collect()
}

fn direct_routes(world: &World) -> usize {
    let routes = world.members[&NodeId(2)].node.control().unwrap().routes();
    routes.filter(|(_, target)| !matches!(target, RouteTarget::Partition(_))).count()
}

#[test]
fn acknowledgement_shares_the_next_entry_or_leaves_with_the_tick() {
    let mut world = with_subscriber("a/#");
    let before = entries(&world, home("sub"));
    for number in 1..=20 {
        publish(&mut world, number);
        acknowledge(&mut world);
    }
    assert_eq!((entries(&world, home("sub")) - before, inflight(&world)), (20, vec![1; 3]));
    pass(&mut world, limits::TICK);
    assert_eq!((entries(&world, home("sub")) - before, inflight(&world)), (21, vec![0; 3]));
}

#[test]
fn acknowledgement_that_opens_the_window_waits_for_nothing() {
    let mut world = with_subscriber("a/#");
    (1..=50).for_each(|number| publish(&mut world, number));
    for delivered in 10..50 {
        assert_eq!(world.delivered(1, 1).len(), delivered);
        pass(&mut world, limits::PREFETCH_PAUSE_MAX + limits::TICK);
        acknowledge(&mut world);
    }
}

#[test]
fn delivery_says_whether_acknowledgements_can_wait() {
    let mut world = with_subscriber("a/#");
    (1..=4).for_each(|number| publish(&mut world, number));
    let said = world.events(1, 1).iter().filter_map(|event| match event {
        ClientEvent::Deliver(delivery) => Some(delivery.leaves_room),
        _ => None,
    });
    assert_eq!(said.collect::<Vec<_>>(), [true, true, false, false], "the window has 10 places");
}

#[test]
fn acknowledgement_of_a_large_message_waits_for_nothing() {
    let mut world = with_subscriber("a/#");
    let message = Message {
        topic: TopicName::new(text("a/b")).unwrap(),
        qos: QoS::AtLeastOnce,
        retain: false,
        expiry_s: None,
        publisher: 0,
        properties: Bytes::new(),
        payload: vec![0; usize::try_from(quorate_state::limits::INFLIGHT_BYTES_MAX / 2).unwrap()].into(),
    };
    let mut command = BytesMut::new();
    Command::Publish { message, store_retained: false, fan_out: true }.encode(&mut command);
    world.request(
        1,
        2,
        ClientRequest::Publish { number: 1, targets: vec![(home("sub"), command.freeze())], retain: None },
    );
    world.drain();
    acknowledge(&mut world);
    assert_eq!(inflight(&world), [0; 3]);
    publish(&mut world, 2);
    acknowledge(&mut world);
    assert_eq!(inflight(&world), [1; 3], "that of a small message waits again");
}

#[test]
fn quick_client_with_a_full_window_has_messages_prefetched() {
    let mut world = with_subscriber("a/#");
    (1..=100).for_each(|number| publish(&mut world, number));
    for count in 1..=20 {
        acknowledge(&mut world);
        let ahead = if count < limits::PREFETCH_AFTER { 0 } else { quorate_state::limits::PREFETCH_MAX };
        assert_eq!(world.delivered(1, 1).len(), 10 + usize::from(count) + usize::from(ahead));
    }
}

#[test]
fn acknowledgement_is_applied_before_the_end_of_its_connection() {
    let mut world = with_subscriber("a/#");
    publish(&mut world, 1);
    acknowledge(&mut world);
    world.request(1, 1, ClientRequest::Closed { expiry: None, normal: false });
    world.drain();
    assert_eq!(inflight(&world), [0; 3]);
}

#[test]
fn member_of_a_share_group_reports_at_once() {
    let mut world = with_subscriber("$share/g/a/#");
    world.subscribe(1, 1, "a/#");
    pass(&mut world, limits::TICK);
    world.publish(1, 2, 1, "a/b", home("sub"), false);
    world.drain();
    let before = entries(&world, home("sub"));
    acknowledge(&mut world);
    assert!(entries(&world, home("sub")) > before);
}

#[test]
fn entry_takes_an_append_an_answer_and_a_notice_for_each_follower() {
    let mut world = with_subscriber("a/#");
    world.frames.clear();
    // Node 1 leads control, so its lease would take Raft messages too.
    world.publish(2, 2, 1, "a/b", home("sub"), false);
    world.drain();
    assert_eq!((world.frames[&RAFT], inflight(&world)), (6, vec![1; 3]));
}

#[test]
fn idle_partitions_beat_together_and_half_as_often_as_control() {
    let mut world = with_subscriber("a/#");
    let led = world.led.len();
    let frames: Vec<usize> = (0..8)
        .map(|_| {
            world.frames.clear();
            pass(&mut world, limits::TICK);
            world.frames.get(&RAFT).copied().unwrap_or(0)
        })
        .collect();
    let (most, some) = (frames.iter().max().unwrap(), frames.iter().filter(|count| **count > 0));
    let least = some.clone().min().unwrap();
    // Four partitions, each with two heartbeats and their answers.
    assert_eq!((some.count(), most - least), (4, 4 * 4), "{frames:?}");
    pass(&mut world, Duration::from_secs(10));
    assert!(world.ready() && world.led.len() == led);
}

#[test]
fn client_that_is_back_soon_finds_its_routes_and_keeps_them() {
    let mut world = with_subscriber("a/#");
    let before = entries(&world, CONTROL);
    world.request(1, 1, ClientRequest::Closed { expiry: None, normal: false });
    pass(&mut world, limits::ROUTE_LINGER / 2);
    assert!(world.connect(1, 3, "sub", DURABLE));
    pass(&mut world, limits::ROUTE_LINGER);
    assert_eq!((entries(&world, CONTROL), direct_routes(&world)), (before, 1));

    world.request(1, 3, ClientRequest::Closed { expiry: None, normal: false });
    pass(&mut world, limits::ROUTE_LINGER + limits::TICK);
    assert_eq!(direct_routes(&world), 0);
}

#[test]
fn routes_that_take_every_qos_end_with_their_connection() {
    let mut world = with_subscriber("$share/g/a/#");
    world.subscribe(1, 2, "b");
    assert_eq!(direct_routes(&world), 2);
    for conn in [1, 2] {
        world.request(1, conn, ClientRequest::Closed { expiry: None, normal: true });
    }
    world.drain();
    assert_eq!(direct_routes(&world), 0);
}

#[test]
fn subscribe_takes_one_entry_of_its_partition_unless_something_is_retained() {
    let mut world = with_subscriber("a/#");
    let topic = "kept/1";
    world.publish(1, 2, 1, topic, partition_of_topic(topic, cluster_config().partitions), true);
    pass(&mut world, limits::TICK);
    let before = entries(&world, home("sub"));
    for filter in ["kept/2", "kept/+/x", "b/#"] {
        subscribe_now(&mut world, filter);
    }
    assert_eq!((entries(&world, home("sub")) - before, world.delivered(1, 1).len()), (3, 0));
    for (count, filter) in (1..).zip([topic, "kept/+"]) {
        subscribe_now(&mut world, filter);
        assert_eq!(world.delivered(1, 1).len(), count);
    }
}

#[test]
fn routes_of_a_subscribe_share_one_entry_at_the_leader_of_control() {
    let mut world = World::new(3);
    world.until("ready", World::ready);
    pass(&mut world, Duration::from_secs(2));
    let leads = &world.members[&NodeId(1)].node.leads;
    assert!(leads.contains(&CONTROL));
    let client = (0..).map(|number| format!("c{number}")).find(|id| !leads.contains(&home(id))).unwrap();
    world.connect(1, 1, &client, DURABLE);
    let before = entries(&world, CONTROL);
    let (packet_id, filters) = (PacketId::new(1).unwrap(), vec![subscription("a/#")]);
    world.request(1, 1, ClientRequest::Subscribe { packet_id, filters });
    // As on a link, frames that wait together arrive in one turn.
    while let Some((from, to, message)) = world.network.pop_front() {
        if world.network.iter().any(|later| (later.0, later.1) == (from, to)) {
            world.members.get_mut(&to).unwrap().node.step(Event::Peer(from, message), world.now);
        } else {
            world.event(to, Event::Peer(from, message));
        }
    }
    assert!(matches!(world.events(1, 1).last(), Some(ClientEvent::Subscribed { .. })));
    assert_eq!((entries(&world, CONTROL) - before, direct_routes(&world)), (1, 1));
}

#[test]
fn large_session_gets_its_routes_on_another_node_and_leaves_none_behind() {
    let mut world = with_subscriber("a/#");
    let filters =
        (0..limits::RESUMED_AT_ONCE_MAX).map(|number| subscription(&format!("b/{number}"))).collect();
    world.request(1, 1, ClientRequest::Subscribe { packet_id: PacketId::new(2).unwrap(), filters });
    world.drain();
    for (from, to) in [(1, 2), (2, 3)] {
        world.request(from, 1, ClientRequest::Closed { expiry: None, normal: false });
        pass(&mut world, limits::ROUTE_LINGER + limits::TICK);
        assert_eq!(direct_routes(&world), 0);
        assert!(world.connect(to, 1, "sub", DURABLE));
        world.connect(to, 9, "other", SessionExpiry::AtClose);
        world.request(to, 9, ClientRequest::Closed { expiry: None, normal: true });
        world.drain();
        assert_eq!(direct_routes(&world), 0, "its CONNACK may not have left yet");
        world.request(to, 1, ClientRequest::RouteResumed);
        world.drain();
        assert_eq!(direct_routes(&world), limits::RESUMED_AT_ONCE_MAX + 1);
    }
}

/// How many entries of the subscriber's partition a node has in memory.
fn in_memory(world: &World, node: NodeId) -> usize {
    let group = &world.members[&node].node.groups[&home("sub")];
    (1..=group.applied().0).filter(|index| group.has_in_memory(LogIndex(*index))).count()
}

#[test]
fn entries_stay_in_memory_until_their_messages_are_acknowledged() {
    let mut world = with_subscriber("a/#");
    let everywhere = |world: &World| [1, 2, 3].map(|node| in_memory(world, NodeId(node)));
    for number in 1..=20 {
        publish(&mut world, number);
        acknowledge(&mut world);
    }
    assert_eq!(everywhere(&world), [1; 3]);
    (21..=40).for_each(|number| publish(&mut world, number));
    assert_eq!(everywhere(&world), [20; 3]);
}

#[test]
fn leader_keeps_the_entries_in_memory_that_a_follower_lacks() {
    let mut world = with_subscriber("b");
    let leader = world.members[&NodeId(1)].node.leader_of(home("sub")).unwrap();
    let slow = NodeId(leader.0 % 3 + 1);
    world.hung.insert(slow, None);
    (1..=20).for_each(|number| publish(&mut world, number));
    assert_eq!(in_memory(&world, leader), 20);
    let ticket = world.hung.remove(&slow).flatten().unwrap();
    world.event(slow, Event::Persisted(ticket));
    world.drain();
    assert_eq!(in_memory(&world, leader), 1);
}

#[test]
fn groups_sleep_between_messages() {
    let mut world = with_subscriber("a/#");
    publish(&mut world, 1);
    assert_eq!(world.delivered(1, 1).len(), 1);
    assert!(world.members.values().all(|member| member.node.groups.awake().next().is_none()));
}

/// Subscribes, and checks that SUBACK waits for no tick.
fn subscribe_now(world: &mut World, filter: &str) {
    let earlier = world.events(1, 1).len();
    let (packet_id, filters) = (PacketId::new(1).unwrap(), vec![subscription(filter)]);
    world.request(1, 1, ClientRequest::Subscribe { packet_id, filters });
    world.drain();
    assert!(matches!(world.events(1, 1)[earlier], ClientEvent::Subscribed { .. }));
}
