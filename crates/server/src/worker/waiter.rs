//! Where the worker waits between turns, and reads the raft links while it does.
//!
//! Owns: a runtime that only the worker's thread drives. Does not: run a turn, which may block on other runtimes.
//! Invariants: a busy worker reads the links before each turn. See: docs/decisions/0071-the-worker-reads-its-links.md.

use std::io;
use std::sync::Arc;
use std::time::Instant;

use tokio::runtime::{Builder, Runtime};
use tokio::task::yield_now;

use crate::inbox::{Heed, Inbox};
use crate::process::exit::{ExitCode, stop_now};
use crate::worker::alarm::Alarm;

/// Makes the worker's runtime. It exists before the worker, for the links that come up during recovery.
pub fn runtime() -> io::Result<Arc<Runtime>> {
    Builder::new_current_thread().enable_all().build().map(Arc::new)
}

/// The runtime, with the timer of the next tick.
pub struct Waiter {
    alarm: Alarm,
    runtime: Arc<Runtime>,
}

impl Waiter {
    /// Waits on this runtime.
    pub fn new(runtime: Arc<Runtime>) -> io::Result<Self> {
        let _entered = runtime.enter();
        Ok(Waiter { alarm: Alarm::new()?, runtime: runtime.clone() })
    }

    /// Waits until the inbox has work, or until `deadline`.
    pub fn wait<Q>(&mut self, inbox: &Inbox<Q>, heed: Heed, deadline: Instant) {
        if inbox.has_work(heed) || Instant::now() >= deadline {
            return self.read_links();
        }
        let waited = self.runtime.block_on(async {
            tokio::select! {
                biased;
                () = inbox.arrival(heed) => Ok(()),
                rung = self.alarm.until(deadline) => rung,
            }
        });
        if let Err(error) = waited {
            stop_now(ExitCode::Internal, &format!("set the worker's timer: {error}"));
        }
    }

    fn read_links(&self) {
        if self.runtime.metrics().num_alive_tasks() > 0 {
            // The first yield finds the sockets that are ready, and the second runs their tasks.
            self.runtime.block_on(async {
                yield_now().await;
                yield_now().await;
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::os::unix::net::UnixStream;
    use std::time::Duration;

    use quorate_node::Event;
    use tokio::io::AsyncReadExt;

    use super::*;
    use crate::inbox::Batch;

    #[test]
    fn links_are_read_whether_the_worker_sleeps_or_not() {
        let (runtime, inbox) = (runtime().unwrap(), Arc::new(Inbox::<()>::default()));
        let (mut peer, link) = UnixStream::pair().unwrap();
        link.set_nonblocking(true).unwrap();
        let posts_to = inbox.clone();
        runtime.spawn(async move {
            let mut link = tokio::net::UnixStream::from_std(link).unwrap();
            while link.read_u8().await.is_ok() {
                posts_to.post_link(Event::Tick);
            }
        });
        let (mut waiter, never) = (Waiter::new(runtime).unwrap(), Duration::from_secs(60));
        for (reports, wait) in [(0, never), (1, never), (0, Duration::ZERO), (0, never)] {
            (0..reports).for_each(|_| inbox.report(Event::Tick));
            peer.write_all(&[0]).unwrap();
            waiter.wait(&inbox, Heed::ALL, Instant::now() + wait);
            let mut batch = Batch::default();
            inbox.take(&mut batch, Heed::ALL);
            assert_eq!((batch.peers.len(), batch.reports.len()), (1, reports), "{wait:?}");
        }
    }
}
