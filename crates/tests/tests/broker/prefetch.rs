//! A client with a window of 1 drains a backlog, for which its node prefetches. See: docs/decisions/0068-prefetch.md.

use std::time::Duration;

use quorate_tests::Cluster;
use quorate_tests::raw::{Connect, Packet, Raw};

#[test]
fn window_and_order_hold_and_a_killed_node_repeats_little() {
    let mut cluster = Cluster::start("prefetch", 3).unwrap();
    let session = Connect { receive_max: 1, ..Connect::durable("reader") };
    let (mut reader, _) = Raw::connect(cluster.node(0).mqtt_port, &session).unwrap();
    reader.subscribe("t").unwrap();
    let (mut writer, _) = Raw::connect(cluster.node(1).mqtt_port, &Connect::transient("writer")).unwrap();
    (0..200).for_each(|number| writer.publish_acked("t", &[number], false).unwrap());

    let mut packet_ids = Vec::new();
    for number in 0..100 {
        let Some(Packet::Publish(message)) = reader.read().unwrap() else { panic!("no message {number}") };
        assert_eq!((message.payload, message.dup), (vec![number], false));
        if number == 50 {
            assert!(reader.read_within(Duration::from_millis(200)).unwrap().is_none(), "the window is full");
        }
        packet_ids.push(message.packet_id);
        reader.puback(message.packet_id.unwrap()).unwrap();
    }
    cluster.kill(0).unwrap();

    let resume = || Raw::connect(cluster.node(1).mqtt_port, &session).ok();
    let (mut reader, _) = quorate_tests::wait_for("the session to resume", resume).unwrap();
    let mut numbers = Vec::new();
    while numbers.last() != Some(&199) {
        let message = reader.receive().unwrap();
        if let Some(packet_id) = packet_ids.get(usize::from(message.payload[0])) {
            assert_eq!((message.packet_id, message.dup), (*packet_id, true));
        }
        numbers.push(message.payload[0]);
    }
    assert!((100 - 33..=100).contains(&numbers[0]), "{numbers:?}");
    assert_eq!(numbers, Vec::from_iter(numbers[0]..200));
}
