//! The cluster's side of a bridge, as a state machine: packets of the cluster and news of the remote in, packets for the cluster out.
//!
//! Owns: what is acknowledged when; what becomes a dead letter; the properties that keep a message from entering a cluster twice.
//! Does not: read or write, or know the remote's protocol.
//! Invariants: the cluster hears PUBACK or PUBREC only when the remote has the message or its dead letter is durable; the remote's
//! messages are confirmed in order, each when it or its dead letter is durable; a dead letter never becomes another one.

use std::collections::VecDeque;

use bytes::Bytes;
use quorate_api::flows::{Cause, FlowCounts, Trouble};
use quorate_client::{acknowledgement, name, publish_packet, topic_name};
use quorate_codec::{
    Ack, Packet, PacketId, Publish, PublishProperties, PublishQoS, ReasonCode, Text, TopicName,
};
use sha2::{Digest, Sha256};
use tokio::time::Instant;

use super::answers::Answers;
use super::lanes::{Lanes, Step};
use super::limits::ONCE_IDENTIFIER_BYTES_MAX;
use super::outbox::{Next, Outbox, Outgoing, Ticket};
use super::retries::Retries;
use super::uplink::{Care, Note, Uplink};
use crate::definition::{Identifier, Once};
use crate::letter::{self, Letter};
use crate::property::{self, EVENT, ID, LINK, ONCE, POSITION, VIA};
use crate::publisher::Tag;
use crate::writer::Session;

/// What a relay needs to know of its flow and its connection.
pub struct Terms {
    pub flow: String,
    pub session: Session,
    pub once: Option<Once>,
    /// The cluster's Receive Maximum.
    pub receive_max: u16,
    /// The cluster's Maximum Packet Size.
    pub packet_bytes_max: u32,
    /// Whether the courier finishes exchanges of QoS 2 with the remote.
    pub hands_through: bool,
    /// Set for a publisher.
    pub retries: Option<Retries>,
}

/// A message from the remote.
#[derive(Clone, PartialEq, Debug)]
pub struct Incoming {
    /// Its topic in the cluster. It need not be valid.
    pub topic: String,
    /// How to publish it.
    pub care: Care,
    /// Whether the remote has marked it as a repeat.
    pub dup: bool,
    /// Its RETAIN flag.
    pub retain: bool,
    /// Its `message-id`, if its protocol has one.
    pub message_id: Option<String>,
    /// Its properties, with `quorate-via` if it has that.
    pub properties: PublishProperties,
    /// Its payload.
    pub payload: Bytes,
}

/// What became of a message for the remote.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Fate {
    /// The remote has it.
    Taken,
    /// The remote refuses it, for this reason. A bridge makes it a dead letter, and a publisher tries it again.
    Refused(Cause, String),
    /// It is a copy of a message that the remote has had.
    Looped,
}

/// What is to become of a message from the remote.
#[derive(Clone, PartialEq, Debug)]
pub enum Arrival {
    /// It enters the cluster, unless it has been there or the cluster cannot take it.
    New(Incoming),
    /// It becomes a dead letter, for this reason.
    Unfit(Incoming, String),
    /// It is a copy of a message that the cluster has had.
    Looped,
    /// None of the bridge's topics matches it.
    LeftOut,
}

