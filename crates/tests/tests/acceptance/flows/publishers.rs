//! Publishers for an exact comparison: QoS 2 with durable sessions, spoken by hand.
//!
//! A QoS 1 message that is repeated after a lost PUBACK is committed twice, and then rightly becomes two rows. With QoS 2 the
//! broker's answer settles each message, wherever a connection broke.
//! Invariants: a publisher whose connection ends resumes its exchanges, in order, at the next node. It catches up on what was held up.

use std::collections::{BTreeSet, VecDeque};
use std::io::{self, ErrorKind, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use quorate_tests::raw::{Connect, publish_bytes_2};
use quorate_tests::{Cluster, DEADLINE, pause, wait_at_most};

use super::ledger::Reading;

pub const PUBLISHERS: u64 = 5;

/// Messages per second of each publisher.
const RATE: u64 = 100;

/// Open exchanges of one publisher, below the broker's Receive Maximum.
const WINDOW: usize = 256;

/// Time to finish after the end. A machine that is too busy for the rate has much to catch up on.
const FINISH_TIME: Duration = Duration::from_secs(600);

/// The running publishers.
pub struct Publishers {
    pace: Arc<Pace>,
    threads: Vec<JoinHandle<Record>>,
}

/// What publishers have experienced.
#[derive(Default)]
pub struct Record {
    pub acknowledged: BTreeSet<Reading>,
    /// Messages whose PUBREC told of a failure.
    pub refused: u64,
    /// Connections that ended after their CONNACK.
    pub disconnects: u64,
    /// The longest time from a message's first PUBLISH to its PUBREC.
    pub longest_wait: Duration,
}

struct Pace {
    start: Instant,
    /// How many messages each publishes in all.
    total: AtomicU64,
    is_abandoned: AtomicBool,
}

impl Pace {
    fn due(&self) -> u64 {
        (self.start.elapsed().as_millis() as u64 * RATE / 1_000).min(self.total.load(Ordering::Relaxed))
    }
}

impl Publishers {
    pub fn start(cluster: &Cluster) -> Publishers {
        let pace =
            Arc::new(Pace { start: Instant::now(), total: u64::MAX.into(), is_abandoned: false.into() });
        let spawn = |number| {
            let ports = cluster.ports_from(number as usize);
            let (pace, open, record) = (Arc::clone(&pace), VecDeque::new(), Record::default());
            std::thread::spawn(move || Publisher { number, pace, published: 0, open, record }.run(&ports))
        };
        let threads = (0..PUBLISHERS).map(spawn).collect();
        Publishers { pace, threads }
    }

    /// Publishes what is due by now, and waits until every exchange is complete.
    pub fn end(mut self) -> Record {
        self.pace.total.store(self.pace.due(), Ordering::Relaxed);
        let have_ended = || self.threads.iter().all(JoinHandle::is_finished).then_some(());
        wait_at_most(FINISH_TIME, "the publishers to finish", have_ended).unwrap();
        let mut all = Record::default();
        for thread in self.threads.drain(..) {
            let mut record = thread.join().expect("a publisher has failed");
            all.acknowledged.append(&mut record.acknowledged);
            all.refused += record.refused;
            all.disconnects += record.disconnects;
            all.longest_wait = all.longest_wait.max(record.longest_wait);
        }
        all
    }
}

impl Drop for Publishers {
    fn drop(&mut self) {
        self.pace.is_abandoned.store(true, Ordering::Relaxed);
        self.threads.drain(..).for_each(|thread| drop(thread.join()));
    }
}

struct Publisher {
    number: u64,
    pace: Arc<Pace>,
    published: u64,
    open: VecDeque<Exchange>,
    record: Record,
}

/// A message that has had no PUBCOMP yet.
struct Exchange {
    reading: Reading,
    since: Instant,
    has_pubrec: bool,
}

impl Exchange {
    fn packet_id(&self) -> u16 {
        (self.reading.sequence % u64::from(u16::MAX)) as u16 + 1
    }

    /// PUBLISH, or PUBREL once the PUBREC has come [MQTT-4.4.0-1].
    fn packet(&self, is_repeated: bool) -> Vec<u8> {
        if self.has_pubrec {
            return [[0x62, 2], self.packet_id().to_be_bytes()].concat();
        }
        let mut packet =
            publish_bytes_2(&self.reading.topic(), self.reading.payload().as_bytes(), self.packet_id());
        packet[0] |= u8::from(is_repeated) << 3;
        packet
    }
}

impl Publisher {
    fn run(mut self, ports: &[u16]) -> Record {
        let connect = Connect::durable(&format!("plant-{}", self.number));
        for port in ports.iter().cycle() {
            if self.is_done() {
                break;
            }
            let Ok((link, is_present)) = Link::connect(*port, &connect) else {
                pause();
                continue;
            };
            assert!(is_present || self.record.disconnects == 0, "{} has lost its session", connect.client_id);
            self.record.disconnects += u64::from(self.converse(link).is_err());
        }
        self.record
    }

    fn is_done(&self) -> bool {
        self.pace.is_abandoned.load(Ordering::Relaxed)
            || (self.open.is_empty() && self.published >= self.pace.total.load(Ordering::Relaxed))
    }

    fn converse(&mut self, mut link: Link) -> io::Result<()> {
        let mut output: Vec<u8> = self.open.iter().flat_map(|exchange| exchange.packet(true)).collect();
        while !self.is_done() {
            while self.published < self.pace.due() && self.open.len() < WINDOW {
                let reading = Reading { publisher: self.number, sequence: self.published };
                let exchange = Exchange { reading, since: Instant::now(), has_pubrec: false };
                output.extend(exchange.packet(false));
                self.open.push_back(exchange);
                self.published += 1;
            }
            link.stream.write_all(&std::mem::take(&mut output))?;
            link.fill()?;
            while let Some((head, body)) = link.take_packet() {
                if head == 0xe0 {
                    return Err(ErrorKind::ConnectionAborted.into());
                }
                output.extend(self.answer(head, &body));
            }
        }
        Ok(())
    }

    /// Takes a PUBREC or a PUBCOMP, and returns the reply.
    fn answer(&mut self, head: u8, body: &[u8]) -> Vec<u8> {
        let is_its = |exchange: &Exchange| body.starts_with(&exchange.packet_id().to_be_bytes());
        let place = self.open.iter().position(is_its).expect("an answer to an open exchange");
        let exchange = &mut self.open[place];
        let has_failed = body.get(2).is_some_and(|reason| *reason >= 0x80);
        match (head, exchange.has_pubrec) {
            (0x50, false) if has_failed => self.record.refused += 1,
            (0x50, false) => {
                exchange.has_pubrec = true;
                self.record.acknowledged.insert(exchange.reading);
                self.record.longest_wait = self.record.longest_wait.max(exchange.since.elapsed());
                return exchange.packet(false);
            }
            // After a repeated PUBREL, the broker may say that it does not know the identifier any more.
            (0x70, true) => {}
            _ => panic!("packet 0x{head:02X} does not belong to the exchange of {:?}", exchange.reading),
        }
        self.open.remove(place);
        Vec::new()
    }
}

/// A connection, and the bytes that have arrived on it.
struct Link {
    stream: TcpStream,
    input: Vec<u8>,
    heard: Instant,
}

impl Link {
    /// Also returns Session Present.
    fn connect(port: u16, connect: &Connect) -> io::Result<(Link, bool)> {
        let mut stream = TcpStream::connect(("127.0.0.1", port))?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(Duration::from_millis(1_000 / RATE)))?;
        stream.set_write_timeout(Some(DEADLINE))?;
        stream.write_all(&connect.encode())?;
        let mut link = Link { stream, input: Vec::new(), heard: Instant::now() };
        loop {
            link.fill()?;
            match link.take_packet() {
                Some((0x20, body)) if body[1] == 0 => return Ok((link, body[0] == 1)),
                Some(_) => return Err(ErrorKind::ConnectionRefused.into()),
                None => {}
            }
        }
    }

    /// Waits briefly for more bytes. A long silence counts as the end of the connection.
    fn fill(&mut self) -> io::Result<()> {
        let mut chunk = [0; 4096];
        match self.stream.read(&mut chunk) {
            Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
            Ok(count) => {
                self.input.extend_from_slice(&chunk[..count]);
                self.heard = Instant::now();
            }
            Err(error)
                if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted)
                    && self.heard.elapsed() < DEADLINE => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// The first byte and the body of the next whole packet.
    fn take_packet(&mut self) -> Option<(u8, Vec<u8>)> {
        let start = 2 + self.input.iter().skip(1).position(|byte| *byte < 0x80)?;
        let length =
            self.input[1..start].iter().rfold(0, |length, byte| length << 7 | usize::from(byte & 0x7f));
        let packet = (self.input[0], self.input.get(start..start + length)?.to_vec());
        self.input.drain(..start + length);
        Some(packet)
    }
}
