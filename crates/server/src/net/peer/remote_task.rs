//! A task on another runtime that can be cancelled while that runtime stands still.
//!
//! An aborted task keeps its future until its runtime runs again. A link cannot wait for that to close its socket.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;

/// Dropping this drops the future, after any poll that is underway.
pub(super) struct RemoteTask<T> {
    future: Arc<Mutex<Option<BoxFuture<'static, T>>>>,
    task: JoinHandle<T>,
}

impl<T: Send + 'static> RemoteTask<T> {
    pub(super) fn spawn(runtime: &Handle, future: BoxFuture<'static, T>) -> Self {
        let future = Arc::new(Mutex::new(Some(future)));
        let shared = future.clone();
        let task = runtime.spawn(poll_fn(move |context| {
            shared.lock().as_mut().map_or(Poll::Pending, |future| future.as_mut().poll(context))
        }));
        RemoteTask { future, task }
    }

    /// `None` if the runtime has shut down.
    pub(super) async fn join(mut self) -> Option<T> {
        (&mut self.task).await.ok()
    }
}

impl<T> Drop for RemoteTask<T> {
    fn drop(&mut self) {
        self.future.lock().take();
        self.task.abort();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn future_is_dropped_although_its_runtime_does_not_run() {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let held = Arc::new(7);
        let spawn = || RemoteTask::spawn(runtime.handle(), Box::pin(std::future::ready(held.clone())));
        drop(spawn());
        assert_eq!(Arc::strong_count(&held), 1);
        assert_eq!(runtime.block_on(spawn().join()), Some(Arc::new(7)));
    }
}
