//! Questions about retained messages, at the leader of their partition.
//!
//! Owns: the questions that wait for a proof of leadership, and their answers. Does not: ask; see `reads` and `retained_bounds`.
//! Invariants: a question is answered after a proof that began no earlier than it was asked, so that whoever subscribed after the PUBACK of a retained
//! message sees that or a newer one; all that wait share one proof; answers that take long to find leave room for other work.
//! Limits: `RETAINED_EXAMINED_MAX` for one question, or its share of `RETAINED_EXAMINED_SHARED_MAX`; `RETAINED_EXAMINED_PER_TURN_MAX` for all.
//! A node has one question of each partition out for each of its connections. Spec: contract D9.

use core::time::Duration;
use std::collections::BTreeMap;

use quorate_codec::{TopicFilter, TopicName};
use quorate_state::{GroupId, NodeId, Partition, RetainedLook};

use super::parked::Parked;
use super::proven::{Asker, Proven};
use super::reads::ASK_AGAIN_AFTER;
use crate::consensus::group::Group;
use crate::limits::{
    RETAINED_EXAMINED_MAX, RETAINED_EXAMINED_MIN, RETAINED_EXAMINED_PER_TURN_MAX,
    RETAINED_EXAMINED_SHARED_MAX, RETAINED_PAGE_BYTES_MAX, RETAINED_PAGE_MESSAGES_MAX,
};
use crate::node::Node;
use crate::node::retained_bounds::NOTHING_RETAINED;
use crate::peer::{LargeRetained, PeerMessage, RetainedFound, RetainedMessage, RetainedRoom, RetainedWish};
use crate::send_windows::{SendWindows, Traffic};

/// What is asked.
#[derive(Debug)]
pub(in crate::node) enum Wanted {
    /// The position up to which everything acknowledged by now is, or that nothing is retained for these filters.
    Bound(Vec<TopicFilter>),
    /// Messages for one filter, asked for by a node of a lower level.
    Page(RetainedWish, Option<TopicName>),
    /// Messages for several filters.
    Batch {
        /// Filters.
        filters: Vec<RetainedWish>,
        /// Where to go on in the first.
        after: Option<TopicName>,
        /// How much the answer may hold.
        room: RetainedRoom,
    },
}

impl Wanted {
    /// About the memory that it takes.
    fn bytes(&self) -> usize {
        let of = |filter: &TopicFilter| size_of::<RetainedWish>() + filter.as_str().len();
        let (filters, after) = match self {
            Wanted::Bound(filters) => (filters.iter().map(of).sum(), &None),
            Wanted::Page(wish, after) => (of(&wish.filter), after),
            Wanted::Batch { filters, after, .. } => {
                (filters.iter().map(|wish| of(&wish.filter)).sum(), after)
            }
        };
        size_of::<Wanted>() + filters + after.as_ref().map_or(0, |topic| topic.as_str().len())
    }
}

/// A proof of leadership that is underway.
#[derive(Debug)]
struct Round {
    number: u64,
    began: Duration,
    questions: BTreeMap<Asker, Wanted>,
}

/// All questions that this node is to answer.
#[derive(Debug, Default)]
pub(super) struct Questions {
    /// For the next proof.
    waiting: BTreeMap<GroupId, BTreeMap<Asker, Wanted>>,
    rounds: BTreeMap<GroupId, Round>,
    /// To be answered.
    proven: Proven<(GroupId, Wanted)>,
    /// To be answered when the send window to their node opens.
    parked: BTreeMap<NodeId, Parked<(GroupId, Wanted)>>,
    /// Topics that were looked at in this turn.
    examined: usize,
}

impl Questions {
    pub(super) fn begin_turn(&mut self) {
        self.examined = 0;
    }

    pub(super) fn has_searched_enough(&self) -> bool {
        self.examined >= RETAINED_EXAMINED_PER_TURN_MAX
    }

    /// How many topics a question may take. Each filter gets some, because the next question would have to repeat the rest.
    fn share(&self, filters: usize) -> usize {
        let fair = RETAINED_EXAMINED_SHARED_MAX / (self.proven.len() + 1);
        fair.max(2 * filters).clamp(RETAINED_EXAMINED_MIN, RETAINED_EXAMINED_MAX)
    }

    pub(super) fn leadership_ended(&mut self, group: GroupId) {
        self.waiting.remove(&group);
        self.rounds.remove(&group);
        self.proven.retain(|(of, _)| *of != group);
        self.parked.values_mut().for_each(|parked| parked.retain(|(of, _)| *of != group));
    }

