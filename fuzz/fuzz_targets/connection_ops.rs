//! Any mix of what a client sends and a broker decides: no panic, whole packets out, payloads unchanged, and silence after the end.
//!
//! Input: operations, see the loop. Tokens are given back in order, as the connection demands.
#![cfg_attr(not(test), no_main)]

use core::time::Duration;
use std::collections::VecDeque;

use bytes::BytesMut;
use quorate_codec::{
    Ack, Connect, Limits, Packet, PacketId, ProtocolVersion, Publish, PublishQoS, ReasonCode, Role, Text,
    TopicName, decode, encode,
};
use quorate_connection::limits::SHARED_PAYLOAD_BYTES_MIN;
use quorate_connection::{Accept, Config, Connection, Delivery, Event, PublishToken, Reading};
use quorate_fuzz::Bytes;

const VERSIONS: [ProtocolVersion; 3] = [ProtocolVersion::V31, ProtocolVersion::V311, ProtocolVersion::V5];

#[cfg(not(test))]
libfuzzer_sys::fuzz_target!(|input: &[u8]| fuzz(input));

pub(crate) fn fuzz(input: &[u8]) {
    let mut bytes = Bytes::new(input);
    let mut run = Run::new(&mut bytes);
    while !bytes.is_empty() {
        run.step(&mut bytes);
        run.check();
    }
}

struct Run {
    connection: Connection,
    version: ProtocolVersion,
    now: Duration,
    input: BytesMut,
    tokens: VecDeque<PublishToken>,
    received: Vec<PacketId>,
    /// Output that ends within a packet.
    unread: BytesMut,
    /// Of the deliveries that the client has yet to read, as far as they were given.
    payloads: VecDeque<Vec<u8>>,
    /// What the first of them lacks: nothing passes its gap.
    missing_bytes: usize,
    connected: bool,
    was_closed: bool,
}

fn id(bytes: &mut Bytes<'_>) -> PacketId {
    let number = 1 + u16::try_from(bytes.below(8)).unwrap();
    PacketId::new(number).unwrap()
}

fn ack(packet_id: PacketId, failed: bool) -> Ack {
    let reason = if failed { ReasonCode::UNSPECIFIED_ERROR } else { ReasonCode::SUCCESS };
    Ack { packet_id, reason, reason_string: None, user_properties: vec![] }
}

impl Run {
    fn new(bytes: &mut Bytes<'_>) -> Run {
        let version = VERSIONS[bytes.below(3)];
        let config = Config { receive_max: u16::from(bytes.byte()) % 5, ..Config::default() };
        Run {
            connection: Connection::new(config, Duration::ZERO),
            version,
            now: Duration::ZERO,
            input: BytesMut::new(),
            tokens: VecDeque::new(),
            received: Vec::new(),
            unread: BytesMut::new(),
            payloads: VecDeque::new(),
            missing_bytes: 0,
            connected: false,
            was_closed: false,
        }
    }

    fn send(&mut self, packet: &Packet) {
        // What this version cannot say is not said.
        let _ = encode(packet, self.version, &mut self.input);
        self.feed();
    }

    fn feed(&mut self) {
        self.connection.handle_bytes(&mut self.input, self.now);
    }

    fn step(&mut self, bytes: &mut Bytes<'_>) {
        match bytes.below(16) {
            0 => {
                let raw = bytes.slice(60);
                self.input.extend_from_slice(raw);
                self.feed();
            }
            1 => self.send(&connect(self.version, bytes)),
            2 => {
                let qos = match bytes.below(3) {
                    0 => PublishQoS::AtMostOnce,
                    1 => PublishQoS::AtLeastOnce(id(bytes)),
                    _ => PublishQoS::ExactlyOnce(id(bytes)),
                };
                let topic = Some(TopicName::new(Text::from_static("t")).unwrap());
                let (dup, retain) = (false, bytes.flag());
                let payload = bytes::Bytes::copy_from_slice(bytes.slice(20));
                self.send(&Packet::Publish(Publish { dup, qos, retain, topic, properties: None, payload }));
            }
            3 => {
                let ack = ack(id(bytes), bytes.flag());
                self.send(&Packet::PubAck(ack));
            }
            4 => {
                let ack = ack(id(bytes), bytes.flag());
                self.send(&Packet::PubRec(ack));
            }
            5 => self.send(&Packet::PubRel(ack(id(bytes), false))),
            6 => self.send(&Packet::PubComp(ack(id(bytes), false))),
            7 => self.connection.accept(Accept::default(), self.now),
            8 => {
                if let Some(token) = self.tokens.pop_front() {
                    let reason = if bytes.flag() { ReasonCode::SUCCESS } else { ReasonCode::QUOTA_EXCEEDED };
                    self.connection.acknowledge(token, reason);
                }
            }
            9 => self.connection.complete(id(bytes), bytes.flag()),
            10 => {
                let chosen = bytes.below(self.received.len().max(1));
                let packet_id = if self.received.is_empty() || bytes.flag() {
                    id(bytes)
                } else {
                    self.received.swap_remove(chosen)
                };
                let _ = self.connection.release(packet_id);
            }
            11 => self.deliver(bytes),
            12 => {
                self.now += Duration::from_millis(u64::from(bytes.byte()) * 400);
                self.connection.handle_timeout(self.now);
            }
            13 => {
                let choice = bytes.below(6);
                let reading = [Reading::Open, Reading::Busy, Reading::Blocked][choice % 3];
                self.connection.waive_packet_deadline(choice >= 3);
                self.connection.set_reading(reading, self.now);
            }
            14 if bytes.below(4) == 0 => self.connection.close(ReasonCode::SERVER_SHUTTING_DOWN),
            15 if bytes.below(8) == 0 => self.connection.handle_eof(),
            15 if self.missing_bytes > 0 && !self.connection.is_closed() => self.continue_payload(bytes),
            _ => self.feed(),
        }
        while let Some(event) = self.connection.poll_event() {
            match event {
                Event::Connect(connect) => {
                    assert!(!self.connected, "[MQTT-3.1.0-2]");
                    self.connected = true;
                    self.version = connect.version;
                }
                Event::Publish { token, .. } => self.tokens.extend(token),
                Event::Received(packet_id) => self.received.push(packet_id),
                _ => {}
            }
        }
    }

