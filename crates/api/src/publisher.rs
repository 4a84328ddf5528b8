//! `/mqtt/servers` and `/resources`: the brokers that get events, what each resource sends them, and the events.
//!
//! The names are those of the access system whose API this is, and so in camel case.
//! Invariants: no answer and no `Debug` output holds a password. See: docs/operations/publisher.md.

use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Map, Value};
use utoipa::ToSchema;

use crate::flows::{Cause, Trouble};

/// A broker that gets events.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Server {
    /// Its number.
    pub id: u64,
    /// A name for people.
    pub name: String,
    /// Its host name or address.
    pub host: String,
    /// Its port.
    pub port: u16,
    /// The user name for it.
    pub username: Option<String>,
    /// Whether a password is stored.
    pub has_password: bool,
    /// The client identifier; null for one made from the names of the flow and the cluster.
    pub client_id: Option<String>,
    /// Whether the connection uses TLS.
    pub use_tls: bool,
    /// A file on every node with the authorities to trust; null for those of the system.
    pub ca_file: Option<String>,
    /// 5, 4 for MQTT 3.1.1, or 3 for 3.1; null for 5, and 4 if the broker refuses that.
    pub protocol_version: Option<u8>,
    /// Variables that no template may send to it, such as `user.name`.
    pub forbidden_fields: Vec<String>,
    /// The flow that serves it.
    pub flow: String,
    /// When it was added (RFC 3339).
    pub created_at: Option<String>,
    /// When it was last changed.
    pub updated_at: Option<String>,
}

/// Body of `POST /mqtt/servers`, which needs `name` and `host`, and of `PUT /mqtt/servers/{id}`.
///
/// A field that is left out keeps its value. Null or an empty string removes an optional one.
#[derive(Clone, Default, Deserialize, ToSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
#[allow(missing_docs, clippy::option_option)] // `Server` describes them. Absent and null differ.
pub struct ServerChange {
    pub name: Option<String>,
    pub host: Option<String>,
    /// 1883 by default, and 8883 with TLS.
    pub port: Option<u16>,
    #[serde(deserialize_with = "given")]
    pub username: Option<Option<String>>,
    #[serde(deserialize_with = "given")]
    pub password: Option<Option<String>>,
    #[serde(deserialize_with = "given")]
    pub client_id: Option<Option<String>>,
    pub use_tls: Option<bool>,
    #[serde(deserialize_with = "given")]
    pub ca_file: Option<Option<String>>,
    #[serde(deserialize_with = "given")]
    pub protocol_version: Option<Option<u8>>,
    pub forbidden_fields: Option<Vec<String>>,
    // An answer can be sent back as it is.
    #[schema(ignore, value_type = Object)]
    pub id: IgnoredAny,
    #[schema(ignore, value_type = Object)]
    pub has_password: IgnoredAny,
    #[schema(ignore, value_type = Object)]
    pub flow: IgnoredAny,
    #[schema(ignore, value_type = Object)]
    pub created_at: IgnoredAny,
    #[schema(ignore, value_type = Object)]
    pub updated_at: IgnoredAny,
}

/// Response to `POST /mqtt/servers/{id}/test`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ServerTest {
    /// Whether the broker took the login.
    pub success: bool,
    /// What was found.
    pub message: String,
    /// Where the fault lies; null on success.
    pub cause: Option<Cause>,
}

/// How it goes with a broker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct ServerStatus {
    /// Whether a worker has a connection to it.
    pub connected: bool,
    /// The verdict.
    pub health_status: HealthStatus,
    /// Counts since the nodes started.
    pub stats: ServerStats,
    /// What waits for it; null when its partition does not answer.
    pub queue: Option<ServerQueue>,
}

/// The verdict on a broker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct HealthStatus {
    /// It is connected, nothing holds its messages up, and fewer than 30 % of the attempts to connect have failed.
    pub healthy: bool,
    /// Why.
    pub details: String,
    /// What is wrong now.
    pub troubles: Vec<Trouble>,
}

/// Counts since the nodes started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ServerStats {
    /// Of connections.
    pub connection: ConnectionStats,
    /// Of messages.
    pub messages: MessageStats,
}

/// Counts of connections. A time is absent if that has not happened.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct ConnectionStats {
    /// Attempts to connect.
    pub connection_attempts: u64,
    /// Those that failed.
    pub connection_failures: u64,
    /// The others.
    pub connection_successes: u64,
    /// When the last connection began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_connect_time: Option<String>,
    /// When one ended last.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_disconnect_time: Option<String>,
}

