//! A TCP connection to a peer, which one runtime can read while another writes it.
//!
//! Invariants: once divided, incoming bytes wake only the reading runtime.

use std::io::{self, IoSlice, Write};
use std::os::fd::AsFd;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::unix::AsyncFd;
use tokio::io::{AsyncRead, AsyncWrite, BufReader, Interest, ReadBuf};
use tokio::net::TcpStream;
use tokio::runtime::Handle;

use crate::limits::PEER_READ_BYTES;

pub(super) struct PeerSocket {
    /// Buffered, because rustls asks for 4 KiB at a time.
    stream: BufReader<TcpStream>,
    /// A second descriptor, for writing, if `stream` belongs to another runtime.
    writer: Option<AsyncFd<std::net::TcpStream>>,
}

impl PeerSocket {
    pub(super) fn new(stream: TcpStream) -> io::Result<Self> {
        stream.set_nodelay(true)?;
        Ok(PeerSocket { stream: BufReader::with_capacity(PEER_READ_BYTES, stream), writer: None })
    }

    /// From now on `reader` watches for incoming bytes, and the current runtime only for room to write.
    #[expect(
        deprecated,
        reason = "its successor is unsafe, for descriptors that can change; this one is owned and never replaced"
    )]
    pub(super) fn divide(&mut self, reader: &Handle) -> io::Result<()> {
        let duplicate = || self.stream.get_ref().as_fd().try_clone_to_owned().map(std::net::TcpStream::from);
        self.writer = Some(AsyncFd::with_interest(duplicate()?, Interest::WRITABLE)?);
        let _entered = reader.enter();
        *self.stream.get_mut() = TcpStream::from_std(duplicate()?)?;
        Ok(())
    }
}

impl AsyncRead for PeerSocket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl AsyncWrite for PeerSocket {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let Some(writer) = &self.writer else {
            return Pin::new(&mut self.stream).poll_write_vectored(context, slices);
        };
        loop {
            let mut room = ready!(writer.poll_write_ready(context))?;
            if let Ok(written) = room.try_io(|socket| socket.get_ref().write_vectored(slices)) {
                return Poll::Ready(written);
            }
        }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
