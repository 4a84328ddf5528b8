//! What a worker has to tell its node, and the log.
//!
//! Owns: the next report, and when it is due.
//! Invariants: each count is reported once; a worker with nothing new reports nothing; the same trouble is logged once.
//! Limits: `REPORTED_CHARACTERS_MAX`, `REPORTED_DIFFERENCES_MAX`.

use jiff::Timestamp;
use quorate_api::flows::{FlowCounts, FlowMoments, FlowState, Gap, Trouble, WorkerReport};
use quorate_client::{ClientError, Connection, publish_packet, topic_name};
use quorate_codec::{Packet, PublishQoS};
use tokio::time::Instant;

use super::limits::{REPORT_EVERY, REPORTED_CHARACTERS_MAX, REPORTED_DIFFERENCES_MAX};
use crate::position::Position;
use crate::writer::Written;

const REPORT_TOPIC: &str = "$flow/report";

/// It outlives a connection, so that counts are reported on the next.
pub struct News {
    flow: String,
    next: WorkerReport,
    /// The last report of this connection, without what is said only once.
    told: WorkerReport,
    told_at: Instant,
    logged: Option<String>,
}

impl News {
    pub fn new(flow: &str, now: Instant) -> News {
        let (next, told) = Default::default();
        News { flow: flow.to_owned(), next, told, told_at: now, logged: None }
    }

    /// A connection begins: nothing is known of the database.
    pub fn begin(&mut self, now: Instant) {
        self.next =
            WorkerReport { counts: self.next.counts, gap: self.next.gap.take(), ..WorkerReport::default() };
        (self.told, self.told_at) = (WorkerReport::default(), now);
    }

    /// A batch is committed, or the database was reached.
    pub fn written(&mut self, written: Written) {
        let [rows, dead, left_out, repeated, qos0_written] =
            [written.rows, written.dead, written.left_out, written.repeated, written.unpositioned]
                .map(|count| count as u64);
        self.count(FlowCounts { rows, dead, left_out, repeated, qos0_written, ..FlowCounts::default() });
        self.next.dead_letters = self.next.dead_letters.map(|letters| letters + dead);
        self.running();
    }

    pub fn count(&mut self, counts: FlowCounts) {
        let now = |count: u64| (count > 0).then(|| Timestamp::now().as_millisecond());
        let last = FlowMoments {
            connect_ms: now(counts.connects),
            disconnect_ms: now(counts.disconnects),
            sent_ms: now(counts.sent),
            refusal_ms: now(counts.refusals),
        };
        self.next.counts.add(FlowCounts { last, ..counts });
    }

    /// How it goes with the remote of a bridge.
    pub fn remote(&mut self, is_connected: bool, overdue: u64, mut troubles: Vec<Trouble>) {
        troubles.iter_mut().for_each(|trouble| trouble.message = short(&trouble.message));
        (self.next.connected, self.next.overdue, self.next.troubles) = (is_connected, overdue, troubles);
    }

    /// The flow has no trouble.
    pub fn running(&mut self) {
        (self.next.state, self.next.reason) = (FlowState::Running, None);
        if self.logged.take().is_some() {
            tracing::info!(flow = self.flow, "the flow runs again");
        }
    }

    /// The flow cannot go on.
    pub fn trouble(&mut self, state: FlowState, reason: &str) {
        if self.logged.as_deref() != Some(reason) {
            match state {
                FlowState::Stopped => tracing::error!(flow = self.flow, reason, "the flow has stopped"),
                _ => tracing::warn!(flow = self.flow, reason, "the flow is held up, and tries again"),
            }
            self.logged = Some(reason.to_owned());
        }
        (self.next.state, self.next.reason) = (state, Some(short(reason)));
    }

    pub fn gap(&mut self, after: Position, through: Position) {
        tracing::error!(
            flow = self.flow,
            %after,
            %through,
            "the database has lost acknowledged messages; use synchronous replication"
        );
        self.next.gap = Some(Gap { after: after.to_string(), through: through.to_string() });
    }

