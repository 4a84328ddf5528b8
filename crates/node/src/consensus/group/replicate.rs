//! Sends a partition's entries to its followers, as far as the send windows allow.
//!
//! Raft counts appends and not their bytes, and knows nothing of the other groups on a link. So it sends only a new entry by itself. The
//! log withholds older ones until [`Group::replicate`] asks for them. Control is exempt, because leases depend on it.
//! See: docs/decisions/0088-send-windows.md.

use quorate_state::{CONTROL, NodeId};
use raft::eraftpb::{Entry, Message, MessageType};
use raft::{Progress, StateRole};

use super::Group;
use crate::consensus::wire;
use crate::limits::APPENDS_IN_FLIGHT_MAX;
use crate::send_windows::{SendWindows, Traffic};

impl Group {
    /// As leader of a partition: the followers that lack entries, and that Raft would send them to.
    pub fn followers_behind(&self) -> impl Iterator<Item = NodeId> {
        self.paced_followers().filter(|(_, progress)| self.lacks_entries(progress)).map(|(id, _)| id)
    }

    /// Sends one of them what it lacks, until the window closes.
    pub fn replicate(&mut self, to: NodeId, windows: &mut SendWindows) {
        while windows.is_open((to, Traffic::Entries)) && self.followers_behind().any(|id| id == to) {
            let earlier = self.raw.raft.msgs.len();
            self.raw.mut_store().withhold(false);
            self.raw.raft.send_append(to.0);
            self.raw.mut_store().withhold(true);
            if self.raw.raft.msgs.len() == earlier {
                // It needs a snapshot, and none is ready.
                break;
            }
            self.charge_appends(earlier, windows);
        }
    }

    /// Has Raft append entries. Followers with a closed window get them later. False if Raft refuses.
    pub(super) fn append(&mut self, entries: Vec<Entry>, windows: &mut SendWindows) -> bool {
        let mut proposal = Message { from: self.me.0, entries: entries.into(), ..Message::default() };
        proposal.set_msg_type(MessageType::MsgPropose);
        let followers = self.paced_followers().map(|(id, _)| id);
        let closed: Vec<NodeId> = followers.filter(|id| !windows.is_open((*id, Traffic::Entries))).collect();
        let earlier = self.raw.raft.msgs.len();
        closed.iter().for_each(|id| self.raw.raft.adjust_max_inflight_msgs(id.0, 0));
        let is_taken = self.raw.step(proposal).is_ok();
        closed.iter().for_each(|id| self.raw.raft.adjust_max_inflight_msgs(id.0, APPENDS_IN_FLIGHT_MAX));
        if self.id != CONTROL {
            self.charge_appends(earlier, windows);
        }
        is_taken
    }

    fn paced_followers(&self) -> impl Iterator<Item = (NodeId, &Progress)> {
        let raft = &self.raw.raft;
        let members = (self.id != CONTROL && raft.state == StateRole::Leader).then(|| raft.prs().iter());
        members
            .into_iter()
            .flatten()
            .map(|(id, progress)| (NodeId(*id), progress))
            .filter(|(id, _)| *id != self.me)
    }

    fn lacks_entries(&self, progress: &Progress) -> bool {
        !progress.is_paused() && progress.next_idx <= self.raw.raft.raft_log.last_index()
    }

    /// Counts the messages that Raft has made after the first `earlier` ones.
    fn charge_appends(&self, earlier: usize, windows: &mut SendWindows) {
        for message in self.raw.raft.msgs.iter().skip(earlier) {
            let bytes = message.entries.iter().map(wire::entry_len).sum();
            windows.charge((NodeId(message.to), Traffic::Entries), self.id.0, bytes);
        }
    }
}
