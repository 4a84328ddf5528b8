//! The verdicts on this node: liveness, readiness, and whether it accepts clients.
//!
//! Owns: [`Health`]. Does not: speak HTTP; `admin::health` does.
//! Invariants: the node is ready exactly when every clause holds; a worker that does not answer is a failed clause.

use std::sync::Arc;
use std::time::Duration;

use quorate_api::{Clause, Readiness};
use quorate_node::client::Pressure;

use crate::access::Access;
use crate::clients::admission::{Admission, Shut};
use crate::clients::listener::ListenerState;
use crate::inbox::Inbox;
use crate::inbox::heartbeat::Heartbeat;
use crate::inbox::question::Question;
use crate::limits::DISK_STALLED;
use crate::process::clock::Clock;
use crate::status::headroom::Headroom;
use crate::status::metrics::Metrics;
use crate::status::resources::Resources;
use crate::status::split_cluster::SplitCluster;
use crate::worker::drain::Drain;
use crate::worker::lease::Lease;

/// A worker that began no turn for this long is stuck, unless it waits for the disk.
const STUCK: Duration = Duration::from_secs(10);

/// The state that the verdicts depend on.
pub struct Health {
    /// Who may do what.
    pub access: Arc<Access>,
    /// Monotonic time.
    pub clock: Clock,
    /// Inbox of the worker.
    pub inbox: Arc<Inbox<Question>>,
    /// Counters.
    pub metrics: Arc<Metrics>,
    /// The worker's sign of life.
    pub heartbeat: Arc<Heartbeat>,
    /// The node's lease.
    pub lease: Arc<Lease>,
    /// Whether client connections may stay.
    pub drain: Arc<Drain>,
    /// Free memory, disk space and file descriptors.
    pub resources: Arc<Resources>,
    /// Whether listeners are open.
    pub admission: Arc<Admission>,
    /// The client listeners.
    pub listeners: Vec<Arc<ListenerState>>,
    /// Whether the configured nodes are in this node's cluster.
    pub split: SplitCluster,
}

impl Health {
    /// For how long the worker has begun no turn, when that makes it stuck.
    pub fn stuck_for(&self) -> Option<Duration> {
        let silent = self.heartbeat.silent_for();
        (silent >= STUCK).then_some(silent)
    }

    /// All clauses: those of the worker, unless it did not answer, and of the process. The only place where they are put together.
    pub fn judge(&self, answered: Option<Vec<quorate_node::node::Clause>>) -> Readiness {
        let mut clauses = Vec::new();
        match answered {
            Some(answered) => {
                clauses.push(Clause::met("worker"));
                clauses.extend(answered.into_iter().map(|clause| match clause.ok {
                    true => Clause::met(clause.name),
                    false => Clause::failed(clause.name, clause.reason),
                }));
            }
            None if self.heartbeat.waits_for_disk() => {
                clauses.push(Clause::failed("worker", "the node's worker is waiting for its disk"));
            }
            None => clauses.push(Clause::failed("worker", "the node's worker does not answer in time")),
        }
        clauses.push(match self.split.trouble() {
            None => Clause::met("cluster"),
            Some(reason) => Clause::failed("cluster", reason),
        });
        clauses.push(match disk_trouble(&self.metrics, &self.resources.headroom) {
            None => Clause::met("disk"),
            Some(reason) => Clause::failed("disk", reason),
        });
        clauses.push(match self.resources.memory.trouble() {
            None => Clause::met("memory"),
            Some(reason) => Clause::failed("memory", reason),
        });
        clauses.extend(self.definitions_trouble().map(|reason| Clause::failed("definitions", reason)));
        clauses.extend(self.access.issuers.readiness.lock().clone());
        let shut = self.shut();
        let trouble: Vec<String> =
            self.listeners.iter().filter_map(|listener| listener.trouble(shut)).collect();
        clauses.push(match trouble.is_empty() {
            true => Clause::met("listeners"),
            false => Clause::failed("listeners", trouble.join("; ")),
        });
        clauses.push(match self.drain.departure.borrow().is_stop() {
            false => Clause::met("running"),
            true => Clause::failed("running", "the node is stopping"),
        });
        Readiness::of(clauses)
    }

    /// Why the node cannot tell who may connect; `None` when it can.
    fn definitions_trouble(&self) -> Option<String> {
        let unreadable = self.access.definitions.read().unreadable().len();
        if self.access.awaits_files() {
            Some("the files of cluster.definitions have not been applied yet".to_owned())
        } else if !self.access.is_known() {
            Some("the node has not read the cluster's definitions yet".to_owned())
        } else if unreadable > 0 {
            Some(format!(
                "the node admits nobody, because it cannot read {unreadable} of the stored definitions: see its log"
            ))
        } else {
            None
        }
    }

    /// Why the node takes no clients at this moment; `None` when it does.
    pub fn shut(&self) -> Option<Shut> {
        if self.split.is_in_wrong_cluster() {
            Some(Shut::WrongCluster)
        } else if self.drain.is_passive() {
            Some(Shut::Passive)
        } else if !self.admission.has_started() {
            Some(Shut::Starting)
        } else if self.drain.departure.borrow().is_on() {
            Some(Shut::Leaving)
        } else if self.clock.now() >= self.lease.state.read().until {
            Some(Shut::Fenced)
        } else if self.resources.memory.pressure() == Pressure::Full {
            Some(Shut::Memory)
        } else {
            None
        }
    }
}

/// Why nothing can be made durable here now; `None` when the log was written and synced, and does not wait.
fn disk_trouble(metrics: &Metrics, headroom: &Headroom) -> Option<String> {
    let underway = metrics.sync_underway().filter(|taken| *taken >= DISK_STALLED);
    if metrics.log_waits_for_space.value() > 0 {
        Some("the disk is full: nothing is acknowledged until space is freed".to_owned())
    } else if let Some(taken) = underway {
        Some(format!("a write to the log has been underway for {:.1} s", taken.as_secs_f64()))
    } else if metrics.log_fsync_time.counts().is_empty() {
        Some("nothing has been written and synced since the start".to_owned())
    } else {
        headroom.disk_trouble()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::DISK_FREE_BYTES_MIN;

    #[test]
    fn disk_is_ready_once_something_was_synced_and_while_nothing_waits() {
        let metrics = Metrics::default();
        let headroom = Headroom::default();
        let trouble = |metrics: &Metrics| disk_trouble(metrics, &headroom).unwrap_or_default();
        assert!(trouble(&metrics).contains("since the start"));
        metrics.log_fsync_time.observe(Duration::from_millis(1));
        assert_eq!(disk_trouble(&metrics, &headroom), None);
        let now = std::time::Instant::now();
        metrics.note_sync(Some(now));
        assert_eq!(disk_trouble(&metrics, &headroom), None, "it has just begun");
        if let Some(long_ago) = now.checked_sub(DISK_STALLED) {
            metrics.note_sync(Some(long_ago));
            assert!(trouble(&metrics).contains("underway"));
        }
        metrics.log_waits_for_space.set(1);
        assert!(trouble(&metrics).contains("full"));
        metrics.log_waits_for_space.set(0);
        metrics.note_sync(None);
        assert_eq!(disk_trouble(&metrics, &headroom), None);
        headroom.note_disk(DISK_FREE_BYTES_MIN - 1);
        assert!(trouble(&metrics).contains("MiB"), "{}", trouble(&metrics));
    }
}
