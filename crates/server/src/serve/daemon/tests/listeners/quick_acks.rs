//! What a client sends without getting an answer is acknowledged by TCP at once.
//!
//! The kernel would do that by itself 40 ms later, so a slow machine can hide a missing acknowledgement. It can also make a quick one
//! look late, which is why each piece has several attempts.

use std::io;
use std::sync::mpsc::{SyncSender, sync_channel};

use quorate_codec::PublishQoS;

use super::*;

const ATTEMPTS: usize = 30;
/// Of one connection; more fail the test.
const WRITES_MAX: usize = 64;
const PINGREQ: &[u8] = b"\xc0\0";

/// Whether the node has acknowledged all that this socket has sent, once it has served the witness a few times.
fn is_acknowledged(socket: &TcpStream, witness: &mut TestClient) -> bool {
    (0..10).for_each(|_| ping(witness));
    let [from, to] = [socket.local_addr(), socket.peer_addr()].map(|address| address.unwrap().port());
    let ends = format!(":{from:04X} 0100007F:{to:04X} 01 ");
    let sockets = std::fs::read_to_string("/proc/net/tcp").unwrap();
    sockets.split_once(&ends).is_some_and(|(_, queues)| queues.starts_with("00000000:"))
}

/// An answer also makes the kernel delay the next acknowledgement.
fn ping(client: &mut TestClient) {
    client.send_raw(PINGREQ);
    assert_eq!(client.receive(), Packet::PingResp);
}

/// A socket that stops within each write, and reports whether the first part was acknowledged.
struct Halting {
    socket: TcpStream,
    witness: TestClient,
    first_part: fn(usize) -> usize,
    acknowledged: SyncSender<bool>,
}

impl Read for Halting {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.socket.read(buffer)
    }
}

impl Write for Halting {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let (first, rest) = bytes.split_at((self.first_part)(bytes.len()));
        self.socket.write_all(first)?;
        self.acknowledged.try_send(is_acknowledged(&self.socket, &mut self.witness)).unwrap();
        self.socket.write_all(rest).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.socket.flush()
    }
}

fn socket_to(node: &Running, place: usize) -> TcpStream {
    let socket = TcpStream::connect(node.addresses().clients[place].1.address().unwrap()).unwrap();
    socket.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
    socket.set_nodelay(true).unwrap();
    socket
}

/// Repeats an exchange until each of its pieces has been acknowledged in some attempt.
#[track_caller]
fn assert_each_is_acknowledged(what: &str, mut attempt: impl FnMut() -> Vec<bool>) {
    let mut seen = attempt();
    assert!(!seen.is_empty());
    for _ in 1..ATTEMPTS {
        if seen.contains(&false) {
            seen.iter_mut().zip(attempt()).for_each(|(seen, again)| *seen |= again);
        }
    }
    assert!(!seen.contains(&false), "{what}: {seen:?}");
}

#[test]
fn packets_without_an_answer_are_acknowledged() {
    let folder = TestFolder::new();
    let node = start(&folder, vec![listener(ListenerKind::Tcp, folder.path())]);
    let mut witness = TestClient::connect(node.mqtt(), "witness", None);
    let socket = socket_to(&node, 0);
    let mut client = TestClient::over(Box::new(socket.try_clone().unwrap()), "client", None);
    client.subscribe("t");
    assert_each_is_acknowledged("PUBACK and QoS 0", || {
        witness.publish("t", "request", false);
        ping_behind_a_message(&mut client);
        let puback = is_acknowledged(&socket, &mut witness);
        ping(&mut client);
        client.send_raw(b"\x30\x04\0\x01u\0");
        vec![puback, is_acknowledged(&socket, &mut witness)]
    });
}

/// Takes a message, pings, and only then sends the PUBACK.
fn ping_behind_a_message(client: &mut TestClient) {
    let Packet::Publish(publish) = client.receive() else { panic!("no message") };
    let PublishQoS::AtLeastOnce(packet_id) = publish.qos else { panic!("{publish:?}") };
    ping(client);
    client.send_raw(&[*b"\x40\x02", packet_id.get().to_be_bytes()].concat());
}

#[test]
fn beginnings_of_handshakes_records_frames_and_packets_are_acknowledged() {
    let folder = TestFolder::new();
    let authority = Authority::new();
    authority.write(folder.path(), "localhost");
    let kinds = [ListenerKind::Tcp, ListenerKind::Tls, ListenerKind::WebSocket, ListenerKind::WebSocketTls];
    let node = start(&folder, kinds.map(|kind| listener(kind, folder.path())).into());
    let first_parts: [fn(usize) -> usize; 2] = [|_| 1, |bytes| bytes - 1];
    for (place, kind) in kinds.into_iter().enumerate() {
        for first_part in first_parts {
            assert_each_is_acknowledged(&format!("{kind:?}, {} of 9 bytes", first_part(9)), || {
                let (acknowledged, reports) = sync_channel(WRITES_MAX);
                let (socket, witness) =
                    (socket_to(&node, place), TestClient::connect(node.mqtt(), "witness", None));
                let halting = Box::new(Halting { socket, witness, first_part, acknowledged });
                let mut client =
                    TestClient::over(layered(halting, kind, &authority.client(None)), "client", None);
                (0..2).for_each(|_| ping(&mut client));
                reports.try_iter().collect()
            });
        }
    }
}

#[test]
fn parts_of_http_requests_are_acknowledged() {
    const PARTS: [&[u8]; 3] = [b"POST /publish/t HTTP/1.1\r\n", b"Content-Length: 2\r\n\r\n", b"o"];
    let folder = TestFolder::new();
    let authority = Authority::new();
    authority.write(folder.path(), "localhost");
    let kinds = [ListenerKind::Tcp, ListenerKind::Http, ListenerKind::HttpTls];
    let node = start(&folder, kinds.map(|kind| listener(kind, folder.path())).into());
    let mut witness = TestClient::connect(node.mqtt(), "witness", None);
    for (place, kind) in kinds.into_iter().enumerate().skip(1) {
        let socket = socket_to(&node, place);
        let mut stream = layered(Box::new(socket.try_clone().unwrap()), kind, &authority.client(None));
        let mut post_halting_after = |halt: usize| {
            let (first, rest) = PARTS.split_at(halt);
            stream.write_all(&first.concat()).and_then(|()| stream.flush()).unwrap();
            let acknowledged = is_acknowledged(&socket, &mut witness);
            stream.write_all(&[&rest.concat()[..], b"n"].concat()).and_then(|()| stream.flush()).unwrap();
            let mut answer = Vec::new();
            while !answer.ends_with(b"\r\n\r\n") {
                let mut byte = [0];
                stream.read_exact(&mut byte).unwrap();
                answer.extend(byte);
            }
            assert!(answer.starts_with(b"HTTP/1.1 204"), "{}", String::from_utf8_lossy(&answer));
            acknowledged
        };
        // The kernel acknowledges the first segments of a connection by itself.
        for _ in 0..3 {
            post_halting_after(1);
        }
        assert_each_is_acknowledged(kind.name(), || (1..=PARTS.len()).map(&mut post_halting_after).collect());
    }
}
