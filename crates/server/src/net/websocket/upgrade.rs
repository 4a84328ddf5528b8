//! The opening handshake of a WebSocket: its path, its sub-protocol and the size of its head.
//!
//! Invariants: a refused request gets an answer that says why; no compression is offered.
//! Limits: `WEBSOCKET_HEAD_BYTES_MAX`. Spec: MQTT 5, 6.0; RFC 6455, 4.2.

use std::io;

use quorate_codec::Spoken;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_tungstenite::tungstenite::handshake::machine::TryParse;
use tokio_tungstenite::tungstenite::handshake::server::{Request, Response, create_response, write_response};
use tokio_tungstenite::tungstenite::http::{HeaderValue, StatusCode};

use crate::limits::WEBSOCKET_HEAD_BYTES_MAX;
use crate::net::carrier::Carrier;
use crate::net::wrong_protocol::WrongProtocol;

/// Sub-protocols accepted, best first; the second is what MQTT 3.1 clients offer.
const PROTOCOLS: [&str; 2] = ["mqtt", "mqttv3.1"];

/// Paths accepted.
const PATHS: [&str; 2] = ["/mqtt", "/"];

/// Why a client gets no WebSocket.
#[derive(Debug, thiserror::Error)]
pub enum UpgradeError {
    /// The connection broke or ended.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The request was answered with an error.
    #[error("the request was refused with {status}: {problem}")]
    Refused {
        /// Status of the answer.
        status: StatusCode,
        /// What it said.
        problem: &'static str,
        /// What came, when that is no HTTP.
        instead: Option<WrongProtocol>,
    },
}

/// Answers the request, and returns what came after it.
pub(super) async fn upgrade(stream: &mut Carrier) -> Result<Vec<u8>, UpgradeError> {
    match read_request(stream).await {
        Ok((response, rest)) => {
            let mut answer = Vec::new();
            write_response(&mut answer, &response).map_err(io::Error::other)?;
            stream.write_all(&answer).await?;
            stream.flush().await?;
            Ok(rest)
        }
        Err(UpgradeError::Refused { status, problem, instead }) => {
            let answer = format!(
                "HTTP/1.1 {status}\r\nContent-Type: text/plain\r\nContent-Length: {}\r\nConnection: \
                 close\r\n\r\n{problem}\n",
                problem.len() + 1
            );
            stream.write_all(answer.as_bytes()).await?;
            stream.shutdown().await?;
            Err(UpgradeError::Refused { status, problem, instead })
        }
        Err(error) => Err(error),
    }
}

/// Reads a request; gives the answer and what came after the request.
async fn read_request(stream: &mut Carrier) -> Result<(Response, Vec<u8>), UpgradeError> {
    let refused = |status, problem| UpgradeError::Refused { status, problem, instead: None };
    let mut head = Vec::new();
    loop {
        let begun = head.len();
        let room = WEBSOCKET_HEAD_BYTES_MAX.saturating_sub(begun);
        let mut part = (&mut *stream).take(u64::try_from(room).unwrap_or(0));
        if part.read_buf(&mut head).await? == 0 {
            return Err(match room {
                0 => refused(StatusCode::BAD_REQUEST, "the request headers exceed 8 KiB"),
                _ => io::Error::from(io::ErrorKind::UnexpectedEof).into(),
            });
        }
        // The first piece shows what is no HTTP; from then on only a whole head is looked at: one that comes byte by byte
        // costs no more than another.
        if begun > 0 && !ends_within(&head, begun) {
            continue;
        }
        match Request::try_parse(&head) {
            Ok(None) => (),
            Ok(Some((length, request))) => {
                let response = create_response(&request).map_err(|_| {
                    refused(StatusCode::BAD_REQUEST, "this is not an upgrade to WebSocket version 13")
                })?;
                return Ok((check_request(&request, response)?, head.split_off(length)));
            }
            Err(_) => {
                return Err(UpgradeError::Refused {
                    status: StatusCode::BAD_REQUEST,
                    problem: "this is not a WebSocket request",
                    instead: WrongProtocol::of(&head, Spoken::WebSocket),
                });
            }
        }
    }
}

/// Whether an empty line ends in what came after the first `begun` bytes.
fn ends_within(head: &[u8], begun: usize) -> bool {
    let new = head.get(begun.saturating_sub(2)..).unwrap_or_default();
    new.windows(2).any(|end| end == b"\n\n") || new.windows(3).any(|end| end == b"\n\r\n")
}

/// [MQTT-6.0.0-3] the client offers `mqtt`; [MQTT-6.0.0-4] the server answers with it.
fn check_request(request: &Request, mut response: Response) -> Result<Response, UpgradeError> {
    let refused = |status, problem| Err(UpgradeError::Refused { status, problem, instead: None });
    if !PATHS.contains(&request.uri().path()) {
        return refused(StatusCode::NOT_FOUND, "MQTT is served at /mqtt");
    }
    let offered: Vec<&str> = request
        .headers()
        .get_all("Sec-WebSocket-Protocol")
        .iter()
        .filter_map(|value| value.to_str().ok())
        .flat_map(|value| value.split(','))
        .map(str::trim)
        .collect();
    let Some(chosen) = PROTOCOLS.into_iter().find(|protocol| offered.contains(protocol)) else {
        return refused(StatusCode::BAD_REQUEST, "offer the WebSocket sub-protocol mqtt");
    };
    response.headers_mut().insert("Sec-WebSocket-Protocol", HeaderValue::from_static(chosen));
    Ok(response)
}
