//! The control group: which nodes there are, where the groups' replicas are to be, who wants which messages.
//!
//! Owns: node identities and their status, placement, the route table, the definitions, telling partitions of dead nodes.
//! Does not: notice that a node is dead (the leader's leases do) or choose a placement.
//! Invariants: a node identity is given once; an incarnation that was declared dead stays dead; a node that is not
//! live has no shared routes; every placement names known nodes that were not removed; no program takes part that does not
//! speak the level in use; draining a node leaves every group a majority of nodes in service.
//! Limits: none of its own; about 100 bytes per route. See: docs/formats/entry.md, docs/decisions/0031-duties-and-levels.md.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_codec::{Text, TopicFilter};

use crate::command::{AdvertisedListener, Command, Duty, NodeRecord};
use crate::config::SessionLimits;
use crate::definitions::{Definitions, Proposal};
use crate::dirty_keys::DirtyKeys;
use crate::effect::{Effect, Reply};
use crate::group_state::{Apply, GroupState, Place};
use crate::hash::partition_of_client;
use crate::ids::{CONTROL, GroupId, Incarnation, LogIndex, MessageRef, NodeId, Timestamp};
use crate::limits::LISTENERS_PER_NODE_MAX;
use crate::route_targets::RouteTargets;
use crate::site::{Standing, Takeover};
use crate::wire::Reader;

mod checkpoint;
mod history;
mod plan;
mod refound;
mod removal;
mod routes;
mod site;

pub use history::{Ancestor, History};
pub use removal::{MemberState, Move, RemovalState};

use removal::{Members, Wish};
pub use site::PASSIVE_SITE;

/// Why a node gets no identity: see [`Control::is_stranger`].
const STRANGER: &str = "the member of this name was at another peer address when it was last up, and may come back: if this machine is \
                        to take its place, tell the cluster with `quorate cluster replace NAME NAME`";

/// Voters per partition unless configured otherwise: survives the loss of one.
pub const REPLICATION_DEFAULT: u32 = 3;

/// The level that this program speaks: it reads and writes everything that clusters of this level and below write. It
/// grows with the first release whose commands or records an older program cannot read.
///
/// | level | since | what it brings |
/// |---|---|---|
/// | 1 | 0.1.0 | |
/// | 2 | 0.2.0 | `Command::NodeListeners`, `Command::Backup`, `Command::NodeRemove`, `Command::Members`, and their records; marks, and `Nodes`, on links between nodes |
/// | 3 | 0.3.0 | see the constants of this level |
pub const LEVEL: u32 = 3;

/// From this level on, control knows where clients reach each node.
pub const LISTENERS_LEVEL: u32 = 2;

/// From this level on, nodes know marks on the links between them.
pub const MARKS_LEVEL: u32 = 2;

/// From this level on, the leader of a group says after which command of a stream its replies begin.
pub const REPLIES_AFTER_LEVEL: u32 = 2;

/// The level from which on nodes tell each other that their disks are not fit to lead.
pub const DISK_UNFIT_LEVEL: u32 = 2;

/// The level from which on a node that looks for a leader of control is told who the nodes are.
pub const NODES_TOLD_LEVEL: u32 = 2;

/// From this level on the leader of control declares nodes lost by [`crate::LeaderCommand::NodeLost`].
pub const LEADER_LOST_LEVEL: u32 = 2;

/// From this level on, backups can be taken.
pub const BACKUP_LEVEL: u32 = 2;

/// From this level on, members can be removed, replicas move by themselves, and control knows who the members of groups are.
pub const MEMBERSHIP_LEVEL: u32 = 2;

/// From this level on, nodes read retained messages of a partition for several filters at once.
pub const RETAINED_BATCHES_LEVEL: u32 = 3;

/// From this level on, nodes take packets of clients that become frames above 16 MiB on the links between them.
pub const LARGE_PACKETS_LEVEL: u32 = 3;

/// From this level on, nobody takes the place of a member from another address unless an operator says so.
pub const PLACES_LEVEL: u32 = 3;

/// From this level on, wall clocks count for a time in which the whole cluster was off.
pub const CLOCKS_LEVEL: u32 = 3;

/// From this level on, a client's next connection waits for the wills of those before it, wills of connections that the cluster ended
/// wait for their clients, and the owner of a session is who proved it.
pub const WILLS_LEVEL: u32 = 3;

