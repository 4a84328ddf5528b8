//! Every statement that a flow sends to SQL Server.
//!
//! Owns: their text and the quoting of names. Does not: send them, or know values; those are parameters `@P1`, `@P2` and so on.
//! Invariants: a statement without parameters is sent as a plain batch. That matters for `SET`, which would end with the call
//! inside `sp_executesql`, and for transactions, which may neither begin nor end there (error 266).
//!
//! The client library adds two statements for a bulk insert: `SELECT TOP 0 columns FROM table` and
//! `INSERT BULK table (columns) WITH (CHECK_CONSTRAINTS, KEEP_NULLS, FIRE_TRIGGERS)`.

use std::time::Duration;

use super::column::Column;
use super::limits::KEY_BYTES_MAX;
use crate::database::{DEAD_TABLE, POSITION_TABLE, Table};
use crate::value::Kind;

/// The first statement: whether the database takes writes, and its setting for delayed durability.
pub const ROLE: &str = "SELECT CAST(DATABASEPROPERTYEX(DB_NAME(), 'Updateability') AS nvarchar(128)), \
    (SELECT delayed_durability FROM sys.databases WHERE name = DB_NAME())";

/// The setting with which a commit returns before it is on disk, whatever the client asks for.
pub const DURABILITY_FORCED: u8 = 2;

/// The columns of the table whose quoted name is `@P1`. No rows if it is missing, or hidden from the login.
pub const COLUMNS: &str = "SELECT name, TYPE_NAME(system_type_id), max_length, [precision], scale, is_nullable, \
    is_identity, is_computed, default_object_id, collation_name, generated_always_type \
    FROM sys.columns WHERE object_id = OBJECT_ID(@P1) ORDER BY column_id";

/// Each unique index of the table `@P1`, whether it drops duplicates silently or has a filter, and its key columns.
pub const UNIQUE_INDEXES: &str = "SELECT i.name, i.ignore_dup_key, i.has_filter, c.name FROM sys.indexes AS i \
    JOIN sys.index_columns AS k ON k.object_id = i.object_id AND k.index_id = i.index_id \
    JOIN sys.columns AS c ON c.object_id = k.object_id AND c.column_id = k.column_id \
    WHERE i.object_id = OBJECT_ID(@P1) AND i.is_unique = 1 AND k.key_ordinal > 0";

/// Begins the transaction.
pub const BEGIN: &str = "BEGIN TRANSACTION";

/// Marks the place before some rows. A name may be used again; the newest counts.
pub const SAVE: &str = "SAVE TRANSACTION quorate_rows";

/// 1 if the transaction can still commit, 0 if an error has ended it.
pub const STATE: &str = "SELECT XACT_STATE()";

/// Takes back what was written since [`SAVE`].
pub const UNDO: &str = "ROLLBACK TRANSACTION quorate_rows";

/// Commits. It is fully durable unless the database forces delayed durability, which [`ROLE`] finds.
pub const COMMIT: &str = "COMMIT TRANSACTION";

/// Rolls back.
pub const ROLLBACK: &str = "ROLLBACK TRANSACTION";

/// Compares by code point. Under the usual collations `a` and `A` would be one key.
const EXACT: &str = "COLLATE Latin1_General_100_BIN2";

/// Sets what a server's `user options` could have changed. With `XACT_ABORT` every unfit row would end the transaction.
pub fn settings(lock_wait: Duration) -> String {
    format!(
        "SET XACT_ABORT OFF; SET IMPLICIT_TRANSACTIONS OFF; SET NOCOUNT OFF; SET ANSI_WARNINGS ON; \
         SET TEXTSIZE 2147483647; SET TRANSACTION ISOLATION LEVEL READ COMMITTED; SET LOCK_TIMEOUT {}",
        lock_wait.as_millis()
    )
}

/// A name in brackets.
pub fn quote(name: &str) -> String {
    format!("[{}]", name.replace(']', "]]"))
}

/// The quoted names of a flow's three tables.
#[derive(Clone, Debug)]
pub struct Names {
    /// The flow's own table.
    pub rows: String,
    /// The table of positions.
    pub position: String,
    /// The table of dead letters.
    pub dead: String,
}

impl Names {
    /// The names for this flow.
    pub fn of(table: &Table) -> Names {
        let schema = table.schema.as_ref().map(|schema| quote(schema) + ".").unwrap_or_default();
        let name = |name| format!("{schema}{}", quote(name));
        Names { rows: name(&table.name), position: name(POSITION_TABLE), dead: name(DEAD_TABLE) }
    }

    /// Parameter: flow.
    pub fn progress(&self) -> String {
        format!(
            "SELECT history, [partition], epoch, log_index, log_offset, messages, origins FROM {} \
             WHERE flow = @P1 ORDER BY history",
            self.position
        )
    }

