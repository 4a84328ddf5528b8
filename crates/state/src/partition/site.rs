//! What a partition does for sites: it finds its entries by position, is filled, and is taken over.
//!
//! Owns: the end of the old site's connections. Does not: judge a step; see `crate::site::apply`.
//! Invariants: nothing that a partition stores outside its trail differs between sites at the same position.
//! Spec: contract D12, D17.

use bytes::Bytes;

use super::Partition;
use crate::effect::Effect;
use crate::group_state::{Apply, apply_batch};
use crate::hash::records_hash;
use crate::ids::{LogIndex, SiteTerm, Timestamp};
use crate::site::apply::Follow;
use crate::site::trail::{Trail, is_of_trail};
use crate::site::{Arrived, Start, Takeover, Turn};

impl Partition {
    /// Whether some message in this entry of the log is still queued, inflight or retained: then its body is needed.
    #[must_use]
    pub fn live(&self, index: LogIndex) -> bool {
        match &self.state.trail {
            None => self.live.count(index) > 0,
            Some(trail) => trail.is_arriving(index) || self.live_from(index) == Some(index),
        }
    }

    /// The first entry of the log from `from` on whose bodies are needed.
    #[must_use]
    pub fn live_from(&self, from: LogIndex) -> Option<LogIndex> {
        let first = self.state.trail.as_ref().map_or(Some(from), |trail| trail.places.first_from(from))?;
        Some(self.locate(self.live.first_from(first)?)?.index)
    }

    /// The stamp of the last entry of the shared history.
    #[must_use]
    pub fn shared_time(&self) -> Timestamp {
        self.state.now
    }

    /// A number that is equal on both sites at the same position. Reads the whole state.
    #[must_use]
    pub fn shared_hash(&self) -> u64 {
        records_hash(self.records().filter(|(key, _)| !is_of_trail(key)))
    }

    pub(super) fn take_over(&mut self, takeover: &Takeover, effects: &mut Vec<Effect>) {
        (self.limits_were_set, self.dirty_limits) = (true, true);
        if takeover.start == Start::First {
            return;
        }
        for node in self.nodes_named().into_keys() {
            self.node_down(node, takeover.term.incarnation_floor(), effects);
        }
        self.parted.prolong(Timestamp(self.state.now.0.saturating_add(takeover.return_ms)));
        if !takeover.is_whole {
            self.rewound();
        }
    }

    fn replace_with(&mut self, mut other: Partition) {
        let keys = self.changes().into_keys().chain(self.records().map(|(key, _)| key));
        (other.state.applied, other.state.replaced) = (self.state.applied, Some(keys.collect()));
        *self = other;
    }
}

impl Follow for Partition {
    fn follow(&mut self, position: LogIndex, data: &Bytes, _opening: &Bytes, _effects: &mut Vec<Effect>) {
        apply_batch(self, position, data, &mut Vec::new());
    }

    fn allows(&self, _term: SiteTerm, _turn: Turn) -> bool {
        true
    }

    fn yielded(&mut self, _effects: &mut Vec<Effect>) {}

    fn clear(&mut self) {
        self.replace_with(Partition::new(self.config.clone()));
    }

    fn adopt(&mut self, arrived: &Arrived, _effects: &mut Vec<Effect>) -> Option<Trail> {
        let mut source =
            Partition::restore(self.config.clone(), LogIndex(0), arrived.records.clone()).ok()?;
        let there = source.state.trail.take()?;
        let mut trail = Trail { progress: there.progress, ..Trail::blank() };
        let mut from = LogIndex(0);
        while let Some(position) = source.first_alive(from) {
            trail.places.push(position, arrived.locate(there.places.locate(position)?)?);
            from = LogIndex(position.0 + 1);
        }
        self.replace_with(source);
        Some(trail)
    }
}
