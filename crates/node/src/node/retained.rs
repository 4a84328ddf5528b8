//! Reading retained messages for new subscriptions.
//!
//! Owns: the reads of this node's connections: who may ask, what comes back, and where it goes. Does not: store retained messages; decide
//! what to ask for (see `reads`), when to fetch a large message (see `fetches`), or answer (see `answers`).
//! Invariants: a connection that does not take its messages, and a partition that does not answer, hold up nobody else. A batch is read
//! after a flush that began while live messages were deferred, so nothing that is read is older than a live message before it.
//! Limits: `RETAINED_READERS_MAX` connections read at once. A connection is given the next page when the client has taken the one before;
//! a session that keeps them in its partition, when the stream there has room. Spec: contract D9, MQTT 5 3.3.1.3.
//! See: docs/decisions/0049-retained-messages-in-batches.md.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use quorate_codec::{QoS, SubscriptionOptions, TopicFilter};
use quorate_state::command::{Command, SubscribeFilter};
use quorate_state::control::RETAINED_BATCHES_LEVEL;
use quorate_state::hash::partition_of_topic;
use quorate_state::{ConnId, GroupId, Message};

use super::Node;
use super::clients::Op;
use super::connection::Held;
use super::load::Room;
use super::retained_bounds::Bounds;
use super::streams::encode;
use crate::edge::ClientEvent;
use crate::limits::{
    RETAINED_PAGE_BYTES_MAX, RETAINED_PAGE_BYTES_MIN, RETAINED_PAGES_BYTES, RETAINED_READERS_MAX,
    RETAINED_STALL_MAX,
};
use crate::peer::{PeerMessage, RetainedFound, RetainedMessage};
use crate::send_windows::SendWindows;
use answers::Questions;
pub(super) use answers::Wanted;
use fetches::Fetches;
use reads::{Asks, Question, Reads};

mod answers;
mod fetches;
mod large;
mod parked;
mod proven;
mod reads;

/// Low bits of a query's number that count; the incarnation is above. More than one incarnation can ask.
const QUERY_BITS: u32 = 40;

/// All reads and questions.
#[derive(Debug, Default)]
pub(super) struct RetainedReads {
    next: u64,
    readers: BTreeMap<ConnId, Reads>,
    /// Those with new subscriptions to read for.
    begun: BTreeSet<ConnId>,
    /// Which connection a question is for, and which partition it was put to.
    queries: BTreeMap<u64, (ConnId, GroupId)>,
    /// Those that await answers, and are not held up by a partition that gives none.
    reading: BTreeSet<ConnId>,
    /// Those that may ask when others are done, each once.
    line: VecDeque<ConnId>,
    in_line: BTreeSet<ConnId>,
    /// Those whose session's partition takes no more for now, by partition. No set is empty.
    without_room: BTreeMap<GroupId, BTreeSet<ConnId>>,
    /// Those whose partition defers live messages, with the time of their last progress.
    deferring: BTreeMap<ConnId, Duration>,
    /// Those whose partition has not confirmed that yet.
    undeferred: BTreeSet<ConnId>,
    /// Those whose batch waits for its flush.
    unflushed: BTreeSet<ConnId>,
    /// Some connection that was full is so no more.
    freed: bool,
    fetches: Fetches,
    questions: Questions,
}

/// A retained message for one subscription.
struct Offer {
    options: SubscriptionOptions,
    identifier: Option<u32>,
    message: Message,
    /// What is left of its lifetime.
    expiry_s: Option<u32>,
}

impl Offer {
    fn new(subscription: &SubscribeFilter, found: &RetainedMessage) -> Option<Offer> {
        let SubscribeFilter { options, identifier, .. } = *subscription;
        Some(Offer {
            options,
            identifier,
            message: Message::decode(&found.body).ok()?,
            expiry_s: found.expiry_s,
        })
    }
}

impl RetainedReads {
    /// Further subscriptions of a connection are in force: they are read with what else begins in this pass.
    pub(super) fn begin(&mut self, conn: ConnId, subscriptions: Vec<SubscribeFilter>, bounds: &Bounds) {
        if !subscriptions.is_empty() {
            self.readers.entry(conn).or_default().add(subscriptions, bounds);
            self.begun.insert(conn);
        }
    }

    pub(super) fn begin_turn(&mut self) {
        self.questions.begin_turn();
    }

    /// Whether this turn has looked at as many topics as it may.
    pub(super) fn has_searched_enough(&self) -> bool {
        self.questions.has_searched_enough()
    }

    pub(super) fn leadership_ended(&mut self, group: GroupId) {
        self.questions.leadership_ended(group);
    }

