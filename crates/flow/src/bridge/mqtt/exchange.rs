//! One connection to a remote broker, after CONNACK: its packets to the port, and the port's messages to it.
//!
//! Owns: the remote's bounds, the names of topics on both sides, and telling a refused message from a broken connection.
//! Does not: wait.
//! Invariants: a message keeps its packet identifier, and each step of QoS 2 is handed to the other side before it is answered, so the
//! two brokers hold all state of an exchange; no more is in flight than the remote takes [MQTT-3.3.4-7].
//! Limits: `MQTT3_INFLIGHT`, `MQTT_CLOSINGS_MAX`. Spec: MQTT 5, 4.3, 4.4 and 4.9.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;

use quorate_api::flows::Cause;
use quorate_client::{ClientError, Connection, acknowledgement, name, publish_qos, topic_name};
use quorate_codec::{
    Ack, ConnAck, Packet, PacketId, ProtocolVersion, Publish, PublishQoS, QoS, ReasonCode, Text,
};
use tokio::time::Instant;

use super::echoes::Echoes;
use super::login::receive_max;
use super::receipts::Receipts;
use super::schedule::Schedule;
use super::{cause, cloud};
use crate::bridge::copies::{Content, Link};
use crate::bridge::limits::{ATTEMPT_PAUSE_MAX, MQTT_CLOSINGS_MAX, MQTT3_INFLIGHT};
use crate::bridge::outbox::{Outgoing, Ticket};
use crate::bridge::port::Port;
use crate::bridge::relay::{Arrival, Fate, Incoming};
use crate::bridge::uplink::Care;
use crate::definition::mqtt::MqttBridge;
use crate::property::{self, CLUSTER, ID, VIA};

/// What the remote takes.
pub struct Bounds {
    inflight: usize,
    qos: QoS,
    packet_bytes: Option<u32>,
    retains: bool,
    /// Its name in `quorate-via`, if it is a Quorate. It takes no message that has left it.
    cluster: Option<Text>,
}

/// The messages that were in flight when the remote closed a connection. They are sent one at a time, to find one that it closes upon.
#[derive(Default)]
pub struct Suspicion {
    /// How many are still to be tried.
    messages: usize,
    /// How often in a row the remote has closed the connection upon the first.
    closings: u32,
}

pub struct Exchange<'a> {
    bridge: &'a MqttBridge,
    bounds: Bounds,
    link: &'a Link,
    echoes: &'a mut Echoes,
    suspicion: &'a mut Suspicion,
    schedule: Schedule,
    /// SUBSCRIBEs and UNSUBSCRIBEs without an answer. The first is sent.
    requests: VecDeque<Packet>,
    stage: Stage,
    /// When the request must have been answered.
    answer_by: Option<Instant>,
    /// Messages that the remote has not finished: with their ticket, or with `None` between PUBREC and PUBCOMP.
    inflight: BTreeMap<PacketId, Option<Ticket>>,
    /// The remote's messages that the cluster has not confirmed, oldest first.
    unconfirmed: VecDeque<PublishQoS>,
    receipts: Receipts,
    unread_since: Option<Instant>,
    refusal: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// The next request is to be sent.
    Asking,
    Asked,
    /// A PINGREQ is on its way. Its answer shows that the remote keeps a connection on which nothing is published.
    Probing,
    Carrying,
}

impl Bounds {
    pub fn of(bridge: &MqttBridge, connack: &ConnAck) -> Bounds {
        let said = &connack.properties;
        let unsaid = if bridge.version == ProtocolVersion::V5 { u16::MAX } else { MQTT3_INFLIGHT };
        let inflight = [said.receive_max.map(u16::from), bridge.inflight_max].into_iter().flatten().min();
        Bounds {
            inflight: inflight.unwrap_or(unsaid).into(),
            qos: said.qos_max.unwrap_or(QoS::ExactlyOnce).min(bridge.qos_max()),
            packet_bytes: said.packet_bytes_max,
            retains: said.retain_available != Some(false),
            cluster: property::find(&said.user_properties, CLUSTER).cloned(),
        }
    }
}

