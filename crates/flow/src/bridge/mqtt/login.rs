//! How a bridge reaches a remote broker and logs in.
//!
//! Owns: the transport, CONNECT, and the words for what went wrong. Does not: sign; see `signature`.
//! Invariants: secrets are read at each attempt, and are part of no error.

use std::error::Error;

use bytes::Bytes;
use jiff::Timestamp;
use quorate_api::flows::Cause;
use quorate_client::{CONNECT_WAIT_MAX, ClientError, ClientTls, Connection, Dialled, Route, text};
use quorate_codec::{ConnAck, Connect, ProtocolVersion, QoS, ReasonCode, Text};
use rustls::{AlertDescription, CertificateError};

use super::bag::escaped;
use super::cause::{self, Failure};
use super::signature::{self, EMPTY_BODY, Presigning};
use crate::bridge::courier::Setback;
use crate::bridge::limits::{MQTT_RECEIVE_MAX, MQTT_RECEIVE_MAX_QOS_2};
use crate::bridge::tls;
use crate::definition::limits::AWS_EXPIRY_S_MAX;
use crate::definition::mqtt::MqttBridge;
use crate::definition::profile::{AccessKey, Device, Profile};
use crate::definition::{Endpoint, Secret};
use crate::property::CLUSTER;

/// The version of IoT Hub's interface that its manual names for MQTT.
const HUB_API_VERSION: &str = "2021-04-12";

/// How long a signed URL is valid. Only the handshake needs it; the rest is for clocks that differ.
const SIGNED_URL_S: u32 = 900;

/// Everything for one attempt.
pub struct Login<'a> {
    address: &'a Endpoint,
    profile: Option<&'a Profile>,
    tls: Option<ClientTls>,
    /// What a WebSocket asks for. It may hold a signature.
    path: String,
    connect: Connect,
    advises: bool,
}

