//! Who receives a published message: the cluster's routes and the subscriptions of this node's connections.
//!
//! Owns: [`Routing`] (filter to partitions and nodes; filter to local connections).
//! Does not: deliver; decide what a partition does with its durable sessions.
//! Invariants: every change makes a new version, so that an answer of the current version is the current answer;
//! a connection receives one direct copy of a message however many of its subscriptions match; a durable session
//! receives directly only what its subscriptions lower to QoS 0, because its partition delivers the rest; nothing that was
//! forwarded before a session came to a connection reaches it there; answers do
//! not depend on the order in which routes were added.
//! Limits: about 100 bytes per distinct filter; the number of routes is bounded by
//! the cluster's sessions, the number of local subscriptions by `ClientConfig::subscriptions_max` per connection.
//! Spec: MQTT 5, 3.3.4, 3.8.3.1, 4.7. See: docs/decisions/0001-session-homed-partitions.md.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use quorate_codec::{QoS, SubscriptionOptions, TopicFilter};
use quorate_state::command::{RouteTarget, SubscribeFilter};
use quorate_state::small_map::SmallMap;
use quorate_state::topic_trie::TopicTrie;
use quorate_state::{ConnId, GroupId, Message, NodeId, PublishTarget, RouteTargets};

use crate::edge::{DirectDelivery, DirectMessage, LocalChange};
use crate::limits::RESUMED_AT_ONCE_MAX;
use crate::peer::PeerMessage;
use crate::pending_retain::{PendingRetain, PendingRetains, RetainCut};
use cache::LargeAnswers;
pub use cache::RouteCache;
use departed::Departed;
use resumed::Unindexed;
pub use route_match::{LocalMatch, RouteMatch};
use shares::{ByShare, Members};
pub use shares::{Draw, ShareDrops, ShareMatch};

mod cache;
mod departed;
mod resumed;
mod route_match;
mod shares;

/// Topics whose answer a publisher keeps. Most publish to a few topics; more only cost the match again. Worst case
/// about 64 KiB of topic names, and the answers.
pub const ROUTE_CACHE_TOPICS_MAX: usize = 64;

/// Number of the marks of a session that goes on with another connection. Connections count their own from 1.
const FENCE_MARK: u64 = 0;

/// What the marks of the node itself are for: whether the wills that it handed over have reached the others. Connections count
/// from 1.
pub const HAND_OVERS: ConnId = ConnId(0);

/// Home partition of a client's session, of `partitions` in all: the client identifier's stable hash decides, for
/// ever (`quorate_state::hash`).
#[must_use]
pub fn home_partition(client_id: &str, partitions: u32) -> GroupId {
    quorate_state::hash::partition_of_client(client_id, partitions)
}

/// Partition that holds a topic's retained message, of `partitions` in all: the topic's stable hash decides, for ever
/// (`quorate_state::hash`).
#[must_use]
pub fn retained_partition(topic: &str, partitions: u32) -> GroupId {
    quorate_state::hash::partition_of_topic(topic, partitions)
}

/// The routes as one node knows them. Shared by its connections, read mostly.
#[derive(Debug)]
pub struct Routing {
    me: NodeId,
    partitions: u32,
    version: u64,
    /// Targets per filter, never empty.
    routes: TopicTrie<RouteTargets>,
    /// Nodes whose routes are ignored.
    absent: Vec<NodeId>,
    /// Local subscriptions per filter, ordered by connection, one per connection, never empty.
    local: TopicTrie<SmallMap<ConnId, LocalSubscription>>,
    /// As `routes`, of shared subscriptions.
    share_routes: ByShare<RouteTargets>,
    /// As `local`, of shared subscriptions.
    share_members: Members,
    /// Messages handed over by [`Routing::hand_over`]: each has its own draw.
    handed_over: AtomicU64,
    /// Publishers add to it while they read the table.
    large_answers: Mutex<LargeAnswers>,
    /// As `large_answers`.
    retains: Mutex<PendingRetains>,
    /// Filters of each connection, so that its end takes them all out.
    filters: BTreeMap<ConnId, BTreeSet<TopicFilter>>,
    /// Subscriptions of resumed sessions that `local` and `filters` do not have yet.
    unindexed: BTreeMap<ConnId, Unindexed>,
    /// Subscriptions of closed connections that `local` still has.
    departed: Departed,
    /// Local subscriptions of transient sessions.
    transient: usize,
    /// Connections that take nothing yet that these nodes forward.
    fences: BTreeMap<ConnId, BTreeSet<NodeId>>,
    /// Connections that wait before they subscribe: the number of their marks, and the nodes that have not answered.
    marks: BTreeMap<ConnId, (u64, BTreeSet<NodeId>)>,
}

