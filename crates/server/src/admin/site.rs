//! `/v1/site`: the role of this site, and changes of it.
//!
//! Owns: the translation, the advice, and the metrics. Does not: decide or wait; a change is answered when control has recorded it.
//! See: docs/operations/sites.md.

mod copies;
pub mod fill;
pub mod rest;

use axum::extract::State;
use axum::response::Json;
use quorate_api::ErrorBody;
use quorate_api::site::{
    ArbiterState, LeaveRequest, OtherSite, PromoteRequest, SiteGroup, SiteRole, SiteState,
};
use quorate_node::node::{self, Operation, SiteStatus, Wish};
use quorate_state::site::Role;
use serde::Deserialize;

use crate::admin::error::{ApiError, ApiJson, ApiQuery};
use crate::admin::state::AdminState;
use crate::inbox::operations::OperationError;
use crate::inbox::question::look;
use crate::status::events::NodeEvent;
use crate::status::metrics::Text;
use crate::status::metrics::catalog::{self, Metric};

const SEE_STATUS: &str = "`quorate site status` shows both sites";

/// Query of `GET /v1/site`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SiteQuery {
    /// Hash the state of each group, which reads all of it.
    #[serde(default)]
    hash: bool,
}

/// The role of this site, and how far the other one is.
#[utoipa::path(get, path = "/v1/site", params(("hash" = Option<bool>, Query, description = "Hash the state of each group, which reads all of it")), responses(
    (status = 200, description = "The site as this node sees it", body = SiteState),
    (status = 404, description = "The cluster is not a site", body = ErrorBody)))]
pub async fn state(
    State(admin): State<AdminState>,
    ApiQuery(query): ApiQuery<SiteQuery>,
) -> Result<Json<SiteState>, ApiError> {
    let mut status = status(&admin).await?;
    if query.hash {
        for (id, ..) in std::mem::take(&mut status.groups) {
            status.groups.extend(look(&admin.inbox, move |node, _| node.site_group(id, true)).await?);
        }
    }
    Ok(Json(described(&admin, &status)))
}

/// Begins a planned switch, at the active site.
#[utoipa::path(post, path = "/v1/site/switch", responses(
    (status = 200, description = "The switch has begun", body = SiteState),
    (status = 409, description = "Refused; nothing has changed", body = ErrorBody)))]
pub async fn switch(State(admin): State<AdminState>) -> Result<Json<SiteState>, ApiError> {
    change(&admin, Wish::Switch, "A switch to the other site was ordered.").await
}

/// Begins to take over from a site that is lost.
#[utoipa::path(post, path = "/v1/site/promote", request_body = PromoteRequest, responses(
    (status = 200, description = "The site before the promotion, whose lag is what may be lost", body = SiteState),
    (status = 409, description = "Refused; nothing has changed", body = ErrorBody)))]
pub async fn promote(
    State(admin): State<AdminState>,
    ApiJson(request): ApiJson<PromoteRequest>,
) -> Result<Json<SiteState>, ApiError> {
    let wish = Wish::Promote { is_forced: request.old_site_is_off };
    if !request.dry_run {
        return change(&admin, wish, "A promotion of this site was ordered.").await;
    }
    let before = described(&admin, &status(&admin).await?);
    look(&admin.inbox, move |node, _| node.site_command(wish)).await?.map_err(refused)?;
    Ok(Json(before))
}

/// Drops the state of a fenced site, and fills it from the active one. Save `POST /v1/site/rest` first.
#[utoipa::path(post, path = "/v1/site/rejoin", responses(
    (status = 200, description = "The fill has begun", body = SiteState),
    (status = 409, description = "Refused; nothing has changed", body = ErrorBody)))]
pub async fn rejoin(State(admin): State<AdminState>) -> Result<Json<SiteState>, ApiError> {
    change(&admin, Wish::Rejoin, "This site was told to drop its state and follow the other one.").await
}

/// Gives the standby up, at the active site.
#[utoipa::path(post, path = "/v1/site/leave", request_body = LeaveRequest, responses(
    (status = 200, description = "The site has no standby any more", body = SiteState),
    (status = 409, description = "Refused; nothing has changed", body = ErrorBody)))]
