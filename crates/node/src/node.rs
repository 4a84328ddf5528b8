//! A node: all its Raft groups, and everything it exchanges with its peers and its client connections.
//!
//! Owns: the groups, the streams into groups, leases, the barrier, deliveries, retained reads.
//! Does not: input or output. Call [`Node::step`] for each event, then [`Node::turn`] once for the batch, then
//! [`Node::poll_action`] until it is empty. `turn` again after new events, and without waiting for any while [`Node::has_work`].
//! Invariants: nothing that Raft wants persisted first is sent before `Event::Persisted`; events for a connection come
//! in order, `Connected` first.
//! Limits: see `limits`; [`Node::congested`] says when the shell must stop handing over requests.
//! See: ARCHITECTURE.md, docs/decisions/0006-threads-and-runtime.md.

mod barrier;
mod beat;
mod clients;
mod connection;
mod definitions;
mod deliver;
mod disk_watch;
mod explain;
mod flows;
mod fresh_lease;
mod leadership;
mod lease;
mod line;
mod lingering;
mod listing;
mod local_routes;
mod losses;
mod once;
mod operate;
mod parts;
mod placement;
mod retained;
mod retained_bounds;
mod route_sweep;
mod shares;
mod site;
mod status;
pub mod stored_rights;
mod streams;
mod subscribes;
mod times;
mod wills;

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use quorate_codec::TopicFilter;
use quorate_state::command::{AdvertisedListener, Command, Duty, RouteTarget};
use quorate_state::{
    CONTROL, ClusterConfig, ConnId, Control, Effect, GroupId, Incarnation, LogIndex, MessageRef, NodeId,
    Owner, Partition, PartitionConfig, SessionLimits,
};
use raft::eraftpb::{HardState, MessageType};

use crate::action::{Action, Note};
use crate::consensus::group::{Group, Heartbeat, Turn};
use crate::consensus::groups::Groups;
use crate::consensus::log::{GroupLog, GroupLogStart, LogSource, Position};
use crate::consensus::time::{ClockOrigin, GroupTime};
use crate::consensus::wire;
use crate::event::Event;
use crate::lease_requests::RequestNumber;
use crate::limits;
use crate::machine::Machine;
use crate::peer::{PeerMessage, RetainedWish};
use crate::site::SiteConfig;
use crate::stream::{NodeStream, OutboxStream, Report};

pub use explain::{ReplicaView, SessionView};
pub use listing::{
    BacklogOrder, BacklogRow, GroupPlace, RetainedRow, SessionFilter, SessionRow, Slice, SubscriptionFilter,
    SubscriptionKey, SubscriptionRow,
};
pub use operate::{HeldConnection, Operation, OperationNumber};
pub use site::{ArbiterState, OtherSite, Piece, RestEntries, SiteStatus, Wish};
pub use status::{Clause, GroupStatus, MembershipStatus, NodeDuty, NodeStatus};

use clients::Op;
use connection::Connections;
use deliver::DeliveryBatch;
use disk_watch::DiskWatch;
use fresh_lease::RoutedWill;
use lease::{Lease, LeaseTable};
use losses::Losses;
use placement::Changes;
use retained::{RetainedReads, Wanted};
use retained_bounds::RetainedBounds;
use times::WallClock;
use wills::Wills;

/// What a node must know of itself. Equal over restarts, but for the incarnation.
#[derive(Clone, Debug)]
pub struct NodeConfig {
    /// What it says of itself to control; `id` and `incarnation` are its identity.
    pub record: quorate_state::command::NodeRecord,
    /// Settings of the cluster, from its bootstrap.
    pub cluster: ClusterConfig,
    /// Settings of every partition; `group` is set per partition.
    pub partition: PartitionConfig,
    /// Where clients reach it.
    pub listeners: Vec<AdvertisedListener>,
    /// Seed for election jitter.
    pub seed: u64,
    /// Memory that it may hold.
    pub memory: MemoryShares,
    /// [`limits::COPIES_PER_STEP_MAX`]; tests take less, to reach it with few sessions.
    pub copies_per_step_max: u64,
    /// Set if the cluster is to be one of two sites.
    pub site: Option<SiteConfig>,
}

