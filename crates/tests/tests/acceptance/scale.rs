//! Ten times the usual size: everything still works, and the figures show what it costs. See: docs/benchmarks.md, "Scale".
#![allow(clippy::print_stdout)]

mod operators;

use std::time::{Duration, Instant};

use quorate_tests::raw::{Connect, Packet, Raw, expiring_bytes, publish_bytes, subscribe_bytes};
use quorate_tests::{Cluster, DEADLINE, wait_at_most};

/// Clients that create sessions at once.
const CLIENTS: usize = 50;
const FILTERS_PER_SESSION: usize = 10;
/// Publishes that are sent together.
const BURST: usize = 1000;
/// How long the cluster is watched after a change, for the work that follows it.
const AFTERMATH: Duration = Duration::from_secs(4);
/// Reason code: a limit is reached.
const QUOTA_EXCEEDED: u8 = 0x97;

/// A cluster, and the figures that were taken of it.
struct Run {
    cluster: Cluster,
    line: String,
}

impl Run {
    fn start(what: &str, size: usize) -> Run {
        let cluster = Cluster::start(&format!("scale-{what}-{size}"), 3).unwrap();
        let mut run = Run { cluster, line: format!("{size} {what}:") };
        run.weigh("empty");
        run
    }

    fn time<T>(&mut self, what: &str, work: impl FnOnce(&mut Cluster) -> T) -> T {
        let begin = Instant::now();
        let result = work(&mut self.cluster);
        self.line += &format!(" {what} {:.1} ms;", begin.elapsed().as_secs_f64() * 1000.0);
        result
    }

    /// Notes the longest wait of a publisher on the second node, during some work and after it. All its messages must arrive.
    fn watch<T: Send>(&mut self, what: &str, work: impl FnOnce(&mut Cluster) -> T + Send) -> T {
        let (mut subscriber, _) = connect(&self.cluster, 1, &Connect::durable("watcher"));
        subscriber.subscribe("watched").unwrap();
        let (mut publisher, _) = connect(&self.cluster, 1, &Connect::transient("bystander"));
        let (mut gap, mut worked_at) = (Duration::ZERO, Instant::now());
        let result = std::thread::scope(|scope| {
            let working = scope.spawn(|| work(&mut self.cluster));
            while worked_at.elapsed() < AFTERMATH {
                let begin = Instant::now();
                publisher.publish_acked("watched", what.as_bytes(), false).unwrap();
                assert_eq!(subscriber.receive().unwrap().payload, what.as_bytes());
                gap = gap.max(begin.elapsed());
                assert!(publisher.read_within(Duration::from_millis(10)).unwrap().is_none());
                if !working.is_finished() {
                    worked_at = Instant::now();
                }
            }
            working.join().unwrap()
        });
        subscriber.disconnect().unwrap();
        self.line += &format!(" {what} {} ms;", gap.as_millis());
        result
    }

    /// The same, with the time that the work takes.
    fn time_and_watch<T: Send>(&mut self, what: &str, work: impl FnOnce(&mut Cluster) -> T + Send) -> T {
        let (result, took) = self.watch(&format!("{what}: gap"), |cluster| {
            let begin = Instant::now();
            (work(cluster), begin.elapsed())
        });
        self.line += &format!(" took {} ms;", took.as_millis());
        result
    }

    /// Notes the resident memory of the largest node.
    fn weigh(&mut self, when: &str) {
        let sizes = self.cluster.nodes.iter().map(|node| node.resident_bytes().unwrap());
        self.line += &format!(" {when} {} MiB;", sizes.max().unwrap() >> 20);
    }

    fn restart(&mut self) {
        self.cluster.kill_all().unwrap();
        self.start_again();
    }

    fn start_again(&mut self) {
        self.time("restart", |cluster| {
            (0..3).for_each(|place| cluster.restart(place).unwrap());
            (0..3).for_each(|place| cluster.wait_ready(place).unwrap());
        });
        self.weigh("restarted");
    }

    fn operate(&mut self, command: &[&str]) {
        let output = self.time(&command.join(" "), |cluster| cluster.operate(0, command).unwrap());
        assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    }

