//! Ordered, numbered streams of commands into a group, with go-back-N.
//!
//! Owns: the sending ends. [`NodeStream`] holds a node's commands for one group until they are applied; [`OutboxStream`]
//! does the same for what a group's own state wants another group to do.
//! Does not: encode commands, or receive them; [`Intake`] is the leader's end.
//! Invariants: what is sent again is the same bytes with the same numbers, and the group's state drops what it has applied already;
//! a command whose reply did not come counts as successful only if the leader has said that there is none.
//! Limits: `STREAM_BYTES_MAX` per stream, then the shell takes no more requests; `SEND_BYTES_MAX` per message.
//! See: docs/decisions/0007-streams-and-outbox.md.

use core::time::Duration;
use std::collections::VecDeque;

use bytes::Bytes;
use quorate_state::{Awaited, NodeId, Reply, StreamSeq};

use crate::copies::Budget;
use crate::durable::Durable;
pub use intake::{Intake, News, Offer};

mod intake;

/// Bytes of commands in one `StreamAppend`.
pub const SEND_BYTES_MAX: usize = 256 * 1024;

/// A stream without progress for so long goes back to what was applied, in case a message was lost where no link
/// reset told of it.
pub const RESEND_AFTER: Duration = Duration::from_millis(1000);

/// Bytes for which a stream waits a millisecond longer: a link of 128 Mbit/s carries as much. What is large must not be sent again while
/// it is on its way.
const RESEND_BYTES_PER_MS: usize = 16 * 1024;

/// Pause after a node said that it does not lead the group: a new leader needs about so long to be known.
pub const RETRY_AFTER: Duration = Duration::from_millis(20);

/// A piece of a stream to send.
#[derive(Debug, PartialEq)]
pub struct Piece {
    /// Sequence of the first command.
    pub first: StreamSeq,
    /// All replies up to here have been seen.
    pub confirmed: StreamSeq,
    /// Encoded commands.
    pub commands: Vec<Bytes>,
}

/// What the leader of a group says of a stream into it.
#[derive(Debug, PartialEq)]
pub struct Report {
    /// The replies are those after this command; `None` when the leader does not say. If it equals `applied`, the leader has left
    /// them out on purpose, and the sender's own replica has them.
    pub after: Option<StreamSeq>,
    /// Last applied.
    pub applied: StreamSeq,
    /// Replies in order; a command without one was successful.
    pub replies: Vec<(StreamSeq, Reply)>,
}

/// The sending end of a node's stream to one group. `Op` is what the node does when a command is applied.
#[derive(Debug)]
pub struct NodeStream<Op> {
    applied: u64,
    /// If above `applied`: the commands up to here are applied too, and their replies are awaited from this node's replica.
    reported: u64,
    sent: u64,
    /// The last command that is worth a piece of its own. Later ones leave with the next piece.
    due: u64,
    queue: VecDeque<(Bytes, Op)>,
    copies: Budget,
    bytes: usize,
    target: Option<NodeId>,
    progress_at: Duration,
    hold_until: Duration,
}

impl<Op> Default for NodeStream<Op> {
    fn default() -> Self {
        NodeStream {
            applied: 0,
            reported: 0,
            sent: 0,
            due: 0,
            copies: Budget::default(),
            queue: VecDeque::new(),
            bytes: 0,
            target: None,
            progress_at: Duration::ZERO,
            hold_until: Duration::ZERO,
        }
    }
}

impl<Op> NodeStream<Op> {
    /// Appends a command; returns its number.
    pub fn push(&mut self, command: Bytes, op: Op) -> StreamSeq {
        let seq = self.push_unhurried(command, op);
        self.hurry();
        seq
    }

    /// Appends a command that nobody waits for. It leaves with the next one, or after [`NodeStream::hurry`].
    pub fn push_unhurried(&mut self, command: Bytes, op: Op) -> StreamSeq {
        self.bytes += command.len();
        self.queue.push_back((command, op));
        StreamSeq(self.applied + self.queue.len() as u64)
    }

    /// Lets all commands leave.
    pub fn hurry(&mut self) {
        self.due = self.applied + self.queue.len() as u64;
    }

    /// Counts the copies that the last command will make.
    pub fn charge(&mut self, copies: u64, step: u64) {
        self.copies.charge(copies, self.applied + self.queue.len() as u64, step);
    }

    /// Whether a step of copies is underway, so that further ones should wait.
    pub fn is_copying(&self) -> bool {
        self.copies.is_spent(self.applied)
    }

    /// The last command that is known to be applied, and the last of all.
    pub fn span(&self) -> (StreamSeq, StreamSeq) {
        (StreamSeq(self.applied), StreamSeq(self.applied + self.queue.len() as u64))
    }

