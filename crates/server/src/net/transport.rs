//! The byte stream of a client: a socket as it is, TLS, WebSocket on either, or a pipe within the process.
//!
//! Owns: reading and writing without holding buffers while nothing happens. Does not: understand the bytes.
//! Invariants: every method may be cancelled without loss; a transport is as small as a TCP socket, whatever it is; the beginning of a
//! record or frame, which the caller never sees, gets a [quick acknowledgement](Socket::quick_ack) here.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use bytes::{Buf, BytesMut};
use futures_util::future::Either::{Left, Right};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};

use crate::limits::CLIENT_WRITE_SLICES_MAX;
use crate::net::carrier::Carrier;
use crate::net::pipe::Pipe;
use crate::net::scratch;
use crate::net::socket::{Metered, Progress, Socket};
use crate::net::tls_stream::TlsStream;
use crate::net::websocket::WebSocket;

/// The socket of a client connection.
pub enum Transport {
    /// MQTT on a socket as it is.
    Plain(Socket),
    /// MQTT on TLS.
    Tls(Box<TlsStream<Metered>>),
    /// MQTT on WebSocket.
    WebSocket(Box<WebSocket>),
    /// MQTT from an HTTP connection.
    Pipe(Box<Pipe>),
}

impl Transport {
    /// Waits until something was read (about `read` bytes at once, nothing for 0) or written (only if `output` has something), the stream
    /// ended, or [`Transport::outgrows`] came true. The last packet ends `following` bytes after `output`; later calls must bring them.
    pub fn turn(
        &mut self,
        read: usize,
        input: &mut BytesMut,
        output: &mut impl Buf,
        following: usize,
    ) -> impl Future<Output = io::Result<Progress>> + Unpin {
        match self {
            Transport::Plain(socket) => {
                Left(Left(poll_fn(move |cx| poll_plain(socket, cx, read, input, output))))
            }
            Transport::Tls(tls) => Left(Right(poll_fn(move |cx| poll_tls(tls, cx, read, input, output)))),
            Transport::WebSocket(socket) => {
                Right(Left(poll_fn(move |cx| socket.poll_turn(cx, read, input, output, following))))
            }
            // In a box, or every connection would have room for this future.
            Transport::Pipe(pipe) => Right(Right(Box::pin(pipe.turn(read, input, output)))),
        }
    }

    /// Writes what the socket takes at once. Nobody is woken when it takes more. For `following`, see [`Transport::turn`].
    pub fn write_now(&mut self, output: &mut impl Buf, following: usize) -> io::Result<usize> {
        match self {
            Transport::Plain(socket) => write_ready(socket, &mut Context::from_waker(Waker::noop()), output),
            Transport::Tls(tls) => write_tls(tls, &mut Context::from_waker(Waker::noop()), output),
            Transport::WebSocket(socket) => socket.write_now(output, following),
            Transport::Pipe(pipe) => pipe.write_now(output),
        }
    }

    /// Writes all of `output` and ends the stream in the words of each layer: TLS and WebSocket say it, and the socket is shut for writing.
    pub async fn finish(&mut self, output: &mut impl Buf, following: usize) -> io::Result<()> {
        match self {
            Transport::Plain(socket) => {
                socket.write_all_buf(output).await?;
                socket.shutdown().await
            }
            Transport::Tls(tls) => {
                tls.write_all_buf(output).await?;
                tls.shutdown().await
            }
            Transport::WebSocket(socket) => socket.finish(output, following).await,
            Transport::Pipe(pipe) => pipe.write_now(output).map(drop),
        }
    }

    /// Whether the client has sent more than it may before there is room for a large CONNECT. A plain socket is read no further than
    /// its caller says.
    pub fn outgrows(&self) -> bool {
        match self {
            Transport::Plain(_) | Transport::Pipe(_) => false,
            Transport::Tls(tls) => tls.socket().outgrows(),
            Transport::WebSocket(socket) => socket.outgrows(),
        }
    }

    /// Whether a WebSocket message has begun and not ended.
    pub fn is_within_message(&self) -> bool {
        matches!(self, Transport::WebSocket(socket) if socket.is_within_message())
    }

    /// There is room for a large CONNECT, from the next turn on.
    pub fn widen_allowance(&mut self) {
        match self {
            Transport::Plain(_) | Transport::Pipe(_) => (),
            Transport::Tls(tls) => tls.socket_mut().widen(),
            Transport::WebSocket(socket) => socket.widen_allowance(),
        }
    }

    /// The socket under it.
    pub fn socket(&self) -> Option<&Socket> {
        match self {
            Transport::Plain(socket) => Some(socket),
            Transport::Tls(tls) => Some(tls.socket().socket()),
            Transport::WebSocket(socket) => Some(socket.socket()),
            Transport::Pipe(_) => None,
        }
    }