    fn end(self) {
        self.cluster.check_log().unwrap();
        println!("{}", self.line);
    }
}

fn connect(cluster: &Cluster, place: usize, connect: &Connect) -> (Raw, bool) {
    Raw::connect(cluster.node(place % 3).mqtt_port, connect).unwrap()
}

/// Subscribes in one packet, and gives the reason code of the last filter.
fn subscribe(raw: &mut Raw, filters: impl Iterator<Item = String>) -> u8 {
    let filters: Vec<String> = filters.collect();
    raw.send(&subscribe_bytes(1, &filters.iter().map(String::as_str).collect::<Vec<_>>())).unwrap();
    match raw.read().unwrap() {
        Some(Packet::Suback { reason, .. }) => reason,
        other => panic!("SUBACK expected, got {other:?}"),
    }
}

/// Publishes to each topic with QoS 1, on the node that is watched. All must be acknowledged with this reason code.
fn publish(cluster: &Cluster, topics: &[String], retain: bool, expected: u8) {
    publish_packets(cluster, topics, |topic, id| publish_bytes(topic, b"on", retain, Some(id)), expected);
}

/// The same with packets that are made from a topic and a packet identifier.
fn publish_packets(
    cluster: &Cluster,
    topics: &[String],
    encode: impl Fn(&str, u16) -> Vec<u8>,
    expected: u8,
) {
    let (mut raw, _) = connect(cluster, 1, &Connect::transient("publisher"));
    for burst in topics.chunks(BURST) {
        let packets = burst.iter().zip(1..).map(|(topic, id)| encode(topic, id));
        raw.send(&packets.flatten().collect::<Vec<u8>>()).unwrap();
        for topic in burst {
            let answer = raw.read().unwrap();
            let is_taken = matches!(answer, Some(Packet::Puback { reason, .. }) if reason == expected);
            assert!(is_taken, "{topic}: {answer:?}");
        }
    }
    raw.disconnect().unwrap();
}

/// Each number below `count` once, far from the one before it.
fn scattered(count: usize) -> impl Iterator<Item = usize> {
    const PRIME: usize = 104_729;
    (0..count).map(move |at| at * PRIME % count)
}

/// Has `CLIENTS` threads share the sessions, and connect to each once.
fn visit_sessions(cluster: &Cluster, count: usize, visit: impl Fn(usize, &mut Raw, bool) + Sync) {
    let ports = cluster.ports_from(0);
    std::thread::scope(|scope| {
        for first in 0..CLIENTS {
            let (ports, visit) = (&ports, &visit);
            scope.spawn(move || {
                for number in (first..count).step_by(CLIENTS) {
                    let connect = Connect::durable(&format!("pump-{number}"));
                    let (mut raw, present) = Raw::connect(ports[number % 3], &connect).unwrap();
                    visit(number, &mut raw, present);
                    raw.disconnect().unwrap();
                }
            });
        }
    });
}

#[test]
#[ignore = "minutes long; see CONTRIBUTING.md"]
fn hundred_thousand_sessions_with_a_million_filters_get_their_messages() {
    for count in [10_000, 100_000] {
        let mut run = Run::start("sessions", count);
        let filter = |number: usize, part: usize| format!("plant/{number}/{part}");
        run.time("create", |cluster| {
            visit_sessions(cluster, count, |number, raw, _| {
                assert_eq!(subscribe(raw, (0..FILTERS_PER_SESSION).map(|part| filter(number, part))), 1);
            });
        });
        run.weigh("filled");
        let topics: Vec<String> =
            (0..count).map(|number| filter(number, number % FILTERS_PER_SESSION)).collect();
        run.time("publish to each", |cluster| publish(cluster, &topics, false, 0));
        run.operate(&["status"]);
        run.operate(&["queues"]);
        run.restart();
        run.time("resume each", |cluster| {
            visit_sessions(cluster, count, |number, raw, present| {
                assert!(present, "session {number}");
                assert_eq!(raw.receive().unwrap().topic, topics[number]);
            });
        });
        run.end();
    }
}

