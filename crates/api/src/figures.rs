//! `GET /v1/figures`: the traffic of each node, for dashboards.
//!
//! Owns: the figures and their units. Does not: keep a history.
//! Invariants: figures of other nodes are the latest they reported; unknown values are omitted. The total is the sum
//! over the nodes that are in the answer, and the highest of their latencies.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Response to `GET /v1/figures`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct FigurePage {
    /// Unix time in milliseconds.
    pub at_ms: u64,
    /// Figures by node, ordered by name. Nodes that have not reported recently are omitted.
    pub nodes: Vec<NodeFigures>,
    /// Totals over these nodes.
    pub total: Figures,
}

/// Figures of one node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct NodeFigures {
    /// Its name.
    pub node: String,
    /// Age of the figures in milliseconds; 0 for the answering node.
    pub age_ms: u64,
    /// The figures.
    #[serde(flatten)]
    pub figures: Figures,
}

/// Traffic and stored data. Rates are averaged over a few seconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Figures {
    /// Client connections.
    pub connections: u64,
    /// Sessions that the node's groups hold, connected or not.
    pub sessions: u64,
    /// PUBLISH packets from clients.
    pub messages_in_per_s: f64,
    /// PUBLISH packets to clients.
    pub messages_out_per_s: f64,
    /// Bytes from clients.
    pub bytes_in_per_s: f64,
    /// Bytes to clients.
    pub bytes_out_per_s: f64,
    /// Median commit latency of QoS 1 and 2 publishes; absent when there were none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub publish_latency_p50_us: Option<u64>,
    /// 99th percentile of the same latency.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub publish_latency_p99_us: Option<u64>,
    /// Messages queued in sessions of the node's groups.
    pub queued_messages: u64,
    /// Retained messages of the node's groups.
    pub retained: u64,
    /// Messages dropped.
    pub dropped_per_s: f64,
}
