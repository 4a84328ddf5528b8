//! Limits of the daemon, each with its reason.
//!
//! Worst-case memory of the queues here, per node: clients 4,096 requests (each at most a packet), peers 64 MiB in,
//! 64 MiB out per peer and link kind, one mailbox per connection.

use std::time::Duration;

use quorate_config::limits::HANDSHAKES_MAX;

/// Bytes of one frame between nodes. The largest packet of a client fits, with what the node adds to it; a longer one comes from no
/// peer of ours.
pub const FRAME_BYTES_MAX: usize = 272 * 1024 * 1024;

/// The same for nodes that know no level above 2. Nothing but large packets of clients makes longer ones.
pub const SMALL_FRAME_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Bytes of the largest packet of a client until the cluster uses `LARGE_PACKETS_LEVEL`: with what the node adds to it, it fits into a
/// small frame.
pub const SMALL_PACKET_BYTES_MAX: u32 = 15 * 1024 * 1024;

/// Bytes that a node writes at once on a connection of its own to a peer: so much must leave within `PEER_IDLE_MAX`.
pub const PEER_WRITE_BYTES: usize = 256 * 1024;

/// Bytes that a sender writes to a link by itself: one record of TLS, which takes less time than waking another thread.
pub const PEER_WRITE_AT_ONCE_BYTES_MAX: usize = 16 * 1024;

/// A sender writes to a routing link only after so long a pause. Messages that come faster share the writes of the link's task.
pub const PEER_WRITE_AT_ONCE_PAUSE: Duration = Duration::from_micros(200);

/// Bytes of a Hello frame: names and a member list.
pub const HELLO_BYTES_MAX: usize = 64 * 1024;

/// Longest frame with the address of a node: a name of a host has 253 characters at most.
pub const ADDRESS_BYTES_MAX: usize = 512;

/// Addresses of a peer that are tried in turn: where control, the configuration and the peer itself say that it is, and one more.
pub const PEER_ADDRESSES_MAX: usize = 4;

/// Bytes waiting to be written on one link to a peer. When full, the raft link is dropped: what it carries is safe
/// to lose when the link resets, and a peer that reads so slowly is not with us. The routing link drops the message.
pub const PEER_OUTGOING_BYTES_MAX: usize = 64 * 1024 * 1024;

/// A raft link with no more than this in its queue counts as drained. The rest keeps it busy until the worker has sent more.
pub const PEER_DRAINED_BYTES: usize = 1024 * 1024;

/// Bytes received from peers that wait for the worker. When full, the links are not read.
pub const PEER_INBOX_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Requests of client connections that wait for the worker. When full, connections wait and do not read.
pub const CLIENT_INBOX_REQUESTS_MAX: usize = 4096;

/// So many of them wake the worker even if none is urgent: a larger batch would save little more.
pub const GATHERED_REQUESTS_MAX: usize = 256;

/// The longest that a node short of CPU time gathers publishes.
pub const GATHER_PERIOD: Duration = Duration::from_millis(3);

/// How long into such a period the log waits, so that the entries of the other nodes share its first sync.
pub const GATHER_SYNC_DELAY: Duration = Duration::from_micros(500);

/// The mean time of publishes from which they may gather. Quicker ones would lose more by waiting than they gain.
pub const SLOW_PUBLISH_MIN: Duration = Duration::from_millis(2);

/// Publishes in such a period below which gathering saves too few commits.
pub const GATHERED_PUBLISHES_MIN: u32 = 3;

/// The node is short of CPU time when its worker waits for a core for this share of the time.
pub const CPU_WAIT_PERCENT_MIN: u32 = 30;

/// A publish that takes longer shows a stall, as when a CPU quota is used up. It is a bound of the histogram, which makes the test exact.
pub const STALL_MIN: Duration = Duration::from_millis(10);

/// The wait for a core that is enough in a tick with a stall, because the scheduler counts little of the stall as waiting.
pub const STALL_CPU_WAIT_PERCENT_MIN: u32 = 15;

/// How long gathering outlasts its reasons, which it also eases. If they return within this time of its end, it lasts twice as long as before.
pub const GATHER_FOR: Duration = Duration::from_secs(1);

/// The most that this doubling reaches. Each end may exhaust a CPU quota again, so ends must be rare.
pub const GATHER_FOR_MAX: Duration = Duration::from_secs(32);

/// The most publishes that a client may have to its credit. It earns one by sending while others are open, and spends one to stay patient when none are.
pub const STREAMING_PUBLISHES: u8 = 8;

/// A client that has not published for so long was not held up by its acknowledgements: gathering costs a tenth of its rate at most.
pub const PUBLISHER_PAUSE_MIN: Duration = GATHER_PERIOD.saturating_mul(10);

/// Bytes read from a link before its thread does something else: about what the socket buffers of both ends hold.
pub const PEER_TURN_BYTES: usize = 8 * 1024 * 1024;

/// Read buffer of a link between nodes.
pub const PEER_READ_BYTES: usize = 64 * 1024;
const _: () = assert!(PEER_READ_BYTES <= quorate_node::limits::UNCOPIED_ENTRY_BYTES_MIN);

/// Room that a link makes for a frame on the word of its length: enough for a full entry.
pub const PEER_READ_AHEAD_BYTES_MAX: usize = 2 * 1024 * 1024;

/// How long dialling a peer may take, TLS and Hello included.
pub const PEER_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(3);

/// Concurrent handshakes on the peer listener: strangers cannot use up the node's memory.
pub const PEER_HANDSHAKES_MAX: usize = 64;

/// First pause before a peer is dialled again; doubles up to the longest one.
pub const PEER_BACKOFF_MIN: Duration = Duration::from_millis(20);

/// Longest pause before a peer is dialled again. A peer that starts asks to be dialled at once.
pub const PEER_BACKOFF_MAX: Duration = Duration::from_millis(200);

/// Attempts to connect to a peer whose link has broken, to see whether its process has ended.
pub const PEER_KNOCKS: u32 = 5;

/// Pause between two of them.
pub const PEER_KNOCK_PAUSE: Duration = Duration::from_millis(10);

/// An attempt without an answer for this long is the last: the peer's lease decides.
pub const PEER_KNOCK_TIMEOUT: Duration = Duration::from_millis(500);