/// One subscription of one connection of this node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct LocalSubscription {
    conn: ConnId,
    /// Hash of the client identifier, for No Local.
    client: u64,
    qos: QoS,
    no_local: bool,
    retain_as_published: bool,
    identifier: Option<u32>,
    durable: bool,
}

impl LocalSubscription {
    fn new(conn: ConnId, subscription: &SubscribeFilter, client: u64, durable: bool) -> Self {
        let SubscriptionOptions { qos, no_local, retain_as_published, .. } = subscription.options;
        LocalSubscription {
            conn,
            client,
            qos,
            no_local,
            retain_as_published,
            identifier: subscription.identifier,
            durable,
        }
    }

    fn own(self, filter: TopicFilter) -> OwnSubscription {
        let LocalSubscription { qos, no_local, retain_as_published, identifier, .. } = self;
        OwnSubscription { filter, qos, no_local, retain_as_published, identifier }
    }
}

/// A subscription of a connection of this node, as the routing table has it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OwnSubscription {
    /// Topic filter.
    pub filter: TopicFilter,
    /// Granted QoS.
    pub qos: QoS,
    /// The client's own messages are left out.
    pub no_local: bool,
    /// The RETAIN flag is kept as published.
    pub retain_as_published: bool,
    /// Subscription identifier.
    pub identifier: Option<u32>,
}

impl Routing {
    /// No routes yet. `partitions` is the cluster's number of partitions.
    #[must_use]
    pub fn new(me: NodeId, partitions: u32) -> Routing {
        Routing {
            me,
            partitions,
            version: 0,
            routes: TopicTrie::new(),
            absent: Vec::new(),
            local: TopicTrie::new(),
            share_routes: ByShare::default(),
            share_members: Members::default(),
            handed_over: AtomicU64::new(0),
            large_answers: Mutex::default(),
            retains: Mutex::default(),
            filters: BTreeMap::new(),
            unindexed: BTreeMap::new(),
            departed: Departed::default(),
            transient: 0,
            fences: BTreeMap::new(),
            marks: BTreeMap::new(),
        }
    }

    /// Grows with every change. An answer is current while its version is this one.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Number of partitions of the cluster.
    #[must_use]
    pub fn partitions(&self) -> u32 {
        self.partitions
    }

    /// A route was added or removed. Adding what is there and removing what is not changes nothing.
    pub fn route_changed(&mut self, filter: &TopicFilter, target: RouteTarget, added: bool) {
        let changed = if added { self.add_route(filter, target) } else { self.remove_route(filter, target) };
        if changed {
            self.version += 1;
        }
    }

    /// All routes at once: what was known before is forgotten. Local subscriptions stay.
    pub fn replace_routes(&mut self, routes: Vec<(TopicFilter, RouteTarget)>) {
        self.routes = TopicTrie::new();
        self.share_routes = ByShare::default();
        for (filter, target) in &routes {
            self.add_route(filter, *target);
        }
        self.version += 1;
    }

    /// Ignores the routes to these nodes, and heeds those to all others.
    pub fn set_absent(&mut self, nodes: Vec<NodeId>) {
        self.absent = nodes;
        self.version += 1;
    }

    /// A connection of this node changed its subscriptions.
    pub fn apply_local(&mut self, conn: ConnId, change: LocalChange) {
        let changed = match change {
            LocalChange::Add { subscription, client, durable } => {
                self.index(conn, usize::MAX);
                self.add_local(conn, &subscription, client, durable);
                self.filters.entry(conn).or_default().insert(subscription.filter);
                true
            }
            LocalChange::AddAll { subscriptions, client, durable } => {
                self.resume(conn, subscriptions, client, durable);
                true
            }
            LocalChange::Index => {
                self.index(conn, RESUMED_AT_ONCE_MAX);
                false
            }
            // What they mean is known to whoever knows the other nodes: see `fence` and `mark`.
            LocalChange::Resumed | LocalChange::Mark(_) => false,
            LocalChange::Remove(filter) => {
                self.index(conn, usize::MAX);
                self.remove_local(conn, &filter)
            }
            LocalChange::RemoveAll => {
                self.fences.remove(&conn);
                self.marks.remove(&conn);
                self.unindexed.remove(&conn).is_some() | self.remove_connection(conn)
            }
        };
        if changed {
            self.version += 1;
        }
    }

