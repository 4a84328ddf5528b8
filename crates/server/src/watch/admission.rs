//! Whether the node takes clients: its listeners are open exactly while it would accept a CONNECT.
//!
//! Owns: [`Door`], the reasons to keep it shut, and looking at them. Does not: open sockets; each listener follows by itself.
//! Invariants: a node that has just started opens it when it is ready; later only what holds for all clients shuts it, never one group
//! without a leader. A client whose CONNECT was underway when it was shut is closed without CONNACK, see `quorate_node::client`.
//! Limits: `DOOR_LOOK_EVERY`, `DOOR_START_WAIT`. See: docs/operations/failure-behaviour.md.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorate_api::Readiness;
use quorate_node::client::Pressure;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::admin::health;
use crate::inbox::question::{Question, ask_own};
use crate::limits::{DOOR_LOOK_EVERY, DOOR_START_WAIT};
use crate::worker::router::Edge;

/// Why the node takes no clients now. Each of these passes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Shut {
    /// Its cluster is not the one that its clients mean.
    #[error("the node is in another cluster than the nodes of its configuration")]
    Apart,
    /// It has started and was not ready yet.
    #[error("the node has not been ready since it started")]
    Starting,
    /// It is taken out of service, or stops.
    #[error("the node is taken out of service or stops")]
    Leaving,
    /// It has no lease: a majority of the cluster does not answer.
    #[error("the node has no lease from a majority of the cluster")]
    Fenced,
    /// Its memory is nearly used up.
    #[error("the node has nearly no memory left")]
    Memory,
}

/// What the listeners follow.
pub struct Door {
    /// The node was ready once.
    started: AtomicBool,
    shut: watch::Sender<Option<Shut>>,
}

impl Default for Door {
    fn default() -> Self {
        Door { started: AtomicBool::new(false), shut: watch::Sender::new(Some(Shut::Starting)) }
    }
}

impl Door {
    /// Tells why it is shut, from now on; `None` while it is open.
    pub fn subscribe(&self) -> watch::Receiver<Option<Shut>> {
        self.shut.subscribe()
    }
}

/// Why the node takes no clients at this moment; `None` when it does.
pub fn shut(edge: &Edge) -> Option<Shut> {
    if edge.apart.is_apart() {
        Some(Shut::Apart)
    } else if !edge.door.started.load(Ordering::Relaxed) {
        Some(Shut::Starting)
    } else if edge.departure.borrow().is_on() {
        Some(Shut::Leaving)
    } else if edge.clock.now() >= edge.lease.read().until {
        Some(Shut::Fenced)
    } else if edge.memory.pressure() == Pressure::Full {
        Some(Shut::Memory)
    } else {
        None
    }
}

/// Looks until the task is dropped.
pub async fn watch(edge: Arc<Edge>) {
    let mut departure = edge.departure.subscribe();
    let mut leased_at = None;
    loop {
        if !edge.door.started.load(Ordering::Relaxed) {
            let readiness = health::judge(&edge, ask_own(&edge, Question::Readiness).await);
            let now = edge.clock.now();
            if now < edge.lease.read().until {
                leased_at.get_or_insert(now);
            }
            if has_started(&readiness, leased_at.map(|at| now.saturating_sub(at))) {
                edge.door.started.store(true, Ordering::Relaxed);
            }
        }
        let shut = shut(&edge);
        edge.door.shut.send_if_modified(|told| std::mem::replace(told, shut) != shut);
        // Either way it is time to look again.
        let _ = timeout(DOOR_LOOK_EVERY, departure.changed()).await;
    }
}

/// Whether a node that has had a lease for so long may open its door for the first time: nothing is missing but the open listeners,
/// and what [`Shut::Leaving`] says. One group that stays without a majority keeps it shut only for a while: the others serve.
fn has_started(readiness: &Readiness, leased_for: Option<Duration>) -> bool {
    let mut missing = readiness.failed().map(|clause| clause.name.as_str());
    missing.all(|name| ["listeners", "draining", "running"].contains(&name))
        || leased_for.is_some_and(|time| time >= DOOR_START_WAIT)
}

#[cfg(test)]
mod tests {
    use quorate_api::Clause;

    use super::*;

    #[test]
    fn door_opens_when_all_else_holds_or_after_a_while_with_a_lease() {
        let missing = |names: &[&str]| {
            Readiness::of(names.iter().map(|name| Clause::failed(name, "not yet")).collect())
        };
        let second = Duration::from_secs(1);
        for (names, leased_for, expected) in [
            (&["listeners"][..], Some(Duration::ZERO), true),
            (&["listeners", "draining"], Some(Duration::ZERO), true),
            (&["listeners", "lease", "leaders"], None, false),
            (&["listeners", "leaders"], Some(second), false),
            (&["listeners", "leaders"], Some(DOOR_START_WAIT), true),
        ] {
            assert_eq!(has_started(&missing(names), leased_for), expected, "{names:?} {leased_for:?}");
        }
    }
}
