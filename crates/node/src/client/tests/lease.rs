//! Acknowledgements wait for a lease that was asked for after their packet was read.

use super::publish::{asked, durable_route, transient_route};
use super::*;

impl Harness {
    /// Of a node that others could declare lost: the last request was granted before anything was read.
    fn among_others(self) -> Harness {
        let requests = LeaseRequests { sent: RequestNumber(5), granted: RequestNumber(5) };
        Harness { requests, ..self }
    }

    /// The request that the client waits for since the last call.
    fn needed(&mut self) -> Option<u64> {
        self.out.needs_lease.take().map(|needed| needed.0)
    }

    fn request_leaves(&mut self) {
        self.requests.sent = self.requests.sent.next();
    }

    fn grant(&mut self) {
        self.requests.granted = self.requests.granted.next();
        self.event(ClientEvent::LeaseGranted);
    }
}

#[test]
fn publish_is_handed_over_at_once_and_acknowledged_under_a_fresh_lease() {
    let mut harness = Harness::transient().among_others();
    transient_route(&mut harness, "a");
    harness.send(publish_1("a", 1));
    assert_eq!((harness.handed_over(), harness.needed()), (vec!["1".to_owned()], Some(6)));
    harness.timeout();
    assert_eq!((harness.pubacks(), harness.needed()), (vec![], None), "told once");
    harness.request_leaves();
    harness.send(publish_1("a", 2));
    assert_eq!(harness.needed(), Some(7), "read after the request had left");
    harness.grant();
    assert_eq!(harness.pubacks(), [(1, ReasonCode::SUCCESS)]);
    harness.request_leaves();
    harness.grant();
    assert_eq!(harness.pubacks(), [(2, ReasonCode::SUCCESS)]);
    assert_eq!(harness.client.poll_timeout(), None);
}

#[test]
fn publish_on_a_node_that_is_left_alone_is_answered_after_those_that_waited_for_a_lease() {
    let mut harness = Harness::transient().among_others();
    transient_route(&mut harness, "a");
    harness.send(publish_1("a", 1));
    harness.requests.granted = RequestNumber::ALL;
    harness.send(publish_1("a", 2));
    harness.send(publish_1("a", 3));
    assert_eq!(harness.pubacks(), [1, 2, 3].map(|packet_id| (packet_id, ReasonCode::SUCCESS)));
    assert_eq!(harness.handed_over(), ["1", "2", "3"]);
}

#[test]
fn commit_in_a_partition_is_no_proof_that_the_routes_were_whole() {
    let mut harness = Harness::transient().among_others();
    durable_route(&mut harness, "a", 1);
    harness.send(publish_1("a", 1));
    assert_eq!(asked(&mut harness).len(), 1, "the partition is asked at once");
    harness.applied(1);
    assert_eq!((harness.pubacks(), harness.needed()), (vec![], Some(6)));
    harness.request_leaves();
    harness.grant();
    assert_eq!(harness.pubacks(), [(1, ReasonCode::SUCCESS)]);
}

#[test]
fn publish_that_is_taken_once_leaves_under_a_fresh_lease() {
    // A partition that knows its packet identifier would take the client's second try, on another node, for a copy.
    let mut harness = Harness::durable().among_others();
    durable_route(&mut harness, "a", 1);
    harness.send(Packet::Publish(publish("a", PublishQoS::ExactlyOnce(id(1)), "x")));
    assert!(harness.requests().is_empty());
    harness.request_leaves();
    harness.grant();
    assert!(matches!(harness.requests()[..], [ClientRequest::PublishOnce { number: 1, .. }]));
}

#[test]
fn connack_suback_and_pubcomp_wait_for_a_fresh_lease() {
    let mut harness = Harness::new(ProtocolVersion::V5).among_others();
    harness.send(Packet::Connect(Box::new(connect(ProtocolVersion::V5, "me"))));
    assert!(matches!(harness.requests()[..], [ClientRequest::Connect(_)]));
    harness.event(connected(false, SessionExpiry::AtClose, vec![]));
    assert_eq!((harness.received(), harness.needed()), (vec![], Some(6)));
    harness.request_leaves();
    harness.grant();
    assert!(matches!(harness.received()[..], [Packet::ConnAck(_)]));

    harness.send(subscribe(1, &[("a", ONE)]));
    harness.event(ClientEvent::Subscribed {
        packet_id: Durable::committed(id(1)),
        reasons: vec![ReasonCode::GRANTED_QOS_1],
        retained: false,
    });
    assert_eq!(harness.received(), []);
    harness.request_leaves();
    harness.grant();
    assert!(matches!(harness.received()[..], [Packet::SubAck(_)]));

    harness.send(Packet::Publish(publish("a", PublishQoS::ExactlyOnce(id(2)), "x")));
    harness.request_leaves();
    harness.grant();
    assert!(matches!(harness.received()[..], [Packet::PubRec(_)]));
    harness.send(Packet::PubRel(ack(2)));
    assert_eq!(harness.received(), []);
    harness.request_leaves();
    harness.grant();
    let packets = harness.received();
    assert!(
        matches!(&packets[..], [Packet::PubComp(ack)] if ack.reason == ReasonCode::SUCCESS),
        "{packets:?}"
    );
}

