//! One MQTT connection over TCP, TLS, a WebSocket or a Unix socket: bytes to packets and back, in batches.
//!
//! Owns: the socket, the read and the write buffer, the keep-alive timer.
//! Does not: know sessions, packet identifiers or topics; those are the caller's.
//! Invariants: every future here may be dropped and called again without losing a byte; nothing but a
//! CONNACK is accepted first [MQTT-3.2.0-1].
//! Limits: OUTGOING_BYTES_HIGH is advice to the caller; packets may be as large as the protocol allows.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::BytesMut;
use quorate_codec::{
    ConnAck, Connect, Disconnect, Limits, Packet, ProtocolVersion, PublishParts, ReasonCode, Role,
};
use thiserror::Error;
use tokio::time::{Instant, Sleep};

use crate::keep_alive::{Due, KeepAlive};
use crate::limits::{CONNECT_WAIT_MAX, OUTGOING_BYTES_HIGH, READ_BYTES};
use crate::route::Route;
use crate::stream::Stream;
use crate::tls::ClientTls;
use crate::websocket::{Failure, WebSocket};

/// Size of the first read; doubles up to READ_BYTES while reads fill it, so that an idle connection stays small.
const FIRST_READ_BYTES: usize = 1024;

/// Far enough away to mean "no deadline".
const NEVER: Duration = Duration::from_secs(365 * 24 * 3600);

/// A reason string as it follows the reason code.
fn told(text: &str) -> String {
    if text.is_empty() { String::new() } else { format!(" {text}") }
}

/// Why a connection could not be made or ended.
#[derive(Debug, Error)]
pub enum ClientError {
    /// No TCP connection.
    #[error("connect to {address}")]
    Dial {
        /// The broker.
        address: String,
        /// Why.
        #[source]
        source: io::Error,
    },
    /// No TLS with the broker.
    #[error("TLS handshake with {address}")]
    Tls {
        /// The broker.
        address: String,
        /// Why.
        #[source]
        source: io::Error,
    },
    /// The server did not agree to a WebSocket.
    #[error("no WebSocket: {problem}")]
    Upgrade {
        /// The status of its answer, if it spoke HTTP.
        status: Option<u16>,
        /// What went wrong.
        problem: String,
    },
    /// No answer in time.
    #[error("no {what} within {} ms", waited.as_millis())]
    Timeout {
        /// What was awaited.
        what: &'static str,
        /// How long.
        waited: Duration,
    },
    /// CONNACK with a failure.
    #[error("the broker refused the connection: {reason}{}", told(text))]
    Refused {
        /// Reason code.
        reason: ReasonCode,
        /// Reason string of the broker, if it gave one.
        text: String,
    },
    /// DISCONNECT from the broker.
    #[error("the broker disconnected: {reason}{}", told(text))]
    Disconnected {
        /// Reason code.
        reason: ReasonCode,
        /// Reason string of the broker, if it gave one.
        text: String,
    },
    /// The broker closed the connection.
    #[error("the broker closed the connection")]
    Closed,
    /// The socket failed.
    #[error("the connection broke")]
    Io {
        /// Why.
        #[source]
        source: io::Error,
    },
    /// The broker sent something that MQTT forbids.
    #[error("the broker violated the protocol: {problem}")]
    Protocol {
        /// What.
        problem: String,
    },
    /// A packet that this version of MQTT cannot express.
    #[error("cannot send: {problem}")]
    Encode {
        /// Why.
        problem: String,
    },
}

impl ClientError {
    /// The broker could not be reached at all, as against: it answered and refused.
    pub fn is_unreachable(&self) -> bool {
        matches!(self, ClientError::Dial { .. } | ClientError::Timeout { .. })
    }
}

/// What [`Connection::exchange`] achieved.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Progress {
    /// New bytes came; look at [`Connection::next_packet`].
    Received,
    /// Everything queued has been handed to the operating system.
    Sent,
    /// The caller's deadline has come.
    Deadline,
}

