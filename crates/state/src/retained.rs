//! Retained messages: one register per topic name.
//!
//! Owns: topic → reference to the last retained message, their expiry, reading by filter in pages.
//! Does not: hold bodies or send anything.
//! Invariants: a topic without a message is not here; an expired message is never read.
//! Limits: `PartitionConfig::retained_max`. Spec: MQTT 5, 3.3.1.3.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use bytes::{BufMut, Bytes, BytesMut};
use quorate_codec::{Text, TopicName};

use crate::expiry::Expires;
use crate::ids::{LogIndex, MessageRef, Timestamp};
use crate::wire::{DecodeError, Reader};
use registers::Registers;
use search::Search;

mod registers;
mod search;

/// The retained message of a topic.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) struct RetainedMessage {
    pub(crate) message: MessageRef,
    pub(crate) expires: Expires,
}

/// All retained messages of a partition.
#[derive(Clone, Default, Debug)]
pub(crate) struct Retained {
    topics: Registers,
    /// Topics whose message expires, in order of time.
    timers: BTreeSet<(Expires, Box<str>)>,
}

/// One topic of a page: name, message, remaining lifetime in seconds.
pub type RetainedItem = (TopicName, MessageRef, Option<u32>);

/// Messages and bytes by the beginnings of topics.
pub type TopicUsage = BTreeMap<String, (u64, u64)>;

/// How far to look for retained messages.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct RetainedLook {
    /// Messages.
    pub max: usize,
    /// Topics, whether they match or not.
    pub examined_max: usize,
    /// What came after this entry is left out: who was subscribed by then gets it as it is published.
    pub until: LogIndex,
}

/// Retained messages as far as one looked.
#[derive(Clone, PartialEq, Debug)]
pub struct RetainedSlice {
    /// In byte order of the topics.
    pub items: Vec<RetainedItem>,
    /// Go on after this topic; `None` at the end.
    pub resume: Option<TopicName>,
    /// Topics that were looked at.
    pub examined: usize,
}

impl Retained {
    pub(crate) fn len(&self) -> usize {
        self.topics.len()
    }

    pub(crate) fn get(&self, topic: &str) -> Option<RetainedMessage> {
        self.topics.get(topic)
    }

    /// Stores a message; returns the one it replaces.
    pub(crate) fn put(&mut self, topic: &str, message: RetainedMessage) -> Option<RetainedMessage> {
        let before = self.topics.put(topic, message);
        if let Some(before) = before {
            self.cancel_timer(topic, before.expires);
        }
        if message.expires != Expires::NEVER {
            self.timers.insert((message.expires, topic.into()));
        }
        before
    }

    /// Deletes a topic's message; returns it.
    pub(crate) fn remove(&mut self, topic: &str) -> Option<RetainedMessage> {
        let before = self.topics.remove(topic)?;
        self.cancel_timer(topic, before.expires);
        Some(before)
    }

    fn cancel_timer(&mut self, topic: &str, expires: Expires) {
        if expires != Expires::NEVER {
            self.timers.remove(&(expires, topic.into()));
        }
    }

    /// When the first message has expired.
    pub(crate) fn next_expiry(&self) -> Option<Timestamp> {
        self.timers.first().map(|(expires, _)| expires.past_from())
    }

    /// Deletes one message whose time has passed.
    pub(crate) fn pop_expired(&mut self, now: Timestamp) -> Option<RetainedMessage> {
        let (expires, _) = self.timers.first()?;
        if !expires.is_past(now) {
            return None;
        }
        let (_, topic) = self.timers.pop_first()?;
        self.remove(&topic)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, RetainedMessage)> {
        self.topics.iter_from(Bound::Unbounded)
    }

    /// Up to `max` messages whose topics match, in byte order of the topics, after one of them, none from after `until`.
    /// Looks at `examined_max` topics at most.
    pub(crate) fn slice(
        &self,
        filter: &str,
        after: Option<&str>,
        (max, examined_max): (usize, usize),
        now: Timestamp,
        until: LogIndex,
    ) -> RetainedSlice {
        let (mut items, mut examined) = (Vec::new(), 0);
        let mut search = Search::new(&self.topics, filter, after);
        while items.len() < max
            && let Some((topic, found)) = search.next()
        {
            examined += 1;
            let is_wanted =
                |found: &RetainedMessage| !found.expires.is_past(now) && found.message.index <= until;
            if let Some(RetainedMessage { message, expires }) = found.filter(is_wanted) {
                let name = topic_name(topic).expect("only valid topic names are stored");
                items.push((name, message, expires.remaining_s(now)));
            }
            if items.len() == max || examined == examined_max {
                return RetainedSlice { items, resume: topic_name(topic), examined };
            }
        }
        RetainedSlice { items, resume: None, examined }
    }

