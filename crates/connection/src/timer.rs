//! The timers of a connection, in one table.
//!
//! Owns: [`Deadline`], and one of them per timer. Does not: read a clock.

use core::time::Duration;

/// A timer of a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Timer {
    /// The CONNECT must be whole, or the AUTH that answers a challenge before CONNACK.
    Connect,
    /// The CONNECT must be answered.
    Answer,
    /// The packet that has begun must be whole.
    Packet,
    /// The client must have sent something [MQTT-3.1.2-22].
    KeepAlive,
    /// The client must have taken some of the output that waits for it.
    Output,
}

const TIMERS: [Timer; 5] = [Timer::Connect, Timer::Answer, Timer::Packet, Timer::KeepAlive, Timer::Output];

/// A time or none, in half the room of an `Option<Duration>`. A time beyond 584 years counts as none.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Deadline {
    nanoseconds: u64,
}

impl Deadline {
    /// None. It sorts after every time.
    pub const NEVER: Deadline = Deadline { nanoseconds: u64::MAX };

    /// This time.
    pub fn at(time: Duration) -> Deadline {
        u64::try_from(time.as_nanos()).map_or(Deadline::NEVER, |nanoseconds| Deadline { nanoseconds })
    }

    /// Whether there is a time, and it is not after `now`.
    pub fn has_come(self, now: Duration) -> bool {
        self.time().is_some_and(|time| time <= now)
    }

    /// The time, if there is one.
    pub fn time(self) -> Option<Duration> {
        (self != Deadline::NEVER).then(|| Duration::from_nanos(self.nanoseconds))
    }
}

impl Default for Deadline {
    fn default() -> Self {
        Deadline::NEVER
    }
}

/// When each timer expires.
#[derive(Clone, Debug, Default)]
pub(crate) struct TimerTable {
    connect: Deadline,
    answer: Deadline,
    packet: Deadline,
    keep_alive: Deadline,
    output: Deadline,
}

impl TimerTable {
    fn slot(&mut self, timer: Timer) -> &mut Deadline {
        match timer {
            Timer::Connect => &mut self.connect,
            Timer::Answer => &mut self.answer,
            Timer::Packet => &mut self.packet,
            Timer::KeepAlive => &mut self.keep_alive,
            Timer::Output => &mut self.output,
        }
    }

    /// Sets a timer to `after` from `now`, or sets it anew.
    pub(crate) fn set(&mut self, timer: Timer, now: Duration, after: Duration) {
        *self.slot(timer) = Deadline::at(now.saturating_add(after));
    }

    /// Lets a timer that runs expire later by so much.
    pub(crate) fn put_off(&mut self, timer: Timer, by: Duration) {
        if let Some(at) = self.slot(timer).time() {
            self.set(timer, at, by);
        }
    }

    /// Whether a timer runs.
    pub(crate) fn runs(&mut self, timer: Timer) -> bool {
        self.slot(timer).time().is_some()
    }

    /// Stops a timer.
    pub(crate) fn stop(&mut self, timer: Timer) {
        *self.slot(timer) = Deadline::NEVER;
    }

    /// Stops all.
    pub(crate) fn clear(&mut self) {
        *self = TimerTable::default();
    }

    /// The next deadline.
    pub(crate) fn next(&self) -> Option<Duration> {
        [self.connect, self.answer, self.packet, self.keep_alive, self.output].into_iter().min()?.time()
    }

    /// A timer that has expired, which then stops, and how long ago.
    pub(crate) fn expired(&mut self, now: Duration) -> Option<(Timer, Duration)> {
        TIMERS.into_iter().find_map(|timer| {
            let at = self.slot(timer).time().filter(|at| *at <= now)?;
            self.stop(timer);
            Some((timer, now - at))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn s(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn deadline_is_exact_and_one_too_far_away_never_comes() {
        let time = Duration::new(u32::MAX.into(), 1);
        assert_eq!(Deadline::at(time).min(Deadline::NEVER).time(), Some(time));
        assert!(Deadline::at(time).has_come(time));
        assert!(!Deadline::at(time).has_come(s(u32::MAX.into())));
        assert!(!Deadline::at(Duration::MAX).has_come(Duration::MAX));
    }

    #[test]
    fn timer_expires_once_at_its_time() {
        let mut timers = TimerTable::default();
        timers.set(Timer::KeepAlive, s(1), s(9));
        assert_eq!(timers.expired(Duration::from_millis(9_999)), None);
        assert_eq!(timers.expired(s(10)), Some((Timer::KeepAlive, s(0))));
        assert_eq!(timers.expired(s(10)), None);
        assert_eq!(timers.next(), None);
    }

    #[test]
    fn running_timer_is_put_off_and_set_moves_it() {
        let mut timers = TimerTable::default();
        timers.put_off(Timer::Packet, s(1));
        assert_eq!(timers.next(), None);
        timers.set(Timer::Packet, s(0), s(5));
        timers.put_off(Timer::Packet, s(2));
        assert_eq!(timers.next(), Some(s(7)));
        timers.set(Timer::Packet, s(3), s(5));
        assert_eq!(timers.next(), Some(s(8)));
        timers.stop(Timer::Packet);
        assert_eq!(timers.next(), None);
    }

    #[test]
    fn next_is_the_earliest_of_all() {
        let mut timers = TimerTable::default();
        for (timer, after) in TIMERS.into_iter().zip([40, 10, 30, 20, 50]) {
            timers.set(timer, s(0), s(after));
        }
        assert_eq!(timers.next(), Some(s(10)));
        timers.clear();
        assert_eq!(timers.next(), None);
    }

    #[test]
    fn timer_beyond_the_end_of_time_never_expires() {
        let mut timers = TimerTable::default();
        timers.set(Timer::Connect, s(1), Duration::MAX);
        assert_eq!((timers.next(), timers.expired(Duration::MAX)), (None, None));
    }
}
