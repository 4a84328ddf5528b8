//! An MQTT 5 client that finishes every exchange, whatever happens to its broker: it connects again, and repeats what was not answered.
//!
//! Owns: a thread, a durable session, and all messages that have arrived. Does not: hide a broker's mistake: a message of QoS 2 is
//! dropped as a repeat only while its packet identifier is unreleased. Spec: MQTT 5, 4.3 and 4.4.

use std::collections::{BTreeSet, VecDeque};
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use bytes::BytesMut;
use quorate_codec::{
    Ack, Limits, Packet, PacketId, ProtocolVersion, Publish, PublishQoS, QoS, ReasonCode, RetainHandling,
    Role, Subscribe, SubscriptionOptions, Text, TopicFilter, TopicName, decode, encode,
};

use crate::raw::Connect;
use crate::{pause, wait_for};

/// How long the thread waits for its broker before it looks for new messages to publish.
const LOOK_EVERY: Duration = Duration::from_millis(5);

/// Unanswered publishes, if the broker allows as many.
const WINDOW_MAX: u16 = 1000;

/// With more exchanges between PUBREC and PUBCOMP, a restarted Mosquitto repeats messages of QoS 2. It may send more all the same.
const RECEIVE_MAX: u16 = 20;

/// A client with a thread of its own.
pub struct Device {
    shared: Arc<Mutex<Shared>>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Default)]
struct Shared {
    unsent: VecDeque<(Publish, QoS)>,
    /// Publishes that are unsent or unfinished.
    open: usize,
    refused: Vec<ReasonCode>,
    received: Vec<Publish>,
    connections: usize,
    is_ready: bool,
    is_dropped: bool,
}

/// What outlives a connection.
struct Session {
    shared: Arc<Mutex<Shared>>,
    connect: Connect,
    /// Until the broker has acknowledged it.
    subscribe: Option<Subscribe>,
    /// The last packet of each unfinished publish, oldest first.
    inflight: VecDeque<(PacketId, Packet)>,
    unreleased: BTreeSet<PacketId>,
    /// The unreleased messages of this connection, oldest first. The first Receive Maximum of them have their PUBREC.
    arrived: VecDeque<PacketId>,
    last_id: PacketId,
    window: usize,
}

/// A message without properties.
///
/// # Panics
/// When the topic is not valid.
pub fn message(topic: &str, payload: impl Into<Vec<u8>>) -> Publish {
    let topic = Text::parse(topic).ok().and_then(|text| TopicName::new(text).ok());
    assert!(topic.is_some(), "a valid topic");
    Publish {
        dup: false,
        qos: PublishQoS::AtMostOnce,
        retain: false,
        topic,
        properties: None,
        payload: payload.into().into(),
    }
}

/// The first user property of a message with this name.
pub fn property<'a>(message: &'a Publish, wanted: &str) -> Option<&'a str> {
    let properties = &message.properties.as_ref()?.user_properties;
    properties.iter().find(|(name, _)| name.as_str() == wanted).map(|(_, value)| value.as_str())
}

impl Device {
    /// Connects to one of these ports on loopback, and subscribes with QoS 2 and Retain As Published. Returns when that is done.
    ///
    /// # Errors
    /// When that does not happen in time.
    pub fn start(client_id: &str, ports: &[u16], filters: &[&str]) -> Result<Device> {
        Device::start_with(client_id, ports, filters, RECEIVE_MAX)
    }

