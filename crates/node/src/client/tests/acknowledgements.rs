//! A client with a window of one, and prefetched messages.

use super::*;
use crate::client::limits::ACKNOWLEDGEMENTS_WAIT_MAX;

fn with_messages(count: u16) -> Harness {
    let mut harness = Harness::new(ProtocolVersion::V5);
    let asked = Connect {
        receive_max: PacketId::new(1),
        session_expiry_s: Some(60),
        ..connect(ProtocolVersion::V5, "me")
    };
    harness.open(asked, false, SessionExpiry::After(60), vec![]);
    (1..=count).for_each(|number| harness.event(ClientEvent::Deliver(session_delivery(number, "x"))));
    harness
}

/// The client reads a message and acknowledges it. Returns how many acknowledgements the node hears of.
fn take(harness: &mut Harness, number: u16) -> usize {
    assert_eq!(harness.publishes().len(), 1);
    harness.send(puback(number));
    reported(harness)
}

fn reported(harness: &mut Harness) -> usize {
    match harness.requests().first() {
        Some(ClientRequest::Acknowledged { packet_ids }) => packet_ids.len(),
        None => 0,
        Some(other) => panic!("{other:?}"),
    }
}

#[test]
fn acknowledgements_leave_when_half_of_the_prefetched_messages_are_gone() {
    let mut harness = with_messages(33);
    let batches: Vec<_> =
        (1..=33).map(|number| take(&mut harness, number)).filter(|count| *count > 0).collect();
    assert_eq!(batches, [16, 8, 4, 2, 1, 1, 1]);
}

#[test]
fn first_acknowledgement_sets_the_time_for_all() {
    let mut harness = with_messages(33);
    let due = harness.now + ACKNOWLEDGEMENTS_WAIT_MAX;
    for number in 1..=2 {
        assert_eq!((take(&mut harness, number), harness.client.poll_timeout()), (0, Some(due)));
        harness.now += ACKNOWLEDGEMENTS_WAIT_MAX / 2;
    }
    harness.timeout();
    assert_eq!((reported(&mut harness), harness.client.poll_timeout()), (2, None));
}

#[test]
fn held_acknowledgements_precede_the_end_of_the_connection() {
    let ends: [fn(&mut Harness); 3] = [
        Harness::eof,
        |harness| harness.send(disconnect()),
        |harness| harness.event(ClientEvent::Close(ReasonCode::SERVER_SHUTTING_DOWN)),
    ];
    for end in ends {
        let mut harness = with_messages(33);
        assert_eq!(take(&mut harness, 1), 0);
        end(&mut harness);
        assert_eq!(reported(&mut harness), 1);
    }
}
