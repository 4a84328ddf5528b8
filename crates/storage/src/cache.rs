//! Recently read payloads.
//!
//! Owns: a bounded memory of entries and bodies by their place on disk. Does not: know groups or indexes.
//! Invariants: a place is never given to other bytes, so nothing in here is ever stale.
//! Limits: the bytes given to `new`, CACHE_ENTRY_OVERHEAD_BYTES. See: docs/decisions/0075-entries-leave-memory.md.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use crate::Term;
use crate::limits::CACHE_ENTRY_OVERHEAD_BYTES;

/// A place on disk.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Place {
    /// Segment and offset in it.
    Log(u32, u32),
    /// Body file and offset in it.
    Body(u32, u32),
}

/// What was stored there.
#[derive(Clone, Debug)]
pub struct Cached {
    pub term: Term,
    pub entry_type: u8,
    pub data: Bytes,
    pub context: Bytes,
}

/// The cache. It uses a tree, because a hash table of small entries would stop the worker each time it grows.
pub struct Cache {
    entries: BTreeMap<Place, Cached>,
    /// Their places, oldest first.
    order: VecDeque<Place>,
    bytes: u64,
    bytes_max: u64,
}

impl Cached {
    fn bytes(&self) -> u64 {
        (self.data.len() + self.context.len()) as u64 + CACHE_ENTRY_OVERHEAD_BYTES
    }
}

impl Cache {
    /// A cache that holds at most `bytes_max`.
    pub fn new(bytes_max: u64) -> Self {
        Self { entries: BTreeMap::new(), order: VecDeque::new(), bytes: 0, bytes_max }
    }

    /// What is at `place`, if known.
    pub fn get(&self, place: Place) -> Option<Cached> {
        self.entries.get(&place).cloned()
    }

    /// Remembers what is at `place`; the oldest make room.
    pub fn insert(&mut self, place: Place, cached: Cached) {
        let bytes = cached.bytes();
        if bytes > self.bytes_max || self.entries.contains_key(&place) {
            return;
        }
        while self.bytes + bytes > self.bytes_max {
            let oldest = self.order.pop_front().and_then(|place| self.entries.remove(&place));
            self.bytes -= oldest.expect("it would fit in an empty cache").bytes();
        }
        self.bytes += bytes;
        self.entries.insert(place, cached);
        self.order.push_back(place);
    }

    /// Bytes held.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(bytes: u64) -> Cached {
        let data = vec![0; (bytes - CACHE_ENTRY_OVERHEAD_BYTES) as usize].into();
        Cached { term: 1, entry_type: 0, data, context: Bytes::new() }
    }

    #[test]
    fn oldest_entry_makes_room() {
        let mut cache = Cache::new(1000);
        let places = [Place::Body(1, 0), Place::Log(1, 8), Place::Log(1, 0)];
        places.into_iter().for_each(|place| cache.insert(place, entry(500)));
        // A known place and an entry that never fits push nothing out.
        cache.insert(places[2], entry(500));
        cache.insert(Place::Body(2, 0), entry(1001));
        assert_eq!(places.map(|place| cache.get(place).is_some()), [false, true, true]);
        assert_eq!(cache.bytes(), 1000);
    }
}
