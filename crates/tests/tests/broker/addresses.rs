//! Nodes whose addresses for other nodes change.
// Other systems have no 127.0.0.2 unless somebody gives it to them.
#![cfg(target_os = "linux")]

use quorate_tests::Cluster;
use quorate_tests::raw::{Connect, Raw};

/// The configuration with another address for the node itself.
fn moved(text: &str) -> String {
    text.replace("[peer]\nbind = \"127.0.0.1:", "[peer]\nbind = \"127.0.0.2:")
}

fn publish(cluster: &Cluster, place: usize, payload: &[u8]) {
    let port = cluster.node(place).mqtt_port;
    let mut publisher = Raw::connect(port, &Connect::transient("publisher")).unwrap().0;
    publisher.publish_acked("kept", payload, true).unwrap();
}

fn kept(cluster: &Cluster, place: usize) -> Vec<u8> {
    let port = cluster.node(place).mqtt_port;
    let mut subscriber = Raw::connect(port, &Connect::transient("subscriber")).unwrap().0;
    subscriber.subscribe("kept").unwrap();
    subscriber.receive().unwrap().payload
}

#[test]
fn cluster_whose_nodes_all_move_at_once_is_there_again() {
    let mut cluster = Cluster::start("addresses-all", 3).unwrap();
    publish(&cluster, 0, b"before");
    (0..3).for_each(|place| cluster.stop(place).unwrap());
    for place in 0..3 {
        cluster
            .configure(place, |text| moved(&text).replace("peer = \"127.0.0.1:", "peer = \"127.0.0.2:"))
            .unwrap();
        cluster.restart(place).unwrap();
    }
    (0..3).for_each(|place| cluster.wait_ready(place).unwrap());
    assert_eq!(kept(&cluster, 2), b"before");
}

#[test]
fn nodes_that_move_one_after_the_other_are_found_although_the_others_files_are_old() {
    let mut cluster = Cluster::start("addresses-each", 3).unwrap();
    for place in 0..3 {
        cluster.stop(place).unwrap();
        cluster.configure(place, |text| moved(&text)).unwrap();
        cluster.restart(place).unwrap();
        cluster.wait_ready(place).unwrap();
        publish(&cluster, place, &[b'0' + u8::try_from(place).unwrap()]);
    }
    // None of them is where any file says, nor where the cluster began.
    cluster.kill_all().unwrap();
    (0..3).for_each(|place| cluster.restart(place).unwrap());
    (0..3).for_each(|place| cluster.wait_ready(place).unwrap());
    assert_eq!(kept(&cluster, 0), b"2");
}
