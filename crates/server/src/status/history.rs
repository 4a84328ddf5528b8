//! Recent samples of the counters, and the names and link states of peers.
//!
//! Owns: [`History`]. Does not: take samples; `watch::sampler` does.
//! Limits: `SAMPLES_MAX` samples, `HEARD_NODES_MAX` peers.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_state::NodeId;

use crate::limits::{HEARD_NODES_MAX, SAMPLES_MAX};
use crate::status::metrics::{HistogramCounts, Metrics};

/// What the node has seen of itself and of its peers.
#[derive(Default)]
pub struct History(Mutex<Seen>);

#[derive(Default)]
struct Seen {
    names: BTreeMap<NodeId, String>,
    contacts: BTreeMap<NodeId, Contact>,
    samples: VecDeque<Sample>,
}

#[derive(Clone, Copy)]
struct Contact {
    up: bool,
    since: Duration,
}

/// Counters at one time.
#[derive(Clone, Default)]
pub struct Sample {
    /// When.
    pub at: Duration,
    /// Messages from and to clients, bytes from and to clients, messages dropped.
    pub traffic: [u64; 5],
    /// Times from a publish to its commit, as clients of this node see it.
    pub publish_time: HistogramCounts,
    /// Times of syncs of the log.
    pub sync_time: HistogramCounts,
}

impl Sample {
    /// Reads the counters.
    pub fn at(metrics: &Metrics, now: Duration) -> Sample {
        Sample {
            at: now,
            traffic: [
                metrics.publishes_in.value(),
                metrics.publishes_out.value(),
                metrics.client_bytes_in.value(),
                metrics.client_bytes_out.value(),
                metrics.dropped_in_all(),
            ],
            publish_time: metrics.publish_time.counts(),
            sync_time: metrics.log_sync_time.counts(),
        }
    }
}

impl History {
    /// The link to a peer is up, or down, from now on. Whether that is news.
    pub fn contact(&self, peer: NodeId, up: bool, now: Duration) -> bool {
        let mut seen = self.0.lock();
        let known = seen.contacts.get(&peer).is_some_and(|contact| contact.up == up);
        let room = seen.contacts.len() < HEARD_NODES_MAX || seen.contacts.contains_key(&peer);
        if !known && room {
            seen.contacts.insert(peer, Contact { up, since: now });
        }
        !known
    }

    /// Since when there has been no link to a peer; from the start of the process if there never was one. `None` while
    /// there is one.
    pub fn silent_since(&self, peer: NodeId) -> Option<Duration> {
        match self.0.lock().contacts.get(&peer) {
            Some(contact) if contact.up => None,
            Some(contact) => Some(contact.since),
            None => Some(Duration::ZERO),
        }
    }

    /// Name of a node; its number when it is not known.
    pub fn name(&self, node: NodeId) -> String {
        self.0.lock().names.get(&node).cloned().unwrap_or_else(|| format!("#{}", node.0))
    }

    /// The oldest sample that is remembered and the newest one, when there are two.
    pub fn samples(&self) -> Option<(Sample, Sample)> {
        let seen = self.0.lock();
        let (first, last) = (seen.samples.front()?, seen.samples.back()?);
        (first.at < last.at).then(|| (first.clone(), last.clone()))
    }

    /// How long publishes took from their client to their commit, lately: half of them, and 99 of 100.
    pub fn publish_latency_us(&self) -> (Option<u64>, Option<u64>) {
        let Some((first, last)) = self.samples() else { return (None, None) };
        let quantile = |per_mille| last.publish_time.quantile_us(&first.publish_time, per_mille);
        (quantile(500), quantile(990))
    }

    /// Adds a sample, dropping the oldest one at the limit.
    pub fn remember(&self, sample: Sample) {
        let mut seen = self.0.lock();
        if seen.samples.len() >= SAMPLES_MAX {
            seen.samples.pop_front();
        }
        seen.samples.push_back(sample);
    }

    /// Replaces the names of the nodes.
    pub fn learn_names(&self, names: BTreeMap<NodeId, String>) {
        self.0.lock().names = names;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn silence_of_a_peer_counts_from_its_last_link() {
        let history = History::default();
        let peer = NodeId(2);
        assert_eq!(history.silent_since(peer), Some(Duration::ZERO));
        assert!(history.contact(peer, true, SECOND));
        assert!(!history.contact(peer, true, SECOND * 2));
        assert_eq!(history.silent_since(peer), None);
        assert!(history.contact(peer, false, SECOND * 3));
        assert!(!history.contact(peer, false, SECOND * 4));
        assert_eq!(history.silent_since(peer), Some(SECOND * 3));
    }
}
