//! One client connection: bytes in, events out; calls in, bytes out.
//!
//! Owns: [`Connection`]. Its methods are of four kinds: `handle_*` take input, `poll_*` give output, the others are
//! what the broker decided, or getters. After any of them, drain `poll_event` and `output`, then ask `poll_timeout`.
//! Does not: see `lib.rs`.
//! Invariants: between CONNECT and its answer nothing is decoded but the response to a challenge; after the end no byte is added to the output; what
//! must be answered is answered, or the connection ends.
//! Limits: [`Config`].
//! Spec: MQTT 5, chapters 3 and 4.

use core::time::Duration;
use std::sync::Arc;

use bytes::{Buf, BytesMut};
use quorate_codec::{
    Ack, Connect, DecodeError, Disconnect, Packet, PacketId, ProtocolVersion, Publish, PublishQoS, QoS,
    ReasonCode, Role, SubAck, Subscribe, Text, Thin, ThinDeque, TopicName, UnsubAck, Unsubscribe,
};

use crate::close::{CloseCause, Ending, Explanation, disconnect, rule_of};
use crate::config::Config;
use crate::delivery::NotSent;
use crate::flow_control::{Awaits, Inbound, Outbound, PublishToken};
use crate::handshake;
use crate::keep_alive::KeepAlive;
use crate::limits::CONNECT_HEAD_BYTES;
use crate::observer::{Observer, PacketRecord};
use crate::output::Output;
use crate::timer::{Timer, TimerTable};
use crate::topic_alias::{InboundAliases, OutboundAliases};
use crate::traffic::Traffic;
pub use auth::AuthStep;
use auth::Exchange;

mod auth;
mod deadlines;
mod deliver;

/// What the client wants.
#[derive(Debug)]
pub enum Event {
    /// A valid CONNECT. Answer with [`Connection::accept`] or [`Connection::refuse`]; nothing else is read before.
    Connect(Box<Connect>),
    /// AUTH. Answer with [`Connection::challenge`], [`Connection::authenticated`] or [`Connection::close`].
    Auth(AuthStep),
    /// A PUBLISH; `topic` is its name, an alias resolved.
    Publish {
        /// The packet.
        publish: Publish,
        /// Topic name.
        topic: TopicName,
        /// To be given back to [`Connection::acknowledge`]; `None` for QoS 0.
        token: Option<PublishToken>,
    },
    /// PUBREL: the client releases the packet identifier of a QoS 2 PUBLISH. Answer with [`Connection::complete`].
    Release(PacketId),
    /// PUBREC: the client has received a QoS 2 message. Answer with [`Connection::release`].
    Received(PacketId),
    /// The client acknowledged a message: PUBACK, PUBCOMP, or PUBREC with a failure. Its packet identifier is free.
    Acknowledged(PacketId),
    /// SUBSCRIBE. Answer with [`Connection::suback`].
    Subscribe(Subscribe),
    /// UNSUBSCRIBE. Answer with [`Connection::unsuback`].
    Unsubscribe(Unsubscribe),
    /// The connection is over, see [`Connection::close_cause`]; comes once, unless the broker itself ended it.
    Closed {
        /// Session Expiry Interval from DISCONNECT, in seconds.
        expiry_s: Option<u32>,
    },
}

/// The broker's answer to a CONNECT.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Accept {
    /// Session Present.
    pub session_present: bool,
    /// Session Expiry Interval in force, in seconds; announced when it is not what the client asked for.
    pub session_expiry_s: Option<u32>,
    /// Client identifier, when the client sent none.
    pub assigned_client_id: Option<Text>,
    /// User properties.
    pub user_properties: Vec<(Text, Text)>,
}

/// Whether the caller reads what the client sends.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Reading {
    /// It waits for bytes: silence is the client's.
    #[default]
    Open,
    /// It has enough to do: what the client sent may be unread, and silence says nothing.
    Busy,
    /// The client leaves too much unread. Silence says nothing, but the client must go on taking what it is sent.
    Blocked,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    /// Nothing but a CONNECT may come.
    Opening,
    /// The CONNECT waits for its answer.
    Asked,
    /// The CONNECT waits for its answer, and the broker for the client's AUTH.
    Challenged,
    /// CONNACK was sent.
    Open,
    /// Over.
    Closed,
}

