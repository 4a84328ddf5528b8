//! Messages into a session's queue and inflight window, and out again.
//!
//! Owns: quotas and overflow, expiry at assignment, filling the window, the counters that go with it.
//! Does not: match topics or decide who gets a message.
//! Invariants: while a connection holds a session and its window is open, nothing is queued or held, unless a wider window has yet to
//! reach it; every reference is counted in [`Live`] exactly while it is deferred, queued or inflight; a drop is counted with its reason.
//! Limits: `PartitionConfig`. Spec: MQTT 5, 3.3.4, 4.4, 4.6 and 4.9.

use quorate_codec::{PacketId, QoS, ReasonCode};

use crate::config::{Overflow, PartitionConfig};
use crate::effect::{Deliver, DropReason, Effect};
use crate::expiry::Expires;
use crate::flow::FlowKind;
use crate::ids::{LogIndex, Owner, Timestamp};
use crate::inflight::{Inflight, InflightMessage, Wrap};
use crate::joined_shares::{Origin, ShareNews};
use crate::limits::{
    BRIDGE_WINDOW_MAX, DEFERRED_MESSAGES_MAX, INFLIGHT_MESSAGES_MAX, PREFETCH_MAX, PUBLISHER_WINDOW_MAX,
};
use crate::live::Live;
use crate::queue::Queued;
use crate::queue_size::QueueSize;
use crate::session::{DirtySessions, Session, dirty};

/// Sums over all sessions of a partition.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) struct Totals {
    pub(crate) online: u64,
    pub(crate) subscriptions: u64,
    pub(crate) queued_messages: u64,
    pub(crate) queued_bytes: u64,
    pub(crate) inflight: u64,
}

/// What moving messages needs besides the session.
pub(crate) struct Delivery<'a> {
    pub(crate) now: Timestamp,
    pub(crate) config: &'a PartitionConfig,
    /// The limits have changed, and some queues may still exceed them.
    pub(crate) is_sweeping: bool,
    pub(crate) live: &'a mut Live,
    pub(crate) totals: &'a mut Totals,
    pub(crate) effects: &'a mut Vec<Effect>,
    /// What share groups are to be told when the work is done.
    pub(crate) news: ShareNews,
}

/// Counts dropped messages, in one effect as long as the reason stays the same.
pub(crate) fn dropped(effects: &mut Vec<Effect>, reason: DropReason, count: u64) {
    match effects.last_mut() {
        _ if count == 0 => {}
        Some(Effect::Dropped { reason: last, count: sum }) if *last == reason => *sum += count,
        _ => effects.push(Effect::Dropped { reason, count }),
    }
}

/// Most unacknowledged messages on the session's connection. A client that asks for positions commits them in batches, and needs more.
pub(crate) fn window_max(config: &PartitionConfig, session: &Session) -> u16 {
    let allowed = match session.flow_kind() {
        Some(FlowKind::Bridge { .. }) => BRIDGE_WINDOW_MAX,
        Some(FlowKind::Publisher) => PUBLISHER_WINDOW_MAX,
        Some(FlowKind::Table) | None if session.positions => INFLIGHT_MESSAGES_MAX,
        Some(FlowKind::Table) | None => config.inflight_max,
    };
    // What a flow's worker has cannot be dropped, so it leaves half of the backlog to newer messages.
    let half = session.flow.as_ref().and_then(|flow| u16::try_from(flow.backlog.messages_max? / 2).ok());
    session.receive_max.min(allowed).min(half.unwrap_or(u16::MAX)).clamp(1, INFLIGHT_MESSAGES_MAX)
}

/// How many messages may be queued for a session, and what happens then.
pub(crate) fn queue_bound(config: &PartitionConfig, session: &Session) -> (u64, Overflow) {
    let Some(flow) = &session.flow else { return (config.queue_messages_max, config.overflow) };
    let overflow = if flow.backlog.drops { Overflow::DropOldest } else { Overflow::RejectPublisher };
    (flow.backlog.messages_max.unwrap_or(config.queue_messages_max), overflow)
}

/// What counts towards a session's quotas.
fn backlog(session: &Session) -> QueueSize {
    // A worker that cannot write holds a whole window, and those messages wait like the others.
    let sent = if session.flow.is_some() { session.inflight.len() as u64 } else { 0 };
    QueueSize { messages: session.unsent_messages() + sent, bytes: session.unsent_bytes() }
}

