//! Who may work a flow, and what its connection is told and may do.

use quorate_state::control::History;
use quorate_state::{LogIndex, MessagePosition, Voucher};

use super::super::publish::{asked, durable_route};
use super::*;
use crate::edge::Lineage;

fn define_flow(harness: &mut Harness, document: &str, worker: Option<&str>) {
    harness.flows.insert(
        "f".into(),
        FlowEntry { document: text(document), worker: worker.map(Box::from), ..FlowEntry::default() },
    );
    harness.revision.0 += 1;
}

fn asking(connect: Connect) -> Connect {
    Connect { client_id: text("flow/f"), user_properties: vec![(text("quorate-flow"), text("1"))], ..connect }
}

fn child(mode: Mode) -> Harness {
    let mut harness = node(V5, mode, &[]);
    harness.client = Client::new(OWNER, Arc::new(config()), harness.now).acting_for(Principal::Node);
    harness
}

/// Answers the request for the session, and gives the user properties of CONNACK.
fn accept(harness: &mut Harness) -> Vec<String> {
    let request = harness.connect_request();
    assert_eq!(
        (request.principal.voucher, request.expiry, request.receive_max),
        (Voucher::Flow, SessionExpiry::Never, u16::MAX)
    );
    let mut event = connected(true, SessionExpiry::Never, vec![]);
    if let ClientEvent::Connected { lineage, .. } = &mut event {
        let (ancestors, acknowledged) = (vec![(History(10), LogIndex(5))], Some(MessagePosition::default()));
        *lineage = Some(Box::new(Lineage {
            history: History(11),
            ancestors,
            switched: 0,
            acknowledged,
            note: text("left"),
        }));
    }
    harness.event(event);
    let [Packet::ConnAck(connack)] = &harness.received()[..] else { panic!("no CONNACK") };
    connack.properties.user_properties.iter().map(|(name, value)| format!("{name}: {value}")).collect()
}

/// The connected worker of a bridge that brings in `in/#`, to which partition 2 has subscribed.
pub(super) fn bridge(mode: Mode) -> Harness {
    let mut harness = child(mode);
    harness.flows.insert("f".into(), FlowEntry { publishes: vec![filter("in/#")], ..FlowEntry::default() });
    harness.begin(asking(connect(V5, "")));
    accept(&mut harness);
    durable_route(&mut harness, "in/#", 2);
    harness
}

fn define_mqtt_bridge(harness: &mut Harness, replaces: Option<&str>) {
    let entry = FlowEntry { is_mqtt_bridge: true, replaces: replaces.map(Box::from), ..FlowEntry::default() };
    harness.flows.insert("hq".into(), entry);
    harness.revision.0 += 1;
}

fn is_refused(harness: &mut Harness) -> bool {
    matches!(&harness.received()[..], [Packet::ConnAck(connack)] if connack.reason.is_failure())
        && harness.requests().is_empty()
}

#[test]
fn process_of_the_node_gets_definition_and_positions_without_any_rule() {
    let mut harness = child(Mode::Enforce);
    define_flow(&mut harness, "{}", None);
    harness.begin(asking(connect(V5, "")));
    let told = accept(&mut harness);
    assert!(told[0].starts_with("quorate-session: history=000000000000000b partition="), "{told:?}");
    assert!(told[0].ends_with("acknowledged=000000000000000000000000 parent=000000000000000a:5"), "{told:?}");
    assert_eq!(told[1..], ["quorate-flow: {}", "quorate-note: left"]);

    let position = Some(MessagePosition { index: LogIndex(9), offset: 256 });
    let mut delivery = SessionDelivery { position, ..session_delivery(1, "x") };
    let forged = PublishProperties {
        user_properties: vec![(text("quorate-position"), text("forged"))],
        ..Default::default()
    };
    delivery.message.as_mut().unwrap().properties = encode_properties(&forged);
    harness.event(ClientEvent::Deliver(delivery));
    let properties = harness.publishes().remove(0).properties.unwrap().user_properties;
    assert_eq!(
        properties.iter().map(|(_, value)| value.as_str()).collect::<Vec<_>>(),
        ["000000000000000900000100", "forged"]
    );

    harness.lose_lease();
    harness.event(ClientEvent::Deliver(session_delivery(2, "y")));
    assert_eq!(harness.publishes(), []);
}

