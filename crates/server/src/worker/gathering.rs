//! When the worker lets publishes gather in its inbox, so that they share their commits.
//!
//! Owns: whether that pays, and until when they wait. Does not: know which clients can wait; see `clients::patience`.
//! Invariants: no wait exceeds `GATHER_PERIOD`, whatever the wall clock does. A node with CPU time to spare never begins to gather.
//! See: docs/decisions/0085-publishes-gather-when-cpu-time-is-short.md, docs/decisions/0102-gathering-backs-off.md.

use std::time::Duration;

use crate::limits::{
    CPU_WAIT_PERCENT_MIN, GATHER_FOR, GATHER_FOR_MAX, GATHER_PERIOD, GATHER_SYNC_DELAY,
    GATHERED_PUBLISHES_MIN, SLOW_PUBLISH_MIN, STALL_CPU_WAIT_PERCENT_MIN, STALL_MIN,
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
    /// Until when publishes count as many.
    busy_until: Duration,
    /// How long gathering was to last when it last began.
    lasts: Duration,
    pays_until: Duration,
    period_end: Duration,
}

impl Gathering {
    /// Judges the time since the last look: gathering pays if publishes were many and slow or stalled, and CPU time was short.
    pub fn look(
        &mut self,
        times: HistogramCounts,
        cpu_wait: impl FnOnce() -> Option<Duration>,
        now: Duration,
    ) {
        let span = now.saturating_sub(std::mem::replace(&mut self.looked_at, now));
        let before = std::mem::replace(&mut self.times, times);
        let count = u32::try_from(times.count_since(&before)).unwrap_or(u32::MAX);
        if GATHER_PERIOD * count > span * GATHERED_PUBLISHES_MIN {
            self.busy_until = now + GATHER_FOR;
        }
        // Not by this tick alone: few publishes complete in one that has a stall.
        if now >= self.busy_until {
            (self.cpu_wait, self.lasts, self.pays_until) = (None, Duration::ZERO, Duration::ZERO);
            return;
        }
        let waited_before = std::mem::replace(&mut self.cpu_wait, cpu_wait());
        let waited = self.cpu_wait.zip(waited_before).map(|(all, before)| all.saturating_sub(before));
        let has_waited = |percent: u32| waited >= Some(span * percent / 100);
        let are_slow = times.mean_since(&before) >= Some(SLOW_PUBLISH_MIN);
        // A stall barely moves the mean, because only the publishes that were under way show it.
        let has_stalled = times.quantile_us(&before, 1000).map(Duration::from_micros) > Some(STALL_MIN);
        if (are_slow && has_waited(CPU_WAIT_PERCENT_MIN))
            || (has_stalled && has_waited(STALL_CPU_WAIT_PERCENT_MIN))
        {
            self.begin_or_extend(now);
        }
    }