impl fmt::Display for Bounds {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} messages at a time with up to QoS {}", self.inflight, self.qos as u8)?;
        self.packet_bytes.map_or(Ok(()), |bytes| write!(formatter, " and {bytes} bytes"))
    }
}

impl<'a> Exchange<'a> {
    pub fn new(
        bridge: &'a MqttBridge,
        connack: &ConnAck,
        requests: Vec<Packet>,
        (link, echoes): (&'a Link, &'a mut Echoes),
        suspicion: &'a mut Suspicion,
        schedule: Schedule,
    ) -> Exchange<'a> {
        Exchange {
            bridge,
            bounds: Bounds::of(bridge, connack),
            link,
            echoes,
            suspicion,
            schedule,
            requests: requests.into(),
            stage: Stage::Asking,
            answer_by: None,
            inflight: BTreeMap::new(),
            unconfirmed: VecDeque::new(),
            receipts: Receipts::new(receive_max(bridge)),
            unread_since: None,
            refusal: None,
        }
    }

    /// Does everything that can be done without waiting.
    pub fn step(&mut self, connection: &mut Connection, port: &Port<'_>) -> Result<(), ClientError> {
        let now = Instant::now();
        // What has been read is taken even without room: the caller then stops reading.
        loop {
            let misnamed = connection.mask_wildcards();
            let Some(packet) = connection.next_packet()? else { break };
            self.handle(packet, misnamed, port, now)?;
        }
        self.unread_since = (!port.has_room()).then(|| self.unread_since.unwrap_or(now));
        self.answer(connection, port)?;
        self.ask(connection, port, now)?;
        if self.stage == Stage::Carrying {
            self.send(connection, port, now)?;
        }
        Ok(())
    }

    /// Whether the remote has all subscriptions.
    pub fn is_subscribed(&self) -> bool {
        self.requests.is_empty()
    }

    /// Which subscription the remote has refused.
    pub fn refusal(&self) -> Option<&str> {
        self.refusal.as_deref()
    }

    /// When to step again at the latest.
    pub fn deadline(&self, now: Instant) -> Option<Instant> {
        self.answer_by.into_iter().chain(self.schedule.deadline()).min().map(|by| by.max(now))
    }

    /// Whether the connection is to give way to one with a new login.
    pub fn is_over(&mut self, now: Instant) -> bool {
        let is_idle = self.inflight.is_empty() && self.unconfirmed.is_empty() && self.receipts.is_idle();
        self.schedule.is_over(is_idle, now)
    }

    /// Since when the cluster has had no room.
    pub fn unread_since(&self) -> Option<Instant> {
        self.unread_since
    }

    /// The connection has ended with this error.
    pub fn ended(self, error: &ClientError, port: &Port<'_>) {
        let unanswered: Vec<Ticket> = self.inflight.values().flatten().copied().collect();
        let may_be_refusal = match error {
            ClientError::Closed | ClientError::Io { .. } => true,
            ClientError::Disconnected { reason, .. } => !is_passing(*reason),
            _ => false,
        };
        let Suspicion { messages, closings } = self.suspicion;
        match unanswered[..] {
            [] => {}
            _ if !may_be_refusal => *closings = 0,
            [ticket] if *messages > 0 && *closings + 1 >= MQTT_CLOSINGS_MAX => {
                let why =
                    format!("the remote ended {MQTT_CLOSINGS_MAX} connections upon this message: {error}");
                port.settle(ticket, Fate::Refused(cause::of_connection(error), why));
                (*messages, *closings) = (*messages - 1, 0);
            }
            [_] if *messages > 0 => *closings += 1,
            _ => (*messages, *closings) = (unanswered.len(), 0),
        }
    }

    fn handle(
        &mut self,
        packet: Packet,
        misnamed: Option<String>,
        port: &Port<'_>,
        now: Instant,
    ) -> Result<(), ClientError> {
        match packet {
            Packet::Publish(publish) => {
                self.unconfirmed.push_back(publish.qos);
                port.bring(self.arrival(publish, misnamed, port, now)?);
            }
            Packet::PubRel(ack) => {
                self.receipts.released(ack.packet_id);
                port.release(ack.packet_id);
            }
            Packet::PubAck(ack) => self.acknowledged(&ack, true, port)?,
            Packet::PubRec(ack) => self.acknowledged(&ack, ack.reason.is_failure(), port)?,
            Packet::PubComp(ack) => {
                if self.inflight.get(&ack.packet_id) == Some(&None) {
                    self.inflight.remove(&ack.packet_id);
                }
                port.released(ack.packet_id);
            }
            Packet::SubAck(ack) => self.answered(ack.reasons.first().copied()),
            Packet::UnsubAck(_) => self.answered(None),
            Packet::PingResp if self.stage == Stage::Probing => self.stage = Stage::Carrying,
            Packet::PingResp => {}
            other => return Err(ClientError::Protocol { problem: format!("it sent {}", name(&other)) }),
        }
        Ok(())
    }

    fn acknowledged(&mut self, ack: &Ack, is_finished: bool, port: &Port<'_>) -> Result<(), ClientError> {
        let words = ack.reason_string.as_ref().map_or("", Text::as_str);
        if ack.reason.is_failure() && is_passing(ack.reason) {
            // Only a new connection keeps later messages from overtaking it.
            return Err(ClientError::Disconnected { reason: ack.reason, text: words.to_owned() });
        }
        let Some(ticket) = self.inflight.get_mut(&ack.packet_id).and_then(Option::take) else {
            return Ok(());
        };
        if is_finished {
            self.inflight.remove(&ack.packet_id);
        }
        *self.suspicion = Suspicion { messages: self.suspicion.messages.saturating_sub(1), closings: 0 };
        let refusal = || {
            let why = format!("the remote refused it: {} {words}", ack.reason);
            Fate::Refused(cause::of_refusal(ack.reason), why.trim_end().to_owned())
        };
        port.settle(ticket, if ack.reason.is_failure() { refusal() } else { Fate::Taken });
        Ok(())
    }

    fn answered(&mut self, reason: Option<ReasonCode>) {
        if self.stage != Stage::Asked {
            return;
        }
        match (self.requests.front(), reason.filter(|reason| reason.is_failure())) {
            (Some(Packet::Subscribe(subscribe)), Some(reason)) => {
                let filter: String = subscribe.filters.iter().map(|(filter, _)| filter.as_str()).collect();
                let mend = "give the flow that right at the remote, or remove the topic";
                self.refusal = Some(format!("refused the subscription to {filter:?}: {reason}; {mend}"));
            }
            _ => {
                self.requests.pop_front();
                (self.stage, self.answer_by) = (Stage::Asking, None);
            }
        }
    }

    fn arrival(
        &mut self,
        publish: Publish,
        misnamed: Option<String>,
        port: &Port<'_>,
        now: Instant,
    ) -> Result<Arrival, ClientError> {
        let Publish { dup, qos, retain, topic, properties, payload } = publish;
        let remote =
            topic.ok_or_else(|| ClientError::Protocol { problem: "it used a topic alias".to_owned() })?;
        if self.gets_echoes() && self.echoes.is_echo(Content::of(remote.as_str(), &payload), now) {
            return Ok(Arrival::Looped);
        }
        let mut properties = properties.map(|properties| *properties).unwrap_or_default();
        let (topic, unfit) = if self.bridge.is_hub() {
            cloud::from_hub(self.bridge, misnamed.as_deref().unwrap_or(remote.as_str()), &mut properties)
        } else if let Some(topic) = misnamed {
            (topic, Some("its topic has a wildcard".to_owned()))
        } else if let Some(topic) = self.bridge.inbound().find_map(|rule| rule.to_local(&remote)) {
            (topic, None)
        } else {
            return Ok(Arrival::LeftOut);
        };
        let care = match qos {
            PublishQoS::AtMostOnce => Care::AtMostOnce,
            PublishQoS::AtLeastOnce(_) => Care::AtLeastOnce,
            PublishQoS::ExactlyOnce(packet_id) => Care::ExactlyOnce(packet_id),
        };
        let message = Incoming { topic, care, dup, retain, message_id: None, properties, payload };
        Ok(if let Some(why) = unfit {
            Arrival::Unfit(message, why)
        } else if port.has_been_here(&message) {
            // It uses up the copy that this link was expected to bring.
            self.link.brings_copy(&message.topic, &message.payload, now);
            Arrival::Looped
        } else if self.link.brings_copy(&message.topic, &message.payload, now) {
            Arrival::Looped
        } else {
            Arrival::New(message)
        })
    }

    /// Tells the remote what the cluster has confirmed.
    fn answer(&mut self, connection: &mut Connection, port: &Port<'_>) -> Result<(), ClientError> {
        for qos in self.unconfirmed.drain(..port.take_confirmed().min(self.unconfirmed.len())) {
            match qos {
                PublishQoS::AtMostOnce => {}
                PublishQoS::AtLeastOnce(packet_id) => {
                    connection.queue(&Packet::PubAck(acknowledgement(packet_id)))?
                }
                PublishQoS::ExactlyOnce(packet_id) => {
                    if !self.receipts.owe(packet_id) {
                        let problem = "it reuses packet identifiers that are not free".to_owned();
                        return Err(ClientError::Protocol { problem });
                    }
                }
            }
        }
        while let Some(packet_id) = port.next_completed() {
            self.receipts.completed(packet_id);
            connection.queue(&Packet::PubComp(acknowledgement(packet_id)))?;
        }
        while let Some(packet_id) = self.receipts.next() {
            connection.queue(&Packet::PubRec(acknowledgement(packet_id)))?;
        }
        Ok(())
    }

    fn ask(&mut self, connection: &mut Connection, port: &Port<'_>, now: Instant) -> Result<(), ClientError> {
        match (self.stage, self.requests.front()) {
            (Stage::Asking, Some(request)) => {
                (self.stage, self.answer_by) = (Stage::Asked, Some(now + ATTEMPT_PAUSE_MAX));
                connection.queue(request)
            }
            (Stage::Asking, None) if self.suspicion.messages > 0 => {
                self.stage = Stage::Probing;
                port.connected();
                connection.queue(&Packet::PingReq)
            }
            (Stage::Asking, None) => {
                self.stage = Stage::Carrying;
                port.connected();
                Ok(())
            }
            (Stage::Asked, _) if self.answer_by.is_some_and(|by| by <= now) => {
                Err(ClientError::Timeout { what: "SUBACK", waited: ATTEMPT_PAUSE_MAX })
            }
            (Stage::Asked | Stage::Probing | Stage::Carrying, _) => Ok(()),
        }
    }

    fn send(
        &mut self,
        connection: &mut Connection,
        port: &Port<'_>,
        now: Instant,
    ) -> Result<(), ClientError> {
        while let Some(packet_id) = port.next_release() {
            if self.bounds.qos == QoS::ExactlyOnce {
                self.inflight.entry(packet_id).or_insert(None);
                connection.queue(&Packet::PubRel(acknowledgement(packet_id)))?;
            } else {
                port.released(packet_id);
            }
        }
        let window = if self.suspicion.messages > 0 { 1 } else { self.bounds.inflight };
        while self.schedule.may_send(now)
            && self.inflight.len() < window
            && !connection.is_congested()
            && let Some((ticket, message)) = port.next()
        {
            self.schedule.sent(now);
            match self.packet(message, now) {
                Ok((packet, Some(packet_id))) => {
                    connection.queue(&packet)?;
                    self.inflight.insert(packet_id, Some(ticket));
                }
                Ok((packet, None)) => {
                    connection.queue(&packet)?;
                    port.settle(ticket, Fate::Taken);
                }
                Err(fate) => port.settle(ticket, fate),
            }
        }
        Ok(())
    }

    /// The PUBLISH for the remote with its packet identifier, or why there is none.
    fn packet(&mut self, message: Outgoing, now: Instant) -> Result<(Packet, Option<PacketId>), Fate> {
        let Outgoing { topic, qos, dup, is_resent, retain, id, via, link, event, mut properties, payload } =
            message;
        let unfit = |why| Fate::Refused(Cause::Template, why);
        let mapped = match event {
            Some((tag, _)) => Some((topic.as_str().to_owned(), tag.qos)),
            None => self.bridge.outbound().find_map(|rule| Some((rule.to_remote(&topic)?, rule.qos))),
        };
        let (remote, most) =
            mapped.ok_or_else(|| unfit("no topic of the flow matches it any more".to_owned()))?;
        let remote = topic_name(&remote).map_err(unfit)?;
        if let Some(most) = self.bridge.payload_bytes_max.filter(|most| payload.len() > *most as usize) {
            return Err(Fate::Refused(
                Cause::Size,
                format!("its payload has {} bytes, and the remote takes {most}", payload.len()),
            ));
        }
        if self
            .bounds
            .cluster
            .as_ref()
            .is_some_and(|cluster| property::has_passed(via.as_str(), cluster.as_str()))
        {
            return Err(Fate::Looped);
        }
        if !is_resent && self.link.sends_copy(link.as_ref().map(Text::as_str), topic.as_str(), &payload, now)
        {
            return Err(Fate::Looped);
        }
        if self.gets_echoes() && self.bridge.inbound().any(|rule| rule.remote.matches(&remote)) {
            self.echoes.expect(Content::of(remote.as_str(), &payload), now);
        }
        let level = qos.level().min(most).min(self.bounds.qos);
        let qos = qos.packet_id().map_or(PublishQoS::AtMostOnce, |packet_id| publish_qos(level, packet_id));
        // An event is a new message, and has not been anywhere.
        let has_properties =
            event.is_none() && (self.bridge.version == ProtocolVersion::V5 || self.bridge.is_hub());
        let properties = has_properties.then(|| {
            properties.user_properties.push((Text::from_static(VIA), via));
            properties.user_properties.extend(id.map(|id| (Text::from_static(ID), id)));
            Box::new(properties)
        });
        let (dup, retain) = (dup && level != QoS::AtMostOnce, retain && self.bounds.retains);
        let publish = Publish { dup, qos, retain, topic: Some(remote), properties, payload };
        let packet = Packet::Publish(cloud::outbound(self.bridge, publish).map_err(unfit)?);
        let bytes = quorate_codec::encoded_len(&packet, self.bridge.version)
            .map_err(|error| Fate::Refused(Cause::Size, error.to_string()))?;
        match self.bounds.packet_bytes {
            Some(most) if bytes > most as usize => Err(Fate::Refused(
                Cause::Size,
                format!("its packet has {bytes} bytes, and the remote takes {most}"),
            )),
            Some(_) | None => Ok((packet, qos.packet_id())),
        }
    }

    /// Whether the remote sends back what the bridge publishes.
    fn gets_echoes(&self) -> bool {
        self.bridge.version != ProtocolVersion::V5 && !self.bridge.bridge_bit && !self.bridge.is_hub()
    }
}

/// Whether a reason is about the remote's state, and not about a message.
fn is_passing(reason: ReasonCode) -> bool {
    !matches!(
        reason,
        ReasonCode::UNSPECIFIED_ERROR
            | ReasonCode::MALFORMED_PACKET
            | ReasonCode::PROTOCOL_ERROR
            | ReasonCode::IMPLEMENTATION_SPECIFIC_ERROR
            | ReasonCode::NOT_AUTHORIZED
            | ReasonCode::TOPIC_NAME_INVALID
            | ReasonCode::PACKET_TOO_LARGE
            | ReasonCode::PAYLOAD_FORMAT_INVALID
            | ReasonCode::RETAIN_NOT_SUPPORTED
            | ReasonCode::QOS_NOT_SUPPORTED
    )
}
