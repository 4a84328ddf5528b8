//! The publisher under faults, and its figures in docs/benchmarks.md. See: docs/operations/proof.md.

use std::time::Instant;

use quorate_tests::access::Administer;
use quorate_tests::publisher::{Makerspace, add_server, event, post, switch, worker};
use quorate_tests::raw::{Connect, Raw};
use quorate_tests::{Cluster, let_pass};
use serde_json::{Value, json};

use crate::flows::{size, spread};

#[test]
#[ignore = "minutes; see docs/operations/proof.md"]
fn machine_stays_off_through_a_hundred_outages() {
    let Some(mut space) = Makerspace::start("publisher-outages", 3, "").unwrap() else { return };
    let replaced = space.outages(100).unwrap();
    println!(
        "machine_stays_off_through_a_hundred_outages: 100 outages, 50 nodes killed; every message once and in order, the last one off; \
         `latest` replaced {replaced} starts"
    );
}

#[test]
#[ignore = "a minute; see docs/operations/proof.md"]
fn thousand_events_arrive_once_through_ten_kills() {
    let Some(space) = Makerspace::start("publisher-kills", 3, "").unwrap() else { return };
    space.kills(1000, 10).unwrap();
    println!(
        "thousand_events_arrive_once_through_ten_kills: 1000 events, 10 kills of the worker; each once with QoS 2, in order"
    );
}

#[test]
#[ignore = "a measurement; see docs/benchmarks.md"]
fn time_from_an_event_to_its_message() {
    let (mut medians, mut tails) = (Vec::new(), Vec::new());
    for _ in 0..size("QUORATE_ROUNDS", 5) {
        let Some(space) = Makerspace::start("publisher-time", 3, "").unwrap() else { return };
        space.define(1, &Value::Null).unwrap();
        let (mut machine, _) = Raw::connect(space.broker.port(), &Connect::transient("timed")).unwrap();
        machine.subscribe("machine/1").unwrap();
        let timed = (0..1000).map(|number| {
            let began = Instant::now();
            post(&space.cluster, number, 1, &event(number)).unwrap();
            machine.receive().unwrap();
            began.elapsed().as_secs_f64() * 1000.0
        });
        let mut times_ms: Vec<f64> = timed.collect();
        times_ms.sort_by(f64::total_cmp);
        medians.push(times_ms[500]);
        tails.push(times_ms[990]);
    }
    println!(
        "time_from_an_event_to_its_message: QoS 2, three nodes; p50 {} ms, p99 {} ms",
        spread(medians, 1),
        spread(tails, 1)
    );
}

#[test]
#[ignore = "a measurement; see docs/benchmarks.md"]
fn memory_of_two_hundred_servers_with_waiting_events() {
    const SERVERS: usize = 200;
    const POSTERS: usize = 25;
    let cluster = &Cluster::start("publisher-memory", 3).unwrap();
    let message = r#"{"status": "in_use", "resourceId": {{id}}, "resourceName": "{{name}}", "timestamp": "{{timestamp}}"}"#;
    for resource in 0..SERVERS {
        // Nothing listens on port 1.
        let id = add_server(cluster, 1, &Value::Null).unwrap();
        let body = switch(
            id,
            &json!({ "name": "Laser cutter", "inUseMessage": message, "notInUseMessage": message }),
        );
        cluster.demand(&format!("PUT /resources/{resource}/mqtt"), &body).unwrap();
    }
    let began = Instant::now();
    std::thread::scope(|scope| {
        for poster in 0..POSTERS {
            let events = (0..500).flat_map(move |number| {
                (poster..SERVERS).step_by(POSTERS).map(move |resource| (resource, number))
            });
            scope.spawn(move || {
                events.for_each(|(resource, number)| {
                    drop(post(cluster, poster, resource, &event(number)).unwrap())
                })
            });
        }
    });
    let rate = 100_000.0 / began.elapsed().as_secs_f64();
    let statuses = cluster.demand("GET /mqtt/servers/status", &Value::Null).unwrap();
    let waiting =
        statuses.as_object().unwrap().values().map(|status| status["queue"]["length"].as_u64().unwrap());
    assert_eq!(waiting.sum::<u64>(), 100_000);
    // Long enough for every publisher to change hands.
    let mut most = [0, 0];
    for _ in 0..20 {
        let_pass(std::time::Duration::from_secs(2));
        let both =
            (0..3).map(|place| [cluster.node(place).pid, worker(cluster, place).unwrap()].map(resident_mib));
        most = both.chain([most]).max_by_key(|[node, worker]| node + worker).unwrap();
    }
    let [node, worker] = most;
    println!(
        "memory_of_two_hundred_servers_with_waiting_events: 100000 events, posted at {rate:.0}/s; the largest of three nodes has \
         {} MiB resident: {node} its own and {worker} its worker's",
        node + worker
    );
}

fn resident_mib(pid: u32) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap();
    line.trim().trim_end_matches(" kB").parse::<u64>().unwrap().div_ceil(1024)
}
