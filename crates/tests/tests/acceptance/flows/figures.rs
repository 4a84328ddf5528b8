//! The figures of flows in docs/benchmarks.md. Each is the median of `QUORATE_ROUNDS` runs.
//!
//! `QUORATE_FLOW_MESSAGES` sizes the backlog; the throughput is measured with a fifth of it. No figure is asserted.

use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant, UNIX_EPOCH};

use quorate_api::flows::FlowState;
use quorate_tests::flows::{Database, Postgres};
use quorate_tests::raw::{Connect, Packet, Raw};
use quorate_tests::{Cluster, binary, let_pass};

use super::bridge::Bridge;
use super::failover::{Failover, follow};
use super::ledger::Reading;
use super::patroni::Patroni;
use super::plant::{FLOW, PATIENCE, Plant, clock, wait_rows_after, wait_seldom};
use super::{size, spread, spread_seconds};

/// All measurements of rates publish this one message, which costs the publishers least.
const READING: Reading = Reading { publisher: 1, sequence: 123_456 };

/// Processes of `quorate pub` that publish as fast as they can.
const FLOODERS: u64 = 4;

/// Messages in a run that measures latency, one each millisecond.
const PACED: u64 = 5_000;

/// The flow has caught up when it has written all messages that were published this long ago.
const CAUGHT_UP: Duration = Duration::from_millis(500);

/// PostgreSQL's own defaults, in place of the fixture's.
const DURABLE: &str = "fsync = on\nshared_buffers = 128MB";

const TABLE: &str = "DROP TABLE IF EXISTS readings, quorate_position, quorate_dead; \
    CREATE TABLE readings (id bigint GENERATED ALWAYS AS IDENTITY, publisher bigint, seq bigint, reading bigint, note text)";

const KEYS: &str = r#"from = { topics = ["plant/+/temp"] }
columns = { publisher = "json:/publisher", seq = "json:/sequence", reading = "json:/value", note = "json:/note" }"#;

fn rounds() -> u64 {
    size("QUORATE_ROUNDS", 5)
}

fn backlog() -> u64 {
    size("QUORATE_FLOW_MESSAGES", 1_000_000) / FLOODERS * FLOODERS
}

#[test]
#[ignore = "a measurement; see docs/benchmarks.md"]
fn rates_of_a_flow() {
    let Some(database) = Postgres::start_with("flow-rates", DURABLE).unwrap() else { return };
    let run = |_| {
        empty_table(&database);
        let cluster = Cluster::start("flow-rates", 3).unwrap();
        cluster.add_flow(FLOW, &format!("{}\n{KEYS}", database.to(FLOW)), &database).unwrap();
        flood(&cluster.ports_from(0), FLOODERS);
        database.wait_count(FLOW, FLOODERS).unwrap();
        let latency_ms = latency_p99_ms(&cluster, &database);
        let rate = rows_per_second(&cluster.ports_from(0), &database);
        let caught_up = catch_up(&cluster, &database).as_secs_f64();
        let peak_mib =
            (0..3).map(|place| peak_mib(cluster.flow_child(place, FLOW).unwrap())).fold(0.0, f64::max);
        cluster.check_log().unwrap();
        [rate, latency_ms, caught_up, peak_mib]
    };
    let runs: Vec<[f64; 4]> = (0..rounds()).map(run).collect();
    let figure = |place: usize, decimals| spread(runs.iter().map(|run| run[place]), decimals);
    println!(
        "rates_of_a_flow: {} rows/s; p99 at 1,000/s {} ms; {} queued, caught up in {} s; peak memory {} MiB",
        figure(0, 0),
        figure(1, 1),
        backlog(),
        figure(2, 1),
        figure(3, 0)
    );
}

#[test]
#[ignore = "a measurement; see docs/benchmarks.md"]
fn rate_of_mq_bridge() {
    let Some(database) = Postgres::start_with("flow-bridge", DURABLE).unwrap() else { return };
    let run = |_| {
        empty_table(&database);
        let bridge = Bridge::start(&database)?;
        Some(rows_per_second(&[bridge.port()], &database))
    };
    let Some(rates) = (0..rounds()).map(run).collect::<Option<Vec<f64>>>() else { return };
    println!("rate_of_mq_bridge: {} rows/s", spread(rates, 0));
}

