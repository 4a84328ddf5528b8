//! Leader transfers to a node that does not answer.

use super::*;

const GROUP: GroupId = GroupId(1);

/// A cluster in which a leader prefers a voter that has just been cut off: the world, the leader and that voter.
fn with_silent_successor(group: GroupId) -> (World, NodeId, NodeId) {
    let mut world = World::new(3);
    world.until("ready", World::ready);
    let (leader, control) = (world.leader_of(group), world.leader_of_control());
    let away = *world.members.keys().find(|node| ![leader, control].contains(node)).unwrap();
    world.connect(leader.0, 1, "publisher", SessionExpiry::AtClose);
    world.cut_off(away.0);
    let node = &mut world.members.get_mut(&leader).unwrap().node;
    node.preferred.insert(group, away);
    node.move_leadership(group);
    world.turn(leader);
    world.drain();
    (world, leader, away)
}

impl World {
    /// Heals the network, and has the group's members answer a heartbeat. No time passes.
    fn answer_late(&mut self, group: GroupId, leader: NodeId) {
        self.cut.clear();
        self.members.get_mut(&leader).unwrap().node.groups.get_mut(&group).unwrap().prove_leadership();
        self.turn(leader);
        self.drain();
    }
}

#[test]
fn group_commits_until_its_successor_answers() {
    let (mut world, leader, away) = with_silent_successor(GROUP);
    world.publish(leader.0, 1, 1, "a", GROUP, true);
    world.drain();
    assert_eq!(world.applied(leader.0, 1), [1]);
    world.answer_late(GROUP, leader);
    assert_eq!(world.leader_of(GROUP), away);
}

#[test]
fn late_answer_moves_nothing_if_the_leader_is_to_stay_by_then() {
    let (mut world, leader, _) = with_silent_successor(GROUP);
    world.members.get_mut(&leader).unwrap().node.preferred.insert(GROUP, leader);
    world.answer_late(GROUP, leader);
    assert_eq!(world.leader_of(GROUP), leader);
}

#[test]
fn late_answer_moves_nothing_to_a_node_that_is_being_declared_lost() {
    let (mut world, leader, away) = with_silent_successor(CONTROL);
    let node = &mut world.members.get_mut(&leader).unwrap().node;
    for event in [Event::PeerDown(away), Event::PeerRefused(away), Event::PeerUp(away)] {
        node.step(event, world.now);
    }
    node.successor_answered(CONTROL, away);
    assert!(!node.groups[&CONTROL].transferring());
}
