//! The replicas of a node, and which of them a turn must visit.
//!
//! Invariants: borrowing a group mutably wakes it, so no change can be missed. It stays awake until a turn leaves it with nothing to do. What
//! only time brings about waits for the next tick. See: docs/decisions/0071-the-worker-reads-its-links.md.

use core::time::Duration;

use quorate_state::GroupId;

use crate::consensus::group::{Group, Heartbeat};

/// Groups in the order of their identifiers.
#[derive(Default)]
pub struct Groups(Vec<Slot>);

struct Slot {
    id: GroupId,
    is_awake: bool,
    /// Boxed, so that a walk over the slots stays within a few cache lines.
    group: Box<Group>,
}

impl Slot {
    fn wake(&mut self) -> &mut Group {
        self.is_awake = true;
        &mut self.group
    }
}

impl Groups {
    fn find(&self, id: GroupId) -> Option<usize> {
        // In a cluster of three, every node has every group.
        let dense = usize::try_from(id.0).ok().filter(|at| self.0.get(*at).is_some_and(|slot| slot.id == id));
        dense.or_else(|| self.0.binary_search_by_key(&id, |slot| slot.id).ok())
    }

    /// Adds a replica, or replaces the one of its group.
    pub fn insert(&mut self, group: Group) {
        let id = group.id();
        self.remove(&id);
        let at = self.0.partition_point(|slot| slot.id < id);
        self.0.insert(at, Slot { id, is_awake: true, group: Box::new(group) });
    }

    /// Forgets a replica.
    pub fn remove(&mut self, id: &GroupId) {
        self.0.retain(|slot| slot.id != *id);
    }

    /// Whether the group has a replica here.
    pub fn contains_key(&self, id: &GroupId) -> bool {
        self.find(*id).is_some()
    }

    /// The replica of a group.
    pub fn get(&self, id: &GroupId) -> Option<&Group> {
        Some(&self.0.get(self.find(*id)?)?.group)
    }

    /// The same, woken.
    pub fn get_mut(&mut self, id: &GroupId) -> Option<&mut Group> {
        self.find(*id).and_then(|at| self.0.get_mut(at)).map(Slot::wake)
    }

    /// All replicas.
    pub fn values(&self) -> impl Iterator<Item = &Group> + Clone {
        self.0.iter().map(|slot| &*slot.group)
    }

    /// The same, woken.
    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut Group> {
        self.0.iter_mut().map(Slot::wake)
    }

    /// Whether a group may have work.
    pub fn is_awake(&self, id: GroupId) -> bool {
        self.find(id).and_then(|at| self.0.get(at)).is_some_and(|slot| slot.is_awake)
    }

    /// The groups that may have work.
    pub fn awake(&self) -> impl Iterator<Item = &Group> {
        self.0.iter().filter(|slot| slot.is_awake).map(|slot| &*slot.group)
    }

    /// The same, to do it.
    pub fn awake_mut(&mut self) -> impl Iterator<Item = &mut Group> {
        self.0.iter_mut().filter(|slot| slot.is_awake).map(Slot::wake)
    }

    /// Ticks all replicas, and wakes those to which that gives work.
    pub fn tick(&mut self, heartbeat: Heartbeat, now: Duration) {
        for Slot { is_awake, group, .. } in &mut self.0 {
            group.tick(heartbeat, now);
            *is_awake = *is_awake || group.has_work() || (group.is_leading() && group.has_proposals(now));
        }
    }

    /// Something has changed that concerns every group.
    pub fn wake_all(&mut self) {
        self.0.iter_mut().for_each(|slot| slot.is_awake = true);
    }

    /// A turn has done all that it could: only groups that wait for the disk stay awake.
    pub fn settle(&mut self) {
        self.0.iter_mut().for_each(|slot| slot.is_awake = slot.is_awake && slot.group.waits_for_disk());
    }
}

#[cfg(test)]
impl std::ops::Index<&GroupId> for Groups {
    type Output = Group;

    fn index(&self, id: &GroupId) -> &Group {
        self.get(id).unwrap()
    }
}
