//! Where a node's replicas get their state: a new cluster, the disk, or a snapshot.
//!
//! Owns: the first state of each group. Does not: read files, or place groups; see `placement`.

use std::sync::Arc;

use bytes::Bytes;
use quorate_state::{CONTROL, ClusterConfig, Control, GroupId, LogIndex, NodeId, Partition, PartitionConfig};
use raft::eraftpb::HardState;

use super::Node;
use crate::consensus::group::Group;
use crate::consensus::log::{GroupLog, GroupLogStart, Position};
use crate::consensus::time::{ClockOrigin, GroupTime};
use crate::consensus::wire;
use crate::machine::Machine;

/// A group as recovered from disk, or as a new one begins.
#[derive(Debug)]
pub struct RestoredGroup {
    /// Group.
    pub group: GroupId,
    /// Term, vote and commit index.
    pub hard_state: (u64, u64, u64),
    /// Membership at the checkpoint, as `Action::Checkpoint` gave it.
    pub conf_state: Bytes,
    /// Checkpoint.
    pub checkpoint: Position,
    /// The log begins after this position.
    pub start: Position,
    /// Last index in the log.
    pub last: LogIndex,
    /// What the others knew to be committed when this node started: it elects nobody who lacks it. The first position when nobody
    /// could say.
    pub committed_elsewhere: Position,
    /// What this node last wrote of its wall clock, if the state is its own.
    pub clock_origin: Option<ClockOrigin>,
    /// Records of the checkpoint.
    pub records: Vec<(Bytes, Bytes)>,
}

impl RestoredGroup {
    /// A replica that has yet to get its first snapshot: it belongs to no membership and never votes for itself.
    pub fn empty(group: GroupId) -> Self {
        let mut conf_state = bytes::BytesMut::new();
        wire::encode_conf_state(&raft::eraftpb::ConfState::default(), &mut conf_state);
        RestoredGroup {
            group,
            hard_state: (0, 0, 0),
            conf_state: conf_state.freeze(),
            checkpoint: Position::default(),
            start: Position::default(),
            last: LogIndex(0),
            committed_elsewhere: Position::default(),
            clock_origin: None,
            records: Vec::new(),
        }
    }
}

/// A node cannot start from what was recovered.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The membership of a checkpoint does not decode.
    #[error("membership of group {group} in its checkpoint: {source}")]
    Membership {
        /// Group.
        group: GroupId,
        /// Cause.
        source: crate::bytes_io::Malformed,
    },
    /// The records of a checkpoint do not decode.
    #[error("checkpoint of group {group}: {source}")]
    Checkpoint {
        /// Group.
        group: GroupId,
        /// Cause.
        source: quorate_state::RestoreError,
    },
    /// The consensus engine refuses the group's start.
    #[error("group {group}: {source}")]
    Raft {
        /// Group.
        group: GroupId,
        /// Cause.
        source: raft::Error,
    },
}

impl Node {
    /// The first state of every group that `me` has a replica of, in a cluster that starts now with these nodes. The
    /// shell makes it durable as a checkpoint before [`Node::new`].
    pub fn bootstrap_groups(
        cluster: &ClusterConfig,
        partition: &PartitionConfig,
        nodes: &[quorate_state::command::NodeRecord],
        me: NodeId,
    ) -> Vec<RestoredGroup> {
        Node::first_groups(&Control::bootstrap(cluster.clone(), nodes), partition, me)
    }

