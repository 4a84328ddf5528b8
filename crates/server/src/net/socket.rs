//! The stream under everything that a client says: TCP or a Unix socket, metered until the client has said who it is.
//!
//! Owns: reading and writing without a buffer, the allowance of bytes. Does not: understand the bytes.
//! Invariants: a client that has not sent its whole CONNECT is read no further than its allowance.
//! Limits: `TLS_HANDSHAKE_BYTES_MAX`, `CONNECT_READ_BYTES_MAX`, `LARGE_CONNECT_READ_BYTES_MAX`.

use std::io::{self, IoSlice};
use std::os::fd::{AsRawFd, RawFd};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures_util::FutureExt;
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf, Ready};
use tokio::net::{TcpStream, UnixStream};

use crate::limits::{
    CLIENT_BEGUN_BYTES, CONNECT_READ_BYTES_MAX, LARGE_CONNECT_READ_BYTES_MAX, TLS_HANDSHAKE_BYTES_MAX,
};

/// A connected socket.
pub enum Socket {
    /// TCP.
    Tcp(TcpStream),
    /// A Unix socket, in a box: what tells the two apart would cost each TCP connection eight bytes more.
    Unix(Box<UnixStream>),
}

impl Socket {
    /// Waits until it can be read or written.
    pub async fn ready(&self, interest: Interest) -> io::Result<Ready> {
        match self {
            Socket::Tcp(stream) => stream.ready(interest).await,
            Socket::Unix(stream) => stream.ready(interest).await,
        }
    }

    /// Whether the runtime has seen the client end its side. Bytes before that may be unread.
    pub fn has_ended(&self) -> bool {
        matches!(self.ready(Interest::READABLE).now_or_never(), Some(Ok(ready)) if ready.is_read_closed())
    }

    /// From now on, the kernel accepts no more once it holds so many unsent bytes. Bytes in flight do not count, so a fast link stays fast.
    /// Only Linux does this, and only for TCP.
    pub fn limit_unsent(&self, bytes: u32) -> io::Result<()> {
        match (self, bytes) {
            #[cfg(target_os = "linux")]
            (Socket::Tcp(stream), bytes) => socket2::SockRef::from(stream).set_tcp_notsent_lowat(bytes),
            _ => Ok(()),
        }
    }

    /// Has TCP acknowledge what has come, instead of waiting 40 ms for an answer to carry that. Until then, a client with Nagle's algorithm
    /// holds back its next bytes. Only Linux does this, and only this once. See: docs/decisions/0111-quick-acks.md.
    pub fn quick_ack(&self) {
        #[cfg(target_os = "linux")]
        if let Socket::Tcp(stream) = self {
            let _only_slower = socket2::SockRef::from(stream).set_tcp_quickack(true);
        }
    }

    /// Reads what is there.
    pub fn try_read(&self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Socket::Tcp(stream) => stream.try_read(buffer),
            Socket::Unix(stream) => stream.try_read(buffer),
        }
    }
}

impl AsRawFd for Socket {
    fn as_raw_fd(&self) -> RawFd {
        match self {
            Socket::Tcp(stream) => stream.as_raw_fd(),
            Socket::Unix(stream) => stream.as_raw_fd(),
        }
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Socket::Tcp(stream) => Pin::new(stream).poll_read(cx, buffer),
            Socket::Unix(stream) => Pin::new(stream).poll_read(cx, buffer),
        }
    }
}

impl AsyncWrite for Socket {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Socket::Tcp(stream) => Pin::new(stream).poll_write(cx, bytes),
            Socket::Unix(stream) => Pin::new(stream).poll_write(cx, bytes),
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Socket::Tcp(stream) => Pin::new(stream).poll_write_vectored(cx, slices),
            Socket::Unix(stream) => Pin::new(stream).poll_write_vectored(cx, slices),
        }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Socket::Tcp(stream) => Pin::new(stream).poll_flush(cx),
            Socket::Unix(stream) => Pin::new(stream).poll_flush(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Socket::Tcp(stream) => Pin::new(stream).poll_shutdown(cx),
            Socket::Unix(stream) => Pin::new(stream).poll_shutdown(cx),
        }
    }
}

