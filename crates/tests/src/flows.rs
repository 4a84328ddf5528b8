//! Flows for tests: databases of a test's own, and what a test does with the flows of a [`Cluster`].
//!
//! Owns: a flow's file, which is `NAME.toml` in the cluster's directory. Does not: use the database clients of the program; it
//! reads rows with `psql` and through the commands of `tdsim`.
//! Invariants: a database listens on loopback only, keeps its port over restarts, and ends with its value or with the test's process.

mod folder;
mod postgres;
pub mod process;
mod store;
mod tdsim;

use std::path::PathBuf;

use anyhow::{Context, Result, bail, ensure};
use quorate_api::flows::{FlowState, FlowStatus};

pub use folder::Folder;
pub use postgres::Postgres;
pub use store::{ObjectStore, StoreKind};
pub use tdsim::Tdsim;

use crate::access::Administer;
use crate::raw::{Connect, Packet, Raw};
use crate::{Cluster, wait_for};

/// The password of the login `flow` in every database. No log, status or metric may show it.
pub const PASSWORD: &str = "marked-Password-7c1f";

/// How many messages [`publish`] sends before it reads their acknowledgements.
const WINDOW: usize = 100;

/// A running database named `plant`, with the login `flow`.
pub trait Database {
    /// `postgres` or `mssql`.
    fn engine(&self) -> &'static str;

    /// The connection string, with [`PASSWORD`].
    fn url(&self) -> String;

    /// A file that holds [`Database::url`].
    fn url_file(&self) -> PathBuf;

    /// Runs statements and returns the rows, each with `|` between its values and `NULL` for null.
    ///
    /// # Errors
    /// When a statement fails, or the database does not run.
    fn sql(&self, statements: &str) -> Result<Vec<String>>;

    /// kill -9 of all its processes. Returns when they have ended.
    ///
    /// # Errors
    /// When it does not run.
    fn kill(&mut self) -> Result<()>;

    /// Starts it again on the same port. Returns when it takes writes.
    ///
    /// # Errors
    /// When it still runs, or does not start.
    fn restart(&mut self) -> Result<()>;

    /// The line `to = { ... }` of a flow that writes into a table here.
    fn to(&self, table: &str) -> String {
        let (engine, file) = (self.engine(), self.url_file());
        format!("to = {{ {engine} = \"file:{}\", table = \"{table}\" }}", file.display())
    }

    /// The number of rows in `TABLE` or `TABLE WHERE ...`.
    ///
    /// # Errors
    /// As for [`Database::sql`].
    fn count(&self, from: &str) -> Result<u64> {
        Ok(self.sql(&format!("SELECT COUNT(*) FROM {from}"))?.first().context("a count")?.parse()?)
    }

    /// Waits until [`Database::count`] is at least `count`, and returns it.
    ///
    /// # Errors
    /// When that does not happen in time.
    fn wait_count(&self, from: &str, count: u64) -> Result<u64> {
        wait_for(&format!("{count} rows in {from}"), || self.count(from).ok().filter(|found| *found >= count))
            .with_context(|| format!("the count is {:?}", self.count(from)))
    }
}

impl Cluster {
    /// Writes the file of a flow: `[flow.NAME]` and then `keys`. Returns its path.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub fn write_flow(&self, name: &str, keys: &str) -> Result<PathBuf> {
        let file = self.dir().join(format!("{name}.toml"));
        std::fs::write(&file, format!("[flow.{name}]\n{keys}\n"))?;
        Ok(file)
    }

    /// Runs the SQL that `quorate flow tables` prints for the file of a flow.
    ///
    /// # Errors
    /// When the command or a statement fails.
    pub fn create_tables(&self, name: &str, database: &dyn Database) -> Result<()> {
        database.sql(&self.run(&format!("flow tables {name}.toml"))?).map(drop)
    }

    /// Writes the file of a flow, and runs `quorate apply` with it.
    ///
    /// # Errors
    /// When the command fails.
    pub fn apply_flow(&self, name: &str, keys: &str) -> Result<()> {
        self.write_flow(name, keys)?;
        self.run(&format!("apply {name}.toml --admin http://{}", self.admin_address())).map(drop)
    }

    /// Creates the tables of a flow and applies it. Messages are queued for it when this returns.
    ///
    /// # Errors
    /// When a command or a statement fails.
    pub fn add_flow(&self, name: &str, keys: &str, database: &dyn Database) -> Result<()> {
        self.write_flow(name, keys)?;
        self.create_tables(name, database)?;
        self.apply_flow(name, keys)
    }

    /// The status of a flow, from the first node that runs.
    ///
    /// # Errors
    /// When the node does not answer, or knows no such flow.
    pub fn flow_status(&self, name: &str) -> Result<FlowStatus> {
        Ok(serde_json::from_value(self.demand(&format!("GET /v1/flows/{name}"), &serde_json::Value::Null)?)?)
    }

    /// Waits until the status of a flow meets a condition, and returns it.
    ///
    /// # Errors
    /// With the last status, when that does not happen in time.
    pub fn wait_flow(
        &self,
        name: &str,
        what: &str,
        condition: impl Fn(&FlowStatus) -> bool,
    ) -> Result<FlowStatus> {
        wait_for(&format!("flow {name} {what}"), || self.flow_status(name).ok().filter(&condition))
            .with_context(|| format!("{:?}", self.flow_status(name)))
    }

    /// Waits until a flow runs and nothing is queued for it.
    ///
    /// # Errors
    /// As for [`Cluster::wait_flow`].
    pub fn wait_flow_dry(&self, name: &str) -> Result<FlowStatus> {
        self.wait_flow(name, "to run dry", |status| {
            status.state == FlowState::Running
                && status.backlog.as_ref().is_some_and(|backlog| backlog.messages == 0)
        })
    }

    /// The process that the node at a place has started for a flow, whether it works or stands by.
    pub fn flow_child(&self, place: usize, name: &str) -> Option<u32> {
        let is_its =
            |pid: &u32| process::arguments(*pid).windows(3).any(|words| words == ["flow", "run", name]);
        process::children(self.node(place).pid).into_iter().find(is_its)
    }

    /// Waits until a node's child works a flow. Returns the place of the node and the child's process.
    ///
    /// # Errors
    /// When none does in time.
    pub fn flow_worker(&self, name: &str) -> Result<(usize, u32)> {
        wait_for(&format!("a worker of flow {name}"), || {
            let working = self.flow_status(name).ok()?.node?;
            let place = self.nodes.iter().position(|node| node.name == working)?;
            Some((place, self.flow_child(place, name)?))
        })
    }
}

/// Publishes topics and payloads with QoS 1 on a new connection, many at a time. Returns when all are acknowledged.
///
/// # Errors
/// When one is refused, or the connection ends.
pub fn publish(port: u16, messages: impl IntoIterator<Item = (String, String)>) -> Result<()> {
    let (mut client, _) =
        wait_for("the node to take a publisher", || Raw::connect(port, &Connect::transient("")).ok())?;
    let messages: Vec<_> = messages.into_iter().collect();
    for window in messages.chunks(WINDOW) {
        for (topic, payload) in window {
            let packet_id = client.next_packet_id();
            client.publish(topic, payload.as_bytes(), false, Some(packet_id))?;
        }
        for (topic, _) in window {
            match client.read()? {
                Some(Packet::Puback { reason, .. }) => ensure!(reason < 0x80, "{topic}: 0x{reason:02X}"),
                other => bail!("PUBACK for {topic} expected, got {other:?}"),
            }
        }
    }
    client.disconnect()
}
