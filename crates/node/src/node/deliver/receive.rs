//! Deliveries that arrive for the connections of this node.
//!
//! Owns: the check that nothing is missing and nothing comes twice, and reading omitted messages.
//! Does not: decide what has room; see `allowance`.
//! Spec: contract D5, D15.

use core::time::Duration;
use std::collections::BTreeMap;

use quorate_connection::Deadline;
use quorate_connection::limits::SHARED_PAYLOAD_BYTES_MIN;
use quorate_state::control::PULLED_DELIVERIES_LEVEL;
use quorate_state::{ConnId, DeliverySeq, GroupId, Incarnation, Message, NodeId, SessionId};

use super::allowance::{Receiver, Verdict};
use super::owed::Size;
use crate::edge::{ClientEvent, SessionDelivery};
use crate::limits::PAYLOAD_SHARERS_MIN;
use crate::node::Node;
use crate::peer::{Omission, PayloadPiece, PeerMessage, Source};

/// How often a connection reports a gap.
const RESYNC_EVERY: Duration = Duration::from_millis(100);

impl Node {
    pub(in crate::node) fn deliver_here(
        &mut self,
        from: NodeId,
        group: GroupId,
        incarnation: Incarnation,
        mut items: Vec<(ConnId, SessionId, SessionDelivery)>,
        omissions: &[Omission],
    ) {
        // A leader may not have heard yet that this node has started anew: its connection 5 is not the present one.
        if incarnation != self.incarnation {
            return;
        }
        let unread = self.read_omitted(group, &mut items, omissions);
        let can_pull = self.control().is_some_and(|control| control.level() >= PULLED_DELIVERIES_LEVEL);
        let mut sharers: BTreeMap<*const u8, usize> = BTreeMap::new();
        for payload in items.iter().filter_map(|(.., delivery)| shared_payload(delivery)) {
            *sharers.entry(payload).or_default() += 1;
        }
        for (item, (conn, session, delivery)) in items.into_iter().enumerate() {
            let receiver = Receiver { group, session, conn };
            if unread.binary_search(&item).is_ok() {
                self.miss_delivery(from, receiver, delivery.seq);
                continue;
            }
            let is_widely_shared = shared_payload(&delivery)
                .is_some_and(|payload| sharers.get(&payload) >= Some(&PAYLOAD_SHARERS_MIN));
            self.receive_delivery(from, receiver, delivery, can_pull && !is_widely_shared);
        }
    }

    /// Fills in the messages that the leader has left to this node's replica. Returns the items that still lack theirs, in order.
    fn read_omitted(
        &self,
        group: GroupId,
        items: &mut [(ConnId, SessionId, SessionDelivery)],
        omissions: &[Omission],
    ) -> Vec<usize> {
        let mut unread = Vec::new();
        for &Omission { item, source } in omissions {
            let (Source::Log(place), Some((.., delivery))) = (source, items.get_mut(item)) else { continue };
            let body = self.groups.get(&group).and_then(|replica| replica.read_place(place));
            delivery.message = body.and_then(|body| Message::decode(&body).ok());
            if delivery.message.is_none() {
                unread.push(item);
            }
        }
        unread
    }

    /// A delivery cannot be given to its connection: an earlier one has not come, or its own message is missing.
    fn miss_delivery(&mut self, from: NodeId, receiver: Receiver, seq: DeliverySeq) {
        let (Receiver { group, session, conn }, now) = (receiver, self.now);
        let Some(connection) = self.connections.all.get_mut(&conn).filter(|connection| !connection.closing)
        else {
            return;
        };
        // All deliveries behind a gap show it again. The one that opens it may be the last, so it must always ask.
        let next = connection.next_delivery;
        if seq == next || (seq > next && connection.resync_again_at.has_come(now)) {
            connection.resync_again_at = Deadline::at(now + RESYNC_EVERY);
            self.send(from, PeerMessage::Resync { group, session, from: next });
        }
    }

    fn receive_delivery(
        &mut self,
        from: NodeId,
        receiver: Receiver,
        mut delivery: SessionDelivery,
        is_counted: bool,
    ) {
        let conn = receiver.conn;
        let Some(connection) = self.connections.all.get_mut(&conn).filter(|connection| !connection.closing)
        else {
            return;
        };
        if delivery.seq < connection.next_delivery {
            return self.receive_again(conn, delivery);
        }
        if delivery.seq > connection.next_delivery {
            return self.miss_delivery(from, receiver, delivery.seq);
        }
        connection.next_delivery = DeliverySeq(delivery.seq.0 + 1);
        connection.note_delivery(delivery.message.as_ref().map_or(0, Message::encoded_len));
        delivery.leaves_room = connection.may_gather_acknowledgements();
        // Flows are few, and their workers read at once.
        let bytes = if is_counted && !connection.is_flow { Size::of(&delivery).total() } else { 0 };
        match self.allowance.admit(receiver, delivery, bytes, &mut connection.pushed_bytes) {
            Verdict::Deliver(delivery) if connection.open => {
                self.client(conn, ClientEvent::Deliver(delivery))
            }
            Verdict::Deliver(delivery) => connection.early.push(delivery),
            Verdict::Pause if connection.open => self.client(conn, ClientEvent::DeliveriesPaused),
            Verdict::Pause | Verdict::Wait => {}
        }
    }

    /// A delivery that has come before is a duplicate, unless it is pulled.
    fn receive_again(&mut self, conn: ConnId, delivery: SessionDelivery) {
        if !self.allowance.take_pulled(conn, delivery.seq, self.now) {
            return;
        }
        self.give_pulled(conn, ClientEvent::Deliver(delivery));
    }

    /// A piece that is not the awaited one is a duplicate.
    pub(in crate::node) fn receive_piece(&mut self, piece: PayloadPiece) {
        let PayloadPiece { incarnation, conn, offset, delivery } = piece;
        let Some(message) = delivery.message.as_ref().filter(|_| incarnation == self.incarnation) else {
            return;
        };
        let payload = message.payload.clone();
        match self.allowance.take_piece(conn, delivery.seq, offset, payload.len()) {
            None => {}
            Some(missing_bytes) if offset == 0 => {
                self.give_pulled(conn, ClientEvent::Deliver(SessionDelivery { missing_bytes, ..delivery }));
            }
            Some(_) => self.give_pulled(conn, ClientEvent::Piece(payload)),
        }
    }

    fn give_pulled(&mut self, conn: ConnId, event: ClientEvent) {
        self.client(conn, event);
        if let Some(following) = self.allowance.end_pull(conn) {
            following.into_iter().for_each(|delivery| self.client(conn, ClientEvent::Deliver(delivery)));
            self.client(conn, ClientEvent::DeliveriesPaused);
        }
    }
}

/// The address of a payload that connections do not copy.
fn shared_payload(delivery: &SessionDelivery) -> Option<*const u8> {
    let payload = &delivery.message.as_ref()?.payload;
    (payload.len() >= SHARED_PAYLOAD_BYTES_MIN).then(|| payload.as_ptr())
}