/// The larger backlog outgrows both the cache and the log, so much of it is read from body files.
#[test]
#[ignore = "minutes long; see CONTRIBUTING.md"]
fn devices_return_one_by_one_to_their_backlogs() {
    return_to_backlogs(400, 200, |count| (0..count).step_by(10).collect());
}

/// A session wants one message of each entry, and those with the others return long before or after it.
#[test]
#[ignore = "minutes long; see CONTRIBUTING.md"]
fn devices_return_to_their_backlogs_in_any_order() {
    return_to_backlogs(80, 1000, |count| scattered(count).collect());
}

fn return_to_backlogs(messages: usize, bytes: usize, returning: fn(usize) -> Vec<usize>) {
    let payloads: Vec<Vec<u8>> = (0..messages).map(|round| format!("{round:0bytes$}").into_bytes()).collect();
    for count in [1000, 10_000] {
        let mut run = Run::start("backlogs", count);
        let topics: Vec<String> = (0..count).map(|number| format!("plant/{number}/orders")).collect();
        visit_sessions(&run.cluster, count, |number, raw, _| raw.subscribe(&topics[number]).unwrap());
        run.time("queue", |cluster| {
            for payload in &payloads {
                publish_packets(
                    cluster,
                    &topics,
                    |topic, id| publish_bytes(topic, payload, false, Some(id)),
                    0,
                );
            }
        });
        run.weigh("filled");
        run.time("return", |cluster| {
            for number in returning(count) {
                let (mut raw, _) = connect(cluster, number, &Connect::durable(&format!("pump-{number}")));
                for payload in &payloads {
                    let message = raw.receive().unwrap();
                    assert_eq!((&message.topic, &message.payload), (&topics[number], payload));
                }
                raw.disconnect().unwrap();
            }
        });
        run.end();
    }
}

#[test]
#[ignore = "minutes long; see CONTRIBUTING.md"]
fn million_retained_topics_are_all_given_to_one_filter() {
    for count in [100_000, 1_000_000] {
        let mut run = Run::start("retained", count);
        let topics: Vec<String> = (0..count).map(|number| format!("plant/{number}/state")).collect();
        run.time("store", |cluster| publish(cluster, &topics, true, 0));
        run.weigh("filled");
        run.restart();
        for (filter, expected) in [("plant/77/+", 1), ("plant/+/state", count)] {
            let (mut raw, _) = connect(&run.cluster, 1, &Connect::transient("reader"));
            let mut got: Vec<String> = run.time(filter, |_| {
                raw.subscribe(filter).unwrap();
                (0..expected).map(|_| raw.receive().unwrap().topic).collect()
            });
            got.sort_unstable();
            got.dedup();
            assert_eq!(got.len(), expected, "{filter}");
        }
        run.end();
    }
}

/// The filter matches next to nothing, but each partition has to look at all its topics to know that.
#[test]
#[ignore = "minutes long; see CONTRIBUTING.md"]
fn messages_flow_while_dashboards_search_a_million_retained_topics() {
    for count in [100_000, 1_000_000] {
        let mut run = Run::start("searched", count);
        let states: Vec<String> = (0..count).map(|number| format!("plant/{number}/state")).collect();
        // These come last in the order of a search.
        let alarms: Vec<String> =
            (count - 100..count).map(|number| format!("plant/{number}/alarm")).collect();
        publish(&run.cluster, &states, true, 0);
        publish(&run.cluster, &alarms, true, 0);
        let open =
            |number| connect(&run.cluster, number, &Connect::transient(&format!("dashboard-{number}"))).0;
        let mut dashboards: Vec<Raw> = (0..CLIENTS).map(open).collect();
        let took = run.watch("gap", |_| {
            let begin = Instant::now();
            dashboards.iter_mut().for_each(|raw| raw.subscribe("plant/+/alarm").unwrap());
            for raw in &mut dashboards {
                let mut got: Vec<String> = alarms.iter().map(|_| raw.receive().unwrap().topic).collect();
                got.sort_unstable();
                assert_eq!(got, alarms);
            }
            begin.elapsed()
        });
        run.line += &format!(" search {} ms;", took.as_millis());
        run.end();
    }
}

