//! The one way to change definitions: validate against a revision, propose on that revision, and try again after a race.
//!
//! Invariants: every answer that depends on the stored definitions was confirmed by control, also "no change", a dry run and a
//! refusal: a node that is behind catches up first, and one that is cut off says that it cannot tell. The lock on the definitions
//! is never held while documents are read or passwords hashed.
//! Limits: `DEFINITIONS_RETRY_TIMEOUT`, `DEFINITION_PROBLEMS_MAX`. Spec: contract D18.

use std::sync::Arc;

use axum::http::StatusCode;
use quorate_api::definitions::{Applied, Change, Changed, Definition, DefinitionsChange, Problem};
use quorate_node::node::Operation;
use quorate_state::control::PASSIVE_SITE;
use quorate_state::definitions::{CONFLICT, Proposal, Revision};
use quorate_state::limits::{DEFINITION_CHANGE_BYTES_MAX, DEFINITION_EDITS_MAX};
use tokio::time::Instant;

use crate::access::definitions::Definitions;
use crate::access::wall_time;
use crate::admin::definitions::author::Author;
use crate::admin::definitions::limits::{DEFINITION_PROBLEMS_MAX, DEFINITIONS_RETRY_TIMEOUT};
use crate::admin::definitions::plan::{Base, Hashed, Plan, Request};
use crate::admin::definitions::{flows, passwords, purge, read, resources, summary};
use crate::admin::error::{ApiError, off_thread};
use crate::admin::state::AdminState;
use crate::inbox::operations::OperationError;

/// What this node concludes from one revision, before control has confirmed that revision.
struct Attempt {
    /// Has no edits unless something is to change.
    proposal: Proposal,
    answer: Result<Vec<Changed>, ApiError>,
}

/// Makes a change, all or nothing. It returns when every node that can acknowledge anything has it.
pub async fn change(
    admin: &AdminState,
    author: &Author,
    change: DefinitionsChange,
) -> Result<Applied, ApiError> {
    let request = off_thread(|| Arc::new(Request::new(change))).await?;
    change_from(admin, author, |_| Ok(request.clone())).await
}

/// As [`change`], but refused with 409 if one of the definitions exists.
pub async fn add(
    admin: &AdminState,
    author: &Author,
    definitions: Vec<Definition>,
) -> Result<Applied, ApiError> {
    let mut request =
        off_thread(|| Request::new(DefinitionsChange { definitions, ..Default::default() })).await?;
    request.adds_only = true;
    let request = Arc::new(request);
    change_from(admin, author, |_| Ok(request.clone())).await
}

/// As [`change`], for a request that is derived from the definitions, again after each race. `derive` runs under the lock.
pub async fn change_from(
    admin: &AdminState,
    author: &Author,
    mut derive: impl FnMut(&Definitions) -> Result<Arc<Request>, ApiError>,
) -> Result<Applied, ApiError> {
    let (mut hashed, mut end) = (Hashed::new(), None);
    loop {
        if let Some(Attempt { proposal, answer }) = attempt(admin, author, &mut derive, &mut hashed).await? {
            let (revision, is_change) = (proposal.outcome(), !proposal.edits.is_empty());
            let proposed = Instant::now();
            let sessions = proposal.flows.iter().map(|session| session.client_id.clone()).collect();
            match admin.operations.carry_out(&admin.inbox, Operation::Define(proposal)).await {
                Ok(()) => {
                    let applied = if is_change {
                        changed(admin, author, revision, answer?, proposed).await
                    } else {
                        Applied { revision: revision.0, changes: answer?, ..Applied::default() }
                    };
                    return flows::settle(admin, sessions).await.map(|()| applied);
                }
                // This node now has the revision that came first.
                Err(OperationError::Refused(why)) if why == CONFLICT => {}
                Err(error) => return Err(not_taken(error, is_change)),
            }
        }
        if Instant::now() >= *end.get_or_insert(Instant::now() + DEFINITIONS_RETRY_TIMEOUT) {
            let message = "other changes of the definitions kept coming first; nothing was changed";
            return Err(ApiError::unavailable(
                "definitions_busy",
                message,
                "retry, or send many changes as one",
            ));
        }
    }
}

/// Validates a request against the current revision; `None` if that revision ended in the meantime.
async fn attempt(
    admin: &AdminState,
    author: &Author,
    derive: &mut impl FnMut(&Definitions) -> Result<Arc<Request>, ApiError>,
    hashed: &mut Hashed,
) -> Result<Option<Attempt>, ApiError> {
    let (request, base) = {
        let definitions = admin.access.definitions.read();
        author.check_admitted(&definitions, wall_time())?;
        match derive(&definitions)
            .and_then(|request| base_of(&definitions, &request).map(|base| (request, base)))
        {
            Ok(found) => found,
            Err(error) => return Ok(Some(Attempt::unchanged(author, definitions.revision, Err(error)))),
        }
    };
    passwords::hash_all(&admin.access.logins, &request, &base, hashed).await?;
    let (access, author, hashed) = (admin.access.clone(), author.clone(), hashed.clone());
    off_thread(move || {
        let plan = Plan::new(&request, &base, &hashed);
        let (checked, sessions) = {
            let definitions = access.definitions.read();
            if definitions.revision != base.revision {
                return None;
            }
            let mut problems = plan.problems(&request, &base, &definitions.policy);
            problems.extend(flows::problems(&plan, &request, &definitions));
            problems.extend(resources::problems(&plan, &definitions));
            let checked = check(problems)
                .and_then(|()| author.check_lockout(&definitions, &plan.meanings, wall_time()));
            (checked, flows::sessions(&plan, &request, &definitions))
        };
        let changes = plan.edits.iter().map(|edit| base.changed(edit)).collect();
        let record = author.record(base.revision, &summary::of(&plan.edits, &base));
        let proposal = Proposal { record, edits: plan.edits, flows: sessions };
        let answer = checked.and_then(|()| check_size(&proposal)).map(|()| changes);
        Some(if answer.is_ok() && !request.dry_run {
            Attempt { proposal, answer }
        } else {
            Attempt::unchanged(&author, base.revision, answer)
        })
    })
    .await
}

