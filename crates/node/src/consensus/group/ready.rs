//! The cycle of Raft's `Ready`: persist, then send, and apply what is committed.
//!
//! Owns: the messages that wait for the disk. Does not: write, send or act on effects; all of that goes into the [`Turn`].
//! Invariants: a message that Raft wants sent after persistence leaves only in `persisted`, unless it only confirms a leader; entries are
//! applied in order, each once.
//! Limits: `APPLY_BYTES_MAX`, `HELD_MESSAGES_MAX`.

use core::time::Duration;

use bytes::Bytes;
use quorate_state::{Effect, LogIndex};
use raft::StateRole;
use raft::eraftpb::{ConfState, Entry, EntryType, HardState, Message, MessageType};

use super::{Group, Turn, is_member};
use crate::action::{LogRecord, Note};
use crate::consensus::log::Position;
use crate::consensus::time::WallTime;
use crate::consensus::{membership, wire};
use crate::{copies, limits};

pub(super) struct Unpersisted {
    number: u64,
    ticket: u64,
    pub(super) last_entry: Option<u64>,
    /// The term when it was made.
    term: u64,
    messages: Vec<Message>,
}

impl Group {
    /// Whether there is something for `collect` to do.
    pub fn has_work(&self) -> bool {
        !self.installing && self.raw.has_ready()
    }

    /// Whether every entry of this replica is on its disk.
    pub fn has_persisted_all(&self) -> bool {
        let log = &self.raw.raft.raft_log;
        log.persisted == log.last_index()
    }

    /// Whether [`Group::persisted`] has something to release.
    pub fn waits_for_disk(&self) -> bool {
        !self.unpersisted.is_empty()
    }

    /// Readies up to this ticket are on disk.
    pub fn persisted(&mut self, ticket: u64, turn: &mut Turn) {
        let mut number = None;
        while self.unpersisted.front().is_some_and(|ready| ready.ticket <= ticket) {
            let Some(ready) = self.unpersisted.pop_front() else { break };
            number = Some(ready.number);
            self.durable_term = self.durable_term.max(ready.term);
            if let Some(index) = ready.last_entry {
                self.raw.mut_store().persisted_to(index);
            }
            turn.messages.extend(ready.messages.into_iter().map(|message| (self.id, message)));
        }
        if let Some(number) = number {
            self.raw.on_persist_ready(number);
        }
    }

    /// Everything Raft has ready: records to write, messages to send, entries to apply.
    pub fn collect(&mut self, now: Duration, wall: Option<WallTime>, turn: &mut Turn) {
        self.send_without_ready(turn);
        while self.has_work()
            && let Some(bytes) = self.bytes_to_apply(turn.copies_left)
        {
            self.raw.raft.set_max_committed_size_per_ready(bytes);
            let mut ready = self.raw.ready();
            turn.messages.extend(ready.take_messages().into_iter().map(|message| (self.id, message)));
            for read in ready.take_read_states() {
                if let Ok(round) = <[u8; 8]>::try_from(read.request_ctx.as_slice()) {
                    self.rounds.push_back((u64::from_le_bytes(round), read.index));
                }
            }
            let snapshot = Some(ready.snapshot()).filter(|snapshot| !snapshot.is_empty()).cloned();
            let committed_before = self.raw.store().hard_state().commit;
            if let Some(snapshot) = &snapshot {
                self.raw.mut_store().restore(snapshot);
                self.members = snapshot.get_metadata().get_conf_state().clone();
                self.forget_shown();
                self.checkpoint_underway = None;
            }
            let committed = ready.take_committed_entries();
            // Until the snapshot is installed, a restart finds the log before it: an entry there that was never committed must not count
            // as committed because the snapshot goes further.
            let commit_max = if snapshot.is_none() { u64::MAX } else { committed_before };
            let settled = self.write(&mut ready, commit_max, turn);
            let number = ready.number();
            if let Some(snapshot) = &snapshot {
                let metadata = snapshot.get_metadata();
                self.installing = true;
                turn.installs.push((self.id, Position { index: metadata.index, term: metadata.term }));
            }
            self.raw.advance_append_async(ready);
            if settled {
                self.raw.on_persist_ready(number);
            }
            self.apply(committed, turn);
            if !self.installing {
                self.raw.advance_apply_to(self.applied.index);
            }
        }
        self.time.reached(self.machine.now(), now);
        self.update_leading(now, wall);
        self.finish_rounds(turn);
        if self.has_foreign_time() {
            self.time.stand_at(self.machine.now(), now);
        } else if let Some((origin, at_once)) = self.time.origin_to_write(now, wall) {
            turn.records.push(LogRecord::ClockOrigin { group: self.id, origin });
            turn.sync |= at_once;
        }
    }

