//! Pauses before connecting again: longer from try to try, and never the same for a fleet.
//!
//! Owns: how long to wait. Does not: wait, or read a clock.
//! Invariants: only a connection that was of use for a while makes the next pause short again. One that was accepted and
//! then ended at once, for what it asked or for its client identifier, counts as a failed try.

use std::time::Duration;

use crate::random::Random;

/// The pauses of one client.
#[derive(Clone, Debug)]
pub struct Backoff {
    min: Duration,
    max: Duration,
    next: Duration,
    random: Random,
}

impl Backoff {
    /// Pauses from `min` on, which double up to `max`.
    pub fn new(min: Duration, max: Duration, seed: u64) -> Backoff {
        Backoff { min, max, next: min, random: Random::new(seed) }
    }

    /// The pause after a connection that was of use for so long; zero for a try that failed.
    /// It is between one half and the whole of what is due.
    pub fn pause(&mut self, of_use: Duration) -> Duration {
        if of_use >= self.max * 2 {
            self.next = self.min;
        }
        let whole = self.next;
        self.next = (whole * 2).min(self.max);
        let half = whole / 2;
        let more = self.random.below(u64::try_from(half.as_nanos()).unwrap_or(u64::MAX));
        half + Duration::from_nanos(more)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIN: Duration = Duration::from_millis(20);
    const MAX: Duration = Duration::from_secs(5);

    #[test]
    fn pauses_double_until_a_connection_was_of_use() {
        let mut backoff = Backoff::new(MIN, MAX, 7);
        let mut due = MIN;
        for _ in 0..20 {
            let pause = backoff.pause(Duration::from_secs(1));
            assert!(pause >= due / 2 && pause < due, "{pause:?} of {due:?}");
            due = (due * 2).min(MAX);
        }
        assert_eq!(due, MAX);
        assert!(backoff.pause(MAX * 2) < MIN, "that one worked");
    }

    #[test]
    fn two_clients_do_not_come_back_together() {
        let pauses = |seed| {
            let mut backoff = Backoff::new(MIN, MAX, seed);
            (0..5).map(|_| backoff.pause(Duration::ZERO)).collect::<Vec<_>>()
        };
        assert_ne!(pauses(1), pauses(2));
    }
}