/// What may still be read from a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Allowance {
    /// This much during the TLS handshake; then reading fails.
    Handshake(usize),
    /// This much until the whole CONNECT has come, or there is room for a large one.
    Connect(usize),
    /// This much until the whole CONNECT has come; then reading waits, and the deadline of CONNECT goes on.
    LargeConnect(usize),
    /// The client has said who it is.
    Unlimited,
}

/// A socket with an allowance.
pub struct Metered {
    socket: Socket,
    allowance: Allowance,
    /// How the client began, until its handshake is done.
    begun: Vec<u8>,
}

impl Metered {
    /// A socket whose handshake begins.
    pub fn new(socket: Socket) -> Metered {
        Metered { socket, allowance: Allowance::Handshake(TLS_HANDSHAKE_BYTES_MAX), begun: Vec::new() }
    }

    /// The handshake is done and CONNECT is awaited.
    pub fn await_connect(&mut self) {
        self.begun = Vec::new();
        self.allowance = Allowance::Connect(CONNECT_READ_BYTES_MAX);
    }

    /// The first bytes of a handshake.
    pub fn begun(&self) -> &[u8] {
        &self.begun
    }

    /// Whether the client has sent more than a small CONNECT takes: it is read on when there is room for a large one.
    pub fn outgrows(&self) -> bool {
        self.allowance == Allowance::Connect(0)
    }

    /// There is room for a large CONNECT. Who calls this reads again afterwards, as nobody is woken.
    pub fn widen(&mut self) {
        if let Allowance::Connect(left) = self.allowance {
            let more = LARGE_CONNECT_READ_BYTES_MAX - CONNECT_READ_BYTES_MAX;
            self.allowance = Allowance::LargeConnect(left + more);
        }
    }

    /// Bytes that may still be read.
    #[cfg(test)]
    pub fn left(&self) -> usize {
        match self.allowance {
            Allowance::Handshake(left) | Allowance::Connect(left) | Allowance::LargeConnect(left) => left,
            Allowance::Unlimited => usize::MAX,
        }
    }

    /// The socket itself: what is read there counts for no allowance.
    pub fn socket(&self) -> &Socket {
        &self.socket
    }

    /// CONNECT has come. Who calls this reads again afterwards, as nobody is woken.
    pub fn lift(&mut self) {
        self.allowance = Allowance::Unlimited;
    }
}

impl AsyncRead for Metered {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let socket = Pin::new(&mut this.socket);
        let left = match &this.allowance {
            Allowance::Unlimited => return socket.poll_read(cx, buffer),
            Allowance::Handshake(0) => {
                let error = "the client sent too much before the handshake finished";
                return Poll::Ready(Err(io::Error::new(io::ErrorKind::InvalidData, error)));
            }
            Allowance::Connect(0) | Allowance::LargeConnect(0) => return Poll::Pending,
            Allowance::Handshake(left) | Allowance::Connect(left) | Allowance::LargeConnect(left) => left,
        };
        let room = buffer.remaining().min(*left);
        let free = buffer.initialize_unfilled_to(room);
        let mut part = ReadBuf::new(free);
        ready!(socket.poll_read(cx, &mut part))?;
        let read = part.filled().len();
        if let Allowance::Handshake(_) = this.allowance {
            let room = CLIENT_BEGUN_BYTES.saturating_sub(this.begun.len());
            this.begun.extend(part.filled().iter().take(room));
        }
        buffer.advance(read);
        if let Allowance::Handshake(left) | Allowance::Connect(left) | Allowance::LargeConnect(left) =
            &mut this.allowance
        {
            *left = left.saturating_sub(read);
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Metered {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().socket).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().socket).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().socket).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().socket).poll_shutdown(cx)
    }
}

/// What one turn of a transport did.
#[derive(Clone, Copy, Default, Debug, PartialEq, Eq)]
pub struct Progress {
    /// Bytes read.
    pub read: usize,
    /// Bytes written.
    pub written: usize,
    /// The client will send nothing more.
    pub ended: bool,
}
