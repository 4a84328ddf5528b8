//! The relay between a scripted cluster and a scripted courier.

use std::time::Duration;

use quorate_client::{publish_packet, text};

use super::*;
use crate::bridge::limits::{ACKNOWLEDGE_AFTER, OUTBOX_QOS0_BYTES_MAX, UPLINK_RETRY_AFTER};
use crate::position::History;

const CLUSTER: &str = "00000000000000ab";

struct Bench {
    relay: Relay,
    now: Instant,
    /// What the cluster has been sent.
    published: Vec<Publish>,
}

fn id(number: u16) -> PacketId {
    PacketId::new(number).unwrap()
}

fn with(properties: &[(&str, &str)]) -> PublishProperties {
    let user_properties =
        properties.iter().map(|(name, value)| (text(name).unwrap(), text(value).unwrap())).collect();
    PublishProperties { user_properties, ..Default::default() }
}

fn incoming(topic: &str, care: Care) -> Incoming {
    let (properties, payload) = Default::default();
    Incoming {
        topic: topic.to_owned(),
        care,
        dup: true,
        retain: false,
        message_id: None,
        properties,
        payload,
    }
}

impl Bench {
    fn new(receive_max: u16, once: Option<Once>) -> Bench {
        let session = Session { history: History(0xab), partition: 3, epoch: 1 };
        let terms = Terms {
            flow: "f".to_owned(),
            session,
            once,
            receive_max,
            packet_bytes_max: 4096,
            hands_through: true,
            retries: None,
        };
        Bench { relay: Relay::new(terms), now: Instant::now(), published: Vec::new() }
    }

    fn deliver(&mut self, topic: &str, qos: PublishQoS, mut properties: PublishProperties) {
        properties.user_properties.insert(0, (text(POSITION).unwrap(), text("P").unwrap()));
        let publish = publish_packet(topic_name(topic).unwrap(), "x".into(), qos);
        self.handle(Packet::Publish(Publish { properties: Some(Box::new(properties)), ..publish }));
    }

    fn handle(&mut self, packet: Packet) {
        self.relay.handle(packet, self.now).unwrap();
    }

    fn bring(&mut self, topic: &str, care: Care) {
        self.relay.bring(Arrival::New(incoming(topic, care)));
    }

    /// Answers the last PUBLISH on a topic.
    fn answer(&mut self, topic: &str, reason: ReasonCode) {
        let publish =
            self.published.iter().rfind(|publish| publish.topic.as_ref().unwrap().as_str() == topic).unwrap();
        self.handle(Packet::PubAck(Ack { reason, ..acknowledgement(publish.qos.packet_id().unwrap()) }));
    }

    /// What the relay has for the cluster: the topics of publishes, and other packets with their identifiers.
    fn said(&mut self) -> String {
        let mut packets: Vec<Packet> = std::iter::from_fn(|| self.relay.poll(self.now)).collect();
        self.now += ACKNOWLEDGE_AFTER;
        packets.extend(std::iter::from_fn(|| self.relay.poll(self.now)));
        let word = |packet: Packet| match &packet {
            Packet::Publish(publish) => {
                self.published.push(publish.clone());
                publish.topic.as_ref().unwrap().as_str().to_owned()
            }
            Packet::PubAck(ack) | Packet::PubRec(ack) | Packet::PubRel(ack) | Packet::PubComp(ack) => {
                format!("{}-{}", name(&packet), ack.packet_id)
            }
            other => panic!("{other:?}"),
        };
        packets.into_iter().map(word).collect::<Vec<_>>().join(" ")
    }

    fn last_properties(&self) -> PublishProperties {
        *self.published.last().unwrap().properties.clone().unwrap()
    }

    fn next(&mut self) -> (Ticket, Outgoing) {
        self.relay.next(self.now).unwrap()
    }
}

#[test]
fn unsettled_messages_and_releases_come_again_in_order_after_a_rewind() {
    let mut bench = Bench::new(100, None);
    for (topic, qos) in [
        ("a", PublishQoS::ExactlyOnce(id(1))),
        ("b", PublishQoS::AtMostOnce),
        ("c", PublishQoS::AtLeastOnce(id(2))),
        ("d", PublishQoS::AtLeastOnce(id(3))),
    ] {
        bench.deliver(topic, qos, with(&[]));
    }
    let [(first, _), _, (stale, _)] = [(); 3].map(|()| bench.next());
    assert_eq!(bench.said(), "");
    bench.relay.settle(first, Fate::Taken, Instant::now());
    assert_eq!(bench.said(), "PUBREC-1");
    bench.handle(Packet::PubRel(acknowledgement(id(1))));
    assert_eq!(bench.relay.next_release(), Some(id(1)));

    assert!(bench.relay.rewind());
    bench.relay.settle(stale, Fate::Taken, Instant::now());
    bench.relay.released(id(1));
    assert_eq!(bench.said(), "", "the old connection's words count no more");
    let again =
        [(); 2].map(|()| bench.next().1).map(|message| (message.topic.as_str().to_owned(), message.dup));
    assert_eq!(again, [("c".to_owned(), true), ("d".to_owned(), false)]);
    assert_eq!((bench.relay.next_release(), bench.relay.counts.qos0_dropped), (Some(id(1)), 1));
    bench.relay.released(id(1));
    assert_eq!(bench.said(), "PUBCOMP-1");
}

