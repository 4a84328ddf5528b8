//! The figures of single exchanges in docs/benchmarks.md: those in which a timer of TCP or of a node could hide.
//!
//! Each is the median and the 90th percentile of `ROUNDS` exchanges, one after the other. No time is asserted.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::Instant;

use quorate_tests::mosquitto::Mosquitto;
use quorate_tests::raw::{Connect, Packet, Raw, Will, publish_bytes_2};
use quorate_tests::{Cluster, DEADLINE, wait_for};

const ROUNDS: u16 = 100;

#[test]
#[ignore = "a measurement; see docs/benchmarks.md"]
fn times_of_exchanges_with_clients() {
    let cluster = Cluster::start("exchanges", 3).unwrap();
    print!("{}", measure_clients("three nodes", &cluster.ports_from(0)));
    cluster.check_log().unwrap();
    if let Some(mosquitto) = Mosquitto::start("exchanges", "").unwrap() {
        print!("{}", measure_clients("Mosquitto", &[mosquitto.port()]));
    }
}

#[test]
#[ignore = "a measurement; see docs/benchmarks.md"]
fn times_of_exchanges_through_a_bridge() {
    let Some(remote) = Mosquitto::start("exchanges-bridge", "set_tcp_nodelay false").unwrap() else { return };
    let cluster = Cluster::start("exchanges-bridge", 3).unwrap();
    let mut responder = listening(remote.port(), "responder", "request");
    let mut asker = listening(cluster.node(0).mqtt_port, "asker", "response");
    // The bridge gets this when it has subscribed.
    responder.publish_acked("response", b"ready", true).unwrap();
    let keys = format!(
        "remote.mqtt = \"tcp://127.0.0.1:{}\"\n\
         topics = [{{ filter = \"request\", direction = \"out\" }}, {{ filter = \"response\", direction = \"in\" }}]",
        remote.port()
    );
    cluster.apply_flow("hq", &keys).unwrap();
    take_message(&mut asker);
    let times = times_of(|round| {
        asker.publish("request", b"?", false, Some(round)).unwrap();
        take_message(&mut responder);
        responder.publish("response", b"!", false, None).unwrap();
        take_message(&mut asker);
    });
    println!("three nodes, a request over a bridge and its response: {times}");
    cluster.check_log().unwrap();
}

#[test]
#[ignore = "a measurement; see docs/benchmarks.md"]
fn times_of_exchanges_with_a_webhook() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let cluster = Cluster::start("exchanges-webhook", 3).unwrap();
    let keys = format!("from.topics = [\"alarm\"]\nto.http = \"http://{}/\"", listener.local_addr().unwrap());
    cluster.apply_flow("hook", &keys).unwrap();
    let (mut publisher, _) =
        Raw::connect(cluster.node(0).mqtt_port, &Connect::transient("publisher")).unwrap();
    (0..ROUNDS).for_each(|_| publisher.publish_acked("alarm", b"1", false).unwrap());
    listener.set_nonblocking(true).unwrap();
    let (stream, _) = wait_for("the flow to connect", || listener.accept().ok()).unwrap();
    stream.set_nonblocking(false).and(stream.set_read_timeout(Some(DEADLINE))).unwrap();
    let mut reader = BufReader::new(&stream);
    let times = times_of(|_| {
        http_head(&mut reader);
        reader.read_exact(&mut [0]).unwrap();
        (&stream).write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n").unwrap();
        (&stream).write_all(b"ok").unwrap();
    });
    println!("three nodes, a webhook's request, answered in two writes: {times}");
    cluster.check_log().unwrap();
}

#[test]
#[ignore = "a measurement; see docs/benchmarks.md"]
fn times_of_publishes_over_http() {
    let mut cluster = Cluster::start("exchanges-http", 3).unwrap();
    cluster.configure(0, |text| text.replace("\"websocket\"", "\"http\"")).unwrap();
    cluster.stop(0).and_then(|()| cluster.restart(0)).and_then(|()| cluster.wait_settled()).unwrap();
    let mqtt_port = cluster.node(0).mqtt_port;
    crate::offline_session(mqtt_port, "archive", "reading");
    let stream = TcpStream::connect(("127.0.0.1", mqtt_port + 1000)).unwrap();
    stream.set_read_timeout(Some(DEADLINE)).unwrap();
    let mut reader = BufReader::new(&stream);
    let request = b"POST /publish/reading HTTP/1.1\r\nContent-Length: 1\r\n\r\n1";
    for (writes, first) in [("one write", request.len()), ("two writes", request.len() - 1)] {
        let times = times_of(|_| {
            request.chunks(first).for_each(|part| (&stream).write_all(part).unwrap());
            assert!(http_head(&mut reader).starts_with(b"HTTP/1.1 204"));
        });
        println!("three nodes, a durable publish over HTTP in {writes}: {times}");
    }
    cluster.check_log().unwrap();
}