    /// Most readies hold only heartbeats or their answers. If all state is on disk, such messages need none.
    fn send_without_ready(&mut self, turn: &mut Turn) {
        if self.raw.raft.msgs.is_empty() || self.installing || self.waits_for_disk() {
            return;
        }
        let mut messages = std::mem::take(&mut self.raw.raft.msgs);
        if !self.raw.has_ready() {
            turn.messages.extend(messages.drain(..).map(|message| (self.id, message)));
        }
        self.raw.raft.msgs = messages;
    }

    /// How much the next ready may bring to apply; Raft gives one entry at least. `None` if the ready must wait for another turn.
    fn bytes_to_apply(&self, copies_left: u64) -> Option<u64> {
        // A node that replays its log has no lease to lose.
        let Some(partition) =
            self.machine.partition().filter(|_| self.applied.index >= self.committed_at_start)
        else {
            return Some(limits::APPLY_BYTES_MAX);
        };
        (copies_left > 0 || self.applied() >= self.committed())
            .then(|| copies::bytes_for(partition, copies_left))
    }

    /// Hands over what is to be written; true when nothing of it waits for the disk.
    fn write(&mut self, ready: &mut raft::Ready, commit_max: u64, turn: &mut Turn) -> bool {
        let entries = ready.take_entries();
        self.raw.mut_store().append(&entries);
        if let Some(first) = entries.first() {
            // These may replace entries that are still being written. When that write ends, the log has only the old ones.
            let underway = self.unpersisted.iter_mut().filter_map(|ready| ready.last_entry.as_mut());
            underway.for_each(|last| *last = (*last).min(first.index - 1));
        }
        let last_entry = entries.last().map(|entry| entry.index);
        for entry in entries {
            turn.records.push(LogRecord::Entry {
                group: self.id,
                index: LogIndex(entry.index),
                term: entry.term,
                entry_type: wire::entry_type_code(entry.get_entry_type()),
                data: entry.data,
                context: entry.context,
            });
        }
        self.keep_hard_state(ready.hs(), ready.must_sync(), commit_max, turn);
        let mut messages = ready.take_persisted_messages();
        let (number, term) = (ready.number(), self.raw.raft.term);
        // Who confirms a leader says nothing of the entries that it is writing, only that it knows no later term than one that it will not
        // forget. Leases and reads of retained messages wait for that.
        let confirms = |message: &mut Message| {
            message.get_msg_type() == MessageType::MsgHeartbeatResponse && message.term <= self.durable_term
        };
        turn.messages.extend(messages.extract_if(.., confirms).map(|message| (self.id, message)));
        if !ready.snapshot().is_empty() {
            // Released by `installed`, whatever is persisted before.
            self.unpersisted.push_back(Unpersisted { number, ticket: u64::MAX, last_entry, term, messages });
        } else if ready.must_sync() {
            turn.sync = true;
            self.unpersisted.push_back(Unpersisted {
                number,
                ticket: turn.ticket,
                last_entry,
                term,
                messages,
            });
        } else if let Some(last) = self.unpersisted.back_mut() {
            // It has no entries: those would have to be synced.
            last.number = number;
            last.messages.extend(messages);
            let surplus = last.messages.len().saturating_sub(limits::HELD_MESSAGES_MAX);
            last.messages.drain(..surplus);
        } else {
            // Nothing of this ready needs the disk, and nothing before it waits for it.
            turn.messages.extend(messages.into_iter().map(|message| (self.id, message)));
            return true;
        }
        false
    }

    /// Hands the hard state over if something is written anyway. A commit index alone is not worth a sync: it is learned again after
    /// a restart. But it goes with every entry, for memberships take effect when they are applied: whoever has the entry that leaves a
    /// joint membership in its log must know after a restart that the one that entered it is committed, or it could be elected by a
    /// majority of the membership before, beside a leader elected by one of the membership after. What is written says of no entry beyond
    /// `commit_max` that it is committed.
    fn keep_hard_state(
        &mut self,
        changed: Option<&HardState>,
        must_sync: bool,
        commit_max: u64,
        turn: &mut Turn,
    ) {
        let mut hard_state = changed.unwrap_or_else(|| self.raw.store().hard_state()).clone();
        hard_state.commit = hard_state.commit.max(self.raw.raft.raft_log.committed);
        if must_sync && (changed.is_some() || hard_state.commit > self.written_commit) {
            let commit = hard_state.commit.min(commit_max);
            self.write_hard_state(&HardState { commit, ..hard_state.clone() }, turn);
        }
        self.raw.mut_store().set_hard_state(hard_state);
    }

