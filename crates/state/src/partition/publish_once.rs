//! Publishes that are handed on exactly once: those of QoS 2 of a durable session, in its home partition, and those with an identifier.
//!
//! Owns: PUBLISH and PUBREL. Does not: deliver; the message goes to the partitions of its receivers through the outboxes.
//! Invariants: a PUBLISH whose packet identifier is in use changes nothing; a message is in the outboxes of all its
//! targets or of none; an identifier is noted exactly when its message is handed on. Spec: MQTT 5, 4.3.3; contract D1, D3.
//! See: docs/decisions/0014-exactly-once-publishing.md, docs/decisions/0060-once.md.

use bytes::BytesMut;
use quorate_codec::{PacketId, ReasonCode};

use crate::command::PublishTarget;
use crate::delivery::QUOTA_REFUSAL;
use crate::effect::{Effect, Reply};
use crate::encode::{MessageView, publish_head, put_forward_head};
use crate::group_state::Place;
use crate::ids::{Epoch, GroupId, MessageRef, SessionId, StreamSeq};
use crate::once::Once;
use crate::partition::Partition;
use crate::session::dirty;
use crate::site::Origin;

/// The partition that is to retain a message, and the position in the outbox to it.
type Retaining = Option<(GroupId, StreamSeq)>;

impl Partition {
    pub(super) fn publish_once(
        &mut self,
        place: Place,
        (id, epoch, packet_id): (SessionId, Epoch, PacketId),
        targets: &[PublishTarget],
        message: &MessageView<'_>,
        effects: &mut Vec<Effect>,
    ) {
        if !self.is_free(place, (id, epoch, packet_id), effects) {
            return;
        }
        match self.hand_on(place, targets, message) {
            Ok(retained) => self.hold_packet_id(id, packet_id, retained),
            Err(refusal) => self.state.reply(place, Reply::Rejected(refusal), effects),
        }
    }

    /// Hands a message on unless its identifier was taken. A repeat needs no room, so it is recognised in a full store too.
    pub(super) fn publish_identified(
        &mut self,
        place: Place,
        once: &Once,
        targets: &[PublishTarget],
        message: &MessageView<'_>,
        effects: &mut Vec<Effect>,
    ) {
        if once.holds.is_some_and(|holds| !self.is_free(place, holds, effects)) {
            return;
        }
        let repeated = self.taken.contains(&once.hash.0, self.state.now);
        let outcome = if repeated {
            Ok(self.still_retaining(targets))
        } else if self.taken.has_room(once.elsewhere) {
            self.hand_on(place, targets, message)
        } else {
            Err(QUOTA_REFUSAL)
        };
        let mut retained = match outcome {
            Ok(retained) => retained,
            Err(refusal) => return self.state.reply(place, Reply::Rejected(refusal), effects),
        };
        if !repeated {
            self.taken.insert(once.hash.0, once.lifetime_s, self.state.now);
        }
        if let Some((id, _, packet_id)) = once.holds {
            // PUBCOMP waits for the retained message, so PUBREC need not.
            self.hold_packet_id(id, packet_id, retained.take());
        }
        if repeated || retained.is_some() {
            self.state.reply(place, Reply::Identified { repeated, retained }, effects);
        }
    }

    /// Says whether a PUBLISH that its connection must refuse now is the copy of one that was taken.
    pub(super) fn recall_packet_id(
        &mut self,
        place: Place,
        (id, epoch, packet_id): (SessionId, Epoch, PacketId),
        effects: &mut Vec<Effect>,
    ) {
        if self.is_current(place, id, epoch, effects)
            && self.sessions.get(id).is_some_and(|session| session.inbound.contains(packet_id))
        {
            self.state.reply(place, Reply::Duplicate, effects);
        }
    }

    /// PUBREL. For a message that is to be retained it waits until the topic's partition has it: whoever subscribes after
    /// PUBCOMP gets that message or a newer one.
    pub(super) fn release_packet_id(
        &mut self,
        place: Place,
        (id, epoch, packet_id): (SessionId, Epoch, PacketId),
        effects: &mut Vec<Effect>,
    ) {
        if !self.is_current(place, id, epoch, effects) {
            return;
        }
        let outboxes = &self.state.outboxes;
        let Some(session) = self.sessions.get(id) else { return };
        let unsettled =
            session.inbound.retained(packet_id).is_some_and(|(to, seq)| !outboxes.is_applied(to, seq));
        if unsettled {
            self.state.reply(place, Reply::Unsettled, effects);
            return;
        }
        let Some((session, marks)) = self.sessions.get_mut(id) else { return };
        let was_in_use = session.inbound.remove(packet_id);
        session.inbound.release_buffer();
        if was_in_use {
            marks.mark(session, dirty::INBOUND);
        } else {
            self.state.reply(place, Reply::NotFound, effects);
        }
    }

    /// Whether the connection may use this packet identifier for a new message; otherwise the command is answered.
    fn is_free(
        &mut self,
        place: Place,
        (id, epoch, packet_id): (SessionId, Epoch, PacketId),
        effects: &mut Vec<Effect>,
    ) -> bool {
        if !self.is_current(place, id, epoch, effects) {
            return false;
        }
        let is_in_use = self.sessions.get(id).is_some_and(|session| session.inbound.contains(packet_id));
        if is_in_use {
            self.state.reply(place, Reply::Duplicate, effects);
        }
        !is_in_use
    }

    /// Posts a message to all its targets, or gives the refusal and changes nothing.
    fn hand_on(
        &mut self,
        place: Place,
        targets: &[PublishTarget],
        message: &MessageView<'_>,
    ) -> Result<Retaining, ReasonCode> {
        let Some(reference) = Self::message_ref(place.index, message.offset, message.bytes) else {
            return Err(ReasonCode::UNSPECIFIED_ERROR);
        };
        if !targets.iter().all(|target| self.state.outboxes.has_room(target.group)) {
            return Err(QUOTA_REFUSAL);
        }
        let mut retained = None;
        for target in targets {
            let seq = self.forward(*target, reference);
            if target.store_retained {
                retained = Some((target.group, seq));
            }
        }
        Ok(retained)
    }

    /// Posts a message of this partition's log to one target; returns its number in that outbox.
    pub(super) fn forward(&mut self, target: PublishTarget, message: MessageRef) -> StreamSeq {
        let PublishTarget { group: to, store_retained, fan_out } = target;
        let mut head = BytesMut::new();
        if let Some(trail) = &self.state.trail {
            let seq = StreamSeq(self.state.outboxes.span(to).1.0 + 1);
            let origin = Origin { group: self.config.group, term: trail.progress.reign.term, seq };
            put_forward_head(&mut head, origin, store_retained, fan_out);
        } else {
            head.extend_from_slice(&publish_head(store_retained, fan_out));
        }
        self.live.add(message.index, 1);
        self.state.post_message(to, head.freeze(), message)
    }

    /// What the answer to a repeat waits for: the first copy may still be in the outbox.
    fn still_retaining(&self, targets: &[PublishTarget]) -> Retaining {
        let to = targets.iter().find(|target| target.store_retained)?.group;
        let (applied, last) = self.state.outboxes.span(to);
        (applied < last).then_some((to, last))
    }

    fn hold_packet_id(&mut self, id: SessionId, packet_id: PacketId, retained: Retaining) {
        if let Some((session, marks)) = self.sessions.get_mut(id) {
            session.inbound.insert(packet_id, retained);
            marks.mark(session, dirty::INBOUND);
        }
    }
}
