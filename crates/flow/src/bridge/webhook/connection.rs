//! One HTTP/1.1 connection to a webhook's server.
//!
//! Owns: resolving, connecting, and the bounds on an answer. Does not: repeat a request, follow a redirect or use a proxy.
//! Invariants: it has no task of its own; it moves only while one of its methods waits, and closes when it is dropped.
//! Limits: `WEBHOOK_CONNECT_WAIT_MAX`, `WEBHOOK_ANSWER_BYTES_MAX`, `WEBHOOK_BODY_WAIT_MAX`.

use std::error::Error;
use std::future::poll_fn;
use std::io::{self, ErrorKind};
use std::os::fd::AsFd;
use std::pin::{Pin, pin};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::StatusCode;
use hyper::body::{Body, Incoming};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

use super::address::{Barred, Checked};
use super::answer::Answer;
use super::limits::{WEBHOOK_ANSWER_BYTES_MAX, WEBHOOK_BODY_WAIT_MAX, WEBHOOK_CONNECT_WAIT_MAX};
use super::request::Post;
use super::site::Site;
use crate::bridge::courier::Setback;

/// A connection, which the server may have closed.
pub struct Connection {
    sender: http1::SendRequest<Full<Bytes>>,
    /// Reads and writes. `None` when the connection has ended.
    driver: Option<Driver>,
}

/// Why a request has no answer.
pub enum Silence {
    /// The connection ended first, or the server does not speak HTTP.
    Broken(hyper::Error),
    /// The time ran out.
    Late,
}

struct Driver {
    io: Pin<Box<dyn Future<Output = hyper::Result<()>>>>,
    /// A second handle of the socket, which hyper owns.
    socket: std::net::TcpStream,
}

/// A stream whose failure only the reader hears of. A server may answer 413 and close before it has read the request, and an error
/// of the writer would hide that answer.
struct ReadToEnd<S>(S);

impl Connection {
    pub async fn open(site: &Site<'_>) -> Result<Connection, Setback> {
        let (url, host) = (&site.webhook.url, site.endpoint.host.as_str());
        let away = |what: &str, error: io::Error| {
            Setback::Away(format!("cannot {what} {url}: {}", site.quote(&error.to_string())))
        };
        let resolved = in_time(lookup_host((host, site.endpoint.port))).await;
        let resolved = resolved.map_err(|error| away("resolve", error))?.collect();
        let checked = Checked::of(resolved, &site.webhook.allow).map_err(|Barred { address, kind }| {
            let address = site.quote(&address.to_string());
            Setback::Lasting(format!(
                "{url} leads to the {kind} address {address}; if that is intended, add the address to `allow`"
            ))
        })?;
        let stream = dial(&checked).await.map_err(|error| away("connect to", error))?;
        let socket = stream.as_fd().try_clone_to_owned().map_err(|error| away("connect to", error))?.into();
        let opened = match &site.tls {
            None => Connection::over(stream, socket).await,
            Some(tls) => {
                let lasting = |error: &dyn Error| {
                    let mend = "check `ca_file`, the host's name, and that this port speaks TLS";
                    Setback::Lasting(format!("{url}: {}; {mend}", site.quote(&error.to_string())))
                };
                let name = ServerName::try_from(host.to_owned()).map_err(|error| lasting(&error))?;
                match in_time(tls.connect(name, stream)).await {
                    Ok(stream) => Connection::over(stream, socket).await,
                    Err(error) if error.kind() == ErrorKind::InvalidData => return Err(lasting(&error)),
                    Err(error) => return Err(away("begin TLS with", error)),
                }
            }
        };
        opened.map_err(|error| Silence::Broken(error).setback(site))
    }

    /// Waits for something else, and closes the connection if the server does so in that time.
    pub async fn beside<T>(&mut self, other: impl Future<Output = T>) -> T {
        drive(&mut self.driver, other).await
    }

    /// Sends a request, and waits so long for the head of its answer.
    pub async fn send(&mut self, post: &Post, patience: Duration) -> Result<Answer, Silence> {
        let Connection { sender, driver } = self;
        let asking = async {
            sender.ready().await?;
            sender.send_request(post.clone()).await
        };
        let answered = timeout(patience, drive(driver, asking)).await.map_err(|_| Silence::Late)?;
        let (head, incoming) = answered.map_err(Silence::Broken)?.into_parts();
        if let Some(driver) = driver.as_ref().filter(|_| !incoming.is_end_stream()) {
            quick_ack(&driver.socket);
        }
        let mut body = Vec::new();
        let is_read = timeout(WEBHOOK_BODY_WAIT_MAX, drive(driver, read(incoming, &mut body))).await;
        // After 413 the server may not read the rest of the request.
        if is_read != Ok(true) || head.status == StatusCode::PAYLOAD_TOO_LARGE {
            *driver = None;
        }
        Ok(Answer { status: head.status, headers: head.headers, body })
    }

