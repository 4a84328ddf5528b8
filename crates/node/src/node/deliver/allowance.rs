//! The memory that deliveries take in this node's connections.
//!
//! Leaders *push* a session's whole window. Once pushed deliveries fill their half of the allowance, the node keeps only the sizes of further ones.
//! Their connection *pulls* them from its partition as its client reads, within the other half.
//! Owns: both halves, and whose turn it is. Does not: send anything; see `pulls` and `receive`.
//! Invariants: a connection gets its deliveries in order, each once; it has one pause or one pull open; it waits for no stalled client if its next
//! message or a piece of it is small.
//! Limits: `CONNECTION_DELIVERY_BYTES_MIN`, `PULL_BYTES_MAX`, `TURNOVER_BYTES_MIN`. See: docs/decisions/0095-slow-connections-pull.md.

use core::time::Duration;
use std::collections::BTreeMap;

use quorate_state::{ConnId, DeliverySeq, GroupId, SessionId};

use super::owed::Owed;
use crate::edge::SessionDelivery;
use crate::limits::{CONNECTION_DELIVERY_BYTES_MIN, PULL_AGAIN_AFTER, PULL_BYTES_MAX, TURNOVER_BYTES_MIN};
use crate::node::load::{Load, Room};
use crate::peer::{Pull, Wanted};

/// For the pulls that are not answered yet.
const ASKED: Room = Room { group_bytes: PULL_BYTES_MAX, total_bytes: usize::MAX };

const NOTHING: Wanted = Wanted::Deliveries(0);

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
    owed: Owed,
    /// The bytes of its last pull, until they are written.
    pulled_bytes: usize,
    /// Set while it waits for its turn.
    place: Option<(Line, u64)>,
}

