//! What a node tells its shell while it replays its log.

use super::*;

/// Node 3 dies and is replaced. Returns the first actions of node 1 when it starts from its first checkpoint with that log of control,
/// and a commit index on disk that does or does not cover it.
fn restart_after_a_replacement(knew_commit: bool) -> Vec<Action> {
    let mut world = World::new(3);
    world.until("ready", World::ready);
    world.kill(3);
    world.until("declared dead", |world| {
        world.members[&NodeId(1)].node.certainly_dead(NodeId(3), Incarnation(1))
    });
    world.event(NodeId(1), Event::Join(Box::new(NodeRecord { id: NodeId(0), disk: [99; 16], ..record(3) })));
    let newcomer = config(NodeRecord { id: NodeId(4), disk: [99; 16], ..record(3) });
    world.members.insert(NodeId(4), member(newcomer, vec![RestoredGroup::empty(CONTROL)], world.now));
    for (from, to) in [(1, 4), (2, 4), (4, 1), (4, 2)] {
        world.event(NodeId(from), Event::PeerUp(NodeId(to)));
    }
    world.until("ready", World::ready);

    let old = &world.members[&NodeId(1)];
    let (term, last) = (old.node.groups[&CONTROL].term(), old.node.groups[&CONTROL].applied());
    let config = config(NodeRecord { incarnation: Incarnation(2), ..record(1) });
    let mut groups =
        Node::bootstrap_groups(&config.cluster, &config.partition, &[1, 2, 3].map(record), NodeId(1));
    (groups[0].hard_state, groups[0].last) = ((term, 0, if knew_commit { last.0 } else { 1 }), last);
    let mut node = Node::new(config, groups, old.log.clone(), world.now).unwrap();
    let mut heartbeat = raft::eraftpb::Message { from: 2, to: 1, term, commit: last.0, ..Default::default() };
    heartbeat.set_msg_type(MessageType::MsgHeartbeat);
    node.step(Event::Peer(NodeId(2), PeerMessage::Raft(CONTROL, Box::new(heartbeat))), world.now);
    node.turn(world.now);
    std::iter::from_fn(|| node.poll_action()).collect()
}

#[test]
fn replayed_death_reaches_the_links_but_is_no_news_to_operators() {
    for knew_commit in [true, false] {
        let actions = restart_after_a_replacement(knew_commit);
        let has = |wanted: fn(&Action) -> bool| actions.iter().any(wanted);
        assert!(has(|action| matches!(action, Action::Dead(NodeId(3), Incarnation(1)))));
        assert_eq!(has(|action| matches!(action, Action::Note(Note::NodeDown(..)))), !knew_commit);
        assert_eq!(has(|action| matches!(action, Action::Note(Note::Membership(..)))), !knew_commit);
    }
}
