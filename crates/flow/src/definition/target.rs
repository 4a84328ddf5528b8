//! The key `to`: the database and the table.
//!
//! Owns: how a connection is named. Does not: look it up.
//! Invariants: a definition never holds a connection string, and no problem quotes one.

use serde_json::Value;

use crate::database::{DEAD_TABLE, POSITION_TABLE};
use crate::definition::fields::{Fields, Read, both, identifier, problem, seconds, text};
use crate::secret::Secret;

/// An example of the key's value.
pub const EXAMPLE: &str = r#"{ postgres = "env:DATABASE_URL", table = "readings" }"#;

/// Where a flow writes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Target {
    /// The kind of database.
    pub engine: Engine,
    /// The connection to the server that takes writes.
    pub primary: Secret,
    /// The connection to a replica, for reading.
    pub replica: Option<Secret>,
    /// `None` for the login's default.
    pub schema: Option<String>,
    /// The table's name.
    pub table: String,
    /// The age from which `prune` deletes rows.
    pub keep_s: Option<u32>,
}

/// A kind of database.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Engine {
    /// PostgreSQL.
    Postgres,
    /// Microsoft SQL Server.
    SqlServer,
}

/// Reads the value of `to`.
pub fn read(value: &Value) -> Read<Target> {
    let mut fields = Fields::of(value, EXAMPLE);
    let postgres = fields.optional("postgres", secret).map(|primary| (Engine::Postgres, primary));
    let mssql = fields.optional("mssql", secret).map(|primary| (Engine::SqlServer, primary));
    match (fields.has("postgres"), fields.has("mssql")) {
        (true, true) => fields.note(&[], problem("a flow has one database", "remove `postgres` or `mssql`")),
        (false, false) if value.is_object() => {
            fields.note(
                &[],
                problem("the database is missing", "add `postgres = \"env:NAME\"` or `mssql = \"env:NAME\"`"),
            );
        }
        _ => {}
    }
    let replica = fields.optional("replica", secret);
    let table = fields.required("table", "\"readings\"", table);
    let keep_s = fields.optional("keep", seconds("36500d"));
    let target = postgres.or(mssql).zip(table);
    fields.finish(target.map(|((engine, primary), (schema, table))| Target {
        engine,
        primary,
        replica,
        schema,
        table,
        keep_s,
    }))
}

/// Reads the name of a secret.
pub fn secret(value: &Value) -> Read<Secret> {
    let is_variable = |name: &str| {
        name.starts_with(|first: char| !first.is_ascii_digit())
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
    };
    // Every form of connection string has one of these two.
    let is_path = |path: &str| !path.is_empty() && !path.contains("://") && !path.contains('=');
    match text(value)?.split_once(':') {
        Some(("env", name)) if is_variable(name) => Ok(Secret::Env(name.to_owned())),
        Some(("env", _)) => Err(problem(
            "this is not the name of an environment variable",
            "write letters, digits and underscores, as in \"env:DATABASE_URL\"",
        )),
        Some(("file", path)) if is_path(path) => Ok(Secret::File(path.into())),
        _ => Err(problem(
            "a definition is stored and shown, so it only names a secret",
            "put the value in an environment variable or a file, and write \"env:NAME\" or \"file:PATH\"",
        )),
    }
}

fn table(value: &Value) -> Read<(Option<String>, String)> {
    let (schema, table) = match text(value)?.split('.').collect::<Vec<_>>().as_slice() {
        [table] => (None, identifier(table)?),
        [schema, table] => {
            both(identifier(schema).map(Some), identifier(table)).map_err(|mut problems| {
                problems.dedup();
                problems
            })?
        }
        _ => {
            let mend = "write \"table\" or \"schema.table\": the connection names the database";
            return Err(problem("the name has more than one dot", mend));
        }
    };
    if [POSITION_TABLE, DEAD_TABLE].iter().any(|own| table.eq_ignore_ascii_case(own)) {
        return Err(problem("flows keep their own records in this table", "choose another"));
    }
    Ok((schema, table))
}
