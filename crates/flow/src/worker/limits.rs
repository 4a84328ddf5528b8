//! Bounds and times of a worker, each with its reason.

use std::time::Duration;

/// The cluster closes a silent worker after one and a half times this, and a standby then takes the flow.
pub const KEEP_ALIVE_S: u16 = 2;

/// Messages of one transaction: a quarter of the session's window, so that the next ones arrive while it commits.
pub const BATCH_MESSAGES_MAX: usize = 4096;

/// Payloads with which an object of an archive is written without waiting for more: a quarter of the session's window.
pub const OBJECT_PAYLOAD_BYTES: usize = 1 << 20;

/// Objects that stay in memory for the table. A table that is further behind reads them from the store.
pub const RECENT_OBJECTS_MAX: usize = 4;

/// Messages of QoS 0 that wait for the database. No window holds them back, so further ones are dropped and counted.
pub const QOS0_MESSAGES_MAX: usize = 16_384;

/// Their bytes. One message is taken whatever its size.
pub const QOS0_BYTES_MAX: usize = 4 << 20;

/// The first pause between two requests for the session.
pub const ASK_AGAIN_MIN: Duration = Duration::from_millis(100);

/// The longest such pause, and so the longest that a standby overlooks a free session.
pub const ASK_AGAIN_MAX: Duration = Duration::from_secs(1);

/// A standby pauses so many times as long. The session's last worker, which may have counts to report, then goes first. Among the
/// standbys, chance decides rather than whose node has heard first that the session is free.
pub const STANDBY_PAUSE_FACTOR: u32 = 3;

/// How long a standby keeps to a broker that answers. The next one may be the machine that has just failed, but this one may be out of date.
pub const STANDBY_STAY: Duration = Duration::from_secs(30);

/// The first pause after passing trouble. It grows by a tenth of the time that the trouble has lasted.
pub const RETRY_AFTER: Duration = Duration::from_secs(1);

/// After so much trouble a worker gives the session up: another process may reach the database.
pub const TROUBLE_TIME_MAX: Duration = Duration::from_secs(28);

/// How long it then leaves the session to the others.
pub const GIVE_WAY: Duration = Duration::from_secs(2);

/// The same for a worker that lacks the connection string, and so gives the session up at once.
pub const GIVE_WAY_UNFIT: Duration = Duration::from_secs(5);

/// How often counts are reported. A change of state is reported at once.
pub const REPORT_EVERY: Duration = Duration::from_secs(1);

/// How often dead letters are counted and the replica is compared.
pub const INSPECT_EVERY: Duration = Duration::from_secs(60);

/// The same while there are dead letters, which an operator may be retrying.
pub const INSPECT_DEAD_EVERY: Duration = Duration::from_secs(10);

/// Differences of the replica in one report. With the reason they fit the node's bound on a report.
pub const REPORTED_DIFFERENCES_MAX: usize = 20;

/// Characters of a reason or a difference in a report.
pub const REPORTED_CHARACTERS_MAX: usize = 600;

const _: () = assert!(GIVE_WAY.as_millis() > ASK_AGAIN_MAX.as_millis(), "every standby asks in that time");
