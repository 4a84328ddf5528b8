//! Whether a client is held up by the requests that it has just made.
//!
//! Owns: the guess at a publisher's window, which MQTT does not tell a broker. Does not: delay anything; see `worker::gathering`.
//! Invariants: a publish that fills a window with durable publishes is urgent, unless it follows a pause.
//! See: docs/decisions/0085-publishes-gather-when-cpu-time-is-short.md, docs/decisions/0102-gathering-backs-off.md.

use std::time::Duration;

use quorate_node::edge::{ClientRequest, SessionDelivery};

use crate::inbox::Haste;
use crate::limits::{PUBLISHER_PAUSE_MIN, STREAMING_PUBLISHES};

/// What a connection has shown of its pace. Its task has room for 8 bytes.
pub struct Patience {
    /// When it last published; see [`wrapping_ms`].
    published_ms: u32,
    /// The most publishes that it has had open at once.
    open_max: u16,
    /// For how many more publishes it counts as streaming.
    streams_for: u8,
    /// What its last delivery said.
    has_room: bool,
}

impl Patience {
    /// For a connection that was accepted at this time.
    pub fn new(accepted_at: Duration) -> Patience {
        Patience { published_ms: wrapping_ms(accepted_at), open_max: 0, streams_for: 0, has_room: false }
    }

    /// The node has a message for the client.
    pub fn note_delivery(&mut self, delivery: &SessionDelivery) {
        self.has_room = delivery.leaves_room;
    }

    /// Judges requests that leave together. With them, so many publishes are `open`.
    pub fn judge(&mut self, requests: &[ClientRequest], open: usize, now: Duration) -> Haste {
        let is_publish = |request: &&ClientRequest| matches!(request, ClientRequest::Publish { .. });
        let publishes = requests.iter().filter(is_publish).count();
        let haste =
            if publishes == 0 { Haste::Unhurried } else { self.judge_publishes(publishes, open, now) };
        let mut others = requests.iter().filter(|request| !is_publish(request));
        let can_wait =
            others.all(|other| self.has_room && matches!(other, ClientRequest::Acknowledged { .. }));
        if can_wait { haste } else { Haste::Urgent }
    }

    fn judge_publishes(&mut self, new: usize, open: usize, now: Duration) -> Haste {
        let before_ms = std::mem::replace(&mut self.published_ms, wrapping_ms(now));
        let has_paused = self.published_ms.wrapping_sub(before_ms) >= wrapping_ms(PUBLISHER_PAUSE_MIN);
        // The first publish after each gathered batch finds none open. Were it urgent, the node would gather only every other one.
        // An overlap earns only one such wait, because a client that mostly awaits its acknowledgements loses a period by each.
        let overlaps = new < open;
        let is_streaming = overlaps || self.streams_for > 0;
        self.streams_for =
            self.streams_for.saturating_add_signed(if overlaps { 1 } else { -1 }).min(STREAMING_PUBLISHES);
        let could_send_more = open < usize::from(self.open_max);
        self.open_max = self.open_max.max(u16::try_from(open).unwrap_or(u16::MAX));
        if has_paused || (is_streaming && could_send_more) { Haste::Patient } else { Haste::Urgent }
    }
}

/// Milliseconds that wrap after 49 days. Only differences count.
#[expect(clippy::cast_possible_truncation, reason = "it is meant to wrap")]
fn wrapping_ms(time: Duration) -> u32 {
    time.as_millis() as u32
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inbox::Haste::{Patient, Unhurried, Urgent};

    fn publish() -> ClientRequest {
        ClientRequest::Publish { number: 1, targets: Vec::new(), retain: None }
    }

    /// Each step has its time in ms, the new publishes, all open ones, and the expected haste.
    fn check(steps: &[(u64, usize, usize, Haste)]) {
        let mut patience = Patience::new(Duration::ZERO);
        for &(ms, new, open, expected) in steps {
            let requests: Vec<_> = (0..new).map(|_| publish()).collect();
            assert_eq!(patience.judge(&requests, open, Duration::from_millis(ms)), expected, "at {ms} ms");
        }
    }

    #[test]
    fn publisher_that_awaits_its_acknowledgements_is_urgent_even_after_a_burst() {
        check(&[(1, 50, 50, Urgent), (20, 1, 1, Urgent), (40, 1, 1, Urgent), (60, 8, 8, Urgent)]);
    }

    #[test]
    fn streaming_publisher_is_patient_until_its_window_may_be_full() {
        check(&[(1, 4, 4, Urgent), (2, 1, 2, Patient), (3, 1, 3, Patient), (4, 1, 4, Urgent)]);
        check(&[(1, 4, 4, Urgent), (2, 1, 5, Urgent), (3, 1, 4, Patient)]);
    }

    #[test]
    fn each_overlap_earns_patience_for_one_publish_that_finds_none_open() {
        let most = usize::from(STREAMING_PUBLISHES);
        for (overlaps, earned) in [(1, 1), (3, 3), (most + 5, most)] {
            let (overlapping, alone) = (vec![(2, 1, 2, Patient); overlaps], vec![(3, 1, 1, Patient); earned]);
            check(&[&[(1, 4, 4, Urgent)], &overlapping[..], &alone, &[(4, 1, 1, Urgent)]].concat());
        }
        check(&[(1, 4, 4, Urgent), (2, 1, 2, Patient), (3, 4, 4, Urgent)]);
    }

    #[test]
    fn device_that_reports_now_and_then_is_patient() {
        check(&[(1, 1, 1, Urgent), (1000, 1, 1, Patient), (1029, 1, 1, Urgent), (1059, 1, 1, Patient)]);
        let wrap = 1 << 32;
        check(&[(wrap - 10, 1, 1, Patient), (wrap + 10, 1, 1, Urgent), (wrap + 40, 1, 1, Patient)]);
    }

    #[test]
    fn requests_are_as_urgent_as_the_most_urgent_one() {
        let acknowledged = || ClientRequest::Acknowledged { packet_ids: Vec::new() };
        for (has_room, requests, expected) in [
            (true, vec![acknowledged()], Unhurried),
            (false, vec![acknowledged()], Urgent),
            (true, vec![acknowledged(), publish()], Patient),
            (true, vec![publish(), ClientRequest::SentAway], Urgent),
        ] {
            let mut patience = Patience { has_room, ..Patience::new(Duration::ZERO) };
            assert_eq!(patience.judge(&requests, 1, PUBLISHER_PAUSE_MIN), expected, "{requests:?}");
        }
    }
}
