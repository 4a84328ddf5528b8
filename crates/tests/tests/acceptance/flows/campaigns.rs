//! Kills, a stopped worker and an absent database, each under a load of 500 messages per second.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::ScopedJoinHandle;
use std::time::{Duration, Instant};

use quorate_tests::flows::{Database, Postgres, Tdsim, process};
use quorate_tests::{let_pass, wait_for};

use super::failover::{Failover, follow};
use super::pair::{Pair, freeze, has_open_write};
use super::patroni::Patroni;
use super::plant::{FLOW, Plant, clock, wait_rows_after, wait_seldom};
use super::{size, spread_seconds};
use crate::Choice;

/// The time from one kill to the next.
const KILL_EVERY: Duration = Duration::from_secs(20);

/// How long a killed node stays down.
const NODE_DOWN: Duration = Duration::from_secs(5);

/// Undisturbed load before and after a fault.
const CALM: Duration = Duration::from_secs(10);

/// A longer wait for an acknowledgement is a stall. It is far above the pauses of a busy machine, and far below the outage.
const STALL: Duration = Duration::from_secs(10);

fn length(usual_seconds: u64) -> Duration {
    Duration::from_secs(size("QUORATE_FLOW_SECONDS", usual_seconds))
}

#[test]
#[ignore = "30 minutes long; see CONTRIBUTING.md"]
fn flow_into_patroni_survives_kills() {
    let Some(database) = Patroni::start("flow-patroni") else { return };
    kill_in_turn("flow_into_patroni_survives_kills", &database);
}

