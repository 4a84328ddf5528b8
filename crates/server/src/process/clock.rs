//! Time of this process: monotonic, from its start. The pure crates get it as a `Duration`. And the wall clock, which counts for nothing but
//! a time in which the whole cluster was off, and the phase of periodic work.
//!
//! Owns: the start.

use std::sync::LazyLock;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use quorate_node::consensus::time::WallTime;

/// What the wall clock shows. One that is set before 1970 counts backwards from there.
pub fn wall_time() -> WallTime {
    let ms = |span: Duration| i64::try_from(span.as_millis()).unwrap_or(i64::MAX);
    let shown = SystemTime::now().duration_since(UNIX_EPOCH);
    WallTime(shown.map_or_else(|before| -ms(before.duration()), ms))
}

/// The clock of this process.
#[derive(Clone, Copy, Debug)]
pub struct Clock(Instant);

impl Clock {
    /// Starts now.
    pub fn start() -> Clock {
        Clock(Instant::now())
    }

    /// Time since the start.
    pub fn now(&self) -> Duration {
        self.0.elapsed()
    }

    /// When `time` since the start will be, for timers.
    pub fn instant(&self, time: Duration) -> Instant {
        // Far beyond any timer when the sum does not fit.
        self.0.checked_add(time).unwrap_or_else(|| self.0 + Duration::from_secs(365 * 24 * 3600))
    }
}

/// Time until the next multiple of `period`. Periodic tasks that wait this long share a wake-up.
/// The phase is that of the wall clock at the start, so the keep-alive frames of peers arrive then too.
pub fn until_beat(period: Duration) -> Duration {
    static ORIGIN: LazyLock<(Clock, Duration)> = LazyLock::new(|| (Clock::start(), since_epoch()));
    let (clock, phase) = *ORIGIN;
    until_multiple(phase + clock.now(), period)
}

/// From `time` to the next multiple of `period`.
pub fn until_multiple(time: Duration, period: Duration) -> Duration {
    let past = u64::try_from(time.as_nanos() % period.as_nanos()).unwrap_or(0);
    period - Duration::from_nanos(past)
}

/// Unix milliseconds, for people: nothing is decided by it.
pub fn unix_ms() -> u64 {
    u64::try_from(since_epoch().as_millis()).unwrap_or(u64::MAX)
}

/// The wall clock in full precision; zero if it is set before 1970.
pub fn since_epoch() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}
