//! The subscriptions of a large session on their way to the node that resumes it.

use super::*;

const FILTERS: usize = 500;
const FILTER_BYTES: usize = 100;

/// The session "gateway" is offline. Returns its partition's leader, and another node.
fn with_large_session() -> (World, NodeId, NodeId) {
    let mut world = World::new(3);
    world.until("settled", |world| world.ready() && world.now >= Duration::from_secs(110));
    let leader = world.members[&NodeId(1)].node.leader_of(home("gateway")).unwrap();
    let node = leader.0 % 3 + 1;
    world.connect(node, 1, "gateway", DURABLE);
    let filters = (0..FILTERS).map(|number| subscription(&format!("{number:0FILTER_BYTES$}"))).collect();
    world.request(node, 1, ClientRequest::Subscribe { packet_id: PacketId::MIN, filters });
    world.until("SUBACK", |world| world.events(node, 1).len() > 1);
    world.request(node, 1, ClientRequest::Closed { expiry: None, normal: true });
    let quiet = world.now + Duration::from_secs(1);
    world.until("quiet", |world| world.now >= quiet);
    world.sent_bytes.clear();
    (world, leader, NodeId(node))
}

fn resumed_filters(world: &World, node: NodeId, conn: u64) -> Option<usize> {
    match world.events(node.0, conn).first()? {
        ClientEvent::Connected { subscriptions, .. } => Some(subscriptions.len()),
        other => panic!("{other:?}"),
    }
}

#[test]
fn node_reads_the_subscriptions_from_its_own_replica() {
    let (mut world, leader, node) = with_large_session();
    world.begin_connect(node.0, 2, "gateway", DURABLE);
    world.drain();
    assert_eq!(resumed_filters(&world, node, 2), Some(FILTERS));
    assert!(world.sent_bytes[&(leader, node)] < FILTERS * FILTER_BYTES / 10);
}

#[test]
fn report_that_comes_before_the_replica_has_applied_is_not_asked_for_again() {
    let (mut world, leader, node) = with_large_session();
    world.hung.insert(node, None);
    world.begin_connect(node.0, 2, "gateway", DURABLE);
    world.drain();
    assert_eq!(resumed_filters(&world, node, 2), None);
    let ticket = world.hung.remove(&node).flatten().unwrap();
    world.event(node, Event::Persisted(ticket));
    world.drain();
    assert_eq!(resumed_filters(&world, node, 2), Some(FILTERS));
    assert!(world.sent_bytes[&(leader, node)] < FILTERS * FILTER_BYTES / 10);
}

#[test]
fn node_whose_disk_hangs_gets_them_from_the_leader_after_one_tick() {
    let (mut world, leader, node) = with_large_session();
    world.hung.insert(node, None);
    world.begin_connect(node.0, 2, "gateway", DURABLE);
    world.drain();
    world.event(node, Event::Tick);
    world.drain();
    assert_eq!(resumed_filters(&world, node, 2), Some(FILTERS));
    assert!(world.sent_bytes[&(leader, node)] > FILTERS * FILTER_BYTES);

    world.request(node.0, 2, ClientRequest::Closed { expiry: None, normal: true });
    world.drain();
    world.begin_connect(node.0, 3, "gateway", DURABLE);
    world.drain();
    assert_eq!(resumed_filters(&world, node, 3), Some(FILTERS), "a replica that is behind is not awaited");
}
