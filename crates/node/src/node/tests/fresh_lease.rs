//! A lease that was asked for: who is told of it, and when.

use super::*;

fn granted(world: &World, id: u64) -> RequestNumber {
    world.members[&NodeId(id)].requests.granted
}

#[test]
fn lease_is_asked_for_on_demand_and_only_once_for_all_who_wait() {
    let mut world = World::new(3);
    world.until("ready", World::ready);
    for id in 1..=3 {
        let before = world.members[&NodeId(id)].requests;
        let needed = before.needed();
        world.event(NodeId(id), Event::LeaseWanted(needed));
        assert_eq!(world.members[&NodeId(id)].requests.sent, needed, "without waiting for a tick");
        // Wanted by those who read something after it had left.
        world.event(NodeId(id), Event::LeaseWanted(needed.next()));
        assert_eq!(world.members[&NodeId(id)].requests.sent, needed, "one at a time");
        let now = world.now;
        world.drain();
        assert!(granted(&world, id) >= needed.next(), "the next one follows the answer");
        assert_eq!(world.now, now);
    }
}

#[test]
fn node_alone_needs_nobodys_word() {
    let mut world = World::new(1);
    world.until("ready", World::ready);
    assert_eq!(granted(&world, 1), RequestNumber::ALL);
}

#[test]
fn node_that_stood_still_with_its_clock_is_granted_nothing() {
    let mut world = World::new(3);
    world.until("ready", World::ready);
    let leader = world.members[&NodeId(1)].node.leader_of(CONTROL).unwrap();
    for victim in [NodeId(leader.0 % 3 + 1), leader] {
        let others: Vec<NodeId> = (1..=3).map(NodeId).filter(|id| *id != victim).collect();
        let incarnation = world.members[&victim].node.incarnation();
        world.kill(victim.0);
        world.until("the others to give it up", |world| {
            others.iter().all(|id| world.members[id].node.certainly_dead(victim, incarnation))
        });
        // It goes on, and its clock shows what it showed: the lease seems to hold.
        let (until, now) = (world.members[&victim].lease_until, world.now);
        let member = world.members.get_mut(&victim).unwrap();
        member.down = false;
        let needed = member.requests.needed();
        let shown = until - limits::LEASE / 2;
        world.now = shown;
        world.event(victim, Event::LeaseWanted(needed));
        for other in &others {
            for (at, of) in [(victim, *other), (*other, victim)] {
                world.now = if at == victim { shown } else { now };
                world.event(at, Event::PeerDown(of));
                world.event(at, Event::PeerUp(of));
            }
        }
        world.now = now;
        world.until("a new incarnation", |world| {
            assert!(
                world.members[&victim].node.incarnation() > incarnation || granted(world, victim.0) < needed
            );
            world.ready() && world.members[&victim].node.incarnation() > incarnation
        });
    }
}

#[test]
fn followers_confirm_their_leader_while_their_disks_are_busy() {
    let mut world = World::new(3);
    world.until("ready", World::ready);
    world.connect(1, 1, "sub", SessionExpiry::AtClose);
    for id in 1..=3 {
        world.hung.insert(NodeId(id), None);
    }
    // Control has a route to write.
    let filters = vec![subscription("a")];
    world.request(1, 1, ClientRequest::Subscribe { packet_id: PacketId::new(1).unwrap(), filters });
    world.drain();
    assert!(world.hung.values().all(Option::is_some));
    for id in 1..=3 {
        let needed = world.members[&NodeId(id)].requests.needed();
        world.event(NodeId(id), Event::LeaseWanted(needed));
        world.drain();
        assert!(granted(&world, id) >= needed);
    }
}

/// A ready cluster, control's leader, and the others.
fn led(nodes: u64) -> (World, NodeId, Vec<NodeId>) {
    let mut world = World::new(nodes);
    world.until("ready", World::ready);
    let leader = world.members[&NodeId(1)].node.leader_of(CONTROL).unwrap();
    (world, leader, (1..=nodes).map(NodeId).filter(|id| *id != leader).collect())
}

/// Whether the leader answers a request with a grant before it has heard anything else.
fn grants_at_once(world: &mut World, leader: NodeId, from: NodeId, confirms: Option<u64>) -> bool {
    world.drain();
    let applied = world.members[&from].node.groups[&CONTROL].applied();
    let (incarnation, number) = (Incarnation(1), RequestNumber(0));
    let request = PeerMessage::LeaseRequest { incarnation, number, applied, confirms };
    world.event(leader, Event::Peer(from, request));
    world.network.iter().any(|(_, _, message)| matches!(message, PeerMessage::LeaseGrant { .. }))
}

#[test]
fn follower_of_three_gets_its_lease_for_a_request_and_a_grant() {
    let (mut world, _, followers) = led(3);
    for id in followers {
        let needed = world.members[&id].requests.needed();
        world.frames.clear();
        world.event(id, Event::LeaseWanted(needed));
        world.drain();
        assert_eq!((granted(&world, id.0), world.frames.values().sum::<usize>()), (needed, 2));
    }
}

#[test]
fn request_confirms_only_the_leader_of_its_term() {
    let (mut world, leader, followers) = led(3);
    let term = world.members[&leader].node.groups[&CONTROL].term();
    let granted = [None, Some(term - 1), Some(term), Some(term + 1)]
        .map(|confirms| grants_at_once(&mut world, leader, followers[0], confirms));
    assert_eq!(granted, [false, false, true, false]);
}

#[test]
fn request_confirms_nothing_unless_its_sender_completes_a_quorum() {
    for nodes in [3, 4, 5] {
        let (mut world, leader, followers) = led(nodes);
        let control = &world.members[&leader].node.groups[&CONTROL];
        let (term, voters) = (control.term(), control.members().voters.clone());
        assert!(!world.members[&leader].node.groups[&CONTROL].is_confirmed_by(leader, term));
        for id in followers {
            let is_quorum = voters.len() == 3 && voters.contains(&id.0);
            assert_eq!(grants_at_once(&mut world, leader, id, Some(term)), is_quorum, "{id} of {voters:?}");
        }
    }
}

#[test]
fn lease_is_asked_for_in_the_turn_that_sends_a_publish() {
    let (mut world, ..) = led(3);
    for id in 1..=3 {
        world.drain();
        let needed = world.members[&NodeId(id)].requests.needed();
        world.publish(id, 1, 1, "a", GroupId(1), false);
        assert_eq!(world.members[&NodeId(id)].requests.sent, needed);
    }
}