    pub fn qos0_dropped(&mut self, count: u64) {
        self.next.counts.qos0_dropped += count;
    }

    pub fn dead_letters(&mut self, count: u64) {
        self.next.dead_letters = Some(count);
    }

    /// Whether no trouble is known. With trouble the session changes hands again and again, which is no news.
    pub fn is_calm(&self) -> bool {
        self.logged.is_none()
    }

    /// Whether the flow is known to have none.
    pub fn is_without_dead_letters(&self) -> bool {
        self.next.dead_letters == Some(0)
    }

    pub fn replica_differences(&mut self, differences: &[String]) {
        let differences: Vec<String> =
            differences.iter().take(REPORTED_DIFFERENCES_MAX).map(|text| short(text)).collect();
        if !differences.is_empty() && differences != self.next.replica_differences {
            tracing::warn!(
                flow = self.flow,
                differences = differences.join("; "),
                "the table differs on the replica"
            );
        }
        self.next.replica_differences = differences;
    }

    /// When there is something to report; `None` while there is nothing.
    pub fn due(&self) -> Option<Instant> {
        if self.next.state != self.told.state || self.next.gap.is_some() {
            Some(self.told_at)
        } else {
            (self.next != self.told).then(|| self.told_at + REPORT_EVERY)
        }
    }

    /// Queues the report that is due.
    pub fn report(&mut self, connection: &mut Connection) -> Result<(), ClientError> {
        let payload = serde_json::to_vec(&self.take(Instant::now()))
            .expect("a report has only strings, numbers and lists");
        let topic = topic_name(REPORT_TOPIC).expect("it is a valid topic name");
        connection.queue(&Packet::Publish(publish_packet(topic, payload.into(), PublishQoS::AtMostOnce)))
    }

    fn take(&mut self, now: Instant) -> WorkerReport {
        let elapsed = now.saturating_duration_since(self.told_at).max(REPORT_EVERY);
        let FlowCounts { rows, sent, received, archived, .. } = self.next.counts;
        let messages_per_second =
            (u128::from(archived.max(rows + sent + received)) * 1000).div_ceil(elapsed.as_millis());
        let messages_per_second = u64::try_from(messages_per_second).unwrap_or(u64::MAX);
        let report = WorkerReport { messages_per_second, ..self.next.clone() };
        (self.next.counts, self.next.gap) = (FlowCounts::default(), None);
        // A rate other than 0 makes one more report due, which ends it.
        (self.told, self.told_at) = (WorkerReport { messages_per_second, ..self.next.clone() }, now);
        report
    }
}

/// Control characters would take six bytes each in JSON.
fn short(text: &str) -> String {
    text.chars()
        .take(REPORTED_CHARACTERS_MAX)
        .map(|character| if character.is_control() { ' ' } else { character })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_are_reported_once_and_an_idle_worker_falls_silent() {
        let start = Instant::now();
        let mut news = News::new("readings", start);
        assert_eq!(news.due(), None);
        news.written(Written::default());
        assert_eq!(news.due(), Some(start), "a new state is told at once");
        news.take(start);
        news.written(Written { rows: 500, ..Written::default() });
        assert_eq!(news.due(), Some(start + REPORT_EVERY));
        let busy = news.take(start + REPORT_EVERY);
        assert_eq!((busy.counts.rows, busy.messages_per_second), (500, 500));
        assert_eq!(news.due(), Some(start + 2 * REPORT_EVERY));
        let idle = news.take(start + 2 * REPORT_EVERY);
        assert_eq!((idle.counts.rows, idle.messages_per_second, news.due()), (0, 0, None));
    }

    #[test]
    fn gap_and_counts_of_a_lost_connection_are_reported_on_the_next() {
        let start = Instant::now();
        let mut news = News::new("readings", start);
        news.gap(Position::START, Position::end_of(3));
        news.qos0_dropped(2);
        news.trouble(FlowState::Retrying, "away");
        news.begin(start);
        let report = news.take(start);
        assert_eq!(
            (report.state, report.counts.qos0_dropped, report.gap.is_some()),
            (FlowState::Waiting, 2, true)
        );
    }
}
