//! The questions about retained messages that a leader may answer, in the order of their proofs.
//!
//! Nodes repeat a question that waits long. Answering each repeat would make the others wait longer, and be repeated more often.
//! Invariants: a question stands in line once, and keeps its place when it is repeated. Limits: `RETAINED_UNREPEATED_MAX`.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use quorate_state::NodeId;

use crate::limits::RETAINED_UNREPEATED_MAX;

/// Who asks, and the number of the question there.
pub(super) type Asker = (NodeId, u64);

#[derive(Debug)]
pub(super) struct Proven<Q> {
    line: VecDeque<(Asker, Q)>,
    /// When each question in line was last asked.
    asked_at: BTreeMap<Asker, Duration>,
}

impl<Q> Default for Proven<Q> {
    fn default() -> Self {
        Proven { line: VecDeque::new(), asked_at: BTreeMap::new() }
    }
}

impl<Q> Proven<Q> {
    pub(super) fn len(&self) -> usize {
        self.line.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.line.is_empty()
    }

    pub(super) fn push(&mut self, asker: Asker, question: Q, now: Duration) {
        if self.asked_at.insert(asker, now).is_none() {
            self.line.push_back((asker, question));
        }
    }

    pub(super) fn pop(&mut self) -> Option<(Asker, Q)> {
        let (asker, question) = self.line.pop_front()?;
        self.asked_at.remove(&asker);
        Some((asker, question))
    }

    pub(super) fn retain(&mut self, keep: impl Fn(&Q) -> bool) {
        self.retain_asked(|question, _| keep(question));
    }

    /// Forgets the questions that are no longer repeated, because their connections have closed.
    pub(super) fn expire(&mut self, now: Duration) {
        self.retain_asked(|_, asked_at| now < asked_at + RETAINED_UNREPEATED_MAX);
    }

    fn retain_asked(&mut self, keep: impl Fn(&Q, Duration) -> bool) {
        self.line.retain(|(asker, question)| {
            let stays = self.asked_at.get(asker).is_some_and(|asked_at| keep(question, *asked_at));
            if !stays {
                self.asked_at.remove(asker);
            }
            stays
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ask(proven: &mut Proven<()>, askers: &[(u64, u64)], now: Duration) {
        askers.iter().for_each(|(node, query)| proven.push((NodeId(*node), *query), (), now));
    }

    fn answer_all(proven: &mut Proven<()>) -> Vec<(u64, u64)> {
        std::iter::from_fn(|| proven.pop()).map(|((node, query), ())| (node.0, query)).collect()
    }

    #[test]
    fn repeated_question_keeps_its_place_and_is_answered_again_if_the_answer_was_lost() {
        let mut proven = Proven::default();
        ask(&mut proven, &[(2, 7), (1, 7), (2, 7), (1, 3), (1, 7)], Duration::ZERO);
        assert_eq!(answer_all(&mut proven), [(2, 7), (1, 7), (1, 3)]);
        ask(&mut proven, &[(1, 7)], Duration::ZERO);
        assert_eq!(answer_all(&mut proven), [(1, 7)]);
    }

    #[test]
    fn question_that_is_not_repeated_loses_its_place() {
        let mut proven = Proven::default();
        ask(&mut proven, &[(1, 1), (1, 2), (1, 3)], Duration::ZERO);
        ask(&mut proven, &[(1, 2)], RETAINED_UNREPEATED_MAX / 2);
        proven.expire(RETAINED_UNREPEATED_MAX);
        ask(&mut proven, &[(1, 1)], RETAINED_UNREPEATED_MAX);
        assert_eq!(answer_all(&mut proven), [(1, 2), (1, 1)]);
    }
}