/// How long a commit notice waits for the next message to the same peer. Alone it costs a write and a wake-up.
pub const PEER_UNHURRIED_WAIT: Duration = Duration::from_millis(10);

/// Commit notices in the last tick from which on they wait: at a lower rate no message would come in time.
pub const NOTICES_PER_TICK_MIN: usize = 12;

/// How often a peer that dials this node, and has stopped to, is asked why: it may not know this node any more.
pub const PEER_SILENT_PROBE: Duration = Duration::from_secs(2);

/// An idle link carries an empty frame this often.
pub const PEER_KEEP_ALIVE: Duration = Duration::from_secs(1);

/// A link on which nothing came for this long is dropped: several keep-alive frames are missing.
pub const PEER_IDLE_MAX: Duration = Duration::from_secs(6);

/// How much sooner it may be dropped.
pub const PEER_IDLE_SLACK: Duration = Duration::from_millis(250);

/// Bytes that a client connection reads at once, through a buffer of its thread.
pub const CLIENT_READ_BYTES: usize = 64 * 1024;

/// The same for a large packet, which is read straight into its own buffer.
pub const LARGE_READ_BYTES_MAX: usize = 512 * 1024;

/// Large payloads, and runs of packets between them, in one write to a client. The rest follows in the next.
pub const CLIENT_WRITE_SLICES_MAX: usize = 8;

/// Unsent bytes in the socket of a connection that has had to pull its messages. The kernel would take megabytes, outside the memory budget.
pub const PULLING_SOCKET_BYTES_MAX: u32 = 16 * 1024;

/// Bytes that wait to be written to a client before the connection stops handling what comes in.
pub const CLIENT_OUTPUT_BYTES_MAX: usize = 256 * 1024;

/// Bytes of direct deliveries that a connection copies into its output even without spare memory: one TLS record.
pub const CLIENT_OUTPUT_BYTES_MIN: usize = 16 * 1024;

/// Bytes that a client connection moves before it gives way to the others of its thread: one full read.
pub const CLIENT_TURN_BYTES: usize = CLIENT_READ_BYTES;

/// Quick acknowledgements in a row for a client that sends nothing but its own acknowledgements. It has nothing urgent behind them, and
/// each costs a segment that the next delivery would have saved.
pub const QUICK_ACKS_MAX: u8 = 64;

/// A mailbox is backed up from this part of its limits on. The rest takes what is underway until publishers on other nodes have paused.
pub const MAILBOX_PRESSES_FROM_PART: usize = 4;

/// How long a publisher gives way after a turn that left the mailbox of a receiver backed up, if that receiver still
/// makes progress: what is published faster than it can be delivered is slowed down rather than dropped. One turn moves
/// 64 KiB, so that a slow receiver never slows a publisher below 32 MiB/s.
pub const PUBLISHER_GIVES_WAY: Duration = Duration::from_millis(2);

/// Many such publishers take turns, each message counting this long: together they still bring 200,000 a second. Otherwise they would take
/// the processor from the receiver, and most of their messages would be dropped.
pub const PRESSED_MESSAGE_TIME: Duration = Duration::from_micros(5);

/// So many bytes count as a message there, so large ones still bring 200 MB a second.
pub const PRESSED_MESSAGE_BYTES: usize = 1000;

/// Up to this size, a turn is followed by no pause while all publishers together stay below those rates.
pub const LIGHT_TURN_BYTES_MAX: usize = 16 * 1024;

/// Longest wait for such a turn. Also never more than `PUBLISHER_GIVES_WAY` for each message, which spares those who publish little.
pub const PUBLISHER_GIVES_WAY_MAX: Duration = Duration::from_millis(100);

/// A receiver that has taken nothing for this long makes no progress: no publisher gives way to it.
pub const RECEIVER_STANDS_STILL: Duration = Duration::from_millis(100);

/// How long after a pause that another node has asked for the publisher still gives way after each turn. It covers a round trip.
pub const PRESSURE_LINGERS: Duration = Duration::from_millis(10);

/// Publishers that one peer can have slowed at a time, about 30 bytes each. Others continue, and the mailbox fills.
pub const PRESSED_PUBLISHERS_MAX: usize = 65_536;

/// Direct messages that a peer has not yet handed to its connections, beyond which their publishers wait. At a round trip of 2 ms, this
/// carries 500 MB a second. More would only add to their delay, and to what arrives after a mailbox has asked for a pause.
pub const LINK_WINDOW_BYTES: u64 = 1024 * 1024;

/// A mark follows so many bytes of direct messages. Its answer says that they have arrived.
pub const LINK_MARK_BYTES: u64 = LINK_WINDOW_BYTES / 4;

/// Nobody waits for a link beyond this time after its last answer. Its queue then fills.
pub const LINK_WAIT_MAX: Duration = Duration::from_millis(500);

/// A turn of fewer bytes waits only for that share of `LINK_WAIT_MAX`, so a link never slows a publisher below 128 KiB/s.
pub const LINK_WAIT_BYTES: u64 = CLIENT_TURN_BYTES as u64;

/// Direct deliveries that wait in the mailbox of one connection. When full, a message is dropped and counted.
pub const MAILBOX_DIRECT_MESSAGES_MAX: usize = 100_000;

/// Deliveries in a mailbox beyond which small ones are copied. Each of the first may keep a whole read of its publisher in memory.
pub const MAILBOX_UNCOPIED_MAX: usize = 128;

/// Bytes of direct deliveries that wait in the mailbox of one connection. When full, a message is dropped and counted. Less on a
/// node with little memory, as of all limits for which there is a share: see `memory::shares`.
pub const MAILBOX_DIRECT_BYTES_MAX: usize = 16 * 1024 * 1024;

/// The same while all mailboxes together hold more than their share: enough for a client that keeps up.
pub const MAILBOX_PRESSED_BYTES: usize = 256 * 1024;

/// Bytes of messages that wait for the window of one transient session.
pub const DIRECT_QUEUE_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Bytes read from a client at once while memory is short.
pub const PRESSED_READ_BYTES: usize = 4 * 1024;

/// Packets above this size are read only when there is room for the whole of them: what many clients have sent the first half of
/// would fill the memory, and none of it could go on.
pub const LARGE_PACKET_BYTES: usize = CLIENT_READ_BYTES;

