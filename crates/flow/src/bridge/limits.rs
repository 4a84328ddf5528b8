//! Bounds and times of a bridge, each with its reason.

use std::time::Duration;

/// The shortest pause between two attempts to reach a remote.
pub const ATTEMPT_PAUSE_MIN: Duration = Duration::from_secs(1);

/// The longest, unless the remote asks for more.
pub const ATTEMPT_PAUSE_MAX: Duration = Duration::from_secs(30);

/// How long an acknowledgement for the cluster waits for others. A failure in that time repeats a message of QoS 1.
pub const ACKNOWLEDGE_AFTER: Duration = Duration::from_millis(10);

/// So many leave at once: a quarter of the session's window, so that the next messages arrive before the others are sent.
pub const ACKNOWLEDGEMENTS_HELD_MAX: usize = 256;

/// Messages of QoS 0 that wait for the remote. No window holds them back, so further ones are dropped and counted.
pub const OUTBOX_QOS0_BYTES_MAX: usize = 4 << 20;

/// What a waiting message costs beside its topic and payload, about.
pub const MESSAGE_OVERHEAD_BYTES: usize = 400;

/// Messages that wait for the cluster, in bytes. Beyond it the remote is not read, or gets no credit. One message is taken whatever
/// its size.
pub const UPLINK_BYTES_MAX: usize = 16 << 20;

/// Unacknowledged messages on their way into the cluster, if the cluster allows as many.
pub const UPLINK_WINDOW_MAX: u16 = 1024;

/// The pause before a message is offered again that the cluster had no room for.
pub const UPLINK_RETRY_AFTER: Duration = Duration::from_millis(500);

/// Longest identifier that goes to the cluster as it is. A longer one is hashed.
pub const ONCE_IDENTIFIER_BYTES_MAX: usize = 200;

/// Longest file of certificates. A definition may name any file.
pub const CERTIFICATE_FILE_BYTES_MAX: u64 = 4 << 20;

/// Files that are read from a folder of authorities. A system has about 300.
pub const CERTIFICATE_FILES_MAX: usize = 2048;

/// How long a message is remembered, to recognise its copies. A copy that is later counts as a new message.
pub const COPIES_WINDOW: Duration = Duration::from_secs(10);

/// Messages that a process remembers for that; beyond it the oldest are forgotten early. Each takes up to 1 KiB.
pub const COPIES_MESSAGES_MAX: usize = 100_000;

/// Links that a process tells apart. The bridges of other brokers beyond it count as one.
pub const COPIES_LINKS_MAX: usize = 4096;

/// Copies that a link must have brought in a row before it counts as part of a ring. One or two may be coincidence.
pub const RING_EVIDENCE: u32 = 3;

/// Unacknowledged messages to a remote that names no Receive Maximum in MQTT 3. It is Mosquitto's default.
pub const MQTT3_INFLIGHT: u16 = 20;

/// Unacknowledged messages that a remote may send, in MQTT 5.
pub const MQTT_RECEIVE_MAX: u16 = 1000;

/// The same with QoS 2, unless the definition allows more. It is Mosquitto's default; `mqtt/receipts.rs` says why that matters.
pub const MQTT_RECEIVE_MAX_QOS_2: u16 = 20;

/// How often a remote must close the connection upon one message before that counts as a refusal. MQTT 3 has no other way to refuse.
pub const MQTT_CLOSINGS_MAX: u32 = 3;

/// The longest wait for acknowledgements before a connection gives way to one with a new token. Messages without one are repeated.
pub const RENEWAL_WAIT_MAX: Duration = Duration::from_secs(10);

/// The longest that a remote is left unread because the cluster has no room. After it the bridge connects again, so that the remote
/// repeats its PUBRELs first.
pub const MQTT_UNREAD_MAX: Duration = Duration::from_secs(10);

/// Messages with which an object of a bridge's archive is written without waiting for more: half of the session's window.
pub const OBJECT_MESSAGES: usize = 512;

/// The shortest pause between two attempts of a publisher. A machine is waiting.
pub const PUBLISHER_PAUSE_MIN: Duration = Duration::from_millis(100);

/// The longest.
pub const PUBLISHER_PAUSE_MAX: Duration = Duration::from_secs(5);

/// The shortest pause before a refused event is sent again. Each try is a commit.
pub const RETRY_DELAY_MIN: Duration = Duration::from_millis(10);

/// How long a new connection is left to the events that were not refused.
pub const RETRY_AFTER_CONNECT: Duration = Duration::from_secs(1);

/// Retries that take longer than this in all are a fault: the alert on old messages would fire before one is given up.
pub const RETRIES_TIME_MAX: Duration = Duration::from_secs(15 * 60);

/// How long a name may take to resolve, when a failed attempt is examined.
pub const LOOKUP_WAIT_MAX: Duration = Duration::from_secs(2);
