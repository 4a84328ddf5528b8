//! Admin requests that several `cluster` subcommands send.
//!
//! Owns: their paths and encoding. Does not: print the answers.

use std::time::Duration;

use serde::Serialize;

use crate::exit::Outcome;
use crate::http::{self, Method, percent_encoded};

/// POST of a request as JSON.
pub async fn post<T: serde::de::DeserializeOwned>(
    admin: &str,
    path: &str,
    request: &impl Serialize,
) -> Outcome<T> {
    let body = serde_json::to_string(request).map_err(anyhow::Error::from)?;
    http::ask(Method::Post, admin, path, Some(&body)).await
}

pub fn seconds(time: Duration) -> u32 {
    u32::try_from(time.as_secs()).unwrap_or(u32::MAX)
}

pub fn drain_path(node: &str) -> String {
    format!("/v1/nodes/{}/drain", percent_encoded(node))
}

pub fn transfer_path(node: &str) -> String {
    format!("/v1/nodes/{}/transfer", percent_encoded(node))
}
