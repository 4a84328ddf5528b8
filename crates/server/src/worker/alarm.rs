//! The worker's timer, kept by the kernel.
//!
//! Tokio's timers round up to milliseconds twice, and one beyond the next multiple of 64 ms wakes its thread once more on the way.
//! Invariants: it never rings before its time. See: docs/decisions/0086-an-idle-node-only-beats.md.

use std::io;
use std::os::fd::OwnedFd;
use std::time::Instant;

use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create, timerfd_settime,
};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

pub struct Alarm {
    timer: AsyncFd<OwnedFd>,
    /// Most waits end early, and the next one has the same deadline.
    set_for: Option<Instant>,
}

impl Alarm {
    /// An alarm on the current runtime.
    #[expect(
        deprecated,
        reason = "its successor is unsafe, for descriptors that can change; this one is owned"
    )]
    pub fn new() -> io::Result<Alarm> {
        let timer =
            timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC)?;
        Ok(Alarm { timer: AsyncFd::with_interest(timer, Interest::READABLE)?, set_for: None })
    }

    /// Waits until `deadline`. The wait may be abandoned.
    pub async fn until(&mut self, deadline: Instant) -> io::Result<()> {
        // A time of zero would switch the timer off.
        while let Some(left) = deadline.checked_duration_since(Instant::now()).filter(|left| !left.is_zero())
        {
            if self.set_for != Some(deadline) {
                let it_value = Timespec::try_from(left).map_err(io::Error::other)?;
                let once = Itimerspec { it_interval: Timespec::default(), it_value };
                timerfd_settime(&self.timer, TimerfdTimerFlags::empty(), &once)?;
                self.set_for = Some(deadline);
            }
            // Setting the timer resets it, so nothing needs to be read.
            self.timer.readable().await?.clear_ready();
            self.set_for = None;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures_util::FutureExt;
    use tokio::time::{sleep, timeout};

    use super::*;

    const SOON: Duration = Duration::from_millis(20);
    const NEVER: Duration = Duration::from_secs(60);

    #[tokio::test]
    async fn abandoned_wait_neither_delays_nor_ends_the_next() {
        let mut alarm = Alarm::new().unwrap();
        for (abandoned, pause) in [(2 * NEVER, Duration::ZERO), (SOON / 2, Duration::ZERO), (SOON / 2, SOON)]
        {
            drop(alarm.until(Instant::now() + abandoned).now_or_never());
            sleep(pause).await;
            let deadline = Instant::now() + SOON;
            timeout(NEVER, alarm.until(deadline)).await.unwrap().unwrap();
            assert!(Instant::now() >= deadline, "after {abandoned:?} and {pause:?}");
        }
    }
}
