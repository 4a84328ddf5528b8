//! SUBSCRIBE and UNSUBSCRIBE of durable sessions, and the routes that follow from them.
//!
//! Owns: subscriptions in sessions, their place in the trie, telling control of the first and the last subscriber of
//! a filter. Does not: wait for the cluster barrier or read retained messages; the node does.
//! Invariants: see `subscription`. Limits: `PartitionConfig::subscriptions_per_session_max`.
//! Spec: MQTT 5, 3.8.4 and 3.10.4. See: docs/decisions/0083-early-routes.md.

use quorate_codec::{QoS, ReasonCode, TopicFilter};

use crate::command::{Command, RouteTarget, SubscribeFilter};
use crate::effect::{Effect, Reply, SubscribeResult};
use crate::group_state::Place;
use crate::ids::{CONTROL, Epoch, SessionId, ShareVersion, StreamSeq};
use crate::partition::{NO_ROUTE, Partition};
use crate::session_subscriptions::Subscription;
use crate::subscription::Subscribers;

impl Partition {
    pub(super) fn subscribe(
        &mut self,
        place: Place,
        (session, epoch): (SessionId, Epoch),
        filters: &[SubscribeFilter],
        routed_after: Option<StreamSeq>,
        effects: &mut Vec<Effect>,
    ) {
        if !self.is_current(place, session, epoch, effects) {
            return;
        }
        if self.flows.contains(&session) {
            // Its node asks only to wait for the routes before it reads retained messages.
            let results = filters.iter().map(|wanted| self.flow_subscription(&wanted.filter)).collect();
            return self.state.reply(place, Reply::Subscribed(results), effects);
        }
        let durable = self.sessions.get(session).is_some_and(|session| session.durable);
        if !durable && !filters.iter().all(|wanted| wanted.filter.is_shared()) {
            self.state.reply(place, Reply::refused("the session ends with its connection"), effects);
            return;
        }
        self.count_subscriptions(filters.len());
        // [MQTT-3.8.4-5]: as if each filter had come alone.
        let mut results: Vec<_> =
            filters.iter().map(|filter| self.subscribe_one(session, filter, effects)).collect();
        // A later withdrawal, even one by this command, could reach control after the node's announcement and undo it.
        if routed_after.is_some_and(|seq| !self.state.outboxes.may_withdraw_after(seq)) {
            results.iter_mut().for_each(|result| result.route = None);
        } else if let Some(last) = results.iter().filter_map(|result| result.route).max() {
            self.state.outboxes.hurry(CONTROL, last);
        }
        self.state.reply(place, Reply::Subscribed(results), effects);
    }

    /// Whether no session here needs a route for this filter. Share groups look after their own.
    #[must_use]
    pub fn is_route_unused(&self, filter: &TopicFilter) -> bool {
        !filter.is_shared() && self.filters.get(filter.as_str()).is_none()
    }

    pub(super) fn check_route(&mut self, filter: TopicFilter) {
        if self.is_route_unused(&filter) {
            let target = RouteTarget::Partition(self.config.group);
            self.state.post(CONTROL, &Command::RouteRemove { filter, target });
        }
    }

    /// The result of a subscription that a flow has.
    pub(super) fn flow_subscription(&self, filter: &TopicFilter) -> SubscribeResult {
        let route = self.filters.get(filter.as_str()).map(|subscribers| subscribers.route);
        SubscribeResult { reason: granted(QoS::AtLeastOnce), existed: true, route, version: NO_VERSION }
    }