/// What a node may hold in memory of what is underway, in bytes. May differ between nodes and between starts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemoryShares {
    /// Commands for one group that are not applied.
    pub stream_bytes_max: usize,
    /// Commands for all groups together.
    pub streams_bytes_max: usize,
    /// Written entries of one group, kept for followers and subscribers.
    pub entries_bytes_max: usize,
    /// Entries of one group that are proposed and not committed.
    pub uncommitted_bytes_max: u64,
}

impl Default for MemoryShares {
    /// With memory in plenty.
    fn default() -> Self {
        MemoryShares {
            stream_bytes_max: limits::STREAM_BYTES_MAX,
            streams_bytes_max: usize::MAX,
            entries_bytes_max: limits::ENTRIES_IN_MEMORY_BYTES_MAX,
            uncommitted_bytes_max: limits::UNCOMMITTED_BYTES_MAX,
        }
    }
}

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

/// One node.
pub struct Node {
    /// Settings of this node and of its cluster.
    config: NodeConfig,
    /// This node's identity in the cluster.
    id: NodeId,
    /// The current run. It rises with each start, and after control has declared the node dead.
    incarnation: Incarnation,
    /// Reads entries and message bodies back from the log.
    source: Arc<dyn LogSource>,
    /// The local replicas: control, and the partitions placed here.
    groups: Groups,
    /// The output of the groups in the current pass.
    turn: Turn,
    /// Actions that the shell has not taken yet.
    actions: VecDeque<Action>,
    /// Messages from this node to itself, handled in the next pass.
    to_self: VecDeque<PeerMessage>,
    /// Nodes with a working link.
    peers_up: BTreeSet<NodeId>,
    /// This node's commands that are not applied yet, by destination.
    streams: BTreeMap<GroupId, NodeStream<Op>>,
    /// Requests that wait for their turn in those streams.
    line: line::Line,
    /// The partition that last used up the copies of a turn. Those after it come first in the next.
    copied_last: GroupId,
    /// As leader: how far each outbox is sent, by source and destination.
    outboxes: BTreeMap<(GroupId, GroupId), OutboxStream>,
    /// The last known leader of each group, used where this node has no voter.
    leader_hints: BTreeMap<GroupId, NodeId>,
    /// The clients connected here.
    connections: Connections,
    /// The search for routes that dead incarnations have left.
    route_sweep: route_sweep::RouteSweep,
    /// This node's lease from control. Without one it acknowledges nothing.
    lease: Lease,
    /// Up to which request for the lease the shell was last told that they are granted.
    granted_told: RequestNumber,
    /// Wills that wait for the grant of a request.
    wills_routed: VecDeque<(RequestNumber, RoutedWill)>,
    /// As leader of control: the leases of all nodes.
    lease_table: Option<LeaseTable>,
    /// The index of control that every live node has applied.
    barrier: LogIndex,
    /// Changes of the definitions that wait for it.
    definition_answers: definitions::Answers,
    flows: flows::Flows,
    identified: once::Identified,
    /// Nodes that are, or are about to be, declared lost.
    losses: Losses,
    /// Reads of retained messages for new subscriptions, and the leader's side of them.
    retained: RetainedReads,
    /// SUBSCRIBEs waiting to learn up to which index retained messages count.
    retained_bounds: RetainedBounds,
    /// Wills being published, and the connections that wait for them.
    wills: Wills,
    /// Wills became due in this pass.
    wills_due: bool,
    /// As leader: the deliveries of this pass, batched by receiving node.
    deliveries: BTreeMap<(NodeId, Incarnation, GroupId), DeliveryBatch>,
    pace: deliver::DeliveryPace,
    /// The groups that this node led at the end of the last pass.
    leads: BTreeSet<GroupId>,
    /// When placement was last checked.
    placed_at: Duration,
    /// Wall time, used only to measure how long the whole cluster was off.
    wall_clock: WallClock,
    /// Time of the event or turn that is being worked on.
    now: Duration,
    /// Ticks since the start.
    ticks: usize,
    beat: beat::Beat,
    /// Control has declared this incarnation dead, and the next has not started yet.
    renewing: bool,
    /// About to stop: it leads nothing from now on.
    leaving: bool,
    /// How the disk keeps up.
    disk: DiskWatch,
    /// What the shell was last told to be wanted of this node.
    duty_told: Duty,
    /// The level that the shell was last told.
    level_told: u32,
    /// The session limits that the shell was last told.
    limits_told: Option<SessionLimits>,
    /// The incarnation in which this node last told control of its listeners.
    listeners_told: Option<Incarnation>,
    /// Where the shell was last told that clients can go instead.
    elsewhere_told: Vec<AdvertisedListener>,
    /// Who is to lead each group, as control is now.
    preferred: BTreeMap<GroupId, NodeId>,
    /// What this node does about membership.
    changes: Changes,
    site: site::Site,
}

