//! A node announces a partition's route while the partition commits the subscription.

use quorate_state::StreamId;
use quorate_state::command::RouteTarget;

use super::*;

/// The node of the subscriber. It leads neither control nor the subscriber's partition.
const NODE: u64 = 3;

/// A cluster with a durable client on [`NODE`], whose partition has announced a route before; and that partition.
fn with_subscriber() -> (World, GroupId) {
    let mut world = World::new(3);
    world.until("ready", World::ready);
    let leader = |group| world.members[&NodeId(NODE)].node.leader_of(group);
    assert_eq!(leader(CONTROL), Some(NodeId(1)));
    let mut names = (0..).map(|number| format!("device-{number}"));
    let name = names.find(|name| leader(home(name)) == Some(NodeId(2))).unwrap();
    let other = names.find(|other| home(other) == home(&name)).unwrap();
    world.connect(NODE, 1, &name, DURABLE);
    world.connect(NODE, 2, &other, DURABLE);
    world.subscribe(NODE, 1, "old");
    settle(&mut world);
    (world, home(&name))
}

fn settle(world: &mut World) {
    let end = world.now + 4 * limits::TICK;
    world.until("a few ticks", |world| world.now >= end);
}

fn send_subscribe(world: &mut World, conn: u64, names: &[&str]) {
    let filters = names.iter().map(|name| subscription(name)).collect();
    world.request(NODE, conn, ClientRequest::Subscribe { packet_id: PacketId::new(1).unwrap(), filters });
}

fn subacks(world: &World, conn: u64) -> usize {
    world.events(NODE, conn).iter().filter(|event| matches!(event, ClientEvent::Subscribed { .. })).count()
}

fn control(world: &World) -> &Control {
    world.members[&NodeId(1)].node.control().unwrap()
}

fn has_route(world: &World, name: &str, group: GroupId) -> bool {
    control(world).has_route(&subscription(name).filter, RouteTarget::Partition(group))
}

/// Delivers all frames except the pieces of one stream into one group, which it returns.
fn drain_but(world: &mut World, held: (StreamId, GroupId)) -> Vec<(NodeId, NodeId, PeerMessage)> {
    let mut kept = Vec::new();
    while let Some((from, to, message)) = world.network.pop_front() {
        match message {
            PeerMessage::StreamAppend { stream, group, .. } if (stream, group) == held => {
                kept.push((from, to, message))
            }
            message => world.event(to, Event::Peer(from, message)),
        }
    }
    kept
}

fn own_stream(world: &World) -> StreamId {
    StreamId::Node(NodeId(NODE), world.members[&NodeId(NODE)].node.incarnation)
}

#[test]
fn suback_needs_one_entry_in_control_and_none_from_the_partition() {
    let (mut world, group) = with_subscriber();
    let (index, outbox) = (control(&world).applied(), control(&world).stream_applied(StreamId::Group(group)));
    send_subscribe(&mut world, 1, &["new"]);
    world.drain();
    assert_eq!((subacks(&world, 1), control(&world).applied().0), (2, index.0 + 1));
    assert_eq!(control(&world).stream_applied(StreamId::Group(group)), outbox);
    assert!(world.members.values().all(|member| member.routing.matches("new").partitions == [group]));
    settle(&mut world);
    assert_eq!(control(&world).stream_applied(StreamId::Group(group)).0, outbox.0 + 1);
    assert!(has_route(&world, "new", group));
}

#[test]
fn suback_waits_for_an_early_route_although_the_node_has_its_own() {
    let (mut world, group) = with_subscriber();
    let stranger = (0..).map(|number| format!("other-{number}")).find(|name| home(name) != group).unwrap();
    world.connect(NODE, 3, &stranger, DURABLE);
    world.subscribe(NODE, 3, "new");
    settle(&mut world);
    send_subscribe(&mut world, 1, &["new"]);
    let held = (own_stream(&world), CONTROL);
    let kept = drain_but(&mut world, held);
    assert_eq!(subacks(&world, 1), 1);
    world.network.extend(kept);
    world.drain();
    assert_eq!((subacks(&world, 1), has_route(&world, "new", group)), (2, true));
}

#[test]
fn second_subscriber_waits_for_no_tick() {
    let (mut world, _) = with_subscriber();
    for conn in [1, 2] {
        send_subscribe(&mut world, conn, &["new"]);
        world.drain();
    }
    assert_eq!(subacks(&world, 2), 1);
}

#[test]
fn suback_waits_for_the_partition_while_a_withdrawal_is_underway() {
    let (mut world, group) = with_subscriber();
    let (packet_id, filters) = (PacketId::new(1).unwrap(), vec![subscription("old").filter]);
    world.request(NODE, 1, ClientRequest::Unsubscribe { packet_id, filters });
    let mut kept = drain_but(&mut world, (StreamId::Group(group), CONTROL));
    send_subscribe(&mut world, 2, &["old", "new"]);
    kept.extend(drain_but(&mut world, (StreamId::Group(group), CONTROL)));
    assert_eq!(subacks(&world, 2), 0);
    world.network.extend(kept);
    world.drain();
    assert_eq!((subacks(&world, 2), has_route(&world, "old", group)), (1, true));
}

#[test]
fn route_of_a_subscription_that_is_refused_is_withdrawn() {
    let (mut world, group) = with_subscriber();
    let name = (0..).map(|number| format!("device-{number}")).find(|name| home(name) == group).unwrap();
    // The session moves to node 2, and the SUBSCRIBE of its old connection reaches the partition after that.
    send_subscribe(&mut world, 1, &["new"]);
    world.begin_connect(2, 1, &name, DURABLE);
    world.drain();
    assert_eq!((subacks(&world, 1), has_route(&world, "new", group)), (1, true));
    settle(&mut world);
    assert_eq!((has_route(&world, "new", group), has_route(&world, "old", group)), (false, true));
}

#[test]
fn death_of_the_node_leaves_the_acknowledged_routes_and_no_other() {
    let (mut world, group) = with_subscriber();
    send_subscribe(&mut world, 1, &["kept"]);
    world.drain();
    send_subscribe(&mut world, 1, &["lost"]);
    let held = (own_stream(&world), group);
    drain_but(&mut world, held);
    assert_eq!((subacks(&world, 1), has_route(&world, "lost", group)), (2, true));
    world.kill(NODE);
    world.until("the sweep", |world| !has_route(world, "lost", group));
    settle(&mut world);
    assert!(has_route(&world, "kept", group));
}

#[test]
fn large_subscribe_leaves_its_routes_to_the_partition() {
    let (mut world, group) = with_subscriber();
    let names: Vec<String> = (0..100).map(|number| format!("plant/{number}")).collect();
    send_subscribe(&mut world, 1, &Vec::from_iter(names.iter().map(String::as_str)));
    let kept = drain_but(&mut world, (StreamId::Group(group), CONTROL));
    assert!(!has_route(&world, "plant/0", group));
    world.network.extend(kept);
    world.drain();
    assert_eq!(subacks(&world, 1), 2);
}
