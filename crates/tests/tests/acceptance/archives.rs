//! Archives under faults, and their figures in docs/benchmarks.md. See: docs/operations/proof.md.
//!
//! `QUORATE_FLOW_SECONDS` replaces the age of the restored database, and `QUORATE_FLOW_MESSAGES` the size of a measurement.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use quorate_codec::QoS;
use quorate_tests::access::Administer;
use quorate_tests::device::{Device, message};
use quorate_tests::flows::{Database, ObjectStore, Postgres, StoreKind, process};
use quorate_tests::relay::Relay;
use quorate_tests::{Cluster, let_pass, pause, wait_at_most};
use serde_json::Value;

use crate::flows::{size, spread};

const FROM: &str = r#"from = { topics = ["n/+"] }"#;
const COLUMNS: &str = r#"columns = { n = "json:/n" }"#;
const PATIENCE: Duration = Duration::from_secs(300);

/// Publishes numbers at a rate while `faults` runs. Returns how many; all are acknowledged.
fn under_load(ports: &[u16], rate: u128, faults: impl FnOnce()) -> u64 {
    let (publisher, is_over) = (Device::start("publisher", ports, &[]).unwrap(), AtomicBool::new(false));
    let count = std::thread::scope(|scope| {
        let load = scope.spawn(|| {
            let (began, mut count) = (Instant::now(), 0);
            while !is_over.load(Ordering::Relaxed) {
                while u128::from(count) < began.elapsed().as_millis() * rate / 1000 {
                    publisher.publish(message("n/a", payload(count)), QoS::AtLeastOnce);
                    count += 1;
                }
                pause();
            }
            count
        });
        let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(faults));
        is_over.store(true, Ordering::Relaxed);
        outcome.unwrap();
        load.join().unwrap()
    });
    publisher.wait_published().unwrap();
    count
}

