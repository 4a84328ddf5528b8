//! `/v1/sessions`: a page of sessions; one session explained, kicked or purged.
//!
//! Owns: the routes, and which node is asked when there is no replica here.
//! Does not: read or judge a session; `inquiry` does.
//! Invariants: an explanation is of one replica, and says of which and up to which log index; a purge is answered when it is
//! durable. Limits: `ADMIN_PAGE_ROWS_MAX`, `ADMIN_SUBSCRIPTIONS_MAX`, `PURGE_TIME`.

use std::fmt::Write;

use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Json, Response};
use quorate_api::{
    ErrorBody, Kicked, Purged, PurgedPage, SessionExplanation, SessionNode, SessionPage, SessionSummary,
};
use quorate_codec::Text;
use quorate_node::node::{NodeStatus, Operation, SessionView};
use quorate_node::routing::home_partition;
use quorate_state::{FLOW_SESSION, GroupId, NO_SESSION, NO_SUCH_RETAINED, NodeId};
use serde::Deserialize;
use tokio::time::Instant;

use crate::admin::error::{ApiError, ApiJson, ApiPath, ApiQuery};
use crate::admin::gather::{Gathered, Places, ask_group, gather, holder, merge};
use crate::admin::portions;
use crate::admin::state::AdminState;
use crate::inbox::operations::OperationError;
use crate::inquiry::context::InquiryContext;
use crate::inquiry::message::{Answer, Inquiry, Rows, SessionHolder, SessionsWanted};
use crate::inquiry::session::{explain_here, node_of};
use crate::inquiry::{ask, disconnects, session_findings};
use crate::limits::{ADMIN_PAGE_ROWS, ADMIN_PAGE_ROWS_MAX, PURGE_TIME};

/// Which page, and which sessions.
#[derive(Debug, Default, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub struct PageQuery {
    /// Start after this client identifier; omit for the first page.
    after: Option<String>,
    /// Page size, at most 1,000; default 100.
    limit: Option<usize>,
    /// Only client identifiers with this prefix.
    prefix: Option<String>,
    /// Only connected sessions (true), or only offline ones (false).
    online: Option<bool>,
    /// Only sessions with at least this many queued messages.
    min_queued: Option<u64>,
    /// Only sessions connected to the node with this name.
    node: Option<String>,
    /// Only sessions that have been offline for at least this many seconds.
    offline_for_s: Option<u64>,
}

impl PageQuery {
    /// Whether it chooses anything: what is done to all sessions has to be asked for.
    fn chooses(&self) -> bool {
        let (prefix, node) = (self.prefix.is_some(), self.node.is_some());
        prefix || node || self.online.is_some() || self.min_queued.is_some() || self.offline_for_s.is_some()
    }
}

/// Sessions of the whole cluster in byte order of client identifiers.
#[utoipa::path(get, path = "/v1/sessions", params(PageQuery), responses(
    (status = 200, description = "A page of sessions", body = SessionPage),
    (status = 400, description = "There is no such node", body = ErrorBody),
    (status = 503, description = "The node does not answer in time", body = ErrorBody)
))]
pub async fn list(
    State(admin): State<AdminState>,
    ApiQuery(query): ApiQuery<PageQuery>,
) -> Result<Json<SessionPage>, ApiError> {
    Ok(Json(page(&admin, query).await?))
}

async fn page(admin: &AdminState, query: PageQuery) -> Result<SessionPage, ApiError> {
    let places = Places::of(admin).await?;
    let node = match &query.node {
        Some(name) => Some(places.named(name).ok_or_else(|| unknown_node(name))?.0),
        None => None,
    };
    let max = page_rows(query.limit);
    let filter = SessionsWanted {
        prefix: query.prefix.unwrap_or_default(),
        online: query.online,
        min_queued: query.min_queued.unwrap_or(0),
        node,
    };
    let groups = places.all();
    let found = gather(&admin.inquiry, &places, &groups, |groups| Inquiry::Sessions {
        groups,
        filter: filter.clone(),
        after: query.after.clone(),
        max,
    });
    let Gathered { answers, incomplete } = found.await;
    let rows = answers.into_iter().filter_map(|answer| match answer {
        Answer::Sessions(rows) => Some(rows),
        _ => None,
    });
    let key = |row: &SessionSummary| row.client_id.clone();
    let Rows { mut rows, resume } = merge(rows.collect(), max, key, String::cmp);
    if let Some(least) = query.offline_for_s {
        rows.retain(|row| row.offline_s.is_some_and(|offline| offline >= least));
    }
    Ok(SessionPage {
        read_from: this_node(admin),
        sessions: rows,
        next_after: resume.clone(),
        missing_partitions: incomplete,
        next: resume,
    })
}

