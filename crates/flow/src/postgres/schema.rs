//! The three tables of a flow: their names in SQL, and the statements that create them.
//!
//! Owns: quoting, and the columns of the two tables that all flows share. Does not: talk to a server.

use crate::database::{DEAD_TABLE, POSITION_TABLE, Table};
use crate::value::Kind;

/// A column of one of the shared tables: name, type, and the rest of its definition.
pub(super) type OwnColumn = (&'static str, &'static str, &'static str);

pub(super) const POSITION_COLUMNS: &[OwnColumn] = &[
    ("flow", "text", " NOT NULL"),
    ("history", "text", " NOT NULL"),
    ("partition", "bigint", " NOT NULL"),
    ("epoch", "bigint", " NOT NULL"),
    ("log_index", "bigint", " NOT NULL"),
    ("log_offset", "bigint", " NOT NULL"),
    ("messages", "bigint", " NOT NULL"),
    ("origins", "text", " NOT NULL DEFAULT ''"),
    ("at", "timestamp with time zone", " NOT NULL DEFAULT now()"),
];

/// `properties` is not `jsonb`, which refuses characters that the database's encoding lacks even when they are escaped.
pub(super) const DEAD_COLUMNS: &[OwnColumn] = &[
    ("id", "bigint", " GENERATED ALWAYS AS IDENTITY"),
    ("flow", "text", " NOT NULL"),
    ("history", "text", " NOT NULL"),
    ("log_index", "bigint", ""),
    ("log_offset", "bigint", ""),
    ("topic", "text", " NOT NULL"),
    ("qos", "smallint", " NOT NULL"),
    ("retain", "boolean", " NOT NULL"),
    ("properties", "json", " NOT NULL"),
    ("payload", "bytea", " NOT NULL"),
    ("received", "timestamp with time zone", " NOT NULL"),
    ("reason", "text", " NOT NULL"),
    ("at", "timestamp with time zone", " NOT NULL DEFAULT now()"),
];

/// The SQL that creates the flow's table, the table of positions and the table of dead letters. It can be run repeatedly.
pub fn tables(table: &Table) -> String {
    let create = |name: &str, lines: Vec<String>| {
        let name = qualified(table.schema.as_deref(), name);
        format!("CREATE TABLE IF NOT EXISTS {name} (\n    {}\n);\n", lines.join(",\n    "))
    };
    let own = |columns: &[OwnColumn], key: &str| {
        let lines = columns.iter().map(|(name, sql_type, rest)| format!("{name} {sql_type}{rest}"));
        lines.chain([format!("PRIMARY KEY ({key})")]).collect()
    };
    let columns = table.columns.iter().map(|(name, kind)| format!("{} {}", quoted(name), sql_type(*kind)));
    let key = (!table.key.is_empty()).then(|| format!("PRIMARY KEY ({})", quoted_list(key_names(table))));
    // CREATE SCHEMA IF NOT EXISTS needs the right to create schemas even if this one exists.
    let schema = table.schema.as_deref().map(|schema| {
        let name = quoted(schema);
        let block = format!(
            "BEGIN IF to_regnamespace({}) IS NULL THEN CREATE SCHEMA {name}; END IF; END",
            literal(&name)
        );
        let mut tag = "$$".to_owned();
        while block.contains(&tag) {
            tag.insert(1, 'q');
        }
        format!("DO {tag} {block} {tag};\n")
    });
    let tables = [
        create(&table.name, columns.chain(key).collect()),
        create(POSITION_TABLE, own(POSITION_COLUMNS, "flow, history")),
        create(DEAD_TABLE, own(DEAD_COLUMNS, "flow, id")),
    ];
    schema.into_iter().chain(tables).collect::<Vec<_>>().join("\n")
}

pub(super) fn key_names(table: &Table) -> Vec<&str> {
    table.key.iter().filter_map(|index| table.columns.get(*index)).map(|(name, _)| name.as_str()).collect()
}

pub(super) fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

pub(super) fn quoted_list<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    names.into_iter().map(quoted).collect::<Vec<_>>().join(", ")
}

pub(super) fn qualified(schema: Option<&str>, name: &str) -> String {
    schema.map_or_else(|| quoted(name), |schema| format!("{}.{}", quoted(schema), quoted(name)))
}

/// A name from the flow's definition as a string constant, whatever `standard_conforming_strings` is. Never for a message's text.
pub(super) fn literal(text: &str) -> String {
    format!("E'{}'", text.replace('\\', "\\\\").replace('\'', "''"))
}

fn sql_type(kind: Kind) -> &'static str {
    match kind {
        Kind::Boolean => "boolean",
        Kind::Integer => "bigint",
        Kind::Float => "double precision",
        Kind::Decimal => "numeric",
        Kind::Text => "text",
        Kind::Bytes => "bytea",
        Kind::Time => "timestamp with time zone",
        Kind::Json => "jsonb",
        Kind::Uuid => "uuid",
    }
}
