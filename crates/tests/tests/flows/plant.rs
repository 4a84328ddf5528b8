//! A cluster with a database beside it, and the flow of numbers that most tests use.
//!
//! Owns: that flow's definition and table. The flow `NAME` takes `NAME/+` into the table `NAME`, and each payload is a number.

use std::ops::Range;

use quorate_api::flows::{FlowBacklog, FlowState, FlowStatus};
use quorate_tests::access::Administer;
use quorate_tests::flows::{self, Database, Postgres, Tdsim};
use quorate_tests::{Cluster, wait_for};
use serde_json::Value;

pub struct Plant<D> {
    pub cluster: Cluster,
    pub database: D,
}

impl Plant<Postgres> {
    /// `None` if PostgreSQL is not installed.
    pub fn postgres(test: &str, nodes: usize) -> Option<Plant<Postgres>> {
        let database = Postgres::start(test).unwrap()?;
        Some(Plant { cluster: Cluster::start(test, nodes).unwrap(), database })
    }
}

impl Plant<Tdsim> {
    pub fn tdsim(test: &str, nodes: usize) -> Plant<Tdsim> {
        Plant { database: Tdsim::start(test).unwrap(), cluster: Cluster::start(test, nodes).unwrap() }
    }
}

impl<D: Database> Plant<D> {
    /// The definition of a flow of numbers, with further keys.
    pub fn keys(&self, name: &str, more: &str) -> String {
        self.keys_from(name, &[&format!("{name}/+")], more)
    }

    /// The same with other topics.
    pub fn keys_from(&self, name: &str, topics: &[&str], more: &str) -> String {
        let columns =
            r#"{ n = { from = "payload", type = "integer" }, topic = "topic", place = "position" }"#;
        format!("from = {{ topics = {topics:?} }}\n{}\ncolumns = {columns}\n{more}", self.database.to(name))
    }

    /// Creates a table for numbers whose `id` shows the order of writing.
    pub fn create_table(&self, name: &str) {
        let id = self.dialect("bigserial", "bigint IDENTITY(1, 1)");
        self.sql(&format!(
            "CREATE TABLE {name} (id {id} PRIMARY KEY, n bigint, topic varchar(100), place varchar(24))"
        ));
    }

    /// Adds a flow of numbers with its tables.
    pub fn add(&self, name: &str, more: &str) {
        self.create_table(name);
        self.cluster.add_flow(name, &self.keys(name, more), &self.database).unwrap();
    }

    /// Publishes numbers for a flow, and returns when they are acknowledged.
    pub fn publish(&self, name: &str, numbers: Range<u64>) {
        flows::publish(self.port(), numbers.map(|n| (format!("{name}/a"), n.to_string()))).unwrap();
    }

    /// The numbers in a table, in the order of writing.
    pub fn numbers(&self, name: &str) -> Vec<u64> {
        let rows = self.sql(&format!("SELECT n FROM {name} ORDER BY id"));
        rows.iter().map(|n| n.parse().unwrap()).collect()
    }

    /// The position of the message with this number.
    pub fn place(&self, name: &str, n: u64) -> String {
        self.sql(&format!("SELECT place FROM {name} WHERE n = {n}")).remove(0)
    }

    /// Waits until the flow has nothing left to write. The table must then hold exactly these numbers, in this order.
    #[track_caller]
    pub fn expect(&self, name: &str, numbers: impl IntoIterator<Item = u64>) {
        let numbers: Vec<u64> = numbers.into_iter().collect();
        self.wait_written(name, numbers.len() as u64);
        assert_eq!(self.numbers(name), numbers, "the rows of {name}");
    }

    /// Waits until the flow's table has so many rows, and the flow has nothing left to write.
    #[track_caller]
    pub fn wait_written(&self, name: &str, rows: u64) {
        // A look at the status costs less than one at the table, which starts a process.
        self.cluster.wait_flow_dry(name).unwrap();
        if let Err(error) = self.database.wait_count(name, rows) {
            panic!("{error:#}: {:?}", self.cluster.flow_status(name));
        }
        self.cluster.wait_flow_dry(name).unwrap();
    }

