//! What a host of a site keeps through a crash: logs and checkpoints, as plain values.
//!
//! Owns: them, and which bodies a compaction would have kept. Does not: hold what is not synced; that dies with the process.
//! Invariants: a log begins behind the first checkpoint, and is never shortened.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use quorate_node::action::LogRecord;
use quorate_node::consensus::time::ClockOrigin;
use quorate_node::{LogSource, Position, RestoredGroup, StoredEntry};
use quorate_state::{GroupId, LogIndex};

/// The checkpoint that every group is founded with.
pub(super) const FIRST: Position = Position { index: 1, term: 1 };

#[derive(Clone, Default)]
pub(super) struct Disk(Arc<Mutex<BTreeMap<GroupId, Stored>>>);

/// A group on a disk.
#[derive(Default)]
pub(super) struct Stored {
    entries: Vec<StoredEntry>,
    hard_state: (u64, u64, u64),
    clock_origin: Option<ClockOrigin>,
    pub(super) checkpoint: Position,
    pub(super) conf_state: Bytes,
    pub(super) records: BTreeMap<Bytes, Bytes>,
    /// Up to this entry only the bodies in `kept` can be read.
    swept: u64,
    kept: BTreeSet<u64>,
}

impl Stored {
    pub(super) fn entry(&self, index: u64) -> Option<&StoredEntry> {
        self.entries.get(index.checked_sub(FIRST.index + 1)? as usize)
    }

    /// Gives up the bodies below the checkpoint that the node does not need.
    pub(super) fn sweep(&mut self, is_live: impl Fn(LogIndex) -> bool) {
        self.kept.extend(self.swept + 1..=self.checkpoint.index);
        self.swept = self.swept.max(self.checkpoint.index);
        self.kept.retain(|index| is_live(LogIndex(*index)));
    }
}

impl Disk {
    pub(super) fn groups(&self) -> MutexGuard<'_, BTreeMap<GroupId, Stored>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn found(&self, first: Vec<RestoredGroup>) {
        for RestoredGroup { group, hard_state, conf_state, checkpoint, records, .. } in first {
            let records = records.into_iter().collect();
            self.groups()
                .insert(group, Stored { hard_state, conf_state, checkpoint, records, ..Stored::default() });
        }
    }

    pub(super) fn restore(&self) -> Vec<RestoredGroup> {
        let restored = |(group, stored): (&GroupId, &Stored)| RestoredGroup {
            group: *group,
            hard_state: stored.hard_state,
            conf_state: stored.conf_state.clone(),
            checkpoint: stored.checkpoint,
            start: FIRST,
            last: LogIndex(FIRST.index + stored.entries.len() as u64),
            committed_elsewhere: Position::default(),
            clock_origin: stored.clock_origin,
            records: stored.records.clone().into_iter().collect(),
        };
        self.groups().iter().map(restored).collect()
    }

    pub(super) fn append(&self, record: LogRecord) {
        let mut groups = self.groups();
        match record {
            LogRecord::Entry { group, index, term, entry_type, data, context } => {
                let entries = &mut groups.entry(group).or_default().entries;
                entries.truncate((index.0 - FIRST.index - 1) as usize);
                entries.push(StoredEntry { index, term, entry_type, data, context });
            }
            LogRecord::HardState { group, term, vote, commit } => {
                groups.entry(group).or_default().hard_state = (term, vote, commit);
            }
            LogRecord::ClockOrigin { group, origin } => {
                groups.entry(group).or_default().clock_origin = Some(origin)
            }
        }
    }
}

impl LogSource for Disk {
    fn entries(&self, group: GroupId, low: LogIndex, high: LogIndex, bytes_max: u64) -> Vec<StoredEntry> {
        let (groups, mut bytes) = (self.groups(), 0);
        let all = (low.0..high.0).map_while(|index| groups.get(&group)?.entry(index));
        let fitting = all.take_while(|entry| {
            let is_first = bytes == 0;
            bytes += entry.data.len() as u64 + 1;
            is_first || bytes <= bytes_max
        });
        fitting.cloned().collect()
    }

    fn term(&self, group: GroupId, index: LogIndex) -> Option<u64> {
        if index.0 == FIRST.index {
            return Some(FIRST.term);
        }
        Some(self.groups().get(&group)?.entry(index.0)?.term)
    }

    fn body(&self, group: GroupId, index: LogIndex) -> Option<Bytes> {
        let groups = self.groups();
        let stored =
            groups.get(&group).filter(|stored| index.0 > stored.swept || stored.kept.contains(&index.0))?;
        Some(stored.entry(index.0)?.data.clone())
    }
}
