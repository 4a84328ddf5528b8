//! Deletes the stored sessions of removed users.
//!
//! Invariants: a partition that may still hold such a session is named in the result. A session belongs to a name however the
//! name was proved. Limits: `PURGE_NAMES` names and one portion of sessions at a time.

use std::collections::BTreeSet;

use quorate_codec::Text;
use quorate_node::node::Operation;
use quorate_state::NO_SESSION;
use tokio::time::{Instant, sleep, timeout_at};

use crate::admin::definitions::limits::{PURGE_AGAIN_AFTER, PURGE_NAMES, PURGE_WAIT};
use crate::admin::gather::{Gathered, Places, gather, merge};
use crate::admin::portions::portions;
use crate::admin::state::AdminState;
use crate::inbox::operations::OperationError;
use crate::inquiry::message::{Answer, Inquiry, OwnedSession, Rows};
use crate::limits::ADMIN_PAGE_ROWS_MAX;

/// What became of the sessions.
#[derive(Default)]
pub struct Purged {
    /// Sessions that were deleted.
    pub sessions: u64,
    /// Partitions that did not answer.
    pub missing_partitions: BTreeSet<u32>,
}

/// As [`sessions_of`], for a change that has to return promptly (D18). A partition may be electing, even before this node hears that
/// another is down: the purge then continues behind the answer, which is `None`.
pub async fn promptly(admin: &AdminState, principals: Vec<String>, proposed: Instant) -> Option<Purged> {
    if principals.is_empty() {
        return Some(Purged::default());
    }
    let admin = admin.clone();
    // Every step has a timeout, so the task ends by itself.
    let purge = tokio::spawn(async move {
        let mut purged = sessions_of(&admin, &principals).await;
        if !purged.missing_partitions.is_empty() {
            sleep(PURGE_AGAIN_AFTER).await;
            let again = sessions_of(&admin, &principals).await;
            purged = Purged { sessions: purged.sessions + again.sessions, ..again };
        }
        if !purged.missing_partitions.is_empty() {
            let partitions = &purged.missing_partitions;
            tracing::warn!(?partitions, "sessions of removed users may remain; remove these users again");
        }
        purged
    });
    timeout_at(proposed + PURGE_WAIT, purge).await.ok()?.ok()
}

/// Deletes the sessions that belong to these principals.
pub async fn sessions_of(admin: &AdminState, principals: &[String]) -> Purged {
    let mut purged = Purged::default();
    for some in principals.chunks(PURGE_NAMES) {
        let Ok(places) = Places::of(admin).await else {
            purged.missing_partitions.extend(1..=admin.router.partitions);
            break;
        };
        let mut after = None;
        loop {
            let Rows { rows, resume } = page(admin, &places, some, after, &mut purged).await;
            for portion in portions(&rows, |(_, session)| session) {
                delete(admin, portion, &mut purged).await;
            }
            after = resume;
            if after.is_none() {
                break;
            }
        }
    }
    purged
}

async fn page(
    admin: &AdminState,
    places: &Places,
    principals: &[String],
    after: Option<String>,
    purged: &mut Purged,
) -> Rows<OwnedSession, String> {
    let mut groups = places.all();
    groups.retain(|group| !purged.missing_partitions.contains(group));
    let inquiry = |groups| Inquiry::SessionsOf {
        groups,
        principals: principals.iter().cloned().collect(),
        after: after.clone(),
        max: ADMIN_PAGE_ROWS_MAX,
    };
    let Gathered { answers, incomplete } = gather(&admin.inquiry, places, &groups, inquiry).await;
    purged.missing_partitions.extend(incomplete);
    let rows = answers.into_iter().filter_map(|answer| match answer {
        Answer::SessionsOf(rows) => Some(rows),
        _ => None,
    });
    merge(rows.collect(), ADMIN_PAGE_ROWS_MAX, |(_, session)| session.client_id.clone(), String::cmp)
}

async fn delete(admin: &AdminState, sessions: &[OwnedSession], purged: &mut Purged) {
    let is_wanted = |(principal, session): &&OwnedSession| {
        // A user that was added again in the meantime keeps its sessions. A partition that has failed would hold up each further portion.
        admin.access.definitions.read().policy.user(principal).is_none()
            && !purged.missing_partitions.contains(&session.partition)
    };
    let purge = |(principal, session): &OwnedSession| {
        // The list may be old: another principal may have the client identifier by now.
        let (client_id, principal) = (Text::parse(&session.client_id).ok()?, Text::parse(principal).ok()?);
        Some((Operation::PurgeOwned { client_id, principal }, session.partition))
    };
    let (operations, partitions): (Vec<_>, Vec<_>) =
        sessions.iter().filter(is_wanted).filter_map(purge).unzip();
    let Ok(outcomes) = admin.operations.carry_out_each(&admin.inbox, operations).await else {
        return purged.missing_partitions.extend(partitions);
    };
    for (outcome, partition) in outcomes.into_iter().zip(partitions) {
        match outcome {
            Ok(()) => purged.sessions += 1,
            Err(OperationError::Refused(why)) if why == NO_SESSION => {}
            Err(_) => purged.missing_partitions.extend([partition]),
        }
    }
}
