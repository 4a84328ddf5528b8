//! When groups are checkpointed.

use super::*;

#[test]
fn many_small_records_are_checkpointed_long_before_the_log_is_large() {
    let mut world = World::new(1);
    world.until("ready", World::ready);
    // The partition has a route and a subscription for each filter; control has a route.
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
