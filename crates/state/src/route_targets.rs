//! The targets of one route, in control's table and in each node's.
//!
//! Owns: [`RouteTargets`], a set. Invariants: ordered, without duplicates.
//! Limits: 16 bytes per target beyond the first. Most routes have one or two, for which a tree would take 200 bytes.

use crate::command::RouteTarget;

/// Where the messages of a filter go.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RouteTargets(Targets);

#[derive(Clone, PartialEq, Eq, Debug)]
enum Targets {
    /// Inline, so that the filters of a fleet need no allocation each, and a match follows no pointer.
    One(RouteTarget),
    /// None, or several.
    List(Vec<RouteTarget>),
}

impl Default for RouteTargets {
    fn default() -> Self {
        Self(Targets::List(Vec::new()))
    }
}

impl RouteTargets {
    /// Adds a target. Gives whether it is new.
    pub fn insert(&mut self, target: RouteTarget) -> bool {
        let Err(at) = self.binary_search(&target) else { return false };
        self.0 = match self.split_at(at) {
            ([], []) => Targets::One(target),
            (before, after) => Targets::List([before, &[target], after].concat()),
        };
        true
    }

    /// Takes a target out. Gives whether it was there.
    pub fn remove(&mut self, target: RouteTarget) -> bool {
        let before = self.len();
        self.retain(|other| *other != target);
        self.len() < before
    }

    pub(crate) fn retain(&mut self, mut keep: impl FnMut(&RouteTarget) -> bool) {
        match &mut self.0 {
            Targets::One(only) if keep(only) => {}
            Targets::One(_) => *self = Self::default(),
            Targets::List(list) => {
                list.retain(keep);
                if let [only] = **list {
                    self.0 = Targets::One(only);
                }
            }
        }
    }
}

impl std::ops::Deref for RouteTargets {
    type Target = [RouteTarget];

    fn deref(&self) -> &[RouteTarget] {
        match &self.0 {
            Targets::One(only) => std::slice::from_ref(only),
            Targets::List(list) => list,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::ids::{GroupId, NodeId};

    #[test]
    fn targets_are_a_set_whose_equality_does_not_depend_on_its_history() {
        const STEPS: u32 = 5;
        let all = [
            RouteTarget::NodeQos0(NodeId(1)),
            RouteTarget::Partition(GroupId(2)),
            RouteTarget::Node(NodeId(3)),
        ];
        for history in 0..6_usize.pow(STEPS) {
            let (mut targets, mut model) = (RouteTargets::default(), BTreeSet::new());
            for choice in (0..STEPS).map(|step| history / 6_usize.pow(step) % 6) {
                let target = all[choice % 3];
                if choice < 3 {
                    assert_eq!(targets.insert(target), model.insert(target));
                } else {
                    assert_eq!(targets.remove(target), model.remove(&target));
                }
                assert!(targets.iter().eq(&model), "history {history}");
            }
            let mut restored = RouteTargets::default();
            assert!(model.iter().all(|target| restored.insert(*target)));
            assert_eq!(restored, targets, "history {history}");
        }
    }

    #[test]
    fn inline_target_takes_no_more_room_than_a_list() {
        assert_eq!(size_of::<RouteTargets>(), size_of::<Vec<RouteTarget>>());
    }
}
