//! `/v1/retained`: retained messages.
//!
//! Owns: a page of them, one with its payload, the answer to its deletion. Does not: list those below `$SYS`, which each node
//! makes for itself. Limits: a page has at most 1,000 messages.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Response to `GET /v1/retained`. A page may have fewer messages than requested and still not be the last.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RetainedPage {
    /// In byte order of topics.
    pub messages: Vec<RetainedSummary>,
    /// Pass this as `after` for the next page; null at the end.
    #[serde(default)]
    pub next: Option<String>,
    /// Groups that could not be reached; their data is omitted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub incomplete_groups: Vec<u32>,
}

/// A retained message in a list.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RetainedSummary {
    /// Topic.
    pub topic: String,
    /// QoS it was published with.
    pub qos: u8,
    /// Bytes of its payload.
    pub payload_bytes: u64,
    /// Seconds until it expires; null for never.
    #[serde(default)]
    pub expiry_s: Option<u32>,
    /// Seconds since it was published; absent when the node with the replica does not report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub age_s: Option<u64>,
    /// Position in its partition's log, which changes when the message is replaced; absent like `age_s`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log_index: Option<u64>,
}

/// Response to `DELETE /v1/retained`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RetainedDeletedPage {
    /// Number of retained messages deleted on a quorum.
    pub deleted: u64,
    /// Pass this as `after` for the next page; null at the end.
    #[serde(default)]
    pub next: Option<String>,
    /// Groups that could not be reached; their messages were not deleted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub incomplete_groups: Vec<u32>,
}

/// Response to `GET /v1/retained/message`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RetainedMessage {
    /// Topic.
    pub topic: String,
    /// QoS it was published with.
    pub qos: u8,
    /// Payload in Base64 with padding.
    pub payload_base64: String,
    /// Bytes of the payload.
    pub payload_bytes: u64,
    /// Content Type; null when the publisher gave none.
    #[serde(default)]
    pub content_type: Option<String>,
    /// User Properties in order: name and value.
    pub user_properties: Vec<(String, String)>,
    /// Seconds until it expires; null for never.
    #[serde(default)]
    pub expiry_s: Option<u32>,
}

/// Response to `DELETE /v1/retained/message`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RetainedDeleted {
    /// Topic.
    pub topic: String,
    /// The topic had a retained message.
    pub existed: bool,
}
