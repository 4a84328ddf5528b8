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
mod early_routes;
mod explain;
mod flows;
mod fresh_lease;
mod leadership;
mod lease;
mod line;
mod lingering;
mod listing;
mod load;
mod local_routes;
mod losses;
mod once;
mod operate;
mod parts;
mod peers;
mod placement;
mod replicas;
mod reports;
mod retained;
mod retained_bounds;
mod retained_flush;
mod route_families;
mod route_sweep;
mod shares;
mod site;
mod standbys;
mod status;
pub mod stored_rights;
mod streams;
mod subscribes;
mod times;
mod turn;
mod unhurried_retains;
mod wills;

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use quorate_codec::TopicFilter;
use quorate_state::command::{AdvertisedListener, Command, Duty, RouteTarget};
use quorate_state::{
    CONTROL, ClusterConfig, ConnId, Control, GroupId, Incarnation, LogIndex, MessageRef, NodeId,
    PartitionConfig, SessionLimits,
};

use crate::action::Action;
use crate::consensus::group::{Group, Heartbeat, Turn};
use crate::consensus::groups::Groups;
use crate::consensus::log::{LogSource, Position};
use crate::event::Event;
use crate::lease_requests::RequestNumber;
use crate::limits;
use crate::peer::PeerMessage;
use crate::send_windows::SendWindows;
use crate::site::SiteConfig;
use crate::stream::{NodeStream, OutboxStream};

pub use explain::{ReplicaView, SessionView};
pub use listing::{
    BacklogOrder, BacklogRow, GroupPlace, RetainedRow, SessionFilter, SessionRow, Slice, SubscriptionFilter,
    SubscriptionKey, SubscriptionRow,
};
pub use operate::{HeldConnection, Operation, OperationNumber};
pub use replicas::{RestoredGroup, StartError};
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
use retained::RetainedReads;
use retained_bounds::RetainedBounds;
use retained_flush::{FlushQuestions, Flushes, OutboxFlushes};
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
    /// [`limits::FAMILY_ROUTES_MAX`], or less for the same reason.
    pub family_routes_max: usize,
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
    /// Each kind of traffic in the queue of a link; at least 1.
    pub send_window_bytes: usize,
    /// Messages of partitions that connections have not written to their sockets.
    pub deliveries_bytes_max: usize,
}

impl Default for MemoryShares {
    /// With memory in plenty.
    fn default() -> Self {
        MemoryShares {
            stream_bytes_max: limits::STREAM_BYTES_MAX,
            streams_bytes_max: usize::MAX,
            entries_bytes_max: limits::ENTRIES_IN_MEMORY_BYTES_MAX,
            uncommitted_bytes_max: limits::UNCOMMITTED_BYTES_MAX,
            send_window_bytes: limits::SEND_WINDOW_BYTES,
            deliveries_bytes_max: usize::MAX,
        }
    }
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
    /// The last turn left no work for another pass, and nothing has happened since.
    is_settled: bool,
    /// Actions that the shell has not taken yet.
    actions: VecDeque<Action>,
    /// Messages from this node to itself, handled in the next pass.
    to_self: VecDeque<PeerMessage>,
    /// Nodes with a working link.
    peers_up: BTreeSet<NodeId>,
    /// How much more their links may be given.
    windows: SendWindows,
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
    standbys: standbys::Standbys,
    identified: once::Identified,
    /// Nodes that are, or are about to be, declared lost.
    losses: Losses,
    /// Reads of retained messages for new subscriptions, and the leader's side of them.
    retained: RetainedReads,
    /// SUBSCRIBEs waiting to learn up to which index retained messages count.
    retained_bounds: RetainedBounds,
    /// SUBSCRIBEs waiting for retained messages that were routed without them.
    flushes: Flushes,
    /// The other side of those waits.
    flush_questions: FlushQuestions,
    outbox_flushes: OutboxFlushes,
    unhurried_retains: unhurried_retains::UnhurriedRetains,
    /// Wills being published, and the connections that wait for them.
    wills: Wills,
    /// Wills became due in this pass.
    wills_due: bool,
    /// As leader: the deliveries of this pass, batched by receiving node.
    deliveries: BTreeMap<(NodeId, Incarnation, GroupId), DeliveryBatch>,
    pace: deliver::DeliveryPace,
    /// The memory of deliveries for this node's connections, and those that had no room in it.
    allowance: deliver::Allowance,
    /// As leader: the deliveries that nodes have asked for again.
    pulls: deliver::WaitingPulls,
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
            allowance: deliver::Allowance::new(config.memory.deliveries_bytes_max),
            windows: SendWindows::new(config.record.id, config.memory.send_window_bytes),
            id: config.record.id,
            incarnation: config.record.incarnation,
            config,
            source,
            groups: Groups::default(),
            turn: Turn { ticket: 1, ..Turn::default() },
            is_settled: false,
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
            standbys: standbys::Standbys::default(),
            identified: once::Identified::default(),
            losses: Losses::default(),
            retained: RetainedReads::default(),
            retained_bounds: RetainedBounds::default(),
            flushes: Flushes::default(),
            flush_questions: FlushQuestions::default(),
            outbox_flushes: OutboxFlushes::default(),
            unhurried_retains: unhurried_retains::UnhurriedRetains::default(),
            wills: Wills::default(),
            wills_due: false,
            deliveries: BTreeMap::new(),
            pace: deliver::DeliveryPace::default(),
            pulls: deliver::WaitingPulls::default(),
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

