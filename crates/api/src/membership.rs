//! Cluster members, their removal, and replica moves.
//!
//! Owns: bodies of `/v1/cluster/membership` and `/v1/nodes/{name}/remove`. Does not: decide.
//! Limits: one entry per node and per group.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::cluster::NodeState;
use crate::duty::Blocker;

/// Response to `GET /v1/cluster/membership`: the answering node's view of the control group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Membership {
    /// Cluster name.
    pub cluster: String,
    /// Partitions of the cluster.
    pub partitions: u32,
    /// Target number of voters per partition, given enough nodes.
    pub replication: u32,
    /// Members, ordered by id.
    pub members: Vec<Member>,
    /// Groups whose members differ from their target placement.
    pub moving: Vec<MovingGroup>,
    /// No removal or replica move is pending or in progress.
    pub settled: bool,
}

/// A member and its replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Member {
    /// Identity.
    pub id: u64,
    /// Name.
    pub name: String,
    /// The node's state according to the control group.
    pub state: NodeState,
    /// Zone label; absent when it has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// Address that peers dial; absent on a single node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer: Option<String>,
    /// Partitions with a replica assigned to the node.
    pub placed: u32,
    /// Groups, including control, whose leaders currently report the node as a member.
    pub member_of: u32,
    /// The node's pending removal, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub removal: Option<Removal>,
    /// The reason why the node cannot be removed now; absent when it can, or is being removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub blocker: Option<Blocker>,
}

/// A removal requested by an operator.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Removal {
    /// Milliseconds since the request.
    pub since_ms: u64,
    /// The node that must join before the removal starts; absent once it has started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub successor: Option<String>,
}

/// A group that is moving to other nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MovingGroup {
    /// Group; 0 is control.
    pub group: u32,
    /// Names of the voters; empty when the leader has not reported since the placement changed.
    pub voters: Vec<String>,
    /// Names of the learners, which receive the log and will vote later.
    pub learners: Vec<String>,
    /// Names of the target voters.
    pub wanted: Vec<String>,
}

/// Body of `POST /v1/nodes/{name}/remove`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RemoveRequest {
    /// Check whether the removal is allowed, without changing anything.
    #[serde(default)]
    pub dry_run: bool,
    /// Name of the replacement node. The removal waits until it has joined.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub successor: Option<String>,
}

/// Response to `POST` and `DELETE /v1/nodes/{name}/remove`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RemoveAnswer {
    /// Node name.
    pub node: String,
    /// Its identity.
    pub id: u64,
    /// Nothing was changed.
    pub dry_run: bool,
    /// The node is marked for removal.
    pub leaving: bool,
    /// Partitions that have a replica on it.
    pub placed: u32,
    /// Reasons why the node cannot be removed; only in a dry run.
    #[serde(default)]
    pub blockers: Vec<Blocker>,
}
