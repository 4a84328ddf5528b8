//! Servers other than a Mosquitto of MQTT 5: the cluster itself, and a broker that knows only MQTT 3.1.1.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};

use quorate_tests::Cluster;
use quorate_tests::access::Administer;
use quorate_tests::device::Device;
use quorate_tests::publisher::{add_server, event, post, switch};
use serde_json::{Value, json};

/// Refuses one CONNECT of MQTT 5 as a broker of 3.1.1 does, and hands the next connection on.
fn older_broker(listener: &TcpListener, to: u16) {
    let level = |stream: &TcpStream| {
        let mut start = [0; 9];
        while stream.peek(&mut start).unwrap() < start.len() {}
        start[8]
    };
    let (mut first, _) = listener.accept().unwrap();
    assert_eq!(level(&first), 5);
    first.write_all(&[0x20, 2, 0, 1]).unwrap();
    let _ = first.read_to_end(&mut Vec::new());
    let (near, far) = (listener.accept().unwrap().0, TcpStream::connect(("127.0.0.1", to)).unwrap());
    assert_eq!(level(&near), 4);
    std::thread::scope(|scope| {
        for (mut from, mut to) in [(&near, &far), (&far, &near)] {
            scope.spawn(move || (std::io::copy(&mut from, &mut to), to.shutdown(Shutdown::Both)));
        }
    });
}

#[test]
fn one_event_reaches_the_cluster_itself_and_a_broker_of_mqtt_3() {
    let (cluster, listener) =
        (Cluster::start("publisher-brokers", 1).unwrap(), TcpListener::bind("127.0.0.1:0").unwrap());
    let (own, older) = (cluster.node(0).mqtt_port, listener.local_addr().unwrap().port());
    let front = std::thread::spawn(move || older_broker(&listener, own));
    let machine = Device::start("machine", &[own], &["#"]).unwrap();
    let servers = [("own", own), ("older", older)].map(|(name, port)| {
        let id = add_server(&cluster, port, &Value::Null).unwrap();
        switch(id, &json!({ "inUseTopic": name }))
    });
    cluster.demand("PUT /resources/1/mqtt", &json!({ "servers": servers })).unwrap();
    post(&cluster, 0, 1, &event(0)).unwrap();
    machine.wait_received(2).unwrap();
    let mut lines = machine.lines();
    lines.sort();
    assert_eq!(lines, ["older on 0", "own on 0"]);
    drop(cluster);
    front.join().unwrap();
}