    /// Parameters: flow, history, partition, epoch, index, offset, messages, origins. The hints make a second writer wait.
    pub fn add_progress(&self) -> String {
        format!(
            "INSERT INTO {0} (flow, history, [partition], epoch, log_index, log_offset, messages, origins, [at]) \
             SELECT @P1, @P2, @P3, @P4, @P5, @P6, @P7, @P8, SYSUTCDATETIME() WHERE NOT EXISTS \
             (SELECT 1 FROM {0} WITH (UPDLOCK, HOLDLOCK) WHERE flow = @P1 AND history = @P2)",
            self.position
        )
    }

    /// Parameters as for [`Names::add_progress`], then the index and offset that the row must have. It answers with the number
    /// of rows itself, because the counts of the protocol include those of triggers.
    pub fn advance(&self) -> String {
        format!(
            "UPDATE {} SET [partition] = @P3, epoch = @P4, log_index = @P5, log_offset = @P6, messages = @P7, \
             origins = @P8, [at] = SYSUTCDATETIME() WHERE flow = @P1 AND history = @P2 AND epoch <= @P4 \
             AND log_index = @P9 AND log_offset = @P10; SELECT @@ROWCOUNT",
            self.position
        )
    }

    /// Parameters: flow, and the id to begin after.
    pub fn read_dead(&self, most: i32) -> String {
        format!(
            "SELECT TOP ({most}) id, [at], history, log_index, log_offset, topic, qos, retain, properties, payload, \
             received, reason FROM {} WHERE flow = @P1 AND id > @P2 ORDER BY id",
            self.dead
        )
    }

    /// Parameter: flow.
    pub fn count_dead(&self) -> String {
        format!("SELECT COUNT_BIG(*) FROM {} WHERE flow = @P1", self.dead)
    }

    /// Parameters: the first time, and the one behind the last.
    pub fn delete_rows(&self, column: &str) -> String {
        format!("DELETE FROM {} WHERE {1} >= @P1 AND {1} < @P2; SELECT @@ROWCOUNT", self.rows, quote(column))
    }

    /// Parameters: flow, then `count` ids.
    pub fn delete_dead(&self, count: usize) -> String {
        let ids = list((0..count).map(|id| format!("@P{}", id + 2)));
        format!("DELETE FROM {} WHERE flow = @P1 AND id IN ({ids}); SELECT @@ROWCOUNT", self.dead)
    }
}

/// A column of one of the two tables that all flows share: name, type, and the rest of its declaration.
pub type Declared = (&'static str, &'static str, &'static str);

const FLOW: Declared = ("flow", "nvarchar(256)", "COLLATE Latin1_General_100_BIN2 NOT NULL");

/// The table of positions.
pub const POSITION_COLUMNS: [Declared; 9] = [
    FLOW,
    ("history", "nchar(16)", "NOT NULL"),
    ("partition", "bigint", "NOT NULL"),
    ("epoch", "bigint", "NOT NULL"),
    ("log_index", "bigint", "NOT NULL"),
    ("log_offset", "bigint", "NOT NULL"),
    ("messages", "bigint", "NOT NULL"),
    ("origins", "nvarchar(max)", "NOT NULL"),
    ("at", "datetime2(7)", "NOT NULL"),
];

/// How many of [`DEAD_COLUMNS`], at the front, the server fills.
pub const DEAD_COLUMNS_OF_SERVER: usize = 2;

/// The table of dead letters. `properties` is a JSON array of pairs; times are UTC.
pub const DEAD_COLUMNS: [Declared; 13] = [
    ("id", "bigint", "IDENTITY(1, 1) NOT NULL PRIMARY KEY"),
    ("at", "datetime2(7)", "NOT NULL DEFAULT SYSUTCDATETIME()"),
    FLOW,
    ("history", "nchar(16)", "NOT NULL"),
    ("log_index", "bigint", "NULL"),
    ("log_offset", "bigint", "NULL"),
    ("topic", "nvarchar(max)", "NOT NULL"),
    ("qos", "tinyint", "NOT NULL"),
    ("retain", "bit", "NOT NULL"),
    ("properties", "nvarchar(max)", "NOT NULL"),
    ("payload", "varbinary(max)", "NOT NULL"),
    ("received", "datetime2(7)", "NOT NULL"),
    ("reason", "nvarchar(max)", "NOT NULL"),
];

/// Writes `rows` rows, with one parameter for each value. `table` is quoted, and `key` indexes `columns`.
///
/// Each row has a statement of its own. Identities then follow the order of the rows, and of two keys that only the column's
/// collation finds equal the later wins, where `MERGE` would fail.
pub fn write(table: &str, columns: &[&Column], key: &[usize], rows: usize) -> String {
    let names = list(columns.iter().map(|column| quote(&column.name)));
    let row = |row: usize| {
        let parameter = |column: usize| format!("@P{}", row * columns.len() + column + 1);
        let values = list((0..columns.len()).map(parameter));
        let insert = format!("INSERT INTO {table} ({names}) VALUES ({values});");
        if key.is_empty() {
            return insert;
        }
        let pairs = |in_key: bool| -> Vec<String> {
            let chosen = columns.iter().enumerate().filter(|(index, _)| key.contains(index) == in_key);
            let value =
                |index, column| if in_key { comparable(column, parameter(index)) } else { parameter(index) };
            chosen
                .map(|(index, column)| format!("{} = {}", quote(&column.name), value(index, column)))
                .collect()
        };
        let (same, others) = (pairs(true), pairs(false));
        let set = if others.is_empty() { &same } else { &others }.join(", ");
        let same = same.join(" AND ");
        format!("UPDATE {table} WITH (UPDLOCK, HOLDLOCK) SET {set} WHERE {same}; IF @@ROWCOUNT = 0 {insert}")
    };
    (0..rows).map(row).collect::<Vec<_>>().join("\n")
}

/// A parameter as a key is compared with it. Text is sent as Unicode, and against that the server would convert a `varchar`
/// column, scanning and locking the whole table for each row.
fn comparable(column: &Column, parameter: String) -> String {
    let is_plain =
        |name: &&String| name.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '_');
    match (column.type_name.as_str(), column.collation.as_ref().filter(is_plain)) {
        ("char" | "varchar", Some(name)) => {
            format!("CAST({parameter} COLLATE {name} AS {})", column.declared())
        }
        _ => parameter,
    }
}

