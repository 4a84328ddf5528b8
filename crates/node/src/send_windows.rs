//! Flow control on the links to peers. Bulk data waits at its source, and not in a link's queue.
//!
//! Owns: how much each kind of traffic has queued, and whose turn it is. Does not: hold messages, or count those of control.
//! Invariants: an open window takes one message of any size; a closed one awaits its link, so it opens again. A link queues at most
//! `WINDOWS_PER_LINK` windows and one message, besides its small deliveries.
//! Limits: `SEND_WINDOW_BYTES`. See: docs/decisions/0088-send-windows.md.

use std::collections::BTreeMap;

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

/// Windows' worth of bytes that fill a link. Being no less than the kinds, it is reached only if some window is used up.
const WINDOWS_PER_LINK: usize = Traffic::Retained as usize + 1;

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
    /// It filled the link, and stays closed until the others have had their turn.
    is_yielding: bool,
}

#[derive(Debug, Default)]
struct Link {
    windows: BTreeMap<Traffic, Window>,
    /// Whether the shell was asked about it.
    is_awaited: bool,
}

impl Traffic {
    /// Small deliveries pass a full link: they include the repeats of the message that has just filled it.
    fn can_fill_link(self) -> bool {
        self != Traffic::SmallDeliveries
    }
}

impl Link {
    fn is_full(&self, window_bytes: usize) -> bool {
        let counted = self.windows.iter().filter(|(traffic, _)| traffic.can_fill_link());
        counted.map(|(_, window)| window.queued).sum::<usize>() / WINDOWS_PER_LINK >= window_bytes
    }

    fn is_open(&self, traffic: Traffic, window_bytes: usize) -> bool {
        self.windows.get(&traffic).is_none_or(|window| window.queued < window_bytes && !window.is_yielding)
            && !(traffic.can_fill_link() && self.is_full(window_bytes))
    }

    /// Asking once a window is half used keeps it open while the link keeps up.
    fn is_due(&self, window_bytes: usize) -> bool {
        !self.is_awaited
            && self.windows.values().any(|window| window.queued > window_bytes / 2 || window.is_yielding)
    }
}

/// The windows of one node.
#[derive(Debug)]
pub struct SendWindows {
    me: NodeId,
    window_bytes: usize,
    links: BTreeMap<NodeId, Link>,
}

impl SendWindows {
    /// Windows of so many bytes, for all nodes but `me`.
    pub fn new(me: NodeId, window_bytes: usize) -> Self {
        SendWindows { me, window_bytes, links: BTreeMap::new() }
    }

    /// Whether another message may leave.
    pub fn is_open(&self, (peer, traffic): Channel) -> bool {
        self.links.get(&peer).is_none_or(|link| link.is_open(traffic, self.window_bytes))
    }

    /// Counts a message of a source, such as a group.
    pub fn charge(&mut self, (peer, traffic): Channel, source: impl Into<u64>, bytes: usize) {
        if peer != self.me {
            let window = self.links.entry(peer).or_default().windows.entry(traffic).or_default();
            window.queued += bytes;
            window.served = source.into();
        }
    }

    /// Sorts the sources of a channel round-robin.
    pub fn rank(&self, (peer, traffic): Channel, source: impl Into<u64>) -> (bool, u64) {
        let (source, window) =
            (source.into(), self.links.get(&peer).and_then(|link| link.windows.get(&traffic)));
        (window.is_some_and(|window| source <= window.served), source)
    }

    /// The next link to ask the shell about. All that was charged must have been handed over.
    pub fn next_to_await(&mut self) -> Option<NodeId> {
        let (peer, link) = self.links.iter_mut().find(|(_, link)| link.is_due(self.window_bytes))?;
        link.is_awaited = true;
        link.windows.values_mut().for_each(|window| window.awaited = window.queued);
        Some(*peer)
    }

    /// The shell has answered.
    pub fn drained(&mut self, peer: NodeId) {
        let Some(link) = self.links.get_mut(&peer) else { return };
        let was_full = link.is_full(self.window_bytes);
        link.is_awaited = false;
        for (traffic, window) in &mut link.windows {
            let has_filled = traffic.can_fill_link() && window.queued >= self.window_bytes;
            window.is_yielding = was_full && (window.is_yielding || has_filled);
            window.queued -= std::mem::take(&mut window.awaited);
        }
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
        windows.charge(ENTRIES, 1_u32, 300);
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
    fn huge_messages_cross_one_at_a_time_and_each_kind_gets_its_turn() {
        let kinds = [
            Traffic::Commands,
            Traffic::Outboxes,
            Traffic::Entries,
            Traffic::LargeDeliveries,
            Traffic::Retained,
        ];
        let (mut windows, mut sent) = (SendWindows::new(NodeId(1), 100), Vec::new());
        for _ in 0..3 * (kinds.len() + 1) {
            let before = sent.len();
            for traffic in kinds {
                while windows.is_open((PEER, traffic)) {
                    windows.charge((PEER, traffic), 1_u32, 1000);
                    sent.push(traffic);
                }
            }
            assert!(sent.len() <= before + 1, "{sent:?}");
            assert!(windows.is_open((PEER, Traffic::SmallDeliveries)));
            windows.charge((PEER, Traffic::SmallDeliveries), 1_u32, 1000);
            assert_eq!(windows.next_to_await(), Some(PEER));
            windows.drained(PEER);
        }
        assert_eq!((sent, windows.next_to_await()), (kinds.repeat(3), None));
    }

    #[test]
    fn source_that_was_served_comes_last() {
        let (mut windows, mut sources) = (SendWindows::new(NodeId(1), 100), [1_u32, 4, 7, 10]);
        windows.charge(ENTRIES, 4_u32, 100);
        sources.sort_by_key(|source| windows.rank(ENTRIES, *source));
        assert_eq!(sources, [7, 10, 1, 4]);
    }
}