/// A connection after CONNACK.
pub struct Connection {
    stream: Stream,
    version: ProtocolVersion,
    limits: Limits,
    incoming: BytesMut,
    outgoing: BytesMut,
    read_bytes: usize,
    last_received: Instant,
    acks_quickly: bool,
    /// Bytes were read since the last write, so TCP may not have acknowledged them.
    owes_ack: bool,
    keep_alive: KeepAlive,
    timer: Pin<Box<Sleep>>,
}

/// A connection to a broker on which no MQTT has been spoken yet.
pub struct Dialled(Stream);

impl Dialled {
    /// Connects, waiting at most `wait_max` for TCP and TLS, each.
    pub async fn open(
        route: &Route,
        tls: Option<&ClientTls>,
        wait_max: Duration,
    ) -> Result<Dialled, ClientError> {
        let opened = tokio::time::timeout(wait_max, route.open()).await;
        let stream = opened
            .map_err(|_| ClientError::Timeout { what: "connection", waited: wait_max })?
            .map_err(|source| ClientError::Dial { address: route.to_string(), source })?;
        let stream = match (stream, tls, route) {
            (Stream::Plain(stream), Some(tls), Route::Tcp { address, .. }) => {
                let shaken = tokio::time::timeout(wait_max, Box::pin(tls.connect(stream, address))).await;
                let shaken =
                    shaken.map_err(|_| ClientError::Timeout { what: "TLS handshake", waited: wait_max })?;
                Stream::tls(shaken.map_err(|source| ClientError::Tls { address: address.clone(), source })?)
            }
            (stream, _, _) => stream,
        };
        Ok(Dialled(stream))
    }

    /// Turns the connection into a WebSocket, waiting at most `wait_max`. `host` is the value of the header `Host`.
    pub async fn upgrade(self, host: &str, path: &str, wait_max: Duration) -> Result<Dialled, ClientError> {
        let twice = || ClientError::Upgrade { status: None, problem: "it is one already".to_owned() };
        let opening = Box::pin(WebSocket::open(self.0.into_socket().ok_or_else(twice)?, host, path));
        match tokio::time::timeout(wait_max, opening).await {
            Ok(Ok(web)) => Ok(Dialled(Stream::Web(Box::new(web)))),
            Ok(Err(Failure::Io(source))) => Err(ClientError::Io { source }),
            Ok(Err(Failure::Declined(status, problem))) => Err(ClientError::Upgrade { status, problem }),
            Err(_) => Err(ClientError::Timeout { what: "WebSocket handshake", waited: wait_max }),
        }
    }

    /// Sends CONNECT, and waits at most `wait_max` for a CONNACK with success.
    pub async fn connect(
        self,
        connect: &Connect,
        wait_max: Duration,
    ) -> Result<(Connection, ConnAck), ClientError> {
        let now = Instant::now();
        let mut connection = Connection {
            stream: self.0,
            version: connect.version,
            limits: Limits::of_protocol(),
            incoming: BytesMut::new(),
            outgoing: BytesMut::new(),
            read_bytes: FIRST_READ_BYTES,
            last_received: now,
            acks_quickly: false,
            owes_ack: false,
            keep_alive: KeepAlive::new(0, now),
            timer: Box::pin(tokio::time::sleep_until(now + NEVER)),
        };
        connection.queue(&Packet::Connect(Box::new(connect.clone())))?;
        let connack = connection.handshake(now + wait_max, wait_max).await?;
        let keep_alive_s = connack.properties.server_keep_alive_s.unwrap_or(connect.keep_alive_s);
        connection.keep_alive = KeepAlive::new(keep_alive_s, Instant::now());
        Ok((connection, connack))
    }
}

impl Connection {
    /// Connects to `address` (`HOST:PORT`), with TLS if there is one, and waits for a CONNACK with success.
    pub async fn open(
        address: &str,
        tls: Option<&ClientTls>,
        connect: &Connect,
    ) -> Result<(Connection, ConnAck), ClientError> {
        Connection::open_within(address, tls, connect, CONNECT_WAIT_MAX).await
    }

