//! Who may work a flow, and what its connection is told and may do.

use quorate_state::control::History;
use quorate_state::{LogIndex, MessagePosition, Voucher};

use super::*;
use crate::edge::Lineage;

fn define_flow(harness: &mut Harness, document: &str, worker: Option<&str>) {
    harness.flows.insert("f".into(), FlowEntry { document: text(document), worker: worker.map(Box::from) });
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
        *lineage = Some(Box::new(Lineage { history: History(11), ancestors, acknowledged }));
    }
    harness.event(event);
    let [Packet::ConnAck(connack)] = &harness.received()[..] else { panic!("no CONNACK") };
    connack.properties.user_properties.iter().map(|(name, value)| format!("{name}: {value}")).collect()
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
    assert_eq!(told[1], "quorate-flow: {}");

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
fn worker_only_reports_and_stays_only_while_its_definition_does() {
    let ends: [fn(&mut Harness); 3] = [
        |harness| harness.send(subscribe(1, &[("#", ONE)])),
        |harness| harness.send(publish_1("a", 1)),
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
        harness.send(Packet::Publish(publish("a", PublishQoS::AtMostOnce, "news")));
        assert_eq!(
            (&harness.out.flow_reports[..], harness.client.is_closed()),
            (&[Bytes::from("news")][..], false)
        );
        end(&mut harness);
        assert!(matches!(harness.received()[..], [Packet::Disconnect(_)]));
        assert!(matches!(harness.requests()[..], [ClientRequest::Closed { .. }]));
    }
}
