//! `/mqtt/servers/status`: the status of flows, in the shape that the access system reads.

use std::collections::BTreeMap;

use axum::extract::State;
use axum::response::Json;
use jiff::Timestamp;
use quorate_api::flows::{FlowCounts, FlowStatus};
use quorate_api::publisher::{
    ConnectionStats, HealthStatus, MessageStats, ServerQueue, ServerStats, ServerStatus,
};
use quorate_flow::definition::Flow;

use crate::admin::error::{ApiError, ApiPath};
use crate::admin::flows::status::Survey;
use crate::admin::publisher::lookup;
use crate::admin::state::AdminState;

/// From this share of failed attempts on, the access system calls a server unhealthy.
const UNHEALTHY_PERCENT: u64 = 30;

/// How it goes with all servers.
#[utoipa::path(get, path = "/mqtt/servers/status", operation_id = "server_statuses", responses(
    (status = 200, description = "The status of each server, by its id", body = BTreeMap<String, ServerStatus>)
))]
pub async fn all(State(admin): State<AdminState>) -> Result<Json<BTreeMap<u64, ServerStatus>>, ApiError> {
    let survey = Survey::take(&admin).await?;
    let status = |flow: &Flow| Some((flow.publisher()?.1.id, of(survey.status(flow))));
    Ok(Json(admin.access.definitions.read().flows.values().filter_map(status).collect()))
}

/// How it goes with one server.
#[utoipa::path(get, path = "/mqtt/servers/{id}/status", operation_id = "server_status", params(
    ("id" = u64, Path, description = "The server's id")
), responses((status = 200, description = "Its status", body = ServerStatus)))]
pub async fn one(
    State(admin): State<AdminState>,
    ApiPath(id): ApiPath<u64>,
) -> Result<Json<ServerStatus>, ApiError> {
    let flow = lookup::server(&admin.access.definitions.read(), id)?.clone();
    Ok(Json(of(Survey::take(&admin).await?.status(&flow))))
}

fn of(status: FlowStatus) -> ServerStatus {
    let FlowStatus { connected, reason, troubles, counts, backlog, overdue, dead_letters, .. } = status;
    let FlowCounts { connects, connect_failures, sent, refusals, last, .. } = counts;
    let attempts = connects + connect_failures;
    let is_flaky = connect_failures > 0 && connect_failures * 100 >= attempts * UNHEALTHY_PERCENT;
    let fault = reason.or_else(|| Some(troubles.first()?.message.clone()));
    let fault = fault.or_else(|| {
        is_flaky.then(|| format!("{connect_failures} of {attempts} attempts to connect have failed"))
    });
    let time = |at_ms: Option<i64>| Some(format!("{:.3}", Timestamp::from_millisecond(at_ms?).ok()?));
    ServerStatus {
        connected,
        health_status: HealthStatus {
            healthy: connected && fault.is_none(),
            details: fault
                .unwrap_or_else(|| if connected { "connected" } else { "not connected" }.to_owned()),
            troubles,
        },
        stats: ServerStats {
            connection: ConnectionStats {
                connection_attempts: attempts,
                connection_failures: connect_failures,
                connection_successes: connects,
                last_connect_time: time(last.connect_ms),
                last_disconnect_time: time(last.disconnect_ms),
            },
            messages: MessageStats {
                published: sent,
                failed: refusals,
                last_publish_time: time(last.sent_ms),
                last_failure_time: time(last.refusal_ms),
            },
        },
        queue: backlog.map(|backlog| ServerQueue {
            length: backlog.messages,
            oldest_age_ms: backlog.lag_ms,
            overdue,
            dead_letters,
        }),
    }
}