impl Attempt {
    fn unchanged(author: &Author, revision: Revision, answer: Result<Vec<Changed>, ApiError>) -> Attempt {
        Attempt {
            proposal: Proposal { record: author.record(revision, ""), edits: Vec::new(), flows: Vec::new() },
            answer,
        }
    }
}

/// The documents that a request depends on, if its conditions hold.
fn base_of(definitions: &Definitions, request: &Request) -> Result<Base, ApiError> {
    if let Some(wanted) = request.revision.filter(|wanted| *wanted != definitions.revision) {
        return Err(missed(definitions, wanted));
    }
    let base = Base::of(definitions, request);
    let Some(key) = request.written.keys().find(|key| request.adds_only && base.documents.contains_key(key))
    else {
        return Ok(base);
    };
    let (code, hint) = match key.kind.as_str() {
        "user" => ("user_exists", "choose another name, or rotate the user's credentials"),
        "token" => ("token_exists", "choose another name, or replace the token"),
        _ => ("definition_exists", "choose another name"),
    };
    let message = format!("{} {:?} exists; nothing was changed", key.kind.as_str(), key.name.as_str());
    Err(ApiError::conflict(code, message, hint))
}

fn missed(definitions: &Definitions, wanted: Revision) -> ApiError {
    let record = definitions.records().find(|record| record.revision == wanted.next()).map(read::record);
    let cause = record.as_ref().map_or_else(String::new, |record| {
        format!(": {} made revision {} at {} ({})", record.who, record.revision, record.at, record.what)
    });
    let current = definitions.revision;
    let message =
        format!("the change is meant for revision {wanted}, but the current one is {current}{cause}");
    let hint = "nothing was changed; read the definitions again, and repeat the change if it is still right";
    ApiError::conflict("revision_missed", message, hint).with_missed(record)
}

/// Refuses a change that has problems. The message repeats the first, for callers that read nothing else.
fn check(mut problems: Vec<Problem>) -> Result<(), ApiError> {
    let Some(Problem { kind, name, path, message, hint }) = problems.first() else { return Ok(()) };
    let place = if path.is_empty() { String::new() } else { format!(", {}", path.join(".").escape_debug()) };
    let count = if problems.len() > 1 {
        format!(" (the first of {} problems)", problems.len())
    } else {
        String::new()
    };
    let message = format!("nothing was changed: {} {name:?}{place}: {message}{count}", kind.escape_debug());
    let error = ApiError::bad_request("definitions_invalid", message, hint);
    problems.truncate(DEFINITION_PROBLEMS_MAX);
    Err(error.with_problems(problems))
}

fn check_size(proposal: &Proposal) -> Result<(), ApiError> {
    let Some(why) = proposal.excess() else { return Ok(()) };
    let mebibytes = DEFINITION_CHANGE_BYTES_MAX >> 20;
    let hint =
        format!("one change sets or removes at most {DEFINITION_EDITS_MAX} definitions and {mebibytes} MiB");
    Err(ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, "change_too_large", why, hint))
}

/// The change is true everywhere; the sessions of the users that it removed are still there.
async fn changed(
    admin: &AdminState,
    author: &Author,
    revision: Revision,
    changes: Vec<Changed>,
    proposed: Instant,
) -> Applied {
    tracing::info!(
        revision = revision.0,
        who = author.name(),
        changes = changes.len(),
        "definitions changed"
    );
    let removed =
        changes.iter().filter(|changed| changed.kind == "user" && changed.change == Change::Removed);
    let removed: Vec<String> = removed.map(|changed| changed.name.clone()).collect();
    let purged = purge::promptly(admin, removed, proposed).await;
    let (purging, purged) = (purged.is_none(), purged.unwrap_or_default());
    let missing_partitions = purged.missing_partitions.into_iter().collect();
    Applied { revision: revision.0, changes, sessions_purged: purged.sessions, purging, missing_partitions }
}

fn not_taken(error: OperationError, is_change: bool) -> ApiError {
    match error {
        OperationError::Refused(why) if why.ends_with("finalize it first") => {
            ApiError::conflict("change_refused", why, "upgrade all nodes, then: quorate cluster finalize")
        }
        OperationError::Refused(why) if why == PASSIVE_SITE => {
            ApiError::conflict("change_refused", why, "`quorate site status` shows both sites")
        }
        OperationError::Refused(why) => {
            ApiError::conflict("change_refused", why, "`quorate status` shows the nodes and their versions")
        }
        OperationError::Undecided if is_change => ApiError::unavailable(
            "undecided",
            "the cluster did not confirm the change in time; it may still take effect",
            "do not rely on it yet: repeat the request at a node that `quorate status` shows as ready",
        ),
        OperationError::Undecided => ApiError::unavailable(
            "undecided",
            "the cluster did not confirm in time that this node's definitions are current; nothing was changed",
            "repeat the request at a node that `quorate status` shows as ready",
        ),
        OperationError::Busy => ApiError::unavailable(
            "node_busy",
            error.to_string(),
            "nothing was changed: try again in a few seconds",
        ),
    }
}