    /// Adds up messages and bytes by the first `levels` levels of the topics, after one of them. Gives where to go on when `examined_max`
    /// topics were not all.
    pub(crate) fn usage(
        &self,
        levels: usize,
        after: Option<&str>,
        examined_max: usize,
        usage: &mut TopicUsage,
    ) -> Option<String> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let mut last = None;
        for (at, (topic, message)) in self.topics.iter_from(from).enumerate() {
            if at == examined_max {
                return last.map(str::to_owned);
            }
            let end = topic.match_indices('/').nth(levels.max(1) - 1).map_or(topic.len(), |(end, _)| end);
            let beginning = topic.get(..end).unwrap_or(topic);
            // Neighbours mostly have the same one.
            let (messages, bytes) = match usage.get_mut(beginning) {
                Some(known) => known,
                None => usage.entry(beginning.to_owned()).or_default(),
            };
            *messages += 1;
            *bytes += u64::from(message.message.bytes);
            last = Some(topic);
        }
        None
    }

    /// Without those that have expired at `now`.
    pub(crate) fn records(&self, now: Timestamp) -> impl Iterator<Item = (&str, Vec<u8>)> {
        let alive = self.iter().filter(move |(_, message)| !message.expires.is_past(now));
        alive.map(|(topic, message)| (topic, message.encode()))
    }

    /// How many topics have changed since the last checkpoint.
    pub(crate) fn changed(&self) -> usize {
        self.topics.changed()
    }

    /// Topics that differ from the checkpoint, with their content or `None`; from now on the checkpoint has them.
    pub(crate) fn changes(&mut self) -> impl Iterator<Item = (Box<str>, Option<Vec<u8>>)> {
        self.topics
            .take_changes()
            .map(|(topic, message)| (topic, message.as_ref().map(RetainedMessage::encode)))
    }

    /// From all topics of a checkpoint, in order.
    pub(crate) fn restore(topics: Vec<(Box<str>, RetainedMessage)>) -> Self {
        let mut retained = Retained { topics: Registers::restore(topics), ..Retained::default() };
        retained.timers = retained.expiring();
        retained
    }

    fn expiring(&self) -> BTreeSet<(Expires, Box<str>)> {
        let expiring = self.iter().filter(|(_, message)| message.expires != Expires::NEVER);
        expiring.map(|(topic, message)| (message.expires, topic.into())).collect()
    }

    /// Panics when an invariant does not hold.
    pub(crate) fn check(&self) {
        assert_eq!(self.expiring(), self.timers, "every message that expires has a timer, and no other");
    }
}

impl RetainedMessage {
    pub(crate) fn of_record(topic: &str, content: &Bytes) -> Result<(Box<str>, Self), DecodeError> {
        let mut reader = Reader::new(content);
        let message =
            MessageRef { index: LogIndex(reader.u64()?), offset: reader.u32()?, bytes: reader.u32()? };
        let expires = Expires(reader.u32()?);
        reader.done()?;
        if topic_name(topic).is_none() {
            return Err(DecodeError::Topic { at: 0 });
        }
        Ok((topic.into(), RetainedMessage { message, expires }))
    }

    fn encode(&self) -> Vec<u8> {
        let mut out = BytesMut::with_capacity(20);
        out.put_u64_le(self.message.index.0);
        out.put_u32_le(self.message.offset);
        out.put_u32_le(self.message.bytes);
        out.put_u32_le(self.expires.0);
        out.into()
    }
}

