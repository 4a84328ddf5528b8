//! Messages of durable sessions on their way from the partition's leader to the connection that holds the session.
//!
//! Owns: whether a delivery leaves or waits, and whether it carries its message.
//! Does not: assign packet identifiers; the partition did. For the other end, see `receive`.
//! Invariants: a connection sees its deliveries, and no one else's, without gap and each once, whatever leaders and
//! links do; one that has lost its session hears of it, however long its node was cut off.
//! Spec: contract D5, D7, D15.

mod allowance;
mod batch;
mod owed;
mod pace;
mod pulls;
mod receive;

use quorate_codec::ReasonCode;
use quorate_state::control::OMITTED_MESSAGES_LEVEL;
use quorate_state::effect::Deliver;
use quorate_state::partition::Partition;
use quorate_state::site::Origin;
use quorate_state::{DeliverySeq, GroupId, Incarnation, Message, NodeId, Owner, SessionId};

use super::Node;
use crate::action::{Action, Note};
use crate::consensus::log::Place;
use crate::edge::SessionDelivery;
use crate::limits::{LARGE_DELIVERY_BYTES_MIN, OMITTED_MESSAGE_BYTES_MIN};
use crate::peer::PeerMessage;
use crate::send_windows::{Channel, Traffic};
pub(super) use allowance::Allowance;
pub(super) use batch::DeliveryBatch;
pub(super) use pace::DeliveryPace;
use pace::Line;
pub(super) use pulls::WaitingPulls;

/// Deliveries of a postponed session that are taken from the partition at a time.
const RESUMED_AT_ONCE: usize = 64;

impl Node {
    /// As leader: a message is in flight to the owner of its session. Only this first attempt may refer to the receiver's log, so
    /// a receiver that asks again gets the message itself.
    pub(super) fn deliver(&mut self, group: GroupId, deliver: Deliver) {
        let channel = (deliver.owner.node, Traffic::SmallDeliveries);
        let Some(place) = self.place_at_receiver(group, &deliver).filter(|_| self.has_room(channel)) else {
            return self.deliver_in_full(group, deliver);
        };
        if !self.hold_back(group, &deliver) {
            self.add_reference(group, deliver, channel, place);
        }
    }

    fn deliver_in_full(&mut self, group: GroupId, deliver: Deliver) {
        let channel = self.channel_of(group, &deliver);
        self.send_or_postpone(group, deliver, channel, self.has_room(channel));
    }

    /// A delivery does not overtake sessions that wait for the same window.
    fn has_room(&self, channel: Channel) -> bool {
        self.windows.is_open(channel) && !self.pace.is_awaited(channel)
    }

    fn place_at_receiver(&self, group: GroupId, deliver: &Deliver) -> Option<Place> {
        let node = deliver.owner.node;
        if node == self.id || !is_worth_omitting(deliver) || !self.may_omit_messages() {
            return None;
        }
        self.groups.get(&group)?.place_for(node, deliver.message)
    }

    fn may_omit_messages(&self) -> bool {
        self.control().is_some_and(|control| control.level() >= OMITTED_MESSAGES_LEVEL)
    }

    /// Leaves a delivery for later if its session cannot send now, and returns whether it did.
    fn hold_back(&mut self, group: GroupId, deliver: &Deliver) -> bool {
        let key = (group, deliver.session);
        if self.is_pausing() {
            return true;
        }
        if self.pace.is_postponed(key) {
            self.pace.redirect(key, deliver.owner.node);
            self.pace.postpone(key, deliver.seq);
            return true;
        }
        self.hold_for_standby(group, deliver)
    }

    fn send_or_postpone(&mut self, group: GroupId, deliver: Deliver, channel: Channel, has_room: bool) {
        if self.hold_back(group, &deliver) {
            return;
        }
        let key = (group, deliver.session);
        if !has_room {
            self.pace.join(Line::Window(channel), key, deliver.seq);
        } else if self.may_read(group, &deliver) {
            self.add_to_batch(group, deliver, channel);
        } else {
            self.pace.postpone(key, deliver.seq);
        }
    }

    fn channel_of(&self, group: GroupId, deliver: &Deliver) -> Channel {
        let is_large = !deliver.received
            && deliver.message.bytes as usize >= LARGE_DELIVERY_BYTES_MIN
            && self.batched(group, deliver).is_none();
        (deliver.owner.node, if is_large { Traffic::LargeDeliveries } else { Traffic::SmallDeliveries })
    }