    async fn over(
        stream: impl AsyncRead + AsyncWrite + Unpin + 'static,
        socket: std::net::TcpStream,
    ) -> hyper::Result<Connection> {
        let mut builder = http1::Builder::new();
        builder.title_case_headers(true).max_buf_size(WEBHOOK_ANSWER_BYTES_MAX);
        let (sender, io) = builder.handshake(TokioIo::new(ReadToEnd(stream))).await?;
        Ok(Connection { sender, driver: Some(Driver { io: Box::pin(io), socket }) })
    }
}

impl Silence {
    pub fn setback(self, site: &Site<'_>) -> Setback {
        let url = &site.webhook.url;
        match self {
            Silence::Late => {
                Setback::Away(format!("{url} gave no answer within {} s", site.webhook.timeout.as_secs()))
            }
            Silence::Broken(error) => {
                let cause = error.source().map(|cause| format!(": {cause}")).unwrap_or_default();
                let mend = if error.is_parse() { "; check the URL's scheme and port" } else { "" };
                Setback::Away(format!(
                    "{url} gave no answer: {}{mend}",
                    site.quote(&format!("{error}{cause}"))
                ))
            }
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for ReadToEnd<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(context, into)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for ReadToEnd<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(context, bytes).map(|written| written.or(Ok(bytes.len())))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context).map(|_| Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }
}

async fn dial(checked: &Checked) -> io::Result<TcpStream> {
    let mut outcome = Err(io::Error::other("the name has no address"));
    for address in checked.addresses() {
        outcome = in_time(TcpStream::connect(address)).await;
        if outcome.is_ok() {
            break;
        }
    }
    outcome.and_then(|stream| stream.set_nodelay(true).map(|()| stream))
}

/// A server with Nagle's algorithm sends the body only when TCP has acknowledged the head, which Linux delays by 40 ms.
/// See: docs/decisions/0111-quick-acks.md.
fn quick_ack(_socket: &std::net::TcpStream) {
    #[cfg(target_os = "linux")]
    let _only_slower = std::os::linux::net::TcpStreamExt::set_quickack(_socket, true);
}

async fn in_time<T>(step: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    timeout(WEBHOOK_CONNECT_WAIT_MAX, step).await.unwrap_or_else(|_| Err(ErrorKind::TimedOut.into()))
}

/// Dropping an ended driver fails whatever waits for it.
async fn drive<T>(driver: &mut Option<Driver>, work: impl Future<Output = T>) -> T {
    let mut work = pin!(work);
    poll_fn(|context| {
        if driver.as_mut().is_some_and(|driver| driver.io.as_mut().poll(context).is_ready()) {
            *driver = None;
        }
        work.as_mut().poll(context)
    })
    .await
}

/// Returns whether the body has ended within its bound.
async fn read(mut incoming: Incoming, body: &mut Vec<u8>) -> bool {
    while let Some(frame) = incoming.frame().await {
        let Ok(frame) = frame else { return false };
        body.extend_from_slice(&frame.into_data().unwrap_or_default());
        if body.len() > WEBHOOK_ANSWER_BYTES_MAX {
            return false;
        }
    }
    true
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::os::linux::net::TcpStreamExt;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn head_of_an_answer_is_acknowledged_while_its_body_is_awaited() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (mut server, _) = listener.accept().await.unwrap();
        let [socket, watched] =
            [(); 2].map(|()| std::net::TcpStream::from(stream.as_fd().try_clone_to_owned().unwrap()));
        let mut connection = Connection::over(stream, socket).await.unwrap();
        let answering = async {
            assert_ne!(server.read(&mut [0; 1024]).await.unwrap(), 0);
            watched.set_quickack(false).unwrap();
            server.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n").await.unwrap();
            for _ in 0..100 {
                tokio::task::yield_now().await;
            }
            assert!(watched.quickack().unwrap());
            server.write_all(b"ok").await.unwrap();
        };
        let post = Post::default();
        let (answer, ()) = tokio::join!(connection.send(&post, Duration::from_secs(60)), answering);
        assert_eq!(answer.ok().map(|answer| answer.status), Some(StatusCode::OK));
    }
}
