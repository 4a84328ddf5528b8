//! The history of a cluster, and those that a restore or an unplanned site switch has ended.
//!
//! Owns: their identities, and where each was cut. Does not: restore.
//! Invariants: two clusters that give one position to different messages have different histories.
//! Limits: `ANCESTORS_MAX`. See: docs/decisions/0058-flow-sessions.md.

use std::fmt;

use bytes::{BufMut, Bytes, BytesMut};

use crate::control::{Control, POSITIONS_LEVEL};
use crate::ids::{GroupId, LogIndex};
use crate::limits::ANCESTORS_MAX;
use crate::wire::{DecodeError, Reader, put_count};

/// A run of the logs that nobody has cut.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct History(pub u64);

/// An earlier history.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Ancestor {
    history: History,
    /// For each partition, the last entry that the next history has too.
    cuts: Vec<LogIndex>,
    /// A site switch has ended it, not a restore.
    is_switched: bool,
}

impl fmt::Display for History {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:016x}", self.0)
    }
}

impl Control {
    /// This cluster's history. A restored cluster has new disks, and so a new identity.
    #[must_use]
    pub fn history(&self) -> History {
        self.history.unwrap_or(History(self.site_id().0))
    }

    /// The earlier histories, the parent first, each with the last entry of a partition that the next one has too.
    pub fn ancestors(&self, partition: GroupId) -> impl Iterator<Item = (History, LogIndex)> {
        let at = usize::try_from(partition.0).ok().and_then(|number| number.checked_sub(1));
        self.ancestors.iter().filter_map(move |ancestor| Some((ancestor.history, *ancestor.cuts.get(at?)?)))
    }

    /// A new cluster is to go on from this state, and from partitions that have applied these entries.
    pub fn end_history(&mut self, cuts: Vec<LogIndex>) {
        // Below this level nobody has seen a position, and an older program could not read the record.
        if self.level() >= POSITIONS_LEVEL {
            self.add_ancestor(cuts, false);
        }
    }

    /// How many of the ancestors lead here by site switches alone. Flows go on from those without an operator.
    #[must_use]
    pub fn switched_ancestors(&self) -> usize {
        self.ancestors.iter().take_while(|ancestor| ancestor.is_switched).count()
    }

    pub(super) fn switch_history(&mut self, history: History, cuts: Vec<LogIndex>) {
        self.add_ancestor(cuts, true);
        self.history = Some(history);
    }

    fn add_ancestor(&mut self, cuts: Vec<LogIndex>, is_switched: bool) {
        self.ancestors.insert(0, Ancestor { history: self.history(), cuts, is_switched });
        self.ancestors.truncate(ANCESTORS_MAX);
    }

    /// Content of the checkpoint record; none for a cluster that was never restored.
    pub(super) fn ancestors_record(&self) -> Option<Vec<u8>> {
        let mut out = BytesMut::new();
        for Ancestor { history, cuts, is_switched } in &self.ancestors {
            out.put_u64_le(history.0);
            out.put_u8(u8::from(*is_switched));
            put_count(&mut out, cuts.len());
            cuts.iter().for_each(|cut| out.put_u64_le(cut.0));
        }
        (!out.is_empty()).then(|| out.into())
    }

    pub(super) fn restore_ancestors(&mut self, content: &Bytes) -> Result<(), DecodeError> {
        let mut reader = Reader::new(content);
        while !reader.is_empty() {
            let (history, is_switched) = (History(reader.u64()?), reader.flag()?);
            let cuts = (0..reader.length()?).map(|_| reader.u64().map(LogIndex)).collect::<Result<_, _>>()?;
            self.ancestors.push(Ancestor { history, cuts, is_switched });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use quorate_codec::Text;

    use super::*;
    use crate::control::ClusterConfig;
    use crate::ids::NodeId;

    fn config(id: u8) -> ClusterConfig {
        ClusterConfig { cluster_id: [id; 16], name: Text::default(), partitions: 2, replication: 3 }
    }

    fn restored(mut control: Control, cuts: [u64; 2], id: u8) -> Control {
        control.end_history(cuts.map(LogIndex).into());
        let control = control.refounded(config(id), &[], NodeId(0));
        Control::restore(LogIndex(1), control.records().map(|(key, value)| (key.into(), value.into())))
            .unwrap()
    }

    #[test]
    fn each_restore_begins_a_history_that_knows_the_cuts_of_those_before() {
        let first = Control::bootstrap(config(1), &[]).at_level(POSITIONS_LEVEL);
        let third = restored(restored(first, [10, 20], 2), [30, 40], 3);
        assert_eq!(third.history().to_string(), "0303030303030303");
        let history = |byte| History(u64::from_be_bytes([byte; 8]));
        let ancestors: Vec<_> = third.ancestors(GroupId(2)).collect();
        assert_eq!(ancestors, [(history(2), LogIndex(40)), (history(1), LogIndex(20))]);
    }

    #[test]
    fn restore_below_the_level_writes_nothing_that_an_older_program_cannot_read() {
        let first = Control::bootstrap(config(1), &[]).at_level(POSITIONS_LEVEL - 1);
        assert_eq!(restored(first, [10, 20], 2).ancestors_record(), None);
    }
}
