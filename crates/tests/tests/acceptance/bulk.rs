//! Far more bytes at once than the links between nodes can queue. See: docs/decisions/0088-send-windows.md.

use std::time::Duration;

use quorate_tests::raw::{Connect, Raw};
use quorate_tests::{Cluster, let_pass, wait_at_most};

const DEVICES: usize = 600;
const BUDGET_MIB: u64 = 256;

fn image() -> Vec<u8> {
    (0..=250).cycle().take(1_000_000).collect()
}

fn connect(cluster: &Cluster, place: usize, session: &Connect) -> Raw {
    Raw::connect(cluster.node(place).mqtt_port, session).unwrap().0
}

fn fleet(cluster: &Cluster, session: fn(&str) -> Connect) -> Vec<Raw> {
    (0..DEVICES).map(|number| connect(cluster, 1, &session(&format!("device-{number}")))).collect()
}

/// A counter of the fleet's node.
fn total(cluster: &Cluster, name: &str) -> f64 {
    cluster.metric(1, name).unwrap().into_values().reduce(|sum, value| sum + value).unwrap()
}

fn assert_links_held(cluster: &Cluster) {
    assert!(!cluster.log().unwrap().contains("the send queue for the peer is full"));
    cluster.check_log().unwrap();
}

#[test]
#[ignore = "writes gigabytes; see CONTRIBUTING.md"]
fn large_messages_of_many_publishers_all_arrive() {
    for (shape, delivered) in [
        ("one-to-one --publishers 64 --messages 640", 640),
        ("fan-out --subscribers 100 --messages 20 --qos 2", 2000),
        ("shared --publishers 16 --subscribers 32 --messages 400", 400),
    ] {
        let cluster = Cluster::start("bulk-publishers", 3).unwrap();
        let port = cluster.node(0).mqtt_port;
        let flags = format!("--persistent --payload 1000000 --brokers 127.0.0.1:{port} --output json");
        let report: serde_json::Value =
            serde_json::from_str(&cluster.run(&format!("bench {shape} {flags}")).unwrap()).unwrap();
        assert_eq!(report["load"]["delivered"], delivered, "{shape}");
        assert_links_held(&cluster);
    }
}

#[test]
#[ignore = "sends gigabytes; see CONTRIBUTING.md"]
fn broadcast_to_a_slow_fleet_takes_little_memory_and_survives_a_leaders_death() {
    let (mut cluster, image) = (Cluster::start("bulk-broadcast", 3).unwrap(), image());
    let mut fleet = fleet(&cluster, Connect::durable);
    fleet.iter_mut().for_each(|device| device.subscribe("firmware/+").unwrap());
    let mut backend = connect(&cluster, 0, &Connect::transient("backend"));
    let topics = ["firmware/1", "firmware/2", "firmware/3", "firmware/4"];
    topics.iter().for_each(|topic| backend.publish_acked(topic, &image, false).unwrap());
    let groups_led: f64 = cluster.metric(2, "quorate_groups_led").unwrap().values().sum();
    assert!(groups_led > 1.0, "the node to be killed leads no partition");
    cluster.kill(2).unwrap();
    for topic in topics {
        for device in &mut fleet {
            let got = device.receive().unwrap();
            assert!(got.topic == topic && got.payload == image, "{} instead of {topic}", got.topic);
        }
        let resident = cluster.node(1).resident_bytes().unwrap();
        assert!(resident < (DEVICES * image.len()) as u64, "{resident} bytes are resident");
    }
    assert_links_held(&cluster);
}

#[test]
#[ignore = "sends gigabytes; see CONTRIBUTING.md"]
fn fleet_subscribes_to_large_retained_messages_at_once() {
    for session in [Connect::transient, Connect::durable] {
        let (cluster, image) = (Cluster::start("bulk-retained", 3).unwrap(), image());
        let mut backend = connect(&cluster, 0, &Connect::transient("backend"));
        // Several topics, so that some are led by other nodes than the fleet's.
        let topic = |number: usize| format!("firmware/{}", number % 6);
        (0..6).for_each(|number| backend.publish_acked(&topic(number), &image, true).unwrap());
        let mut fleet = fleet(&cluster, session);
        for (number, device) in fleet.iter_mut().enumerate() {
            device.send_subscribe(&topic(number)).unwrap();
        }
        for device in &mut fleet {
            assert!(matches!(device.read().unwrap(), Some(quorate_tests::raw::Packet::Suback { .. })));
            assert!(device.receive().unwrap().payload == image);
        }
        let logged = total(&cluster, "quorate_log_bytes_total");
        assert!(logged < (DEVICES * image.len() / 2) as f64, "{logged} bytes were logged");
        assert_links_held(&cluster);
    }
}

