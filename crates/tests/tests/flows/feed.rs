//! A publisher that keeps a flow of numbers busy while something fails, and the judgement over the rows.
//!
//! Owns: which numbers were acknowledged. Invariants: no number is sent twice, so a row that is there twice is the flow's fault.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};

use quorate_tests::flows::Database;
use quorate_tests::raw::{Connect, Raw};
use quorate_tests::{pause, wait_for};

use crate::plant::Plant;

/// Messages between two pauses.
const BURST: u64 = 5;

/// Ends at the latest when it is dropped.
pub struct Feed {
    name: String,
    outcomes: Arc<Mutex<Outcomes>>,
    thread: JoinHandle<()>,
}

#[derive(Default)]
struct Outcomes {
    acknowledged: Vec<u64>,
    /// Sent without a good answer: each may have a row or not.
    unknown: BTreeSet<u64>,
    is_ending: bool,
}

impl Feed {
    /// Publishes through the first of these ports, and through the next after each failure.
    pub fn start(name: &str, ports: Vec<u16>) -> Feed {
        let outcomes = Arc::new(Mutex::new(Outcomes::default()));
        let (topic, shared) = (format!("{name}/a"), Arc::downgrade(&outcomes));
        let thread = thread::spawn(move || {
            let (mut ports, mut client, mut n) = (ports.into_iter().cycle(), None, 0_u64);
            while let Some(outcomes) = shared.upgrade().filter(|it| !it.lock().unwrap().is_ending) {
                let Some((raw, _)) = &mut client else {
                    client = Raw::connect(ports.next().unwrap(), &Connect::transient("")).ok();
                    pause();
                    continue;
                };
                if raw.publish_acked(&topic, n.to_string().as_bytes(), false).is_ok() {
                    outcomes.lock().unwrap().acknowledged.push(n);
                } else {
                    outcomes.lock().unwrap().unknown.insert(n);
                    client = None;
                }
                n += 1;
                if n.is_multiple_of(BURST) {
                    pause();
                }
            }
        });
        Feed { name: name.to_owned(), outcomes, thread }
    }

    /// Waits until some more messages are acknowledged, and returns the last number.
    #[track_caller]
    pub fn wait_acknowledged(&self) -> u64 {
        let next = self.outcomes.lock().unwrap().acknowledged.len() + 20;
        wait_for("acknowledgements", || self.outcomes.lock().unwrap().acknowledged.get(next).copied())
            .unwrap()
    }

    /// Waits until a message that is published after this call has its row.
    #[track_caller]
    pub fn wait_written(&self, plant: &Plant<impl Database>) {
        let row = format!("{} WHERE n = {}", self.name, self.wait_acknowledged());
        if let Err(error) = plant.database.wait_count(&row, 1) {
            panic!("{error:#}: {:?}", plant.cluster.flow_status(&self.name));
        }
    }

    /// Stops publishing. Each acknowledged message must become one row, in order. Returns how many publishes failed.
    #[track_caller]
    pub fn judge(self, plant: &Plant<impl Database>) -> usize {
        self.outcomes.lock().unwrap().is_ending = true;
        self.thread.join().unwrap();
        let Outcomes { acknowledged, unknown, .. } = &*self.outcomes.lock().unwrap();
        let last = format!("{} WHERE n = {}", self.name, acknowledged.last().unwrap());
        plant.database.wait_count(&last, 1).unwrap();
        plant.cluster.wait_flow_dry(&self.name).unwrap();
        let mut rows = plant.numbers(&self.name);
        assert_eq!(BTreeSet::from_iter(&rows).len(), rows.len(), "a row is there twice: {rows:?}");
        rows.retain(|n| !unknown.contains(n));
        assert_eq!(&rows, acknowledged);
        assert_eq!(plant.count("quorate_dead"), 0);
        unknown.len()
    }
}