/// One client connection.
#[derive(Debug)]
pub struct Connection {
    config: Arc<Config>,
    phase: Phase,
    /// The client has ended the connection, and may still read answers.
    is_left: bool,
    version: ProtocolVersion,
    /// The client is a bridge.
    bridge: bool,
    /// A CONNECT may name an Authentication Method.
    takes_methods: bool,
    /// Set if it has named one.
    exchange: Option<Box<Exchange>>,
    timers: TimerTable,
    keep_alive: KeepAlive,
    /// What the packet that has begun was given.
    packet_deadline: Duration,
    packet_deadline_waived: bool,
    inbound: Inbound,
    outbound: Outbound,
    inbound_aliases: InboundAliases,
    outbound_aliases: OutboundAliases,
    /// As the client asked for it in CONNECT.
    session_expiry_s: Option<u32>,
    /// The client's Maximum Packet Size.
    packet_bytes_max: u32,
    /// Reading was paused after the last packet: the client's silence may be this machine's doing.
    paused: bool,
    reading: Reading,
    /// See [`Connection::await_output`].
    output_is_awaited: bool,
    /// Bytes that `output` would hold if the client had taken none since the output timer was set.
    untaken: u64,
    traffic: Thin<Traffic>,
    /// Somebody watches.
    observer: Option<Box<Observer>>,
    cause: Option<CloseCause>,
    /// Until the CONNECT is accepted, and after a violation.
    ending: Option<Box<Ending>>,
    events: ThinDeque<Event>,
    output: Output,
}

impl Connection {
    /// A connection that was just accepted.
    pub fn new(config: impl Into<Arc<Config>>, now: Duration) -> Self {
        let config = config.into();
        let mut timers = TimerTable::default();
        timers.set(Timer::Connect, now, config.connect_deadline);
        Connection {
            phase: Phase::Opening,
            is_left: false,
            version: ProtocolVersion::V5,
            bridge: false,
            takes_methods: false,
            exchange: None,
            timers,
            keep_alive: KeepAlive::default(),
            packet_deadline: config.packet_deadline,
            packet_deadline_waived: false,
            inbound: Inbound::new(config.receive_max),
            outbound: Outbound::new(None),
            inbound_aliases: InboundAliases::default(),
            outbound_aliases: OutboundAliases::default(),
            session_expiry_s: None,
            packet_bytes_max: u32::MAX,
            paused: false,
            reading: Reading::Open,
            output_is_awaited: false,
            untaken: 0,
            traffic: Thin::default(),
            observer: None,
            cause: None,
            ending: None,
            events: ThinDeque::default(),
            output: Output::default(),
            config,
        }
    }

    /// Takes bytes of the client, as many as may be decoded now. What is left is to be handed in again, before newer
    /// bytes, after the next call that makes [`Connection::wants_read`] true.
    pub fn handle_bytes(&mut self, input: &mut BytesMut, now: Duration) {
        if self.phase == Phase::Opening {
            self.handle_first(input, now);
        }
        // The packets of one call came at one time, so the first restarts the timer for all.
        let mut timed = None;
        while self.phase != Phase::Opening && self.wants_read() {
            let (before, first) = (input.len(), input.first().copied());
            match quorate_codec::decode(input, self.version, Role::Client, &self.config.limits) {
                Ok(Some(packet)) => {
                    self.paused = false;
                    self.traffic.packets_in += 1;
                    if let Some(observer) = &mut self.observer {
                        observer.note(true, &packet, before.saturating_sub(input.len()));
                    }
                    self.timers.stop(Timer::Packet);
                    if self.phase == Phase::Challenged {
                        self.handle_response(packet);
                    } else {
                        if matches!(packet, Packet::PingReq) {
                            self.keep_alive.pinged();
                        }
                        if timed.replace(self.keep_alive) != Some(self.keep_alive) {
                            self.restart_keep_alive(now);
                        }
                        self.handle_packet(packet);
                    }
                    self.blame_packet();
                }
                Ok(None) => return self.await_packet(input, now),
                Err(error) => {
                    if let Some(observer) = &mut self.observer {
                        let bytes = bytes_of(&error, before);
                        observer.note_broken(
                            first.unwrap_or(0),
                            bytes,
                            None,
                            Explanation::of(&error).reason_string,
                        );
                    }
                    self.fail_decoding(&error);
                }
            }
        }
        match self.phase {
            Phase::Closed => input.clear(),
            Phase::Open => self.paused = true,
            Phase::Opening | Phase::Asked | Phase::Challenged => {}
        }
    }

