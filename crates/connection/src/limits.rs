//! Limits of a connection, each with its reason. Those that an operator may change are defaults of
//! [`Config`](crate::Config).
//!
//! Owns: the numbers. Invariants: relations between them hold at compile time.

use core::time::Duration;

use quorate_codec::limits::TEXT_BYTES_MAX;

/// From accepting the socket to the whole CONNECT. Nobody is authenticated before, so a connection must not be held
/// open by sending nothing, or little; five round trips of a bad mobile network fit in.
pub const CONNECT_DEADLINE: Duration = Duration::from_secs(5);

/// From the whole CONNECT to its answer. A takeover may have to wait for the lease of another node to end, a few
/// seconds; clients give up after 30 s, and are to hear a reason before.
pub const ANSWER_DEADLINE: Duration = Duration::from_secs(20);

/// Connections share a payload of this size. It keeps its whole log entry or frame in memory, which a smaller one is not worth.
pub const SHARED_PAYLOAD_BYTES_MIN: usize = 256 * 1024;

/// Messages of the client in one authentication, the CONNECT or the AUTH that begins it included. SCRAM needs two.
pub const AUTH_ROUNDS_MAX: u8 = 8;

/// From the first byte of a packet to its last, and as long again for each whole `PACKET_DEADLINE_BYTES` of it. Until then its bytes are
/// held; a bad mobile network carries 280 kbit/s.
pub const PACKET_DEADLINE: Duration = Duration::from_secs(30);

/// What a client must be able to send within `PACKET_DEADLINE`.
pub const PACKET_DEADLINE_BYTES: usize = 1024 * 1024;

/// How long a client that is not read because it leaves too much unread may take nothing at all. A phone that loses its
/// network for some seconds goes on; memory for one that hangs is held no longer than this.
pub const OUTPUT_DEADLINE: Duration = Duration::from_secs(60);

/// A deadline noticed later than this was missed by this machine, not only by the client: it was busy or asleep. Timers of
/// an idle machine are a few milliseconds late.
pub const LATE_MAX: Duration = Duration::from_millis(250);

/// How long bytes that came in time have to be found, when a deadline was noticed late. Each turn of the caller's loop
/// looks at the sockets first; this is many turns.
pub const LOOK_AGAIN: Duration = Duration::from_millis(250);

/// Longest Keep Alive granted to a 5.0 client, in seconds: all that it can ask for. Clients choose long ones to save their battery,
/// and some do not heed that the server wants a shorter one. They would be closed again and again.
pub const KEEP_ALIVE_S_MAX: u16 = u16::MAX;

/// Keep Alive for a 5.0 client that asks for none, in seconds: once it pings, it is found dead after seven and a half minutes.
pub const SERVER_KEEP_ALIVE_S: u16 = 300;

/// QoS 1 publishes of one client that may be unanswered. At a commit time of 10 ms this is 100,000 messages a second
/// of one client. Each holds its packet in memory until it is answered. Only their number is bounded here, so one client
/// may hold 1,024 times `Limits::packet_bytes_max`: a bound in bytes is the caller's, who may stop reading.
pub const RECEIVE_MAX: u16 = 1024;

/// Topic aliases that one client may set. Each holds a copy of a topic name, so at worst 2 MiB; with usual names
/// (50 bytes) 4 KiB.
pub const TOPIC_ALIAS_MAX: u16 = 32;

/// Topic aliases set towards one client. Each holds a copy of a topic name, so at worst 1 MiB; with usual names
/// (50 bytes) 2 KiB. More aliases save nothing for clients that receive many topics, as each is set only once.
pub const OUTBOUND_TOPIC_ALIASES_MAX: u16 = 16;

/// Records of packets that wait for whoever watches a connection. Those beyond are counted, and not kept: 1 MiB at worst
/// with short topics, for one turn of a connection that is watched.
pub const OBSERVED_MAX: usize = 4096;

/// Bytes of a first packet that are kept while it is decoded, to tell operators whose it was: a client identifier of 200
/// bytes without properties before it.
pub const CONNECT_HEAD_BYTES: usize = 256;

/// Topic filters of a packet that its record has.
pub const OBSERVED_FILTERS_MAX: usize = 16;

/// What a topic alias costs in a packet, in bytes: a topic name up to this length is shorter than its alias.
pub const TOPIC_ALIAS_BYTES: usize = 3;

const _: () = assert!(RECEIVE_MAX > 0, "a Receive Maximum of 0 is a protocol error (MQTT 5, 3.2.2.3.3)");
const _: () = assert!(
    CONNECT_DEADLINE.as_secs() < ANSWER_DEADLINE.as_secs(),
    "who is known is given more time than who is not"
);
const _: () = assert!(
    TOPIC_ALIAS_MAX as usize * TEXT_BYTES_MAX <= 2 * 1024 * 1024,
    "the memory that the comment promises"
);
const _: () = assert!(
    OUTBOUND_TOPIC_ALIASES_MAX as usize * TEXT_BYTES_MAX <= 1024 * 1024,
    "the memory that the comment promises"
);
