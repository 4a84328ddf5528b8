//! How a connection to a peer can fail.

use std::io;

use crate::net::frame::FrameError;
use crate::net::hello::HelloError;
use crate::net::tls::TlsError;

/// Why a connection to or from a peer failed.
#[derive(Debug, thiserror::Error)]
pub enum PeerError {
    /// TCP.
    #[error("peer connection: {0}")]
    Io(#[from] io::Error),
    /// TLS, or the certificate's name.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// Something that is no frame.
    #[error("peer frame: {0}")]
    Frame(#[from] FrameError),
    /// Something that is no Hello.
    #[error("peer hello: {0}")]
    Hello(#[from] HelloError),
    /// The handshake, or a frame, took too long.
    #[error("the peer did not answer in time")]
    Timeout,
    /// The other side closed.
    #[error("the peer closed the connection")]
    Closed,
    /// The peer's cluster has removed this node.
    #[error("the peer says that this node was removed from the cluster")]
    Gone,
    /// The node is not one that may have this link.
    #[error("the peer is refused: {0}")]
    Refused(&'static str),
    /// The outgoing queue was full.
    #[error("the send queue for the peer is full")]
    QueueFull,
    /// A newer connection took this one's place.
    #[error("a newer connection replaced this one")]
    Replaced,
}
