//! `/v1/flows/{name}/dead`: the dead letters of a bridge.
//!
//! Owns: the routes. Does not: speak to the letters' session; `quorate_flow::letters` does, through this node's socket for workers.
//! Invariants: nothing is dropped unless the request names or counts it; an ending bridge gets no letter back.
//! Limits: `LETTERS_LIST_TIME_MAX`, `LETTERS_SETTLE_TIME_MAX`. See: docs/operations/bridges.md.

use std::time::Duration;

use axum::extract::State;
use axum::response::Json;
use quorate_api::ErrorBody;
use quorate_api::flows::{DeadLetterPage, LetterChoice, LettersSettled};
use quorate_flow::definition::{Flow, Work};
use quorate_flow::letters::{LettersError, Span, Visit};
use quorate_flow::position::Position;
use serde::Deserialize;
use tokio::time::Instant;

use crate::admin::error::{ApiError, ApiJson, ApiPath, ApiQuery};
use crate::admin::flows::status::{Survey, no_flow};
use crate::admin::state::AdminState;
use crate::limits::{LETTERS_LIST_TIME_MAX, LETTERS_SETTLE_TIME_MAX};

/// Which letters to list.
#[derive(Debug, Default, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub struct ListQuery {
    /// Start after the letter with this id.
    after: Option<String>,
    /// At most so many; 100 by default.
    limit: Option<u64>,
}

/// The oldest dead letters of a bridge, with their payloads.
#[utoipa::path(get, path = "/v1/flows/{name}/dead", operation_id = "list_dead_letters", params(
    ("name" = String, Path, description = "The bridge's name"), ListQuery
), responses(
    (status = 200, description = "The letters", body = DeadLetterPage),
    (status = 404, description = "There is no such flow", body = ErrorBody),
    (status = 409, description = "The flow is no bridge", body = ErrorBody),
    (status = 503, description = "Another request has the letters, or their partition does not answer", body = ErrorBody)
))]
pub async fn list(
    State(admin): State<AdminState>,
    ApiPath(name): ApiPath<String>,
    ApiQuery(ListQuery { after, limit }): ApiQuery<ListQuery>,
) -> Result<Json<DeadLetterPage>, ApiError> {
    let after = after.as_deref().map(id).transpose()?;
    let (visit, letters) = begin(&admin, &name, LETTERS_LIST_TIME_MAX).await?;
    let page = visit.list(Span { letters, after, limit: limit.unwrap_or(100) }).await;
    page.map(Json).map_err(|error| failed(&name, &error))
}

/// Hands a bridge's dead letters back to it, oldest first. One that fails again becomes a new letter.
#[utoipa::path(post, path = "/v1/flows/{name}/dead/retry", operation_id = "retry_dead_letters", params(
    ("name" = String, Path, description = "The bridge's name")
), request_body = LetterChoice, responses(
    (status = 200, description = "What became of them", body = LettersSettled),
    (status = 404, description = "There is no such flow", body = ErrorBody),
    (status = 409, description = "The flow is no bridge, is a publisher, or is ending", body = ErrorBody),
    (status = 503, description = "Another request has the letters, or their partition does not answer", body = ErrorBody)
))]
pub async fn retry(
    State(admin): State<AdminState>,
    ApiPath(name): ApiPath<String>,
    ApiJson(LetterChoice { ids, after, limit }): ApiJson<LetterChoice>,
) -> Result<Json<LettersSettled>, ApiError> {
    if !ids.is_empty() {
        return Err(ApiError::bad_request(
            "letters_choice",
            "a retry takes no `ids`",
            "use `after` and `limit`",
        ));
    }
    if admin.access.definitions.read().flows.get(&name).is_some_and(|flow| flow.publisher().is_some()) {
        let message =
            format!("flow {name} is a publisher: each of its dead letters would follow a later event");
        return Err(ApiError::conflict("flow_publisher", message, "post a new event, and drop the letters"));
    }
    if admin.access.definitions.read().flows.get(&name).is_some_and(|flow| flow.ending) {
        let message = format!("flow {name} is being removed, and takes no messages");
        return Err(ApiError::conflict("flow_ending", message, "apply its file again, or drop the letters"));
    }
    let after = after.as_deref().map(id).transpose()?;
    let (visit, letters) = begin(&admin, &name, LETTERS_SETTLE_TIME_MAX).await?;
    let settled = visit.retry(Span { letters, after, limit: limit.unwrap_or(letters) }).await;
    let settled = settled.map_err(|error| failed(&name, &error))?;
    tracing::info!(flow = name, letters = settled.letters, "dead letters retried by an operator");
    Ok(Json(settled))
}

