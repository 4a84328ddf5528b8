//! Limits of a node, each with its reason.

use core::time::Duration;

/// How often the shell calls `Event::Tick`. One Raft tick.
pub const TICK: Duration = Duration::from_millis(50);

/// Passes over all groups in one turn of a node. What is left then waits until the shell has carried out what this turn made, and taken in
/// what has come meanwhile.
pub const PASSES_PER_TURN_MAX: usize = 16;

/// Entries that one pass reads from the disk to deliver their messages; further deliveries are postponed. A turn then reads
/// about 512 at most, mostly neighbours that one read of the disk brings together.
pub const DELIVERY_READS_PER_PASS_MAX: usize = 32;

/// Time between heartbeats, and between renewals of the lease.
pub const BEAT: Duration = Duration::from_millis(100);

/// The same for a node at rest that has no connections, and so none to lose with its lease.
pub const VACANT_BEAT: Duration = Duration::from_millis(200);

/// A node that has only beaten for so long is at rest: it wakes once for each beat, and not for each tick.
pub const REST_AFTER: Duration = Duration::from_secs(1);

/// How often a node at rest reviews placement, disks, wills and checkpoints. A busy one does so in each tick.
pub const REST_REVIEW_EVERY: Duration = Duration::from_secs(1);

/// How much longer a node at rest waits for control's heartbeat before it beats by itself.
pub const REST_SLACK: Duration = Duration::from_millis(10);

/// Raft ticks between the heartbeats of a partition whose replicas have had all entries for `DISK_HANG`.
/// Its leader may then stall for 600 ms before it is missed, which is as long as its lease allows.
pub const QUIET_HEARTBEAT_TICKS: usize = 4;

/// Raft ticks without a leader before pre-vote, without jitter. 0.8 s: longer than a stall of a busy machine, short
/// enough for a silent leader to be replaced within 1.5 s.
pub const ELECTION_TICKS: usize = 16;

/// Jitter added to `ELECTION_TICKS`, exclusive upper bound.
pub const ELECTION_JITTER_TICKS: usize = 8;

/// The part of the jitter that belongs to the replica which is to lead next; the others begin two ticks later. Two that miss a silent
/// leader within the same few milliseconds each vote for themselves, and it takes another timeout until one is elected.
pub const HEIR_JITTER_TICKS: usize = 3;

/// Ticks after which that replica repeats an unanswered pre-vote. A voter that heard the leader a moment later ignores the first; if its
/// log is also shorter, it cannot win itself, and the group would wait for a second timeout.
pub const PRE_VOTE_AGAIN_TICKS: [usize; 3] = [2, 4, 7];

/// How long a granted lease lasts from the moment it was asked for. The contract's bound for a cut-off node to stop
/// acknowledging is 1 s; a client whose node was killed waits about as long for its session, so it is shorter.
pub const LEASE: Duration = Duration::from_millis(700);

/// How long the control leader waits after a grant before it declares a node lost: the lease and a tenth, so that
/// clocks may run 10 % apart.
pub const LEASE_WAIT: Duration = Duration::from_millis(770);

/// A leader of control that goes this much longer than a beat without a tick has stalled. Others could not renew their leases in that time.
pub const LEADER_STALL_MIN: Duration = Duration::from_millis(150);

/// A node renews its lease with its heartbeats, unless its last request is younger than this.
pub const LEASE_RENEW_AFTER: Duration = Duration::from_millis(25);

/// When a request for the lease that acknowledgements wait for is sent again, if there is no answer: it was lost with a link or a leader.
/// Many times what an answer takes.
pub const LEASE_ASK_AGAIN: Duration = Duration::from_millis(50);

/// Requests for the lease without an answer that a node remembers. Older ones were sent so long ago that their lease would have ended.
pub const LEASE_REQUESTS_MAX: usize = 32;

/// A write that takes longer than this means that the disk hangs: a leader hands on what it leads. The contract's bound; longer
/// than the worst sync of a healthy disk on a busy machine most of the time, and a mistake costs a transfer.
pub const DISK_HANG: Duration = Duration::from_millis(500);

