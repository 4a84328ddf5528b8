//! The document of a resource, which is the body of `PUT /resources/{id}/mqtt`.
//!
//! Does not: try its templates; that needs its servers, and is done once, before it is stored.

use quorate_api::publisher::Resource;
use serde::Deserialize;
use serde_json::Value;

use crate::access::documents::fields::{Flaw, Read};

/// The kind of these definitions.
pub const KIND: &str = "resource";

/// Reads the name of a resource.
pub fn id(name: &str) -> Result<u64, Flaw> {
    let id = name.parse().ok().filter(|id: &u64| id.to_string() == name);
    id.ok_or_else(|| {
        Flaw::new("the name of a resource is its number", "write it in digits, without leading zeros")
    })
}

/// Reads a document.
pub fn read(document: &Value) -> Read<Resource> {
    let hint = "docs/operations/publisher.md lists the fields";
    Resource::deserialize(document).map_err(|error| Flaw::new(error.to_string(), hint).into())
}
