//! When a shell owes its node a tick.
//!
//! Invariants: ticks that were slept through on purpose are made up for, and keep their phase; ticks lost in a stall are not, or the node
//! would miss its leaders before it has read their heartbeats. See: docs/decisions/0077-idle-nodes-wake-together.md.

use core::time::Duration;

use crate::limits::TICK;

/// The schedule of one node's ticks.
#[derive(Debug, Default)]
pub struct Ticker {
    next: Duration,
    /// The planned end of a sleep at rest.
    rest: Option<Duration>,
}

impl Ticker {
    /// When to wake at the latest, given [`Node::rests_until`](crate::Node::rests_until).
    pub fn plan(&mut self, rests_until: Option<Duration>) -> Duration {
        self.rest = rests_until.map(|until| until.max(self.next));
        self.rest.unwrap_or(self.next)
    }

    /// Takes one of the ticks that were slept through. They come before the events that ended the sleep.
    pub fn take_slept(&mut self, now: Duration) -> bool {
        let is_owed = self.next <= now && self.rest.is_some_and(|until| now < until + TICK);
        if is_owed {
            self.next += TICK;
        }
        is_owed
    }

    /// Takes the tick that is due. It comes after the events that have gathered.
    pub fn take_due(&mut self, now: Duration) -> bool {
        let Some(late) = now.checked_sub(self.next) else { return false };
        // Timers round up, which must not add up.
        self.next = if late < TICK / 10 { self.next } else { now } + TICK;
        true
    }
}

/// Whether work that is due at this time belongs to the tick at `now`: no later tick is nearer. Each tick is a little late, so a period
/// that began in one would otherwise often last a tick longer.
pub(crate) fn is_tick_for(due: Duration, now: Duration) -> bool {
    now + TICK / 2 >= due
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rest_is_made_up_for_and_a_stall_is_not() {
        let ms = Duration::from_millis;
        // The end of the rest and of the sleep; then ticks before the events, one after them, and the time of the next.
        for (rest, woken, expected) in [
            (None, 49, (0, false, 50)),
            (None, 51, (0, true, 100)),
            (None, 120, (0, true, 170)),
            (Some(110), 70, (1, false, 100)),
            (Some(110), 120, (2, false, 150)),
            (Some(110), 5000, (0, true, 5050)),
        ] {
            let mut ticker = Ticker::default();
            assert!(ticker.take_due(ms(0)));
            assert_eq!(ticker.plan(rest.map(ms)), ms(rest.unwrap_or(50)));
            let slept = (0..).take_while(|_| ticker.take_slept(ms(woken))).count();
            assert_eq!((slept, ticker.take_due(ms(woken)), ticker.plan(None).as_millis()), expected);
        }
    }
}
