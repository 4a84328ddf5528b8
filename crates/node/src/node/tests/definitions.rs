//! A change of the definitions holds on every node that has a lease when it is answered.

use quorate_state::definitions::{CONFLICT, ChangeRecord, DefinitionKey, Proposal};
use quorate_state::flow::{FlowSession, FlowTerms};

use super::*;

pub(super) fn change(revision: u64) -> Operation {
    let key = DefinitionKey { kind: text("user"), name: text("bob") };
    let record = ChangeRecord { revision: Revision(revision), ..ChangeRecord::default() };
    Operation::Define(Proposal {
        record,
        edits: vec![(key, Some(Bytes::from(revision.to_string())))],
        flows: Vec::new(),
    })
}

impl World {
    fn revision_of(&self, node: u64) -> u64 {
        self.members[&NodeId(node)].revision.0
    }

    pub(super) fn cut_off(&mut self, node: u64) {
        for other in (1..=3).filter(|other| *other != node) {
            self.cut.extend([(NodeId(node), NodeId(other)), (NodeId(other), NodeId(node))]);
        }
    }
}

#[test]
fn change_is_answered_when_every_node_has_it_and_a_second_on_the_same_revision_is_refused() {
    let mut world = World::new(3);
    world.until("ready", World::ready);
    assert!(!world.members.values().any(|member| member.node.is_blank()));
    assert_eq!(world.operate(2, change(1)), Ok(()));
    assert_eq!([1, 2, 3].map(|node| world.revision_of(node)), [1; 3]);
    assert_eq!(world.operate(3, change(1)), Err(CONFLICT.to_owned()));
    assert!(world.members.values().all(|member| member.node.knows_definitions()));
}

#[test]
fn change_waits_for_the_lease_of_a_node_that_is_cut_off_which_has_it_before_its_next_lease() {
    for away in 1..=3 {
        let mut world = World::new(3);
        world.until("ready", World::ready);
        world.cut_off(away);
        assert_eq!(world.operate(away % 3 + 1, change(1)), Ok(()));
        let holds = |world: &World| world.members[&NodeId(away)].lease_until > world.now;
        assert!(world.revision_of(away) == 0 && !holds(&world));

        for (from, to) in std::mem::take(&mut world.cut) {
            world.event(from, Event::PeerDown(to));
            world.event(from, Event::PeerUp(to));
        }
        world.until("a new lease", holds);
        assert_eq!(world.revision_of(away), 1);
    }
}

#[test]
fn node_that_may_restart_without_a_quorum_does_not_trust_older_definitions() {
    let mut world = World::new(3);
    world.until("ready", World::ready);
    assert_eq!(world.operate(2, change(1)), Ok(()));
    for member in world.members.values() {
        assert_eq!(
            member.commits[&CONTROL],
            member.node.groups[&CONTROL].applied().0,
            "the commit is written"
        );
    }

    let leader = world.members[&NodeId(1)].node.leader_of(CONTROL).unwrap();
    world.cut_off(leader.0);
    world.event(leader, Event::Operate { number: 2, operation: change(2) });
    assert!(!world.members[&leader].node.knows_definitions(), "the others may have committed it");
    assert!(!world.members[&leader].node.is_blank());
}

#[test]
fn change_does_not_wait_for_a_second_election_timeout_when_the_heirs_first_pre_vote_is_ignored() {
    let mut world = World::new(3);
    world.until("ready", World::ready);
    let settled = world.now + limits::DISK_TRUST_AFTER;
    world.until("settled", |world| world.now >= settled);
    let node = &world.members[&NodeId(1)].node;
    let (leader, heir) = (node.leader_of(CONTROL).unwrap(), node.heir(&node.groups[&CONTROL]).unwrap());
    let other = NodeId(6 - leader.0 - heir.0);

    // The last entry reaches only the heir, whose clock then ticks ahead of the other's.
    world.cut.extend([(leader, other), (heir, leader)]);
    world.event(leader, Event::Operate { number: 9, operation: change(1) });
    world.drain();
    world.cut_off(leader.0);
    (0..limits::HEIR_JITTER_TICKS + 1).for_each(|_| world.event(heir, Event::Tick));

    let begin = world.now;
    world.until("a new leader", |world| world.members[&other].node.leader_of(CONTROL) == Some(heir));
    let ticks = u32::try_from(limits::ELECTION_TICKS + limits::ELECTION_JITTER_TICKS).unwrap();
    assert!(world.now - begin <= limits::TICK * ticks, "{:?}", world.now - begin);
}

#[test]
fn change_does_not_wait_for_a_transfer_of_control_to_the_node_that_is_cut_off() {
    let mut world = World::new(3);
    world.until("ready", World::ready);
    let leader = world.leader_of_control();
    let away = NodeId(leader.0 % 3 + 1);
    world.cut_off(away.0);
    let begin = world.now;
    world.event(leader, Event::Operate { number: 9, operation: change(1) });
    // Until then, the silent node counts as caught up.
    world.until("a moment later", |world| world.now + limits::TICK >= begin + limits::DISK_HANG);
    let node = &mut world.members.get_mut(&leader).unwrap().node;
    node.preferred.insert(CONTROL, away);
    node.successor_answered(CONTROL, away);
    assert!(node.groups[&CONTROL].transferring());

    world.until("the answer", |world| world.members[&leader].operated.get(&9) == Some(&Ok(())));
    assert!(world.now - begin <= limits::LEASE_WAIT + limits::TICK, "{:?}", world.now - begin);
    assert!(world.members[&away].lease_until <= world.now);
}

#[test]
fn flow_is_settled_when_every_node_routes_its_topics() {
    let mut world = World::new(3);
    world.until("ready", World::ready);
    let Operation::Define(proposal) = change(1) else { unreachable!() };
    let terms = FlowTerms { filters: vec![subscription("plant/#").filter], ..FlowTerms::default() };
    let flows = vec![FlowSession { client_id: text("flow/f"), terms: Some(terms) }];
    assert_eq!(world.operate(2, Operation::Define(Proposal { flows, ..proposal })), Ok(()));
    assert_eq!(world.operate(2, Operation::SettleFlow(text("flow/f"))), Ok(()));
    for member in world.members.values() {
        let routes = member.node.control().unwrap().routes();
        assert_eq!(routes.map(|(filter, _)| filter.as_str()).collect::<Vec<_>>(), ["plant/#"]);
    }
}