    /// The message, if the batch for this delivery has it already.
    fn batched(&self, group: GroupId, deliver: &Deliver) -> Option<&Message> {
        let Owner { node, incarnation, .. } = Some(deliver.owner).filter(|_| is_worth_omitting(deliver))?;
        self.deliveries.get(&(node, incarnation, group))?.message(deliver.message)
    }

    /// The delivery with its message, unless that cannot be read.
    fn read_delivery(&mut self, group: GroupId, deliver: &Deliver) -> Option<SessionDelivery> {
        let mut delivery = self.delivery_without_message(group, deliver)?;
        if !deliver.received {
            let read = || Message::decode(&self.body(group, deliver.message)?).ok();
            delivery.message = self.batched(group, deliver).cloned().or_else(read);
            if delivery.message.is_none() {
                self.note_unreadable(group, deliver);
                return None;
            }
        }
        Some(delivery)
    }

    /// The message stays in flight: the next resync of its session tries again.
    fn note_unreadable(&mut self, group: GroupId, deliver: &Deliver) {
        self.actions.push_back(Action::Note(Note::BodyUnreadable(group, deliver.message.index)));
    }

    fn delivery_without_message(&mut self, group: GroupId, deliver: &Deliver) -> Option<SessionDelivery> {
        let identifiers = self
            .groups
            .get(&group)
            .and_then(|group| group.machine().partition())
            .map(|partition| partition.identifiers(deliver.session, deliver.identifiers).to_vec())
            .unwrap_or_default();
        let mut origin = None;
        if deliver.tells_origin && !deliver.received {
            origin = self.body(group, Origin::before(deliver.message)).as_ref().and_then(Origin::decode);
            if origin.is_none() {
                self.note_unreadable(group, deliver);
                return None;
            }
        }
        Some(SessionDelivery {
            seq: deliver.seq,
            packet_id: deliver.packet_id,
            qos: deliver.qos,
            retain: deliver.retain,
            dup: deliver.dup,
            identifiers,
            expiry_s: deliver.expiry_s,
            position: (deliver.tells_position && !deliver.received).then(|| deliver.message.position()),
            origin,
            message: None,
            leaves_room: false,
            missing_bytes: 0,
        })
    }

    fn add_to_batch(&mut self, group: GroupId, deliver: Deliver, channel: Channel) {
        let Some(delivery) = self.read_delivery(group, &deliver) else { return };
        let may_repeat = is_worth_omitting(&deliver) && self.may_omit_messages();
        let Owner { node, incarnation, conn } = deliver.owner;
        let batch = self.deliveries.entry((node, incarnation, group)).or_default();
        let bytes = batch.push((conn, deliver.session, delivery), may_repeat.then_some(deliver.message));
        self.windows.charge(channel, group.0, bytes);
        if batch.is_full() {
            self.flush_deliveries();
        }
    }

    fn add_reference(&mut self, group: GroupId, deliver: Deliver, channel: Channel, place: Place) {
        let Some(delivery) = self.delivery_without_message(group, &deliver) else { return };
        let Owner { node, incarnation, conn } = deliver.owner;
        let batch = self.deliveries.entry((node, incarnation, group)).or_default();
        let bytes = batch.push_reference((conn, deliver.session, delivery), place);
        self.windows.charge(channel, group.0, bytes);
        if batch.is_full() {
            self.flush_deliveries();
        }
    }

    /// Whether the body is in memory, or this pass may still read it.
    fn may_read(&mut self, group: GroupId, deliver: &Deliver) -> bool {
        let index = deliver.message.index;
        let is_in_memory = self.groups.get(&group).is_none_or(|group| group.has_in_memory(index));
        deliver.received
            || is_in_memory
            || self.batched(group, deliver).is_some()
            || self.pace.take_read(group, index)
    }

