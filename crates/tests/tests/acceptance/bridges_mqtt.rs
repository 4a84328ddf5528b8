//! Bridges to Mosquitto under faults and in a ring, and their figures. See: docs/operations/proof.md.
//!
//! `QUORATE_FLOW_SECONDS` replaces the length of the outage, and `QUORATE_ROUNDS` the number of runs of a figure.

use std::time::{Duration, Instant};

use quorate_api::flows::{FlowList, FlowState};
use quorate_codec::QoS;
use quorate_tests::access::Administer;
use quorate_tests::device::{Device, message};
use quorate_tests::flows::process;
use quorate_tests::mosquitto::Mosquitto;
use quorate_tests::{Cluster, let_pass, wait_at_most, wait_for};

use crate::flows::{size, spread};

const UP_AND_DOWN: &str =
    r#"[{ filter = "up/#", direction = "out" }, { filter = "down/#", direction = "in" }]"#;

const PATIENCE: Duration = Duration::from_secs(300);

fn bridge(cluster: &Cluster, name: &str, remote: &Mosquitto, version: &str, topics: &str) {
    let keys =
        format!("remote = {{ mqtt = \"{}\", version = \"{version}\" }}\ntopics = {topics}", remote.url());
    cluster.apply_flow(name, &keys).unwrap();
    cluster.wait_flow_dry(name).unwrap();
}

/// The place of the node whose process works a bridge, and that process.
fn worker(cluster: &Cluster, name: &str) -> (usize, u32) {
    let found = wait_for("the bridge's worker", || {
        let working =
            cluster.flow_status(name).ok().filter(|status| status.state == FlowState::Running)?.node?;
        let place = cluster.nodes.iter().position(|node| node.name == working)?;
        Some((place, *process::children(cluster.node(place).pid).first()?))
    });
    found.unwrap()
}

fn wait_count(device: &Device, count: usize) {
    let waited = wait_at_most(PATIENCE, "all messages", || (device.count() >= count).then_some(()));
    assert!(waited.is_ok(), "{} of {count} messages have arrived", device.count());
}

#[track_caller]
fn assert_each_once_in_order(device: &Device, topic: &str, count: usize) {
    let lines = device.lines();
    let wrong = lines.iter().enumerate().find(|(number, line)| **line != format!("{topic} {number}"));
    assert_eq!((wrong, lines.len()), (None, count));
}

#[test]
#[ignore = "minutes; see docs/operations/proof.md"]
fn qos_2_crosses_exactly_once_through_kills() {
    const MESSAGES: usize = 10_000;
    const BURST: usize = 400;
    for version in ["5", "3.1.1"] {
        let Some(mut remote) = Mosquitto::start("bridge-kills", "").unwrap() else { return };
        let mut cluster = Cluster::start("bridge-kills", 3).unwrap();
        bridge(&cluster, "hq", &remote, version, UP_AND_DOWN);
        let here = Device::start("here", &cluster.ports_from(0), &["down/#"]).unwrap();
        let there = Device::start("there", &[remote.port()], &["up/#"]).unwrap();
        let (mut faults, mut under_way) = ([0; 4], 0);
        for (round, first) in (0..MESSAGES).step_by(BURST).enumerate() {
            let (place, pid) = worker(&cluster, "hq");
            for number in first..first + BURST {
                here.publish(message("up/n", number.to_string()), QoS::ExactlyOnce);
                there.publish(message("down/n", number.to_string()), QoS::ExactlyOnce);
            }
            // Each fault is to meet exchanges in all their phases.
            while here.count().max(there.count()) <= first {
                std::thread::yield_now();
            }
            under_way += usize::from(here.count().min(there.count()) < first + BURST);
            match round % 4 {
                0 => process::signal(pid, "KILL").unwrap(),
                1 => {
                    remote.stop().unwrap();
                    remote.restart().unwrap();
                }
                kind => {
                    let victim = if kind == 2 { place } else { (place + 1 + round / 4 % 2) % 3 };
                    cluster.kill(victim).unwrap();
                    cluster.restart(victim).unwrap();
                    cluster.wait_ready(victim).unwrap();
                }
            }
            faults[round % 4] += 1;
            [&here, &there].into_iter().for_each(|device| wait_count(device, first + BURST));
        }
        cluster.wait_flow_dry("hq").unwrap();
        let_pass(Duration::from_secs(2));
        assert_each_once_in_order(&there, "up/n", MESSAGES);
        assert_each_once_in_order(&here, "down/n", MESSAGES);
        let [workers, stops, own, others] = faults;
        println!(
            "qos_2_crosses_exactly_once_through_kills: MQTT {version}, {MESSAGES} each way, each once and in order; killed {workers} \
             workers and {} nodes ({own} with the worker), stopped Mosquitto {stops} times; {under_way} faults met messages under way",
            own + others
        );
    }
}

