//! Connections that leave the site: to the other site's nodes and to the arbiter.
//!
//! Owns: their TLS, the greeting, their frames. Does not: judge the other cluster; the node does, by its reports.
//! Invariants: the other side has a certificate of a trusted authority for the name in its greeting; only the certificate for
//! `arbiter` speaks as the arbiter. Limits: `SITE_CONNECT_TIMEOUT`, `HELLO_BYTES_MAX`. See: docs/formats/site.md.

pub mod links;

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;
use quorate_codec::Text;
use quorate_state::field::Field;
use quorate_state::{NodeId, SiteId, fields, variants};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsStream;

use crate::limits::{
    FRAME_BYTES_MAX, HELLO_BYTES_MAX, PEER_WRITE_BYTES, SITE_CONNECT_TIMEOUT, TLS_LOOK_EVERY,
};
use crate::net::frame::{self, Frame, FrameError, FrameKind};
use crate::net::tls::{PeerTls, TlsError, TlsFiles, check_name};

/// The name in the arbiter's certificate.
pub const ARBITER_NAME: &str = "arbiter";

/// Who is at one end, and what the dialler wants.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Greeting {
    /// A node, for a link that lasts.
    Link(SiteNode),
    /// A standby's node, which wants a cut.
    Fill(SiteNode),
    /// The arbiter.
    Arbiter,
}

/// A node of a site.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SiteNode {
    /// Its cluster.
    pub site: SiteId,
    /// Its identity there.
    pub id: NodeId,
    /// The name in its certificate.
    pub name: Text,
}

variants!(Greeting { 1 => Link(node), 2 => Fill(node), 3 => Arbiter });
fields!(SiteNode { site, id, name });

/// Why a connection has failed.
#[derive(Debug, thiserror::Error)]
pub enum SiteError {
    /// The network.
    #[error("{0}")]
    Io(#[from] std::io::Error),
    /// The certificates.
    #[error("{0}; each side must trust the authority of the other's certificate: see site.ca_file")]
    Tls(#[from] TlsError),
    /// The other side said nothing in time.
    #[error("no answer in time")]
    Timeout,
    /// The other side has closed it.
    #[error("the connection was closed")]
    Closed,
    /// The other side is something else.
    #[error(
        "it does not answer as a site of this version: check that the address is a `site.bind`, and that it runs 0.3 or later"
    )]
    Stranger,
    /// The other side says why not.
    #[error("{0}")]
    Refused(String),
}

impl From<FrameError> for SiteError {
    fn from(_: FrameError) -> Self {
        SiteError::Stranger
    }
}

/// This end of all such connections.
pub struct SiteEnd {
    files: TlsFiles,
    /// With when it was read: renewed files count from the next connection on.
    tls: Mutex<(Arc<PeerTls>, Instant)>,
}

/// A connection whose ends have greeted each other.
pub struct SiteConnection {
    /// The other end.
    pub other: Greeting,
    /// What it sends.
    pub input: Input<ReadHalf<TlsStream<TcpStream>>>,
    /// What it is sent.
    pub output: Output<WriteHalf<TlsStream<TcpStream>>>,
}

/// Frames that come.
pub struct Input<R>(R, BytesMut);

/// Frames that go.
pub struct Output<W>(W);

impl SiteEnd {
    /// Reads the certificates.
    ///
    /// # Errors
    /// What is wrong with them.
    pub fn new(files: TlsFiles) -> Result<SiteEnd, TlsError> {
        Ok(SiteEnd { tls: Mutex::new((Arc::new(PeerTls::for_sites(&files)?), Instant::now())), files })
    }

    /// Whether the other side would take this certificate for one of this name.
    ///
    /// # Errors
    /// Why not.
    pub fn check(&self, name: &str) -> Result<(), TlsError> {
        self.tls().check(name)
    }

    /// Connects to `host:port`.
    ///
    /// # Errors
    /// Why there is no connection.
    pub async fn dial(&self, address: &str, own: &Greeting) -> Result<SiteConnection, SiteError> {
        let open = async {
            let socket = TcpStream::connect(address).await?;
            socket.set_nodelay(true)?;
            greet(self.tls().connect(socket, ARBITER_NAME).await?, own).await
        };
        timeout(SITE_CONNECT_TIMEOUT, open).await.map_err(|_| SiteError::Timeout)?
    }

