//! Retained messages that reach their partition through the outbox of another: wills, QoS 2 of durable sessions, and publishes with an
//! identifier.
//!
//! Owns: their tokens, from the commit in the first partition until its leader says that the outbox is delivered; that leader's side.
//! Limits: a node has one question out for each outbox, and no more tokens than the outbox has messages.

use core::time::Duration;
use std::collections::BTreeMap;

use quorate_state::{GroupId, NodeId, StreamSeq};

use crate::limits::FLUSH_ASK_AGAIN;
use crate::node::Node;
use crate::peer::PeerMessage;
use crate::pending_retain::PendingRetain;

/// The partition that has an outbox, and its destination.
type Outbox = (GroupId, GroupId);

#[derive(Debug)]
struct Asked {
    query: u64,
    again_at: Duration,
    /// Dropped with the answer.
    _retains: Vec<PendingRetain>,
}

/// Both sides of the questions about outboxes.
#[derive(Debug, Default)]
pub(in crate::node) struct OutboxFlushes {
    /// For the next question.
    gathered: BTreeMap<Outbox, Vec<PendingRetain>>,
    asked: BTreeMap<Outbox, Asked>,
    /// As leader: each asker's query, and where the outbox ended when that first came.
    questions: BTreeMap<(Outbox, NodeId), (u64, StreamSeq)>,
}

impl OutboxFlushes {
    fn is_empty(&self) -> bool {
        self.gathered.is_empty() && self.asked.is_empty() && self.questions.is_empty()
    }

    pub(in crate::node) fn answered(&mut self, query: u64) {
        self.asked.retain(|_, asked| asked.query != query);
    }
}

impl Node {
    /// A partition has put a message of this node into its outboxes.
    pub(in crate::node) fn follow_outbox(&mut self, group: GroupId, retain: Option<PendingRetain>) {
        if let Some(retain) = retain.filter(|_| self.peers_flush()) {
            self.outbox_flushes.gathered.entry((group, retain.group())).or_default().push(retain);
        }
    }

    /// As leader: a question arrives.
    pub(in crate::node) fn outbox_flush_asked(&mut self, from: NodeId, outbox: Outbox, query: u64) {
        let (id, to) = outbox;
        let Some(group) = self.groups.get(&id).filter(|group| group.is_leading()) else {
            return self.refer_to_leader(from, id);
        };
        let question = (query, group.machine().outbox_last(to));
        let known = self.outbox_flushes.questions.entry((outbox, from)).or_insert(question);
        if known.0 != query {
            *known = question;
        }
    }

    /// Asks what is due, and answers for the outboxes that are delivered.
    pub(in crate::node) fn move_outbox_flushes(&mut self, now: Duration) {
        if self.outbox_flushes.is_empty() {
            return;
        }
        for (outbox, retains) in std::mem::take(&mut self.outbox_flushes.gathered) {
            if self.outbox_flushes.asked.contains_key(&outbox) {
                self.outbox_flushes.gathered.insert(outbox, retains);
            } else {
                let asked = Asked { query: self.next_query(), again_at: now, _retains: retains };
                self.outbox_flushes.asked.insert(outbox, asked);
            }
        }
        let mut due = Vec::new();
        for (outbox, asked) in self.outbox_flushes.asked.iter_mut().filter(|(_, asked)| now >= asked.again_at)
        {
            asked.again_at = now + FLUSH_ASK_AGAIN;
            due.push((*outbox, asked.query));
        }
        for ((group, to), query) in due {
            if let Some(leader) = self.leader_of(group) {
                self.send(leader, PeerMessage::OutboxFlush { group, to, query });
            }
        }
        for ((outbox, from), (query, last)) in std::mem::take(&mut self.outbox_flushes.questions) {
            match self.outbox_delivered(outbox) {
                Some(delivered) if delivered >= last => {
                    self.send(from, PeerMessage::Flushed { query, lull: None })
                }
                Some(_) => drop(self.outbox_flushes.questions.insert((outbox, from), (query, last))),
                // The asker repeats it to the next leader.
                None => {}
            }
        }
    }

    /// As leader: how far the destination has applied an outbox. The stream knows that a commit earlier than the state.
    fn outbox_delivered(&self, outbox: Outbox) -> Option<StreamSeq> {
        let group = self.groups.get(&outbox.0).filter(|group| group.is_leading())?;
        let (recorded, _) = group.machine().outbox_span(outbox.1);
        Some(self.outboxes.get(&outbox).map_or(recorded, |stream| stream.applied().max(recorded)))
    }
}
