//! The routes that lead direct messages to this node.
//!
//! Owns: when this node announces a route to control, and when it withdraws one. Does not: hold the table; see `routing`.
//! Invariants: a route or its summary is announced while a connection here has its filter. All but shared routes may outlive their
//! connections: a message that follows one finds no subscriber here, as it would have found none elsewhere.
//! Limits: `ROUTE_LINGER`, `ROUTES_LINGERING_MAX`, `ROUTES_ENDED_PER_TICK_MAX`; each new subscription ends one that is overdue.
//! See: docs/decisions/0074-routes-end-in-steps.md.

use core::time::Duration;
use std::collections::BTreeMap;

use quorate_codec::{QoS, TopicFilter};
use quorate_state::command::{Command, RouteTarget, SubscribeFilter};
use quorate_state::{CONTROL, ConnId, NodeId, StreamId, StreamSeq, SubscriptionList};

use super::Node;
use super::barrier::Announcement;
use super::clients::Op;
use super::connection::{Connection, Connections, LocalRoute};
use crate::limits::{
    CONTROL_ENTRY_BYTES_MAX, RESUMED_AT_ONCE_MAX, ROUTE_LINGER, ROUTES_ENDED_PER_TICK_MAX,
    ROUTES_LINGERING_MAX,
};

impl Node {
    /// Counts a subscription's filter for a connection; announces the route when it is the node's first. Gives the
    /// position of the announcement, which leaves with [`Node::send_routes`] at the latest.
    pub(super) fn add_local_route(&mut self, conn: ConnId, subscription: &SubscribeFilter) -> Announcement {
        let stream = StreamId::Node(self.id, self.incarnation);
        let filter = &subscription.filter;
        let Some(connection) = self.connections.all.get_mut(&conn) else { return (stream, StreamSeq(0)) };
        connection.reports_at_once |= filter.is_shared();
        let target = target_of(self.id, connection, subscription);
        let old = connection.filters.insert(filter.clone(), target);
        let seq = self.count_local_route(filter.clone(), target);
        // After the new one, so that there is no moment without either.
        if let Some(old) = old {
            self.drop_local_route(filter.clone(), old);
        }
        (stream, seq)
    }

    /// The same for all subscriptions that a connection finds in its session. Many of them wait until its CONNACK has left the node, unless
    /// they are a flow's, which subscribes again in the same turn.
    pub(super) fn resume_local_routes(&mut self, conn: ConnId, subscriptions: &SubscriptionList) {
        let is_flow = self.connections.all.get(&conn).is_some_and(|connection| connection.is_flow);
        if is_flow || subscriptions.len() <= RESUMED_AT_ONCE_MAX {
            self.add_local_routes(conn, subscriptions);
        } else {
            self.connections.unrouted.insert(conn, subscriptions.clone());
        }
    }

    /// Counts the filters that have waited, before the connection's next request. In an earlier turn, this could take the core that is to
    /// write the CONNACK. See: docs/decisions/0101-the-connection-asks-for-resumed-routes.md.
    pub(super) fn route_resumed(&mut self, conn: ConnId) {
        if let Some(subscriptions) = self.connections.unrouted.remove(&conn) {
            self.add_local_routes(conn, &subscriptions);
        }
    }

    /// The subscriptions come in order, so the connection's table is built without a search for each.
    fn add_local_routes(&mut self, conn: ConnId, subscriptions: &SubscriptionList) {
        let Some(connection) = self.connections.all.get(&conn) else { return };
        let route = |resumed: SubscribeFilter| {
            let target = target_of(self.id, connection, &resumed);
            (resumed.filter, target)
        };
        let mut filters: BTreeMap<TopicFilter, RouteTarget> = subscriptions.iter().map(route).collect();
        let qos0 = RouteTarget::NodeQos0(self.id);
        let may_linger = filters.iter().filter(|(_, target)| **target == qos0).map(|(filter, _)| filter);
        // What it claims is counted already.
        for filter in self.connections.lingering.claim(connection.client, may_linger) {
            self.count_local_route(filter.clone(), qos0);
        }
        for (filter, target) in filters.iter().filter(|(_, target)| **target != qos0) {
            self.count_local_route(filter.clone(), *target);
        }
        if let Some(connection) = self.connections.all.get_mut(&conn) {
            connection.reports_at_once |= filters.keys().any(TopicFilter::is_shared);
            connection.filters.append(&mut filters);
            connection.filters.release_buffer();
        }
        self.send_routes();
    }

    /// Lets the announcements leave that wait for company.
    pub(super) fn send_routes(&mut self) {
        self.streams.entry(CONTROL).or_default().hurry();
    }

