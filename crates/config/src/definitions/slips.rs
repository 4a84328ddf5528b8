//! Syntax errors in a file of definitions, explained without repeating a secret.
//!
//! Owns: deciding which lines a hint may quote. Does not: recognise slips; `syntax` does, as for a configuration.
//! Invariants: a hint quotes only a heading, a rule, or a line whose key is known to hold no secret. The file may be a password
//! file or a token that was named by mistake.

use super::document::Flaw;
use crate::syntax;

/// Keys whose values are never secret.
const PLAIN_KEYS: [&str; 24] = [
    "backlog",
    "bytes_per_second",
    "client_id",
    "dead_letter",
    "denied_v3",
    "disabled",
    "from",
    "mode",
    "paused",
    "payload_max",
    "qos_max",
    "rate",
    "reason",
    "require",
    "retain",
    "retained",
    "role",
    "roles",
    "rules",
    "table",
    "topics",
    "until",
    "wide",
    "worker",
];

/// The flaw behind an error of the parser.
pub(super) fn explained(text: &str, error: &toml::de::Error) -> Flaw {
    let offset = error.span().map_or(0, |span| span.start);
    let said = error.message().replace('\n', ", ");
    if said.contains("carriage return") {
        let hint = "save the file with Unix (LF) or Windows (CRLF) line endings";
        return Flaw::new(offset, "a line ends in CR alone", hint);
    }
    let start = text.get(..offset).and_then(|before| before.rfind('\n')).map_or(0, |end| end + 1);
    let line = text.get(start..).and_then(|rest| rest.lines().next()).unwrap_or("").trim();
    if line.starts_with('{') && text.trim_start().starts_with('{') {
        return Flaw::new(
            offset,
            "this looks like JSON",
            "write TOML, as docs/operations/definitions.md shows",
        );
    }
    let is_heading = line.starts_with('[');
    let slip = syntax::explained(text, offset, &said);
    let hint = if is_heading && said.contains("duplicate key") {
        "put all its keys below one heading".to_owned()
    } else if is_heading && slip.message.is_none() {
        "write [KIND.NAME], with the name in quotes unless it has only letters, digits, _ and -".to_owned()
    } else if may_be_quoted(line) {
        slip.hint
    } else {
        "write key = \"value\" with straight quotes and plain spaces; comments begin with #".to_owned()
    };
    Flaw::new(offset, slip.message.unwrap_or(said), hint)
}

fn may_be_quoted(line: &str) -> bool {
    let word = line.trim_start_matches(|character: char| !character.is_ascii_alphanumeric());
    let is_rule = word.starts_with("allow ") || word.starts_with("deny ");
    let has_plain_key = line.split_once('=').is_some_and(|(key, _)| PLAIN_KEYS.contains(&key.trim()));
    line.starts_with("```") || line.starts_with('[') && !line.contains('=') || is_rule || has_plain_key
}
