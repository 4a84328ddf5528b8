//! The courier to an MQTT broker.
//!
//! Owns: the connection to the remote, and the order in which it begins. Does not: judge packets (see `exchange`), or log in (see `login`).
//! Invariants: after CONNACK, nothing is sent or taken until the cluster has confirmed that this process still has the flow's session.
//! So a process that was stopped for a while cannot repeat a message of QoS 2 that its successor has finished.
//! Limits: `MQTT_UNREAD_MAX`. See: docs/decisions/0059-bridges.md.

mod bag;
mod cause;
mod cloud;
mod echoes;
mod exchange;
mod login;
mod receipts;
mod schedule;
mod signature;
mod subscriptions;

use quorate_api::flows::Cause;
use quorate_client::{ClientError, Connection, disconnect_packet, unique};
use quorate_codec::{ConnAck, Packet, ProtocolVersion, ReasonCode};
use tokio::time::{Instant, timeout};

pub use self::cause::Failure;
use self::echoes::Echoes;
use self::exchange::{Exchange, Suspicion};
use self::login::{Login, setback};
use self::schedule::Schedule;
use self::subscriptions::Subscriptions;
use super::copies::Link;
use super::courier::{Courier, Setback};
use super::limits::{MQTT_UNREAD_MAX, RENEWAL_WAIT_MAX};
use super::port::Port;
use crate::definition::Endpoint;
use crate::definition::mqtt::MqttBridge;
use crate::worker::handshake::Assignment;

/// A remote broker.
pub struct Remote<'a> {
    bridge: &'a MqttBridge,
    link: &'a Link,
    client_id: String,
    /// What the session's note says.
    noted: Subscriptions,
    /// Which address to try.
    place: usize,
    suspicion: Suspicion,
    echoes: Echoes,
}

/// Logs in under a client identifier of its own, which leaves the bridge's session alone. Returns what it found.
///
/// # Errors
/// Why the worker would fail.
pub async fn check(flow: &str, bridge: &MqttBridge) -> Result<String, Failure> {
    let checked = check_version(flow, bridge).await;
    match older(bridge, checked.as_ref().err()) {
        Some(older) => check_version(flow, &older).await,
        None => checked,
    }
}

/// The same publisher with MQTT 3.1.1, if it has failed for its version and may choose another.
fn older(bridge: &MqttBridge, failure: Option<&Failure>) -> Option<MqttBridge> {
    (failure?.is_of_version && bridge.publisher.as_ref()?.falls_back)
        .then(|| MqttBridge { version: ProtocolVersion::V311, ..bridge.clone() })
}

async fn check_version(flow: &str, bridge: &MqttBridge) -> Result<String, Failure> {
    let client_id =
        format!("{}-check-{:04x}", bridge.client_id.as_deref().unwrap_or(flow), unique() % 0x1_0000);
    let mut found = Vec::new();
    for address in &bridge.addresses {
        let login = Login::prepare(bridge, address, &client_id).await?.without_session();
        let dialled = login.dial().await?;
        // The services tie a login to its client identifier, so this one would disconnect the bridge.
        if let Some(profile) = &bridge.profile {
            let service = profile.service();
            found.push(format!(
                "{address} answers, and the flow keeps the rules of {service}; the login was not tried"
            ));
            continue;
        }
        let (connection, connack) = login.connect(dialled).await.map_err(|error| login.failure(&error))?;
        let _ = connection.close(disconnect_packet(ReasonCode::NORMAL_DISCONNECTION)).await;
        found.push(format!("{address} takes the login, and {}", exchange::Bounds::of(bridge, &connack)));
    }
    Ok(found.join("; "))
}