    fn handle_first(&mut self, input: &mut BytesMut, now: Duration) {
        let before = input.len();
        // A packet that is refused may be gone from the input.
        let head = input.get(..CONNECT_HEAD_BYTES).unwrap_or(input).to_vec();
        match quorate_codec::decode_first(input, &self.config.limits) {
            Ok(None) => {}
            Ok(Some(connect)) => {
                self.traffic.packets_in += 1;
                match self.observer.as_mut() {
                    None => self.handle_connect(connect, now),
                    Some(observer) => {
                        let packet = Packet::Connect(connect);
                        observer.note(true, &packet, before.saturating_sub(input.len()));
                        if let Packet::Connect(connect) = packet {
                            self.handle_connect(connect, now);
                        }
                    }
                }
            }
            Err(refused) => {
                let ending = Ending::of_first(&head, input, &refused.error);
                if let Some(observer) = &mut self.observer {
                    let bytes = bytes_of(&refused.error, before);
                    let first = head.first().copied().unwrap_or(0);
                    observer.note_broken(first, bytes, ending.client_id.clone(), ending.rule.clone());
                }
                self.ending = Some(Box::new(ending));
                if let Some(version) = refused.answer_in {
                    self.version = version;
                    self.write_refusal(refused.error.reason(), Explanation::of(&refused.error));
                }
                self.end(CloseCause::Violation(refused.error.reason()), None);
            }
        }
    }

    /// [MQTT-3.1.4-1], [MQTT-3.1.4-2].
    fn handle_connect(&mut self, connect: Box<Connect>, now: Duration) {
        self.version = connect.version;
        self.bridge = connect.bridge;
        self.packet_bytes_max = connect.packet_bytes_max.unwrap_or(u32::MAX);
        // A copy: what is kept must not keep the client's whole input in memory.
        let client_id = Text::parse(&connect.client_id).ok().filter(|client_id| !client_id.is_empty());
        self.ending = Some(Box::new(Ending { client_id, ..Ending::default() }));
        if let Err(reason) = handshake::check(&connect, self.takes_methods) {
            self.write_refusal(reason, Explanation::default());
            self.end(CloseCause::Violation(reason), None);
            return;
        }
        self.timers.stop(Timer::Connect);
        self.timers.set(Timer::Answer, now, self.config.answer_deadline);
        self.keep_alive = KeepAlive::agree(&connect, &self.config);
        self.outbound = Outbound::new(connect.receive_max);
        let aliases = connect.topic_alias_max.unwrap_or(0).min(self.config.outbound_topic_aliases_max);
        self.outbound_aliases = OutboundAliases::new(aliases);
        self.inbound_aliases = InboundAliases::new(self.config.topic_alias_max);
        self.session_expiry_s = connect.session_expiry_s;
        self.exchange =
            connect.authentication_method.as_ref().map(|method| Box::new(Exchange::begun(method)));
        self.phase = Phase::Asked;
        self.events.push_back(Event::Connect(connect));
    }

    fn handle_packet(&mut self, packet: Packet) {
        match packet {
            Packet::Publish(publish) => self.handle_publish(publish),
            // It answers a copy from an earlier connection. If it counted, the session would drop the payload that is still missing.
            Packet::PubAck(ack) | Packet::PubRec(ack) if self.output.incomplete() == Some(ack.packet_id) => {
                self.outbound.count_unknown();
            }
            Packet::PubAck(ack) => self.handle_puback(ack.packet_id),
            Packet::PubRec(ack) => self.handle_pubrec(ack.packet_id, ack.reason),
            Packet::PubRel(ack) => self.events.push_back(Event::Release(ack.packet_id)),
            Packet::PubComp(ack) => self.handle_pubcomp(ack.packet_id),
            Packet::Subscribe(subscribe) => self.handle_subscribe(subscribe),
            Packet::Unsubscribe(unsubscribe) => self.events.push_back(Event::Unsubscribe(unsubscribe)),
            // [MQTT-3.12.4-1]
            Packet::PingReq => self.answer(&Packet::PingResp),
            Packet::Disconnect(disconnect) => self.handle_disconnect(&disconnect),
            Packet::Auth(auth) => self.handle_auth(auth),
            // [MQTT-3.1.0-2]: a second CONNECT.
            Packet::Connect(_)
            | Packet::ConnAck(_)
            | Packet::SubAck(_)
            | Packet::UnsubAck(_)
            | Packet::PingResp => self.fail(ReasonCode::PROTOCOL_ERROR, Explanation::default()),
        }
    }