pub async fn leave(
    State(admin): State<AdminState>,
    ApiJson(request): ApiJson<LeaveRequest>,
) -> Result<Json<SiteState>, ApiError> {
    change(&admin, Wish::Leave { is_forced: request.standby_is_gone }, "This site has given its standby up.")
        .await
}

/// Writes the metrics of a site; they have no values in a cluster that is no site.
pub async fn render(admin: &AdminState, text: &mut Text) {
    let status = match admin.site_name {
        Some(_) => status(admin).await.ok(),
        None => None,
    };
    let site = status.map(|status| (described(admin, &status), status));
    let mut write = |metric: &Metric, value: fn(&SiteState, &SiteStatus) -> Option<f64>| match site
        .as_ref()
        .and_then(|(state, status)| value(state, status))
    {
        Some(value) => text.number(metric, value),
        None => text.head(metric),
    };
    write(&catalog::SITE_ACTIVE, |state, _| {
        Some(matches!(state.role, SiteRole::Active | SiteRole::Switching).into())
    });
    write(&catalog::SITE_FENCED, |state, _| Some((state.role == SiteRole::Fenced).into()));
    write(&catalog::SITE_FILLING, |state, _| Some((state.role == SiteRole::Filling).into()));
    write(&catalog::SITE_TERM, |state, _| Some(state.term as f64));
    write(&catalog::SITE_LINK_UP, |state, _| Some(state.other.is_some().into()));
    write(&catalog::SITE_LAG, |state, _| state.lag_seconds);
    write(&catalog::SITE_LAG_BYTES, |state, _| Some(state.lag_bytes as f64));
    write(&catalog::SITE_LEASE, |state, _| Some(state.lease_seconds.unwrap_or_default()));
    write(&catalog::SITE_ARBITER_UP, |state, _| {
        (state.arbiter != ArbiterState::None).then(|| (state.arbiter == ArbiterState::Up).into())
    });
    write(&catalog::SITE_REFILLS, |_, status| Some(status.refills as f64));
    write(&catalog::SITE_LOWER_TERM_AGE, |_, status| status.lower_term_met.map(|age| age.as_secs_f64()));
}

async fn status(admin: &AdminState) -> Result<SiteStatus, ApiError> {
    let status = look(&admin.inbox, |node, now| node.site_status(false, now)).await?;
    if admin.site_name.is_none() && status.standing.as_ref().is_none_or(|standing| standing.partner.is_none())
    {
        let hint = "add [site] to the configuration of every node: see docs/operations/sites.md";
        return Err(ApiError::not_found("not_a_site", "this cluster is not one of two sites", hint));
    }
    Ok(status)
}

/// Carries a wish out, and gives the state before it.
async fn change(admin: &AdminState, wish: Wish, event: &str) -> Result<Json<SiteState>, ApiError> {
    let before = described(admin, &status(admin).await?);
    match admin.operations.carry_out(&admin.inbox, Operation::Site(wish)).await {
        Ok(()) => admin.diagnostics.events.note(&NodeEvent::Site(event.to_owned())),
        Err(OperationError::Refused(why)) => return Err(refused(why)),
        Err(error) => return Err(ApiError::unavailable("undecided", error.to_string(), SEE_STATUS)),
    }
    Ok(Json(before))
}

/// The node's refusals end with what to do.
fn refused(why: String) -> ApiError {
    let (message, hint) = why.split_once(": ").unwrap_or((&why, SEE_STATUS));
    ApiError::conflict("site_refused", message, hint)
}

fn role_of(role: Role) -> SiteRole {
    match role {
        Role::New => SiteRole::New,
        Role::Filling => SiteRole::Filling,
        Role::Standby | Role::Handed => SiteRole::Standby,
        Role::Promoting | Role::Taking(_) => SiteRole::Promoting,
        Role::Active => SiteRole::Active,
        Role::Pausing => SiteRole::Switching,
        Role::Fenced => SiteRole::Fenced,
    }
}

