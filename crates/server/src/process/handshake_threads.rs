//! Threads for TLS handshakes and the signatures of tokens, so that a fleet that connects does not hold up connected clients.
//!
//! Owns: how many steps run at once, and their order. Does not: read or write sockets.
//! Invariants: a step that is abandoned before its turn is not run; threads work only while steps wait.
//! Limits: `HANDSHAKE_THREADS_MAX`, `HANDSHAKES_QUEUED_MAX`. See: docs/decisions/0110-tls-for-fleets.md.

use std::collections::VecDeque;
use std::io;
use std::num::NonZeroUsize;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{Semaphore, oneshot};

use crate::limits::{HANDSHAKE_THREADS_MAX, HANDSHAKES_QUEUED_MAX};

/// Shared by all listeners.
pub struct HandshakeThreads {
    queue: Arc<Mutex<Queue>>,
    /// One for each new handshake or token in the queue. Handshakes that have begun are bounded by `HANDSHAKES_MAX`.
    places: Arc<Semaphore>,
}

struct Queue {
    steps: VecDeque<Box<dyn FnOnce() + Send>>,
    /// How many more threads may work on them.
    spare_threads: usize,
}

impl Default for HandshakeThreads {
    fn default() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, NonZeroUsize::get);
        HandshakeThreads::new(cores.min(HANDSHAKE_THREADS_MAX))
    }
}

impl HandshakeThreads {
    /// With this many threads.
    pub fn new(spare_threads: usize) -> Self {
        HandshakeThreads {
            queue: Arc::new(Mutex::new(Queue { steps: VecDeque::new(), spare_threads })),
            places: Arc::new(Semaphore::new(HANDSHAKES_QUEUED_MAX)),
        }
    }

    /// Waits until the queue is short. Meanwhile new clients wait in the kernel, where none of our deadlines runs and nobody refuses them.
    pub async fn await_room(&self) {
        let _place = self.places.acquire().await;
    }

    /// Runs one step of a handshake. One that has begun goes first: under overload, all would otherwise be begun and none finished in time.
    ///
    /// # Errors
    /// When the step panics.
    pub async fn run<T: Send + 'static>(
        &self,
        has_begun: bool,
        step: impl FnOnce() -> T + Send + 'static,
    ) -> io::Result<T> {
        let place = if has_begun { None } else { Some(self.places.clone().acquire_owned().await) };
        let (give, result) = oneshot::channel();
        let step = Box::new(move || {
            drop(place);
            if !give.is_closed() {
                let _taken_unless_late = give.send(step());
            }
        });
        self.enqueue(has_begun, step);
        result.await.map_err(io::Error::other)
    }

    fn enqueue(&self, is_first: bool, step: Box<dyn FnOnce() + Send>) {
        let mut queue = self.queue.lock();
        if is_first {
            queue.steps.push_front(step);
        } else {
            queue.steps.push_back(step);
        }
        let Some(spare_threads) = queue.spare_threads.checked_sub(1) else { return };
        queue.spare_threads = spare_threads;
        drop(queue);
        // A thread stays until the queue is empty. Waking one for each step would leave cores idle in between.
        let queue = self.queue.clone();
        tokio::task::spawn_blocking(move || {
            std::iter::from_fn(|| queue.lock().next()).for_each(|step| step())
        });
    }
}

impl Queue {
    /// Without a step, the calling thread is spare again.
    fn next(&mut self) -> Option<Box<dyn FnOnce() + Send>> {
        let step = self.steps.pop_front();
        self.spare_threads += usize::from(step.is_none());
        step
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use futures_util::FutureExt;
    use futures_util::future::join_all;
    use tokio::task::unconstrained;

    use super::*;

    #[tokio::test]
    async fn begun_handshake_goes_ahead_of_new_ones_and_an_abandoned_one_is_skipped() {
        let (threads, (ran, order)) = (HandshakeThreads::new(0), mpsc::sync_channel(5));
        let step = |(name, has_begun)| {
            let ran = ran.clone();
            Box::pin(threads.run(has_begun, move || ran.send(name).unwrap()))
        };
        let mut steps =
            Vec::from([("first", false), ("abandoned", false), ("second", false), ("begun", true)].map(step));
        assert!(steps.iter_mut().all(|step| step.now_or_never().is_none()));
        drop(steps.remove(1));
        threads.queue.lock().spare_threads = 1;
        step(("last", false)).await.unwrap();
        assert!(join_all(steps).await.iter().all(Result::is_ok));
        assert_eq!(Vec::from_iter(order.try_iter()), ["begun", "first", "second", "last"]);
    }

    #[tokio::test]
    async fn thread_that_has_emptied_the_queue_is_used_again() {
        let threads = HandshakeThreads::new(1);
        for number in 0..2 * HANDSHAKES_QUEUED_MAX {
            assert_eq!(threads.run(false, move || number).await.unwrap(), number);
        }
    }

    #[tokio::test]
    async fn long_queue_leaves_no_room_until_a_handshake_has_left_it() {
        let threads = HandshakeThreads::new(0);
        let has_room = || unconstrained(threads.await_room()).now_or_never().is_some();
        for _ in 0..HANDSHAKES_QUEUED_MAX {
            assert!(has_room());
            assert!(unconstrained(threads.run(false, || ())).now_or_never().is_none());
        }
        assert!(!has_room());
        threads.queue.lock().next().unwrap()();
        assert!(has_room());
    }
}
