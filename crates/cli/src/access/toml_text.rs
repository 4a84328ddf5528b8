//! Definitions as the TOML that `quorate apply` reads.
//!
//! Owns: the layout. Invariants: applying the text changes nothing, and it contains no control character but line ends.
//! A user's credentials appear only as a comment, so the text stays valid after a rotation.

use quorate_api::definitions::{Definition, KINDS};
use serde_json::Value;

use super::store;

/// A list that is longer than this gets a line for each item.
const INLINE_COLUMNS: usize = 60;

/// The tables of these definitions, each after an empty line.
pub fn tables(definitions: &[Definition]) -> String {
    let mut ordered: Vec<&Definition> = definitions.iter().collect();
    ordered.sort_by_key(|definition| KINDS.iter().position(|kind| *kind == definition.kind));
    ordered.into_iter().map(|definition| format!("\n{}", table(definition))).collect()
}

/// The table of one definition.
pub fn table(Definition { kind, name, document }: &Definition) -> String {
    let mut text =
        if kind == "policy" { "[policy]\n".to_owned() } else { format!("[{}.{}]\n", key(kind), key(name)) };
    let columns = document.get("columns").filter(|columns| kind == store::FLOW && columns.is_object());
    for (name, value) in members(document).filter(|(name, _)| columns.is_none() || *name != "columns") {
        text.push_str(&match value {
            Value::Array(items) if kind == "user" && name == "credentials" => {
                format!(
                    "# {}, which this file leaves unchanged\n",
                    store::counted(items.len() as u64, "credential")
                )
            }
            Value::Array(items) if items.len() > 1 && inline(value).len() > INLINE_COLUMNS => {
                let lines: String = items.iter().map(|item| format!("  {},\n", inline(item))).collect();
                format!("{} = [\n{lines}]\n", key(name))
            }
            _ => format!("{} = {}\n", key(name), inline(value)),
        });
    }
    // A flow may have hundreds of columns.
    if let Some(columns) = columns {
        text.push_str(&format!("\n[{}.{}.columns]\n", key(kind), key(name)));
        text.extend(members(columns).map(|(name, value)| format!("{} = {}\n", key(name), inline(value))));
    }
    text
}

/// TOML has no null.
fn members(table: &Value) -> impl Iterator<Item = (&String, &Value)> {
    table.as_object().into_iter().flatten().filter(|(_, value)| !value.is_null())
}

fn inline(value: &Value) -> String {
    match value {
        Value::String(text) => quoted(text),
        Value::Array(items) => format!("[{}]", items.iter().map(inline).collect::<Vec<_>>().join(", ")),
        Value::Object(_) => {
            let members = members(value).map(|(name, value)| format!("{} = {}", key(name), inline(value)));
            format!("{{ {} }}", members.collect::<Vec<_>>().join(", "))
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => value.to_string(),
    }
}

fn key(name: &str) -> String {
    let is_bare =
        !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte));
    if is_bare { name.to_owned() } else { quoted(name) }
}

/// The `toml` crate would print line ends and the controls above ASCII as they are.
fn quoted(text: &str) -> String {
    let escaped = text.chars().map(|character| match character {
        '"' | '\\' | '\n' => character.escape_default().to_string(),
        _ if character.is_control() => format!("\\u{:04X}", u32::from(character)),
        _ => character.to_string(),
    });
    format!("\"{}\"", escaped.collect::<String>())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn text_reads_back_as_the_same_documents() {
        let definitions = [
            store::definition("ban", "client:a.\"b\"\u{9b}\x1b", json!({ "reason": "C:\\x\nKöln" })),
            store::definition(
                "flow",
                "a.b",
                json!({
                    "columns": { "password": "topic:1", "t °C": { "from": "json:/t", "default": 0.5 } },
                    "where": { "json:/q": ["good"] },
                    "paused": true,
                }),
            ),
            store::definition("issuer", "corp", json!({ "secrets": [{ "fingerprint": "ab" }], "keys": [] })),
            store::definition("policy", "settings", json!({ "mode": "report" })),
            store::definition(
                "role",
                "a",
                json!({ "rules": vec!["allow publish a/#"; 9], "wide": true, "n": 7 }),
            ),
            store::definition("user", "bob", json!({})),
        ];
        let text = tables(&definitions);
        assert!(text.starts_with("\n[policy]\n"), "{text}");
        assert!(!text.contains(|character: char| character.is_control() && character != '\n'), "{text:?}");
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, text).unwrap();
        let read = quorate_config::definitions::read(&[&file]).unwrap();
        let read =
            read.documents().map(|(kind, name, document)| store::definition(kind, name, document.clone()));
        assert!(read.eq(definitions));
    }

    #[test]
    fn credentials_are_only_counted() {
        let user = store::definition("user", "bob", json!({ "credentials": [{ "id": "1" }] }));
        assert_eq!(table(&user), "[user.bob]\n# 1 credential, which this file leaves unchanged\n");
    }
}
