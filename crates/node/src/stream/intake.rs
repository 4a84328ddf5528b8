//! The leader's end of the streams into a group.
//!
//! Owns: the commands until they are proposed, and what each sender has been told. Does not: propose.
//! Invariants: a command is taken only right after its predecessor. Commands that are set aside keep their order of arrival, also
//! across streams, and precede all later ones.
//! Limits: `SET_ASIDE_BYTES_MAX`. See: docs/decisions/0007-streams-and-outbox.md.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use quorate_state::{NodeId, StreamId, StreamSeq};

use super::Piece;
use crate::limits::SET_ASIDE_BYTES_MAX;

/// Consecutive commands for an entry: stream, first sequence, confirmed position and commands.
type Segment = (StreamId, StreamSeq, StreamSeq, Vec<Bytes>);

/// One stream as the leader of a group sees it.
#[derive(Debug)]
struct IntakeStream {
    /// Next sequence that may be queued.
    next: u64,
    /// First sequence in `queue`.
    queue_first: u64,
    queue: VecDeque<Bytes>,
    confirmed: u64,
    /// The sender was told of everything applied up to here.
    notified: u64,
    /// It has sent commands again, and has not been answered since.
    asks_again: bool,
    via: NodeId,
}

/// What the sender of a stream has not been told yet.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct News {
    /// The stream.
    pub stream: StreamId,
    /// The node to tell.
    pub via: NodeId,
    /// It was told up to here.
    pub after: StreamSeq,
    /// Last applied.
    pub applied: StreamSeq,
    /// It has asked again, so it must get the replies themselves.
    pub asks_again: bool,
}

/// What happened to an offered piece.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Offer {
    /// Queued, at least in part.
    Taken,
    /// All of it is applied or on its way already.
    Known,
    /// A predecessor is missing: go back to this sequence.
    Gap(StreamSeq),
}

/// The receiving end: the leader's queue of commands to propose. Lives as long as the leadership.
#[derive(Debug, Default)]
pub struct Intake {
    streams: BTreeMap<StreamId, IntakeStream>,
    /// Of the commands in the streams' queues.
    bytes: usize,
    /// The stream that was served last.
    last_taken: Option<StreamId>,
    aside: Aside,
}

/// Commands that need no entry of their own.
#[derive(Debug, Default)]
struct Aside {
    segments: Vec<Segment>,
    bytes: usize,
    is_due: bool,
}

impl Intake {
    /// Takes the new part of a piece. `applied` is the stream's position in the group's state.
    pub fn offer(&mut self, stream: StreamId, piece: Piece, applied: StreamSeq, via: NodeId) -> Offer {
        let entry = self.streams.entry(stream).or_insert_with(|| IntakeStream {
            next: applied.0 + 1,
            queue_first: applied.0 + 1,
            queue: VecDeque::new(),
            confirmed: 0,
            notified: piece.confirmed.0,
            asks_again: false,
            via,
        });
        entry.via = via;
        entry.confirmed = entry.confirmed.max(piece.confirmed.0);
        if piece.first.0 > entry.next {
            return Offer::Gap(StreamSeq(entry.next));
        }
        // What comes again was perhaps sent because the answer was lost.
        entry.asks_again |= piece.first.0 <= entry.notified;
        entry.notified = entry.notified.min(piece.first.0.saturating_sub(1));
        let known = usize::try_from(entry.next - piece.first.0).unwrap_or(usize::MAX);
        let mut taken = Offer::Known;
        for command in piece.commands.into_iter().skip(known) {
            self.bytes += command.len();
            entry.queue.push_back(command);
            entry.next += 1;
            taken = Offer::Taken;
        }
        taken
    }

    /// Lets the queued commands wait for the next entry, or for [`Intake::hurry`], if there is room for them.
    pub fn set_aside(&mut self) {
        if self.aside.bytes + self.bytes > SET_ASIDE_BYTES_MAX {
            return;
        }
        self.aside.bytes += self.bytes;
        for (stream, first, confirmed, commands) in self.take_queued(0, usize::MAX, |_| true) {
            match self.aside.segments.last_mut() {
                Some(last) if last.0 == stream => {
                    last.2 = confirmed;
                    last.3.extend(commands);
                }
                _ => self.aside.segments.push((stream, first, confirmed, commands)),
            }
        }
    }

