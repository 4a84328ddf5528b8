//! `GET /v1/queues` and `GET /v1/slow-consumers`: where messages wait, and for whom.
//!
//! Owns: the longest queues and the slowest consumers of the cluster. Does not: list the queued messages.
//! Limits: at most 100 of each.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Response to `GET /v1/queues`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LongestQueues {
    /// Longest first. Sessions with nothing queued are left out.
    pub queues: Vec<QueueLength>,
    /// Groups that could not be reached; their data is omitted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub incomplete_groups: Vec<u32>,
    /// False when a node did not answer, or could not scan all its data in time.
    #[serde(default)]
    pub complete: bool,
}

/// The queue of a durable session: messages waiting for space in the client's window.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct QueueLength {
    /// Client identifier.
    pub client_id: String,
    /// Queued messages.
    pub messages: u64,
    /// Queued bytes.
    pub bytes: u64,
    /// Age of the oldest queued message; null when unknown.
    #[serde(default)]
    pub oldest_ms: Option<u64>,
    /// The session has a connection.
    pub online: bool,
    /// Name of the connection's node; null when it has none.
    #[serde(default)]
    pub node: Option<String>,
}

/// Response to `GET /v1/slow-consumers`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SlowConsumers {
    /// Largest backlog first.
    pub consumers: Vec<SlowConsumer>,
    /// Groups that could not be reached; their data is omitted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub incomplete_groups: Vec<u32>,
    /// False when a node did not answer, or could not scan all its data in time.
    #[serde(default)]
    pub complete: bool,
}

/// A connected client that is behind in reading or acknowledging its messages.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SlowConsumer {
    /// Client identifier.
    pub client_id: String,
    /// Name of its node.
    #[serde(default)]
    pub node: Option<String>,
    /// Messages sent and not acknowledged; null for a transient session, where only the connection tracks them.
    #[serde(default)]
    pub inflight: Option<u64>,
    /// Maximum number of unacknowledged messages.
    pub inflight_max: u16,
    /// Messages waiting to be sent.
    pub queued: u64,
    /// Age of the oldest unacknowledged message; null when unknown.
    #[serde(default)]
    pub oldest_unacked_ms: Option<u64>,
    /// Messages dropped since the session began (durable) or connected (transient).
    pub dropped: u64,
}