/// The same for one address on one listener, unless it is configured.
pub const ADDRESS_HANDSHAKES_MAX: usize = 256;

/// Bytes that a client connection may take before its CONNECT has come whole, unless it has room for a large one.
pub const UNAUTHENTICATED_BYTES_MAX: usize = 16 * 1024;

/// Bytes of the largest CONNECT. Will, password and user name of 65,535 bytes each fit together.
pub const CONNECT_BYTES_MAX: u32 = 200 * 1024;

/// Places among `HANDSHAKES_MAX` that a CONNECT above `UNAUTHENTICATED_BYTES_MAX` takes until it has come whole: all of them together
/// hold no more than small ones would.
pub const LARGE_CONNECT_PLACES: u32 = 13;

/// Such CONNECTs of one address at once, on one listener. Each is there for as long as its client takes to send it, `limits.connect_timeout`
/// at most.
pub const ADDRESS_LARGE_CONNECTS_MAX: usize = 16;

/// Bytes read from a client during its TLS handshake: a chain of certificates fits, and the record of 16 KiB in which a large CONNECT begins
/// right behind it; a flood of fragments does not.
pub const TLS_HANDSHAKE_BYTES_MAX: usize = 2 * UNAUTHENTICATED_BYTES_MAX;

/// First bytes of a TLS handshake that are kept until it is done: they tell which other protocol a client speaks, and who it is.
pub const CLIENT_BEGUN_BYTES: usize = 256;

/// Bytes read from a client over TLS or WebSocket between the handshake and its whole CONNECT. When reached, nothing more
/// is read until there is room for a large CONNECT. `UNAUTHENTICATED_BYTES_MAX` and the frames or records around them fit.
pub const CONNECT_READ_BYTES_MAX: usize = 20 * 1024;

/// The same with room for a large CONNECT. When reached, nothing more is read, so that the deadline of CONNECT ends it.
pub const LARGE_CONNECT_READ_BYTES_MAX: usize = 220 * 1024;

/// Bytes that TLS encrypts for one write, and so holds for a client that does not read.
pub const TLS_OUTPUT_BYTES_MAX: usize = 16 * 1024;

/// The same once the socket has taken four times as much in large writes without filling up.
pub const TLS_BULK_OUTPUT_BYTES_MAX: usize = 64 * 1024;

/// Bytes that TLS asks its socket for at least, and during a handshake.
pub const TLS_READ_BYTES_MIN: usize = 4 * 1024;

/// Steps of TLS handshakes and signatures of tokens that are computed at once, if the machine has as many cores. Others wait.
pub const HANDSHAKE_THREADS_MAX: usize = 16;

/// New TLS handshakes and tokens that wait for those threads; TLS listeners then accept nobody. It is more than one address may have.
pub const HANDSHAKES_QUEUED_MAX: usize = 512;

/// New connections of one address in a second on one listener, unless it is configured.
pub const ADDRESS_CONNECT_RATE: u32 = 1000;

/// Addresses whose connections a listener counts apart, about 100 bytes each. When full, all further ones count as one.
pub const ADDRESSES_MAX: usize = 65_536;

/// How often a full table of addresses is looked through for ones that need no place any more.
pub const ADDRESSES_SWEEP_EVERY: Duration = Duration::from_secs(1);

/// Bytes of a PROXY header, far above what addresses and a certificate's name take.
pub const PROXY_HEADER_BYTES_MAX: usize = 4096;

/// Bytes of a file with certificates or a key.
pub const TLS_FILE_BYTES_MAX: u64 = 1024 * 1024;

/// How often a listener looks whether its certificates have changed.
pub const TLS_LOOK_EVERY: Duration = Duration::from_secs(2);

/// How often a node looks whether its configuration on disk has changed.
pub const CONFIG_LOOK_EVERY: Duration = Duration::from_secs(5);

/// Subject alternative names of a client's certificate. One with more is refused: no rule could name them all.
pub const CERTIFICATE_NAMES_MAX: usize = 32;

/// Bytes of one name in a client's certificate; as for the names.
pub const CERTIFICATE_NAME_BYTES_MAX: usize = 255;

/// Bytes of the WebSocket request head.
pub const WEBSOCKET_HEAD_BYTES_MAX: usize = 8 * 1024;

/// Bytes of the request line and headers on an HTTP listener: what a connection may take before its login. A token of 8 KiB fits.
pub const HTTP_HEAD_BYTES_MAX: usize = 16 * 1024;

/// From an answer of an HTTP listener to the end of the next request's headers. Load balancers keep idle connections for 60 s, and
/// should be the ones to close them.
pub const HTTP_IDLE_MAX: Duration = Duration::from_secs(75);

/// What an HTTP client must send of a body within the deadline of a packet, as an MQTT client must.
pub const HTTP_DEADLINE_BYTES: usize = 1024 * 1024;

/// How long an HTTP request waits for its login, and again for its acknowledgement. An election fits; clients give up after 30 s.
pub const HTTP_ANSWER_TIME_MAX: Duration = Duration::from_secs(20);

/// `Retry-After` of an HTTP listener. Rates are paid off within about a second.
pub const HTTP_RETRY_AFTER_S: u32 = 1;

/// Bytes of an `Idempotency-Key`, as other services allow.
pub const IDEMPOTENCY_KEY_BYTES_MAX: usize = 255;

/// Packets and refusals that wait in each direction of a pipe. A request makes at most five: a refusal and an answer, and at the end
/// of the connection DISCONNECT with its reason, which may be told twice.
pub const PIPE_ITEMS_MAX: usize = 16;

/// Bytes of a WebSocket message that are copied behind its header, so that most messages take one write.
pub const WEBSOCKET_COPIED_BYTES_MAX: usize = 32 * 1024;

/// Bytes of unsent WebSocket Pong frames. Then the next one replaces them.
pub const WEBSOCKET_PONG_BYTES_MAX: usize = 1024;

/// How long a connection that the node has ended is read on without a byte from its client, so that no reset destroys the last word.
pub const LINGER_IDLE_MAX: Duration = Duration::from_secs(1);

/// How long it is read on in all. A client that writes a whole packet before it reads gets to its end.
pub const LINGER_TIME_MAX: Duration = Duration::from_secs(10);