    pub(super) fn connection_closed(&mut self, conn: ConnId) {
        for query in self.readers.remove(&conn).iter().flat_map(Reads::queries) {
            self.queries.remove(&query);
        }
        self.reading.remove(&conn);
        self.without_room.retain(|_, conns| !conns.remove(&conn) || !conns.is_empty());
        self.deferring.remove(&conn);
        self.undeferred.remove(&conn);
        self.unflushed.remove(&conn);
        self.fetches.leave(conn);
    }

    /// A partition has applied a command with retained messages.
    pub(super) fn enqueue_applied(&mut self, home: GroupId, bytes: usize) {
        self.fetches.applied(home, bytes);
    }

    /// The node's streams are gone, with those commands.
    pub(super) fn forget_enqueued(&mut self) {
        self.fetches.forget_enqueued();
    }

    /// Whether more retained messages may come for a connection.
    pub(super) fn has_more(&self, conn: ConnId) -> bool {
        self.readers.get(&conn).is_some_and(Reads::has_more)
    }

    /// Whether so much of a connection waits to be read that its next SUBACK has to wait too.
    pub(super) fn is_full(&self, conn: ConnId) -> bool {
        self.readers.get(&conn).is_some_and(Reads::is_full)
    }

    /// Whether connections that were full may be looked at again.
    pub(super) fn take_freed(&mut self) -> bool {
        std::mem::take(&mut self.freed)
    }

    /// Whether nobody reads or waits.
    #[cfg(test)]
    pub(super) fn is_idle(&self) -> bool {
        self.readers.is_empty()
            && self.queries.is_empty()
            && self.reading.is_empty()
            && self.in_line.is_empty()
            && self.deferring.is_empty()
            && self.undeferred.is_empty()
            && self.unflushed.is_empty()
            && self.fetches.is_idle()
    }

    /// Whether there are questions that can be answered now, or asked, or SUBACKs that may leave.
    pub(super) fn has_work(&self, windows: &SendWindows) -> bool {
        self.questions.has_work(windows) || self.line_moves() || self.freed || self.fetches.has_work()
    }

    fn line_moves(&self) -> bool {
        !self.line.is_empty() && self.reading.len() < RETAINED_READERS_MAX
    }
}

