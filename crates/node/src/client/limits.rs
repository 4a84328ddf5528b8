//! Limits of one client connection on its node, each with its reason.

use core::time::Duration;

/// Bytes waiting to be written to a client from which on it counts as slow: QoS 0 messages for it are dropped,
/// QoS 1 messages of a transient session stay in its queue, and nothing more is read from it. The output of a
/// connection is bounded by this, one message, and its window of QoS 1 messages.
pub const OUTPUT_BYTES_MAX: usize = 1024 * 1024;

/// Client identifiers are replicated and held on every replica; 1 KiB is far beyond what clients use.
pub const CLIENT_ID_BYTES_MAX: usize = 1024;

/// SUBSCRIBE and UNSUBSCRIBE packets of one connection that wait for the cluster. From here on, nothing more is read
/// from the client until one is answered.
pub const SUBSCRIBES_PENDING_MAX: usize = 64;

/// Filters in those packets, as `SUBSCRIBES_PENDING_MAX`: the last packet may go beyond. 5 MiB at worst with short filters.
pub const FILTERS_PENDING_MAX: usize = 16_384;

/// How long a SUBSCRIBE waits at most for the answers of other nodes to its marks. A node whose link broke is back, or declared
/// dead, long before, unless the network between the two stays cut while both are well: then a message that still waits there
/// may come after a newer retained one.
pub const MARKS_WAIT_MAX: Duration = Duration::from_secs(5);

/// QoS 1 publishes of one connection that wait for their acknowledgement. A client of MQTT 5 is held to the Receive
/// Maximum announced to it; from clients of 3.x, nothing more is read.
pub const PUBLISHES_PENDING_MAX: usize = 65_535;

/// How long a connection that its client has ended waits at most for the answers to its publishes. They take a commit and a grant, some
/// milliseconds; in a failover a client that wants to know waits for them itself.
pub const LEFT_WAIT_MAX: Duration = Duration::from_secs(1);

/// How long a connection holds acknowledgements while it still has prefetched messages to send.
pub const ACKNOWLEDGEMENTS_WAIT_MAX: Duration = Duration::from_millis(10);

/// How soon a connection looks again whether the lease is back or a slow client has read, when nothing else wakes it.
pub const RETRY_AFTER: Duration = Duration::from_millis(50);

/// How soon a connection of MQTT 3 that is not read, because the disk has little room, looks again. Many may do so for hours,
/// and publishing is to go on within 5 s.
pub const ROOM_RETRY_AFTER: Duration = Duration::from_secs(1);

/// How long a client that has published while memory is short is not read. Short enough that acknowledgements and PINGREQ are
/// never late for anybody, and long enough that thousands of publishers together bring little.
pub const PRESSED_PAUSE: Duration = Duration::from_millis(250);

/// Topics whose access decisions a connection keeps, for its publishes and again for its deliveries. Each takes 40 bytes and its
/// name, so both together about 22 KiB at worst. Another topic replaces one of them, and costs about a microsecond.
pub const DECISIONS_CACHED_MAX: usize = 32;

/// Longest topic whose access decision is kept; a longer one is decided for each message.
pub const DECISION_TOPIC_BYTES_MAX: usize = 256;

/// How much of a rate a client may use at once.
pub const RATE_BURST: Duration = Duration::from_secs(1);

/// How far a client may get ahead of the quotas of its roles, beyond `RATE_BURST`. Up to here it is only read later, so this is also
/// the longest pause for its PINGREQ and acknowledgements. Beyond, QoS 0 is dropped, MQTT 5 gets 0x97, and publishes of MQTT 3 wait.
pub const QUOTA_DEBT_MAX: Duration = Duration::from_secs(2);

/// What a queued message counts besides its topic, payload and properties.
pub const QUEUED_MESSAGE_OVERHEAD_BYTES: usize = 128;

/// Longest report of a flow's worker. Its node keeps the last one of each flow.
pub const FLOW_REPORT_BYTES_MAX: usize = 64 * 1024;

/// Longest note of a flow's worker. It is one user property of CONNACK, and every replica of the session holds it.
pub const FLOW_NOTE_BYTES_MAX: usize = 60 * 1024;