/// Bytes that are read and thrown away meanwhile.
pub const LINGER_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Connections at once that are read on. More are closed as they are: a crowd that is sent away has mostly nothing underway.
pub const LINGERING_MAX: usize = 1024;

/// Bytes of one WebSocket message above the largest MQTT packet: several packets may come in one.
pub const WEBSOCKET_SLACK_BYTES: usize = 64 * 1024;

/// How long a closing connection may take to write what is left for it.
pub const CLIENT_CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Connections to a TCP listener for clients that may wait for the node to accept them; the system caps it at `net.core.somaxconn`. Beyond, the
/// system drops the client's SYN, which comes again after 1 s, 3 s, 7 s. As many as come at once to one of three nodes when 10,000 clients
/// lose theirs.
pub const LISTEN_BACKLOG: u32 = 4096;

/// Pause after the listener failed to accept (no file descriptors left, for instance).
pub const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// How long a listener that could not accept waits until it looks whether it could now, when nobody connects.
pub const LISTENER_LOOK_EVERY: Duration = Duration::from_secs(1);

/// Open files that clients may not take. Most of what the node itself needs it has open already; what comes on top are
/// requests of operators, links to peers that come back, the next segment, and body files (64 at once). Without them
/// the node could not even say that it lacks files, and a log that cannot open its next segment ends the process.
pub const FILES_RESERVED: u64 = 64;

/// Batches on their way to the log writer. Two per group would do; the node holds the rest back.
pub const LOG_BATCHES_MAX: usize = 64;

/// Bytes of records in that queue, and as many again that wait for room there as one batch. A disk that hangs for half a second, after
/// which what this node leads is handed over, holds up fewer; then the worker waits for `LOG_WAIT_MAX`.
pub const LOG_QUEUE_BYTES_MAX: usize = 16 * 1024 * 1024;

/// How long the worker waits for a log that is behind. Some syncs of a slow disk, and short beside the lease. After that the log counts
/// as full until it takes what waits: the node takes no entries of peers meanwhile and proposes none.
pub const LOG_WAIT_MAX: Duration = Duration::from_millis(100);

/// Checkpoints and snapshots on their way to the checkpoint writer thread. More of them the worker keeps: for each group there is one checkpoint at
/// a time, one snapshot to be put in force, and one for each member to be sent.
pub const CHECKPOINT_JOBS_MAX: usize = 64;

/// Publishes of one connection that are timed at once, 24 bytes each. The Receive Maximum is 1,024 by default; of what a
/// client of MQTT 3 has more under way than this, no time is taken.
pub const PUBLISHES_TIMED_MAX: usize = 4096;

/// Concurrent connections to the admin listener.
pub const ADMIN_CONNECTIONS_MAX: usize = 128;

/// How long an admin connection may stay open; requests are small and answers quick.
pub const ADMIN_CONNECTION_TIMEOUT: Duration = Duration::from_secs(60);

/// How long an admin request may send its head.
pub const ADMIN_HEAD_TIMEOUT: Duration = Duration::from_secs(5);

/// Bytes of the body of an admin request.
pub const ADMIN_BODY_BYTES_MAX: usize = 64 * 1024;

/// How long an admin request waits for the worker to answer.
pub const ADMIN_ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// Questions of admin requests that wait for the worker. When full, the request gets 503.
pub const ADMIN_QUESTIONS_MAX: usize = 64;

/// Bytes of the file with the tokens of the admin listener.
pub const ADMIN_TOKEN_FILE_BYTES_MAX: u64 = 4096;

/// Tokens in that file: an old one and a new one while they are changed, and some for programs.
pub const ADMIN_TOKENS_MAX: usize = 8;

/// Shortest token: 16 characters of a random one cannot be guessed at any rate that this listener answers.
pub const ADMIN_TOKEN_BYTES_MIN: usize = 16;

/// Rows per page of a list, unless the request says how many.
pub const ADMIN_PAGE_ROWS: usize = 100;

/// Most rows per page of a list. With client identifiers and filters of usual length an answer has some 100 KiB.
pub const ADMIN_PAGE_ROWS_MAX: usize = 1000;

/// Bytes of client identifiers, topics and filters from which on a node ends its part of a page, whatever its number of rows.
/// With one look more, and every byte escaped in JSON, the answer to another node still fits into a frame.
pub const ADMIN_NAMES_BYTES_MAX: usize = 1024 * 1024;

/// Most entries of a list of the longest or slowest. The age of each is read from the log.
pub const ADMIN_TOP_MAX: usize = 100;

/// How long a list may go on over the sessions or retained messages of a node, look by look: the page ends there, and the
/// next one goes on. A million sessions take about a second.
pub const WALK_TIME: Duration = Duration::from_millis(1500);

/// How long a node waits for other nodes to say how old the messages in its answer are; those not known by then are shown
/// without.
pub const AGES_TIME: Duration = Duration::from_secs(1);

/// Lists of a node that go on at the same time; others wait. Each has one look at a time: what a turn of the worker takes
/// longer is bounded by as many looks.
pub const WALKS_AT_ONCE_MAX: usize = 2;

/// How long the publishes of clients are counted to say who sends most.
pub const PUBLISHERS_SAMPLE: Duration = Duration::from_secs(1);

/// Beginnings of topics that are told apart when retained messages are added up. Beyond, those with least are forgotten. 100 bytes each.
pub const USAGE_TOPICS_MAX: usize = 10_000;

/// Beginnings of topics that a node tells another one.
pub const USAGE_TOLD_MAX: usize = 1_000;

/// How long a node waits for the answer of another one to a question of the admin API: longer than its walk.
pub const ADMIN_PEER_TIMEOUT: Duration = Duration::from_secs(3);

/// Pause between two looks for a leader, while one is elected and somebody waits to have a connection closed.
pub const ADMIN_LEADER_PAUSE: Duration = Duration::from_millis(50);

/// Questions of other nodes that wait to be answered. Further ones are dropped: whoever asked answers without them.
pub const INQUIRIES_WAITING_MAX: usize = 64;

/// Questions of other nodes that are answered at the same time.
pub const INQUIRIES_AT_ONCE_MAX: usize = 8;

/// Subscriptions that the explanation of a session names; the rest is counted.
pub const ADMIN_SUBSCRIPTIONS_MAX: usize = 1000;