/// How long a disk must have kept up after it hung until the node is to lead again, so that leadership does not follow every
/// hiccup. A node that comes back and catches up for longer than `DISK_HANG` waits as long.
pub const DISK_TRUST_AFTER: Duration = Duration::from_secs(3);

/// How often a node whose disk has little room, or hung lately, tells the others so.
pub const DISK_UNFIT_EVERY: Duration = Duration::from_secs(1);

/// How long that is believed: a node that says it no more is fit to lead again, or gone.
pub const DISK_UNFIT_BELIEVED: Duration = Duration::from_secs(3);

/// Bytes of commands in one entry. Bounds what one message between peers carries and what one apply does.
pub const ENTRY_BYTES_MAX: usize = 1024 * 1024;

/// The same for control. A route takes about 30 bytes of an entry, and several microseconds of every node's worker.
pub const CONTROL_ENTRY_BYTES_MAX: usize = 64 * 1024;

/// Control's leader proposes nothing while so much is uncommitted. It would all be applied in one turn, for which leases wait.
pub const CONTROL_UNCOMMITTED_BYTES_MAX: usize = 2 * CONTROL_ENTRY_BYTES_MAX;

/// Bytes from which an entry or a command is sent without a copy, and an entry that fills a frame stays in that frame's buffer. The shell
/// gives such a frame a buffer of its own.
pub const UNCOPIED_ENTRY_BYTES_MIN: usize = 64 * 1024;

/// Bytes of the filters in one SUBSCRIBE or UNSUBSCRIBE command, or one filter that is longer. A packet with more becomes several
/// commands: what one of them costs a partition stays below a few milliseconds.
pub const FILTER_BYTES_PER_COMMAND_MAX: usize = 128 * 1024;

/// Entries of a group that the leader has proposed but not yet persisted itself. Two keep the disk busy while the
/// next one gathers.
pub const UNPERSISTED_ENTRIES_MAX: usize = 2;

/// A client's acknowledgements wait for company, up to a tick, while its window, in messages and in bytes, is at least so many times what is in flight.
pub const WINDOW_PER_GATHERED: usize = 4;

/// Acknowledgements in a row after which messages are prefetched for a client with a small window.
pub const PREFETCH_AFTER: u8 = 8;

/// A longer pause between two of them ends the row: that client is not waiting for commits.
pub const PREFETCH_PAUSE_MAX: Duration = Duration::from_millis(100);

/// A resumed session with more subscriptions is indexed after CONNACK, so many in each step. Publishers wait for a step.
pub const RESUMED_AT_ONCE_MAX: usize = 128;

/// Connections whose subscriptions are not all indexed; matching a topic searches the list of each. Further ones are indexed at once.
pub const UNINDEXED_SESSIONS_MAX: usize = 8;

/// Receivers of a topic up to which each publisher caches its own list of them: about 1 KiB.
pub const OWN_ANSWER_RECEIVERS_MAX: usize = 16;

/// Receivers in the longer lists, which a node's publishers share: about 20 MiB. The next list replaces them all.
pub const LARGE_ANSWERS_RECEIVERS_MAX: usize = 256 * 1024;

/// A connection with up to so many subscriptions always frees them when it closes. That costs about as much as the rest of its end.
pub const DEPARTED_AT_ONCE_MAX: usize = 32;

/// Subscriptions of larger connections that a tick frees: a few milliseconds, for which publishers wait.
pub const DEPARTED_PER_TICK_MAX: usize = 2048;

/// How long the routes of a durable session stay after its connection: longer than clients wait before they reconnect.
pub const ROUTE_LINGER: Duration = Duration::from_secs(5);

/// Such routes of a node, about 5 MiB besides the routes themselves. Further ones end with their connections.
pub const ROUTES_LINGERING_MAX: usize = 100_000;

/// A node's routes of QoS 0 for filters that differ only in identifiers; further filters share a summary. Exact routes spare the node
/// messages for others, and announcing this many takes each worker only some tens of milliseconds.
pub const FAMILY_ROUTES_MAX: usize = 4096;

