//! Messages on their way to the client: of its durable session, and those that reach the connection directly.
//!
//! Owns: the queue and the packet identifiers of a transient session; what of a partition waits for the window.
//! Does not: hold the queue of a durable session; choose its packet identifiers. A transient session has messages of its
//! share groups from its partition: they get packet identifiers of the connection here, and keep the partition's towards it.
//! Invariants: never two inflight messages on one packet identifier; QoS 1 messages leave in the order in which they
//! came; every message dropped is counted with its reason; the gate is asked when a message leaves, so also about one that has waited;
//! nothing leaves while it is shut, and only QoS 0 is dropped for that.
//! Limits: `ClientConfig::direct_queue_messages_max` and `direct_queue_bytes_max`, then the newest is dropped;
//! OUTPUT_BYTES_MAX for a client that does not read. Spec: MQTT 5, 3.3.2.3.3, 4.3, 4.4, 4.9.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_codec::{PacketId, PublishQoS, QoS, Thin, ThinDeque};
use quorate_connection::{Delivery, NotSent, PacketIdMap};
use quorate_state::Message;
use quorate_state::effect::DropReason;

use super::deferred::Deferred;
use super::limits::OUTPUT_BYTES_MAX;
use super::queued::Queued;
use super::{Client, ClientConfig, positions};
use crate::durable::Durable;
use crate::edge::{ClientOutput, ClientRequest, DirectDelivery, DirectMessage, SessionDelivery};

/// What waits to be sent, and what a transient session has inflight.
#[derive(Debug, Default)]
pub(super) struct Outgoing {
    /// QoS 1 messages of a transient session.
    queue: ThinDeque<Queued>,
    queue_bytes: usize,
    packet_ids: PacketIds,
    /// Messages of the partition that found the window full. The partition keeps to the same window, so this holds only
    /// what was prefetched, and what others took of it: direct messages of a transient session, or an earlier connection with a larger one.
    waiting: ThinDeque<SessionDelivery>,
    /// Set while live messages wait behind retained ones. Boxed, because an idle connection has none.
    deferred: Option<Box<Deferred>>,
}

impl Outgoing {
    /// Whether messages wait for room in the output rather than for the client.
    pub(super) fn waits_for_output(&self) -> bool {
        !self.queue.is_empty() || !self.waiting.is_empty()
    }

    /// Messages of the partition that are yet to be sent.
    pub(super) fn prefetched(&self) -> usize {
        self.waiting.len()
    }

    /// Whether half of what a transient session may have queued is queued.
    pub(super) fn is_half_full(&self, config: &ClientConfig) -> bool {
        self.queue.len() * 2 >= config.direct_queue_messages_max
            || self.queue_bytes * 2 >= config.direct_queue_bytes_max
    }

    /// Retained messages are coming: live ones wait.
    pub(super) fn expect_retained(&mut self, now: Duration) {
        self.deferred.get_or_insert_default().expect_retained(now);
    }

    /// The node begins to read retained messages: live ones wait.
    pub(super) fn expect_read(&mut self, now: Duration) {
        self.deferred.get_or_insert_default().expect_read(now);
    }

    /// Retained messages are coming through the queue of the durable session: live ones of QoS 0 must not overtake them.
    pub(super) fn expect_enqueued(&mut self, count: usize, now: Duration) {
        self.deferred.get_or_insert_default().expect_enqueued(count, now);
    }

    /// The node has no more retained messages.
    pub(super) fn retained_ended(&mut self) {
        if let Some(deferred) = &mut self.deferred {
            deferred.all_given();
        }
    }

    /// Whether live messages wait, or would have to.
    pub(super) fn is_deferring(&self) -> bool {
        self.deferred.is_some()
    }

    /// When the waiting live messages leave at the latest.
    pub(super) fn deferred_until(&self) -> Option<Duration> {
        self.deferred.as_ref().filter(|deferred| deferred.len() > 0)?.until()
    }

    /// The oldest deferred message, if there are too many.
    fn pop_excess(&mut self, config: &ClientConfig) -> Option<Queued> {
        let deferred = self.deferred.as_mut()?;
        let is_over = deferred.len() > config.direct_queue_messages_max
            || deferred.bytes() > config.direct_queue_bytes_max;
        if is_over { deferred.pop() } else { None }
    }

