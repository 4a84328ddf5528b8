//! Replacing a site's state: the pieces of a fill on their way to the groups' leaders, and the rest that is saved first.
//!
//! Owns: the piece that waits for its group, and sends it again. Does not: fetch a cut or write a file; the shell does.
//! Invariants: a piece is answered when its group has applied it. Limits: one piece at a time; the shell waits for each.

use core::time::Duration;

use bytes::Bytes;
use quorate_state::field::Field;
use quorate_state::site::{FillPiece, Mode, Role, Step};
use quorate_state::{FillId, GroupId, LogIndex, NodeId, Timestamp};

use super::Node;
use crate::action::Action;
use crate::limits::SITE_PIECE_AGAIN;
use crate::node::OperationNumber;
use crate::site::Word;

/// A piece of a fill, for one group.
#[derive(Clone, PartialEq, Debug)]
pub struct Piece {
    /// The group.
    pub group: GroupId,
    /// The fill.
    pub fill: FillId,
    /// Counts the group's pieces from 0.
    pub number: u64,
    /// What it brings.
    pub content: FillPiece,
}

/// Entries of a partition that the other site lacks.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RestEntries {
    /// The data of each, in order. Empty behind the last one.
    pub entries: Vec<Bytes>,
    /// The partition's present time.
    pub time: Timestamp,
}

#[derive(Default)]
pub(super) struct Pieces {
    awaited: Option<(OperationNumber, Piece)>,
    sent_at: Option<Duration>,
}

impl Node {
    pub(in crate::node) fn put_piece(&mut self, number: OperationNumber, piece: Piece) {
        self.site.pieces = Pieces { awaited: Some((number, piece)), sent_at: None };
        self.tick_pieces(self.now);
    }

    pub(super) fn tick_pieces(&mut self, now: Duration) {
        self.answer_pieces();
        let Pieces { awaited: Some((_, piece)), sent_at } = &self.site.pieces else { return };
        let is_due = sent_at.is_none_or(|at| now.saturating_sub(at) >= SITE_PIECE_AGAIN);
        if let Some(leader) = self.leader_of(piece.group).filter(|_| is_due) {
            let Piece { group, fill, number, ref content } = *piece;
            let word = Word::Piece { group, fill, number, data: content.to_bytes() };
            self.site.pieces.sent_at = Some(now);
            self.say(leader, word);
        }
    }

    pub(super) fn piece_came(
        &mut self,
        from: NodeId,
        id: GroupId,
        (fill, number): (FillId, u64),
        data: Bytes,
    ) {
        match self.groups.get_mut(&id).filter(|group| group.is_leading()) {
            Some(group) if !self.disk.admits_proposal(group, self.now) => {}
            Some(group) => {
                group.propose_steps([(Step::Fill { fill, number }, data)], &mut self.windows, self.now);
            }
            None => self.send_leader_hint(from, id, self.groups.get(&id).and_then(|group| group.leader())),
        }
    }

    pub(super) fn answer_pieces(&mut self) {
        let Some((number, piece)) = &self.site.pieces.awaited else { return };
        let is_applied = self.progress_of(piece.group).is_some_and(|here| {
            here.fill == piece.fill
                && match here.mode {
                    Mode::Filling(pieces) => pieces > piece.number && piece.content != FillPiece::End,
                    Mode::Following | Mode::Writing => true,
                }
        });
        let is_over = self.standing().is_some_and(|standing| standing.fill > piece.fill);
        if is_applied || is_over {
            let outcome = if is_applied { Ok(()) } else { Err("another fill has begun".to_owned()) };
            self.actions.push_back(Action::Operated { number: *number, outcome });
            self.site.pieces.awaited = None;
        }
    }

    /// Of a fenced site: the last position of a partition that the active site has too.
    ///
    /// # Errors
    /// Why that is not known.
    pub fn rest_begin(&self, group: GroupId) -> Result<LogIndex, String> {
        self.active_to_rejoin()?;
        let reports = self.partner_nodes().filter_map(|(_, report)| report);
        let mut marks = reports.flat_map(|report| &report.groups);
        let there = marks
            .find(|(led, there)| *led == group && there.mode == Mode::Writing)
            .map(|(_, there)| there.reign);
        let (Some(there), Some(here)) = (there, self.progress_of(group)) else {
            return Err(format!(
                "partition {group} has no leader at one of the sites: try again in a moment"
            ));
        };
        let has_written = here.mode == Mode::Writing || here.reign.ended;
        Ok(match has_written {
            // The replica here may still be behind the cut, as it is right after a start.
            true if there.parent == here.reign.term => there.cut.max(here.reign.cut),
            // The other site has never followed this reign.
            true => here.reign.cut,
            false => here.position,
        })
    }

    /// Asks a partition's leader for its entries behind a position. Answered by `Action::RestRead`, unless the question is lost.
    pub(in crate::node) fn read_rest(&mut self, number: OperationNumber, group: GroupId, after: LogIndex) {
        if let Some(leader) = self.leader_of(group).filter(|_| self.role() == Some(Role::Fenced)) {
            self.say(leader, Word::ReadRest { number, group, after });
        }
    }

    pub(super) fn rest_asked(&mut self, from: NodeId, number: u64, id: GroupId, after: LogIndex) {
        let Some(group) = self.groups.get(&id).filter(|group| group.is_leading()) else {
            return self.send_leader_hint(from, id, self.groups.get(&id).and_then(|group| group.leader()));
        };
        let (is_at_end, time_ms) = (after >= group.machine().position(), group.stamp(self.now).0);
        let entries = if is_at_end { Vec::new() } else { self.shared_entries(id, after) };
        let entries =
            (is_at_end || !entries.is_empty()).then(|| entries.into_iter().map(|entry| entry.data).collect());
        self.say(from, Word::Rest { number, entries, time_ms });
    }

    pub(super) fn rest_came(&mut self, number: OperationNumber, entries: Option<Vec<Bytes>>, time_ms: u64) {
        let rest = entries.map(|entries| RestEntries { entries, time: Timestamp(time_ms) });
        self.actions.push_back(Action::RestRead { number, rest });
    }
}
