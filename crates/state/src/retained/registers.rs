//! The retained message of each topic, and what of them the next checkpoint must write or delete.
//!
//! Each register knows its place in the list of changes. A publish thus searches one tree, and a checkpoint searches only for deletions.
//! Owns: both. Does not: know about time or filters.
//! Invariants: the list has at most one message and one deletion for a topic, and a deletion only if the checkpoint has the topic.
//! See: docs/decisions/0099-state-is-laid-out-for-the-cache.md.

use std::collections::BTreeMap;
use std::collections::btree_map::{Entry, Range};
use std::ops::Bound;

use super::RetainedMessage;
use crate::expiry::Expires;
use crate::ids::MessageRef;

/// Messages by topic.
#[derive(Clone, Default, Debug)]
pub(super) struct Registers {
    topics: BTreeMap<Box<str>, Register>,
    changes: Vec<Change>,
}

#[derive(Clone, Copy, Debug)]
struct Register {
    message: MessageRef,
    expires: Expires,
    /// The place of its latest change. A checkpoint empties the list and leaves this, so it counts only if that place has the same topic.
    place: u32,
}

const _: () = assert!(size_of::<Register>() == size_of::<RetainedMessage>(), "the place fills the padding");

#[derive(Clone, Debug)]
struct Change {
    topic: Box<str>,
    message: MessageRef,
    expires: Expires,
    /// That message is gone.
    deletes: bool,
    /// The checkpoint has the topic, and no other change deletes it.
    is_stored: bool,
}

const _: () = assert!(size_of::<Change>() <= 40, "each partition holds thousands until its checkpoint");

impl Change {
    fn new(topic: Box<str>, RetainedMessage { message, expires }: RetainedMessage, is_stored: bool) -> Self {
        Self { topic, message, expires, deletes: false, is_stored }
    }

    fn message(&self) -> Option<RetainedMessage> {
        (!self.deletes).then_some(RetainedMessage { message: self.message, expires: self.expires })
    }
}

impl Register {
    fn new(RetainedMessage { message, expires }: RetainedMessage, place: u32) -> Self {
        Self { message, expires, place }
    }

    fn message(&self) -> RetainedMessage {
        RetainedMessage { message: self.message, expires: self.expires }
    }

    /// Its change since the last checkpoint.
    fn change<'a>(&self, topic: &str, changes: &'a mut [Change]) -> Option<&'a mut Change> {
        changes.get_mut(self.place as usize).filter(|change| *change.topic == *topic)
    }
}

/// Topics with their messages.
pub(super) struct Iter<'a>(Range<'a, Box<str>, Register>);

impl<'a> Iterator for Iter<'a> {
    type Item = (&'a str, RetainedMessage);

    fn next(&mut self) -> Option<Self::Item> {
        self.0.next().map(|(topic, register)| (&**topic, register.message()))
    }
}

impl Registers {
    /// From all topics of a checkpoint. They are sorted, so this searches for none of them, and fills the nodes of the tree.
    pub(super) fn restore(topics: Vec<(Box<str>, RetainedMessage)>) -> Self {
        let topics = topics.into_iter().map(|(topic, message)| (topic, Register::new(message, 0))).collect();
        Self { topics, changes: Vec::new() }
    }

    pub(super) fn len(&self) -> usize {
        self.topics.len()
    }

    pub(super) fn get(&self, topic: &str) -> Option<RetainedMessage> {
        self.topics.get(topic).map(Register::message)
    }

    /// In byte order of the topics, from a bound on.
    pub(super) fn iter_from(&self, from: Bound<&str>) -> Iter<'_> {
        Iter(self.topics.range::<str, _>((from, Bound::Unbounded)))
    }

