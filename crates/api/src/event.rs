//! `GET /v1/events`: recent events on a node.
//!
//! Owns: the page of events. Does not: list the kinds; see docs/operations/observe.md.
//! Limits: a node keeps its last 1,024 events, a page has at most 1,000.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Response to `GET /v1/events`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct EventPage {
    /// Events, oldest first.
    pub events: Vec<Event>,
    /// Pass this as `after` to continue. Always present, because more events may follow.
    pub next: u64,
    /// Number of events since `after` that the node no longer has.
    pub missed: u64,
}

/// Something that happened on the answering node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Event {
    /// Sequence number; increases across restarts too.
    pub seq: u64,
    /// Unix time in milliseconds.
    pub at_ms: u64,
    /// Short stable name in snake_case, such as `lease_lost`.
    pub kind: String,
    /// Name of the other node involved.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// The group involved.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<u32>,
    /// The client involved.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_id: Option<String>,
    /// A description for people.
    pub text: String,
}
