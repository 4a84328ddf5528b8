//! Where the entries of the shared history lie in this site's log.
//!
//! Owns: runs of positions, each with the index at which it begins. Does not: know which entries are alive; it asks.
//! Invariants: a higher position never has a lower index; the last run stays, and holds the whole present reign of a group that
//! writes. Limits: one run for each election of a standby, and one for each living entry of a fill: about 120 bytes each.

use std::collections::{BTreeMap, BTreeSet};

use crate::fields;
use crate::ids::LogIndex;

/// Where the data of an entry is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Location {
    /// The entry of this site's log.
    pub index: LogIndex,
    /// Offset and length within its data, if a fill has packed several into it.
    pub window: Option<(u32, u32)>,
}

/// Consecutive positions at consecutive indexes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Run {
    first: Location,
    count: u64,
}

fields!(Location { index, window });
fields!(Run { first, count });

#[derive(Clone, Default, Debug)]
pub(crate) struct Places {
    /// By their first position.
    runs: BTreeMap<LogIndex, Run>,
    /// Their first index and position.
    by_index: BTreeSet<(LogIndex, LogIndex)>,
    dirty: BTreeSet<LogIndex>,
}

impl Places {
    /// The places of a log that has always been its own: each position up to `last` is its index.
    pub(crate) fn own(last: LogIndex) -> Places {
        let mut places = Places::default();
        let first = Location { index: LogIndex(0), window: None };
        places.restore(LogIndex(0), Run { first, count: last.0 + 1 });
        places.dirty.insert(LogIndex(0));
        places
    }

    /// Adds a position above all others.
    pub(crate) fn push(&mut self, position: LogIndex, location: Location) {
        if let Some(mut last) = self.runs.last_entry() {
            let (first, run) = (*last.key(), last.get_mut());
            let is_next =
                first.0 + run.count == position.0 && run.first.index.0 + run.count == location.index.0;
            if is_next && run.first.window.is_none() && location.window.is_none() {
                run.count += 1;
                self.dirty.insert(first);
                return;
            }
        }
        self.restore(position, Run { first: location, count: 1 });
        self.dirty.insert(position);
    }

    pub(crate) fn locate(&self, position: LogIndex) -> Option<Location> {
        let (first, run) = self.runs.range(..=position).next_back()?;
        let step = Some(position.0 - first.0).filter(|step| *step < run.count)?;
        Some(Location { index: LogIndex(run.first.index.0 + step), ..run.first })
    }

    /// The first position that lies at this index or behind it.
    pub(crate) fn first_from(&self, index: LogIndex) -> Option<LogIndex> {
        let key = (index, LogIndex(0));
        let within = self.by_index.range(..key).next_back().and_then(|(begin, first)| {
            let step = index.0 - begin.0;
            (step < self.runs.get(first)?.count).then(|| LogIndex(first.0 + step))
        });
        within.or_else(|| self.by_index.range(key..).next().map(|(_, first)| *first))
    }

    /// Looks at the first run from `from` on, and forgets it if nothing in it is alive. Returns where to look next.
    pub(crate) fn sweep(
        &mut self,
        from: LogIndex,
        first_alive: impl Fn(LogIndex) -> Option<LogIndex>,
    ) -> LogIndex {
        let mut later = self.runs.range(from..).map(|(first, run)| (*first, *run));
        let (Some((first, run)), Some((next, _))) = (later.next(), later.next()) else { return LogIndex(0) };
        if first_alive(first).is_none_or(|alive| alive.0 >= first.0 + run.count) {
            self.runs.remove(&first);
            self.by_index.remove(&(run.first.index, first));
            self.dirty.insert(first);
        }
        next
    }

    pub(crate) fn runs(&self) -> impl Iterator<Item = (LogIndex, Run)> {
        self.runs.iter().map(|(first, run)| (*first, *run))
    }

    /// The runs that differ from the checkpoint; from now on the checkpoint has them.
    pub(crate) fn changes(&mut self) -> impl Iterator<Item = (LogIndex, Option<Run>)> {
        std::mem::take(&mut self.dirty).into_iter().map(|first| (first, self.runs.get(&first).copied()))
    }

    pub(crate) fn restore(&mut self, first: LogIndex, run: Run) {
        self.by_index.insert((run.first.index, first));
        self.runs.insert(first, run);
    }
}
