//! Deliveries to the client.

use std::collections::BTreeSet;

use quorate_connection::limits::OUTPUT_DEADLINE;

use super::*;
use crate::client::limits::OUTPUT_BYTES_MAX;
use crate::limits::QUEUED_COPY_BYTES_MAX;

#[test]
fn transient_session_is_sent_no_more_than_its_window() {
    let mut harness = Harness::transient();
    for payload in ["1", "2", "3", "4", "5"] {
        harness.direct(delivery(ONE, payload));
    }
    let first = harness.publishes();
    assert_eq!(payloads(&first), ["1", "2", "3"]);
    let ids: Vec<u16> = first.iter().map(|publish| publish.qos.packet_id().unwrap().get()).collect();
    assert_eq!(ids, [1, 2, 3]);
    harness.send(puback(2));
    let next = harness.publishes();
    assert_eq!(payloads(&next), ["4"]);
    assert_eq!(next[0].qos.packet_id(), Some(id(4)));
    harness.send_all(&[puback(1), puback(3), puback(4)]);
    assert_eq!(payloads(&harness.publishes()), ["5"]);
    assert!(harness.requests().is_empty(), "nobody but this connection knows the session");
    assert!(harness.dropped().is_empty());
}

#[test]
fn receive_maximum_of_the_client_bounds_the_window() {
    // [MQTT-3.3.4-9]
    let mut harness = Harness::new(ProtocolVersion::V5);
    let asked = Connect { receive_max: PacketId::new(1), ..connect(ProtocolVersion::V5, "me") };
    harness.open(asked, false, SessionExpiry::AtClose, vec![]);
    harness.direct(delivery(ONE, "1"));
    harness.direct(delivery(ONE, "2"));
    harness.direct(delivery(ZERO, "0"));
    assert_eq!(payloads(&harness.publishes()), ["1", "0"]);
    harness.send(puback(1));
    assert_eq!(payloads(&harness.publishes()), ["2"]);
}

#[test]
fn transient_queue_drops_the_newest_and_counts() {
    let mut harness = Harness::transient();
    for number in 0..10 {
        harness.direct(delivery(ONE, &number.to_string()));
    }
    assert_eq!(harness.dropped(), [(DropReason::QueueMessages, 1); 3]);
    assert_eq!(payloads(&harness.publishes()), ["0", "1", "2"]);
    harness.send_all(&[puback(1), puback(2), puback(3)]);
    assert_eq!(payloads(&harness.publishes()), ["3", "4", "5"]);
    harness.direct(delivery(ONE, &"x".repeat(9_000)));
    harness.direct(delivery(ONE, &"y".repeat(9_000)));
    assert_eq!(harness.dropped(), [(DropReason::QueueBytes, 1)]);
    harness.eof();
    assert_eq!(harness.dropped(), [(DropReason::SessionEnded, 2)]);
}

#[test]
fn queued_message_loses_lifetime_and_expires() {
    // [MQTT-3.3.2-5, MQTT-3.3.2-6]
    let mut harness = Harness::transient();
    for payload in ["1", "2", "3"] {
        harness.direct(delivery(ONE, payload));
    }
    for (payload, expiry_s) in [("short", 10), ("long", 25)] {
        let message = Message { expiry_s: Some(expiry_s), ..message("t", ONE, payload) };
        harness
            .direct(DirectDelivery { message: Arc::new(DirectMessage::new(message)), ..delivery(ONE, "") });
    }
    harness.publishes();
    harness.now += Duration::from_secs(10);
    harness.send_all(&[puback(1), puback(2)]);
    let sent = harness.publishes();
    assert_eq!(payloads(&sent), ["long"]);
    assert_eq!(sent[0].properties.as_ref().unwrap().message_expiry_s, Some(15));
    assert_eq!(harness.dropped(), [(DropReason::MessageExpired, 1)]);
}

