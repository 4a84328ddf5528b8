//! The routes that dead incarnations have left: ignored at once, and withdrawn a few in each tick.
//!
//! Owns: the walk over control's routes. Does not: announce routes; see `local_routes`.
//! Invariants: a whole walk follows each change of membership. A live node withdraws its own routes, in order with its announcements;
//! control's leader withdraws those of the other nodes that are not live.
//! Limits: `FILTERS_SWEPT_PER_TICK_MAX`. See: docs/decisions/0074-routes-end-in-steps.md.

use quorate_codec::TopicFilter;
use quorate_state::command::{Command, RouteTarget};
use quorate_state::control::{NodeStatus, ROUTE_SWEEP_LEVEL};
use quorate_state::{CONTROL, Control, NodeId};

use super::Node;
use super::clients::Op;
use crate::action::Action;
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
            self.push(CONTROL, &Command::RouteRemove { filter, target }, Op::Quiet);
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
                let is_stale = match target.node() {
                    Some(node) if node == self.id => {
                        !self.connections.routes.of(filter.as_str()).contains_key(&(filter.clone(), target))
                    }
                    Some(node) => self.leads.contains(&CONTROL) && !control.is_live(node),
                    None => false,
                };
                if is_stale {
                    bytes += filter.as_str().len();
                    stale.push((filter.clone(), target));
                }
            }
        }
        (stale, None)
    }
}
