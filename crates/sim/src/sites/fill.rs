//! Filling a standby: the part of the shell that cuts the active site and hands the pieces over.
//!
//! Owns: the order of the operations, as the daemon has it. Invariants: one operation at a time; a fill that breaks off starts over.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use quorate_node::Event;
use quorate_node::machine::Machine;
use quorate_node::node::{Operation, Piece, Wish};
use quorate_state::command::BackupStep;
use quorate_state::site::{FillPiece, Role};
use quorate_state::{BackupId, FillId, GroupId, LogIndex};

use super::Sites;
use super::disk::Stored;

/// How long groups may be held for the cut, in milliseconds.
const HOLD_MS: u32 = 1500;

/// An operation that takes longer ends the attempt.
const PATIENCE: Duration = Duration::from_secs(4);

/// Bodies or records in one piece: few, so that faults strike between pieces.
const PIECE_ITEMS_MAX: usize = 16;

#[derive(Default)]
pub(super) struct Fill {
    attempt: Option<Attempt>,
    /// When the last operation was given.
    moved_at: Duration,
}

struct Attempt {
    /// The places of the node that sends and of the one that takes.
    ends: (usize, usize),
    fill: FillId,
    backup: BackupId,
    operations: VecDeque<(usize, Operation)>,
    awaited: Option<u64>,
    parts: BTreeMap<GroupId, Vec<FillPiece>>,
}

impl Sites {
    pub(super) fn tend_fill(&mut self) {
        let waited = self.now - self.fill.moved_at;
        match &self.fill.attempt {
            Some(Attempt { ends: (from, to), .. }) if waited > PATIENCE || !self.is_linked(*from, *to) => {
                self.fill.attempt = None;
                self.note("the fill breaks off".to_owned());
            }
            Some(_) => self.advance_fill(),
            None if waited >= Duration::from_millis(500) => {
                self.fill.attempt = (0..2).find_map(|site| self.attempt(site));
                self.advance_fill();
            }
            None => {}
        }
    }

    fn attempt(&mut self, site: usize) -> Option<Attempt> {
        let (to, status) = self.leader(site)?;
        let fill = FillId(status.standing.filter(|standing| standing.role == Role::Filling)?.fill.0 + 1);
        let from = self.places_of(1 - site).start + self.random.below(self.shape.nodes);
        let node = &self.hosts[from].process.as_ref().filter(|_| self.is_linked(from, to))?.node;
        let (backup, groups) = (BackupId(self.sequence), (0..=self.shape.partitions).map(GroupId));
        let mut steps: Vec<_> =
            groups.clone().map(|group| (group, BackupStep::Hold { ms: HOLD_MS })).collect();
        for group in groups.clone() {
            steps.push((group, BackupStep::Cut { node: *self.random.pick(&node.placement(group)?) }));
        }
        steps.extend(groups.map(|group| (group, BackupStep::Release)));
        let cut = steps.into_iter().map(|(group, step)| Operation::Backup { group, backup, step });
        let pair = Operation::Site(Wish::Pair(self.cluster(site).site_id()));
        let operations = std::iter::once(pair).chain(cut).map(|operation| (from, operation)).collect();
        self.note(format!("{} asks {} for a fill", self.name(to), self.name(from)));
        Some(Attempt { ends: (from, to), fill, backup, operations, awaited: None, parts: BTreeMap::new() })
    }

    fn advance_fill(&mut self) {
        let Some(attempt) = self.fill.attempt.as_mut().filter(|attempt| attempt.awaited.is_none()) else {
            return;
        };
        if attempt.operations.is_empty() && attempt.parts.len() > self.shape.partitions as usize {
            let (to, fill) = (attempt.ends.1, attempt.fill);
            attempt.operations.push_back((to, Operation::Site(Wish::BeginFill(fill))));
            for (group, pieces) in std::mem::take(&mut attempt.parts) {
                let pieces =
                    (0..).zip(pieces).map(|(number, content)| Piece { group, fill, number, content });
                attempt.operations.extend(pieces.map(|piece| (to, Operation::Fill(piece))));
            }
            attempt.operations.push_back((to, Operation::Site(Wish::EndFill(fill))));
        }
        let Some((place, operation)) = attempt.operations.pop_front() else { return };
        self.sequence += 1;
        (attempt.awaited, self.fill.moved_at) = (Some(self.sequence), self.now);
        if matches!(operation, Operation::Site(Wish::EndFill(_))) {
            self.fill.attempt = None;
        }
        self.report(place, Event::Operate { number: self.sequence, operation });
    }

    /// A node has answered an operation, of the fill or of the operator.
    pub(super) fn fill_answered(&mut self, number: u64, outcome: Result<(), String>) {
        if let Some(attempt) = self.fill.attempt.as_mut().filter(|attempt| attempt.awaited == Some(number)) {
            attempt.awaited = None;
            self.fill.attempt.take_if(|_| outcome.is_err());
            self.advance_fill();
        }
        if let Err(why) = outcome {
            self.note(format!("refused: {why}"));
        }
    }

    /// A node has written the checkpoint that is a group's part of a cut.
    pub(super) fn cut_kept(&mut self, backup: BackupId, group: GroupId, stored: &Stored) {
        let Some(attempt) = self.fill.attempt.as_mut().filter(|attempt| attempt.backup == backup) else {
            return;
        };
        let records: Vec<(Bytes, Bytes)> = stored.records.clone().into_iter().collect();
        let (last, settings) = (stored.checkpoint.index, &self.settings);
        let machine =
            Machine::restore(group, &settings.cluster, &settings.partition, LogIndex(last), records.clone());
        let machine = machine.expect("the records of a checkpoint");
        let live = (1..=last).map(LogIndex).filter(|index| machine.live(*index));
        let bodies: Vec<_> =
            live.filter_map(|index| Some((index, stored.entry(index.0)?.data.clone()))).collect();
        let bodies = bodies.chunks(PIECE_ITEMS_MAX).map(|bodies| FillPiece::Bodies(bodies.to_vec()));
        let records = records.chunks(PIECE_ITEMS_MAX).map(|records| FillPiece::Records(records.to_vec()));
        attempt.parts.insert(group, bodies.chain(records).chain([FillPiece::End]).collect());
    }
}
