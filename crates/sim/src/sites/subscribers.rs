//! The durable subscribers of two sites, which roam.
//!
//! Owns: their filters, and their half of each QoS 2 exchange. Does not: judge; see `fates`.

use core::time::Duration;
use std::collections::BTreeSet;

use quorate_codec::{
    Packet, PacketId, PublishQoS, QoS, RetainHandling, Subscribe, SubscriptionOptions, TopicFilter,
};

use super::Sites;
use super::clients::{Connection, Who, durable};
use super::fates::{SUBSCRIBERS, Topic};
use crate::client::{ack, text};

const SUBSCRIBER_QOS: [QoS; SUBSCRIBERS] = [QoS::AtLeastOnce, QoS::ExactlyOnce];

#[derive(Default)]
pub(super) struct Subscriber {
    /// When it next makes a connection.
    moves_at: Duration,
    /// What its last SUBSCRIBE asked for.
    topics: Vec<Topic>,
    /// Identifiers of QoS 2 messages that it has received. Until the PUBREL, another PUBLISH with one is a repeat [MQTT-4.3.3-10].
    unreleased: BTreeSet<u16>,
}

impl Sites {
    pub(super) fn tend_subscribers(&mut self) {
        for number in 0..SUBSCRIBERS {
            let is_away = self.now < self.subscribers[number].moves_at && !self.operator.is_draining();
            if is_away || self.is_connected(|who| matches!(who, Who::Subscriber(it) if *it == number)) {
                continue;
            }
            let (place, stay) = (self.random.below(self.hosts.len()), self.random.millis(500, 4000));
            if self.connect(place, Who::Subscriber(number), durable(&format!("s{number}")), stay).is_some() {
                // It stays away for a while afterwards, so that messages wait through fills and switches.
                self.subscribers[number].moves_at = self.now + stay + self.random.millis(0, 4000);
            }
        }
    }

    pub(super) fn subscriber_receives(
        &mut self,
        number: usize,
        place: usize,
        connection: &mut Connection,
        packet: Packet,
    ) {
        let subscriber = &mut self.subscribers[number];
        match packet {
            Packet::ConnAck(answer) => {
                if !answer.session_present {
                    subscriber.unreleased.clear();
                }
                self.sequence += 1;
                subscriber.topics =
                    vec![Topic::Common, Topic::Shared, Topic::Retained, Topic::New(self.sequence)];
                connection.send(&subscribe(&subscriber.topics, SUBSCRIBER_QOS[number]));
                self.resumed(number, connection.term, answer.session_present);
            }
            Packet::SubAck(answer) if !answer.reasons.iter().any(|it| it.is_failure()) => {
                for topic in std::mem::take(&mut subscriber.topics) {
                    self.subscribed(place, connection.term, (topic, number));
                }
                self.strike_at_suback();
            }
            Packet::Publish(publish) => {
                match publish.qos {
                    PublishQoS::AtMostOnce => {}
                    PublishQoS::AtLeastOnce(packet_id) => connection.send(&Packet::PubAck(ack(packet_id))),
                    PublishQoS::ExactlyOnce(packet_id) => {
                        connection.send(&Packet::PubRec(ack(packet_id)));
                        if !subscriber.unreleased.insert(packet_id.get()) {
                            return self
                                .note(format!("s{number} takes packet {} for a repeat", packet_id.get()));
                        }
                    }
                }
                self.delivered(number, &publish);
            }
            Packet::PubRel(release) => {
                subscriber.unreleased.remove(&release.packet_id.get());
                connection.send(&Packet::PubComp(ack(release.packet_id)));
            }
            _ => {}
        }
    }
}

fn subscribe(topics: &[Topic], qos: QoS) -> Packet {
    let options = SubscriptionOptions {
        qos,
        no_local: false,
        retain_as_published: false,
        retain_handling: RetainHandling::Always,
    };
    let filter = |topic: &Topic| (TopicFilter::new(text(&topic.filter())).expect("a valid filter"), options);
    Packet::Subscribe(Subscribe {
        packet_id: PacketId::new(1).expect("1 is not 0"),
        identifier: None,
        user_properties: Vec::new(),
        filters: topics.iter().map(filter).collect(),
    })
}