    /// Local subscriptions of all connections.
    #[must_use]
    pub fn local_subscriptions(&self) -> usize {
        self.filters.values().map(BTreeSet::len).chain(self.unindexed.values().map(Unindexed::len)).sum()
    }

    /// Subscriptions of a connection of this node, in byte order of the filters.
    #[must_use]
    pub fn subscriptions_of(&self, conn: ConnId) -> Vec<OwnSubscription> {
        let own = |filter: &TopicFilter| {
            let found = if filter.is_shared() {
                self.share_members.member(filter, conn)?
            } else {
                self.local.get(filter.as_str())?.get(conn)?
            };
            Some(found.own(filter.clone()))
        };
        let rest = self.unindexed.get(&conn).into_iter().flat_map(Unindexed::subscriptions);
        self.filters.get(&conn).into_iter().flatten().filter_map(own).chain(rest).collect()
    }

    /// Local subscriptions of sessions that end with their connection: no partition knows them.
    #[must_use]
    pub fn transient_subscriptions(&self) -> usize {
        self.transient
    }

    /// Who receives a message published to `topic`.
    #[must_use]
    pub fn matches(&self, topic: &str) -> Arc<RouteMatch> {
        let mut targets: Vec<RouteTarget> = Vec::new();
        self.routes.match_topic(topic, |found| targets.extend_from_slice(found));
        targets.sort_unstable();
        targets.dedup();
        let mut partitions = Vec::new();
        let (mut nodes, mut nodes_qos0) = (Vec::new(), Vec::new());
        let is_peer = |node| node != self.me && !self.absent.contains(&node);
        for target in targets {
            match target {
                RouteTarget::Partition(group) => partitions.push(group),
                RouteTarget::Node(node) if is_peer(node) => nodes.push(node),
                RouteTarget::NodeQos0(node) if is_peer(node) => nodes_qos0.push(node),
                RouteTarget::Node(_) | RouteTarget::NodeQos0(_) => {}
            }
        }
        nodes_qos0.retain(|node| !nodes.contains(node));
        let shares = shares::matches(&self.share_routes, &self.share_members, topic, self.me);
        partitions.extend(shares.iter().filter_map(|share| share.partition));
        partitions.sort_unstable();
        partitions.dedup();
        let local = self.local_matches(topic);
        Arc::new(RouteMatch { version: self.version, partitions, nodes, nodes_qos0, local, shares })
    }

    /// The partitions that a message goes to, and its token if it is to be retained.
    #[must_use]
    pub fn targets(&self, message: &Message) -> (Vec<PublishTarget>, Option<PendingRetain>) {
        (self.matches(message.topic.as_str()).targets(message, self.partitions), self.begin_retain(message))
    }

    /// The token of a message, if it is to be retained. Take it before the table can change after the match.
    #[must_use]
    pub fn begin_retain(&self, message: &Message) -> Option<PendingRetain> {
        let group = message.retain.then(|| retained_partition(message.topic.as_str(), self.partitions))?;
        Some(self.retains().begin(group))
    }

    /// The retained messages that were routed until now, and are not stored yet.
    #[must_use]
    pub fn cut_retains(&self) -> RetainCut {
        self.retains().cut()
    }

    fn retains(&self) -> MutexGuard<'_, PendingRetains> {
        self.retains.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn local_matches(&self, topic: &str) -> Vec<LocalMatch> {
        let mut found = Vec::new();
        self.local.match_topic(topic, |subscribers| {
            found.reserve(subscribers.len());
            subscribers.for_each(|_, subscription| found.push(*subscription));
        });
        self.departed.leave_out(&mut found);
        self.unindexed.values().for_each(|rest| rest.match_topic(topic, &mut found));
        // By identifier last, so that the answer depends on the subscriptions alone.
        found.sort_unstable_by_key(|subscription| {
            (subscription.conn, subscription.identifier, subscription.qos)
        });
        found.chunk_by(|left, right| left.conn == right.conn).filter_map(LocalMatch::combine).collect()
    }

