//! Recently read payloads.
//!
//! Owns: a bounded memory of entries and bodies, or of their checksums, by their place on disk. Does not: know groups or indexes.
//! Invariants: a place is never given to other bytes, so nothing in here is ever stale.
//! Limits: the bytes given to `new`, CACHE_ENTRY_OVERHEAD_BYTES, BLOCKS_CACHE_DIVISOR, PART_COST_BYTES.
//! See: docs/decisions/0075-entries-leave-memory.md, docs/decisions/0107-messages-are-read-by-blocks.md.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use bytes::Bytes;

use crate::Term;
use crate::blocks::Blocks;
use crate::limits::{BLOCKS_CACHE_DIVISOR, CACHE_ENTRY_OVERHEAD_BYTES, PART_COST_BYTES};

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

/// How to get a part of an entry's data without reading all of it.
pub enum Part {
    /// Here it is.
    Cached(Bytes),
    /// These can check it.
    Stored(Blocks),
}

/// The cache. A large entry that makes room leaves the checksums of its blocks behind.
pub struct Cache {
    entries: Fifo<Cached>,
    blocks: Fifo<Blocks>,
    /// Of both together.
    bytes_max: u64,
    blocks_bytes_max: u64,
    /// The entry whose blocks were asked for last, and how many times in a row.
    streak: Option<(Place, usize)>,
}

/// Values by place, of which the oldest leaves first. It uses a tree, because a hash table would stop the worker each time it grows.
struct Fifo<T> {
    values: BTreeMap<Place, T>,
    order: VecDeque<Place>,
    bytes: u64,
}

trait Weighed {
    /// The memory that it takes in a [`Fifo`].
    fn weight(&self) -> u64;
}

impl Weighed for Cached {
    fn weight(&self) -> u64 {
        (self.data.len() + self.context.len()) as u64 + CACHE_ENTRY_OVERHEAD_BYTES
    }
}

impl Weighed for Blocks {
    fn weight(&self) -> u64 {
        self.bytes() + CACHE_ENTRY_OVERHEAD_BYTES
    }
}

impl<T: Weighed> Fifo<T> {
    fn new() -> Self {
        Self { values: BTreeMap::new(), order: VecDeque::new(), bytes: 0 }
    }

    /// Adds a value, unless its place has one.
    fn push(&mut self, place: Place, make: impl FnOnce() -> T) {
        if let Entry::Vacant(vacant) = self.values.entry(place) {
            self.bytes += vacant.insert(make()).weight();
            self.order.push_back(place);
        }
    }

    /// Takes the oldest value out, if all take more than `bytes_max`.
    fn pop_above(&mut self, bytes_max: u64) -> Option<(Place, T)> {
        if self.bytes <= bytes_max {
            return None;
        }
        let (place, value) = self.values.remove_entry(&self.order.pop_front()?)?;
        self.bytes -= value.weight();
        Some((place, value))
    }
}

impl Cache {
    /// A cache that holds at most `bytes_max`.
    pub fn new(bytes_max: u64) -> Self {
        Self { blocks_bytes_max: bytes_max / BLOCKS_CACHE_DIVISOR, ..Self::without_blocks(bytes_max) }
    }

    /// The same for a reader that never asks for parts.
    pub fn without_blocks(bytes_max: u64) -> Self {
        Self { entries: Fifo::new(), blocks: Fifo::new(), bytes_max, blocks_bytes_max: 0, streak: None }
    }

    /// What is at `place`, if known.
    pub fn get(&self, place: Place) -> Option<Cached> {
        self.entries.values.get(&place).cloned()
    }

    /// How to get a part of the data at `place`. `None` if the whole must be read, or had better be.
    pub fn part(&mut self, place: Place, part: &Range<usize>) -> Option<Part> {
        if let Some(cached) = self.entries.values.get(&place) {
            return part_of(&cached.data, part).map(Part::Cached);
        }
        let blocks = self.blocks.values.get(&place)?;
        let earlier = self.streak.filter(|(last, _)| *last == place).map_or(0, |(_, count)| count);
        self.streak = Some((place, earlier + 1));
        // A reader that stays in one entry gets all of it, once its parts have cost as much. Only the cache makes that pay.
        let stays = earlier * PART_COST_BYTES >= blocks.data_bytes() && self.fits(blocks.data_bytes());
        // Other sessions may want the same large message, and can share it only in the cache.
        let is_most = part.len() > blocks.data_bytes() / 2;
        (!stays && !is_most).then(|| Part::Stored(blocks.clone()))
    }

    /// Remembers what is at `place`; the oldest make room.
    pub fn insert(&mut self, place: Place, cached: Cached) {
        if self.fits(cached.data.len() + cached.context.len()) {
            self.entries.push(place, || cached);
        } else {
            self.keep_blocks(place, &cached.data);
        }
        while let Some((place, oldest)) = self.entries.pop_above(self.bytes_max - self.blocks.bytes) {
            self.keep_blocks(place, &oldest.data);
        }
    }

    /// Whether an entry of this size would stay, if it were the only one.
    fn fits(&self, bytes: usize) -> bool {
        bytes as u64 + CACHE_ENTRY_OVERHEAD_BYTES <= self.bytes_max - self.blocks_bytes_max
    }

    fn keep_blocks(&mut self, place: Place, data: &[u8]) {
        if data.len() >= PART_COST_BYTES && self.blocks_bytes_max > 0 {
            self.blocks.push(place, || Blocks::of(data));
            while self.blocks.pop_above(self.blocks_bytes_max).is_some() {}
        }
    }

    /// Bytes held.
    pub fn bytes(&self) -> u64 {
        self.entries.bytes + self.blocks.bytes
    }
}

/// A part of some data; `None` if it has no such part.
pub fn part_of(data: &Bytes, part: &Range<usize>) -> Option<Bytes> {
    data.get(part.clone()).map(|_| data.slice(part.clone()))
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

    #[test]
    fn checksums_of_the_latest_entries_stay_within_their_share() {
        const BYTES_MAX: u64 = 64 << 10;
        let mut cache = Cache::new(BYTES_MAX);
        for number in 0..1000 {
            // Every tenth is too large to be cached.
            let bytes = if number % 10 == 0 { BYTES_MAX } else { 2 * PART_COST_BYTES as u64 };
            cache.insert(Place::Log(1, number), entry(bytes));
            assert!(cache.bytes() <= BYTES_MAX && cache.blocks.bytes <= BYTES_MAX / BLOCKS_CACHE_DIVISOR);
        }
        let mut part = |number| cache.part(Place::Log(1, number), &(0..10));
        assert!(matches!(
            [part(0), part(950), part(951), part(999)],
            [None, Some(Part::Stored(_)), Some(Part::Stored(_)), Some(Part::Cached(_))]
        ));
    }
}