fn http_head(reader: &mut impl BufRead) -> Vec<u8> {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        assert!(reader.read_until(b'\n', &mut head).unwrap() > 0, "the connection has ended");
    }
    head
}

/// A line for each exchange.
fn measure_clients(broker: &str, ports: &[u16]) -> String {
    let (first, last) = (ports[0], ports[ports.len() - 1]);
    let measured = [
        ("a request and its response at QoS 1", request_and_response(first, last)),
        ("a command, and three messages at QoS 0 in reply", command_and_replies(first, last)),
        ("a SUBSCRIBE, and its retained message at QoS 1", subscribe_and_retained(last)),
        ("a retained message at QoS 2, until PUBCOMP", retained_exactly_once(ports)),
        ("a CONNECT that takes over from a connection with a will", takeover_with_will(ports)),
    ];
    measured.map(|(exchange, times)| format!("{broker}, {exchange}: {times}\n")).concat()
}

fn request_and_response(first: u16, last: u16) -> String {
    let mut asker = listening(first, "asker", "response").with_nagle().unwrap();
    let mut responder = listening(last, "responder", "request").with_nagle().unwrap();
    times_of(|round| {
        asker.publish("request", b"?", false, Some(round)).unwrap();
        take_message(&mut responder);
        responder.publish("response", b"!", false, Some(round)).unwrap();
        take_message(&mut asker);
    })
}

fn command_and_replies(first: u16, last: u16) -> String {
    let mut controller = listening(first, "controller", "state");
    let mut device = listening(last, "device", "command").with_nagle().unwrap();
    times_of(|_| {
        controller.publish("command", b"?", false, None).unwrap();
        take_message(&mut device);
        (0..3).for_each(|_| device.publish("state", b"!", false, None).unwrap());
        (0..3).for_each(|_| take_message(&mut controller));
    })
}

fn subscribe_and_retained(port: u16) -> String {
    let mut client = Raw::connect(port, &Connect::transient("dashboard")).unwrap().0.with_nagle().unwrap();
    (1..=ROUNDS).for_each(|round| client.publish_acked(&format!("value/{round}"), b"1", true).unwrap());
    times_of(|round| {
        client.subscribe(&format!("value/{round}")).unwrap();
        take_message(&mut client);
    })
}

fn retained_exactly_once(ports: &[u16]) -> String {
    const RETAIN: u8 = 1;
    let connect = |port| Raw::connect(port, &Connect::durable(&format!("sensor-{port}"))).unwrap().0;
    let mut clients: Vec<Raw> = ports.iter().copied().map(connect).collect();
    times_of(|round| {
        let client = &mut clients[usize::from(round) % ports.len()];
        let mut publish = publish_bytes_2(&format!("reading/{round}"), b"1", round);
        publish[0] |= RETAIN;
        client.send(&publish).unwrap();
        assert!(matches!(client.read().unwrap(), Some(Packet::Pubrec { reason: ..0x80, .. })));
        client.send(&[[0x62, 2], round.to_be_bytes()].concat()).unwrap();
        assert_eq!(client.read().unwrap(), Some(Packet::Pubcomp { packet_id: round, reason: 0 }));
    })
}

fn takeover_with_will(ports: &[u16]) -> String {
    let will = Will { topic: "status".to_owned(), payload: b"offline".to_vec(), delay_s: 0 };
    let connect = Connect { will: Some(will), ..Connect::transient("roamer") };
    let mut open = vec![Raw::connect(ports[0], &connect).unwrap()];
    times_of(|round| open.push(Raw::connect(ports[usize::from(round) % ports.len()], &connect).unwrap()))
}

/// A transient client with one subscription.
fn listening(port: u16, client_id: &str, filter: &str) -> Raw {
    let (mut client, _) = Raw::connect(port, &Connect::transient(client_id)).unwrap();
    client.subscribe(filter).unwrap();
    client
}

/// Waits for a message and acknowledges it. PUBACKs may come first.
fn take_message(client: &mut Raw) {
    loop {
        match client.read().unwrap() {
            Some(Packet::Publish(message)) => {
                return message.packet_id.into_iter().for_each(|packet_id| client.puback(packet_id).unwrap());
            }
            Some(Packet::Puback { reason: ..0x80, .. }) => (),
            other => panic!("a message expected, got {other:?}"),
        }
    }
}

/// Rounds count from 1, so they can serve as packet identifiers.
fn times_of(mut exchange: impl FnMut(u16)) -> String {
    let timed = |round| {
        let began = Instant::now();
        exchange(round);
        began.elapsed().as_secs_f64() * 1e3
    };
    let mut times: Vec<f64> = (1..=ROUNDS).map(timed).collect();
    times.sort_by(f64::total_cmp);
    format!("p50 {:.2} ms, p90 {:.2} ms", times[times.len() / 2], times[times.len() * 9 / 10])
}
