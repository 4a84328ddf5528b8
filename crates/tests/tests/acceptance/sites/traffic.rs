//! Numbered messages from publishers that resume their sessions, with QoS 1 and 2.
//!
//! Owns: the publishers, their pace, and the time by which each message was acknowledged.
//! Invariants: publisher `P` sends its number `N` to the topic `NAME/P/T`, where `T` is `N` modulo `TOPICS`.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Instant;

use quorate_codec::QoS;
use quorate_tests::device::{Device, message};
use quorate_tests::{pause, wait_for};

const PUBLISHERS: usize = 4;
const TOPICS: usize = 2;
/// Unfinished publishes of one publisher.
const WINDOW: usize = 64;

/// The numbers of each topic, in the order in which they were found.
pub type Numbers = BTreeMap<String, Vec<usize>>;

pub struct Traffic {
    publishers: Arc<Mutex<Vec<Publisher>>>,
    is_running: Arc<AtomicBool>,
    pacer: Option<JoinHandle<()>>,
}

struct Publisher {
    device: Device,
    record: Record,
}

/// What a publisher has done.
#[derive(Clone)]
pub struct Record {
    prefix: String,
    pub qos: QoS,
    pub sent: usize,
    /// For each finished message, a time by which it was finished.
    pub acked_by: Vec<Instant>,
    pub connections: usize,
}

impl Traffic {
    /// Starts to publish at most `rate` messages per second in all.
    pub fn start(name: &str, ports: &[u16], rate: usize) -> Traffic {
        let publisher = |index: usize| {
            let ports: Vec<u16> = ports.iter().copied().cycle().skip(index).take(ports.len()).collect();
            let (prefix, qos) = (format!("{name}/{index}"), [QoS::AtLeastOnce, QoS::ExactlyOnce][index % 2]);
            let device = Device::start(&prefix.replace('/', "-"), &ports, &[]).unwrap();
            Publisher {
                device,
                record: Record { prefix, qos, sent: 0, acked_by: Vec::new(), connections: 0 },
            }
        };
        let publishers = Arc::new(Mutex::new((0..PUBLISHERS).map(publisher).collect::<Vec<_>>()));
        let is_running = Arc::new(AtomicBool::new(true));
        let (paced, runs) = (publishers.clone(), is_running.clone());
        let pacer = std::thread::spawn(move || {
            let (start, mut done) = (Instant::now(), 0);
            while runs.load(Ordering::Relaxed) {
                let due = start.elapsed().as_millis() as usize * rate / PUBLISHERS / 1000;
                paced.lock().unwrap().iter_mut().for_each(|publisher| publisher.send(due - done));
                done = due;
                pause();
            }
        });
        Traffic { publishers, is_running, pacer: Some(pacer) }
    }

    pub fn records(&self) -> Vec<Record> {
        let record = |publisher: &mut Publisher| {
            publisher.look();
            publisher.record.clone()
        };
        self.publishers.lock().unwrap().iter_mut().map(record).collect()
    }

    /// Waits until each publisher has finished so many messages that it has not sent yet.
    pub fn wait_progress(&self, count: usize) {
        let before = self.records();
        let is_ahead = |(now, before): (&Record, &Record)| now.acked_by.len() >= before.sent + count;
        wait_for("acknowledgements at every publisher", || {
            self.records().iter().zip(&before).all(is_ahead).then_some(())
        })
        .unwrap();
    }

    /// Stops, and waits until everything is acknowledged.
    pub fn finish(mut self) -> Vec<Record> {
        self.stop();
        self.publishers
            .lock()
            .unwrap()
            .iter()
            .for_each(|publisher| publisher.device.wait_published().unwrap());
        self.records()
    }

    /// Stops, and gives up what is not acknowledged.
    pub fn abandon(mut self) -> Vec<Record> {
        self.stop();
        self.records()
    }

    fn stop(&mut self) {
        self.is_running.store(false, Ordering::Relaxed);
        let _ = self.pacer.take().map(JoinHandle::join);
    }
}

impl Drop for Traffic {
    fn drop(&mut self) {
        self.stop();
    }
}

impl Publisher {
    fn send(&mut self, count: usize) {
        self.look();
        for _ in 0..count.min(WINDOW.saturating_sub(self.device.open())) {
            let Record { prefix, qos, sent, .. } = &mut self.record;
            self.device.publish(message(&format!("{prefix}/{}", *sent % TOPICS), sent.to_string()), *qos);
            *sent += 1;
        }
    }

    /// Acknowledgements come in the order of the publishes [MQTT-4.6.0-2].
    fn look(&mut self) {
        let finished = self.record.sent - self.device.open();
        self.record.acked_by.resize(finished, Instant::now());
        self.record.connections = self.device.connections();
    }
}

impl Record {
    /// Each of its topics with the numbers that were sent to it.
    pub fn topics(&self) -> impl Iterator<Item = (String, Vec<usize>)> {
        (0..TOPICS).map(|at| (format!("{}/{at}", self.prefix), (at..self.sent).step_by(TOPICS).collect()))
    }
}

/// Reads lines `TOPIC NUMBER`, and skips those with another payload.
pub fn numbers(lines: impl IntoIterator<Item = String>) -> Numbers {
    let mut numbers = Numbers::new();
    for line in lines {
        let (topic, payload) = line.split_once(' ').unwrap();
        numbers.entry(topic.to_owned()).or_default().extend(payload.parse::<usize>());
    }
    numbers
}

/// The numbers without their repeats.
pub fn firsts(numbers: &[usize]) -> Vec<usize> {
    let mut seen = std::collections::BTreeSet::new();
    numbers.iter().copied().filter(|number| seen.insert(*number)).collect()
}

/// Fails with the place of the first difference.
#[track_caller]
pub fn assert_same(found: &[usize], expected: &[usize], what: &str) {
    let at = found.iter().zip(expected).take_while(|(found, expected)| found == expected).count();
    let near =
        |numbers: &[usize]| numbers.iter().skip(at.saturating_sub(3)).take(12).copied().collect::<Vec<_>>();
    let (count, expected_count) = (found.len(), expected.len());
    assert!(
        found == expected,
        "{what}: {count} numbers for {expected_count}; at {at}, {:?} for {:?}",
        near(found),
        near(expected)
    );
}

/// Waits until a subscriber has everything, and demands it once and in order. Only with `may_repeat` may QoS 1 come twice.
/// Returns how many messages were sent, and how many came again.
pub fn assert_delivered(subscriber: &Device, records: &[Record], may_repeat: bool) -> (usize, usize) {
    let last = |(topic, sent): (String, Vec<usize>)| format!("{topic} {}", sent.last().unwrap());
    let lasts: Vec<String> = records.iter().flat_map(Record::topics).map(last).collect();
    let sent = records.iter().map(|record| record.sent).sum();
    let has_all = || {
        let lines = (subscriber.count() >= sent).then(|| subscriber.lines())?;
        lasts.iter().all(|last| lines.contains(last)).then_some(())
    };
    // What is missing then is reported below.
    let _ = wait_for("all messages", has_all);
    let mut received = numbers(subscriber.lines());
    for record in records {
        for (topic, sent) in record.topics() {
            let found = received.remove(&topic).unwrap_or_default();
            let found = if may_repeat && record.qos == QoS::AtLeastOnce { firsts(&found) } else { found };
            assert_same(&found, &sent, &format!("{topic}, {:?}", record.qos));
        }
    }
    (sent, subscriber.count() - sent)
}
