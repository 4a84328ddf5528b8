//! A map from the packet identifiers that are in flight.
//!
//! Identifiers are mostly given in turn and acknowledged in order, so a sorted queue needs neither a search nor an allocation for each.
//! Limits: any other order moves at most half of the entries, which are a few bytes each.

use quorate_codec::{PacketId, ThinDeque};

/// A small value for each of some packet identifiers.
#[derive(Debug)]
pub struct PacketIdMap<V>(ThinDeque<(PacketId, V)>);

impl<V> Default for PacketIdMap<V> {
    fn default() -> Self {
        PacketIdMap(ThinDeque::default())
    }
}

impl<V: Copy> PacketIdMap<V> {
    /// Number of identifiers.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The value of an identifier.
    pub fn get(&self, packet_id: PacketId) -> Option<V> {
        self.0.get(self.search(packet_id).ok()?).map(|(_, value)| *value)
    }

    /// Sets the value of an identifier; returns the one that it had.
    pub fn insert(&mut self, packet_id: PacketId, value: V) -> Option<V> {
        match self.search(packet_id) {
            Ok(at) => return self.0.get_mut(at).map(|(_, old)| std::mem::replace(old, value)),
            Err(at) if at == self.len() => self.0.push_back((packet_id, value)),
            Err(at) => self.0.insert(at, (packet_id, value)),
        }
        None
    }

    /// Takes an identifier out; returns its value.
    pub fn remove(&mut self, packet_id: PacketId) -> Option<V> {
        let (_, value) = match self.search(packet_id).ok()? {
            0 => self.0.pop_front()?,
            at => self.0.remove(at)?,
        };
        Some(value)
    }

    /// Gives its memory back, if it is empty.
    pub fn release_buffer(&mut self) {
        self.0.release_buffer();
    }

    #[inline]
    fn search(&self, packet_id: PacketId) -> Result<usize, usize> {
        if self.0.front().is_some_and(|(first, _)| *first == packet_id) {
            Ok(0)
        } else if self.0.back().is_none_or(|(last, _)| *last < packet_id) {
            Err(self.len())
        } else {
            self.0.binary_search_by_key(&packet_id, |(known, _)| *known)
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::testing::id;

    #[test]
    fn every_short_sequence_of_changes_agrees_with_a_tree() {
        let ids = [1, 2, 3, u16::MAX].map(id);
        // Three bits for each of five steps: which identifier, and whether it comes or goes.
        for sequence in 0..1_usize << 15 {
            let (mut map, mut tree) = (PacketIdMap::default(), BTreeMap::new());
            for step in 0..5 {
                let bits = sequence >> (3 * step);
                let packet_id = ids[bits & 3];
                if bits & 4 == 0 {
                    assert_eq!(map.insert(packet_id, step), tree.insert(packet_id, step));
                } else {
                    assert_eq!(map.remove(packet_id), tree.remove(&packet_id));
                }
                map.release_buffer();
                assert_eq!(map.len(), tree.len());
                assert_eq!(ids.map(|one| map.get(one)), ids.map(|one| tree.get(&one).copied()));
            }
        }
    }
}
