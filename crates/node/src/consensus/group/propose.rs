//! How a leader turns waiting commands into entries.
//!
//! Owns: when an entry may be proposed, and where it ends. Does not: order the commands of a stream; see `stream`.
//! Limits: `UNPERSISTED_ENTRIES_MAX`, `ENTRY_BYTES_MAX`, `CONTROL_ENTRY_BYTES_MAX`, one step of copies.

use core::time::Duration;

use bytes::Bytes;
use quorate_state::command::LeaderCommand;
use quorate_state::field::Field;
use quorate_state::site::Step;
use quorate_state::{BatchBuilder, CONTROL};
use raft::eraftpb::{ConfChangeV2, Entry};

use super::Group;
use crate::consensus::membership;
use crate::send_windows::SendWindows;
use crate::stream::Intake;
use crate::{copies, limits};

impl Group {
    /// Whether there is room for one more entry of this leader. After a refusal, it is tried again with the next tick.
    pub fn may_propose(&self, now: Duration) -> bool {
        let unpersisted = self.unpersisted.iter().filter(|ready| ready.last_entry.is_some());
        self.leading.as_ref().is_some_and(|leading| !leading.copies.is_spent(self.applied.index))
            && unpersisted.count() < limits::UNPERSISTED_ENTRIES_MAX
            && (self.id != CONTROL
                || self.raw.raft.uncommitted_size() < limits::CONTROL_UNCOMMITTED_BYTES_MAX)
            && !self.transferring()
            && self.refused_at.is_none_or(|at| now.saturating_sub(at) >= limits::TICK)
    }

    /// Whether there is something for an entry.
    pub fn has_proposals(&self, now: Duration) -> bool {
        self.leading.as_ref().is_some_and(|leading| leading.intake.is_due()) || self.is_due(now)
    }

    /// Whether replicated time has come to something that is to happen, and no entry that is underway brings it there.
    fn is_due(&self, now: Duration) -> bool {
        // Each pass asks, and finding the deadline walks several trees.
        self.raw.raft.raft_log.last_index() == self.applied.index
            && self.machine.next_deadline().is_some_and(|deadline| deadline <= self.stamp(now))
            && !self.has_foreign_time()
    }

    /// Proposes what waits in the intake and what the leader itself adds, as one entry, if there is room. The entry ends with the command
    /// that completes a `step` of copies.
    pub fn propose(
        &mut self,
        leader_commands: Vec<LeaderCommand>,
        step: u64,
        windows: &mut SendWindows,
        now: Duration,
    ) -> Result<(), Vec<LeaderCommand>> {
        if !self.may_propose(now) {
            return Err(leader_commands);
        }
        let (stamp, due) = (self.stamp(now), self.is_due(now));
        let Some(leading) = self.leading.as_mut() else { return Err(leader_commands) };
        if !leading.intake.is_due() && leader_commands.is_empty() && !due {
            return Ok(());
        }
        // Raft would refuse a large command beside others, and its sender would have to send it again. It has its turn when they are
        // committed.
        let largest = leading.intake.largest_next();
        let uncommitted = self.raw.raft.uncommitted_size();
        if largest > limits::ENTRY_BYTES_MAX
            && uncommitted > 0
            && (uncommitted + largest) as u64 > self.uncommitted_bytes_max
        {
            return Err(leader_commands);
        }
        let mut builder = BatchBuilder::new(stamp);
        let bytes_max =
            if self.id == CONTROL { limits::CONTROL_ENTRY_BYTES_MAX } else { limits::ENTRY_BYTES_MAX };
        let (estimator, mut copies) = (copies::estimator(&self.machine, step), 0);
        let admits = |command: &Bytes| {
            let has_room = copies < step;
            if has_room {
                copies += estimator.map_or(0, |partition| partition.copies_of(command));
            }
            has_room
        };
        for (stream, first, confirmed, commands) in leading.intake.take(bytes_max, admits) {
            builder.segment(stream, first, confirmed, commands.len(), &commands);
        }
        for command in &leader_commands {
            builder.leader(command.clone());
        }
        let entry = Entry { data: builder.finish(), ..Entry::default() };
        let is_taken = self.append(vec![entry], windows);
        let Some(leading) = self.leading.as_mut() else { return Err(leader_commands) };
        if !is_taken {
            // Dropped: too much is uncommitted, or leadership is going. Senders go back to what was applied.
            leading.intake = Intake::default();
            self.refused_at = Some(now);
            return Err(leader_commands);
        }
        leading.copies.charge(copies, self.raw.raft.raft_log.last_index(), step);
        Ok(())
    }

    /// Proposes entries that concern sites, each with its data; false if there is no room for them now.
    pub fn propose_steps(
        &mut self,
        steps: impl IntoIterator<Item = (Step, Bytes)>,
        windows: &mut SendWindows,
        now: Duration,
    ) -> bool {
        if !self.may_propose(now) {
            return false;
        }
        let entries = steps.into_iter().map(|(step, data)| Entry {
            data,
            context: step.to_bytes(),
            ..Entry::default()
        });
        let is_taken = self.append(entries.collect(), windows);
        if !is_taken {
            self.refused_at = Some(now);
        }
        is_taken
    }

    /// Proposes a membership change; false when one is underway or Raft refuses.
    pub fn propose_membership(&mut self, change: &ConfChangeV2) -> bool {
        let pending = self.raw.raft.has_pending_conf();
        !pending && self.raw.propose_conf_change(membership::encode(change), change.clone()).is_ok()
    }
}
