//! When to send PINGREQ, and when the broker has been silent for too long.
//!
//! Owns: the timer of one connection. Does not: read a clock.
//! Invariants: something is sent at least twice per keep-alive interval [MQTT-3.1.2-20]; a broker that
//! answers nothing for about half an interval after a ping is counted as gone; pings do not drift.

use std::time::Duration;

use tokio::time::Instant;

/// Timer of one connection.
pub struct KeepAlive {
    /// Half the keep-alive interval; `None` when it is off.
    period: Option<Duration>,
    period_began: Instant,
    /// The last ping, or the first of those without an answer.
    pinged_at: Option<Instant>,
}

/// What the timer asks for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Due {
    /// Nothing yet.
    Nothing,
    /// Send PINGREQ.
    Ping,
    /// Give the connection up.
    Dead,
}

impl KeepAlive {
    /// Starts at `now`; 0 seconds turn it off.
    pub fn new(keep_alive_s: u16, now: Instant) -> KeepAlive {
        let period = (keep_alive_s > 0).then(|| Duration::from_secs(keep_alive_s.into()) / 2);
        KeepAlive { period, period_began: now, pinged_at: None }
    }

    /// Counts the periods from `origin`, which is not after `now`.
    pub fn align(&mut self, origin: Instant, now: Instant) {
        if let Some(period) = self.period {
            let past_ns = now.saturating_duration_since(origin).as_nanos() % period.as_nanos();
            self.period_began = now - Duration::from_nanos(u64::try_from(past_ns).unwrap_or(0));
        }
    }

    /// When to call [`KeepAlive::due`] next.
    pub fn deadline(&self) -> Option<Instant> {
        self.period.map(|period| self.period_began + period)
    }

    /// What is due at `now`, given when something was last received.
    pub fn due(&mut self, now: Instant, last_received: Instant) -> Due {
        let Some(period) = self.period.filter(|period| now >= self.period_began + *period) else {
            return Due::Nothing;
        };
        // Each ping leaves a little late. One that was very late gets until the next period.
        let unanswered = self.pinged_at.filter(|at| last_received < *at);
        if unanswered.is_some_and(|at| now >= at + period - period / 10) {
            return Due::Dead;
        }
        self.pinged_at = unanswered.or(Some(now));
        self.align(self.period_began, now);
        Due::Ping
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silence_after_a_ping_is_death_and_traffic_is_not() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut timer = KeepAlive::new(10, start);
        assert_eq!(timer.due(at(4), start), Due::Nothing);
        assert_eq!(timer.due(at(5), start), Due::Ping, "the first ping needs no answer before it");
        assert_eq!(timer.due(at(9), at(8)), Due::Nothing);
        assert_eq!(timer.due(at(10), at(8)), Due::Ping);
        assert_eq!(timer.due(at(15), at(8)), Due::Dead);
        assert_eq!(KeepAlive::new(0, start).due(at(1000), start), Due::Nothing);
    }

    #[test]
    fn aligned_timers_stay_in_step_and_a_late_ping_has_time_for_its_answer() {
        let origin = Instant::now();
        let at = |millis| origin + Duration::from_millis(millis);
        for (opened, pinged) in [(3100, 4001), (3900, 4020), (3500, 4990)] {
            let mut timer = KeepAlive::new(2, at(opened));
            timer.align(origin, at(opened));
            assert_eq!(timer.deadline(), Some(at(4000)));
            assert_eq!(timer.due(at(pinged), at(opened)), Due::Ping);
            assert_eq!(timer.deadline(), Some(at(5000)));
            if pinged == 4990 {
                assert_eq!(timer.due(at(5000), at(opened)), Due::Ping);
            }
            assert_eq!(timer.due(timer.deadline().unwrap(), at(opened)), Due::Dead, "{pinged}");
        }
    }
}