/// The SQL that makes a flow's three tables, as one batch. It leaves existing tables alone, and expects the schema to exist.
pub fn tables(table: &Table) -> String {
    let names = Names::of(table);
    let key = table.key.iter().filter_map(|index| table.columns.get(*index));
    // The key's text and bytes share what an index can hold, after 17 bytes for each other column of the key.
    let long = key.clone().filter(|(_, kind)| matches!(kind, Kind::Text | Kind::Json | Kind::Bytes)).count();
    let share = KEY_BYTES_MAX.saturating_sub(17 * table.key.len().saturating_sub(long)) / long.max(1);
    let column = |(index, (name, kind)): (usize, &(String, Kind))| {
        let name = quote(name);
        match (table.key.contains(&index), kind) {
            (false, _) => format!("{name} {} NULL", type_of(*kind)),
            (true, Kind::Text | Kind::Json) => format!("{name} nvarchar({}) {EXACT} NOT NULL", share / 2),
            (true, Kind::Bytes) => format!("{name} varbinary({share}) NOT NULL"),
            (true, Kind::Boolean | Kind::Integer | Kind::Float | Kind::Decimal | Kind::Time | Kind::Uuid) => {
                format!("{name} {} NOT NULL", type_of(*kind))
            }
        }
    };
    let mut rows: Vec<String> = table.columns.iter().enumerate().map(column).collect();
    if !table.key.is_empty() {
        rows.push(format!("PRIMARY KEY ({})", list(key.map(|(name, _)| quote(name)))));
    }
    let shared = |columns: &[Declared], constraint: &str| -> Vec<String> {
        let lines = columns.iter().map(|(name, declared, rest)| format!("{} {declared} {rest}", quote(name)));
        lines.chain([constraint.to_owned()]).collect()
    };
    let create = |name: &str, lines: Vec<String>| {
        let (text, lines) = (name.replace('\'', "''"), lines.join(",\n    "));
        format!("IF OBJECT_ID(N'{text}') IS NULL\nCREATE TABLE {name} (\n    {lines}\n);\n")
    };
    [
        create(&names.rows, rows),
        create(&names.position, shared(&POSITION_COLUMNS, "PRIMARY KEY ([flow], [history])")),
        create(&names.dead, shared(&DEAD_COLUMNS, "UNIQUE ([flow], [id])")),
    ]
    .join("\n")
}

fn type_of(kind: Kind) -> &'static str {
    match kind {
        Kind::Boolean => "bit",
        Kind::Integer => "bigint",
        Kind::Float => "float",
        Kind::Decimal => "decimal(38, 12)",
        Kind::Text | Kind::Json => "nvarchar(max)",
        Kind::Bytes => "varbinary(max)",
        Kind::Time => "datetimeoffset(7)",
        Kind::Uuid => "uniqueidentifier",
    }
}

fn list(items: impl Iterator<Item = String>) -> String {
    items.collect::<Vec<_>>().join(", ")
}
