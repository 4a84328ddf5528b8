//! TLS on a client's socket. rustls speaks the protocol, and this moves its records through a buffer of the thread.
//!
//! Owns: the bytes that are on their way through TLS. Does not: choose certificates or ciphers.
//! Invariants: an idle stream holds no buffer; every whole record is processed as soon as it is read; rustls sees no byte after an error.
//! Limits: `TLS_HANDSHAKE_BYTES_MAX`, `TLS_OUTPUT_BYTES_MAX`, `TLS_BULK_OUTPUT_BYTES_MAX`. See: docs/decisions/0110-tls-for-fleets.md.

use std::cell::RefCell;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::{Buf, BytesMut};
use rustls::ServerConfig;
use rustls::pki_types::CertificateDer;
use rustls::server::{ServerConnectionData, UnbufferedServerConnection};
use rustls::unbuffered::{
    ConnectionState, EncodeError, EncodeTlsData, EncryptError, UnbufferedStatus, WriteTraffic,
};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::limits::{
    CLIENT_READ_BYTES, CLIENT_WRITE_SLICES_MAX, TLS_BULK_OUTPUT_BYTES_MAX, TLS_HANDSHAKE_BYTES_MAX,
    TLS_OUTPUT_BYTES_MAX, TLS_READ_BYTES_MIN,
};
use crate::net::scratch;

/// One read, and what the read before it has left.
const WIRE_BYTES: usize = CLIENT_READ_BYTES + TLS_HANDSHAKE_BYTES_MAX;
const _: () =
    assert!(TLS_BULK_OUTPUT_BYTES_MAX + 1024 <= WIRE_BYTES, "a write must fit with its records' headers");

thread_local! {
    static WIRE: RefCell<Box<[u8]>> = RefCell::new(vec![0; WIRE_BYTES].into_boxed_slice());
}

/// The server's side of a TLS connection.
///
/// A client that closes its socket without `close_notify` ends the stream too. Many do, and MQTT and HTTP notice a truncated message themselves.
pub struct TlsStream<S> {
    socket: S,
    session: UnbufferedServerConnection,
    /// The beginning of a record or a handshake message.
    incomplete: Vec<u8>,
    /// Decrypted, but more than the reader asked for.
    unread: BytesMut,
    /// Encrypted, but more than the socket took.
    unsent: BytesMut,
    /// Bytes in large writes since the socket was last full.
    bulk_bytes: usize,
    /// Why nothing follows `unread`.
    end: Option<End>,
    has_said_close: bool,
}

enum End {
    Closed,
    Failed(Box<rustls::Error>),
}

impl<S> TlsStream<S> {
    /// The stream before its [handshake](Self::await_step).
    pub fn new(socket: S, config: Arc<ServerConfig>) -> io::Result<Self> {
        Ok(TlsStream {
            socket,
            session: UnbufferedServerConnection::new(config).map_err(io::Error::other)?,
            incomplete: Vec::new(),
            unread: BytesMut::new(),
            unsent: BytesMut::new(),
            bulk_bytes: 0,
            end: None,
            has_said_close: false,
        })
    }

    /// What is underneath.
    pub fn socket(&self) -> &S {
        &self.socket
    }

    /// The same, to change its settings.
    pub fn socket_mut(&mut self) -> &mut S {
        &mut self.socket
    }

    /// The chain that the client has shown, leaf first.
    pub fn certificates(&self) -> &[CertificateDer<'static>] {
        self.session.peer_certificates().unwrap_or_default()
    }

    /// Whether the client's hello has been answered.
    pub fn has_begun(&self) -> bool {
        self.session.protocol_version().is_some()
    }

    /// Whether a record has begun and not ended.
    pub fn is_within_record(&self) -> bool {
        !self.incomplete.is_empty()
    }

    /// Whether something waits to be sent, such as the answer of the last step.
    pub fn has_output(&self) -> bool {
        !self.unsent.is_empty()
    }

    /// Computes the answer to what [`Self::await_step`] has read. A signature can take milliseconds.
    pub fn step(&mut self) {
        let mut wire = std::mem::take(&mut self.incomplete);
        self.take_in(&mut wire, &mut ReadBuf::new(&mut []));
    }

