//! The definition of a flow: what the document `[flow.NAME]` may say, and what that means.
//!
//! Owns: reading the document, which arrives as JSON of the same shape as the TOML. Does not: look up secrets, see the table, or use
//! a clock or any input and output.
//! Invariants: every problem is reported at once, with its path. No problem quotes a value. Limits: see [`limits`].
//! See: docs/operations/flow-reference.md.

mod columns;
mod conditions;
mod fields;
pub mod limits;
mod target;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::num::NonZeroU64;

use quorate_codec::{Text, TopicFilter};
use serde_json::Value;

use crate::database::Table;
pub use crate::definition::fields::Problem;
use crate::definition::fields::{Fields, Read, caused, flag, list, problem, suggest, text, word};
use crate::definition::limits::{
    FLOW_CONDITIONS_MAX, FLOW_KEY_COLUMNS_MAX, FLOW_NAME_BYTES_MAX, FLOW_TOPICS_MAX,
};
pub use crate::definition::target::{Engine, Secret, Target};
use crate::map::Mapping;
use crate::map::column::{Column, Missing};
use crate::map::encoding::Encoding;
use crate::map::json::Pointer;
use crate::map::source::Source;

const FROM_EXAMPLE: &str = r#"{ topics = ["plant/+/temp"] }"#;

/// A flow, as its definition describes it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Flow {
    /// Its name.
    pub name: String,
    /// What it subscribes to: at least one filter, and no shared one.
    pub topics: Vec<TopicFilter>,
    /// Whether it also takes what is retained when it begins.
    pub retained: bool,
    /// Where it writes.
    pub target: Target,
    /// Which messages become rows, and how.
    pub mapping: Mapping,
    /// Indices of the key's columns in a row. Empty if rows are only added.
    pub key: Vec<usize>,
    /// The bound on waiting messages.
    pub backlog: Backlog,
    /// Whether messages wait instead of being written.
    pub paused: bool,
    /// Whether it takes no new messages, because it is about to be removed.
    pub ending: bool,
    /// The user whose processes work it; `None` if the nodes do.
    pub worker: Option<String>,
}

/// How many messages may wait for a flow, and what happens then.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Backlog {
    /// `None` for as many as the cluster allows a session. Never `None` with [`Full::Drop`].
    pub messages: Option<NonZeroU64>,
    /// What happens at the bound.
    pub full: Full,
}

/// What happens when a backlog is full.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum Full {
    /// Publishers are refused, and nothing is lost.
    #[default]
    Refuse,
    /// Waiting messages are dropped and counted.
    Drop,
}

impl Flow {
    /// Reads the document of the flow with this name.
    ///
    /// # Errors
    /// Everything that is wrong with the name and the document; at least one problem.
    pub fn read(name: &str, document: &Value) -> Result<Flow, Vec<Problem>> {
        let mut fields = Fields::of(document, "the keys `from`, `to` and `columns`");
        fields.note(&[], check_name(name).err().unwrap_or_default());
        let topics = fields.required("from", FROM_EXAMPLE, from);
        let retained = fields.optional("retained", flag).unwrap_or_default();
        let conditions = fields.optional("where", conditions::read).unwrap_or_default();
        let required = fields.optional("require", |value| list(value, FLOW_CONDITIONS_MAX, pointer));
        let target = fields.required("to", target::EXAMPLE, target::read);
        let columns = fields.required("columns", columns::EXAMPLE, columns::read).unwrap_or_default();
        let key = fields.optional("key", |value| key(value, document)).unwrap_or_default();
        let backlog = fields.optional("backlog", backlog).unwrap_or_default();
        let paused = fields.optional("paused", flag).unwrap_or_default();
        let ending = fields.optional("ending", flag).unwrap_or_default();
        let worker = fields.optional("worker", text).map(str::to_owned);

        let encoding = one_encoding(&columns, &mut fields);
        let mut columns: Vec<Column> = columns.into_iter().map(|(column, _)| column).collect();
        let key = bind_key(&key, &mut columns, &mut fields);
        if target.as_ref().is_some_and(|target| target.engine == Engine::SqlServer) {
            check_case(&columns, &mut fields);
        }
        if let Some(topics) = &topics {
            for column in &columns {
                fields.note(&["columns", &column.name], check_level(&column.source, topics));
            }
            let mut sources: Vec<&Source> = conditions.iter().map(|condition| &condition.source).collect();
            sources.dedup();
            for source in sources {
                fields.note(&["where", &source.to_string()], check_level(source, topics));
            }
        }
        let mapping = Mapping::new(conditions, required.unwrap_or_default(), columns, encoding);
        fields.finish(topics.zip(target).map(|(topics, target)| Flow {
            name: name.to_owned(),
            topics,
            retained,
            target,
            mapping,
            key,
            backlog,
            paused,
            ending,
            worker,
        }))
    }

    /// The table that it writes. The columns are in the order of their names.
    pub fn table(&self) -> Table {
        Table {
            flow: self.name.clone(),
            schema: self.target.schema.clone(),
            name: self.target.table.clone(),
            columns: self.mapping.columns().map(|(name, kind)| (name.to_owned(), kind)).collect(),
            key: self.key.clone(),
        }
    }
}

