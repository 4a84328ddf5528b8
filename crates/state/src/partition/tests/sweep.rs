//! New limits reach the queues in steps.

use super::limits::set;
use super::share::join;
use super::*;
use crate::ids::{GroupId, ShareVersion};
use crate::limits::SWEPT_AT_ONCE_MAX as STEP;
use crate::partition::limits::DROPS_PER_LOOK;

/// The only partition, so that share groups are at home in it.
fn only() -> PartitionConfig {
    PartitionConfig::new(GroupId(1))
}

fn fleet(sessions: u64, messages: u64) -> Driven<Partition> {
    let mut group = Driven::partition(only());
    (0..sessions).for_each(|number| _ = group.offline_subscriber(&format!("pump-{number}")));
    fill(&mut group, messages);
    group
}

fn fill(group: &mut Driven<Partition>, messages: u64) {
    group.run(&Vec::from_iter((0..messages).map(|number| publish("t/x", &format!("{number:05}")))));
}

/// A share group whose only member has one message, and takes no more.
fn add_share(group: &mut Driven<Partition>, name: &str) {
    let member = Held { session: SessionId(1), epoch: Epoch(1), session_present: false };
    group.run_from(StreamId::Group(GroupId(2)), &[join(1, member, &wanted(name), ShareVersion(1), 1)]);
    assert_ne!(group.machine.share_groups(), 0);
}

fn dropped(effects: &[Effect]) -> u64 {
    drops(effects).iter().map(|(_, count)| count).sum()
}

/// Adds entries for as long as a leader would, and returns the effects of each.
fn finish(group: &mut Driven<Partition>, first: Vec<Effect>) -> Vec<Vec<Effect>> {
    let mut steps = vec![first];
    while group.machine.next_deadline().is_some_and(|due| due <= group.stamp) {
        steps.push(group.wait_s(0));
        assert!(steps.len() < 100, "the sweep ends");
    }
    group.machine.check();
    steps
}

#[test]
fn no_entry_drops_more_than_a_step_of_many_queues_or_of_one() {
    for (sessions, messages) in [(300, 200), (1, 3 * STEP)] {
        let mut group = fleet(sessions, messages);
        let first = set(&mut group, |limits| limits.queue_messages_max = 2);
        let counts = Vec::from_iter(finish(&mut group, first).iter().map(|effects| dropped(effects)));
        assert!(counts.iter().all(|count| *count <= STEP), "{counts:?}");
        assert_eq!(counts.iter().sum::<u64>(), sessions * (messages - 2));
        let effects = group.one(connect("pump-0", 2));
        assert_eq!(group.payloads(&effects), [messages - 2, messages - 1].map(|last| format!("{last:05}")));
    }
}

#[test]
fn sweep_passes_more_short_queues_than_a_step_looks_at() {
    let mut group = fleet(2 * STEP / DROPS_PER_LOOK, 0);
    group.offline_subscriber("valve");
    let held = group.connect("valve", 2);
    group.subscribe(held, &[wanted("v")]);
    group.disconnect(held);
    group.run(&["a", "b"].map(|payload| publish("v", payload)));
    let first = set(&mut group, |limits| limits.queue_messages_max = 1);
    assert_eq!(Vec::from_iter(finish(&mut group, first).iter().map(|effects| dropped(effects))), [0, 0, 1]);
}

#[test]
fn broadcast_during_the_sweep_replaces_one_message_of_each_queue() {
    for by_bytes in [false, true] {
        let mut group = fleet(100, 1000);
        add_share(&mut group, "$share/a/t/#");
        fill(&mut group, 1000);
        let bytes_each = group.machine.counts().queued_bytes / (100 * 2000);
        let first = set(&mut group, |limits| match by_bytes {
            true => limits.queue_bytes_max = 2 * bytes_each,
            false => limits.queue_messages_max = 2,
        });
        let step = dropped(&group.clone().wait_s(0));
        let effects = group.one(publish("t/x", "fresh"));
        assert_eq!(dropped(&effects), step + 101);
        let rest: u64 = finish(&mut group, first).iter().map(|effects| dropped(effects)).sum();
        assert_eq!(rest + step + 101, 100 * 1999 + 998);
        let effects = group.one(connect("pump-99", 2));
        assert_eq!(group.payloads(&effects), ["00999", "fresh"]);
    }
}

#[test]
fn queue_that_refuses_takes_nothing_more_during_the_sweep() {
    let mut group = fleet(1, 3 * STEP);
    set(&mut group, |limits| (limits.queue_messages_max, limits.overflow) = (2, Overflow::DropNewest));
    let first = group.one(publish("t/x", "fresh"));
    finish(&mut group, first);
    let effects = group.one(connect("pump-0", 2));
    assert_eq!(group.payloads(&effects), [3 * STEP - 2, 3 * STEP - 1].map(|last| format!("{last:05}")));
}

#[test]
fn share_groups_are_swept_in_steps_too() {
    let mut group = fleet(0, 0);
    ["$share/a/t/#", "$share/b/t/#"].into_iter().for_each(|name| add_share(&mut group, name));
    fill(&mut group, STEP + 100);
    let first = set(&mut group, |limits| limits.queue_messages_max = 2);
    let counts = Vec::from_iter(finish(&mut group, first).iter().map(|effects| dropped(effects)));
    assert!(counts.iter().all(|count| *count <= STEP), "{counts:?}");
    assert_eq!(counts.iter().sum::<u64>(), 2 * (STEP + 100 - 1 - 2));
}

#[test]
fn wider_windows_are_filled_in_steps() {
    let mut group = with(|config| config.inflight_max = 1);
    for number in 0..500 {
        let held = group.connect(&format!("pump-{number}"), number);
        group.subscribe(held, &[wanted("t/#")]);
    }
    fill(&mut group, 8);
    let first = set(&mut group, |limits| limits.inflight_max = 8);
    group.machine.check();
    let sent =
        Vec::from_iter(finish(&mut group, first).iter().map(|effects| deliveries(effects).len() as u64));
    assert!(sent.iter().all(|count| *count <= STEP / DROPS_PER_LOOK), "{sent:?}");
    assert_eq!(sent.iter().sum::<u64>(), 500 * 7);
}

#[test]
fn later_limits_restart_the_sweep_and_higher_ones_spare_what_is_left() {
    for (later, queued) in [(1, 100), (1000, 100 * 1000 - STEP + 16 * DROPS_PER_LOOK)] {
        let mut group = fleet(100, 1000);
        let mut limits = group.machine.config().session_limits();
        let commands = [2, later].map(|count| {
            limits.queue_messages_max = count;
            Command::SetLimits { limits, replaces: limits }
        });
        let first = group.run_from(StreamId::Group(CONTROL), &commands);
        finish(&mut group, first);
        assert_eq!(group.machine.counts().queued_messages, queued);
    }
}

#[test]
fn replica_that_restarts_after_any_step_continues_alike() {
    let mut group = fleet(2, 0);
    add_share(&mut group, "$share/a/t/#");
    fill(&mut group, STEP + 100);
    let mut store = Store::new();
    set(&mut group, |limits| limits.queue_messages_max = 2);
    loop {
        write_changes(&mut store, group.machine.changes());
        let mut restarted = group.clone();
        restarted.machine =
            Partition::restore(only(), group.machine.applied(), read_records(&store)).unwrap();
        assert_eq!(restarted.machine.hash(), group.machine.hash());
        if group.machine.sweep.is_none() {
            return;
        }
        assert_eq!(restarted.wait_s(0), group.wait_s(0));
        assert_eq!(restarted.machine.hash(), group.machine.hash());
    }
}
