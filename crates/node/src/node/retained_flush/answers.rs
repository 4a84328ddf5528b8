//! Flushes that this node is asked for.
//!
//! Owns: each question until its answer. Does not: track messages; see `pending_retain`.
//! Invariants: the cut follows the asker's routes in the shell's actions, so messages that are not in it were routed with them.
//! Limits: a node asks `FLUSHES_MAX` questions at a time, and each is forgotten after `FLUSH_WAIT_MAX`.

use core::time::Duration;
use std::collections::BTreeMap;

use quorate_state::{CONTROL, GroupId, NodeId};

use crate::action::Action;
use crate::limits::FLUSH_WAIT_MAX;
use crate::node::Node;
use crate::node::barrier::Announcement;
use crate::peer::PeerMessage;
use crate::pending_retain::RetainCut;

#[derive(Debug)]
struct Question {
    since: Duration,
    groups: Vec<GroupId>,
    precedes_read: bool,
    awaits: Awaits,
}

#[derive(Debug)]
enum Awaits {
    /// This replica of control is to apply these.
    Routes(Vec<Announcement>),
    /// The shell is to tell what is pending.
    Cut,
    /// The partitions are to store these.
    Stores(RetainCut),
}

/// Questions by asker and query.
#[derive(Debug, Default)]
pub(in crate::node) struct FlushQuestions(BTreeMap<(NodeId, u64), Question>);

impl FlushQuestions {
    /// A repeated question keeps its cut, or steady publishers could delay the answer for ever.
    pub(in crate::node) fn asked(
        &mut self,
        asker: (NodeId, u64),
        routes: Vec<Announcement>,
        groups: Vec<GroupId>,
        precedes_read: bool,
        now: Duration,
    ) {
        let awaits = Awaits::Routes(routes);
        self.0.entry(asker).or_insert(Question { since: now, groups, precedes_read, awaits });
    }

    pub(in crate::node) fn cut(&mut self, asker: (NodeId, u64), cut: RetainCut) {
        if let Some(question) = self.0.get_mut(&asker) {
            question.awaits = Awaits::Stores(cut);
        }
    }
}

impl Node {
    /// Takes every question as far as it can go now.
    pub(in crate::node) fn answer_flushes(&mut self, now: Duration) {
        if self.flush_questions.0.is_empty() {
            return;
        }
        let Some(control) = self.groups.get(&CONTROL).map(|group| group.machine()) else { return };
        let mut answered = Vec::new();
        self.flush_questions.0.retain(|&(from, query), question| {
            match &question.awaits {
                Awaits::Routes(routes)
                    if routes.iter().all(|(stream, seq)| control.stream_applied(*stream) >= *seq) =>
                {
                    question.awaits = Awaits::Cut;
                    self.actions.push_back(Action::CutRetains { from, query });
                }
                Awaits::Stores(cut) if !cut.is_pending(&question.groups) => {
                    let lull = cut.lull(self.incarnation);
                    answered.push((from, PeerMessage::Flushed { query, lull }, question.precedes_read));
                    return false;
                }
                Awaits::Routes(_) | Awaits::Cut | Awaits::Stores(_) => {}
            }
            now < question.since + FLUSH_WAIT_MAX
        });
        for (asker, answer, precedes_read) in answered {
            if precedes_read && asker != self.id && self.peers_up.contains(&asker) {
                self.actions.push_back(Action::SendBehindForwards(asker, answer));
            } else {
                self.send(asker, answer);
            }
        }
    }
}