    fn handle_publish(&mut self, mut publish: Publish) {
        self.traffic.publishes_in += 1;
        self.traffic.publish_bytes_in += publish.payload.len() as u64;
        let alias = publish.properties.as_ref().and_then(|properties| properties.topic_alias);
        let topic = match self.inbound_aliases.resolve(publish.topic.take(), alias) {
            Ok(topic) => topic,
            Err(reason) => return self.fail(reason, Explanation::default()),
        };
        if let Some(observer) = &mut self.observer {
            observer.resolve(&topic);
        }
        let token = match publish.qos {
            PublishQoS::AtMostOnce => None,
            PublishQoS::AtLeastOnce(packet_id) | PublishQoS::ExactlyOnce(packet_id) => {
                let qos = publish.qos.level();
                // [MQTT-3.3.4-7]. 3.x knows no Receive Maximum: its clients are not read instead, see `wants_read`.
                if self.version == ProtocolVersion::V5 && !self.inbound.allows(qos, packet_id) {
                    return self.fail(ReasonCode::RECEIVE_MAXIMUM_EXCEEDED, Explanation::default());
                }
                Some(self.inbound.begin(qos, packet_id))
            }
        };
        self.events.push_back(Event::Publish { publish, topic, token });
    }

    /// A bridge needs the RETAIN flag as published, and nothing of its own back. 5.0 has options for that, which it sets itself.
    fn handle_subscribe(&mut self, mut subscribe: Subscribe) {
        if self.bridge && self.version != ProtocolVersion::V5 {
            for (filter, options) in &mut subscribe.filters {
                options.retain_as_published = true;
                options.no_local = !filter.is_shared();
            }
        }
        self.events.push_back(Event::Subscribe(subscribe));
    }

    /// One that acknowledges nothing is ignored: it may answer a message of before a takeover. One of the wrong kind is a
    /// violation [MQTT-4.3.2-3, MQTT-4.3.3-3].
    fn handle_puback(&mut self, packet_id: PacketId) {
        match self.outbound.awaits(packet_id) {
            Some(Awaits::PubAck) => self.acknowledged(packet_id),
            Some(Awaits::PubRec | Awaits::Release | Awaits::PubComp) => self.fail_wrong_acknowledgement(),
            None => self.outbound.count_unknown(),
        }
    }

    fn handle_pubrec(&mut self, packet_id: PacketId, reason: ReasonCode) {
        match self.outbound.awaits(packet_id) {
            // [MQTT-4.3.3-4] a failure ends the exchange.
            Some(Awaits::PubRec) if reason.is_failure() => self.acknowledged(packet_id),
            Some(Awaits::PubRec) => {
                self.outbound.advance(packet_id, Awaits::Release);
                self.events.push_back(Event::Received(packet_id));
            }
            // It repeats itself: so does the answer, once there is one.
            Some(Awaits::Release) => {}
            // The client knows nothing of the message any more, and would not answer.
            Some(Awaits::PubComp) if reason.is_failure() => self.acknowledged(packet_id),
            Some(Awaits::PubComp) => self.write_release(packet_id, ReasonCode::SUCCESS),
            Some(Awaits::PubAck) => self.fail_wrong_acknowledgement(),
            // A failure has ended the exchange for the client: PUBREL would begin another one.
            None if reason.is_failure() => self.outbound.count_unknown(),
            // Nothing is known of it here: the client may forget it too (MQTT 5, 3.6.2.1).
            None => {
                self.outbound.count_unknown();
                self.write_release(packet_id, ReasonCode::PACKET_IDENTIFIER_NOT_FOUND);
            }
        }
    }

    fn handle_pubcomp(&mut self, packet_id: PacketId) {
        match self.outbound.awaits(packet_id) {
            Some(Awaits::PubComp) => self.acknowledged(packet_id),
            Some(Awaits::PubAck | Awaits::PubRec | Awaits::Release) => self.fail_wrong_acknowledgement(),
            None => self.outbound.count_unknown(),
        }
    }