    fn deliver(&mut self, bytes: &mut Bytes<'_>) {
        let topic = TopicName::new(Text::from_static("t/1")).unwrap();
        let qos = match bytes.below(3) {
            0 => PublishQoS::AtMostOnce,
            1 => PublishQoS::AtLeastOnce(id(bytes)),
            _ => PublishQoS::ExactlyOnce(id(bytes)),
        };
        let mut payload = bytes.slice(30).to_vec();
        let (choice, retain) = (bytes.byte(), bytes.flag());
        if choice % 8 >= 6 {
            payload.resize(SHARED_PAYLOAD_BYTES_MIN, choice);
        }
        let may_lack = qos != PublishQoS::AtMostOnce && self.missing_bytes == 0;
        let missing_bytes = if may_lack { usize::from(choice / 2).saturating_sub(96) } else { 0 };
        let delivery = Delivery {
            topic: &topic,
            qos,
            dup: choice % 2 == 1,
            retain,
            identifiers: &[],
            expiry_s: None,
            forwarded: &[],
            payload: &payload.clone().into(),
            missing_bytes,
        };
        if self.connection.deliver(&delivery).is_ok() {
            self.payloads.push_back(payload);
            self.missing_bytes += missing_bytes;
        }
    }

    fn continue_payload(&mut self, bytes: &mut Bytes<'_>) {
        let piece = bytes.slice(16);
        self.connection.continue_payload(piece.to_vec().into());
        if let Some(rest) = self.missing_bytes.checked_sub(piece.len()) {
            self.payloads.front_mut().unwrap().extend_from_slice(piece);
            self.missing_bytes = rest;
        } else {
            assert!(self.connection.is_closed(), "a piece that is too long ends the connection");
        }
    }

    /// Reads the output as the client does.
    fn read(&mut self) {
        let limits = Limits::of_protocol();
        while let Some(packet) = decode(&mut self.unread, self.version, Role::Server, &limits).unwrap() {
            if let Packet::Publish(publish) = packet {
                assert_eq!(Some(publish.payload.to_vec()), self.payloads.pop_front());
            }
        }
        let is_complete = self.missing_bytes == 0;
        assert_eq!(self.unread.is_empty(), is_complete, "only a gap splits a packet: {:?}", self.unread);
        assert_eq!(self.payloads.is_empty(), is_complete, "only a gap holds a delivery back");
    }

    fn check(&mut self) {
        let closed = self.connection.is_closed();
        let mut output = BytesMut::new();
        while self.connection.has_output() {
            output.unsplit(self.connection.output().split());
        }
        assert!(!self.was_closed || output.is_empty(), "nothing is added after the end");
        // A client that has left is still answered for what it sent before.
        self.was_closed |= closed && !self.connection.takes_answers();
        if self.connected {
            self.unread.extend_from_slice(&output);
            self.read();
        } else {
            // A CONNECT that is refused at once was perhaps of another version than this run's.
            let whole = VERSIONS.into_iter().any(|version| {
                let mut output = output.clone();
                while let Ok(Some(_)) = decode(&mut output, version, Role::Server, &Limits::of_protocol()) {}
                output.is_empty()
            });
            assert!(whole, "whole packets that a server may send: {output:?}");
        }
        if closed {
            assert_eq!(self.connection.poll_timeout(), None);
            assert!(!self.connection.wants_read());
        }
    }
}

fn connect(version: ProtocolVersion, bytes: &mut Bytes<'_>) -> Packet {
    Packet::Connect(Box::new(Connect {
        version,
        bridge: false,
        clean_start: bytes.flag(),
        keep_alive_s: u16::from(bytes.byte()),
        client_id: Text::from_static(if bytes.flag() { "c" } else { "" }),
        will: None,
        username: None,
        password: None,
        session_expiry_s: bytes.flag().then(|| u32::from(bytes.byte())),
        receive_max: std::num::NonZeroU16::new(u16::from(bytes.byte()) % 4),
        packet_bytes_max: bytes.flag().then(|| 8 + u32::from(bytes.byte())),
        topic_alias_max: bytes.flag().then_some(2),
        request_response_information: None,
        request_problem_information: None,
        authentication_method: None,
        authentication_data: None,
        user_properties: vec![],
    }))
}
