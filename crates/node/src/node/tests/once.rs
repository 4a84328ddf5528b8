//! Publishes with an identifier, over several nodes.

use quorate_state::PublishTarget;
use quorate_state::once::{Once, OnceHash};

use super::*;
use crate::edge::IdentifiedPublish;

impl World {
    /// Publishes a retained message on connection 1 of a node, and waits for the answer.
    fn offer(&mut self, node: u64, number: u64, identifier: u8) -> PublishOutcome {
        self.begin_offer(node, number, identifier);
        self.until("answered", |world| world.outcome_of(node, number).is_some());
        self.outcome_of(node, number).unwrap()
    }

    fn begin_offer(&mut self, node: u64, number: u64, identifier: u8) {
        let message = Message {
            topic: TopicName::new(text("t")).unwrap(),
            qos: QoS::AtLeastOnce,
            retain: true,
            expiry_s: None,
            publisher: 0,
            properties: Bytes::new(),
            payload: Bytes::from(number.to_string()),
        };
        let once = Once { hash: OnceHash([identifier; 12]), lifetime_s: 5, elsewhere: 0, holds: None };
        let targets = vec![PublishTarget { group: GroupId(2), store_retained: true, fan_out: false }];
        let publish = Box::new(IdentifiedPublish {
            group: GroupId(1),
            once,
            targets,
            has_direct: true,
            retain: None,
            message,
        });
        self.request(node, 1, ClientRequest::PublishIdentified { number, publish });
    }

    fn outcome_of(&self, node: u64, number: u64) -> Option<PublishOutcome> {
        self.events(node, 1).iter().find_map(|event| match event {
            ClientEvent::PublishApplied { number: answered, outcome } if *answered.get() == number => {
                Some(*outcome)
            }
            _ => None,
        })
    }

    fn counts(&self, node: u64, group: u32) -> quorate_state::Counts {
        self.members[&NodeId(node)].node.groups[&GroupId(group)].machine().partition().unwrap().counts()
    }
}

#[test]
fn message_is_retained_before_its_answer_and_no_node_takes_it_again_until_its_identifier_ends() {
    let mut world = World::new(3);
    world.until("ready", World::ready);
    world.connect(1, 1, "a", SessionExpiry::AtClose);
    world.connect(2, 1, "b", SessionExpiry::AtClose);
    assert_eq!(world.offer(1, 1, 7), PublishOutcome::Applied);
    assert!((1..=3).any(|node| world.counts(node, 2).retained == 1));
    assert_eq!(world.offer(2, 2, 7), PublishOutcome::Repeated);
    assert_eq!(world.members[&NodeId(2)].node.status(false, world.now).once_repeated, 1);
    world.until("ended", |world| (1..=3).all(|node| world.counts(node, 1).once_identifiers == 0));
    assert_eq!(world.offer(2, 3, 7), PublishOutcome::Applied);
    assert_eq!(world.handed_over, ["1", "3"]);
}

#[test]
fn answer_to_a_retained_message_waits_for_its_partition_and_for_no_tick() {
    for node in 1..=3 {
        let mut world = World::new(3);
        world.until("ready", World::ready);
        world.connect(node, 1, "a", SessionExpiry::AtClose);
        world.begin_offer(node, 1, 7);
        world.drain();
        assert_eq!(world.outcome_of(node, 1), Some(PublishOutcome::Applied));

        world.begin_offer(node, 2, 8);
        let kept = world.drain_but_outboxes(GroupId(2));
        assert_eq!((kept.len(), world.outcome_of(node, 2)), (1, None));
        world.network.extend(kept);
        world.until("answered", |world| world.outcome_of(node, 2).is_some());
    }
}

#[test]
fn message_with_an_identifier_is_refused_below_level_3() {
    let mut world = World::of_nodes(vec![NodeRecord { level: 2, ..record(1) }], 1);
    world.until("ready", World::ready);
    world.connect(1, 1, "a", SessionExpiry::AtClose);
    assert_eq!(world.offer(1, 1, 7), PublishOutcome::Rejected(ReasonCode::IMPLEMENTATION_SPECIFIC_ERROR));
}