    /// The oldest deferred message, if it may leave.
    fn pop_ready(&mut self, config: &ClientConfig) -> Option<Queued> {
        let deferred = self.deferred.as_mut()?;
        if deferred.until().is_none() { deferred.pop() } else { self.pop_excess(config) }
    }

    /// Gives back the room that queued, prefetched and inflight messages had.
    pub(super) fn release_buffers(&mut self) {
        self.packet_ids.in_use.release_buffer();
        self.packet_ids.of_partition.release_buffer();
        self.queue.release_buffer();
        self.waiting.release_buffer();
    }

    /// Forgets everything; how many messages that were.
    pub(super) fn clear(&mut self) -> u64 {
        let dropped = (self.queue.len() + self.deferred.as_deref().map_or(0, Deferred::len)) as u64;
        *self = Outgoing::default();
        dropped
    }
}

impl Client {
    /// A message that matched subscriptions of this connection, past its partition.
    pub(super) fn deliver_direct(&mut self, delivery: DirectDelivery, out: &mut ClientOutput, now: Duration) {
        let DirectDelivery { qos, retain, identifiers, message, is_compact } = delivery;
        let expiry_s = message.message.expiry_s;
        let queued = Queued { qos, retain, identifiers, expiry_s, since: now, message, is_compact };
        let Some(deferred) = &mut self.outgoing.deferred else { return self.offer(queued, out, now) };
        deferred.push(queued);
        if let Some(oldest) = self.outgoing.pop_excess(&self.config) {
            self.offer(oldest, out, now);
        }
    }

    /// Sends deferred messages whose wait is over or that are too many, no faster than the client takes them.
    pub(super) fn pump_deferred(&mut self, out: &mut ClientOutput, now: Duration) {
        let is_stalled = self.is_stalled();
        let Some(deferred) = &mut self.outgoing.deferred else { return };
        if is_stalled {
            // Live messages could not be sent either.
            deferred.prolong(now);
        }
        deferred.update(self.outgoing.queue.is_empty(), now);
        while self.wants_direct()
            && !self.gate.is_shut
            && let Some(queued) = self.outgoing.pop_ready(&self.config)
        {
            self.offer(queued, out, now);
        }
        self.outgoing.deferred.take_if(|deferred| deferred.until().is_none() && deferred.len() == 0);
    }

    /// A retained message for a new subscription: sent with RETAIN set [MQTT-3.3.1-8].
    pub(super) fn deliver_retained(
        &mut self,
        qos: QoS,
        identifier: Option<u32>,
        expiry_s: Option<u32>,
        message: Message,
        out: &mut ClientOutput,
        now: Duration,
    ) {
        let message = Arc::new(DirectMessage::new(message));
        let identifiers = identifier.into_iter().collect();
        let queued =
            Queued { qos, retain: true, identifiers, expiry_s, since: now, message, is_compact: false };
        let unheld = match &mut self.outgoing.deferred {
            Some(deferred) => deferred.push_stored(queued),
            None => Some(queued),
        };
        if let Some(queued) = unheld.or_else(|| self.outgoing.pop_excess(&self.config)) {
            self.offer(queued, out, now);
        }
    }

    /// A message that the session's partition holds.
    pub(super) fn deliver_session(
        &mut self,
        delivery: SessionDelivery,
        out: &mut ClientOutput,
        now: Duration,
    ) {
        if delivery.retain
            && let Some(deferred) = &mut self.outgoing.deferred
        {
            deferred.enqueued_arrived(now);
        }
        if self.outgoing.waiting.is_empty() {
            self.send_session(delivery, out);
        } else {
            self.outgoing.waiting.push_back(delivery);
        }
    }

    /// Whether the partition's next messages wait only for the output to empty. Direct ones must not refill it.
    pub(super) fn is_draining(&self) -> bool {
        self.deliveries_paused && self.outgoing.waiting.is_empty()
    }

    pub(super) fn is_drained(&self) -> bool {
        self.is_draining() && !self.connection.has_output()
    }

