//! The thread that measures resident memory and logs changes of pressure.
//!
//! Limits: `MEMORY_CALM`.

use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use quorate_node::client::Pressure;

use crate::limits::{MEMORY_CALM, MEMORY_LOOK_SELDOM};
use crate::process::clock::{Clock, until_beat};
use crate::status::memory::{Memory, number_of, resident_bytes};
use crate::status::metrics::Metrics;

/// Looks until `stop` is disconnected. A thread of its own: with the sockets' threads at work, memory is short soonest.
pub fn watch(memory: &Memory, metrics: &Metrics, clock: Clock, stop: &Receiver<()>) {
    let mut teller = PressureLog::default();
    metrics.memory_budget.set(memory.budget_bytes());
    loop {
        if let Some(used_bytes) = resident_bytes() {
            memory.note(used_bytes);
            let pressure = memory.pressure();
            metrics.memory_used.set(used_bytes);
            metrics.memory_pressure.set(u64::from(number_of(pressure)));
            if teller.note(pressure, clock.now()) {
                tell(memory, pressure);
            }
        }
        match stop.recv_timeout(memory.next_look().min(until_beat(MEMORY_LOOK_SELDOM))) {
            Err(RecvTimeoutError::Timeout) => (),
            Ok(()) | Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}

/// What operators were told last. Under load pressure comes and goes many times a second: more of it is news at once, less only
/// when it has stayed so.
#[derive(Default)]
struct PressureLog {
    told: Pressure,
    /// When it was last as much as told.
    seen_at: Duration,
}

impl PressureLog {
    /// Whether there is something to tell.
    fn note(&mut self, pressure: Pressure, now: Duration) -> bool {
        let is_news =
            pressure > self.told || (pressure < self.told && now.saturating_sub(self.seen_at) >= MEMORY_CALM);
        if is_news {
            self.told = pressure;
        }
        if pressure >= self.told {
            self.seen_at = now;
        }
        is_news
    }
}

fn tell(memory: &Memory, pressure: Pressure) {
    let (used_bytes, budget_bytes) = (memory.used_bytes(), memory.budget_bytes());
    match pressure {
        Pressure::None => {
            tracing::info!(
                used_bytes,
                budget_bytes,
                "memory has recovered: publishers are no longer throttled"
            );
        }
        Pressure::High => {
            tracing::warn!(used_bytes, budget_bytes, "memory is short: publishers are throttled");
        }
        Pressure::Full => {
            tracing::warn!(
                used_bytes,
                budget_bytes,
                "almost out of memory: clients and messages are refused"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operators_are_told_of_more_at_once_and_of_less_when_it_stays() {
        use Pressure::{Full, High, None};
        let mut teller = PressureLog::default();
        let calm = u64::try_from(MEMORY_CALM.as_millis()).unwrap();
        let looks = [
            (None, 0, false),
            (High, 1, true),
            (None, 2, false),
            (High, 3, false),
            (Full, 4, true),
            (High, 5, false),
            (None, 3 + calm, false),
            (High, 4 + calm, true),
            (None, 5 + calm, false),
            (None, 4 + 2 * calm, true),
        ];
        for (pressure, at_ms, told) in looks {
            assert_eq!(teller.note(pressure, Duration::from_millis(at_ms)), told, "{pressure:?} at {at_ms}");
        }
    }
}
