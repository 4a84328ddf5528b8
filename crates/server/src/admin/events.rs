//! `/v1/events`: what happened lately on this node.
//!
//! Owns: the translation into the API's types. Does not: note events.
//! Invariants: answers without the worker, so that a node in trouble can tell of it.

use axum::extract::State;
use axum::response::Json;
use quorate_api::{ErrorBody, Event, EventPage};
use serde::Deserialize;

use crate::admin::error::{ApiError, ApiQuery};
use crate::admin::state::AdminState;
use crate::limits::ADMIN_EVENTS_MAX;
use crate::status::events::Noted;

/// Which page.
#[derive(Debug, Default, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub struct EventsQuery {
    /// `next` from the previous page; omit to start at the oldest event.
    after: Option<u64>,
    /// Page size, at most 1,000; default 100.
    limit: Option<usize>,
}

/// Recent events of this node, oldest first.
#[utoipa::path(get, path = "/v1/events", params(EventsQuery), responses(
    (status = 200, description = "A page of events", body = EventPage),
    (status = 400, description = "A parameter is not a number", body = ErrorBody)
))]
pub async fn events(
    State(admin): State<AdminState>,
    ApiQuery(query): ApiQuery<EventsQuery>,
) -> Result<Json<EventPage>, ApiError> {
    let page =
        admin.diagnostics.events.after(query.after, query.limit.unwrap_or(100).clamp(1, ADMIN_EVENTS_MAX));
    let translate = |event: Noted| Event {
        seq: event.seq,
        at_ms: event.at_ms,
        kind: event.kind.to_owned(),
        node: event.node.map(|node| admin.diagnostics.history.name(node)),
        group: event.group.map(|group| group.0),
        client_id: event.client_id,
        text: event.text,
    };
    let events = page.events.into_iter().map(translate).collect();
    Ok(Json(EventPage { events, next: page.next, missed: page.missed }))
}
