//! The route table and direct delivery: the path of messages that bypass the log.
//!
//! Owns: [`Router`], and the marks that order direct messages between nodes. Does not: act by itself.
//! Invariants: no lock is held across an await. See: docs/decisions/0108-publishers-give-way-across-nodes.md.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use quorate_node::Event;
use quorate_node::edge::{ClientEvent, ClientOutput, DirectDelivery, DirectMessage, LocalChange};
use quorate_node::limits::GIVE_WAY_PUBLISHERS_MAX;
use quorate_node::peer::PeerMessage;
use quorate_node::routing::{HAND_OVERS, Routing};
use quorate_node::system_topics::SystemTopics;
use quorate_state::control::{GIVE_WAY_LEVEL, MARKS_LEVEL};
use quorate_state::{ConnId, NodeId};

use crate::inbox::Inbox;
use crate::inbox::question::Question;
use crate::net::peer::Links;
use crate::process::clock::Clock;
use crate::status::metrics::Metrics;
use crate::worker::mailbox::Mailboxes;
use crate::worker::pace::{GiveWay, LINK, LinkPace};

/// Routes messages to connections on this node and on others. Shared by connections, links and the worker.
pub struct Router {
    /// Identity of this node.
    pub node: NodeId,
    /// Monotonic time.
    pub clock: Clock,
    /// Inbox of the worker.
    pub inbox: Arc<Inbox<Question>>,
    /// Links to peers; `None` on a single node.
    pub links: Option<Arc<Links>>,
    /// Counters.
    pub metrics: Arc<Metrics>,
    /// Routes and local subscriptions.
    pub routing: RwLock<Routing>,
    /// Current values below `$SYS`.
    pub system: RwLock<SystemTopics>,
    /// The routing links that are up.
    pub paces: Mutex<BTreeMap<NodeId, LinkPace>>,
    /// Partitions of the cluster.
    pub partitions: u32,
    /// Mailboxes of the connections.
    pub mailboxes: Mailboxes,
    /// The level that the cluster uses, 0 before it is known.
    pub level: AtomicU32,
    /// The history that the cluster holds.
    pub history: AtomicU64,
}

impl Router {
    /// Applies a connection's changes to its subscriptions and sends the marks that they need.
    pub fn apply_local(&self, conn: ConnId, changes: &mut Vec<LocalChange>) {
        let mut asks = false;
        let mut marked = Vec::new();
        let mut routing = self.routing.write();
        for change in changes.drain(..) {
            match change {
                LocalChange::Resumed => {
                    routing.fence(conn, self.marked_nodes(Links::ids));
                    asks = true;
                }
                LocalChange::Mark(number) => {
                    // A node that is dead answers nothing, and nothing comes of it.
                    if routing.mark(conn, number, self.marked_nodes(Links::alive)) {
                        asks = true;
                    } else {
                        marked.push((conn, ClientEvent::Marked(number)));
                    }
                }
                LocalChange::Add { .. }
                | LocalChange::AddAll { .. }
                | LocalChange::Index
                | LocalChange::Remove(_)
                | LocalChange::RemoveAll => {}
            }
            routing.apply_local(conn, change);
        }
        drop(routing);
        self.mailboxes.deliver_events(&mut marked);
        if asks {
            self.send_marks(Some(conn));
        }
    }

    /// Frees some subscriptions of closed connections.
    pub fn sweep(&self) {
        // A tick with nothing to free must not wait for the lock.
        if self.routing.try_read().is_some_and(|routing| routing.needs_sweep()) {
            self.routing.write().sweep();
        }
    }

    /// The nodes among these that answer marks: all, once the level in use knows marks.
    fn marked_nodes(&self, among: impl Fn(&Links) -> Vec<NodeId>) -> BTreeSet<NodeId> {
        self.links_at(MARKS_LEVEL).into_iter().flat_map(among).collect()
    }

    /// Asks the other nodes whether all that was handed over until now has reached them. False when there is nobody to ask.
    pub fn follow_hand_overs(&self, number: u64) -> bool {
        let asks = self.routing.write().mark(HAND_OVERS, number, self.marked_nodes(Links::alive));
        if asks {
            self.send_marks(Some(HAND_OVERS));
        }
        asks
    }

    /// The answers to these marks have come: tells who waited for them.
    pub fn marks_answered(&self, marks: Vec<(ConnId, u64)>) {
        let (own, clients): (Vec<_>, Vec<_>) = marks.into_iter().partition(|(conn, _)| *conn == HAND_OVERS);
        let event = |(conn, number)| (conn, ClientEvent::Marked(number));
        self.mailboxes.deliver_events(&mut clients.into_iter().map(event).collect());
        for (_, number) in own {
            self.inbox.report(Event::HandOversArrived(number));
        }
    }

