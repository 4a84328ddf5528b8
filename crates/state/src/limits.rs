//! Hard bounds of the replicated state, each with its reason and worst-case memory.
//!
//! Bounds that an operator chooses are fields of [`crate::PartitionConfig`]; what is here is part of the format.

/// Queued messages per checkpoint record. A long backlog is written in blocks of this size, so that a change at
/// its end costs one block (12 KiB), not the backlog.
pub const QUEUE_BLOCK_MESSAGES: u64 = 512;

/// Queued messages per allocation. With its reference counts, a chunk then fills the allocator's class of 768 bytes.
pub const QUEUE_CHUNK_MESSAGES: usize = 31;

/// Sessions per allocation.
pub const SESSIONS_PER_PAGE: usize = 128;

/// Nodes of a topic trie per allocation. A trie that grows moves no more than these at once.
pub const TRIE_NODES_PER_PAGE: usize = 4096;

/// Live messages that a session defers behind retained ones. With one more, all of them enter the queue. They are part of one
/// checkpoint record: 460 kB at most.
pub const DEFERRED_MESSAGES_MAX: u64 = 20_000;

/// Highest window of unacknowledged messages per session, whatever client and configuration ask for. 40 bytes each.
pub const INFLIGHT_MESSAGES_MAX: u16 = 16_384;

/// Bytes of messages sent to a client and not acknowledged from which on no further one is sent, whatever the window in
/// messages: what a client that does not read has waiting on its node is this and one message. A client with 20 ms to
/// its node still gets 200 MB/s.
pub const INFLIGHT_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// Connections per client identifier that lost their session and are not known to be closed. Each is on a node that does
/// not answer, until control declares it dead; a CONNECT beyond that is refused (Server busy). 100 bytes each.
pub const DISPLACED_MAX: usize = 32;

/// How long the will of a connection that the cluster itself ended waits for its client to come back, in milliseconds of
/// replicated time. Clients try again after one second, or after a few.
pub const RETURN_MS: u64 = 5_000;

/// Incarnations that a node may use up in one site term. A node that restarts every second takes 31 years for them.
pub const INCARNATIONS_PER_SITE_TERM: u64 = 1_000_000_000;

/// Distinct sets of subscription identifiers per session that queued messages refer to. More than this needs
/// overlapping subscriptions in thousands of combinations; such messages then go out without identifiers.
pub const IDENTIFIER_SETS_MAX: usize = 4_096;

/// From how many identifier sets on the unused ones are reclaimed.
pub const IDENTIFIER_SETS_KEPT: usize = 256;

/// Messages that wait in the outbox to one group, from which on a publisher's QoS 2 message for it is refused: a
/// destination without quorum makes its publishers wait, not the memory of theirs. 64 bytes each.
pub const OUTBOX_MESSAGES_MAX: usize = 100_000;

/// Bytes of such messages. They are on disk, and held there until the destination has them.
pub const OUTBOX_BYTES_MAX: u64 = 1 << 30;

/// Messages of a share group that one member may have unsettled: enough for 10,000 per second at 25 ms, few enough that a
/// slow member keeps little from the others. 130 bytes each, in both partitions together, besides the message.
pub const SHARE_WINDOW_MAX: u16 = 256;

/// Share groups in one partition; one more is refused (Quota exceeded). 500 bytes each.
pub const SHARES_MAX: usize = 100_000;

/// Sessions in one share group; one more is refused (Quota exceeded). 200 bytes each, and their windows.
pub const SHARE_MEMBERS_MAX: usize = 10_000;

/// Log entries per chunk of the reference counts. A lone reference in a chunk costs about 100 bytes.
pub const LIVE_CHUNK_ENTRIES: u64 = 256;

/// References of a chunk up to which it is kept as a list; beyond, it is an array of 2 KiB.
pub const LIVE_SPARSE_MAX: usize = 64;

/// Subscribers of one filter up to which they are a plain list: most filters have one.
pub const SUBSCRIBERS_FEW_MAX: usize = 32;

/// Levels of a topic that are matched without allocating. Deeper topics are matched too.
pub const TOPIC_LEVELS_INLINE: usize = 16;

const _: () =
    assert!(IDENTIFIER_SETS_MAX < u16::MAX as usize, "sets are numbered by u16, 0 is the empty one");

/// Longest hold of a backup, in milliseconds of replicated time. So long at most what groups have for each other waits when
/// whoever takes the backup dies with all holds on: QoS 2 publishes of durable sessions, wills, share groups, new filters.
pub const HOLD_MS_MAX: u32 = 4_000;

/// Partitions whose replicas are on the way at once. Each sends a snapshot to its new node beside what clients do, and holds a
/// second copy of the partition until it is over.
pub const MOVES_MAX: usize = 4;

/// Members of a group that its leader tells of; a longer list is refused. Above what a cluster has nodes.
pub const MEMBERS_PER_GROUP_MAX: usize = 64;

/// How long clients may stay on a node that is to go, in seconds.
pub const REMOVAL_GRACE_S: u32 = 10;

