//! When groups are checkpointed.

use super::*;

#[test]
fn many_small_records_are_checkpointed_long_before_the_log_is_large() {
    let mut world = World::new(1);
    world.until("ready", World::ready);
    const FILTERS: usize = 512;
    let clients = (0..).map(|number| format!("gateway-{number}")).filter(|id| home(id) == home("gateway"));
    for (client, conn) in clients.take(limits::CHECKPOINT_RECORDS / FILTERS).zip(1..) {
        world.connect(1, conn, &client, DURABLE);
        let filters = (0..FILTERS).map(|number| subscription(&format!("{conn}/{number}"))).collect();
        world.request(1, conn, ClientRequest::Subscribe { packet_id: PacketId::MIN, filters });
    }
    let records =
        |world: &World, group| world.members[&NodeId(1)].checkpoints.get(&group).map_or(0, BTreeMap::len);
    world.until("both checkpoints", |world| {
        [CONTROL, home("gateway")].iter().all(|group| records(world, *group) >= limits::CHECKPOINT_RECORDS)
    });
}

#[test]
fn many_small_entries_are_checkpointed_long_before_the_log_is_large() {
    let mut world = World::new(1);
    world.until("ready", World::ready);
    world.connect(1, 1, "sensor", DURABLE);
    let group = home("sensor");
    for number in 1..=limits::CHECKPOINT_ENTRIES {
        world.publish(1, 1, number, "state", group, true);
    }
    world.until("a checkpoint", |world| {
        world.members[&NodeId(1)].node.checkpointed(group).0 > limits::CHECKPOINT_ENTRIES
    });
}

#[test]
fn queued_copies_are_checkpointed_long_before_the_log_is_large_and_one_group_in_a_tick() {
    const COPIES: u64 = 1024;
    let mut world = World::new(1);
    world.until("ready", World::ready);
    let groups = [GroupId(1), GroupId(2)];
    let of = |group| (0..).map(|number| format!("d{number}")).filter(move |id| home(id) == group);
    for (id, conn) in groups.into_iter().flat_map(|group| of(group).take(COPIES as usize + 1)).zip(1..) {
        world.connect(1, conn, &id, DURABLE);
        world.subscribe(1, conn, "all");
    }
    for number in 1..=limits::CHECKPOINT_COPIES / COPIES {
        groups.iter().for_each(|group| world.publish(1, 1, number, "all", *group, false));
    }
    for expected in [[true, false], [true, true]] {
        world.event(NodeId(1), Event::Tick);
        assert_eq!(
            groups.map(|group| world.members[&NodeId(1)].node.checkpointed(group).0 > COPIES),
            expected
        );
    }
}

#[test]
fn subscriptions_that_come_and_go_leave_nothing_for_a_checkpoint() {
    let mut world = World::new(1);
    world.until("ready", World::ready);
    world.connect(1, 1, "caller", DURABLE);
    let changed = |world: &World| {
        [CONTROL, home("caller")]
            .map(|id| world.members[&NodeId(1)].node.groups[&id].machine().changed_records())
    };
    world.subscribe(1, 1, "reply/1");
    assert_eq!(changed(&world), [1, 1]);
    let filters = vec![subscription("reply/1").filter];
    world.request(1, 1, ClientRequest::Unsubscribe { packet_id: PacketId::MIN, filters });
    assert_eq!(changed(&world), [0, 0]);
}