fn described(admin: &AdminState, status: &SiteStatus) -> SiteState {
    let standing = status.standing.as_ref();
    let is_unleased = standing.is_some_and(|standing| standing.role.serves() && standing.needs_lease())
        && status.has_quorum
        && !status.serves
        && status.lease_left.is_none();
    let mut problems: Vec<String> =
        status.trouble.iter().cloned().chain(admin.site_links.problems()).collect();
    if standing.is_none() {
        problems.push(
            "the cluster is not a site yet: upgrade every node, then run `quorate cluster finalize`"
                .to_owned(),
        );
    }
    if admin.site_name.is_none() {
        problems.push(
            "this node has no [site], and its cluster is paired: add it, or run `quorate site leave`"
                .to_owned(),
        );
    }
    if status.other.is_none()
        && standing.is_some_and(|standing| standing.role.serves() && standing.mirror.is_on())
    {
        problems.push(
            "acknowledgements wait for the standby, which cannot be reached: bring it back, or set site.acknowledge = \"local\" \
             and restart the nodes"
                .to_owned(),
        );
    }
    let mut state = SiteState {
        name: admin.site_name.as_deref().unwrap_or_default().to_owned(),
        role: if is_unleased {
            SiteRole::Fenced
        } else {
            standing.map_or(SiteRole::New, |standing| role_of(standing.role))
        },
        term: standing.map_or(0, |standing| standing.term.0),
        serves: status.serves,
        has_quorum: status.has_quorum,
        history: status.history.to_string(),
        lease_seconds: status.lease_left.map(|left| left.as_secs_f64()),
        partner: standing.and_then(|standing| Some(standing.partner.as_ref()?.name.to_string())),
        other: (status.other.as_ref()).map(|other| OtherSite {
            name: other.name.to_string(),
            role: role_of(other.role),
            term: other.term.0,
            serves: other.serves,
        }),
        arbiter: match status.arbiter {
            node::ArbiterState::None => ArbiterState::None,
            node::ArbiterState::Down => ArbiterState::Down,
            node::ArbiterState::Unbound => ArbiterState::Unbound,
            node::ArbiterState::Up => ArbiterState::Up,
        },
        is_fencing: standing.is_some_and(|standing| standing.needs_lease()),
        acknowledges_both: standing.is_some_and(|standing| standing.is_mirrored && standing.role.serves()),
        lag_seconds: status.lag.map(|lag| lag.as_secs_f64()),
        lag_bytes: status.lag_bytes,
        problems,
        next: None,
        groups: (status.groups.iter())
            .map(|(id, at, hash)| SiteGroup {
                id: id.0,
                position: at.position.0,
                hash: hash.map(|hash| format!("{hash:016x}")),
            })
            .collect(),
    };
    state.next = advice(&state, is_unleased).map(str::to_owned);
    state
}

fn advice(state: &SiteState, is_unleased: bool) -> Option<&'static str> {
    let theirs = state.other.as_ref().map(|other| other.role);
    Some(match (state.role, theirs) {
        (SiteRole::Fenced, None) if is_unleased => "restore the link to the other site or the arbiter",
        (SiteRole::Fenced, Some(SiteRole::Active)) => {
            "`quorate site rejoin --rest FILE` saves what only this site has, and follows"
        }
        (SiteRole::Active, Some(SiteRole::Standby)) if state.partner.is_some() => {
            "`quorate site switch` hands over without loss"
        }
        (SiteRole::Active, Some(SiteRole::Fenced)) => {
            "run `quorate site rejoin --rest FILE` at the other site"
        }
        (SiteRole::New, None) => "start the other site, or begin without it: `quorate site promote`",
        (SiteRole::Standby | SiteRole::Fenced, None) if state.is_fencing => {
            "if the other site is lost: `quorate site promote`"
        }
        (SiteRole::Standby | SiteRole::Fenced, None) => {
            "if the other site is lost and off: `quorate site promote --old-site-is-off`"
        }
        _ => return None,
    })
}