#[test]
fn slow_client_loses_qos_0_and_keeps_qos_1() {
    let config = ClientConfig { direct_queue_bytes_max: 10_000_000, ..config() };
    let mut harness = Harness::with(ProtocolVersion::V5, config);
    harness.open(connect(ProtocolVersion::V5, "me"), false, SessionExpiry::AtClose, vec![]);
    let big = "x".repeat(OUTPUT_BYTES_MAX / 2 - 100);
    for _ in 0..3 {
        harness.direct(delivery(ZERO, &big));
    }
    assert!(harness.dropped().is_empty());
    assert!(!harness.client.wants_read());
    harness.direct(delivery(ZERO, "lost"));
    harness.direct(delivery(ONE, "kept"));
    assert_eq!(harness.dropped(), [(DropReason::QueueBytes, 1)]);
    assert_eq!(harness.publishes().len(), 3);
    assert!(harness.client.wants_read());
    assert!(harness.client.poll_timeout().is_some_and(|time| time <= harness.now + RETRY_AFTER));
    harness.timeout();
    assert_eq!(payloads(&harness.publishes()), ["kept"]);
    assert_eq!(harness.client.poll_timeout(), None);
}

#[test]
fn message_beyond_the_clients_packet_size_is_dropped_and_counted() {
    // [MQTT-3.1.2-24, MQTT-3.1.2-25]
    for durable in [false, true] {
        let mut harness = Harness::new(ProtocolVersion::V5);
        let session_expiry_s = durable.then_some(60);
        let asked =
            Connect { packet_bytes_max: Some(100), session_expiry_s, ..connect(ProtocolVersion::V5, "me") };
        let expiry = if durable { SessionExpiry::After(60) } else { SessionExpiry::AtClose };
        harness.open(asked, false, expiry, vec![]);
        let big = "x".repeat(100);
        if durable {
            harness.event(ClientEvent::Deliver(session_delivery(1, &big)));
            let requests = harness.requests();
            let [ClientRequest::Acknowledged { packet_ids }] = &requests[..] else { panic!("{requests:?}") };
            assert_eq!(packet_ids[..], [id(1)]);
        } else {
            harness.direct(delivery(ONE, &big));
            assert!(harness.requests().is_empty());
        }
        assert_eq!(harness.dropped(), [(DropReason::PacketTooLarge, 1)]);
        assert_eq!(harness.received(), []);
        // The window is as wide as before.
        for number in 2..5 {
            if durable {
                harness.event(ClientEvent::Deliver(session_delivery(number, "x")));
            } else {
                harness.direct(delivery(ONE, "x"));
            }
        }
        assert_eq!(harness.publishes().len(), 3, "durable: {durable}");
    }
}

#[test]
fn durable_session_keeps_packet_ids_and_reports_acknowledgements_together() {
    let mut harness = Harness::durable();
    let again =
        SessionDelivery { dup: true, retain: true, identifiers: vec![7, 9], ..session_delivery(41, "x") };
    harness.event(ClientEvent::Deliver(again));
    harness.event(ClientEvent::Deliver(session_delivery(17, "y")));
    harness.direct(delivery(ZERO, "z"));
    let sent = harness.publishes();
    let flags: Vec<_> =
        sent.iter().map(|one| (one.qos.packet_id().map(u16::from), one.dup, one.retain)).collect();
    assert_eq!(flags, [(Some(41), true, true), (Some(17), false, false), (None, false, false)]);
    assert_eq!(sent[0].properties.as_ref().unwrap().subscription_identifiers, [7, 9]);
    harness.send_all(&[puback(17), puback(41)]);
    let requests = harness.requests();
    let [ClientRequest::Acknowledged { packet_ids }] = &requests[..] else { panic!("{requests:?}") };
    assert_eq!(packet_ids[..], [id(17), id(41)]);
}

#[test]
fn acknowledgements_are_reported_before_the_close() {
    let mut harness = Harness::durable();
    harness.event(ClientEvent::Deliver(session_delivery(1, "x")));
    harness.received();
    harness.send_all(&[puback(1), disconnect()]);
    let requests = harness.requests();
    assert!(
        matches!(requests[..], [ClientRequest::Acknowledged { .. }, ClientRequest::Closed { .. }]),
        "{requests:?}"
    );
}