    fn acknowledged(&mut self, packet_id: PacketId) {
        self.outbound.end(packet_id);
        self.events.push_back(Event::Acknowledged(packet_id));
    }

    fn fail_wrong_acknowledgement(&mut self) {
        self.fail(ReasonCode::PROTOCOL_ERROR, Explanation::text("acknowledgement of the wrong kind"));
    }

    fn handle_disconnect(&mut self, disconnect: &Disconnect) {
        let expiry_s = disconnect.session_expiry_s;
        // MQTT 5, 3.14.2.2.2: a session that was to end with the connection cannot be kept now. What the CONNECT said
        // counts, whatever was granted.
        if expiry_s.is_some_and(|seconds| seconds != 0) && self.session_expiry_s.unwrap_or(0) == 0 {
            return self.fail(ReasonCode::PROTOCOL_ERROR, Explanation::default());
        }
        self.leave(CloseCause::Disconnect(disconnect.reason), expiry_s);
    }

    /// The client's side of the socket is closed.
    pub fn handle_eof(&mut self) {
        self.leave(CloseCause::Eof, None);
    }

    /// What the client wants next.
    pub fn poll_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    /// Gives empty buffers back. To be called before the connection waits.
    pub fn release_buffers(&mut self) {
        self.outbound.release_buffer();
        self.events.release_buffer();
        self.output.release_buffer();
    }

    /// Room that is kept for events.
    #[cfg(test)]
    pub(crate) fn events_capacity(&self) -> usize {
        self.events.capacity()
    }

    /// All bytes for the client that are [ready](Connection::has_output). The caller takes out what it has written.
    pub fn output(&mut self) -> &mut BytesMut {
        self.output.joined()
    }

    /// As [`Connection::output`], without copying large payloads.
    pub fn output_slices(&mut self) -> &mut impl Buf {
        &mut self.output
    }

    /// Drops the bytes for a client whose socket is broken.
    pub fn discard_output(&mut self) {
        self.output = Output::default();
    }

    /// Makes room for so many more bytes of output.
    pub fn reserve_output(&mut self, bytes: usize) {
        self.output.end().reserve(bytes);
    }

    /// Bytes for the client that are not written yet, with those of a payload that are still missing.
    pub fn output_bytes(&self) -> usize {
        self.output.len()
    }

    /// Whether something can be written now. Nothing passes a payload whose end is missing, not even after the connection's end.
    pub fn has_output(&self) -> bool {
        self.output.has_remaining()
    }

    /// Whether the connection is over: write what is left, then close the socket.
    pub fn is_closed(&self) -> bool {
        self.phase == Phase::Closed
    }

    /// Whether the answers to what the client has sent still go out: until the connection ends for another reason than that the client
    /// wants no more. Then the caller decides for how long.
    pub fn takes_answers(&self) -> bool {
        self.phase == Phase::Open || self.is_left
    }

    /// Whether the client waits for a CONNACK, PUBACK or PUBREC.
    pub fn owes_answer(&self) -> bool {
        self.phase == Phase::Asked || !self.inbound.is_empty()
    }

    /// Whether bytes of the client are welcome. Not while CONNECT waits for its answer, and not while a 3.x client,
    /// which knows no Receive Maximum, has as many publishes unanswered as it may.
    pub fn wants_read(&self) -> bool {
        match self.phase {
            Phase::Opening | Phase::Challenged => true,
            Phase::Asked | Phase::Closed => false,
            Phase::Open => self.version == ProtocolVersion::V5 || !self.inbound.is_full(),
        }
    }

    /// What went through since the last call.
    pub fn take_traffic(&mut self) -> Traffic {
        self.traffic.take_all()
    }

    /// From now on each packet is recorded, with so many bytes of payloads; with `None`, none is, and what was is forgotten.
    pub fn observe(&mut self, payload_bytes_max: Option<usize>) {
        match (payload_bytes_max, &mut self.observer) {
            (None, observer) => *observer = None,
            (Some(bytes), Some(observer)) => observer.keep_payload(bytes),
            (Some(bytes), observer) => *observer = Some(Box::new(Observer::new(bytes))),
        }
    }

    /// Takes the records out that were made since the last call, with the number of those that there was no room for.
    pub fn take_observed(&mut self) -> (Vec<PacketRecord>, u64) {
        self.observer.as_mut().map(|observer| observer.take()).unwrap_or_default()
    }

