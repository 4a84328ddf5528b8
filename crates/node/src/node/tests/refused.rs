//! A node whose address refuses connections is declared lost at once, and a false refusal harms nobody.

use super::definitions::change;
use super::*;

impl World {
    /// The others lose their links to a node, and find nothing listening there.
    fn refuse(&mut self, node: u64) {
        for other in (1..=3).filter(|other| *other != node) {
            self.event(NodeId(other), Event::PeerDown(NodeId(node)));
            self.event(NodeId(other), Event::PeerRefused(NodeId(node)));
        }
    }

    fn is_down(&self, node: u64, seen_by: u64) -> bool {
        self.members[&NodeId(seen_by)].node.certainly_dead(NodeId(node), Incarnation(1))
    }
}

fn ready() -> World {
    let mut world = World::new(3);
    world.until("ready", World::ready);
    world
}

#[test]
fn client_of_a_killed_node_resumes_elsewhere_long_before_the_lease_ends() {
    for killed in 1..=3 {
        let mut world = ready();
        world.connect(killed, 1, "pump", SessionExpiry::Never);
        let begin = world.now;
        world.kill(killed);
        world.refuse(killed);
        assert!(world.connect(killed % 3 + 1, 2, "pump", SessionExpiry::Never));
        assert!(world.now - begin < limits::LEASE / 2, "node {killed}: {:?}", world.now - begin);
    }
}

#[test]
fn right_is_not_reported_gone_while_a_node_that_was_refused_falsely_holds_its_lease() {
    for away in 1..=3 {
        let (mut world, other) = (ready(), away % 3 + 1);
        let holds = |world: &World| world.members[&NodeId(away)].lease_until > world.now;
        let begin = world.now;
        world.cut_off(away);
        world.refuse(away);
        world.until("declared lost", |world| world.is_down(away, other));
        assert!(holds(&world));

        assert_eq!(world.operate(other, change(1)), Ok(()));
        assert!(!holds(&world));
        assert!(world.now - begin <= Duration::from_secs(1), "node {away}: {:?}", world.now - begin);
    }
}

#[test]
fn refusal_counts_for_nothing_while_the_link_is_up() {
    let mut world = ready();
    for (at, of) in [(1, 2), (2, 3), (3, 1), (2, 1), (3, 2), (1, 3)] {
        world.event(NodeId(at), Event::PeerRefused(NodeId(of)));
    }
    let later = world.now + limits::LEASE_WAIT * 2;
    world.until("time passed", |world| world.now > later);
    assert!((1..=3).all(|node| !world.is_down(node, node % 3 + 1)));
}

#[test]
fn refusal_is_forgotten_when_the_link_comes_back() {
    let mut world = ready();
    let node = &world.members[&NodeId(1)].node;
    let (leader, heir) = (node.leader_of(CONTROL).unwrap(), node.heir(&node.groups[&CONTROL]).unwrap());
    let other = NodeId(6 - leader.0 - heir.0);
    for event in [Event::PeerDown, Event::PeerRefused, Event::PeerUp] {
        world.event(heir, event(other));
        world.event(other, event(heir));
    }
    world.kill(leader.0);
    world.until("the leader declared lost", |world| world.is_down(leader.0, heir.0));
    assert!(!world.is_down(other.0, heir.0) && !world.is_down(heir.0, other.0));
}

#[test]
fn new_leader_does_not_wait_for_a_node_that_has_long_been_down() {
    let mut world = World::new(5);
    world.until("ready", World::ready);
    let voters = world.members[&NodeId(1)].node.groups[&CONTROL].members().voters.clone();
    let leader = world.members[&NodeId(1)].node.leader_of(CONTROL).unwrap();
    let killed = (1..=5).rfind(|node| *node != leader.0).unwrap();
    let asked = voters.into_iter().find(|node| ![leader.0, killed].contains(node)).unwrap();
    world.kill(killed);
    let later = world.now + limits::LEASE_WAIT * 3;
    world.until("time passed", |world| world.now > later);

    world.event(leader, Event::Leave);
    let leads = |world: &World| world.members[&NodeId(asked)].node.leader_of(CONTROL);
    world.until("another leader", |world| leads(world).is_some_and(|new| new != leader));
    let begin = world.now;
    assert_eq!(world.operate(asked, change(1)), Ok(()));
    assert!(world.now - begin < limits::LEASE / 2, "{:?}", world.now - begin);
}
