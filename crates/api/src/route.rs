//! `GET /v1/route`: the recipients of a message on a topic.
//!
//! Owns: the answer. Does not: publish anything.
//! Invariants: uses the answering node's current routes; each node knows its own connections only.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::diagnosis::Diagnosis;

/// Response to `GET /v1/route`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RouteExplanation {
    /// Name of the answering node.
    pub node: String,
    /// The topic name.
    pub topic: String,
    /// The partition that keeps the retained message of the topic.
    pub retained_partition: u32,
    /// Partitions whose durable sessions or share groups get QoS 1 and 2 messages.
    pub partitions: Vec<u32>,
    /// Other nodes with connections that receive messages directly.
    pub nodes: Vec<String>,
    /// Other nodes with connections that receive only QoS 0 messages directly.
    pub nodes_qos0: Vec<String>,
    /// Connections of the answering node that have a matching subscription.
    pub connections: u64,
    /// Share groups that match.
    pub shares: Vec<String>,
    /// A summary of the routing.
    pub findings: Vec<Diagnosis>,
}
