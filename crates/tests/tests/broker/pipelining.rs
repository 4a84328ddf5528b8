//! Clients of MQTT 3 that send far more than the node's window without waiting, as libraries without a limit do.

use std::io::{Read, Write};
use std::net::TcpStream;

use quorate_tests::{Cluster, DEADLINE};

/// So small that one read holds several windows.
const MESSAGES: u16 = 10_000;

#[test]
fn burst_beyond_the_window_is_answered_without_further_bytes() {
    // A single node needs no lease for these, so it empties a window in the call that has filled it.
    let cluster = Cluster::start("pipelining", 1).unwrap();
    let mut client = TcpStream::connect(("127.0.0.1", cluster.node(0).mqtt_port)).unwrap();
    client.set_read_timeout(Some(DEADLINE)).unwrap();
    let (mut sent, mut expected) =
        (b"\x10\x0d\0\x04MQTT\x04\x02\0\0\0\x01p".to_vec(), b"\x20\x02\0\0".to_vec());
    for packet_id in (1..=MESSAGES).map(u16::to_be_bytes) {
        sent.extend([&b"\x32\x05\0\x01t"[..], &packet_id].concat());
        expected.extend([&b"\x40\x02"[..], &packet_id].concat());
    }
    client.write_all(&sent).unwrap();
    let mut answers = vec![0; expected.len()];
    client.read_exact(&mut answers).expect("every publish is acknowledged");
    assert!(answers == expected);
}
