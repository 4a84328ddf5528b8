//! Leaders that fall silent while their links stay up, and links that come up.

use super::*;
use crate::limits::{ELECTION_TICKS, HEIR_JITTER_TICKS};

impl World {
    /// Leader and term of each group as this node knows them.
    fn leaders(&self, node: NodeId) -> BTreeMap<GroupId, (Option<NodeId>, u64)> {
        let status = self.members[&node].node.status(false, self.now);
        status.groups.iter().map(|group| (group.group, (group.leader, group.term))).collect()
    }
}

#[test]
fn silent_leader_is_replaced_by_one_election_and_not_by_two_that_split_the_votes() {
    for seed in 1..=20 {
        let mut world = World::with_seed(3, seed);
        world.until("ready", World::ready);
        let silent = world.leader_of_control();
        let others: Vec<NodeId> = world.members.keys().copied().filter(|node| *node != silent).collect();
        let before = world.leaders(others[0]);
        for other in &others {
            world.cut.extend([(silent, *other), (*other, silent)]);
        }
        let begun = world.now;
        let is_other = |leader: Option<NodeId>| leader.is_some_and(|leader| leader != silent);
        world.until("the others lead everything", |world| {
            others.iter().all(|node| world.leaders(*node).values().all(|(leader, _)| is_other(*leader)))
        });
        let took = (world.now - begun).as_millis() / limits::TICK.as_millis();
        // Until the first tick, and until the second one hears of it.
        let most = ELECTION_TICKS + HEIR_JITTER_TICKS + 2;
        assert!(took <= most as u128, "seed {seed}: {took} ticks");
        let after = world.leaders(others[0]);
        for (group, (leader, term)) in before {
            let elections = u64::from(leader == Some(silent));
            assert_eq!(after[&group].1, term + elections, "seed {seed}, group {group}");
        }
    }
}

#[test]
fn first_campaigns_that_were_lost_are_repeated_without_an_election_timeout() {
    for (seed, absent) in (1..=8).zip([None, Some(1), Some(2), Some(3)].into_iter().cycle()) {
        let mut world = World::with_seed(3, seed);
        world.network.clear();
        absent.into_iter().for_each(|node| world.kill(node));
        let (begun, witness) = (world.now, NodeId(if absent == Some(1) { 2 } else { 1 }));
        let before = world.leaders(witness);
        world.until("leaders", |world| world.leaders(witness).values().all(|(leader, _)| leader.is_some()));
        assert!(world.now - begun <= limits::TICK * 3, "without {absent:?}: {:?}", world.now - begun);
        for (group, (_, term)) in world.leaders(witness) {
            assert_eq!(term, before[&group].1 + 1, "without {absent:?}, group {group}");
        }
    }
}

#[test]
fn link_that_comes_up_deposes_no_leader() {
    let mut world = World::new(3);
    world.until("ready", World::ready);
    let before = world.leaders(NodeId(3));
    for event in [Event::PeerDown, Event::PeerUp] {
        world.event(NodeId(1), event(NodeId(2)));
        world.event(NodeId(2), event(NodeId(1)));
    }
    let later = world.now + Duration::from_secs(2);
    world.until("later", |world| world.now >= later);
    assert_eq!(world.leaders(NodeId(3)), before);
}