impl<'a> Login<'a> {
    /// Reads the secrets and certificates.
    pub async fn prepare(
        bridge: &'a MqttBridge,
        address: &'a Endpoint,
        client_id: &str,
    ) -> Result<Login<'a>, Failure> {
        let tls = if address.scheme.is_tls {
            Some(ClientTls::new(
                tls::config(&bridge.tls_for(address)).await.map_err(Failure::of(Cause::Certificate))?,
            ))
        } else {
            None
        };
        Login::with(bridge, address, client_id, tls).map_err(Failure::of(Cause::Credentials))
    }

    fn with(
        bridge: &'a MqttBridge,
        address: &'a Endpoint,
        client_id: &str,
        tls: Option<ClientTls>,
    ) -> Result<Login<'a>, Setback> {
        let profile = bridge.profile.as_ref();
        let (username, password) = match profile {
            Some(Profile::AzureIotHub(device)) => (
                Some(format!("{}/{}/?api-version={HUB_API_VERSION}", address.host, device.id)),
                device.key.as_ref().map(|key| token(device, key, address)),
            ),
            Some(Profile::AwsIot(_)) | None => {
                (bridge.username.clone(), bridge.password.as_ref().map(|secret| read(secret, "password")))
            }
        };
        let path = match profile {
            Some(Profile::AwsIot(Some(key))) => signed_path(key, address)?,
            _ if !address.path.is_empty() => address.path.clone(),
            Some(Profile::AzureIotHub(_)) => "/$iothub/websocket".to_owned(),
            Some(Profile::AwsIot(None)) | None => "/mqtt".to_owned(),
        };
        let session_expiry_s =
            if matches!(profile, Some(Profile::AwsIot(_))) { AWS_EXPIRY_S_MAX } else { u32::MAX };
        let is_5 = bridge.version == ProtocolVersion::V5;
        let connect = Connect {
            version: bridge.version,
            bridge: bridge.bridge_bit,
            clean_start: bridge.clean_start,
            keep_alive_s: bridge.keep_alive_s,
            client_id: text(client_id).map_err(Setback::Lasting)?,
            will: None,
            username: username.as_deref().map(text).transpose().map_err(Setback::Lasting)?,
            password: password.transpose()?.map(Bytes::from),
            session_expiry_s: (is_5 && !bridge.clean_start).then_some(session_expiry_s),
            receive_max: receive_max(bridge).try_into().ok().filter(|_| is_5),
            packet_bytes_max: None,
            topic_alias_max: None,
            request_response_information: None,
            request_problem_information: None,
            authentication_method: None,
            authentication_data: None,
            user_properties: Vec::from_iter(
                (bridge.version == ProtocolVersion::V5 && profile.is_none() && bridge.publisher.is_none())
                    .then(|| (Text::from_static(CLUSTER), Text::from_static("1"))),
            ),
        };
        Ok(Login { address, profile, tls, path, connect, advises: bridge.publisher.is_none() })
    }

    /// The same, for a connection that leaves nothing behind.
    pub fn without_session(mut self) -> Login<'a> {
        (self.connect.clean_start, self.connect.session_expiry_s) = (true, None);
        self
    }

    /// Gets as far as just before CONNECT.
    pub async fn dial(&self) -> Result<Dialled, Failure> {
        let route = Route::direct(self.address.address());
        let mut dialled = Dialled::open(&route, self.tls.as_ref(), CONNECT_WAIT_MAX).await;
        if self.address.scheme.has_path
            && let Ok(socket) = dialled
        {
            dialled = socket.upgrade(&host_header(self.address), &self.path, CONNECT_WAIT_MAX).await;
        }
        match dialled {
            Ok(dialled) => Ok(dialled),
            Err(error) => {
                Err(Failure { cause: cause::of_dial(self.address, &error).await, ..self.failure(&error) })
            }
        }
    }

    pub async fn connect(&self, dialled: Dialled) -> Result<(Connection, ConnAck), ClientError> {
        let (mut connection, connack) = dialled.connect(&self.connect, CONNECT_WAIT_MAX).await?;
        connection.ack_quickly();
        Ok((connection, connack))
    }

    /// What an error before CONNACK means.
    pub fn failure(&self, error: &ClientError) -> Failure {
        let is_of_version =
            matches!(error, ClientError::Refused { reason: ReasonCode::UNSUPPORTED_PROTOCOL_VERSION, .. });
        Failure { cause: cause::of_connection(error), setback: self.setback(error), is_of_version }
    }

    /// With advice where there is some. A publisher's settings have other names, so `quorate doctor` advises on those.
    fn setback(&self, error: &ClientError) -> Setback {
        let address = self.address;
        let advised = |mend: &str| {
            told(address, error) + &if self.advises { format!("; {mend}") } else { String::new() }
        };
        let (lasting, away) = (|mend| Setback::Lasting(advised(mend)), |mend| Setback::Away(advised(mend)));
        let credentials = match self.profile {
            None => "check the flow's credentials, and its rights at the remote",
            Some(Profile::AwsIot(Some(_))) => {
                "check the access key, its policy, `region` and this machine's clock"
            }
            Some(Profile::AwsIot(None)) => {
                "check the flow's credentials, and that their policy allows its `client_id`"
            }
            Some(Profile::AzureIotHub(_)) => {
                "check `client_id`, the device's key or certificate, and this machine's clock"
            }
        };
        if let Some(mend) = tls_advice(error) {
            return lasting(mend);
        }
        match error {
            ClientError::Refused { reason, .. } => match *reason {
                ReasonCode::UNSUPPORTED_PROTOCOL_VERSION => {
                    lasting("try `version = \"3.1.1\"`, and with that `bridge_bit = false`")
                }
                ReasonCode::BAD_USER_NAME_OR_PASSWORD | ReasonCode::NOT_AUTHORIZED | ReasonCode::BANNED => {
                    lasting(credentials)
                }
                ReasonCode::CLIENT_IDENTIFIER_NOT_VALID => lasting("set another `client_id`"),
                _ => setback(address, error),
            },
            ClientError::Dial { source, .. } => {
                Setback::Away(format!("cannot connect to {address}: {source}"))
            }
            ClientError::Upgrade { status: Some(401 | 403), .. } => lasting(credentials),
            ClientError::Upgrade { status: Some(408 | 429 | 500..), .. } => setback(address, error),
            ClientError::Upgrade { status: Some(_), .. } => lasting("check the URL's path and port"),
            // The services refuse most logins this way.
            ClientError::Closed | ClientError::Io { .. } if self.profile.is_some() => away(credentials),
            // A reset can overtake the alert with which TLS refuses a certificate.
            ClientError::Closed | ClientError::Io { .. } | ClientError::Upgrade { .. }
                if address.scheme.is_tls =>
            {
                away(
                    "check that the port belongs to this scheme, and whether the remote wants a `cert_file` that it trusts",
                )
            }
            ClientError::Closed
            | ClientError::Io { .. }
            | ClientError::Upgrade { .. }
            | ClientError::Tls { .. }
            | ClientError::Protocol { .. } => away("check that the port belongs to this scheme"),
            ClientError::Timeout { .. } | ClientError::Disconnected { .. } | ClientError::Encode { .. } => {
                setback(address, error)
            }
        }
    }
}