    /// Sends the marks that have no answer yet, of one connection or of all: what is sent or answered on a link that breaks is
    /// lost with it.
    pub fn send_marks(&self, of: Option<ConnId>) {
        let Some(links) = &self.links else { return };
        let marks: Vec<(ConnId, u64, NodeId)> = self.routing.read().unanswered(of).collect();
        if marks.is_empty() {
            return;
        }
        // What would wait for a node that is away is sent when it is back.
        let there = links.connected();
        for (conn, number, node) in marks.into_iter().filter(|(_, _, node)| there.contains(node)) {
            links.forward(node, |out| PeerMessage::Mark { conn, number }.encode(out));
        }
    }

    /// Puts direct deliveries into the mailboxes of their connections. Returns the publishers that should give way, and for how long.
    pub fn deliver_direct(&self, deliveries: &mut Vec<(ConnId, DirectDelivery)>) -> Vec<(u64, Duration)> {
        if deliveries.is_empty() {
            return Vec::new();
        }
        self.metrics.deliveries_direct.add_len(deliveries.len());
        let pushed = self.mailboxes.deliver_direct(deliveries, self.clock.now());
        if pushed.dropped > 0 {
            self.metrics.dropped_mailbox.add(pushed.dropped);
        }
        pushed.pauses
    }

    /// The same for messages from a peer. Its link carries those of others too, so only their publishers give way.
    pub fn deliver_forwarded(&self, from: NodeId, deliveries: &mut Vec<(ConnId, DirectDelivery)>) {
        let mut pauses = self.deliver_direct(deliveries);
        if let Some(links) = self.links_at(GIVE_WAY_LEVEL) {
            // Each mailbox names a publisher, and the longest pause counts.
            pauses.sort_unstable_by_key(|pause| Reverse(*pause));
            pauses.dedup_by_key(|(publisher, _)| *publisher);
            for some in pauses.chunks(GIVE_WAY_PUBLISHERS_MAX) {
                links.forward_first(from, |out| PeerMessage::GiveWay(some.to_vec()).encode(out));
            }
        }
    }

    /// Hands a message to the connections that take it directly, here and on other nodes.
    pub fn hand_over(&self, message: &Arc<DirectMessage>) {
        let mut out = ClientOutput::default();
        self.routing.read().hand_over(message, &mut out.direct, &mut out.forwards);
        let _worker_gives_way_to_nobody = self.send_direct(&mut out);
    }

    /// Sends the direct messages of one publisher's turn to the connections here and to other nodes.
    pub fn send_direct(&self, out: &mut ClientOutput) -> Option<Box<GiveWay>> {
        let mut way = GiveWay::default();
        if let Some(pause) = self.deliver_direct(&mut out.direct).into_iter().map(|(_, pause)| pause).max() {
            way.pause_until(self.clock.now() + pause);
        }
        if let Some(links) = &self.links {
            // A stable sort: each node gets its messages in order.
            out.forwards.sort_by_key(|(node, _)| *node);
            for run in out.forwards.chunk_by(|(left, _), (right, _)| left == right) {
                self.forward(links, run, &mut way);
            }
        }
        out.forwards.clear();
        way.if_needed()
    }

    /// Sends messages that are all for one node.
    fn forward(&self, links: &Links, run: &[(NodeId, PeerMessage)], way: &mut GiveWay) {
        let Some(&(node, _)) = run.first() else { return };
        let queued =
            links.forward_all(node, run.iter().map(|(_, message)| |out: &mut _| message.encode(out)));
        self.metrics.forwards_out.add_len(queued);
        self.metrics.dropped_link.add_len(run.len() - queued);
        if self.links_at(MARKS_LEVEL).is_none() {
            return;
        }
        let messages = run.iter().filter_map(|(_, message)| message.forwarded());
        let (publisher, bytes) =
            messages.fold((0, 0), |(_, bytes), one| (one.publisher, bytes + one.encoded_len() as u64));
        let mark = self.with_pace(node, |pace, now| pace.send(publisher, bytes, way, now));
        if let Some(number) = mark.flatten() {
            // If there is no room for it, the next one covers these bytes too.
            links.forward(node, |out| PeerMessage::Mark { conn: LINK, number }.encode(out));
        }
    }

    /// Calls `change` if the routing link to this node is up.
    pub fn with_pace<T>(&self, node: NodeId, change: impl FnOnce(&mut LinkPace, Duration) -> T) -> Option<T> {
        self.paces.lock().get_mut(&node).map(|pace| change(pace, self.clock.now()))
    }

    /// The links, once the cluster uses this level.
    fn links_at(&self, level: u32) -> Option<&Links> {
        self.links.as_deref().filter(|_| self.level.load(Ordering::Relaxed) >= level)
    }
}

/// Publishers give way to a routing link for as long as this lives.
pub struct PacedLink {
    router: Arc<Router>,
    node: NodeId,
}

impl PacedLink {
    /// The routing link to a node is up.
    pub fn open(router: Arc<Router>, node: NodeId) -> PacedLink {
        router.paces.lock().insert(node, LinkPace::default());
        PacedLink { router, node }
    }
}

impl Drop for PacedLink {
    fn drop(&mut self) {
        self.router.paces.lock().remove(&self.node);
    }
}
