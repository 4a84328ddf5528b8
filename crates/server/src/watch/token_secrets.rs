//! Whether this node holds the shared secrets that the issuers list.
//!
//! Owns: the task that reads them again, the readiness clause `token_secrets` and its metric. Does not: see a secret.
//! Invariants: a node is not ready only while a peer holds every secret that it holds, and one more that is valid. So a wrong
//! fingerprint, or a rotation done in the wrong order, never takes all nodes out of service. Without such an issuer there is
//! no clause. Limits: `LOOK_EVERY`. See: docs/operations/tokens.md.

use std::sync::Arc;

use futures_util::future::join_all;
use quorate_access::{Fingerprint, Issuer, Name};
use quorate_api::Clause;
use tokio::time::timeout;

use crate::access::issuers::secrets::{Missing, label};
use crate::access::wall_time;
use crate::inquiry::context::ask_peer;
use crate::inquiry::message::{Answer, Inquiry};
use crate::limits::LOOK_EVERY;
use crate::process::clock::until_beat;
use crate::watch::context::WatchContext;

/// The name of the readiness clause.
pub const CLAUSE: &str = "token_secrets";

/// Looks every second and after each change of the definitions, until the task is dropped.
pub async fn watch(context: Arc<WatchContext>) {
    let mut changed = context.access.changed.subscribe();
    let mut before = Vec::new();
    loop {
        let issuers: Vec<(Name, Issuer)> = {
            let definitions = context.access.definitions.read();
            let shared = definitions.policy.issuers().filter(|(_, issuer)| issuer.algorithm.is_shared());
            shared.map(|(name, issuer)| (name.clone(), issuer.clone())).collect()
        };
        let has_issuers = !issuers.is_empty();
        if has_issuers || context.access.issuers.readiness.lock().is_some() {
            let missing = look(&context, issuers).await;
            tell(&context, &before, &missing);
            before = missing;
        }
        // Either way it is time to look again.
        let _ = timeout(until_beat(LOOK_EVERY), changed.changed()).await;
    }
}

async fn look(context: &WatchContext, issuers: Vec<(Name, Issuer)>) -> Vec<Missing> {
    let now = wall_time();
    let valid: Vec<(Name, Fingerprint)> = issuers
        .iter()
        .flat_map(|(name, issuer)| issuer.valid_secrets(now).map(|secret| (name.clone(), secret)))
        .collect();
    let has_issuers = !issuers.is_empty();
    let access = context.access.clone();
    let missing = tokio::task::spawn_blocking(move || access.issuers.secrets.refresh(&issuers, now)).await;
    let missing = missing.unwrap_or_default();
    // Until it has started, the node may have no link to the peers that it would have to ask.
    let is_ready = missing.is_empty()
        || (context.health.admission.has_started() && !has_better_peer(context, &valid, &missing).await);
    let reasons: Vec<String> = missing.iter().map(Missing::to_string).collect();
    let clause = if is_ready { Clause::met(CLAUSE) } else { Clause::failed(CLAUSE, reasons.join("; ")) };
    *context.access.issuers.readiness.lock() = has_issuers.then_some(clause);
    missing
}

/// A peer that has a link but does not answer in time is no reason to become ready.
async fn has_better_peer(context: &WatchContext, valid: &[(Name, Fingerprint)], missing: &[Missing]) -> bool {
    let peers = context.links.iter().flat_map(|links| links.connected());
    let answers = join_all(peers.map(|peer| ask_peer(&context.inquiry, peer, Inquiry::TokenSecrets))).await;
    let was_ready = context.access.issuers.readiness.lock().as_ref().is_none_or(|clause| clause.ok);
    if !was_ready && answers.iter().any(Option::is_none) {
        return true;
    }
    let valid: Vec<String> = valid.iter().map(|(issuer, secret)| label(issuer, *secret)).collect();
    let missing: Vec<String> = missing.iter().map(|one| label(&one.issuer, one.fingerprint)).collect();
    answers
        .iter()
        .any(|answer| matches!(answer, Some(Answer::TokenSecrets(held)) if is_better(held, &valid, &missing)))
}

/// Whether a peer that holds these secrets accepts every token that this node accepts, and more.
fn is_better(held: &[String], valid: &[String], missing: &[String]) -> bool {
    missing.iter().any(|secret| held.contains(secret))
        && valid.iter().all(|secret| held.contains(secret) || missing.contains(secret))
}

fn tell(context: &WatchContext, before: &[Missing], missing: &[Missing]) {
    context.metrics.access.token_secrets_differing.set(missing.len().try_into().unwrap_or_default());
    for Missing { issuer, fingerprint, cause } in missing.iter().filter(|one| !before.contains(one)) {
        tracing::warn!(%issuer, %fingerprint, cause, "this node lacks a token secret and refuses the tokens that it signs");
    }
    if missing.is_empty() && !before.is_empty() {
        tracing::info!("this node holds every token secret again");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn some_node_stays_ready_whichever_secrets_each_holds() {
        let valid = ["old", "new", "other"].map(str::to_owned);
        let subset = |bits: usize| -> Vec<String> {
            (0..3).filter(|place| bits >> place & 1 == 1).map(|place| valid[place].clone()).collect()
        };
        let beats = |peer: usize, own: usize| is_better(&subset(peer), &valid, &subset(!own));
        assert!(beats(0b111, 0b101));
        assert!(beats(0b001, 0b000));
        assert!(!beats(0b001, 0b010));
        for all in 0..8 * 8 * 8 {
            let nodes = [all % 8, all / 8 % 8, all / 64];
            assert!(nodes.iter().any(|own| nodes.iter().all(|peer| !beats(*peer, *own))), "{nodes:?}");
        }
    }
}
