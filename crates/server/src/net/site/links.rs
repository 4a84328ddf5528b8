//! The lasting links of a node to the other site and the arbiter.
//!
//! Owns: what waits to be written, and why an address cannot be reached. Does not: dial, or read.
//! Invariants: two nodes that dial each other have two connections, and the newer one sends; a connection whose queue is full is
//! closed, so that both ends know of the loss. Limits: `SITE_QUEUE_BYTES_MAX` for each connection.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::BytesMut;
use parking_lot::Mutex;
use quorate_node::site::{SiteMessage, SitePeer};
use quorate_state::field::Field;
use tokio::io::AsyncWrite;
use tokio::sync::Notify;
use tokio::time::timeout;

use super::{Output, SiteError};
use crate::limits::{PEER_KEEP_ALIVE, SITE_IDLE_MAX, SITE_QUEUE_BYTES_MAX};
use crate::net::frame::{self, FrameKind};

/// All links of a node that leave its site.
#[derive(Default)]
pub struct SiteLinks {
    /// The oldest first.
    lanes: Mutex<BTreeMap<SitePeer, Vec<Arc<Lane>>>>,
    /// By what fails: an address, or the fill.
    problems: Mutex<BTreeMap<String, String>>,
}

/// The sending end of one connection.
#[derive(Default)]
pub struct Lane {
    /// Frames that wait, and whether one has found no room.
    queue: Mutex<(BytesMut, bool)>,
    ready: Notify,
}

impl SiteLinks {
    /// Queues a message, if there is a link.
    pub fn send(&self, to: SitePeer, message: &SiteMessage) {
        let Some(lane) = self.lanes.lock().get(&to).and_then(|lanes| lanes.last().cloned()) else { return };
        let (frames, is_full) = &mut *lane.queue.lock();
        *is_full |= frames.len() >= SITE_QUEUE_BYTES_MAX
            || !frame::append(frames, FrameKind::SiteMessage, |out| message.put(out));
        lane.ready.notify_one();
    }

    /// A connection is up. `tell` runs before any other connection comes or goes.
    pub fn open(&self, peer: SitePeer, tell: impl FnOnce()) -> Arc<Lane> {
        let (lane, mut lanes) = (Arc::<Lane>::default(), self.lanes.lock());
        lanes.entry(peer).or_default().push(lane.clone());
        tell();
        lane
    }

    /// A connection has ended. `tell` learns whether another one is left.
    pub fn close(&self, peer: SitePeer, lane: &Arc<Lane>, tell: impl FnOnce(bool)) {
        let mut lanes = self.lanes.lock();
        lanes.entry(peer).or_default().retain(|other| !Arc::ptr_eq(other, lane));
        lanes.retain(|_, left| !left.is_empty());
        tell(lanes.contains_key(&peer));
    }

    /// Notes why something fails, or with `None` that it works. Returns whether that is news.
    pub fn note(&self, what: &str, problem: Option<String>) -> bool {
        let mut problems = self.problems.lock();
        let before = match problem.clone() {
            Some(problem) => problems.insert(what.to_owned(), problem),
            None => problems.remove(what),
        };
        before != problem
    }

    /// What fails now, and why.
    pub fn problems(&self) -> Vec<String> {
        self.problems.lock().iter().map(|(what, why)| format!("{what}: {why}")).collect()
    }
}

impl Lane {
    /// Writes what is queued until the connection fails.
    pub async fn write_to(&self, output: &mut Output<impl AsyncWrite + Unpin>) -> SiteError {
        loop {
            let is_idle = timeout(PEER_KEEP_ALIVE, self.ready.notified()).await.is_err();
            let (mut frames, is_full) = std::mem::take(&mut *self.queue.lock());
            if is_idle {
                frame::append(&mut frames, FrameKind::KeepAlive, |_| ());
            }
            if is_full {
                return SiteError::Refused("the other side reads too slowly".to_owned());
            }
            if let Err(error) = output.write_frames(frames.freeze(), SITE_IDLE_MAX).await {
                return error;
            }
        }
    }
}