#[test]
fn message_leaves_with_its_identity_its_way_and_what_is_left_of_its_expiry() {
    let mut bench = Bench::new(100, None);
    let forged = with(&[(ID, "forged"), (VIA, "00000000000000cd"), (LINK, "flow/g"), ("unit", "K")]);
    bench.deliver(
        "old",
        PublishQoS::AtLeastOnce(id(1)),
        PublishProperties { message_expiry_s: Some(4), ..with(&[]) },
    );
    bench.deliver(
        "a",
        PublishQoS::AtLeastOnce(id(2)),
        PublishProperties { message_expiry_s: Some(10), ..forged },
    );
    bench.now += Duration::from_secs(4);
    let (_, message) = bench.next();
    assert_eq!(message.id.unwrap().as_str(), format!("{CLUSTER}-3-P"));
    assert_eq!(message.via.as_str(), format!("00000000000000cd,{CLUSTER}"));
    assert_eq!(message.properties, PublishProperties { message_expiry_s: Some(6), ..with(&[("unit", "K")]) });
    assert_eq!((bench.said().as_str(), bench.relay.counts.left_out), ("PUBACK-1", 1));
}

#[test]
fn refused_message_is_acknowledged_when_its_letter_is_durable_and_can_be_sent_again() {
    let mut bench = Bench::new(100, None);
    bench.deliver("a", PublishQoS::AtLeastOnce(id(1)), with(&[("unit", "K"), (VIA, "00000000000000cd")]));
    let (ticket, original) = bench.next();
    bench.relay.settle(ticket, Fate::Refused(Cause::Size, "too large".to_owned()), Instant::now());
    assert_eq!(bench.said(), "dead/f");
    bench.answer("dead/f", ReasonCode::QUOTA_EXCEEDED);
    assert!(bench.said().is_empty() && bench.relay.refusal().unwrap().contains("dead list f"));
    bench.now += UPLINK_RETRY_AFTER;
    assert_eq!(bench.said(), "dead/f");
    bench.answer("dead/f", ReasonCode::SUCCESS);
    assert_eq!((bench.said().as_str(), bench.relay.refusal()), ("PUBACK-1", None));

    bench.deliver("$retry/f", PublishQoS::AtLeastOnce(id(1)), bench.last_properties());
    assert_eq!(bench.next().1, original);
    bench.deliver("dead/other", PublishQoS::AtLeastOnce(id(2)), bench.last_properties());
    let (ticket, _) = bench.next();
    bench.relay.settle(ticket, Fate::Refused(Cause::Size, "too large".to_owned()), Instant::now());
    assert_eq!(bench.said(), "PUBACK-2", "a letter makes no other letter");
}

#[test]
fn message_that_has_come_back_goes_no_further() {
    let mut bench = Bench::new(100, None);
    bench.deliver("a", PublishQoS::AtLeastOnce(id(1)), with(&[(VIA, CLUSTER)]));
    assert_eq!((bench.relay.next(bench.now), bench.said().as_str()), (None, "PUBACK-1"));
}

#[test]
fn qos_0_of_the_remote_is_counted_when_it_is_given_up() {
    let mut bench = Bench::new(100, None);
    bench.bring("a", Care::AtLeastOnce);
    bench.bring("b", Care::AtMostOnce);
    bench.bring("$c", Care::AtMostOnce);
    bench.relay.rewind();
    assert_eq!((bench.relay.counts.qos0_dropped, bench.said().as_str()), (2, ""));
    bench.bring("a", Care::AtLeastOnce);
    bench.bring("d", Care::AtMostOnce);
    bench.relay.end();
    assert_eq!((bench.relay.counts.qos0_dropped, bench.said().as_str()), (3, ""));
}

#[test]
fn qos_0_is_bounded() {
    let mut bench = Bench::new(100, None);
    let publish = publish_packet(
        topic_name("a").unwrap(),
        vec![0; OUTBOX_QOS0_BYTES_MAX / 3].into(),
        PublishQoS::AtMostOnce,
    );
    (0..5).for_each(|_| bench.handle(Packet::Publish(publish.clone())));
    assert_eq!(bench.relay.counts.qos0_dropped, 3);
    bench.relay.end();
    assert_eq!(bench.relay.counts.qos0_dropped, 5);
}

