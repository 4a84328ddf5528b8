//! Many sessions that expire at the same time.

use super::*;
use crate::command::Voucher;
use crate::limits::{EXPIRED_AT_ONCE_MAX, EXPIRY_WAIT_MS_MAX, MESSAGES_PER_SUBSCRIPTION};

const EXPIRY_S: u32 = 10;

fn connect_as(group: &mut Driven<Partition>, number: u64, voucher: Voucher) -> Held {
    let mut command = connect(&format!("c{number}"), number);
    let Command::Connect { expiry, principal, .. } = &mut command else { panic!() };
    (*expiry, principal.voucher) = (SessionExpiry::After(EXPIRY_S), voucher);
    held(&group.one(command)).unwrap()
}

fn control_catches_up(group: &mut Driven<Partition>) {
    let (_, seq) = group.machine.outbox_span(CONTROL);
    group.leader(LeaderCommand::OutboxApplied { to: CONTROL, seq });
}

/// The first entry after six sessions have expired. Two of them have as many filters as may end at once.
fn expired(voucher: Voucher, prefix_of: fn(u64) -> u64) -> Driven<Partition> {
    let mut group = new();
    for number in 1..=6 {
        let held = connect_as(&mut group, number, voucher);
        let filters =
            (0..EXPIRED_AT_ONCE_MAX / 2).map(|part| wanted(&format!("{}/{part}", prefix_of(number))));
        group.subscribe(held, &filters.collect::<Vec<_>>());
        group.disconnect(held);
    }
    control_catches_up(&mut group);
    group.wait_s(u64::from(EXPIRY_S) + 1);
    group
}

/// The sessions that are left, and whether the leader would propose an entry for them.
fn left(group: &Driven<Partition>) -> (usize, bool) {
    group.machine.check();
    (group.machine.sessions.len(), group.machine.next_deadline().is_some_and(|at| at <= group.machine.now()))
}

#[test]
fn sessions_with_common_filters_end_in_one_entry_after_another() {
    let mut group = expired(Voucher::Nothing, |_| 0);
    for expected in [(4, true), (2, true), (0, false)] {
        assert_eq!(left(&group), expected);
        group.wait_s(0);
    }
}

#[test]
fn sessions_with_long_queues_end_in_more_entries() {
    let (mut group, count) = (new(), EXPIRED_AT_ONCE_MAX / 2);
    for number in 1..=count {
        let held = connect_as(&mut group, number, Voucher::Nothing);
        group.subscribe(held, &[wanted("all")]);
        group.disconnect(held);
    }
    for _ in 0..2 * MESSAGES_PER_SUBSCRIPTION {
        group.one(publish("all", "on"));
    }
    let copies = group.machine.copies_made();
    group.wait_s(u64::from(EXPIRY_S) + 1);
    assert_eq!(left(&group), (count as usize / 2, true));
    assert!(group.machine.copies_made() > copies, "other partitions wait for the next turn");
    group.wait_s(0);
    assert_eq!(left(&group), (0, false));
}

#[test]
fn sessions_with_routes_of_their_own_wait_for_control_but_not_for_ever() {
    let mut group = expired(Voucher::Nothing, |number| number);
    group.wait_s(1);
    assert_eq!(left(&group), (4, false));
    control_catches_up(&mut group);
    assert_eq!(left(&group), (4, true));
    group.wait_s(0);
    assert_eq!(left(&group), (2, false));
    group.wait_s(EXPIRY_WAIT_MS_MAX / 1000);
    assert_eq!(left(&group), (0, false));
}

#[test]
fn client_does_not_resume_a_session_that_waits_for_its_end() {
    let mut group = expired(Voucher::Nothing, |number| number);
    group.one(publish("6/0", "too late"));
    assert!(!connect_as(&mut group, 6, Voucher::Nothing).session_present);
    let counts = group.machine.counts();
    assert_eq!((counts.inflight, counts.queued_messages), (0, 0));
}

#[test]
fn sessions_below_level_3_all_end_at_once() {
    assert_eq!(left(&expired(Voucher::Unsaid, |number| number)), (0, false));
}