/// Beyond that, replicated time until a node that is to go leaves control although it has not said that its clients are gone. Longer
/// than it takes to tell as many as a node has to go, at a pace.
pub const REMOVAL_CLOSE_MS: u64 = 35_000;

/// Longest name of a node in bytes, as the configuration allows.
pub const NODE_NAME_BYTES_MAX: usize = 63;

/// Listeners that a node tells the cluster of; more are not told. Above what a node has.
pub const LISTENERS_PER_NODE_MAX: usize = 32;

/// Definitions that one change sets or removes. Every node reads them in one turn of its worker, which must stay well below a lease.
pub const DEFINITION_EDITS_MAX: usize = 25_000;

/// Bytes of their keys and documents. A change is one log entry.
pub const DEFINITION_CHANGE_BYTES_MAX: usize = 12 << 20;

/// Bytes in the kind and name of a definition, which are the key of its checkpoint record.
pub const DEFINITION_KEY_BYTES_MAX: usize = 2 << 10;

/// Definitions of a cluster. Every node holds all of them in memory.
pub const DEFINITIONS_MAX: usize = 500_000;

/// Bytes of all their keys and documents.
pub const DEFINITIONS_BYTES_MAX: usize = 256 << 20;

/// Change records that control keeps; with one more, the oldest goes.
pub const CHANGE_RECORDS_MAX: usize = 10_000;

/// Bytes of text in one change record: 40 MiB for all of them at most.
pub const CHANGE_RECORD_BYTES_MAX: usize = 4 << 10;

/// Topics that a flow remembers while it awaits retained messages, about 100 bytes each. Of further topics it may get a retained
/// message twice, or after a newer one.
pub const FLOW_COVERED_TOPICS_MAX: usize = 2_000_000;

/// Unacknowledged messages of a bridge. It may send this many again after a crash, and few remotes take more at once.
pub const BRIDGE_WINDOW_MAX: u16 = 1_024;

/// Unacknowledged messages of a publisher. Its worker holds them while the broker is away, for each of hundreds of servers.
pub const PUBLISHER_WINDOW_MAX: u16 = 128;

/// Resources that have ever had an event at one publisher, about 150 bytes each. The events of further ones are refused.
pub const PUBLISHER_RESOURCES_MAX: usize = 100_000;

/// Ids that a publisher remembers of a resource's events with the same time.
pub const EVENT_IDS_MAX: usize = 8;

/// Identifiers of messages that are taken only once, in all partitions together; one partition may hold all of them. Then new ones
/// are refused (Quota exceeded). Under 20 bytes of memory each, on every replica: 2 GB.
pub const ONCE_IDENTIFIERS_MAX: u64 = 100_000_000;

/// Bytes of the hash that stands for such an identifier. With a full store, one new message in 8 * 10^20 passes for a repeat.
pub const ONCE_HASH_BYTES: usize = 12;

/// Such hashes per checkpoint record: 6 KiB, which a look-up may have to read.
pub const ONCE_BLOCK_HASHES: usize = 512;

/// An identifier is remembered for longer than its lifetime by at most this fraction of it, or by two seconds.
pub const ONCE_LIFETIME_STEPS: u64 = 128;

/// Blocks of ended identifiers that one entry frees, in a few milliseconds. The leader adds entries until all are gone.
pub const ONCE_SWEPT_BLOCKS_MAX: usize = 8;

/// Earlier histories that a restored cluster remembers. A table that has only older ones is adopted from the start.
pub const ANCESTORS_MAX: usize = 16;

const _: () = assert!(IDENTIFIER_SETS_KEPT < IDENTIFIER_SETS_MAX);
const _: () = assert!(LIVE_CHUNK_ENTRIES <= 65_536, "an entry's place in its chunk is a u16");

/// Messages that a connection may hold beyond its client's Receive Maximum. After a reconnect they carry DUP, and D5 allows 64 such.
pub const PREFETCH_MAX: u16 = 32;

/// Filters from which a session keeps the list that its last CONNECT got. The list takes each filter's bytes and 12 more.
pub const KEPT_LIST_FILTERS_MIN: usize = 128;

/// Expired sessions, their subscriptions and batches of their messages after which an entry ends no further one: about a millisecond of the worker. None ends
/// while control has yet to apply as many commands of the partition.
pub const EXPIRED_AT_ONCE_MAX: u64 = 256;

/// The messages of such a batch, which cost about as much to drop as one subscription. It decides what an entry does, so replicas must agree on it.
pub const MESSAGES_PER_SUBSCRIPTION: u64 = 128;

/// Expired retained messages that an entry removes, besides one for each that it stores: about a millisecond of the worker.
pub const RETAINED_EXPIRED_AT_ONCE_MAX: usize = 512;

/// Messages that one entry drops for a lower queue limit: about a millisecond of the worker. Looking at a queue and filling a wider window
/// count towards it.
pub const SWEPT_AT_ONCE_MAX: u64 = 16_384;

/// How long an expired session waits for control at most, so that a steady stream of SUBSCRIBEs cannot keep it.
pub const EXPIRY_WAIT_MS_MAX: u64 = 60_000;
