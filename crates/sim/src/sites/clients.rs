//! The clients of two sites: a publisher at every node that serves, and durable subscribers that roam.
//!
//! A publisher sits on its node, so no cut keeps it from a site that wrongly acknowledges. Its QoS 2 messages and the subscriptions are
//! commands that cross groups.
//! Owns: both ends of their connections. Does not: repeat a message; one without an answer may be lost.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::BytesMut;
use quorate_access::{Policy, WallTime};
use quorate_codec::{
    Connect, Limits, Packet, PacketId, ProtocolVersion, Publish, PublishQoS, QoS, RetainHandling, Role,
    Subscribe, SubscriptionOptions, TopicFilter, TopicName,
};
use quorate_node::client::{Flows, Intake, Pressure};
use quorate_node::edge::{ClientEvent, ClientOutput, LocalChange};
use quorate_node::lease_requests::{Wait, Waiters};
use quorate_node::{Client, Context, Event, LeaseRequests, Routing, SystemTopics};
use quorate_state::definitions::Revision;
use quorate_state::{ConnId, Incarnation, NodeId, Owner, SiteTerm};

use super::Sites;
use crate::client::{ack, text};
use crate::oracle::MessageId;
use crate::payload;

pub(super) const SUBSCRIBERS: usize = 2;

/// Messages of one connection without an answer.
const UNANSWERED_MAX: usize = 8;

const VERSION: ProtocolVersion = ProtocolVersion::V5;

const SUBSCRIBER_QOS: [QoS; SUBSCRIBERS] = [QoS::AtLeastOnce, QoS::ExactlyOnce];

#[derive(Default)]
pub(super) struct Subscriber {
    at: Option<(usize, ConnId)>,
    /// When it next makes a connection.
    moves_at: Duration,
    /// Identifiers of QoS 2 messages that it has received. Until the PUBREL, another PUBLISH with one is a repeat [MQTT-4.3.3-10].
    unreleased: BTreeSet<u16>,
}

/// What a process keeps for its connections.
pub(super) struct Edge {
    pub(super) routing: Routing,
    pub(super) lease: (Duration, Incarnation),
    pub(super) requests: LeaseRequests,
    pub(super) waiters: Waiters,
    connections: BTreeMap<ConnId, Connection>,
}

struct Connection {
    client: Client,
    /// `None` for the node's publisher.
    subscriber: Option<usize>,
    /// The site's term when it was made.
    term: SiteTerm,
    ends_at: Duration,
    is_open: bool,
    input: BytesMut,
    events: VecDeque<ClientEvent>,
    unanswered: BTreeMap<u16, usize>,
}

impl Edge {
    pub(super) fn new(node: NodeId, partitions: u32) -> Edge {
        Edge {
            routing: Routing::new(node, partitions),
            lease: Default::default(),
            requests: LeaseRequests::default(),
            waiters: Waiters::default(),
            connections: BTreeMap::new(),
        }
    }

    pub(super) fn tell(&mut self, conn: ConnId, event: ClientEvent) {
        if let Some(connection) = self.connections.get_mut(&conn) {
            connection.events.push_back(event);
        }
    }

    /// Lets the node's end of a connection work. Returns the events for the node.
    fn turn(&mut self, connection: &mut Connection, has_ended: bool, now: Duration) -> Vec<Event> {
        let context = Context {
            routing: &self.routing,
            system: &SystemTopics::default(),
            lease_until: self.lease.0,
            lease_requests: self.requests,
            incarnation: self.lease.1,
            draining: false,
            intake: Intake::Open,
            pressure: Pressure::None,
            policy: &Policy::default(),
            revision: Revision::default(),
            wall: WallTime(0),
            flows: &Flows::new(),
        };
        let (client, mut out) = (&mut connection.client, ClientOutput::default());
        if client.poll_timeout().is_some_and(|due| due <= now) {
            client.handle_timeout(&context, &mut out, now);
        }
        while let Some(event) = connection.events.pop_front() {
            client.handle_event(event, &context, &mut out, now);
        }
        if !connection.input.is_empty() && client.wants_read() {
            client.handle_bytes(&mut connection.input, &context, &mut out, now);
        }
        if has_ended && !client.is_closed() {
            client.handle_eof(&context, &mut out, now);
        }
        let (conn, mut events) = (client.owner().conn, Vec::new());
        for change in out.local {
            if let LocalChange::Mark(number) = change {
                connection.events.push_back(ClientEvent::Marked(number));
            }
        }
        match out.needs_lease.map(|needed| (self.waiters.wait(conn, needed), needed)) {
            Some((Wait::Over, _)) => connection.events.push_back(ClientEvent::LeaseGranted),
            Some((Wait::First, needed)) => events.push(Event::LeaseWanted(needed)),
            Some((Wait::Joined, _)) | None => {}
        }
        events.extend(out.requests.into_iter().map(|request| Event::Client(conn, request)));
        events
    }
}

