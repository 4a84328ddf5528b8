//! The stream under WebSocket or HTTP: a metered socket, with or without TLS.
//!
//! Owns: the choice between the two. Does not: understand the bytes.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::net::socket::{Metered, Socket};
use crate::net::tls_stream::TlsStream;

/// What WebSocket or HTTP is spoken on.
pub enum Carrier {
    /// The socket itself.
    Plain(Metered),
    /// TLS, in a box: WebSocket without it is to stay as small as it is.
    Tls(Box<TlsStream<Metered>>),
}

impl Carrier {
    /// The socket under it.
    pub fn socket(&self) -> &Socket {
        match self {
            Carrier::Plain(socket) => socket.socket(),
            Carrier::Tls(stream) => stream.socket().socket(),
        }
    }

    /// The metered socket.
    pub fn metered_ref(&self) -> &Metered {
        match self {
            Carrier::Plain(socket) => socket,
            Carrier::Tls(stream) => stream.socket(),
        }
    }

    /// The metered socket, to change its allowance.
    pub fn metered(&mut self) -> &mut Metered {
        match self {
            Carrier::Plain(socket) => socket,
            Carrier::Tls(stream) => stream.socket_mut(),
        }
    }
}

impl AsyncRead for Carrier {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Carrier::Plain(stream) => Pin::new(stream).poll_read(cx, buffer),
            Carrier::Tls(stream) => {
                let polled = Pin::new(&mut *stream).poll_read(cx, buffer);
                if polled.is_pending() && stream.is_within_record() {
                    stream.socket().socket().quick_ack();
                }
                polled
            }
        }
    }
}

impl AsyncWrite for Carrier {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Carrier::Plain(stream) => Pin::new(stream).poll_write(cx, bytes),
            Carrier::Tls(stream) => Pin::new(stream).poll_write(cx, bytes),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Carrier::Plain(stream) => Pin::new(stream).poll_flush(cx),
            Carrier::Tls(stream) => Pin::new(stream).poll_flush(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Carrier::Plain(stream) => Pin::new(stream).poll_shutdown(cx),
            Carrier::Tls(stream) => Pin::new(stream).poll_shutdown(cx),
        }
    }
}
