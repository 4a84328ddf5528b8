//! Whether anything still listens where a peer was, once its link has broken.
//!
//! Owns: the attempts to connect there. Does not: bring the link back, or decide what a refusal means.
//! Limits: `PEER_KNOCKS`, `PEER_KNOCK_PAUSE`, `PEER_KNOCK_TIMEOUT`. See: docs/decisions/0065-refused-connections.md.

use std::io::ErrorKind;

use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use crate::limits::{PEER_KNOCK_PAUSE, PEER_KNOCK_TIMEOUT, PEER_KNOCKS};

/// Whether the address refuses a connection before the link is back.
pub(super) async fn refuses(address: &str, is_back: impl Fn() -> bool) -> bool {
    for _ in 0..PEER_KNOCKS {
        if is_back() {
            return false;
        }
        match timeout(PEER_KNOCK_TIMEOUT, TcpStream::connect(address)).await {
            Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => return true,
            // A process that ends may lose its links before its listener.
            Ok(_) => sleep(PEER_KNOCK_PAUSE).await,
            Err(_silent) => return false,
        }
    }
    false
}
