//! Writes a batch of rows under a savepoint: by COPY, or by one INSERT where COPY cannot do it, as with a key.
//!
//! Owns: those statements and their pipelining. Does not: begin or end the transaction.
//! Invariants: after `Unfit` the transaction is as it was before the call. No batch is accepted or called unfit unless the table
//! still has the columns it was encoded for: binary COPY would store an integer's bits in a column that has become a float.
//! Limits: `COPY_CHUNK_BYTES`.

use std::ops::Range;

use jiff::Timestamp;
use std::pin::pin;

use bytes::Bytes;
use futures_util::SinkExt;
use futures_util::future::{join, join3};
use tokio_postgres::error::SqlState;
use tokio_postgres::types::Type;
use tokio_postgres::{Error, SimpleQueryMessage};

use super::backend::Backend;
use super::catalog::Layout;
use super::encode::{self, Array, Column};
use super::fault::{Fault, unfit};
use super::limits::COPY_CHUNK_BYTES;
use super::schema::{key_names, qualified, quoted, quoted_list};
use crate::database::{Table, Trouble};
use crate::value::Row;

/// Constraints are deferred during the statement, since a trigger may rely on that, and checked right after it.
const BEFORE: &str = "SAVEPOINT quorate_rows; SET CONSTRAINTS ALL DEFERRED";
const AFTER: &str = "SET CONSTRAINTS ALL IMMEDIATE; RELEASE quorate_rows";
const UNDO: &str = "ROLLBACK TO quorate_rows; RELEASE quorate_rows";

/// The flow's table.
pub(super) struct Rows {
    /// Quoted.
    name: String,
    layout: Layout,
    uses_copy: bool,
    statement: String,
    /// `AFTER`, then `Layout::unchanged`.
    after: String,
}

/// The answer to `Rows::after`, or the error that leaves the savepoint to roll back to.
type Outcome = Result<Vec<SimpleQueryMessage>, Error>;

impl Rows {
    pub fn new(table: &Table, layout: Layout) -> Rows {
        let name = qualified(Some(&layout.schema), &table.name);
        let key = key_names(table);
        let uses_copy = layout.takes_copy && key.is_empty();
        let statement = if uses_copy {
            format!("COPY {name} ({}) FROM STDIN (FORMAT binary)", names(&layout.columns))
        } else {
            insert(&name, &layout.columns) + &on_conflict(&layout.columns, &key)
        };
        Rows { after: format!("{AFTER}; {}", layout.unchanged), name, layout, uses_copy, statement }
    }

    /// A column without a zone holds UTC, and ignores the zone of these times.
    pub async fn delete(
        &self,
        backend: &mut Backend,
        column: &str,
        span: Range<Timestamp>,
    ) -> Result<u64, Fault> {
        let (table, column, Range { start, end }) = (&self.name, quoted(column), span);
        backend
            .count(&format!("DELETE FROM {table} WHERE {column} >= '{start}' AND {column} < '{end}'"))
            .await
    }

    pub async fn write(&self, backend: &mut Backend, rows: &[Row]) -> Result<(), Fault> {
        if rows.is_empty() {
            return Ok(());
        }
        backend.open().await?;
        let outcome = if self.uses_copy {
            match encode::copy_stream(&self.layout.columns, rows) {
                Ok(stream) => self.copy(backend, stream).await?,
                Err(reason) => return self.refuse(backend, reason).await,
            }
        } else {
            match encode::arrays(&self.layout.columns, rows) {
                Ok(arrays) => self.insert(backend, arrays).await?,
                Err(reason) => return self.refuse(backend, reason).await,
            }
        };
        let error = match outcome {
            Ok(answer) if matches!(answer.last(), Some(SimpleQueryMessage::CommandComplete(1))) => {
                return Ok(());
            }
            Ok(_) => return Err(changed()),
            Err(error) => error,
        };
        // The first error is the cause, if the connection has failed too.
        let Ok(unchanged) = backend.count(&format!("{UNDO}; {}", self.layout.unchanged)).await else {
            return Err(
                unfit(&error).map_or_else(|| error.into(), |_| Fault::passing("the connection failed"))
            );
        };
        if unchanged == 0 {
            return Err(changed());
        }
        if error.code() == Some(&SqlState::LOCK_NOT_AVAILABLE) {
            backend.end_stalled().await?;
        }
        Err(unfit(&error).map_or_else(|| error.into(), |reason| Fault(Trouble::Unfit(reason))))
    }