    /// Bytes of commands not yet applied.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether there are commands that are not known to be applied.
    pub fn holds_commands(&self) -> bool {
        !self.queue.is_empty()
    }

    /// Whether commands may be sent to `leader` now, and have not been.
    pub fn has_unsent(&self, leader: NodeId, now: Duration) -> bool {
        let sent = if self.goes_back(leader, now) { self.applied } else { self.sent };
        now >= self.hold_until && sent < self.due
    }

    /// Whether the next piece begins after what was applied: for a new leader, or because what was sent may be lost.
    fn goes_back(&self, leader: NodeId, now: Duration) -> bool {
        let resend_after = RESEND_AFTER + Duration::from_millis((self.bytes / RESEND_BYTES_PER_MS) as u64);
        let is_stalled = self.sent > self.applied && now.saturating_sub(self.progress_at) > resend_after;
        self.target != Some(leader) || is_stalled
    }

    /// Goes back: everything not known to be applied is sent again.
    pub fn rewind(&mut self) {
        self.sent = self.applied;
    }

    /// The last command whose reply is awaited from this node's replica.
    pub fn awaits_replica(&self) -> Option<StreamSeq> {
        (self.reported > self.applied).then_some(StreamSeq(self.reported))
    }

    /// Lets all commands leave, and asks the leader for the replies that this node's replica still lacks.
    pub fn tick(&mut self) {
        self.hurry();
        if std::mem::take(&mut self.reported) > self.applied {
            self.rewind();
        }
    }

    /// The next piece for `leader`, if there is something to send. A change of leader goes back.
    pub fn next_piece(&mut self, leader: NodeId, now: Duration) -> Option<Piece> {
        if now < self.hold_until {
            return None;
        }
        if self.goes_back(leader, now) {
            self.target = Some(leader);
            self.rewind();
        }
        if self.sent >= self.due {
            return None;
        }
        if self.sent == self.applied {
            // The wait for progress begins with what is sent now.
            self.progress_at = now;
        }
        let skip = usize::try_from(self.sent - self.applied).expect("bounded by the queue");
        let mut bytes = 0;
        let commands: Vec<Bytes> = self
            .queue
            .iter()
            .skip(skip)
            .take_while(|(command, _)| {
                let fits = bytes < SEND_BYTES_MAX;
                bytes += command.len();
                fits
            })
            .map(|(command, _)| command.clone())
            .collect();
        let first = StreamSeq(self.sent + 1);
        self.sent += commands.len() as u64;
        self.due = self.due.max(self.sent);
        Some(Piece { first, confirmed: StreamSeq(self.applied), commands })
    }

    /// The leader reports how far the stream is applied: gives back what each of those commands was for,
    /// with its reply. This is where the proof of durability is made. If the replies begin beyond what is
    /// known here, a report is lost or late, and with it what may be refusals. Then nothing is given back, and the commands are sent
    /// again: the leader answers with all that it has to say of them. If it has left the replies out on purpose, the stream
    /// [awaits the replica](NodeStream::awaits_replica) instead.
    pub fn applied_to(&mut self, report: Report, now: Duration) -> Vec<Durable<(Op, Option<Reply>)>> {
        let Report { after, applied, replies } = report;
        let mut done = Vec::new();
        if after.is_some_and(|after| after.0 > self.applied) {
            if after == Some(applied) || self.awaits_replica().is_some() {
                self.reported = self.reported.max(applied.0);
            } else {
                self.rewind();
            }
            return done;
        }
        let mut replies = replies.into_iter().peekable();
        while self.applied < applied.0 {
            let Some((command, op)) = self.queue.pop_front() else { break };
            self.bytes -= command.len();
            self.applied += 1;
            while replies.peek().is_some_and(|(seq, _)| seq.0 < self.applied) {
                replies.next();
            }
            let reply = replies.next_if(|(seq, _)| seq.0 == self.applied).map(|(_, reply)| reply);
            done.push(Durable::committed((op, reply)));
        }
        self.sent = self.sent.max(self.applied);
        if !done.is_empty() {
            self.progress_at = now;
        }
        done
    }

    /// The leader expects `expected`: go back to it, or to what was applied. 0 means that it leads no more, or not
    /// yet, and a number that was applied that it has given this node's incarnation up: pause before the next try.
    pub fn rejected(&mut self, expected: StreamSeq, now: Duration) {
        if expected.0 <= self.applied {
            self.hold_until = now + RETRY_AFTER;
        }
        self.sent = self.sent.min(expected.0.saturating_sub(1)).max(self.applied);
    }
}

