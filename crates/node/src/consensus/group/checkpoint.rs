//! A replica's checkpoints, and the snapshots that replace its state.
//!
//! Owns: when a checkpoint is due, and which entries stay in memory. Does not: write or transfer anything.
//! Limits: `CHECKPOINT_LOG_BYTES`, `CHECKPOINT_ENTRIES`, `CHECKPOINT_RECORDS`, `CHECKPOINT_COPIES`.

use bytes::BytesMut;
use quorate_state::{BackupId, LogIndex, NodeId};
use raft::{SnapshotStatus, StateRole};

use super::{Group, Turn, level_of};
use crate::action::Action;
use crate::consensus::log::Position;
use crate::consensus::wire;
use crate::limits;
use crate::machine::Machine;

impl Group {
    /// Durable checkpoint.
    pub fn checkpoint(&self) -> Position {
        self.raw.store().checkpoint()
    }

    /// Whether a checkpoint is due: the log has grown, or a snapshot needs a newer one.
    pub fn checkpoint_due(&self) -> bool {
        let entries = self.applied.index.saturating_sub(self.checkpoint().index);
        // A program that does not speak a new level is to find it here, before it finds records of that level in the checkpoints of partitions.
        let wanted = self.raw.store().take_snapshot_wanted()
            || self.log_bytes >= limits::CHECKPOINT_LOG_BYTES
            || self.copies >= limits::CHECKPOINT_COPIES
            || entries >= limits::CHECKPOINT_ENTRIES
            || self.machine.changed_records() >= limits::CHECKPOINT_RECORDS
            || level_of(&self.machine) > self.level_written;
        self.checkpoint_underway.is_none() && !self.installing && entries > 0 && wanted
    }

    /// Takes a checkpoint of what changed since the last one; `None` when one is underway or nothing is new.
    pub fn take_checkpoint(&mut self) -> Option<Action> {
        if self.checkpoint_underway.is_some()
            || self.installing
            || self.raw.store().checkpoint().index >= self.applied.index
        {
            return None;
        }
        Some(self.checkpoint_now(None))
    }

    /// A checkpoint of what is applied, also while an earlier one is being written: they are written in order, and the
    /// last one counts.
    pub(super) fn checkpoint_now(&mut self, keep_for: Option<BackupId>) -> Action {
        (self.log_bytes, self.copies) = (0, 0);
        self.level_written = level_of(&self.machine);
        self.checkpoint_underway = Some((self.applied, self.members.clone()));
        let mut conf_state = BytesMut::new();
        wire::encode_conf_state(&self.members, &mut conf_state);
        Action::Checkpoint {
            group: self.id,
            index: LogIndex(self.applied.index),
            term: self.applied.term,
            conf_state: conf_state.to_vec(),
            changes: self.machine.changes(),
            keep_for,
        }
    }

    /// The checkpoint is durable.
    pub fn checkpointed(&mut self, index: LogIndex) {
        if let Some((position, members)) = self.checkpoint_underway.take_if(|(p, _)| p.index == index.0) {
            self.raw.mut_store().set_checkpoint(position, members);
        }
    }

    /// Frees the entries in memory that are applied, that no message refers to, and that no follower lacks.
    pub fn trim_log(&mut self) {
        let raft = &self.raw.raft;
        let followed = (raft.state == StateRole::Leader).then(|| raft.prs().iter()).into_iter().flatten();
        let done = followed.map(|(_, progress)| progress.matched).fold(self.applied.index, u64::min);
        self.raw.mut_store().trim(|index| index.0 > done || self.machine.live(index));
    }

    /// The shell shortened the log.
    pub fn compacted(&mut self, position: Position) {
        self.raw.mut_store().compacted(position);
    }

    /// As leader: members that are being sent a snapshot.
    pub fn sent_snapshots(&self) -> Vec<NodeId> {
        let prs = self.raw.raft.prs().iter();
        let sent = prs.filter(|(_, progress)| progress.state == raft::ProgressState::Snapshot);
        sent.map(|(id, _)| NodeId(*id)).collect()
    }

    /// How a snapshot sent to a member ended.
    pub fn snapshot_sent(&mut self, to: NodeId, delivered: bool) {
        let status = if delivered { SnapshotStatus::Finish } else { SnapshotStatus::Failure };
        self.raw.report_snapshot(to.0, status);
    }

    /// Whether a snapshot is being installed.
    pub fn is_installing(&self) -> bool {
        self.installing
    }

    /// The snapshot is installed, after everything handed over before it was persisted: this is the state now.
    pub fn installed(&mut self, machine: Machine, turn: &mut Turn) {
        if !std::mem::take(&mut self.installing) {
            return;
        }
        let position = self.raw.store().checkpoint();
        assert!(machine.applied().0 == position.index, "a snapshot of another index was installed");
        self.machine = machine;
        self.applied = position;
        (self.log_bytes, self.copies) = (0, 0);
        self.persisted(u64::MAX, turn);
        self.raw.advance_apply_to(position.index);
    }
}