    /// Takes one event in. Cheap: the work is done by [`Node::turn`].
    pub fn step(&mut self, event: Event, now: Duration) {
        (self.now, self.is_settled) = (now, false);
        self.beat.note(&event, now);
        match event {
            Event::Tick => self.tick(now),
            Event::SpareMemory(bytes) => self.allowance.set_spare(bytes),
            Event::WallClock(wall) => self.wall_clock_read(wall),
            Event::PeerUp(peer) => self.peer_up(peer),
            Event::PeerDown(peer) => self.peer_down(peer, now),
            Event::PeerRefused(peer) => self.peer_refused(peer, now),
            Event::LinkDrained(peer) => self.link_drained(peer),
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
            Event::WillRouted { group, will, targets, retain } => {
                self.will_routed(RoutedWill { group, will, targets, retain })
            }
            Event::WillDenied { group, will } => self.will_denied(group, will),
            Event::HandOversArrived(number) => self.hand_overs_arrived(number),
            Event::RetainsCut { from, query, cut } => self.flush_questions.cut((from, query), cut),
            Event::LogFull(full) => {
                self.disk.set_log_full(full);
                self.groups.wake_all();
            }
            Event::DiskLow(low) => self.disk.set_low(low),
            Event::Leave => self.leave(),
            Event::Operate { number, operation } => self.operate(number, operation),
        }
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

    fn tick(&mut self, now: Duration) {
        self.ticks += 1;
        let beat_period = self.beat_period();
        let heartbeat = self.beat.tick(beat_period, now);
        let misses_leader = |group: &Group| !group.is_leading() && group.misses_heartbeat();
        let heirs_are_due = self.rests_until().is_none() && self.ticks.is_multiple_of(limits::ELECTION_TICKS);
        if heirs_are_due || self.groups.values().any(misses_leader) {
            self.note_heirs();
        }
        self.groups.tick(heartbeat, now);
        let reviews = self.tick_rest(now);
        self.streams.values_mut().for_each(NodeStream::tick);
        self.tick_local_routes(now);
        self.tick_route_sweep();
        self.tick_lease(heartbeat != Heartbeat::None, beat_period, now);
        self.tick_retained(now);
        self.tick_unhurried_retains(now);
        self.tick_pulls(now);
        self.tick_bounds(now);
        self.tick_releases();
        self.tick_flows();
        self.tick_identified();
        self.tick_wills(now);
        self.tick_site(now);
        if reviews {
            self.review_groups(now);
        }
    }

    /// The chores that walk all groups. At rest they seldom find anything, because no state changes.
    fn review_groups(&mut self, now: Duration) {
        self.groups.wake_all();
        self.count_identified();
        self.route_wills(now);
        self.tick_placement(now);
        self.tick_disk(now);
        self.tick_times(now);
        self.tick_outboxes();
        self.review_standbys(now);
        self.tick_checkpoints();
    }

    fn tick_checkpoints(&mut self) {
        let mut bytes = 0;
        for group in self.groups.values_mut().filter(|group| group.checkpoint_due()) {
            let action = group.take_checkpoint();
            if let Some(Action::Checkpoint { changes, .. }) = &action {
                bytes += changes.bytes();
            }
            self.actions.extend(action);
            if bytes >= limits::CHECKPOINT_BYTES_PER_TICK_MAX {
                break;
            }
        }
    }

    fn stop(&mut self, reason: &str) {
        let advice = "if another node runs a newer version, install it here too";
        self.actions.push_back(Action::Stop(format!("{reason}; {advice}")));
    }

    /// Body of a message.
    fn body(&self, group: GroupId, message: MessageRef) -> Option<Bytes> {
        self.groups.get(&group)?.message(message)
    }
}

#[cfg(test)]
mod tests;
