//! Names a message by its place in the log, so that a follower can read it from its own.
//!
//! Invariants: two entries with the same index and term are equal, so a place yields the leader's bytes or nothing. Neither side reads
//! the disk. See: docs/decisions/0103-deliveries-refer-to-the-log.md.

use bytes::Bytes;
use quorate_state::{MessageRef, NodeId};
use raft::ProgressState;
use raft::eraftpb::Entry;

use super::Group;
use crate::consensus::log::{Place, Position};

impl Group {
    /// As leader: where a follower will find an applied message. `None` if it was not sent the entry, or has probably freed it.
    pub fn place_for(&self, follower: NodeId, message: MessageRef) -> Option<Place> {
        let progress = self.raw.raft.prs().get(follower.0)?;
        let location = self.machine.locate(message.index)?;
        let &Entry { term, index, .. } = self.raw.store().in_window(location.index.0)?;
        let was_sent = progress.state == ProgressState::Replicate && index < progress.next_idx;
        let offset = message.offset.checked_add(location.window.map_or(0, |(start, _)| start))?;
        was_sent.then_some(Place { entry: Position { term, index }, offset, bytes: message.bytes })
    }

    /// The bytes at a place, if that entry is in memory. It need not be written or applied yet.
    pub fn read_place(&self, place: Place) -> Option<Bytes> {
        let Position { term, index } = place.entry;
        let received = &self.raw.raft.raft_log.unstable;
        let entry = match index.checked_sub(received.offset) {
            Some(nth) => received.entries.get(usize::try_from(nth).ok()?),
            None => self.raw.store().in_window(index),
        };
        let data = &entry.filter(|entry| entry.term == term)?.data;
        let bytes = data.get(place.offset as usize..)?.get(..place.bytes as usize)?;
        Some(data.slice_ref(bytes))
    }
}