/// The name becomes part of a client identifier, of topics and of URLs.
fn check_name(name: &str) -> Read<()> {
    let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
    if is_plain && name.starts_with(char::is_alphanumeric) && name.len() <= FLOW_NAME_BYTES_MAX {
        return Ok(());
    }
    let mend = format!(
        "use up to {FLOW_NAME_BYTES_MAX} letters, digits, `-`, `_` and `.`, beginning with a letter or digit"
    );
    Err(problem("the flow's name is not valid", mend))
}

fn from(value: &Value) -> Read<Vec<TopicFilter>> {
    let mut fields = Fields::of(value, FROM_EXAMPLE);
    let topics =
        fields.required("topics", r#"["plant/+/temp"]"#, |value| list(value, FLOW_TOPICS_MAX, filter));
    if topics.as_ref().is_some_and(Vec::is_empty) {
        fields.note(&["topics"], problem("the array is empty", "add a topic filter"));
    }
    fields.finish(topics)
}

fn filter(value: &Value) -> Read<TopicFilter> {
    const MEND: &str = "write a topic filter such as \"plant/+/temp\"";
    let text = Text::parse(text(value)?).map_err(|error| problem(error, MEND))?;
    let filter = TopicFilter::new(text).map_err(|error| problem(error, MEND))?;
    if filter.is_shared() {
        let mend = "remove `$share/GROUP/`; for more throughput, divide the topics among several flows";
        return Err(problem("a shared subscription would not keep the order of messages", mend));
    }
    Ok(filter)
}

fn pointer(value: &Value) -> Read<Pointer> {
    Pointer::parse(text(value)?).map_err(caused)
}

/// Looks at the document's columns, not at those that were read, so that a problem there hides none here.
fn key<'a>(value: &'a Value, document: &Value) -> Read<Vec<&'a str>> {
    let columns = document.get("columns").and_then(Value::as_object);
    let names: Vec<&str> = columns.into_iter().flatten().map(|(name, _)| name.as_str()).collect();
    list(value, FLOW_KEY_COLUMNS_MAX, |value| match text(value)? {
        name if names.is_empty() || names.contains(&name) => Ok(name),
        name => Err(problem("the flow has no such column", suggest(name, "columns", &names))),
    })
}

fn backlog(value: &Value) -> Read<Backlog> {
    let count = |value: &Value| {
        let count = value.as_u64().and_then(NonZeroU64::new);
        count.ok_or_else(|| problem("expected a whole number of at least 1", "write it without quotes"))
    };
    let mut fields = Fields::of(value, r#"{ messages = 1_000_000, full = "refuse" }"#);
    let messages = fields.optional("messages", count);
    let full =
        fields.optional("full", word(&[("refuse", Full::Refuse), ("drop", Full::Drop)])).unwrap_or_default();
    if full == Full::Drop && !fields.has("messages") {
        fields.note(&["full"], problem("dropping needs a bound", "add `messages`"));
    }
    fields.finish(Some(Backlog { messages, full }))
}

fn one_encoding(columns: &[(Column, Option<Encoding>)], fields: &mut Fields<'_>) -> Encoding {
    let mut named = columns.iter().filter_map(|(column, encoding)| Some((&column.name, (*encoding)?)));
    let Some((first, encoding)) = named.next() else { return Encoding::default() };
    for (name, _) in named.filter(|(_, other)| *other != encoding) {
        let what = format!("a payload has one encoding, and column `{first}` names another");
        fields.note(&["columns", name, "encoding"], problem(what, "make them equal"));
    }
    encoding
}

/// Null equals nothing in SQL, so a row with a null in its key would never be replaced.
fn bind_key(key: &[&str], columns: &mut [Column], fields: &mut Fields<'_>) -> Vec<usize> {
    let bind = |name: &&str| {
        let (index, column) = columns.iter_mut().enumerate().find(|(_, column)| column.name == *name)?;
        if column.missing == Missing::Null && column.source == Source::Position {
            column.missing = Missing::Unfit;
        } else if column.missing == Missing::Null {
            let problems = problem(
                "a column of the key cannot be null",
                "remove `optional`, or set a `default` instead",
            );
            fields.note(&["columns", name, "optional"], problems);
        }
        Some(index)
    };
    key.iter().filter_map(bind).collect()
}

fn check_case(columns: &[Column], fields: &mut Fields<'_>) {
    let mut seen = BTreeMap::new();
    for Column { name, .. } in columns {
        if let Some(other) = seen.insert(name.to_lowercase(), name) {
            fields.note(
                &["columns", name],
                problem(format!("to SQL Server this is the same as `{other}`"), "remove one"),
            );
        }
    }
}

fn check_level(source: &Source, topics: &[TopicFilter]) -> Vec<Problem> {
    let reaches =
        |filter: &TopicFilter, level| filter.as_str().ends_with('#') || filter.levels().count() >= level;
    if let Source::Level(level) = *source
        && !topics.iter().any(|filter| reaches(filter, level))
    {
        return problem(format!("no topic of the flow has {level} levels"), "count the levels from 1");
    }
    Vec::new()
}
