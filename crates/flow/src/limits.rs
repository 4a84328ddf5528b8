//! Bounds of a flow, each with its reason.

use std::time::Duration;

/// Longest reason of a dead letter; a longer one is cut. A database's error may quote the whole row.
pub const REASON_BYTES_MAX: usize = 2000;

/// Dead letters in a row, without a good row between them, at which a flow stops: its mapping or its table is wrong, not a device.
pub const DEAD_IN_A_ROW_MAX: usize = 1000;

/// How often one batch starts over because the stored position has moved. A former owner moves it at most once more; beyond this the
/// batch is put off like any passing trouble.
pub const MOVED_POSITIONS_MAX: usize = 3;

/// Dead letters that one transaction tries again. They are held in memory with their payloads.
pub const RETRIED_LETTERS_MAX: usize = 256;

/// Longest connection string. A definition may name any file.
pub const SECRET_BYTES_MAX: u64 = 64 * 1024;

/// Clusters that `quorate-via` names; older ones are forgotten. A ring of more clusters would not be noticed.
pub const VIA_CLUSTERS_MAX: usize = 32;

/// Longest topic, and longest reason, that a bridge's dead letter names. With the other notes they fit the cluster's bound on user
/// properties.
pub const LETTER_NOTE_BYTES_MAX: usize = 1024;

/// Dead letters of a bridge that a request can pass over or list. A session has up to 16,384 in flight.
pub const LETTERS_WINDOW_MAX: u16 = 10_000;

/// Their bytes. A session sends until it has 4 MiB in flight, which it counts in its own way.
pub const LETTERS_WINDOW_BYTES_MAX: usize = 3 * 1024 * 1024;

/// Bytes of one dead letter's payload in a list. With a full window before it, the answer stays below 16 MiB.
pub const LETTER_SHOWN_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Dead letters that the answer to a retry names as remaining; the others are counted.
pub const LETTERS_NAMED_MAX: usize = 10;

/// How long a request that takes no further dead letters waits for the cluster to confirm what it has done.
pub const LETTERS_CONFIRM_WAIT_MAX: Duration = Duration::from_secs(5);

/// Shortest key in `secrets.key_file`. It is not stretched, so it must be random: these are 128 bits in hexadecimal digits.
pub const SEAL_KEY_CHARACTERS_MIN: usize = 32;

/// Longest template of a topic or a message.
pub const TEMPLATE_BYTES_MAX: usize = 8 * 1024;

/// Most opening braces in a template, and a quarter as many other brackets. The parser recurses into each.
pub const TEMPLATE_BRACES_MAX: usize = 256;

/// Deepest nesting of blocks in a template. Each `else if` counts.
pub const TEMPLATE_DEPTH_MAX: usize = 16;

/// Bytes of all messages that one event makes for one broker. They are one command in the log.
pub const EVENT_BYTES_MAX: usize = 256 * 1024;

/// Most entries in `servers` of a resource. Each broker is one commit for each event.
pub const RESOURCE_SERVERS_MAX: usize = 16;
