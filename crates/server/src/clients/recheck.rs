//! Wakes idle connections when the definitions change or they have to go, and reports periodically on refused and flapping clients.
//!
//! Owns: the task. Does not: make a change true; a connection checks its rights before anything else that it does, so waking
//! only closes idle ones sooner.
//! Invariants: every change is followed by a round that begins after it. Changes during a round or its pause share the next.
//! Limits: `RECHECK_PAUSE_EACH`, `REFUSALS_TOLD_EVERY`.

use std::sync::Arc;

use quorate_access::Mode;
use tokio::time::sleep;

use crate::clients::context::ClientContext;
use crate::limits::{RECHECK_PAUSE_EACH, REFUSALS_TOLD_EVERY};
use crate::process::clock::until_beat;
use crate::status::events::NodeEvent;

/// Runs until the node stops.
pub async fn run(shared: Arc<ClientContext>) {
    let mut stopping = shared.stopping.subscribe();
    tokio::select! {
        _ = stopping.wait_for(|stopping| *stopping) => (),
        () = follow_changes(&shared) => (),
        () = follow_departures(&shared) => (),
        () = report(&shared) => (),
    }
    // The stop may have cut a round short.
    wake_all(&shared).await;
    shared.access.refusals.tell();
}

/// Asks every connection to check its rights, its certificate and whether it may stay.
pub async fn wake_all(shared: &ClientContext) {
    let mailboxes = &shared.router.mailboxes;
    for shard in mailboxes.shards() {
        mailboxes.nudge(shard);
        // Busy connections get a turn between the parts.
        tokio::task::yield_now().await;
    }
}

async fn follow_changes(shared: &ClientContext) {
    let mut changed = shared.access.changed.subscribe();
    loop {
        let (mode, revision, has_flows) = {
            let definitions = shared.access.definitions.read();
            (definitions.policy.mode(), definitions.revision, !definitions.flows.is_empty())
        };
        shared.metrics.access.set_mode(mode.as_str());
        shared.metrics.access.revision.set(revision.0);
        if mode != Mode::Open || has_flows {
            wake_all(shared).await;
            let connections = u32::try_from(shared.metrics.connections()).unwrap_or(u32::MAX);
            sleep(RECHECK_PAUSE_EACH.saturating_mul(connections)).await;
        }
        if changed.changed().await.is_err() {
            return;
        }
    }
}

async fn follow_departures(shared: &ClientContext) {
    let mut departure = shared.drain.departure.subscribe();
    departure.mark_changed();
    while departure.changed().await.is_ok() {
        wake_all(shared).await;
    }
}

async fn report(shared: &ClientContext) {
    let access = &shared.access;
    let mut changed = access.changed.subscribe();
    loop {
        sleep(until_beat(REFUSALS_TOLD_EVERY)).await;
        access.refusals.tell();
        for flapping in shared.diagnostics.disconnects.flapping(shared.clock.now()) {
            let (client_id, ends) = (flapping.client_id.as_str(), flapping.ends);
            let (addresses, reason) = (flapping.addresses.join(", "), flapping.reason.as_str());
            tracing::info!(client_id, ends, addresses, reason, "a client is reconnecting repeatedly");
            shared.diagnostics.events.note(&NodeEvent::Flapping(flapping));
        }
        if changed.has_changed().unwrap_or(false) {
            changed.mark_unchanged();
            access.logins.sweep(&access.definitions).await;
        }
    }
}