    /// Goes on with postponed sessions, in turn, as far as the send windows, the reads of one pass and the step of one turn reach.
    pub(super) fn resume_deliveries(&mut self) {
        self.pace.begin_pass();
        self.answer_pulls();
        while let Some((line, (group, session), from)) = self.pace.next() {
            // Even behind a closed window, a line moves as long as its sessions want messages that are batched already.
            let first = self.read_led(group, |partition| partition.inflight_of_session(session, from).next());
            let channel = first.map(|first| self.channel_of(group, &first));
            if channel.is_some_and(|channel| line == Line::Window(channel) && !self.windows.is_open(channel))
            {
                self.pace.block(line, (group, session), from);
            } else {
                self.resume_session(group, session, from);
            }
        }
    }

    fn resume_session(&mut self, group: GroupId, session: SessionId, mut from: DeliverySeq) {
        loop {
            let some: Vec<Deliver> = self.read_led(group, |partition| {
                partition.inflight_of_session(session, from).take(RESUMED_AT_ONCE).collect()
            });
            if some.is_empty() {
                return self.forget_confirmed(group, session);
            }
            for deliver in some {
                from = DeliverySeq(deliver.seq.0 + 1);
                self.pace.count_delivery();
                let channel = self.channel_of(group, &deliver);
                self.send_or_postpone(group, deliver, channel, self.windows.is_open(channel));
                if self.pace.is_postponed((group, session)) {
                    return;
                }
            }
        }
    }

    pub(super) fn flush_deliveries(&mut self) {
        if self.deliveries.is_empty() {
            return;
        }
        for ((node, incarnation, group), batch) in std::mem::take(&mut self.deliveries) {
            let (items, omissions) = (batch.items, batch.omissions);
            if node == self.id {
                self.deliver_here(self.id, group, incarnation, items, &omissions);
            } else {
                self.send(node, PeerMessage::Deliver { group, incarnation, items, omissions });
            }
        }
    }

    /// As leader: a connection missed something.
    pub(super) fn resync_session(
        &mut self,
        from: NodeId,
        group: GroupId,
        session: SessionId,
        seq: DeliverySeq,
    ) {
        let again =
            self.read_led(group, |partition| partition.inflight_of_session(session, seq).collect::<Vec<_>>());
        for deliver in again {
            if deliver.owner.node == from {
                self.deliver_in_full(group, deliver);
            }
        }
        self.flush_deliveries();
    }

    /// As new leader of a group: what the former one sent may be lost.
    pub(super) fn resync_group(&mut self, group: GroupId) {
        let nodes: Vec<NodeId> = self.peers_up.iter().copied().chain([self.id]).collect();
        for node in nodes {
            self.resync_to(group, node);
        }
    }

    /// The link to a node is new: what was sent before may be lost.
    pub(super) fn resync_node(&mut self, node: NodeId) {
        for group in self.leads.clone() {
            self.resync_to(group, node);
        }
    }

    fn resync_to(&mut self, group: GroupId, node: NodeId) {
        // Control may be behind here: the node may have begun anew, or joined, since.
        let known = self.control().and_then(|control| control.node(node));
        let since = known.map_or(Incarnation(0), |(record, _)| record.incarnation);
        for first in
            self.read_led(group, |partition| partition.oldest_inflight_of(node, since).collect::<Vec<_>>())
        {
            self.pace.redirect((group, first.session), node);
            self.pace.postpone((group, first.session), first.seq);
        }
        // They lost their sessions while nobody could tell them, and would stay connected and get nothing.
        for displaced in self.read_led(group, |partition| partition.displaced_at(node).collect::<Vec<_>>()) {
            self.close_displaced(displaced, ReasonCode::SESSION_TAKEN_OVER);
        }
    }

    /// Asks a node to close a connection that has lost its session.
    pub(super) fn close_displaced(&mut self, owner: Owner, reason: ReasonCode) {
        let Owner { node, incarnation, conn } = owner;
        self.send(node, PeerMessage::CloseConn { incarnation, conn, reason: reason.value() });
    }

    /// What a partition that this node leads has; nothing if it leads it not.
    pub(super) fn read_led<T: Default>(&self, group: GroupId, read: impl FnOnce(&Partition) -> T) -> T {
        let led = self.groups.get(&group).filter(|group| group.is_leading());
        led.and_then(|group| group.machine().partition()).map(read).unwrap_or_default()
    }
}

fn is_worth_omitting(deliver: &Deliver) -> bool {
    !deliver.received && deliver.message.bytes as usize >= OMITTED_MESSAGE_BYTES_MIN
}
