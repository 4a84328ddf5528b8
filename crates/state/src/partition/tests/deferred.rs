//! Live messages wait behind retained ones, and nothing that ends the wait loses one.

use super::*;
use crate::limits::DEFERRED_MESSAGES_MAX;

fn defer(held: Held, defer: bool) -> Command {
    Command::DeferLive { session: held.session, epoch: held.epoch, defer }
}

/// A subscriber of `t` with the deferred messages `a` and `b`.
fn deferring(group: &mut Driven<Partition>) -> Held {
    let held = group.connect("c", 1);
    group.subscribe(held, &[wanted("t")]);
    let effects = group.run(&[defer(held, true), publish("t", "a"), publish("t", "b")]);
    assert_eq!(deliveries(&effects), []);
    assert_eq!(group.machine.counts().queued_messages, 2);
    group.machine.check();
    held
}

#[test]
fn live_messages_follow_the_retained_ones_also_after_a_restart() {
    let mut group = new();
    let held = deferring(&mut group);
    let records: Store = group.machine.records().collect();
    let (config, applied) = (group.machine.config().clone(), group.machine.applied());
    group.machine = Partition::restore(config, applied, read_records(&records)).unwrap();
    let messages = vec![(QoS::AtLeastOnce, None, message("t", "retained"))];
    let enqueue = Command::Enqueue { session: held.session, epoch: held.epoch, messages };
    let effects = group.run(&[enqueue, defer(held, false), publish("t", "c")]);
    assert_eq!(group.payloads(&effects), ["retained", "a", "b", "c"]);
    group.machine.check();
}

#[test]
fn next_connection_gets_the_deferred_messages_and_the_old_one_defers_no_more() {
    for closes_first in [true, false] {
        let mut group = new();
        let held = deferring(&mut group);
        if closes_first {
            group.disconnect(held);
            group.machine.check();
        }
        let effects = group.run(&[connect("c", 2), defer(held, true), publish("t", "c")]);
        assert_eq!(group.payloads(&effects), ["a", "b", "c"]);
    }
}

#[test]
fn quota_ends_the_wait_and_drops_nothing() {
    for overflow in [Overflow::DropOldest, Overflow::DropNewest, Overflow::RejectPublisher] {
        let mut group = with(|config| (config.queue_messages_max, config.overflow) = (2, overflow));
        deferring(&mut group);
        let effects = group.one(publish("t", "c"));
        assert_eq!(group.payloads(&effects), ["a", "b", "c"]);
    }
}

#[test]
fn too_many_deferred_messages_end_the_wait() {
    let mut group = new();
    deferring(&mut group);
    let rest: Vec<Command> = (2..DEFERRED_MESSAGES_MAX).map(|_| publish("t", "x")).collect();
    assert_eq!(deliveries(&group.run(&rest)), []);
    let effects = group.one(publish("t", "one more"));
    assert_eq!(group.payloads(&effects)[..2], ["a", "b"]);
    assert_eq!(drops(&effects), []);
}