#[test]
#[ignore = "ten minutes; see docs/operations/proof.md"]
fn remote_that_was_away_gets_all_messages_in_order() {
    const RATE: u128 = 500;
    let away = Duration::from_secs(size("QUORATE_FLOW_SECONDS", 600));
    let Some(mut remote) = Mosquitto::start("bridge-away", "").unwrap() else { return };
    let cluster = Cluster::start("bridge-away", 3).unwrap();
    bridge(&cluster, "hq", &remote, "5", UP_AND_DOWN);
    let here = Device::start("here", &cluster.ports_from(0), &[]).unwrap();
    let there = Device::start("there", &[remote.port()], &["up/#"]).unwrap();
    remote.stop().unwrap();
    let (start, mut count) = (Instant::now(), 0);
    while start.elapsed() < away {
        while (count as u128) < start.elapsed().as_millis() * RATE / 1000 {
            here.publish(message("up/n", count.to_string()), QoS::AtLeastOnce);
            count += 1;
        }
        quorate_tests::pause();
    }
    here.wait_published().unwrap();
    remote.restart().unwrap();
    let back = Instant::now();
    wait_count(&there, 1);
    let first = back.elapsed();
    wait_count(&there, count);
    assert_each_once_in_order(&there, "up/n", count);
    println!(
        "remote_that_was_away_gets_all_messages_in_order: away {} s, {count} messages in order; the first {:.1} s after its return, \
         the last after {:.1} s",
        away.as_secs(),
        first.as_secs_f64(),
        back.elapsed().as_secs_f64()
    );
}

