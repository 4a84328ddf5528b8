//! When the node hears that the client has acknowledged messages of its partition.
//!
//! Invariants: acknowledgements are held only while more prefetched messages are left, and never beyond the end of the connection.
//! Limits: `ACKNOWLEDGEMENTS_WAIT_MAX`. Spec: contract D5. See: docs/decisions/0068-prefetch.md.

use core::time::Duration;

use quorate_connection::Deadline;
use quorate_state::limits::PREFETCH_MAX;

use super::limits::ACKNOWLEDGEMENTS_WAIT_MAX;
use super::{Client, ClientOutput};
use crate::edge::ClientRequest;

impl Client {
    /// Reports the acknowledgements, or holds them so that they share a commit. Returns when to look again, which is no later than
    /// was `planned` before this call.
    pub(super) fn gather_acknowledged(
        &mut self,
        planned: Deadline,
        out: &mut ClientOutput,
        now: Duration,
    ) -> Deadline {
        let batch = self.outgoing.prefetched().min(usize::from(PREFETCH_MAX / 2));
        let can_wait = (1..batch).contains(&self.acknowledged.len())
            && !self.is_transient()
            && !self.is_slow()
            && out.requests.is_empty()
            && self.received.is_empty()
            && self.declined.is_empty()
            && !planned.has_come(now);
        if can_wait {
            return planned.min(Deadline::at(now + ACKNOWLEDGEMENTS_WAIT_MAX));
        }
        self.report_acknowledged(out);
        Deadline::NEVER
    }

    pub(super) fn report_acknowledged(&mut self, out: &mut ClientOutput) {
        if !self.received.is_empty() {
            let packet_ids = self.received.take_all();
            out.requests.push(ClientRequest::Received { packet_ids });
        }
        if !self.acknowledged.is_empty() {
            let packet_ids = self.acknowledged.take_all();
            out.requests.push(ClientRequest::Acknowledged { packet_ids });
        }
        if !self.declined.is_empty() {
            let packet_ids = self.declined.take_all();
            out.requests.push(ClientRequest::Declined { packet_ids });
        }
    }
}