/// What follows when an entry of the uplink is finished.
struct Then {
    /// The attempt whose courier waits to hear of it.
    confirms: Option<u64>,
    /// The cluster's message for which it is the dead letter.
    acknowledges: Option<PublishQoS>,
    outcome: Outcome,
    /// Whether the message had QoS 0, so that nobody sends it again.
    is_only_copy: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Outcome {
    Received,
    Repeated,
    Dead,
    Looped,
    LeftOut,
    /// It is the claim on the first message of this resource.
    Claimed(u64),
}

pub struct Relay {
    terms: Terms,
    cluster: Text,
    link: Text,
    dead_topic: TopicName,
    retry_topic: String,
    outbox: Outbox,
    /// A publisher's messages. The outbox has only those that are cleared.
    pub lanes: Option<Lanes>,
    pub is_connected: bool,
    uplink: Uplink<Then>,
    answers: Answers,
    /// The cluster's PUBRELs that wait for the remote, and those that it has been sent.
    releases: [VecDeque<PacketId>; 2],
    /// The cluster's PUBCOMPs.
    completed: VecDeque<PacketId>,
    attempt: u64,
    confirmed: usize,
    has_progressed: bool,
    /// Why the cluster refused the last message.
    refusal: Option<String>,
    pub counts: FlowCounts,
}

impl Relay {
    pub fn new(terms: Terms) -> Relay {
        let text = |string: String| property::text(&string, usize::from(u16::MAX));
        Relay {
            cluster: text(terms.session.history.to_string()),
            link: text(format!("flow/{}", terms.flow)),
            dead_topic: topic_name(&letter::topic(&terms.flow)).expect("the name of a flow is a valid level"),
            retry_topic: letter::retry_topic(&terms.flow),
            outbox: Outbox::default(),
            lanes: terms.retries.clone().map(Lanes::new),
            is_connected: false,
            uplink: Uplink::new(terms.receive_max),
            answers: Answers::default(),
            releases: Default::default(),
            completed: VecDeque::new(),
            attempt: 0,
            confirmed: 0,
            has_progressed: false,
            refusal: None,
            counts: FlowCounts::default(),
            terms,
        }
    }

    /// A packet has come from the cluster.
    ///
    /// # Errors
    /// What the cluster did wrong.
    pub fn handle(&mut self, packet: Packet, now: Instant) -> Result<(), String> {
        match packet {
            Packet::Publish(publish) => self.deliver(publish, now)?,
            Packet::PubAck(ack) | Packet::PubRec(ack) => {
                self.answered(&ack, now)?;
                if ack.reason.is_failure() {
                    self.forget_stale();
                }
            }
            Packet::PubRel(ack) if self.terms.hands_through => {
                self.lanes.iter_mut().for_each(|lanes| lanes.released(ack.packet_id));
                self.releases[0].push_back(ack.packet_id);
            }
            Packet::PubRel(ack) => self.complete(ack.packet_id),
            Packet::PubComp(ack) => {
                self.uplink.completed(ack.packet_id);
                self.completed.push_back(ack.packet_id);
            }
            Packet::PingResp => {}
            other => return Err(format!("{} came to a flow's worker", name(&other))),
        }
        self.finish();
        Ok(())
    }

    /// The next packet for the cluster.
    pub fn poll(&mut self, now: Instant) -> Option<Packet> {
        self.claim(now);
        let packet = self.answers.poll(self.outbox.is_answered(), now).or_else(|| self.uplink.poll(now));
        self.finish();
        packet
    }

    /// When to poll again at the latest.
    pub fn deadline(&self, now: Instant) -> Option<Instant> {
        let retry_at = self.lanes.as_ref().and_then(|lanes| lanes.deadline(now));
        [self.uplink.deadline(now), self.answers.deadline(now), retry_at].into_iter().flatten().min()
    }

    /// The remote is reached.
    pub fn connected(&mut self, now: Instant) {
        self.lanes.iter_mut().for_each(|lanes| lanes.connected(now));
        self.counts.connects += u64::from(!std::mem::replace(&mut self.is_connected, true));
    }

    /// Why messages cannot enter the cluster at present.
    pub fn refusal(&self) -> Option<&str> {
        self.refusal.as_deref().filter(|_| self.uplink.is_refused())
    }

    /// The next message for the remote.
    pub fn next(&mut self, now: Instant) -> Option<(Ticket, Outgoing)> {
        loop {
            match self.outbox.next(now)? {
                Next::Send(ticket, message) => return Some((ticket, message)),
                Next::Expired(message) => self.leave_out(message.qos),
            }
        }
    }

    pub fn settle(&mut self, ticket: Ticket, fate: Fate, now: Instant) {
        let Some(message) = self.outbox.settle(ticket) else { return };
        self.has_progressed = true;
        match fate {
            Fate::Taken => self.counts.sent += 1,
            Fate::Looped => self.counts.looped += 1,
            Fate::Refused(cause, reason) => {
                self.counts.refusals += 1;
                return match &mut self.lanes {
                    Some(lanes) => lanes.refused(message.qos, Trouble { cause, message: reason }, now),
                    None => self.bury(message, reason),
                };
            }
        }
        self.acknowledge(message.qos);
    }