#[test]
#[ignore = "a minute; see docs/operations/proof.md"]
fn ring_with_two_mosquittos_comes_to_rest() {
    const EACH: usize = 10;
    for version in ["5", "3.1.1"] {
        let Some(first) = Mosquitto::start("bridge-ring", "").unwrap() else { return };
        let own = format!(
            "connection ring\naddress 127.0.0.1:{}\nbridge_protocol_version mqttv311\ntopic # both 1",
            first.port()
        );
        let second = Mosquitto::start("bridge-ring", &own).unwrap().unwrap();
        let cluster = Cluster::start("bridge-ring", 3).unwrap();
        let ports = [cluster.ports_from(0), vec![first.port()], vec![second.port()]];
        let devices = ports.map(|ports| Device::start("device", &ports, &["t/#"]).unwrap());
        let state = Device::start("state", &[first.port()], &["$SYS/broker/connection/#"]).unwrap();
        wait_for("Mosquitto's bridge", || {
            state.lines().iter().any(|line| line.ends_with(" 1")).then_some(())
        })
        .unwrap();
        for (name, remote) in [("one", &first), ("two", &second)] {
            bridge(&cluster, name, remote, version, r##"[{ filter = "#", direction = "both" }]"##);
        }
        // Bridges that meet move to one process.
        wait_for("one worker", || (worker(&cluster, "one") == worker(&cluster, "two")).then_some(()))
            .unwrap();
        let_pass(Duration::from_secs(3));
        let mut sent = Vec::new();
        for (broker, device) in devices.iter().enumerate().rev() {
            for number in 0..EACH {
                sent.push(format!("t/{broker} {number}"));
                device.publish(message(&format!("t/{broker}"), number.to_string()), QoS::AtLeastOnce);
            }
        }
        let_pass(Duration::from_secs(10));
        let counts = devices.each_ref().map(Device::count);
        let_pass(Duration::from_secs(15));
        assert_eq!(devices.each_ref().map(Device::count), counts, "nothing moves after ten seconds");
        for (device, most) in devices.iter().zip([1, 2, 2]) {
            let lines = device.lines();
            for line in &sent {
                let arrivals = lines.iter().filter(|known| *known == line).count();
                assert!((1..=most).contains(&arrivals), "{line} arrived {arrivals} times: {lines:?}");
            }
        }
        println!(
            "ring_with_two_mosquittos_comes_to_rest: MQTT {version}, {} messages arrived {counts:?} times, then none",
            sent.len()
        );
    }
}

/// Messages a second with which a backlog crosses a bridge, from the first arrival to the last. `None` if the bridge stalls.
fn drain(from: &[u16], remote: &Mosquitto, qos: QoS, count: usize) -> Option<f64> {
    let there = Device::start_with("there", &[remote.port()], &["up/#"], 1000).unwrap();
    let here = Device::start("here", from, &[]).unwrap();
    remote.signal("STOP").unwrap();
    (0..count).for_each(|number| here.publish(message("up/n", format!("{number:0100}")), qos));
    wait_at_most(PATIENCE, "the backlog", || (here.open() == 0).then_some(())).unwrap();
    remote.signal("CONT").unwrap();
    wait_count(&there, 1);
    let (start, before) = (Instant::now(), there.count());
    let (mut last, mut arrived) = (start, before);
    while arrived < count && last.elapsed() < Duration::from_secs(3) {
        let_pass(Duration::from_millis(2));
        if there.count() > arrived {
            (last, arrived) = (Instant::now(), there.count());
        }
    }
    (arrived >= count).then(|| (arrived - before) as f64 / (last - start).as_secs_f64())
}

#[test]
#[ignore = "a measurement; see docs/benchmarks.md"]
fn rates_beside_mosquittos_bridge() {
    let count = size("QUORATE_FLOW_MESSAGES", 20_000) as usize;
    // With QoS 2, the bridge of Mosquitto 2.0.11 exceeds a smaller window, is refused, and stalls.
    for (version, qos, inflight) in [
        ("3.1.1", QoS::AtLeastOnce, 20),
        ("5", QoS::AtLeastOnce, 20),
        ("5", QoS::ExactlyOnce, 20),
        ("5", QoS::AtLeastOnce, 30_000),
        ("5", QoS::ExactlyOnce, 30_000),
    ] {
        let window = format!("max_inflight_messages {inflight}");
        let start = |more: &str| Mosquitto::start("bridge-rates", &format!("{window}\n{more}")).unwrap();
        let ours = |remote: Mosquitto| {
            let cluster = Cluster::start("bridge-rates", 3).unwrap();
            bridge(&cluster, "hq", &remote, version, r#"[{ filter = "up/#", direction = "out" }]"#);
            drain(&cluster.ports_from(0), &remote, qos, count).unwrap()
        };
        let theirs = |remote: Mosquitto| {
            let (port, version) = (remote.port(), if version == "5" { "mqttv50" } else { "mqttv311" });
            let own =
                format!("address 127.0.0.1:{port}\nbridge_protocol_version {version}\ntopic up/# out 2");
            let source = start(&format!("connection hq\n{own}"))?;
            wait_for("Mosquitto's bridge", || remote.log().contains(".hq (").then_some(())).unwrap();
            drain(&[source.port()], &remote, qos, count)
        };
        let mut runs = Vec::new();
        for _ in 0..size("QUORATE_ROUNDS", 5) {
            let Some(remote) = start("") else { return };
            runs.push((ours(remote), start("").and_then(theirs)));
        }
        let pairs: Vec<(f64, f64)> =
            runs.iter().filter_map(|(ours, theirs)| Some((*ours, (*theirs)?))).collect();
        let beside = if pairs.len() < runs.len() {
            format!("stalled in {} of {} runs", runs.len() - pairs.len(), runs.len())
        } else {
            let ratio = spread(pairs.iter().map(|(ours, theirs)| ours / theirs), 2);
            format!("{}/s, ratio {ratio}", spread(pairs.iter().map(|(_, theirs)| *theirs), 0))
        };
        println!(
            "rates_beside_mosquittos_bridge: MQTT {version}, QoS {}, window {inflight}: Quorate {}/s, Mosquitto {beside}",
            qos as u8,
            spread(runs.iter().map(|(ours, _)| *ours), 0)
        );
    }
}

/// Defines the bridges `site-N`, and waits until all of them run.
fn start_bridges(cluster: &Cluster, remote: &Mosquitto, count: usize) {
    let flow = |number| {
        let topics = format!("[{{ filter = \"site/{number}/#\", direction = \"out\" }}]");
        format!("[flow.site-{number}]\nremote = {{ mqtt = \"{}\" }}\ntopics = {topics}\n", remote.url())
    };
    std::fs::write(cluster.dir().join("sites.toml"), (0..count).map(flow).collect::<String>()).unwrap();
    cluster.run(&format!("apply sites.toml --admin http://{}", cluster.admin_address())).unwrap();
    wait_all_run(cluster);
}

fn wait_all_run(cluster: &Cluster) {
    let all_run = || {
        let list: FlowList =
            serde_json::from_value(cluster.demand("GET /v1/flows", &serde_json::Value::Null).ok()?).ok()?;
        list.flows.iter().all(|flow| flow.state == FlowState::Running).then_some(())
    };
    wait_for("all bridges to run", all_run).unwrap();
}

#[test]
#[ignore = "a measurement; see docs/benchmarks.md"]
fn cpu_time_of_idle_bridges() {
    // About two rounds of the standbys' requests.
    const MEASURED: Duration = Duration::from_secs(15);
    for (nodes, bridges) in [(3, 1), (3, 20), (3, 200), (4, 200)] {
        let mut percents = Vec::new();
        for _ in 0..size("QUORATE_ROUNDS", 5) {
            let Some(remote) = Mosquitto::start("bridge-idle", "").unwrap() else { return };
            let cluster = Cluster::start("bridge-idle", nodes).unwrap();
            start_bridges(&cluster, &remote, bridges);
            let_pass(Duration::from_secs(3));
            let used =
                || (0..nodes).map(|place| process::cpu_time(cluster.node(place).pid)).sum::<Duration>();
            let (before, began) = (used(), Instant::now());
            let_pass(MEASURED);
            percents.push(100.0 * used().saturating_sub(before).div_duration_f64(began.elapsed()));
            wait_all_run(&cluster);
        }
        println!("cpu_time_of_idle_bridges: {bridges} on {nodes} nodes, {} % of a core", spread(percents, 1));
    }
}

#[test]
#[ignore = "a measurement; see docs/benchmarks.md"]
fn memory_of_200_bridges_with_a_backlog() {
    const BRIDGES: usize = 200;
    const MESSAGES: usize = 100_000;
    let mut peaks = Vec::new();
    for _ in 0..size("QUORATE_ROUNDS", 5) {
        let Some(mut remote) = Mosquitto::start("bridge-memory", "").unwrap() else { return };
        // One node, so that one process works all of them.
        let cluster = Cluster::start("bridge-memory", 1).unwrap();
        start_bridges(&cluster, &remote, BRIDGES);
        let (_, pid) = worker(&cluster, "site-0");
        let there = Device::start_with("there", &[remote.port()], &["site/#"], 1000).unwrap();
        let here = Device::start("here", &cluster.ports_from(0), &[]).unwrap();
        remote.stop().unwrap();
        for number in 0..MESSAGES {
            here.publish(
                message(&format!("site/{}/n", number % BRIDGES), format!("{number:0100}")),
                QoS::AtLeastOnce,
            );
        }
        here.wait_published().unwrap();
        remote.restart().unwrap();
        wait_count(&there, MESSAGES);
        let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
        let peak = status
            .lines()
            .find_map(|line| line.strip_prefix("VmHWM:")?.trim().strip_suffix(" kB")?.parse::<f64>().ok());
        peaks.push(peak.unwrap() / 1024.0);
    }
    println!(
        "memory_of_200_bridges_with_a_backlog: {MESSAGES} messages of 100 bytes, peak {} MiB",
        spread(peaks, 0)
    );
}
