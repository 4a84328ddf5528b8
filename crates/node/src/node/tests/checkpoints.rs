//! When groups are checkpointed.

use super::*;

#[test]
fn many_small_records_are_checkpointed_long_before_the_log_is_large() {
    let mut world = World::new(1);
    world.until("ready", World::ready);
    world.connect(1, 1, "gateway", DURABLE);
    world.connect(1, 2, "panel", SessionExpiry::AtClose);
    // The partition has a route and a subscription for each filter of the durable session; control has a route for all.
    let half = limits::CHECKPOINT_RECORDS / 2;
    for conn in [1, 2] {
        let filters = (0..half).map(|number| subscription(&format!("{conn}/{number}"))).collect();
        world.request(1, conn, ClientRequest::Subscribe { packet_id: PacketId::MIN, filters });
    }
    let records =
        |world: &World, group| world.members[&NodeId(1)].checkpoints.get(&group).map_or(0, BTreeMap::len);
    world.until("both checkpoints", |world| {
        [CONTROL, home("gateway")].iter().all(|group| records(world, *group) >= limits::CHECKPOINT_RECORDS)
    });
}
