//! Partitions that were saved at different moments go on together, as after a rescue.

use std::collections::BTreeMap;

use super::share::{GROUPS, Pair};
use super::share_random::World;
use super::*;
use crate::control::{ClusterConfig, Control};
use crate::fit::Groups;
use crate::ids::{ConnId, GroupId};

/// Another node than any of before.
const NEW: Owner = Owner { node: NodeId(70), incarnation: Incarnation(1), conn: ConnId(1) };

fn control() -> Control {
    let config = ClusterConfig { cluster_id: [7; 16], name: text("lab"), partitions: 2, replication: 3 };
    Control::bootstrap(config, &[])
}

/// Makes both partitions fit, with a control group that knows nothing, and tells them what that has for them.
fn rescue(pair: &mut Pair) -> (Control, BTreeMap<GroupId, u64>) {
    let partitions = pair.groups.iter().map(|group| (group.machine.config().group, group.machine.clone()));
    let mut groups = Groups { control: control(), partitions: partitions.collect() };
    let lacks = groups.fit();
    groups.control.check();
    for (place, (_, partition)) in groups.partitions.into_iter().enumerate() {
        partition.check();
        pair.groups[place].machine = partition;
        pair.groups[place].resume();
    }
    for (from, to) in [(0, 0), (0, 1), (1, 0), (1, 1)] {
        let applied = pair.groups[to].machine.stream_applied(StreamId::Group(GROUPS[from]));
        pair.moved[from][to] = applied.0;
    }
    for place in [0, 1] {
        let told = posted(&groups.control, GROUPS[place]);
        pair.groups[place].run_from(StreamId::Group(CONTROL), &told);
    }
    (groups.control, lacks)
}

/// Every client comes back with its shared subscriptions, and acknowledges all that it gets; how much that was.
fn finish(pair: &mut Pair) -> usize {
    let mut waiting = Vec::new();
    for at in [0, 1] {
        for session in pair.groups[at].machine.sessions(None, 100) {
            let Command::Connect { client_id, clean_start, expiry, receive_max, principal, will, .. } =
                connect(session.client_id.as_str(), 1)
            else {
                unreachable!()
            };
            let again = Command::Connect {
                client_id,
                owner: NEW,
                clean_start,
                expiry,
                receive_max,
                principal,
                will,
                positions: false,
            };
            let effects = pair.groups[at].one(again);
            let held = held(&effects).unwrap();
            waiting.extend(deliveries(&effects).into_iter().map(|deliver| (at, held, deliver)));
            let [Reply::Connected { version, .. }] = replies(&effects)[..] else { panic!() };
            for wanted in pair.groups[at].machine.subscriptions(held.session) {
                let effects = pair.join(at, held, &wanted, version, 3);
                assert!(matches!(replies(&effects)[..], [Reply::ShareJoined { .. }]));
            }
        }
    }
    let mut count = 0;
    loop {
        for (at, effects) in pair.settle().into_iter().enumerate() {
            for deliver in deliveries(&effects) {
                let session = pair.groups[at].machine.session(deliver.session).unwrap();
                let held = Held { session: session.session, epoch: session.epoch, session_present: true };
                waiting.push((at, held, deliver));
            }
        }
        if waiting.is_empty() {
            return count;
        }
        for (at, held, deliver) in std::mem::take(&mut waiting) {
            count += 1;
            let packet_id = deliver.packet_id.get();
            let mut effects = Vec::new();
            if deliver.qos == QoS::ExactlyOnce && !deliver.received {
                effects.extend(pair.groups[at].receive(held, &[packet_id]));
            }
            effects.extend(pair.groups[at].acknowledge(held, &[packet_id]));
            waiting.extend(deliveries(&effects).into_iter().map(|deliver| (at, held, deliver)));
        }
    }
}

