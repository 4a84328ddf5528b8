//! Deliveries that arrive for the connections of this node.
//!
//! Owns: the check that nothing is missing and nothing comes twice. Does not: decide what has room; see `allowance`.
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
use crate::peer::{PayloadPiece, PeerMessage};

/// How often a connection reports a gap.
const RESYNC_EVERY: Duration = Duration::from_millis(100);

impl Node {
    pub(in crate::node) fn deliver_here(
        &mut self,
        from: NodeId,
        group: GroupId,
        incarnation: Incarnation,
        items: Vec<(ConnId, SessionId, SessionDelivery)>,
    ) {
        // A leader may not have heard yet that this node has started anew: its connection 5 is not the present one.
        if incarnation != self.incarnation {
            return;
        }
        let can_pull = self.control().is_some_and(|control| control.level() >= PULLED_DELIVERIES_LEVEL);
        let mut sharers: BTreeMap<*const u8, usize> = BTreeMap::new();
        for payload in items.iter().filter_map(|(.., delivery)| shared_payload(delivery)) {
            *sharers.entry(payload).or_default() += 1;
        }
        for (conn, session, delivery) in items {
            let is_widely_shared = shared_payload(&delivery)
                .is_some_and(|payload| sharers.get(&payload) >= Some(&PAYLOAD_SHARERS_MIN));
            self.receive_delivery(
                from,
                Receiver { group, session, conn },
                delivery,
                can_pull && !is_widely_shared,
            );
        }
    }

    fn receive_delivery(
        &mut self,
        from: NodeId,
        receiver: Receiver,
        mut delivery: SessionDelivery,
        is_counted: bool,
    ) {
        let (Receiver { group, session, conn }, now) = (receiver, self.now);
        let Some(connection) = self.connections.all.get_mut(&conn).filter(|connection| !connection.closing)
        else {
            return;
        };
        if delivery.seq < connection.next_delivery {
            return self.receive_again(conn, delivery);
        }
        if delivery.seq > connection.next_delivery {
            if connection.resync_again_at.has_come(now) {
                connection.resync_again_at = Deadline::at(now + RESYNC_EVERY);
                let resync = PeerMessage::Resync { group, session, from: connection.next_delivery };
                self.send(from, resync);
            }
            return;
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
