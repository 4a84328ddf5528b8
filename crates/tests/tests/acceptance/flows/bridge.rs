//! The yardstick for a flow's throughput: mq-bridge, which reads from Mosquitto and writes into PostgreSQL.
//!
//! `QUORATE_MQ_BRIDGE` names a Python that has the package. Owns: both processes; they end with the value.

use std::process::{Child, Command, Stdio};

use quorate_tests::flows::{Database, Postgres};
use quorate_tests::raw::{Connect, Raw};
use quorate_tests::wait_for;
use serde_json::json;

use super::ledger::Reading;
use super::plant::FLOW;
use super::{Stretch, program};

const SCRIPT: &str =
    "import json, sys, mq_bridge; mq_bridge.Route.from_config(json.loads(sys.argv[1])).run()";

const INSERT: &str = "INSERT INTO readings (publisher, seq, reading, note) \
    VALUES (${payload:publisher}, ${payload:sequence}, ${payload:value}, ${payload:note})";

pub struct Bridge {
    processes: Vec<Child>,
    ports: Stretch,
}

impl Bridge {
    /// Returns when a first message has become a row. Says "skipped" and returns `None` if a program is missing.
    pub fn start(database: &Postgres) -> Option<Bridge> {
        let Some(python) = std::env::var_os("QUORATE_MQ_BRIDGE") else {
            eprintln!("skipped: QUORATE_MQ_BRIDGE is not set");
            return None;
        };
        let mut mosquitto = Command::new(program("mosquitto")?);
        let mut bridge = Bridge { processes: Vec::new(), ports: Stretch::claim() };
        let (port, file) = (bridge.port(), database.folder().join("mosquitto.conf"));
        let settings = "allow_anonymous true\nmax_queued_messages 0\nmax_inflight_messages 0\nlog_dest none";
        std::fs::write(&file, format!("listener {port} 127.0.0.1\n{settings}\n")).unwrap();
        bridge.processes.push(mosquitto.arg("-c").arg(file).spawn().unwrap());
        let (mut client, _) =
            wait_for("Mosquitto", || Raw::connect(port, &Connect::transient("first")).ok()).unwrap();
        // It is retained, so its row shows that the bridge has subscribed.
        let first = Reading { publisher: 0, sequence: 0 };
        client.publish_acked(&first.topic(), first.payload().as_bytes(), true).unwrap();
        // Like a flow, it writes in order, by COPY, and acknowledges after the commit.
        let route = json!({
            "input": { "mqtt": {
                "url": format!("tcp://127.0.0.1:{port}"), "topic": "plant/+/temp", "client_id": "bridge",
                "max_inflight": 16_384, "queue_capacity": 16_384,
            } },
            "output": { "sqlx": { "url": database.url(), "table": FLOW, "insert_query": INSERT, "bulk_copy": true } },
            "batch_size": 4_096,
        });
        let mut python = Command::new(python);
        bridge
            .processes
            .push(python.args(["-c", SCRIPT, &route.to_string()]).stdin(Stdio::null()).spawn().unwrap());
        database.wait_count(FLOW, 1).unwrap();
        Some(bridge)
    }

    /// Mosquitto's port.
    pub fn port(&self) -> u16 {
        self.ports.port(0)
    }
}

impl Drop for Bridge {
    fn drop(&mut self) {
        for process in self.processes.iter_mut().rev() {
            let _ = process.kill();
            let _ = process.wait();
        }
    }
}