/// What the end of a connection means for the bridge.
pub fn setback(address: &Endpoint, error: &ClientError) -> Setback {
    Setback::Away(told(address, error))
}

fn told(address: &Endpoint, error: &ClientError) -> String {
    let cause = error.source().map(|cause| format!(": {cause}")).unwrap_or_default();
    format!("{address}: {error}{cause}")
}

/// What to do if TLS itself has failed. With TLS 1.3, a refusal of the client's certificate comes after the handshake.
fn tls_advice(error: &ClientError) -> Option<&'static str> {
    let cause = error.source()?.downcast_ref::<std::io::Error>()?.get_ref()?;
    Some(match cause.downcast_ref::<rustls::Error>()? {
        rustls::Error::InvalidCertificate(
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
        ) => "use a name of the remote's certificate in the URL, or set `verify_name = false`",
        rustls::Error::InvalidCertificate(
            CertificateError::UnknownIssuer | CertificateError::BadSignature,
        ) => "set `ca_file` to the authority that signed the remote's certificate",
        rustls::Error::InvalidCertificate(_) => {
            "check the remote's certificate, `ca_file` and this machine's clock"
        }
        rustls::Error::AlertReceived(AlertDescription::NoApplicationProtocol) => "check `alpn`",
        rustls::Error::AlertReceived(AlertDescription::InternalError) => return None,
        rustls::Error::AlertReceived(_) => "check whether the remote wants a `cert_file` that it trusts",
        _ => "check that this port speaks TLS",
    })
}

fn read(secret: &Secret, what: &str) -> Result<String, Setback> {
    secret.read().map_err(|why| Setback::Lasting(format!("cannot read the {what} in {secret}: {why}")))
}

fn token(device: &Device, secret: &Secret, address: &Endpoint) -> Result<String, Setback> {
    let key = signature::device_key(&read(secret, "device's key")?, &address.host, &device.id);
    let key = key.map_err(|why| Setback::Lasting(format!("cannot use {secret}: {why}")))?;
    let until_s = Timestamp::now().as_second() + 1 + i64::from(device.token_lifetime_s);
    Ok(signature::token(&format!("{}/devices/{}", address.host, device.id), &key, until_s))
}

fn signed_path(key: &AccessKey, address: &Endpoint) -> Result<String, Setback> {
    let request = Presigning {
        key_id: &read(&key.id, "access key's identifier")?,
        key: &read(&key.secret, "secret access key")?,
        region: &key.region,
        service: "iotdevicegateway",
        host: &host_header(address),
        path: "/mqtt",
        body: EMPTY_BODY,
        lifetime_s: SIGNED_URL_S,
    };
    let path = request.sign(Timestamp::now());
    // Unlike other services of AWS, this one leaves the token out of the signature.
    match &key.session_token {
        Some(token) => Ok(format!("{path}&X-Amz-Security-Token={}", escaped(&read(token, "session token")?))),
        None => Ok(path),
    }
}

/// Without the scheme's own port, as browsers write it.
fn host_header(address: &Endpoint) -> String {
    let both = address.address();
    both.strip_suffix(&format!(":{}", address.scheme.port)).unwrap_or(&both).to_owned()
}

/// How many unacknowledged messages the remote may send.
pub fn receive_max(bridge: &MqttBridge) -> u16 {
    let has_qos_2 = bridge.inbound().any(|rule| rule.qos == QoS::ExactlyOnce);
    let usual = if has_qos_2 { MQTT_RECEIVE_MAX_QOS_2 } else { MQTT_RECEIVE_MAX };
    bridge.inflight_max.unwrap_or(usual).min(MQTT_RECEIVE_MAX)
}