/// From this level on, operators can change the limits of sessions.
pub const LIMITS_LEVEL: u32 = 3;

/// From this level on, partitions know `Command::PurgeOffline` and `Command::PurgeRetained`.
pub const CONDITIONAL_PURGE_LEVEL: u32 = 3;

/// From this level on, operators can define users, roles and rules.
pub const DEFINITIONS_LEVEL: u32 = 3;

/// From this level on, sessions can have the positions of their messages, and a restored cluster knows its ancestors.
pub const POSITIONS_LEVEL: u32 = 3;

/// From this level on, a message can be taken only once by its identifier.
pub const ONCE_LEVEL: u32 = 3;

/// From this level on, a restore changes the packet identifiers of sessions; see [`crate::Partition::rewound_record`].
pub const REWIND_LEVEL: u32 = 3;

/// From this level on, a cluster can be one of two sites.
pub const SITES_LEVEL: u32 = 3;

/// From this level on, a node whose address refuses connections is declared lost before its lease has ended.
pub const REFUSED_LEVEL: u32 = 3;

/// From this level on, a request for a lease names its sender's term, and so confirms control's leader.
pub const CONFIRMING_REQUESTS_LEVEL: u32 = 3;

/// From this level on, partitions know `Command::Prefetch`.
pub const PREFETCH_LEVEL: u32 = 3;

/// From this level on, the routes of a dead incarnation stay until a node withdraws them.
pub const ROUTE_SWEEP_LEVEL: u32 = 3;

/// From this level on, a SUBSCRIBE waits for the retained messages that other nodes have routed without it.
pub const RETAINED_FLUSH_LEVEL: u32 = 3;

/// From this level on, a node may announce a partition's route while the partition still commits the subscription.
pub const EARLY_ROUTES_LEVEL: u32 = 3;

/// From this level on, a delivery may omit a message that is earlier in its frame, or in the receiver's log.
pub const OMITTED_MESSAGES_LEVEL: u32 = 3;

/// From this level on, a node can ask another to slow its publishers down.
pub const GIVE_WAY_LEVEL: u32 = 3;

/// From this level on, a node can ask for some of a session's deliveries again.
pub const PULLED_DELIVERIES_LEVEL: u32 = 3;

/// What is fixed when a cluster is bootstrapped.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClusterConfig {
    /// Random identity: nodes of other clusters are refused.
    pub cluster_id: [u8; 16],
    /// Name, for people.
    pub name: Text,
    /// Number of partitions; they are groups 1 to this.
    pub partitions: u32,
    /// Voters per partition, if there are as many nodes.
    pub replication: u32,
}

/// A group whose replicas are not where they should be.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PlacementViolation {
    /// Group.
    pub group: GroupId,
    /// What is wrong, and what would mend it.
    pub text: String,
}

/// What control holds a node for.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum NodeStatus {
    /// Has an identity and has not started since.
    Joining,
    /// Its incarnation holds a lease, as far as is known.
    Live,
    /// Its last incarnation was declared dead; it may come back with a higher one.
    Down,
    /// Gone for good; the identity is not used again.
    Removed,
}

#[derive(Clone, PartialEq, Debug)]
struct Node {
    record: NodeRecord,
    status: NodeStatus,
    /// The lost node of the same name that this one came for.
    replaces: Option<NodeId>,
    duty: Duty,
    duty_since: Timestamp,
}

impl Node {
    fn new(record: NodeRecord, replaces: Option<NodeId>) -> Node {
        let (duty, duty_since) = (Duty::Full, Timestamp::default());
        Node { record, status: NodeStatus::Joining, replaces, duty, duty_since }
    }

    /// Serves now, and an operator has not taken it out.
    fn is_in_service(&self) -> bool {
        self.status == NodeStatus::Live && !matches!(self.duty, Duty::Drain { .. })
    }
}

