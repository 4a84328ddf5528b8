//! Wills of clients whose node goes: those that are back in time are not reported as gone, the others are, once.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use quorate_tests::raw::{Connect, Packet, Raw, Will};
use quorate_tests::{Cluster, DEADLINE};

/// Clients of the node that goes; every other one comes back.
const CLIENTS: usize = 6;

fn connect(client: usize) -> Connect {
    let will = Will { topic: format!("will/{client}"), payload: client.to_string().into(), delay_s: 0 };
    let connect = Connect { will: Some(will), ..Connect::transient(&format!("client-{client}")) };
    // Some have a session that goes on.
    if client < CLIENTS / 2 { Connect { clean: false, expiry_s: 60, ..connect } } else { connect }
}

/// The clients whose wills come within a time.
fn wills(observer: &mut Raw, within: Duration) -> Vec<usize> {
    let (end, mut seen) = (Instant::now() + within, Vec::new());
    while let Some(Some(packet)) =
        observer.read_within(end.saturating_duration_since(Instant::now())).unwrap()
    {
        let Packet::Publish(publish) = packet else { panic!("{packet:?}") };
        observer.puback(publish.packet_id.unwrap()).unwrap();
        seen.push(String::from_utf8(publish.payload).unwrap().parse().unwrap());
    }
    seen
}

#[test]
fn wills_of_clients_that_are_back_from_a_lost_or_drained_node_are_not_published() {
    let mut cluster = Cluster::start("wills-back", 3).unwrap();
    for by_death in [true, false] {
        let (mut observer, _) =
            Raw::connect(cluster.node(1).mqtt_port, &Connect::durable("observer")).unwrap();
        observer.subscribe("will/#").unwrap();
        let mut first: Vec<Raw> = (0..CLIENTS)
            .map(|client| Raw::connect(cluster.node(0).mqtt_port, &connect(client)).unwrap().0)
            .collect();
        if by_death {
            cluster.kill(0).unwrap();
        } else {
            let (status, answer) =
                cluster.request(1, "POST", "/v1/nodes/n1/drain", r#"{"grace_s":0}"#).unwrap();
            assert_eq!(status, 200, "{answer}");
        }
        let begin = Instant::now();
        // Who connects before it was sent away takes its session over, and that is no doing of the cluster.
        for client in &mut first {
            assert!(client.wait_for_end(|| begin.elapsed() > DEADLINE), "the connection stays");
        }
        let begin = Instant::now();
        let back: Vec<Raw> = (0..CLIENTS)
            .step_by(2)
            .map(|client| Raw::connect(cluster.node(2).mqtt_port, &connect(client)).unwrap().0)
            .collect();
        assert!(begin.elapsed() < Duration::from_secs(5), "a busy machine proves nothing");
        let gone: BTreeSet<usize> = (1..CLIENTS).step_by(2).collect();
        let mut seen = Vec::new();
        while !gone.iter().all(|client| seen.contains(client)) {
            assert!(begin.elapsed() < DEADLINE, "only {seen:?} were published");
            seen.extend(wills(&mut observer, Duration::from_millis(500)));
        }
        // All have had their time by now; what else there is comes before this.
        let (mut last, _) = Raw::connect(cluster.node(1).mqtt_port, &Connect::transient("last")).unwrap();
        last.publish_acked("will/last", CLIENTS.to_string().as_bytes(), false).unwrap();
        while !seen.contains(&CLIENTS) {
            seen.extend(wills(&mut observer, Duration::from_millis(500)));
        }
        seen.sort_unstable();
        assert_eq!(seen, gone.into_iter().chain([CLIENTS]).collect::<Vec<_>>(), "by death: {by_death}");
        back.into_iter().for_each(|client| client.disconnect().unwrap());
        drop(first);
        observer.disconnect().unwrap();
        if by_death {
            cluster.restart(0).unwrap();
            cluster.wait_ready(0).unwrap();
        }
    }
}