#[test]
fn direct_message_after_the_end_is_counted() {
    let mut harness = Harness::transient();
    harness.eof();
    harness.direct(delivery(ONE, "late"));
    assert_eq!(harness.dropped(), [(DropReason::SessionEnded, 1)]);
    assert_eq!(harness.received(), []);
}

#[test]
fn queued_message_does_not_hold_the_input_of_its_publisher() {
    let mut harness = Harness::transient();
    for payload in ["1", "2", "3"] {
        harness.direct(delivery(ONE, payload));
    }
    let [small, large] = [delivery(ONE, "small"), delivery(ONE, &"x".repeat(QUEUED_COPY_BYTES_MAX))];
    harness.direct(small.clone());
    harness.direct(large.clone());
    assert_eq!(Arc::strong_count(&small.message), 1, "copied");
    assert_eq!(Arc::strong_count(&large.message), 2, "shared");
    let compact = DirectDelivery { is_compact: true, ..delivery(ONE, "one of many") };
    harness.direct(compact.clone());
    assert_eq!(Arc::strong_count(&compact.message), 2, "shared");
    harness.publishes();
    harness.send_all(&[puback(1), puback(2)]);
    let sent = harness.publishes();
    assert_eq!((&sent[0].payload[..], sent[1].payload.len()), (&b"small"[..], QUEUED_COPY_BYTES_MAX));
}

/// Messages, acknowledgements in any order, and time: the window holds, no packet identifier is used twice at once,
/// QoS 1 keeps its order, and every message is delivered or counted as dropped.
#[test]
fn random_deliveries_of_a_transient_session_are_complete_and_in_order() {
    for seed in 0..60 {
        let mut below = random(seed);
        let mut harness = Harness::transient();
        let mut inflight: BTreeSet<u16> = BTreeSet::new();
        let (mut offered, mut received, mut dropped) = (0_u64, 0_u64, 0_u64);
        let mut last = 0;
        for step in 0..300 {
            match below(7) {
                0..3 => {
                    offered += 1;
                    let expiry_s = (below(4) == 0).then_some(2);
                    let message = Message { expiry_s, ..message("t", ONE, &offered.to_string()) };
                    let message = Arc::new(DirectMessage::new(message));
                    harness.direct(DirectDelivery { message, ..delivery(ONE, "") });
                }
                3 => {
                    offered += 1;
                    harness.direct(delivery(ZERO, "0"));
                }
                4 => harness.now += Duration::from_secs(1),
                _ if !inflight.is_empty() => {
                    let packet_id = *inflight.iter().nth(below(inflight.len())).unwrap();
                    inflight.remove(&packet_id);
                    harness.send(puback(packet_id));
                }
                _ => harness.timeout(),
            }
            for publish in harness.publishes() {
                received += 1;
                let Some(packet_id) = publish.qos.packet_id() else { continue };
                assert!(inflight.insert(packet_id.get()), "seed {seed} step {step}: {packet_id} is in use");
                let number: u64 = std::str::from_utf8(&publish.payload).unwrap().parse().unwrap();
                assert!(number > last, "seed {seed} step {step}: {number} after {last}");
                last = number;
            }
            assert!(inflight.len() <= 3, "seed {seed} step {step}");
            dropped += harness.dropped().iter().map(|one| one.1).sum::<u64>();
        }
        harness.eof();
        dropped += harness.dropped().iter().map(|one| one.1).sum::<u64>();
        assert_eq!(received + dropped, offered, "seed {seed}");
    }
}

#[test]
fn packet_identifier_in_use_ends_the_connection_in_the_same_call() {
    let mut harness = Harness::durable();
    harness.event(ClientEvent::Deliver(session_delivery(1, "a")));
    assert!(harness.requests().is_empty());
    harness.event(ClientEvent::Deliver(session_delivery(1, "b")));
    assert!(matches!(harness.requests()[..], [ClientRequest::Closed { expiry: None, .. }]));
    assert!(harness.client.is_closed());
}