    fn check(&self) -> io::Result<()> {
        match &self.end {
            Some(End::Failed(error)) => Err(io::Error::new(io::ErrorKind::InvalidData, (**error).clone())),
            Some(End::Closed) | None => Ok(()),
        }
    }

    /// Takes in `wire`, which begins with what was `incomplete`.
    fn take_in(&mut self, wire: &mut [u8], out: &mut ReadBuf<'_>) {
        match self.process(wire, out) {
            Ok(rest) if rest.len() > TLS_HANDSHAKE_BYTES_MAX => {
                self.fail(rustls::InvalidMessage::HandshakePayloadTooLarge.into());
            }
            Ok(rest) => self.incomplete = rest.to_vec(),
            Err(error) => self.fail(error),
        }
    }

    /// Processes the whole records of `wire`, and returns the rest.
    fn process<'a>(
        &mut self,
        mut wire: &'a mut [u8],
        out: &mut ReadBuf<'_>,
    ) -> Result<&'a [u8], rustls::Error> {
        loop {
            let UnbufferedStatus { mut discard, state } = self.session.process_tls_records(wire);
            let mut is_done = false;
            match state? {
                ConnectionState::ReadTraffic(mut traffic) => {
                    while let Some(record) = traffic.next_record().transpose()? {
                        let (asked, beyond) =
                            record.payload.split_at(out.remaining().min(record.payload.len()));
                        out.put_slice(asked);
                        self.unread.extend_from_slice(beyond);
                        discard += record.discard;
                    }
                }
                ConnectionState::EncodeTlsData(data) => encode(data, &mut self.unsent),
                // `unsent` keeps the order, so rustls need not wait for the socket.
                ConnectionState::TransmitTlsData(data) => data.done(),
                ConnectionState::BlockedHandshake | ConnectionState::WriteTraffic(_) => is_done = true,
                ConnectionState::PeerClosed | ConnectionState::Closed => {
                    self.end = Some(End::Closed);
                    return Ok(&[]);
                }
                other => return Err(rustls::Error::General(format!("unexpected state {other:?}"))),
            }
            wire = wire.split_at_mut(discard).1;
            if is_done {
                return Ok(wire);
            }
        }
    }

    /// Ends the stream, and queues the alert that tells the client why.
    fn fail(&mut self, error: rustls::Error) {
        // rustls hands out what it has queued before it looks at any input.
        while rustls::CommonState::wants_write(&self.session)
            && let Ok(ConnectionState::EncodeTlsData(data)) = self.session.process_tls_records(&mut []).state
        {
            encode(data, &mut self.unsent);
        }
        self.end = Some(End::Failed(Box::new(error)));
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> TlsStream<S> {
    /// Sends the last step's answer, and waits for the client. True if a [step](Self::step) must follow, false once the handshake is complete.
    pub async fn await_step(&mut self) -> io::Result<bool> {
        poll_fn(|cx| {
            let sent = self.poll_send(cx);
            if !self.session.is_handshaking() {
                return sent.map_ok(|()| false);
            }
            // The cause says more than the write of its alert, which fails if the client has gone.
            self.check()?;
            ready!(sent)?;
            let keep = |read: &[u8]| self.incomplete.extend_from_slice(read);
            if self.end.is_some()
                || ready!(scratch::poll_read(&mut self.socket, cx, TLS_READ_BYTES_MIN, keep))? == 0
            {
                let error = "the client closed the connection during the handshake";
                return Poll::Ready(Err(io::Error::new(io::ErrorKind::UnexpectedEof, error)));
            }
            Poll::Ready(Ok(true))
        })
        .await
    }

    /// Reads the socket once, and about as much as `out` takes.
    fn poll_receive(&mut self, cx: &mut Context<'_>, out: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        WIRE.with_borrow_mut(|wire| {
            let kept = self.incomplete.len();
            let asked = out.remaining().saturating_sub(kept).clamp(TLS_READ_BYTES_MIN, CLIENT_READ_BYTES);
            let (front, room) = wire.split_at_mut(kept);
            let mut read = ReadBuf::new(room.split_at_mut(asked).0);
            ready!(Pin::new(&mut self.socket).poll_read(cx, &mut read))?;
            let count = read.filled().len();
            front.copy_from_slice(&std::mem::take(&mut self.incomplete));
            self.take_in(wire.split_at_mut(kept + count).0, out);
            if count == 0 {
                self.end.get_or_insert(End::Closed);
            }
            Poll::Ready(Ok(()))
        })
    }

    /// Ready once the socket has taken all that is encrypted.
    fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.unsent.is_empty() {
            match ready!(Pin::new(&mut self.socket).poll_write(cx, &self.unsent))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                count if count == self.unsent.len() => self.unsent = BytesMut::new(),
                count => self.unsent.advance(count),
            }
        }
        Poll::Ready(Ok(()))
    }

    /// Sends the records that `write` makes, and keeps what the socket does not take. `unsent` must be empty.
    fn send_records(
        &mut self,
        cx: &mut Context<'_>,
        write: impl FnOnce(WriteTraffic<'_, ServerConnectionData>, &mut [u8]) -> Result<usize, EncryptError>,
    ) -> io::Result<()> {
        self.check()?;
        let UnbufferedStatus { discard: 0, state: Ok(ConnectionState::WriteTraffic(traffic)) } =
            self.session.process_tls_records(&mut self.incomplete)
        else {
            return Err(io::ErrorKind::NotConnected.into());
        };
        WIRE.with_borrow_mut(|wire| {
            let count = write(traffic, wire).map_err(io::Error::other)?;
            let records = wire.split_at(count).0;
            let sent = match Pin::new(&mut self.socket).poll_write(cx, records)? {
                Poll::Ready(sent) => sent,
                Poll::Pending => 0,
            };
            self.unsent.extend_from_slice(records.split_at(sent).1);
            Ok(())
        })
    }
}

