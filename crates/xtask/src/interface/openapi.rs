//! Routes, parameters and JSON fields, read from the `/v1/openapi.json` of a running node.
//!
//! Invariants: each guarantee is an entry of its own, so a compatible change only adds entries. A parameter that becomes
//! required loses its `optional` entry, and a field that may be absent loses its `required` entry.

use std::net::TcpListener;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::process::{Running, get, pause};
use crate::tree::write;

/// Longest wait for the node to answer.
const START_WAIT_MAX: Duration = Duration::from_secs(60);

/// Starts a node without client listeners and fetches its API description.
pub fn fetch(binary: &Path, scratch: &Path) -> Result<Value> {
    let admin = TcpListener::bind("127.0.0.1:0")?.local_addr()?;
    let config = scratch.join("node.toml");
    write(
        &config,
        &format!(
            "listener = []\n[node]\ndata_dir = \"data\"\n[admin]\nbind = \"{admin}\"\n[log]\nlevel = \"error\"\n"
        ),
    )?;
    let mut serve = Command::new(binary);
    serve.args(["serve", "--config"]).arg(config).stdout(Stdio::null());
    let mut node = Running(serve.spawn().context("start a node")?);
    let started = Instant::now();
    loop {
        if let Ok((200, body)) = get(admin.port(), "/v1/openapi.json") {
            return serde_json::from_str(&body).context("parse /v1/openapi.json");
        }
        ensure!(node.0.try_wait()?.is_none(), "the node exited before it served /v1/openapi.json");
        ensure!(started.elapsed() < START_WAIT_MAX, "the node did not serve /v1/openapi.json in time");
        pause();
    }
}

/// The entries of an OpenAPI document.
pub fn entries(document: &Value) -> Vec<String> {
    let mut entries = Vec::new();
    for (path, methods) in members(document, "/paths") {
        for (method, operation) in members(methods, "") {
            route(&format!("route {} {path}", method.to_uppercase()), operation, &mut entries);
        }
    }
    for (name, value) in members(document, "/components/schemas") {
        schema(&format!("field {name}"), value, &mut entries);
    }
    entries
}

fn route(name: &str, operation: &Value, entries: &mut Vec<String>) {
    for parameter in items(&operation["parameters"]) {
        let name = format!("{name} parameter {}", text(&parameter["name"]));
        schema(&name, &parameter["schema"], entries);
        // A URL cannot express null.
        entries.retain(|entry| entry.strip_prefix(&name) != Some(" null"));
        entries.extend((parameter["required"] != true).then(|| format!("{name} optional")));
    }
    let request = operation.get("requestBody").map(|body| ("body", body));
    for (part, body) in members(operation, "/responses").chain(request) {
        entries.push(format!("{name} {part}"));
        for (media_type, content) in members(body, "/content") {
            schema(&format!("{name} {part} {media_type}"), &content["schema"], entries);
        }
    }
}

fn schema(name: &str, value: &Value, entries: &mut Vec<String>) {
    let before = entries.len();
    let types = items(&value["type"]).chain(items(&value["$ref"])).map(text);
    entries.extend(types.map(|kind| format!("{name} {}", kind.trim_start_matches("#/components/schemas/"))));
    entries.extend(items(&value["enum"]).map(|variant| format!("{name} = {variant}")));
    entries.extend(items(&value["required"]).map(|field| format!("{name}.{} required", text(field))));
    for (field, value) in members(value, "/properties") {
        schema(&format!("{name}.{field}"), value, entries);
    }
    let nested = [
        ("oneOf", ""),
        ("anyOf", ""),
        ("allOf", ""),
        ("items", "[]"),
        ("prefixItems", "[]"),
        ("additionalProperties", ".*"),
    ];
    for (keyword, suffix) in nested {
        for value in items(&value[keyword]).filter(|value| value.is_object()) {
            schema(&format!("{name}{suffix}"), value, entries);
        }
    }
    if entries.len() == before {
        entries.push(format!("{name} any"));
    }
}

fn members<'a>(value: &'a Value, pointer: &str) -> impl Iterator<Item = (&'a str, &'a Value)> {
    let object = value.pointer(pointer).and_then(Value::as_object);
    object.into_iter().flatten().map(|(name, value)| (name.as_str(), value))
}

/// The items of an array, or a single value as one item.
fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice).iter().filter(|item| !item.is_null())
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    #[test]
    fn routes_and_fields_are_listed_without_descriptions() {
        let content = json!({"application/json": {"schema": {"$ref": "#/components/schemas/A"}}});
        let document = json!({
            "paths": {"/a": {"get": {
                "parameters": [{"in": "query", "name": "limit", "schema": {"type": ["integer", "null"]}}],
                "responses": {"200": {"description": "words", "content": content}},
            }}},
            "components": {"schemas": {"A": {"required": ["b"], "properties": {
                "b": {"type": ["array", "null"], "items": {"oneOf": [{"enum": ["up"]}]}},
                "c": {"description": "words"},
            }}}},
        });
        let expected = [
            "route GET /a parameter limit integer",
            "route GET /a parameter limit optional",
            "route GET /a 200",
            "route GET /a 200 application/json A",
            "field A.b required",
            "field A.b array",
            "field A.b null",
            "field A.b[] = \"up\"",
            "field A.c any",
        ];
        assert_eq!(super::entries(&document), expected);
    }
}