/// Deletes the page of sessions that `GET` lists with the same parameters, each as in `DELETE
/// /v1/sessions/{client_id}`. If that takes long, the page ends early.
#[utoipa::path(delete, path = "/v1/sessions", params(PageQuery), responses(
    (status = 200, description = "The sessions have ended; continue with `next` until it is null", body = PurgedPage),
    (status = 400, description = "No parameter selects sessions, or there is no such node", body = ErrorBody),
    (status = 503, description = "The deletion was not confirmed in time; it may still take effect", body = ErrorBody)
))]
pub async fn purge_page(
    State(admin): State<AdminState>,
    ApiQuery(query): ApiQuery<PageQuery>,
) -> Result<Json<PurgedPage>, ApiError> {
    if !query.chooses() {
        let hint = "give at least one of prefix, online, min_queued, node and offline_for_s; an empty prefix selects all";
        return Err(ApiError::bad_request(
            "nothing_chosen",
            "the request does not say which sessions to end",
            hint,
        ));
    }
    let offline_for = query.offline_for_s.or((query.online == Some(false)).then_some(0));
    let purge = |client_id| match offline_for {
        Some(seconds) => Operation::PurgeOffline { client_id, seconds },
        None => Operation::Purge(client_id),
    };
    let SessionPage { sessions, next, missing_partitions, .. } = page(&admin, query).await?;
    let purge_all = |portion: &[SessionSummary]| {
        let client_ids = portion.iter().filter_map(|session| Text::parse(&session.client_id).ok());
        operate_all(&admin, client_ids.map(purge).collect())
    };
    let (ended, stopped_after) =
        portions::purge_page(&sessions, Instant::now() + PURGE_TIME, purge_all).await?;
    let next = stopped_after.or(next);
    tracing::info!(ended, "sessions ended by an operator");
    Ok(Json(PurgedPage { ended, next, missing_partitions }))
}

/// Has partitions carry out many operations; for how many there was anything to do.
pub async fn operate_all(admin: &AdminState, operations: Vec<Operation>) -> Result<u64, ApiError> {
    let each = admin.operations.carry_out_each(&admin.inbox, operations).await.map_err(not_done)?;
    let mut done = 0;
    for outcome in each {
        match outcome {
            Ok(()) => done += 1,
            Err(OperationError::Refused(why))
                if [NO_SESSION, FLOW_SESSION, NO_SUCH_RETAINED].contains(&why.as_str()) => {}
            Err(error) => return Err(not_done(error)),
        }
    }
    Ok(done)
}

/// Some of many operations may have been carried out.
fn not_done(error: OperationError) -> ApiError {
    match error {
        OperationError::Refused(why) => ApiError::conflict(
            "operation_refused",
            format!("an operation was refused: {why}"),
            "`quorate status` shows whether all nodes run the same version",
        ),
        OperationError::Undecided => ApiError::unavailable(
            "operation_unconfirmed",
            "part of the operation is unconfirmed; it may still take effect",
            "retry: completed work is not repeated",
        ),
        OperationError::Busy => ApiError::unavailable(
            "node_busy",
            error.to_string(),
            "retry in a few seconds: completed work is not repeated",
        ),
    }
}

/// Rows of a page.
pub fn page_rows(limit: Option<usize>) -> usize {
    limit.unwrap_or(ADMIN_PAGE_ROWS).clamp(1, ADMIN_PAGE_ROWS_MAX)
}

