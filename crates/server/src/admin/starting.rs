//! What the admin listener answers while the node has not started yet: what it waits for.
//!
//! A first start waits for the other first nodes, and a node that joins for the cluster, however long that takes. Whoever asks the node
//! hears the same as its log says.
//!
//! Owns: the few routes that there are before there is a node. Does not: wait.
//! Invariants: every answer says only what `/readyz` says, because the node cannot tell yet who else may ask.

use std::sync::Arc;

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Json, Response};
use axum::routing::get;
use quorate_api::{Clause, Readiness};

use crate::admin::error::ApiError;
use crate::admin::guard::{self, Guard};
use crate::status::startup::StartupStatus;

/// The routes of a node that has not started yet.
pub fn router(waiting: Arc<StartupStatus>, guard: Arc<Guard>) -> Router {
    Router::new()
        .route("/livez", get(async || "ok\n"))
        .route("/readyz", get(readyz))
        .route("/readyz/{listener}", get(readyz))
        .fallback(not_started)
        .layer(axum::middleware::from_fn_with_state(guard, guard::check_before_start))
        .with_state(waiting)
}

async fn readyz(State(waiting): State<Arc<StartupStatus>>) -> Response {
    let readiness = Readiness::of(vec![Clause::failed("started", waiting.sentence())]);
    (StatusCode::SERVICE_UNAVAILABLE, Json(readiness)).into_response()
}

async fn not_started(State(waiting): State<Arc<StartupStatus>>) -> ApiError {
    let hint = "start the nodes that it is waiting for; `quorate doctor --config FILE` says which cannot be reached, and why";
    ApiError::unavailable("starting", waiting.sentence(), hint)
}
