//! A new leader replaces an entry that a follower is still writing.

use quorate_state::{BatchBuilder, Timestamp};
use raft::eraftpb::Entry;

use super::*;

const GROUP: GroupId = GroupId(1);

/// Gives the node entry 2 from the leader of a term, stamped with that term. Returns the write that it asks for.
fn append(node: &mut Node, term: u64, commit: u64) -> (u64, Vec<LogRecord>) {
    let entry =
        Entry { index: 2, term, data: BatchBuilder::new(Timestamp(term)).finish(), ..Entry::default() };
    let mut message = raft::eraftpb::Message {
        from: term,
        to: 1,
        term,
        index: 1,
        log_term: 1,
        commit,
        ..Default::default()
    };
    message.set_msg_type(MessageType::MsgAppend);
    message.set_entries(vec![entry].into());
    node.step(Event::Peer(NodeId(term), PeerMessage::Raft(GROUP, Box::new(message))), Duration::ZERO);
    node.turn(Duration::ZERO);
    let write = std::iter::from_fn(|| node.poll_action()).find_map(|action| match action {
        Action::Persist { ticket, records, .. } => Some((ticket, records)),
        _ => None,
    });
    write.unwrap()
}

#[test]
fn replaced_entry_is_not_applied_when_its_write_ends() {
    // As if the entries that follow had filled the memory.
    let memory = MemoryShares { entries_bytes_max: 0, ..MemoryShares::default() };
    let config = NodeConfig { memory, ..config(record(1)) };
    let groups =
        Node::bootstrap_groups(&config.cluster, &config.partition, &[1, 2, 3].map(record), NodeId(1));
    let Member { mut node, log, .. } = member(config, groups, Duration::ZERO);
    let writes = [append(&mut node, 2, 1), append(&mut node, 3, 2)];
    let applied = writes.map(|(ticket, records)| {
        log.write(&records);
        node.step(Event::Persisted(ticket), Duration::ZERO);
        node.turn(Duration::ZERO);
        (node.groups[&GROUP].applied(), node.groups[&GROUP].machine().now())
    });
    assert_eq!(applied, [(LogIndex(1), Timestamp(0)), (LogIndex(2), Timestamp(3))]);
}
