//! Whether the node takes clients: its listeners are open exactly while it would accept a CONNECT.
//!
//! Owns: the task that updates `clients::admission`. Does not: open sockets; each listener follows by itself.
//! Invariants: a node that has just started opens them when it is ready; later only what holds for all clients shuts them, never one group
//! without a leader. A client whose CONNECT was underway when they were shut is closed without CONNACK, see `quorate_node::client`.
//! Limits: `ADMISSION_LOOK_*`, `ADMISSION_START_WAIT`. See: docs/operations/failure-behaviour.md.

use std::sync::Arc;
use std::time::Duration;

use quorate_api::Readiness;
use tokio::time::timeout;

use crate::clients::admission::Shut;
use crate::inbox::question::{Question, ask_own};
use crate::limits::{
    ADMISSION_LOOK_EVERY, ADMISSION_LOOK_FIRST, ADMISSION_LOOK_SELDOM, ADMISSION_START_WAIT,
};
use crate::process::clock::until_beat;
use crate::watch::health::Health;
use crate::watch::token_secrets;

/// Looks until the task is dropped.
pub async fn watch(health: Arc<Health>) {
    let mut departure = health.drain.departure.subscribe();
    let mut leased_at = None;
    let begun = health.clock.now();
    loop {
        if !health.admission.has_started() {
            let readiness = health.judge(ask_own(&health.inbox, Question::Readiness).await);
            let now = health.clock.now();
            if now < health.lease.state.read().until {
                leased_at.get_or_insert(now);
            }
            if health.access.is_known() && has_started(&readiness, leased_at.map(|at| now.saturating_sub(at)))
            {
                health.admission.set_started();
            }
        }
        let shut = health.shut();
        health.admission.set(shut);
        let leased_for = health.lease.state.read().until.saturating_sub(health.clock.now());
        let pause = match shut {
            // Most starts take a few commits; a long one costs no more than any other wait.
            Some(Shut::Starting) => (health.clock.now().saturating_sub(begun) / 8)
                .clamp(ADMISSION_LOOK_FIRST, ADMISSION_LOOK_EVERY),
            Some(_) => until_beat(ADMISSION_LOOK_EVERY),
            None => until_beat(ADMISSION_LOOK_SELDOM).min(leased_for),
        };
        // Either way it is time to look again.
        let _ = timeout(pause, departure.changed()).await;
    }
}

/// Whether a node that has had a lease for so long may open its listeners for the first time: nothing is missing but the open listeners,
/// and what `Shut::Leaving` says. One group that stays without a majority keeps it shut only for a while: the others serve.
/// A missing token secret does not keep it shut: clients with other proofs can use it.
fn has_started(readiness: &Readiness, leased_for: Option<Duration>) -> bool {
    let mut missing = readiness.failed().map(|clause| clause.name.as_str());
    missing.all(|name| ["listeners", "draining", "running", token_secrets::CLAUSE].contains(&name))
        || leased_for.is_some_and(|time| time >= ADMISSION_START_WAIT)
}

#[cfg(test)]
mod tests {
    use quorate_api::Clause;

    use super::*;

    #[test]
    fn listeners_open_when_all_else_holds_or_after_a_while_with_a_lease() {
        let missing = |names: &[&str]| {
            Readiness::of(names.iter().map(|name| Clause::failed(name, "not yet")).collect())
        };
        let second = Duration::from_secs(1);
        for (names, leased_for, expected) in [
            (&["listeners"][..], Some(Duration::ZERO), true),
            (&["listeners", "draining"], Some(Duration::ZERO), true),
            (&["listeners", "token_secrets"], Some(Duration::ZERO), true),
            (&["listeners", "lease", "leaders"], None, false),
            (&["listeners", "leaders"], Some(second), false),
            (&["listeners", "leaders"], Some(ADMISSION_START_WAIT), true),
        ] {
            assert_eq!(has_started(&missing(names), leased_for), expected, "{names:?} {leased_for:?}");
        }
    }
}
