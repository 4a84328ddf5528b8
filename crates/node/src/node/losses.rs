//! When the leader of control declares a node lost.
//!
//! Owns: [`Losses`]: who refuses connections, who is being declared lost, and since when others have been down.
//! Does not: grant leases, or count their time; see `lease`.
//! Invariants: a node that is being declared lost gets no lease, and is not handed control. A refusal may be false, so the barrier waits for
//! such a node until its lease has ended.
//! Limits: one entry per node. Spec: contract D10, D11, D18. See: docs/decisions/0065-refused-connections.md.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use quorate_state::command::Command;
use quorate_state::control::{LEADER_LOST_LEVEL, NodeStatus, REFUSED_LEVEL};
use quorate_state::{CONTROL, Incarnation, NodeId};

use super::Node;
use super::clients::Op;
use super::lease::LeaseTable;
use crate::limits::LEASE_WAIT;

/// What this node knows of the loss of others.
#[derive(Debug, Default)]
pub(super) struct Losses {
    /// Peers at whose address nothing listened, with the incarnation that lived then. Followers keep it too: they may lead next.
    refusing: BTreeMap<NodeId, Incarnation>,
    /// As leader: whom it has begun to declare lost.
    declared: BTreeSet<(NodeId, Incarnation)>,
    /// Those of them that are in no entry yet.
    pub(super) unproposed: Vec<(NodeId, Incarnation)>,
    /// When this node first saw an incarnation down. Its last lease was granted earlier, whoever led.
    down_since: BTreeMap<NodeId, (Incarnation, Duration)>,
}

impl Losses {
    pub(super) fn link_is_up(&mut self, peer: NodeId) {
        self.refusing.remove(&peer);
    }

    pub(super) fn leadership_began(&mut self) {
        self.declared.clear();
        self.unproposed.clear();
    }

    pub(super) fn is_declared(&self, node: NodeId, incarnation: Incarnation) -> bool {
        self.declared.contains(&(node, incarnation))
    }

    fn down_since(&self, node: NodeId, incarnation: Incarnation) -> Option<Duration> {
        self.down_since.get(&node).filter(|(down, _)| *down == incarnation).map(|(_, since)| *since)
    }
}

impl Node {
    pub(super) fn peer_refused(&mut self, peer: NodeId, now: Duration) {
        let known = self.control().and_then(|control| control.node(peer));
        if let Some((record, _)) = known.filter(|_| !self.peers_up.contains(&peer)) {
            self.losses.refusing.insert(peer, record.incarnation);
            self.declare_lost(now);
        }
    }

    pub(super) fn tick_losses(&mut self, now: Duration) {
        for (node, incarnation) in self.others(NodeStatus::Down) {
            if self.losses.down_since(node, incarnation).is_none() {
                self.losses.down_since.insert(node, (incarnation, now));
            }
        }
        self.declare_lost(now);
    }

    /// As leader of control: gives up the nodes whose lease has ended, or whose address refuses connections.
    pub(super) fn declare_lost(&mut self, now: Duration) {
        let level = self.control().map_or(0, |control| control.level());
        for (node, incarnation) in self.others(NodeStatus::Live) {
            let Some(table) = &mut self.lease_table else { return };
            let refuses = level >= REFUSED_LEVEL && self.losses.refusing.get(&node) == Some(&incarnation);
            let is_lost = table.ended(node, incarnation, now) || refuses;
            if !is_lost || !self.losses.declared.insert((node, incarnation)) {
                continue;
            }
            // Control proposes nothing during a transfer, and the barrier waits for this entry (D18).
            if let Some(control) = self.groups.get_mut(&CONTROL) {
                control.cancel_transfer(node);
            }
            // A command in the stream of this node may wait until another leader has given a lease.
            if level >= LEADER_LOST_LEVEL {
                self.losses.unproposed.push((node, incarnation));
            } else {
                self.push(CONTROL, &Command::NodeLost { node, incarnation }, Op::Quiet);
            }
        }
    }

    /// As leader of control: whether it has begun to declare the node's present incarnation lost.
    pub(super) fn has_given_up(&self, node: NodeId) -> bool {
        let known = self.control().and_then(|control| control.node(node));
        self.lease_table.is_some()
            && known.is_some_and(|(record, _)| self.losses.is_declared(node, record.incarnation))
    }

    /// Nodes that were declared lost, and may still run on their last lease.
    pub(super) fn lost_with_lease(&self, table: &mut LeaseTable) -> Vec<NodeId> {
        let Some(control) = self.control().filter(|control| control.level() >= REFUSED_LEVEL) else {
            return Vec::new();
        };
        let leased = control.nodes().filter(|(record, status)| {
            let is_recent = match (status, self.losses.down_since(record.id, record.incarnation)) {
                (NodeStatus::Down | NodeStatus::Removed, Some(since)) => self.now <= since + LEASE_WAIT,
                (NodeStatus::Down, None) => true,
                (NodeStatus::Removed, None) | (NodeStatus::Joining | NodeStatus::Live, _) => false,
            };
            is_recent && !table.ended(record.id, record.incarnation, self.now)
        });
        leased.map(|(record, _)| record.id).collect()
    }

    fn others(&self, status: NodeStatus) -> Vec<(NodeId, Incarnation)> {
        let nodes = self.control().into_iter().flat_map(|control| control.nodes());
        let others = nodes.filter(|(record, is)| *is == status && record.id != self.id);
        others.map(|(record, _)| (record.id, record.incarnation)).collect()
    }
}
