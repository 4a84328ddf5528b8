//! What a follower that was away costs its leader.

use super::*;

#[test]
fn burst_of_heartbeat_answers_repeats_a_probe_once_per_tick() {
    let mut world = World::new(3);
    world.until("ready", World::ready);
    let leader = world.leader_of_control();
    let away = *world.members.keys().find(|node| **node != leader).unwrap();
    world.kill(away.0);
    world.until("it is declared down", |world| !world.members[&leader].node.alive(away, Incarnation(1)));
    world.event(leader, Event::PeerUp(away));
    let answer = raft::eraftpb::Message {
        msg_type: MessageType::MsgHeartbeatResponse,
        from: away.0,
        to: leader.0,
        term: world.members[&leader].node.groups[&CONTROL].term(),
        ..Default::default()
    };
    for _ in 0..2 {
        world.event(leader, Event::Tick);
        world.network.clear();
        for _ in 0..40 {
            world.event(leader, Event::Peer(away, PeerMessage::Raft(CONTROL, Box::new(answer.clone()))));
        }
        let probes = world.network.iter().filter(|(_, to, message)| {
            *to == away
                && matches!(message, PeerMessage::Raft(CONTROL, message) if peers::has_entries(message))
        });
        assert_eq!(probes.count(), 1);
    }
}