/// How many routes of closed connections end in one tick: a few milliseconds for each node's worker.
pub const ROUTES_ENDED_PER_TICK_MAX: usize = 1024;

/// A node announces early routes only while it has no more than this underway to control, with them. Each saves the time of a commit, but
/// costs two more commands.
pub const EARLY_ROUTES_BYTES_MAX: usize = 1024;

/// Filters that one tick checks for routes of dead incarnations. A million take 25 s.
pub const FILTERS_SWEPT_PER_TICK_MAX: usize = 2048;

/// Messages of a group that wait for one write, votes and answers to the leader. When full the oldest are dropped, as if they were lost
/// on their way: while a disk hangs or is full for hours, an answer to every heartbeat would wait.
pub const HELD_MESSAGES_MAX: usize = 64;

/// Bytes of commands that a node holds for one group until they are applied. When full, the shell stops taking
/// requests from client connections, which stop reading. Less on a node with little memory: see `MemoryShares`.
pub const STREAM_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Bytes of log entries a group keeps in memory for followers and subscribers; older ones are read through `LogSource`. Less on a node with little
/// memory.
pub const ENTRIES_IN_MEMORY_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Bytes that each kind of traffic may have in the queue of a link. Two full entries keep the link busy between two turns. Less on a node
/// with little memory.
pub const SEND_WINDOW_BYTES: usize = 2 * ENTRY_BYTES_MAX;

/// How many times its own size a shared payload may keep in memory, as part of a frame of deliveries. A log entry has the same ratio at worst.
pub const PINNED_FRAME_RATIO_MAX: usize = 4;

/// Replies with more subscriptions than this part of a send window holds, usually 16 KiB, are left to their receiver's replica.
/// Sending so few takes less time than a follower may need to catch up.
pub const REPORTED_LISTS_PER_WINDOW: usize = 128;

/// Deliveries of this size have a send window of their own, so that telemetry does not wait behind firmware.
pub const LARGE_DELIVERY_BYTES_MIN: usize = 16 * 1024;

/// A delivery omits a message of this size if its frame or the receiver's log already has it. For smaller ones, looking it up saves no time.
pub const OMITTED_MESSAGE_BYTES_MIN: usize = 512;

/// Bytes of its session's messages that a connection may hold even if others have used up the node's share: telemetry and commands keep flowing.
pub const CONNECTION_DELIVERY_BYTES_MIN: usize = 16 * 1024;

/// Bytes that a connection pulls at once while there is room, and that a node awaits from one partition.
pub const PULL_BYTES_MAX: usize = 256 * 1024;

/// Pieces in which one payload is pulled. Its leader reads the whole entry for each, unless that is cached.
pub const PIECES_MAX: usize = 128;

/// While clients free so much of the memory for pulls in each tick, a large payload waits its turn for that memory.
/// Small pieces would reach the fleet no sooner, and keep the leaders busy.
pub const TURNOVER_BYTES_MIN: usize = 1024 * 1024;

/// What a delivery counts besides its message, for its place in a mailbox or a queue.
pub const DELIVERY_MEMORY_BYTES: usize = 128;

/// Connections in one frame that must share a large payload for it not to count. Pulling would give each a copy of its own.
pub const PAYLOAD_SHARERS_MIN: usize = 8;

/// When a pull without progress is repeated: it may have gone to a former leader.
pub const PULL_AGAIN_AFTER: Duration = Duration::from_millis(500);

/// Pulls of one node that wait at a leader, 64 bytes each. The node repeats the rest.
pub const PULLS_WAITING_MAX: usize = 4096;

/// Append messages on their way to one member without an answer: with `ENTRY_BYTES_MAX` each, what a slow member may
/// have outstanding.
pub const APPENDS_IN_FLIGHT_MAX: usize = 64;

/// Bytes of entries of a group that are proposed and not committed; more proposals are refused and their streams wait.
/// Less on a node with little memory.
pub const UNCOMMITTED_BYTES_MAX: u64 = 64 * 1024 * 1024;