#[test]
fn remote_is_confirmed_in_order_whatever_becomes_of_its_messages() {
    let mut bench = Bench::new(100, None);
    bench.bring("a", Care::AtLeastOnce);
    bench.relay.bring(Arrival::New(Incoming {
        properties: with(&[(VIA, CLUSTER)]),
        ..incoming("back", Care::AtLeastOnce)
    }));
    bench.bring("b", Care::AtMostOnce);
    assert_eq!((bench.said().as_str(), bench.relay.take_confirmed()), ("a b", 0));
    bench.answer("a", ReasonCode::NO_MATCHING_SUBSCRIBERS);
    assert_eq!((bench.relay.take_confirmed(), bench.relay.counts.looped), (3, 1));

    let large = Incoming { payload: vec![0; 5000].into(), ..incoming("large", Care::AtLeastOnce) };
    let wordy = Incoming { properties: with(&[("a", "b"); 40]), ..incoming("wordy", Care::AtLeastOnce) };
    let misnamed =
        ["a/+", "$SYS/a", "", "a\0", &"a/".repeat(40)].map(|topic| incoming(topic, Care::ExactlyOnce(id(7))));
    for message in misnamed.into_iter().chain([large, wordy]) {
        bench.relay.bring(Arrival::New(message));
        assert_eq!((bench.said().as_str(), bench.relay.take_confirmed()), ("dead/f", 0));
        bench.answer("dead/f", ReasonCode::SUCCESS);
        assert_eq!(bench.relay.take_confirmed(), 1);
    }
}

#[test]
fn message_without_room_is_not_confirmed_and_is_offered_again_alone() {
    let mut bench = Bench::new(3, None);
    ["a", "b", "c", "d"].into_iter().for_each(|topic| bench.bring(topic, Care::AtLeastOnce));
    assert_eq!(bench.said(), "a b", "one place is kept for the note");
    ["a", "b"].into_iter().for_each(|topic| bench.answer(topic, ReasonCode::QUOTA_EXCEEDED));
    assert_eq!((bench.said().as_str(), bench.relay.take_confirmed()), ("", 0));
    bench.now = bench.relay.deadline(bench.now).unwrap();
    assert_eq!(bench.said(), "a");
    bench.answer("a", ReasonCode::SUCCESS);
    assert_eq!((bench.said().as_str(), bench.relay.take_confirmed()), ("b c", 1));

    bench.relay.rewind();
    ["b", "c"].into_iter().for_each(|topic| bench.answer(topic, ReasonCode::QUOTA_EXCEEDED));
    bench.bring("b", Care::AtLeastOnce);
    bench.now += UPLINK_RETRY_AFTER;
    assert_eq!(bench.said(), "b");
    bench.answer("b", ReasonCode::SUCCESS);
    assert_eq!(
        (bench.said().as_str(), bench.relay.take_confirmed()),
        ("", 1),
        "the remote repeats the others itself"
    );
}

#[test]
fn qos_2_keeps_its_identifier_and_a_reset_waits_for_all_exchanges() {
    let mut bench = Bench::new(100, None);
    bench.bring("a", Care::ExactlyOnce(id(7)));
    assert_eq!(bench.said(), "a");
    assert_eq!(bench.published[0].qos, PublishQoS::ExactlyOnce(id(7)));
    bench.relay.rewind();
    bench.relay.write_note(Note { text: Bytes::new(), resets: true });
    assert_eq!(bench.said(), "");
    bench.answer("a", ReasonCode::SUCCESS);
    assert_eq!((bench.said().as_str(), bench.relay.take_confirmed()), ("PUBREL-7 $flow/reset", 0));
    assert!(!bench.relay.is_note_written());
    bench.answer("$flow/reset", ReasonCode::SUCCESS);
    assert!(bench.relay.is_note_written());
}

#[test]
fn once_names_the_identifier_first_and_the_remote_cannot_forge_it() {
    let long = "x".repeat(300);
    for (by, message_id, properties, expected) in [
        (Identifier::MessageId, Some("7"), &[(ONCE, "1:forged"), (ID, "other")][..], Some("60:7")),
        (Identifier::MessageId, None, &[(ID, "h-1-p")], Some("60:h-1-p")),
        (Identifier::MessageId, None, &[(ONCE, "1:forged")], None),
        (Identifier::MessageId, Some(""), &[], None),
        (Identifier::Property("n".to_owned()), Some("7"), &[("n", long.as_str())], Some("60:#")),
        (Identifier::Content, None, &[], Some("60:#")),
    ] {
        let mut bench = Bench::new(100, Some(Once { lifetime_s: 60, by }));
        let (message_id, properties) = (message_id.map(str::to_owned), with(properties));
        bench.relay.bring(Arrival::New(Incoming {
            message_id,
            properties,
            ..incoming("a", Care::AtMostOnce)
        }));
        bench.said();
        let sent = bench.last_properties().user_properties;
        let once = property::find(&sent, ONCE).map(Text::as_str);
        assert_eq!(once.map(|once| once.split_inclusive('#').next().unwrap()), expected);
        assert_eq!(sent[0].0.as_str() == ONCE, expected.is_some());
        assert_eq!(bench.published[0].qos != PublishQoS::AtMostOnce, expected.is_some());
    }
}