impl Node {
    /// A node that starts from what the shell recovered. `groups` must contain control.
    ///
    /// # Errors
    /// [`StartError`] when what was recovered does not fit together.
    pub fn new(
        config: NodeConfig,
        groups: Vec<RestoredGroup>,
        source: Arc<dyn LogSource>,
        now: Duration,
    ) -> Result<Node, StartError> {
        let mut node = Node {
            id: config.record.id,
            incarnation: config.record.incarnation,
            config,
            source,
            groups: Groups::default(),
            turn: Turn { ticket: 1, ..Turn::default() },
            actions: VecDeque::new(),
            to_self: VecDeque::new(),
            peers_up: BTreeSet::new(),
            streams: BTreeMap::new(),
            line: line::Line::default(),
            copied_last: CONTROL,
            outboxes: BTreeMap::new(),
            leader_hints: BTreeMap::new(),
            connections: Connections::default(),
            route_sweep: route_sweep::RouteSweep::default(),
            lease: Lease::default(),
            granted_told: RequestNumber::default(),
            wills_routed: VecDeque::new(),
            lease_table: None,
            barrier: LogIndex(0),
            definition_answers: definitions::Answers::default(),
            flows: flows::Flows::default(),
            identified: once::Identified::default(),
            losses: Losses::default(),
            retained: RetainedReads::default(),
            retained_bounds: RetainedBounds::default(),
            wills: Wills::default(),
            wills_due: false,
            deliveries: BTreeMap::new(),
            pace: deliver::DeliveryPace::default(),
            leads: BTreeSet::new(),
            placed_at: now,
            wall_clock: WallClock::default(),
            now,
            ticks: 0,
            beat: beat::Beat::new(now),
            renewing: false,
            leaving: false,
            disk: DiskWatch::default(),
            duty_told: Duty::Full,
            level_told: 0,
            limits_told: None,
            listeners_told: None,
            elsewhere_told: Vec::new(),
            preferred: BTreeMap::new(),
            changes: Changes::default(),
            site: site::Site::default(),
        };
        for restored in groups {
            let group = node.restore_group(restored)?;
            node.groups.insert(group);
        }
        node.announce();
        node.publish_routes();
        node.publish_definitions();
        node.publish_peers();
        node.heed_control();
        node.campaign_where_first();
        Ok(node)
    }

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
    fn adopt_groups(&mut self) {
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

    fn restore_group(&self, restored: RestoredGroup) -> Result<Group, StartError> {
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

    /// Takes one event in. Cheap: the work is done by [`Node::turn`].
    pub fn step(&mut self, event: Event, now: Duration) {
        self.now = now;
        self.beat.note(&event, now);
        match event {
            Event::Tick => self.tick(now),
            Event::WallClock(wall) => self.wall_clock.read(wall, now),
            Event::PeerUp(peer) => self.peer_up(peer),
            Event::PeerDown(peer) => self.peer_down(peer, now),
            Event::PeerRefused(peer) => self.peer_refused(peer, now),
            Event::Peer(from, message) => self.receive(from, message, now),
            Event::SiteUp(peer) => self.site_link(peer, true),
            Event::SiteDown(peer) => self.site_link(peer, false),
            Event::Site(from, message) => self.site_message(from, message),
            Event::Client(conn, request) => self.take_request(conn, request),
            Event::LeaseWanted(request) => self.lease.want(request),
            Event::Persisted(ticket) => {
                self.disk.done(ticket, now);
                for group in self.groups.awake_mut() {
                    group.persisted(ticket, &mut self.turn);
                }
            }
            Event::Checkpointed { group, index } => {
                if let Some(group) = self.groups.get_mut(&group) {
                    group.checkpointed(index);
                }
            }
            Event::CheckpointWanted(group) => {
                let action = self.groups.get_mut(&group).and_then(Group::take_checkpoint);
                self.actions.extend(action);
            }
            Event::Compacted { group, index, term } => {
                if let Some(group) = self.groups.get_mut(&group) {
                    group.compacted(Position { index: index.0, term });
                }
            }
            Event::SnapshotStaged { from, group, message } => {
                self.receive(from, PeerMessage::Raft(group, message), now);
            }
            Event::SnapshotInstalled { group, index, records } => self.installed(group, index, records),
            Event::SnapshotSent { to, group, delivered } => {
                if let Some(group) = self.groups.get_mut(&group) {
                    group.snapshot_sent(to, delivered);
                }
            }
            Event::GroupRemoved(group) => {
                self.changes.removing.remove(&group);
                self.adopt_groups();
            }
            Event::Incarnation(incarnation) => self.begin_incarnation(incarnation),
            Event::Join(record) => {
                let disk = record.disk;
                self.push(CONTROL, &Command::NodeJoin { node: *record }, Op::Join(disk));
            }
            Event::WillRouted { group, will, targets } => self.will_routed(group, will, targets),
            Event::WillDenied { group, will } => self.will_denied(group, will),
            Event::HandOversArrived(number) => self.hand_overs_arrived(number),
            Event::LogFull(full) => {
                self.disk.set_log_full(full);
                self.groups.wake_all();
            }
            Event::DiskLow(low) => self.disk.set_low(low),
            Event::Leave => self.leave(),
            Event::Operate { number, operation } => self.operate(number, operation),
        }
    }

    /// Does what the events of this batch made possible. What is left when that takes long is for the next turn: see
    /// [`Node::has_work`].
    pub fn turn(&mut self, now: Duration) {
        self.now = now;
        if self.connections.unrouted_is_due {
            self.route_resumed();
        }
        self.turn.copies_left = self.copies_per_step();
        // Each pass may hand this node messages to itself.
        for _ in 0..limits::PASSES_PER_TURN_MAX {
            self.move_line();
            self.send_streams(now);
            self.request_awaited_lease(now);
            self.deliver_to_self(now);
            self.propose(now);
            self.turn_site(now);
            self.start_rounds();
            self.move_barrier();
            let is_last = self.turn.copies_left == 0;
            self.collect(now);
            self.tell_time_news();
            self.finish_pass(now);
            if !self.has_work_for_a_pass() {
                // The other site is fed from entries that are applied.
                if self.config.site.is_none() {
                    self.groups.awake_mut().for_each(Group::trim_log);
                }
                self.groups.settle();
                break;
            }
            if is_last {
                break;
            }
        }
        self.connections.unrouted_is_due = !self.connections.unrouted.is_empty();
        self.tell_granted();
        self.emit();
    }

    /// Takes what Raft has ready, from control first, and from the partitions in rotation.
    fn collect(&mut self, now: Duration) {
        let (wall, last) = (self.wall_time_for_pass(), self.copied_last);
        for first in [true, false] {
            let is_next = |group: &&mut Group| first == (group.id() == CONTROL || group.id() > last);
            for group in self.groups.awake_mut().filter(is_next) {
                let had_copies = self.turn.copies_left > 0;
                group.collect(now, wall, &mut self.turn);
                if had_copies && self.turn.copies_left == 0 {
                    self.copied_last = group.id();
                }
            }
        }
    }

    /// Whether another turn would do something although nothing has happened since the last: the shell is to call it as soon as it has
    /// carried out the actions, and taken in what has come meanwhile.
    pub fn has_work(&self) -> bool {
        self.connections.unrouted_is_due || self.has_work_for_a_pass()
    }

    fn has_work_for_a_pass(&self) -> bool {
        !self.to_self.is_empty()
            || self.groups.awake().any(Group::has_work)
            || self.line_can_move()
            || self.streams_waiting(self.now)
            || self.proposals_waiting(self.now)
            || self.rounds_waiting()
            || self.lease_awaited(self.now)
            || self.wall_clock_is_new()
            || self.connections.subscribes.has_work()
            || self.retained_bounds.has_ready()
            || self.retained.has_work()
            || self.pace.has_work()
            || self.site_has_work()
    }

    /// The next thing for the shell to do.
    pub fn poll_action(&mut self) -> Option<Action> {
        self.actions.pop_front()
    }

    /// The next action if it is an [`Action::Route`], so that the shell can carry out a run of them under one lock.
    pub fn poll_route(&mut self) -> Option<(TopicFilter, RouteTarget, bool)> {
        match self.actions.pop_front()? {
            Action::Route { filter, target, added } => Some((filter, target, added)),
            other => {
                self.actions.push_front(other);
                None
            }
        }
    }

    /// Too much waits for groups to apply it: hand over no more client requests until this is false again.
    pub fn congested(&self) -> bool {
        let memory = &self.config.memory;
        let mut all = self.line.bytes();
        all >= memory.stream_bytes_max
            || self.streams.values().any(|stream| {
                all = all.saturating_add(stream.bytes());
                stream.bytes() >= memory.stream_bytes_max || all >= memory.streams_bytes_max
            })
    }

    /// Whether the shell was told to install a snapshot of the group and has not reported that it did.
    pub fn is_installing(&self, group: GroupId) -> bool {
        self.groups.get(&group).is_some_and(Group::is_installing)
    }

    /// Whether a message in that entry is still referred to: its body must survive when the log is shortened.
    pub fn live(&self, group: GroupId, index: LogIndex) -> bool {
        self.groups.get(&group).is_some_and(|group| group.machine().live(index))
    }

    /// Index that the durable checkpoint of a group covers: the log may be shortened up to there.
    pub fn checkpointed(&self, group: GroupId) -> LogIndex {
        self.groups.get(&group).map_or(LogIndex(0), |group| LogIndex(group.checkpoint().index))
    }

    /// Identity.
    pub fn id(&self) -> NodeId {
        self.id
    }

    /// Incarnation.
    pub fn incarnation(&self) -> Incarnation {
        self.incarnation
    }

    fn control(&self) -> Option<&Control> {
        self.groups.get(&CONTROL)?.machine().control()
    }

    fn send(&mut self, to: NodeId, message: PeerMessage) {
        if to == self.id {
            self.to_self.push_back(message);
        } else if self.peers_up.contains(&to) {
            self.actions.push_back(Action::Send(to, message));
        }
    }

    fn client(&mut self, conn: ConnId, event: crate::edge::ClientEvent) {
        self.actions.push_back(Action::Client(conn, event));
    }

    fn deliver_to_self(&mut self, now: Duration) {
        while let Some(message) = self.to_self.pop_front() {
            self.receive(self.id, message, now);
        }
    }

    fn receive(&mut self, from: NodeId, message: PeerMessage, now: Duration) {
        match message {
            PeerMessage::Raft(group, mut message) => {
                if group == CONTROL {
                    self.heed_leader(from, &mut message);
                }
                if group == CONTROL && message.get_msg_type() == MessageType::MsgRequestPreVote {
                    self.tell_nodes(from);
                }
                let Some(group) = self.groups.get_mut(&group) else { return };
                if from != self.id {
                    group.note_shown(from, &message);
                }
                match group.lacks_acknowledged(&message) {
                    Some((entry, last)) => self.actions.push_back(Action::Lost(format!(
                        "node {} counts on entry {entry} of group {} here, and the log ends at {last}: entries that were \
                         acknowledged are gone",
                        from.0,
                        group.id()
                    ))),
                    // Raft sends again what got lost.
                    None if self.disk.is_log_full() && has_entries(&message) => (),
                    None => group.receive(*message, self.now),
                }
            }
            PeerMessage::StreamAppend { group, stream, first, confirmed, commands } => {
                let piece = crate::stream::Piece { first, confirmed, commands };
                self.stream_append(from, group, stream, piece);
            }
            PeerMessage::StreamApplied { group, stream, after, applied, replies } => {
                let report = Report { after, applied, replies };
                self.stream_applied(from, group, stream, report, now);
            }
            PeerMessage::StreamReject { group, stream, expected, leader } => {
                self.stream_rejected(from, group, stream, expected, leader, now);
            }
            PeerMessage::Deliver { group, incarnation, items } => {
                self.deliver_here(from, group, incarnation, items)
            }
            PeerMessage::Resync { group, session, from: seq } => {
                self.resync_session(from, group, session, seq)
            }
            PeerMessage::CloseConn { incarnation, conn, reason } => {
                self.close_for_peer(from, incarnation, conn, reason);
            }
            PeerMessage::ConnClosed { incarnation, conn } => {
                self.previous_ended(Owner { node: from, incarnation, conn })
            }
            PeerMessage::LeaseRequest { incarnation, number, applied, confirms } => {
                self.lease_asked(lease::Request { node: from, incarnation, number }, applied, confirms);
            }
            PeerMessage::LeaseGrant { incarnation, number } => self.lease_granted(incarnation, number),
            PeerMessage::ControlApplied(applied) => {
                if let Some(table) = &mut self.lease_table {
                    table.applied_to(from, applied);
                }
            }
            PeerMessage::Barrier(index) => self.barrier_moved(index),
            PeerMessage::RetainedQuery { group, query, filter, after, until } => {
                let wish = RetainedWish { filter, until };
                self.retained_asked(from, group, query, Wanted::Page(wish, after));
            }
            PeerMessage::RetainedRead { group, query, filters, after, room } => {
                self.retained_asked(from, group, query, Wanted::Batch { filters, after, room });
            }
            PeerMessage::RetainedFound { query, found } => self.retained_found(query, found, now),
            PeerMessage::RetainedBoundQuery { group, query, filters, confirms } => {
                self.bound_asked((from, query), group, filters, confirms);
            }
            PeerMessage::RetainedBound { query, index } => self.retained_bound(query, index),
            PeerMessage::RetainedPage { query, messages, next } => {
                self.retained_page(query, messages, next, now);
            }
            // Direct messages never pass through the node: the shell hands them to `Routing`.
            PeerMessage::DiskUnfit => self.disk.heard_unfit(from, now),
            PeerMessage::Nodes { index, nodes } => self.nodes_told(index, nodes),
            PeerMessage::Site(word) => self.site_word(from, word),
            PeerMessage::Times(times) => self.times_told(from, times),
            PeerMessage::Forward(_)
            | PeerMessage::ForwardShared { .. }
            | PeerMessage::Mark { .. }
            | PeerMessage::MarkAnswer { .. } => {}
            // Nor do the counters of a node, and what the shells ask each other.
            PeerMessage::Counters { .. }
            | PeerMessage::Inquiry { .. }
            | PeerMessage::InquiryAnswer { .. } => {}
        }
    }

    fn tick(&mut self, now: Duration) {
        self.ticks += 1;
        let misses_leader = |group: &Group| !group.is_leading() && group.misses_heartbeat();
        if self.ticks.is_multiple_of(limits::ELECTION_TICKS) || self.groups.values().any(misses_leader) {
            self.note_heirs();
        }
        let heartbeat = self.beat.tick(now);
        for group in self.groups.values_mut() {
            group.tick(heartbeat, now);
        }
        self.tick_rest(now);
        self.streams.values_mut().for_each(NodeStream::hurry);
        self.tick_local_routes(now);
        self.tick_route_sweep();
        self.tick_lease(heartbeat != Heartbeat::None, now);
        self.tick_retained(now);
        self.tick_bounds(now);
        self.tick_releases();
        self.tick_flows();
        self.tick_identified();
        self.route_wills(now);
        self.tick_wills(now);
        self.tick_placement(now);
        self.tick_disk(now);
        self.tick_times(now);
        self.tick_site(now);
        self.tick_outboxes();
        self.tick_checkpoints();
    }

    fn tick_checkpoints(&mut self) {
        let mut bytes = 0;
        for group in self.groups.values_mut().filter(|group| group.checkpoint_due()) {
            let action = group.take_checkpoint();
            if let Some(Action::Checkpoint { changes, .. }) = &action {
                bytes += changes
                    .iter()
                    .map(|(key, value)| key.len() + value.as_ref().map_or(0, Vec::len))
                    .sum::<usize>();
            }
            self.actions.extend(action);
            if bytes >= limits::CHECKPOINT_BYTES_PER_TICK_MAX {
                break;
            }
        }
    }

    fn peer_up(&mut self, peer: NodeId) {
        self.peers_up.insert(peer);
        self.losses.link_is_up(peer);
        self.tell_times(peer);
        self.link_reset(peer);
        self.resync_node(peer);
        self.ask_previous_again(peer);
    }

    fn peer_down(&mut self, peer: NodeId, now: Duration) {
        self.note_heirs();
        self.peers_up.remove(&peer);
        self.link_reset(peer);
        let ranks = self.groups.values().map(|group| self.election_rank(group, peer)).collect::<Vec<_>>();
        for (group, rank) in self.groups.values_mut().zip(ranks) {
            group.peer_unreachable(peer);
            group.leader_lost(peer, limits::TICK * rank, now);
        }
    }

    /// What was underway to or from the peer is lost: streams go back, the peer is told again.
    fn link_reset(&mut self, peer: NodeId) {
        let led: Vec<GroupId> =
            self.streams.keys().copied().filter(|group| self.leader_of(*group) == Some(peer)).collect();
        for group in led {
            if let Some(stream) = self.streams.get_mut(&group) {
                stream.rewind();
            }
        }
        for outbox in self.outboxes.values_mut() {
            outbox.rewind();
        }
        for group in self.groups.values_mut() {
            if let Some(leading) = group.leading() {
                leading.intake.forget_told(peer);
            }
        }
    }

    fn finish_pass(&mut self, now: Duration) {
        if let Some(reason) = self.turn.stop.take() {
            self.stop(&reason);
        }
        self.note_leadership(now);
        self.actions.extend(self.turn.notes.drain(..).map(Action::Note));
        let effects = std::mem::take(&mut self.turn.effects);
        for (group, effect) in effects {
            self.effect(group, effect);
        }
        self.resume_deliveries();
        self.flush_deliveries();
        if std::mem::take(&mut self.wills_due) {
            self.route_wills(now);
        }
        self.follow_hand_overs(now);
        for (group, round) in std::mem::take(&mut self.turn.reads) {
            self.round_done(group, round, now);
        }
        let applied: BTreeSet<GroupId> = std::mem::take(&mut self.turn.applied).into_iter().collect();
        for group in &applied {
            self.tell_applied(*group);
            self.site_applied(*group);
        }
        if applied.contains(&CONTROL) {
            self.control_applied();
        }
        self.answer_retained();
        self.move_subscribes(now);
        self.answer_definitions();
        self.answer_flows();
        self.resume_retained(now);
    }

    fn effect(&mut self, group: GroupId, effect: Effect) {
        let leading = self.groups.get(&group).is_some_and(Group::is_leading);
        match effect {
            // Told by `tell_applied`, from the state, so that none is forgotten.
            Effect::Reply { .. } => {}
            Effect::Deliver(deliver) if leading => self.deliver(group, deliver),
            Effect::Close { owner, reason, .. } if leading => self.close_displaced(owner, reason),
            Effect::WillsDue if leading => self.wills_due = true,
            Effect::WillsSettled { client } => self.wills_settled(group, client),
            Effect::Outbox { to } if leading && self.writes(group) => {
                self.outboxes.entry((group, to)).or_default();
            }
            Effect::HoldEnded if leading => {
                // What was confirmed meanwhile was not forgotten.
                self.outboxes
                    .iter_mut()
                    .filter(|((from, _), _)| *from == group)
                    .for_each(|(_, outbox)| outbox.keep_news());
            }
            Effect::Dropped { reason, count } if leading => {
                self.actions.push_back(Action::Dropped(reason, count));
            }
            Effect::FlowDropped { session, position } if leading => {
                self.flow_dropped(group, session, position)
            }
            Effect::Deliver(_)
            | Effect::FlowDropped { .. }
            | Effect::Close { .. }
            | Effect::WillsDue
            | Effect::Outbox { .. }
            | Effect::HoldEnded
            | Effect::Dropped { .. } => {}
            // Carried out when it was applied.
            Effect::Cut { .. } => {}
            Effect::RouteChanged { filter, target, added } => {
                self.actions.push_back(Action::Route { filter, target, added });
            }
            Effect::Defined(update) => self.actions.push_back(Action::Definitions(update)),
            Effect::Turned => self.turned(group),
            Effect::Replaced => {
                self.publish_routes();
                self.publish_definitions();
                self.heed_control();
            }
            Effect::MembershipChanged => {
                self.publish_peers();
                self.adopt_groups();
                self.heed_control();
            }
            Effect::NodeDown { node, incarnation } => self.node_down(node, incarnation),
        }
    }

    /// Leaderships that began or ended in this pass.
    fn note_leadership(&mut self, now: Duration) {
        if self.groups.awake().all(|group| group.is_leading() == self.leads.contains(&group.id()))
            && self.leads.iter().all(|id| self.groups.contains_key(id))
        {
            return;
        }
        let leads = self.groups.values().filter(|group| group.is_leading()).map(Group::id).collect();
        let before = std::mem::replace(&mut self.leads, leads);
        for group in before.difference(&self.leads.clone()) {
            self.outboxes.retain(|(from, _), _| from != group);
            self.retained.leadership_ended(*group);
            self.forget_site_work(*group);
            if *group == CONTROL {
                self.lease_table = None;
            }
            let term = self.groups.get(group).map_or(0, Group::term);
            self.actions.push_back(Action::Note(Note::NotLeading(*group, term)));
        }
        for group in self.leads.clone().difference(&before) {
            self.leadership_began(*group, now);
        }
    }

    fn leadership_began(&mut self, id: GroupId, now: Duration) {
        let Some(group) = self.groups.get(&id) else { return };
        let (term, handed_over) = (group.term(), group.was_handed_over());
        self.resume_outboxes(id);
        if id == CONTROL {
            self.lease_table = Some(LeaseTable::new(now));
            self.losses.leadership_began();
            self.review_routes();
            self.declare_lost(now);
            self.ask_site_lease_now(now);
        }
        self.announce_leadership(id);
        // What was sent to an earlier leadership of this node is lost with it.
        if let Some(stream) = self.streams.get_mut(&id) {
            stream.rewind();
        }
        self.outboxes.iter_mut().filter(|((_, to), _)| *to == id).for_each(|(_, outbox)| outbox.rewind());
        self.resync_group(id);
        self.actions.push_back(Action::Note(Note::Leading { group: id, term, handed_over }));
    }

    fn installed(&mut self, id: GroupId, index: LogIndex, records: Vec<(Bytes, Bytes)>) {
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

    fn stop(&mut self, reason: &str) {
        let advice = "if another node runs a newer version, install it here too";
        self.actions.push_back(Action::Stop(format!("{reason}; {advice}")));
    }

    /// Body of a message.
    fn body(&self, group: GroupId, message: MessageRef) -> Option<Bytes> {
        let data = self.groups.get(&group)?.body(message.index)?;
        let start = usize::try_from(message.offset).ok()?;
        let end = start.checked_add(usize::try_from(message.bytes).ok()?)?;
        (end <= data.len()).then(|| data.slice(start..end))
    }

    /// Hands over what this turn made: messages that may leave now, then what is to be written, then what must come
    /// after the writing.
    fn emit(&mut self) {
        let ticket = self.turn.ticket;
        let turn = std::mem::take(&mut self.turn);
        self.turn.ticket = ticket + 1;
        for (group, message) in turn.messages {
            let to = NodeId(message.to);
            if message.get_msg_type() == MessageType::MsgSnapshot {
                self.actions.push_back(Action::SendSnapshot { to, group, message: Box::new(message) });
            } else if wire::travels(message.get_msg_type()) {
                self.send(to, PeerMessage::Raft(group, Box::new(message)));
            }
        }
        if !turn.records.is_empty() || turn.sync {
            if turn.sync {
                self.disk.begun(ticket, self.now);
            }
            self.actions.push_back(Action::Persist { ticket, records: turn.records, sync: turn.sync });
        }
        self.actions.extend(turn.checkpoints);
        for (group, position) in turn.installs {
            let index = LogIndex(position.index);
            self.actions.push_back(Action::InstallSnapshot { group, index, term: position.term });
        }
        // A pass that ended the loop early may have left some of these: they stay for the next turn.
        self.turn.effects = turn.effects;
        self.turn.applied = turn.applied;
        self.turn.reads = turn.reads;
        self.turn.notes = turn.notes;
    }
}

/// Whether taking this message in adds to the log.
fn has_entries(message: &raft::eraftpb::Message) -> bool {
    message.get_msg_type() == MessageType::MsgAppend && !message.entries.is_empty()
}

#[cfg(test)]
mod tests;