/// Bytes of entries applied before Raft is looked at again.
pub const APPLY_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// Copies of messages that all partitions together make in one step, each an equal part. A copy takes a worker about 0.3 µs, and
/// several times that if it is delivered at once.
pub const COPIES_PER_STEP_MAX: u64 = 128 * 1024;

/// Committed entries that a replica may have to apply and still count as caught up: what is underway in a busy cluster, as
/// for a rolling restart.
pub const APPLY_LAG_ENTRIES_MAX: u64 = 1000;

/// How long a committed entry may wait to be applied until the replica counts as not caught up: some hundred turns of the
/// worker, and less than two checks of a balancer.
pub const APPLY_LAG_TIME_MAX: Duration = Duration::from_secs(1);

/// Retained messages that a connection is given before it is asked whether it has taken them. Half of the queue of a session that ends
/// with its connection would hold ten times as many.
pub const RETAINED_PAGE_MESSAGES_MAX: usize = 1024;

/// Bytes of them, from the second message on: what a client that reads slowly has waiting, and the size of a command that queues them
/// for a durable session.
pub const RETAINED_PAGE_BYTES_MAX: usize = 256 * 1024;

/// Filters for which a partition is asked before SUBACK whether anything is retained. More are read without asking: they share the cost.
pub const BOUND_FILTERS_MAX: usize = 16;

/// How long a SUBSCRIBE waits for retained messages that were routed without it: as long as a partition may take to replace a silent leader.
pub const FLUSH_WAIT_MAX: Duration = Duration::from_secs(3);

/// A flush without an answer is asked for again after this time.
pub const FLUSH_ASK_AGAIN: Duration = Duration::from_millis(200);

/// Questions in a row to a partition whether a retained message or a will has arrived; further ones wait for a tick. Each takes a commit,
/// and the arrival up to four. The limit keeps a partition without a leader from having the others commit all the time.
pub const PROMPT_ASKS_MAX: u8 = 8;

/// Flushes that a node has out; further SUBSCRIBEs gather for the next. Every pass of every node looks at each.
pub const FLUSHES_MAX: usize = 32;

/// Arrivals of retained QoS 0 messages at a node's leaders in one tick, from which those of the next tick share their entries.
pub const UNHURRIED_RETAINS_MIN: usize = 4;

/// Bytes of such messages that one partition sets aside. Far less than a stream may hold, so that they never hold a publisher up.
pub const SET_ASIDE_BYTES_MAX: usize = 16 * 1024;

/// Filters in one question for retained messages; for more there are further questions.
pub const RETAINED_FILTERS_MAX: usize = 1024;

/// Bytes of filters from which on no further one goes into the same question.
pub const RETAINED_FILTER_BYTES_MAX: usize = 64 * 1024;

/// Topics that are looked at for one question, whether they match or not: below a millisecond for the worker. The answer says where to
/// go on.
pub const RETAINED_EXAMINED_MAX: usize = 4096;

/// Topics that one question may take however many others wait. Below this, asking again would cost more than looking.
pub const RETAINED_EXAMINED_MIN: usize = 512;

/// Topics that the waiting questions share, so that a new one is soon answered: at 100 ns for each, they take 26 ms.
pub const RETAINED_EXAMINED_SHARED_MAX: usize = 64 * RETAINED_EXAMINED_MAX;

/// Topics that are looked at for all questions together until other work has its turn.
pub const RETAINED_EXAMINED_PER_TURN_MAX: usize = 8 * 1024;

/// Connections of a node whose retained messages are being read at once; the others wait in line. One that waits for a silent partition
/// is not counted.
pub const RETAINED_READERS_MAX: usize = 256;

/// Bytes of the pages of all connections that have retained messages to read. The more they are, the smaller each page, and the more
/// messages are fetched once for all of them.
pub const RETAINED_PAGES_BYTES: usize = 16 * RETAINED_PAGE_BYTES_MAX;

/// Bytes of the smallest such page.
pub const RETAINED_PAGE_BYTES_MIN: usize = RETAINED_PAGES_BYTES / RETAINED_READERS_MAX;

/// Bytes of a page that are worth a question. A small page is read from fewer partitions at once.
pub const RETAINED_SHARE_BYTES_MIN: usize = 4 * 1024;

