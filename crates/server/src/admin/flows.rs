//! `/v1/flows`: what flows are doing; pausing, resuming and removing one.
//!
//! Owns: the routes. Does not: define a flow; `/v1/definitions` does.
//! Invariants: without `drop`, a flow goes only when its session has no subscription and no message, and a bridge only without
//! dead letters. Spec: contract D16.
//! See: docs/operations/flows.md.

pub mod letters;
pub mod metrics;
pub mod status;

use std::sync::Arc;

use axum::Extension;
use axum::extract::State;
use axum::response::Json;
use quorate_api::ErrorBody;
use quorate_api::definitions::{Definition, DefinitionsChange};
use quorate_api::flows::{FlowList, FlowRemoval, FlowStatus};
use quorate_flow::definition::Flow;
use quorate_node::routing::home_partition;
use quorate_state::NodeId;
use serde::Deserialize;
use serde_json::Value;

use crate::access::definitions::Definitions;
use crate::access::documents::flow::{KIND, client_id, dead_name};
use crate::admin::definitions::Author;
use crate::admin::definitions::change::change_from;
use crate::admin::definitions::plan::Request;
use crate::admin::error::{ApiError, ApiPath, ApiQuery};
use crate::admin::flows::status::{Survey, no_flow};
use crate::admin::gather::{holder, no_leader};
use crate::admin::guard::caller::Caller;
use crate::admin::state::AdminState;
use crate::inquiry::ask;
use crate::inquiry::message::Inquiry;

/// How to remove a flow.
#[derive(Debug, Default, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub struct RemoveQuery {
    /// Remove it at once, and drop the messages that wait for it and a bridge's dead letters.
    #[serde(default)]
    pub drop: bool,
}

/// All flows: state, rate, backlog and dead letters.
#[utoipa::path(get, path = "/v1/flows", operation_id = "list_flows", responses(
    (status = 200, description = "The flows", body = FlowList)
))]
pub async fn list(State(admin): State<AdminState>) -> Result<Json<FlowList>, ApiError> {
    let flows: Vec<_> = admin.access.definitions.read().flows.values().cloned().collect();
    if flows.is_empty() {
        return Ok(Json(FlowList::default()));
    }
    let survey = Survey::take(&admin).await?;
    Ok(Json(FlowList { flows: flows.iter().map(|flow| survey.status(flow)).collect() }))
}

/// One flow.
#[utoipa::path(get, path = "/v1/flows/{name}", operation_id = "show_flow", params(
    ("name" = String, Path, description = "The flow's name")
), responses(
    (status = 200, description = "The flow", body = FlowStatus),
    (status = 404, description = "There is no such flow", body = ErrorBody)
))]
pub async fn show(
    State(admin): State<AdminState>,
    ApiPath(name): ApiPath<String>,
) -> Result<Json<FlowStatus>, ApiError> {
    let flow = admin.access.definitions.read().flows.get(&name).cloned().ok_or_else(|| no_flow(&name))?;
    Ok(Json(Survey::take(&admin).await?.status(&flow)))
}

/// Pauses a flow: its messages wait. A transaction that has begun may still commit.
#[utoipa::path(post, path = "/v1/flows/{name}/pause", operation_id = "pause_flow", params(
    ("name" = String, Path, description = "The flow's name")
), responses(
    (status = 200, description = "The flow is paused", body = FlowStatus),
    (status = 404, description = "There is no such flow", body = ErrorBody),
    (status = 503, description = "The change was not confirmed in time; it may still take effect", body = ErrorBody)
))]
pub async fn pause(
    State(admin): State<AdminState>,
    Extension(caller): Extension<Caller>,
    ApiPath(name): ApiPath<String>,
) -> Result<Json<FlowStatus>, ApiError> {
    set(&admin, &caller, &name, &[("paused", true)]).await?;
    show(State(admin), ApiPath(name)).await
}

/// Resumes a paused flow, and makes a stopped one try again at once.
#[utoipa::path(post, path = "/v1/flows/{name}/resume", operation_id = "resume_flow", params(
    ("name" = String, Path, description = "The flow's name")
), responses(
    (status = 200, description = "The flow is not paused", body = FlowStatus),
    (status = 404, description = "There is no such flow", body = ErrorBody),
    (status = 503, description = "The change was not confirmed in time; it may still take effect", body = ErrorBody)
))]
pub async fn resume(
    State(admin): State<AdminState>,
    Extension(caller): Extension<Caller>,
    ApiPath(name): ApiPath<String>,
) -> Result<Json<FlowStatus>, ApiError> {
    // A change closes the worker's connection by itself.
    if !set(&admin, &caller, &name, &[("paused", false)]).await?
        && let Some((node, incarnation, conn)) =
            holder(&admin, client_id(&name).as_str()).await?.and_then(|held| held.owner)
    {
        // If its node does not answer, the connection ends with that node's lease.
        ask(&admin.inquiry, NodeId(node), Inquiry::Close { incarnation, conn }).await;
    }
    show(State(admin), ApiPath(name)).await
}

