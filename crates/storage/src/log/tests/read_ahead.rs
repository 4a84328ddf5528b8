//! What a read of one group brings into the cache.

use super::*;
use crate::limits::{CACHE_ENTRY_OVERHEAD_BYTES, READ_AHEAD_BYTES};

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
