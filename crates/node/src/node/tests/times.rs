//! When nodes tell each other the time of their groups.

use quorate_state::control::CLOCKS_LEVEL;

use super::*;
use crate::consensus::time::WallTime;

#[test]
fn partitions_that_are_elected_after_control_at_the_first_start_wait_for_no_clock() {
    let mut world = World::new(3);
    (1..=3).for_each(|node| world.event(NodeId(node), Event::WallClock(WallTime(1_000_000))));
    let counts_clocks =
        |member: &Member| member.node.control().is_some_and(|control| control.level() >= CLOCKS_LEVEL);
    let (begun, mut held) = (world.now, Vec::new());
    while !world.members.values().all(counts_clocks) {
        match world.network.pop_front() {
            Some(frame @ (_, _, PeerMessage::Raft(group, _))) if group != CONTROL => held.push(frame),
            Some((from, to, message)) => world.event(to, Event::Peer(from, message)),
            None => {
                world.now += limits::TICK;
                assert!(world.now - begun < limits::TIMES_TOLD_EVERY, "control has not raised the level");
                (1..=3).for_each(|node| world.event(NodeId(node), Event::Tick));
            }
        }
    }
    assert_eq!(world.led, [(CONTROL, false)]);
    world.network.extend(held);
    world.drain();
    assert_eq!(world.led.len(), 1 + cluster_config().partitions as usize, "only these lead: {:?}", world.led);
}

#[test]
fn peers_that_were_linked_before_the_first_reading_of_the_wall_clock_hear_of_it_at_once() {
    let mut world = World::new(3);
    world.until("ready", World::ready);
    for expected in [&[2, 3][..], &[]] {
        world.event(NodeId(1), Event::WallClock(WallTime(1_000_000)));
        let times = world.network.drain(..).filter(|(.., message)| matches!(message, PeerMessage::Times(_)));
        assert_eq!(times.map(|(_, to, _)| to.0).collect::<Vec<_>>(), expected);
    }
}
