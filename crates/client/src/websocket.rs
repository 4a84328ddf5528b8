//! MQTT in the binary frames of a WebSocket.
//!
//! Owns: the opening handshake, frames, and the answers to pings. Does not: look for packets; they need not be aligned with frames
//! [MQTT-6.0.0-2]. Invariants: at most one frame waits to be written; no error quotes the path, which may hold a signature.
//! Limits: `FRAME_SENT_BYTES_MAX`, `FRAME_RECEIVED_BYTES_MAX`. Spec: MQTT 5, chapter 6; RFC 6455.

use std::io;
use std::task::{Context, Poll};

use bytes::BytesMut;
use futures_util::{SinkExt, StreamExt};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};
use tokio_rustls::client::TlsStream;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use tokio_tungstenite::tungstenite::error::ProtocolError;
use tokio_tungstenite::tungstenite::http::HeaderValue;
use tokio_tungstenite::tungstenite::protocol::WebSocketConfig;
use tokio_tungstenite::tungstenite::{Error, Message};
use tokio_tungstenite::{WebSocketStream, client_async_with_config};

use crate::limits::{FRAME_RECEIVED_BYTES_MAX, FRAME_SENT_BYTES_MAX, READ_BYTES};

/// What a WebSocket runs on.
pub trait Socket: AsyncRead + AsyncWrite + Unpin + Send + Sync {
    /// The TCP socket under it, if there is one.
    fn tcp(&self) -> Option<&TcpStream>;
}

impl Socket for TcpStream {
    fn tcp(&self) -> Option<&TcpStream> {
        Some(self)
    }
}

impl Socket for TlsStream<TcpStream> {
    fn tcp(&self) -> Option<&TcpStream> {
        Some(self.get_ref().0)
    }
}

impl Socket for UnixStream {
    fn tcp(&self) -> Option<&TcpStream> {
        None
    }
}

/// A WebSocket after its handshake.
pub struct WebSocket {
    frames: WebSocketStream<Box<dyn Socket>>,
    /// A frame was written that may not have left.
    flushing: bool,
    /// How the stream has ended. The bytes before the end are handed over first.
    end: Option<io::Result<()>>,
}

/// Why a handshake failed.
pub enum Failure {
    /// The socket failed.
    Io(io::Error),
    /// The server did not agree: its status, if it spoke HTTP, and what went wrong.
    Declined(Option<u16>, String),
}

impl WebSocket {
    /// Asks for `path` with the subprotocol `mqtt` [MQTT-6.0.0-3]. `host` is the value of the header `Host`.
    pub async fn open(socket: Box<dyn Socket>, host: &str, path: &str) -> Result<WebSocket, Failure> {
        let request = format!("ws://{host}{path}").into_client_request();
        let mut request = request.map_err(|_| Failure::Declined(None, "the URL is not valid".to_owned()))?;
        request.headers_mut().insert("Sec-WebSocket-Protocol", HeaderValue::from_static("mqtt"));
        let config = WebSocketConfig::default()
            .read_buffer_size(READ_BYTES / 4)
            .write_buffer_size(0)
            .max_write_buffer_size(2 * FRAME_SENT_BYTES_MAX)
            .max_frame_size(Some(FRAME_RECEIVED_BYTES_MAX))
            .max_message_size(Some(FRAME_RECEIVED_BYTES_MAX));
        match client_async_with_config(request, socket, Some(config)).await {
            Ok((frames, _)) => Ok(WebSocket { frames, flushing: false, end: None }),
            Err(Error::Io(error)) => Err(Failure::Io(error)),
            Err(Error::Http(response)) => {
                let status = response.status();
                Err(Failure::Declined(Some(status.as_u16()), format!("the server answered {status}")))
            }
            Err(Error::Protocol(ProtocolError::HandshakeIncomplete)) => {
                Err(Failure::Declined(None, "the server closed the connection".to_owned()))
            }
            Err(error) => Err(Failure::Declined(None, error.to_string())),
        }
    }