#[test]
fn only_the_named_user_works_a_flow_in_every_mode() {
    for mode in Mode::ALL {
        for (worker, verdict, is_admitted) in [
            (Some("bob"), proven(bob()), true),
            (Some("bob"), wrong(), false),
            (Some("eve"), proven(bob()), false),
            (None, proven(bob()), false),
        ] {
            let mut harness = node(V5, mode, ALL);
            define_flow(&mut harness, "{}", worker);
            harness.begin(asking(as_bob(V5)));
            harness.verdict(verdict);
            if !is_admitted {
                assert!(is_refused(&mut harness), "{mode:?} {worker:?}");
                continue;
            }
            accept(&mut harness);
            harness.disable();
            harness.event(ClientEvent::Deliver(session_delivery(1, "x")));
            assert!(matches!(harness.received()[..], [Packet::Disconnect(_)]), "{mode:?}");
        }
        let mut anonymous = node(V5, mode, ALL);
        define_flow(&mut anonymous, "{}", None);
        anonymous.begin(asking(connect(V5, "")));
        assert!(is_refused(&mut anonymous), "{mode:?}");
    }
}

#[test]
fn socket_of_the_node_is_for_its_own_flows_only() {
    for (client_id, worker) in [("me", None), ("flow/g", None), ("flow/f", Some("bob"))] {
        let mut harness = child(Mode::Open);
        define_flow(&mut harness, "{}", worker);
        harness.begin(connect(V5, client_id));
        assert!(is_refused(&mut harness), "{client_id}");
    }
}

