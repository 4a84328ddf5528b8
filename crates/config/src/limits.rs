//! Bounds on configured values, each with its reason. The keys of `[limits]` are in `keys::limits`.

use std::time::Duration;

/// Connections of the whole node that have not sent their whole CONNECT. When full, a new one is closed: whoever has not
/// said who it is may not take more than 64 MiB together, with as much again in TLS as the client has sent.
pub const HANDSHAKES_MAX: usize = 2048;

/// Networks that a listener trusts to speak the PROXY protocol; each connection is compared with all.
pub const PROXY_NETWORKS_MAX: usize = 256;

/// Bytes of the path of a Unix socket: the operating system has no room for more.
pub const UNIX_PATH_BYTES_MAX: usize = 107;

/// Names under which the admin listener may be asked; each request is compared with all.
pub const ADMIN_HOST_NAMES_MAX: usize = 64;

/// Bytes of a host name, as DNS has it.
pub const HOST_NAME_BYTES_MAX: usize = 253;

/// Bytes of the address that a listener advertises: a name of DNS with a port.
pub const ADVERTISE_BYTES_MAX: usize = 260;

/// Longest grace for client connections of a node that is taken out of service or stops.
pub const GRACE_MAX: Duration = Duration::from_secs(3600);

/// Longest time for which an HTTP listener remembers an `Idempotency-Key`. Each key takes room on every replica for so long.
pub const HTTP_ONCE_MAX: Duration = Duration::from_secs(365 * 24 * 3600);

/// Bytes of the configuration file.
pub const CONFIG_BYTES_MAX: u64 = 1024 * 1024;

/// Nodes in a bootstrap list.
pub const BOOTSTRAP_NODES_MAX: usize = 9;

/// Partitions of a cluster. Each costs a Raft group on its replicas.
pub const PARTITIONS_MAX: u64 = 1024;

/// Shortest interval at which `$SYS` is published: each costs a question to the worker and a frame to each peer.
pub const SYS_INTERVAL_MIN: Duration = Duration::from_millis(100);

/// Least memory that may be configured: below, the node has hardly room for itself.
pub const MEMORY_BYTES_MIN: u64 = 128 * 1024 * 1024;

/// Bytes of a file of definitions, or of one of Mosquitto's files. Parsing takes many times as much memory.
pub const DEFINITIONS_FILE_BYTES_MAX: u64 = 32 * 1024 * 1024;

/// Bytes of a password or token that is read from a file: the most that a CONNECT can carry.
pub const PASSWORD_BYTES_MAX: u64 = 65_535;

/// Nodes of the other site that a node dials. Each gets ten reports a second.
pub const SITE_PEERS_MAX: usize = 32;
