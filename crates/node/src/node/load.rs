//! Bytes that are underway between this node and the partitions.
//!
//! Each partition has a room of its own, so that a silent one cannot take that of the others.

use std::collections::BTreeMap;

use quorate_state::GroupId;

/// The bytes from which on nothing more is admitted. The last message may exceed them.
#[derive(Clone, Copy, Debug)]
pub(super) struct Room {
    pub(super) group_bytes: usize,
    pub(super) total_bytes: usize,
}

#[derive(Debug, Default)]
pub(super) struct Load {
    groups: BTreeMap<GroupId, usize>,
    total: usize,
}

impl Load {
    pub(super) fn admits(&self, group: GroupId, room: Room) -> bool {
        self.total < room.total_bytes && self.groups.get(&group).is_none_or(|bytes| *bytes < room.group_bytes)
    }

    pub(super) fn add(&mut self, group: GroupId, bytes: usize) {
        *self.groups.entry(group).or_default() += bytes;
        self.total += bytes;
    }

    pub(super) fn remove(&mut self, group: GroupId, bytes: usize) {
        *self.groups.entry(group).or_default() -= bytes;
        self.total -= bytes;
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.total == 0
    }
}
