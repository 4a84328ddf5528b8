//! The buffer that clients' sockets are read into.
//!
//! It belongs to the thread, so that parked connections hold no read buffer. What was read is copied out at its own size, so that a small
//! message never keeps a large buffer alive. Limits: `CLIENT_READ_BYTES`.

use std::cell::RefCell;
use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll};

use bytes::{BufMut, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, ReadBuf};

use crate::limits::CLIENT_READ_BYTES;
use crate::net::socket::Socket;

thread_local! {
    static SCRATCH: RefCell<Box<[u8]>> = RefCell::new(vec![0; CLIENT_READ_BYTES].into_boxed_slice());
}

/// Hands at most so many bytes to `take`, and gives their number: 0 at the end. After a short read tokio waits for the socket, which
/// saves the system call that would find it empty.
pub(super) fn poll_read(
    stream: &mut (impl AsyncRead + Unpin),
    cx: &mut Context<'_>,
    bytes: usize,
    take: impl FnOnce(&[u8]),
) -> Poll<io::Result<usize>> {
    SCRATCH.with_borrow_mut(|scratch| {
        let mut part = ReadBuf::new(scratch.split_at_mut(bytes.min(CLIENT_READ_BYTES)).0);
        let polled = Pin::new(stream).poll_read(cx, &mut part);
        take(part.filled());
        polled.map_ok(|()| part.filled().len())
    })
}

/// As [`poll_read`], appending to `input`. If that has room already, as for a large packet, the bytes go there directly.
pub(super) fn poll_append(
    stream: &mut (impl AsyncRead + Unpin),
    cx: &mut Context<'_>,
    bytes: usize,
    input: &mut BytesMut,
) -> Poll<io::Result<usize>> {
    if input.capacity() - input.len() >= bytes {
        pin!(stream.read_buf(&mut input.limit(bytes))).poll(cx)
    } else {
        poll_read(stream, cx, bytes, |read| input.extend_from_slice(read))
    }
}

/// Reads without waiting, and gives only the number of bytes.
pub(super) fn skip(socket: &Socket) -> io::Result<usize> {
    SCRATCH.with_borrow_mut(|scratch| socket.try_read(scratch))
}
