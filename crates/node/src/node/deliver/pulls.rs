//! Pulls between a connection's node and the leader of its partition.
//!
//! Owns: the pulls that wait at the leader. Does not: decide what to pull; see `allowance`.
//! Invariants: a pull covers only deliveries that its connection was sent before, so none has to wait for a standby.
//! Limits: `PULLS_WAITING_MAX`, the send window of large deliveries, the reads of a pass. See: docs/decisions/0095-slow-connections-pull.md.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use quorate_state::effect::Deliver;
use quorate_state::{DeliverySeq, GroupId, Incarnation, NodeId, Owner};

use crate::limits::PULLS_WAITING_MAX;
use crate::node::Node;
use crate::peer::{PayloadPiece, PeerMessage, Pull, Wanted};
use crate::send_windows::Traffic;

/// By the node that has asked.
pub(in crate::node) type WaitingPulls = BTreeMap<NodeId, VecDeque<(Owner, Pull)>>;

const TRAFFIC: Traffic = Traffic::LargeDeliveries;

impl Node {
    pub(in crate::node) fn send_pulls(&mut self, now: Duration) {
        while let Some(pull) = self.allowance.next_pull(now) {
            self.send_pull(pull);
        }
    }

    pub(in crate::node) fn tick_pulls(&mut self, now: Duration) {
        self.allowance.tick(now).into_iter().for_each(|pull| self.send_pull(pull));
    }

    fn send_pull(&mut self, pull: Pull) {
        if let Some(leader) = self.leader_of(pull.group) {
            self.send(leader, PeerMessage::Pull(self.incarnation, pull));
        }
    }

    /// Whether a pull can be sent or answered.
    pub(in crate::node) fn pulls_can_move(&self) -> bool {
        self.allowance.can_pull() || self.pulls.keys().any(|node| self.windows.is_open((*node, TRAFFIC)))
    }

    /// As leader: a pull arrives. It replaces an earlier one of its connection.
    pub(in crate::node) fn pull_asked(&mut self, node: NodeId, incarnation: Incarnation, pull: Pull) {
        if !self.leads.contains(&pull.group) {
            return self.refer_to_leader(node, pull.group);
        }
        let (owner, waiting) =
            (Owner { node, incarnation, conn: pull.conn }, self.pulls.entry(node).or_default());
        if let Some((_, earlier)) = waiting.iter_mut().find(|(other, _)| *other == owner) {
            *earlier = pull;
        } else if waiting.len() < PULLS_WAITING_MAX {
            waiting.push_back((owner, pull));
        }
    }

    /// As leader: answers the nodes in turn, as far as their windows and the reads of this pass reach.
    pub(super) fn answer_pulls(&mut self) {
        let mut has_moved = !self.pulls.is_empty();
        while std::mem::take(&mut has_moved) {
            let mut pulls = std::mem::take(&mut self.pulls);
            pulls.retain(|_, waiting| {
                if waiting.front_mut().is_some_and(|(owner, pull)| self.answer_pull(*owner, pull)) {
                    waiting.pop_front();
                    has_moved = true;
                }
                !waiting.is_empty()
            });
            self.pulls = pulls;
        }
    }

    /// Sends what it can, and returns whether nothing is left.
    fn answer_pull(&mut self, owner: Owner, pull: &mut Pull) -> bool {
        let channel = (owner.node, TRAFFIC);
        while let Some(deliver) = self.next_pulled(owner, pull) {
            if !self.windows.is_open(channel) || !self.may_read(pull.group, &deliver) {
                return false;
            }
            match pull.wanted {
                Wanted::Deliveries(count) => {
                    (pull.from, pull.wanted) =
                        (DeliverySeq(deliver.seq.0 + 1), Wanted::Deliveries(count - 1));
                    self.add_to_batch(pull.group, deliver, channel);
                }
                Wanted::Piece { offset, bytes } => {
                    self.send_payload_piece(pull.group, &deliver, offset, bytes);
                    break;
                }
            }
        }
        true
    }

    fn send_payload_piece(&mut self, group: GroupId, deliver: &Deliver, offset: u32, bytes: u32) {
        let Some(mut delivery) = self.read_delivery(group, deliver) else { return };
        let Some(message) = &mut delivery.message else { return };
        let part = message.payload.get(offset as usize..).and_then(|rest| rest.get(..bytes as usize));
        let Some(part) = part else { return };
        message.payload = message.payload.slice_ref(part);
        let Owner { node, incarnation, conn } = deliver.owner;
        if node == self.id {
            // No frame copies it, and a connection with a full window would keep the whole entry in memory.
            *message = message.copied();
        }
        self.windows.charge((node, TRAFFIC), group.0, message.encoded_len());
        self.send(
            node,
            PeerMessage::PayloadPiece(Box::new(PayloadPiece { incarnation, conn, offset, delivery })),
        );
    }

    fn next_pulled(&self, owner: Owner, pull: &Pull) -> Option<Deliver> {
        if pull.wanted == Wanted::Deliveries(0) || self.is_pausing() {
            return None;
        }
        let next = self
            .read_led(pull.group, |partition| partition.inflight_of_session(pull.session, pull.from).next());
        next.filter(|deliver| deliver.owner == owner && deliver.seq == pull.from)
    }
}
