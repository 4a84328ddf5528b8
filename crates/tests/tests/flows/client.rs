//! An MQTT 5 client that sends and shows user properties, which the harness's client skips.
//!
//! Owns: one connection. Does not: acknowledge a delivery unasked.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::num::NonZeroU16;

use bytes::BytesMut;
use quorate_codec::{
    Ack, ConnAck, Connect, Limits, Packet, PacketId, ProtocolVersion, Publish, PublishProperties, PublishQoS,
    ReasonCode, Role, Text, TopicName, UserProperties, decode, encode,
};
use quorate_tests::raw::subscribe_bytes;
use quorate_tests::{DEADLINE, uninterrupted};

/// This client has one packet of its own in flight at a time.
pub const ID: PacketId = NonZeroU16::MIN;

pub struct Client {
    stream: TcpStream,
    received: BytesMut,
}

/// The CONNECT of a durable session that takes as many messages as the broker sends.
pub fn durable(client_id: &str, user_properties: &[(&str, &str)]) -> Connect {
    Connect {
        clean_start: false,
        keep_alive_s: 0,
        session_expiry_s: Some(3600),
        user_properties: properties(user_properties),
        ..Connect::new(ProtocolVersion::V5, Text::parse(client_id).unwrap())
    }
}

pub fn message(topic: &str, payload: &str, qos: PublishQoS, user_properties: &[(&str, &str)]) -> Publish {
    let user_properties = properties(user_properties);
    Publish {
        dup: false,
        qos,
        retain: false,
        topic: Some(TopicName::new(Text::parse(topic).unwrap()).unwrap()),
        properties: Some(Box::new(PublishProperties { user_properties, ..PublishProperties::default() })),
        payload: payload.as_bytes().to_vec().into(),
    }
}

impl Client {
    /// Connects, and returns the CONNACK whether it accepts or refuses.
    pub fn ask(port: u16, connect: Connect) -> (Client, ConnAck) {
        let stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
        stream.set_nodelay(true).unwrap();
        stream.set_read_timeout(Some(DEADLINE)).unwrap();
        let mut client = Client { stream, received: BytesMut::new() };
        client.send(&Packet::Connect(Box::new(connect)));
        match client.read() {
            Packet::ConnAck(answer) => (client, *answer),
            other => panic!("CONNACK expected, got {other:?}"),
        }
    }

    pub fn connect(port: u16, connect: Connect) -> (Client, ConnAck) {
        let (client, answer) = Client::ask(port, connect);
        assert_eq!(answer.reason, ReasonCode::SUCCESS, "{answer:?}");
        (client, answer)
    }

    /// Subscribes with QoS 1.
    pub fn subscribe(&mut self, filter: &str) {
        self.stream.write_all(&subscribe_bytes(ID.get(), &[filter])).unwrap();
        let answer = self.read();
        assert!(
            matches!(&answer, Packet::SubAck(it) if it.reasons == [ReasonCode::GRANTED_QOS_1]),
            "{answer:?}"
        );
    }

    /// Publishes and waits for the PUBACK or PUBREC, if the message has one.
    pub fn publish(&mut self, message: Publish) {
        let qos = message.qos;
        self.send(&Packet::Publish(message));
        if qos != PublishQoS::AtMostOnce {
            match self.read() {
                Packet::PubAck(ack) | Packet::PubRec(ack) if ack.reason < ReasonCode::UNSPECIFIED_ERROR => {}
                other => panic!("an acknowledgement expected, got {other:?}"),
            }
        }
    }

    /// Ends the exchange of a QoS 2 message.
    pub fn release(&mut self) {
        self.send(&Packet::PubRel(ack(ID)));
        let answer = self.read();
        assert!(matches!(answer, Packet::PubComp(_)), "{answer:?}");
    }

    pub fn receive(&mut self) -> Publish {
        match self.read() {
            Packet::Publish(message) => message,
            other => panic!("PUBLISH expected, got {other:?}"),
        }
    }

    fn send(&mut self, packet: &Packet) {
        let mut bytes = BytesMut::new();
        encode(packet, ProtocolVersion::V5, &mut bytes).unwrap();
        self.stream.write_all(&bytes).unwrap();
    }

    fn read(&mut self) -> Packet {
        let limits = Limits::of_protocol();
        loop {
            if let Some(packet) =
                decode(&mut self.received, ProtocolVersion::V5, Role::Server, &limits).unwrap()
            {
                return packet;
            }
            let mut chunk = [0; 4096];
            let count = uninterrupted(|| self.stream.read(&mut chunk)).expect("a packet in time");
            assert!(count > 0, "the broker closed the connection");
            self.received.extend_from_slice(&chunk[..count]);
        }
    }
}

fn ack(packet_id: PacketId) -> Ack {
    Ack { packet_id, reason: ReasonCode::SUCCESS, reason_string: None, user_properties: Vec::new() }
}

fn properties(pairs: &[(&str, &str)]) -> UserProperties {
    pairs.iter().map(|(name, value)| (Text::parse(name).unwrap(), Text::parse(value).unwrap())).collect()
}
