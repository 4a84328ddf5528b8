//! Messages sent beyond a client's window: how many, which, and what a reconnect makes of them.

use super::*;
use crate::limits::PREFETCH_MAX;

fn prefetch(held: Held) -> Command {
    Command::Prefetch { session: held.session, epoch: held.epoch }
}

fn connect_with_window_of_one(conn: u64) -> Command {
    let mut command = connect("c", conn);
    let Command::Connect { receive_max, .. } = &mut command else { unreachable!() };
    *receive_max = 1;
    command
}

/// A subscriber with a window of 1, which has been sent the first of `count` messages.
fn with_backlog(group: &mut Driven<Partition>, count: usize) -> Held {
    let held = held(&group.one(connect_with_window_of_one(1))).unwrap();
    group.subscribe(held, &[wanted("t")]);
    let effects = group.run(&Vec::from_iter((0..count).map(|number| publish("t", &number.to_string()))));
    assert_eq!(group.payloads(&effects), ["0"]);
    held
}

#[test]
fn prefetch_is_in_order_and_within_both_limits() {
    for (inflight_max, more) in [(256, PREFETCH_MAX), (5, 4), (1, 0)] {
        let mut group = with(|config| config.inflight_max = inflight_max);
        let held = with_backlog(&mut group, 100);
        let effects = group.run(&[prefetch(held), prefetch(held)]);
        assert_eq!(group.payloads(&effects), Vec::from_iter((1..=more).map(|number| number.to_string())));
        group.machine.check();
    }
}

#[test]
fn prefetch_stops_at_a_message_that_expires_or_is_retained() {
    for expires in [true, false] {
        let mut group = new();
        let held = with_backlog(&mut group, 2);
        let message = Message { expiry_s: expires.then_some(60), ..message("t", "stays") };
        let stays = if expires {
            Command::Publish { message, store_retained: false, fan_out: true }
        } else {
            Command::Enqueue {
                session: held.session,
                epoch: held.epoch,
                messages: vec![(QoS::AtLeastOnce, None, message)],
            }
        };
        let effects = group.run(&[stays, publish("t", "behind"), prefetch(held)]);
        assert_eq!(group.payloads(&effects), ["1"]);
    }
}

#[test]
fn next_connection_gets_prefetched_messages_again_within_its_window() {
    let mut group = new();
    let old = with_backlog(&mut group, 3);
    group.run(&[prefetch(old), publish("t", "3")]);
    let mut effects = group.one(connect_with_window_of_one(2));
    let new = held(&effects).unwrap();
    assert_eq!(deliveries(&group.run(&[prefetch(old), prefetch(new)])), []);
    for number in 0..4_u16 {
        assert_eq!(group.payloads(&effects), [number.to_string()]);
        let sent = &deliveries(&effects)[0];
        assert_eq!((sent.packet_id, sent.dup), (id(number + 1), number < 3));
        effects = group.one(Command::Acknowledge {
            session: new.session,
            epoch: new.epoch,
            packet_ids: vec![sent.packet_id],
        });
    }
    group.machine.check();
}
