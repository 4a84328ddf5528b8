//! A group's way through the history that two sites share, and its checkpoint records.
//!
//! Owns: the group's [`Progress`], the places of its entries, a fill in progress. Does not: judge a step; see `apply`.
//! Invariants: a group has a trail from the first step on; without one, each position is its own index.

use bytes::Bytes;

use super::fill::Arrived;
use super::places::{Location, Places, Run};
use super::{MirrorEpoch, Mode, Progress, Reign};
use crate::changes::Changes;
use crate::field::Field;
use crate::ids::{FillId, LogIndex, Timestamp};
use crate::record::{Key, KeyReader, RestoreError, kind};

#[derive(Clone, Debug)]
pub(crate) struct Trail {
    /// Its `time` is not kept up to date: the machine has that.
    pub(crate) progress: Progress,
    pub(crate) places: Places,
    pub(crate) arrived: Arrived,
    /// The run that is looked at next, to see whether it is still needed.
    pub(crate) swept: LogIndex,
}

impl Trail {
    /// The trail of a group that has written all its entries itself, up to `applied`.
    pub(crate) fn own(applied: LogIndex) -> Trail {
        let progress = Progress { position: applied, ..Trail::blank().progress };
        Trail { progress, places: Places::own(applied), ..Trail::blank() }
    }

    pub(crate) fn blank() -> Trail {
        let progress = Progress {
            mode: Mode::Writing,
            fill: FillId(0),
            reign: Reign::default(),
            position: LogIndex(0),
            bytes: 0,
            time: Timestamp(0),
            mirror: MirrorEpoch::default(),
        };
        Trail { progress, places: Places::default(), arrived: Arrived::default(), swept: LogIndex(0) }
    }

    /// The entry at `index` is the next one of the shared history. Returns its position.
    pub(crate) fn advance(&mut self, index: LogIndex, data: &Bytes) -> LogIndex {
        self.progress.position.0 += 1;
        self.progress.bytes += data.len() as u64;
        self.places.push(self.progress.position, Location { index, window: None });
        self.progress.position
    }

    /// Whether the entry at `index` has brought bodies for a fill that is not complete.
    pub(crate) fn is_arriving(&self, index: LogIndex) -> bool {
        self.arrived.bodies.values().next().is_some_and(|first| first.index <= index)
    }

    /// All records, in key order.
    pub(crate) fn records(&self) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
        let runs = self.places.runs().map(|(first, run)| (run_key(first), run.to_bytes().into()));
        std::iter::once(self.head()).chain(runs).chain(self.arrived_from((LogIndex(0), 0)))
    }

    /// Records that differ from the checkpoint; from now on the checkpoint has them.
    pub(crate) fn changes(&mut self, has_moved: bool, changes: &mut Changes) {
        let whole = |(key, content)| (key, Some(content));
        changes.extend(has_moved.then(|| whole(self.head())));
        let runs = self.places.changes();
        changes.extend(runs.map(|(first, run)| (run_key(first), run.map(|run| run.to_bytes().into()))));
        changes.extend(self.arrived_from(self.arrived.stored).map(whole));
        self.note_stored();
    }

    /// Takes in one of its records.
    pub(crate) fn restore(&mut self, key: &mut KeyReader<'_>, content: &Bytes) -> Result<(), RestoreError> {
        let bad = key.content();
        match key.kind() {
            kind::TRAIL => (self.progress, self.swept) = Field::of_bytes(content).map_err(bad)?,
            kind::RUN => self.places.restore(LogIndex(key.u64()?), Run::of_bytes(content).map_err(bad)?),
            kind::FILL_BODY => {
                self.arrived.bodies.insert(LogIndex(key.u64()?), Field::of_bytes(content).map_err(bad)?);
            }
            _ => {
                key.u64()?;
                self.arrived.records.push(Field::of_bytes(content).map_err(bad)?);
            }
        }
        self.note_stored();
        Ok(())
    }

    fn note_stored(&mut self) {
        let behind = self.arrived.bodies.last_key_value().map_or(0, |(last, _)| last.0 + 1);
        self.arrived.stored = (LogIndex(behind), self.arrived.records.len());
    }

    fn head(&self) -> (Vec<u8>, Vec<u8>) {
        (Key::new(kind::TRAIL).finish(), (self.progress, self.swept).to_bytes().into())
    }

    fn arrived_from(&self, (body, record): (LogIndex, usize)) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
        let bodies = self.arrived.bodies.range(body..);
        let bodies = bodies.map(|(there, here)| (Key::new(kind::FILL_BODY).u64(there.0), here.to_bytes()));
        let records = self.arrived.records.iter().enumerate().skip(record);
        let records =
            records.map(|(at, record)| (Key::new(kind::FILL_RECORD).u64(at as u64), record.to_bytes()));
        bodies.chain(records).map(|(key, content)| (key.finish(), content.into()))
    }
}

/// Whether a record belongs to a trail, and so differs between sites.
pub(crate) fn is_of_trail(key: &[u8]) -> bool {
    key.first().is_some_and(|kind| (kind::TRAIL..=kind::FILL_RECORD).contains(kind))
}

fn run_key(first: LogIndex) -> Vec<u8> {
    Key::new(kind::RUN).u64(first.0).finish()
}
