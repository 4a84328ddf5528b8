//! The stream under HTTP, which has TCP acknowledge each part of a request before it waits for the next.
//!
//! A client with Nagle's algorithm holds its body back until then. See: docs/decisions/0115-quick-acks-for-http.md.
//! Invariants: a request that comes in one piece costs no extra segment, as long as the connection has `half_close`. Without that,
//! hyper reads again before it has answered.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::net::carrier::Carrier;

/// A carrier for as long as HTTP is spoken on it.
pub struct QuickAckStream<'a> {
    carrier: &'a mut Carrier,
    /// Bytes have been read since the last write or quick acknowledgement.
    owes_ack: bool,
}

impl<'a> QuickAckStream<'a> {
    pub fn new(carrier: &'a mut Carrier) -> Self {
        QuickAckStream { carrier, owes_ack: false }
    }
}

impl AsyncRead for QuickAckStream<'_> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let polled = Pin::new(&mut *self.carrier).poll_read(cx, buffer);
        if polled.is_pending() && self.owes_ack {
            self.carrier.socket().quick_ack();
        }
        self.owes_ack = polled.is_ready();
        polled
    }
}

impl AsyncWrite for QuickAckStream<'_> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.owes_ack = false;
        Pin::new(&mut *self.carrier).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.carrier).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.carrier).poll_shutdown(cx)
    }
}
