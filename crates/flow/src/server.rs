//! The database that a flow's definition names, of whichever kind.
//!
//! Owns: reading its connection strings, and the choice between the clients. Does not: speak to a database.
//! Invariants: an error names where a connection string is, never what it says.

use std::ops::Range;

use jiff::Timestamp;

use crate::database::{Connector, Database, DeadLetter, Inspection, Progress, StoredLetter, Table, Trouble};
use crate::definition::{Engine, Secret, Target};
use crate::position::{History, Position};
use crate::value::{Kind, Row};
use crate::{mssql, postgres};

/// A flow's database.
#[derive(Clone, Debug)]
pub enum Server {
    /// PostgreSQL.
    Postgres(Box<postgres::Postgres>),
    /// SQL Server.
    SqlServer(Box<mssql::SqlServer>),
}

/// A connection to it.
pub enum Connection {
    /// PostgreSQL.
    Postgres(Box<<postgres::Postgres as Connector>::Database>),
    /// SQL Server.
    SqlServer(Box<mssql::Connection>),
}

/// The same call, whichever client it is.
macro_rules! either {
    ($value:expr, $client:ident => $call:expr) => {
        match $value {
            Self::Postgres($client) => $call,
            Self::SqlServer($client) => $call,
        }
    };
}

/// The SQL that makes a flow's three tables.
pub fn tables(engine: Engine, table: &Table) -> String {
    match engine {
        Engine::Postgres => postgres::tables(table),
        Engine::SqlServer => mssql::tables(table),
    }
}

impl Server {
    /// Reads the connection strings from the environment or from their files. It connects to nothing.
    ///
    /// # Errors
    /// [`Trouble::Lasting`] if one is missing or invalid.
    pub fn open(target: &Target) -> Result<Server, Trouble> {
        let primary = read(&target.primary)?;
        if primary.is_empty() {
            return Err(Trouble::Lasting(format!(
                "{} is empty; put the connection string there",
                target.primary
            )));
        }
        // A deployment without a replica often leaves its variable empty.
        let replica = target.replica.as_ref().map(read).transpose()?.filter(|text| !text.is_empty());
        Ok(match target.engine {
            Engine::Postgres => {
                Server::Postgres(Box::new(postgres::Postgres::new(&primary, replica.as_deref())?))
            }
            Engine::SqlServer => {
                Server::SqlServer(Box::new(mssql::SqlServer::new(&primary, replica.as_deref())?))
            }
        })
    }

    /// Reads the flow's progress and counts its dead letters: on the replica if that has reached `at_least`, else on the primary.
    ///
    /// # Errors
    /// The primary's trouble.
    pub async fn inspect(
        &self,
        table: &Table,
        at_least: Option<(History, Position)>,
    ) -> Result<Inspection, Trouble> {
        either!(self, client => client.inspect(table, at_least).await)
    }

    /// How the table on the replica differs. A replica of PostgreSQL is a physical copy, and cannot.
    ///
    /// # Errors
    /// Either server cannot be read.
    pub async fn compare_replica(&self, table: &Table) -> Result<Vec<String>, Trouble> {
        match self {
            Server::Postgres(_) => Ok(Vec::new()),
            Server::SqlServer(client) => client.compare_replica(table).await,
        }
    }
}

impl Connector for Server {
    type Database = Connection;

    async fn connect(&self, table: &Table) -> Result<Connection, Trouble> {
        Ok(match self {
            Server::Postgres(client) => Connection::Postgres(Box::new(client.connect(table).await?)),
            Server::SqlServer(client) => Connection::SqlServer(Box::new(client.connect(table).await?)),
        })
    }
}

impl Database for Connection {
    fn kinds(&self) -> &[Kind] {
        either!(self, client => client.kinds())
    }

    async fn progress(&mut self) -> Result<Vec<Progress>, Trouble> {
        either!(self, client => client.progress().await)
    }

    async fn add_progress(&mut self, progress: &Progress) -> Result<(), Trouble> {
        either!(self, client => client.add_progress(progress).await)
    }

    async fn begin(&mut self) -> Result<(), Trouble> {
        either!(self, client => client.begin().await)
    }

    async fn advance(&mut self, from: Position, to: &Progress) -> Result<bool, Trouble> {
        either!(self, client => client.advance(from, to).await)
    }

    async fn write_rows(&mut self, rows: &[Row]) -> Result<(), Trouble> {
        either!(self, client => client.write_rows(rows).await)
    }

    async fn write_dead(&mut self, letters: &[DeadLetter]) -> Result<(), Trouble> {
        either!(self, client => client.write_dead(letters).await)
    }

    async fn read_dead(&mut self, after: i64, most: usize) -> Result<Vec<StoredLetter>, Trouble> {
        either!(self, client => client.read_dead(after, most).await)
    }

    async fn delete_dead(&mut self, ids: &[i64]) -> Result<u64, Trouble> {
        either!(self, client => client.delete_dead(ids).await)
    }

    async fn delete_rows(&mut self, column: &str, span: Range<Timestamp>) -> Result<u64, Trouble> {
        either!(self, client => client.delete_rows(column, span).await)
    }

    async fn commit(&mut self) -> Result<(), Trouble> {
        either!(self, client => client.commit().await)
    }

    async fn rollback(&mut self) -> Result<(), Trouble> {
        either!(self, client => client.rollback().await)
    }
}

fn read(secret: &Secret) -> Result<String, Trouble> {
    secret
        .read()
        .map_err(|why| Trouble::Lasting(format!("cannot read the connection string in {secret}: {why}")))
}