/// A cluster whose second node has little memory, and the messages that wait for each device.
fn with_backlog(test: &str) -> (Cluster, Vec<Vec<u8>>) {
    let mut cluster = Cluster::start(test, 3).unwrap();
    cluster.stop(1).unwrap();
    cluster.configure(1, |text| format!("{text}\n[limits]\nmemory_bytes = \"{BUDGET_MIB}MiB\"\n")).unwrap();
    cluster.restart(1).unwrap();
    cluster.wait_ready(1).unwrap();
    cluster.wait_settled().unwrap();
    for mut device in fleet(&cluster, Connect::durable) {
        device.subscribe("map").unwrap();
        device.disconnect().unwrap();
    }
    // They fill a session's window, and are too small for connections to share.
    let tiles: Vec<Vec<u8>> = (0..40).map(|number| vec![number; 100_000]).collect();
    let mut backend = connect(&cluster, 0, &Connect::transient("backend"));
    tiles.iter().for_each(|tile| backend.publish_acked("map", tile, false).unwrap());
    (cluster, tiles)
}

#[test]
#[ignore = "sends gigabytes; see CONTRIBUTING.md"]
fn slow_fleet_with_a_backlog_stays_within_the_memory_budget_through_a_leaders_death() {
    let (mut cluster, tiles) = with_backlog("bulk-backlog");
    let fleet = fleet(&cluster, Connect::durable);
    let assert_within_budget = |cluster: &Cluster| {
        let resident_mib = cluster.node(1).resident_bytes().unwrap() >> 20;
        assert!(resident_mib < BUDGET_MIB, "{resident_mib} MiB are resident");
    };
    let_pass(Duration::from_secs(5));
    assert_within_budget(&cluster);
    let unsent_mib = cluster.node(1).unsent_bytes().unwrap() >> 20;
    assert!((1..BUDGET_MIB / 2).contains(&unsent_mib), "{unsent_mib} MiB wait in sockets");
    cluster.kill(2).unwrap();
    // Each device has a thread: one that is not read for a minute would be closed.
    std::thread::scope(|scope| {
        for mut device in fleet {
            let tiles = &tiles;
            scope.spawn(move || {
                tiles.iter().for_each(|tile| assert!(device.receive().unwrap().payload == *tile))
            });
        }
    });
    assert_within_budget(&cluster);
    assert!(total(&cluster, "quorate_delivery_pauses_total") > 0.0);
    assert_links_held(&cluster);
}

#[test]
#[ignore = "waits for the output deadline; see CONTRIBUTING.md"]
fn stalled_fleet_holds_up_no_other_client_and_is_closed_in_one_wave() {
    let (cluster, tiles) = with_backlog("bulk-stalled");
    let mut stalled = fleet(&cluster, Connect::durable);
    let mut healthy = stalled.pop().unwrap();
    tiles.iter().for_each(|tile| assert!(healthy.receive().unwrap().payload == *tile));
    assert!(
        total(&cluster, "quorate_connections") >= DEVICES as f64,
        "it has waited for others to be closed"
    );
    healthy.disconnect().unwrap();
    // A client may stay if the kernel has taken its whole backlog, a little of it on the client's side: the node has nothing left to time.
    let backlog_bytes = tiles.iter().map(Vec::len).sum::<usize>() as f64;
    let are_closed = || {
        let whole_backlogs = cluster.node(1).unsent_bytes().unwrap() as f64 / (0.9 * backlog_bytes);
        (total(&cluster, "quorate_connections") <= whole_backlogs).then_some(())
    };
    // A client that took something in its first minute has a second one.
    wait_at_most(Duration::from_secs(170), "the stalled clients to be closed", are_closed).unwrap();
    assert!(total(&cluster, "quorate_connections") < DEVICES as f64 / 10.0);
    drop(stalled);
    let mut device = connect(&cluster, 1, &Connect::durable("device-598"));
    tiles.iter().for_each(|tile| assert!(device.receive().unwrap().payload == *tile));
}
