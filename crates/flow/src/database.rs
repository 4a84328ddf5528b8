//! What a flow needs of a database: the few statements from which `writer` builds its transaction.
//!
//! Owns: the trait, what passes through it, and the three kinds of trouble. Does not: retry, halve a batch or decide what is a
//! repeat; those are the same for every database, and in `writer`.
//! Invariants: every call ends within a bound of its implementation, even if the server is silent.

use std::ops::Range;

use jiff::Timestamp;

use crate::message::Message;
use crate::origin::Origins;
use crate::position::{History, Position};
use crate::value::{Kind, Row};

/// The table of positions, in the schema of the flow's table. Its primary key is (flow, history).
pub const POSITION_TABLE: &str = "quorate_position";

/// The table of dead letters, in the schema of the flow's table.
pub const DEAD_TABLE: &str = "quorate_dead";

/// Where a flow writes. Names are plain, without quotes; the database's client quotes them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Table {
    /// The flow's name.
    pub flow: String,
    /// For a replay: the name under which its position is stored. Its dead letters are the flow's.
    pub replay: Option<String>,
    /// `None` for the login's default.
    pub schema: Option<String>,
    /// The table's name.
    pub name: String,
    /// The columns that the flow fills, each with the kind that its definition names or suggests.
    pub columns: Vec<(String, Kind)>,
    /// Indices into `columns`. With a key a row replaces the one that has the same.
    pub key: Vec<usize>,
}

impl Table {
    /// The name in [`POSITION_TABLE`].
    pub fn owner(&self) -> &str {
        self.replay.as_deref().unwrap_or(&self.flow)
    }
}

/// A row of [`POSITION_TABLE`]: how far a flow has written one history.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Progress {
    /// The history.
    pub history: History,
    /// The home partition of the flow's session.
    pub partition: u32,
    /// The epoch of the connection that wrote last.
    pub epoch: u64,
    /// The last message that is a row or a dead letter.
    pub position: Position,
    /// How many messages with a position have been written.
    pub messages: u64,
    /// The last origins among them, and among those of the histories that promotions have ended.
    pub origins: Origins,
}

/// A row of [`DEAD_TABLE`]: a message that could not become a row, whole, so that it can be tried again.
#[derive(Clone, PartialEq, Debug)]
pub struct DeadLetter {
    /// The history of the message's position.
    pub history: History,
    /// The message.
    pub message: Message,
    /// Why, in words. At most `limits::REASON_BYTES_MAX`, and without NUL.
    pub reason: String,
}

/// A dead letter as the database holds it.
#[derive(Clone, PartialEq, Debug)]
pub struct StoredLetter {
    /// Given by the database; it grows.
    pub id: i64,
    /// When it was written.
    pub at: Timestamp,
    /// The letter.
    pub letter: DeadLetter,
}

/// What a database holds of a flow.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Inspection {
    /// One entry for each history.
    pub progress: Vec<Progress>,
    /// How many dead letters the flow has.
    pub dead_letters: u64,
    /// Host and port of the server that answered.
    pub server: String,
    /// Whether that server was reached through the replica's connection string.
    pub is_replica: bool,
}

/// Why a call failed. The text says what, where and what to do, and holds no password.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Trouble {
    /// It passes by itself: a lost connection, a failover, a deadlock. The connection is not used again.
    #[error("{0}")]
    Passing(String),
    /// Somebody has to act: a table is missing, the login is refused. The connection is not used again.
    #[error("{0}")]
    Lasting(String),
    /// One of the rows does not fit. Only [`Database::write_rows`] says this, and the transaction goes on without any of them.
    #[error("{0}")]
    Unfit(String),
}

/// A server, or a set of them of which one takes writes.
pub trait Connector {
    /// A connection.
    type Database: Database;

    /// Resolves the names anew, connects to the server that takes writes, and compares the three tables with what the flow needs.
    fn connect(&self, table: &Table) -> impl Future<Output = Result<Self::Database, Trouble>> + Send;
}

/// A connection for one flow. Dropping it rolls its transaction back.
pub trait Database: Send {
    /// The kind of each of [`Table::columns`], as the table has it.
    fn kinds(&self) -> &[Kind];

    /// The flow's rows of [`POSITION_TABLE`], as committed. Outside a transaction.
    fn progress(&mut self) -> impl Future<Output = Result<Vec<Progress>, Trouble>> + Send;

    /// Adds and commits a row, unless the flow has one for that history. Outside a transaction.
    fn add_progress(&mut self, progress: &Progress) -> impl Future<Output = Result<(), Trouble>> + Send;

    /// Begins a transaction whose commit is durable when it returns.
    fn begin(&mut self) -> impl Future<Output = Result<(), Trouble>> + Send;

    /// Replaces the row of `to.history` with `to` if its position is `from` and its epoch at most `to.epoch`, and says whether it did.
    /// The row stays locked until the transaction ends.
    fn advance(
        &mut self,
        from: Position,
        to: &Progress,
    ) -> impl Future<Output = Result<bool, Trouble>> + Send;

    /// Writes all of the rows in order, or none of them. With a key, no two of them have the same, and a row that the table
    /// already has is replaced. Deferred constraints are checked here, not at the commit.
    fn write_rows(&mut self, rows: &[Row]) -> impl Future<Output = Result<(), Trouble>> + Send;

    /// Writes dead letters in order. Any message fits.
    fn write_dead(&mut self, letters: &[DeadLetter]) -> impl Future<Output = Result<(), Trouble>> + Send;

    /// Up to `most` of the flow's dead letters with an id above `after`, oldest first. Inside or outside a transaction.
    fn read_dead(
        &mut self,
        after: i64,
        most: usize,
    ) -> impl Future<Output = Result<Vec<StoredLetter>, Trouble>> + Send;

    /// Deletes these dead letters of the flow, and says how many of them there were.
    fn delete_dead(&mut self, ids: &[i64]) -> impl Future<Output = Result<u64, Trouble>> + Send;

    /// Deletes the rows whose time in this column is in a span, and says how many there were. Nothing else is part of its transaction.
    fn delete_rows(
        &mut self,
        column: &str,
        span: Range<Timestamp>,
    ) -> impl Future<Output = Result<u64, Trouble>> + Send;

    /// Commits. After an error the outcome is unknown, and only [`Database::progress`] of a new connection tells it.
    fn commit(&mut self) -> impl Future<Output = Result<(), Trouble>> + Send;

    /// Rolls the transaction back.
    fn rollback(&mut self) -> impl Future<Output = Result<(), Trouble>> + Send;
}
