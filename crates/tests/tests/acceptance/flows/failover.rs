//! What a campaign does with a database that has a standby.

use std::time::{Duration, Instant};

use quorate_tests::flows::Database;

use super::plant::{clock, wait_rows_after};

/// A primary and its standbys. One thread follows a failover while another continues with other faults.
pub trait Failover: Database + Sync {
    /// Whether all members run, and a standby has every commit.
    fn is_whole(&self) -> bool;

    /// kill -9 of the primary.
    fn kill_primary(&self);

    /// Returns when another member takes writes.
    fn wait_promoted(&self);

    /// Starts the killed member as a standby.
    fn rejoin(&self);

    /// What the summary says about the kills of the primary so far.
    fn evidence(&self) -> String;
}

/// Follows a failover from the kill to the start of the old primary. Calls `on_writable` when the new primary takes writes, and
/// returns the time from then to the flow's next commit.
pub fn follow(database: &impl Failover, on_writable: impl FnOnce()) -> Duration {
    let killed = clock(database);
    database.wait_promoted();
    let writable = Instant::now();
    on_writable();
    wait_rows_after(database, &killed);
    let rows_again = writable.elapsed();
    database.rejoin();
    rows_again
}