/// Devices report in any order, but a filter gets their topics sorted. The larger set outgrows the cache.
#[test]
#[ignore = "minutes long; see CONTRIBUTING.md"]
fn retained_messages_are_read_in_another_order_than_they_were_stored() {
    const PAYLOAD: [u8; 1000] = [7; 1000];
    for count in [100_000, 1_000_000] {
        let mut run = Run::start("scattered", count);
        let topics: Vec<String> = scattered(count).map(|number| format!("plant/{number}/state")).collect();
        run.time("store", |cluster| {
            publish_packets(cluster, &topics, |topic, id| publish_bytes(topic, &PAYLOAD, true, Some(id)), 0);
        });
        let (mut raw, _) = connect(&run.cluster, 1, &Connect::transient("reader"));
        let mut got: Vec<String> = run.time("read", |_| {
            raw.subscribe("plant/#").unwrap();
            let messages = (0..count).map(|_| raw.receive().unwrap());
            messages
                .inspect(|message| assert_eq!(message.payload, PAYLOAD))
                .map(|message| message.topic)
                .collect()
        });
        got.sort_unstable();
        got.dedup();
        assert_eq!(got.len(), count);
        run.weigh("after that");
        run.end();
    }
}

#[test]
#[ignore = "minutes long; see CONTRIBUTING.md"]
fn messages_flow_while_a_million_retained_topics_expire_together() {
    for count in [100_000, 1_000_000] {
        let mut run = Run::start("expiring", count);
        let topics: Vec<String> = (0..count).map(|number| format!("plant/{number}/state")).collect();
        // Long enough to store them all. Each message gets the time that is left.
        let end = Instant::now() + Duration::from_secs(5 + count as u64 / 20_000);
        let left = || end.saturating_duration_since(Instant::now());
        let expiring = |topic: &str, id| expiring_bytes(topic, id, u32::try_from(left().as_secs()).unwrap());
        publish_packets(&run.cluster, &topics, expiring, 0);
        let retained = |cluster: &Cluster, place| {
            cluster.metric(place, "quorate_retained_messages").unwrap().values().sum::<f64>()
        };
        assert_eq!(retained(&run.cluster, 1), count as f64, "stored before any has expired");
        run.watch("expire", |cluster| {
            let are_gone = || (0..3).all(|place| retained(cluster, place) == 0.0).then_some(());
            wait_at_most(left() + DEADLINE, "the messages to be removed", are_gone).unwrap();
        });
        run.end();
    }
}

#[test]
#[ignore = "minutes long; see CONTRIBUTING.md"]
fn session_takes_ten_thousand_filters_and_refuses_one_more() {
    for (count, one_more) in [(1000, 1), (10_000, QUOTA_EXCEEDED)] {
        let mut run = Run::start("filters", count);
        let (session, filter) = (Connect::durable("gateway"), |number| format!("plant/{number}/state"));
        let (mut raw, _) = connect(&run.cluster, 0, &session);
        assert_eq!(run.time("subscribe", |_| subscribe(&mut raw, (0..count).map(filter))), 1);
        assert_eq!(run.time("one more", |_| subscribe(&mut raw, (count..=count).map(filter))), one_more);
        run.weigh("filled");
        raw.disconnect().unwrap();
        publish(&run.cluster, &[filter(count - 1)], false, 0);
        let (mut raw, present) = run.time("resume", |cluster| connect(cluster, 0, &session));
        assert!(present);
        assert_eq!(raw.receive().unwrap().topic, filter(count - 1));
        run.end();
    }
}

