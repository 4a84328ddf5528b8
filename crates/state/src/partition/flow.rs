//! The sessions of flows: control makes, changes and ends them, and workers only connect to them.
//!
//! Owns: their subscriptions, their notes, and the end of their wait for retained messages. Does not: bound their queues; see `delivery`.
//! Invariants: such a session is durable, never expires and has positions; no connection changes its subscriptions, and none outlives
//! a change of them; a subscription has Retain Handling 0 exactly while it awaits its retained messages.
//! Spec: contract D16. See: docs/decisions/0058-flow-sessions.md.

use quorate_codec::{RetainHandling, SubscriptionOptions, Text, TopicFilter};

use super::checkpoint::covered_key;
use crate::command::{Identity, SessionExpiry, SubscribeFilter, Voucher};
use crate::effect::{Effect, Reply};
use crate::flow::{FlowKind, FlowSession, FlowTerms};
use crate::group_state::Place;
use crate::ids::{CONTROL, Epoch, SessionId, StreamId, StreamSeq};
use crate::partition::Partition;
use crate::retained::topic_name;
use crate::session::{Session, dirty};

impl Partition {
    /// Gives a flow the session that its definition asks for. Repeating it changes nothing.
    pub(super) fn set_flow(
        &mut self,
        FlowSession { client_id, terms }: FlowSession,
        effects: &mut Vec<Effect>,
    ) {
        let known =
            self.sessions.by_client(client_id.as_str()).map(|session| (session.id, session.flow.is_some()));
        let Some(terms) = terms else {
            if let Some((id, true)) = known {
                self.evict(id, effects);
            }
            return;
        };
        let id = match known {
            Some((id, true)) => id,
            Some((id, false)) => {
                self.evict(id, effects);
                self.create_flow(&client_id)
            }
            None => self.create_flow(&client_id),
        };
        if let Some((session, marks)) = self.sessions.get_mut(id) {
            session.flow.get_or_insert_default().backlog = terms.backlog;
            marks.mark(session, dirty::SESSION | dirty::DELIVERY | dirty::FLOW);
        }
        let has_new_kind = self.set_flow_kind(id, terms.kind, effects);
        if self.set_flow_filters(id, &terms, effects) || has_new_kind {
            // Its connection routes QoS 0 by the old filters, and reads retained messages only when it begins.
            self.displace(id, effects);
            self.close(id, effects);
        }
        // A larger backlog has a wider window.
        self.with_session(id, effects, |delivery, session, marks| delivery.fill_window(session, marks));
    }

    /// Answers with the routes of a flow's session, once this partition has applied what control had posted to it.
    pub(super) fn await_flow(
        &mut self,
        place: Place,
        client_id: &str,
        posted: StreamSeq,
        effects: &mut Vec<Effect>,
    ) {
        if self.state.streams.applied(StreamId::Group(CONTROL)) < posted {
            return self.state.reply(place, Reply::Unsettled, effects);
        }
        let id = self
            .sessions
            .by_client(client_id)
            .filter(|session| session.flow.is_some())
            .map(|session| session.id);
        let filters = id.map(|id| self.subscriptions(id)).unwrap_or_default();
        let routes = filters.iter().map(|wanted| self.flow_subscription(&wanted.filter)).collect();
        self.state.reply(place, Reply::Subscribed(routes), effects);
    }

    /// The connection has queued all retained messages that the flow awaited.
    pub(super) fn flow_seeded(
        &mut self,
        place: Place,
        id: SessionId,
        epoch: Epoch,
        effects: &mut Vec<Effect>,
    ) {
        if self.is_current(place, id, epoch, effects) && self.flows.contains(&id) {
            self.stop_awaiting_retained(id);
        }
    }

    /// Keeps a worker's note for the next one.
    pub(super) fn set_flow_note(
        &mut self,
        place: Place,
        (id, epoch): (SessionId, Epoch),
        note: &Text,
        resets: bool,
        effects: &mut Vec<Effect>,
    ) {
        if !self.is_current(place, id, epoch, effects) {
            return;
        }
        let Some((session, marks)) = self.sessions.get_mut(id) else { return };
        let Some(flow) = &mut session.flow else {
            return self.state.reply(place, Reply::refused("the session belongs to no flow"), effects);
        };
        (flow.note, flow.note_is_unsaved) = (note.copied(), true);
        marks.mark(session, dirty::FLOW);
        if resets {
            session.inbound.clear();
            marks.mark(session, dirty::INBOUND);
        }
    }

