//! Flows that write nothing, for the alerts and the panels of flows.
//!
//! Owns: their definitions and their messages. Does not: start a database.

use anyhow::{Result, ensure};
use quorate_tests::{Cluster, access, raw};
use serde_json::json;

/// Their names, which are also their topics and what they do when they are full.
const NAMES: [&str; 2] = ["drop", "refuse"];

/// Messages that fill a backlog.
const BACKLOG_MESSAGES: u16 = 2;

/// Defines one flow that stops for lack of its variable, and one whose worker nobody starts.
pub fn define(cluster: &Cluster) -> Result<()> {
    let [stopped, mut unworked] = NAMES.map(|name| {
        json!({
            "from": { "topics": [name] },
            "to": { "postgres": "env:TELEMETRY_UNSET_URL", "table": name },
            "columns": { "body": "payload" },
            "backlog": { "messages": BACKLOG_MESSAGES, "full": name },
        })
    });
    unworked["worker"] = json!("absent");
    let change = access::change(&[
        ("user", "absent", json!({})),
        ("flow", NAMES[0], stopped),
        ("flow", NAMES[1], unworked),
    ]);
    let (status, body) = cluster.request(0, "POST", "/v1/definitions", &change.to_string())?;
    ensure!(status == 200, "define the flows: {status} {body}");
    Ok(())
}

/// Publishes more to each flow than its backlog holds, and waits for the answers, whatever they are.
pub fn overfill(cluster: &Cluster) -> Result<()> {
    let (mut publisher, _) = raw::Raw::connect(cluster.node(0).mqtt_port, &raw::Connect::transient("flows"))?;
    for topic in NAMES {
        for packet_id in 1..=BACKLOG_MESSAGES + 1 {
            publisher.send(&raw::publish_bytes(topic, b"x", false, Some(packet_id)))?;
            ensure!(publisher.read()?.is_some(), "the node closed the connection of the publisher");
        }
    }
    Ok(())
}

/// Removes the flows with their backlogs.
pub fn remove(cluster: &Cluster) -> Result<()> {
    for name in NAMES {
        let (status, body) = cluster.request(0, "DELETE", &format!("/v1/flows/{name}?drop=true"), "{}")?;
        ensure!(status == 200, "remove the flow {name}: {status} {body}");
    }
    Ok(())
}