    /// Hands a message that no connection here publishes to all who receive it directly: see [`RouteMatch::hand_over`].
    pub fn hand_over(
        &self,
        message: &Arc<DirectMessage>,
        direct: &mut Vec<(ConnId, DirectDelivery)>,
        forwards: &mut Vec<(NodeId, PeerMessage)>,
    ) {
        let draw = Draw::nth(self.me.0, self.handed_over.fetch_add(1, Ordering::Relaxed));
        // The match is of this moment, so no share group in it has lost a member.
        self.matches(message.message.topic.as_str()).hand_over(
            self,
            Arc::clone(message),
            draw,
            direct,
            forwards,
        );
    }

    /// Direct deliveries of a message that another node forwarded to this one, in order of the connections; how many are
    /// dropped because they come too early for a connection that is fenced.
    pub fn forwarded_deliveries(
        &self,
        from: NodeId,
        message: &Arc<DirectMessage>,
        out: &mut Vec<(ConnId, DirectDelivery)>,
    ) -> u64 {
        let before = out.len();
        route_match::deliver(&self.local_matches(message.message.topic.as_str()), Arc::clone(message), out);
        self.hold_off(from, before, out)
    }

    /// Takes out what comes too early for connections that are fenced from a node; how much that is.
    fn hold_off(&self, from: NodeId, before: usize, out: &mut Vec<(ConnId, DirectDelivery)>) -> u64 {
        if self.fences.is_empty() {
            return 0;
        }
        let all = out.len();
        let mut at = 0;
        out.retain(|(conn, _)| {
            at += 1;
            at <= before || !self.fences.get(conn).is_some_and(|nodes| nodes.contains(&from))
        });
        u64::try_from(all - out.len()).unwrap_or(u64::MAX)
    }

    /// A session goes on with this connection: it takes nothing that these nodes forward until each has answered a mark that
    /// is sent after this call, on the way that forwarded messages take. What comes before the answer may have been on its way
    /// since before the connection, and its client may have had it elsewhere (QoS 0: at most once, MQTT 5, 4.3.1).
    pub fn fence(&mut self, conn: ConnId, nodes: BTreeSet<NodeId>) {
        if !nodes.is_empty() {
            self.fences.insert(conn, nodes);
        }
    }

    /// A connection wants to be behind everything that these nodes have forwarded until now. Whether they all have to answer a
    /// mark of this number first; if not, nothing is underway.
    pub fn mark(&mut self, conn: ConnId, number: u64, nodes: BTreeSet<NodeId>) -> bool {
        let waits = !nodes.is_empty();
        if waits {
            self.marks.insert(conn, (number, nodes));
        }
        waits
    }

    /// A node has answered a mark of a connection. Whether that was the last answer that a [`Routing::mark`] waited for.
    pub fn mark_answered(&mut self, conn: ConnId, number: u64, node: NodeId) -> bool {
        if number == FENCE_MARK {
            if let Some(nodes) = self.fences.get_mut(&conn) {
                nodes.remove(&node);
                if nodes.is_empty() {
                    self.fences.remove(&conn);
                }
            }
            return false;
        }
        let Some((asked, nodes)) = self.marks.get_mut(&conn) else { return false };
        if *asked != number {
            return false;
        }
        nodes.remove(&node);
        let answered = nodes.is_empty();
        if answered {
            self.marks.remove(&conn);
        }
        answered
    }

    /// A node was declared dead: nothing that it forwarded comes any more. Connections that waited for its answer alone, with
    /// the numbers of their marks.
    pub fn node_gone(&mut self, node: NodeId) -> Vec<(ConnId, u64)> {
        self.fences.retain(|_, nodes| {
            nodes.remove(&node);
            !nodes.is_empty()
        });
        let mut answered = Vec::new();
        self.marks.retain(|conn, (number, nodes)| {
            nodes.remove(&node);
            if nodes.is_empty() {
                answered.push((*conn, *number));
            }
            !nodes.is_empty()
        });
        answered
    }