#[test]
#[ignore = "minutes long; see CONTRIBUTING.md"]
fn messages_flow_while_clients_with_a_million_filters_lose_a_node_leave_and_expire() {
    let session = |number: usize| Connect { expiry_s: 10, ..Connect::durable(&format!("gateway-{number}")) };
    let filter = |number: usize, part: usize| format!("plant/{}/{}", number * 100 + part / 10, part % 10);
    for count in [100, 1000] {
        let mut run = Run::start("gateways", count);
        let mut gateways: Vec<Raw> = run.watch("subscribe", |cluster| {
            let open = |number| {
                let (mut raw, _) = connect(cluster, number, &session(number));
                assert_eq!(subscribe(&mut raw, (0..1000).map(|part| filter(number, part))), 1);
                raw
            };
            (0..count).map(open).collect()
        });
        run.weigh("filled");
        run.watch("kill", |cluster| cluster.kill(0).unwrap());
        run.watch("reconnect", |cluster| {
            for (number, raw) in gateways.iter_mut().enumerate().step_by(3) {
                *raw = Raw::open(cluster.node(1 + number % 2).mqtt_port).unwrap();
                raw.send(&session(number).encode()).unwrap();
            }
            for raw in gateways.iter_mut().step_by(3) {
                assert!(matches!(raw.read().unwrap(), Some(Packet::Connack { reason: 0, present: true })));
            }
        });
        run.watch("restart", |cluster| cluster.restart(0).and_then(|()| cluster.wait_ready(0)).unwrap());
        // QoS 0 follows the routes to nodes, which have changed.
        let (mut publisher, _) = connect(&run.cluster, 0, &Connect::transient("publisher"));
        for (number, raw) in gateways.iter_mut().enumerate() {
            publisher.send(&publish_bytes(&filter(number, 999), b"on", false, None)).unwrap();
            assert_eq!(raw.receive().unwrap().topic, filter(number, 999));
        }
        run.watch("leave", |_| drop(gateways));
        run.watch("expire", |cluster| {
            let of_node =
                |place| cluster.metric(place, "quorate_subscriptions").unwrap().values().sum::<f64>();
            let have_ended = || (0..3).all(|place| of_node(place) <= 1.0).then_some(());
            wait_at_most(Duration::from_secs(120), "the sessions to expire", have_ended).unwrap();
        });
        run.end();
    }
}

/// As at a fleet's first start. Each client has filters of its own, and sends all its packets without waiting.
#[test]
#[ignore = "minutes long; see CONTRIBUTING.md"]
fn messages_flow_while_a_fleet_subscribes_at_once() {
    for (clients, packets, in_packet) in [(100, 1, 1000), (1000, 1, 1000), (10_000, 20, 1)] {
        for (kind, session) in
            [("durable", Connect::durable as fn(&str) -> Connect), ("transient", Connect::transient)]
        {
            let mut run = Run::start(kind, clients);
            let open = |number: usize| {
                let packet = |id: u16| {
                    let filters: Vec<String> =
                        (0..in_packet).map(|part| format!("plant/{number}/{id}/{part}")).collect();
                    subscribe_bytes(id, &filters.iter().map(String::as_str).collect::<Vec<_>>())
                };
                let (raw, _) = connect(&run.cluster, number, &session(&format!("gateway-{number}")));
                (raw, (1..=packets).flat_map(packet).collect())
            };
            let mut fleet: Vec<(Raw, Vec<u8>)> = (0..clients).map(open).collect();
            run.time_and_watch("subscribe", |_| {
                fleet.iter_mut().for_each(|(raw, bytes)| raw.send(bytes).unwrap());
                for (raw, _) in &mut fleet {
                    for _ in 0..packets {
                        assert!(matches!(raw.read().unwrap(), Some(Packet::Suback { reason: 1, .. })));
                    }
                }
            });
            run.end();
        }
    }
}

