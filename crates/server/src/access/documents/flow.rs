//! The document of a flow, and the sessions that it asks for.
//!
//! Does not: know the keys; `quorate_flow::definition` does.
//! Invariants: a document without `paused` keeps the stored value, so applying a file never resumes a flow by accident. A sealed
//! password is never shown, and what is shown for it keeps the stored one.

use quorate_codec::{Text, TopicFilter};
use quorate_flow::definition::limits::FLOW_DOCUMENT_BYTES_MAX;
use quorate_flow::definition::mqtt::SEALED;
use quorate_flow::definition::{Bridge, Flow, Full, Problem};
use quorate_flow::letter;
use quorate_node::client::FlowEntry;
use quorate_state::flow::{CLIENT_ID_PREFIX, DEAD_LETTERS_SUFFIX, FlowBacklog, FlowKind, FlowTerms};
use serde_json::Value;

use crate::access::documents::fields::{Flaw, Read};
use crate::access::documents::subject::plain;

/// The kind of these definitions.
pub const KIND: &str = "flow";

const PASSWORD: &str = "/remote/password";

/// A flow with its document.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FlowDefinition {
    /// What it means.
    pub flow: Flow,
    /// What is stored.
    pub document: Value,
    /// What a worker's connection needs.
    pub entry: FlowEntry,
    /// For a bridge: what the connection that reads its dead letters needs.
    pub dead_entry: Option<FlowEntry>,
}

/// The client identifier of a flow's session.
pub fn client_id(name: &str) -> Text {
    Text::parse(&format!("{CLIENT_ID_PREFIX}{name}")).unwrap_or_default()
}

/// The name of the session that keeps a bridge's dead letters. No flow can have it.
pub fn dead_name(name: &str) -> String {
    format!("{name}{DEAD_LETTERS_SUFFIX}")
}

/// The names of a flow's sessions.
pub fn session_names(flow: &Flow) -> impl Iterator<Item = String> + use<> {
    [flow.name.clone()].into_iter().chain(flow.bridge().map(|_| dead_name(&flow.name)))
}

/// Reads a document that replaces `stored`.
pub fn read(name: &str, document: &Value, stored: Option<&Value>) -> Read<FlowDefinition> {
    let mut document = document.clone();
    if let Some(table) = document.as_object_mut() {
        if let Some(paused) = stored.and_then(|stored| stored.get("paused")) {
            table.entry("paused").or_insert_with(|| paused.clone());
        }
        table.retain(|key, value| {
            !(matches!(key.as_str(), "paused" | "ending") && *value == Value::Bool(false))
        });
    }
    if let Some(password) = document.pointer_mut(PASSWORD).filter(|password| **password == SEALED) {
        let Some(kept) = stored.and_then(|stored| stored.pointer(PASSWORD)).filter(|kept| is_sealed(kept))
        else {
            let hint = "write \"env:NAME\" or \"file:PATH\", or remove the key and save the password with PUT /mqtt/servers/ID";
            return Err(Flaw::new("the cluster has no sealed password to keep", hint)
                .under("password")
                .under("remote")
                .into());
        };
        password.clone_from(kept);
    }
    document.sort_all_objects();
    let flow =
        Flow::read(name, &document).map_err(|problems| problems.into_iter().map(flaw).collect::<Vec<_>>())?;
    if let Some(Err(flaw)) = flow.worker.as_deref().map(plain) {
        return Err(Flaw { path: vec!["worker".to_owned()], ..flaw }.into());
    }
    let json = document.to_string();
    if json.len() > FLOW_DOCUMENT_BYTES_MAX {
        let message = format!("the definition is longer than {FLOW_DOCUMENT_BYTES_MAX} bytes");
        return Err(Flaw::new(message, "divide the topics or columns among several flows").into());
    }
    let json = Text::parse(&json).map_err(|error| Flaw::new(error.to_string(), "remove that character"))?;
    let dead_entry = flow.bridge().map(|_| FlowEntry {
        document: json.clone(),
        publishes: retry_filter(&flow).into_iter().collect(),
        ..FlowEntry::default()
    });
    Ok(FlowDefinition { entry: entry(&flow, json), dead_entry, flow, document })
}

/// A stored document without its sealed password.
pub fn shown(document: &Value) -> Value {
    let mut document = document.clone();
    if let Some(password) = document.pointer_mut(PASSWORD).filter(|password| is_sealed(password)) {
        *password = SEALED.into();
    }
    document
}

/// What a flow asks of its session.
pub fn terms(flow: &Flow) -> FlowTerms {
    let topics = flow.topics.iter().filter(|_| !flow.ending).cloned();
    FlowTerms {
        filters: topics.chain(retry_filter(flow)).collect(),
        retained: flow.retained,
        backlog: FlowBacklog {
            messages_max: flow.backlog.messages.map(u64::from),
            drops: flow.backlog.full == Full::Drop,
        },
        kind: match (flow.bridge(), flow.publisher()) {
            (None, _) => FlowKind::Table,
            (Some(bridge), None) => FlowKind::Bridge { exactly_once: bridge.is_exactly_once() },
            // It takes no more events, and sends those that it has.
            (_, Some(_)) if flow.ending => FlowKind::Bridge { exactly_once: true },
            (_, Some(_)) => FlowKind::Publisher,
        },
    }
}

