//! The memory that deliveries take in this node's connections.
//!
//! Leaders *push* a session's whole window. Once pushed deliveries fill their half of the allowance, the node keeps only the sizes of further ones.
//! Their connection *pulls* them from its partition as its client reads, within the other half.
//! Owns: both halves, and what each connection is owed. Does not: send anything; see `pulls` and `receive`.
//! Invariants: a connection gets its deliveries in order, each once; it has one pause or one pull open; a small pull waits for no memory.
//! Limits: `CONNECTION_DELIVERY_BYTES_MIN`, `PULL_BYTES_MAX`. See: docs/decisions/0095-slow-connections-pull.md.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use quorate_state::{ConnId, DeliverySeq, GroupId, Message, SessionId};

use crate::edge::SessionDelivery;
use crate::limits::{CONNECTION_DELIVERY_BYTES_MIN, DELIVERY_MEMORY_BYTES, PULL_AGAIN_AFTER, PULL_BYTES_MAX};
use crate::node::load::{Load, Room};
use crate::peer::Pull;

/// For the pulls that are not answered yet.
const ASKED: Room = Room { group_bytes: PULL_BYTES_MAX, total_bytes: usize::MAX };

/// A connection with its session.
#[derive(Clone, Copy, Debug)]
pub(super) struct Receiver {
    pub(super) group: GroupId,
    pub(super) session: SessionId,
    pub(super) conn: ConnId,
}

/// What becomes of a pushed delivery.
#[derive(Debug)]
#[expect(
    clippy::large_enum_variant,
    reason = "it is never stored, and a box would cost every delivery an allocation"
)]
pub(super) enum Verdict {
    Deliver(SessionDelivery),
    /// It is the first without room: the connection is to say when it has written the earlier ones.
    Pause,
    /// It waits behind others.
    Wait,
}

#[derive(Debug)]
struct Puller {
    receiver: Receiver,
    /// The sizes of the deliveries from `first` on.
    owed: VecDeque<u32>,
    first: DeliverySeq,
    /// The bytes of its last pull, until they are written.
    pulled_bytes: usize,
    /// Set while it waits for its turn.
    place: Option<(Line, u64)>,
}

/// A pull that is not fully answered.
#[derive(Debug)]
struct Asked {
    count: u32,
    progress_at: Duration,
    /// Pushed deliveries behind a pull of all that is owed. If they were dropped too, a busy session would never catch up.
    following: Vec<SessionDelivery>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Line {
    group: GroupId,
    /// The memory that its first messages need, rounded up to a power of two; 0 if they need none.
    bytes: usize,
}

#[derive(Debug, Default)]
pub(in crate::node) struct Allowance {
    share_bytes: usize,
    /// Of the share and the spare memory together.
    half_bytes: usize,
    /// What a connection may hold in any case.
    own_bytes: usize,
    pushed_bytes: usize,
    /// Beyond `own_bytes` of each pull.
    pulled_bytes: usize,
    pullers: BTreeMap<ConnId, Puller>,
    /// By ticket. No line is empty.
    lines: BTreeMap<Line, BTreeMap<u64, ConnId>>,
    last_ticket: u64,
    asked: BTreeMap<ConnId, Asked>,
    asked_load: Load,
}

impl Allowance {
    pub(in crate::node) fn new(bytes: usize) -> Allowance {
        Allowance {
            share_bytes: bytes,
            half_bytes: bytes / 2,
            own_bytes: CONNECTION_DELIVERY_BYTES_MIN.min(bytes / 2),
            ..Allowance::default()
        }
    }

    pub(in crate::node) fn set_spare(&mut self, bytes: usize) {
        self.half_bytes = self.share_bytes.saturating_add(bytes) / 2;
    }

    /// Judges a connection's next delivery, which counts so many `bytes`. They are added to `pushed` if it stays in memory.
    pub(super) fn admit(
        &mut self,
        receiver: Receiver,
        delivery: SessionDelivery,
        bytes: u32,
        pushed: &mut u32,
    ) -> Verdict {
        let has_room = self.pushed_bytes < self.half_bytes
            || bytes == 0
            || *pushed as usize + bytes as usize <= self.own_bytes;
        let owed = self.pullers.get(&receiver.conn).map_or(0, |puller| puller.owed.len());
        let asked = self.asked.get_mut(&receiver.conn);
        if !has_room || owed > asked.as_ref().map_or(0, |asked| asked.count as usize) {
            return self.owe(receiver, &delivery);
        }
        let bytes = bytes.min(u32::MAX - *pushed);
        *pushed += bytes;
        self.pushed_bytes += bytes as usize;
        match asked {
            None => Verdict::Deliver(delivery),
            Some(asked) => {
                asked.following.push(delivery);
                Verdict::Wait
            }
        }
    }

    fn owe(&mut self, receiver: Receiver, delivery: &SessionDelivery) -> Verdict {
        let verdict = if self.is_pulling(receiver.conn) { Verdict::Wait } else { Verdict::Pause };
        let new =
            || Puller { receiver, owed: VecDeque::new(), first: delivery.seq, pulled_bytes: 0, place: None };
        let puller = self.pullers.entry(receiver.conn).or_insert_with(new);
        if puller.owed.is_empty() {
            puller.first = delivery.seq;
        }
        let following = self.asked.get_mut(&receiver.conn).map(|asked| std::mem::take(&mut asked.following));
        puller.owed.extend(following.iter().flatten().chain([delivery]).map(memory_of));
        verdict
    }

    /// Pushed deliveries are acknowledged.
    pub(in crate::node) fn release(&mut self, bytes: u32) {
        self.pushed_bytes -= bytes as usize;
    }

    pub(in crate::node) fn is_pulling(&self, conn: ConnId) -> bool {
        self.pullers.contains_key(&conn)
    }

