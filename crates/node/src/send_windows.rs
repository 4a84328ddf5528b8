//! Flow control on the links to peers. Bulk data waits at its source, and not in a link's queue.
//!
//! Owns: how much each kind of traffic has queued, and whose turn it is. Does not: hold messages, or count those of control.
//! Invariants: an open window takes one message of any size; a closed one awaits its link, so it opens again.
//! Limits: `SEND_WINDOW_BYTES`. See: docs/decisions/0088-send-windows.md.

use std::collections::{BTreeMap, BTreeSet};

use quorate_state::NodeId;

/// Each kind has its own window, so that none can starve another.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Traffic {
    /// This node's commands for partitions.
    Commands,
    /// The commands of one group for a partition.
    Outboxes,
    /// Log entries for a follower.
    Entries,
    /// Deliveries below `LARGE_DELIVERY_BYTES_MIN`.
    SmallDeliveries,
    /// All other deliveries.
    LargeDeliveries,
    /// Retained messages for new subscriptions.
    Retained,
}

impl Traffic {
    /// How many kinds there are.
    pub const KINDS: usize = Traffic::Retained as usize + 1;
}

/// One kind of traffic to one node.
pub type Channel = (NodeId, Traffic);

#[derive(Debug, Default)]
struct Window {
    /// Bytes that may still be in the link's queue.
    queued: usize,
    /// The part of them that was queued when the shell was last asked.
    awaited: usize,
    /// The source that sent last.
    served: u64,
}

/// The windows of one node.
#[derive(Debug)]
pub struct SendWindows {
    me: NodeId,
    bytes_max: usize,
    windows: BTreeMap<Channel, Window>,
    /// Links with a window that is half used. Asking that early keeps the window open while the link keeps up.
    due: BTreeSet<NodeId>,
    /// Links that the shell was asked about.
    awaited: BTreeSet<NodeId>,
}

impl SendWindows {
    /// Windows of so many bytes, for all nodes but `me`.
    pub fn new(me: NodeId, bytes_max: usize) -> Self {
        SendWindows {
            me,
            bytes_max,
            windows: BTreeMap::new(),
            due: BTreeSet::new(),
            awaited: BTreeSet::new(),
        }
    }

    /// Whether another message may leave.
    pub fn is_open(&self, channel: Channel) -> bool {
        self.windows.get(&channel).is_none_or(|window| window.queued < self.bytes_max)
    }

    /// Counts a message of a source, such as a group.
    pub fn charge(&mut self, channel: Channel, source: impl Into<u64>, bytes: usize) {
        if channel.0 == self.me {
            return;
        }
        let window = self.windows.entry(channel).or_default();
        window.queued += bytes;
        window.served = source.into();
        if window.queued > self.bytes_max / 2 {
            self.due.insert(channel.0);
        }
    }

    /// Sorts the sources of a channel round-robin.
    pub fn rank(&self, channel: Channel, source: impl Into<u64>) -> (bool, u64) {
        let source = source.into();
        (self.windows.get(&channel).is_some_and(|window| source <= window.served), source)
    }

    /// The next link to ask the shell about. All that was charged must have been handed over.
    pub fn next_to_await(&mut self) -> Option<NodeId> {
        let peer = *self.due.iter().find(|peer| !self.awaited.contains(peer))?;
        self.awaited.insert(peer);
        self.of_link(peer).for_each(|window| window.awaited = window.queued);
        Some(peer)
    }

    /// The shell has answered.
    pub fn drained(&mut self, peer: NodeId) {
        self.awaited.remove(&peer);
        self.of_link(peer).for_each(|window| window.queued -= std::mem::take(&mut window.awaited));
        let half = self.bytes_max / 2;
        if self.of_link(peer).all(|window| window.queued <= half) {
            self.due.remove(&peer);
        }
    }

    fn of_link(&mut self, peer: NodeId) -> impl Iterator<Item = &mut Window> {
        self.windows.iter_mut().filter(move |((to, _), _)| *to == peer).map(|(_, window)| window)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: NodeId = NodeId(2);
    const ENTRIES: Channel = (PEER, Traffic::Entries);

    #[test]
    fn answer_frees_only_what_was_queued_before_the_question() {
        let mut windows = SendWindows::new(NodeId(1), 100);
        windows.charge(ENTRIES, 1_u32, 50);
        assert_eq!(windows.next_to_await(), None);
        windows.charge(ENTRIES, 1_u32, 1);
        assert_eq!((windows.is_open(ENTRIES), windows.next_to_await()), (true, Some(PEER)));
        windows.charge(ENTRIES, 1_u32, 1000);
        assert_eq!((windows.is_open(ENTRIES), windows.next_to_await()), (false, None));
        windows.drained(PEER);
        assert_eq!((windows.is_open(ENTRIES), windows.next_to_await()), (false, Some(PEER)));
        windows.drained(PEER);
        assert_eq!((windows.is_open(ENTRIES), windows.next_to_await()), (true, None));
    }

    #[test]
    fn closed_window_holds_up_no_other_and_a_node_needs_none_for_itself() {
        let (mut windows, own) = (SendWindows::new(NodeId(1), 100), (NodeId(1), Traffic::Entries));
        windows.charge(ENTRIES, 1_u32, 100);
        windows.charge(own, 1_u32, 100);
        let channels = [ENTRIES, own, (PEER, Traffic::Commands), (NodeId(3), Traffic::Entries)];
        assert_eq!(channels.map(|channel| windows.is_open(channel)), [false, true, true, true]);
    }

    #[test]
    fn source_that_was_served_comes_last() {
        let (mut windows, mut sources) = (SendWindows::new(NodeId(1), 100), [1_u32, 4, 7, 10]);
        windows.charge(ENTRIES, 4_u32, 100);
        sources.sort_by_key(|source| windows.rank(ENTRIES, *source));
        assert_eq!(sources, [7, 10, 1, 4]);
    }
}
