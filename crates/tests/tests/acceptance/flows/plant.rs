//! Three nodes, one flow and its publishers, from the first message to the verdict.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use quorate_tests::flows::{Database, process};
use quorate_tests::{Cluster, let_pass, wait_at_most};

use super::ledger::{Found, Reading, TOPICS, Tables, assert_doctoring_is_flagged, judge};
use super::publishers::{PUBLISHERS, Publishers, Record};

/// The name of the flow and of its table.
pub const FLOW: &str = "readings";

/// The longest wait for a database or a flow to recover. It allows for a very busy machine.
pub const PATIENCE: Duration = Duration::from_secs(300);

const KEYS: &str = r#"from = { topics = ["plant/+/temp"] }
[flow.readings.columns]
publisher = { from = "json:/publisher", type = "integer" }
seq = { from = "json:/sequence", type = "integer" }
reading = { from = "json:/value", type = "integer" }
topic = "topic"
place = "position"
"#;

/// A flow under load.
pub struct Plant {
    publishers: Publishers,
    start: Instant,
    pub cluster: Cluster,
}

impl Plant {
    /// Returns when the flow has written its first rows.
    pub fn start(database: &dyn Database) -> Plant {
        static STARTED: AtomicU32 = AtomicU32::new(0);
        let cluster =
            Cluster::start(&format!("flow-{}", STARTED.fetch_add(1, Ordering::Relaxed)), 3).unwrap();
        // The table has no unique key for messages, which would hide a repetition.
        let (identity, text) = match database.engine() {
            "postgres" => ("GENERATED ALWAYS AS IDENTITY", "text"),
            _ => ("IDENTITY(1, 1) NOT NULL PRIMARY KEY", "nvarchar(100)"),
        };
        let table = format!(
            "CREATE TABLE {FLOW} (id bigint {identity}, publisher bigint, seq bigint, \
             reading bigint CHECK (reading >= 0), topic {text}, place {text})"
        );
        database.sql(&table).unwrap();
        cluster.add_flow(FLOW, &format!("{}\n{KEYS}", database.to(FLOW)), database).unwrap();
        let plant = Plant { publishers: Publishers::start(&cluster), start: Instant::now(), cluster };
        database.wait_count(FLOW, 1).unwrap();
        plant
    }

    /// kill -9 of the working process.
    pub fn kill_worker(&self) -> Instant {
        let (_, pid) = self.cluster.flow_worker(FLOW).unwrap();
        let killed = Instant::now();
        process::signal(pid, "KILL").unwrap();
        process::wait_ended(pid).unwrap();
        killed
    }

    /// Ends the load, waits for the flow, and requires sound tables. Prints the test's line, with `faults` in it. The
    /// cluster keeps its log if the caller fails while holding it.
    #[allow(clippy::print_stdout)]
    pub fn judge(self, test: &str, database: &dyn Database, faults: &str) -> (Record, Cluster) {
        let Plant { publishers, start, cluster } = self;
        let record = publishers.end();
        let (seconds, acknowledged) = (start.elapsed().as_secs_f64(), record.acknowledged.len());
        // A QoS 2 message is acknowledged before it reaches the flow's queue, so an empty queue alone proves nothing.
        wait_while_writing(database, acknowledged as u64);
        let status = cluster.wait_flow_dry(FLOW);
        let tables = read_tables(database).unwrap();
        let flags = judge(&record.acknowledged, &tables);
        // A node that gets no processor time loses its lease, and with it its clients.
        let declared_down = cluster.log().unwrap().matches("this node was declared down").count();
        let summary = format!(
            "{test}: {acknowledged} acknowledged in {seconds:.0} s ({:.0}/s, {PUBLISHERS} publishers, {TOPICS} topics), \
             {} rows, {} dead letters, {} flags; {faults}; {declared_down} times a running node was declared down; \
             publishers: {} refused, {} disconnects, longest wait {} ms",
            acknowledged as f64 / seconds,
            tables.rows.len(),
            tables.dead.len(),
            flags.len(),
            record.refused,
            record.disconnects,
            record.longest_wait.as_millis()
        );
        assert!(flags.is_empty(), "{summary}\n{:?}\n{status:?}", flags.iter().take(20).collect::<Vec<_>>());
        let doctored = assert_doctoring_is_flagged(&record.acknowledged, &tables);
        println!("{summary}; {doctored} doctored results flagged");
        assert_eq!(status.unwrap().gap, None, "the flow has reported lost commits");
        cluster.check_log().unwrap();
        (record, cluster)
    }
}