#[test]
#[ignore = "a measurement; see docs/benchmarks.md"]
fn recovery_of_a_flow() {
    let Some(database) = Patroni::start("flow-recovery") else { return };
    let plant = Plant::start(&database);
    let (mut after_workers, mut after_primaries) = (Vec::new(), Vec::new());
    for round in 0..rounds() {
        // Standbys ask for the session every second, so each kill falls on another part of a second.
        let_pass(Duration::from_millis(1_000 + 1_000 * round / rounds()));
        let killed = plant.kill_worker();
        wait_rows_after(&database, &clock(&database));
        after_workers.push(killed.elapsed());
        wait_seldom("a synchronous standby", || database.is_whole().then_some(()));
        database.kill_primary();
        after_primaries.push(follow(&database, || {}));
    }
    let figures = format!(
        "rows again {} after a killed worker, {} after the new primary took writes ({})",
        spread_seconds(&after_workers),
        spread_seconds(&after_primaries),
        database.evidence()
    );
    plant.judge("recovery_of_a_flow", &database, &figures);
}

fn empty_table(database: &Postgres) {
    database.sql(TABLE).unwrap();
    database.sql_as_superuser("CHECKPOINT").unwrap();
}

/// Publishes so many messages with QoS 1, as fast as the brokers acknowledge them.
fn flood(ports: &[u16], messages: u64) {
    let start = |port: &u16| {
        let flags = format!("pub -h 127.0.0.1 -p {port} -q 1 --repeat {}", messages / FLOODERS);
        let mut command = Command::new(binary().unwrap());
        command.args(flags.split(' ')).args(["-t", &READING.topic(), "-m", &READING.payload()]);
        command.stdin(Stdio::null()).spawn().unwrap()
    };
    let flooders: Vec<_> = ports.iter().cycle().take(FLOODERS as usize).map(start).collect();
    let statuses: Vec<_> = flooders.into_iter().map(|mut flooder| flooder.wait().unwrap()).collect();
    assert!(statuses.iter().all(|status| status.success()), "quorate pub: {statuses:?}");
}

/// Publishes a message each millisecond with QoS 1 until `is_over`. Returns when each was sent, in seconds since 1970.
fn pace(port: u16, sent: &AtomicU64, is_over: impl Fn() -> bool) -> Vec<f64> {
    const UNREAD_ACKNOWLEDGEMENTS: usize = 500;
    let (mut client, _) = Raw::connect(port, &Connect::transient("paced")).unwrap();
    let (topic, payload, start) = (READING.topic(), READING.payload(), Instant::now());
    let acknowledged = |client: &mut Raw| {
        let packet = client.read().unwrap();
        assert!(matches!(packet, Some(Packet::Puback { reason: 0, .. })), "{packet:?}");
    };
    let mut times = Vec::new();
    while !is_over() {
        std::thread::park_timeout(Duration::from_millis(times.len() as u64).saturating_sub(start.elapsed()));
        times.push(UNIX_EPOCH.elapsed().unwrap().as_secs_f64());
        let packet_id = client.next_packet_id();
        client.publish(&topic, payload.as_bytes(), false, Some(packet_id)).unwrap();
        sent.fetch_add(1, Ordering::Relaxed);
        if times.len() > UNREAD_ACKNOWLEDGEMENTS {
            acknowledged(&mut client);
        }
    }
    (0..times.len().min(UNREAD_ACKNOWLEDGEMENTS)).for_each(|_| acknowledged(&mut client));
    times
}

/// A loop that the server runs until a condition holds. Looking from outside would start a process each time.
fn until(condition: &str, pause_ms: u64, each_time: &str) -> String {
    format!(
        "SET statement_timeout = {}; DO $$ BEGIN LOOP {each_time} EXIT WHEN {condition}; COMMIT; \
         PERFORM pg_sleep({pause_ms} / 1000.0); END LOOP; END $$;",
        PATIENCE.as_millis()
    )
}