    #[track_caller]
    pub fn wait_state(&self, name: &str, state: FlowState) -> FlowStatus {
        let what = format!("to be {}", state.as_str());
        self.cluster.wait_flow(name, &what, |status| status.state == state).unwrap()
    }

    /// Waits until the flow is stopped for a reason with these words.
    #[track_caller]
    pub fn wait_stopped(&self, name: &str, words: &str) -> FlowStatus {
        let is_stopped = |status: &FlowStatus| {
            status.state == FlowState::Stopped
                && status.reason.as_ref().is_some_and(|why| why.contains(words))
        };
        self.cluster.wait_flow(name, &format!("to stop with {words:?}"), is_stopped).unwrap()
    }

    /// Waits until so many messages are queued for the flow.
    #[track_caller]
    pub fn wait_backlog(&self, name: &str, messages: u64) -> FlowBacklog {
        let has = |status: &FlowStatus| status.backlog.as_ref().is_some_and(|it| it.messages == messages);
        self.cluster.wait_flow(name, &format!("to have {messages} queued"), has).unwrap().backlog.unwrap()
    }

    /// Waits until `quorate_flow_METRIC`, summed over the nodes, has a value for a flow. `metric` may be followed by a space and
    /// one more label.
    #[track_caller]
    pub fn wait_metric(&self, name: &str, metric: &str, value: f64) {
        let (metric, label) = metric.split_once(' ').unwrap_or((metric, ""));
        let (metric, flow) = (format!("quorate_flow_{metric}"), format!("flow=\"{name}\""));
        let sum = || {
            let nodes =
                (0..self.cluster.nodes.len()).filter_map(|place| self.cluster.metric(place, &metric).ok());
            let series =
                nodes.flatten().filter(|(labels, _)| labels.contains(&flow) && labels.contains(label));
            series.map(|(_, value)| value).reduce(|sum, value| sum + value)
        };
        let reached = wait_for("a metric", || (sum() == Some(value)).then_some(()));
        assert!(reached.is_ok(), "{metric} {flow} {label} is {:?}, not {value}", sum());
    }

    /// Waits for a line of the nodes' log with all these parts.
    #[track_caller]
    pub fn wait_logged(&self, parts: &[&str]) -> String {
        let has_all = |line: &&str| parts.iter().all(|part| line.contains(part));
        let line = || self.cluster.log().ok()?.lines().find(has_all).map(str::to_owned);
        wait_for(&format!("a line with {parts:?}"), line).unwrap()
    }

    /// Runs a command against the cluster, which must end with this code. Returns its standard output, then its standard error.
    #[track_caller]
    pub fn run(&self, command: &str, code: i32) -> (String, String) {
        let line = format!("{command} --admin http://{}", self.cluster.admin_address());
        let output = self.cluster.spawn(&line).unwrap().wait_with_output().unwrap();
        let said = (String::from_utf8(output.stdout).unwrap(), String::from_utf8(output.stderr).unwrap());
        assert_eq!(output.status.code(), Some(code), "{command}: {said:#?}");
        said
    }

    /// As [`Plant::run`], with `--output json`.
    #[track_caller]
    pub fn json(&self, command: &str, code: i32) -> Value {
        serde_json::from_str(&self.run(&format!("{command} --output json"), code).0).unwrap()
    }

    #[track_caller]
    pub fn sql(&self, statements: &str) -> Vec<String> {
        self.database.sql(statements).unwrap()
    }

    #[track_caller]
    pub fn count(&self, from: &str) -> u64 {
        self.database.count(from).unwrap()
    }

    /// One of two spellings.
    pub fn dialect<'a>(&self, postgres: &'a str, mssql: &'a str) -> &'a str {
        if self.database.engine() == "postgres" { postgres } else { mssql }
    }

    /// The MQTT port of the first node that runs.
    pub fn port(&self) -> u16 {
        let place = (0..self.cluster.nodes.len()).find(|place| self.cluster.runs(*place));
        self.cluster.node(place.unwrap()).mqtt_port
    }
}
