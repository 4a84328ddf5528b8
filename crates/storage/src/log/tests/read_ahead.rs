//! What a read of one group brings into the cache.

use super::*;
use crate::limits::{BODY_FILES_MERGED_MIN, BODY_WRITE_BYTES, CACHE_ENTRY_OVERHEAD_BYTES, READ_AHEAD_BYTES};

const ENTRIES: Index = 40;

/// A log with an empty cache, in which each entry of group 1 is followed by so many bytes of group 2.
fn interleaved(gap_bytes: u64) -> (MemoryDisk, Log) {
    let disk = MemoryDisk::new();
    let options = LogOptions { segment_bytes: 1 << 20, cache_bytes: 4 << 20, ..options() };
    let open = || Log::open(Arc::new(disk.clone()), options.clone()).unwrap().0;
    let mut log = open();
    for index in 1..=ENTRIES {
        let data = vec![7; gap_bytes as usize].into();
        let other = Record::Entry { group: 2, index, term: 1, entry_type: 0, data, context: Bytes::new() };
        log.append(&[entry(1, index, 1), other]).unwrap();
    }
    log.sync().unwrap();
    drop(log);
    let log = open();
    (disk, log)
}

/// A log whose group 1 has so many body files, each with so many bodies.
fn with_body_files(files: Index, bodies_each: Index) -> (MemoryDisk, Log) {
    let disk = MemoryDisk::new();
    let options = LogOptions { body_file_bytes: 16 << 20, cache_bytes: 4 << 20, ..options() };
    let open = || Log::open(Arc::new(disk.clone()), options.clone()).unwrap().0;
    let log = open();
    for file in 0..files {
        let indexes: Vec<Index> = (1..=bodies_each).map(|at| file * bodies_each + at).collect();
        log.bodies().write(1, &indexes, |index| Ok::<_, BodyError>(Some(body(1, index, 1)))).unwrap();
    }
    drop(log);
    disk.crash(1);
    let log = open();
    (disk, log)
}

fn cost_up_to(last: Index) -> u64 {
    (1..=last).map(|index| body(1, index, 1).len() as u64 + CACHE_ENTRY_OVERHEAD_BYTES).sum()
}

#[test]
fn drain_reads_ahead_in_its_own_group_only() {
    let reader = interleaved(500).1.reader();
    reader.entries(1, 1, 11, u64::MAX).unwrap();
    assert_eq!(reader.cache_bytes(), cost_up_to(ENTRIES));
    for index in 1..=ENTRIES {
        assert_eq!(reader.body(1, index).unwrap(), Some(body(1, index, 1)));
    }
}

#[test]
fn reading_ahead_passes_over_wide_gaps_up_to_its_limit() {
    let reader = interleaved(READ_AHEAD_BYTES / 9).1.reader();
    // The second miss begins a drain.
    reader.entries(1, 1, 3, u64::MAX).unwrap();
    assert_eq!(reader.cache_bytes(), cost_up_to(10));
}

#[test]
fn damage_ahead_fails_only_the_read_of_that_entry() {
    let (disk, log) = interleaved(500);
    let reader = log.reader();
    let damaged = reader.shared.index.read().groups[&1].position(20).unwrap();
    disk.corrupt(&segment_path(damaged.segment), damaged.end() - 1, 1).unwrap();
    for index in 1..=ENTRIES {
        let expected = (index != 20).then(|| Some(body(1, index, 1)));
        assert_eq!(reader.body(1, index).ok(), expected, "entry {index}");
    }
}

#[test]
fn drain_reads_ahead_in_a_body_file() {
    let reader = with_body_files(2, ENTRIES).1.reader();
    for index in 1..=20 {
        assert_eq!(reader.body(1, index).unwrap(), Some(body(1, index, 1)));
    }
    assert_eq!(reader.cache_bytes(), cost_up_to(ENTRIES));
}

#[test]
fn damage_ahead_fails_only_the_read_of_that_body() {
    let (disk, log) = with_body_files(1, ENTRIES);
    let (path, bytes) = disk.files().into_iter().find(|(path, _)| path.starts_with("bodies/")).unwrap();
    let from_20: usize = (20..=ENTRIES).map(|index| body(1, index, 1).len()).sum();
    disk.corrupt(&path, bytes - from_20 as u64, 1).unwrap();
    for index in 1..=ENTRIES {
        let expected = (index != 20).then(|| Some(body(1, index, 1)));
        assert_eq!(log.reader().body(1, index).ok(), expected, "body {index}");
    }
}

#[test]
fn what_is_read_keeps_no_neighbour_in_memory() {
    for (_, log) in [interleaved(500), with_body_files(1, ENTRIES)] {
        let read: Vec<Bytes> =
            (1..=ENTRIES).map(|index| log.reader().body(1, index).unwrap().unwrap()).collect();
        drop(log);
        for body in read {
            let own = body.try_into_mut().expect("nothing else shares its buffer");
            assert!(own.capacity() < own.len() + 8, "{} bytes hold {}", own.len(), own.capacity());
        }
    }
}

#[test]
fn carrying_entries_over_leaves_the_cache_alone() {
    let (mut log, _) = open(&MemoryDisk::new());
    append_entries(&mut log, 1, 1, ENTRIES);
    let segment = log.droppable().unwrap().segment;
    let outcome = log.drop_segment(segment, &|_| 10, &|_, _| true, SlowGroups::CopyTail).unwrap();
    assert!(matches!(outcome, DropOutcome::Dropped { body_bytes: 1.., entries_moved: 1.. }), "{outcome:?}");
    assert_eq!(log.reader().cache_bytes(), 0);
}

#[test]
fn merging_body_files_leaves_the_cache_alone() {
    let (files, bodies_each) = (BODY_FILES_MERGED_MIN as Index, 100);
    let (_, log) = with_body_files(files, bodies_each);
    let outcome = log.bodies().sweep(&|_, index| index % 10 != 0).unwrap();
    assert_eq!((log.bodies().file_count(), log.reader().cache_bytes()), (1, 0));
    assert_eq!(outcome.bytes_rewritten, log.bodies().bytes());
    assert!(outcome.bytes_rewritten > 2 * BODY_WRITE_BYTES as u64, "the file takes several writes");
    for index in 1..=files * bodies_each {
        assert_eq!(log.reader().body(1, index).unwrap(), (index % 10 != 0).then(|| body(1, index, 1)));
    }
}

#[test]
fn reader_of_one_entry_in_many_checks_only_their_neighbours() {
    const ALL: Index = 1500;
    let options = LogOptions { segment_bytes: 2 << 20, cache_bytes: 4 << 20, ..options() };
    let (mut in_segment, _) = Log::open(Arc::new(MemoryDisk::new()), options).unwrap();
    append_entries(&mut in_segment, 1, 1, ALL);
    for log in [in_segment, with_body_files(1, ALL).1] {
        let reader = log.reader();
        for index in (1..=ALL).step_by(100) {
            assert_eq!(reader.body(1, index).unwrap(), Some(body(1, index, 1)));
        }
        assert!(reader.cache_bytes() < cost_up_to(ALL) / 10, "{} bytes", reader.cache_bytes());
    }
}