/// Entries of the data directory whose sizes are added up for `/metrics`: some milliseconds of a thread of its own. With more,
/// the size is left out.
pub const DATA_FILES_MAX: usize = 20_000;
/// Bytes of all files of the dashboard together: they are part of the binary.
pub const DASHBOARD_BYTES_MAX: usize = 256 * 1024;

/// Events of the node that are kept for `/v1/events`. When full, the oldest goes.
pub const NODE_EVENTS_MAX: usize = 1024;

/// Bytes of the text of one event; what is longer is cut.
pub const NODE_EVENT_TEXT_BYTES_MAX: usize = 512;

/// How often the nodes of `cluster.bootstrap` without a link are asked which cluster they are in. Each costs a TLS handshake.
pub const SPLIT_ASK_EVERY: Duration = Duration::from_secs(5);

/// How long after its start a node waits for the answers of nodes that might make its own cluster the wrong one: about as long as machines
/// that got their power back together differ.
pub const SPLIT_WAIT_MAX: Duration = Duration::from_secs(10);

/// How often the node looks whether it can take clients again.
pub const ADMISSION_LOOK_EVERY: Duration = Duration::from_millis(100);

/// How often it looks just after its start.
pub const ADMISSION_LOOK_FIRST: Duration = Duration::from_millis(5);

/// How often it looks while it takes them. It also looks when its lease ends.
pub const ADMISSION_LOOK_SELDOM: Duration = Duration::from_millis(500);

/// A node that has started and has had a lease for so long takes clients although it is not ready: a group without a majority is to
/// keep only its own clients away.
pub const ADMISSION_START_WAIT: Duration = Duration::from_secs(10);

/// Events per page of an admin answer.
pub const ADMIN_EVENTS_MAX: usize = 1000;

/// How often the node looks at itself: readiness, rates, how long the disk takes.
pub const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Looks that are remembered: rates and percentiles are over the time between the first and the last of them.
pub const SAMPLES_MAX: usize = 11;

/// Shortest pause between two events about the same reason of drops or refusals: they come in bulk.
pub const BULK_EVENTS_EVERY: Duration = Duration::from_secs(10);

/// Lines about clients that the log has at once; as many again for refusals and other trouble.
pub const CLIENT_LINES_AT_ONCE: u32 = 100;

/// How often there is room for one more of them: at 200 bytes a line, 170 MB a day at worst.
pub const CLIENT_LINE_EVERY: Duration = Duration::from_millis(200);

/// How often the log says how many lines about clients were left out.
pub const CLIENT_LINES_TOLD_EVERY: Duration = Duration::from_secs(10);

/// Ends of client connections that are remembered, and as many takeovers: about 300 bytes each.
pub const ENDS_MAX: usize = 1024;

/// Ends of one client that are told of.
pub const ENDS_OF_CLIENT_MAX: usize = 8;

/// Two takeovers of one client identifier within this time are a contest.
pub const CONTEST_WINDOW: Duration = Duration::from_secs(60);

/// A contest that goes on is told of again after this.
pub const CONTEST_TOLD_EVERY: Duration = Duration::from_secs(60);

/// Contests that are told of together.
pub const CONTESTS_AT_ONCE: u32 = 20;

/// How often there is room to tell of one more contest: they do not push everything else out of the events.
pub const CONTEST_EVERY: Duration = Duration::from_secs(5);

/// A sync of the log that takes this long is called slow: it is what a healthy disk takes under the worst load.
pub const DISK_SLOW: Duration = Duration::from_millis(250);

/// A replica that is so many entries behind is told of: below, it is on its way.
pub const REPLICA_BEHIND_ENTRIES: u64 = 10_000;

/// Live packet logs at once on a node: each makes the connections that it watches record their packets.
pub const TRACES_MAX: usize = 4;

/// Packets that wait for the reader of a trace. When full, packets are left out and counted; a MiB at worst with short
/// topics.
pub const TRACE_QUEUE_PACKETS: usize = 1024;

/// Longest trace in seconds.
pub const TRACE_SECONDS_MAX: u64 = 3600;

/// Most packets of a trace.
pub const TRACE_EVENTS_MAX: u64 = 1_000_000;

/// Most bytes of each payload in a trace.
pub const TRACE_PAYLOAD_BYTES_MAX: u64 = 1024;

/// Longest time for which a filter of the log may be set.
pub const LOG_LEVEL_SECONDS_MAX: u64 = 24 * 3600;

/// Bytes of a filter of the log.
pub const LOG_FILTER_BYTES_MAX: usize = 1024;

/// Spans that wait to be sent, some hundred bytes each. When full, a span is dropped and counted.
pub const SPANS_QUEUED_MAX: usize = 8192;

/// Spans in one request to the collector: some hundred KiB.
pub const SPANS_BATCH_MAX: usize = 512;

/// How long a span waits for others to be sent with it.
pub const SPANS_BATCH_WAIT: Duration = Duration::from_millis(500);

/// Times that a batch is sent to a collector that asks for patience. Then it is dropped and counted.
pub const EXPORT_TRIES_MAX: u32 = 5;

/// Pause before a batch is sent again when the collector names none; doubled each time.
pub const EXPORT_PAUSE_MIN: Duration = Duration::from_secs(1);

/// Longest such pause, whatever the collector asks for. The queue takes in what comes meanwhile, as far as it goes.
pub const EXPORT_PAUSE_MAX: Duration = Duration::from_secs(300);

/// Bytes of an answer of the collector that are read: how many spans it refused, and why.
pub const EXPORT_ANSWER_BYTES_MAX: usize = 16 * 1024;

/// How long the collector may take to take a batch. Then it is dropped and counted, and the next one is tried.
pub const EXPORT_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a stopping node waits for its last spans to be sent.
pub const EXPORT_STOP_TIMEOUT: Duration = Duration::from_secs(1);

/// Traced publishes, and traced deliveries, of one connection that have not ended. With more, a publish is not traced, and
/// a delivery ends without its acknowledgement.
pub const SPANS_OPEN_MAX: usize = 64;

/// Bytes of a payload that tell its trace apart from others. Messages that differ only behind them share a trace.
pub const TRACED_PAYLOAD_BYTES_MAX: usize = 4096;