    fn write_hard_state(&mut self, hard_state: &HardState, turn: &mut Turn) {
        self.written_commit = hard_state.commit;
        turn.records.push(LogRecord::HardState {
            group: self.id,
            term: hard_state.term,
            vote: hard_state.vote,
            commit: hard_state.commit,
        });
    }

    /// Hands the commit index over now. Whoever has applied that a member has left must know so after a restart: in the joint membership
    /// before, it would need a majority of members that may be gone for good by then.
    fn write_commit(&mut self, turn: &mut Turn) {
        let mut hard_state = self.raw.store().hard_state().clone();
        hard_state.commit = hard_state.commit.max(self.raw.raft.raft_log.committed);
        if hard_state.commit > self.written_commit {
            turn.sync = true;
            self.write_hard_state(&hard_state, turn);
            self.raw.mut_store().set_hard_state(hard_state);
        }
    }

    fn apply(&mut self, committed: Vec<Entry>, turn: &mut Turn) {
        if committed.is_empty() {
            return;
        }
        let mut effects = Vec::new();
        let mut has_defined = false;
        let copies_before = copies::made(&self.machine);
        for entry in committed {
            assert!(entry.index == self.applied.index + 1, "an entry applied out of order");
            let index = LogIndex(entry.index);
            let is_news = entry.index > self.committed_at_start;
            self.log_bytes += entry.data.len() as u64;
            match entry.get_entry_type() {
                EntryType::EntryNormal => {
                    if let Err(error) = self.machine.apply(index, (&entry.context, &entry.data), &mut effects)
                    {
                        // Skipped here and applied elsewhere, it would make replicas differ for ever.
                        turn.stop =
                            Some(format!("entry {index} of group {} cannot be read: {error}", self.id));
                        break;
                    }
                }
                EntryType::EntryConfChange | EntryType::EntryConfChangeV2 => {
                    self.machine.skip(index);
                    if self.apply_membership(entry.context, turn) && is_news {
                        let ConfState { voters, learners, .. } = &self.members;
                        turn.notes.push(Note::Membership(
                            self.id,
                            format!("voters {voters:?}, learners {learners:?}"),
                        ));
                    }
                }
            }
            self.applied = Position { index: entry.index, term: entry.term };
            for effect in &effects {
                has_defined |= matches!(effect, Effect::Defined(_));
                if let Effect::NodeDown { node, incarnation } = effect
                    && is_news
                    && *node != self.me
                {
                    turn.notes.push(Note::NodeDown(*node, *incarnation));
                }
                // Now and not after the turn: the entries that follow are not part of it.
                if let Effect::Cut { backup, node } = effect
                    && *node == self.me
                {
                    turn.checkpoints.push(self.checkpoint_now(Some(*backup)));
                }
            }
            turn.effects.extend(effects.drain(..).map(|effect| (self.id, effect)));
        }
        // A standby's fill replaces the partition, and its count begins anew.
        let copies = copies::made(&self.machine).saturating_sub(copies_before);
        self.copies += copies;
        turn.copies_left = turn.copies_left.saturating_sub(copies);
        if has_defined {
            // A node that restarts without a quorum needs this to know its definitions.
            self.write_commit(turn);
        }
        turn.applied.push(self.id);
    }

    /// False if Raft refuses the change because it does not fit its state, which it does on every replica alike.
    fn apply_membership(&mut self, context: Bytes, turn: &mut Turn) -> bool {
        let change = membership::decode(context).expect("a checksummed entry that this code encoded");
        let Ok(members) = self.raw.apply_conf_change(&change) else { return false };
        let raft = &mut self.raw.raft;
        if !is_member(&members, self.me.0) && raft.state == StateRole::Leader {
            // It was elected while the change was underway. Raft counts on a leader being a member.
            raft.become_follower(raft.term, 0);
        }
        self.members = members;
        self.forget_shown();
        self.write_commit(turn);
        true
    }

    fn finish_rounds(&mut self, turn: &mut Turn) {
        while self.rounds.front().is_some_and(|(_, index)| *index <= self.applied.index) {
            if let Some((round, _)) = self.rounds.pop_front() {
                turn.reads.push((self.id, round));
            }
        }
    }
}