#[test]
fn worker_reports_and_stays_only_while_its_definition_does() {
    let ends: [fn(&mut Harness); 3] = [
        |harness| harness.send(subscribe(1, &[("#", ONE)])),
        |harness| {
            harness.send(Packet::Publish(publish(
                "$flow/report",
                PublishQoS::AtMostOnce,
                &"x".repeat(70_000),
            )))
        },
        |harness| {
            define_flow(harness, r#"{"paused":true}"#, None);
            harness.event(ClientEvent::Deliver(session_delivery(1, "x")));
        },
    ];
    for end in ends {
        let mut harness = child(Mode::Open);
        define_flow(&mut harness, "{}", None);
        harness.begin(asking(connect(V5, "")));
        accept(&mut harness);
        harness.allow(ALL);
        harness.send(Packet::Publish(publish("$flow/report", PublishQoS::AtMostOnce, "news")));
        assert_eq!(
            (&harness.out.flow_reports[..], harness.client.is_closed()),
            (&[Bytes::from("news")][..], false)
        );
        end(&mut harness);
        assert!(matches!(harness.received()[..], [Packet::Disconnect(_)]));
        assert!(matches!(harness.requests()[..], [ClientRequest::Closed { .. }]));
    }
}

#[test]
fn worker_publishes_under_its_own_name_and_only_to_the_topics_of_its_flow() {
    for mode in Mode::ALL {
        let mut harness = bridge(mode);
        let stray = Packet::Publish(publish("$flow/note", PublishQoS::AtMostOnce, "x"));
        harness.send_all(&[publish_1("in/a", 1), publish_1("out", 2), publish_1("$flow/report", 3), stray]);
        let [(number, targets)] = &asked(&mut harness)[..] else { panic!() };
        let [(_, Command::Publish { message, .. })] = &targets[..] else { panic!() };
        assert_eq!(message.publisher, client_hash("flow/f"));
        harness.applied(*number);
        assert_eq!(harness.pubacks(), [(1, OK), (2, DENIED), (3, DENIED)]);
        assert_eq!(harness.dropped(), [(DropReason::NotAuthorized, 1)]);
    }
}

#[test]
fn note_leaves_when_earlier_publishes_are_durable_and_is_answered_under_a_lease() {
    let mut harness = bridge(Mode::Open);
    harness.send(publish_1("in/a", 1));
    harness.intake = Intake::Closed;
    harness.send(publish_1("$flow/note", 2));
    assert!(matches!(harness.requests()[..], [ClientRequest::Publish { number: 1, .. }]));
    harness.applied(1);
    assert!(
        matches!(&harness.requests()[..], [ClientRequest::Note { number: 2, note, resets: false }] if note.as_str() == "2")
    );
    assert_eq!(harness.pubacks(), [(1, OK)]);
    harness.lose_lease();
    harness.applied(2);
    assert_eq!(harness.pubacks(), []);
    harness.regain_lease();
    harness.timeout();
    assert_eq!(harness.pubacks(), [(2, OK)]);
    assert_eq!(harness.client.take_traffic().publishes_in, 1);
}

#[test]
fn reset_follows_earlier_releases_and_nothing_of_qos_2_overtakes_it() {
    let mut harness = bridge(Mode::Open);
    let again = Packet::Publish(publish("in/a", PublishQoS::ExactlyOnce(id(7)), "x"));
    harness.send_all(&[Packet::PubRel(ack(7)), publish_1("$flow/reset", 1), again, Packet::PubRel(ack(8))]);
    assert!(matches!(harness.requests()[..], [ClientRequest::Release { .. }]));
    harness.event(ClientEvent::Released { packet_id: Durable::committed(id(7)), found: true });
    assert!(matches!(
        harness.requests()[..],
        [
            ClientRequest::Note { resets: true, .. },
            ClientRequest::PublishOnce { .. },
            ClientRequest::Release { .. }
        ]
    ));
}

#[test]
fn note_that_is_no_text_or_too_long_is_refused() {
    let mut harness = bridge(Mode::Open);
    for (payload, reason) in [
        ("a\0b".to_owned(), ReasonCode::PAYLOAD_FORMAT_INVALID),
        ("x".repeat(limits::FLOW_NOTE_BYTES_MAX + 1), ReasonCode::IMPLEMENTATION_SPECIFIC_ERROR),
    ] {
        harness.send(Packet::Publish(publish("$flow/note", PublishQoS::AtLeastOnce(id(1)), &payload)));
        assert_eq!((harness.pubacks(), harness.requests().len()), (vec![(1, reason)], 0));
    }
}

#[test]
fn replaced_bridge_is_refused_or_closed_in_every_mode() {
    for mode in Mode::ALL {
        // The flow is defined before CONNECT, before its verdict, or after CONNACK.
        for step in (0..3).filter(|step| mode != Mode::Open || *step != 1) {
            let mut harness = node(V5, mode, ALL);
            if step > 0 {
                harness.begin(as_bob(V5));
            }
            if step > 1 {
                if mode != Mode::Open {
                    harness.verdict(proven(bob()));
                }
                harness.accept(SessionExpiry::AtClose, vec![]);
            }
            define_mqtt_bridge(&mut harness, Some("me"));
            match step {
                0 => harness.begin(as_bob(V5)),
                1 => harness.verdict(proven(bob())),
                _ => harness.timeout(),
            }
            if step > 1 {
                harness.check_closed(DENIED, false)
            } else {
                harness.check_refused(DENIED)
            }
            assert!(harness.out.denials[0].why.contains("`hq`"));
            harness.check_denials(&[(Attempt::Connect, "", true)]);
        }
    }
}

#[test]
fn message_of_a_remote_bridge_names_its_link_only_while_a_bridge_is_defined() {
    for (bridge, is_defined, expected) in
        [(true, true, "client/me"), (true, false, "forged"), (false, true, "forged")]
    {
        let mut harness = Harness::new(V5);
        harness.open(Connect { bridge, ..connect(V5, "me") }, false, SessionExpiry::AtClose, vec![]);
        durable_route(&mut harness, "a", 2);
        if is_defined {
            define_mqtt_bridge(&mut harness, None);
        }
        let linked = |link| PublishProperties {
            user_properties: vec![(text("quorate-link"), text(link))],
            ..Default::default()
        };
        let properties = Some(Box::new(linked("forged")));
        harness.send(Packet::Publish(Publish {
            properties,
            ..publish("a", PublishQoS::AtLeastOnce(id(1)), "x")
        }));
        let [(_, Command::Publish { message, .. })] = &asked(&mut harness)[0].1[..] else { panic!() };
        assert_eq!(message.properties, encode_properties(&linked(expected)));
    }
}