/// Ends a flow's subscriptions, and removes the flow if nothing waits for it any more. Repeat it until it has.
#[utoipa::path(delete, path = "/v1/flows/{name}", operation_id = "remove_flow", params(
    ("name" = String, Path, description = "The flow's name"), RemoveQuery
), responses(
    (status = 200, description = "The flow is ending, or gone", body = FlowRemoval),
    (status = 404, description = "There is no such flow", body = ErrorBody),
    (status = 409, description = "The flow was applied again in the meantime, is a bridge with dead letters, or a publisher that resources use", body = ErrorBody),
    (status = 503, description = "The change was not confirmed in time; it may still take effect", body = ErrorBody)
))]
pub async fn remove(
    State(admin): State<AdminState>,
    Extension(caller): Extension<Caller>,
    ApiPath(name): ApiPath<String>,
    ApiQuery(RemoveQuery { drop }): ApiQuery<RemoveQuery>,
) -> Result<Json<FlowRemoval>, ApiError> {
    check_unused(&admin.access.definitions.read(), &name)?;
    let known =
        admin.access.definitions.read().flows.get(&name).map(|flow| (flow.ending, flow.bridge().is_some()));
    let (is_ending, is_bridge) = known.unwrap_or_default();
    let (mut messages, mut dead_letters) = (0, 0);
    if known.is_some() || !drop || !is_orphan(&admin, &name).await? {
        if drop {
            set(&admin, &caller, &name, &[("ending", true), ("paused", true)]).await?;
        } else if !is_ending {
            // An ending bridge could not take them back.
            if is_bridge {
                check_no_letters(&admin, &name).await?;
            }
            set(&admin, &caller, &name, &[("ending", true)]).await?;
        }
        let home = home_partition(client_id(&name).as_str(), admin.router.partitions);
        let survey = Survey::take(&admin).await?;
        let session = survey.session(&name).ok_or_else(|| no_leader(home))?;
        messages = session.as_ref().map_or(0, |session| session.backlog.messages);
        if !drop && (messages > 0 || session.is_some_and(|session| session.is_subscribed)) {
            return Ok(Json(FlowRemoval { removed: false, messages, dead_letters }));
        }
        if is_bridge && drop {
            dead_letters = survey.count_letters(&name)?;
        } else if is_bridge {
            // With a new survey: the last message may have become a letter while that one was taken.
            check_no_letters(&admin, &name).await?;
        }
    }
    let removal = |definitions: &Definitions| {
        if definitions.flows.get(&name).is_some_and(|flow| !flow.ending) {
            let hint = "remove it again if that is still wanted";
            return Err(ApiError::conflict(
                "flow_applied_again",
                "the flow was applied again while it ended",
                hint,
            ));
        }
        let mut request = request(&name, Value::Null);
        request.removes_flows = true;
        Ok(Arc::new(request))
    };
    change_from(&admin, &Author::of(&caller, &admin), removal).await?;
    tracing::info!(flow = name, dropped = messages, dead_letters, "flow removed");
    Ok(Json(FlowRemoval { removed: true, messages, dead_letters }))
}

/// Refuses a publisher that a resource still names.
pub fn check_unused(definitions: &Definitions, name: &str) -> Result<(), ApiError> {
    let Some((_, publisher)) = definitions.flows.get(name).and_then(Flow::publisher) else { return Ok(()) };
    let users = definitions
        .resources
        .iter()
        .filter(|(_, resource)| resource.servers.iter().any(|entry| entry.server_id == publisher.id));
    let users: Vec<String> = users.map(|(id, _)| id.to_string()).take(10).collect();
    if users.is_empty() {
        return Ok(());
    }
    let message = format!("resources still send to server {}, among them {}", publisher.id, users.join(", "));
    Err(ApiError::conflict(
        "server_in_use",
        message,
        "take it out of each with PUT or DELETE /resources/ID/mqtt",
    ))
}

/// Whether a flow that is not defined has a session, as a rescue can leave it. `NAME/dead` is not the name of a flow.
async fn is_orphan(admin: &AdminState, name: &str) -> Result<bool, ApiError> {
    Ok(!name.contains('/')
        && (holder(admin, client_id(name).as_str()).await?.is_some()
            || holder(admin, client_id(&dead_name(name)).as_str()).await?.is_some()))
}

async fn check_no_letters(admin: &AdminState, name: &str) -> Result<(), ApiError> {
    let letters = match Survey::take(admin).await?.count_letters(name)? {
        0 => return Ok(()),
        1 => "a dead letter".to_owned(),
        count => format!("{count} dead letters"),
    };
    Err(ApiError::conflict(
        "flow_has_dead_letters",
        format!(
            "flow {name} has {letters}, which would be lost with it; see `quorate flow dead list {name}`"
        ),
        format!("retry or drop them first; `quorate flow remove {name} --drop` drops them with the backlog"),
    ))
}

/// Sets flags in a flow's stored document. Returns whether that changed it.
async fn set(
    admin: &AdminState,
    caller: &Caller,
    name: &str,
    flags: &[(&str, bool)],
) -> Result<bool, ApiError> {
    let changed = |definitions: &Definitions| {
        let Some(Value::Object(mut document)) = definitions.document(KIND, name) else {
            return Err(no_flow(name));
        };
        document.extend(flags.iter().map(|(key, value)| ((*key).to_owned(), Value::Bool(*value))));
        Ok(Arc::new(request(name, Value::Object(document))))
    };
    Ok(!change_from(admin, &Author::of(caller, admin), changed).await?.changes.is_empty())
}

/// The request that gives a flow this document.
pub fn request(name: &str, document: Value) -> Request {
    let definitions = vec![Definition { kind: KIND.to_owned(), name: name.to_owned(), document }];
    Request::new(DefinitionsChange { definitions, ..Default::default() })
}
