//! `GET /v1/subscriptions`: who subscribes to what.
//!
//! Owns: a page of subscriptions. Does not: list share groups; see `shares`.
//! Limits: as many subscriptions as were asked for, at most 1,000.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Response to `GET /v1/subscriptions`. A page may have fewer subscriptions than requested and still not be the last.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SubscriptionPage {
    /// In byte order of client identifier, then filter.
    pub subscriptions: Vec<Subscription>,
    /// Pass this as `after` for the next page; null at the end.
    #[serde(default)]
    pub next: Option<String>,
    /// Groups that could not be reached; their data is omitted. Includes 0 when the node of a transient session did not
    /// answer.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub incomplete_groups: Vec<u32>,
}

/// A subscription of a session.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Subscription {
    /// Client identifier.
    pub client_id: String,
    /// Topic filter, including `$share/` and the share name for a shared subscription.
    pub filter: String,
    /// Granted QoS.
    pub qos: u8,
    /// The client's own messages are left out.
    pub no_local: bool,
    /// The RETAIN flag is kept as published.
    pub retain_as_published: bool,
    /// Retain Handling: 0 sends retained messages, 1 only for a new subscription, 2 never. Unknown for a transient
    /// session.
    #[serde(default)]
    pub retain_handling: Option<u8>,
    /// Subscription identifier.
    #[serde(default)]
    pub identifier: Option<u32>,
    /// The session outlives its connection, and the subscription with it.
    pub durable: bool,
    /// Name of the node of its connection; null when it has none.
    #[serde(default)]
    pub node: Option<String>,
}
