//! Taking nodes out of service, moving leadership, and the level of the cluster.
//!
//! Owns: bodies of `/v1/nodes/{name}/drain`, `/v1/nodes/{name}/transfer`, `/v1/cluster/level`, `/v1/cluster/finalize`.
//! Does not: decide. Limits: at most one entry per node and per group.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The duty that an operator assigns to a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Duty {
    /// Full service.
    #[default]
    Full,
    /// Serves clients but leads no groups.
    Follow,
    /// Out of service.
    Drain,
}

/// Response to `GET` and `DELETE /v1/nodes/{name}/drain`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DrainState {
    /// Node name.
    pub node: String,
    /// The duty that an operator has assigned to the node.
    pub duty: Duty,
    /// The node is out of service.
    pub draining: bool,
    /// Grace period for client connections in seconds, from when the node learned of the drain.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grace_s: Option<u32>,
    /// Milliseconds since the duty changed.
    pub since_ms: u64,
    /// Client connections it holds; `None` when another node answers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub connections: Option<u64>,
    /// Groups that it leads.
    pub leads: Vec<u32>,
    /// The node has no client connections and leads no group. `None` when another node answers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quiescent: Option<bool>,
}

/// Body of `POST /v1/nodes/{name}/drain`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DrainRequest {
    /// Report the plan without changing anything.
    #[serde(default)]
    pub dry_run: bool,
    /// Grace period for client connections in seconds; at most 3600.
    #[serde(default)]
    pub grace_s: u32,
}

/// Response to `POST /v1/nodes/{name}/drain`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DrainAnswer {
    /// Node name.
    pub node: String,
    /// The node is now out of service.
    pub draining: bool,
    /// Nothing was changed.
    pub dry_run: bool,
    /// The effects of draining the node now.
    pub would: DrainPlan,
    /// Reasons why the node cannot be drained; empty when it can.
    pub blockers: Vec<Blocker>,
}

/// The effects of draining a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DrainPlan {
    /// Client connections that must move to another node; `None` when another node answers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub connections: Option<u64>,
    /// Groups that it leads.
    pub leads: Vec<u32>,
    /// The new leaders of those groups.
    pub targets: Vec<Handover>,
}

/// A group and the node that leads it afterwards.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Handover {
    /// Group.
    pub group: u32,
    /// Node name; `None` when no other node can lead the group.
    pub to: Option<String>,
}

/// A condition that prevents an operation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Blocker {
    /// Short stable name in snake_case.
    pub code: String,
    /// Description of the condition.
    pub message: String,
    /// Suggested action.
    pub hint: String,
}

/// Body of `POST /v1/nodes/{name}/transfer`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TransferRequest {
    /// Report the plan without changing anything.
    #[serde(default)]
    pub dry_run: bool,
}

/// Response to `POST /v1/nodes/{name}/transfer`: sent when the node leads no group, or on timeout.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TransferAnswer {
    /// Node name.
    pub node: String,
    /// Nothing was changed.
    pub dry_run: bool,
    /// Groups that moved, or would move in a dry run, with their new leaders.
    pub moved: Vec<Handover>,
    /// Groups that the node still leads, with the reasons.
    pub left: Vec<LeftGroup>,
}

/// A group whose leadership did not move.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LeftGroup {
    /// Group.
    pub group: u32,
    /// The reason why leadership did not move.
    pub reason: String,
}

/// Response to `GET /v1/cluster/level` and `POST /v1/cluster/finalize`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LevelState {
    /// Level in use.
    pub level: u32,
    /// The highest level that each node supports.
    pub supported: Vec<NodeLevel>,
    /// The level can be raised.
    pub can_finalize: bool,
    /// Reasons why the level cannot be raised; empty when it can.
    pub blockers: Vec<Blocker>,
}

/// The level that a node's program supports.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NodeLevel {
    /// Node name.
    pub node: String,
    /// Version of its program.
    pub version: String,
    /// Highest supported level.
    pub level: u32,
}
