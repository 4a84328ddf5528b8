//! Reading one message of an entry that has left the cache.

use std::ops::Range;

use super::*;
use crate::limits::{BLOCK_BYTES, PART_COST_BYTES};
use crate::record::RECORD_HEADER_BYTES;

const ENTRIES: Index = 12;
/// The cache holds two entries, and their last block is short.
const ENTRY_BYTES: usize = 3 * PART_COST_BYTES - 100;
const IN_FIRST_BLOCK: Range<usize> = 10..200;

fn data(index: Index) -> Bytes {
    let mut random = Random::new(index);
    (0..ENTRY_BYTES).map(|_| random.next_u64() as u8).collect::<Vec<u8>>().into()
}

/// A log whose entries have all been read once, and where the data of the first lies.
struct Visited {
    disk: MemoryDisk,
    log: Log,
    path: String,
    start: u64,
}

impl Visited {
    fn in_segment() -> Self {
        let (disk, mut log) = Self::empty();
        for index in 1..=ENTRIES {
            let context = Bytes::from_static(b"context");
            log.append(&[Record::Entry {
                group: 1,
                index,
                term: 1,
                entry_type: 0,
                data: data(index),
                context,
            }])
            .unwrap();
        }
        log.sync().unwrap();
        let first = log.reader().shared.index.read().groups[&1].position(1).unwrap();
        let start = u64::from(first.offset) + RECORD_HEADER_BYTES as u64;
        Self { disk, log, path: segment_path(first.segment), start }.visit()
    }

    fn in_body_file() -> Self {
        let (disk, log) = Self::empty();
        let indexes: Vec<Index> = (1..=ENTRIES).collect();
        log.bodies().write(1, &indexes, |index| Ok::<_, BodyError>(Some(data(index)))).unwrap();
        let (path, bytes) = disk.files().into_iter().find(|(path, _)| path.starts_with("bodies/")).unwrap();
        Self { disk, log, path, start: bytes - ENTRIES * ENTRY_BYTES as u64 }.visit()
    }

    fn both() -> [Self; 2] {
        [Self::in_segment(), Self::in_body_file()]
    }

    fn empty() -> (MemoryDisk, Log) {
        let disk = MemoryDisk::new();
        let options = LogOptions { segment_bytes: 1 << 20, body_file_bytes: 1 << 20, ..options() };
        let (log, _) = Log::open(Arc::new(disk.clone()), options).unwrap();
        (disk, log)
    }

    fn visit(self) -> Self {
        (1..=ENTRIES).for_each(|index| assert!(self.reads(index, IN_FIRST_BLOCK)));
        self
    }

    /// Changes a byte of the first entry. A read that looks at it fails, which shows what a read looks at.
    fn damage(&self, offset: usize) {
        self.disk.corrupt(&self.path, self.start + offset as u64, 1).unwrap();
    }

    /// Whether the read succeeds. It must never give other bytes.
    fn reads(&self, index: Index, part: Range<usize>) -> bool {
        let found = self.log.reader().body_part(1, index, &part);
        found.map(|found| assert_eq!(found.as_deref(), data(index).get(part))).is_ok()
    }
}

#[test]
fn every_part_is_that_of_the_whole() {
    let mut random = Random::new(1);
    let mut near_a_boundary = || {
        let boundary = random.below(ENTRY_BYTES.div_ceil(BLOCK_BYTES) as u64 + 1) as usize * BLOCK_BYTES;
        (boundary.min(ENTRY_BYTES) + random.below(3) as usize).saturating_sub(1)
    };
    for visited in Visited::both() {
        for index in (1..=ENTRIES).cycle().take(600) {
            assert!(visited.reads(index, near_a_boundary()..near_a_boundary()));
        }
        assert_eq!(visited.log.reader().body_part(1, ENTRIES + 1, &IN_FIRST_BLOCK).unwrap(), None);
    }
}

#[test]
fn damage_fails_the_parts_that_touch_its_block_and_no_others() {
    let parts = [IN_FIRST_BLOCK, BLOCK_BYTES - 1..BLOCK_BYTES + 1, ENTRY_BYTES - 1..ENTRY_BYTES];
    for (offset, expected) in [
        (0, [false, false, true]),
        (2 * BLOCK_BYTES - 1, [true, false, true]),
        (2 * BLOCK_BYTES, [true, true, true]),
        (ENTRY_BYTES - 1, [true, true, false]),
    ] {
        for visited in Visited::both() {
            visited.damage(offset);
            assert_eq!(parts.clone().map(|part| visited.reads(1, part)), expected, "damage at {offset}");
        }
    }
}

#[test]
fn reader_that_stays_in_an_entry_or_wants_most_of_it_reads_the_whole() {
    for visited in Visited::both() {
        visited.damage(ENTRY_BYTES - 1);
        for index in [1, 2].into_iter().cycle().take(20) {
            assert!(visited.reads(index, IN_FIRST_BLOCK));
        }
        assert_eq!([(); 4].map(|()| visited.reads(1, IN_FIRST_BLOCK)), [true, true, true, false]);
        assert!(visited.reads(2, IN_FIRST_BLOCK));
        assert!(!visited.reads(1, 0..ENTRY_BYTES / 2 + 1));
    }
}

#[test]
fn part_keeps_no_block_in_memory() {
    for visited in Visited::both() {
        let part = visited.log.reader().body_part(1, 1, &IN_FIRST_BLOCK).unwrap().unwrap();
        assert_eq!(
            part.try_into_mut().expect("nothing else shares its buffer").capacity(),
            IN_FIRST_BLOCK.len()
        );
    }
}

#[test]
fn entry_that_replaces_another_is_not_read_by_its_blocks() {
    let mut visited = Visited::in_segment();
    let (data, context) = (data(99), Bytes::new());
    let expected = data.slice(IN_FIRST_BLOCK);
    visited
        .log
        .append(&[Record::Entry { group: 1, index: 1, term: 2, entry_type: 0, data, context }])
        .unwrap();
    assert_eq!(visited.log.reader().body_part(1, 1, &IN_FIRST_BLOCK).unwrap(), Some(expected));
    assert_eq!(visited.log.reader().body_part(1, 2, &IN_FIRST_BLOCK).unwrap(), None);
}

#[test]
fn empty_body_has_no_part_of_its_successor() {
    let (_, log) = Visited::empty();
    let body = |index| Ok::<_, BodyError>(Some(if index == 1 { Bytes::new() } else { data(index) }));
    log.bodies().write(1, &[1, 2], body).unwrap();
    assert_eq!(log.reader().body(1, 2).unwrap(), Some(data(2)));
    assert_eq!(log.reader().body_part(1, 1, &IN_FIRST_BLOCK).unwrap(), None);
}