/// 400: no node has this name.
fn unknown_node(name: &str) -> ApiError {
    ApiError::bad_request(
        "node_unknown",
        format!("no node is named {name:?}"),
        "`quorate status` lists the nodes with their names",
    )
}

/// One session: its connection, its backlog, and anything that blocks delivery.
#[utoipa::path(get, path = "/v1/sessions/{client_id}", params(
    ("client_id" = String, Path, description = "Client identifier, percent-encoded")
), responses(
    (status = 200, description = "The session, read from a replica of its home partition (the local one, if there is one)",
        body = SessionExplanation),
    (status = 307, description = "This node has no replica, and no node with one answers: retry at Location"),
    (status = 503, description = "The node does not answer in time, or no node with a replica is known",
        body = ErrorBody)
))]
pub async fn explain(
    State(admin): State<AdminState>,
    ApiPath(client_id): ApiPath<String>,
) -> Result<Response, ApiError> {
    let (view, status, explanation) = explain_here(&admin.inquiry, client_id.clone()).await?;
    if let Some(explanation) = explanation {
        return Ok(Json(with_ends(&admin.inquiry, explanation).await).into_response());
    }
    let places = Places::of(&admin).await?;
    let inquiry = Inquiry::Explain { client_id: client_id.clone() };
    match ask_group(&admin.inquiry, &places, view.partition, &inquiry).await {
        Some(Answer::Explanation(explanation)) => {
            Ok(Json(with_ends(&admin.inquiry, *explanation).await).into_response())
        }
        _ => Ok(elsewhere(&status, &client_id, &view)),
    }
}

/// Adds how connections of the client ended lately, on any node: whoever asks why it gets nothing wants to know.
async fn with_ends(context: &InquiryContext, mut explanation: SessionExplanation) -> SessionExplanation {
    let ends = disconnects::of_cluster(context, &explanation.client_id).await;
    let ends: Vec<_> =
        ends.into_iter().map(|(node, end)| (context.diagnostics.history.name(node), end)).collect();
    explanation.findings.extend(session_findings::of_ends(&ends));
    if let Some(owner) = explanation.session.as_ref().and_then(|session| session.owner.as_ref()) {
        let inquiry = Inquiry::Ends { client_id: explanation.client_id.clone() };
        if let Some(Answer::Ends(_, Some(held))) = ask(context, NodeId(owner.node.id), inquiry).await {
            let finding = session_findings::of_held(&owner.node.name, &held);
            explanation.findings.insert(0, finding);
        }
    }
    explanation
}

/// Closes the connection that holds a session, with DISCONNECT 0x98 (Administrative action) for MQTT 5. The session
/// behaves as after a lost connection: its will is published, and it ends when it expires.
#[utoipa::path(post, path = "/v1/sessions/{client_id}/kick", params(
    ("client_id" = String, Path, description = "Client identifier, percent-encoded")
), request_body(content = KickRequest, description = "The reason sent to the client"), responses(
    (status = 200, description = "The connection is being closed, or there was none", body = Kicked),
    (status = 404, description = "The client identifier has no session", body = ErrorBody),
    (status = 503, description = "The home partition has no leader, or the connection's node does not answer",
        body = ErrorBody)
))]
pub async fn kick(
    State(admin): State<AdminState>,
    ApiPath(client_id): ApiPath<String>,
    ApiJson(KickRequest { reason: KickReason::Administrative }): ApiJson<KickRequest>,
) -> Result<Json<Kicked>, ApiError> {
    let Some(SessionHolder { owner }) = holder(&admin, &client_id).await? else {
        return Err(no_session(&client_id));
    };
    let Some(owner) = owner else {
        return Ok(Json(Kicked { client_id, kicked: false, node: None }));
    };
    let places = Places::of(&admin).await?;
    let node = places.name(NodeId(owner.0));
    match close(&admin, owner).await {
        Some(true) => {
            tracing::info!(node, "connection closed by an operator");
            Ok(Json(Kicked { client_id, kicked: true, node: Some(node) }))
        }
        Some(false) => Ok(Json(Kicked { client_id, kicked: false, node: None })),
        None => Err(ApiError::unavailable(
            "node_unreachable",
            format!("{node}, which has the connection of {client_id:?}, does not answer"),
            "retry; if the node is lost, its connections end with its lease, within a second",
        )),
    }
}