    pub(super) fn subscribe_one(
        &mut self,
        id: SessionId,
        wanted: &SubscribeFilter,
        effects: &mut Vec<Effect>,
    ) -> SubscribeResult {
        let failed = |reason| SubscribeResult { reason, existed: false, route: None, version: NO_VERSION };
        let Some((session, _)) = self.sessions.get_mut(id) else {
            return failed(ReasonCode::UNSPECIFIED_ERROR);
        };
        let before = session.subscriptions.get(&wanted.filter).copied();
        // A flow's definition has a bound of its own, and nobody would hear of a refusal.
        let is_full = session.flow.is_none()
            && session.subscriptions.len() >= self.config.subscriptions_per_session_max;
        if before.is_none() && is_full {
            return failed(ReasonCode::QUOTA_EXCEEDED);
        }
        let options = wanted.options;
        let subscription = Subscription { options, identifier: wanted.identifier };
        let filter = wanted.filter.copied();
        // [MQTT-3.8.4-3]: an existing subscription is replaced.
        session.subscriptions.insert(filter.clone(), subscription);
        self.totals.subscriptions += u64::from(before.is_none());
        let mut version = NO_VERSION;
        let route = if subscription.is_fed_here(&filter) {
            Some(self.link(id, &filter, subscription))
        } else {
            if before.is_some_and(|before| before.is_fed_here(&filter)) {
                self.unlink(id, &filter);
            }
            if filter.is_shared() {
                let before = before.map(|before| before.options.qos);
                version = self.share_subscribed(id, &filter, (before, options.qos), effects);
            }
            None
        };
        self.dirty_subscriptions.put((id, filter), before.is_some());
        SubscribeResult { reason: granted(options.qos), existed: before.is_some(), route, version }
    }

    pub(super) fn unsubscribe(
        &mut self,
        place: Place,
        id: SessionId,
        epoch: Epoch,
        filters: &[TopicFilter],
        effects: &mut Vec<Effect>,
    ) {
        if !self.is_current(place, id, epoch, effects) {
            return;
        }
        self.count_subscriptions(filters.len());
        let is_flow = self.flows.contains(&id);
        let existed =
            filters.iter().map(|filter| !is_flow && self.unsubscribe_one(id, filter, effects)).collect();
        self.state.reply(place, Reply::Unsubscribed(existed), effects);
    }

    /// Returns whether there was such a subscription.
    pub(super) fn unsubscribe_one(
        &mut self,
        id: SessionId,
        filter: &TopicFilter,
        effects: &mut Vec<Effect>,
    ) -> bool {
        let removed =
            self.sessions.get_mut(id).and_then(|(session, _)| session.subscriptions.remove_entry(filter));
        let Some((filter, subscription)) = removed else { return false };
        self.totals.subscriptions -= 1;
        if subscription.is_fed_here(&filter) {
            self.unlink(id, &filter);
        } else if subscription.options.qos != QoS::AtMostOnce {
            self.share_unsubscribed(id, &filter, effects);
        }
        self.dirty_subscriptions.delete((id, filter));
        true
    }

    /// Makes the session a subscriber of the filter; returns where the filter's route was announced.
    fn link(&mut self, id: SessionId, filter: &TopicFilter, subscription: Subscription) -> StreamSeq {
        let mut existed = true;
        let subscribers = self.filters.entry(filter.as_str(), || {
            existed = false;
            Subscribers::new(NO_ROUTE)
        });
        subscribers.sessions.insert(id, subscription.into());
        if subscribers.route == NO_ROUTE {
            let target = RouteTarget::Partition(self.config.group);
            subscribers.route =
                self.state.post_unhurried(CONTROL, &Command::RouteAdd { filter: filter.clone(), target });
            self.dirty_routes.put(filter.clone(), existed);
        }
        subscribers.route
    }

    /// Takes the session from the filter's subscribers; the last one takes the route along.
    pub(super) fn unlink(&mut self, id: SessionId, filter: &TopicFilter) {
        let was_last = |subscribers: &mut Subscribers| {
            subscribers.sessions.remove(id);
            subscribers.sessions.is_empty()
        };
        if self.filters.remove_if(filter.as_str(), was_last).is_some() {
            let target = RouteTarget::Partition(self.config.group);
            self.state.post(CONTROL, &Command::RouteRemove { filter: filter.clone(), target });
            self.dirty_routes.delete(filter.clone());
        }
    }
}

/// Of a subscription that is not shared.
const NO_VERSION: ShareVersion = ShareVersion(0);

fn granted(qos: QoS) -> ReasonCode {
    match qos {
        QoS::AtMostOnce => ReasonCode::GRANTED_QOS_0,
        QoS::AtLeastOnce => ReasonCode::GRANTED_QOS_1,
        QoS::ExactlyOnce => ReasonCode::GRANTED_QOS_2,
    }
}