#[test]
fn defect_found_while_sending_what_waited_ends_the_connection_in_the_same_call() {
    let mut harness = Harness::new(ProtocolVersion::V5);
    let asked = Connect {
        receive_max: PacketId::new(2),
        session_expiry_s: Some(60),
        ..connect(ProtocolVersion::V5, "me")
    };
    harness.open(asked, true, SessionExpiry::After(60), vec![]);
    for packet_id in [1, 2, 3, 1] {
        harness.event(ClientEvent::Deliver(session_delivery(packet_id, "a")));
    }
    harness.send(puback(2));
    assert!(!harness.client.is_closed(), "the last waits for the window");
    harness.requests();
    harness.send(puback(3));
    let requests = harness.requests();
    assert!(
        matches!(requests[..], [ClientRequest::Acknowledged { .. }, ClientRequest::Closed { .. }]),
        "{requests:?}"
    );
    assert!(harness.client.is_closed());
}

#[test]
fn paused_connection_reports_once_its_partitions_messages_are_written() {
    let has_reported = |harness: &mut Harness| {
        harness.timeout();
        harness
            .requests()
            .iter()
            .any(|request| matches!(request, ClientRequest::DeliveriesWritten { lacks_payload: false }))
    };
    let mut harness = Harness::new(ProtocolVersion::V5);
    let asked = Connect {
        receive_max: PacketId::new(1),
        session_expiry_s: Some(60),
        ..connect(ProtocolVersion::V5, "me")
    };
    harness.open(asked, true, SessionExpiry::After(60), vec![]);
    (1..=2).for_each(|packet_id| harness.event(ClientEvent::Deliver(session_delivery(packet_id, "a"))));
    harness.event(ClientEvent::DeliveriesPaused);
    harness.received();
    assert!(!has_reported(&mut harness) && harness.client.wants_direct(), "the second waits for the window");
    harness.send(puback(1));
    assert!(!has_reported(&mut harness) && !harness.client.wants_direct(), "it is in the output");
    harness.received();
    assert!(harness.client.has_work());
    assert!(has_reported(&mut harness) && harness.client.wants_direct());
    assert!(!has_reported(&mut harness) && !harness.client.has_work());
}

#[test]
fn next_piece_is_asked_for_only_if_the_client_gets_the_message() {
    for (missing_bytes, is_sent) in [(3, true), (1000, false)] {
        let mut harness = Harness::new(ProtocolVersion::V5);
        let asked = Connect {
            session_expiry_s: Some(60),
            packet_bytes_max: Some(1000),
            ..connect(ProtocolVersion::V5, "me")
        };
        harness.open(asked, true, SessionExpiry::After(60), vec![]);
        harness.event(ClientEvent::Deliver(SessionDelivery { missing_bytes, ..session_delivery(1, "ab") }));
        harness.event(ClientEvent::DeliveriesPaused);
        harness.client.output().clear();
        harness.timeout();
        let is_report = |request: &ClientRequest| matches!(*request, ClientRequest::DeliveriesWritten { lacks_payload } if lacks_payload == is_sent);
        assert!(harness.requests().iter().any(is_report));
        if is_sent {
            harness.event(ClientEvent::Piece("cde".into()));
            assert_eq!(&harness.client.output()[..], b"cde");
        }
    }
}

#[test]
fn paused_client_that_pings_but_takes_nothing_is_closed() {
    let mut harness = Harness::new(ProtocolVersion::V5);
    let asked = Connect { session_expiry_s: Some(60), ..connect(ProtocolVersion::V5, "me") };
    harness.open(asked, true, SessionExpiry::After(60), vec![]);
    harness.event(ClientEvent::Deliver(session_delivery(1, "a")));
    harness.event(ClientEvent::DeliveriesPaused);
    for _ in 0..6 {
        assert!(!harness.client.is_closed());
        harness.send(Packet::PingReq);
        harness.client.await_output(false, harness.now);
        harness.now += OUTPUT_DEADLINE / 6;
        harness.timeout();
    }
    assert_eq!(harness.client.close_cause(), Some(CloseCause::Deadline(Timer::Output)));
}

