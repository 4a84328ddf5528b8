//! Bounds and times of an archive, each with its reason.

use std::time::Duration;

/// Objects in a folder, and folders in one above it. A store lists so many in one answer.
pub const FOLDER_ENTRIES: u64 = 1000;

/// Bytes at the start of an object that hold its header.
pub const HEADER_BYTES_MAX: u64 = 1024;

/// Largest object, packed or unpacked. MQTT's largest message fits, in Base64.
pub const OBJECT_BYTES_MAX: u64 = 512 << 20;

/// How long a store may take to accept a connection.
pub const CONNECT_WAIT_MAX: Duration = Duration::from_secs(5);

/// How long it may take for one request.
pub const REQUEST_WAIT_MAX: Duration = Duration::from_secs(30);

/// How often a request is repeated at once. A worker has longer pauses of its own.
pub const REQUEST_RETRIES_MAX: usize = 2;

/// How far the clocks of a flow's workers may differ. A search by time reads so far beyond its end.
pub const CLOCK_DIFFERENCE_MAX: Duration = Duration::from_secs(60);

/// Faults that `verify` names. It counts the others.
pub const FAULTS_NAMED_MAX: usize = 100;

/// Messages whose rows one transaction deletes, unless one second has more. It must end within a statement's time.
pub const ROWS_DELETED_MAX: u64 = 100_000;