    /// See: docs/decisions/0095-slow-connections-pull.md.
    pub(super) fn report_drained(&mut self, out: &mut ClientOutput) {
        if self.is_drained() {
            self.deliveries_paused = false;
            out.requests
                .push(ClientRequest::DeliveriesWritten { lacks_payload: self.connection.lacks_payload() });
        }
    }

    /// The client has received a QoS 2 message. PUBREL promises never to send it again: for a durable session that is to
    /// be durable first; a transient one has nobody who could send it again.
    pub(super) fn delivery_received(&mut self, packet_id: PacketId) {
        match self.outgoing.packet_ids.holder(packet_id) {
            Some(Holder::Connection) => self.send_release(packet_id),
            Some(Holder::Partition(named)) => self.received.push(named),
            None => self.received.push(packet_id),
        }
    }

    /// The session's partition knows that the client has received these messages: PUBREL.
    pub(super) fn receipt_is_durable(&mut self, packet_ids: &Durable<Vec<PacketId>>) {
        for named in packet_ids.get() {
            let packet_id = self.outgoing.packet_ids.of_partition(*named).unwrap_or(*named);
            self.send_release(packet_id);
        }
    }

    /// PUBREL for a message that went out on this connection: the window has room for it.
    fn send_release(&mut self, packet_id: PacketId) {
        // The message is in flight, so the window has room for it; a connection that is over needs nothing.
        let _ = self.connection.release(packet_id);
    }

    /// The client acknowledged a message.
    pub(super) fn delivery_acknowledged(&mut self, packet_id: PacketId) {
        match self.outgoing.packet_ids.release(packet_id) {
            Some(Holder::Connection) => {}
            Some(Holder::Partition(named)) => self.acknowledged.push(named),
            None => self.acknowledged.push(packet_id),
        }
    }

    /// Sends what waits, as far as window and output allow: by turns of the partition and of the connection's own.
    pub(super) fn pump(&mut self, out: &mut ClientOutput, now: Duration) {
        while !self.gate.is_shut {
            let waiting = !self.outgoing.waiting.is_empty()
                && self.connection.inflight_room() > 0
                && self.outgoing.packet_ids.in_use.len() < usize::from(u16::MAX);
            if let Some(delivery) = waiting.then(|| self.outgoing.waiting.pop_front()).flatten() {
                self.send_session(delivery, out);
            }
            let queued = !self.outgoing.queue.is_empty() && self.has_window();
            if let Some(queued) = queued.then(|| self.outgoing.queue.pop_front()).flatten() {
                self.outgoing.queue_bytes -= queued.bytes();
                if queued.retain
                    && let Some(deferred) = &mut self.outgoing.deferred
                {
                    deferred.prolong(now);
                }
                self.send_queued(&queued, out, now);
            } else if !waiting {
                return;
            }
        }
    }

    /// Whether a transient session may send one more QoS 1 message.
    fn has_window(&mut self) -> bool {
        self.connection.inflight_room() > 0
            && self.outgoing.packet_ids.in_use.len() < usize::from(self.config.inflight_max)
            && !self.is_stalled()
    }

    /// Whether messages wait for something that no call announces: the client's reading, or the lease.
    pub(super) fn is_stalled(&self) -> bool {
        self.is_slow() || self.gate.is_shut
    }

    /// Whether the client leaves more unread than it may.
    pub(super) fn is_slow(&self) -> bool {
        self.connection.output_bytes() > OUTPUT_BYTES_MAX
    }

    /// Sends a message, or queues it, or drops and counts it.
    fn offer(&mut self, mut queued: Queued, out: &mut ClientOutput, now: Duration) {
        if !self.is_transient() {
            // The packet identifiers of a durable session are its partition's to give.
            queued.qos = QoS::AtMostOnce;
        }
        if queued.qos == QoS::AtMostOnce {
            if self.gate.is_shut {
                out.dropped.push((DropReason::Fenced, 1));
            } else if self.is_slow() {
                out.dropped.push((DropReason::QueueBytes, 1));
            } else {
                self.send_queued(&queued, out, now);
            }
            return;
        }
        if self.outgoing.queue.is_empty() && self.has_window() {
            self.send_queued(&queued, out, now);
            return;
        }
        let bytes = queued.bytes();
        if self.outgoing.queue.len() >= self.config.direct_queue_messages_max {
            out.dropped.push((DropReason::QueueMessages, 1));
        } else if !self.outgoing.queue.is_empty()
            && self.outgoing.queue_bytes + bytes > self.config.direct_queue_bytes_max
        {
            // One message is never too large: it would never come.
            out.dropped.push((DropReason::QueueBytes, 1));
        } else {
            self.outgoing.queue_bytes += bytes;
            queued.compact();
            self.outgoing.queue.push_back(queued);
        }
    }

