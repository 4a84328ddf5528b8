//! Sessions whose deliveries wait: for a send window, or for a later turn.
//!
//! A resumed session may have 16,384 messages in flight, each in an entry of its own on the disk, and a new leader resends the windows of all its
//! sessions. Sent at once, they would overflow a link, or cost the worker its lease.
//!
//! Owns: the lines, and what a pass and a turn may still do. Does not: hold messages; the partition has them.
//! Invariants: a postponed session stands in one line. Limits: `DELIVERY_READS_PER_PASS_MAX`, one step of copies.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use quorate_state::{DeliverySeq, GroupId, LogIndex, NodeId, SessionId};

use crate::limits::DELIVERY_READS_PER_PASS_MAX;
use crate::send_windows::Channel;

type SessionKey = (GroupId, SessionId);

/// What a session waits for.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(super) enum Line {
    /// The worker's time.
    #[default]
    Turn,
    /// Room on a link.
    Window(Channel),
}

#[derive(Clone, Copy, Debug)]
struct Postponed {
    /// The first delivery that was not sent.
    from: DeliverySeq,
    line: Line,
    /// Its place in that line.
    ticket: u64,
}

#[derive(Debug, Default)]
pub(in crate::node) struct DeliveryPace {
    /// Entries read in this pass.
    reads: usize,
    /// Postponed deliveries that this turn may still send. The session that uses them up is finished.
    step_left: u64,
    /// Further messages of this entry come from the reader's cache.
    last_read: Option<(GroupId, LogIndex)>,
    postponed: BTreeMap<SessionKey, Postponed>,
    /// The same sessions by their tickets. No line is empty.
    lines: BTreeMap<Line, BTreeMap<u64, SessionKey>>,
    /// Lines that cannot move until their link has drained.
    blocked: BTreeSet<Line>,
    /// The line that moved last.
    served: Line,
    /// Tickets given out. They count from 1, which leaves 0 for the head of a blocked line.
    tickets: u64,
}

impl DeliveryPace {
    pub(in crate::node) fn begin_turn(&mut self, step: u64) {
        self.step_left = step;
    }

    pub(super) fn begin_pass(&mut self) {
        self.reads = 0;
    }

    pub(super) fn count_delivery(&mut self) {
        self.step_left = self.step_left.saturating_sub(1);
    }

    pub(super) fn take_read(&mut self, group: GroupId, index: LogIndex) -> bool {
        if self.last_read == Some((group, index)) {
            return true;
        }
        if self.reads >= DELIVERY_READS_PER_PASS_MAX {
            return false;
        }
        self.reads += 1;
        self.last_read = Some((group, index));
        true
    }

    pub(in crate::node) fn has_work(&self) -> bool {
        self.moving_lines().next().is_some()
    }

    pub(super) fn is_postponed(&self, session: SessionKey) -> bool {
        self.postponed.contains_key(&session)
    }

    /// Whether sessions wait for this window.
    pub(super) fn is_awaited(&self, channel: Channel) -> bool {
        self.lines.contains_key(&Line::Window(channel))
    }

    /// Leaves a session's deliveries from `seq` on for later.
    pub(in crate::node) fn postpone(&mut self, session: SessionKey, seq: DeliverySeq) {
        self.join(Line::Turn, session, seq);
    }

    /// The same in a given line. A session that waits already keeps its place.
    pub(super) fn join(&mut self, line: Line, session: SessionKey, from: DeliverySeq) {
        if let Some(postponed) = self.postponed.get_mut(&session) {
            // A new connection counts from 1 again, and a resync goes back: the lower number covers both.
            postponed.from = postponed.from.min(from);
        } else {
            self.tickets += 1;
            self.insert(session, Postponed { from, line, ticket: self.tickets });
        }
    }

    /// A session's client is on this node now, and must not wait for the link to another.
    pub(super) fn redirect(&mut self, session: SessionKey, node: NodeId) {
        let line = self.postponed.get(&session).map(|postponed| postponed.line);
        if matches!(line, Some(Line::Window((to, _))) if to != node)
            && let Some(from) = self.remove(session)
        {
            self.postpone(session, from);
        }
    }

    /// Takes the first session out of the next line, if this pass has room for it.
    pub(super) fn next(&mut self) -> Option<(Line, SessionKey, DeliverySeq)> {
        if self.reads >= DELIVERY_READS_PER_PASS_MAX || self.step_left == 0 {
            return None;
        }
        self.served = self.moving_lines().min_by_key(|line| (*line <= self.served, *line))?;
        let session = *self.lines.get(&self.served)?.values().next()?;
        Some((self.served, session, self.remove(session)?))
    }

    /// Puts back the session that was just taken, because the window of its line is closed.
    pub(super) fn block(&mut self, line: Line, session: SessionKey, from: DeliverySeq) {
        self.insert(session, Postponed { from, line, ticket: 0 });
        self.blocked.insert(line);
    }

    /// The link to a node has drained.
    pub(in crate::node) fn unblock(&mut self, node: NodeId) {
        self.blocked.retain(|line| !matches!(line, Line::Window((to, _)) if *to == node));
    }

    fn moving_lines(&self) -> impl Iterator<Item = Line> {
        self.lines.keys().copied().filter(|line| !self.blocked.contains(line))
    }

    fn insert(&mut self, session: SessionKey, postponed: Postponed) {
        self.lines.entry(postponed.line).or_default().insert(postponed.ticket, session);
        self.postponed.insert(session, postponed);
    }

    fn remove(&mut self, session: SessionKey) -> Option<DeliverySeq> {
        let Postponed { from, line, ticket } = self.postponed.remove(&session)?;
        if let Entry::Occupied(mut line) = self.lines.entry(line) {
            line.get_mut().remove(&ticket);
            if line.get().is_empty() {
                line.remove();
            }
        }
        Some(from)
    }
}