#[test]
fn more_retained_messages_are_asked_for_when_there_is_room() {
    let taken = |client: &mut Harness| {
        let requests = client.requests();
        requests.iter().filter(|request| matches!(request, ClientRequest::RetainedTaken)).count()
    };
    let mut client = Harness::transient();
    client.event(ClientEvent::RetainedGiven);
    assert_eq!(taken(&mut client), 1);
    let message = Message { payload: Bytes::from(vec![0; OUTPUT_BYTES_MAX + 1]), ..message("r", ZERO, "") };
    client.event(ClientEvent::Retained { qos: ZERO, identifier: None, expiry_s: None, message });
    client.event(ClientEvent::RetainedGiven);
    assert_eq!(taken(&mut client), 0, "the client has not read the page");
    client.received();
    assert!(client.client.poll_timeout().is_some());
    client.timeout();
    assert_eq!(taken(&mut client), 1);
}

/// A client whose SUBSCRIBE was answered, and retained messages are to come.
fn expecting() -> Harness {
    let mut client = Harness::transient();
    client.send(subscribe(1, &[("#", ONE)]));
    client.event(read_begins(1));
    client.received();
    client
}

fn read_begins(packet_id: u16) -> ClientEvent {
    let (packet_id, reasons) = (Durable::committed(id(packet_id)), vec![ReasonCode::GRANTED_QOS_1]);
    ClientEvent::Subscribed { packet_id, reasons, retained: true }
}

fn retained(topic: &str, payload: &str) -> ClientEvent {
    let message = message(topic, ONE, payload);
    ClientEvent::Retained { qos: ONE, identifier: None, expiry_s: None, message }
}

#[test]
fn live_messages_come_after_the_retained_ones() {
    let mut client = expecting();
    client.direct(delivery(ONE, "live"));
    client.event(retained("a", "1"));
    client.direct(delivery(ZERO, "live 0"));
    client.event(retained("b", "2"));
    assert_eq!(payloads(&client.publishes()), ["1", "2"]);
    client.event(ClientEvent::RetainedEnded);
    client.direct(delivery(ZERO, "later"));
    assert_eq!(payloads(&client.publishes()), ["live", "live 0", "later"]);
}

#[test]
fn first_subscription_gets_nothing_live_before_its_retained_messages() {
    let mut client = Harness::transient();
    client.send(subscribe(1, &[("#", ONE)]));
    client.direct(delivery(ZERO, "early"));
    assert_eq!(client.received(), []);
    let (packet_id, reasons) = (Durable::committed(id(1)), vec![ReasonCode::GRANTED_QOS_1]);
    client.event(ClientEvent::Subscribed { packet_id, reasons, retained: false });
    assert!(matches!(client.received()[..], [Packet::SubAck(_), Packet::Publish(_)]));
    client.send(subscribe(2, &[("other", ONE)]));
    client.direct(delivery(ZERO, "of the first"));
    assert_eq!(payloads(&client.publishes()), ["of the first"]);
}

