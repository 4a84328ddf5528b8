//! What this node has heard of flows: the reports of the workers connected to it, and the messages that its partitions dropped.
//!
//! Owns: their sums since the node started. Does not: know the definitions or a backlog.
//! Invariants: a report counts while its worker is connected; one of trouble counts for `FLOW_TROUBLE_KEPT` beyond that, because a
//! worker in trouble gives the session up. Limits: one record for each defined flow.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::OnceLock;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_api::flows::{FlowCounts, FlowState, Gap, WorkerReport};
use quorate_state::definitions::Revision;
use quorate_state::flow::CLIENT_ID_PREFIX;
use quorate_state::{ConnId, MessagePosition};
use serde::{Deserialize, Serialize};

use crate::limits::{FLOW_TROUBLE_KEPT, TEMPLATE_FAULT_KEPT};

/// The records of all flows.
#[derive(Default)]
pub struct FlowRecords {
    records: Mutex<BTreeMap<String, Record>>,
    /// The socket on which this node takes its own workers, once it is open.
    pub socket: OnceLock<PathBuf>,
}

#[derive(Default)]
struct Record {
    counts: FlowCounts,
    gaps: u64,
    gap: Option<Gap>,
    last: Option<WorkerReport>,
    /// The connection that made the last report, while it is open.
    conn: Option<ConnId>,
    /// When it reported last, or ended.
    heard_at: Duration,
    dropped: Option<DroppedRange>,
    /// The last template that failed on an event: at which revision, when, and why.
    template_fault: Option<(Revision, Duration, String)>,
}

/// What the workers of one flow have told one node. It is part of the peer protocol.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Heard {
    /// The sum of their counts.
    pub counts: FlowCounts,
    /// How many gaps they have found.
    pub gaps: u64,
    /// The last of them.
    pub gap: Option<Gap>,
    /// The last report, while it counts.
    pub report: Option<WorkerReport>,
    /// How long ago its worker left, in milliseconds; `None` while it is connected.
    pub left_ms: Option<u64>,
}

/// Messages that a flow had no room for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DroppedRange {
    /// The first of them.
    pub first: MessagePosition,
    /// The last.
    pub last: MessagePosition,
    /// How many.
    pub messages: u64,
}

impl FlowRecords {
    /// A worker has reported. A report that cannot be read is from another version, and is ignored.
    pub fn report(&self, client_id: &str, conn: ConnId, payload: &[u8], now: Duration) {
        let Ok(report) = serde_json::from_slice::<WorkerReport>(payload) else { return };
        self.change(client_id, |record| {
            record.counts.add(report.counts);
            record.gaps += u64::from(report.gap.is_some());
            record.gap = report.gap.clone().or(record.gap.take());
            (record.last, record.conn, record.heard_at) = (Some(report), Some(conn), now);
        });
    }

    /// A worker's connection has ended.
    pub fn left(&self, client_id: &str, conn: ConnId, now: Duration) {
        self.change(client_id, |record| {
            if record.conn.take_if(|known| *known == conn).is_some() {
                record.heard_at = now;
                record.last.iter_mut().for_each(|report| report.connected = false);
            }
        });
    }

    /// A partition that this node leads has dropped a flow's message.
    pub fn dropped(&self, client_id: &str, position: MessagePosition) {
        self.change(client_id, |record| {
            let range =
                record.dropped.get_or_insert(DroppedRange { first: position, last: position, messages: 0 });
            *range = DroppedRange {
                first: range.first.min(position),
                last: range.last.max(position),
                messages: range.messages + 1,
            };
        });
    }

    /// A template has made no message of an event for this publisher.
    pub fn template_failed(&self, name: &str, why: String, revision: Revision, now: Duration) {
        self.records.lock().entry(name.to_owned()).or_default().template_fault = Some((revision, now, why));
    }

    /// The publishers whose templates have failed lately, with the definitions as they are now.
    pub fn template_faults(&self, revision: Revision, now: Duration) -> BTreeMap<String, String> {
        let records = self.records.lock();
        let faults = records.iter().filter_map(|(name, record)| {
            let (then, at, why) = record.template_fault.as_ref()?;
            (*then == revision && now < *at + TEMPLATE_FAULT_KEPT).then(|| (name.clone(), why.clone()))
        });
        faults.collect()
    }

    /// Takes what was dropped since the last call, and then forgets the flows that are gone.
    pub fn take_dropped(&self, is_defined: impl Fn(&str) -> bool) -> Vec<(String, DroppedRange)> {
        let mut records = self.records.lock();
        let dropped = records
            .iter_mut()
            .filter_map(|(name, record)| Some((name.clone(), record.dropped.take()?)))
            .collect();
        records.retain(|name, _| is_defined(name));
        dropped
    }

    /// What this node has heard of a flow.
    pub fn heard(&self, name: &str, now: Duration) -> Heard {
        let records = self.records.lock();
        let Some(record) = records.get(name) else { return Heard::default() };
        let left = record.conn.is_none().then(|| now.saturating_sub(record.heard_at));
        let counts = |report: &WorkerReport| {
            let is_trouble = matches!(report.state, FlowState::Retrying | FlowState::Stopped);
            left.is_none_or(|left| is_trouble && left < FLOW_TROUBLE_KEPT)
        };
        Heard {
            counts: record.counts,
            gaps: record.gaps,
            gap: record.gap.clone(),
            report: record.last.clone().filter(counts),
            left_ms: left.map(|left| u64::try_from(left.as_millis()).unwrap_or(u64::MAX)),
        }
    }

    fn change(&self, client_id: &str, change: impl FnOnce(&mut Record)) {
        if let Some(name) = client_id.strip_prefix(CLIENT_ID_PREFIX) {
            change(self.records.lock().entry(name.to_owned()).or_default());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_trouble_outlives_its_worker_and_counts_add_up() {
        let (records, at) = (FlowRecords::default(), Duration::from_secs);
        let state = |now| records.heard("f", now).report.map(|report| report.state);
        records.report("flow/f", ConnId(1), br#"{"state":"running","counts":{"rows":2}}"#, at(0));
        assert_eq!(state(at(500)), Some(FlowState::Running));
        records.left("flow/f", ConnId(1), at(500));
        assert_eq!(state(at(500)), None);
        records.report("flow/f", ConnId(2), br#"{"state":"stopped","counts":{"rows":3}}"#, at(501));
        records.left("flow/f", ConnId(1), at(502));
        records.left("flow/f", ConnId(2), at(600));
        assert_eq!((state(at(601)), state(at(600) + FLOW_TROUBLE_KEPT)), (Some(FlowState::Stopped), None));
        assert_eq!(records.heard("f", at(700)).counts.rows, 5);
        records.take_dropped(|_| false);
        assert_eq!(records.heard("f", at(700)), Heard::default());
    }
}
