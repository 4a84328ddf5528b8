//! Up to when a group has heard a node: what the node learned later can die with it.
//!
//! Owns: that time, for one stream. Does not: judge; see `invariants::wills`.

use core::time::Duration;
use std::collections::VecDeque;

use quorate_state::StreamSeq;

#[derive(Default)]
pub(super) struct Heard {
    /// The group has applied every command that the node had by then.
    pub(super) until: Duration,
    /// Later moments, each with the node's last command at the time.
    open: VecDeque<(Duration, StreamSeq)>,
}

impl Heard {
    pub(super) fn observe(&mut self, now: Duration, (applied, last): (StreamSeq, StreamSeq)) {
        self.open.push_back((now, last));
        let done = self.open.partition_point(|(_, last)| *last <= applied);
        self.until = self.open.drain(..done).next_back().map_or(self.until, |(at, _)| at);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_is_heard_only_as_far_as_its_stream_is_applied() {
        let mut heard = Heard::default();
        let until =
            [(1, 0, 0), (2, 0, 10), (3, 9, 20), (4, 10, 30), (5, 30, 30)].map(|(now, applied, last)| {
                heard.observe(Duration::from_secs(now), (StreamSeq(applied), StreamSeq(last)));
                heard.until.as_secs()
            });
        assert_eq!(until, [1, 1, 1, 2, 5]);
    }
}