    /// Only an end shows whether gathering is still needed. If it was, the next end comes later.
    fn begin_or_extend(&mut self, now: Duration) {
        if self.pays(now) {
            self.pays_until = self.pays_until.max(now + GATHER_FOR);
            return;
        }
        let was_needed = now < self.pays_until + GATHER_FOR;
        self.lasts = if was_needed { (self.lasts * 2).clamp(GATHER_FOR, GATHER_FOR_MAX) } else { GATHER_FOR };
        self.pays_until = now + self.lasts;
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

    /// What happens in a tick.
    #[derive(Clone, Copy)]
    struct Load {
        publishes: u32,
        publish_us: u64,
        /// How long the worker has no core, if the system says.
        wait_ms: Option<u64>,
    }

    const STRAINED: Load = Load { publishes: 60, publish_us: 2000, wait_ms: Some(15) };
    /// The same publishes while they gather.
    const EASED: Load = Load { publish_us: 2700, wait_ms: Some(4), ..STRAINED };
    const FEW: Load = Load { publishes: 40, publish_us: 4000, wait_ms: Some(40) };

    #[derive(Default)]
    struct Worker {
        gathering: Gathering,
        times: Histogram,
        waited: Duration,
        now: Duration,
    }

    impl Worker {
        /// Whether gathering pays after so long a time under this load.
        fn bear(&mut self, load: Load, time: Duration) -> bool {
            let end = self.now + time;
            while self.now < end {
                self.now += TICK;
                self.waited += Duration::from_millis(load.wait_ms.unwrap_or(0));
                (0..load.publishes).for_each(|_| self.times.observe(Duration::from_micros(load.publish_us)));
                self.gathering.look(self.times.counts(), || load.wait_ms.map(|_| self.waited), self.now);
            }
            self.gathering.pays(self.now)
        }

        /// Makes it gather, and gives the time until it stops under this load.
        fn gathers_for(&mut self, load: Load) -> Duration {
            while !self.bear(STRAINED, TICK) {}
            let began = self.now;
            while self.bear(load, TICK) {}
            self.now - began
        }
    }

    #[test]
    fn gathering_needs_many_slow_publishes_and_a_lack_of_cpu_time() {
        for (case, load, pays) in [
            ("all three", STRAINED, true),
            ("few publishes", FEW, false),
            ("quick commits, in the bucket of slow ones", Load { publish_us: 1900, ..STRAINED }, false),
            ("a slow disk or link", Load { publishes: 600, publish_us: 20_000, wait_ms: Some(7) }, false),
            (
                "slow commits, and little waiting",
                Load { publish_us: 10_000, wait_ms: Some(14), ..STRAINED },
                false,
            ),
            ("a system that does not say", Load { wait_ms: None, ..STRAINED }, false),
        ] {
            assert_eq!(Worker::default().bear(load, TICK * 4), pays, "{case}");
        }
    }

    #[test]
    fn one_stalled_publish_begins_gathering_even_if_few_others_complete() {
        for (stall_ms, wait_ms, pays) in [(11, 8, true), (10, 8, false), (11, 7, false)] {
            let (mut worker, quick) = (Worker::default(), Load { publish_us: 800, ..STRAINED });
            assert!(!worker.bear(quick, TICK * 4));
            worker.times.observe(Duration::from_millis(stall_ms));
            let stalled = Load { publishes: 20, wait_ms: Some(wait_ms), ..quick };
            assert_eq!(worker.bear(stalled, TICK), pays, "{stall_ms} ms, {wait_ms} of them without a core");
        }
    }

    #[test]
    fn gathering_lasts_twice_as_long_each_time_that_it_ended_too_soon() {
        let mut worker = Worker::default();
        let times = [(); 7].map(|()| worker.gathers_for(EASED));
        assert_eq!(times, [1, 2, 4, 8, 16, 32, 32].map(Duration::from_secs));
        worker.bear(EASED, GATHER_FOR);
        assert_eq!(worker.gathers_for(EASED), GATHER_FOR, "after an end that did no harm");
    }

    #[test]
    fn lasting_strain_extends_gathering_but_does_not_double_it() {
        let mut worker = Worker::default();
        worker.bear(STRAINED, TICK);
        assert!((0..100).all(|_| worker.bear(STRAINED, TICK)));
        assert_eq!(worker.gathers_for(EASED), GATHER_FOR);
    }

    #[test]
    fn long_gathering_ends_with_its_load() {
        let mut worker = Worker::default();
        for _ in 0..4 {
            worker.gathers_for(EASED);
        }
        assert!(worker.bear(STRAINED, TICK) && worker.bear(FEW, GATHER_FOR / 2), "a lull does not end it");
        assert!(
            worker.bear(STRAINED, TICK * 2) && worker.bear(EASED, GATHER_FOR * 2),
            "nor does more strain"
        );
        assert!(!worker.bear(FEW, GATHER_FOR));
        assert_eq!(worker.gathers_for(EASED), GATHER_FOR);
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
