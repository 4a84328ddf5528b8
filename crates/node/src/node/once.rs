//! Publishes with an identifier, between their connection and the partition that decides on them.
//!
//! Owns: the level from which they are taken; this node's count of the identifiers in all partitions; the wait until a retained
//! message is stored. Does not: keep identifiers; see `quorate_state::once`.
//! Invariants: direct receivers get a message only if it was new, whether or not its connection is still there.
//! Limits: `PROMPT_ASKS_MAX`; what waits is bounded by the Receive Maximum of the connections. See: docs/decisions/0060-once.md.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_codec::ReasonCode;
use quorate_state::control::ONCE_LEVEL;
use quorate_state::once::Once;
use quorate_state::{Command, ConnId, GroupId, Reply, StreamSeq};

use super::Node;
use super::clients::Op;
use crate::action::Action;
use crate::durable::Durable;
use crate::edge::{ClientEvent, DirectMessage, IdentifiedPublish, PublishNumber, PublishOutcome};
use crate::limits::PROMPT_ASKS_MAX;
use crate::pending_retain::PendingRetain;

/// What the node keeps for such publishes.
#[derive(Debug, Default)]
pub(super) struct Identified {
    /// Identifiers in each replica here that has any, as of the last tick.
    held: BTreeMap<GroupId, u64>,
    /// Their sum.
    total: u64,
    /// By the partition that has taken them and the one that is to retain them: asked about with the next tick.
    unstored: BTreeMap<(GroupId, GroupId), Vec<Unstored>>,
    /// Repeats that connections of this node have published.
    pub(super) repeated: u64,
}

/// A publish whose answer waits until its message is retained.
#[derive(Debug)]
pub(super) struct Unstored {
    conn: ConnId,
    number: Durable<PublishNumber>,
    outcome: PublishOutcome,
    /// Its position in the outbox.
    seq: StreamSeq,
}

impl Node {
    pub(super) fn publish_identified(
        &mut self,
        conn: ConnId,
        number: PublishNumber,
        publish: IdentifiedPublish,
    ) {
        if self.control().is_none_or(|control| control.level() < ONCE_LEVEL) {
            // A refusal promises nothing, so no commit stands behind it.
            let outcome = PublishOutcome::Rejected(ReasonCode::IMPLEMENTATION_SPECIFIC_ERROR);
            return self.answer_identified(conn, Durable::committed(number), outcome);
        }
        let IdentifiedPublish { group, once, targets, has_direct, retain, message } = publish;
        let elsewhere = self.identified.total - self.identified.held.get(&group).unwrap_or(&0);
        let direct = has_direct.then(|| Arc::new(DirectMessage::new(message.clone())));
        let command = Command::PublishIdentified { once: Once { elsewhere, ..once }, targets, message };
        self.push(group, &command, Op::PublishIdentified(conn, number, direct, retain));
    }

    /// The partition has decided.
    pub(super) fn identified_done(
        &mut self,
        group: GroupId,
        (conn, number): (ConnId, PublishNumber),
        (direct, retain): (Option<Arc<DirectMessage>>, Option<PendingRetain>),
        reply: Option<Reply>,
        proof: Durable<()>,
    ) {
        let (repeated, retained) = match reply {
            None => (false, None),
            Some(Reply::Identified { repeated, retained }) => (repeated, retained),
            other => return self.publish_done(conn, number, other, proof),
        };
        self.identified.repeated += u64::from(repeated);
        self.actions.extend(direct.filter(|_| !repeated).map(Action::HandOver));
        self.follow_outbox(group, retain.filter(|_| !repeated));
        let outcome = if repeated { PublishOutcome::Repeated } else { PublishOutcome::Applied };
        let number = proof.map(|()| number);
        match retained {
            Some((to, seq)) => {
                let waiting = vec![Unstored { conn, number, outcome, seq }];
                self.ask_outbox((group, to), waiting, PROMPT_ASKS_MAX - 1);
            }
            None => self.answer_identified(conn, number, outcome),
        }
    }

    pub(super) fn count_identified(&mut self) {
        let counts = self
            .groups
            .values()
            .filter_map(|group| Some((group.id(), group.machine().partition()?.counts().once_identifiers)));
        self.identified.held = counts.filter(|(_, count)| *count > 0).collect();
        self.identified.total = self.identified.held.values().sum();
    }

    pub(super) fn tick_identified(&mut self) {
        for (route, waiting) in std::mem::take(&mut self.identified.unstored) {
            self.ask_outbox(route, waiting, 0);
        }
    }

    fn ask_outbox(&mut self, (group, to): (GroupId, GroupId), waiting: Vec<Unstored>, retries: u8) {
        self.push(group, &Command::AskOutbox { to }, Op::AskOutbox(to, waiting, retries));
    }

    /// A partition has said how far another one has applied its outbox.
    pub(super) fn outbox_told(
        &mut self,
        route: (GroupId, GroupId),
        waiting: Vec<Unstored>,
        retries: u8,
        reply: Option<&Reply>,
    ) {
        for publish in waiting {
            if matches!(reply, Some(Reply::OutboxApplied(applied)) if *applied >= publish.seq) {
                self.answer_identified(publish.conn, publish.number, publish.outcome);
            } else if !self.connections.all.contains_key(&publish.conn) {
                continue;
            } else if retries > 0 {
                self.ask_outbox(route, vec![publish], retries - 1);
            } else {
                self.identified.unstored.entry(route).or_default().push(publish);
            }
        }
    }

    fn answer_identified(&mut self, conn: ConnId, number: Durable<PublishNumber>, outcome: PublishOutcome) {
        if self.connections.all.contains_key(&conn) {
            self.client(conn, ClientEvent::PublishApplied { number, outcome });
        }
    }
}