    /// Makes the commands that are set aside worth an entry.
    pub fn hurry(&mut self) {
        self.aside.is_due = !self.aside.segments.is_empty();
    }

    /// Forgets all other streams, with their commands.
    pub fn retain(&mut self, stays: impl Fn(StreamId) -> bool) {
        self.streams.retain(|stream, _| stays(*stream));
        self.bytes = self.streams.values().flat_map(|entry| &entry.queue).map(Bytes::len).sum();
        self.aside.segments.retain(|(stream, ..)| stays(*stream));
        self.aside.bytes =
            self.aside.segments.iter().flat_map(|(.., commands)| commands).map(Bytes::len).sum();
        self.aside.is_due &= self.aside.bytes > 0;
    }

    /// Whether something is worth an entry.
    pub fn is_due(&self) -> bool {
        self.bytes > 0 || self.aside.is_due
    }

    /// Bytes of the largest command that is next in its stream.
    pub fn largest_next(&self) -> usize {
        let next = self.streams.values().filter_map(|entry| entry.queue.front());
        next.map(Bytes::len).max().unwrap_or(0)
    }

    /// Takes commands out for one entry: those that are set aside, and a share of each stream. Together they have at most `bytes_max`,
    /// or are one command that is larger. `admits` sees each queued command that fits, and can end the entry before it.
    pub fn take(
        &mut self,
        bytes_max: usize,
        admits: impl FnMut(&Bytes) -> bool,
    ) -> impl Iterator<Item = Segment> {
        let Aside { segments, bytes, .. } = std::mem::take(&mut self.aside);
        segments.into_iter().chain(self.take_queued(bytes, bytes_max, admits))
    }

    /// For an entry that has `taken` bytes already. Begins after the stream that came last the time before, so that each has its turn.
    fn take_queued(
        &mut self,
        mut taken: usize,
        bytes_max: usize,
        mut admits: impl FnMut(&Bytes) -> bool,
    ) -> Vec<Segment> {
        let waiting = self.streams.iter().filter(|(_, entry)| !entry.queue.is_empty());
        let mut order: Vec<StreamId> = waiting.map(|(stream, _)| *stream).collect();
        let begin = self.last_taken.map_or(0, |last| order.partition_point(|stream| *stream <= last));
        let begin = if begin < order.len() { begin } else { 0 };
        order.rotate_left(begin);
        let share = (bytes_max / order.len().max(1)).max(1);
        let mut segments = Vec::with_capacity(order.len());
        for stream in order {
            let Some(entry) = self.streams.get_mut(&stream) else { continue };
            let first = StreamSeq(entry.queue_first);
            let mut bytes = 0;
            let mut commands = Vec::new();
            while bytes < share
                && let Some(command) = entry.queue.front()
                && (taken == 0 || taken + command.len() <= bytes_max)
                && admits(command)
            {
                taken += command.len();
                bytes += command.len();
                commands.extend(entry.queue.pop_front());
            }
            if commands.is_empty() {
                break;
            }
            self.bytes -= bytes;
            self.last_taken = Some(stream);
            entry.queue_first += commands.len() as u64;
            segments.push((stream, first, StreamSeq(entry.confirmed), commands));
        }
        segments
    }

    /// Streams whose sender has not been told of everything that `applied` says is applied. Counts as told from now on.
    pub fn take_news(&mut self, applied: impl Fn(StreamId) -> StreamSeq) -> Vec<News> {
        let mut news = Vec::new();
        for (stream, entry) in &mut self.streams {
            let now_applied = applied(*stream);
            if now_applied.0 > entry.notified {
                news.push(News {
                    stream: *stream,
                    via: entry.via,
                    after: StreamSeq(entry.notified),
                    applied: now_applied,
                    asks_again: std::mem::take(&mut entry.asks_again),
                });
                entry.notified = now_applied.0;
            }
        }
        news
    }

    /// The link to a node was reset: what it was told last may be lost.
    pub fn forget_told(&mut self, node: NodeId) {
        for entry in self.streams.values_mut().filter(|entry| entry.via == node) {
            entry.notified = entry.confirmed;
        }
    }
}
