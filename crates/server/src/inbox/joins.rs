//! Join requests that wait for control's decision.
//!
//! Owns: [`Joins`]. Does not: talk to the joining node; `peers::join` does. Limits: `JOINS_MAX` requests at once.

use std::collections::HashMap;

use parking_lot::Mutex;
use quorate_node::action::PeerAddress;
use quorate_state::NodeId;
use tokio::sync::oneshot;

use crate::net::hello::Fingerprint;

/// Questions at once.
const JOINS_MAX: usize = 16;

/// Control's decision about a disk.
pub type Decision = (Result<NodeId, String>, Vec<PeerAddress>);

/// Who waits for control's decision about which disk.
#[derive(Default)]
pub struct Joins(Mutex<HashMap<Fingerprint, oneshot::Sender<Decision>>>);

impl Joins {
    /// Registers a request for this disk; `None` when too many are waiting.
    pub fn register(&self, disk: Fingerprint) -> Option<oneshot::Receiver<Decision>> {
        let mut waiting = self.0.lock();
        waiting.retain(|_, sender| !sender.is_closed());
        if waiting.len() >= JOINS_MAX {
            return None;
        }
        let (sender, receiver) = oneshot::channel();
        waiting.insert(disk, sender);
        Some(receiver)
    }

    /// Control has decided.
    pub fn decided(&self, disk: Fingerprint, decision: Decision) {
        if let Some(waiting) = self.0.lock().remove(&disk) {
            // The asker may have gone; it asks again.
            let _told = waiting.send(decision);
        }
    }
}