    /// The next PUBREL for the remote.
    pub fn next_release(&mut self) -> Option<PacketId> {
        let packet_id = self.releases[0].pop_front()?;
        self.releases[1].push_back(packet_id);
        Some(packet_id)
    }

    /// The remote has answered a PUBREL. An answer to none is ignored: it could end an exchange that has only begun.
    pub fn released(&mut self, packet_id: PacketId) {
        if let Some(at) = self.releases[1].iter().position(|sent| *sent == packet_id) {
            self.releases[1].remove(at);
            self.complete(packet_id);
        }
    }

    /// Whether more messages of the remote are welcome.
    pub fn has_room(&self) -> bool {
        self.uplink.has_room()
    }

    pub fn bring(&mut self, arrival: Arrival) {
        let is_only_copy = matches!(
            &arrival,
            Arrival::New(message) | Arrival::Unfit(message, _) if message.care == Care::AtMostOnce
        );
        let (publish, care, outcome) = match arrival {
            Arrival::New(message) if self.has_been_here(&message) => {
                (None, Care::AtMostOnce, Outcome::Looped)
            }
            Arrival::New(message) => match self.publish_of(&message) {
                Ok((publish, care)) => (Some(publish), care, Outcome::Received),
                Err(reason) => return self.bring(Arrival::Unfit(message, reason)),
            },
            Arrival::Unfit(Incoming { topic, retain, properties, payload, .. }, reason) => {
                let letter = Letter {
                    topic,
                    reason,
                    is_inbound: true,
                    id: None,
                    retain,
                    is_cut: false,
                    properties,
                    payload,
                };
                (Some(self.letter(letter)), Care::AtLeastOnce, Outcome::Dead)
            }
            Arrival::Looped => (None, Care::AtMostOnce, Outcome::Looped),
            Arrival::LeftOut => (None, Care::AtMostOnce, Outcome::LeftOut),
        };
        let then = Then { confirms: Some(self.attempt), acknowledges: None, outcome, is_only_copy };
        self.uplink.push(publish, care, then);
        self.finish();
    }

    /// Whether a message names this cluster among those that it has left.
    pub fn has_been_here(&self, message: &Incoming) -> bool {
        let mut vias = message.properties.user_properties.iter().filter(|(name, _)| name.as_str() == VIA);
        vias.any(|(_, via)| property::has_passed(via.as_str(), self.cluster.as_str()))
    }

    /// How many more of the remote's messages may be acknowledged, oldest first.
    pub fn take_confirmed(&mut self) -> usize {
        std::mem::take(&mut self.confirmed)
    }

    /// The remote has sent PUBREL.
    pub fn release(&mut self, packet_id: PacketId) {
        self.uplink.release(packet_id);
    }

    /// The next PUBCOMP for the remote.
    pub fn next_completed(&mut self) -> Option<PacketId> {
        self.completed.pop_front()
    }

    pub fn write_note(&mut self, note: Note) {
        self.uplink.write_note(note);
    }

    pub fn is_note_written(&self) -> bool {
        self.uplink.is_note_written()
    }

    /// The connection to the remote has ended. Returns whether it has carried anything.
    pub fn rewind(&mut self) -> bool {
        self.counts.qos0_dropped += self.outbox.rewind();
        self.counts.connect_failures += u64::from(!self.is_connected);
        self.counts.disconnects += u64::from(std::mem::take(&mut self.is_connected));
        if let Some(lanes) = &mut self.lanes {
            lanes.rewind();
            self.outbox.forget_waiting();
        }
        let [waiting, sent] = &mut self.releases;
        sent.drain(..).rev().for_each(|packet_id| waiting.push_front(packet_id));
        self.completed.clear();
        (self.attempt, self.confirmed) = (self.attempt + 1, 0);
        self.forget_stale();
        self.finish();
        std::mem::take(&mut self.has_progressed)
    }

