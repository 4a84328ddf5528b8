//! The routes that dead incarnations and closed connections leave behind.

use super::*;

const FILTERS: usize = 3 * limits::FILTERS_SWEPT_PER_TICK_MAX;

/// The sweep gets to this one last.
const LAST: &str = "z";

/// Sends a SUBSCRIBE with `FILTERS` filters.
fn subscribe_all(world: &mut World, node: u64, conn: u64, prefix: &str) {
    let names =
        (1..FILTERS).map(|number| format!("{prefix}/plant/berlin/hall/{number}")).chain([LAST.to_owned()]);
    let filters = names.map(|name| subscription(&name)).collect();
    world.request(node, conn, ClientRequest::Subscribe { packet_id: PacketId::new(1).unwrap(), filters });
    world.drain();
}

/// A cluster in which a client of this node has `FILTERS` filters, and a client of node 2 has one of them.
fn with_gateway_on(node: u64) -> World {
    let mut world = World::new(3);
    world.until("ready", World::ready);
    world.connect(2, 1, "bystander", SessionExpiry::AtClose);
    world.subscribe(2, 1, "a/plant/berlin/hall/1");
    world.connect(node, 1, "gateway", SessionExpiry::AtClose);
    subscribe_all(&mut world, node, 1, "a");
    assert_eq!((routes_to(&world, node), receivers(&world)), (FILTERS, vec![NodeId(node)]));
    world
}

/// The same, just after that node was declared lost.
fn after_loss_of(victim: u64) -> World {
    let mut world = with_gateway_on(victim);
    world.kill(victim);
    world.until("the loss", |world| !control(world).is_live(NodeId(victim)));
    world
}

fn control(world: &World) -> &Control {
    world.members[&NodeId(2)].node.control().unwrap()
}

fn routes_to(world: &World, node: u64) -> usize {
    control(world).routes().filter(|(_, target)| target.node() == Some(NodeId(node))).count()
}

/// Where node 2 would forward a message for the last filter.
fn receivers(world: &World) -> Vec<NodeId> {
    world.members[&NodeId(2)].routing.matches(LAST).nodes.clone()
}

#[test]
fn routes_of_a_lost_node_are_ignored_at_once_and_withdrawn_over_several_ticks() {
    for victim in [1, 3] {
        let mut world = after_loss_of(victim);
        assert_eq!((routes_to(&world, victim), receivers(&world)), (FILTERS, vec![]));
        let began = world.now;
        world.until("the sweep", |world| routes_to(world, victim) == 0);
        assert!(world.now - began >= 3 * limits::TICK);
        assert_eq!(routes_to(&world, 2), 1);
    }
}

#[test]
fn next_leader_of_control_finishes_the_sweep() {
    let mut world = after_loss_of(3);
    // Node 2 has walked the routes as a follower by the time that it leads.
    (0..4).for_each(|_| world.event(NodeId(2), Event::Tick));
    world.event(NodeId(1), Event::Leave);
    world.drain();
    assert!(world.members[&NodeId(2)].node.leads.contains(&CONTROL));
    assert_eq!(routes_to(&world, 3), FILTERS);
    world.until("the sweep", |world| routes_to(world, 3) == 0);
}

#[test]
fn node_that_returns_withdraws_its_old_routes_and_keeps_those_in_use() {
    let mut world = after_loss_of(3);
    world.members.get_mut(&NodeId(3)).unwrap().down = false;
    for other in [1, 2] {
        world.event(NodeId(other), Event::PeerUp(NodeId(3)));
    }
    world.until("its return", |world| control(world).is_live(NodeId(3)));
    world.connect(3, 2, "newcomer", SessionExpiry::AtClose);
    world.subscribe(3, 2, LAST);
    assert!(routes_to(&world, 3) > 1);
    let end = world.now + Duration::from_secs(1);
    world.until("the sweep", |world| world.now >= end);
    assert_eq!((routes_to(&world, 3), receivers(&world)), (1, vec![NodeId(3)]));
}

fn close(world: &mut World, conn: u64) {
    world.request(3, conn, ClientRequest::Closed { expiry: None, normal: true });
    world.drain();
}

#[test]
fn routes_of_a_large_connection_end_over_several_ticks_unless_another_needs_them() {
    let mut world = with_gateway_on(3);
    close(&mut world, 1);
    assert!((FILTERS / 2..FILTERS).contains(&routes_to(&world, 3)));
    world.connect(3, 2, "newcomer", SessionExpiry::AtClose);
    world.subscribe(3, 2, LAST);
    world.until("their end", |world| world.members[&NodeId(3)].node.connections.overdue.is_empty());
    assert_eq!((routes_to(&world, 3), receivers(&world)), (1, vec![NodeId(3)]));
}

#[test]
fn routes_do_not_pile_up_when_clients_come_and_go_between_two_ticks() {
    let mut world = with_gateway_on(3);
    for (conn, prefix) in [(2, "b"), (3, "c")] {
        close(&mut world, conn - 1);
        world.connect(3, conn, prefix, SessionExpiry::AtClose);
        subscribe_all(&mut world, 3, conn, prefix);
        assert_eq!(routes_to(&world, 3), FILTERS);
    }
}

#[test]
fn control_proposes_few_routes_ahead_of_its_followers() {
    let mut world = with_gateway_on(1);
    world.hung.extend([(NodeId(2), None), (NodeId(3), None)]);
    subscribe_all(&mut world, 1, 1, "b");
    subscribe_all(&mut world, 1, 1, "c");
    let ahead = world.members[&NodeId(1)].node.groups[&CONTROL].unapplied().count();
    assert!((2..=3).contains(&ahead), "{ahead} entries");
    for (node, ticket) in std::mem::take(&mut world.hung) {
        world.event(node, Event::Persisted(ticket.unwrap()));
    }
    world.drain();
    assert_eq!(routes_to(&world, 1), 3 * FILTERS - 2, "the rest waits for no tick");
}
