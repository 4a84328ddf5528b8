//! Recently written and recently read payloads.
//!
//! Owns: a bounded memory of entries and bodies by their place on disk. Does not: know groups or indexes.
//! Invariants: a place is never given to other bytes, so nothing in here is ever stale; what a reader of an old
//! backlog brings in cannot push out what was just appended.
//! Limits: the bytes given to `new`, CACHE_ENTRY_OVERHEAD_BYTES.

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

/// Which part of the memory pays.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Origin {
    /// It was just appended.
    Appended,
    /// It was read from the disk.
    Read,
}

/// The cache. It uses trees, because a hash table of small entries would stop the log's writer each time it grows.
pub struct Cache {
    /// Appends ascend, so the first place is the oldest.
    appended: Pool,
    read: Pool,
    /// The places of `read`, oldest first.
    read_order: VecDeque<Place>,
}

struct Pool {
    entries: BTreeMap<Place, Cached>,
    bytes: u64,
    bytes_max: u64,
}

impl Cached {
    fn bytes(&self) -> u64 {
        (self.data.len() + self.context.len()) as u64 + CACHE_ENTRY_OVERHEAD_BYTES
    }
}

impl Cache {
    /// A cache that holds at most `bytes_max`, a quarter of it for what is read.
    pub fn new(bytes_max: u64) -> Self {
        let pool = |bytes_max| Pool { entries: BTreeMap::new(), bytes: 0, bytes_max };
        let read = bytes_max / 4;
        Self { appended: pool(bytes_max - read), read: pool(read), read_order: VecDeque::new() }
    }

    /// What is at `place`, if known.
    pub fn get(&self, place: Place) -> Option<Cached> {
        self.find(place).cloned()
    }

    /// Remembers what is at `place`; the oldest of the same origin make room.
    pub fn insert(&mut self, place: Place, cached: Cached, origin: Origin) {
        let (bytes, is_known) = (cached.bytes(), self.find(place).is_some());
        let pool = match origin {
            Origin::Appended => &mut self.appended,
            Origin::Read => &mut self.read,
        };
        if bytes > pool.bytes_max || is_known {
            return;
        }
        while pool.bytes + bytes > pool.bytes_max {
            let oldest = match origin {
                Origin::Appended => pool.entries.pop_first(),
                Origin::Read => {
                    self.read_order.pop_front().and_then(|place| pool.entries.remove_entry(&place))
                }
            };
            let (_, oldest) = oldest.expect("it would fit in an empty pool");
            pool.bytes -= oldest.bytes();
        }
        pool.bytes += bytes;
        pool.entries.insert(place, cached);
        if origin == Origin::Read {
            self.read_order.push_back(place);
        }
    }

    /// Bytes held.
    pub fn bytes(&self) -> u64 {
        self.appended.bytes + self.read.bytes
    }

    fn find(&self, place: Place) -> Option<&Cached> {
        self.appended.entries.get(&place).or_else(|| self.read.entries.get(&place))
    }
}

/// Tells a drain of a backlog from single reads, per group.
#[derive(Default)]
pub struct DrainDetector {
    last_missed: BTreeMap<crate::Group, crate::Index>,
}

/// A miss this little further on than the one before belongs to a drain.
const DRAIN_GAP_MAX: u64 = 4096;

/// Bytes read for a miss that belongs to no drain: one page of neighbours costs nothing.
const SINGLE_READ_BYTES: u64 = 4096;

impl DrainDetector {
    /// Bytes worth reading for a miss of `index`.
    pub fn read_bytes(&mut self, group: crate::Group, index: crate::Index) -> u64 {
        let last = self.last_missed.insert(group, index);
        let drain = last.is_some_and(|last| index > last && index - last <= DRAIN_GAP_MAX);
        if drain { crate::limits::READ_AHEAD_BYTES } else { SINGLE_READ_BYTES }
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
    fn oldest_of_the_same_origin_makes_room() {
        let mut cache = Cache::new(4000);
        let appended = [Place::Log(1, 900), Place::Log(2, 0), Place::Log(2, 8), Place::Log(3, 0)];
        let read = [Place::Body(1, 0), Place::Log(1, 8), Place::Log(1, 0)];
        appended.into_iter().for_each(|place| cache.insert(place, entry(1000), Origin::Appended));
        read.into_iter().for_each(|place| cache.insert(place, entry(500), Origin::Read));
        // A known place and an entry that never fits push nothing out.
        cache.insert(appended[3], entry(1000), Origin::Read);
        cache.insert(Place::Body(2, 0), entry(1001), Origin::Read);
        assert_eq!(appended.map(|place| cache.get(place).is_some()), [false, true, true, true]);
        assert_eq!(read.map(|place| cache.get(place).is_some()), [false, true, true]);
        assert_eq!(cache.bytes(), 4000);
    }
}