/// Connections that get a fetched message in one step, and sessions in one command: 22 KiB beside the message.
pub const RETAINED_RECEIVERS_MAX: usize = 1024;

/// How long a fetched message waits for room in its receivers' partitions. It may have been replaced by then, and other fetches need its room.
pub const RETAINED_HELD_MAX: Duration = Duration::from_millis(300);

/// Bytes of one node's questions that wait for its send window: over 10,000 of the usual size. The node repeats the rest.
pub const RETAINED_PARKED_BYTES_MAX: usize = 2 * 1024 * 1024;

/// How long a question for retained messages waits at the leader without being repeated. A connection that is still open asks three times meanwhile.
pub const RETAINED_UNREPEATED_MAX: Duration = Duration::from_secs(1);

/// How long live messages wait behind retained ones that make no progress. A partition without a leader must not stop a
/// subscriber's other traffic for longer than an election takes.
pub const RETAINED_STALL_MAX: Duration = Duration::from_secs(1);

/// Bytes of subscriptions of one connection whose retained messages wait to be read. From here on its SUBACKs wait, and with them its
/// reading: only a client that does not take its messages comes so far, or one that subscribes to more than 50,000 filters at once.
pub const RETAINED_QUEUED_BYTES_MAX: usize = 8 * 1024 * 1024;

/// Share groups in one frame that forwards a message to a node; for more there are further frames. With filters of
/// 64 KiB this is 1 MiB beside the message.
pub const SHARES_PER_FORWARD_MAX: usize = 16;

/// Wills of one partition that are being published: when a node with many clients dies, their wills come at the pace at
/// which the cluster takes them.
pub const WILLS_IN_PROGRESS_MAX: usize = 64;

/// Bytes of wills of one partition from which on no further one is begun.
pub const WILL_BYTES_IN_PROGRESS_MAX: usize = 4 * 1024 * 1024;

/// How far a node's wall clock and a group's replicated time may move apart until their relation is written again, in milliseconds. A time in
/// which the whole cluster was off counts as so much shorter, so that nothing ends early for it.
pub const ORIGIN_DRIFT_MS_MAX: i64 = 250;

/// From here on that is written at once, and not with the next entry: somebody has set the clock.
pub const ORIGIN_STEP_MS: u64 = 2_000;

/// Clocks of a quorum that differ by more than this, in milliseconds, are not all right: the leader waits for further ones.
pub const CLOCKS_AGREE_MS: u64 = 1_000;

/// So long at most: a cluster that was off is to serve 2 s after its quorum is back.
pub const CLOCKS_WAIT: Duration = Duration::from_millis(700);

/// How often a leader tells the time of its group, and a replica that has not heard how much time has passed says so.
pub const TIMES_TOLD_EVERY: Duration = Duration::from_secs(1);

/// Groups whose time is told in one message; for more there are further messages, and a longer one is malformed.
pub const TIMES_TOLD_MAX: usize = 1024;

/// How long the wills that were handed over wait for the answer of a node that is alive and has no link. A connection that is let in
/// then may publish before the old will gets there.
pub const HAND_OVER_WAIT_MAX: Duration = Duration::from_secs(5);

/// How often the other nodes are asked about them.
pub const HAND_OVERS_ASKED_EVERY: Duration = Duration::from_secs(1);

/// How long a CONNACK waits for the wills of the client's earlier connections: above what the loss of a leader costs, and below what
/// clients wait for a CONNACK. Then the client is told to try again, and finds the wills further on.
pub const WILLS_WAIT_MAX: Duration = Duration::from_secs(10);

/// How often the partition is asked about them while a replica on this node has nothing to say: it may lag.
pub const WILLS_ASKED_EVERY: Duration = Duration::from_millis(500);

/// Topics below `$SYS`, each with its current value: about 60 for each node and as many for the cluster, so enough for
/// more than 60 nodes. Worst case about 1 MiB. Those above, of the nodes that come last, have no value.
pub const SYSTEM_TOPICS_MAX: usize = 4096;