    /// What it runs on.
    pub fn socket(&self) -> &dyn Socket {
        self.frames.get_ref().as_ref()
    }

    /// All that was written has been handed to the operating system.
    pub fn is_flushed(&self) -> bool {
        !self.flushing
    }

    /// Writes what it can of `outgoing`; true when all of it has been handed to the operating system.
    pub fn poll_write(&mut self, context: &mut Context<'_>, outgoing: &mut BytesMut) -> io::Result<bool> {
        loop {
            // This also sends a waiting pong, and leaves the sink ready for a frame.
            match self.frames.poll_flush_unpin(context) {
                Poll::Pending => return Ok(false),
                Poll::Ready(flushed) => flushed.map_err(io_error)?,
            }
            self.flushing = !outgoing.is_empty();
            if !self.flushing {
                return Ok(true);
            }
            let frame = outgoing.split_to(outgoing.len().min(FRAME_SENT_BYTES_MAX)).freeze();
            self.frames.start_send_unpin(Message::Binary(frame)).map_err(io_error)?;
        }
    }

    /// Appends the frames that have come to `incoming`; 0 at the end.
    pub fn poll_read(
        &mut self,
        context: &mut Context<'_>,
        incoming: &mut BytesMut,
    ) -> Poll<io::Result<usize>> {
        let mut read = 0;
        while self.end.is_none() && read < READ_BYTES {
            let Poll::Ready(message) = self.frames.poll_next_unpin(context) else { break };
            match message {
                Some(Ok(Message::Binary(bytes))) => {
                    incoming.extend_from_slice(&bytes);
                    read += bytes.len();
                }
                // The next poll answers a ping.
                Some(Ok(Message::Ping(_) | Message::Pong(_) | Message::Frame(_))) => {}
                Some(Ok(Message::Text(_))) => {
                    // [MQTT-6.0.0-1]
                    self.end = Some(Err(io::Error::other("the WebSocket carried a text frame")));
                }
                None
                | Some(
                    Ok(Message::Close(_)) | Err(Error::Protocol(ProtocolError::ResetWithoutClosingHandshake)),
                ) => {
                    self.end = Some(Ok(()));
                }
                Some(Err(error)) => self.end = Some(Err(io_error(error))),
            }
        }
        match &mut self.end {
            _ if read > 0 => Poll::Ready(Ok(read)),
            Some(end) => Poll::Ready(std::mem::replace(end, Ok(())).map(|()| 0)),
            None => Poll::Pending,
        }
    }
}

fn io_error(error: Error) -> io::Error {
    match error {
        Error::Io(error) => error,
        error => io::Error::other(error),
    }
}

#[cfg(test)]
mod tests {
    use std::error::Error as _;

    use bytes::Bytes;
    use quorate_codec::{Connect, Packet, ProtocolVersion, PublishQoS};
    use tokio::io::AsyncWriteExt;
    use tokio::net::{TcpListener, TcpStream};
    use tokio_tungstenite::tungstenite::handshake::server::{Request, Response};

    use super::*;
    use crate::{
        CONNECT_WAIT_MAX, ClientError, Connection, Dialled, Route, publish_packet, text, topic_name,
    };

    const PINGRESP: &[u8] = &[0xd0, 0];

    async fn dial() -> (Dialled, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let route = Route::direct(listener.local_addr().unwrap().to_string());
        (Dialled::open(&route, None, CONNECT_WAIT_MAX).await.unwrap(), listener.accept().await.unwrap().0)
    }