    /// Takes a connection that has come.
    ///
    /// # Errors
    /// Why it is refused.
    pub async fn accept(&self, socket: TcpStream, own: &Greeting) -> Result<SiteConnection, SiteError> {
        socket.set_nodelay(true)?;
        let open = async { greet(self.tls().accept(socket).await?, own).await };
        timeout(SITE_CONNECT_TIMEOUT, open).await.map_err(|_| SiteError::Timeout)?
    }

    fn tls(&self) -> Arc<PeerTls> {
        let (tls, read_at) = &mut *self.tls.lock();
        if read_at.elapsed() >= TLS_LOOK_EVERY {
            *read_at = Instant::now();
            // Files that are half renewed are read again with a later connection.
            if let Ok(renewed) = PeerTls::for_sites(&self.files) {
                *tls = Arc::new(renewed);
            }
        }
        tls.clone()
    }
}

async fn greet(mut stream: TlsStream<TcpStream>, own: &Greeting) -> Result<SiteConnection, SiteError> {
    Output(&mut stream).write(FrameKind::SiteGreeting, &own.to_bytes(), SITE_CONNECT_TIMEOUT).await?;
    let mut input = Input(&mut stream, BytesMut::new());
    let frame =
        input.read_within(HELLO_BYTES_MAX, SITE_CONNECT_TIMEOUT).await.map_err(|error| match error {
            // In TLS 1.3 a client hears only now that its certificate was refused.
            SiteError::Io(error) if error.kind() == std::io::ErrorKind::InvalidData => {
                TlsError::Handshake(error).into()
            }
            SiteError::Io(_) | SiteError::Closed => SiteError::Stranger,
            other => other,
        })?;
    let rest = input.1;
    let other = Greeting::of_bytes(&frame.payload).ok().filter(|_| frame.kind == FrameKind::SiteGreeting);
    let other = other.ok_or(SiteError::Stranger)?;
    match &other {
        Greeting::Link(node) | Greeting::Fill(node) => check_name(&stream, node.name.as_str())?,
        Greeting::Arbiter => check_name(&stream, ARBITER_NAME)?,
    }
    let (reader, writer) = tokio::io::split(stream);
    Ok(SiteConnection { other, input: Input(reader, rest), output: Output(writer) })
}

impl<R: AsyncRead + Unpin> Input<R> {
    /// The next frame. Waits at most `idle` for each piece of it.
    ///
    /// # Errors
    /// Why there is none.
    pub async fn read(&mut self, idle: Duration) -> Result<Frame, SiteError> {
        self.read_within(FRAME_BYTES_MAX, idle).await
    }

    /// The next frame, if it has arrived whole.
    ///
    /// # Errors
    /// When the bytes are no frame.
    pub fn buffered(&mut self) -> Result<Option<Frame>, SiteError> {
        Ok(frame::take(&mut self.1, FRAME_BYTES_MAX)?)
    }

    async fn read_within(&mut self, bytes_max: usize, idle: Duration) -> Result<Frame, SiteError> {
        loop {
            if let Some(frame) = frame::take(&mut self.1, bytes_max)? {
                return Ok(frame);
            }
            self.1.reserve(16 * 1024);
            if timeout(idle, self.0.read_buf(&mut self.1)).await.map_err(|_| SiteError::Timeout)?? == 0 {
                return Err(SiteError::Closed);
            }
        }
    }
}

impl<W: AsyncWrite + Unpin> Output<W> {
    /// Writes one frame. Waits at most `idle` for the other side to take each piece of it.
    ///
    /// # Errors
    /// Why it was not written.
    pub async fn write(&mut self, kind: FrameKind, payload: &[u8], idle: Duration) -> Result<(), SiteError> {
        let mut frames = BytesMut::new();
        frame::append(&mut frames, kind, |out| out.extend_from_slice(payload));
        self.write_frames(frames.freeze(), idle).await
    }

    async fn write_frames(&mut self, frames: Bytes, idle: Duration) -> Result<(), SiteError> {
        for piece in frames.chunks(PEER_WRITE_BYTES) {
            let write = async {
                self.0.write_all(piece).await?;
                self.0.flush().await
            };
            timeout(idle, write).await.map_err(|_| SiteError::Timeout)??;
        }
        Ok(())
    }
}