/// Publishers that one message asks to give way; more are a malformed message.
pub const GIVE_WAY_PUBLISHERS_MAX: usize = 1024;

/// Counters that one node tells another; more are a malformed message.
pub const COUNTERS_MAX: usize = 256;

/// Nodes that one node tells another who looks for a leader of control; more are a malformed message.
pub const TOLD_NODES_MAX: usize = 1024;

/// Sessions, subscriptions or topics that one look for an operator goes through, over all partitions: below a millisecond
/// for the worker (100,000 sessions take 60 to 110 ms in all). Whoever wants more asks again from there on.
pub const LISTING_EXAMINED_MAX: usize = 1024;

/// Bytes of names, or of retained messages, in one such look.
pub const LISTING_BYTES_MAX: usize = 1024 * 1024;

/// Entries that one such look reads from the log.
pub const LISTING_BODIES_MAX: usize = 64;

/// Log bytes of a group after which it is checkpointed.
pub const CHECKPOINT_LOG_BYTES: u64 = 16 * 1024 * 1024;

/// Entries of a group after which it is checkpointed. A start replays them one by one, and at light load more than a hundred thousand
/// fit in `CHECKPOINT_LOG_BYTES`.
pub const CHECKPOINT_ENTRIES: u64 = 16_384;

/// Changed routes, subscriptions and retained topics of a group after which it is checkpointed. The worker encodes them in one turn, and
/// the hundreds of thousands that fit in `CHECKPOINT_LOG_BYTES` would cost it its lease.
pub const CHECKPOINT_RECORDS: usize = 16_384;

/// Copies of messages after which a partition is checkpointed. Each one that is still queued takes 23 bytes there, and none in the log.
pub const CHECKPOINT_COPIES: u64 = 1024 * 1024;

/// Bytes of checkpoints from which further groups wait for the next tick. Under an even load, all are due together.
pub const CHECKPOINT_BYTES_PER_TICK_MAX: usize = 512 * 1024;

/// Decided changes of the definitions that wait for the barrier; with one more, the oldest is never answered. 100 bytes each.
pub const DEFINITION_ANSWERS_MAX: usize = 1024;

/// Standbys of flows whose refusal a node holds back: three for each flow and bridge. Others are refused at once, and ask every second.
pub const STANDBYS_MAX: usize = 2048;

/// How long it does so. A node at rest may take `REST_REVIEW_EVERY` more, and a worker waits 10 s for its CONNACK.
pub const STANDBY_WAIT: Duration = Duration::from_secs(7);

/// How long a site's lease lasts from the moment it was asked for: it bridges a hiccup between data centres.
pub const SITE_LEASE: Duration = Duration::from_secs(10);

/// How long after the last site lease a promotion takes over: that lease, a node's lease, and a tenth for clocks that run apart.
pub const SITE_PROMOTION_WAIT: Duration = Duration::from_secs(12);

/// How often the site's lease is renewed, and how often each node asks the arbiter how it is.
pub const SITE_LEASE_RENEW: Duration = Duration::from_secs(1);

/// How often a site asks for a lease or a vote that it lacks.
pub const SITE_ASK_AGAIN: Duration = Duration::from_millis(100);

/// A leader of control that was silent for longer may have stood still with its clock, and must renew the site's lease.
pub const SITE_LEADER_SILENCE: Duration = Duration::from_millis(500);

/// How often each node tells each node of the other site how far its groups are.
pub const SITE_REPORT_EVERY: Duration = Duration::from_millis(100);

/// For so long an answer to a standby's report stands in for those reports: one period, and a tick for the next report to be late.
pub const SITE_ANSWER_KEPT: Duration = SITE_REPORT_EVERY.saturating_add(TICK);

/// After so long without a report the other site counts as unreachable, and after so long without the site's lease a node sends
/// its clients away. It is longer than an election.
pub const SITE_SILENCE: Duration = Duration::from_secs(2);

/// Bytes of entries that the standby has not confirmed, in equal shares for the groups. A group's share may be passed by one message.
pub const SITE_WINDOW_BYTES: u64 = 64 * 1024 * 1024;

