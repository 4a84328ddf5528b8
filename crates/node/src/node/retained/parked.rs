//! One node's questions about retained messages, while its send window is closed.
//!
//! A node repeats a question under the same number until it has the answer, so forgetting one loses nothing.
//! Invariants: a repeated question is held once; the oldest is answered first and displaced last.
//! Limits: `RETAINED_PARKED_BYTES_MAX`, `RETAINED_UNREPEATED_MAX`.

use core::time::Duration;
use std::collections::BTreeMap;

use crate::limits::{RETAINED_PARKED_BYTES_MAX, RETAINED_UNREPEATED_MAX};

#[derive(Debug)]
struct Slot<Q> {
    question: Q,
    bytes: usize,
    asked_at: Duration,
}

#[derive(Debug)]
pub(super) struct Parked<Q> {
    /// By the asker's numbers, which ascend.
    slots: BTreeMap<u64, Slot<Q>>,
    bytes: usize,
}

impl<Q> Default for Parked<Q> {
    fn default() -> Self {
        Parked { slots: BTreeMap::new(), bytes: 0 }
    }
}

impl<Q> Parked<Q> {
    pub(super) fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    pub(super) fn park(&mut self, query: u64, bytes: usize, question: Q, now: Duration) {
        self.bytes += bytes;
        self.bytes -=
            self.slots.insert(query, Slot { question, bytes, asked_at: now }).map_or(0, |slot| slot.bytes);
        while self.bytes > RETAINED_PARKED_BYTES_MAX
            && let Some((_, newest)) = self.slots.pop_last()
        {
            self.bytes -= newest.bytes;
        }
    }

    pub(super) fn pop(&mut self) -> Option<(u64, Q)> {
        let (query, slot) = self.slots.pop_first()?;
        self.bytes -= slot.bytes;
        Some((query, slot.question))
    }

    pub(super) fn retain(&mut self, keep: impl Fn(&Q) -> bool) {
        self.retain_slots(|slot| keep(&slot.question));
    }

    /// Forgets the questions that are no longer repeated, because their connections have closed.
    pub(super) fn expire(&mut self, now: Duration) {
        self.retain_slots(|slot| now < slot.asked_at + RETAINED_UNREPEATED_MAX);
    }

    fn retain_slots(&mut self, keep: impl Fn(&Slot<Q>) -> bool) {
        self.slots.retain(|_, slot| keep(slot));
        self.bytes = self.slots.values().map(|slot| slot.bytes).sum();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ask(parked: &mut Parked<()>, queries: &[u64], now: Duration) {
        queries.iter().for_each(|query| parked.park(*query, RETAINED_PARKED_BYTES_MAX / 3, (), now));
    }

    fn answer_all(parked: &mut Parked<()>) -> Vec<u64> {
        std::iter::from_fn(|| parked.pop()).map(|(query, ())| query).collect()
    }

    #[test]
    fn newest_questions_give_way_and_get_their_turn_when_repeated() {
        let mut parked = Parked::default();
        ask(&mut parked, &[2, 2, 3, 4, 5, 1, 3], Duration::ZERO);
        assert_eq!(answer_all(&mut parked), [1, 2, 3]);
        ask(&mut parked, &[5, 4], Duration::ZERO);
        assert_eq!(answer_all(&mut parked), [4, 5]);
    }

    #[test]
    fn question_that_is_not_repeated_frees_its_room() {
        let mut parked = Parked::default();
        ask(&mut parked, &[1, 2, 3], Duration::ZERO);
        ask(&mut parked, &[2], RETAINED_UNREPEATED_MAX / 2);
        parked.expire(RETAINED_UNREPEATED_MAX);
        ask(&mut parked, &[4, 5], RETAINED_UNREPEATED_MAX);
        assert_eq!(answer_all(&mut parked), [2, 4, 5]);
    }
}