    /// Why the connection is over; `None` as long as it is not.
    pub fn close_cause(&self) -> Option<CloseCause> {
        self.cause
    }

    /// What is known of the end besides its cause.
    pub fn ending(&self) -> Option<&Ending> {
        self.ending.as_deref().filter(|_| self.phase == Phase::Closed)
    }

    /// How many more messages of QoS 1 or 2 the client takes.
    pub fn inflight_room(&self) -> u16 {
        self.outbound.room()
    }

    /// Acknowledgements of the client for nothing that was in flight on this connection.
    pub fn unknown_acknowledgements(&self) -> u64 {
        self.outbound.unknown()
    }

    /// Sends CONNACK with success: the session is this connection's. Does nothing unless a CONNECT waits for it.
    ///
    /// Ends the connection with [`Event::Closed`] if the client takes no packet as large as the CONNACK.
    pub fn accept(&mut self, accept: Accept, now: Duration) {
        if self.phase != Phase::Asked {
            return;
        }
        let mut connack = handshake::connack(&self.config, accept, self.session_expiry_s, self.keep_alive);
        if let Some(exchange) = &mut self.exchange {
            exchange.end_in(&mut connack);
        }
        if !self.write(&Packet::ConnAck(Box::new(connack))) {
            self.write_refusal(ReasonCode::PACKET_TOO_LARGE, Explanation::default());
            return self.end(CloseCause::Violation(ReasonCode::PACKET_TOO_LARGE), None);
        }
        self.phase = Phase::Open;
        self.ending = None;
        self.timers.stop(Timer::Answer);
        self.restart_keep_alive(now);
    }

    /// Ends the connection instead of accepting it. CONNACK says why [MQTT-3.2.2-7] if the same CONNECT would be refused again; for a
    /// reason that passes there is none. Does nothing unless a CONNECT waits for its answer.
    pub fn refuse(&mut self, reason: ReasonCode) {
        if matches!(self.phase, Phase::Asked | Phase::Challenged) {
            self.close(reason);
        }
    }

    /// Sends PUBACK or PUBREC. A failure that 3.x has no words for ends the connection instead: no acknowledgement may look like
    /// success. Does nothing when the connection is over.
    ///
    /// # Panics
    /// If it is not the first publish that is not acknowledged: they are acknowledged in order [MQTT-4.6.0-2].
    pub fn acknowledge(&mut self, token: PublishToken, reason: ReasonCode) {
        self.acknowledge_saying(token, reason, None);
    }

    /// As [`Self::acknowledge`], with a Reason String for a client that has agreed to get one [MQTT-3.1.2-29].
    ///
    /// # Panics
    /// As [`Self::acknowledge`].
    pub fn acknowledge_saying(
        &mut self,
        token: PublishToken,
        reason: ReasonCode,
        reason_string: Option<Text>,
    ) {
        if !self.takes_answers() {
            return;
        }
        self.inbound.end(&token, reason.is_failure());
        if reason.is_failure() && self.version != ProtocolVersion::V5 {
            return self.end(CloseCause::Broker(reason), None);
        }
        let ack = Ack { reason_string, ..plain_ack(token.packet_id, reason) };
        self.answer(&match token.qos {
            QoS::ExactlyOnce => Packet::PubRec(ack),
            QoS::AtMostOnce | QoS::AtLeastOnce => Packet::PubAck(ack),
        });
    }

    /// Answers [`Event::Release`] with PUBCOMP [MQTT-4.3.3-11]; `found` tells whether the packet identifier was in use.
    pub fn complete(&mut self, packet_id: PacketId, found: bool) {
        self.inbound.complete(packet_id);
        let reason = if found { ReasonCode::SUCCESS } else { ReasonCode::PACKET_IDENTIFIER_NOT_FOUND };
        self.answer(&Packet::PubComp(plain_ack(packet_id, reason)));
    }

    /// Frees the packet identifiers of all QoS 2 publishes without PUBCOMP, so that they do not count towards the Receive Maximum.
    pub fn forget_unreleased(&mut self) {
        self.inbound.forget_unreleased();
    }