/// What the client is told.
#[derive(Debug, Default, Deserialize, utoipa::ToSchema)]
#[serde(deny_unknown_fields)]
pub struct KickRequest {
    #[serde(default)]
    reason: KickReason,
}

/// Reason code of the DISCONNECT.
#[derive(Debug, Default, Deserialize, utoipa::ToSchema)]
#[serde(rename_all = "snake_case")]
enum KickReason {
    /// 0x98.
    #[default]
    Administrative,
}

/// Has the node of a connection close it; `None` when it does not answer.
async fn close(admin: &AdminState, (node, incarnation, conn): (u64, u64, u64)) -> Option<bool> {
    match ask(&admin.inquiry, NodeId(node), Inquiry::Close { incarnation, conn }).await {
        Some(Answer::Closed(found)) => Some(found),
        _ => None,
    }
}

fn no_session(client_id: &str) -> ApiError {
    ApiError::not_found(
        "session_not_found",
        format!("client identifier {client_id:?} has no session"),
        "`quorate sessions list --prefix TEXT` lists sessions by prefix",
    )
}

/// Deletes a session with its queue, subscriptions and unacknowledged messages, and closes its connection. Its will is
/// published, as at the end of any session [MQTT-3.1.2-8]. Responds when the deletion is durable.
#[utoipa::path(delete, path = "/v1/sessions/{client_id}", params(
    ("client_id" = String, Path, description = "Client identifier, percent-encoded")
), responses(
    (status = 200, description = "The session no longer exists", body = Purged),
    (status = 503, description = "The deletion was not confirmed in time; it may still take effect", body = ErrorBody)
))]
pub async fn purge(
    State(admin): State<AdminState>,
    ApiPath(client_id): ApiPath<String>,
) -> Result<Json<Purged>, ApiError> {
    let parsed = Text::parse(&client_id).map_err(|_| {
        let message = format!("{client_id:?} is not a valid client identifier");
        ApiError::bad_request(
            "client_id_invalid",
            message,
            "a client identifier has at most 65,535 bytes and no U+0000",
        )
    })?;
    let group = home_partition(&client_id, admin.router.partitions);
    // Whether it can be found changes nothing: the partition has the connection closed too, and says whether there was one.
    let known = holder(&admin, &client_id).await?;
    let existed = operate(&admin, Operation::Purge(parsed), group).await?;
    if let Some((_, owner)) = known.and_then(|known| Some((known, known.owner?))) {
        // What the partition's leader said to the connection's node may be lost with their link.
        close(&admin, owner).await;
    }
    tracing::info!(group = group.0, existed, "session ended by an operator");
    Ok(Json(Purged { client_id, existed }))
}

/// Has a partition carry out an operation; whether there was anything to do.
pub async fn operate(admin: &AdminState, operation: Operation, group: GroupId) -> Result<bool, ApiError> {
    match admin.operations.carry_out(&admin.inbox, operation).await {
        Ok(()) => Ok(true),
        Err(OperationError::Refused(why)) if why == NO_SESSION => Ok(false),
        Err(OperationError::Refused(why)) if why == FLOW_SESSION => {
            Err(ApiError::conflict("flow_session", why, "`quorate flow remove NAME` removes a flow"))
        }
        Err(OperationError::Refused(why)) => Err(ApiError::conflict(
            "operation_refused",
            format!("group {group} refused the operation: {why}"),
            "`quorate status` shows whether all nodes run the same version",
        )),
        Err(error @ OperationError::Undecided) => Err(ApiError::unavailable(
            "operation_unconfirmed",
            format!("operation on group {group}: {error}; it may still take effect"),
            "check whether it took effect; retrying is safe",
        )),
        Err(error @ OperationError::Busy) => Err(ApiError::unavailable(
            "node_busy",
            format!("operation on group {group}: {error}"),
            "nothing was done: try again in a few seconds",
        )),
    }
}

