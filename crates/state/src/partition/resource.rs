//! The events of resources into a publisher's queue, and its worker's claims.
//!
//! Owns: queueing an event whole or not at all. Does not: judge; see `resource`.
//! Invariants: a refused event changes nothing but a counter. Limits: `PUBLISHER_RESOURCES_MAX`.
//! See: docs/decisions/0062-publisher.md.

use quorate_codec::QoS;

use crate::delivery::QUOTA_REFUSAL;
use crate::effect::{Effect, Reply};
use crate::encode::MessageView;
use crate::expiry::Expires;
use crate::flow::FlowKind;
use crate::group_state::Place;
use crate::ids::{Epoch, SessionId};
use crate::limits::PUBLISHER_RESOURCES_MAX;
use crate::partition::Partition;
use crate::queue::Queued;
use crate::resource::{EventOutcome, MessageClaim, ResourceEvent};
use crate::session::dirty;

impl Partition {
    pub(super) fn take_event(
        &mut self,
        place: Place,
        event: &ResourceEvent,
        messages: &[MessageView<'_>],
        effects: &mut Vec<Effect>,
    ) {
        let queued = |message: &MessageView<'_>| {
            let reference = Self::message_ref(place.index, message.offset, message.bytes)?;
            let qos = message.qos.max(QoS::AtLeastOnce);
            Some(Queued::new(reference, qos, message.retain, Expires::NEVER, 0))
        };
        let session = self.sessions.by_client(event.client_id.as_str());
        let id =
            session.filter(|session| session.flow_kind() == Some(FlowKind::Publisher)).map(|found| found.id);
        let reply = id.zip(messages.iter().map(queued).collect::<Option<Vec<_>>>());
        let reply = reply.and_then(|(id, messages)| self.queue_event(id, event, &messages, effects));
        self.state.reply(
            place,
            reply.unwrap_or_else(|| Reply::refused("no publisher takes this event")),
            effects,
        );
    }

    pub(super) fn claim_message(
        &mut self,
        place: Place,
        (id, epoch): (SessionId, Epoch),
        claim: MessageClaim,
        effects: &mut Vec<Effect>,
    ) {
        if !self.is_current(place, id, epoch, effects) {
            return;
        }
        let verdict = self.sessions.get_mut(id).and_then(|(session, marks)| {
            let flow = session.flow.as_mut().filter(|flow| flow.resources.contains_key(&claim.resource))?;
            let verdict = flow.change_mark(claim.resource).claim(claim);
            marks.mark(session, dirty::FLOW);
            Some(verdict)
        });
        let reply = verdict.map_or_else(|| Reply::refused("the resource has had no event"), Reply::Claimed);
        self.state.reply(place, reply, effects);
    }

    fn queue_event(
        &mut self,
        id: SessionId,
        event: &ResourceEvent,
        messages: &[Queued],
        effects: &mut Vec<Effect>,
    ) -> Option<Reply> {
        let first = messages.first()?.message.position();
        let bytes = messages.iter().fold(0_u32, |sum, queued| sum.saturating_add(queued.message.bytes));
        self.with_session(id, effects, |delivery, session, marks| {
            let resources = &session.flow.as_ref()?.resources;
            let known = resources.get(&event.resource);
            let outcome = known.map_or(EventOutcome::Queued, |mark| mark.judge(event));
            if outcome != EventOutcome::Queued {
                return Some(Reply::Event(outcome));
            }
            let has_mark = known.is_some() || resources.len() < PUBLISHER_RESOURCES_MAX;
            if !has_mark || !delivery.has_room_for_all(session, messages.len() as u64, bytes) {
                session.drops.refuse();
                marks.mark(session, dirty::DROPS);
                return Some(Reply::Rejected(QUOTA_REFUSAL));
            }
            session.flow.as_mut()?.change_mark(event.resource).note(event, first);
            marks.mark(session, dirty::FLOW);
            messages.iter().for_each(|queued| delivery.accept(session, marks, *queued));
            Some(Reply::Event(outcome))
        })?
    }
}
