//! Black-box tests on the real binary: a cluster of separate processes, clients that others wrote.
//!
//! Owns: starting, killing and restarting nodes ([`Cluster`]), one node with a configuration of its own ([`Serve`]); faults of
//! the machine under it ([`fault`]); clients of a library ([`client`], [`load`]) and by hand
//! ([`raw`]); users and logins ([`access`], [`credentials`]); the judgement over a load ([`audit`]); databases
//! for flows ([`flows`]), and brokers and clients for bridges ([`mosquitto`], [`device`]); two clusters with their arbiter
//! ([`sites`]). The tests are in `tests/`.
//! Does not: look into the broker; it sees processes, sockets, files and the admin API.
//! Limits: every wait has a deadline and waits for a condition.

pub mod access;
pub mod amqp;
pub mod audit;
mod binary;
pub mod certificate;
pub mod client;
mod cluster;
pub mod credentials;
pub mod device;
pub mod event_loop;
pub mod fault;
pub mod flows;
pub mod http;
pub mod line;
pub mod load;
pub mod message;
pub mod mosquitto;
pub mod publisher;
pub mod raw;
pub mod relay;
mod serve;
pub mod sites;

pub use binary::binary;
pub use cluster::{Cluster, Node};
pub use serve::Serve;

use std::io;
use std::time::{Duration, Instant};

/// The longest any condition may take to come true.
pub const DEADLINE: Duration = Duration::from_secs(60);

/// Waits until `condition` gives a value.
///
/// # Errors
/// When it does not within [`DEADLINE`]; `what` says what was waited for.
pub fn wait_for<T>(what: &str, condition: impl FnMut() -> Option<T>) -> anyhow::Result<T> {
    wait_at_most(DEADLINE, what, condition)
}

/// Waits until `condition` gives a value, with another deadline.
///
/// # Errors
/// When it does not within `deadline`; `what` says what was waited for.
pub fn wait_at_most<T>(
    deadline: Duration,
    what: &str,
    mut condition: impl FnMut() -> Option<T>,
) -> anyhow::Result<T> {
    let start = Instant::now();
    loop {
        if let Some(value) = condition() {
            return Ok(value);
        }
        anyhow::ensure!(start.elapsed() < deadline, "waited {deadline:?} for {what}");
        pause();
    }
}

/// Repeats a read that a signal has interrupted.
///
/// Linux does not restart a read from a socket with a timeout. Even an ignored signal ends it: SIGCHLD does, if a child exits while its
/// parent thread is starting another.
///
/// # Errors
/// Every other error of the read.
pub fn uninterrupted<T>(mut read: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    loop {
        match read() {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            result => return result,
        }
    }
}

/// The only pause of these tests: between two looks at a condition.
#[allow(clippy::disallowed_methods)]
pub fn pause() {
    std::thread::sleep(Duration::from_millis(20));
}

/// Lets time pass while something else goes on, a load for instance.
pub fn let_pass(time: Duration) {
    let end = Instant::now() + time;
    while Instant::now() < end {
        pause();
    }
}