/// Whether [`Delivery::has_room`] is sure to say yes, and to change nothing.
pub(crate) fn is_below_quotas(config: &PartitionConfig, session: &Session, bytes: u32) -> bool {
    session.flow.is_none()
        && session.deferred.is_none()
        && session.queue.len() < config.queue_messages_max
        && session.queue.bytes() + u64::from(bytes) <= config.queue_bytes_max
}

impl Delivery<'_> {
    /// How many messages may be unacknowledged on the present connection [MQTT-3.3.4-9].
    fn window(&self, session: &Session) -> usize {
        if session.owner().is_none() {
            return 0;
        }
        usize::from(window_max(self.config, session))
    }

    fn goes_out_at_once(&self, session: &Session) -> bool {
        session.queue.is_empty()
            && !session.inflight.has_held()
            && session.inflight.has_room(self.window(session))
    }

    /// Whether a message of this size has room, for a publisher that is to be refused otherwise. Expired messages
    /// make way for it.
    pub(crate) fn has_room(&mut self, session: &mut Session, marks: &mut DirtySessions, bytes: u32) -> bool {
        self.resume_live_if_full(session, marks, bytes);
        if self.goes_out_at_once(session) {
            return true;
        }
        let (messages_max, overflow) = queue_bound(self.config, session);
        while overflow == Overflow::RejectPublisher && self.excess(session, messages_max, bytes).is_some() {
            if !self.drop_expired_front(session, marks) {
                return false;
            }
        }
        true
    }

    /// Whether a flow has room for so many messages, with these bytes in all.
    pub(crate) fn has_room_for_all(&self, session: &Session, count: u64, bytes: u32) -> bool {
        let messages_max = queue_bound(self.config, session).0.min(self.config.queue_messages_max);
        self.excess(session, messages_max.saturating_sub(count.saturating_sub(1)), bytes).is_none()
    }

    /// Takes a message that was just published. While retained messages enter the queue, it waits behind them.
    pub(crate) fn accept_live(&mut self, session: &mut Session, marks: &mut DirtySessions, queued: Queued) {
        self.resume_live_if_full(session, marks, queued.message.bytes);
        let Some(deferred) = &mut session.deferred else { return self.accept(session, marks, queued) };
        deferred.push(queued);
        self.count_unsent(session, queued);
        marks.mark(session, dirty::DELIVERY);
    }

    /// Stops deferring live messages, and sends as many of them as the window allows.
    pub(crate) fn resume_live(&mut self, session: &mut Session, marks: &mut DirtySessions) {
        if session.queue_deferred() {
            marks.mark(session, dirty::QUEUE | dirty::DELIVERY);
            self.fill_window(session, marks);
        }
    }

    /// Order gives way before a limit is reached, so that deferring never costs a message.
    fn resume_live_if_full(&mut self, session: &mut Session, marks: &mut DirtySessions, bytes: u32) {
        let Some(deferred) = &session.deferred else { return };
        let is_full = self.excess(session, self.config.queue_messages_max, bytes).is_some();
        if deferred.messages().len() as u64 >= DEFERRED_MESSAGES_MAX || is_full {
            self.resume_live(session, marks);
        }
    }

    fn count_unsent(&mut self, session: &mut Session, queued: Queued) {
        self.live.add(queued.message.index, 1);
        session.identifiers.hold(queued.identifiers);
        self.totals.queued_messages += 1;
        self.totals.queued_bytes += u64::from(queued.message.bytes);
    }

    /// Takes one message for a session: sends it, queues it, or drops it when there is no room.
    pub(crate) fn accept(&mut self, session: &mut Session, marks: &mut DirtySessions, queued: Queued) {
        self.resume_live_if_full(session, marks, queued.message.bytes);
        if self.goes_out_at_once(session) {
            self.live.add(queued.message.index, 1);
            session.identifiers.hold(queued.identifiers);
            self.send_new(session, marks, queued);
            return;
        }
        // A message of a share group had its room there: here the member's window is what bounds it.
        if !queued.is_shared()
            && let Err(reason) = self.make_room(session, marks, queued.message.bytes)
        {
            return self.overflow(session, marks, queued, reason);
        }
        self.count_unsent(session, queued);
        session.queue.push(queued);
        marks.mark(session, dirty::QUEUE | dirty::DELIVERY);
    }

    /// Sends as much as the window allows: first what an earlier connection did not acknowledge, then the queue.
    pub(crate) fn fill_window(&mut self, session: &mut Session, marks: &mut DirtySessions) {
        let Some(owner) = session.owner() else { return };
        let window = self.window(session);
        while session.inflight.has_room(window) {
            if let Some(message) = session.inflight.allocated().and_then(Inflight::send_held) {
                marks.mark(session, dirty::DELIVERY);
                self.deliver(session, owner, &message);
            } else if let Some(queued) = self.pop(session, marks) {
                if queued.expires.is_past(self.now) {
                    self.release(session, queued);
                    self.lose(session, marks, DropReason::MessageExpired);
                } else {
                    self.send_new(session, marks, queued);
                }
            } else {
                break;
            }
        }
    }

    /// Sends beyond the window; the connection holds these messages until its client has room. Stops at one that must not wait there: it
    /// could expire, another member of its share group could take it, or live messages wait for it.
    pub(crate) fn prefetch(&mut self, session: &mut Session, marks: &mut DirtySessions) {
        let window = self.window(session);
        if window == 0 || session.flow.is_some() || session.inflight.has_held() {
            return;
        }
        let allowed = self.config.inflight_max.min(INFLIGHT_MESSAGES_MAX);
        let window = (window + usize::from(PREFETCH_MAX)).min(allowed.into());
        let may_wait =
            |queued: &Queued| queued.expires == Expires::NEVER && !queued.is_shared() && !queued.retain();
        while session.inflight.has_room(window)
            && session.queue.front().is_some_and(may_wait)
            && let Some(queued) = self.pop(session, marks)
        {
            self.send_new(session, marks, queued);
        }
    }

    /// The client has acknowledged a message; unknown packet identifiers change nothing.
    pub(crate) fn acknowledge(
        &mut self,
        session: &mut Session,
        marks: &mut DirtySessions,
        packet_id: PacketId,
    ) {
        if let Some(queued) = session.inflight.acknowledge(packet_id) {
            self.totals.inflight -= 1;
            self.taken(session, marks, queued);
        }
    }

    /// The client has a message, and is never sent it again.
    fn taken(&mut self, session: &mut Session, marks: &mut DirtySessions, queued: Queued) {
        self.release(session, queued);
        marks.mark(session, dirty::DELIVERY);
        if let Some(flow) = &mut session.flow {
            flow.acknowledged = flow.acknowledged.max(queued.message.position());
            marks.mark(session, dirty::FLOW);
        }
    }

    /// The client has no right to a message, and was not sent it. One of a share group is for another member.
    pub(crate) fn decline(&mut self, session: &mut Session, marks: &mut DirtySessions, packet_id: PacketId) {
        let Some(queued) = session.inflight.acknowledge(packet_id) else { return };
        self.totals.inflight -= 1;
        marks.mark(session, dirty::DELIVERY);
        if queued.is_shared() && !queued.is_received() {
            self.give_back_sent(session, queued);
            marks.mark(session, dirty::SHARED);
        } else {
            self.release(session, queued);
            self.lose(session, marks, DropReason::NotAuthorized);
        }
    }

    /// The client has received a QoS 2 message: the message itself is not needed any more.
    pub(crate) fn receive(&mut self, session: &mut Session, marks: &mut DirtySessions, packet_id: PacketId) {
        if let Some(queued) = session.inflight.receive(packet_id) {
            self.taken(session, marks, queued);
        }
    }

    /// Drops everything a session has, because it ends.
    pub(crate) fn discard(&mut self, session: &mut Session, reason: DropReason) {
        session.queue_deferred();
        let inflight = std::mem::take(&mut session.inflight);
        let mut count = session.queue.len() + inflight.len() as u64;
        for message in inflight.iter() {
            self.release(session, message.queued);
        }
        self.totals.inflight -= inflight.len() as u64;
        self.totals.queued_messages -= session.queue.len();
        self.totals.queued_bytes -= session.queue.bytes();
        while let Some(queued) = session.queue.pop() {
            if session.joined_shares.is_ghost(&queued) {
                count -= 1;
            } else if queued.expires.is_past(self.now) {
                dropped(self.effects, DropReason::MessageExpired, 1);
                count -= 1;
            }
            self.release(session, queued);
        }
        dropped(self.effects, reason, count);
    }

    /// Counts a message dropped for a session that goes on, in all and for the session.
    pub(crate) fn lose(&mut self, session: &mut Session, marks: &mut DirtySessions, reason: DropReason) {
        dropped(self.effects, reason, 1);
        session.drops.add(reason, 1);
        marks.mark(session, dirty::DROPS);
    }

    /// Counts a message for which there is no room. A flow's is also named.
    fn overflow(
        &mut self,
        session: &mut Session,
        marks: &mut DirtySessions,
        lost: Queued,
        reason: DropReason,
    ) {
        if session.flow.is_some() {
            self.effects.push(Effect::FlowDropped { session: session.id, position: lost.message.position() });
        }
        self.lose(session, marks, reason);
    }

    /// A message in the form in which it is sent to the connection.
    pub(crate) fn delivery(
        now: Timestamp,
        session: &Session,
        owner: Owner,
        message: &InflightMessage,
    ) -> Deliver {
        let queued = &message.queued;
        Deliver {
            owner,
            session: session.id,
            seq: message.seq(),
            packet_id: message.packet_id(),
            qos: queued.qos(),
            retain: queued.retain(),
            dup: queued.dup(),
            received: queued.is_received(),
            identifiers: queued.identifiers,
            expiry_s: queued.expires.remaining_s(now),
            message: queued.message,
            tells_position: session.positions,
            tells_origin: queued.has_origin() && session.flow_kind() == Some(FlowKind::Table),
        }
    }

    fn deliver(&mut self, session: &Session, owner: Owner, message: &InflightMessage) {
        self.effects.push(Effect::Deliver(Self::delivery(self.now, session, owner, message)));
    }

    fn send_new(&mut self, session: &mut Session, marks: &mut DirtySessions, queued: Queued) {
        let Some(owner) = session.owner() else { return };
        // A flow may have had another kind when the message was queued.
        let queued = session.flow_kind().map_or(queued, |kind| queued.capped(kind.qos()));
        let wrap = if session.is_of_level_3() { Wrap::InBand } else { Wrap::AtEnd };
        let message = session.inflight.send_new(queued, wrap);
        self.totals.inflight += 1;
        marks.mark(session, dirty::DELIVERY);
        self.deliver(session, owner, &message);
    }

    fn pop(&mut self, session: &mut Session, marks: &mut DirtySessions) -> Option<Queued> {
        loop {
            let queued = session.queue.allocated()?.pop()?;
            self.totals.queued_messages -= 1;
            self.totals.queued_bytes -= u64::from(queued.message.bytes);
            marks.mark(session, dirty::QUEUE | dirty::DELIVERY);
            if !session.joined_shares.is_ghost(&queued) {
                return Some(queued);
            }
            self.release(session, queued);
        }
    }

    fn release(&mut self, session: &mut Session, queued: Queued) {
        if queued.is_received() {
            return;
        }
        session.identifiers.release(queued.identifiers);
        if queued.is_shared() {
            // Without an origin it was given back, and the message released then.
            let Some(origin) = session.joined_shares.take(queued.message) else { return };
            self.news.settled.push(origin);
        }
        self.live.release(queued.message.index);
    }

    /// Gives back to share groups what they may give to somebody else, because the connection is closed: QoS 1 that was
    /// not acknowledged, and all that was not sent.
    pub(crate) fn give_back(&mut self, session: &mut Session) {
        let goes = |queued: &Queued| queued.is_shared() && queued.qos() == QoS::AtLeastOnce;
        for queued in session.inflight.take_where(goes) {
            self.totals.inflight -= 1;
            self.give_back_sent(session, queued);
        }
        self.give_back_unsent(session, |_| true);
    }

    /// Gives back a message that has left the window.
    fn give_back_sent(&mut self, session: &mut Session, queued: Queued) {
        session.identifiers.release(queued.identifiers);
        self.live.release(queued.message.index);
        self.news.returned.extend(session.joined_shares.take(queued.message));
    }

    /// Gives back what is queued of some share groups. It stays in the queue, to be skipped.
    pub(crate) fn give_back_unsent(&mut self, session: &mut Session, of: impl Fn(&Origin) -> bool) {
        let sent = session.inflight.iter().map(|message| &message.queued);
        let sent = sent.filter(|queued| queued.is_shared());
        for (index, origin) in session.joined_shares.take_unless(sent, of) {
            self.live.release(index);
            self.news.returned.push(origin);
        }
    }

    /// Which quota one more message would exceed.
    fn excess(&self, session: &Session, messages_max: u64, bytes: u32) -> Option<DropReason> {
        backlog(session).excess(QueueSize { messages: messages_max, ..QueueSize::max_of(self.config) }, bytes)
    }

    /// Drops about `count_max` messages that are queued beyond the limits, oldest first and whatever `overflow` says: an operator has
    /// lowered them. Returns whether the queue is then within them.
    pub(crate) fn shrink(
        &mut self,
        session: &mut Session,
        marks: &mut DirtySessions,
        count_max: u64,
    ) -> bool {
        self.resume_live_if_full(session, marks, 0);
        let PartitionConfig { queue_messages_max, queue_bytes_max, .. } = *self.config;
        // The first limit that is exceeded, and by how much.
        let excess = |session: &Session| {
            let messages =
                (DropReason::QueueMessages, session.queue.len().saturating_sub(queue_messages_max));
            let bytes = (DropReason::QueueBytes, session.queue.bytes().saturating_sub(queue_bytes_max));
            [messages, bytes].into_iter().find(|(_, excess)| *excess > 0)
        };
        if excess(session).is_some() {
            // Their groups have room of their own for them.
            self.give_back_unsent(session, |_| true);
        }
        let kept_min = session.queue.len().saturating_sub(count_max);
        while let Some(excess) = excess(session) {
            let count_max = session.queue.len().saturating_sub(kept_min);
            if count_max == 0 {
                return false;
            }
            if self.drop_expired_front(session, marks) || self.drop_run(session, marks, excess, count_max) {
                continue;
            }
            let Some(oldest) = self.pop(session, marks) else { break };
            self.release(session, oldest);
            self.lose(session, marks, excess.0);
        }
        true
    }

    /// Drops `excess` messages or bytes from the front, as `reason` says, but stops at a shared or expired message and after `count_max`.
    /// Returns whether it dropped any. Counting a run is several times faster than counting each message.
    fn drop_run(
        &mut self,
        session: &mut Session,
        marks: &mut DirtySessions,
        (reason, mut excess): (DropReason, u64),
        mut count_max: u64,
    ) -> bool {
        let (mut entry, mut references) = (LogIndex(0), 0);
        let (count, bytes) = session.queue.remove_while(|queued| {
            if excess == 0 || count_max == 0 || queued.is_shared() || queued.expires.is_past(self.now) {
                return false;
            }
            count_max -= 1;
            let weight = if reason == DropReason::QueueBytes { queued.message.bytes } else { 1 };
            excess = excess.saturating_sub(weight.into());
            session.identifiers.release(queued.identifiers);
            if queued.message.index != entry {
                self.live.release_many(entry, references);
                (entry, references) = (queued.message.index, 0);
            }
            references += 1;
            true
        });
        self.live.release_many(entry, references);
        self.totals.queued_messages -= count;
        self.totals.queued_bytes -= bytes;
        dropped(self.effects, reason, count);
        session.drops.add(reason, count);
        marks.mark(session, dirty::QUEUE | dirty::DELIVERY | dirty::DROPS);
        count > 0
    }

    fn drop_expired_front(&mut self, session: &mut Session, marks: &mut DirtySessions) -> bool {
        let ghost = session.queue.front().is_some_and(|front| session.joined_shares.is_ghost(front));
        if ghost && let Some(queued) = session.queue.pop() {
            self.totals.queued_messages -= 1;
            self.totals.queued_bytes -= u64::from(queued.message.bytes);
            marks.mark(session, dirty::QUEUE | dirty::DELIVERY);
            self.release(session, queued);
            return true;
        }
        let expired = session.queue.front().is_some_and(|front| front.expires.is_past(self.now));
        if expired && let Some(queued) = self.pop(session, marks) {
            self.release(session, queued);
            self.lose(session, marks, DropReason::MessageExpired);
        }
        expired
    }

    fn make_room(
        &mut self,
        session: &mut Session,
        marks: &mut DirtySessions,
        bytes: u32,
    ) -> Result<(), DropReason> {
        let (mut messages_max, overflow) = queue_bound(self.config, session);
        if overflow == Overflow::RejectPublisher {
            // A flow's own bound is for publishers that can be refused; nobody can be told any more.
            messages_max = messages_max.max(self.config.queue_messages_max);
        }
        let mut max = QueueSize { messages: messages_max, ..QueueSize::max_of(self.config) };
        let displaces = overflow == Overflow::DropOldest && max.can_hold(bytes);
        if displaces && self.is_sweeping {
            max = max.at_least(backlog(session));
        }
        while let Some(reason) = backlog(session).excess(max, bytes) {
            if self.drop_expired_front(session, marks) {
                continue;
            }
            if !displaces {
                return Err(reason);
            }
            let Some(oldest) = self.pop(session, marks) else { return Err(reason) };
            self.release(session, oldest);
            self.overflow(session, marks, oldest, reason);
        }
        Ok(())
    }
}

/// The reason a publisher gets when a quota refuses its message.
pub(crate) const QUOTA_REFUSAL: ReasonCode = ReasonCode::QUOTA_EXCEEDED;
