//! Deliveries that leave their message to the receiver's replica.

use super::send_windows::{GROUP, MESSAGE_BYTES, PUBLISHER, Trio, large};
use super::*;
use crate::consensus::log::Place;
use crate::peer::Source;

fn with_subscriber(level: u32) -> Trio {
    let mut trio = Trio::new(level);
    trio.subscribe(1, |_| "a".to_owned());
    trio.world.sent_bytes.clear();
    trio
}

/// How often a message has crossed the link to the subscriber's node.
fn crossings(trio: &Trio) -> usize {
    trio.world.sent_bytes[&(NodeId(trio.leader), NodeId(trio.follower))] / MESSAGE_BYTES
}

/// Publishes a large message, and returns the frames for the follower without delivering them.
fn publish_and_hold(trio: &mut Trio, number: u64) -> Vec<PeerMessage> {
    let targets = vec![(GROUP, publish_command_with(large(number), "a", false))];
    trio.world.request(trio.leader, PUBLISHER, ClientRequest::Publish { number, targets, retain: None });
    let mut held = Vec::new();
    while let Some((from, to, message)) = trio.world.network.pop_front() {
        if to == NodeId(trio.follower) {
            held.push(message);
        } else {
            trio.world.event(to, Event::Peer(from, message));
        }
    }
    held
}

/// The follower gets all these frames before its next turn.
fn release(trio: &mut Trio, frames: Vec<PeerMessage>) {
    let (follower, now) = (NodeId(trio.follower), trio.world.now);
    let node = &mut trio.world.members.get_mut(&follower).unwrap().node;
    frames.into_iter().for_each(|frame| node.step(Event::Peer(NodeId(trio.leader), frame), now));
    trio.world.turn(follower);
    trio.world.drain();
}

fn places(frames: &mut [PeerMessage]) -> Vec<&mut Place> {
    let omissions = frames.iter_mut().flat_map(|frame| match frame {
        PeerMessage::Deliver { omissions, .. } => omissions.as_mut_slice(),
        _ => &mut [],
    });
    let places = omissions.filter_map(|omission| match &mut omission.source {
        Source::Log(place) => Some(place),
        Source::Item(_) => None,
    });
    places.collect()
}

#[test]
fn message_crosses_the_link_only_as_an_entry_from_level_3_on() {
    for (level, expected) in [(2, 10), (3, 5)] {
        let mut trio = with_subscriber(level);
        (1..=5).for_each(|number| trio.publish_large(trio.leader, number, "a", false));
        trio.assert_delivered(trio.follower, 1, 1..=5);
        assert_eq!(crossings(&trio), expected, "level {level}");
    }
}

#[test]
fn delivery_waits_neither_for_a_turn_nor_for_the_disk_of_its_node() {
    let mut trio = with_subscriber(quorate_state::LEVEL);
    trio.world.hung.insert(NodeId(trio.follower), None);
    let frames = publish_and_hold(&mut trio, 1);
    release(&mut trio, frames);
    trio.publish_large(trio.leader, 2, "a", false);
    trio.assert_delivered(trio.follower, 1, 1..=2);
    assert_eq!(crossings(&trio), 2);
}

#[test]
fn node_that_drops_entries_gets_each_message_in_full_once_and_in_order() {
    let mut trio = with_subscriber(quorate_state::LEVEL);
    trio.world.event(NodeId(trio.follower), Event::LogFull(true));
    let mut frames: Vec<_> = (1..=3).flat_map(|number| publish_and_hold(&mut trio, number)).collect();
    assert_eq!(places(&mut frames).len(), 3);
    let resyncs = |trio: &Trio| trio.world.frames.get(&6).copied().unwrap_or(0);
    let earlier = resyncs(&trio);
    release(&mut trio, frames);
    trio.assert_delivered(trio.follower, 1, 1..=3);
    assert_eq!(resyncs(&trio), earlier + 1);
}

#[test]
fn place_that_does_not_match_the_log_is_asked_for_again_without_delay() {
    let mut trio = with_subscriber(quorate_state::LEVEL);
    let changes: [fn(&mut Place); 4] = [
        |place| place.entry.term += 1,
        |place| place.entry.index += 1,
        |place| place.offset = u32::MAX,
        |place| place.bytes = u32::MAX,
    ];
    for (change, number) in changes.into_iter().zip(1..) {
        trio.world.sent_bytes.clear();
        let mut frames = publish_and_hold(&mut trio, number);
        places(&mut frames).into_iter().for_each(change);
        release(&mut trio, frames);
        trio.assert_delivered(trio.follower, 1, 1..=number);
        assert_eq!(crossings(&trio), 2, "change {number}");
    }
}

#[test]
fn follower_that_was_not_sent_the_entry_gets_the_message_at_once() {
    let mut trio = with_subscriber(quorate_state::LEVEL);
    trio.leave_follower_behind();
    let mut frames = publish_and_hold(&mut trio, 1);
    assert_eq!(places(&mut frames).len(), 0);
    release(&mut trio, frames);
    trio.assert_delivered(trio.follower, 1, [1]);
}