    /// Takes a PUBLISH out of the traffic: it was for the node, and is no message.
    pub fn discount(&mut self, publish: &Publish) {
        let traffic = &mut self.traffic;
        traffic.publishes_in = traffic.publishes_in.saturating_sub(1);
        traffic.publish_bytes_in = traffic.publish_bytes_in.saturating_sub(publish.payload.len() as u64);
    }

    /// The protocol version of the CONNECT; 5 before it.
    pub fn version(&self) -> ProtocolVersion {
        self.version
    }

    /// Whether the packet identifier of a QoS 2 PUBLISH that came on this connection is in use.
    pub fn is_unreleased(&self, packet_id: PacketId) -> bool {
        self.inbound.holds(packet_id)
    }

    /// Sends PUBREL for a message that the client has received: on this connection, or on an earlier one of its session
    /// [MQTT-4.3.3-4, MQTT-4.4.0-1].
    ///
    /// # Errors
    /// [`NotSent`], and nothing was sent. `Closed` too when the packet identifier is in use for something else.
    pub fn release(&mut self, packet_id: PacketId) -> Result<(), NotSent> {
        if self.phase != Phase::Open {
            return Err(NotSent::Closed);
        }
        match self.outbound.awaits(packet_id) {
            Some(Awaits::Release) => self.outbound.advance(packet_id, Awaits::PubComp),
            None if self.outbound.room() == 0 => return Err(NotSent::WindowFull),
            None => self.outbound.begin(packet_id, Awaits::PubComp),
            Some(Awaits::PubAck | Awaits::PubRec | Awaits::PubComp) => return Err(self.identifier_in_use()),
        }
        self.write_release(packet_id, ReasonCode::SUCCESS);
        Ok(())
    }

    fn write_release(&mut self, packet_id: PacketId, reason: ReasonCode) {
        self.answer(&Packet::PubRel(plain_ack(packet_id, reason)));
    }

    /// A defect elsewhere, maybe on another node: the client must not see it, and starts anew.
    fn identifier_in_use(&mut self) -> NotSent {
        self.fail(ReasonCode::UNSPECIFIED_ERROR, Explanation::text("packet identifier in use"));
        NotSent::Closed
    }

    /// Sends SUBACK [MQTT-3.8.4-1], [MQTT-3.8.4-6].
    pub fn suback(&mut self, packet_id: PacketId, reasons: Vec<ReasonCode>) {
        let (reason_string, user_properties) = (None, Vec::new());
        self.answer(&Packet::SubAck(SubAck { packet_id, reasons, reason_string, user_properties }));
    }

    /// Sends UNSUBACK [MQTT-3.10.4-4], [MQTT-3.10.4-5].
    pub fn unsuback(&mut self, packet_id: PacketId, reasons: Vec<ReasonCode>) {
        let (reason_string, user_properties) = (None, Vec::new());
        self.answer(&Packet::UnsubAck(UnsubAck { packet_id, reasons, reason_string, user_properties }));
    }

    /// Ends the connection by the broker's decision: DISCONNECT for 5.0, which 3.x does not have from a server; as
    /// [`Connection::refuse`] if the CONNECT waits for its answer. No [`Event::Closed`] follows.
    pub fn close(&mut self, reason: ReasonCode) {
        self.close_by_broker(reason, Explanation::default());
    }

    /// As `close`, with the name of another server for a 5.0 client: `reason` is 0x9C (Use another server) or 0x9D
    /// (Server moved) (MQTT 5, 4.11). A 5.0 client whose CONNECT waits for its answer gets both in CONNACK.
    pub fn redirect(&mut self, reason: ReasonCode, server_reference: Text) {
        self.close_by_broker(reason, Explanation::server(server_reference));
    }

    fn close_by_broker(&mut self, reason: ReasonCode, explanation: Explanation) {
        self.tell_end(reason, explanation);
        self.finish(CloseCause::Broker(reason));
    }

    /// Ends the connection for something that the client did [MQTT-4.13.1-1].
    fn fail(&mut self, reason: ReasonCode, explanation: Explanation) {
        if self.phase != Phase::Closed {
            let rule = explanation.reason_string.clone().unwrap_or_else(|| rule_of(reason));
            self.ending.get_or_insert_default().rule = Some(rule);
        }
        self.tell_end(reason, explanation);
        self.end(CloseCause::Violation(reason), None);
    }

    fn fail_decoding(&mut self, error: &DecodeError) {
        self.fail(error.reason(), Explanation::of(error));
    }

