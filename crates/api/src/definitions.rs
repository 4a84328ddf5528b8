//! `/v1/definitions`: what operators define for the whole cluster, and the record of its changes.
//!
//! Owns: the bodies, and the names of the kinds. Does not: know the keys of a document; docs/operations/definitions.md does.
//! Invariants: `Debug` never shows a document, which may hold a password. Times are RFC 3339, in UTC.

use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use crate::error::ErrorDetail;

/// Every kind of definition.
pub const KINDS: [&str; 10] =
    ["policy", "user", "role", "grant", "topic", "ban", "issuer", "token", "flow", "resource"];

/// The name of the only definition of the kind `policy`.
pub const SETTINGS: &str = "settings";

/// What the cluster does with its access rules.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Mode {
    /// Every client may do everything.
    #[default]
    Open,
    /// Nothing is refused; the nodes record what `enforce` would refuse.
    Report,
    /// The rules decide.
    Enforce,
}

/// One definition.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Definition {
    /// `policy`, `user`, `role`, `grant`, `topic`, `ban`, `issuer`, `token`, `flow` or `resource`.
    pub kind: String,
    /// Its name within the kind.
    pub name: String,
    /// Its content. In a change, null removes the definition. Answers never contain a password hash or a token hash.
    #[schema(value_type = Option<Object>)]
    pub document: Value,
}

/// Response to `GET /v1/definitions`, from the answering node's copy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DefinitionPage {
    /// The revision of all definitions; 0 before the first change.
    pub revision: u64,
    /// The mode at that revision.
    pub mode: Mode,
    /// Definitions in byte order of kind, then name.
    pub definitions: Vec<Definition>,
    /// Definitions that the request selects, on all pages.
    #[serde(default)]
    pub total: u64,
    /// Pass this as `after` for the next page; null at the end.
    #[serde(default)]
    pub next: Option<String>,
    /// Stored definitions that this node cannot read. While there are any, its policy admits nobody.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unreadable: Vec<Problem>,
}

/// Body of `POST /v1/definitions`. The cluster takes all of it or nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DefinitionsChange {
    /// Refuses the change with 409 unless this is still the current revision.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
    /// Validates and lists the changes without making them.
    #[serde(default)]
    pub dry_run: bool,
    /// Kinds whose definitions are removed unless `definitions` names them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub prune: Vec<String>,
    /// Definitions to set or remove.
    #[serde(default)]
    pub definitions: Vec<Definition>,
}

/// Response to `POST /v1/definitions`. Unless it was a dry run, every node that serves clients has the change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Applied {
    /// The revision after the change. A dry run, or a request that changes nothing, does not raise it.
    pub revision: u64,
    /// The definitions that differ from before.
    pub changes: Vec<Changed>,
    /// Stored sessions of removed users that were deleted.
    #[serde(default)]
    pub sessions_purged: u64,
    /// Sessions are still being deleted, and are not counted here.
    #[serde(default)]
    pub purging: bool,
    /// Partitions that could not be reached; sessions of removed users may remain there.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing_partitions: Vec<u32>,
}

/// A definition that a change affects.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Changed {
    /// Its kind.
    pub kind: String,
    /// Its name.
    pub name: String,
    /// The effect on it.
    pub change: Change,
}

/// The effect of a change on one definition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Change {
    /// It did not exist before.
    Added,
    /// It has another content.
    Changed,
    /// It no longer exists.
    Removed,
}

/// Body of a refused change: the usual error, with details.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RefusedChange {
    /// The error. Its code is `definitions_invalid` (400) with `problems`, or `revision_missed` (409) with `missed`.
    pub error: ErrorDetail,
    /// The problems, at most 1,000. The message of the error says how many there are.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<Problem>,
    /// The first change after the revision that the request named.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missed: Option<ChangeRecord>,
}

/// Something wrong with a definition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Problem {
    /// Its kind.
    pub kind: String,
    /// Its name, as the request spelled it.
    pub name: String,
    /// The keys that lead to the wrong value, with array positions as decimal numbers from 0: `["rules", "2"]`. Empty for the
    /// name, or the definition as a whole.
    pub path: Vec<String>,
    /// What is wrong.
    pub message: String,
    /// Suggested action.
    pub hint: String,
}

/// Response to `GET /v1/definitions/log`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ChangeLog {
    /// The current revision.
    pub revision: u64,
    /// Changes, newest first.
    pub records: Vec<ChangeRecord>,
    /// Pass this as `before` for older records; null at the end.
    #[serde(default)]
    pub next: Option<u64>,
}

/// The record of one change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ChangeRecord {
    /// The revision that it made.
    pub revision: u64,
    /// When, by the clock of the node that took the request.
    pub at: String,
    /// The name of the token, or how else the caller was admitted.
    pub who: String,
    /// The caller's address, and the node that took the request.
    pub from: String,
    /// A summary, such as `added user bob; changed role sensor`.
    pub what: String,
}

impl fmt::Debug for Definition {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "Definition({} {:?})", self.kind, self.name)
    }
}

impl fmt::Display for Mode {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.pad(match self {
            Mode::Open => "open",
            Mode::Report => "report",
            Mode::Enforce => "enforce",
        })
    }
}

impl fmt::Display for Change {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.pad(match self {
            Change::Added => "added",
            Change::Changed => "changed",
            Change::Removed => "removed",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn definition_without_a_document_is_an_error_and_not_a_removal() {
        assert!(serde_json::from_str::<Definition>(r#"{"kind":"user","name":"bob"}"#).is_err());
    }

    #[test]
    fn debug_output_of_a_definition_hides_its_document() {
        let text = r#"{"kind":"user","name":"bob","document":{"password":"marked"}}"#;
        let definition: Definition = serde_json::from_str(text).unwrap();
        assert_eq!(format!("{definition:?}"), r#"Definition(user "bob")"#);
    }
}