    /// A connection whose CONNACK came in two frames, and the broker's end.
    async fn pair() -> (Connection, WebSocketStream<TcpStream>) {
        let (dialled, socket) = dial().await;
        #[allow(clippy::result_large_err)]
        let agree = |request: &Request, mut response: Response| {
            assert_eq!(request.uri(), "/mqtt?a=b");
            assert_eq!(request.headers()["Host"], "broker");
            let protocol = request.headers()["Sec-WebSocket-Protocol"].clone();
            assert_eq!(protocol, "mqtt");
            response.headers_mut().insert("Sec-WebSocket-Protocol", protocol);
            Ok(response)
        };
        let broker = async {
            let mut broker = tokio_tungstenite::accept_hdr_async(socket, agree).await.unwrap();
            assert_eq!(broker.next().await.unwrap().unwrap().into_data()[0], 0x10);
            for part in [&[0x20][..], &[], &[2, 0, 0]] {
                broker.send(Message::binary(part)).await.unwrap();
            }
            broker
        };
        let client = async {
            let dialled = dialled.upgrade("broker", "/mqtt?a=b", CONNECT_WAIT_MAX).await.unwrap();
            let connect = Connect::new(ProtocolVersion::V311, text("test").unwrap());
            dialled.connect(&connect, CONNECT_WAIT_MAX).await.unwrap().0
        };
        tokio::join!(client, broker)
    }

    /// Counts packets until the connection ends.
    async fn drain(connection: &mut Connection) -> (usize, ClientError) {
        let mut packets = 0;
        loop {
            while connection.next_packet().unwrap().is_some() {
                packets += 1;
            }
            if let Err(error) = connection.exchange(None).await {
                return (packets, error);
            }
        }
    }

    #[tokio::test]
    async fn ping_is_answered_and_packets_before_the_close_are_read() {
        let (mut connection, mut broker) = pair().await;
        let broker = async {
            broker.send(Message::Ping(Bytes::from_static(b"p"))).await.unwrap();
            assert_eq!(broker.next().await.unwrap().unwrap(), Message::Pong(Bytes::from_static(b"p")));
            broker.feed(Message::binary(PINGRESP.repeat(3))).await.unwrap();
            broker.close(None).await.unwrap();
        };
        assert!(matches!(tokio::join!(drain(&mut connection), broker).0, (3, ClientError::Closed)));
    }

    /// [MQTT-6.0.0-1]
    #[tokio::test]
    async fn text_frame_or_oversized_frame_ends_the_connection() {
        for (frame, words) in [(&b"\x81\x01a"[..], "text frame"), (b"\x82\x7f\0\0\0\x01\0\0\0\0", "too long")]
        {
            let (mut connection, mut broker) = pair().await;
            broker.send(Message::binary(PINGRESP)).await.unwrap();
            broker.get_mut().write_all(frame).await.unwrap();
            let (packets, error) = drain(&mut connection).await;
            assert!(packets == 1 && error.source().unwrap().to_string().contains(words), "{error:?}");
        }
    }

    #[tokio::test]
    async fn large_packet_leaves_in_bounded_frames_although_each_exchange_is_dropped() {
        let (mut connection, mut broker) = pair().await;
        let payload: Bytes = (0..=250).cycle().take(12 << 20).collect();
        let packet =
            Packet::Publish(publish_packet(topic_name("a").unwrap(), payload, PublishQoS::AtMostOnce));
        let (mut expected, mut received) = (BytesMut::new(), BytesMut::new());
        quorate_codec::encode(&packet, ProtocolVersion::V311, &mut expected).unwrap();
        connection.queue(&packet).unwrap();
        while received.len() < expected.len() {
            tokio::select! {
                biased;
                progress = connection.exchange(None) => drop(progress.unwrap()),
                frame = broker.next() => {
                    let frame = frame.unwrap().unwrap().into_data();
                    assert!(frame.len() <= FRAME_SENT_BYTES_MAX);
                    received.extend_from_slice(&frame);
                }
            }
        }
        assert!(received == expected);
    }

    #[tokio::test]
    async fn refused_handshake_names_the_status_and_not_the_path() {
        let (dialled, mut socket) = dial().await;
        socket.write_all(b"HTTP/1.1 403 Forbidden\r\n\r\n").await.unwrap();
        let error = dialled.upgrade("broker", "/marked", CONNECT_WAIT_MAX).await.err().unwrap();
        assert!(matches!(error, ClientError::Upgrade { status: Some(403), .. }));
        assert_eq!(error.to_string(), "no WebSocket: the server answered 403 Forbidden");
    }
}