#[test]
fn nothing_behind_a_refusal_is_handed_over_before_it_is_told() {
    let mut harness = Harness::new(ProtocolVersion::V311);
    harness.open(connect(ProtocolVersion::V311, "me"), false, SessionExpiry::AtClose, vec![]);
    let mut harness = harness.among_others();
    transient_route(&mut harness, "a");
    durable_route(&mut harness, "b", 1);
    harness.send_all(&[publish_1("a", 1), publish_1("b", 2), publish_1("a", 3)]);
    let outcome = PublishOutcome::Rejected(ReasonCode::QUOTA_EXCEEDED);
    harness.event(ClientEvent::PublishApplied { number: Durable::committed(2), outcome });
    assert_eq!(harness.handed_over(), ["1"]);
    harness.request_leaves();
    harness.grant();
    assert_eq!((harness.pubacks(), harness.handed_over()), (vec![(1, ReasonCode::SUCCESS)], vec![]));
    assert!(harness.client.is_closed(), "a client of MQTT 3 hears of a refusal by the end of its connection");
}

#[test]
fn what_a_client_sent_before_it_left_is_taken_in_and_answered() {
    let mut harness = Harness::durable().among_others();
    durable_route(&mut harness, "a", 1);
    let once = Packet::Publish(publish("a", PublishQoS::ExactlyOnce(id(1)), "x"));
    harness.send_all(&[once, disconnect()]);
    assert_eq!((harness.requests().len(), harness.needed()), (0, Some(6)));
    assert!(!harness.client.is_closed() && !harness.client.has_work(), "it waits, and sleeps meanwhile");
    harness.request_leaves();
    harness.grant();
    assert!(matches!(harness.requests()[..], [ClientRequest::PublishOnce { number: 1, .. }]));
    harness.applied(1);
    assert!(matches!(harness.received()[..], [Packet::PubRec(_)]));
    assert!(matches!(harness.requests()[..], [ClientRequest::Closed { normal: true, .. }]));
    assert!(harness.client.is_closed());
}

#[test]
fn client_that_left_is_not_waited_for_without_end() {
    let mut harness = Harness::transient().among_others();
    transient_route(&mut harness, "a");
    harness.send_all(&[publish_1("a", 1), disconnect()]);
    let until = harness.client.poll_timeout().unwrap();
    assert!(!harness.client.is_closed());
    harness.now = until;
    harness.timeout();
    assert_eq!(harness.pubacks(), []);
    assert!(matches!(harness.requests()[..], [ClientRequest::Closed { normal: true, .. }]));
    assert!(harness.client.is_closed());
}

#[test]
fn grant_that_comes_during_the_commit_wakes_nobody() {
    let mut harness = Harness::transient().among_others();
    durable_route(&mut harness, "a", 1);
    harness.send(publish_1("a", 1));
    harness.request_leaves();
    harness.requests.granted = harness.requests.sent;
    harness.applied(1);
    assert_eq!((harness.pubacks(), harness.needed()), (vec![(1, ReasonCode::SUCCESS)], None));
}

#[test]
fn committed_publish_waits_for_its_own_grant_and_not_for_that_of_a_later_one() {
    let mut harness = Harness::transient().among_others();
    durable_route(&mut harness, "a", 1);
    for packet_id in [1, 2] {
        harness.send(publish_1("a", packet_id));
        harness.request_leaves();
    }
    for (packet_id, needed) in [(1, 6), (2, 7)] {
        harness.applied(u64::from(packet_id));
        assert_eq!((harness.pubacks(), harness.needed()), (vec![], Some(needed)));
        harness.grant();
        assert_eq!(harness.pubacks(), [(packet_id, ReasonCode::SUCCESS)]);
    }
}
