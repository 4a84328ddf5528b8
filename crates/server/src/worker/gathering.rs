//! When the worker lets publishes gather in its inbox, so that they share their commits.
//!
//! Owns: whether that pays, and until when they wait. Does not: know which clients can wait; see `clients::patience`.
//! Invariants: no wait exceeds `GATHER_PERIOD`, whatever the wall clock does. A node with CPU time to spare never gathers.
//! See: docs/decisions/0085-publishes-gather-when-cpu-time-is-short.md, docs/decisions/0100-gathering-begins-early-and-lasts.md.

use std::time::Duration;

use crate::limits::{
    CPU_WAIT_PERCENT_MIN, GATHER_FOR, GATHER_PERIOD, GATHER_SYNC_DELAY, GATHERED_PUBLISHES_MIN,
    SLOW_PUBLISH_MIN,
};
use crate::process::clock::until_multiple;
use crate::status::metrics::HistogramCounts;

#[derive(Default)]
pub struct Gathering {
    looked_at: Duration,
    /// The times of all publishes until then.
    times: HistogramCounts,
    /// The worker's wait for a core until then. It is only read under load.
    cpu_wait: Option<Duration>,
    pays_until: Duration,
    period_end: Duration,
}

impl Gathering {
    /// Judges the time since the last look: gathering pays if publishes were many and slow, and CPU time was short.
    pub fn look(
        &mut self,
        times: HistogramCounts,
        cpu_wait: impl FnOnce() -> Option<Duration>,
        now: Duration,
    ) {
        let span = now.saturating_sub(std::mem::replace(&mut self.looked_at, now));
        let before = std::mem::replace(&mut self.times, times);
        let count = u32::try_from(times.count_since(&before)).unwrap_or(u32::MAX);
        let are_many = GATHER_PERIOD * count > span * GATHERED_PUBLISHES_MIN;
        let are_slow = times.quantile_us(&before, 900).map(Duration::from_micros) >= Some(SLOW_PUBLISH_MIN);
        let waited_before = std::mem::replace(&mut self.cpu_wait, are_many.then(cpu_wait).flatten());
        let waited = self.cpu_wait.zip(waited_before).map(|(all, before)| all.saturating_sub(before));
        if are_slow && waited >= Some(span * CPU_WAIT_PERCENT_MIN / 100) {
            self.pays_until = now + GATHER_FOR;
        }
    }

    /// Whether gathering pays now.
    pub fn pays(&self, now: Duration) -> bool {
        now < self.pays_until
    }

    /// The worker has taken requests; further ones wait until the period ends. Periods follow the wall clock, so that the nodes take
    /// theirs together, and share frames and syncs too.
    pub fn begin_period(&mut self, since_epoch: Duration, now: Duration) {
        self.period_end = now + until_multiple(since_epoch, GATHER_PERIOD);
    }

    /// Until when publishes wait, if they do.
    pub fn holds_until(&self, now: Duration) -> Option<Duration> {
        (now < self.period_end).then_some(self.period_end)
    }

    /// Until when the log waits for the entries that other nodes make at the beginning of a period, if it does.
    pub fn delays_sync_until(&self, now: Duration) -> Option<Duration> {
        self.period_end.checked_sub(GATHER_PERIOD - GATHER_SYNC_DELAY).filter(|until| now < *until)
    }
}

#[cfg(test)]
mod tests {
    use quorate_node::limits::TICK;

    use super::*;
    use crate::status::metrics::Histogram;

    /// After four ticks, each with so many publishes of that many ms, and that many ms without a core.
    fn after_load(publishes: u32, publish_ms: u64, wait_ms: Option<u64>) -> Gathering {
        let (mut gathering, times) = (Gathering::default(), Histogram::default());
        for tick in 1..=4 {
            (0..publishes).for_each(|_| times.observe(Duration::from_millis(publish_ms)));
            let cpu_wait = wait_ms.map(|ms| Duration::from_secs(60) + Duration::from_millis(ms) * tick);
            gathering.look(times.counts(), || cpu_wait, TICK * tick);
        }
        gathering
    }

    #[test]
    fn gathering_needs_many_slow_publishes_and_a_lack_of_cpu_time() {
        for (case, gathering, pays) in [
            ("all three", after_load(60, 4, Some(15)), true),
            ("commits that are shorter than a period", after_load(60, 2, Some(15)), true),
            ("few publishes", after_load(40, 4, Some(40)), false),
            ("quick commits", after_load(600, 1, Some(40)), false),
            ("a slow disk or link", after_load(600, 20, Some(14)), false),
            ("a system that does not say", after_load(600, 4, None), false),
        ] {
            assert_eq!(gathering.pays(TICK * 4), pays, "{case}");
            assert!(!gathering.pays(TICK * 4 + GATHER_FOR), "{case}");
        }
    }

    #[test]
    fn idle_node_does_not_ask_the_scheduler() {
        let mut gathering = Gathering::default();
        // At rest, two ticks come at once.
        for now in [TICK, TICK] {
            gathering.look(HistogramCounts::default(), || panic!("asked"), now);
        }
    }

    #[test]
    fn log_waits_only_at_the_beginning_of_a_period() {
        let (mut gathering, now, us) = (Gathering::default(), TICK, Duration::from_micros);
        assert_eq!(gathering.delays_sync_until(Duration::ZERO), None);
        for (since_epoch_us, wait_us) in [(9000, Some(500)), (9499, Some(1)), (9500, None), (11_999, None)] {
            gathering.begin_period(us(since_epoch_us), now);
            assert_eq!(gathering.delays_sync_until(now), wait_us.map(|wait_us| now + us(wait_us)));
            assert_eq!(gathering.delays_sync_until(now + GATHER_SYNC_DELAY), None);
        }
    }

    #[test]
    fn periods_end_together_by_the_wall_clock() {
        let (mut gathering, now, us) = (Gathering::default(), TICK, Duration::from_micros);
        for (since_epoch_us, wait_us) in [(9000, 3000), (9001, 2999), (11_999, 1), (0, 3000)] {
            gathering.begin_period(us(since_epoch_us), now);
            let end = now + us(wait_us);
            assert_eq!([now, end].map(|at| gathering.holds_until(at)), [Some(end), None]);
        }
    }
}
