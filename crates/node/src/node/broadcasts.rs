//! Publishes to many durable sessions, before they enter this node's streams.
//!
//! Owns: their line. All clients of a node share its streams, and would otherwise wait for the whole of one client's burst.
//! Invariants: a connection's requests keep their order, except that its answers to deliveries pass; connections take turns.
//! Limits: the line counts as a stream in [`Node::congested`]. Spec: contract D15. See: docs/decisions/0076-broadcasts-go-in-steps.md.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use quorate_state::{ConnId, GroupId};

use super::Node;
use super::clients::Op;
use crate::copies;
use crate::edge::PublishNumber;
use crate::stream::NodeStream;

/// Broadcasts that wait, and the publishes that their connections sent after them.
#[derive(Debug, Default)]
pub(super) struct Broadcasts {
    held: BTreeMap<ConnId, VecDeque<Publish>>,
    /// The same connections, longest waiting first.
    line: VecDeque<ConnId>,
    bytes: usize,
}

#[derive(Debug)]
struct Publish {
    number: PublishNumber,
    targets: Vec<(GroupId, Bytes)>,
    /// About how many it makes in each target; 0 unless it is a broadcast.
    copies: u64,
}

impl Publish {
    /// Its commands share their bytes.
    fn bytes(&self) -> usize {
        size_of_val(&*self.targets) + self.targets.first().map_or(0, |(_, command)| command.len())
    }
}

impl Broadcasts {
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    fn hold(&mut self, conn: ConnId, publish: Publish) {
        self.bytes += publish.bytes();
        let held = self.held.entry(conn).or_default();
        if held.is_empty() {
            self.line.push_back(conn);
        }
        held.push_back(publish);
    }

    /// Takes the next publish of a connection that has left the line. If it has more, it joins the end.
    fn pop(&mut self, conn: ConnId) -> Option<Publish> {
        let held = self.held.get_mut(&conn)?;
        let publish = held.pop_front()?;
        self.bytes -= publish.bytes();
        if held.is_empty() {
            self.held.remove(&conn);
        } else {
            self.line.push_back(conn);
        }
        Some(publish)
    }
}

impl Node {
    /// The copies that one partition makes in a step, and this node in a turn.
    pub(super) fn copies_per_step(&self) -> u64 {
        self.config.copies_per_step_max.div_ceil(self.config.cluster.partitions.into())
    }

    /// Appends a publish to the streams of its targets, now or when its turn comes.
    pub(super) fn publish(&mut self, conn: ConnId, number: PublishNumber, targets: Vec<(GroupId, Bytes)>) {
        let publish = Publish { number, copies: self.copies_in_each(&targets), targets };
        if publish.copies > 0 || self.broadcasts.held.contains_key(&conn) {
            self.broadcasts.hold(conn, publish);
        } else {
            self.append(conn, publish);
        }
    }

    /// Appends the publishes whose turn has come.
    pub(super) fn release_broadcasts(&mut self) {
        let mut waiting = VecDeque::new();
        while let Some(conn) = self.broadcasts.line.pop_front() {
            if !self.may_broadcast(conn) {
                waiting.push_back(conn);
            } else if let Some(publish) = self.broadcasts.pop(conn) {
                self.append(conn, publish);
            }
        }
        self.broadcasts.line = waiting;
    }

    /// Appends all that a connection has waiting, because its next request must follow that.
    pub(super) fn release_broadcasts_of(&mut self, conn: ConnId) {
        let Some(held) = self.broadcasts.held.remove(&conn) else { return };
        self.broadcasts.line.retain(|waiting| *waiting != conn);
        for publish in held {
            self.broadcasts.bytes -= publish.bytes();
            self.append(conn, publish);
        }
    }

    /// Whether [`Node::release_broadcasts`] would release one.
    pub(super) fn broadcasts_waiting(&self) -> bool {
        self.broadcasts.line.iter().any(|conn| self.may_broadcast(*conn))
    }

    fn may_broadcast(&self, conn: ConnId) -> bool {
        let is_copying =
            |(group, _): &(GroupId, Bytes)| self.streams.get(group).is_some_and(NodeStream::is_copying);
        let next = self.broadcasts.held.get(&conn).and_then(VecDeque::front);
        next.is_some_and(|publish| publish.copies == 0 || !publish.targets.iter().any(is_copying))
    }

    /// Sessions are spread by hash, so a broadcast goes to most partitions, and any replica here can speak for them all.
    fn copies_in_each(&self, targets: &[(GroupId, Bytes)]) -> u64 {
        if targets.len() * 2 <= self.config.cluster.partitions as usize {
            return 0;
        }
        let sample = targets.iter().find_map(|(group, command)| Some((self.groups.get(group)?, command)));
        sample.map_or(0, |(group, command)| {
            copies::of_command(group.machine(), command, self.copies_per_step())
        })
    }

    fn append(&mut self, conn: ConnId, Publish { number, targets, copies }: Publish) {
        // Unanswered, so the client sends it again when it has reconnected.
        if self.is_pausing() {
            return;
        }
        let step = self.copies_per_step();
        for (group, command) in targets {
            let stream = self.streams.entry(group).or_default();
            stream.push(command, Op::Publish(conn, number));
            stream.charge(copies, step);
        }
    }
}