/// The same in entries of one group, which may be empty: 1.5 MiB of bookkeeping.
pub const SITE_WINDOW_ENTRIES: u64 = 16 * 1024;

/// Bytes of entries in one message to the standby, or one entry: what a group may read from the disk in one pass.
pub const SITE_MESSAGE_BYTES: u64 = 128 * 1024;

/// Answers of one group that wait for the standby. When full the oldest are dropped, as if they were lost on their way.
pub const SITE_HELD_MAX: usize = 4096;

/// A standby's group that is behind and gets nothing for so long fetches again.
pub const SITE_STALL: Duration = Duration::from_secs(3);

/// For so long no node of the active site must have had a standby's next entry until it asks for a new fill: a node that restarts
/// may still have it.
pub const SITE_GONE_WAIT: Duration = Duration::from_secs(15);

/// When a piece of a fill is sent again: it was lost with a leader.
pub const SITE_PIECE_AGAIN: Duration = Duration::from_secs(1);

/// When a change of role or reign is proposed again.
pub const SITE_STEER_AGAIN: Duration = Duration::from_millis(500);

/// How long a planned switch leaves clients connected after it has stopped messages, so that their exchanges end.
pub const SITE_PAUSE_GRACE: Duration = Duration::from_secs(1);

/// A planned switch is called off if the standby has not caught up by then.
pub const SITE_SWITCH_TIMEOUT: Duration = Duration::from_secs(30);

/// A standby with no more lag counts as caught up.
pub const SITE_CAUGHT_UP: Duration = Duration::from_secs(1);

/// How often a standby stores how complete it is, for a node that restarts while the link is cut.
pub const SITE_COMPLETE_EVERY: Duration = Duration::from_secs(1);

/// Reports of one group that a standby remembers until it has reached them: 25 s of them. Then stamps tell the lag.
pub const LAG_REPORTS_MAX: usize = 256;

/// How long an arbiter remembers that a site has named its partner.
pub const ARBITER_CLAIM_KEPT: Duration = Duration::from_secs(5);

/// Sites whose claims an arbiter remembers. Only two are its own; further ones are ignored.
pub const ARBITER_CLAIMS_MAX: usize = 64;

const _: () = assert!(LEASE.as_millis() < LEASE_WAIT.as_millis());
const _: () = assert!(VACANT_BEAT.as_millis() * 2 + LEADER_STALL_MIN.as_millis() < LEASE.as_millis());
const _: () = assert!(BEAT.as_millis() * 4 < LEASE.as_millis());
const _: () = assert!(VACANT_BEAT.as_millis() <= TICK.as_millis() * QUIET_HEARTBEAT_TICKS as u128);
const _: () = assert!((VACANT_BEAT.as_millis() + REST_SLACK.as_millis()) * 3 < LEASE.as_millis());
const _: () = assert!(LEASE_ASK_AGAIN.as_millis() * LEASE_REQUESTS_MAX as u128 > LEASE.as_millis());
const _: () = assert!(QUIET_HEARTBEAT_TICKS * 4 <= ELECTION_TICKS);
const _: () = assert!(SET_ASIDE_BYTES_MAX < ENTRY_BYTES_MAX);
const _: () = assert!(TICK.as_millis() * QUIET_HEARTBEAT_TICKS as u128 == BEAT.as_millis() * 2);
const _: () = assert!(LEASE_WAIT.as_millis() + TICK.as_millis() < REST_AFTER.as_millis());
const _: () =
    assert!((SITE_LEASE.as_millis() + LEASE.as_millis()) * 11 / 10 < SITE_PROMOTION_WAIT.as_millis());
const _: () = assert!(SITE_ASK_AGAIN.as_millis() * LEASE_REQUESTS_MAX as u128 > SITE_SILENCE.as_millis());

/// A direct message up to this size is copied before it waits, unless more than this came together for the same connection. Others share
/// the buffer that they came in. With reads of 64 KiB, a backlog thus holds up to eight times its own size. It can hold more if
/// messages of several reads came together, as they do after waiting for a commit.
pub const QUEUED_COPY_BYTES_MAX: usize = 8 * 1024;