    /// The connection to the cluster is over.
    pub fn end(&mut self) {
        self.answers.flush();
        self.counts.disconnects += u64::from(std::mem::take(&mut self.is_connected));
        self.counts.qos0_dropped += self.outbox.rewind() + self.outbox.qos0_waiting();
        self.forget_unsent(|_| true);
    }

    fn deliver(&mut self, publish: Publish, now: Instant) -> Result<(), String> {
        let Publish { dup, qos, mut retain, topic, properties, mut payload } = publish;
        let mut topic = topic.ok_or("a message has no topic")?;
        let mut properties = properties.map(|properties| *properties).unwrap_or_default();
        let mut id = None;
        if qos != PublishQoS::AtMostOnce {
            let first = properties.user_properties.first().filter(|(name, _)| name.as_str() == POSITION);
            let position = first.ok_or("a message has no position")?.1.as_str();
            id = Text::parse(&format!(
                "{}-{}-{position}",
                self.cluster.as_str(),
                self.terms.session.partition
            ))
            .ok();
        }
        if topic.as_str() == self.retry_topic && self.lanes.is_none() {
            let letter =
                Letter::read(properties, payload).filter(|letter| letter.why_not_retried().is_none());
            let Some((Ok(original), letter)) = letter.map(|letter| (topic_name(&letter.topic), letter))
            else {
                self.leave_out(qos);
                return Ok(());
            };
            (topic, id, retain, properties, payload) =
                (original, letter.id.or(id), letter.retain, letter.properties, letter.payload);
        }
        let mut take = |name| property::take(&mut properties.user_properties, name);
        let (link, via, position, _) = (take(LINK), take(VIA), take(POSITION), take(ID));
        let event = if self.lanes.is_some() {
            let tag: Tag = take(EVENT).unwrap_or_default().as_str().parse()?;
            Some((
                tag,
                position.unwrap_or_default().as_str().parse().map_err(|_| "a message has no position")?,
            ))
        } else {
            None
        };
        // Another broker's bridge has brought it back. The cluster takes that like any client's message, but here it stops.
        if via.as_ref().is_some_and(|via| property::has_passed(via.as_str(), self.cluster.as_str())) {
            self.counts.looped += 1;
            self.acknowledge(qos);
            return Ok(());
        }
        let via = property::passing(via.as_ref(), &self.cluster);
        let message =
            Outgoing { topic, qos, dup, is_resent: false, retain, id, via, link, event, properties, payload };
        match self.lanes.as_mut().zip(event) {
            Some((lanes, (tag, _))) => lanes.push(tag.resource, message),
            None => self.counts.qos0_dropped += u64::from(!self.outbox.push(message, now)),
        }
        Ok(())
    }

    /// Asks the partition about the events whose turn has come.
    fn claim(&mut self, now: Instant) {
        let Some(lanes) = self.lanes.as_mut().filter(|_| self.is_connected) else { return };
        for (tag, position) in lanes.claims(now).filter_map(|message| message.event) {
            let topic = topic_name("$flow/claim").expect("it is a valid topic name");
            let claim = format!("{} {position} {}", tag.resource, tag.is_replaceable);
            let outcome = Outcome::Claimed(tag.resource);
            let then = Then { confirms: None, acknowledges: None, outcome, is_only_copy: false };
            self.uplink.push(
                Some(publish_packet(topic, claim.into(), PublishQoS::AtMostOnce)),
                Care::AtLeastOnce,
                then,
            );
        }
    }

    fn judged(&mut self, resource: u64, verdict: &str, now: Instant) {
        match self.lanes.as_mut().and_then(|lanes| lanes.judged(resource, verdict, now)) {
            Some(Step::Send(message)) => _ = self.outbox.push(message, now),
            Some(Step::Skip(qos)) => self.leave_out(qos),
            Some(Step::Bury(message, reason)) => self.bury(message, reason),
            None => {}
        }
    }

