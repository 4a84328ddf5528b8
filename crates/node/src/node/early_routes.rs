//! Routes to a partition that this node announces while the partition still commits their subscription.
//!
//! Owns: when that is done, and the check that follows it. Does not: decide whether SUBACK may rely on such a route, or withdraw one; the
//! partition does both.
//! Invariants: each early route is checked by its partition after control has applied it. If this node dies first, `route_sweep` asks for that.
//! Limits: `EARLY_ROUTES_BYTES_MAX`. Spec: contract D1, D10. See: docs/decisions/0083-early-routes.md.

use quorate_codec::{QoS, TopicFilter};
use quorate_state::command::{Command, RouteTarget, SubscribeFilter};
use quorate_state::control::EARLY_ROUTES_LEVEL;
use quorate_state::{CONTROL, Control, GroupId, StreamId, StreamSeq};

use super::Node;
use super::barrier::Announcement;
use super::clients::Op;
use crate::limits::EARLY_ROUTES_BYTES_MAX;
use crate::stream::NodeStream;

/// What the command for a route takes besides its filter.
const ROUTE_OVERHEAD_BYTES: usize = 12;

/// What a SUBSCRIBE with early routes needs to know of them.
pub(super) struct EarlyRoutes {
    /// The last of them. Control has applied it after the routes that this node found there.
    pub(super) announcement: Announcement,
    /// How far control had applied the partition's outbox by then, at least.
    pub(super) routed_after: StreamSeq,
}

impl Node {
    /// Control, if the cluster has early routes. A site has none: it would take one that arrives after a switch, but its partner would not.
    pub(super) fn control_with_early_routes(&self) -> Option<&Control> {
        self.control().filter(|control| control.level() >= EARLY_ROUTES_LEVEL && control.standing().is_none())
    }

    /// Announces the routes that control lacks for these subscriptions of a durable session, unless it has much to do.
    pub(super) fn announce_early(
        &mut self,
        group: GroupId,
        filters: &[SubscribeFilter],
    ) -> Option<EarlyRoutes> {
        let control = self.control_with_early_routes()?;
        let underway = self.streams.get(&CONTROL).map_or(0, NodeStream::bytes);
        let own: usize = filters.iter().map(|one| ROUTE_OVERHEAD_BYTES + one.filter.as_str().len()).sum();
        if underway + own > EARLY_ROUTES_BYTES_MAX {
            return None;
        }
        let target = RouteTarget::Partition(group);
        let routed =
            filters.iter().filter(|one| one.options.qos != QoS::AtMostOnce && !one.filter.is_shared());
        let missing: Vec<TopicFilter> = routed
            .map(|one| &one.filter)
            .filter(|filter| !control.has_route(filter, target))
            .cloned()
            .collect();
        let routed_after = control.stream_applied(StreamId::Group(group));
        let mut last = None;
        for filter in missing {
            let command = Command::RouteAdd { filter: filter.clone(), target };
            last = Some(self.push(CONTROL, &command, Op::EarlyRoute(group, filter)));
        }
        Some(EarlyRoutes { announcement: (StreamId::Node(self.id, self.incarnation), last?), routed_after })
    }

    /// Has a partition withdraw this route unless a session needs it. Its subscription may have been refused, or have ended already.
    pub(super) fn check_route(&mut self, group: GroupId, filter: TopicFilter) {
        self.push_unhurried(group, &Command::CheckRoute { filter }, Op::Quiet);
    }
}