    /// The connection has no such subscription any longer. Gives whether it had.
    pub(super) fn leave_local_route(&mut self, conn: ConnId, filter: &TopicFilter) -> bool {
        let connection = self.connections.all.get_mut(&conn);
        let target = connection.and_then(|connection| connection.filters.remove(filter));
        if let Some(target) = target {
            self.drop_local_route(filter.clone(), target);
        }
        target.is_some()
    }

    /// A connection has closed. The routes of its durable subscriptions stay for a while, so that a client which comes back with
    /// thousands of filters writes none of them to control's log.
    pub(super) fn leave_local_routes(
        &mut self,
        conn: ConnId,
        client: u64,
        filters: BTreeMap<TopicFilter, RouteTarget>,
    ) {
        let room = ROUTES_LINGERING_MAX.saturating_sub(self.connections.lingering.len());
        let mut staying = Vec::new();
        for (filter, target) in filters {
            if target == RouteTarget::NodeQos0(self.id) && staying.len() < room {
                staying.push(filter);
            } else if self.control_is_busy() && !filter.is_shared() {
                self.connections.overdue.push_back((filter, target));
            } else {
                self.drop_local_route(filter, target);
            }
        }
        self.connections.lingering.push((self.now + ROUTE_LINGER, conn), client, staying);
    }

    /// Whether this node has a full entry for control already. What nobody waits for should not add to that.
    pub(super) fn control_is_busy(&self) -> bool {
        self.streams.get(&CONTROL).is_some_and(|stream| stream.bytes() >= CONTROL_ENTRY_BYTES_MAX)
    }

    pub(super) fn tick_local_routes(&mut self, now: Duration) {
        let qos0 = RouteTarget::NodeQos0(self.id);
        for _ in 0..ROUTES_ENDED_PER_TICK_MAX {
            if self.control_is_busy() {
                return;
            }
            let Connections { overdue, lingering, .. } = &mut self.connections;
            let next = overdue.pop_front().or_else(|| Some((lingering.pop_due(now)?, qos0)));
            let Some((filter, target)) = next else { return overdue.shrink_to_fit() };
            self.drop_local_route(filter, target);
        }
    }

    fn count_local_route(&mut self, filter: TopicFilter, target: RouteTarget) -> StreamSeq {
        // However fast clients come and go, no more are counted than were once in use together.
        if let Some((filter, target)) = self.connections.overdue.pop_front() {
            self.drop_local_route(filter, target);
        }
        self.count_route(filter, target)
    }

    fn count_route(&mut self, filter: TopicFilter, target: RouteTarget) -> StreamSeq {
        let route = (filter, target);
        if let Some(known) = self.connections.routes.of_mut(route.0.as_str()).get_mut(&route) {
            known.count += 1;
            return known.seq;
        }
        // The other routes decide whether a publisher hears that nobody is subscribed, so they stay exact.
        if matches!(target, RouteTarget::NodeQos0(_))
            && let Some(summary) = self.connections.families.join(&route.0, self.config.family_routes_max)
        {
            return self.count_route(summary, target);
        }
        // The route may outlive the connection, whose filters share their storage.
        let kept = (route.0.copied(), target);
        let seq = self.push_unhurried(CONTROL, &Command::RouteAdd { filter: route.0, target }, Op::Quiet);
        self.connections.routes.of_mut(kept.0.as_str()).insert(kept, LocalRoute { count: 1, seq });
        seq
    }

    fn drop_local_route(&mut self, filter: TopicFilter, target: RouteTarget) {
        let route = (filter, target);
        let Some(known) = self.connections.routes.of_mut(route.0.as_str()).get_mut(&route) else {
            if let Some(summary) = self.connections.families.leave_summary(&route.0) {
                self.drop_local_route(summary, target);
            }
            return;
        };
        known.count = known.count.saturating_sub(1);
        if known.count == 0 {
            self.connections.routes.of_mut(route.0.as_str()).remove(&route);
            let (filter, target) = route;
            if matches!(target, RouteTarget::NodeQos0(_)) {
                self.connections.families.route_ended(&filter);
            }
            self.push(CONTROL, &Command::RouteRemove { filter, target }, Op::Quiet);
        }
    }
}

/// A durable session gets QoS 1 and 2 from its partition, so its node needs only QoS 0.
fn target_of(node: NodeId, connection: &Connection, subscription: &SubscribeFilter) -> RouteTarget {
    let durable = connection.held.as_ref().is_some_and(|held| held.durable);
    let by_partition =
        durable && !subscription.filter.is_shared() && subscription.options.qos != QoS::AtMostOnce;
    if by_partition { RouteTarget::NodeQos0(node) } else { RouteTarget::Node(node) }
}