    fn send_queued(&mut self, queued: &Queued, out: &mut ClientOutput, now: Duration) {
        let Ok(expiry_s) = queued.expiry_left(now) else {
            out.dropped.push((DropReason::MessageExpired, 1));
            return;
        };
        if !self.gate.delivers(&queued.message.message.topic, &mut out.denials) {
            out.dropped.push((DropReason::NotAuthorized, 1));
            return;
        }
        let packet_id = match queued.qos {
            QoS::AtMostOnce => None,
            QoS::AtLeastOnce | QoS::ExactlyOnce => {
                let packet_id = self.outgoing.packet_ids.acquire(Holder::Connection);
                Some(packet_id.expect("the window is smaller than the identifiers"))
            }
        };
        let message = &queued.message.message;
        let qos = publish_qos(queued.qos, packet_id);
        let (retain, identifiers) = (queued.retain, &queued.identifiers);
        let sent = self.connection.deliver(&delivery(message, qos, false, retain, identifiers, expiry_s));
        if let Err(not_sent) = sent {
            if let Some(packet_id) = packet_id {
                self.outgoing.packet_ids.release(packet_id);
            }
            let reason = match not_sent {
                NotSent::TooLarge => DropReason::PacketTooLarge,
                NotSent::WindowFull => DropReason::QueueMessages,
                NotSent::Closed => DropReason::SessionEnded,
            };
            out.dropped.push((reason, 1));
        }
    }

    fn send_session(&mut self, mut session: SessionDelivery, out: &mut ClientOutput) {
        let named = session.packet_id;
        if session.message.take_if(|message| !self.gate.delivers(&message.topic, &mut out.denials)).is_some()
        {
            if !session.dup || session.qos != QoS::ExactlyOnce {
                return self.declined.push(named);
            }
            // The client may have a QoS 2 message from an earlier connection. Without PUBREL it would take the next message with this
            // packet identifier for a copy [MQTT-4.3.3-10].
            out.dropped.push((DropReason::NotAuthorized, 1));
        }
        let Some(packet_id) = self.packet_id_for(&session) else {
            // More than any window: it goes out when an identifier is free.
            self.outgoing.waiting.push_front(session);
            return;
        };
        let sent = match &session.message {
            None => self.connection.release(packet_id),
            Some(message) => {
                let qos = publish_qos(session.qos, Some(packet_id));
                let plain = delivery(
                    message,
                    qos,
                    session.dup,
                    session.retain,
                    &session.identifiers,
                    session.expiry_s,
                );
                let positioned = session
                    .position
                    .map(|position| positions::prepend(position, session.origin, plain.forwarded));
                self.connection.deliver(&Delivery {
                    forwarded: positioned.as_deref().unwrap_or(plain.forwarded),
                    missing_bytes: session.missing_bytes as usize,
                    ..plain
                })
            }
        };
        if sent.is_err() {
            self.outgoing.packet_ids.release(packet_id);
        }
        match sent {
            Ok(()) | Err(NotSent::Closed) => {}
            Err(NotSent::TooLarge) => {
                // [MQTT-3.1.2-25] as if it had been delivered: the session goes on with the next one.
                out.dropped.push((DropReason::PacketTooLarge, 1));
                self.acknowledged.push(named);
            }
            Err(NotSent::WindowFull) => self.outgoing.waiting.push_front(session),
        }
    }

    /// The packet identifier with which a message of the partition goes out. `None` when a transient session has none.
    fn packet_id_for(&mut self, session: &SessionDelivery) -> Option<PacketId> {
        if !self.is_transient() {
            return Some(session.packet_id);
        }
        self.outgoing.packet_ids.acquire(Holder::Partition(session.packet_id))
    }
}

