//! Many similar filters of durable sessions on node 3, as node 2 routes to them.

use super::*;

const ROUTES_MAX: usize = 2;

fn cluster() -> World {
    let mut world = World::new(3);
    world.members.values_mut().for_each(|member| member.node.config.family_routes_max = ROUTES_MAX);
    world.until("ready", World::ready);
    world
}

fn join(world: &mut World, conn: u64, filter: &str, expiry: SessionExpiry) {
    world.connect(3, conn, &format!("pump-{conn}"), expiry);
    world.subscribe(3, conn, filter);
}

fn fleet(expiry: SessionExpiry) -> World {
    let mut world = cluster();
    (1..=4).for_each(|conn| join(&mut world, conn, &format!("plant/{conn}/cmd"), expiry));
    world
}

/// Closes connections, and waits until their routes no longer linger.
fn leave(world: &mut World, conns: &[u64]) {
    for conn in conns {
        world.request(3, *conn, ClientRequest::Closed { expiry: None, normal: true });
    }
    let end = world.now + limits::ROUTE_LINGER + 4 * limits::TICK;
    world.until("the end of their routes", |world| world.now >= end);
}

fn routes(world: &World) -> Vec<&str> {
    let all = world.members[&NodeId(2)].node.control().unwrap().routes();
    all.filter(|(_, target)| target.node() == Some(NodeId(3))).map(|(filter, _)| filter.as_str()).collect()
}

#[test]
fn filters_beyond_the_limit_share_a_route_that_draws_only_their_qos_0() {
    let mut world = fleet(DURABLE);
    join(&mut world, 5, "plant/5/config", DURABLE);
    assert_eq!(routes(&world), ["plant/+/cmd", "plant/1/cmd", "plant/2/cmd", "plant/5/config"]);
    let routing = &world.members[&NodeId(2)].routing;
    assert_eq!(routing.matches("plant/4/cmd").nodes_qos0, [NodeId(3)]);
    assert!(!routing.matches("plant/4/temp").has_direct(QoS::AtMostOnce));
    assert!(routing.matches("plant/9/cmd").is_empty(), "its publisher hears that nobody is subscribed");
}

#[test]
fn transient_sessions_keep_exact_routes() {
    let world = fleet(SessionExpiry::AtClose);
    assert_eq!(routes(&world), ["plant/1/cmd", "plant/2/cmd", "plant/3/cmd", "plant/4/cmd"]);
}

#[test]
fn summary_lasts_until_its_last_subscription_ends() {
    let mut world = fleet(DURABLE);
    leave(&mut world, &[1, 2, 3]);
    // There is room for exact routes again, but this filter already counts for the summary.
    join(&mut world, 5, "plant/4/cmd", DURABLE);
    assert_eq!(routes(&world), ["plant/+/cmd"]);
    leave(&mut world, &[4]);
    assert_eq!(routes(&world), ["plant/+/cmd"]);
    leave(&mut world, &[5]);
    assert!(routes(&world).is_empty() && world.members[&NodeId(3)].node.connections.families.is_empty());
    assert!(world.connect(3, 6, "pump-4", DURABLE));
    world.drain();
    assert_eq!(routes(&world), ["plant/4/cmd"]);
}

#[test]
fn summary_and_an_equal_subscription_outlive_each_other() {
    for (first, second) in [(&[5][..], &[3, 4][..]), (&[3, 4], &[5])] {
        let mut world = fleet(DURABLE);
        join(&mut world, 5, "plant/+/cmd", DURABLE);
        leave(&mut world, first);
        assert_eq!(routes(&world), ["plant/+/cmd", "plant/1/cmd", "plant/2/cmd"]);
        leave(&mut world, second);
        assert_eq!(routes(&world), ["plant/1/cmd", "plant/2/cmd"]);
    }
}

#[test]
fn sweep_after_a_loss_keeps_a_summary_that_is_in_use() {
    let mut world = fleet(DURABLE);
    world.kill(1);
    leave(&mut world, &[1, 2]);
    assert_eq!(routes(&world), ["plant/+/cmd"]);
}
