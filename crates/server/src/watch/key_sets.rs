//! Keeps the keys of issuers with a JWKS URL current.
//!
//! Owns: the task that fetches while this node leads control, and its metrics. Does not: speak HTTP; `fetch` does.
//! Invariants: only a usable set that differs from the stored one makes a revision; after any failure the old keys stay.
//! Keys are stored only under the URL and algorithm for which they were fetched.
//! Limits: one fetch for each issuer at a time; `JWKS_TIME_MAX`, `JWKS_BYTES_MAX`. See: docs/operations/tokens.md.

mod fetch;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use quorate_access::{Algorithm, Issuer, KeySource, Name};
use quorate_codec::Text;
use quorate_node::node::Operation;
use quorate_state::CONTROL;
use quorate_state::definitions::{CONFLICT, ChangeRecord, DefinitionKey, Proposal};
use serde_json::Value;
use tokio::time::{Instant, timeout};

use crate::access::issuers::document::FETCHED_KEYS;
use crate::access::issuers::public_key::{KeySetError, read_set};
use crate::access::wall_time;
use crate::inbox::operations::OperationError;
use crate::inbox::question::look;
use crate::limits::LOOK_EVERY;
use crate::process::clock::until_beat;
use crate::watch::context::WatchContext;
use crate::watch::key_sets::fetch::{FetchError, fetch};

/// After a failure the next fetch comes this soon, whatever the issuer's interval.
const RETRY_AFTER: Duration = Duration::from_secs(10);

const KIND: &str = "issuer";

/// What is fetched for one issuer.
#[derive(Clone, PartialEq, Eq)]
struct KeySet {
    url: Box<str>,
    algorithm: Algorithm,
    every: Duration,
}

/// The last fetch for an issuer.
struct Attempt {
    set: KeySet,
    at: Instant,
    failure: Option<String>,
}

#[derive(Debug, thiserror::Error)]
enum RenewError {
    #[error(transparent)]
    Fetch(#[from] FetchError),
    #[error(transparent)]
    Keys(#[from] KeySetError),
    #[error("cannot store the keys: {0}")]
    Store(#[from] OperationError),
}

/// Looks every second and after each change of the definitions, until the task is dropped.
pub async fn watch(context: Arc<WatchContext>) {
    let mut changed = context.access.changed.subscribe();
    let mut attempts: BTreeMap<Name, Attempt> = BTreeMap::new();
    loop {
        let sets = own_sets(&context).await;
        attempts.retain(|name, attempt| sets.get(name).is_some_and(|(set, _)| *set == attempt.set));
        let due = sets
            .iter()
            .filter(|(name, (_, has_keys))| attempts.get(*name).is_none_or(|last| last.is_due(*has_keys)));
        let renewals = due
            .map(|(name, (set, _))| async { (name.clone(), set.clone(), renew(&context, name, set).await) });
        let renewals: Vec<_> = renewals.collect();
        for (name, set, outcome) in join_all(renewals).await {
            let failure = outcome.err().map(|error| error.to_string());
            let before = attempts.remove(&name).and_then(|last| last.failure);
            tell(&context, &name, before.as_deref(), failure.as_deref());
            attempts.insert(name, Attempt { set, at: Instant::now(), failure });
        }
        let failing = attempts.values().filter(|attempt| attempt.failure.is_some()).count();
        context.metrics.access.jwks_fetches_failing.set(failing.try_into().unwrap_or_default());
        // Either way it is time to look again.
        let _ = timeout(until_beat(LOOK_EVERY), changed.changed()).await;
    }
}

impl KeySet {
    fn of(issuer: &Issuer) -> Option<KeySet> {
        let KeySource::Jwks { url, every } = &issuer.source else { return None };
        Some(KeySet { url: url.clone(), algorithm: issuer.algorithm, every: *every })
    }
}

impl Attempt {
    /// An issuer without keys after a success was removed and defined again.
    fn is_due(&self, has_keys: bool) -> bool {
        match self.failure {
            Some(_) => self.at.elapsed() >= self.set.every.min(RETRY_AFTER),
            None => self.at.elapsed() >= self.set.every || !has_keys,
        }
    }
}

/// The sets that this node has to fetch, and whether each has keys: none, unless it leads control.
async fn own_sets(context: &WatchContext) -> BTreeMap<Name, (KeySet, bool)> {
    let sets: BTreeMap<Name, (KeySet, bool)> = {
        let definitions = context.access.definitions.read();
        let set = |(name, issuer): (&Name, &Issuer)| {
            Some((name.clone(), (KeySet::of(issuer)?, !issuer.keys.is_empty())))
        };
        definitions.policy.issuers().filter_map(set).collect()
    };
    if sets.is_empty() {
        return sets;
    }
    let leads = look(&context.inbox, |node, now| {
        let status = node.status(false, now);
        status.groups.iter().any(|group| group.group == CONTROL && group.leader == Some(status.id))
    });
    if leads.await.unwrap_or(false) { sets } else { BTreeMap::new() }
}

async fn renew(context: &WatchContext, name: &Name, set: &KeySet) -> Result<(), RenewError> {
    let keys = read_set(&fetch(&set.url).await?, set.algorithm)?;
    let mut retries = 0..3;
    loop {
        let Some(proposal) = proposal(context, name, set, &keys) else { return Ok(()) };
        match context.operations.carry_out(&context.inbox, Operation::Define(proposal)).await {
            Ok(()) => {
                tracing::info!(issuer = %name, keys = keys.len(), "stored an issuer's changed keys");
                return Ok(());
            }
            Err(OperationError::Refused(reason)) if reason == CONFLICT && retries.next().is_some() => (),
            Err(error) => return Err(error.into()),
        }
    }
}

/// The change that stores these keys; `None` if they are stored already, or if the issuer has changed since the fetch began.
fn proposal(context: &WatchContext, name: &Name, set: &KeySet, keys: &[Value]) -> Option<Proposal> {
    let definitions = context.access.definitions.read();
    definitions.policy.issuer(name.as_str()).and_then(KeySet::of).filter(|current| current == set)?;
    let mut document = definitions.document(KIND, name.as_str())?;
    let fetched = Value::from(keys);
    if document.as_object_mut()?.insert(FETCHED_KEYS.to_owned(), fetched.clone()) == Some(fetched) {
        return None;
    }
    let record = ChangeRecord {
        revision: definitions.revision.next(),
        at_s: wall_time().0,
        who: Text::from_static("the leader of control"),
        from: Text::from_static("jwks_url"),
        what: Text::parse(&format!("fetched the keys of issuer {name}")).ok()?,
    };
    let key = DefinitionKey { kind: Text::from_static(KIND), name: Text::parse(name.as_str()).ok()? };
    Some(Proposal { record, edits: vec![(key, Some(document.to_string().into()))], flows: Vec::new() })
}

/// Counts each failure, and logs it when its cause is new.
fn tell(context: &WatchContext, issuer: &Name, before: Option<&str>, failure: Option<&str>) {
    context.metrics.access.jwks_failures.add(u64::from(failure.is_some()));
    match failure {
        _ if failure == before => (),
        Some(error) => {
            tracing::warn!(%issuer, error, "cannot renew an issuer's keys from its jwks_url: the old keys stay")
        }
        None => tracing::info!(%issuer, "an issuer's jwks_url works again"),
    }
}
