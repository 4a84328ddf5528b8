//! `quorate sub` against a broker that accepts every connection and ends it at the SUBSCRIBE.

use std::io::{Read, Write};
use std::net::TcpListener;
use std::process::{Command, Stdio};

use quorate_tests::{binary, wait_for};

const CONNACK_V311: &[u8] = &[0x20, 2, 0, 0];
const CONNACK_V5: &[u8] = &[0x20, 3, 0, 0, 0];
/// Quota exceeded.
const DISCONNECT_V5: &[u8] = &[0xe0, 1, 0x97];

/// Runs `sub` with these answers to its CONNECT and SUBSCRIBE, until it exits or has connected `connections_max` times. Returns
/// the number of connections and its standard error.
fn run(version: &str, answers: [&[u8]; 2], connections_max: usize) -> (usize, String) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let port = listener.local_addr().unwrap().port().to_string();
    let mut sub = Command::new(binary().unwrap());
    sub.args(["sub", "-h", "127.0.0.1", "-p", &port, "-V", version, "-t", "a", "-W", "60"]);
    let mut sub = sub.stdin(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    let mut connections = 0;
    while connections < connections_max {
        let accepted = wait_for("a connection or the exit", || match listener.accept() {
            Ok((socket, _)) => Some(Some(socket)),
            Err(_) => sub.try_wait().unwrap().map(|_| None),
        });
        let Some(mut socket) = accepted.unwrap() else { break };
        connections += 1;
        socket.set_nonblocking(false).unwrap();
        for answer in answers {
            // Both packets are shorter than 128 bytes, so their length takes one byte.
            let mut header = [0; 2];
            socket.read_exact(&mut header).unwrap();
            socket.read_exact(&mut vec![0; header[1].into()]).unwrap();
            socket.write_all(answer).unwrap();
        }
    }
    sub.kill().unwrap();
    (connections, String::from_utf8(sub.wait_with_output().unwrap().stderr).unwrap())
}

#[test]
fn sub_gives_up_when_the_broker_says_that_the_subscription_is_the_cause() {
    let (connections, said) = run("5", [CONNACK_V5, DISCONNECT_V5], 2);
    assert_eq!(connections, 1, "{said}");
    assert!(said.contains("Quota exceeded"), "{said}");
}

#[test]
fn sub_pauses_longer_after_each_connection_that_ends_without_a_reason() {
    let (_, said) = run("311", [CONNACK_V311, &[]], 7);
    let pause = |line: &str| line.split_once("connecting again in ")?.1.strip_suffix(" ms")?.parse().ok();
    let pauses: Vec<u32> = said.lines().filter_map(pause).collect();
    assert!(pauses.len() >= 6 && pauses.is_sorted(), "{said}");
    assert!(pauses.last() >= Some(&320), "{said}");
}