/// 128 bytes.
fn payload(n: u64) -> String {
    format!(r#"{{"n":{n:<12},"pad":"{:0101x}"}}"#, n.wrapping_mul(0x9e37_79b9_7f4a_7c15))
}

fn create_table(database: &Postgres, name: &str) {
    database
        .sql(&format!("DROP TABLE IF EXISTS {name}; CREATE TABLE {name} (id bigserial, n bigint)"))
        .unwrap();
}

fn command(cluster: &Cluster, words: &str) -> Value {
    let line = format!("flow {words} --output json --admin http://{}", cluster.admin_address());
    serde_json::from_str(&cluster.run(&line).unwrap()).unwrap()
}

fn wait_dry(cluster: &Cluster) {
    let is_dry = || cluster.flow_status("n").ok()?.backlog.filter(|backlog| backlog.messages == 0);
    wait_at_most(PATIENCE, "the flow to run dry", is_dry).unwrap();
}

#[track_caller]
fn assert_each_once_in_order(database: &Postgres, table: &str, count: u64) {
    let misplaced = format!(
        "(SELECT n, row_number() OVER (ORDER BY id) - 1 AS place FROM {table}) rows WHERE n <> place"
    );
    assert_eq!((database.count(table).unwrap(), database.count(&misplaced).unwrap()), (count, 0));
}

#[test]
#[ignore = "minutes; see docs/operations/proof.md"]
fn archive_holds_each_message_once_through_twenty_kills() {
    let Some(database) = Postgres::start("archive-kills").unwrap() else { return };
    for kind in [StoreKind::S3, StoreKind::Azure] {
        let Some(store) = ObjectStore::start("archive-kills", kind).unwrap() else { return };
        let cluster = Cluster::start("archive-kills", 3).unwrap();
        cluster.apply_flow("n", &format!("{FROM}\n{}", store.archive())).unwrap();
        let count = under_load(&cluster.ports_from(0), 2000, || {
            for round in 0..20 {
                let (_, worker) = cluster.flow_worker("n").unwrap();
                // A stopped store holds a request, and carries it out after the worker has died.
                let holds = round % 2 == 1;
                let_pass(Duration::from_millis(300 + 70 * round));
                if holds {
                    store.signal("STOP").unwrap();
                    let_pass(Duration::from_millis(1200));
                }
                process::signal(worker, "KILL").unwrap();
                process::wait_ended(worker).unwrap();
                store.signal("CONT").unwrap();
            }
        });
        wait_dry(&cluster);
        let (verified, counts) = (command(&cluster, "verify n"), cluster.flow_status("n").unwrap().counts);
        let Value::Object(found) = &verified["histories"][0] else { panic!("{verified}") };
        assert_eq!(found["messages"], count);
        // A new table is filled from the archive, which shows the order.
        database.sql("DROP TABLE IF EXISTS quorate_position").unwrap();
        create_table(&database, "n");
        cluster
            .add_flow(
                "n",
                &format!("{FROM}\n{}\n{}\n{COLUMNS}", store.archive(), database.to("n")),
                &database,
            )
            .unwrap();
        database.wait_count("n", count).unwrap();
        assert_each_once_in_order(&database, "n", count);
        println!(
            "archive_holds_each_message_once_through_twenty_kills: {kind:?}, {count} messages in {} objects, each once and in order; \
             {} came again and were skipped",
            found["objects"], counts.repeated
        );
    }
}

#[test]
#[ignore = "ten minutes; see docs/operations/proof.md"]
fn archive_completes_a_database_that_was_restored_under_load() {
    let age = Duration::from_secs(size("QUORATE_FLOW_SECONDS", 600));
    let Some(mut database) = Postgres::start("archive-restore").unwrap() else { return };
    let Some(store) = ObjectStore::start("archive-restore", StoreKind::S3).unwrap() else { return };
    let cluster = Cluster::start("archive-restore", 3).unwrap();
    create_table(&database, "n");
    cluster
        .add_flow("n", &format!("{FROM}\n{}\n{}\n{COLUMNS}", store.archive(), database.to("n")), &database)
        .unwrap();
    let (mut lost, mut refilled) = (0, Duration::ZERO);
    let count = under_load(&cluster.ports_from(0), 500, || {
        let copied = database.wait_count("n", 1000).unwrap();
        database.stop().unwrap();
        database.save_copy().unwrap();
        database.restart().unwrap();
        let_pass(age);
        let written = database.count("n").unwrap();
        database.stop().unwrap();
        database.restore_copy().unwrap();
        database.restart().unwrap();
        let back = Instant::now();
        wait_at_most(PATIENCE, "the refill", || database.count("n").ok().filter(|rows| *rows > written))
            .unwrap();
        (lost, refilled) = (written - copied, back.elapsed());
    });
    wait_dry(&cluster);
    assert_each_once_in_order(&database, "n", count);
    assert_eq!(cluster.flow_status("n").unwrap().gap, None);
    println!(
        "archive_completes_a_database_that_was_restored_under_load: restored to {} s ago, about {lost} rows lost and back after {:.1} s; \
         {count} rows, each once and in order",
        age.as_secs(),
        refilled.as_secs_f64()
    );
}

#[test]
#[ignore = "a measurement; see docs/benchmarks.md"]
fn rates_of_an_archive() {
    let count = size("QUORATE_FLOW_MESSAGES", 400_000);
    let Some(database) = Postgres::start_with("archive-rates", "fsync = on\nshared_buffers = 128MB").unwrap()
    else {
        return;
    };
    let (mut stored, mut replayed) = (Vec::new(), Vec::new());
    for _ in 0..size("QUORATE_ROUNDS", 5) {
        let Some(store) = ObjectStore::start("archive-rates", StoreKind::S3).unwrap() else { return };
        let cluster = Cluster::start("archive-rates", 3).unwrap();
        let distant = Relay::start(0, store.port()).unwrap();
        distant.delay_answers(20);
        let archive = store.archive().replace(&format!(":{}", store.port()), &format!(":{}", distant.port()));
        cluster.apply_flow("n", &format!("{FROM}\n{archive}\npaused = true")).unwrap();
        let publisher = Device::start("publisher", &cluster.ports_from(0), &[]).unwrap();
        (0..count).for_each(|n| publisher.publish(message("n/a", payload(n)), QoS::AtLeastOnce));
        wait_at_most(PATIENCE, "the backlog", || (publisher.open() == 0).then_some(())).unwrap();
        let began = Instant::now();
        command(&cluster, "resume n");
        wait_dry(&cluster);
        stored.push(count as f64 / began.elapsed().as_secs_f64());

        create_table(&database, "n");
        let keys = format!("{FROM}\n{}\n{}\n{COLUMNS}\npaused = true", store.archive(), database.to("n"));
        cluster.add_flow("n", &keys, &database).unwrap();
        let began = Instant::now();
        command(&cluster, "replay n --yes");
        replayed.push(count as f64 / began.elapsed().as_secs_f64());
        assert_each_once_in_order(&database, "n", count);
    }
    println!(
        "rates_of_an_archive: {count} messages of 128 bytes; {}/s into moto behind 20 ms, {} rows/s replayed into PostgreSQL",
        spread(stored, 0),
        spread(replayed, 0)
    );
}
