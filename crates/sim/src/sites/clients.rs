//! The connections of the clients of two sites.
//!
//! Owns: the node's end of each, and the bytes between both ends. Does not: decide what a client sends; see `publishers` and `subscribers`.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use bytes::BytesMut;
use quorate_access::{Policy, WallTime};
use quorate_codec::{Connect, Limits, Packet, ProtocolVersion, Role};
use quorate_node::client::{Flows, Intake, Pressure};
use quorate_node::edge::{ClientEvent, ClientOutput, LocalChange};
use quorate_node::lease_requests::{Wait, Waiters};
use quorate_node::{Client, Context, Event, LeaseRequests, Routing, SystemTopics};
use quorate_state::definitions::Revision;
use quorate_state::{ConnId, Incarnation, NodeId, Owner, SiteTerm};

use super::Sites;
use super::outgoing::Outgoing;
use crate::client::text;

const VERSION: ProtocolVersion = ProtocolVersion::V5;

/// The client at the other end of a connection.
pub(super) enum Who {
    /// The publisher that sits on the node.
    Resident(Outgoing),
    /// The publisher that roams.
    Device,
    /// A client that comes once, with this message as its will.
    Visitor(usize),
    Subscriber(usize),
}

/// What a process keeps for its connections.
pub(super) struct Edge {
    pub(super) routing: Routing,
    pub(super) lease: (Duration, Incarnation),
    pub(super) requests: LeaseRequests,
    pub(super) waiters: Waiters,
    pub(super) connections: BTreeMap<ConnId, Connection>,
}

pub(super) struct Connection {
    client: Client,
    pub(super) who: Who,
    /// The site's term when it was made.
    pub(super) term: SiteTerm,
    ends_at: Duration,
    pub(super) is_open: bool,
    input: BytesMut,
    /// What is written of a packet whose payload comes in pieces.
    begun: BytesMut,
    events: VecDeque<ClientEvent>,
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
    pub(super) fn send(&mut self, packet: &Packet) {
        quorate_codec::encode(packet, VERSION, &mut self.input).expect("the clients' packets are valid");
    }
}

impl Sites {
    pub(super) fn is_connected(&self, is_client: impl Fn(&Who) -> bool) -> bool {
        let processes = self.hosts.iter().filter_map(|host| host.process.as_ref());
        processes.flat_map(|process| process.edge.connections.values()).any(|it| is_client(&it.who))
    }

    pub(super) fn edge(&mut self, place: usize) -> Option<&mut Edge> {
        Some(&mut self.hosts[place].process.as_mut()?.edge)
    }

    /// Connects if the node serves. After `stay`, the connection breaks without a DISCONNECT.
    pub(super) fn connect(
        &mut self,
        place: usize,
        who: Who,
        packet: Connect,
        stay: Duration,
    ) -> Option<ConnId> {
        let term = self.status(place, false).filter(|status| status.serves)?.standing?.term;
        self.sequence += 1;
        let (conn, now) = (ConnId(self.sequence), self.hosts[place].clock(self.now));
        let owner = Owner { node: self.node_at(place), incarnation: self.edge(place)?.lease.1, conn };
        let mut connection = Connection {
            client: Client::new(owner, self.settings.client.clone(), now),
            who,
            term,
            ends_at: self.now + stay,
            is_open: false,
            input: BytesMut::new(),
            begun: BytesMut::new(),
            events: VecDeque::new(),
        };
        connection.send(&Packet::Connect(Box::new(packet)));
        self.edge(place)?.connections.insert(conn, connection);
        Some(conn)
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
            connection.begun.unsplit(std::mem::take(connection.client.output()));
            while let Some(packet) =
                quorate_codec::decode(&mut connection.begun, VERSION, Role::Server, &Limits::of_protocol())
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
        if let Packet::ConnAck(answer) = &packet {
            connection.is_open = !answer.reason.is_failure();
        }
        match connection.who {
            _ if !connection.is_open => {}
            Who::Subscriber(number) => self.subscriber_receives(number, place, connection, packet),
            Who::Resident(_) | Who::Device | Who::Visitor(_) => {
                self.publisher_receives(place, connection, &packet)
            }
        }
    }
}

/// A CONNECT that resumes a session which never expires.
pub(super) fn durable(name: &str) -> Connect {
    Connect { clean_start: false, session_expiry_s: Some(u32::MAX), ..Connect::new(VERSION, text(name)) }
}