/// The present on the database's clock, as SQL.
pub fn clock(database: &dyn Database) -> String {
    if database.engine() == "postgres" {
        // The server need not be up, since it runs on this machine.
        return format!("to_timestamp({})", std::time::UNIX_EPOCH.elapsed().unwrap().as_secs_f64());
    }
    format!("'{}'", database.sql("SELECT SYSUTCDATETIME()").unwrap()[0])
}

/// Waits until a transaction of the flow that began after a [`clock`] has committed.
pub fn wait_rows_after(database: &dyn Database, clock: &str) {
    let moved = format!("quorate_position WHERE at > {clock}");
    wait_seldom("the flow to write again", || database.count(&moved).ok().filter(|count| *count > 0));
}

/// Waits for a condition that costs a process to look at.
pub fn wait_seldom<T>(what: &str, mut condition: impl FnMut() -> Option<T>) -> T {
    let look = || {
        condition().or_else(|| {
            let_pass(Duration::from_millis(80));
            None
        })
    };
    wait_at_most(PATIENCE, what, look).unwrap()
}

/// Returns when the flow has settled so many messages, or has stopped making progress. The verdict then names what is missing.
fn wait_while_writing(database: &dyn Database, messages: u64) {
    let (mut settled, mut since) = (0, Instant::now());
    while settled < messages && since.elapsed() < PATIENCE {
        let_pass(Duration::from_millis(500));
        let stored = database.sql("SELECT messages FROM quorate_position").ok();
        if let Some(now) = stored.and_then(|rows| rows.first()?.parse().ok()).filter(|now| *now > settled) {
            (settled, since) = (now, Instant::now());
        }
    }
}

fn read_tables(database: &dyn Database) -> Result<Tables> {
    let read = |query: &str, parse: fn(&[&str]) -> Option<Found>| -> Result<Vec<Found>> {
        let found = |line: &String| {
            parse(&line.split('|').collect::<Vec<_>>()).with_context(|| format!("{query} gave {line}"))
        };
        database.sql(query)?.iter().map(found).collect()
    };
    Ok(Tables {
        rows: read(&format!("SELECT publisher, seq, topic, reading, place FROM {FLOW} ORDER BY id"), row)?,
        dead: read(
            "SELECT topic, payload, log_index, log_offset FROM quorate_dead ORDER BY id",
            dead_letter,
        )?,
    })
}

fn row(values: &[&str]) -> Option<Found> {
    let [publisher, sequence, topic, value, position] = *values else { return None };
    Some(Found {
        reading: Reading { publisher: publisher.parse().ok()?, sequence: sequence.parse().ok()? },
        topic: topic.to_owned(),
        value: value.to_owned(),
        position: u128::from_str_radix(position, 16).ok()?,
    })
}

fn dead_letter(values: &[&str]) -> Option<Found> {
    let [topic, payload, index, offset] = *values else { return None };
    // Both databases show bytes in hexadecimal, after two characters.
    let payload = data_encoding::HEXLOWER_PERMISSIVE.decode(payload.get(2..)?.as_bytes()).ok()?;
    let json: serde_json::Value = serde_json::from_slice(&payload).ok()?;
    Some(Found {
        reading: Reading { publisher: json["publisher"].as_u64()?, sequence: json["sequence"].as_u64()? },
        topic: topic.to_owned(),
        value: json["value"].to_string(),
        position: index.parse::<u128>().ok()? << 32 | offset.parse::<u128>().ok()?,
    })
}