/// A pull that is not fully answered.
#[derive(Debug)]
struct Asked {
    rest: Wanted,
    progress_at: Duration,
    /// Pushed deliveries behind a pull of all that is owed. If they were dropped too, a busy session would never catch up.
    following: Vec<SessionDelivery>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Line {
    group: GroupId,
    need: Need,
}

/// What a pull needs beyond the memory that a connection may hold in any case.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Need {
    Nothing,
    /// Its message would take many small pieces, so room is worth a wait while others free it quickly.
    RoomIfSoon,
    /// Even its smallest piece is too large.
    Room,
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
    /// How much of that clients have read since the last tick.
    freed_bytes: usize,
    /// They read enough in the tick before.
    is_turning_over: bool,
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
        let asked = self.asked.get_mut(&receiver.conn);
        let wanted = asked.as_ref().map_or(NOTHING, |asked| asked.rest);
        let is_behind =
            self.pullers.get(&receiver.conn).is_some_and(|puller| puller.owed.len_after(wanted) > 0);
        if !has_room || is_behind {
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
        let new = || Puller { receiver, owed: Owed::new(delivery.seq), pulled_bytes: 0, place: None };
        let puller = self.pullers.entry(receiver.conn).or_insert_with(new);
        let following = self.asked.get_mut(&receiver.conn).map(|asked| std::mem::take(&mut asked.following));
        following.iter().flatten().chain([delivery]).for_each(|delivery| puller.owed.push(delivery));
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
    pub(in crate::node) fn written(&mut self, conn: ConnId, lacks_payload: bool) {
        let Some(mut puller) = self.remove(conn) else { return };
        self.freed_bytes += puller.pulled_bytes.saturating_sub(self.own_bytes);
        if !lacks_payload {
            // The connection has declined the message, so its partition drops it.
            puller.owed.skip_begun();
        }
        let Some(least_bytes) = self.least_bytes(&puller) else { return };
        let need = if least_bytes > self.own_bytes {
            Need::Room
        } else if puller.owed.missing_bytes() as usize > PULL_BYTES_MAX {
            Need::RoomIfSoon
        } else {
            Need::Nothing
        };
        let line = Line { group: puller.receiver.group, need };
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
            .filter(|(line, _)| self.meets(line.need) && self.asked_load.admits(line.group, ASKED));
        open.filter_map(|(_, line)| line.first_key_value()).min().map(|(_, conn)| *conn)
    }

    fn meets(&self, need: Need) -> bool {
        match need {
            Need::Nothing => true,
            Need::RoomIfSoon => {
                !self.is_turning_over || self.extra_bytes() >= PULL_BYTES_MAX.min(self.half_bytes / 2)
            }
            Need::Room => self.pulled_bytes <= self.half_bytes,
        }
    }

    /// What a pull may take to save round trips. Half of the room is kept for messages that cannot be pulled without it.
    fn extra_bytes(&self) -> usize {
        (self.half_bytes / 2).saturating_sub(self.pulled_bytes)
    }

    fn least_bytes(&self, puller: &Puller) -> Option<usize> {
        puller.owed.least_bytes(self.own_bytes / 2)
    }

    pub(super) fn next_pull(&mut self, now: Duration) -> Option<Pull> {
        let conn = self.next_in_line()?;
        let puller = self.remove(conn)?;
        let room_bytes = (self.own_bytes + self.extra_bytes()).max(self.least_bytes(&puller)?);
        let (wanted, bytes) = puller.owed.plan(room_bytes);
        let pull = puller.pull(wanted);
        self.pulled_bytes += bytes.saturating_sub(self.own_bytes);
        self.asked_load.add(pull.group, bytes);
        self.asked.insert(conn, Asked { rest: wanted, progress_at: now, following: Vec::new() });
        self.pullers.insert(conn, Puller { pulled_bytes: bytes, place: None, ..puller });
        Some(pull)
    }

    /// Whether this is the next delivery of a connection's pull. If so, it counts as given; call [`Allowance::end_pull`] next.
    pub(super) fn take_pulled(&mut self, conn: ConnId, seq: DeliverySeq, now: Duration) -> bool {
        let puller = self.pullers.get_mut(&conn).filter(|puller| puller.owed.first() == seq);
        let Some((puller, asked)) = puller.zip(self.asked.get_mut(&conn)) else { return false };
        let Wanted::Deliveries(count) = asked.rest else { return false };
        puller.owed.pop();
        (asked.rest, asked.progress_at) = (Wanted::Deliveries(count - 1), now);
        true
    }

    /// As [`Allowance::take_pulled`], for a piece. If it is the awaited one: how much of its payload is still missing.
    pub(super) fn take_piece(
        &mut self,
        conn: ConnId,
        seq: DeliverySeq,
        offset: u32,
        bytes: usize,
    ) -> Option<u32> {
        let bytes = u32::try_from(bytes).ok()?;
        let puller = self.pullers.get_mut(&conn).filter(|puller| puller.owed.first() == seq)?;
        let asked =
            self.asked.get_mut(&conn).filter(|asked| asked.rest == Wanted::Piece { offset, bytes })?;
        asked.rest = NOTHING;
        Some(puller.owed.advance(bytes))
    }

    /// If a connection's pull is complete: the deliveries that follow it. The connection is to pause after them.
    pub(super) fn end_pull(&mut self, conn: ConnId) -> Option<Vec<SessionDelivery>> {
        self.asked.get(&conn).filter(|asked| asked.rest == NOTHING)?;
        let puller = self.pullers.get(&conn)?;
        self.asked_load.remove(puller.receiver.group, puller.pulled_bytes);
        self.asked.remove(&conn).map(|asked| asked.following)
    }

    /// Returns the rest of each pull that makes no progress.
    pub(super) fn tick(&mut self, now: Duration) -> Vec<Pull> {
        self.is_turning_over = std::mem::take(&mut self.freed_bytes) >= TURNOVER_BYTES_MIN;
        let late = self.asked.iter_mut().filter(|(_, asked)| now >= asked.progress_at + PULL_AGAIN_AFTER);
        late.filter_map(|(conn, asked)| {
            asked.progress_at = now;
            Some(self.pullers.get(conn)?.pull(asked.rest))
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
    fn pull(&self, wanted: Wanted) -> Pull {
        let Receiver { group, session, conn } = self.receiver;
        Pull { group, session, conn, from: self.owed.first(), wanted }
    }
}
