//! The route table of control: which partitions and nodes want the messages of a filter.
//!
//! Owns: adding and removing routes. Does not: match topics, or find the routes that dead incarnations have left; nodes do both.
//! Invariants: only a live node itself withdraws its routes. See: docs/decisions/0074-routes-end-in-steps.md.

use std::collections::btree_map::Entry;
use std::ops::Bound;

use quorate_codec::TopicFilter;

use crate::command::RouteTarget;
use crate::control::{Control, ROUTE_SWEEP_LEVEL};
use crate::effect::Effect;
use crate::ids::{NodeId, StreamId};

impl Control {
    /// All routes, in byte order of the filters.
    pub fn routes(&self) -> impl Iterator<Item = (&TopicFilter, RouteTarget)> {
        self.routes.iter().flat_map(|(filter, targets)| targets.iter().map(move |target| (filter, *target)))
    }

    /// Filters with their targets, in byte order, from the first that is not below `from`.
    pub fn routes_from<'a>(
        &'a self,
        from: &str,
    ) -> impl Iterator<Item = (&'a TopicFilter, &'a [RouteTarget])> + use<'a> {
        let rest = self.routes.range::<str, _>((Bound::Included(from), Bound::Unbounded));
        rest.map(|(filter, targets)| (filter, &**targets))
    }

    /// Whether a filter has this target.
    #[must_use]
    pub fn has_route(&self, filter: &TopicFilter, target: RouteTarget) -> bool {
        self.routes.get(filter).is_some_and(|targets| targets.contains(&target))
    }

    /// Whether a route leads to a node of the other site.
    fn is_guests(&self, target: RouteTarget) -> bool {
        self.is_guest && !matches!(target, RouteTarget::Partition(_))
    }

    pub(super) fn route_add(&mut self, filter: &TopicFilter, target: RouteTarget, effects: &mut Vec<Effect>) {
        if self.is_guests(target) {
            return;
        }
        let filter = filter.copied();
        let targets = self.routes.entry(filter.clone()).or_default();
        if targets.insert(target) {
            self.dirty_routes.put(filter.clone(), targets.len() > 1);
            effects.push(Effect::RouteChanged { filter, target, added: true });
        }
    }

    fn route_remove(&mut self, filter: &TopicFilter, target: RouteTarget, effects: &mut Vec<Effect>) {
        if self.is_guests(target) {
            return;
        }
        let Entry::Occupied(mut route) = self.routes.entry(filter.clone()) else { return };
        if !route.get_mut().remove(target) {
            return;
        }
        // The command's filter would keep its whole log entry in memory.
        let filter = if route.get().is_empty() {
            let (filter, _) = route.remove_entry();
            self.dirty_routes.delete(filter.clone());
            filter
        } else {
            self.dirty_routes.put(route.key().clone(), true);
            route.key().clone()
        };
        effects.push(Effect::RouteChanged { filter, target, added: false });
    }

    /// A command that was meant for a dead node may be applied after its return, when the route is in use again.
    pub(super) fn route_withdraw(
        &mut self,
        by: StreamId,
        filter: &TopicFilter,
        target: RouteTarget,
        effects: &mut Vec<Effect>,
    ) {
        let is_own = |node| matches!(by, StreamId::Node(sender, _) if sender == node);
        if target.node().is_none_or(|node| is_own(node) || !self.is_live(node)) {
            self.route_remove(filter, target, effects);
        }
    }

    /// An incarnation is dead. Its shared routes cannot wait for the sweep: they would draw messages away from other members.
    pub(super) fn drop_routes_to(&mut self, node: NodeId, effects: &mut Vec<Effect>) {
        let prefix = if self.level >= ROUTE_SWEEP_LEVEL { "$share/" } else { "" };
        let mut dropped = Vec::new();
        for (filter, targets) in
            self.routes_from(prefix).take_while(|(filter, _)| filter.as_str().starts_with(prefix))
        {
            let own = targets.iter().filter(|target| target.node() == Some(node));
            dropped.extend(own.map(|target| (filter.clone(), *target)));
        }
        for (filter, target) in dropped {
            self.route_remove(&filter, target, effects);
        }
    }
}