impl Connection {
    fn send(&mut self, packet: &Packet) {
        quorate_codec::encode(packet, VERSION, &mut self.input).expect("the clients' packets are valid");
    }
}

impl Sites {
    pub(super) fn tend_clients(&mut self) {
        for place in 0..self.hosts.len() {
            if self
                .edge(place)
                .is_some_and(|edge| edge.connections.values().all(|it| it.subscriber.is_some()))
            {
                self.connect(place, None, Duration::from_secs(8));
            } else if !self.operator.is_draining() && self.random.permille(400) {
                self.publish(place);
            }
        }
        for number in 0..SUBSCRIBERS {
            let Subscriber { at, moves_at, .. } = self.subscribers[number];
            let is_connected = at.is_some_and(|(place, conn)| {
                self.edge(place).is_some_and(|edge| edge.connections.contains_key(&conn))
            });
            if is_connected || (self.now < moves_at && !self.operator.is_draining()) {
                continue;
            }
            let (place, stay) = (self.random.below(self.hosts.len()), self.random.millis(500, 4000));
            if let Some(conn) = self.connect(place, Some(number), stay) {
                // It stays away for a while afterwards, so that messages wait through fills and switches.
                let moves_at = self.now + stay + self.random.millis(0, 4000);
                let subscriber = &mut self.subscribers[number];
                (subscriber.at, subscriber.moves_at) = (Some((place, conn)), moves_at);
            }
        }
    }

    fn edge(&mut self, place: usize) -> Option<&mut Edge> {
        Some(&mut self.hosts[place].process.as_mut()?.edge)
    }

    fn connect(&mut self, place: usize, subscriber: Option<usize>, stay: Duration) -> Option<ConnId> {
        let term = self.status(place, false).filter(|status| status.serves)?.standing?.term;
        self.sequence += 1;
        let (conn, now) = (ConnId(self.sequence), self.hosts[place].clock(self.now));
        let owner = Owner { node: self.node_at(place), incarnation: self.edge(place)?.lease.1, conn };
        let mut connection = Connection {
            client: Client::new(owner, self.settings.client.clone(), now),
            subscriber,
            term,
            ends_at: self.now + stay,
            is_open: false,
            input: BytesMut::new(),
            events: VecDeque::new(),
            unanswered: BTreeMap::new(),
        };
        let name = subscriber.map_or_else(|| self.name(place), |number| format!("s{number}"));
        connection.send(&Packet::Connect(Box::new(Connect {
            clean_start: subscriber.is_none(),
            session_expiry_s: Some(u32::MAX),
            ..Connect::new(VERSION, text(&name))
        })));
        self.edge(place)?.connections.insert(conn, connection);
        Some(conn)
    }

    fn publish(&mut self, place: usize) -> Option<()> {
        let (number, is_once) = (self.judge.messages(), self.random.permille(600));
        let is_shared = number.is_multiple_of(6);
        let topic = if is_shared { "jobs".to_owned() } else { format!("t/{}", number % 5) };
        let is_ready = |it: &&mut Connection| {
            it.subscriber.is_none() && it.is_open && it.unanswered.len() < UNANSWERED_MAX
        };
        let connection = self.edge(place)?.connections.values_mut().find(is_ready)?;
        let packet_id = PacketId::new((number % 60_000) as u16 + 1)?;
        connection.unanswered.insert(packet_id.get(), number);
        connection.send(&Packet::Publish(Publish {
            dup: false,
            qos: if is_once {
                PublishQoS::ExactlyOnce(packet_id)
            } else {
                PublishQoS::AtLeastOnce(packet_id)
            },
            retain: number.is_multiple_of(7),
            topic: TopicName::new(text(&topic)).ok(),
            properties: None,
            payload: payload::make(MessageId { publisher: 0, seq: number as u64 }),
        }));
        self.published(place, is_shared);
        Some(())
    }

