//! The route table and direct delivery: the path of messages that bypass the log.
//!
//! Owns: [`Router`], and the marks that order direct messages between nodes. Does not: act by itself.
//! Invariants: no lock is held across an await.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::RwLock;
use quorate_node::Event;
use quorate_node::edge::{ClientEvent, ClientOutput, DirectDelivery, DirectMessage, LocalChange};
use quorate_node::peer::PeerMessage;
use quorate_node::routing::{HAND_OVERS, Routing};
use quorate_node::system_topics::SystemTopics;
use quorate_state::control::MARKS_LEVEL;
use quorate_state::{ConnId, NodeId};

use crate::inbox::Inbox;
use crate::inbox::question::Question;
use crate::net::peer::Links;
use crate::process::clock::Clock;
use crate::status::metrics::Metrics;
use crate::worker::mailbox::Mailboxes;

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
        match &self.links {
            Some(links) if self.level.load(Ordering::Relaxed) >= MARKS_LEVEL => {
                among(links).into_iter().collect()
            }
            _ => BTreeSet::new(),
        }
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

    /// Puts direct deliveries into the mailboxes of their connections. How long their publisher should give way.
    pub fn deliver_direct(&self, deliveries: &mut Vec<(ConnId, DirectDelivery)>) -> Option<Duration> {
        if deliveries.is_empty() {
            return None;
        }
        self.metrics.deliveries_direct.add_len(deliveries.len());
        let pushed = self.mailboxes.deliver_direct(deliveries, self.clock.now());
        if pushed.dropped > 0 {
            self.metrics.dropped_mailbox.add(pushed.dropped);
        }
        pushed.pause
    }

    /// Hands a message to the connections that take it directly, here and on other nodes.
    pub fn hand_over(&self, message: &Arc<DirectMessage>) {
        let mut out = ClientOutput::default();
        self.routing.read().hand_over(message, &mut out.direct, &mut out.forwards);
        self.deliver_direct(&mut out.direct);
        self.forward(&mut out);
    }

    /// Sends direct messages to the other nodes that have subscribers.
    pub fn forward(&self, out: &mut ClientOutput) {
        let Some(links) = &self.links else {
            out.forwards.clear();
            return;
        };
        for (node, message) in out.forwards.drain(..) {
            if links.forward(node, |out| message.encode(out)) {
                self.metrics.forwards_out.add(1);
            } else {
                self.metrics.dropped_link.add(1);
            }
        }
    }
}
