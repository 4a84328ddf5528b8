//! The key `publisher`, which makes a bridge to an MQTT broker carry the events of resources instead of topics.
//!
//! See: docs/operations/publisher.md.

use serde_json::Value;

use crate::definition::fields::{Fields, Read, list, problem, text};
use crate::definition::limits::FLOW_CONDITIONS_MAX;
use crate::publisher::is_field;

const NAME_PREFIX: &str = "server-";

/// What a publisher has beside its remote.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Publisher {
    /// The number of its server, from the name of its flow.
    pub id: u64,
    /// A name for people.
    pub name: String,
    /// Variables that no template may send.
    pub forbidden_fields: Vec<String>,
    /// Whether it tries MQTT 3.1.1 when the broker refuses 5.
    pub falls_back: bool,
    /// When the server was added.
    pub created_at: Option<String>,
    /// When it was last changed.
    pub updated_at: Option<String>,
}

/// The name of the flow that serves a server.
pub fn flow_name(id: u64) -> String {
    format!("{NAME_PREFIX}{id}")
}

/// The server that a flow of this name would serve.
pub fn server_id(flow: &str) -> Option<u64> {
    flow.strip_prefix(NAME_PREFIX)?.parse().ok().filter(|id| flow_name(*id) == flow)
}

/// Reads the key of the flow with this name and document, and notes the keys that do not go with it.
pub(super) fn read(flow: &str, document: &Value, fields: &mut Fields<'_>) -> Option<Publisher> {
    let id = server_id(flow);
    if id.is_none() {
        fields.note(
            &[],
            problem(
                "a publisher's flow is named after its server",
                "call it `server-1`, or with another number",
            ),
        );
    }
    let drops = document.pointer("/backlog/full").is_some_and(|full| full == "drop");
    if drops {
        fields.note(
            &["backlog", "full"],
            problem("a publisher never drops the newest event", "remove the key"),
        );
    }
    for key in ["archive", "retained"] {
        if fields.has(key) {
            fields.note(&[key], problem("a publisher takes no messages of clients", "remove the key"));
        }
    }
    let owned = |value| text(value).map(str::to_owned);
    fields.required("publisher", "", |value| {
        let mut fields = Fields::of(value, r#"{ name = "workshop" }"#);
        let name = fields.required("name", "\"workshop\"", owned);
        let forbidden_fields =
            fields.optional("forbidden_fields", |value| list(value, FLOW_CONDITIONS_MAX, field));
        let (created_at, updated_at) =
            (fields.optional("created_at", owned), fields.optional("updated_at", owned));
        fields.finish(name.map(|name| Publisher {
            id: id.unwrap_or_default(),
            name,
            forbidden_fields: forbidden_fields.unwrap_or_default(),
            falls_back: document.pointer("/remote/version").is_none(),
            created_at,
            updated_at,
        }))
    })
}

fn field(value: &Value) -> Read<String> {
    let name = text(value)?;
    if !is_field(name) {
        return Err(problem(
            "templates have no such variable",
            "write \"name\", \"user\", or a field such as \"user.name\"",
        ));
    }
    Ok(name.to_owned())
}
