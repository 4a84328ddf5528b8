//! The routes that dead incarnations have left: ignored at once, and withdrawn a few in each tick.
//!
//! Owns: the walk over control's routes. Does not: announce routes; see `local_routes`.
//! Invariants: a whole walk follows each change of membership. A live node withdraws its own routes, in order with its announcements;
//! control's leader withdraws those of the other nodes that are not live; a partition withdraws an early route that a replica finds unused.
//! Limits: `FILTERS_SWEPT_PER_TICK_MAX`. See: docs/decisions/0074-routes-end-in-steps.md.

use quorate_codec::TopicFilter;
use quorate_state::command::{Command, RouteTarget};
use quorate_state::control::{NodeStatus, ROUTE_SWEEP_LEVEL};
use quorate_state::{CONTROL, Control, GroupId, NodeId, StreamId};

use super::Node;
use super::clients::Op;
use crate::action::Action;
use crate::consensus::group::Group;
use crate::limits::{CONTROL_ENTRY_BYTES_MAX, FILTERS_SWEPT_PER_TICK_MAX};

#[derive(Default)]
pub(super) struct RouteSweep {
    /// Where the current walk goes on.
    next: Option<TopicFilter>,
    /// Another walk must follow it.
    is_wanted: bool,
    /// The nodes whose routes the shell was told to ignore.
    absent: Vec<NodeId>,
}

impl Node {
    /// Nodes may have died or returned, or this one has begun to lead control.
    pub(super) fn review_routes(&mut self) {
        let nodes = self.control().into_iter().flat_map(Control::nodes);
        let absent = nodes.filter(|(_, status)| matches!(status, NodeStatus::Down | NodeStatus::Removed));
        let absent: Vec<NodeId> = absent.map(|(record, _)| record.id).collect();
        if absent != self.route_sweep.absent {
            self.route_sweep.absent.clone_from(&absent);
            self.actions.push_back(Action::Absent(absent));
        }
        self.route_sweep.is_wanted = true;
    }

    pub(super) fn tick_route_sweep(&mut self) {
        let RouteSweep { next, is_wanted, .. } = &self.route_sweep;
        let Some(from) = next.as_ref().map(TopicFilter::as_str).or(is_wanted.then_some("")) else { return };
        let Some(control) = self.control().filter(|control| control.level() >= ROUTE_SWEEP_LEVEL) else {
            return;
        };
        if self.control_is_busy() || !self.alive(self.id, self.incarnation) {
            return;
        }
        let (stale, next) = self.stale_routes(control, from);
        if std::mem::replace(&mut self.route_sweep.next, next).is_none() {
            self.route_sweep.is_wanted = false;
        }
        for (filter, target) in stale {
            match target {
                RouteTarget::Partition(group) => self.check_route(group, filter),
                RouteTarget::Node(_) | RouteTarget::NodeQos0(_) => {
                    self.push(CONTROL, &Command::RouteRemove { filter, target }, Op::Quiet);
                }
            }
        }
    }

    /// One step of the walk: the routes that this node should withdraw, and where to go on.
    fn stale_routes(
        &self,
        control: &Control,
        from: &str,
    ) -> (Vec<(TopicFilter, RouteTarget)>, Option<TopicFilter>) {
        let (mut stale, mut bytes) = (Vec::new(), 0);
        for (count, (filter, targets)) in control.routes_from(from).enumerate() {
            if count >= FILTERS_SWEPT_PER_TICK_MAX || bytes >= CONTROL_ENTRY_BYTES_MAX {
                return (stale, Some(filter.clone()));
            }
            for &target in targets {
                let is_stale = match target {
                    RouteTarget::Partition(group) => self.seems_unused(control, group, filter),
                    RouteTarget::Node(node) | RouteTarget::NodeQos0(node) if node == self.id => {
                        !self.connections.routes.of(filter.as_str()).contains_key(&(filter.clone(), target))
                    }
                    RouteTarget::Node(node) | RouteTarget::NodeQos0(node) => {
                        self.leads.contains(&CONTROL) && !control.is_live(node)
                    }
                };
                if is_stale {
                    bytes += filter.as_str().len();
                    stale.push((filter.clone(), target));
                }
            }
        }
        (stale, None)
    }

    /// Whether this node's replica of a partition has no use for its route. One that is behind control would suspect every new route.
    fn seems_unused(&self, control: &Control, group: GroupId, filter: &TopicFilter) -> bool {
        self.groups.get(&group).map(Group::machine).is_some_and(|replica| {
            replica.partition().is_some_and(|partition| partition.is_route_unused(filter))
                && replica.outbox_last(CONTROL) >= control.stream_applied(StreamId::Group(group))
                && self.control_with_early_routes().is_some()
        })
    }
}
