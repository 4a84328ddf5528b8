//! `/v1/site`: the role of a cluster that is one of two sites, and changes of it.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Response to `GET /v1/site`, as the answering node sees it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct SiteState {
    /// `site.name`.
    pub name: String,
    /// What the site is doing.
    pub role: SiteRole,
    /// The site term.
    pub term: u64,
    /// Whether the answering node acknowledges now.
    pub serves: bool,
    /// Whether it has a quorum at its own site. Without one, the other fields may be out of date.
    pub has_quorum: bool,
    /// The history that the site holds.
    pub history: String,
    /// How long the site's lease lasts; null if it has none.
    pub lease_seconds: Option<f64>,
    /// The name of the site that this one is paired with.
    pub partner: Option<String>,
    /// What the other site says of itself; null while it cannot be reached.
    pub other: Option<OtherSite>,
    /// The arbiter.
    pub arbiter: ArbiterState,
    /// Whether a promotion is fenced. If not, only an operator's word keeps two sites from acknowledging.
    pub is_fencing: bool,
    /// Whether acknowledgements wait for the standby now.
    pub acknowledges_both: bool,
    /// The age of the oldest entry that the standby may lack; null if unknown. Silence counts.
    pub lag_seconds: Option<f64>,
    /// Bytes of entries that the standby is known to lack.
    pub lag_bytes: u64,
    /// What keeps the sites or the arbiter from working together, each with what to do.
    pub problems: Vec<String>,
    /// What an operator may want to do next.
    pub next: Option<String>,
    /// How far each group is in the shared history.
    pub groups: Vec<SiteGroup>,
}

/// What a site is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum SiteRole {
    /// It waits to meet the other site, or for the upgrade to be finalized.
    New,
    /// It copies the active site's state.
    Filling,
    /// It follows the active site.
    Standby,
    /// It is taking over.
    Promoting,
    /// It serves clients.
    Active,
    /// It is handing over.
    Switching,
    /// It was active, and has lost its lease or met a higher term.
    Fenced,
}

/// The other site.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OtherSite {
    /// Its name.
    pub name: String,
    /// What it is doing.
    pub role: SiteRole,
    /// Its term.
    pub term: u64,
    /// Each of its nodes that this node hears may acknowledge.
    pub serves: bool,
}

/// Whether the arbiter can be counted on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ArbiterState {
    /// None is configured.
    None,
    /// It does not answer.
    Down,
    /// It answers, and has no record of these two sites.
    Unbound,
    /// It votes.
    Up,
}

/// A group's place in the history that both sites share.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SiteGroup {
    /// The group; 0 is control.
    pub id: u32,
    /// Its last entry. The number means the same entry on both sites.
    pub position: u64,
    /// With `hash=true`, where the node has a replica: equal on both sites at the same position.
    pub hash: Option<String>,
}

/// Body of `POST /v1/site/promote`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct PromoteRequest {
    /// The caller vouches that the other site is off, in place of an arbiter.
    pub old_site_is_off: bool,
    /// Only check whether the promotion would begin.
    pub dry_run: bool,
}

/// Body of `POST /v1/site/leave`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct LeaveRequest {
    /// The caller vouches that a standby which cannot be reached will not be promoted.
    pub standby_is_gone: bool,
}

impl SiteRole {
    /// As JSON spells it.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            SiteRole::New => "new",
            SiteRole::Filling => "filling",
            SiteRole::Standby => "standby",
            SiteRole::Promoting => "promoting",
            SiteRole::Active => "active",
            SiteRole::Switching => "switching",
            SiteRole::Fenced => "fenced",
        }
    }
}
