//! `POST /v1/tokens` and `GET /v1/whoami`: named tokens for the admin listener.
//!
//! Owns: the bodies, and the roles. Does not: list or remove tokens; they are definitions of the kind `token`.
//! Invariants: no `Debug` output contains a token.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The kind of definition under which tokens are stored.
pub const TOKEN_KIND: &str = "token";

/// What a caller may do at the admin listener. From `viewer` on, each role includes the ones before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum AdminRole {
    /// Posts the events of resources, and nothing else. An operator may post them too.
    Events,
    /// Reads state, metrics and definitions, but no payloads.
    Viewer,
    /// Also drains nodes, moves leadership, kicks clients, purges sessions and reads payloads.
    Operator,
    /// Also changes definitions, membership and cluster settings, and takes backups.
    Admin,
}

impl AdminRole {
    /// Whether this role may do what another one may.
    pub fn includes(self, other: AdminRole) -> bool {
        self >= other && (self, other) != (AdminRole::Viewer, AdminRole::Events)
    }

    /// The role as documents and commands spell it.
    pub fn as_str(self) -> &'static str {
        match self {
            AdminRole::Events => "events",
            AdminRole::Viewer => "viewer",
            AdminRole::Operator => "operator",
            AdminRole::Admin => "admin",
        }
    }
}

impl fmt::Display for AdminRole {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.pad(self.as_str())
    }
}

impl FromStr for AdminRole {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<AdminRole, &'static str> {
        let roles = [AdminRole::Events, AdminRole::Viewer, AdminRole::Operator, AdminRole::Admin];
        roles
            .into_iter()
            .find(|role| role.as_str() == text)
            .ok_or("the role must be viewer, operator, admin or events")
    }
}

/// Body of `POST /v1/tokens`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TokenRequest {
    /// Who holds the token. Change records and logs show this name.
    pub name: String,
    /// What the holder may do.
    pub role: AdminRole,
    /// When the token expires (RFC 3339); absent for never.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<String>,
    /// Whether an existing token of this name is replaced. Otherwise the answer is 409.
    #[serde(default)]
    pub replace: bool,
}

/// Response to `POST /v1/tokens`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NewToken {
    /// The token. The cluster stores only its hash, so it cannot be shown again.
    pub token: String,
    /// The revision of the definitions that added it.
    pub revision: u64,
}

impl fmt::Debug for NewToken {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("NewToken").field("revision", &self.revision).finish_non_exhaustive()
    }
}

/// Response to `GET /v1/whoami`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WhoAmI {
    /// The token's name; `(token_file)` for a token from `admin.token_file`; `(anonymous)` without a token.
    pub name: String,
    /// What the caller may do.
    pub role: AdminRole,
    /// Whether the caller presented a valid token.
    pub by_token: bool,
    /// The cluster's access mode: `open`, `report` or `enforce`.
    pub mode: String,
    /// When the token expires (RFC 3339); absent for never.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<String>,
}