/// How long a clean stop may take: clients are told, leadership moves away, the log is synced.
pub const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// Other servers named to a client that has to go.
pub const REFERENCES_MAX: usize = 8;

/// Client connections that a node tells to go, per second: what the others take without a noticeable delay for anybody.
pub const DEPARTURES_PER_S: u64 = 200;

/// How long the last connection may stay after the first was told to go, however many there are.
pub const DEPARTURE_MAX: Duration = Duration::from_secs(30);

/// How often a stopping node looks whether its clients have gone.
pub const DEPARTURE_LOOK_EVERY: Duration = Duration::from_millis(20);

/// A write to the log that takes this long makes the node not ready: clients are better served elsewhere. Longer than the
/// worst sync of a healthy disk on a busy machine.
pub const DISK_STALLED: Duration = Duration::from_secs(2);

/// Free bytes on the disk of the data below which the node is not ready: two segments of the usual size, one for the log and
/// one for checkpoints and bodies. What finds no room waits, which must not come as a surprise.
pub const DISK_FREE_BYTES_MIN: u64 = 128 * 1024 * 1024;

/// Free bytes from which on a node that had too few is ready again: one more segment, so that readiness does not come and go
/// with each segment that the log frees.
pub const DISK_FREE_BYTES_ENOUGH: u64 = 192 * 1024 * 1024;

/// How long parts of a backup are kept that nobody has begun to read: whoever wanted them has died.
pub const CUT_CLAIM_WAIT: Duration = Duration::from_secs(60);

/// How long a replica may take to come to its cut after the group has made it.
pub const CUT_PART_WAIT: Duration = Duration::from_secs(30);

/// How long a node waits for a peer to ask for the next part of a backup; until then nothing is removed from its disk.
pub const CUT_IDLE_MAX: Duration = Duration::from_secs(600);

/// Tries to take a backup. Each holds longer than the one before.
pub const BACKUP_TRIES: u32 = 4;

/// How long groups are held at the first try, in milliseconds: several commits of all groups on a busy machine.
pub const BACKUP_HOLD_MS: u32 = 500;

/// How long whoever takes a backup may take for a piece of it; then the backup is given up.
pub const BACKUP_STALL_MAX: Duration = Duration::from_secs(60);

/// How long the connection of a backup may be without a new piece: a node reads the whole state of a group before its first.
pub const BACKUP_PIECE_MAX: Duration = Duration::from_secs(300);

/// Requests whose operations wait for the cluster's decision. Operators are few.
pub const OPERATIONS_MAX: usize = 64;

/// Sessions, their subscriptions and batches of their messages that a bulk purge ends at once: a few milliseconds of each worker.
pub const PURGE_PORTION_MAX: u64 = 1024;

/// After this time a bulk purge begins no further portion, and its page ends early.
pub const PURGE_TIME: Duration = Duration::from_secs(5);

/// How long an operation waits for the cluster's decision.
pub const OPERATION_TIMEOUT: Duration = Duration::from_secs(5);

/// How far an event's time may be ahead of the node's clock. Until that time has come, every later event would count as older.
pub const EVENT_AHEAD_MAX: Duration = Duration::from_secs(60);

/// Tests of the publisher's servers at once. Each is a process.
pub const SERVER_TESTS_MAX: usize = 4;

/// How long such a test may take.
pub const SERVER_TEST_TIME_MAX: Duration = Duration::from_secs(20);

/// How long a node remembers that a template has failed, unless the definitions change.
pub const TEMPLATE_FAULT_KEPT: Duration = Duration::from_secs(15 * 60);

/// How long a request to move leadership waits until the node leads nothing; less than clients wait for an answer.
pub const TRANSFER_TIMEOUT: Duration = Duration::from_secs(4);

/// How often it looks.
pub const TRANSFER_LOOK_EVERY: Duration = Duration::from_millis(50);

/// How long a stopping node waits for its leadership to move away.
pub const STOP_TRANSFER_TIMEOUT: Duration = Duration::from_millis(1500);

/// Peers whose figures are kept for `$SYS`. More than a cluster has nodes; those that come later are not shown.
pub const HEARD_NODES_MAX: usize = 256;

/// Pause after `$SYS` was published first; doubles up to its interval. What a starting node says of itself is soon
/// outdated, and it does not know the others yet.
pub const SYS_FIRST_PAUSE: Duration = Duration::from_secs(1);

/// Intervals of silence after which the figures of a peer count no more.
pub const SYS_SILENT_INTERVALS: u32 = 3;

/// Largest chunk in a backup file: what storage decodes. Writers make chunks of a few hundred KiB, or of one body.
pub const BACKUP_CHUNK_BYTES_MAX: usize = quorate_storage::limits::SNAPSHOT_CHUNK_BYTES_MAX;

/// Largest head or end of a backup file: the head holds the settings, which fit into `founding.json` with much else.
pub const BACKUP_JSON_BYTES_MAX: usize = 64 * 1024;

/// Bytes of the text that says why a backup broke off; the rest of a longer one is cut.
pub const BACKUP_ERROR_BYTES_MAX: usize = 4 * 1024;

/// Highest incarnation that is believed of a backup: beyond what starts can count up to, and far below where counting ends.
pub const INCARNATION_MAX: u64 = 1 << 48;

/// Free bytes that the log and large writes leave on the disk: the index store flushes and merges in threads of its own, a few MiB at a
/// time, and cannot go on after a write of it that found no room.
pub const DISK_KEPT_BYTES: u64 = 16 * 1024 * 1024;

/// How long connecting to the other site or the arbiter may take, with TLS and greeting: several round trips between continents.
pub const SITE_CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// A link that leaves the site and is silent for so long is closed. Both ends speak at least once a second.
pub const SITE_IDLE_MAX: Duration = Duration::from_secs(3);

/// Pause before such a link is dialled again, and between looks at whether a standby wants a fill.
pub const SITE_DIAL_PAUSE: Duration = Duration::from_millis(250);

/// Pause after a fill has failed: each attempt holds the active site's outboxes for a moment.
pub const SITE_FILL_PAUSE: Duration = Duration::from_secs(1);

/// Bytes that wait for one such link; with more it is closed. The node's window keeps a healthy link below half of it.
pub const SITE_QUEUE_BYTES_MAX: usize = 128 * 1024 * 1024;

