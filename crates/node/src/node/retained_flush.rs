//! Flushes: waits until the retained messages that the live nodes have routed so far are stored.
//!
//! Owns: the flushes that this node has asked for, and who waits for them. Does not: answer; see `answers`.
//! Invariants: the flush of a SUBSCRIBE begins when its subscriptions are in force at their home, and runs beside the barrier. It covers
//! every message that was routed without them, so their reads find it. Bounds that were asked beside a flush count only if it shows
//! that no retained message was underway meanwhile.
//! Limits: `FLUSHES_MAX`, `FLUSH_WAIT_MAX`. Spec: contract D9. See: docs/decisions/0082-retained-messages-are-flushed.md.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use quorate_state::control::{NodeStatus, RETAINED_FLUSH_LEVEL};
use quorate_state::{ConnId, GroupId, NodeId, StreamId, StreamSeq};

use super::Node;
use super::connection::Waiting;
use crate::limits::{FLUSH_ASK_AGAIN, FLUSH_WAIT_MAX, FLUSHES_MAX};
use crate::peer::PeerMessage;
use crate::pending_retain::Lull;
pub(super) use answers::FlushQuestions;
pub(super) use outboxes::OutboxFlushes;

mod answers;
mod outboxes;

/// The answers to a flush.
type Answers = BTreeMap<NodeId, Option<Lull>>;

/// One question to all nodes, for the SUBSCRIBEs and reads that have gathered.
#[derive(Debug, Default)]
struct Flush {
    since: Duration,
    /// `None` while it gathers.
    asked_at: Option<Duration>,
    /// The last announcement of their routes in each stream.
    routes: BTreeMap<StreamId, StreamSeq>,
    /// The partitions that they read from.
    groups: BTreeSet<GroupId>,
    /// The nodes that have answered. One that comes up later must answer too.
    answered: Answers,
    /// If the bounds of its SUBSCRIBE were asked early: the answers with which they hold.
    expected: Option<Answers>,
    /// The SUBSCRIBEs that have passed the barrier.
    waiting: Vec<Waiting>,
    readers: Vec<ConnId>,
}

#[derive(Debug, Default)]
pub(super) struct Flushes {
    /// Those that have not ended, by query. Only the last may still gather.
    open: BTreeMap<u64, Flush>,
    /// The answers to the one that ended last.
    last: Answers,
    /// No node had a retained message underway between that and the one before.
    is_calm: bool,
}

impl Flushes {
    /// Keeps a SUBSCRIBE until its flush ends. Gives it back if it has.
    pub(super) fn hold(&mut self, waiting: Waiting) -> Option<Waiting> {
        let Some(flush) = waiting.flush.and_then(|query| self.open.get_mut(&query)) else {
            return Some(waiting);
        };
        flush.waiting.push(waiting);
        None
    }

    pub(super) fn answered(&mut self, from: NodeId, query: u64, lull: Option<Lull>) {
        if let Some(flush) = self.open.get_mut(&query) {
            flush.answered.insert(from, lull);
        }
    }

    /// Whether a flush can be asked for now.
    pub(super) fn has_work(&self) -> bool {
        self.gathering().is_some() && self.open.len() <= FLUSHES_MAX
    }

    fn gathering(&self) -> Option<u64> {
        self.open.last_key_value().filter(|(_, flush)| flush.asked_at.is_none()).map(|(query, _)| *query)
    }
}

impl Node {
    /// Has a connection read from these partitions after the next flush.
    pub(super) fn flush_for_read(&mut self, conn: ConnId, groups: Vec<GroupId>) {
        self.next_flush(&groups).1.readers.push(conn);
    }

    /// Adds a SUBSCRIBE to the next flush, and gives the query of that.
    pub(super) fn flush_for_subscribe(&mut self, waiting: &Waiting) -> u64 {
        let groups = self.partitions_read_by(waiting);
        // SUBSCRIBEs that come together share their questions instead.
        let is_early = self.flushes.is_calm && self.flushes.open.is_empty();
        let expected = is_early.then(|| self.flushes.last.clone());
        let (query, flush) = self.next_flush(&groups);
        flush.expected = expected;
        for (stream, seq) in &waiting.needs {
            let last = flush.routes.entry(*stream).or_default();
            *last = (*seq).max(*last);
        }
        if is_early {
            self.ask_bounds_early(query, groups, waiting);
        }
        query
    }

    fn next_flush(&mut self, groups: &[GroupId]) -> (u64, &mut Flush) {
        let (query, since) = (self.flushes.gathering().unwrap_or_else(|| self.next_query()), self.now);
        let flush = self.flushes.open.entry(query).or_insert_with(|| Flush { since, ..Flush::default() });
        // After the first wildcard, it has them all.
        if u32::try_from(flush.groups.len()) != Ok(self.config.cluster.partitions) {
            flush.groups.extend(groups);
        }
        (query, flush)
    }

    /// Lets the reads begin whose flush has ended, and gives such SUBSCRIBEs. Asks what is due.
    pub(super) fn move_flushes(&mut self, now: Duration) -> Vec<Waiting> {
        if self.flushes.open.is_empty() {
            return Vec::new();
        }
        let nodes = self.nodes_to_flush();
        let (mut flushed, mut readers) = (Vec::new(), Vec::new());
        let (asks_all, Flushes { open, last, is_calm }) = (self.peers_flush(), &mut self.flushes);
        open.retain(|query, flush| {
            let is_answered = nodes.iter().all(|node| flush.answered.contains_key(node));
            if !is_answered && now < flush.since + FLUSH_WAIT_MAX {
                return true;
            }
            let is_lull = asks_all && is_answered && flush.answered.values().all(Option::is_some);
            if !is_lull || flush.expected.as_ref() != Some(&flush.answered) {
                self.retained_bounds.discard(*query);
            }
            *is_calm = is_lull && *last == flush.answered;
            *last = std::mem::take(&mut flush.answered);
            flushed.append(&mut flush.waiting);
            readers.append(&mut flush.readers);
            false
        });
        readers.into_iter().for_each(|conn| self.read_flushed(conn, now));
        let mut questions = Vec::new();
        for (query, flush) in self.flushes.open.iter_mut().take(FLUSHES_MAX) {
            if flush.asked_at.is_some_and(|at| now < at + FLUSH_ASK_AGAIN) {
                continue;
            }
            flush.asked_at = Some(now);
            questions.extend(nodes.iter().filter(|node| !flush.answered.contains_key(node)).map(|node| {
                let routes = flush.routes.iter().map(|(stream, seq)| (*stream, *seq)).collect();
                let groups = flush.groups.iter().copied().collect();
                let precedes_read = !flush.readers.is_empty();
                (*node, PeerMessage::RetainedFlush { query: *query, routes, groups, precedes_read })
            }));
        }
        questions.into_iter().for_each(|(node, question)| self.send(node, question));
        flushed
    }

    /// This node, and the live ones if they know flushes.
    fn nodes_to_flush(&self) -> BTreeSet<NodeId> {
        let all =
            self.control().filter(|_| self.peers_flush()).into_iter().flat_map(|control| control.nodes());
        let live = all.filter(|(_, status)| *status == NodeStatus::Live);
        live.map(|(record, _)| record.id).chain([self.id]).collect()
    }

    pub(super) fn peers_flush(&self) -> bool {
        self.control().is_some_and(|control| control.level() >= RETAINED_FLUSH_LEVEL)
    }
}