/// The replicated state of the control group.
#[derive(Clone, Debug)]
pub struct Control {
    pub(crate) state: GroupState,
    config: ClusterConfig,
    nodes: BTreeMap<NodeId, Node>,
    last_node: NodeId,
    /// In use by the cluster; 0 until every first node has said what it speaks.
    level: u32,
    /// What an operator has set in place of the limits that the cluster began with.
    limits: Option<SessionLimits>,
    placement: BTreeMap<GroupId, Vec<NodeId>>,
    routes: BTreeMap<TopicFilter, RouteTargets>,
    listeners: BTreeMap<NodeId, Vec<AdvertisedListener>>,
    /// Nodes that operators want gone.
    wishes: BTreeMap<NodeId, Wish>,
    /// Who the members of groups are, as their leaders told.
    members: BTreeMap<GroupId, Members>,
    definitions: Definitions,
    /// The parent first.
    ancestors: Vec<Ancestor>,
    /// Set unless the history is the one that the cluster was founded with.
    history: Option<History>,
    standing: Option<Standing>,
    /// While this site follows: the other site's own part of control.
    guest: Option<Box<Control>>,
    /// The guest is swapped in, for one entry.
    is_guest: bool,
    /// See [`Control::opening`].
    opening: Bytes,
    /// Ancestors, history, standing, guest or opening differ from the checkpoint.
    dirty_site: bool,
    dirty_nodes: BTreeSet<NodeId>,
    dirty_placement: BTreeSet<GroupId>,
    dirty_routes: DirtyKeys<TopicFilter>,
    dirty_listeners: BTreeSet<NodeId>,
    dirty_wishes: BTreeSet<NodeId>,
    dirty_members: BTreeSet<GroupId>,
    dirty_limits: bool,
}

impl Control {
    /// The state that every first node of a new cluster starts from, before the first entry. Control is placed on all
    /// nodes; each partition on all when there are no more than its replication, else on nodes in rotation. The nodes
    /// are joining until they say that they are up.
    #[must_use]
    pub fn bootstrap(config: ClusterConfig, nodes: &[NodeRecord]) -> Self {
        let mut control = Self::empty(config);
        for record in nodes {
            let node = Node::new(own_record(record), None);
            control.last_node = control.last_node.max(record.id);
            control.dirty_nodes.insert(record.id);
            control.nodes.insert(record.id, node);
        }
        let ids: Vec<NodeId> = control.nodes.keys().copied().collect();
        for group in 0..=control.config.partitions {
            let voters = initial_voters(GroupId(group), &ids, control.config.replication);
            control.dirty_placement.insert(GroupId(group));
            control.placement.insert(GroupId(group), voters);
        }
        control.state.moved = true;
        control
    }

    fn empty(config: ClusterConfig) -> Self {
        Self {
            state: GroupState::default(),
            config,
            nodes: BTreeMap::new(),
            last_node: NodeId(0),
            level: 0,
            limits: None,
            placement: BTreeMap::new(),
            routes: BTreeMap::new(),
            listeners: BTreeMap::new(),
            wishes: BTreeMap::new(),
            members: BTreeMap::new(),
            definitions: Definitions::default(),
            ancestors: Vec::new(),
            history: None,
            standing: None,
            guest: None,
            is_guest: false,
            opening: Bytes::new(),
            dirty_site: false,
            dirty_nodes: BTreeSet::new(),
            dirty_placement: BTreeSet::new(),
            dirty_routes: DirtyKeys::default(),
            dirty_listeners: BTreeSet::new(),
            dirty_wishes: BTreeSet::new(),
            dirty_members: BTreeSet::new(),
            dirty_limits: false,
        }
    }

    /// What was fixed at bootstrap.
    #[must_use]
    pub fn config(&self) -> &ClusterConfig {
        &self.config
    }

    /// All nodes that ever had an identity, in order of it.
    pub fn nodes(&self) -> impl Iterator<Item = (&NodeRecord, NodeStatus)> {
        self.nodes.values().map(|node| (&node.record, node.status))
    }

    /// A node.
    #[must_use]
    pub fn node(&self, node: NodeId) -> Option<(&NodeRecord, NodeStatus)> {
        self.nodes.get(&node).map(|node| (&node.record, node.status))
    }

    /// The lost node of the same name that a node came for: its replicas are to move to it.
    #[must_use]
    pub fn replaces(&self, node: NodeId) -> Option<NodeId> {
        self.nodes.get(&node).and_then(|node| node.replaces)
    }

