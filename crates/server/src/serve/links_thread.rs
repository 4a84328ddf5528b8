//! The thread that keeps the links to other nodes, and reads all but the raft links.
//!
//! On a runtime with several threads each frame wakes a second one in vain, and waits behind the tasks of clients.
//! See: docs/decisions/0064-fewer-wake-ups.md.

use std::io;

use tokio::net::TcpListener;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

/// The thread and its tasks end when this is dropped.
pub struct LinksThread {
    handle: Handle,
    _stop: oneshot::Sender<()>,
}

impl LinksThread {
    pub fn start() -> io::Result<LinksThread> {
        let runtime = Builder::new_current_thread().thread_name("links").enable_all().build()?;
        let (handle, (stop, stopped)) = (runtime.handle().clone(), oneshot::channel());
        std::thread::Builder::new().name("links".to_owned()).spawn(move || {
            let _dropped = runtime.block_on(stopped);
            runtime.shutdown_background();
        })?;
        Ok(LinksThread { handle, _stop: stop })
    }

    pub fn handle(&self) -> &Handle {
        &self.handle
    }

    /// Moves a listener here from the runtime that has bound it.
    pub fn adopt(&self, listener: TcpListener) -> io::Result<TcpListener> {
        let listener = listener.into_std()?;
        let _entered = self.handle.enter();
        TcpListener::from_std(listener)
    }
}
