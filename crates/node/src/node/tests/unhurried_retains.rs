//! Retained QoS 0 messages share their entries while many come.

use super::*;
use crate::limits::{TICK, UNHURRIED_RETAINS_MIN};

const TOPIC: &str = "device/state";

fn group() -> GroupId {
    partition_of_topic(TOPIC, cluster_config().partitions)
}

fn store(world: &mut World, node: u64, qos: QoS, payload: &str) {
    let message = Message { qos, ..message_with(payload.to_owned(), TOPIC, true) };
    let retain = world.members[&NodeId(node)].routing.begin_retain(&message);
    let mut command = BytesMut::new();
    Command::Publish { message, store_retained: true, fan_out: false }.encode(&mut command);
    let targets = vec![(group(), command.freeze())];
    world.request(node, 1, ClientRequest::Publish { number: 1, targets, retain });
    world.drain();
}

fn stored(world: &World) -> Bytes {
    let topic = TopicName::new(text(TOPIC)).unwrap();
    let found = world.members[&NodeId(1)].node.retained_message(&topic, world.now);
    found.unwrap().unwrap().1.payload
}

fn entries(world: &World) -> u64 {
    world.members[&NodeId(1)].node.groups[&group()].applied().0
}

fn leader(world: &World) -> NodeId {
    world.members[&NodeId(1)].node.leader_of(group()).unwrap()
}

fn pass(world: &mut World, time: Duration) {
    let end = world.now + time;
    world.until("the time has passed", |world| world.now >= end);
}

/// Stores "old" so many times, and lets the tick end.
fn load(world: &mut World, count: usize) {
    (0..count).for_each(|_| store(world, 1, QoS::AtMostOnce, "old"));
    pass(world, TICK);
}

/// A cluster with a client on connection 2 of node 1, after a tick with many messages.
fn loaded(mut world: World) -> World {
    world.until("ready", World::ready);
    world.connect(1, 2, "reader", SessionExpiry::AtClose);
    pass(&mut world, Duration::from_secs(2));
    load(&mut world, UNHURRIED_RETAINS_MIN);
    world
}

#[test]
fn many_share_the_entry_of_the_next_tick_and_few_wait_for_nothing() {
    let mut world = loaded(World::new(3));
    let before = entries(&world);
    load(&mut world, 20);
    load(&mut world, UNHURRIED_RETAINS_MIN - 1);
    assert_eq!(entries(&world) - before, 2);
    store(&mut world, 1, QoS::AtMostOnce, "new");
    assert_eq!(stored(&world), "new");
}

/// A device that gets a retained command often deletes it at once, through another node.
#[test]
fn last_message_to_arrive_is_stored_whichever_node_sends_it() {
    for (first, second) in [(1, 2), (2, 1), (1, 3), (3, 1), (2, 3), (3, 2)] {
        for qos in [QoS::AtMostOnce, QoS::AtLeastOnce] {
            let mut world = loaded(World::new(3));
            store(&mut world, second, QoS::AtMostOnce, "earlier");
            store(&mut world, first, QoS::AtMostOnce, "command");
            store(&mut world, second, qos, "done");
            assert_eq!(stored(&world), if qos == QoS::AtMostOnce { "old" } else { "done" });
            pass(&mut world, TICK);
            assert_eq!(stored(&world), "done", "from node {first}, then {qos:?} from node {second}");
        }
    }
}

#[test]
fn subscribe_waits_for_no_tick_and_neither_do_the_messages_after_it() {
    let mut world = loaded(World::new(3));
    store(&mut world, 2, QoS::AtMostOnce, "new");
    world.now += TICK / 2;
    let before = world.now;
    world.subscribe(1, 2, TOPIC);
    assert_eq!((stored(&world), world.now), ("new".into(), before));
    (0..UNHURRIED_RETAINS_MIN).for_each(|_| store(&mut world, 1, QoS::AtMostOnce, "old"));
    world.now += TICK / 2;
    world.event(leader(&world), Event::Tick);
    store(&mut world, 2, QoS::AtMostOnce, "late");
    assert_eq!(stored(&world), "late");
}

#[test]
fn node_that_stops_stores_what_it_has_set_aside() {
    for nodes in [1, 3] {
        let mut world = loaded(World::new(nodes));
        let leader = leader(&world);
        store(&mut world, leader.0, QoS::AtMostOnce, "new");
        let before = world.members[&leader].node.groups[&group()].progress();
        world.event(leader, Event::Leave);
        assert_ne!(world.members[&leader].node.groups[&group()].progress(), before, "it is written at once");
        world.drain();
        assert_eq!(stored(&world), "new");
    }
}

#[test]
fn sender_repeats_what_a_killed_leader_had_set_aside() {
    let mut world = loaded(World::new(3));
    let killed = leader(&world);
    assert_ne!(killed, NodeId(1), "the test reads from that node");
    store(&mut world, 1, QoS::AtMostOnce, "new");
    assert_eq!(stored(&world), "old");
    world.kill(killed.0);
    world.until("the message is stored", |world| stored(world) == "new");
}

#[test]
fn nothing_is_set_aside_below_level_3() {
    let records = (1..=3).map(|id| NodeRecord { level: 2, ..record(id) }).collect();
    let mut world = loaded(World::of_nodes(records, 0));
    store(&mut world, 2, QoS::AtMostOnce, "new");
    assert_eq!(stored(&world), "new");
}