/// Appends a record that rustls has made of its own accord.
fn encode(mut data: EncodeTlsData<'_, ServerConnectionData>, unsent: &mut BytesMut) {
    if let Err(EncodeError::InsufficientSize(lacking)) = data.encode(&mut []) {
        let start = unsent.len();
        unsent.resize(start + lacking.required_size, 0);
        data.encode(unsent.split_at_mut(start).1).expect("it has the room that it asked for");
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for TlsStream<S> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, out: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let (this, room) = (self.get_mut(), out.remaining());
        if !this.unread.is_empty() {
            out.put_slice(&this.unread.split_to(room.min(this.unread.len())));
            if this.unread.is_empty() {
                this.unread = BytesMut::new();
            }
        }
        while room > 0 && out.remaining() == room {
            if this.end.is_some() {
                return Poll::Ready(this.check());
            }
            ready!(this.poll_receive(cx, out))?;
            // An alert, if there is one. A broken socket shows in the next read or write.
            let _sent_or_kept = this.poll_send(cx);
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for TlsStream<S> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_send(cx))?;
        // Larger writes save system calls, but a slow client would keep each in memory.
        let is_bulk = self.bulk_bytes >= 4 * TLS_BULK_OUTPUT_BYTES_MAX;
        let (most, mut taken) = (if is_bulk { TLS_BULK_OUTPUT_BYTES_MAX } else { TLS_OUTPUT_BYTES_MAX }, 0);
        self.send_records(cx, |mut traffic, wire| {
            let mut end = 0;
            for slice in slices.iter().take(CLIENT_WRITE_SLICES_MAX) {
                let part = slice.split_at(slice.len().min(most - taken)).0;
                end += traffic.encrypt(part, wire.split_at_mut(end).1)?;
                taken += part.len();
            }
            Ok(end)
        })?;
        if !self.unsent.is_empty() {
            self.bulk_bytes = 0;
        } else if !is_bulk && taken == most {
            self.bulk_bytes += taken;
        }
        Poll::Ready(Ok(taken))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_send(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_send(cx))?;
        // After a fatal alert nothing more may be said.
        if !std::mem::replace(&mut self.has_said_close, true) && self.check().is_ok() {
            self.send_records(cx, |mut traffic, wire| traffic.queue_close_notify(wire))?;
            ready!(self.poll_send(cx))?;
        }
        match ready!(Pin::new(&mut self.socket).poll_shutdown(cx)) {
            Err(error) if error.kind() == io::ErrorKind::NotConnected => Poll::Ready(Ok(())),
            result => Poll::Ready(result),
        }
    }
}

#[cfg(test)]
mod tests;
