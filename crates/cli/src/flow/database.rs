//! A flow's database, as a command reaches it from its own environment.
//!
//! Owns: the failures that its trouble becomes, and how its positions are shown. Does not: know SQL.
//! Invariants: a server's words are escaped before they become part of a failure.

use anyhow::anyhow;
use quorate_flow::database::{Connector, Inspection, Progress, Trouble};
use quorate_flow::definition::{Engine, TableFlow};
use quorate_flow::position::{History, Position};
use quorate_flow::server::Server;
use serde::Serialize;

use crate::access::store::counted;
use crate::exit::{Failure, Outcome};
use crate::table::printable;

/// What to do when a connection string cannot be read.
pub const SECRET_HINT: &str =
    "this command connects to the database itself: give it the same variable or file as the flow's worker";

/// What a database holds of a flow.
#[derive(Clone, Debug, Serialize)]
pub struct Stored {
    /// Host and port of the server that answered.
    pub server: String,
    /// Whether that is the flow's replica.
    pub replica: bool,
    /// How many dead letters the flow has.
    pub dead_letters: u64,
    /// One for each history.
    pub positions: Vec<StoredPosition>,
}

/// How far a flow has written one history.
#[derive(Clone, Debug, Serialize)]
pub struct StoredPosition {
    history: String,
    partition: u32,
    epoch: u64,
    position: String,
    messages: u64,
}

impl From<&Inspection> for Stored {
    fn from(found: &Inspection) -> Stored {
        let position = |&Progress { history, partition, epoch, position, messages, .. }: &Progress| {
            let (history, position) = (history.to_string(), position.to_string());
            StoredPosition { history, partition, epoch, position, messages }
        };
        Stored {
            server: found.server.clone(),
            replica: found.is_replica,
            dead_letters: found.dead_letters,
            positions: found.progress.iter().map(position).collect(),
        }
    }
}

impl Stored {
    /// Which server answered.
    pub fn source(&self) -> String {
        format!("the {} {}", if self.replica { "replica" } else { "primary" }, self.server)
    }

    /// A sentence for each position.
    pub fn position_lines(&self) -> Vec<String> {
        if self.positions.is_empty() {
            return vec!["none: the flow has not connected to this database yet".to_owned()];
        }
        let line = |StoredPosition { history, position, messages, .. }: &StoredPosition| {
            format!("{position} in history {history}, after {}", counted(*messages, "message"))
        };
        self.positions.iter().map(line).collect()
    }
}

/// Reads the flow's position and counts its dead letters, on the replica if that has reached `at_least`.
pub async fn inspect(flow: &TableFlow, at_least: Option<(History, Position)>) -> Outcome<Stored> {
    Ok(Stored::from(&open(flow)?.inspect(&flow.table(), at_least).await.map_err(failure)?))
}

/// Connects to the server that takes writes.
pub async fn connect(flow: &TableFlow) -> Outcome<<Server as Connector>::Database> {
    open(flow)?.connect(&flow.table()).await.map_err(failure)
}

/// Reads the connection strings.
pub fn open(flow: &TableFlow) -> Outcome<Server> {
    Server::open(&flow.target)
        .map_err(|trouble| Failure::usage(printable(trouble.to_string())).hint(SECRET_HINT))
}

/// A database's trouble as the failure of a command.
pub fn failure(trouble: Trouble) -> Failure {
    let failure = Failure::from(anyhow!(printable(trouble.to_string())));
    match trouble {
        Trouble::Passing(_) => failure.hint("it is safe to repeat the command"),
        Trouble::Lasting(_) | Trouble::Unfit(_) => {
            failure.hint("`quorate flow check NAME` checks the connection and the tables")
        }
    }
}

/// The product's name.
pub fn engine_name(engine: Engine) -> &'static str {
    match engine {
        Engine::Postgres => "PostgreSQL",
        Engine::SqlServer => "SQL Server",
    }
}

/// The engine's key in a definition, which is also its name in JSON.
pub fn engine_key(engine: Engine) -> &'static str {
    match engine {
        Engine::Postgres => "postgres",
        Engine::SqlServer => "mssql",
    }
}

/// The flow's table, as its definition names it.
pub fn table_name(flow: &TableFlow) -> String {
    let table = &flow.target.table;
    flow.target.schema.as_ref().map_or_else(|| table.clone(), |schema| format!("{schema}.{table}"))
}
