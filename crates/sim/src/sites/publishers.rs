//! The clients of two sites that send messages.
//!
//! A *resident* sits on each node that serves, so no cut keeps it from a site that wrongly acknowledges. It repeats nothing.
//! The *device* roams with a durable session, and finishes its QoS 2 exchanges wherever it arrives. *Visitors* leave wills.
//! Owns: what they send. Does not: judge; see `fates`.

use core::time::Duration;

use bytes::Bytes;
use quorate_codec::{Connect, Packet, Publish, PublishQoS, QoS, TopicName, Will};

use super::Sites;
use super::clients::{Connection, Who, durable};
use super::fates::{Sequence, Topic};
use super::outgoing::Outgoing;
use crate::client::{ack, text};
use crate::oracle::MessageId;
use crate::payload;

impl Sites {
    pub(super) fn tend_publishers(&mut self) {
        let is_draining = self.operator.is_draining();
        for place in 0..self.hosts.len() {
            let is_resident = |who: &Who| matches!(who, Who::Resident(_));
            if self.edge(place).is_some_and(|edge| !edge.connections.values().any(|it| is_resident(&it.who)))
            {
                let packet = Connect { clean_start: true, ..durable(&self.name(place)) };
                self.connect(place, Who::Resident(Outgoing::default()), packet, Duration::from_secs(8));
            } else if !is_draining && self.random.permille(300) {
                self.publish(place, is_resident);
            }
            if !is_draining && self.random.permille(500) {
                self.publish(place, |who| matches!(who, Who::Device));
            }
        }
        let (place, stay) = (self.random.below(self.hosts.len()), self.random.millis(200, 4000));
        if !self.is_connected(|who| matches!(who, Who::Device)) {
            self.connect(place, Who::Device, durable("device"), stay);
        } else if !is_draining && self.random.permille(100) {
            self.visit(place, stay);
        }
    }

    fn visit(&mut self, place: usize, stay: Duration) {
        let (number, topic) = (self.fates.messages(), Topic::Common);
        let will = Will {
            topic: topic_name(topic, number),
            payload: body(number),
            qos: QoS::ExactlyOnce,
            retain: false,
            delay_s: *self.random.pick(&[None, Some(2)]),
            properties: Default::default(),
        };
        let session_expiry_s = *self.random.pick(&[None, Some(3)]);
        let packet = Connect { will: Some(will), session_expiry_s, ..durable(&format!("v{number}")) };
        if self.connect(place, Who::Visitor(number), packet, stay).is_some() {
            self.published(place, topic, None);
        }
    }

    fn publish(&mut self, place: usize, is_publisher: impl Fn(&Who) -> bool) -> Option<()> {
        let mut connections = self.hosts[place].process.as_mut()?.edge.connections.iter_mut();
        let (conn, connection) = connections.find(|(_, it)| it.is_open && is_publisher(&it.who))?;
        let (outgoing, conn, is_once) = match &mut connection.who {
            Who::Resident(outgoing) => (outgoing, Some(*conn), self.random.permille(400)),
            _ => (&mut self.device, None, true),
        };
        let (number, packet_id) = (self.fates.messages(), outgoing.free_packet_id()?);
        let topic = match self.random.below(24) {
            0 => Topic::Retained,
            1..=4 => Topic::Shared,
            5..=12 => self.fates.newest_topic(),
            _ => Topic::Common,
        };
        let publish = Publish {
            dup: false,
            qos: if is_once {
                PublishQoS::ExactlyOnce(packet_id)
            } else {
                PublishQoS::AtLeastOnce(packet_id)
            },
            retain: topic == Topic::Retained,
            topic: Some(topic_name(topic, number)),
            properties: None,
            payload: body(number),
        };
        outgoing.begin(packet_id, number, publish.clone());
        connection.send(&Packet::Publish(publish));
        self.published(place, topic, (topic == Topic::Common).then_some(Sequence { conn, is_once }));
        Some(())
    }

    pub(super) fn publisher_receives(&mut self, place: usize, connection: &mut Connection, packet: &Packet) {
        let answered = match (&mut connection.who, packet) {
            (Who::Visitor(will), Packet::ConnAck(_)) => Some((*will, None)),
            (Who::Device, Packet::ConnAck(answer)) => return self.resend(connection, answer.session_present),
            (Who::Device, _) => self.device.answer(packet),
            (Who::Resident(outgoing), _) => outgoing.answer(packet),
            (Who::Visitor(_) | Who::Subscriber(_), _) => None,
        };
        let Some((message, next)) = answered else { return };
        self.acknowledged(place, connection.term, message);
        if let Some(next) = next {
            connection.send(&next);
        }
    }

    /// [MQTT-4.4.0-1]
    fn resend(&mut self, connection: &mut Connection, is_session_present: bool) {
        if !is_session_present {
            self.device = Outgoing::default();
        }
        for exchange in self.device.exchanges() {
            connection.send(&match &exchange.unanswered {
                Some((message, publish)) => {
                    self.fates.resent(*message);
                    Packet::Publish(Publish { dup: true, ..publish.clone() })
                }
                None => Packet::PubRel(ack(exchange.packet_id)),
            });
        }
    }
}

fn topic_name(topic: Topic, message: usize) -> TopicName {
    TopicName::new(text(&topic.name(message))).expect("a valid topic")
}

fn body(message: usize) -> Bytes {
    payload::make(MessageId { publisher: 0, seq: message as u64 })
}
