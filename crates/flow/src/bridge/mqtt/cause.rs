//! Where the fault lies when a broker is not reached, or refuses a message.
//!
//! Does not: put it into words; see `login`. Limits: `LOOKUP_WAIT_MAX`.

use std::error::Error;

use quorate_api::flows::Cause;
use quorate_client::ClientError;
use quorate_codec::ReasonCode;
use tokio::net::lookup_host;
use tokio::time::timeout;

use crate::bridge::courier::Setback;
use crate::bridge::limits::LOOKUP_WAIT_MAX;
use crate::definition::Endpoint;

/// `ENOMEM`, `ENFILE` and `EMFILE`, which have these numbers on Linux and the BSDs.
const SHORTAGES: [i32; 3] = [12, 23, 24];

/// Why an attempt has ended, and where the fault lies.
#[derive(Debug)]
pub struct Failure {
    /// Where the fault lies.
    pub cause: Cause,
    /// What it means for the bridge.
    pub setback: Setback,
    /// The broker does not speak this version of MQTT.
    pub(super) is_of_version: bool,
}

impl Failure {
    pub(super) fn of(cause: Cause) -> impl Fn(Setback) -> Failure {
        move |setback| Failure { cause, setback, is_of_version: false }
    }
}

/// Of a failure before CONNECT. The error does not tell a name that is unknown from an address that is silent.
pub async fn of_dial(address: &Endpoint, error: &ClientError) -> Cause {
    let cause = of_connection(error);
    if cause == Cause::Network
        && !matches!(timeout(LOOKUP_WAIT_MAX, lookup_host(address.address())).await, Ok(Ok(_)))
    {
        return Cause::Dns;
    }
    cause
}

/// Of a connection that was refused or has ended.
pub fn of_connection(error: &ClientError) -> Cause {
    let io = error.source().and_then(|source| source.downcast_ref::<std::io::Error>());
    match error {
        _ if io.and_then(std::io::Error::get_ref).is_some_and(|inner| inner.is::<rustls::Error>()) => {
            Cause::Certificate
        }
        _ if io.and_then(std::io::Error::raw_os_error).is_some_and(|code| SHORTAGES.contains(&code)) => {
            Cause::Resources
        }
        ClientError::Tls { .. } | ClientError::Timeout { what: "TLS handshake", .. } => Cause::Certificate,
        ClientError::Refused {
            reason:
                ReasonCode::BAD_USER_NAME_OR_PASSWORD
                | ReasonCode::NOT_AUTHORIZED
                | ReasonCode::BANNED
                | ReasonCode::CLIENT_IDENTIFIER_NOT_VALID,
            ..
        }
        | ClientError::Upgrade { status: Some(401 | 403), .. } => Cause::Credentials,
        ClientError::Disconnected { reason, .. } => of_refusal(*reason),
        ClientError::Timeout { what: "CONNACK", .. }
        | ClientError::Refused { .. }
        | ClientError::Upgrade { .. }
        | ClientError::Closed
        | ClientError::Io { .. }
        | ClientError::Protocol { .. }
        | ClientError::Encode { .. } => Cause::Broker,
        ClientError::Dial { .. } | ClientError::Timeout { .. } => Cause::Network,
    }
}

/// Of a message that the broker has refused with this reason.
pub fn of_refusal(reason: ReasonCode) -> Cause {
    match reason {
        ReasonCode::NOT_AUTHORIZED => Cause::TopicPermission,
        ReasonCode::PACKET_TOO_LARGE => Cause::Size,
        ReasonCode::TOPIC_NAME_INVALID | ReasonCode::PAYLOAD_FORMAT_INVALID => Cause::Template,
        _ => Cause::Broker,
    }
}