#[test]
fn stored_value_takes_its_place_among_the_live_ones_of_its_topic() {
    let value = |payload| {
        let message = Message { retain: true, ..message("t", ZERO, payload) };
        DirectDelivery { message: Arc::new(DirectMessage::new(message)), ..delivery(ZERO, "") }
    };
    // Live values before the read and during it, the stored one, and what is sent. Only the stored one has RETAIN, shown as `r`.
    for (flushed, later, stored, expected) in [
        ("", "2 3", "1", "1r 2 3"),
        ("", "1 2 3", "1", "1r 1 2 3"),
        ("", "1 2 3", "3", "1 2 3r 3"),
        ("1", "", "1", "1r 1"),
        ("1 2", "3", "2", "1 2r 2 3"),
        ("1", "2 3", "2", "1 2r 2 3"),
        // Its live copy never comes, as with No Local.
        ("1", "3", "2", "1 2r 3"),
        ("on off", "", "on", "on off onr"),
    ] {
        let mut client = Harness::transient();
        client.send(subscribe(1, &[("#", ONE)]));
        flushed.split_whitespace().for_each(|payload| client.direct(value(payload)));
        client.event(read_begins(1));
        client.received();
        later.split_whitespace().for_each(|payload| client.direct(value(payload)));
        client.event(retained("t", stored));
        client.event(ClientEvent::RetainedEnded);
        let publishes = client.publishes();
        let flags = publishes.iter().map(|publish| if publish.retain { "r" } else { "" });
        let sent: Vec<_> =
            payloads(&publishes).iter().zip(flags).map(|(text, flag)| format!("{text}{flag}")).collect();
        assert_eq!(sent.join(" "), expected);
    }
}

#[test]
fn stored_value_precedes_a_live_one_that_came_while_suback_waited_for_the_lease() {
    let mut client = Harness::transient();
    client.send(subscribe(1, &[("#", ONE)]));
    client.lose_lease();
    client.event(read_begins(1));
    client.event(retained("t", "old"));
    client.event(ClientEvent::RetainedEnded);
    let message = Message { retain: true, ..message("t", ONE, "new") };
    client.direct(DirectDelivery { message: Arc::new(DirectMessage::new(message)), ..delivery(ONE, "") });
    client.regain_lease();
    client.timeout();
    let sent = client.received().into_iter().filter_map(|packet| match packet {
        Packet::Publish(publish) => Some(publish),
        _ => None,
    });
    assert_eq!(payloads(&sent.collect::<Vec<_>>()), ["old", "new"]);
}

#[test]
fn later_subscription_defers_live_messages_from_its_suback_on() {
    let mut client = expecting();
    client.event(ClientEvent::RetainedEnded);
    client.send(subscribe(2, &[("t", ONE)]));
    client.event(read_begins(2));
    client.received();
    client.direct(delivery(ZERO, "live"));
    client.event(retained("t", "stored"));
    client.event(ClientEvent::RetainedEnded);
    assert_eq!(payloads(&client.publishes()), ["stored", "live"]);
}

#[test]
fn order_gives_way_to_the_limit_and_to_a_silent_partition() {
    let mut client = expecting();
    for number in 0..5 {
        client.direct(delivery(ZERO, &number.to_string()));
    }
    assert_eq!(payloads(&client.publishes()), ["0"], "there is room for four");
    client.now = client.client.poll_timeout().unwrap();
    client.timeout();
    assert_eq!(payloads(&client.publishes()), ["1", "2", "3", "4"]);
    assert!(client.dropped().is_empty());
}

#[test]
fn qos_0_does_not_overtake_retained_messages_in_a_durable_queue() {
    let mut client = Harness::durable();
    client.event(ClientEvent::RetainedEnqueued(2));
    client.event(ClientEvent::RetainedEnded);
    client.direct(delivery(ZERO, "live"));
    for (packet_id, payload) in [(1, "a"), (2, "b")] {
        client.event(ClientEvent::Deliver(SessionDelivery {
            retain: true,
            ..session_delivery(packet_id, payload)
        }));
    }
    assert_eq!(payloads(&client.publishes()), ["a", "b", "live"]);
}

#[test]
fn message_that_waits_for_many_connections_is_copied_once() {
    let published = delivery(ONE, "to all");
    let [mut first, mut second] = [published.clone(), published.clone()];
    first.compact();
    second.compact();
    assert!(Arc::ptr_eq(&first.message, &second.message));
    assert_ne!(first.message.message.payload.as_ptr(), published.message.message.payload.as_ptr());
}
