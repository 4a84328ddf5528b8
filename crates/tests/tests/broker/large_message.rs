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