    /// Three round trips.
    async fn copy(&self, backend: &Backend, mut stream: Bytes) -> Result<Outcome, Fault> {
        let client = backend.client();
        // The library can only COPY through a named statement. Dropping it closes it within this transaction.
        let (before, statement) = join(client.batch_execute(BEFORE), client.prepare(&self.statement)).await;
        before?;
        let statement = statement?;
        // An error here must end the connection: the library then gets one answer more than it expects.
        let sink = client.copy_in(&statement).await?;
        drop(statement);
        let send = async move {
            let mut sink = pin!(sink);
            while !stream.is_empty() {
                sink.feed(stream.split_to(stream.len().min(COPY_CHUNK_BYTES))).await?;
            }
            sink.finish().await
        };
        let (sent, after) = join(send, client.simple_query(&self.after)).await;
        Ok(sent.and(after))
    }

    /// One round trip. The library sends requests in the order in which they are first polled.
    async fn insert(&self, backend: &Backend, arrays: Vec<(Array, Type)>) -> Result<Outcome, Fault> {
        let client = backend.client();
        let insert = execute(backend, &self.statement, &arrays);
        let (before, inserted, after) =
            join3(client.batch_execute(BEFORE), insert, client.simple_query(&self.after)).await;
        before?;
        Ok(inserted.and(after))
    }

    /// Reports a value that could not be encoded, unless its column has been widened since.
    async fn refuse(&self, backend: &mut Backend, reason: String) -> Result<(), Fault> {
        let is_unchanged = backend.count(&self.layout.unchanged).await? == 1;
        Err(if is_unchanged { Fault(Trouble::Unfit(reason)) } else { changed() })
    }
}

/// An INSERT that takes `encode::arrays`. It casts only to enums and the like: a cast to `varchar(n)` would cut text short.
pub(super) fn insert(table: &str, columns: &[Column]) -> String {
    let value = |(column, number): (&Column, usize)| match &column.cast {
        Some(cast) => format!("unnest(${number})::{cast}"),
        None => format!("unnest(${number})"),
    };
    let values: Vec<_> = columns.iter().zip(1..).map(value).collect();
    format!("INSERT INTO {table} ({}) SELECT {}", names(columns), values.join(", "))
}

/// Runs an [`insert`].
pub(super) async fn execute(backend: &Backend, insert: &str, arrays: &[(Array, Type)]) -> Result<u64, Error> {
    let parameters: Vec<_> = arrays.iter().map(|(array, sql_type)| (array as _, sql_type.clone())).collect();
    backend.client().execute_typed(insert, &parameters).await
}

fn on_conflict(columns: &[Column], key: &[&str]) -> String {
    if key.is_empty() {
        return String::new();
    }
    let others = columns.iter().filter(|column| !key.contains(&column.name.as_str()));
    let updates: Vec<_> = others.map(|column| format!("{0} = excluded.{0}", quoted(&column.name))).collect();
    let action =
        if updates.is_empty() { "NOTHING".to_owned() } else { format!("UPDATE SET {}", updates.join(", ")) };
    format!(" ON CONFLICT ({}) DO {action}", quoted_list(key.iter().copied()))
}

fn names(columns: &[Column]) -> String {
    quoted_list(columns.iter().map(|column| column.name.as_str()))
}

fn changed() -> Fault {
    Fault::passing("the table's columns have changed; the next connection reads them again")
}