    pub(super) fn tick(&mut self, now: Duration) {
        self.proven.expire(now);
        self.parked.values_mut().for_each(|parked| parked.expire(now));
        self.parked.retain(|_, parked| !parked.is_empty());
    }

    pub(super) fn has_work(&self, windows: &SendWindows) -> bool {
        !self.proven.is_empty() || self.unparkable(windows).is_some()
    }

    /// A node with parked questions and an open window.
    fn unparkable(&self, windows: &SendWindows) -> Option<NodeId> {
        let waiting = self.parked.iter().filter(|(_, parked)| !parked.is_empty());
        waiting.map(|(node, _)| *node).find(|node| windows.is_open((*node, Traffic::Retained)))
    }

    /// The next question that can be answered. A bound always can: its answer is small, and a SUBACK waits for it.
    fn next(&mut self, windows: &SendWindows, now: Duration) -> Option<(GroupId, Asker, Wanted)> {
        if let Some(from) = self.unparkable(windows) {
            let (query, (group, wanted)) = self.parked.get_mut(&from)?.pop()?;
            return Some((group, (from, query), wanted));
        }
        loop {
            let ((from, query), (group, wanted)) = self.proven.pop()?;
            if matches!(wanted, Wanted::Bound(_)) || windows.is_open((from, Traffic::Retained)) {
                return Some((group, (from, query), wanted));
            }
            self.parked.entry(from).or_default().park(query, wanted.bytes(), (group, wanted), now);
        }
    }

    /// Groups with questions, and no proof that is underway.
    fn rounds_to_start(&self, now: Duration) -> impl Iterator<Item = GroupId> {
        let busy = move |group: &GroupId| {
            self.rounds.get(group).is_some_and(|round| now.saturating_sub(round.began) < ASK_AGAIN_AFTER)
        };
        self.waiting.keys().copied().filter(move |group| !busy(group))
    }
}

impl Node {
    /// As leader: a question arrives.
    pub(in crate::node) fn retained_asked(
        &mut self,
        from: NodeId,
        group: GroupId,
        query: u64,
        wanted: Wanted,
    ) {
        if !self.groups.get(&group).is_some_and(Group::is_leading) {
            return self.refer_to_leader(from, group);
        }
        self.retained.questions.waiting.entry(group).or_default().insert((from, query), wanted);
    }

    /// As [`Node::retained_asked`], for a bound. See: docs/decisions/0066-requests-confirm-the-leader.md.
    pub(in crate::node) fn bound_asked(
        &mut self,
        (from, query): Asker,
        id: GroupId,
        filters: Vec<TopicFilter>,
        confirms: Option<u64>,
    ) {
        let wanted = Wanted::Bound(filters);
        if self.groups.get(&id).zip(confirms).is_some_and(|(group, term)| group.is_confirmed_by(from, term)) {
            self.retained.questions.proven.push((from, query), (id, wanted), self.now);
        } else {
            self.retained_asked(from, id, query, wanted);
        }
    }

    /// Whether questions wait for a proof that can be started.
    pub(in crate::node) fn retained_rounds_waiting(&self) -> bool {
        self.retained.questions.rounds_to_start(self.now).next().is_some()
    }

    /// As leader: starts a proof for all questions that have come since the last. One that does not end is started again with them.
    pub(in crate::node) fn start_retained_rounds(&mut self) {
        if !self.retained_rounds_waiting() {
            return;
        }
        let now = self.now;
        let ready: Vec<GroupId> = self.retained.questions.rounds_to_start(now).collect();
        let Questions { waiting, rounds, .. } = &mut self.retained.questions;
        for id in ready {
            let mut questions = waiting.remove(&id).unwrap_or_default();
            let Some(number) = self.groups.get_mut(&id).and_then(Group::prove_leadership) else { continue };
            questions.extend(rounds.remove(&id).into_iter().flat_map(|lost| lost.questions));
            rounds.insert(id, Round { number, began: now, questions });
        }
    }

    /// As leader: a proof is there.
    pub(in crate::node) fn retained_round_done(&mut self, id: GroupId, number: u64) {
        let Questions { rounds, proven, .. } = &mut self.retained.questions;
        if rounds.get(&id).is_some_and(|round| round.number == number) {
            let questions = rounds.remove(&id).into_iter().flat_map(|round| round.questions);
            questions.for_each(|(asker, wanted)| proven.push(asker, (id, wanted), self.now));
        }
    }

