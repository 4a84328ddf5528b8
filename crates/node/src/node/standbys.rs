//! Workers that ask for a flow's session while another worker has it.
//!
//! Owns: their refusals, which wait until asking again is worthwhile. Does not: give anybody a session; a refused worker asks again.
//! Invariants: every standby is refused in the end, so a lost message can only delay a takeover.
//! Limits: `STANDBYS_MAX`, `STANDBY_WAIT`. See: docs/decisions/0119-standbys-wait-for-their-refusal.md.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use quorate_codec::{ReasonCode, Text};
use quorate_state::flow::DEAD_LETTERS_SUFFIX;
use quorate_state::{ConnId, NodeId};

use super::Node;
use crate::edge::ClientEvent;
use crate::limits::{STANDBY_WAIT, STANDBYS_MAX};
use crate::peer::PeerMessage;

/// Who waits for the sessions of flows, which go by their client identifiers.
#[derive(Debug, Default)]
pub(super) struct Standbys {
    here: BTreeMap<ConnId, Text>,
    /// One end for all of them, so that they ask again together and the node can rest in between.
    until: Duration,
    /// Nodes without a replica of the flow's partition. Only a worked flow is listed, so the flows bound this set.
    peers: BTreeSet<(Text, NodeId)>,
}

impl Node {
    /// Whether a flow has a worker, by the replica here; `None` without one.
    pub(super) fn is_worked(&self, client_id: &str) -> Option<bool> {
        let partition = self.groups.get(&self.home_of(client_id))?.machine().partition()?;
        Some(partition.session_by_client(client_id).is_some_and(|session| session.owner.is_some()))
    }

    /// Holds back the refusal of a worker that has asked for a session in use.
    pub(super) fn stand_by(&mut self, conn: ConnId, client_id: Text) {
        // A visit to dead letters has a deadline, and must be able to tell its operator that they are busy.
        if self.standbys.here.len() >= STANDBYS_MAX || client_id.as_str().ends_with(DEAD_LETTERS_SUFFIX) {
            return self.refuse_standby(conn);
        }
        if self.is_worked(client_id.as_str()).is_none() {
            let Some(leader) = self.leader_of(self.home_of(client_id.as_str())) else {
                return self.refuse_standby(conn);
            };
            self.send(leader, PeerMessage::FlowAwaited(client_id.clone()));
        }
        if self.standbys.here.is_empty() {
            self.standbys.until = self.now + STANDBY_WAIT;
        }
        self.standbys.here.insert(conn, client_id);
    }

    pub(super) fn standby_closed(&mut self, conn: ConnId) {
        if self.standbys.here.remove(&conn).is_some() {
            self.client(conn, ClientEvent::Ended);
        }
    }

    /// A node without a replica has a standby for this flow.
    pub(super) fn flow_awaited(&mut self, from: NodeId, client_id: &Text) {
        if self.is_worked(client_id.as_str()) == Some(true) {
            // The text would keep the link's whole buffer alive.
            self.standbys.peers.insert((client_id.copied(), from));
        } else {
            self.send(from, PeerMessage::FlowFree(client_id.clone()));
        }
    }

    pub(super) fn flow_free(&mut self, client_id: &Text) {
        self.refuse_standbys(|_, awaited| awaited == client_id);
    }

    /// Lets all standbys ask again: the news that they wait for may not come.
    pub(super) fn dismiss_standbys(&mut self) {
        self.refuse_standbys(|_, _| true);
    }

    pub(super) fn review_standbys(&mut self, now: Duration) {
        // Without a lease, the replicas here may be out of date.
        let is_over = now >= self.standbys.until || !self.lease.holds(now);
        self.refuse_standbys(|node, awaited| is_over || node.is_worked(awaited.as_str()) == Some(false));
        let peers = self.standbys.peers.iter();
        let free = peers.filter(|(awaited, _)| self.is_worked(awaited.as_str()) != Some(true));
        for entry in free.cloned().collect::<Vec<_>>() {
            self.standbys.peers.remove(&entry);
            self.send(entry.1, PeerMessage::FlowFree(entry.0));
        }
    }

    fn refuse_standbys(&mut self, is_due: impl Fn(&Node, &Text) -> bool) {
        let due = self.standbys.here.iter().filter(|(_, awaited)| is_due(self, awaited));
        for conn in due.map(|(conn, _)| *conn).collect::<Vec<_>>() {
            self.standbys.here.remove(&conn);
            self.refuse_standby(conn);
        }
    }

    fn refuse_standby(&mut self, conn: ConnId) {
        self.client(conn, ClientEvent::Refused(ReasonCode::CLIENT_IDENTIFIER_NOT_VALID));
    }
}