#[test]
#[ignore = "30 minutes long; see CONTRIBUTING.md"]
fn flow_into_tdsim_survives_kills() {
    kill_in_turn("flow_into_tdsim_survives_kills", &Pair::start("flow-tdsim"));
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Victim {
    Node,
    Worker,
    Primary,
}

/// Draws victims in rounds of one of each kind. While the database is not whole, the primary's turn waits.
fn draw(round: &mut Vec<Victim>, choice: &mut Choice, is_whole: bool) -> Victim {
    let may_die = |victim: &Victim| is_whole || *victim != Victim::Primary;
    if !round.iter().any(may_die) {
        *round = vec![Victim::Node, Victim::Worker, Victim::Primary];
    }
    let places: Vec<usize> = (0..round.len()).filter(|place| may_die(&round[*place])).collect();
    round.remove(places[choice.below(places.len())])
}

fn kill_in_turn(test: &str, database: &impl Failover) {
    let mut plant = Plant::start(database);
    let (start, length) = (Instant::now(), length(1_800));
    let (mut round, mut choice) = (Vec::new(), Choice(size("QUORATE_FLOW_SEED", 21)));
    let (mut nodes, mut workers) = (0, 0);
    let is_writable = AtomicBool::new(true);
    let (after_workers, after_primaries) = std::thread::scope(|scope| {
        let (mut after_workers, mut after_primaries) = (Vec::new(), Vec::<ScopedJoinHandle<Duration>>::new());
        for turn in 0..(length.as_secs() / KILL_EVERY.as_secs()) as u32 {
            let_pass((KILL_EVERY * turn + KILL_EVERY / 2).saturating_sub(start.elapsed()));
            let is_whole = after_primaries.iter().all(ScopedJoinHandle::is_finished) && database.is_whole();
            match draw(&mut round, &mut choice, is_whole) {
                Victim::Node => {
                    kill_node(&mut plant, nodes, &mut choice);
                    nodes += 1;
                }
                Victim::Worker => {
                    let killed = plant.kill_worker();
                    workers += 1;
                    // Without a primary, the time would be that of the failover.
                    if is_writable.load(Ordering::Relaxed) {
                        let clock = clock(database);
                        after_workers.push(scope.spawn(move || {
                            wait_rows_after(database, &clock);
                            killed.elapsed()
                        }));
                    }
                }
                Victim::Primary => {
                    is_writable.store(false, Ordering::Relaxed);
                    database.kill_primary();
                    after_primaries.push(
                        scope.spawn(|| follow(database, || is_writable.store(true, Ordering::Relaxed))),
                    );
                }
            }
        }
        let_pass(length.saturating_sub(start.elapsed()));
        (joined(after_workers), joined(after_primaries))
    });
    let faults = format!(
        "killed {nodes} nodes, {workers} workers, {} primaries ({}); rows again {} after a killed worker, {} after the \
         new primary took writes",
        after_primaries.len(),
        database.evidence(),
        spread_seconds(&after_workers),
        spread_seconds(&after_primaries)
    );
    plant.judge(test, database, &faults);
    // A database that never became whole again would have spared itself most of its kills.
    let turns = nodes + workers + after_primaries.len();
    assert!(after_primaries.len() >= turns.div_ceil(9), "too few kills of the primary: {faults}");
}

fn joined(threads: Vec<ScopedJoinHandle<Duration>>) -> Vec<Duration> {
    threads.into_iter().map(|thread| thread.join().expect("the flow recovers")).collect()
}

/// Kills in turn the worker's node, the leader of the flow's partition, and any node. Returns when it is ready again.
fn kill_node(plant: &mut Plant, turn: usize, choice: &mut Choice) {
    let cluster = &mut plant.cluster;
    let leader = || {
        let (partition, state) = (cluster.flow_status(FLOW).ok()?.partition, cluster.state(0, false).ok()?);
        let leader = state.groups.iter().find(|group| group.id == partition)?.leader?;
        let name = &state.nodes.iter().find(|node| node.id == leader)?.name;
        cluster.nodes.iter().position(|node| node.name == *name)
    };
    let place = match turn % 3 {
        0 => cluster.flow_worker(FLOW).unwrap().0,
        1 => wait_for("a leader of the flow's partition", leader).unwrap(),
        _ => choice.below(cluster.nodes.len()),
    };
    cluster.kill(place).unwrap();
    let_pass(NODE_DOWN);
    cluster.restart(place).unwrap();
    wait_seldom("the killed node to be ready", || {
        cluster.get(place, "/readyz").ok().filter(|(status, _)| *status == 200)
    });
}

#[test]
#[ignore = "minutes long; see CONTRIBUTING.md"]
fn stopped_worker_writes_nothing_twice_into_postgres() {
    let Some(database) = Postgres::start("flow-stop").unwrap() else { return };
    // A backend has a transaction number from its first write to its end.
    let has_open_write =
        || database.count("pg_stat_activity WHERE usename = 'flow' AND backend_xid IS NOT NULL").unwrap() > 0;
    stop_twice("stopped_worker_writes_nothing_twice_into_postgres", &database, &has_open_write);
}

#[test]
#[ignore = "minutes long; see CONTRIBUTING.md"]
fn stopped_worker_writes_nothing_twice_into_tdsim() {
    let database = Tdsim::start("flow-stop").unwrap();
    stop_twice("stopped_worker_writes_nothing_twice_into_tdsim", &database, &|| has_open_write(&database));
}

/// A process that continues when this is dropped. While stopped, it would not end with its node.
struct Stopped(u32);

impl Drop for Stopped {
    fn drop(&mut self) {
        let _ = process::signal(self.0, "CONT");
    }
}

/// Stops the worker between two transactions, and later within one.
fn stop_twice(test: &str, database: &dyn Database, has_open_write: &dyn Fn() -> bool) {
    let (plant, length) = (Plant::start(database), length(60));
    let mut faults = Vec::new();
    for (is_within, moment) in [(false, "between transactions"), (true, "within a transaction")] {
        let_pass(CALM);
        let (worker, since) = wait_seldom(&format!("the worker to be {moment}"), || {
            let (worker, since) = (Stopped(plant.cluster.flow_worker(FLOW).ok()?.1), Instant::now());
            freeze(worker.0);
            (has_open_write() == is_within).then_some(())?;
            // The database may still have been working on what the worker had sent.
            let_pass(Duration::from_millis(500));
            (has_open_write() == is_within).then_some((worker, since))
        });
        // On SQL Server the stopped transaction keeps its lock, so the successor waits for it.
        let successor = if is_within && database.engine() == "mssql" {
            "which kept its lock".to_owned()
        } else {
            wait_rows_after(database, &clock(database));
            format!("rows again after {:.1} s", since.elapsed().as_secs_f64())
        };
        let_pass(length.saturating_sub(since.elapsed()));
        assert!(process::runs(worker.0), "the stopped worker has ended");
        faults.push(format!("stopped for {} s {moment}, {successor}", since.elapsed().as_secs()));
        drop(worker);
        wait_rows_after(database, &clock(database));
    }
    let_pass(CALM);
    plant.judge(test, database, &faults.join("; "));
}

#[test]
#[ignore = "minutes long; see CONTRIBUTING.md"]
fn no_publisher_notices_that_the_database_is_away() {
    let Some(mut database) = Postgres::start("flow-away").unwrap() else { return };
    let (plant, length) = (Plant::start(&database), length(120));
    let_pass(CALM);
    database.kill().unwrap();
    let killed = clock(&database);
    let_pass(length);
    let queued = wait_seldom("the flow's backlog", || plant.cluster.flow_status(FLOW).ok()?.backlog).messages;
    database.restart().unwrap();
    let back = Instant::now();
    wait_rows_after(&database, &killed);
    let faults = format!(
        "database away for {} s, {queued} queued, rows again {:.1} s after it took writes",
        length.as_secs(),
        back.elapsed().as_secs_f64()
    );
    let_pass(CALM);
    let (record, _cluster) =
        plant.judge("no_publisher_notices_that_the_database_is_away", &database, &faults);
    assert_eq!(record.refused, 0, "refused messages");
    assert_eq!(record.disconnects, 0, "disconnects");
    assert!(record.longest_wait < STALL, "a publisher waited for {:?}", record.longest_wait);
}