    /// Says of the packet that was just handled that the connection ended for it, if it did.
    fn blame_packet(&mut self) {
        if let (Some(observer), Some(CloseCause::Violation(_))) = (&mut self.observer, self.cause) {
            observer.blame(self.ending.as_ref().and_then(|ending| ending.rule.clone()));
        }
    }

    fn tell_end(&mut self, reason: ReasonCode, explanation: Explanation) {
        match self.phase {
            Phase::Open => self.write_disconnect(reason, explanation),
            Phase::Asked | Phase::Challenged if handshake::may_refuse(reason, &explanation, self.version) => {
                self.write_refusal(reason, explanation);
            }
            Phase::Asked | Phase::Challenged | Phase::Opening | Phase::Closed => {}
        }
    }

    fn end(&mut self, cause: CloseCause, expiry_s: Option<u32>) {
        let was_closed = self.phase == Phase::Closed;
        self.finish(cause);
        if !was_closed {
            self.events.push_back(Event::Closed { expiry_s });
        }
    }

    /// The client ends the connection, and may still read the answers to what it has sent.
    fn leave(&mut self, cause: CloseCause, expiry_s: Option<u32>) {
        if self.phase != Phase::Closed {
            let was_open = self.phase == Phase::Open;
            self.end(cause, expiry_s);
            self.is_left = was_open;
        }
    }

    fn finish(&mut self, cause: CloseCause) {
        self.is_left = false;
        if self.phase != Phase::Closed {
            self.phase = Phase::Closed;
            self.cause = Some(cause);
            self.timers.clear();
        }
    }

    /// Sends what the client waits for. If it takes no packet of that size it would wait for ever, so the connection
    /// ends.
    fn answer(&mut self, packet: &Packet) {
        if self.takes_answers() && !self.write(packet) {
            self.fail(ReasonCode::PACKET_TOO_LARGE, Explanation::default());
        }
    }

    fn write_refusal(&mut self, reason: ReasonCode, explanation: Explanation) {
        self.write_fitted(Packet::ConnAck(Box::new(handshake::refusal(reason, explanation))));
    }

    fn write_disconnect(&mut self, reason: ReasonCode, explanation: Explanation) {
        if self.version == ProtocolVersion::V5 {
            self.write_fitted(Packet::Disconnect(disconnect(reason, explanation)));
        }
    }

    /// Writes a packet without its Reason String if the client is too small for it [MQTT-3.2.2-19], [MQTT-3.14.2-3],
    /// and not at all if it is too small for the rest.
    fn write_fitted(&mut self, mut packet: Packet) {
        if quorate_codec::fit(&mut packet, self.version, self.packet_bytes_max) == Ok(true) {
            self.write(&packet);
        }
    }

    /// Whether the packet was written: one that the client is too small for is not [MQTT-3.1.2-24].
    fn write(&mut self, packet: &Packet) -> bool {
        let before = self.output.len();
        let written = quorate_codec::encode(packet, self.version, self.output.end()).is_ok();
        let kept = self.keep_if_it_fits(before, written, 0);
        if let Some(observer) = self.observer.as_mut().filter(|_| kept) {
            observer.note(false, packet, self.output.len() - before);
        }
        kept
    }

    /// Counts the packet that begins at `before` and has `following_bytes` still to be added, or takes it back.
    fn keep_if_it_fits(&mut self, before: usize, written: bool, following_bytes: usize) -> bool {
        let copied = self.output.len() - before;
        let bytes = u32::try_from(copied + following_bytes).unwrap_or(u32::MAX);
        let fits = written && bytes <= self.packet_bytes_max;
        if fits {
            self.untaken += u64::from(bytes);
            self.traffic.packets_out += 1;
        } else {
            let end = self.output.end();
            end.truncate(end.len() - copied);
        }
        fits
    }
}

/// Size of a packet that cannot be decoded, as far as it is known.
fn bytes_of(error: &DecodeError, came: usize) -> usize {
    match error {
        DecodeError::TooLarge { bytes, .. } => usize::try_from(*bytes).unwrap_or(usize::MAX),
        _ => came,
    }
}

fn plain_ack(packet_id: PacketId, reason: ReasonCode) -> Ack {
    Ack { packet_id, reason, reason_string: None, user_properties: Vec::new() }
}