    /// What an operator wants of a node, and since when by the cluster's time stamps.
    #[must_use]
    pub fn duty(&self, node: NodeId) -> (Duty, Timestamp) {
        self.nodes.get(&node).map_or_else(Default::default, |node| (node.duty, node.duty_since))
    }

    /// Where clients reach a node; empty while it has not said so.
    #[must_use]
    pub fn listeners(&self, node: NodeId) -> &[AdvertisedListener] {
        self.listeners.get(&node).map_or(&[], Vec::as_slice)
    }

    /// The level in use: what the cluster writes is what programs of this level can read.
    #[must_use]
    pub fn level(&self) -> u32 {
        self.level.max(1)
    }

    /// What an operator has set in place of the session limits that the cluster began with.
    #[must_use]
    pub fn limits(&self) -> Option<SessionLimits> {
        self.limits
    }

    /// What operators have defined.
    #[must_use]
    pub fn definitions(&self) -> &Definitions {
        &self.definitions
    }

    /// Why a node cannot be taken out of service; `None` when it can. Every group needs a majority of voters that serve
    /// without it.
    #[must_use]
    pub fn drain_refusal(&self, node: NodeId) -> Option<&'static str> {
        let Some(known) = self.nodes.get(&node).filter(|known| known.status != NodeStatus::Removed) else {
            return Some("there is no such node");
        };
        if matches!(known.duty, Duty::Drain { .. }) {
            return None;
        }
        let serves =
            |voter: &&NodeId| **voter != node && self.nodes.get(voter).is_some_and(Node::is_in_service);
        let short = |voters: &&Vec<NodeId>| {
            voters.contains(&node) && voters.iter().filter(serves).count() <= voters.len() / 2
        };
        let any = self.placement.values().find(short);
        any.map(|_| "a group would have no majority of nodes in service: bring the others back first")
    }

    /// Why the cluster cannot change to a level; `None` when it can.
    #[must_use]
    pub fn finalize_refusal(&self, level: u32) -> Option<&'static str> {
        let mut staying = self.nodes.values().filter(|node| node.status != NodeStatus::Removed);
        if level <= self.level() {
            Some("the level is in use already")
        } else if staying.any(|node| node.record.level < level) {
            Some("a node runs a program that does not speak the level: upgrade or remove it first")
        } else {
            None
        }
    }

    /// Where the replicas of groups are not as they should be: with fewer voters than the cluster wants, with one
    /// on a node that is down, or two in one zone. Each with what would mend it.
    #[must_use]
    pub fn placement_violations(&self) -> Vec<PlacementViolation> {
        let wanted = usize::try_from(self.config.replication).unwrap_or(usize::MAX);
        let zone = |node: &NodeId| {
            self.nodes.get(node).map(|node| node.record.zone.as_str()).filter(|zone| !zone.is_empty())
        };
        let staying = self.nodes.values().filter(|node| node.status != NodeStatus::Removed);
        let zones: BTreeSet<&str> = staying.clone().filter_map(|node| zone(&node.record.id)).collect();
        let mut violations = Vec::new();
        if staying.count() < 2 {
            // A single node is what somebody wanted.
            return violations;
        }
        // Control is on every node by rule.
        for (group, voters) in self.placement.iter().filter(|(group, _)| **group != CONTROL) {
            let mut say = |text| violations.push(PlacementViolation { group: *group, text });
            if voters.len() < wanted {
                say(format!("{} replicas of {wanted}: the cluster has too few nodes", voters.len()));
            }
            let down = voters.iter().filter_map(|voter| self.nodes.get(voter));
            for node in down.filter(|node| node.status == NodeStatus::Down) {
                say(format!("its replica on {} is down", node.record.name));
            }
            let mut taken = BTreeSet::new();
            let crowded: BTreeSet<&str> =
                voters.iter().filter_map(zone).filter(|zone| !taken.insert(*zone)).collect();
            for crowded in crowded {
                let need = if zones.len() < voters.len() {
                    format!("the nodes are in {} zones, and {} are needed", zones.len(), voters.len())
                } else {
                    "nodes of other zones could take them".to_owned()
                };
                say(format!("several replicas are in zone {crowded}: {need}"));
            }
        }
        violations
    }

    /// The identity that the next joining node will get.
    #[must_use]
    pub fn next_node_id(&self) -> NodeId {
        NodeId(self.last_node.0 + 1)
    }

    /// Where a group's replicas are to be; empty for an unknown group.
    #[must_use]
    pub fn placement(&self, group: GroupId) -> &[NodeId] {
        self.placement.get(&group).map_or(&[], Vec::as_slice)
    }

    /// Control has no timers but the end of a backup's hold.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Timestamp> {
        self.state.hold.ends()
    }

    /// Control refers to no bodies.
    #[must_use]
    pub fn live(&self, _index: LogIndex) -> bool {
        false
    }

    fn refuse(&mut self, place: Place, why: &'static str, effects: &mut Vec<Effect>) {
        self.state.reply(place, Reply::refused(why), effects);
    }

    fn node_up(&mut self, place: Place, record: &NodeRecord, effects: &mut Vec<Effect>) {
        let Some(known) = self.nodes.get(&record.id) else {
            return self.refuse(place, "the node has no identity in this cluster", effects);
        };
        let (status, before) = (known.status, known.record.incarnation);
        if status == NodeStatus::Removed {
            return self.refuse(place, "the node was removed", effects);
        }
        if known.record.disk != record.disk {
            return self.refuse(place, "the node's disk is not the one that joined", effects);
        }
        if record.level < self.level {
            return self.refuse(
                place,
                "the cluster uses a level that the node's program does not speak",
                effects,
            );
        }
        let is_dead = status == NodeStatus::Down && record.incarnation <= before;
        if record.incarnation < before || is_dead {
            return self.refuse(place, "the node's incarnation is over", effects);
        }
        if status == NodeStatus::Live && record.incarnation > before {
            self.declare_dead(record.id, before, effects);
        }
        if let Some(node) = self.nodes.get_mut(&record.id) {
            node.record = own_record(record);
            node.status = NodeStatus::Live;
        }
        self.dirty_nodes.insert(record.id);
        self.successor_came(record.id);
        self.begin_level();
        effects.push(Effect::MembershipChanged);
    }

    /// A new cluster uses the highest level that all its first nodes speak.
    fn begin_level(&mut self) {
        let lowest = self.nodes.values().map(|node| node.record.level).min();
        if let (0, Some(lowest @ 1..)) = (self.level, lowest) {
            self.level = lowest;
            self.state.moved = true;
        }
    }

    fn node_duty(&mut self, place: Place, id: NodeId, duty: Duty, effects: &mut Vec<Effect>) {
        let refusal = match duty {
            Duty::Drain { .. } => self.drain_refusal(id),
            Duty::Full | Duty::Follow => None,
        };
        if let Some(why) = refusal {
            return self.refuse(place, why, effects);
        }
        let now = self.state.now;
        let Some(node) = self.nodes.get_mut(&id).filter(|node| node.status != NodeStatus::Removed) else {
            return self.refuse(place, "there is no such node", effects);
        };
        if node.duty != duty {
            (node.duty, node.duty_since) = (duty, now);
            self.dirty_nodes.insert(id);
            effects.push(Effect::MembershipChanged);
        }
    }

    fn node_listeners(
        &mut self,
        place: Place,
        id: NodeId,
        listeners: &[AdvertisedListener],
        effects: &mut Vec<Effect>,
    ) {
        if self.level() < LISTENERS_LEVEL {
            return self.refuse(place, "the level in use does not know listeners", effects);
        }
        if listeners.len() > LISTENERS_PER_NODE_MAX {
            return self.refuse(place, "too many listeners", effects);
        }
        if self.nodes.get(&id).is_none_or(|node| node.status == NodeStatus::Removed) {
            return self.refuse(place, "there is no such node", effects);
        }
        if self.listeners(id) == listeners {
            return;
        }
        let own = |listener: &AdvertisedListener| AdvertisedListener {
            name: listener.name.copied(),
            address: listener.address.copied(),
        };
        self.listeners.insert(id, listeners.iter().map(own).collect());
        self.listeners.retain(|_, listeners| !listeners.is_empty());
        self.dirty_listeners.insert(id);
        effects.push(Effect::MembershipChanged);
    }

    fn finalize(&mut self, place: Place, level: u32, effects: &mut Vec<Effect>) {
        if let Some(why) = self.finalize_refusal(level) {
            return self.refuse(place, why, effects);
        }
        self.level = level;
        self.state.moved = true;
        effects.push(Effect::MembershipChanged);
    }

    fn set_limits(
        &mut self,
        place: Place,
        limits: SessionLimits,
        replaces: SessionLimits,
        effects: &mut Vec<Effect>,
    ) {
        if self.level() < LIMITS_LEVEL {
            return self.refuse(place, "the level in use does not know other limits", effects);
        }
        if self.limits.is_some_and(|current| current != replaces && current != limits) {
            return self.refuse(place, "another change of the limits came first: try again", effects);
        }
        if self.limits != Some(limits) {
            self.limits = Some(limits);
            self.dirty_limits = true;
            effects.push(Effect::MembershipChanged);
        }
        // Also when nothing is new here: whoever asks again gets what he asked for.
        for partition in 1..=self.config.partitions {
            self.state.post(GroupId(partition), &Command::SetLimits { limits, replaces });
        }
    }

    fn define(&mut self, place: Place, proposal: &Proposal, effects: &mut Vec<Effect>) {
        if self.level() < DEFINITIONS_LEVEL {
            return self.refuse(place, "the level in use does not know definitions", effects);
        }
        match self.definitions.apply(proposal) {
            Ok(update) => effects.extend(update.map(|update| Effect::Defined(Box::new(update)))),
            Err(why) => return self.refuse(place, why, effects),
        }
        for session in &proposal.flows {
            let home = partition_of_client(session.client_id.as_str(), self.config.partitions);
            self.state.post(home, &Command::SetFlow(Box::new(session.clone())));
        }
    }

    fn declare_lost(&mut self, id: NodeId, incarnation: Incarnation, effects: &mut Vec<Effect>) {
        let Some(node) = self.nodes.get_mut(&id) else { return };
        let is_up = matches!(node.status, NodeStatus::Live | NodeStatus::Joining);
        if !is_up || node.record.incarnation != incarnation {
            return;
        }
        node.status = NodeStatus::Down;
        self.dirty_nodes.insert(id);
        self.declare_dead(id, incarnation, effects);
        effects.push(Effect::MembershipChanged);
    }

    /// Takes everything from an incarnation, and tells the partitions.
    fn declare_dead(&mut self, node: NodeId, incarnation: Incarnation, effects: &mut Vec<Effect>) {
        self.state.streams.down(node, incarnation);
        self.drop_routes_to(node, effects);
        // The partitions of a standby know only the other site's nodes.
        if !self.follows() {
            for partition in 1..=self.config.partitions {
                self.state.post(GroupId(partition), &Command::NodeDown { node, incarnation });
            }
        }
        effects.push(Effect::NodeDown { node, incarnation });
    }

    fn node_join(&mut self, place: Place, record: &NodeRecord, effects: &mut Vec<Effect>) {
        let staying = || self.nodes.values().filter(|node| node.status != NodeStatus::Removed);
        if let Some(known) = staying().find(|node| node.record.disk == record.disk) {
            let node = known.record.id;
            return self.state.reply(place, Reply::Joined { node }, effects);
        }
        if record.level < self.level {
            return self.refuse(
                place,
                "the cluster uses a level that the node's program does not speak",
                effects,
            );
        }
        let same_name =
            staying().filter(|node| node.record.name == record.name).max_by_key(|node| node.record.id);
        if same_name.is_some_and(|node| node.status == NodeStatus::Live) {
            return self.refuse(place, "a live node has this name", effects);
        }
        if same_name.is_some_and(|node| self.is_stranger(node, record)) {
            return self.refuse(place, STRANGER, effects);
        }
        let replaces = same_name.map(|node| node.record.id);
        let id = self.next_node_id();
        let record = NodeRecord { id, ..own_record(record) };
        let mut node = Node::new(record, replaces);
        if let Some(replaced) = replaces.and_then(|replaced| self.nodes.get(&replaced)) {
            (node.duty, node.duty_since) = (replaced.duty, replaced.duty_since);
        }
        self.nodes.insert(id, node);
        self.last_node = id;
        self.dirty_nodes.insert(id);
        self.state.reply(place, Reply::Joined { node: id }, effects);
        effects.push(Effect::MembershipChanged);
    }

    /// Whether a disk that comes with the name of a member that is down comes from elsewhere, and no operator has called for it. It may be a
    /// machine with copied files, while the member is only started again.
    fn is_stranger(&self, member: &Node, record: &NodeRecord) -> bool {
        self.level >= PLACES_LEVEL
            && member.record.peer != record.peer
            && !self.is_replaced_by(member.record.id, &record.name)
    }

    fn place(&mut self, place: Place, group: GroupId, voters: Vec<NodeId>, effects: &mut Vec<Effect>) {
        if group.0 > self.config.partitions {
            return self.refuse(place, "there is no such group", effects);
        }
        let distinct: BTreeSet<NodeId> = voters.iter().copied().collect();
        if voters.is_empty() || distinct.len() != voters.len() {
            return self.refuse(place, "a placement names each voter once", effects);
        }
        let stays =
            |voter: &NodeId| self.nodes.get(voter).is_some_and(|node| node.status != NodeStatus::Removed);
        if !voters.iter().all(stays) {
            return self.refuse(place, "a voter is not a node of the cluster", effects);
        }
        if self.placement(group) != voters {
            self.placement.insert(group, voters);
            self.dirty_placement.insert(group);
            self.members_unknown(group);
            effects.push(Effect::MembershipChanged);
        }
    }

    fn node_forget(&mut self, place: Place, id: NodeId, effects: &mut Vec<Effect>) {
        let Some(node) = self.nodes.get(&id) else {
            return self.refuse(place, "the node has no identity in this cluster", effects);
        };
        if node.status == NodeStatus::Removed {
            return;
        }
        if self.placement.values().any(|voters| voters.contains(&id)) {
            return self.refuse(place, "the node is still to have replicas", effects);
        }
        if node.status != NodeStatus::Down && self.is_member_anywhere(id) {
            return self.refuse(place, "the node still has replicas", effects);
        }
        if node.status != NodeStatus::Down {
            self.declare_dead(id, node.record.incarnation, effects);
        }
        if let Some(node) = self.nodes.get_mut(&id) {
            node.status = NodeStatus::Removed;
        }
        if self.listeners.remove(&id).is_some() {
            self.dirty_listeners.insert(id);
        }
        if self.wishes.remove(&id).is_some() {
            self.dirty_wishes.insert(id);
        }
        self.dirty_nodes.insert(id);
        effects.push(Effect::MembershipChanged);
    }

    /// Panics when an invariant does not hold. For tests and the simulator.
    ///
    /// # Panics
    /// On a defect of this crate.
    pub fn check(&self) {
        assert!(self.nodes.keys().all(|node| *node <= self.last_node), "identities come from the counter");
        let stays =
            |node: &NodeId| self.nodes.get(node).is_some_and(|node| node.status != NodeStatus::Removed);
        assert!(self.placement.values().flatten().all(stays), "replicas are on nodes of the cluster");
        assert!(self.routes.values().all(|targets| !targets.is_empty()), "a filter without targets is gone");
        let kept: Vec<_> = self.nodes.values().filter(|node| node.status != NodeStatus::Removed).collect();
        let disks: BTreeSet<_> = kept.iter().map(|node| node.record.disk).collect();
        assert_eq!(disks.len(), kept.len(), "one identity per disk");
        assert!(self.wishes.keys().all(stays), "who is gone need not go");
    }
}

