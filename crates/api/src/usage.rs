//! `GET /v1/publishers` and `GET /v1/retained/usage`: the busiest clients and the largest topic trees.
//!
//! Limits: at most 100 of each.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Response to `GET /v1/publishers`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Publishers {
    /// Ordered by messages sent in the last second, highest first. Idle clients are omitted.
    pub publishers: Vec<Publisher>,
    /// Every node answered.
    pub complete: bool,
}

/// A client that publishes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Publisher {
    /// Client identifier.
    pub client_id: String,
    /// Name of its node.
    pub node: Option<String>,
    /// PUBLISH packets.
    pub messages_per_s: f64,
    /// Bytes of their payloads.
    pub bytes_per_s: f64,
}

/// Response to `GET /v1/retained/usage`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RetainedUsage {
    /// Largest first, by bytes.
    pub topics: Vec<TopicUsage>,
    /// Partitions that could not be reached; their data is omitted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing_partitions: Vec<u32>,
    /// All retained messages were scanned.
    pub complete: bool,
}

/// Retained messages under a topic prefix.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TopicUsage {
    /// Filter that matches these topics.
    pub filter: String,
    /// Retained messages.
    pub messages: u64,
    /// Their bytes, as they are stored.
    pub bytes: u64,
}
