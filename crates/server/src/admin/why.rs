//! `/v1/why` and `/v1/groups/{id}`: what is wrong, and what to do.
//!
//! Owns: gathering what is judged. Does not: judge; see `diagnosis`.

use std::time::Duration;

use axum::extract::State;
use axum::response::Json;
use quorate_api::{Clause, Diagnosis, ErrorBody, GroupExplanation, GroupKind, GroupReplica, GroupState, Why};
use quorate_node::node::{GroupStatus, NodeStatus};
use quorate_state::{CONTROL, GroupId, NodeId};

use crate::admin::diagnosis::{self, Situation, name_of, role_of, silent_peers};
use crate::admin::error::{ApiError, ApiPath};
use crate::admin::health;
use crate::admin::state::AdminState;
use crate::inbox::question::{Question, look};
use crate::status::metrics::listeners::PEER;

/// This node's problems, with suggested actions.
#[utoipa::path(get, path = "/v1/why", responses((status = 200, description = "The findings", body = Why)))]
pub async fn why(State(admin): State<AdminState>) -> Json<Why> {
    let ask = || admin.ask(Question::Status);
    let mut status = ask().await.ok();
    let readiness = health::readiness(&admin).await;
    if !readiness.ready && status.is_some() {
        // A clause may have failed just now, and only a newer status shows its cause.
        status = ask().await.ok().or(status);
    }
    let situation = situation(&admin, status.as_ref(), &readiness.clauses);
    let findings = diagnosis::of_node(&situation);
    Json(Why { node: admin.node_name.to_string(), ready: readiness.ready, findings })
}

/// This node's role in a group, the reason for it, and any lagging replicas.
#[utoipa::path(get, path = "/v1/groups/{id}", params(("id" = u32, Path, description = "Group; 0 is control")), responses(
    (status = 200, description = "This node's view of the group", body = GroupExplanation),
    (status = 404, description = "The cluster has no such group", body = ErrorBody),
    (status = 503, description = "The node does not answer in time", body = ErrorBody)
))]
pub async fn group(
    State(admin): State<AdminState>,
    ApiPath(id): ApiPath<String>,
) -> Result<Json<GroupExplanation>, ApiError> {
    let hint = "GET /v1/cluster/state lists the groups; control is 0";
    let unknown = || ApiError::not_found("group_not_found", format!("there is no group {id:?}"), hint);
    let group = GroupId(id.parse().map_err(|_| unknown())?);
    let status = admin.ask(Question::Status).await?;
    let placed = look(&admin.inbox, move |node, _| node.placement(group)).await?;
    let situation = situation(&admin, Some(&status), &[]);
    match status.groups.iter().find(|known| known.group == group) {
        Some(known) => Ok(Json(explanation(&situation, &status, known))),
        None => Ok(Json(absent(&status, group, &placed.ok_or_else(unknown)?))),
    }
}

/// What this node knows of itself now.
pub(super) fn situation<'a>(
    admin: &AdminState,
    status: Option<&'a NodeStatus>,
    clauses: &'a [Clause],
) -> Situation<'a> {
    let now = admin.clock.now();
    let samples = admin.diagnostics.history.samples();
    let sync_p99 =
        samples.as_ref().and_then(|(first, last)| last.sync_time.quantile_us(&first.sync_time, 990));
    let dropped = samples.as_ref().map_or((0, Duration::ZERO), |(first, last)| {
        let [.., before] = first.traffic;
        let [.., after] = last.traffic;
        (after.saturating_sub(before), last.at.saturating_sub(first.at))
    });
    // What keeps all listeners shut has a finding of its own.
    let takes_clients = admin.health.shut().is_none();
    let closed = admin.health.listeners.iter().filter(|_| takes_clients).filter_map(|listener| {
        let unopened = || (!listener.is_listening()).then(|| "it is not listening".to_owned());
        let reason = listener.accepts().err().or_else(unopened)?;
        Some((listener.name.clone(), reason))
    });
    let stopping = admin.health.drain.departure.borrow().is_stop();
    let mut silent = status.map_or_else(Vec::new, |status| {
        silent_peers(status, now, |peer| admin.diagnostics.history.silent_since(peer))
    });
    for (peer, silent) in &mut silent {
        silent.tried = admin.links.as_ref().and_then(|links| links.addresses_of(*peer));
    }
    let wall_s = crate::process::clock::wall_time().0 / 1000;
    let certificate =
        admin.metrics.listeners.expiry_s(PEER).and_then(|expiry_s| i64::try_from(expiry_s).ok());
    Situation {
        status,
        clauses,
        stopping,
        peer_certificate_s: certificate.map(|expiry_s| expiry_s.saturating_sub(wall_s)),
        wrong_cluster: admin.health.split.finding(),
        strays: admin.health.split.strays(),
        unlinked: admin.health.split.unlinked(),
        disk_full: admin.metrics.log_waits_for_space.value() > 0,
        disk_low: admin.resources.headroom.shortage(),
        memory: (
            admin.resources.memory.pressure(),
            admin.resources.memory.used_bytes(),
            admin.resources.memory.budget_bytes(),
        ),
        configuration_fault: admin.diagnostics.configuration_fault.lock().clone(),
        damaged_kept: admin.metrics.damaged_folders.value(),
        sync_underway: admin.metrics.sync_underway(),
        sync_p99: sync_p99.map(Duration::from_micros),
        dropped,
        closed_listeners: closed.collect(),
        silent,
    }
}

fn kind_of(group: GroupId) -> GroupKind {
    if group == CONTROL { GroupKind::Control } else { GroupKind::Partition }
}

fn names(status: &NodeStatus, nodes: &[NodeId]) -> Vec<String> {
    nodes.iter().map(|node| name_of(status, *node)).collect()
}

fn explanation(situation: &Situation<'_>, status: &NodeStatus, group: &GroupStatus) -> GroupExplanation {
    let replicas = group.progress.iter().map(|(node, matched)| GroupReplica {
        node: name_of(status, *node),
        matched: matched.0,
        lag: group.committed.0.saturating_sub(matched.0),
        snapshot: group.sent_snapshots.contains(node),
        active: *node == status.id || status.peers_up.contains(node),
    });
    GroupExplanation {
        group: group.group.0,
        kind: kind_of(group.group),
        role: role_of(status, group),
        leader: group.leader.map(|leader| name_of(status, leader)),
        term: group.term,
        voters: names(status, &group.voters),
        replicas: replicas.collect(),
        findings: diagnosis::of_group(situation, status, group),
    }
}

/// There is no replica here: only control's placement is known.
fn absent(status: &NodeStatus, group: GroupId, placed: &[NodeId]) -> GroupExplanation {
    let nodes = names(status, placed).join(", ");
    GroupExplanation {
        group: group.0,
        kind: kind_of(group),
        role: GroupState::Absent,
        leader: None,
        term: 0,
        voters: names(status, placed),
        replicas: Vec::new(),
        findings: vec![Diagnosis {
            code: "no_replica_here".to_owned(),
            message: format!("This node has no replica of group {group}: it is placed on {nodes}."),
            hint: "ask one of these nodes".to_owned(),
            consequences: Vec::new(),
        }],
    }
}