    /// Answers what is proven, for as long as a turn may take.
    pub(in crate::node) fn answer_retained(&mut self) {
        while !self.retained.questions.has_searched_enough()
            && let Some((id, (from, query), wanted)) = self.retained.questions.next(&self.windows, self.now)
        {
            let Some(partition) = self.groups.get(&id).and_then(|group| group.machine().partition()) else {
                continue;
            };
            let answer = match wanted {
                Wanted::Bound(filters) => {
                    let until = partition.position();
                    let wishes: Vec<_> =
                        filters.into_iter().map(|filter| RetainedWish { filter, until }).collect();
                    // No message fits, so the search stops at the first match and reads no body.
                    let room = RetainedRoom { messages: 1, bytes: 1 };
                    let (found, looked) = self.find_retained(id, partition, &wishes, None, room);
                    self.retained.questions.examined += looked;
                    let has_none = !wishes.is_empty() && found.done as usize == wishes.len();
                    PeerMessage::RetainedBound {
                        query,
                        index: if has_none { NOTHING_RETAINED } else { until },
                    }
                }
                Wanted::Page(wish, after) => {
                    let room = RetainedRoom {
                        messages: u32::try_from(RETAINED_PAGE_MESSAGES_MAX).unwrap_or(u32::MAX),
                        bytes: u32::try_from(RETAINED_PAGE_BYTES_MAX).unwrap_or(u32::MAX),
                    };
                    let wish = std::slice::from_ref(&wish);
                    let (mut found, looked) = self.find_retained(id, partition, wish, after.as_ref(), room);
                    self.retained.questions.examined += looked;
                    if found.messages.is_empty() && found.done == 0 && found.after == after {
                        let alone = RetainedRoom { messages: 1, bytes: 0 };
                        found = self.find_retained(id, partition, wish, after.as_ref(), alone).0;
                    }
                    self.charge_retained(from, id, &found);
                    let messages = found.messages.into_iter().map(|found| (found.body, found.expiry_s));
                    PeerMessage::RetainedPage { query, messages: messages.collect(), next: found.after }
                }
                Wanted::Batch { filters, after, room } => {
                    let (found, looked) = self.find_retained(id, partition, &filters, after.as_ref(), room);
                    self.retained.questions.examined += looked;
                    self.charge_retained(from, id, &found);
                    PeerMessage::RetainedFound { query, found }
                }
            };
            self.send(from, answer);
        }
    }

    fn charge_retained(&mut self, to: NodeId, group: GroupId, found: &RetainedFound) {
        let bytes = found.messages.iter().map(|message| message.body.len()).sum();
        self.windows.charge((to, Traffic::Retained), group.0, bytes);
    }

    /// Retained messages for these filters, as many as there is room for, and how many topics were looked at.
    fn find_retained(
        &self,
        id: GroupId,
        partition: &Partition,
        filters: &[RetainedWish],
        after: Option<&TopicName>,
        room: RetainedRoom,
    ) -> (RetainedFound, usize) {
        // An idle partition's own time stands still: what has expired meanwhile is judged by the leader's.
        let stamp = self.groups.get(&id).map(|group| group.stamp(self.now)).unwrap_or_default();
        let (mut messages, mut bytes, mut examined) = (Vec::new(), 0_u32, 0_usize);
        let messages_max = usize::try_from(room.messages).unwrap_or(usize::MAX).max(1);
        let share = self.retained.questions.share(filters.len());
        for (number, RetainedWish { filter, until }) in (0_u32..).zip(filters) {
            let mut last = after.filter(|_| number == 0).cloned();
            let (max, examined_max) = (messages_max - messages.len(), share - examined);
            let look = RetainedLook { max, examined_max, until: *until };
            let slice = partition.retained(filter, last.as_ref(), look, stamp);
            examined += slice.examined.max(1);
            for (topic, message, expiry_s) in slice.items {
                let with_it = bytes.saturating_add(message.bytes);
                if with_it > room.bytes && !(room.bytes == 0 && messages.is_empty()) {
                    let large = (message.bytes > room.bytes)
                        .then(|| Box::new(LargeRetained { topic, stored: message }));
                    return (RetainedFound { messages, done: number, after: last, large }, examined);
                }
                bytes = with_it;
                last = Some(topic);
                let body = self.body(id, message);
                messages.extend(body.map(|body| RetainedMessage { filter: number, body, expiry_s }));
            }
            if slice.resume.is_some() {
                return (
                    RetainedFound { messages, done: number, after: slice.resume, large: None },
                    examined,
                );
            }
            if messages.len() >= messages_max || examined >= share {
                return (RetainedFound { messages, done: number + 1, after: None, large: None }, examined);
            }
        }
        let done = u32::try_from(filters.len()).unwrap_or(u32::MAX);
        (RetainedFound { messages, done, after: None, large: None }, examined)
    }
}