    fn create_flow(&mut self, client_id: &Text) -> SessionId {
        let id = self.create_session(
            client_id,
            &Identity::new(client_id.clone(), Voucher::Flow),
            SessionExpiry::Never,
        );
        self.flows.insert(id);
        if let Some((session, _)) = self.sessions.get_mut(id) {
            session.positions = true;
        }
        id
    }

    /// Returns whether the flow had another kind.
    fn set_flow_kind(&mut self, id: SessionId, kind: FlowKind, effects: &mut Vec<Effect>) -> bool {
        let Some((session, _)) = self.sessions.get_mut(id) else { return false };
        let Some(flow) = session.flow.as_mut().filter(|flow| flow.kind != kind) else { return false };
        flow.kind = kind;
        // A table's worker knows no QoS 2. A bridge has to finish the exchanges that it has begun with its remote.
        if !kind.is_bridge() {
            self.totals.inflight -= session.inflight.lower() as u64;
        }
        for known in self.subscriptions(id) {
            let options = options_of(kind, known.options.retain_handling);
            self.subscribe_one(id, &SubscribeFilter { options, ..known }, effects);
        }
        true
    }

    /// Returns whether a filter came or went.
    fn set_flow_filters(&mut self, id: SessionId, terms: &FlowTerms, effects: &mut Vec<Effect>) -> bool {
        let before: Vec<TopicFilter> = self.subscriptions(id).into_iter().map(|known| known.filter).collect();
        let mut has_changed = false;
        for filter in before.iter().filter(|filter| !terms.filters.contains(filter)) {
            has_changed |= self.unsubscribe_one(id, filter, effects);
        }
        let retain_handling = if terms.retained { RetainHandling::Always } else { RetainHandling::Never };
        let options = options_of(terms.kind, retain_handling);
        for filter in terms.filters.iter().filter(|filter| !before.contains(filter) && !filter.is_shared()) {
            self.subscribe_one(
                id,
                &SubscribeFilter { filter: filter.clone(), options, identifier: None },
                effects,
            );
            has_changed = true;
        }
        let Some((session, _)) = self.sessions.get_mut(id) else { return has_changed };
        let awaits = session
            .subscriptions
            .values()
            .any(|known| known.options.retain_handling == RetainHandling::Always);
        match &mut session.flow {
            Some(flow) if awaits && terms.retained => flow.awaits_retained = true,
            Some(_) | None => self.stop_awaiting_retained(id),
        }
        has_changed
    }

    fn stop_awaiting_retained(&mut self, id: SessionId) {
        let Some((session, marks)) = self.sessions.get_mut(id) else { return };
        let Some(flow) = session.flow.as_mut().filter(|flow| flow.awaits_retained) else { return };
        self.ended.extend(flow.stop_awaiting().iter().map(|topic| covered_key(id, topic)));
        for (filter, subscription) in session.subscriptions.iter_mut() {
            subscription.options.retain_handling = RetainHandling::Never;
            self.dirty_subscriptions.put((id, filter.clone()), true);
        }
        marks.mark(session, dirty::FLOW);
    }
}

fn options_of(kind: FlowKind, retain_handling: RetainHandling) -> SubscriptionOptions {
    SubscriptionOptions {
        qos: kind.qos(),
        no_local: kind.is_bridge(),
        retain_as_published: true,
        retain_handling,
    }
}

/// Whether a flow is to get the retained message of a topic: it has no message of that topic yet, and no older subscription for it.
pub(super) fn takes_retained(session: &mut Session, topic: &str) -> bool {
    let Some(name) = topic_name(topic) else { return false };
    let mut older = session
        .subscriptions
        .iter()
        .filter(|(_, known)| known.options.retain_handling == RetainHandling::Never);
    !older.any(|(filter, _)| filter.matches(&name))
        && session.flow.as_mut().is_some_and(|flow| flow.cover(topic))
}