/// The sending end of a group's outbox towards one other group; the commands stay in the replicated state.
#[derive(Debug, Default)]
pub struct OutboxStream {
    /// The destination had all commands at the last look, and the source has applied nothing since.
    pub is_drained: bool,
    applied: u64,
    sent: u64,
    reported: u64,
    target: Option<NodeId>,
    progress_at: Duration,
    hold_until: Duration,
    /// Set while the stream moves in steps.
    step: Option<Step>,
}

/// What an [`OutboxStream`] had to do when its present step began.
#[derive(Clone, Copy, Debug)]
struct Step {
    last: StreamSeq,
    applied: u64,
}

impl OutboxStream {
    /// Begins a step, with `last` as the last command there is: newer commands and news wait for the next one, unless they hold
    /// something up. `None` lets everything go at once again.
    pub fn step_to(&mut self, last: Option<StreamSeq>) {
        self.step = last.map(|last| Step { last, applied: self.applied });
    }

    /// The last command that is worth a piece now, when `last` is the last there is.
    pub fn last_due(&self, last: StreamSeq, awaited: Awaited) -> StreamSeq {
        self.step.map_or(last, |step| step.last.max(awaited.sent).min(last))
    }

    /// From where to read the outbox for the next piece to `leader`; `None` while a refusal is fresh.
    pub fn read_from(&mut self, leader: NodeId, now: Duration) -> Option<StreamSeq> {
        if now < self.hold_until {
            return None;
        }
        if self.goes_back(leader, now) {
            self.target = Some(leader);
            self.sent = self.applied;
        }
        if self.sent <= self.applied {
            self.sent = self.applied;
            self.progress_at = now;
        }
        Some(StreamSeq(self.sent + 1))
    }

    /// Whether commands up to `last`, the last there is, may be sent to `leader` now, and have not been.
    pub fn has_unsent(&self, leader: NodeId, last: StreamSeq, now: Duration) -> bool {
        let sent = if self.goes_back(leader, now) { self.applied } else { self.sent.max(self.applied) };
        now >= self.hold_until && sent < last.0
    }

    /// As for a [`NodeStream`].
    fn goes_back(&self, leader: NodeId, now: Duration) -> bool {
        let is_stalled = self.sent > self.applied && now.saturating_sub(self.progress_at) > RESEND_AFTER;
        self.target != Some(leader) || is_stalled
    }

    /// Nothing can be sent for now.
    pub fn pause(&mut self, now: Duration) {
        self.hold_until = now + RETRY_AFTER;
    }

    /// Commands up to here were sent.
    pub fn sent_to(&mut self, seq: StreamSeq) {
        self.sent = self.sent.max(seq.0);
    }

    /// The destination has applied up to here.
    pub fn applied_to(&mut self, applied: StreamSeq, now: Duration) {
        if applied.0 > self.applied {
            self.applied = applied.0;
            self.sent = self.sent.max(self.applied);
            self.progress_at = now;
        }
    }

    /// The group's own state says that the destination has applied up to here: that is no news for it.
    pub fn known_to_be_applied(&mut self, applied: StreamSeq, now: Duration) {
        self.applied_to(applied, now);
        self.reported = self.reported.max(applied.0);
    }

    /// The destination expects `expected`; as for [`NodeStream::rejected`].
    pub fn rejected(&mut self, expected: StreamSeq, now: Duration) {
        if expected.0 <= self.applied {
            self.hold_until = now + RETRY_AFTER;
        }
        self.sent = self.sent.min(expected.0.saturating_sub(1)).max(self.applied);
    }

    /// Goes back.
    pub fn rewind(&mut self) {
        self.sent = self.applied;
    }

    /// Position applied, as far as known here.
    pub fn applied(&self) -> StreamSeq {
        StreamSeq(self.applied)
    }

    /// Whether the destination has applied more than the group knows.
    pub fn has_unreported(&self) -> bool {
        self.applied > self.reported
    }

    /// Whether [`OutboxStream::take_news`] has some.
    pub fn has_news(&self, awaited: Awaited) -> bool {
        self.has_unreported()
            && self.step.is_none_or(|step| step.applied.max(awaited.applied.0) > self.reported)
    }

    /// Up to where the group may forget its outbox, if that is news since it was last asked.
    pub fn take_news(&mut self, awaited: Awaited) -> Option<StreamSeq> {
        if !self.has_news(awaited) {
            return None;
        }
        self.reported = self.applied;
        Some(StreamSeq(self.applied))
    }

    /// The news could not be proposed: it is news again.
    pub fn keep_news(&mut self) {
        self.reported = 0;
    }
}

#[cfg(test)]
mod tests;