/// From the first publish to the commit of the last row.
fn rows_per_second(ports: &[u16], database: &Postgres) -> f64 {
    let messages = backlog() / 5 / FLOODERS * FLOODERS;
    let total = database.count(FLOW).unwrap() + messages;
    let start = Instant::now();
    flood(ports, messages);
    // The sequence is cheap to read, but it also counts rows that are not committed yet.
    database.sql(&until(&format!("(SELECT last_value FROM readings_id_seq) >= {total}"), 10, "")).unwrap();
    database.wait_count(FLOW, total).unwrap();
    messages as f64 / start.elapsed().as_secs_f64()
}

/// From each PUBLISH until another connection sees its commit. With one publisher, the flow's count tells which are committed.
fn latency_p99_ms(cluster: &Cluster, database: &Postgres) -> f64 {
    let before = database.count(FLOW).unwrap();
    let look = format!(
        "INSERT INTO sightings SELECT messages - {before}, extract(epoch FROM clock_timestamp()) \
         FROM quorate_position ON CONFLICT DO NOTHING;"
    );
    let watch = format!(
        "CREATE TEMPORARY TABLE sightings (messages bigint PRIMARY KEY, at numeric); {} \
         SELECT * FROM sightings ORDER BY messages;",
        until(&format!("(SELECT max(messages) FROM sightings) >= {PACED}"), 1, &look)
    );
    let (times, sightings) = std::thread::scope(|scope| {
        let watcher = scope.spawn(|| database.sql(&watch).unwrap());
        database.wait_count("pg_stat_activity WHERE wait_event = 'PgSleep'", 1).unwrap();
        let sent = AtomicU64::new(0);
        let times = pace(cluster.node(0).mqtt_port, &sent, || sent.load(Ordering::Relaxed) == PACED);
        (times, watcher.join().unwrap())
    });
    let mut latencies = Vec::new();
    for sighting in sightings {
        let (messages, at) = sighting.split_once('|').unwrap();
        let (messages, at): (usize, f64) = (messages.parse().unwrap(), at.parse().unwrap());
        latencies.extend(times[latencies.len()..messages].iter().map(|sent| (at - sent) * 1_000.0));
    }
    latencies.sort_by(f64::total_cmp);
    latencies[latencies.len() * 99 / 100]
}

/// Fills the queue of the paused flow, and returns the time from `resume` until it has caught up with a paced publisher.
fn catch_up(cluster: &Cluster, database: &Postgres) -> Duration {
    let operate = |command| assert!(cluster.operate(0, &["flow", command, FLOW]).unwrap().status.success());
    let before = database.count(FLOW).unwrap();
    operate("pause");
    cluster.wait_flow(FLOW, "to pause", |status| status.state == FlowState::Paused).unwrap();
    flood(&cluster.ports_from(0), backlog());
    assert_eq!(database.count(FLOW).unwrap(), before, "the paused flow has written");
    let (sent, is_over) = (AtomicU64::new(0), AtomicBool::new(false));
    std::thread::scope(|scope| {
        let start = Instant::now();
        let (sent, is_over) = (&sent, &is_over);
        let must_end = move || is_over.load(Ordering::Relaxed) || start.elapsed() > PATIENCE;
        scope.spawn(move || pace(cluster.node(0).mqtt_port, sent, must_end));
        operate("resume");
        loop {
            let (asked, total) = (Instant::now(), before + backlog() + sent.load(Ordering::Relaxed));
            database
                .sql(&until(&format!("(SELECT messages FROM quorate_position) >= {total}"), 10, ""))
                .unwrap();
            if asked.elapsed() < CAUGHT_UP {
                is_over.store(true, Ordering::Relaxed);
                return start.elapsed();
            }
        }
    })
}

/// The most memory that a process has had resident.
fn peak_mib(pid: u32) -> f64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    peak.trim().trim_end_matches(" kB").parse::<f64>().unwrap() / 1024.0
}
