//! Every bound of the client, with its reason.

use std::time::Duration;

/// Longest wait for TCP connect, TLS handshake and CONNACK, each. A takeover may have to wait for a lease to end.
pub const CONNECT_WAIT_MAX: Duration = Duration::from_secs(10);

/// Outgoing bytes of a connection above which producers pause. Two socket buffers' worth: enough to keep
/// the socket busy, small enough that send times in the payload stay honest.
pub const OUTGOING_BYTES_HIGH: usize = 64 * 1024;

/// Bytes read from a socket at once, and the unit in which the read buffer grows.
pub const READ_BYTES: usize = 64 * 1024;

const _: () = assert!(OUTGOING_BYTES_HIGH <= 1024 * 1024, "send times in the payload would be stale");