impl<'a> Remote<'a> {
    pub fn new(assignment: &Assignment, bridge: &'a MqttBridge, link: &'a Link) -> Remote<'a> {
        link.define(Some(bridge));
        // Two clusters may have flows of the same name, and a restored one is to find its session again.
        let default = || format!("quorate-{}-{:08x}", assignment.flow.name, assignment.founded.0 >> 32);
        Remote {
            bridge,
            link,
            client_id: bridge.client_id.clone().unwrap_or_else(default),
            noted: Subscriptions::read(assignment.note.as_deref()),
            place: 0,
            suspicion: Suspicion::default(),
            echoes: Echoes::default(),
        }
    }

    /// Connects. Returns the packets that bring the remote's subscriptions up to date.
    async fn open(
        &mut self,
        bridge: &MqttBridge,
        address: &Endpoint,
        wanted: &Subscriptions,
        port: &Port<'_>,
    ) -> Result<(Connection, ConnAck, Vec<Packet>), Failure> {
        let login = Login::prepare(bridge, address, &self.client_id).await?;
        let dialled = login.dial().await?;
        let before = self.noted.clone();
        // If CONNECT makes a new session and this process dies, its successor must not take that session for subscribed.
        if before.is_settled_with_filters() {
            self.note(before.unsettled(), false, port).await;
        }
        let (connection, connack) = match login.connect(dialled).await {
            Ok(connected) => connected,
            Err(error) => {
                if matches!(error, ClientError::Refused { .. }) && self.noted != before {
                    self.note(before, false, port).await;
                }
                return Err(login.failure(&error));
            }
        };
        let change = before.change_to(wanted, connack.session_present, bridge.version);
        self.note(change.during, change.resets, port).await;
        Ok((connection, connack, change.packets))
    }

    async fn note(&mut self, subscriptions: Subscriptions, resets: bool, port: &Port<'_>) {
        port.write_note(subscriptions.text(), resets).await;
        self.noted = subscriptions;
    }

    /// Returns `None` if the connection has ended only so that its login is renewed.
    async fn attempt(
        &mut self,
        bridge: &MqttBridge,
        address: &Endpoint,
        port: &Port<'_>,
    ) -> Result<Option<Failure>, Failure> {
        let schedule = Schedule::new(bridge.profile.as_ref(), address, Instant::now());
        let wanted = Subscriptions::of(bridge, &self.client_id, address, bridge.qos_max());
        let (mut connection, connack, requests) = self.open(bridge, address, &wanted, port).await?;
        let mut exchange = Exchange::new(
            bridge,
            &connack,
            requests,
            (self.link, &mut self.echoes),
            &mut self.suspicion,
            schedule,
        );
        let error = loop {
            if let Err(error) = exchange.step(&mut connection, port) {
                break error;
            }
            if let Some(refusal) = exchange.refusal() {
                return Err(Failure::of(Cause::TopicPermission)(Setback::Lasting(format!(
                    "{address} {refusal}"
                ))));
            }
            if exchange.is_subscribed() && self.noted != wanted {
                port.write_note(wanted.text(), false).await;
                self.noted = wanted.clone();
                continue;
            }
            if exchange.is_over(Instant::now()) {
                let _ = timeout(
                    RENEWAL_WAIT_MAX,
                    connection.close(disconnect_packet(ReasonCode::NORMAL_DISCONNECTION)),
                )
                .await;
                return Ok(None);
            }
            let waited = if port.has_room() {
                tokio::select! {
                    progress = connection.exchange(exchange.deadline(Instant::now())) => progress.map(drop),
                    () = port.changed() => Ok(()),
                }
            } else {
                let unread = async {
                    connection.flush().await?;
                    port.changed().await;
                    Ok(())
                };
                let left =
                    exchange.unread_since().map(|since| MQTT_UNREAD_MAX.saturating_sub(since.elapsed()));
                timeout(left.unwrap_or(MQTT_UNREAD_MAX), unread).await.map_err(|_| {
                    let why = format!("the cluster has no room for the messages of {address}");
                    Failure::of(Cause::Resources)(Setback::Busy { why, retry_after: None })
                })?
            };
            if let Err(error) = waited {
                break error;
            }
        };
        // A broker that closes upon a packet may have said why, or have acknowledged earlier ones.
        let error = exchange.step(&mut connection, port).err().unwrap_or(error);
        exchange.ended(&error, port);
        Ok(Some(Failure::of(cause::of_connection(&error))(setback(address, &error))))
    }
}

impl Courier for Remote<'_> {
    async fn carry(&mut self, port: &Port<'_>) -> Setback {
        let bridge = self.bridge;
        let Some(address) = bridge.addresses.get(self.place % bridge.addresses.len().max(1)) else {
            return Setback::Lasting("the flow names no address".to_owned());
        };
        let failure = loop {
            let mut ended = self.attempt(bridge, address, port).await;
            if let Some(older) = older(bridge, ended.as_ref().err()) {
                ended = Box::pin(self.attempt(&older, address, port)).await;
            }
            match ended {
                Ok(None) => _ = port.rewind(),
                Ok(Some(failure)) => break failure,
                Err(failure) => {
                    self.place += 1;
                    break failure;
                }
            }
        };
        port.blame(failure.cause);
        failure.setback
    }
}