    fn answered(&mut self, ack: &Ack, now: Instant) -> Result<(), String> {
        let Some(entry) = self.uplink.answered(ack, now)? else { return Ok(()) };
        let words = ack.reason_string.as_ref().map_or("", Text::as_str);
        if let Outcome::Claimed(resource) = entry.then.outcome {
            if ack.reason.is_failure() {
                return Err(format!("a claim was refused: {}", ack.reason));
            }
            self.judged(resource, words, now);
            return Ok(());
        }
        let is_message = entry.then.outcome == Outcome::Received;
        match ack.reason {
            reason if !reason.is_failure() => {
                if is_message && words == "repeated" {
                    entry.then.outcome = Outcome::Repeated;
                }
            }
            ReasonCode::NOT_AUTHORIZED
            | ReasonCode::TOPIC_NAME_INVALID
            | ReasonCode::PAYLOAD_FORMAT_INVALID
                if is_message =>
            {
                let Some(Publish { retain, topic, properties, payload, .. }) = entry.publish.take() else {
                    return Ok(());
                };
                let letter = Letter {
                    topic: topic.map(|topic| topic.as_str().to_owned()).unwrap_or_default(),
                    reason: format!("the cluster refused it: {}", ack.reason),
                    is_inbound: true,
                    id: None,
                    retain,
                    is_cut: false,
                    properties: properties.map(|properties| *properties).unwrap_or_default(),
                    payload,
                };
                entry.publish = Some(letter.into_publish(&self.dead_topic, self.terms.packet_bytes_max));
                (entry.care, entry.then.outcome) = (Care::AtLeastOnce, Outcome::Dead);
            }
            reason if is_message => {
                self.refusal = Some(format!("the cluster has no room for the remote's messages ({reason})"));
            }
            reason => {
                let flow = &self.terms.flow;
                let mend = format!("`quorate flow dead list {flow}` shows those that it keeps");
                self.refusal = Some(format!("the cluster has no room for a dead letter ({reason}); {mend}"));
            }
        }
        Ok(())
    }

    /// Gives up what earlier attempts have brought and the cluster does not have. The remote sends that again, but for QoS 0.
    fn forget_stale(&mut self) {
        let current = self.attempt;
        self.forget_unsent(|then| then.confirms.is_some_and(|attempt| attempt != current));
    }

    fn forget_unsent(&mut self, is_stale: impl Fn(&Then) -> bool) {
        self.uplink.forget_unsent(|then| {
            self.counts.qos0_dropped += u64::from(then.is_only_copy && is_stale(then));
            is_stale(then)
        });
    }

    /// Acts on the entries of the uplink that are finished.
    fn finish(&mut self) {
        while let Some(Then { confirms, acknowledges, outcome, .. }) = self.uplink.pop_finished() {
            let counts = &mut self.counts;
            *match outcome {
                Outcome::Received => &mut counts.received,
                Outcome::Repeated => &mut counts.repeated,
                Outcome::Dead => &mut counts.dead,
                Outcome::Looped => &mut counts.looped,
                Outcome::LeftOut => &mut counts.left_out,
                Outcome::Claimed(_) => continue,
            } += 1;
            if confirms == Some(self.attempt) {
                (self.confirmed, self.has_progressed) = (self.confirmed + 1, true);
            }
            if let Some(qos) = acknowledges {
                self.acknowledge(qos);
            }
        }
    }

    fn acknowledge(&mut self, qos: PublishQoS) {
        self.lanes.iter_mut().for_each(|lanes| lanes.acknowledged(qos));
        match qos {
            PublishQoS::AtMostOnce => {}
            PublishQoS::AtLeastOnce(packet_id) => {
                self.answers.push(Packet::PubAck(acknowledgement(packet_id)))
            }
            PublishQoS::ExactlyOnce(packet_id) => {
                self.answers.push(Packet::PubRec(acknowledgement(packet_id)))
            }
        }
    }

    fn complete(&mut self, packet_id: PacketId) {
        self.lanes.iter_mut().for_each(|lanes| lanes.completed(packet_id));
        self.answers.push(Packet::PubComp(acknowledgement(packet_id)));
    }

    fn leave_out(&mut self, qos: PublishQoS) {
        self.counts.left_out += 1;
        self.acknowledge(qos);
    }

