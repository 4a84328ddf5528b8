//! Whether the node accepts new clients. Each listener follows this by opening or closing its socket.
//!
//! Owns: [`Admission`]. Does not: decide; `watch::admission` does.

use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::watch;

/// Why the node takes no clients now. Each of these passes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Shut {
    /// Its cluster is not the one that its clients mean.
    #[error("the node is in a different cluster from the nodes in its configuration")]
    WrongCluster,
    /// Its site is not the active one.
    #[error("the node's site is not active")]
    Passive,
    /// It has started and was not ready yet.
    #[error("the node has not been ready since it started")]
    Starting,
    /// It is taken out of service, or stops.
    #[error("the node is out of service or stopping")]
    Leaving,
    /// It has no lease: a majority of the cluster does not answer.
    #[error("the node has no lease from a majority of the cluster")]
    Fenced,
    /// Its memory is nearly used up.
    #[error("the node is almost out of memory")]
    Memory,
}

/// What the listeners follow.
pub struct Admission {
    /// The node was ready once.
    started: AtomicBool,
    shut: watch::Sender<Option<Shut>>,
}

impl Default for Admission {
    fn default() -> Self {
        Admission { started: AtomicBool::new(false), shut: watch::Sender::new(Some(Shut::Starting)) }
    }
}

impl Admission {
    /// Whether the node has been ready since it started.
    pub fn has_started(&self) -> bool {
        self.started.load(Ordering::Relaxed)
    }

    /// Records that the node is ready for the first time.
    pub fn set_started(&self) {
        self.started.store(true, Ordering::Relaxed);
    }

    /// Tells the listeners to close for this reason, or to open on `None`.
    pub fn set(&self, shut: Option<Shut>) {
        self.shut.send_if_modified(|told| std::mem::replace(told, shut) != shut);
    }

    /// Tells why it is shut, from now on; `None` while it is open.
    pub fn subscribe(&self) -> watch::Receiver<Option<Shut>> {
        self.shut.subscribe()
    }
}
