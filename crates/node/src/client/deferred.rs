//! Live messages that wait behind the retained messages of a new subscription. Programs take the first live message for the end of
//! the retained ones.
//!
//! Owns: the waiting messages, and when their wait ends. Does not: send or drop (see `direct`); defer the messages of a
//! durable session's queue (its partition does).
//! Invariants: live messages leave in order of arrival; a stored value takes its place among the live values of its topic.
//! Limits: as much again as a transient session may queue, then order gives way; RETAINED_STALL_MAX.
//! See: docs/decisions/0054-retained-before-live.md, docs/decisions/0084-a-stored-value-takes-its-place.md.

use core::time::Duration;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};

use quorate_codec::TopicName;
use quorate_state::Message;

use super::queued::Queued;
use crate::limits::RETAINED_STALL_MAX;

/// The waiting messages of one connection.
#[derive(Debug, Default)]
pub(super) struct Deferred {
    /// When the wait ends unless retained messages make progress; `None` once it has ended.
    until: Option<Duration>,
    /// The node has given the last retained message.
    all_given: bool,
    /// Retained messages still in the queue of the durable session.
    enqueued: usize,
    messages: VecDeque<Queued>,
    /// The number of the first of them, counted from the first that ever waited.
    first: usize,
    /// Stored values, by the number of the live message that each follows, and then in order of arrival.
    stored: BTreeMap<(usize, usize), Queued>,
    bytes: usize,
    /// The node is reading, and has flushed only the messages that came before it began.
    is_reading: bool,
    /// The messages that were published with RETAIN, by topic.
    values: BTreeMap<TopicName, Values>,
}

/// The waiting values of one topic.
#[derive(Debug, Default)]
struct Values {
    numbers: VecDeque<usize>,
    /// So many of them are stored before the topic is read.
    flushed: usize,
}

impl Deferred {
    /// Retained messages are coming.
    pub(super) fn expect_retained(&mut self, now: Duration) {
        (self.until, self.all_given) = (Some(now + RETAINED_STALL_MAX), false);
    }

    /// The node begins to read them.
    pub(super) fn expect_read(&mut self, now: Duration) {
        self.is_reading = true;
        self.expect_retained(now);
    }

    /// So many retained messages are coming through the session's partition.
    pub(super) fn expect_enqueued(&mut self, count: usize, now: Duration) {
        self.enqueued += count;
        self.expect_retained(now);
    }

    /// The partition has delivered a message with RETAIN set.
    pub(super) fn enqueued_arrived(&mut self, now: Duration) {
        if self.enqueued > 0 {
            self.enqueued -= 1;
            self.prolong(now);
        }
    }

    /// Prolongs a wait that has not ended.
    pub(super) fn prolong(&mut self, now: Duration) {
        self.until = self.until.map(|_| now + RETAINED_STALL_MAX);
    }

    /// The node has no more retained messages.
    pub(super) fn all_given(&mut self) {
        (self.all_given, self.is_reading) = (true, false);
    }

    /// Ends the wait if it has stalled, or if the last retained message has been sent.
    pub(super) fn update(&mut self, queue_is_empty: bool, now: Duration) {
        let all_sent = self.all_given && self.enqueued == 0 && queue_is_empty;
        self.until = self.until.filter(|until| now < *until && !all_sent);
    }

    /// When the wait ends at the latest; `None` once it has ended.
    pub(super) fn until(&self) -> Option<Duration> {
        self.until
    }

    pub(super) fn len(&self) -> usize {
        self.messages.len() + self.stored.len()
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The number of the last waiting value of its topic that a stored message must not overtake. The stored one is no older than those
    /// that were flushed. If it is a later one, its own live copy is here too, and shows its place.
    fn predecessor(&self, stored: &Message) -> Option<usize> {
        let Values { numbers, flushed } = self.values.get(&stored.topic)?;
        let is_copy = |at: &usize| {
            let live = numbers.get(*at).and_then(|number| self.messages.get(number - self.first));
            live.map(|live| &live.message.message).is_some_and(|live| {
                (live.publisher, &live.payload, &live.properties)
                    == (stored.publisher, &stored.payload, &stored.properties)
            })
        };
        let older = (flushed.saturating_sub(1)..numbers.len()).find(is_copy).unwrap_or(*flushed);
        numbers.get(older.checked_sub(1)?).copied()
    }

    /// Keeps a stored value behind the older live ones of its topic. Gives it back if none waits.
    pub(super) fn push_stored(&mut self, mut queued: Queued) -> Option<Queued> {
        let Some(after) = self.predecessor(&queued.message.message) else { return Some(queued) };
        let last = self.stored.range((after, 0)..=(after, usize::MAX)).next_back();
        let turn = last.map_or(0, |((_, turn), _)| turn + 1);
        queued.compact();
        self.bytes += queued.bytes();
        self.stored.insert((after, turn), queued);
        None
    }

    pub(super) fn push(&mut self, mut queued: Queued) {
        queued.compact();
        let message = &queued.message.message;
        if message.retain {
            let values = self.values.entry(message.topic.clone()).or_default();
            values.numbers.push_back(self.first + self.messages.len());
            if !self.is_reading {
                values.flushed = values.numbers.len();
            }
        }
        self.bytes += queued.bytes();
        self.messages.push_back(queued);
    }

    pub(super) fn pop(&mut self) -> Option<Queued> {
        let stored = self.stored.first_entry().filter(|stored| stored.key().0 < self.first);
        let queued = stored.map(|stored| stored.remove()).or_else(|| self.pop_live())?;
        self.bytes -= queued.bytes();
        Some(queued)
    }

    fn pop_live(&mut self) -> Option<Queued> {
        let queued = self.messages.pop_front()?;
        self.first += 1;
        let message = &queued.message.message;
        if message.retain
            && let Entry::Occupied(mut entry) = self.values.entry(message.topic.clone())
        {
            let values = entry.get_mut();
            values.numbers.pop_front();
            values.flushed = values.flushed.saturating_sub(1);
            if values.numbers.is_empty() {
                entry.remove();
            }
        }
        Some(queued)
    }
}