    /// The same with another Receive Maximum.
    ///
    /// # Errors
    /// As for [`Device::start`].
    pub fn start_with(client_id: &str, ports: &[u16], filters: &[&str], receive_max: u16) -> Result<Device> {
        let options = SubscriptionOptions {
            qos: QoS::ExactlyOnce,
            no_local: false,
            retain_as_published: true,
            retain_handling: RetainHandling::Always,
        };
        let filters = filters.iter().map(|filter| Ok((TopicFilter::new(Text::parse(filter)?)?, options)));
        let filters: Vec<_> = filters.collect::<Result<_>>()?;
        let subscribe =
            Subscribe { packet_id: PacketId::MAX, identifier: None, user_properties: Vec::new(), filters };
        let (shared, ports) = (Arc::<Mutex<Shared>>::default(), ports.to_vec());
        let mut session = Session {
            shared: shared.clone(),
            connect: Connect { receive_max, ..Connect::durable(client_id) },
            subscribe: Some(subscribe).filter(|subscribe| !subscribe.filters.is_empty()),
            inflight: VecDeque::new(),
            unreleased: BTreeSet::new(),
            arrived: VecDeque::new(),
            last_id: PacketId::MAX,
            window: 0,
        };
        let run = move || {
            for port in ports.iter().cycle() {
                if session.converse(*port).is_ok() || lock(&session.shared).is_dropped {
                    return;
                }
                pause();
            }
        };
        let device = Device { shared, thread: Some(std::thread::spawn(run)) };
        wait_for(&format!("{client_id} to connect"), || lock(&device.shared).is_ready.then_some(()))?;
        Ok(device)
    }

    /// Publishes a message after all earlier ones, without waiting.
    pub fn publish(&self, message: Publish, qos: QoS) {
        let mut shared = lock(&self.shared);
        shared.unsent.push_back((message, qos));
        shared.open += 1;
    }

    /// How many of its publishes are not finished.
    pub fn open(&self) -> usize {
        lock(&self.shared).open
    }

    /// Waits until all its publishes are finished.
    ///
    /// # Errors
    /// When that does not happen in time, or the broker has refused one.
    pub fn wait_published(&self) -> Result<()> {
        wait_for("publishes to be finished", || (self.open() == 0).then_some(()))?;
        let refused = &lock(&self.shared).refused;
        ensure!(
            refused.is_empty(),
            "{} publishes were refused, the first with {:?}",
            refused.len(),
            refused.first()
        );
        Ok(())
    }

    /// How many of its connections were accepted.
    pub fn connections(&self) -> usize {
        lock(&self.shared).connections
    }

    /// How many messages have arrived.
    pub fn count(&self) -> usize {
        lock(&self.shared).received.len()
    }

    /// The messages that have arrived.
    pub fn received(&self) -> Vec<Publish> {
        lock(&self.shared).received.clone()
    }

    /// The same as lines `TOPIC PAYLOAD`.
    pub fn lines(&self) -> Vec<String> {
        let line = |message: &Publish| {
            let topic = message.topic.as_ref().map_or("", TopicName::as_str);
            format!("{topic} {}", String::from_utf8_lossy(&message.payload))
        };
        lock(&self.shared).received.iter().map(line).collect()
    }

    /// Waits until at least so many messages have arrived, and returns all.
    ///
    /// # Errors
    /// When that does not happen in time.
    pub fn wait_received(&self, count: usize) -> Result<Vec<Publish>> {
        let waited =
            wait_for(&format!("{count} messages"), || (self.count() >= count).then(|| self.received()));
        waited.with_context(|| format!("{} have arrived", self.count()))
    }
}

