//! Live messages that wait behind the retained messages of a new subscription. Programs take the first live message for the end of
//! the retained ones.
//!
//! Owns: the waiting messages, and when their wait ends. Does not: send or drop (see `direct`); defer the messages of a
//! durable session's queue (its partition does).
//! Invariants: messages leave in order of arrival; a stored value never follows a live one that may be newer.
//! Limits: as much again as a transient session may queue, then order gives way; RETAINED_STALL_MAX.
//! See: docs/decisions/0054-retained-before-live.md.

use core::time::Duration;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};

use quorate_codec::TopicName;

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
    bytes: usize,
    /// The node is reading, and has flushed only the messages that came before it began.
    is_reading: bool,
    /// The messages that were published with RETAIN, by topic.
    values: BTreeMap<TopicName, Values>,
}

/// The waiting values of one topic.
#[derive(Debug, Default)]
struct Values {
    count: usize,
    /// The last is stored before the topic is read.
    is_flushed: bool,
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
        self.messages.len()
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether values of this retained topic wait, and none is newer than the stored one, which therefore must not overtake them.
    pub(super) fn has_older_value_of(&self, topic: &TopicName) -> bool {
        self.values.get(topic).is_some_and(|values| values.is_flushed)
    }

    pub(super) fn push(&mut self, mut queued: Queued) {
        queued.compact();
        let message = &queued.message.message;
        if message.retain {
            let values = self.values.entry(message.topic.clone()).or_default();
            *values = Values { count: values.count + 1, is_flushed: !self.is_reading };
        }
        self.bytes += queued.bytes();
        self.messages.push_back(queued);
    }

    pub(super) fn pop(&mut self) -> Option<Queued> {
        let queued = self.messages.pop_front()?;
        self.bytes -= queued.bytes();
        let message = &queued.message.message;
        if message.retain
            && let Entry::Occupied(mut values) = self.values.entry(message.topic.clone())
        {
            values.get_mut().count -= 1;
            if values.get().count == 0 {
                values.remove();
            }
        }
        Some(queued)
    }
}