/// Deletes dead letters of a bridge: those with the `ids`, or the oldest up to `limit`.
#[utoipa::path(post, path = "/v1/flows/{name}/dead/drop", operation_id = "drop_dead_letters", params(
    ("name" = String, Path, description = "The bridge's name")
), request_body = LetterChoice, responses(
    (status = 200, description = "They are gone", body = LettersSettled),
    (status = 404, description = "There is no such flow or letter; nothing was dropped", body = ErrorBody),
    (status = 409, description = "The flow is no bridge", body = ErrorBody),
    (status = 503, description = "Another request has the letters, or their partition does not answer", body = ErrorBody)
))]
pub async fn discard(
    State(admin): State<AdminState>,
    ApiPath(name): ApiPath<String>,
    ApiJson(LetterChoice { ids, after, limit }): ApiJson<LetterChoice>,
) -> Result<Json<LettersSettled>, ApiError> {
    if ids.is_empty() == limit.is_none() || !ids.is_empty() && after.is_some() {
        let hint = "give either `ids`, or `limit` and perhaps `after`";
        return Err(ApiError::bad_request("letters_choice", "it is not clear which letters to drop", hint));
    }
    let after = after.as_deref().map(id).transpose()?;
    let named = ids.iter().map(|text| id(text)).collect::<Result<_, _>>()?;
    let (visit, letters) = begin(&admin, &name, LETTERS_SETTLE_TIME_MAX).await?;
    let settled = match limit {
        Some(limit) => visit.drop_oldest(Span { letters, after, limit }).await,
        None => visit.drop_named(letters, named).await,
    };
    let settled = settled.map_err(|error| failed(&name, &error))?;
    tracing::info!(flow = name, letters = settled.letters, "dead letters dropped by an operator");
    Ok(Json(settled))
}

/// Takes the session, and then counts its letters.
async fn begin(admin: &AdminState, name: &str, time: Duration) -> Result<(Visit, u64), ApiError> {
    let kind = |flow: &Flow| (flow.bridge().is_some(), flow.work == Work::Archive);
    let known = admin.access.definitions.read().flows.get(name).map(kind);
    let (is_bridge, is_archive) = known.ok_or_else(|| no_flow(name))?;
    if is_archive {
        let message = format!("flow {name} only archives, and so has no dead letters");
        return Err(ApiError::conflict("flow_no_bridge", message, "an archive takes every message"));
    }
    if !is_bridge {
        let message = format!("the dead letters of flow {name} are in its database");
        return Err(ApiError::conflict(
            "flow_no_bridge",
            message,
            format!("`quorate flow dead list {name}` reads them there"),
        ));
    }
    let socket = admin.diagnostics.flows.socket.get().ok_or_else(|| {
        let hint = "try again, or ask another node; if it lasts, this node's log says why";
        ApiError::unavailable("letters_unavailable", "this node has no socket for workers", hint)
    })?;
    let visit =
        Visit::begin(socket, name, Instant::now() + time).await.map_err(|error| failed(name, &error))?;
    Ok((visit, Survey::take(admin).await?.count_letters(name)?))
}

fn id(text: &str) -> Result<Position, ApiError> {
    text.parse().map_err(|error| {
        let message = format!("{text:?} is not the id of a bridge's dead letter: {error}");
        ApiError::bad_request("letter_id", message, "copy the id from the list")
    })
}

fn failed(name: &str, error: &LettersError) -> ApiError {
    let message = format!("cannot reach the dead letters of flow {name}: {error}");
    match error {
        LettersError::Busy => ApiError::unavailable("letters_busy", message, "try again in a few seconds"),
        LettersError::Connection(_) => ApiError::unavailable(
            "letters_unavailable",
            message,
            "try again when `quorate status` shows a leader for every partition; a retry may then send some letters twice",
        ),
        LettersError::Unknown(_) => ApiError::not_found(
            "letter_unknown",
            format!("flow {name}: {error}; nothing was dropped"),
            format!("`quorate flow dead list {name}` shows the ids"),
        ),
    }
}