    fn bury(
        &mut self,
        Outgoing { topic, qos, retain, id, via, mut properties, payload, .. }: Outgoing,
        reason: String,
    ) {
        // Two bridges would hand it to each other for ever. Its own flow still keeps it.
        if letter::is_letter(topic.as_str(), &properties) {
            return self.leave_out(qos);
        }
        if qos == PublishQoS::AtMostOnce && !self.uplink.has_room() {
            self.counts.qos0_dropped += 1;
            return;
        }
        // It has not left this cluster, which is the last in the list.
        let earlier = via.as_str().rsplit_once(',').and_then(|(earlier, _)| Text::parse(earlier).ok());
        properties.user_properties.extend(earlier.map(|earlier| (Text::from_static(VIA), earlier)));
        let topic = topic.as_str().to_owned();
        let letter = self.letter(Letter {
            topic,
            reason,
            is_inbound: false,
            id,
            retain,
            is_cut: false,
            properties,
            payload,
        });
        self.uplink.push(
            Some(letter),
            Care::AtLeastOnce,
            Then {
                confirms: None,
                acknowledges: Some(qos),
                outcome: Outcome::Dead,
                is_only_copy: qos == PublishQoS::AtMostOnce,
            },
        );
    }

    fn letter(&self, letter: Letter) -> Publish {
        letter.into_publish(&self.dead_topic, self.terms.packet_bytes_max)
    }

    /// The PUBLISH for a message of the remote, or why there can be none.
    fn publish_of(&self, message: &Incoming) -> Result<(Publish, Care), String> {
        let topic = Text::parse(&message.topic).map_err(|error| error.to_string());
        let topic = topic.and_then(|text| TopicName::new(text).map_err(|error| error.to_string()));
        let topic = topic.map_err(|why| format!("its topic is not valid: {why}"))?;
        if topic.is_dollar() {
            return Err("its topic begins with `$`".to_owned());
        }
        let mut properties = PublishProperties {
            topic_alias: None,
            subscription_identifiers: Vec::new(),
            ..message.properties.clone()
        };
        properties.user_properties.retain(|(name, _)| ![ONCE, LINK, POSITION].contains(&name.as_str()));
        properties.user_properties.push((Text::from_static(LINK), self.link.clone()));
        let mut care = message.care;
        if let Some(once) = self.terms.once.as_ref().and_then(|once| once_value(once, message)) {
            properties.user_properties.insert(0, (Text::from_static(ONCE), once));
            care = if care == Care::AtMostOnce { Care::AtLeastOnce } else { care };
        }
        let publish = Publish {
            dup: message.dup,
            qos: PublishQoS::AtMostOnce,
            retain: message.retain,
            topic: Some(topic),
            properties: Some(Box::new(properties)),
            payload: message.payload.clone(),
        };
        Ok((letter::fitting(publish, self.terms.packet_bytes_max)?, care))
    }
}

/// The value of `quorate-once` for a message; `None` if it has no identifier.
fn once_value(once: &Once, message: &Incoming) -> Option<Text> {
    let find = |name| property::find(&message.properties.user_properties, name).map(Text::as_str);
    let hash = |parts: &[&[u8]]| {
        let digest = parts.iter().fold(Sha256::new(), |hash, part| hash.chain_update(part)).finalize();
        format!("#{}", data_encoding::BASE64_NOPAD.encode(&digest))
    };
    let given = match &once.by {
        Identifier::MessageId => {
            message.message_id.as_deref().or_else(|| find("message-id")).or_else(|| find(ID))?
        }
        Identifier::Property(name) => find(name)?,
        Identifier::Content => &hash(&[message.topic.as_bytes(), b"\0", &message.payload]),
    };
    let is_plain =
        given.len() <= ONCE_IDENTIFIER_BYTES_MAX && given.bytes().all(|byte| byte.is_ascii_graphic());
    let identifier = if is_plain { given } else { &hash(&[given.as_bytes()]) };
    Text::parse(&format!("{}:{identifier}", once.lifetime_s)).ok().filter(|_| !given.is_empty())
}

#[cfg(test)]
mod tests;
