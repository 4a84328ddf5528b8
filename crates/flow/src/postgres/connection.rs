//! A flow's connection to the server that takes writes.
//!
//! Owns: the time limit and the wording of every call. Does not: hold SQL; see `backend`, `positions`, `rows` and `dead`.
//! Invariants: after a call that failed for another reason than an unfit row, or whose future was dropped, every call fails.
//! So a transaction that lacks a part is never committed. Limits: `CALL_TIME_MAX`.

use std::fmt;
use std::ops::Range;

use jiff::Timestamp;

use super::backend::Backend;
use super::catalog;
use super::dead::DeadLetters;
use super::dial::Server;
use super::fault::{Fault, bounded};
use super::positions::Positions;
use super::rows::Rows;
use crate::database::{Database, DeadLetter, Progress, StoredLetter, Table, Trouble};
use crate::position::Position;
use crate::value::{Kind, Row};

/// A connection for one flow. Dropping it rolls its transaction back.
pub struct Connection {
    calls: Calls,
    backend: Backend,
    kinds: Vec<Kind>,
    positions: Positions,
    rows: Rows,
    dead: DeadLetters,
}

impl Connection {
    pub(super) async fn new(server: Server, table: &Table) -> Result<Connection, Trouble> {
        let mut calls = Calls { server: server.name.clone(), is_sound: true };
        let mut backend = Backend::new(server, &table.flow);
        let compare = async {
            let entered = backend.enter().await?;
            let layout = catalog::compare(backend.client(), table).await?;
            backend.leave(entered).await?;
            Ok(layout)
        };
        let layout = calls.run("use the flow's tables", compare).await?;
        Ok(Connection {
            calls,
            kinds: layout.columns.iter().map(|column| column.format.kind()).collect(),
            positions: Positions::new(&layout.schema, table.owner()),
            dead: DeadLetters::new(&backend, &layout.schema, &table.flow),
            rows: Rows::new(table, layout),
            backend,
        })
    }

    /// Host and port of the server.
    pub fn server(&self) -> &str {
        &self.calls.server
    }
}

impl fmt::Debug for Connection {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Connection").field("server", &self.server()).finish_non_exhaustive()
    }
}

impl Database for Connection {
    fn kinds(&self) -> &[Kind] {
        &self.kinds
    }

    async fn progress(&mut self) -> Result<Vec<Progress>, Trouble> {
        self.calls.run("read the position", self.positions.read(&mut self.backend)).await
    }

    async fn add_progress(&mut self, progress: &Progress) -> Result<(), Trouble> {
        self.calls.run("add a position", self.positions.add(&mut self.backend, progress)).await
    }

    async fn begin(&mut self) -> Result<(), Trouble> {
        self.calls.run("begin a transaction", async { self.backend.begin() }).await
    }

    async fn advance(&mut self, from: Position, to: &Progress) -> Result<bool, Trouble> {
        self.calls.run("advance the position", self.positions.advance(&mut self.backend, from, to)).await
    }

    async fn write_rows(&mut self, rows: &[Row]) -> Result<(), Trouble> {
        self.calls.run("write rows", self.rows.write(&mut self.backend, rows)).await
    }

    async fn write_dead(&mut self, letters: &[DeadLetter]) -> Result<(), Trouble> {
        self.calls.run("write dead letters", self.dead.write(&mut self.backend, letters)).await
    }

    async fn read_dead(&mut self, after: i64, most: usize) -> Result<Vec<StoredLetter>, Trouble> {
        self.calls.run("read dead letters", self.dead.read(&mut self.backend, after, most)).await
    }

    async fn delete_dead(&mut self, ids: &[i64]) -> Result<u64, Trouble> {
        self.calls.run("delete dead letters", self.dead.delete(&mut self.backend, ids)).await
    }

    async fn delete_rows(&mut self, column: &str, span: Range<Timestamp>) -> Result<u64, Trouble> {
        self.calls.run("delete rows", self.rows.delete(&mut self.backend, column, span)).await
    }

    async fn commit(&mut self) -> Result<(), Trouble> {
        self.calls.run("commit", self.backend.commit()).await
    }

    async fn rollback(&mut self) -> Result<(), Trouble> {
        self.calls.run("roll back", self.backend.rollback()).await
    }
}

struct Calls {
    server: String,
    is_sound: bool,
}

impl Calls {
    async fn run<T>(
        &mut self,
        action: &str,
        work: impl Future<Output = Result<T, Fault>>,
    ) -> Result<T, Trouble> {
        let outcome = if std::mem::take(&mut self.is_sound) {
            bounded(work).await
        } else {
            Err(Fault::passing("an earlier call on this connection failed or was abandoned"))
        };
        self.is_sound = matches!(outcome, Ok(_) | Err(Fault(Trouble::Unfit(_))));
        outcome
            .map_err(|fault| fault.within(format_args!("PostgreSQL at {}: cannot {action}", self.server)).0)
    }
}
