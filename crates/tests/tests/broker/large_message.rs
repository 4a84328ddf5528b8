//! Messages of several megabytes, such as camera pictures, pass with the default limits.

use quorate_tests::Cluster;
use quorate_tests::raw::{Connect, Raw};

#[test]
fn message_of_three_megabytes_arrives_intact() {
    let payload: Vec<u8> = (0..=250).cycle().take(3_000_000).collect();
    for nodes in [1, 3] {
        let cluster = Cluster::start(&format!("large-message-{nodes}"), nodes).unwrap();
        let mut publisher = Raw::connect(cluster.node(0).mqtt_port, &Connect::transient("camera")).unwrap().0;
        for session in [Connect::transient("transient"), Connect::durable("durable")] {
            let mut subscriber = Raw::connect(cluster.node(nodes - 1).mqtt_port, &session).unwrap().0;
            subscriber.subscribe(&session.client_id).unwrap();
            publisher.publish_acked(&session.client_id, &payload, false).unwrap();
            assert!(subscriber.receive().unwrap().payload == payload, "{nodes} nodes, {session:?}");
        }
    }
}

#[test]
fn more_than_a_send_window_arrives_intact_at_subscribers_that_read_late() {
    let payload = |number: u8| -> Vec<u8> { (number..=250).cycle().take(3_000_000).collect() };
    let cluster = Cluster::start("large-burst", 3).unwrap();
    let connect = |place, session| Raw::connect(cluster.node(place).mqtt_port, &session).unwrap().0;
    let mut fleet = [0, 1, 2].map(|place| connect(place, Connect::durable(&format!("device-{place}"))));
    fleet.iter_mut().for_each(|device| device.subscribe("firmware").unwrap());
    let mut publisher = connect(0, Connect::transient("backend"));
    (0..4).for_each(|number| publisher.publish_acked("firmware", &payload(number), false).unwrap());
    for expected in (0..4).map(payload) {
        assert!(fleet.iter_mut().all(|device| device.receive().unwrap().payload == expected));
    }
}