/// What a bridge asks of the session of its dead letters. An ending bridge still makes some.
pub fn dead_terms(flow: &Flow) -> FlowTerms {
    FlowTerms { filters: filter(&letter::topic(&flow.name)).into_iter().collect(), ..FlowTerms::default() }
}

fn entry(flow: &Flow, document: Text) -> FlowEntry {
    let mut entry =
        FlowEntry { document, worker: flow.worker.as_deref().map(Box::from), ..FlowEntry::default() };
    if let Some(bridge) = flow.bridge() {
        entry.publishes = bridge.inbound_filters();
        entry.publishes.extend(filter(&letter::topic(&flow.name)));
        if let Bridge::Mqtt(mqtt) = bridge {
            (entry.is_mqtt_bridge, entry.replaces) =
                (mqtt.publisher.is_none(), mqtt.replaces.as_deref().map(Box::from));
        }
    }
    entry
}

/// Where a bridge takes dead letters back, unless it is ending. At a publisher, one would follow the event that it was given up for.
fn retry_filter(flow: &Flow) -> Option<TopicFilter> {
    flow.bridge()
        .filter(|_| !flow.ending && flow.publisher().is_none())
        .and_then(|_| filter(&letter::retry_topic(&flow.name)))
}

fn is_sealed(password: &Value) -> bool {
    password.as_str().is_some_and(|text| text.starts_with(SEALED))
}

fn filter(topic: &str) -> Option<TopicFilter> {
    TopicFilter::new(Text::parse(topic).ok()?).ok()
}

/// A flow's problems end in their advice.
fn flaw(Problem { path, message }: Problem) -> Flaw {
    let (message, hint) = message.split_once("; ").unwrap_or((&message, "correct the definition"));
    Flaw { path, ..Flaw::new(message, hint) }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn document(more: Value) -> Value {
        let mut document = json!({
            "from": { "topics": ["plant/#"] },
            "to": { "postgres": "env:DATABASE_URL", "table": "readings" },
            "columns": { "line": "topic:2" },
        });
        document.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        document
    }

    #[test]
    fn file_keeps_a_flow_paused_and_calls_its_removal_off() {
        let stored = read("f", &document(json!({ "paused": true, "ending": true })), None).unwrap();
        assert!(terms(&stored.flow).filters.is_empty());
        let applied = read("f", &document(json!({})), Some(&stored.document)).unwrap();
        assert_eq!((applied.flow.paused, terms(&applied.flow).filters.len()), (true, 1));
        let resumed = read("f", &document(json!({ "paused": false })), Some(&applied.document)).unwrap();
        assert_eq!(resumed, read("f", &document(json!({})), None).unwrap());
    }

    #[test]
    fn bridge_takes_dead_letters_back_until_it_ends() {
        let texts = |filters: &[TopicFilter]| {
            filters.iter().map(|filter| filter.as_str().to_owned()).collect::<Vec<_>>()
        };
        let mut document = json!({
            "remote": { "mqtt": "tcp://hq", "replaces": "*.plant" },
            "topics": [{ "filter": "a/#", "direction": "out", "qos": 2 }, { "filter": "b", "direction": "in" }],
        });
        let FlowDefinition { flow, entry, dead_entry, .. } = read("f", &document, None).unwrap();
        assert_eq!(texts(&terms(&flow).filters), ["a/#", "$retry/f"]);
        assert_eq!(terms(&flow).kind, FlowKind::Bridge { exactly_once: true });
        assert_eq!(texts(&entry.publishes), ["b", "dead/f"]);
        assert_eq!((entry.is_mqtt_bridge, entry.replaces.as_deref()), (true, Some("*.plant")));
        assert_eq!(texts(&dead_entry.unwrap().publishes), ["$retry/f"]);
        document["ending"] = json!(true);
        let FlowDefinition { flow, dead_entry, .. } = read("f", &document, None).unwrap();
        assert!(terms(&flow).filters.is_empty() && dead_entry.unwrap().publishes.is_empty());
        assert_eq!(texts(&dead_terms(&flow).filters), ["dead/f"]);
    }

    #[test]
    fn sealed_password_is_not_shown_and_survives_what_was_shown() {
        let stored = json!({ "remote": { "mqtt": "tcp://h", "password": "sealed:marked" }, "publisher": { "name": "a" } });
        let shown = shown(&stored);
        assert!(!shown.to_string().contains("marked"));
        assert_eq!(read("server-1", &shown, Some(&stored)).unwrap().document, stored);
        assert_eq!(read("server-1", &shown, None).unwrap_err()[0].path, ["remote", "password"]);
    }

    #[test]
    fn problem_has_its_place_and_its_advice() {
        let flaws = read("f", &document(json!({ "retaind": true })), None).unwrap_err();
        assert_eq!(
            (&flaws[0].path[..], flaws[0].hint.as_str()),
            (&["retaind".to_owned()][..], "did you mean `retained`?")
        );
        assert_eq!(read("f", &document(json!({ "worker": "" })), None).unwrap_err()[0].path, ["worker"]);
    }
}