    /// Like [`Connection::open`], waiting at most `wait_max` for TCP, TLS and CONNACK, each.
    pub async fn open_within(
        address: &str,
        tls: Option<&ClientTls>,
        connect: &Connect,
        wait_max: Duration,
    ) -> Result<(Connection, ConnAck), ClientError> {
        Connection::open_by(&Route::direct(address), tls, connect, wait_max).await
    }

    /// Like [`Connection::open_within`], by a route of any kind. TLS is for TCP only.
    pub async fn open_by(
        route: &Route,
        tls: Option<&ClientTls>,
        connect: &Connect,
        wait_max: Duration,
    ) -> Result<(Connection, ConnAck), ClientError> {
        Dialled::open(route, tls, wait_max).await?.connect(connect, wait_max).await
    }

    async fn handshake(&mut self, until: Instant, waited: Duration) -> Result<ConnAck, ClientError> {
        let connack = loop {
            // A broker of MQTT 3 refuses version 5 in its own format [MQTT-3.1.2-2].
            if self.incoming.starts_with(&[0x20, 2, 0, 1]) {
                return Err(ClientError::Refused {
                    reason: ReasonCode::UNSUPPORTED_PROTOCOL_VERSION,
                    text: String::new(),
                });
            }
            match self.next_packet()? {
                Some(Packet::ConnAck(connack)) => break connack,
                Some(other) => {
                    let problem = format!("{} before CONNACK", name(&other));
                    return Err(ClientError::Protocol { problem });
                }
                None => {}
            }
            if self.exchange(Some(until)).await? == Progress::Deadline {
                return Err(ClientError::Timeout { what: "CONNACK", waited });
            }
        };
        if connack.reason.is_failure() {
            let text = connack.properties.reason_string.as_ref().map_or("", |text| text.as_str());
            return Err(ClientError::Refused { reason: connack.reason, text: text.to_owned() });
        }
        Ok(*connack)
    }

    /// If the next packet is a whole PUBLISH with wildcards in its topic, replaces them so that it can be read, and returns the topic as it
    /// came. Otherwise such a packet ends the connection, and the broker sends it again on the next.
    pub fn mask_wildcards(&mut self) -> Option<String> {
        const PUBLISH: u8 = 3;
        let packet = self.incoming.first().filter(|first| *first >> 4 == PUBLISH);
        let length = packet.and_then(|_| quorate_codec::announced_len(&self.incoming))?;
        let packet = self.incoming.get_mut(1..length)?;
        let body = packet.iter().position(|byte| byte & 0x80 == 0)? + 1;
        let (topic_bytes, rest) = packet.get_mut(body..)?.split_first_chunk_mut::<2>()?;
        let topic = rest.get_mut(..usize::from(u16::from_be_bytes(*topic_bytes)))?;
        let is_wildcard = |byte: &u8| matches!(byte, b'+' | b'#');
        let original = topic.iter().any(is_wildcard).then(|| String::from_utf8_lossy(topic).into_owned())?;
        topic.iter_mut().filter(|byte| is_wildcard(byte)).for_each(|byte| *byte = b'_');
        Some(original)
    }

    /// The next packet that has come in whole. A DISCONNECT is an error.
    pub fn next_packet(&mut self) -> Result<Option<Packet>, ClientError> {
        if self.incoming.is_empty() {
            return Ok(None);
        }
        let refusal = self.mask_refusal();
        let mut packet = quorate_codec::decode(&mut self.incoming, self.version, Role::Server, &self.limits)
            .map_err(|error| ClientError::Protocol { problem: error.to_string() })?;
        if let (Some(Packet::PubAck(ack) | Packet::PubRec(ack)), Some(reason)) = (&mut packet, refusal) {
            ack.reason = reason;
        }
        match packet {
            Some(Packet::Disconnect(Disconnect { reason, reason_string, .. })) => {
                let text = reason_string.as_ref().map_or("", |text| text.as_str()).to_owned();
                Err(ClientError::Disconnected { reason, text })
            }
            packet => Ok(packet),
        }
    }