    /// The stream itself, without an allowance, for another protocol than MQTT. Only a socket and TLS have one.
    pub fn into_carrier(self) -> Option<Carrier> {
        let mut carrier = match self {
            Transport::Plain(socket) => Carrier::Plain(Metered::new(socket)),
            Transport::Tls(tls) => Carrier::Tls(tls),
            Transport::WebSocket(_) | Transport::Pipe(_) => return None,
        };
        carrier.metered().lift();
        Some(carrier)
    }

    /// The whole CONNECT has come: the client is read without an allowance from the next turn on.
    pub fn lift_allowance(&mut self) {
        match self {
            Transport::Plain(_) | Transport::Pipe(_) => (),
            Transport::Tls(tls) => tls.socket_mut().lift(),
            Transport::WebSocket(socket) => socket.lift_allowance(),
        }
    }
}

fn poll_tls(
    stream: &mut TlsStream<Metered>,
    cx: &mut Context<'_>,
    read: usize,
    input: &mut BytesMut,
    output: &mut impl Buf,
) -> Poll<io::Result<Progress>> {
    let mut progress = read_ready(stream, cx, read, input)?;
    if read > 0 && progress.read == 0 && stream.is_within_record() {
        stream.socket().socket().quick_ack();
    }
    progress.written = write_tls(stream, cx, output)?;
    let waits = progress == Progress::default() && !stream.socket().outgrows();
    if waits { Poll::Pending } else { Poll::Ready(Ok(progress)) }
}

/// Hands over what TLS takes, and sees to it that it leaves.
fn write_tls(
    stream: &mut TlsStream<Metered>,
    cx: &mut Context<'_>,
    output: &mut impl Buf,
) -> io::Result<usize> {
    let written = write_ready(stream, cx, output)?;
    if !output.has_remaining() {
        let _now_or_in_a_later_turn = Pin::new(stream).poll_flush(cx)?;
    }
    Ok(written)
}

fn poll_plain(
    socket: &mut Socket,
    cx: &mut Context<'_>,
    read: usize,
    input: &mut BytesMut,
    output: &mut impl Buf,
) -> Poll<io::Result<Progress>> {
    let mut progress = read_ready(socket, cx, read, input)?;
    progress.written = write_ready(socket, cx, output)?;
    if progress == Progress::default() { Poll::Pending } else { Poll::Ready(Ok(progress)) }
}

/// Reads once, if something is there and `read` is above 0.
fn read_ready(
    stream: &mut (impl AsyncRead + Unpin),
    cx: &mut Context<'_>,
    read: usize,
    input: &mut BytesMut,
) -> io::Result<Progress> {
    let mut progress = Progress::default();
    if read > 0
        && let Poll::Ready(count) = scratch::poll_append(stream, cx, read, input)?
    {
        (progress.read, progress.ended) = (count, count == 0);
    }
    Ok(progress)
}

/// Writes until all is gone or the stream takes no more, and returns how much that was.
fn write_ready(
    stream: &mut (impl AsyncWrite + Unpin),
    cx: &mut Context<'_>,
    output: &mut impl Buf,
) -> io::Result<usize> {
    let before = output.remaining();
    while output.has_remaining()
        && let Poll::Ready(count) = poll_write(Pin::new(stream), cx, output)?
    {
        if count == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
        output.advance(count);
    }
    Ok(before - output.remaining())
}

fn poll_write(
    stream: Pin<&mut impl AsyncWrite>,
    cx: &mut Context<'_>,
    output: &impl Buf,
) -> Poll<io::Result<usize>> {
    let first = output.chunk();
    if first.len() == output.remaining() {
        // `send` is cheaper than `writev`.
        return stream.poll_write(cx, first);
    }
    let mut slices = [IoSlice::new(&[]); CLIENT_WRITE_SLICES_MAX];
    let count = output.chunks_vectored(&mut slices);
    stream.poll_write_vectored(cx, slices.split_at(count).0)
}

/// Reads what has come and forgets it. Gives how much it was: 0 at the end, `None` when nothing is there.
pub fn discard(socket: &Socket) -> io::Result<Option<usize>> {
    match scratch::skip(socket) {
        Ok(read) => Ok(Some(read)),
        Err(error) if would_block(&error) => Ok(None),
        Err(error) => Err(error),
    }
}

fn would_block(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transport_costs_no_more_than_a_tcp_socket() {
        assert_eq!(size_of::<Transport>(), size_of::<tokio::net::TcpStream>());
    }
}