#[test]
#[ignore = "minutes long; see CONTRIBUTING.md"]
fn messages_flow_during_a_burst_to_a_hundred_thousand_sessions() {
    for count in [10_000, 100_000] {
        let mut run = Run::start("broadcast", count);
        visit_sessions(&run.cluster, count, |_, raw, _| raw.subscribe("fleet/+").unwrap());
        // They fit in one window, so a client that returns gets all without acknowledging any.
        let topics: Vec<String> = (0..250).map(|number| format!("fleet/{number}")).collect();
        let (first, second) = topics.split_at(200);
        let took = run.watch("burst", |cluster| {
            let begin = Instant::now();
            publish(cluster, first, false, 0);
            begin.elapsed()
        });
        run.line += &format!(" its last PUBACK {} ms;", took.as_millis());
        run.weigh("queued");
        run.cluster.kill(2).unwrap();
        run.watch("burst on two nodes", |cluster| publish(cluster, second, false, 0));
        run.watch("catch up", |cluster| cluster.restart(2).and_then(|()| cluster.wait_ready(2)).unwrap());
        run.restart();
        run.watch("a tenth returns", |cluster| {
            let open = |number: usize| {
                let mut raw = Raw::open(cluster.node(number % 3).mqtt_port).unwrap();
                raw.send(&Connect::durable(&format!("pump-{number}")).encode()).unwrap();
                raw
            };
            for mut raw in (0..count / 10).map(open).collect::<Vec<_>>() {
                assert!(matches!(raw.read().unwrap(), Some(Packet::Connack { reason: 0, present: true })));
                for topic in &topics {
                    assert!(matches!(raw.read().unwrap(), Some(Packet::Publish(got)) if got.topic == *topic));
                }
            }
        });
        run.end();
    }
}

#[test]
#[ignore = "minutes long; see CONTRIBUTING.md"]
fn messages_flow_while_a_fleets_long_queues_grow_are_hashed_and_are_cut() {
    for count in [5000, 50_000] {
        let mut run = Run::start("queues", count);
        visit_sessions(&run.cluster, count, |_, raw, _| raw.subscribe("fleet/+").unwrap());
        let topics: Vec<String> = (0..BURST).map(|number| format!("fleet/{number}")).collect();
        run.watch("burst", |cluster| publish(cluster, &topics, false, 0));
        run.weigh("queued");
        run.restart();
        run.watch("hash", |cluster| {
            assert_eq!(cluster.get(1, "/v1/cluster/state?hash=true").unwrap().0, 200)
        });
        run.watch("cut", |cluster| {
            let output =
                cluster.operate(0, &["cluster", "limits", "--yes", "queue_messages_max=100"]).unwrap();
            assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
            let of_node =
                |place| cluster.metric(place, "quorate_queued_messages").unwrap().values().sum::<f64>();
            let are_cut = || (0..3).all(|place| of_node(place) <= 100.0 * count as f64).then_some(());
            wait_at_most(Duration::from_secs(120), "the queues to be cut", are_cut).unwrap();
        });
        visit_sessions(&run.cluster, 2 * CLIENTS, |_, raw, present| {
            assert!(present);
            for topic in &topics[BURST - 100..] {
                assert_eq!(raw.receive().unwrap().topic, *topic);
            }
        });
        run.end();
    }
}

#[test]
#[ignore = "minutes long; see CONTRIBUTING.md"]
fn memory_of_a_fleet_does_not_grow_as_publishers_times_subscribers() {
    for count in [1000, 10_000] {
        let mut run = Run::start("fleet", count);
        let open = |number: usize| {
            let (mut raw, _) = connect(&run.cluster, 1, &Connect::transient(&format!("pump-{number}")));
            let common = (0..FILTERS_PER_SESSION).map(|part| format!("fleet/{part}"));
            let shared = (number < count / 2).then(|| "$share/workers/jobs/+".to_owned());
            assert_eq!(subscribe(&mut raw, common.chain(shared)), 1);
            raw
        };
        let mut fleet: Vec<Raw> = (0..count).map(open).collect();
        run.weigh("connected");
        let before = run.cluster.node(1).resident_bytes().unwrap();
        for (number, raw) in fleet.iter_mut().enumerate().skip(count / 2) {
            raw.publish_acked(&format!("jobs/{number}"), b"on", false).unwrap();
        }
        run.weigh("published");
        let after = run.cluster.node(1).resident_bytes().unwrap();
        assert!(after < 2 * before, "{}", run.line);
        run.watch("leave", |_| drop(fleet));
        run.end();
    }
}