    /// Works on all connections of a node, at both ends.
    pub(super) fn serve(&mut self, place: usize) {
        let now = self.hosts[place].clock(self.now);
        let conns: Vec<ConnId> =
            self.edge(place).map(|edge| edge.connections.keys().copied().collect()).unwrap_or_default();
        for conn in conns {
            let world_now = self.now;
            let Some(edge) = self.edge(place) else { return };
            let Some(mut connection) = edge.connections.remove(&conn) else { continue };
            let has_ended = connection.ends_at <= world_now;
            for event in edge.turn(&mut connection, has_ended, now) {
                self.report(place, event);
            }
            let mut output = std::mem::take(connection.client.output());
            while let Some(packet) =
                quorate_codec::decode(&mut output, VERSION, Role::Server, &Limits::of_protocol())
                    .expect("a node sends packets")
            {
                self.receive(place, &mut connection, packet);
            }
            if let Some(edge) = self.edge(place).filter(|_| !connection.client.is_closed()) {
                edge.connections.insert(conn, connection);
            }
        }
    }

    fn receive(&mut self, place: usize, connection: &mut Connection, packet: Packet) {
        let is_received = matches!(packet, Packet::PubRec(_));
        match (packet, connection.subscriber) {
            (Packet::ConnAck(answer), subscriber) if !answer.reason.is_failure() => {
                connection.is_open = true;
                let Some(number) = subscriber else { return };
                self.resumed(number, connection.term, answer.session_present);
                if !answer.session_present {
                    self.subscribers[number].unreleased.clear();
                }
                let options = SubscriptionOptions {
                    qos: SUBSCRIBER_QOS[number],
                    no_local: false,
                    retain_as_published: false,
                    retain_handling: RetainHandling::Never,
                };
                // The last filter makes a new route now and then.
                let filters = [
                    "t/#".to_owned(),
                    "$share/both/jobs".to_owned(),
                    format!("other/{}", self.random.below(20)),
                ];
                connection.send(&Packet::Subscribe(Subscribe {
                    packet_id: PacketId::new(1).expect("1 is not 0"),
                    identifier: None,
                    user_properties: Vec::new(),
                    filters: filters
                        .map(|it| (TopicFilter::new(text(&it)).expect("a valid filter"), options))
                        .into(),
                }));
            }
            (Packet::SubAck(answer), Some(number)) if !answer.reasons.iter().any(|it| it.is_failure()) => {
                self.subscribed(number, connection.term);
            }
            (
                Packet::Publish(Publish { qos: PublishQoS::ExactlyOnce(packet_id), payload, .. }),
                Some(number),
            ) => {
                if self.subscribers[number].unreleased.insert(packet_id.get()) {
                    self.delivered(number, QoS::ExactlyOnce, &payload);
                } else {
                    self.note(format!("s{number} takes packet {} for a repeat", packet_id.get()));
                }
                connection.send(&Packet::PubRec(ack(packet_id)));
            }
            (Packet::PubRel(release), Some(number)) => {
                self.subscribers[number].unreleased.remove(&release.packet_id.get());
                connection.send(&Packet::PubComp(ack(release.packet_id)));
            }
            (Packet::Publish(publish), Some(number)) => {
                self.delivered(number, QoS::AtLeastOnce, &publish.payload);
                if let Some(packet_id) = publish.qos.packet_id() {
                    connection.send(&Packet::PubAck(ack(packet_id)));
                }
            }
            (Packet::PubAck(answer) | Packet::PubRec(answer), None) => {
                let message = connection.unanswered.remove(&answer.packet_id.get());
                let Some(message) = message.filter(|_| !answer.reason.is_failure()) else { return };
                self.acknowledged(place, connection.term, message);
                if is_received {
                    connection.send(&Packet::PubRel(ack(answer.packet_id)));
                }
            }
            _ => {}
        }
    }
}