    /// If the next packet is a whole PUBACK or PUBREC with a failure, puts one in that these packets may have, and returns the real one.
    /// Mosquitto refuses a message above its `message_size_limit` with 0x95, which MQTT does not allow there.
    fn mask_refusal(&mut self) -> Option<ReasonCode> {
        let came = self.incoming.len();
        let [0x40 | 0x50, length @ 3..0x80, _, _, code @ 0x80..=0xff, ..] = &mut *self.incoming else {
            return None;
        };
        let reason = ReasonCode::from_value(*code).unwrap_or(ReasonCode::UNSPECIFIED_ERROR);
        (came >= 2 + usize::from(*length)).then(|| {
            *code = ReasonCode::UNSPECIFIED_ERROR.value();
            reason
        })
    }

    /// Puts a packet into the write buffer. It leaves at the next [`Connection::exchange`].
    pub fn queue(&mut self, packet: &Packet) -> Result<(), ClientError> {
        quorate_codec::encode(packet, self.version, &mut self.outgoing)
            .map_err(|error| ClientError::Encode { problem: error.to_string() })
    }

    /// Puts a PUBLISH into the write buffer, straight from where its parts are kept.
    pub fn queue_publish(&mut self, publish: &PublishParts<'_>) -> Result<(), ClientError> {
        quorate_codec::encode_publish(publish, self.version, &mut self.outgoing)
            .map_err(|error| ClientError::Encode { problem: error.to_string() })
    }

    /// From now on, TCP acknowledges at once what gets no answer, such as a PUBACK. A broker with Nagle's algorithm otherwise holds its
    /// next packet back for 40 ms. See: docs/decisions/0111-quick-acks.md.
    pub fn ack_quickly(&mut self) {
        self.acks_quickly = true;
    }

    /// Moves the pings to whole periods after `origin`. Connections that share it wake their process and their broker only once for all of them.
    pub fn ping_in_step(&mut self, origin: Instant) {
        self.keep_alive.align(origin, Instant::now());
    }

    /// Producers should pause: the write buffer is long.
    pub fn is_congested(&self) -> bool {
        self.outgoing.len() >= OUTGOING_BYTES_HIGH
    }

    /// Sends what is queued, receives what is there, pings when due. Returns as soon as there is something to
    /// do for the caller: bytes came, the write buffer became empty, or `until` has come.
    pub async fn exchange(&mut self, until: Option<Instant>) -> Result<Progress, ClientError> {
        loop {
            let deadline = match (until, self.keep_alive.deadline()) {
                (Some(until), Some(ping)) => Some(until.min(ping)),
                (until, ping) => until.or(ping),
            };
            if let Some(deadline) = deadline.filter(|deadline| *deadline != self.timer.deadline()) {
                self.timer.as_mut().reset(deadline);
            }
            let progress = poll_fn(|context| self.poll_exchange(context, deadline.is_some())).await?;
            if progress != Progress::Deadline {
                return Ok(progress);
            }
            let now = Instant::now();
            match self.keep_alive.due(now, self.last_received) {
                Due::Ping => self.queue(&Packet::PingReq)?,
                Due::Dead => {
                    let waited = now.saturating_duration_since(self.last_received);
                    return Err(ClientError::Timeout { what: "answer to PINGREQ", waited });
                }
                Due::Nothing => {}
            }
            if until.is_some_and(|until| now >= until) {
                return Ok(Progress::Deadline);
            }
        }
    }

