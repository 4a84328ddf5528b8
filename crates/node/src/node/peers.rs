//! What a node does when a peer's message arrives, and when a link comes or goes.
//!
//! Owns: which part of the node gets each message. Does not: frame or decode; see `peer`.
//! Invariants: whatever was underway on a link counts as lost when that link changes.

use core::time::Duration;

use quorate_state::{CONTROL, GroupId, NodeId, Owner};
use raft::eraftpb::{Message, MessageType};

use super::retained::Wanted;
use super::{Node, lease};
use crate::action::Action;
use crate::limits;
use crate::peer::{PeerMessage, RetainedWish};
use crate::stream::Report;

impl Node {
    pub(super) fn receive(&mut self, from: NodeId, message: PeerMessage, now: Duration) {
        match message {
            PeerMessage::Raft(group, message) => self.receive_raft(from, group, *message),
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
            PeerMessage::Deliver { group, incarnation, items, omissions } => {
                self.deliver_here(from, group, incarnation, items, &omissions)
            }
            PeerMessage::Resync { group, session, from: seq } => {
                self.resync_session(from, group, session, seq)
            }
            PeerMessage::Pull(incarnation, pull) => self.pull_asked(from, incarnation, pull),
            PeerMessage::PayloadPiece(piece) => self.receive_piece(*piece),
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
            PeerMessage::RetainedFlush { query, routes, groups, precedes_read } => {
                self.hurry_retains();
                self.flush_questions.asked((from, query), routes, groups, precedes_read, now);
            }
            PeerMessage::OutboxFlush { group, to, query } => {
                self.outbox_flush_asked(from, (group, to), query)
            }
            PeerMessage::Flushed { query, lull } => {
                self.flushes.answered(from, query, lull);
                self.outbox_flushes.answered(query);
            }
            PeerMessage::RetainedPage { query, messages, next } => {
                self.retained_page(query, messages, next, now);
            }
            // Direct messages never pass through the node: the shell hands them to `Routing`.
            PeerMessage::DiskUnfit => self.disk.heard_unfit(from, now),
            PeerMessage::Nodes { index, nodes } => self.nodes_told(index, nodes),
            PeerMessage::Site(word) => self.site_word(from, word),
            PeerMessage::FlowAwaited(client_id) => self.flow_awaited(from, &client_id),
            PeerMessage::FlowFree(client_id) => self.flow_free(&client_id),
            PeerMessage::Times(times) => self.times_told(from, times),
            PeerMessage::Forward(_)
            | PeerMessage::ForwardShared { .. }
            | PeerMessage::Mark { .. }
            | PeerMessage::MarkAnswer { .. } => {}
            // Nor do the counters of a node, and what the shells ask each other.
            PeerMessage::Counters { .. }
            | PeerMessage::GiveWay(_)
            | PeerMessage::Inquiry { .. }
            | PeerMessage::InquiryAnswer { .. } => {}
        }
    }

    fn receive_raft(&mut self, from: NodeId, id: GroupId, mut message: Message) {
        if id == CONTROL {
            self.heed_leader(from, &mut message);
            if message.get_msg_type() == MessageType::MsgRequestPreVote {
                self.tell_nodes(from);
            }
        }
        let Some(group) = self.groups.get_mut(&id) else { return };
        if from != self.id {
            group.note_shown(from, &message);
        }
        let is_successors = group.take_successors_answer(&message);
        match group.lacks_acknowledged(&message) {
            Some((entry, last)) => self.actions.push_back(Action::Lost(format!(
                "node {} counts on entry {entry} of group {id} here, and the log ends at {last}: entries that were \
                 acknowledged are gone",
                from.0,
            ))),
            // Raft sends again what got lost.
            None if self.disk.is_log_full() && has_entries(&message) => (),
            None => group.receive(message, self.now),
        }
        if is_successors {
            self.successor_answered(id, from);
        }
    }

    pub(super) fn deliver_to_self(&mut self, now: Duration) {
        while let Some(message) = self.to_self.pop_front() {
            self.receive(self.id, message, now);
        }
    }

    pub(super) fn peer_up(&mut self, peer: NodeId) {
        self.peers_up.insert(peer);
        self.losses.link_is_up(peer);
        self.tell_times(peer);
        self.link_reset(peer);
        self.resync_node(peer);
        self.ask_previous_again(peer);
        self.campaign_where_leaderless();
    }

    pub(super) fn peer_down(&mut self, peer: NodeId, now: Duration) {
        self.note_heirs();
        self.peers_up.remove(&peer);
        self.link_reset(peer);
        let ranks =
            self.groups.values().map(|group| self.election_rank(group, Some(peer))).collect::<Vec<_>>();
        for (group, rank) in self.groups.values_mut().zip(ranks) {
            group.peer_unreachable(peer);
            group.leader_lost(peer, limits::TICK * rank, now);
        }
    }

    pub(super) fn link_drained(&mut self, peer: NodeId) {
        self.windows.drained(peer);
        self.pace.unblock(peer);
        self.groups.wake_all();
    }

    /// What was underway to or from the peer is lost: streams go back, the peer is told again.
    fn link_reset(&mut self, peer: NodeId) {
        self.dismiss_standbys();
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
}

/// Whether taking this message in adds to the log.
pub(super) fn has_entries(message: &Message) -> bool {
    message.get_msg_type() == MessageType::MsgAppend && !message.entries.is_empty()
}