/// There is no replica here: the leader is asked, or any node that has one.
fn elsewhere(status: &NodeStatus, client_id: &str, view: &SessionView) -> Response {
    let others =
        view.leader.into_iter().chain(view.replicas.iter().copied()).filter(|node| *node != status.id);
    let admin = others.filter_map(|node| node_of(status, node).admin).next();
    match admin {
        Some(admin) => {
            let location =
                format!("{}/v1/sessions/{}", admin.trim_end_matches('/'), percent_encoded(client_id));
            (StatusCode::TEMPORARY_REDIRECT, [(header::LOCATION, location)]).into_response()
        }
        None => {
            let message = format!("no node with a replica of partition {} is known here", view.partition);
            let hint = "retry, or ask another node: GET /v1/cluster/state names them";
            ApiError::unavailable("replica_unknown", message, hint).into_response()
        }
    }
}

/// All but unreserved characters of RFC 3986 as `%XX`.
fn percent_encoded(text: &str) -> String {
    let mut encoded = String::new();
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            encoded.push(char::from(byte));
        } else {
            // Writing to a text cannot fail.
            let _ = write!(encoded, "%{byte:02X}");
        }
    }
    encoded
}

fn this_node(admin: &AdminState) -> SessionNode {
    SessionNode { id: admin.node.0, name: admin.node_name.to_string(), admin: None }
}

#[cfg(test)]
mod tests {
    use quorate_codec::Text;
    use quorate_state::command::NodeRecord;
    use quorate_state::{GroupId, Incarnation, LogIndex, Timestamp};

    use super::*;

    fn status() -> NodeStatus {
        let record = |id: u64, admin: &'static str| NodeRecord {
            id: NodeId(id),
            name: Text::from_static("n"),
            disk: [0; 16],
            incarnation: Incarnation(1),
            peer: Text::from_static(""),
            mqtt: Text::from_static(""),
            admin: Text::from_static(admin),
            zone: Text::from_static(""),
            version: Text::from_static(""),
            level: 1,
        };
        let live = quorate_state::NodeStatus::Live;
        NodeStatus {
            id: NodeId(1),
            incarnation: Incarnation(1),
            lease_left: None,
            ready: true,
            nodes: vec![
                (record(1, "http://127.0.0.1:1"), live),
                (record(2, ""), live),
                (record(3, "http://127.0.0.1:3"), live),
            ],
            groups: Vec::new(),
            peers_up: Vec::new(),
            connections: 0,
            stream_bytes: 0,
            barrier: LogIndex(0),
            duties: Vec::new(),
            time: Timestamp(0),
            level: 1,
            violations: Vec::new(),
            once_repeated: 0,
            membership: Default::default(),
        }
    }

    #[test]
    fn node_without_a_replica_names_one_that_has_it() {
        let view = |leader: Option<u64>, replicas: &[u64]| SessionView {
            partition: GroupId(7),
            leader: leader.map(NodeId),
            replicas: replicas.iter().copied().map(NodeId).collect(),
            replica: None,
        };
        for (leader, replicas, location) in [
            (Some(3), &[2, 3][..], Some("http://127.0.0.1:3/v1/sessions/a%2Fb%20%C3%A9")),
            (None, &[1, 2, 3], Some("http://127.0.0.1:3/v1/sessions/a%2Fb%20%C3%A9")),
            (Some(2), &[2], None),
            (None, &[], None),
        ] {
            let response = elsewhere(&status(), "a/b é", &view(leader, replicas));
            let found = response.headers().get(header::LOCATION).map(|value| value.to_str().unwrap());
            assert_eq!(found, location);
            let expected =
                location.map_or(StatusCode::SERVICE_UNAVAILABLE, |_| StatusCode::TEMPORARY_REDIRECT);
            assert_eq!(response.status(), expected);
        }
    }
}
