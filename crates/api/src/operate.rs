//! `/v1/log-level` and `POST /v1/reload`: changes to a running node.
//!
//! Owns: the bodies. Does not: know which keys may change; docs/configuration.md does.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::error::ErrorDetail;

/// Response to `GET` and `PUT /v1/log-level`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LogLevel {
    /// The current setting: a level, or a filter such as `info,quorate_node=debug`.
    pub filter: String,
    /// Seconds until the previous filter is restored; absent when the change has no time limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seconds: Option<u64>,
}

/// Body of `PUT /v1/log-level`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct LogLevelChange {
    /// A level, or a filter.
    pub filter: String,
    /// Duration of the change in seconds, at most a day.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seconds: Option<u64>,
}

/// Response to `POST /v1/reload`: status 200, or 422 when the configuration cannot be used and nothing has changed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Reload {
    /// Keys that took effect. Certificates are always reloaded, and appear as `listeners.NAME.certificate`.
    pub applied: Vec<String>,
    /// Changed keys that take effect at the next start.
    pub needs_restart: Vec<String>,
    /// Changed keys that are ignored, because the cluster keeps its initial values.
    #[serde(default)]
    pub without_effect: Vec<String>,
    /// All configuration errors. If there are any, nothing was applied.
    pub errors: Vec<String>,
    /// The standard error detail; absent when there are no errors.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<ErrorDetail>,
}
