//! Limits that an operator changes: what is there already follows them.

use super::*;
use crate::command::{Command, Message, SubscribeFilter};
use crate::config::SessionLimits;
use crate::effect::DropReason;

pub(super) fn set(group: &mut Driven<Partition>, change: impl FnOnce(&mut SessionLimits)) -> Vec<Effect> {
    let mut limits = group.machine.config().session_limits();
    change(&mut limits);
    group.run_from(StreamId::Group(CONTROL), &[Command::SetLimits { limits, replaces: limits }])
}

#[test]
fn sessions_whose_time_is_over_by_a_shorter_expiry_end() {
    let mut group = new();
    group.offline_subscriber("early");
    group.wait_s(600);
    group.offline_subscriber("late");
    let online = group.connect("online", 3);
    set(&mut group, |limits| limits.session_expiry_max_s = 300);
    group.wait_s(0);
    assert!(group.machine.session_by_client("early").is_none());
    assert!(group.machine.session_by_client("late").is_some());
    group.wait_s(301);
    assert!(group.machine.session_by_client("late").is_none());
    group.disconnect(online);
    group.wait_s(301);
    assert_eq!(group.machine.counts().sessions, 0);
    group.machine.check();
}

#[test]
fn queues_beyond_a_lower_limit_lose_their_oldest_messages() {
    for overflow in [Overflow::RejectPublisher, Overflow::DropNewest] {
        let mut group = with(|config| config.overflow = overflow);
        group.offline_subscriber("c");
        group.run(&["a", "b", "c", "d"].map(|payload| publish("t/x", payload)));
        let effects = set(&mut group, |limits| limits.queue_messages_max = 2);
        assert_eq!(drops(&effects), [(DropReason::QueueMessages, 2)]);
        let bytes = group.machine.counts().queued_bytes;
        let effects = set(&mut group, |limits| limits.queue_bytes_max = bytes - 1);
        assert_eq!(drops(&effects), [(DropReason::QueueBytes, 1)]);
        group.machine.check();
        assert_eq!(group.payloads(&group.clone().one(connect("c", 2))), ["d"]);
        assert_eq!(
            group.machine.live_from(LogIndex(0)).map(|index| index.0),
            Some(4),
            "the others' bodies may go"
        );
    }
}

#[test]
fn long_queue_is_cut_by_both_limits_and_each_drop_has_its_reason() {
    let mut group = new();
    let held = group.connect("c", 1);
    group.subscribe(held, &[SubscribeFilter { identifier: Some(7), ..wanted("t") }]);
    group.disconnect(held);
    let commands = Vec::from_iter((100..400).map(|number| {
        let message = Message { expiry_s: (number == 170).then_some(1), ..message("t", &number.to_string()) };
        Command::Publish { message, store_retained: false, fan_out: true }
    }));
    commands.chunks(3).for_each(|entry| _ = group.run(entry));
    let last_entry = group.machine.applied();
    let bytes_each = group.machine.counts().queued_bytes / 300;
    group.wait_s(5);
    let effects =
        set(&mut group, |limits| (limits.queue_messages_max, limits.queue_bytes_max) = (100, 2 * bytes_each));
    let expected = [
        (DropReason::QueueMessages, 70),
        (DropReason::MessageExpired, 1),
        (DropReason::QueueMessages, 129),
        (DropReason::QueueBytes, 98),
    ];
    assert_eq!(drops(&effects), expected);
    group.machine.check();
    assert_eq!(group.machine.live_from(LogIndex(0)), Some(last_entry));
    assert_eq!(group.payloads(&group.clone().one(connect("c", 2))), ["398", "399"]);
}

#[test]
fn wider_window_is_filled_at_once() {
    let mut group = with(|config| config.inflight_max = 4);
    let held = group.connect("c", 1);
    group.subscribe(held, &[wanted("t")]);
    set(&mut group, |limits| limits.inflight_max = 1);
    assert_eq!(deliveries(&group.run(&["a", "b", "c"].map(|payload| publish("t", payload)))).len(), 1);
    let effects = set(&mut group, |limits| limits.inflight_max = 2);
    assert_eq!(group.payloads(&effects), ["b"]);
    set(&mut group, |limits| limits.inflight_max = 1);
    assert_eq!(deliveries(&group.acknowledge(held, &[1])).len(), 0);
    assert_eq!(deliveries(&group.acknowledge(held, &[2])).len(), 1);
    group.machine.check();
}

#[test]
fn messages_in_flight_stay_whatever_the_limits() {
    let mut group = new();
    let held = group.connect("c", 1);
    group.subscribe(held, &[wanted("t")]);
    group.run(&["a", "b"].map(|payload| publish("t", payload)));
    set(&mut group, |limits| limits.queue_messages_max = 0);
    group.machine.check();
    assert_eq!(group.machine.counts().queued_messages, 0);
    assert_eq!(group.machine.counts().inflight, 2, "what is on its way stays");
}

#[test]
fn limits_that_were_set_outlive_a_checkpoint() {
    let mut group = new();
    set(&mut group, |limits| (limits.subscriptions_max, limits.overflow) = (7, Overflow::DropNewest));
    let records: Store = group.machine.records().collect();
    let restored = Partition::restore(config(), group.machine.state.applied, read_records(&records)).unwrap();
    assert_eq!(restored.config(), group.machine.config());
    assert_eq!(restored.config().subscriptions_per_session_max, 7);
    assert_eq!(restored.hash(), group.machine.hash());
}

#[test]
fn publisher_is_refused_from_the_first_byte_beyond_a_queues_limit() {
    for (missing, queued) in [(0, 2), (1, 1)] {
        let mut group = with(|config| config.overflow = Overflow::RejectPublisher);
        group.offline_subscriber("c");
        group.one(publish("t/x", "a"));
        let bytes = group.machine.counts().queued_bytes;
        set(&mut group, |limits| limits.queue_bytes_max = 2 * bytes - missing);
        let effects = group.one(publish("t/x", "b"));
        assert_eq!(group.machine.counts().queued_messages, queued);
        assert_eq!(replies(&effects).len() as u64, missing, "only a refusal is answered");
        assert_eq!(drops(&effects), []);
    }
}