    /// Marks that have no answer yet, of one connection or of all: connection, number and node.
    pub fn unanswered(&self, of: Option<ConnId>) -> impl Iterator<Item = (ConnId, u64, NodeId)> {
        let range = of.unwrap_or(ConnId(0))..=of.unwrap_or(ConnId(u64::MAX));
        let fences = self.fences.range(range.clone()).map(|(conn, nodes)| (conn, FENCE_MARK, nodes));
        let marks = self.marks.range(range).map(|(conn, (number, nodes))| (conn, *number, nodes));
        let all = fences.chain(marks);
        all.flat_map(|(conn, number, nodes)| nodes.iter().map(move |node| (*conn, number, *node)))
    }

    /// Deliveries of a message that this node publishes for its own connections alone: all that match, and one member of
    /// each share group that has members here.
    pub fn own_deliveries(&self, message: &Arc<DirectMessage>, out: &mut Vec<(ConnId, DirectDelivery)>) {
        let found = self.matches(message.message.topic.as_str());
        route_match::deliver(&found.local, Arc::clone(message), out);
        let draw = Draw::nth(self.me.0, self.handed_over.fetch_add(1, Ordering::Relaxed));
        let shares: Vec<TopicFilter> = found.shares.iter().map(|share| share.share.clone()).collect();
        shares::deliver(&self.share_members, message, &shares, draw, out);
    }

    /// Deliveries of a message that another node forwarded for one member here of each of these share groups.
    pub fn forwarded_share_deliveries(
        &self,
        from: NodeId,
        message: &Arc<DirectMessage>,
        shares: &[TopicFilter],
        draw: Draw,
        out: &mut Vec<(ConnId, DirectDelivery)>,
    ) -> ShareDrops {
        let before = out.len();
        let deserted = shares::deliver(&self.share_members, message, shares, draw, out);
        ShareDrops { early: self.hold_off(from, before, out), deserted }
    }

    fn add_route(&mut self, filter: &TopicFilter, target: RouteTarget) -> bool {
        let targets = if filter.is_shared() {
            self.share_routes.entry(filter)
        } else {
            self.routes.entry(filter.as_str(), RouteTargets::default)
        };
        targets.insert(target)
    }

    fn remove_route(&mut self, filter: &TopicFilter, target: RouteTarget) -> bool {
        let mut was_there = false;
        let was_last = |targets: &mut RouteTargets| {
            was_there = targets.remove(target);
            targets.is_empty()
        };
        if filter.is_shared() {
            self.share_routes.remove_if(filter, was_last);
        } else {
            self.routes.remove_if(filter.as_str(), was_last);
        }
        was_there
    }

    fn add_local(&mut self, conn: ConnId, subscription: &SubscribeFilter, client: u64, durable: bool) {
        self.remove_departed(1);
        let new = LocalSubscription::new(conn, subscription, client, durable);
        // [MQTT-3.8.4-3] a subscription with the same filter is replaced.
        let old = if subscription.filter.is_shared() {
            self.share_members.join(&subscription.filter, new)
        } else {
            self.local.entry(subscription.filter.as_str(), SmallMap::default).insert(conn, new)
        };
        self.transient += usize::from(old.is_none() && !durable);
    }

    fn remove_local(&mut self, conn: ConnId, filter: &TopicFilter) -> bool {
        let Some(filters) = self.filters.get_mut(&conn) else { return false };
        if !filters.remove(filter) {
            return false;
        }
        if filters.is_empty() {
            self.filters.remove(&conn);
        }
        self.remove_subscriber(conn, filter);
        true
    }

    fn remove_subscriber(&mut self, conn: ConnId, filter: &TopicFilter) {
        let removed = if filter.is_shared() {
            self.share_members.leave(filter, conn)
        } else {
            self.remove_unshared(conn, filter.as_str())
        };
        self.transient -= usize::from(!removed.expect("each filter of a connection is indexed").durable);
    }

    fn remove_unshared(&mut self, conn: ConnId, filter: &str) -> Option<LocalSubscription> {
        let mut removed = None;
        self.local.remove_if(filter, |subscribers| {
            removed = subscribers.remove(conn);
            subscribers.is_empty()
        });
        removed
    }
}

#[cfg(test)]
mod tests;
