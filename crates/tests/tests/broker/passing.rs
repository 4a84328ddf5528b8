//! States of a node that pass by themselves never look final to a client, whose rule is that of many: a refusing CONNACK ends all
//! attempts, and a connection that is refused or closed without one is tried again.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use quorate_tests::{Cluster, pause, wait_for};

/// What one CONNECT came to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Outcome {
    /// CONNACK with success.
    Taken,
    /// No connection, or one that was closed without CONNACK.
    TurnedAway,
    /// CONNACK with this failure.
    Refused(u8),
}

/// Connects with MQTT 3.1.1 (4) or 5, and goes again.
fn connect(port: u16, version: u8) -> std::io::Result<Outcome> {
    let mut stream = TcpStream::connect(("127.0.0.1", port))?;
    stream.set_read_timeout(Some(Duration::from_secs(30)))?;
    let properties: &[u8] = if version == 5 { &[0] } else { &[] };
    let body =
        [b"\0\x04MQTT", &[version, 2, 0, 60][..], properties, b"\0\x06probe", &[b'0' + version]].concat();
    stream.write_all(&[&[0x10, u8::try_from(body.len()).unwrap()], &body[..]].concat())?;
    let mut connack = [0; 4];
    stream.read_exact(&mut connack)?;
    assert_eq!(connack[0], 0x20, "the first packet is a CONNACK: {connack:?}");
    stream.write_all(&[0xe0, 0])?;
    Ok(if connack[3] == 0 { Outcome::Taken } else { Outcome::Refused(connack[3]) })
}

/// Clients of both versions that connect to one node again and again.
struct Probe {
    end: Arc<AtomicBool>,
    taken: Arc<AtomicUsize>,
    turned_away: Arc<AtomicUsize>,
    task: JoinHandle<Vec<(u8, Outcome)>>,
}

impl Probe {
    fn start(port: u16) -> Probe {
        let (end, taken, turned_away) = <(Arc<AtomicBool>, Arc<AtomicUsize>, Arc<AtomicUsize>)>::default();
        let (ends, takes, turns_away) = (end.clone(), taken.clone(), turned_away.clone());
        let task = std::thread::spawn(move || {
            let mut refused = Vec::new();
            while !ends.load(Ordering::Relaxed) {
                for version in [4, 5] {
                    match connect(port, version).unwrap_or(Outcome::TurnedAway) {
                        Outcome::Taken => _ = takes.fetch_add(1, Ordering::Relaxed),
                        Outcome::TurnedAway => _ = turns_away.fetch_add(1, Ordering::Relaxed),
                        outcome @ Outcome::Refused(_) => refused.push((version, outcome)),
                    }
                }
                pause();
            }
            refused
        });
        Probe { end, taken, turned_away, task }
    }

    /// Waits until more CONNECTs than now have come to this.
    fn wait_more(what: &str, count: &AtomicUsize) {
        let before = count.load(Ordering::Relaxed);
        wait_for(what, || (count.load(Ordering::Relaxed) > before + 4).then_some(())).unwrap();
    }

    fn end(self) {
        self.end.store(true, Ordering::Relaxed);
        assert_eq!(self.task.join().unwrap(), [], "refused by CONNACK for a reason that passes");
    }
}

#[test]
fn state_that_passes_never_looks_final_to_a_client() {
    let mut cluster = Cluster::start("passing", 3).unwrap();
    let probe = Probe::start(cluster.node(0).mqtt_port);
    Probe::wait_more("clients to be taken", &probe.taken);

    cluster.run(&format!("cluster drain n1 --admin http://{}", cluster.node(1).admin)).unwrap();
    Probe::wait_more("clients to be turned away by a drained node", &probe.turned_away);
    cluster.run(&format!("cluster undrain n1 --admin http://{}", cluster.node(1).admin)).unwrap();
    cluster.wait_ready(0).unwrap();
    Probe::wait_more("clients to be taken after the drain", &probe.taken);

    // The others stand still: no majority.
    for place in [1, 2] {
        cluster.signal(place, "STOP").unwrap();
    }
    Probe::wait_more("clients to be turned away without a majority", &probe.turned_away);
    for place in [1, 2] {
        cluster.signal(place, "CONT").unwrap();
    }
    cluster.wait_ready(0).unwrap();
    Probe::wait_more("clients to be taken with a majority", &probe.taken);

    // All lose power, and this one is the first to come back.
    cluster.kill_all().unwrap();
    cluster.restart(0).unwrap();
    wait_for("the node to answer", || cluster.get(0, "/livez").ok()).unwrap();
    Probe::wait_more("clients to be turned away by a node that starts", &probe.turned_away);
    for place in [1, 2] {
        cluster.restart(place).unwrap();
    }
    cluster.wait_ready(0).unwrap();
    Probe::wait_more("clients to be taken after the start", &probe.taken);
    probe.end();
}