    /// A paused connection has written all that it was given.
    pub(in crate::node) fn written(&mut self, conn: ConnId) {
        let Some(puller) = self.remove(conn) else { return };
        let Some(next) = puller.owed.front().map(|size| *size as usize) else { return };
        let bytes = if next > self.own_bytes { next.next_power_of_two() } else { 0 };
        let line = Line { group: puller.receiver.group, bytes };
        self.last_ticket += 1;
        self.lines.entry(line).or_default().insert(self.last_ticket, conn);
        self.pullers
            .insert(conn, Puller { pulled_bytes: 0, place: Some((line, self.last_ticket)), ..puller });
    }

    pub(in crate::node) fn closed(&mut self, conn: ConnId, pushed_bytes: u32) {
        self.release(pushed_bytes);
        self.remove(conn);
    }

    pub(super) fn can_pull(&self) -> bool {
        self.next_in_line().is_some()
    }

    /// The connection that has waited longest, of those with room.
    fn next_in_line(&self) -> Option<ConnId> {
        let open = self
            .lines
            .iter()
            .filter(|(line, _)| self.has_memory_for(line.bytes) && self.asked_load.admits(line.group, ASKED));
        open.filter_map(|(_, line)| line.first_key_value()).min().map(|(_, conn)| *conn)
    }

    /// A message leaves as much room as it takes, so that smaller ones do not wait behind a fleet's firmware.
    fn has_memory_for(&self, bytes: usize) -> bool {
        bytes == 0
            || self.pulled_bytes <= self.half_bytes / 2
            || self.pulled_bytes + 2 * bytes <= self.half_bytes
    }

    pub(super) fn next_pull(&mut self, now: Duration) -> Option<Pull> {
        let conn = self.next_in_line()?;
        let puller = self.remove(conn)?;
        // Half of the room is kept for messages that cannot be pulled without it.
        let extra = (self.half_bytes / 2).saturating_sub(self.pulled_bytes);
        let bytes_max = (self.own_bytes + extra).min(PULL_BYTES_MAX);
        let (mut count, mut bytes) = (0, 0);
        for size in puller.owed.iter().map(|size| *size as usize) {
            if count > 0 && bytes + size > bytes_max {
                break;
            }
            (count, bytes) = (count + 1, bytes + size);
        }
        let pull = puller.pull(count);
        self.pulled_bytes += bytes.saturating_sub(self.own_bytes);
        self.asked_load.add(pull.group, bytes);
        self.asked.insert(conn, Asked { count, progress_at: now, following: Vec::new() });
        self.pullers.insert(conn, Puller { pulled_bytes: bytes, place: None, ..puller });
        Some(pull)
    }

    /// Whether this is the next delivery of a connection's pull. If so, it counts as given; call [`Allowance::end_pull`] next.
    pub(super) fn take_pulled(&mut self, conn: ConnId, seq: DeliverySeq, now: Duration) -> bool {
        let puller = self.pullers.get_mut(&conn).filter(|puller| puller.first == seq);
        let Some((puller, asked)) = puller.zip(self.asked.get_mut(&conn)) else { return false };
        puller.owed.pop_front();
        puller.first = DeliverySeq(seq.0 + 1);
        (asked.count, asked.progress_at) = (asked.count - 1, now);
        true
    }

    /// If a connection's pull is complete: the deliveries that follow it. The connection is to pause after them.
    pub(super) fn end_pull(&mut self, conn: ConnId) -> Option<Vec<SessionDelivery>> {
        self.asked.get(&conn).filter(|asked| asked.count == 0)?;
        let puller = self.pullers.get(&conn)?;
        self.asked_load.remove(puller.receiver.group, puller.pulled_bytes);
        self.asked.remove(&conn).map(|asked| asked.following)
    }

    /// The rest of each pull that makes no progress.
    pub(super) fn late_pulls(&mut self, now: Duration) -> Vec<Pull> {
        let late = self.asked.iter_mut().filter(|(_, asked)| now >= asked.progress_at + PULL_AGAIN_AFTER);
        late.filter_map(|(conn, asked)| {
            asked.progress_at = now;
            Some(self.pullers.get(conn)?.pull(asked.count))
        })
        .collect()
    }

    #[cfg(test)]
    pub(in crate::node) fn is_idle(&self) -> bool {
        self.pushed_bytes + self.pulled_bytes == 0
            && self.pullers.is_empty()
            && self.lines.is_empty()
            && self.asked.is_empty()
            && self.asked_load.is_empty()
    }

    /// Takes a puller out of its line, and frees the room of its pull.
    fn remove(&mut self, conn: ConnId) -> Option<Puller> {
        let puller = self.pullers.remove(&conn)?;
        self.pulled_bytes -= puller.pulled_bytes.saturating_sub(self.own_bytes);
        if self.asked.remove(&conn).is_some() {
            self.asked_load.remove(puller.receiver.group, puller.pulled_bytes);
        }
        if let Some((line, ticket)) = puller.place
            && let Some(tickets) = self.lines.get_mut(&line)
        {
            tickets.remove(&ticket);
            if tickets.is_empty() {
                self.lines.remove(&line);
            }
        }
        Some(puller)
    }
}

impl Puller {
    fn pull(&self, count: u32) -> Pull {
        let Receiver { group, session, conn } = self.receiver;
        Pull { group, session, conn, from: self.first, count }
    }
}

/// About the bytes that a delivery takes in its connection.
pub(super) fn memory_of(delivery: &SessionDelivery) -> u32 {
    let bytes = delivery.message.as_ref().map_or(0, Message::encoded_len) + DELIVERY_MEMORY_BYTES;
    u32::try_from(bytes).unwrap_or(u32::MAX)
}
