//! What a change record says about a change.
//!
//! Invariants: it names definitions and keys, and no value but the settings and a token's role, so it holds no secret. Users and
//! bans come last: a flood of them cannot hide a new token. Limits: `CHANGE_SUMMARY_BYTES_MAX`.

use std::collections::BTreeSet;

use quorate_api::definitions::Changed;
use quorate_state::definitions::Edit;
use serde_json::{Map, Value};

use crate::admin::definitions::limits::CHANGE_SUMMARY_BYTES_MAX;
use crate::admin::definitions::plan::Base;

const KINDS_BY_WEIGHT: [&str; 10] =
    ["policy", "token", "issuer", "flow", "resource", "grant", "role", "topic", "ban", "user"];

/// A summary such as `changed role sensor (rules); added user bob`.
pub fn of(edits: &[Edit], base: &Base) -> String {
    let mut ordered: Vec<&Edit> = edits.iter().collect();
    ordered.sort_by_key(|(key, _)| KINDS_BY_WEIGHT.iter().position(|kind| *kind == key.kind.as_str()));
    let (mut parts, mut bytes) = (Vec::new(), 0);
    for edit in ordered {
        let part = describe(edit, base);
        bytes += part.len() + "; ".len();
        if bytes > CHANGE_SUMMARY_BYTES_MAX {
            parts.push(format!("{} not listed", edits.len() - parts.len()));
            break;
        }
        parts.push(part);
    }
    parts.join("; ")
}

fn describe(edit: &Edit, base: &Base) -> String {
    let Changed { kind, name, change } = base.changed(edit);
    let name = if name.contains(char::is_control) { format!("{name:?}") } else { name };
    let new: Option<Map<String, Value>> = edit.1.as_ref().and_then(|new| serde_json::from_slice(new).ok());
    let old = base.document(&edit.0);
    let old = old.as_ref().and_then(Value::as_object);
    let keys: BTreeSet<&String> =
        new.iter().flat_map(|new| new.keys().chain(old.into_iter().flat_map(Map::keys))).collect();
    let detail = |key: &String| {
        let value = new.as_ref()?.get(key);
        if value == old.and_then(|old| old.get(key)) {
            return None;
        }
        match (kind.as_str(), key.as_str(), value) {
            ("policy", _, Some(value)) | ("token", "role", Some(value)) => {
                Some(format!("{key} = {}", value.as_str()?))
            }
            ("flow", "paused", None) => Some("resumed".to_owned()),
            ("flow", "ending", None) => Some("no longer ending".to_owned()),
            ("user", "disabled", None) => Some("enabled".to_owned()),
            _ => old.map(|_| key.clone()),
        }
    };
    let details: Vec<String> = keys.into_iter().filter_map(detail).collect();
    if details.is_empty() {
        format!("{change} {kind} {name}")
    } else {
        format!("{change} {kind} {name} ({})", details.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::access::definitions::{Definitions, key};
    use crate::admin::definitions::plan::Request;

    fn edit(kind: &str, name: &str, document: Option<&'static str>) -> Edit {
        (key(kind, name).unwrap(), document.map(Bytes::from))
    }

    fn base(stored: &[Edit]) -> Base {
        let mut base = Base::of(&Definitions::default(), &Request::new(Default::default()));
        base.documents.extend(stored.iter().map(|(key, document)| (key.clone(), document.clone().unwrap())));
        base
    }

    #[test]
    fn summary_names_what_differs_and_no_secret() {
        let stored = [
            edit("policy", "settings", Some(r#"{"mode":"open","denied_v3":"close"}"#)),
            edit("user", "bob", Some(r#"{"disabled":true,"roles":["a"]}"#)),
            edit("user", "eve", Some(r#"{"roles":["a"]}"#)),
        ];
        let edits = [
            edit("ban", "client:a\nb", Some("{}")),
            edit("policy", "settings", Some(r#"{"mode":"report","denied_v3":"close"}"#)),
            edit("token", "ada", Some(r#"{"role":"admin","hash":"marked"}"#)),
            edit("user", "bob", Some(r#"{"credentials":["marked"],"roles":["a"]}"#)),
            edit("user", "eve", None),
        ];
        let expected = "changed policy settings (mode = report); added token ada (role = admin); \
            added ban \"client:a\\nb\"; changed user bob (credentials, enabled); removed user eve";
        assert_eq!(of(&edits, &base(&stored)), expected);
    }

    #[test]
    fn long_summary_counts_what_it_leaves_out() {
        let edits: Vec<Edit> =
            (1000..2000).map(|number| edit("user", &number.to_string(), Some("{}"))).collect();
        let summary = of(&edits, &base(&[]));
        assert!(summary.ends_with("; added user 1119; 880 not listed"), "{summary}");
    }
}