fn publish_qos(qos: QoS, packet_id: Option<PacketId>) -> PublishQoS {
    match (qos, packet_id) {
        (QoS::AtMostOnce, _) | (_, None) => PublishQoS::AtMostOnce,
        (QoS::AtLeastOnce, Some(packet_id)) => PublishQoS::AtLeastOnce(packet_id),
        (QoS::ExactlyOnce, Some(packet_id)) => PublishQoS::ExactlyOnce(packet_id),
    }
}

/// A message in the words of the protocol machine.
fn delivery<'a>(
    message: &'a Message,
    qos: PublishQoS,
    dup: bool,
    retain: bool,
    identifiers: &'a [u32],
    expiry_s: Option<u32>,
) -> Delivery<'a> {
    Delivery {
        topic: &message.topic,
        qos,
        dup,
        retain,
        identifiers,
        expiry_s,
        forwarded: &message.properties,
        payload: &message.payload,
        missing_bytes: 0,
    }
}

/// Who gave a message that a transient session has inflight, and is to hear of its acknowledgement.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Holder {
    /// The connection itself: a direct message.
    Connection,
    /// The session's partition, which knows the message by this identifier.
    Partition(PacketId),
}

/// Packet identifiers of a transient session, given in turn. Empty for a durable one: its partition gives them.
#[derive(Debug, Default)]
struct PacketIds {
    last: u16,
    in_use: PacketIdMap<Holder>,
    /// From the partition's identifiers to those in use.
    of_partition: Thin<BTreeMap<PacketId, PacketId>>,
}

impl PacketIds {
    /// The next free one; `None` when all are in use.
    fn acquire(&mut self, holder: Holder) -> Option<PacketId> {
        for _ in 0..=self.in_use.len() {
            self.last = if self.last == u16::MAX { 1 } else { self.last + 1 };
            let packet_id = PacketId::new(self.last)?;
            if self.in_use.get(packet_id).is_none() {
                self.in_use.insert(packet_id, holder);
                if let Holder::Partition(named) = holder {
                    self.of_partition.insert(named, packet_id);
                }
                return Some(packet_id);
            }
        }
        None
    }

    fn holder(&self, packet_id: PacketId) -> Option<Holder> {
        self.in_use.get(packet_id)
    }

    fn of_partition(&self, named: PacketId) -> Option<PacketId> {
        self.of_partition.get(&named).copied()
    }

    /// Whose it was, if it was in use.
    fn release(&mut self, packet_id: PacketId) -> Option<Holder> {
        let holder = self.in_use.remove(packet_id)?;
        if let Holder::Partition(named) = holder {
            self.of_partition.remove(&named);
        }
        Some(holder)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn packet_ids_wrap_around_and_skip_those_in_use() {
        let mut ids = PacketIds { last: u16::MAX - 2, ..PacketIds::default() };
        let taken: Vec<u16> = (0..4).map(|_| ids.acquire(Holder::Connection).unwrap().get()).collect();
        assert_eq!(taken, [65_534, 65_535, 1, 2]);
        ids.last = u16::MAX - 2;
        assert_eq!(ids.release(PacketId::new(1).unwrap()), Some(Holder::Connection));
        assert_eq!(ids.acquire(Holder::Connection).unwrap().get(), 1);
        assert_eq!(ids.acquire(Holder::Connection).unwrap().get(), 3);
    }

    #[test]
    fn packet_ids_all_in_use_gives_none() {
        let mut ids = PacketIds::default();
        let taken: BTreeSet<PacketId> =
            (0..65_535).map(|_| ids.acquire(Holder::Connection).unwrap()).collect();
        assert_eq!(taken.len(), 65_535);
        assert_eq!(ids.acquire(Holder::Connection), None);
        assert_eq!(ids.release(PacketId::new(777).unwrap()), Some(Holder::Connection));
        assert_eq!(ids.release(PacketId::new(777).unwrap()), None);
        assert_eq!(ids.acquire(Holder::Connection), PacketId::new(777));
        assert_eq!(ids.acquire(Holder::Connection), None);
    }
}
