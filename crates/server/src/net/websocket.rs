//! MQTT on WebSocket: binary frames as one byte stream.
//!
//! Owns: the socket under the frames. Does not: understand the bytes; frame and packet borders are independent [MQTT-6.0.0-2].
//! Invariants: no message is buffered, so a connection takes about the memory of one on TCP.
//! Limits: `WEBSOCKET_SLACK_BYTES` above the largest packet. See: docs/decisions/0089-websocket-frames-are-streamed.md.

mod decoder;
mod encoder;
mod upgrade;

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, Waker, ready};

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio_tungstenite::tungstenite::protocol::frame::coding::CloseCode;

use crate::limits::WEBSOCKET_SLACK_BYTES;
use crate::net::carrier::Carrier;
use crate::net::scratch;
use crate::net::socket::{Progress, Socket};
use decoder::{Decoder, close_body};
use encoder::Encoder;
pub use upgrade::UpgradeError;

/// A WebSocket connection of a client.
pub struct WebSocket {
    stream: Carrier,
    /// Frames that came with the request.
    early: Vec<u8>,
    decoder: Decoder,
    encoder: Encoder,
    /// Something was written that may not have left.
    flushing: bool,
}

impl WebSocket {
    /// Shakes hands. The caller bounds the time, and what may be read after the handshake.
    pub async fn accept(mut stream: Carrier, packet_bytes_max: usize) -> Result<WebSocket, UpgradeError> {
        let early = upgrade::upgrade(&mut stream).await?;
        let decoder = Decoder::new(packet_bytes_max.saturating_add(WEBSOCKET_SLACK_BYTES));
        Ok(WebSocket { stream, early, decoder, encoder: Encoder::default(), flushing: false })
    }

    /// What is underneath gets the whole allowance of CONNECT, whatever the handshake took.
    pub fn renew_allowance(&mut self) {
        self.stream.metered().await_connect();
    }

    /// See [`super::transport::Transport::outgrows`].
    pub fn outgrows(&self) -> bool {
        self.stream.metered_ref().outgrows()
    }

    /// See [`super::transport::Transport::is_within_message`].
    pub fn is_within_message(&self) -> bool {
        self.decoder.is_within_message()
    }

    /// There is room for a large CONNECT.
    pub fn widen_allowance(&mut self) {
        self.stream.metered().widen();
    }

    /// What is underneath may be read without an allowance.
    pub fn lift_allowance(&mut self) {
        self.stream.metered().lift();
    }

    /// See [`super::transport::Transport::turn`].
    pub fn poll_turn(
        &mut self,
        cx: &mut Context<'_>,
        read: usize,
        input: &mut BytesMut,
        output: &mut impl Buf,
        following: usize,
    ) -> Poll<io::Result<Progress>> {
        let (had, waiting) = (input.len(), output.remaining());
        // As on a socket, the end comes in a turn of its own. The packets before it may have to wait for a window.
        let ended = read > 0 && self.read(cx, read, input) && input.len() == had;
        let _all_or_some = self.poll_write(cx, output, following)?;
        let progress = Progress { read: input.len() - had, written: waiting - output.remaining(), ended };
        if progress == Progress::default() && !self.outgrows() {
            Poll::Pending
        } else {
            Poll::Ready(Ok(progress))
        }
    }

    /// See [`super::transport::Transport::write_now`].
    pub fn write_now(&mut self, output: &mut impl Buf, following: usize) -> io::Result<usize> {
        let waiting = output.remaining();
        let _all_or_some = self.poll_write(&mut Context::from_waker(Waker::noop()), output, following)?;
        Ok(waiting - output.remaining())
    }

    /// See [`super::transport::Transport::finish`].
    pub async fn finish(&mut self, output: &mut impl Buf, following: usize) -> io::Result<()> {
        poll_fn(|cx| self.poll_write(cx, output, following)).await?;
        self.encoder.close(self.decoder.closed().unwrap_or(&close_body(CloseCode::Normal)));
        poll_fn(|cx| self.poll_write(cx, output, 0)).await?;
        self.stream.shutdown().await
    }

    /// The socket under it.
    pub fn socket(&self) -> &Socket {
        self.stream.socket()
    }

    /// Decodes up to `budget` bytes of frames. Returns whether the client will send nothing more.
    fn read(&mut self, cx: &mut Context<'_>, mut budget: usize, input: &mut BytesMut) -> bool {
        let (WebSocket { stream, early, decoder, encoder, .. }, had) = (self, input.len());
        decoder.decode(&std::mem::take(early), input, |ping| encoder.pong(ping));
        while budget > 0 && decoder.closed().is_none() {
            let decode = |wire: &[u8]| decoder.decode(wire, input, |ping| encoder.pong(ping));
            match scratch::poll_read(stream, cx, budget, decode) {
                Poll::Pending => {
                    if input.len() == had && decoder.awaits_more() {
                        stream.socket().quick_ack();
                    }
                    return false;
                }
                Poll::Ready(Ok(0) | Err(_)) => return true,
                Poll::Ready(Ok(count)) => budget -= count,
            }
        }
        if budget == 0 && input.len() == had {
            // Headers and pings used up the turn. The caller sees no progress, and the socket will not wake it.
            cx.waker().wake_by_ref();
        }
        decoder.closed().is_some()
    }

    /// Ready once all of `output` has left.
    fn poll_write(
        &mut self,
        cx: &mut Context<'_>,
        output: &mut impl Buf,
        following: usize,
    ) -> Poll<io::Result<()>> {
        while let Some(bytes) = self.encoder.next(output, following) {
            let count = ready!(Pin::new(&mut self.stream).poll_write(cx, bytes))?;
            if count == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.encoder.advance(count, output);
            self.flushing = true;
        }
        if self.flushing {
            ready!(Pin::new(&mut self.stream).poll_flush(cx))?;
            self.flushing = false;
        }
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests;