    fn poll_exchange(
        &mut self,
        context: &mut Context<'_>,
        timed: bool,
    ) -> Poll<Result<Progress, ClientError>> {
        let sent = match self.poll_write(context) {
            Ok(sent) => sent,
            Err(source) => return Poll::Ready(Err(ClientError::Io { source })),
        };
        match self.poll_read(context) {
            Poll::Ready(Ok(0)) => return Poll::Ready(Err(ClientError::Closed)),
            Poll::Ready(Ok(_)) => return Poll::Ready(Ok(Progress::Received)),
            Poll::Ready(Err(source)) => return Poll::Ready(Err(ClientError::Io { source })),
            Poll::Pending if sent => return Poll::Ready(Ok(Progress::Sent)),
            Poll::Pending => {}
        }
        if std::mem::take(&mut self.owes_ack) && self.acks_quickly {
            self.stream.quick_ack();
        }
        if timed && self.timer.as_mut().poll(context).is_ready() {
            return Poll::Ready(Ok(Progress::Deadline));
        }
        Poll::Pending
    }

    /// Writes what it can; true when that emptied the buffer.
    fn poll_write(&mut self, context: &mut Context<'_>) -> io::Result<bool> {
        if self.outgoing.is_empty() && self.stream.is_flushed() {
            return Ok(false);
        }
        self.owes_ack = false;
        self.stream.poll_write(context, &mut self.outgoing)
    }

    fn poll_read(&mut self, context: &mut Context<'_>) -> Poll<io::Result<usize>> {
        if self.incoming.capacity() - self.incoming.len() < self.read_bytes / 2 {
            self.incoming.reserve(self.read_bytes);
        }
        let room = self.incoming.capacity() - self.incoming.len();
        let read = ready!(self.stream.poll_read(context, &mut self.incoming))?;
        if read == room {
            self.read_bytes = (self.read_bytes * 2).min(READ_BYTES);
        }
        (self.last_received, self.owes_ack) = (Instant::now(), true);
        Poll::Ready(Ok(read))
    }

    /// Whether the broker has closed the connection, without waiting.
    pub fn is_broken(&mut self) -> bool {
        self.stream.is_broken()
    }

    /// Sends everything queued; incoming bytes are left for the next exchange.
    pub async fn flush(&mut self) -> Result<(), ClientError> {
        poll_fn(|context| match self.poll_write(context) {
            Ok(_) if self.outgoing.is_empty() && self.stream.is_flushed() => Poll::Ready(Ok(())),
            Ok(_) => Poll::Pending,
            Err(source) => Poll::Ready(Err(ClientError::Io { source })),
        })
        .await
    }

    /// Sends DISCONNECT and closes the connection, waiting shortly for the broker to have read it.
    pub async fn close(mut self, disconnect: Disconnect) -> Result<(), ClientError> {
        const LINGER: Duration = Duration::from_secs(1);
        self.queue(&Packet::Disconnect(disconnect))?;
        self.flush().await?;
        let end = Instant::now() + LINGER;
        // The broker closes first. Bytes still unread here would otherwise turn the close into a reset,
        // which may throw away the DISCONNECT.
        while !matches!(self.exchange(Some(end)).await, Err(_) | Ok(Progress::Deadline)) {
            self.incoming.clear();
        }
        Ok(())
    }
}

/// Name of a packet in the specification.
pub fn name(packet: &Packet) -> &'static str {
    match packet {
        Packet::Connect(_) => "CONNECT",
        Packet::ConnAck(_) => "CONNACK",
        Packet::Publish(_) => "PUBLISH",
        Packet::PubAck(_) => "PUBACK",
        Packet::PubRec(_) => "PUBREC",
        Packet::PubRel(_) => "PUBREL",
        Packet::PubComp(_) => "PUBCOMP",
        Packet::Subscribe(_) => "SUBSCRIBE",
        Packet::SubAck(_) => "SUBACK",
        Packet::Unsubscribe(_) => "UNSUBSCRIBE",
        Packet::UnsubAck(_) => "UNSUBACK",
        Packet::PingReq => "PINGREQ",
        Packet::PingResp => "PINGRESP",
        Packet::Disconnect(_) => "DISCONNECT",
        Packet::Auth(_) => "AUTH",
    }
}

#[cfg(test)]
mod tests;
