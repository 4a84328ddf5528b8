//! The replicated state of a group, of either kind.
//!
//! Owns: the choice between control and partition. Does not: hold state of its own.
//! See: docs/decisions/0001-session-homed-partitions.md.

use bytes::Bytes;
use quorate_state::field::Field;
use quorate_state::site::{Location, Progress, Step};
use quorate_state::{
    Awaited, BatchView, CONTROL, Changes, ClusterConfig, Control, DecodeError, Effect, GroupId, LogIndex,
    OutboxItem, Partition, PartitionConfig, Reply, StreamId, StreamSeq, Timestamp,
};

/// Control or a partition.
pub enum Machine {
    /// Group 0.
    Control(Box<Control>),
    /// Groups 1 to P.
    Partition(Box<Partition>),
}

macro_rules! both {
    ($self:expr, $machine:ident => $body:expr) => {
        match $self {
            Machine::Control($machine) => $body,
            Machine::Partition($machine) => $body,
        }
    };
}

impl Machine {
    /// The state a group's checkpoint records describe; without records, the state of a replica that has yet to get
    /// its first snapshot.
    ///
    /// # Errors
    /// What is wrong with the records.
    pub fn restore(
        group: GroupId,
        cluster: &ClusterConfig,
        partition: &PartitionConfig,
        applied: LogIndex,
        records: Vec<(Bytes, Bytes)>,
    ) -> Result<Machine, quorate_state::RestoreError> {
        let config = PartitionConfig { group, partitions: cluster.partitions, ..partition.clone() };
        Ok(match (group == CONTROL, records.is_empty()) {
            (true, true) => Machine::Control(Box::new(Control::bootstrap(cluster.clone(), &[]))),
            (true, false) => Machine::Control(Box::new(Control::restore(applied, records)?)),
            (false, true) => Machine::Partition(Box::new(Partition::new(config))),
            (false, false) => Machine::Partition(Box::new(Partition::restore(config, applied, records)?)),
        })
    }

    /// Control, when this is it.
    pub fn control(&self) -> Option<&Control> {
        match self {
            Machine::Control(control) => Some(control),
            Machine::Partition(_) => None,
        }
    }

    /// The partition, when this is one.
    pub fn partition(&self) -> Option<&Partition> {
        match self {
            Machine::Partition(partition) => Some(partition),
            Machine::Control(_) => None,
        }
    }

    /// Applies an entry that is no change of membership. Its context is empty, or a [`Step`].
    ///
    /// # Errors
    /// Why this program cannot read the entry. Then nothing has changed.
    pub fn apply(
        &mut self,
        index: LogIndex,
        (context, data): (&Bytes, &Bytes),
        effects: &mut Vec<Effect>,
    ) -> Result<(), DecodeError> {
        let step = (!context.is_empty()).then(|| Step::of_bytes(context)).transpose()?;
        if !data.is_empty() && !matches!(step, Some(Step::Fill { .. })) {
            BatchView::new(data)?;
        }
        match step {
            None => both!(self, machine => machine.apply(index, data, effects)),
            Some(step) => both!(self, machine => machine.apply_step(index, step, data, effects)),
        }
        Ok(())
    }

    /// See [`Partition::position`].
    pub fn position(&self) -> LogIndex {
        both!(self, machine => machine.position())
    }

    /// See [`Partition::locate`].
    pub fn locate(&self, position: LogIndex) -> Option<Location> {
        both!(self, machine => machine.locate(position))
    }

    /// See [`Partition::progress`].
    pub fn progress(&self) -> Option<Progress> {
        both!(self, machine => machine.progress())
    }

    /// See [`Partition::shared_hash`].
    pub fn shared_hash(&self) -> u64 {
        both!(self, machine => machine.shared_hash())
    }

    /// An entry that carries no command: only the position moves.
    pub fn skip(&mut self, index: LogIndex) {
        both!(self, machine => machine.apply(index, &Bytes::new(), &mut Vec::new()));
    }

    /// Applied index.
    pub fn applied(&self) -> LogIndex {
        both!(self, machine => machine.applied())
    }

    /// Replicated time.
    pub fn now(&self) -> Timestamp {
        both!(self, machine => machine.now())
    }

    /// When a timer is due.
    pub fn next_deadline(&self) -> Option<Timestamp> {
        both!(self, machine => machine.next_deadline())
    }

    /// Position of a stream.
    pub fn stream_applied(&self, stream: StreamId) -> StreamSeq {
        both!(self, machine => machine.stream_applied(stream))
    }

    /// Replies of a stream that are kept, after a position.
    pub fn stream_replies(&self, stream: StreamId, after: StreamSeq) -> Vec<(StreamSeq, Reply)> {
        both!(self, machine => {
            machine.stream_replies(stream, after).map(|(seq, reply)| (seq, reply.clone())).collect()
        })
    }

    /// Groups this one has commands for.
    pub fn outbox_destinations(&self) -> Vec<GroupId> {
        both!(self, machine => machine.outbox_destinations().collect())
    }

    /// Commands for a group, from a position on, up to about `bytes_max`.
    pub fn outbox(&self, to: GroupId, from: StreamSeq, bytes_max: usize) -> Vec<(StreamSeq, OutboxItem)> {
        let mut bytes = 0;
        both!(self, machine => {
            machine
                .outbox(to, from)
                .take_while(|(_, command)| {
                    let fits = bytes < bytes_max;
                    bytes += command.bytes();
                    fits
                })
                .collect()
        })
    }

    /// The last command for a group that may be sent; 0 for none.
    pub fn outbox_last(&self, to: GroupId) -> StreamSeq {
        both!(self, machine => machine.outbox_last(to))
    }

    /// What another group is known to have applied, and the last command for it, also while a backup holds the outboxes.
    pub fn outbox_span(&self, to: GroupId) -> (StreamSeq, StreamSeq) {
        both!(self, machine => machine.outbox_span(to))
    }

    /// The last commands for a group that hold something up.
    pub fn outbox_awaited(&self, to: GroupId) -> Awaited {
        both!(self, machine => machine.outbox_awaited(to))
    }

    /// Records changed since the last call.
    pub fn changes(&mut self) -> Changes {
        both!(self, machine => machine.changes())
    }

    /// About how many records [`Machine::changes`] would give.
    pub fn changed_records(&self) -> usize {
        both!(self, machine => machine.changed_records())
    }

    /// Whether a message of that entry is still referred to.
    pub fn live(&self, index: LogIndex) -> bool {
        both!(self, machine => machine.live(index))
    }

    /// Hash of the whole state.
    pub fn hash(&self) -> u64 {
        both!(self, machine => machine.hash())
    }
}
