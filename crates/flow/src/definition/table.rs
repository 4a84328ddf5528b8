//! The keys of a flow that writes a table: `to`, `columns`, `key`, `where` and `require`.
//!
//! Owns: how they must fit together. Does not: read a single column or condition.

use std::collections::BTreeMap;

use quorate_codec::TopicFilter;
use serde_json::Value;

use crate::database::Table;
use crate::definition::archive::Archive;
use crate::definition::fields::{Fields, Problem, Read, caused, list, problem, suggest, text};
use crate::definition::limits::{FLOW_CONDITIONS_MAX, FLOW_KEY_COLUMNS_MAX};
use crate::definition::target::{self, Engine, Target};
use crate::definition::{columns, conditions};
use crate::map::Mapping;
use crate::map::column::{Column, Missing};
use crate::map::encoding::Encoding;
use crate::map::json::Pointer;
use crate::map::source::Source;

/// What a flow writes, and where.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TableFlow {
    /// The flow's name.
    pub name: String,
    /// Where it writes.
    pub target: Target,
    /// Which messages become rows, and how.
    pub mapping: Mapping,
    /// Indices of the key's columns in a row. Empty if rows are only added.
    pub key: Vec<usize>,
}

impl TableFlow {
    /// The table that it writes. The columns are in the order of their names.
    pub fn table(&self) -> Table {
        Table {
            flow: self.name.clone(),
            replay: None,
            schema: self.target.schema.clone(),
            name: self.target.table.clone(),
            columns: self.mapping.columns().map(|(name, kind)| (name.to_owned(), kind)).collect(),
            key: self.key.clone(),
        }
    }

    /// Rows are deleted by their time, and only while the archive has their messages.
    pub(super) fn check_keep(&self, archive: Option<&Archive>) -> Vec<Problem> {
        let Some(keep_s) = self.target.keep_s else { return Vec::new() };
        match archive {
            None => problem("rows are deleted only if they are archived", "add `archive`"),
            Some(archive) if archive.keep_s.is_some_and(|archive_s| archive_s < keep_s) => {
                problem("it is longer than the archive's `keep`", "shorten this one, or lengthen that")
            }
            Some(_) if self.mapping.received_column().is_none() => {
                problem("no column tells the age of a row", "add one, such as `at = \"received\"`")
            }
            Some(_) => Vec::new(),
        }
    }
}

/// Reads these keys of a flow's document. `topics` is `None` if those are wrong.
pub fn read(
    name: &str,
    document: &Value,
    topics: Option<&[TopicFilter]>,
    fields: &mut Fields<'_>,
) -> Option<TableFlow> {
    let conditions = fields.optional("where", conditions::read).unwrap_or_default();
    let required = fields.optional("require", |value| list(value, FLOW_CONDITIONS_MAX, pointer));
    let target = fields.required("to", target::EXAMPLE, target::read);
    let columns = fields.required("columns", columns::EXAMPLE, columns::read).unwrap_or_default();
    let key = fields.optional("key", |value| key(value, document)).unwrap_or_default();

    let encoding = one_encoding(&columns, fields);
    let mut columns: Vec<Column> = columns.into_iter().map(|(column, _)| column).collect();
    let key = bind_key(&key, &mut columns, fields);
    if target.as_ref().is_some_and(|target| target.engine == Engine::SqlServer) {
        check_case(&columns, fields);
    }
    if let Some(topics) = topics {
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
    Some(TableFlow { name: name.to_owned(), target: target?, mapping, key })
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
