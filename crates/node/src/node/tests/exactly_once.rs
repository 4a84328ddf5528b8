//! PUBCOMP for a retained message of a durable session, which waits until another partition has that message.

use super::*;
use crate::limits::PROMPT_ASKS_MAX;

const TOPIC: &str = "device/state";

/// A world in which a client of this node has sent PUBLISH and PUBREL. Also gives its partition, and that of the topic.
fn released_on(node: u64) -> (World, GroupId, GroupId) {
    let mut world = World::new(3);
    world.until("ready", World::ready);
    let target = partition_of_topic(TOPIC, cluster_config().partitions);
    let leader = |group| world.members[&NodeId(1)].node.leader_of(group);
    let mut names = (0..).map(|number| format!("device-{number}"));
    let name = names.find(|name| leader(home(name)) != leader(target)).unwrap();
    world.connect(node, 1, &name, DURABLE);
    let ClientEvent::Connected { group, session, epoch, .. } = world.events(node, 1)[0] else { panic!() };
    let message = Message {
        topic: TopicName::new(text(TOPIC)).unwrap(),
        qos: QoS::ExactlyOnce,
        retain: true,
        expiry_s: None,
        publisher: 0,
        properties: Bytes::new(),
        payload: Bytes::from_static(b"on"),
    };
    let (targets, retain) = world.members[&NodeId(node)].routing.targets(&message);
    let (packet_id, mut command) = (PacketId::new(1).unwrap(), BytesMut::new());
    Command::PublishOnce { session, epoch, packet_id, targets, message }.encode(&mut command);
    let command = command.freeze();
    world.request(node, 1, ClientRequest::PublishOnce { number: 1, group, command, direct: None, retain });
    world.request(node, 1, ClientRequest::Release { packet_id });
    (world, group, target)
}

fn is_complete(world: &World, node: u64) -> bool {
    world.events(node, 1).iter().any(|event| matches!(event, ClientEvent::Released { found: true, .. }))
}

#[test]
fn pubcomp_waits_for_no_tick() {
    for node in 1..=3 {
        let (mut world, ..) = released_on(node);
        world.drain();
        assert!(is_complete(&world, node), "node {node}");
    }
}

#[test]
fn pubcomp_waits_for_a_silent_partition_at_the_cost_of_few_commands() {
    let (mut world, home, target) = released_on(1);
    let commands = |world: &World| world.members[&NodeId(1)].node.stream_span(home).1.0;
    let first = commands(&world);
    let kept = world.drain_but_outboxes(target);
    assert!(!is_complete(&world, 1));
    assert_eq!(commands(&world) - first + 1, u64::from(PROMPT_ASKS_MAX));
    world.network.extend(kept);
    world.until("PUBCOMP", |world| is_complete(world, 1));
}