/// Connections that `site.bind` or the arbiter holds at once; further ones are closed. Four times the most nodes of a site.
pub const SITE_CONNECTIONS_MAX: usize = 128;

/// Log is kept for a standby only while the disk has so many free bytes besides `storage.disk_soft_bytes`: clients come first.
pub const SITE_KEEP_FREE_BYTES: u64 = 512 * 1024 * 1024;

/// How long a fenced site waits to hear where its rest begins. The other site is active a moment before its partitions have told their cuts.
pub const REST_CUTS_WAIT: Duration = Duration::from_secs(3);

/// How long a partition may take to answer with entries of a rest before it is asked again.
pub const REST_ASK_AGAIN: Duration = Duration::from_millis(500);

/// Lines of a rest among which copies are recognised: about 45 bytes each, and twice that if all have one publisher and topic.
/// Later copies are not marked as such.
pub const REST_MESSAGES_KNOWN_MAX: usize = 8_000_000;

/// Free bytes that new segments of the log leave: checkpoints must go on when the log cannot, or it never gets shorter.
pub const LOG_KEPT_BYTES: u64 = 2 * DISK_KEPT_BYTES;

/// Pause before a write that found the disk full is tried again; space that has returned is seen within it.
pub const FULL_DISK_PAUSE: Duration = Duration::from_millis(200);

/// Most free bytes beyond `storage.disk_soft_bytes` that a node waits for until it takes messages in again, when a quarter of that
/// would be more: a segment of the usual size, so that it does not come and go with each of them.
pub const DISK_SOFT_MARGIN_BYTES_MAX: u64 = 64 * 1024 * 1024;

/// How often the memory of the process is looked at: reading one small file. What comes meanwhile must fit into what is left
/// from `MEMORY_FULL_PERCENT` on.
pub const MEMORY_LOOK_EVERY: Duration = Duration::from_millis(50);

/// The longest time between two looks, while memory is far from short.
pub const MEMORY_LOOK_SELDOM: Duration = Duration::from_millis(500);

/// Faster than a node can take memory: it tells how long the rest lasts at least.
pub const MEMORY_GROWTH_BYTES_PER_MS: u64 = 8 * 1024 * 1024;

/// How long there must have been less pressure until operators are told so.
pub const MEMORY_CALM: Duration = Duration::from_secs(10);

/// Percent of the memory that the process may take from which on publishers are read slowly.
pub const MEMORY_HIGH_PERCENT: u64 = 80;

/// Percent from which on clients and messages are refused.
pub const MEMORY_FULL_PERCENT: u64 = 90;

/// So many percent less, and each of them ends.
pub const MEMORY_MARGIN_PERCENT: u64 = 5;

/// Memory below this share of the budget is spare. It is well below the first threshold, because a growing buffer takes up to twice its content.
pub const MEMORY_SPARE_PERCENT: u64 = 50;

/// Bytes of the reason in `damaged.json`; the rest of a longer one is cut. The log of the process has all of it.
pub const DAMAGED_REASON_BYTES_MAX: usize = 1024;

/// Largest `damaged.json`: the reason, of which each byte may take six in JSON, and a few short fields.
pub const DAMAGED_JSON_BYTES_MAX: usize = 8 * 1024;

/// Folders with damaged state that a node keeps. When it has joined anew once more, the older one goes: it may be as large
/// as all the node holds, and the node was sound in between.
pub const DAMAGED_FOLDERS_KEPT: usize = 1;

/// How long one node may take to say whether it has a record that is damaged elsewhere, and to give it. A healthy one takes
/// milliseconds; who asks may be the worker.
pub const REPAIR_ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// Questions for damaged records that wait for the thread that asks; whoever has another one waits too.
pub const REPAIRS_WAITING_MAX: usize = 64;

/// Bytes of payloads that are kept until their records are written: what comes after that is asked for one by one.
pub const REPAIR_AHEAD_BYTES_MAX: usize = 32 * 1024 * 1024;

/// How often a node logs at most that damaged records were written again; between, they are counted.
pub const REPAIRS_TOLD_EVERY: Duration = Duration::from_secs(1);

/// Bytes of one piece of a payload on its way to a node where it is damaged.
pub const REPAIR_CHUNK_BYTES: usize = 1024 * 1024;

/// How long a start waits for the other nodes to say what they have seen of this one. Healthy ones take milliseconds, those that are down
/// refuse at once.
pub const WITNESS_TIMEOUT: Duration = Duration::from_secs(1);

/// Bytes of an answer about a node: some numbers for each group.
pub const WITNESS_BYTES_MAX: usize = 128 * 1024;

/// Shortest pause between two walks over the whole disk.
pub const SCRUB_PAUSE_MIN: Duration = Duration::from_secs(1);

/// A sound disk with less data is walked only as often as one with this much: about once a minute, at the default speed.
pub const SCRUB_WALK_BYTES_MIN: u64 = 128 * 1024 * 1024;

/// Memory of all slow password hashes that are computed at once, in MiB: four of the default cost.
pub const HASH_MEMORY_MIB_MAX: u32 = 80;

/// Threads that compute them. A node with fewer than five cores uses one fewer than it has, and at least one.
pub const HASH_THREADS_MAX: u32 = 4;

/// Logins that wait for such a thread. Each keeps its place among `HANDSHAKES_MAX`, so most places remain for others.
pub const HASHES_WAITING_MAX: usize = 512;

/// How long a login waits for such a thread. Clients give up and reconnect soon after.
pub const HASH_WAIT_MAX: Duration = Duration::from_secs(8);

/// A failed login is answered at a multiple of this after it arrived. Checking four Argon2id credentials takes less.
pub const FAILED_LOGIN_STEP: Duration = Duration::from_millis(500);

/// Rows in the table of refusals: under 2 MiB.
pub const REFUSAL_ROWS_MAX: usize = 1024;

/// Bytes of each text in such a row.
pub const REFUSAL_TEXT_BYTES_MAX: usize = 256;

/// How often refusals are summed up in the log.
pub const REFUSALS_TOLD_EVERY: Duration = Duration::from_secs(10);

/// The pause after waking all connections to check their rights, for each of them. A check takes about 5 µs, so a stream of
/// changes costs at most a quarter of a core.
pub const RECHECK_PAUSE_EACH: Duration = Duration::from_micros(20);

