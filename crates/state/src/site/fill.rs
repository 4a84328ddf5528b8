//! A group's state on its way to a standby, through the standby's own log.
//!
//! Owns: the pieces, and what has arrived of them. Does not: make a state of them; each machine does.
//! Invariants: bodies stay in the entries that brought them. Limits: the records of one group, in memory until the last piece.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::places::Location;
use crate::ids::LogIndex;
use crate::variants;

/// Bytes before the first body's index: the variant and the count.
const BODIES_HEAD_BYTES: usize = 1 + 4;
/// Bytes before each body: its index and its length.
const BODY_HEAD_BYTES: usize = 8 + 4;

/// A part of a group in a backup's cut, in the order of a backup file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FillPiece {
    /// The data of entries, by their index at the active site.
    Bodies(Vec<(LogIndex, Bytes)>),
    /// Checkpoint records.
    Records(Vec<(Bytes, Bytes)>),
    /// The group is complete.
    End,
}

variants!(FillPiece { 0 => Bodies(bodies), 1 => Records(records), 2 => End });

/// What has arrived.
#[derive(Clone, Default, Debug)]
pub(crate) struct Arrived {
    /// By their index at the active site.
    pub(crate) bodies: BTreeMap<LogIndex, Location>,
    pub(crate) records: Vec<(Bytes, Bytes)>,
    /// The checkpoint has the bodies before this one, and so many records.
    pub(crate) stored: (LogIndex, usize),
}

impl Arrived {
    /// Notes where the bodies of the piece at `index` lie.
    pub(crate) fn add_bodies(&mut self, index: LogIndex, bodies: &[(LogIndex, Bytes)]) {
        let mut at = BODIES_HEAD_BYTES;
        for (there, body) in bodies {
            at += BODY_HEAD_BYTES;
            if let (Ok(offset), Ok(bytes)) = (u32::try_from(at), u32::try_from(body.len())) {
                self.bodies.insert(*there, Location { index, window: Some((offset, bytes)) });
            }
            at += body.len();
        }
    }

    /// Where the data is here that has this location at the active site.
    pub(crate) fn locate(&self, there: Location) -> Option<Location> {
        let here = self.bodies.get(&there.index)?;
        let (offset, bytes) = here.window?;
        let (inner, bytes) = there.window.unwrap_or((0, bytes));
        Some(Location { index: here.index, window: Some((offset.checked_add(inner)?, bytes)) })
    }
}
