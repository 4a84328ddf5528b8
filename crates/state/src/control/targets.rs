//! The targets of one route.
//!
//! Owns: [`Targets`], a set. Invariants: ordered, without duplicates.
//! Limits: 16 bytes per target. Most routes have one or two, for which a tree would take 200 bytes.

use crate::command::RouteTarget;

#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub(super) struct Targets(Vec<RouteTarget>);

impl Targets {
    /// Whether it is new.
    pub(super) fn insert(&mut self, target: RouteTarget) -> bool {
        let Err(at) = self.0.binary_search(&target) else { return false };
        self.0.reserve_exact(1);
        self.0.insert(at, target);
        true
    }

    /// Whether it was there.
    pub(super) fn remove(&mut self, target: RouteTarget) -> bool {
        self.0.binary_search(&target).map(|at| self.0.remove(at)).is_ok()
    }

    pub(super) fn retain(&mut self, keep: impl FnMut(&RouteTarget) -> bool) {
        self.0.retain(keep);
    }
}

impl std::ops::Deref for Targets {
    type Target = [RouteTarget];

    fn deref(&self) -> &[RouteTarget] {
        &self.0
    }
}