/// Bytes of a file of revoked certificates: about 150,000 of them.
pub const REVOCATION_FILE_BYTES_MAX: u64 = 8 * 1024 * 1024;

/// A client whose connections end this often within `CONTEST_WINDOW` is flapping.
pub const FLAPPING_ENDS: usize = 15;

/// How long a worker's report of trouble counts after it has left. Within that time it, or another one, has tried again.
pub const FLOW_TROUBLE_KEPT: Duration = Duration::from_secs(60);

/// Pause before a flow's worker is started again, so that one that fails at once does not spin.
pub const FLOW_RESTART_PAUSE: Duration = Duration::from_secs(1);

/// A worker's crash is followed by that pause only if the last one was less than this ago.
pub const FLOW_CRASH_KEPT: Duration = Duration::from_secs(10);

/// Sessions of flows that one change waits for at a time: half of the answers that a node keeps open.
pub const FLOWS_SETTLING_MAX: usize = 512;

/// Sessions of flows that one look of the worker examines, each with at most one read of a body. Every look waits for a turn, so one
/// for each session would take seconds with hundreds of bridges.
pub const FLOW_SESSIONS_LOOKED_MAX: usize = 64;

/// How long a node that has led control keeps the bridges that meet while it knows no leader: longer than an election.
pub const FLOW_LEADERLESS_KEPT: Duration = Duration::from_secs(5);

/// How long a request reads the dead letters of a bridge. The command line waits 5 s for a read.
pub const LETTERS_LIST_TIME_MAX: Duration = Duration::from_secs(4);

/// How long a request retries or drops them. With the wait for the confirmation it stays below the command line's 15 s.
pub const LETTERS_SETTLE_TIME_MAX: Duration = Duration::from_secs(8);

/// How full a flow's backlog is, in percent, when the log warns of it.
pub const FLOW_WARNED_PERCENTS: [u64; 3] = [50, 80, 100];

const _: () = assert!(quorate_access::limits::ARGON2_MEMORY_BYTES_MAX <= HASH_MEMORY_MIB_MAX << 20);
const _: () = assert!(HASHES_WAITING_MAX * 4 <= HANDSHAKES_MAX);
const _: () = assert!(REPAIR_CHUNK_BYTES * 2 <= SMALL_FRAME_BYTES_MAX);
const _: () = assert!(
    quorate_codec::limits::PACKET_BYTES_MAX as usize + quorate_node::limits::ENTRY_BYTES_MAX
        <= FRAME_BYTES_MAX,
    "a command with the largest packet, and the small ones that share its entry or its piece of a stream"
);
const _: () =
    assert!(SMALL_PACKET_BYTES_MAX as usize + quorate_node::limits::ENTRY_BYTES_MAX <= SMALL_FRAME_BYTES_MAX);
const _: () = assert!(FRAME_BYTES_MAX as u64 <= quorate_storage::limits::RECORD_PAYLOAD_BYTES_MAX);
const _: () = assert!(FRAME_BYTES_MAX <= quorate_storage::limits::SNAPSHOT_CHUNK_BYTES_MAX);
const _: () = assert!(DAMAGED_REASON_BYTES_MAX * 6 + 1024 < DAMAGED_JSON_BYTES_MAX);
const _: () = assert!(BACKUP_ERROR_BYTES_MAX * 6 < BACKUP_JSON_BYTES_MAX);
const _: () = assert!(HANDSHAKES_MAX * UNAUTHENTICATED_BYTES_MAX * 2 <= 64 * 1024 * 1024);
const _: () = assert!(
    CONNECT_BYTES_MAX as usize <= LARGE_CONNECT_PLACES as usize * UNAUTHENTICATED_BYTES_MAX,
    "as for small ones, with as much again in TLS or WebSocket"
);
const _: () = assert!(CONNECT_BYTES_MAX as usize + CONNECT_READ_BYTES_MAX <= LARGE_CONNECT_READ_BYTES_MAX);
const _: () = assert!(CONNECT_BYTES_MAX as usize > 3 * (quorate_codec::limits::TEXT_BYTES_MAX + 2) + 4096);
const _: () = assert!(ADDRESS_HANDSHAKES_MAX <= HANDSHAKES_MAX);
const _: () = assert!(WEBSOCKET_HEAD_BYTES_MAX <= UNAUTHENTICATED_BYTES_MAX);
const _: () = assert!(PROXY_HEADER_BYTES_MAX <= UNAUTHENTICATED_BYTES_MAX);
const _: () = assert!(HELLO_BYTES_MAX < SMALL_FRAME_BYTES_MAX);
const _: () = assert!(SMALL_FRAME_BYTES_MAX * 2 <= PEER_OUTGOING_BYTES_MAX);
const _: () = assert!(SMALL_FRAME_BYTES_MAX <= PEER_INBOX_BYTES_MAX);
const _: () = assert!(WALK_TIME.as_millis() + AGES_TIME.as_millis() < ADMIN_PEER_TIMEOUT.as_millis());
const _: () = assert!(ADMIN_PEER_TIMEOUT.as_millis() < ADMIN_ANSWER_TIMEOUT.as_millis());
const _: () = assert!(
    (ADMIN_NAMES_BYTES_MAX + quorate_node::limits::LISTING_BYTES_MAX + 128 * 1024) * 6
        < SMALL_FRAME_BYTES_MAX
);
const _: () = assert!(PEER_KEEP_ALIVE.as_millis() * 3 < PEER_IDLE_MAX.as_millis());
const _: () = assert!(DISK_FREE_BYTES_MIN < DISK_FREE_BYTES_ENOUGH);
const _: () = assert!(DISK_KEPT_BYTES < DISK_FREE_BYTES_MIN);
const _: () =
    assert!(MEMORY_HIGH_PERCENT < MEMORY_FULL_PERCENT - MEMORY_MARGIN_PERCENT && MEMORY_FULL_PERCENT < 100);
const _: () = assert!(SPANS_BATCH_WAIT.as_millis() < EXPORT_STOP_TIMEOUT.as_millis());
const _: () = assert!(STOP_TRANSFER_TIMEOUT.as_millis() * 2 < STOP_TIMEOUT.as_millis());