impl Apply for Control {
    fn group_state(&mut self) -> &mut GroupState {
        &mut self.state
    }

    fn advance(&mut self, _effects: &mut Vec<Effect>) {}

    fn released(&mut self, _messages: &[MessageRef], _effects: &mut Vec<Effect>) {}

    fn node_lost(&mut self, node: NodeId, incarnation: Incarnation, effects: &mut Vec<Effect>) {
        self.declare_lost(node, incarnation, effects);
    }

    fn taken_over(&mut self, takeover: &Takeover, effects: &mut Vec<Effect>) {
        self.take_over(takeover, effects);
    }

    fn first_alive(&self, _from: LogIndex) -> Option<LogIndex> {
        None
    }

    fn has_own_part(&self) -> bool {
        true
    }

    fn shares_entries(&self) -> bool {
        !self.follows()
    }

    fn command(&mut self, place: Place, command: Reader<'_>, effects: &mut Vec<Effect>) {
        let Ok(command) = Command::read(command) else {
            return self.refuse(place, "the command cannot be read", effects);
        };
        match command {
            Command::Define(_)
            | Command::Finalize { .. }
            | Command::SetLimits { .. }
            | Command::Backup { .. }
                if self.follows() =>
            {
                self.refuse(place, PASSIVE_SITE, effects);
            }
            Command::Site(command) => self.site_command(place, command, effects),
            Command::RouteAdd { filter, target } => self.route_add(&filter, target, effects),
            Command::RouteRemove { filter, target } => {
                self.route_withdraw(place.stream, &filter, target, effects)
            }
            Command::NodeUp { node } => self.node_up(place, &node, effects),
            Command::NodeJoin { node } => self.node_join(place, &node, effects),
            Command::NodeLost { node, incarnation } => self.declare_lost(node, incarnation, effects),
            Command::Place { group, voters } => self.place(place, group, voters, effects),
            Command::NodeForget { node } => self.node_forget(place, node, effects),
            Command::NodeDuty { node, duty } => self.node_duty(place, node, duty, effects),
            Command::NodeListeners { node, listeners } => {
                self.node_listeners(place, node, &listeners, effects);
            }
            Command::Define(proposal) => self.define(place, &proposal, effects),
            Command::Finalize { level } => self.finalize(place, level, effects),
            Command::SetLimits { limits, replaces } => self.set_limits(place, limits, replaces, effects),
            Command::NodeRemove { node, removal } => self.node_remove(place, node, &removal, effects),
            Command::Members { group, index, voters, learners } => {
                self.group_members(place, group, Members { index, voters, learners }, effects);
            }
            Command::Backup { backup, step } => self.state.backup(place, backup, step, effects),
            Command::Publish { .. }
            | Command::Forward { .. }
            | Command::PublishOnce { .. }
            | Command::PublishIdentified { .. }
            | Command::AskOutbox { .. }
            | Command::Recall { .. }
            | Command::Release { .. }
            | Command::Decline { .. }
            | Command::Prefetch { .. }
            | Command::PublishWill { .. }
            | Command::WillsHandedOver { .. }
            | Command::AwaitWills { .. }
            | Command::SentAway { .. }
            | Command::Receive { .. }
            | Command::Connect { .. }
            | Command::Disconnect { .. }
            | Command::Subscribe { .. }
            | Command::CheckRoute { .. }
            | Command::Unsubscribe { .. }
            | Command::Acknowledge { .. }
            | Command::Enqueue { .. }
            | Command::EnqueueShared { .. }
            | Command::DeferLive { .. }
            | Command::SetFlow(_)
            | Command::AwaitFlow { .. }
            | Command::FlowSeeded { .. }
            | Command::FlowNote { .. }
            | Command::TakeEvent { .. }
            | Command::ClaimMessage { .. }
            | Command::Purge { .. }
            | Command::PurgeOffline { .. }
            | Command::PurgeRetained { .. }
            | Command::PurgeOwned { .. }
            | Command::ShareJoin { .. }
            | Command::ShareOffline { .. }
            | Command::ShareLeave { .. }
            | Command::ShareConfirm { .. }
            | Command::ShareDeliver { .. }
            | Command::ShareSettled { .. }
            | Command::ShareReturn { .. }
            | Command::NodeDown { .. } => self.refuse(place, "not a command for control", effects),
        }
    }
}

/// The voters of a group in a new cluster of these nodes.
fn initial_voters(group: GroupId, nodes: &[NodeId], replication: u32) -> Vec<NodeId> {
    let wanted = usize::try_from(replication.max(1)).unwrap_or(usize::MAX);
    if group == CONTROL || nodes.len() <= wanted {
        return nodes.to_vec();
    }
    let first = usize::try_from(group.0 - 1).unwrap_or_default() % nodes.len();
    nodes.iter().cycle().skip(first).take(wanted).copied().collect()
}

/// A record that does not keep its entry in memory.
fn own_record(record: &NodeRecord) -> NodeRecord {
    NodeRecord {
        id: record.id,
        name: record.name.copied(),
        disk: record.disk,
        incarnation: record.incarnation,
        peer: record.peer.copied(),
        mqtt: record.mqtt.copied(),
        admin: record.admin.copied(),
        zone: record.zone.copied(),
        version: record.version.copied(),
        level: record.level,
    }
}

#[cfg(test)]
mod tests;