    /// As [`Node::bootstrap_groups`], from the first state of control.
    pub fn first_groups(control: &Control, partition: &PartitionConfig, me: NodeId) -> Vec<RestoredGroup> {
        let cluster = control.config();
        let mut groups = Vec::new();
        for number in 0..=cluster.partitions {
            let group = GroupId(number);
            let voters = control.placement(group);
            if !voters.contains(&me) {
                continue;
            }
            let records: Vec<(Bytes, Bytes)> = if group == CONTROL {
                control.records().map(|(key, value)| (key.into(), value.into())).collect()
            } else {
                let config = PartitionConfig { group, partitions: cluster.partitions, ..partition.clone() };
                Partition::new(config).records().map(|(key, value)| (key.into(), value.into())).collect()
            };
            let conf_state = Node::first_membership(voters);
            let first = Position { index: 1, term: 1 };
            groups.push(RestoredGroup {
                group,
                hard_state: (1, 0, 1),
                conf_state,
                checkpoint: first,
                start: first,
                last: LogIndex(1),
                committed_elsewhere: Position::default(),
                clock_origin: None,
                records,
            });
        }
        groups
    }

    /// The membership of a group with these voters and nobody else, encoded: what the first checkpoint of a group names.
    #[must_use]
    pub fn first_membership(voters: &[NodeId]) -> Bytes {
        let members = raft::eraftpb::ConfState {
            voters: voters.iter().map(|node| node.0).collect(),
            ..Default::default()
        };
        let mut encoded = bytes::BytesMut::new();
        wire::encode_conf_state(&members, &mut encoded);
        encoded.freeze()
    }

    /// Makes a replica, empty until its first snapshot, of every group that is placed here and not here yet.
    pub(super) fn adopt_groups(&mut self) {
        let Some(control) = self.control() else { return };
        let placed: Vec<GroupId> = (0..=control.config().partitions)
            .map(GroupId)
            .filter(|group| control.placement(*group).contains(&self.id) && !self.groups.contains_key(group))
            .filter(|group| !self.changes.removing.contains(group))
            .collect();
        for group in placed {
            if let Ok(group) = self.restore_group(RestoredGroup::empty(group)) {
                self.groups.insert(group);
            }
        }
    }

    pub(super) fn restore_group(&self, restored: RestoredGroup) -> Result<Group, StartError> {
        let group = restored.group;
        let members = wire::decode_conf_state(restored.conf_state)
            .map_err(|source| StartError::Membership { group, source })?;
        let applied = LogIndex(restored.checkpoint.index);
        let machine =
            Machine::restore(group, &self.config.cluster, &self.config.partition, applied, restored.records)
                .map_err(|source| StartError::Checkpoint { group, source })?;
        let (term, vote, commit) = restored.hard_state;
        let hard_state = HardState {
            term: term.max(restored.checkpoint.term),
            vote,
            commit: commit.max(restored.checkpoint.index).min(restored.last.0.max(restored.start.index)),
            ..HardState::default()
        };
        let start = GroupLogStart {
            hard_state,
            start: restored.start,
            last: restored.last.0,
            checkpoint: restored.checkpoint,
            conf_state: members.clone(),
        };
        let memory = &self.config.memory;
        let log = GroupLog::new(group, Arc::clone(&self.source), start, memory.entries_bytes_max);
        let (seed, uncommitted) = (self.config.seed, memory.uncommitted_bytes_max);
        let time = GroupTime::new(machine.now(), restored.clock_origin, self.now);
        let mut started = Group::new(group, self.id, log, (machine, time), members, seed, uncommitted)
            .map_err(|source| StartError::Raft { group, source })?;
        started.elect_none_without(restored.committed_elsewhere);
        Ok(started)
    }

    pub(super) fn installed(&mut self, id: GroupId, index: LogIndex, records: Vec<(Bytes, Bytes)>) {
        let restored = Machine::restore(id, &self.config.cluster, &self.config.partition, index, records);
        let machine = match restored {
            Ok(machine) => machine,
            Err(error) => return self.stop(&format!("the snapshot of group {id} cannot be read: {error}")),
        };
        let Some(group) = self.groups.get_mut(&id) else { return };
        group.installed(machine, &mut self.turn);
        self.turn.applied.push(id);
        if id == CONTROL {
            self.publish_routes();
            self.publish_definitions();
            self.publish_peers();
            self.adopt_groups();
            self.heed_control();
            self.previous_owners_rechecked();
        }
    }
}