/// Counts of messages. A time is absent if that has not happened.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct MessageStats {
    /// Messages that the broker took.
    pub published: u64,
    /// Times that it refused one.
    pub failed: u64,
    /// When it last took one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_publish_time: Option<String>,
    /// When it last refused one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_failure_time: Option<String>,
}

/// What waits for a broker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct ServerQueue {
    /// Messages that the broker does not have yet.
    pub length: u64,
    /// The age of the oldest in milliseconds: 0 without any, and null when it is not known.
    pub oldest_age_ms: Option<u64>,
    /// Resources whose newest event has used up its retries, and is still being tried.
    pub overdue: u64,
    /// Messages that were given up; null when their partition does not answer.
    pub dead_letters: Option<u64>,
}

/// What a resource sends. It is also the document of the definition `resource.ID`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Resource {
    /// The variable `name`, unless an event gives another.
    #[serde(default)]
    pub name: String,
    /// The QoS of its messages; 2 by default.
    #[serde(default = "exactly_once")]
    pub qos: u8,
    /// Their RETAIN flag.
    #[serde(default)]
    pub retain: bool,
    /// Whether "not in use" replaces an "in use" that still waits.
    #[serde(default)]
    pub latest: bool,
    /// Where its events go. A server may appear more than once.
    pub servers: Vec<ResourceServer>,
}

/// The templates of a resource for one broker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[allow(clippy::struct_excessive_bools)] // They are the access system's.
pub struct ResourceServer {
    /// The broker.
    pub server_id: u64,
    /// The topic of "in use".
    pub in_use_topic: String,
    /// Its payload.
    pub in_use_message: String,
    /// The topic of "not in use".
    pub not_in_use_topic: String,
    /// Its payload.
    pub not_in_use_message: String,
    /// The topic of the message that a takeover has for itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub takeover_topic: Option<String>,
    /// Its payload.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub takeover_message: Option<String>,
    /// Whether a takeover first sends "not in use", for the previous user.
    #[serde(default)]
    pub on_takeover_send_stop: bool,
    /// Whether it sends its own message, if there is one; true by default.
    #[serde(default = "yes")]
    pub on_takeover_send_takeover: bool,
    /// Whether it then sends "in use".
    #[serde(default)]
    pub on_takeover_send_start: bool,
    /// Whether payloads are plain text even if they begin like JSON.
    #[serde(default)]
    pub plain_text: bool,
}

/// Body of `POST /resources/{id}/events`. Other fields are ignored.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct ResourceEvent {
    /// What has happened.
    #[serde(alias = "type")]
    pub event: EventKind,
    /// A string or a number. An event with the id of its predecessor is not sent again.
    #[serde(default, alias = "event_id")]
    #[schema(value_type = Option<String>)]
    pub event_id: Option<Value>,
    /// When it happened (RFC 3339); by default when it arrives.
    #[serde(default, alias = "timestamp")]
    pub time: Option<String>,
    /// The resource's name, if it differs from the stored one.
    #[serde(default)]
    pub name: Option<String>,
    /// Who uses the resource, or has used it. Templates can read all its fields.
    #[serde(default)]
    #[schema(value_type = Option<Object>)]
    pub user: Option<Map<String, Value>>,
    /// From whom it was taken over.
    #[serde(default)]
    #[schema(value_type = Option<Object>)]
    pub previous_user: Option<Map<String, Value>>,
}

/// What has happened to a resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum EventKind {
    /// Somebody has begun to use it.
    Started,
    /// Nobody uses it any more.
    Ended,
    /// Another user has it now.
    TakenOver,
}

/// Response to `POST /resources/{id}/events`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct EventReceipt {
    /// The brokers for which the event has messages.
    pub servers: Vec<ServerReceipt>,
}

/// What became of an event at one broker's queue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct ServerReceipt {
    /// The broker.
    pub server_id: u64,
    /// What became of it.
    pub outcome: EventOutcome,
}

/// What became of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum EventOutcome {
    /// Its messages are durable, and will be sent.
    Queued,
    /// It was taken before, and is not sent again.
    Repeated,
    /// A later event was taken before it, so it is not sent.
    Outdated,
}

fn given<'de, D: Deserializer<'de>, T: Deserialize<'de>>(deserializer: D) -> Result<Option<T>, D::Error> {
    T::deserialize(deserializer).map(Some)
}

fn exactly_once() -> u8 {
    2
}

fn yes() -> bool {
    true
}