impl Node {
    /// The partitions that can hold retained messages for any of these filters, in order.
    pub(super) fn partitions_of<'a>(
        &self,
        filters: impl IntoIterator<Item = &'a TopicFilter>,
    ) -> Vec<GroupId> {
        let (count, mut groups) = (self.config.cluster.partitions, Vec::new());
        for filter in filters {
            if filter.has_wildcard() || u32::try_from(groups.len()) == Ok(count) {
                return (1..=count).map(GroupId).collect();
            }
            let group = partition_of_topic(filter.as_str(), count);
            if let Err(at) = groups.binary_search(&group) {
                groups.insert(at, group);
            }
        }
        groups
    }

    /// A number that no earlier incarnation has used: an answer may come late.
    pub(super) fn next_query(&mut self) -> u64 {
        self.retained.next += 1;
        (self.incarnation.0 << QUERY_BITS) | self.retained.next
    }

    /// Asks for what a connection is to read next, if it may.
    fn ask_retained(&mut self, conn: ConnId, now: Duration) {
        if self.waits_for_flush(conn) {
            return;
        }
        let home = self.enqueues_into(conn);
        if let Some((source, large)) = self.retained.readers.get_mut(&conn).and_then(Reads::next_fetch) {
            self.retained.fetches.join((home, conn), source, large);
        }
        if let Some(home) = home.filter(|home| !self.has_room_in(*home) && self.retained.has_more(conn)) {
            self.retained.without_room.entry(home).or_default().insert(conn);
            return;
        }
        let is_reading = self.retained.reading.contains(&conn);
        if !is_reading && self.retained.reading.len() >= RETAINED_READERS_MAX {
            if self.retained.in_line.insert(conn) {
                self.retained.line.push_back(conn);
            }
            return;
        }
        let asks = if self.reads_in_batches() { Asks::Together } else { Asks::Singly };
        let page_bytes = self.retained_page_bytes();
        let incarnation = self.incarnation.0 << QUERY_BITS;
        let RetainedReads { next, readers, .. } = &mut self.retained;
        let Some(reads) = readers.get_mut(&conn) else { return };
        let number = || {
            *next += 1;
            incarnation | *next
        };
        let questions = reads.next_questions(asks, page_bytes, number, now);
        if reads.is_done() {
            readers.remove(&conn);
        } else if !questions.is_empty() {
            self.retained.reading.insert(conn);
        }
        for question in questions {
            self.retained.queries.insert(question.query, (conn, question.group));
            self.put_question(question);
        }
    }

    fn retained_page_bytes(&self) -> usize {
        let fair = RETAINED_PAGES_BYTES / self.retained.readers.len().max(1);
        fair.max(RETAINED_PAGE_BYTES_MIN).min(self.retained_room().group_bytes)
    }

    /// For the messages that are being fetched, and again for those in this node's streams. Clients' commands wait behind the latter.
    fn retained_room(&self) -> Room {
        let memory = &self.config.memory;
        Room {
            group_bytes: RETAINED_PAGE_BYTES_MAX.min(memory.send_window_bytes.div_ceil(4)),
            total_bytes: memory.streams_bytes_max / 2,
        }
    }

    /// Begins a connection's next batch, if that is due. Gives whether the connection must not read yet.
    fn waits_for_flush(&mut self, conn: ConnId) -> bool {
        let RetainedReads { readers, undeferred, unflushed, freed, .. } = &mut self.retained;
        if undeferred.contains(&conn) || unflushed.contains(&conn) {
            return true;
        }
        let Some(reads) = readers.get_mut(&conn).filter(|reads| reads.needs_batch()) else { return false };
        *freed |= reads.is_full();
        reads.begin_batch(self.config.cluster.partitions);
        unflushed.insert(conn);
        let groups = reads.partitions();
        self.flush_for_read(conn, groups);
        true
    }

    /// The flush of a connection's batch has ended.
    pub(super) fn read_flushed(&mut self, conn: ConnId, now: Duration) {
        self.retained.unflushed.remove(&conn);
        self.ask_retained(conn, now);
    }

    /// The partition of a connection's session defers its live messages.
    pub(super) fn live_deferred(&mut self, conn: ConnId, now: Duration) {
        self.retained.undeferred.remove(&conn);
        self.ask_retained(conn, now);
    }

    /// The partition that queues a connection's retained messages; none for a transient session.
    fn enqueues_into(&self, conn: ConnId) -> Option<GroupId> {
        let connection = self.connections.all.get(&conn)?;
        (connection.is_flow || connection.held.as_ref()?.durable).then_some(connection.group)
    }

    fn has_room_in(&self, home: GroupId) -> bool {
        self.retained.fetches.has_room_in(home, self.retained_room())
    }

    /// Sends retained messages to the partition of their sessions.
    fn push_retained(&mut self, home: GroupId, command: &Command) {
        let command = encode(command);
        let bytes = command.len();
        self.retained.fetches.enqueued(home, bytes);
        self.push_encoded(home, command, Op::Enqueue(bytes));
    }

    fn put_question(&mut self, question: Question) {
        let Question { group, query, mut filters, after, room } = question;
        let Some(leader) = self.leader_of(group) else { return };
        if self.reads_in_batches() {
            self.send(leader, PeerMessage::RetainedRead { group, query, filters, after, room });
        } else if let Some(wish) = filters.pop() {
            let (filter, until) = (wish.filter, wish.until);
            self.send(leader, PeerMessage::RetainedQuery { group, query, filter, after, until });
        }
    }

    /// Asks for connections with new subscriptions, and for those that were held up: by others that were reading, or by a partition that
    /// took no more.
    pub(super) fn resume_retained(&mut self, now: Duration) {
        self.move_fetches(now);
        if self.retained.begun.is_empty()
            && self.retained.line.is_empty()
            && self.retained.without_room.is_empty()
        {
            return;
        }
        for conn in std::mem::take(&mut self.retained.begun) {
            self.ask_retained(conn, now);
        }
        while self.retained.line_moves()
            && let Some(conn) = self.retained.line.pop_front()
        {
            self.retained.in_line.remove(&conn);
            self.ask_retained(conn, now);
        }
        let homes = self.retained.without_room.keys().copied();
        for home in homes.filter(|home| self.has_room_in(*home)).collect::<Vec<_>>() {
            for conn in self.retained.without_room.remove(&home).unwrap_or_default() {
                self.ask_retained(conn, now);
            }
        }
    }

    pub(super) fn tick_retained(&mut self, now: Duration) {
        self.retained.questions.tick(now);
        self.tick_fetches(now);
        let stalled = self.retained.deferring.iter().filter(|(_, at)| now >= **at + RETAINED_STALL_MAX);
        for conn in stalled.map(|(conn, _)| *conn).collect::<Vec<_>>() {
            self.resume_live(conn);
        }
        let mut late = Vec::new();
        for (conn, reads) in &mut self.retained.readers {
            let questions = reads.late_questions(now);
            if !questions.is_empty() {
                late.push((*conn, questions));
            }
        }
        for (conn, questions) in late {
            questions.into_iter().for_each(|question| self.put_question(question));
            self.retained_goes_on(conn, now);
        }
    }

    /// The client has taken the page: on with the next.
    pub(super) fn retained_taken(&mut self, conn: ConnId, now: Duration) {
        if let Some(reads) = self.retained.readers.get_mut(&conn) {
            reads.taken();
            self.ask_retained(conn, now);
        }
    }

    /// A page arrives from a node that was asked for one filter.
    pub(super) fn retained_page(
        &mut self,
        query: u64,
        messages: Vec<(bytes::Bytes, Option<u32>)>,
        next: Option<quorate_codec::TopicName>,
        now: Duration,
    ) {
        let messages =
            messages.into_iter().map(|(body, expiry_s)| RetainedMessage { filter: 0, body, expiry_s });
        let found = RetainedFound {
            messages: messages.collect(),
            done: u32::from(next.is_none()),
            after: next,
            large: None,
        };
        self.retained_found(query, found, now);
    }

    /// An answer arrives.
    pub(super) fn retained_found(&mut self, query: u64, found: RetainedFound, now: Duration) {
        let Some((conn, group)) = self.retained.queries.remove(&query) else {
            return self.retained.fetches.answered(query, found.messages.into_iter().next(), now);
        };
        let Some(reads) = self.retained.readers.get_mut(&conn) else { return };
        let found = reads.answered(group, found);
        let offers: Vec<Offer> =
            found.iter().filter_map(|(subscription, found)| Offer::new(subscription, found)).collect();
        let messages = self.give_retained(conn, offers, now);
        if !messages.is_empty()
            && let Some((home, Held { session, epoch, .. })) = self.held(conn)
        {
            self.push_retained(home, &Command::Enqueue { session, epoch, messages });
        }
        self.retained_given(conn, now);
    }

    /// Ends a connection's read, or continues it. Its messages must be in their stream, because live ones may follow.
    fn retained_given(&mut self, conn: ConnId, now: Duration) {
        if self.retained.readers.get_mut(&conn).is_some_and(Reads::take_end) {
            self.resume_live(conn);
            self.flow_seeded(conn);
            self.client(conn, ClientEvent::RetainedEnded);
        }
        self.retained_goes_on(conn, now);
    }

    /// Asks for more, or the client for a word, when all answers are there.
    fn retained_goes_on(&mut self, conn: ConnId, now: Duration) {
        let Some(reads) = self.retained.readers.get_mut(&conn) else { return };
        if reads.awaits_answers() {
            return;
        }
        self.retained.reading.remove(&conn);
        if reads.asks_client() {
            // Asked for when the client has room: a client that does not read must not gather all that is retained.
            self.client(conn, ClientEvent::RetainedGiven);
        } else {
            self.ask_retained(conn, now);
        }
    }

    /// Hands retained messages to the connection. Returns those that the caller must enqueue, because a durable session acknowledges them.
    fn give_retained(
        &mut self,
        conn: ConnId,
        offers: impl IntoIterator<Item = Offer>,
        now: Duration,
    ) -> Vec<(QoS, Option<u32>, Message)> {
        let mut durable = Vec::new();
        let Some(reads) = self.retained.readers.get_mut(&conn) else { return durable };
        let Some(connection) = self.connections.all.get(&conn) else { return durable };
        let Some(held) = &connection.held else { return durable };
        let is_flow = connection.is_flow;
        let mut direct = false;
        for Offer { options, identifier, mut message, expiry_s } in offers {
            // The partition would leave it out too, but the connection would wait for it.
            if is_flow && options.no_local && message.publisher == connection.client {
                continue;
            }
            let qos = message.qos.min(options.qos);
            if is_flow || (held.durable && qos > QoS::AtMostOnce) {
                message.expiry_s = expiry_s;
                durable.push((qos, identifier, message));
            } else {
                direct = true;
                let event = ClientEvent::Retained { qos, identifier, expiry_s, message };
                self.actions.push_back(crate::action::Action::Client(conn, event));
            }
        }
        if direct {
            reads.gave();
        }
        if direct || !durable.is_empty() {
            self.retained.deferring.entry(conn).and_modify(|at| *at = now);
        }
        if !durable.is_empty() {
            self.client(conn, ClientEvent::RetainedEnqueued(durable.len()));
        }
        durable
    }

    /// Has the partition of a durable session keep live messages back until `resume_live`.
    pub(super) fn defer_live(&mut self, conn: ConnId, now: Duration) {
        let Some((home, Held { session, epoch, durable: true })) = self.held(conn) else { return };
        if self.reads_in_batches() && !self.retained.deferring.contains_key(&conn) {
            self.retained.deferring.insert(conn, now);
            self.retained.undeferred.insert(conn);
            self.push(home, &Command::DeferLive { session, epoch, defer: true }, Op::DeferLive(conn));
        }
    }

    fn resume_live(&mut self, conn: ConnId) {
        if self.retained.deferring.remove(&conn).is_some()
            && let Some((home, Held { session, epoch, .. })) = self.held(conn)
        {
            self.push(home, &Command::DeferLive { session, epoch, defer: false }, Op::Quiet);
        }
    }

    pub(super) fn reads_in_batches(&self) -> bool {
        self.control().is_some_and(|control| control.level() >= RETAINED_BATCHES_LEVEL)
    }
}
