//! Live messages that wait behind the retained messages of a new subscription. Programs take the first live message for the end of
//! the retained ones.
//!
//! Owns: the waiting messages, and when their wait ends. Does not: send or drop (see `direct`); defer the messages of a
//! durable session's queue (its partition does).
//! Invariants: messages leave in order of arrival; two values of one retained topic never swap places.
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
    /// How many of the messages were published with RETAIN, by topic.
    values: BTreeMap<TopicName, usize>,
}

impl Deferred {
    /// Retained messages are coming.
    pub(super) fn expect_retained(&mut self, now: Duration) {
        (self.until, self.all_given) = (Some(now + RETAINED_STALL_MAX), false);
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
        self.all_given = true;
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

    /// Whether a value of this retained topic waits. It may be older than the stored one, which therefore must not overtake it.
    pub(super) fn has_value_of(&self, topic: &TopicName) -> bool {
        self.values.contains_key(topic)
    }

    pub(super) fn push(&mut self, mut queued: Queued) {
        queued.compact();
        let message = &queued.message.message;
        if message.retain {
            *self.values.entry(message.topic.clone()).or_default() += 1;
        }
        self.bytes += queued.bytes();
        self.messages.push_back(queued);
    }

    pub(super) fn pop(&mut self) -> Option<Queued> {
        let queued = self.messages.pop_front()?;
        self.bytes -= queued.bytes();
        let message = &queued.message.message;
        if message.retain
            && let Entry::Occupied(mut count) = self.values.entry(message.topic.clone())
        {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        }
        Some(queued)
    }
}