    /// Stores a message; returns the one it replaces.
    pub(super) fn put(&mut self, topic: &str, message: RetainedMessage) -> Option<RetainedMessage> {
        let end = u32::try_from(self.changes.len()).expect("a partition has fewer topics than that");
        let before = match self.topics.entry(topic.into()) {
            Entry::Vacant(vacant) => {
                vacant.insert(Register::new(message, end));
                None
            }
            Entry::Occupied(mut occupied) => {
                let before = *occupied.get();
                if let Some(change) = before.change(topic, &mut self.changes) {
                    (change.message, change.expires) = (message.message, message.expires);
                    return Some(occupied.insert(Register::new(message, before.place)).message());
                }
                Some(occupied.insert(Register::new(message, end)).message())
            }
        };
        self.changes.push(Change::new(topic.into(), message, before.is_some()));
        before
    }

    /// Deletes a topic's message; returns it.
    pub(super) fn remove(&mut self, topic: &str) -> Option<RetainedMessage> {
        let (topic, register) = self.topics.remove_entry(topic)?;
        match register.change(&topic, &mut self.changes) {
            None => {
                self.changes.push(Change { deletes: true, ..Change::new(topic, register.message(), true) })
            }
            Some(change) if change.is_stored => change.deletes = true,
            Some(_) => self.forget_change(register.place),
        }
        Some(register.message())
    }

    fn forget_change(&mut self, place: u32) {
        self.changes.swap_remove(place as usize);
        // The topic of a deletion may have a register again, but that belongs to another change.
        if let Some(moved) = self.changes.get(place as usize).filter(|moved| !moved.deletes) {
            self.topics.get_mut(&moved.topic).expect("a message has a register").place = place;
        }
    }

    /// How many changes the checkpoint lacks.
    pub(super) fn changed(&self) -> usize {
        self.changes.len()
    }

    /// Each topic that differs from the checkpoint, once and in no order, with its message or `None`. From now on the checkpoint has them.
    pub(super) fn take_changes(&mut self) -> impl Iterator<Item = (Box<str>, Option<RetainedMessage>)> {
        let changes = std::mem::take(&mut self.changes).into_iter();
        let latest = changes.filter(|change| !change.deletes || !self.topics.contains_key(&change.topic));
        latest.map(|change| {
            let message = change.message();
            (change.topic, message)
        })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::ids::LogIndex;
    use crate::testing::Random;

    fn message(number: u64) -> RetainedMessage {
        let message = MessageRef { index: LogIndex(number), offset: 0, bytes: 1 };
        RetainedMessage { message, expires: Expires(u32::try_from(number).unwrap()) }
    }

    #[test]
    fn checkpoint_gets_exactly_the_topics_that_differ_from_it_each_once() {
        for seed in 1..=50 {
            let (mut random, mut registers) = (Random(seed), Registers::default());
            let (mut plain, mut stored) = (BTreeMap::<Box<str>, RetainedMessage>::new(), BTreeMap::new());
            for step in 0..400 {
                let topic = random.below(2 + seed % 7).to_string();
                if random.chance(55) {
                    let before = plain.insert(topic.as_str().into(), message(step));
                    assert_eq!(registers.put(&topic, message(step)), before);
                } else {
                    assert_eq!(registers.remove(&topic), plain.remove(topic.as_str()));
                }
                assert!(registers.changed() <= plain.len() + stored.len(), "seed {seed}, step {step}");
                if random.chance(10) {
                    let topics: BTreeSet<&Box<str>> = plain.keys().chain(stored.keys()).collect();
                    let differing =
                        topics.into_iter().filter(|topic| plain.get(*topic) != stored.get(*topic));
                    let expected = differing.map(|topic| (topic.clone(), plain.get(topic).copied()));
                    let mut changes: Vec<_> = registers.take_changes().collect();
                    changes.sort_by(|left, right| left.0.cmp(&right.0));
                    assert_eq!(changes, Vec::from_iter(expected), "seed {seed}, step {step}");
                    stored = plain.clone();
                    if random.chance(30) {
                        registers = Registers::restore(stored.clone().into_iter().collect());
                    }
                }
            }
            let held = registers.iter_from(Bound::Unbounded);
            assert!(held.eq(plain.iter().map(|(topic, message)| (&**topic, *message))), "seed {seed}");
        }
    }
}