/// A topic name with its own storage.
pub(crate) fn topic_name(topic: &str) -> Option<TopicName> {
    TopicName::new(Text::parse(topic).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(retained: &mut Retained, topic: &str, expires: Expires) {
        let message = MessageRef { index: LogIndex(1), offset: 0, bytes: 1 };
        retained.put(topic, RetainedMessage { message, expires });
    }

    fn page(
        retained: &Retained,
        filter: &str,
        after: Option<&str>,
        max: usize,
        now: u64,
    ) -> Vec<RetainedItem> {
        retained.slice(filter, after, (max, usize::MAX), Timestamp(now), LogIndex(u64::MAX)).items
    }

    /// All topics that match, from slices that each look at so many.
    fn in_slices(retained: &Retained, filter: &str, examined_max: usize) -> (Vec<String>, usize) {
        let (mut found, mut examined, mut after) = (Vec::new(), 0, None::<TopicName>);
        loop {
            let from = after.as_ref().map(TopicName::as_str);
            let slice =
                retained.slice(filter, from, (usize::MAX, examined_max), Timestamp(0), LogIndex(u64::MAX));
            assert!(slice.examined <= examined_max);
            found.extend(topics(&slice.items));
            (examined, after) = (examined + slice.examined, slice.resume);
            if after.is_none() {
                return (found, examined);
            }
        }
    }

    fn topics(page: &[RetainedItem]) -> Vec<String> {
        page.iter().map(|item| item.0.as_str().to_owned()).collect()
    }

    fn matches_naive(filter: &str, topic: &str) -> bool {
        let mut trie = crate::topic_trie::TopicTrie::new();
        trie.insert(filter, ());
        let mut found = false;
        trie.match_topic(topic, |()| found = true);
        found
    }

    #[test]
    fn page_of_every_filter_agrees_with_a_full_scan() {
        let words = ["a", "a-b", "b", "", "ab", "$s", "a0", "é"];
        let mut all = Vec::new();
        for first in words {
            if !first.is_empty() {
                all.push(first.to_owned());
            }
            for second in words {
                all.push(format!("{first}/{second}"));
                for third in ["a", "b", "a0"] {
                    all.push(format!("{first}/{second}/{third}"));
                }
            }
        }
        let mut retained = Retained::default();
        all.iter().for_each(|topic| put(&mut retained, topic, Expires::NEVER));
        all.sort();
        let levels = ["a", "a-b", "b", "+", "zz", "$s"];
        let mut filters: Vec<String> = levels.iter().map(|level| (*level).to_owned()).collect();
        for first in levels {
            filters.push(format!("{first}/#"));
            for second in levels {
                filters.push(format!("{first}/{second}"));
                filters.push(format!("{first}/{second}/#"));
                filters.push(format!("{first}/{second}/a"));
                filters.push(format!("{first}/{second}/+"));
            }
        }
        filters.push("#".to_owned());
        for filter in filters {
            let expected: Vec<String> =
                all.iter().filter(|topic| matches_naive(&filter, topic)).cloned().collect();
            assert_eq!(topics(&page(&retained, &filter, None, 10_000, 0)), expected, "{filter}");
            let mut paged: Vec<String> = Vec::new();
            loop {
                let page = page(&retained, &filter, paged.last().map(String::as_str), 3, 0);
                paged.extend(topics(&page));
                if page.len() < 3 {
                    break;
                }
            }
            assert_eq!(paged, expected, "{filter} in pages");
            for examined_max in [1, 2, 5] {
                assert_eq!(
                    in_slices(&retained, &filter, examined_max).0,
                    expected,
                    "{filter} by {examined_max}"
                );
            }
        }
    }

    #[test]
    fn filter_that_matches_little_looks_at_little() {
        let mut retained = Retained::default();
        (0..1000).for_each(|n| put(&mut retained, &format!("home/{n}/state"), Expires::NEVER));
        for (filter, found) in
            [("home/7/+", 1), ("home/7/state", 1), ("home/x/+", 0), ("a/+", 0), ("home/7/#", 1)]
        {
            let slice = retained.slice(filter, None, (9, usize::MAX), Timestamp(0), LogIndex(u64::MAX));
            assert_eq!(slice.items.len(), found, "{filter}");
            assert!(slice.examined <= 3, "{filter}: {} topics", slice.examined);
        }
    }

    #[test]
    fn long_skips_are_not_walked_even_after_short_ones() {
        let mut retained = Retained::default();
        let sizes = [1, 2, 3, 1000, 17, 1000, 1000, 1, 16, 18, 1000];
        let site = |number: usize| format!("site{number:02}");
        for (number, size) in sizes.into_iter().enumerate() {
            (0..size)
                .for_each(|n| put(&mut retained, &format!("{}/{n:04}/state", site(number)), Expires::NEVER));
        }
        for device in [0, 1, 16, 17, 500] {
            let sites = (0..sizes.len()).filter(|number| device < sizes[*number]);
            let expected = Vec::from_iter(sites.map(|number| format!("{}/{device:04}/state", site(number))));
            let (found, examined) = in_slices(&retained, &format!("+/{device:04}/state"), usize::MAX);
            assert_eq!(found, expected);
            assert!(examined < 200, "device {device}: {examined} topics");
        }
    }

    #[test]
    fn expired_message_is_not_read_and_is_taken_once() {
        let mut retained = Retained::default();
        put(&mut retained, "t", Expires(5));
        put(&mut retained, "u", Expires(9));
        assert_eq!(topics(&page(&retained, "#", None, 9, 5_001)), ["u"]);
        assert_eq!(retained.pop_expired(Timestamp(5_000)), None);
        assert!(retained.pop_expired(Timestamp(5_001)).is_some());
        assert_eq!(retained.pop_expired(Timestamp(5_001)), None);
        put(&mut retained, "u", Expires::NEVER);
        assert_eq!(retained.pop_expired(Timestamp(u64::MAX)), None);
        retained.check();
        assert_eq!(retained.len(), 1);
    }
}