#[test]
fn share_groups_of_different_moments_leave_nothing_behind() {
    let (mut behind, mut delivered) = (0, 0);
    for seed in 0..50 {
        let mut world = World::new(seed);
        let place = (seed % 2) as usize;
        (0..300).for_each(|_| world.step());
        let earlier = world.pair.groups[place].machine.clone();
        (0..seed % 50).for_each(|_| world.step());
        let mut pair = world.pair;
        pair.checks = true;
        pair.groups[place].machine = earlier;
        let (control, lacks) = rescue(&mut pair);
        behind += usize::from(!lacks.is_empty());
        delivered += finish(&mut pair);
        let mut control = Driven::new(control);
        for (place, group) in pair.groups.iter().enumerate() {
            control.run_from(StreamId::Group(GROUPS[place]), &posted(&group.machine, CONTROL));
        }
        for group in &pair.groups {
            group.machine.check();
            for share in group.machine.shares(None, 100) {
                assert_eq!(share.waiting, 0, "seed {seed}: {share:?}");
                assert!(share.members.iter().all(|member| member.dispatched == 0), "seed {seed}: {share:?}");
                assert!(control.machine.routes().any(|(filter, _)| *filter == share.filter), "seed {seed}");
            }
            assert_eq!(group.machine.live_from(LogIndex(0)), None, "seed {seed}: a message is left");
        }
    }
    assert!(behind > 15 && delivered > 500, "{behind} {delivered}");
}

#[test]
fn what_one_partition_lacks_is_counted_and_streams_go_on() {
    let mut pair = Pair::new(|_| {});
    let held = pair.groups[0].connect("c", 1);
    let publish = |pair: &mut Pair, number: u16| {
        let command = Command::PublishOnce {
            session: held.session,
            epoch: held.epoch,
            packet_id: id(number),
            targets: vec![crate::command::PublishTarget {
                group: GROUPS[1],
                store_retained: false,
                fan_out: true,
            }],
            message: message("t/1", "once"),
        };
        pair.groups[0].one(command)
    };
    publish(&mut pair, 1);
    let earlier = [pair.groups[0].machine.clone(), pair.groups[1].machine.clone()];
    publish(&mut pair, 2);
    publish(&mut pair, 3);
    pair.settle();
    let later = pair.groups[1].machine.clone();

    pair.groups[0].machine = earlier[0].clone();
    let (_, lacks) = rescue(&mut pair);
    assert_eq!(lacks, [(GROUPS[0], 2)].into(), "the source does not know what it has sent");
    assert_eq!(pair.groups[0].machine.outbox_positions(GROUPS[1]), (StreamSeq(3), StreamSeq(3)));

    let mut pair = Pair { groups: pair.groups, moved: [[0; 2]; 2], checks: true };
    pair.groups[0].machine = earlier[0].clone();
    pair.groups[0].resume();
    publish(&mut pair, 2);
    pair.groups[0].leader(LeaderCommand::OutboxApplied { to: GROUPS[1], seq: StreamSeq(2) });
    pair.groups[1].machine = earlier[1].clone();
    let (_, lacks) = rescue(&mut pair);
    assert_eq!(lacks, [(GROUPS[1], 2)].into(), "the destination has lost what was done for good");
    assert_eq!(pair.groups[1].machine.stream_applied(StreamId::Group(GROUPS[0])), StreamSeq(2));
    drop(later);
}

#[test]
fn state_without_a_lost_entry_has_everything_else() {
    let mut group = Driven::partition(config());
    let held = group.offline_subscriber("c");
    group.one(retain("t/kept", "1"));
    let lost = group.machine.applied();
    group.one(retain("t/lost", "2"));
    group.one(publish("t/kept", "3"));
    let gone = LogIndex(lost.0 + 1);
    let (whole, count) = group.machine.clone().without(&[gone].into()).unwrap();
    whole.check();
    assert_eq!(count, 2, "one is queued, one is retained");
    assert_eq!((whole.counts().queued_messages, whole.counts().retained), (2, 1));
    assert!(!whole.live(gone));
    group.machine = whole;
    let effects = group.one(connect("c", 7));
    assert_eq!(group.payloads(&effects), ["1", "3"]);
    assert!(held.session.0 > 0);
}
