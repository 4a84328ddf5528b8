//! Whether anything still listens where a peer was, once its link has broken.
//!
//! Owns: the attempts to connect there. Does not: bring the link back, or decide what a refusal means.
//! Limits: `PEER_KNOCKS`, `PEER_KNOCK_PAUSE`, `PEER_KNOCK_TIMEOUT`. See: docs/decisions/0065-refused-connections.md.

use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use super::{LinkReceiver, Peer};
use crate::limits::{PEER_KNOCK_PAUSE, PEER_KNOCK_TIMEOUT, PEER_KNOCKS};

/// Runs until the peer is removed.
pub(super) async fn after_each_break(peer: Arc<Peer>, receiver: Arc<dyn LinkReceiver>) {
    let mut removed = peer.removed.subscribe();
    loop {
        tokio::select! {
            biased;
            _ = removed.wait_for(|removed| *removed) => return,
            () = peer.broke.notified() => (),
        }
        if refuses(&peer).await {
            receiver.refused(peer.id).await;
            tracing::info!(peer = %peer.name, "peer refuses connections; its process seems to have ended");
        }
    }
}

async fn refuses(peer: &Peer) -> bool {
    // Taken once: a dial that fails moves on to older addresses, where a refusal says nothing.
    let (_, address) = peer.place();
    for _ in 0..PEER_KNOCKS {
        if peer.connected.load(Ordering::Relaxed) {
            return false;
        }
        match timeout(PEER_KNOCK_TIMEOUT, TcpStream::connect(&address)).await {
            Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => return true,
            // A process that ends may lose its links before its listener.
            Ok(_) => sleep(PEER_KNOCK_PAUSE).await,
            Err(_silent) => return false,
        }
    }
    false
}
