//! Carries inquiries and their answers between nodes, as opaque bytes.
//!
//! Owns: [`Inquiries`]. Does not: read them; `inquiry` does.
//! Invariants: an answer is accepted once, and only from the node that was asked.
//! Limits: `INQUIRIES_WAITING_MAX` wait for an answer; further ones are dropped, and their senders time out.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_node::peer::PeerMessage;
use quorate_state::NodeId;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use crate::limits::{ADMIN_PEER_TIMEOUT, INQUIRIES_WAITING_MAX};
use crate::net::peer::Links;

/// An inquiry that another node waits for.
pub struct PeerInquiry {
    /// The node that asks.
    pub from: NodeId,
    /// The number that the answer must carry.
    pub number: u64,
    /// The encoded inquiry.
    pub body: Bytes,
}

/// Inquiries on their way.
pub struct Inquiries {
    next: AtomicU64,
    asked: Mutex<HashMap<u64, (NodeId, oneshot::Sender<Bytes>)>>,
    sender: mpsc::Sender<PeerInquiry>,
    receiver: Mutex<Option<mpsc::Receiver<PeerInquiry>>>,
}

impl Default for Inquiries {
    fn default() -> Self {
        // Full: the inquiry is dropped, its asker gives up in time.
        let (sender, receiver) = mpsc::channel(INQUIRIES_WAITING_MAX);
        Inquiries {
            next: AtomicU64::new(1),
            asked: Mutex::default(),
            sender,
            receiver: Mutex::new(Some(receiver)),
        }
    }
}

impl Inquiries {
    /// Sends an inquiry and waits for the answer; `None` when the node cannot be reached or does not answer in time.
    pub async fn ask(&self, links: &Links, node: NodeId, body: Bytes) -> Option<Bytes> {
        // A frame would wait for the link, and the inquiry may be out of date by then.
        if !links.connected().contains(&node) {
            return None;
        }
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let (sender, receiver) = oneshot::channel();
        self.asked.lock().insert(number, (node, sender));
        let _forgotten_at_last = Asked { inquiries: self, number };
        let message = PeerMessage::Inquiry { number, body };
        if !links.forward(node, |out| message.encode(out)) {
            return None;
        }
        timeout(ADMIN_PEER_TIMEOUT, receiver).await.ok()?.ok()
    }

    /// The queue of inquiries from other nodes; `None` after the first call.
    pub fn take_queue(&self) -> Option<mpsc::Receiver<PeerInquiry>> {
        self.receiver.lock().take()
    }

    /// Another node asks.
    pub fn came(&self, from: NodeId, number: u64, body: Bytes) {
        let _given_up_when_full = self.sender.try_send(PeerInquiry { from, number, body });
    }

    /// Another node has answered.
    pub fn answered(&self, from: NodeId, number: u64, body: Bytes) {
        let mut asked = self.asked.lock();
        if asked.get(&number).is_some_and(|(node, _)| *node == from)
            && let Some((_, answer)) = asked.remove(&number)
        {
            let _given_up = answer.send(body);
        }
    }
}

/// An inquiry that is out: forgotten when it is answered, and when whoever asked gives up.
struct Asked<'a> {
    inquiries: &'a Inquiries,
    number: u64,
}

impl Drop for Asked<'_> {
    fn drop(&mut self) {
        self.inquiries.asked.lock().remove(&self.number);
    }
}
