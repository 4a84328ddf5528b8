//! `/livez`, `/readyz` and `/readyz/{listener}`.
//!
//! Owns: the status codes. Does not: judge; `watch::health` does.

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Json, Response};
use quorate_api::{Clause, ErrorBody, Readiness};
use serde::Deserialize;

use crate::admin::error::{ApiError, ApiPath, ApiQuery};
use crate::admin::state::AdminState;
use crate::inbox::question::Question;

/// Liveness: 200, or 503 when the worker is stuck.
#[utoipa::path(get, path = "/livez", responses(
    (status = 200, description = "The process is live"),
    (status = 503, description = "The worker is stuck")
))]
pub async fn livez(State(state): State<AdminState>) -> Response {
    let Some(silent) = state.health.stuck_for() else { return "ok\n".into_response() };
    (StatusCode::SERVICE_UNAVAILABLE, format!("the worker has made no progress for {} s\n", silent.as_secs()))
        .into_response()
}

/// Whether this node may take traffic, clause by clause: 200 or 503 with the same body.
#[utoipa::path(get, path = "/readyz", responses(
    (status = 200, description = "Ready", body = Readiness),
    (status = 404, description = "The node is leaving, and the request has leaving=404", body = Readiness),
    (status = 503, description = "Not ready: see the clauses", body = Readiness)
), params(("leaving" = Option<String>, Query, description = "Set to 404 to get that status instead of 503 when the node is healthy but leaving. A load balancer \
     that distinguishes the two can stop sending new clients and keep existing connections")))]
pub async fn readyz(State(state): State<AdminState>, ApiQuery(asked): ApiQuery<Asked>) -> Response {
    respond(readiness(&state).await, &asked)
}

/// How a balancer wants to be answered.
#[derive(Clone, Debug, Default, Deserialize)]
pub struct Asked {
    /// `404`: the status for a node that only leaves.
    leaving: Option<String>,
}

/// Clauses that fail because the node is told to leave, not because it cannot serve.
const LEAVING: [&str; 2] = ["draining", "running"];

/// Whether the node is ready and a listener accepts connections: 200 or 503 with the same body.
#[utoipa::path(get, path = "/readyz/{listener}", params(
    ("listener" = String, Path, description = "Name of the listener in the configuration")
), responses(
    (status = 200, description = "Ready", body = Readiness),
    (status = 404, description = "There is no such listener", body = ErrorBody),
    (status = 503, description = "Not ready: see the clauses", body = Readiness)
))]
pub async fn readyz_listener(
    State(state): State<AdminState>,
    ApiPath(name): ApiPath<String>,
) -> Result<Response, ApiError> {
    let listeners = &state.health.listeners;
    let Some(listener) = listeners.iter().find(|listener| listener.name == name) else {
        let known: Vec<&str> = listeners.iter().map(|listener| listener.name.as_str()).collect();
        let message = format!("this node has no listener {name:?}");
        let hint = format!("its listeners are: {}", known.join(", "));
        return Err(ApiError::not_found("listener_not_found", message, hint));
    };
    let mut all = vec![match listener.is_listening() {
        true => Clause::met("listening"),
        false => match state.health.shut() {
            Some(shut) => Clause::failed("listening", format!("the listener is closed: {shut}")),
            None => Clause::failed("listening", "the listener is not open"),
        },
    }];
    all.push(match listener.accepts() {
        Ok(()) => Clause::met("accepting"),
        Err(reason) => Clause::failed("accepting", reason),
    });
    all.extend(readiness(&state).await.clauses);
    // 404 is a listener that there is not.
    Ok(respond(Readiness::of(all), &Asked::default()))
}

/// Whether the node is ready now.
pub async fn readiness(state: &AdminState) -> Readiness {
    state.health.judge(state.ask(Question::Readiness).await.ok())
}

fn respond(readiness: Readiness, asked: &Asked) -> Response {
    let leaves = readiness.failed().all(|clause| LEAVING.contains(&clause.name.as_str()));
    let status = match readiness.ready {
        true => StatusCode::OK,
        false if leaves && asked.leaving.as_deref() == Some("404") => StatusCode::NOT_FOUND,
        false => StatusCode::SERVICE_UNAVAILABLE,
    };
    (status, Json(readiness)).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn readiness_body_names_every_clause_and_the_status_follows() {
        for (clauses, status) in [
            (vec![Clause::met("worker"), Clause::met("lease")], StatusCode::OK),
            (
                vec![Clause::met("worker"), Clause::failed("lease", "no quorum")],
                StatusCode::SERVICE_UNAVAILABLE,
            ),
        ] {
            let expected = Readiness::of(clauses);
            let response = respond(expected.clone(), &Asked::default());
            assert_eq!(response.status(), status);
            let body = axum::body::to_bytes(response.into_body(), 10_000).await.unwrap();
            assert_eq!(serde_json::from_slice::<Readiness>(&body).unwrap(), expected);
        }
    }

    #[test]
    fn node_that_only_leaves_is_told_apart_for_whoever_asks_so() {
        let leaving = Asked { leaving: Some("404".to_owned()) };
        let (met, draining) = (Clause::met("lease"), Clause::failed("draining", "drained"));
        let fenced = Clause::failed("lease", "no quorum");
        for (clauses, asked, status) in [
            (vec![met.clone()], &leaving, StatusCode::OK),
            (vec![met.clone(), draining.clone()], &leaving, StatusCode::NOT_FOUND),
            (vec![met, draining.clone()], &Asked::default(), StatusCode::SERVICE_UNAVAILABLE),
            (vec![fenced, draining], &leaving, StatusCode::SERVICE_UNAVAILABLE),
        ] {
            assert_eq!(respond(Readiness::of(clauses.clone()), asked).status(), status, "{clauses:?}");
        }
    }
}