impl Drop for Device {
    fn drop(&mut self) {
        lock(&self.shared).is_dropped = true;
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

impl Session {
    /// One connection. It ends without an error only when the device is dropped.
    fn converse(&mut self, port: u16) -> Result<()> {
        let mut stream = TcpStream::connect(("127.0.0.1", port))?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(LOOK_EVERY))?;
        let (mut incoming, mut buffer) = (BytesMut::new(), vec![0; 1 << 16]);
        let mut outgoing = BytesMut::from(&self.connect.encode()[..]);
        self.window = 0;
        self.arrived.clear();
        while !lock(&self.shared).is_dropped {
            while let Some(packet) =
                decode(&mut incoming, ProtocolVersion::V5, Role::Server, &Limits::of_protocol())?
            {
                for answer in self.handle(packet)? {
                    encode(&answer, ProtocolVersion::V5, &mut outgoing)?;
                }
            }
            while let Some(packet) = self.next_publish() {
                encode(&packet, ProtocolVersion::V5, &mut outgoing)?;
            }
            stream.write_all(&outgoing.split())?;
            match stream.read(&mut buffer) {
                Ok(0) => bail!("the broker has closed the connection"),
                Ok(read) => incoming.extend_from_slice(buffer.get(..read).unwrap_or_default()),
                Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    fn handle(&mut self, packet: Packet) -> Result<Vec<Packet>> {
        let ack = |packet_id| Ack {
            packet_id,
            reason: ReasonCode::SUCCESS,
            reason_string: None,
            user_properties: Vec::new(),
        };
        let mut shared = lock(&self.shared);
        let (mut answers, receive_max) = (Vec::new(), usize::from(self.connect.receive_max));
        match packet {
            Packet::ConnAck(connack) => {
                ensure!(!connack.reason.is_failure(), "refused with {}", connack.reason);
                self.window = connack
                    .properties
                    .receive_max
                    .map_or(WINDOW_MAX, |most| most.get().min(WINDOW_MAX))
                    .into();
                shared.connections += 1;
                shared.is_ready = self.subscribe.is_none();
                answers.extend(self.subscribe.clone().map(Packet::Subscribe));
                answers.extend(self.inflight.iter().map(|(_, packet)| packet.clone()));
            }
            Packet::SubAck(_) => (self.subscribe, shared.is_ready) = (None, true),
            Packet::Publish(publish) => {
                let (is_new, answer) = match publish.qos {
                    PublishQoS::AtMostOnce => (true, None),
                    PublishQoS::AtLeastOnce(id) => (true, Some(Packet::PubAck(ack(id)))),
                    PublishQoS::ExactlyOnce(id) => {
                        self.arrived.push_back(id);
                        let has_place = self.arrived.len() <= receive_max;
                        (self.unreleased.insert(id), has_place.then(|| Packet::PubRec(ack(id))))
                    }
                };
                shared.received.extend(is_new.then_some(publish));
                answers.extend(answer);
            }
            Packet::PubRel(Ack { packet_id, .. }) => {
                self.unreleased.remove(&packet_id);
                answers.push(Packet::PubComp(ack(packet_id)));
                if let Some(at) = self.arrived.iter().position(|id| *id == packet_id) {
                    self.arrived.remove(at);
                    answers.extend(self.arrived.get(receive_max - 1).map(|id| Packet::PubRec(ack(*id))));
                }
            }
            Packet::PubRec(Ack { packet_id, reason, .. }) if !reason.is_failure() => {
                let found = self
                    .inflight
                    .iter_mut()
                    .find(|(id, _)| *id == packet_id)
                    .context("a PUBREC for nothing")?;
                found.1 = Packet::PubRel(ack(packet_id));
                answers.push(found.1.clone());
            }
            Packet::PubAck(last) | Packet::PubRec(last) | Packet::PubComp(last) => {
                if let Some(at) = self.inflight.iter().position(|(id, _)| *id == last.packet_id) {
                    self.inflight.remove(at);
                    shared.open -= 1;
                    let is_refusal =
                        last.reason.is_failure() && last.reason != ReasonCode::PACKET_IDENTIFIER_NOT_FOUND;
                    shared.refused.extend(is_refusal.then_some(last.reason));
                }
            }
            other => bail!("the broker has sent {other:?}"),
        }
        Ok(answers)
    }

    fn next_publish(&mut self) -> Option<Packet> {
        let mut shared = lock(&self.shared);
        let (publish, qos) = (self.inflight.len() < self.window).then(|| shared.unsent.pop_front())??;
        self.last_id = self.last_id.checked_add(1).unwrap_or(PacketId::MIN);
        let qos = match qos {
            QoS::AtMostOnce => {
                shared.open -= 1;
                return Some(Packet::Publish(publish));
            }
            QoS::AtLeastOnce => PublishQoS::AtLeastOnce(self.last_id),
            QoS::ExactlyOnce => PublishQoS::ExactlyOnce(self.last_id),
        };
        self.inflight
            .push_back((self.last_id, Packet::Publish(Publish { qos, dup: true, ..publish.clone() })));
        Some(Packet::Publish(Publish { qos, ..publish }))
    }
}

fn lock(shared: &Mutex<Shared>) -> MutexGuard<'_, Shared> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}
