//! `/v1/flows`: what each flow does, and why one stands still. Also what a flow's worker reports to its node.
//!
//! Invariants: nothing here holds a connection string. See: docs/operations/flows.md.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Response to `GET /v1/flows`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct FlowList {
    /// All flows, in the order of their names.
    pub flows: Vec<FlowStatus>,
}

/// One flow.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct FlowStatus {
    /// Its name.
    pub name: String,
    /// What it is doing.
    pub state: FlowState,
    /// Why it stands still, and what to do about that.
    pub reason: Option<String>,
    /// What is at its other end.
    pub kind: FlowKind,
    /// Its table, with the schema if the definition names one, or the remote of a bridge.
    pub target: String,
    /// The URL of its archive.
    pub archive: Option<String>,
    /// The topic filters whose messages it takes.
    pub topics: Vec<String>,
    /// The topic filters to which a bridge brings messages.
    pub inbound_topics: Vec<String>,
    /// The node to which its worker is connected.
    pub node: Option<String>,
    /// The home partition of its session.
    pub partition: u32,
    /// The cluster's history, in 16 hexadecimal digits.
    pub history: String,
    /// The histories that a restore or a promotion has left, the parent first.
    pub ancestors: Vec<Ancestor>,
    /// What waits for it; absent when its partition does not answer, or has lost its session.
    pub backlog: Option<FlowBacklog>,
    /// Rows written, or messages carried in both directions, per second and lately.
    pub messages_per_second: u64,
    /// Its dead letters; absent until a worker has counted those in the database, or when the partition of a bridge's does not answer.
    pub dead_letters: Option<u64>,
    /// What its workers have done since their nodes started.
    pub counts: FlowCounts,
    /// The last time that the database came back without confirmed commits, since the nodes started.
    pub gap: Option<Gap>,
    /// How the table on a SQL Server replica differs from that on the primary.
    pub replica_differences: Vec<String>,
    /// Whether a bridge or publisher has a connection to its remote.
    pub connected: bool,
    /// Resources of a publisher whose newest event has used up its retries, and is still being tried.
    pub overdue: u64,
    /// What is wrong now, as far as the cause is known.
    pub troubles: Vec<Trouble>,
}

/// Something that holds a flow up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Trouble {
    /// Where the fault lies.
    pub cause: Cause,
    /// What has happened.
    pub message: String,
}

/// Where the fault lies when messages do not reach an MQTT broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    /// Its address cannot be reached.
    Network,
    /// Its name cannot be resolved.
    Dns,
    /// It refuses the login, or the password cannot be read.
    Credentials,
    /// TLS fails.
    Certificate,
    /// It denies a topic.
    TopicPermission,
    /// It refuses a message for its size.
    Size,
    /// A template makes no valid topic or message.
    Template,
    /// The cluster is short of room.
    Resources,
    /// It is reached, but does not serve.
    Broker,
    /// `MQTT_MAX_RETRIES` or `MQTT_RETRY_DELAY_MS` is unfit.
    RetrySettings,
}

/// What is at the other end of a flow.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum FlowKind {
    /// A table in PostgreSQL.
    #[default]
    Postgres,
    /// A table in SQL Server.
    Mssql,
    /// An MQTT broker.
    Mqtt,
    /// A peer of AMQP 1.0.
    Amqp,
    /// A webhook.
    Http,
    /// An archive, and nothing behind it.
    Archive,
    /// An MQTT broker that gets the events of resources.
    Publisher,
}

/// What a flow is doing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum FlowState {
    /// No worker has its session, or the worker has not reached the other end yet.
    #[default]
    Waiting,
    /// It writes or carries what arrives.
    Running,
    /// The other end has trouble that passes by itself.
    Retrying,
    /// Somebody has to act.
    Stopped,
    /// An operator has paused it.
    Paused,
    /// It takes no new messages, writes what waits, and is about to be removed.
    Ending,
}

/// An earlier history.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Ancestor {
    /// The history, in 16 hexadecimal digits.
    pub history: String,
    /// The last entry of the flow's partition that the next history has too.
    pub index: u64,
    /// Only promotions of a site lead from it to the present history, and no restore.
    pub switched: bool,
}

/// The messages that a flow has not written yet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FlowBacklog {
    /// Messages, including those that its worker has and has not acknowledged.
    pub messages: u64,
    /// Their bytes.
    pub bytes: u64,
    /// How many may be queued.
    pub messages_max: u64,
    /// How many bytes may be queued.
    pub bytes_max: u64,
    /// How full the queue is, by messages or by bytes, whichever is more.
    pub percent: u64,
    /// Whether a full queue drops its oldest messages. Otherwise it refuses publishers.
    pub drops: bool,
    /// The age of the oldest message in milliseconds: 0 without any, and absent when it is not known.
    pub lag_ms: Option<u64>,
    /// Messages dropped since the flow began.
    pub dropped: u64,
    /// Publishes refused since the flow began.
    pub refused: u64,
    /// The last position that a worker has acknowledged, in 24 hexadecimal digits.
    pub position: String,
}

/// What became of messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct FlowCounts {
    /// Written as rows.
    pub rows: u64,
    /// Stored in an archive.
    pub archived: u64,
    /// Taken by the remote of a bridge.
    pub sent: u64,
    /// Brought into the cluster by a bridge.
    pub received: u64,
    /// Dropped by a bridge, because they had come back or had come round another way.
    pub looped: u64,
    /// Written as dead letters.
    pub dead: u64,
    /// Left out by a condition, or by a bridge because they had expired or matched none of its topics, or replaced by a later event.
    pub left_out: u64,
    /// Skipped, because they had been written before or, with `once`, taken in before.
    pub repeated: u64,
    /// How many of the rows and dead letters came with QoS 0.
    pub qos0_written: u64,
    /// Messages of QoS 0 that reached a worker and were given up.
    pub qos0_dropped: u64,
    /// Times that the remote refused a message.
    pub refusals: u64,
    /// Connections to the remote.
    pub connects: u64,
    /// Attempts to connect that failed.
    pub connect_failures: u64,
    /// Connections that have ended.
    pub disconnects: u64,
    /// When some of these happened last.
    pub last: FlowMoments,
}

/// Times in milliseconds since 1970, by the clocks of the workers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct FlowMoments {
    /// A connection to the remote began.
    pub connect_ms: Option<i64>,
    /// One ended.
    pub disconnect_ms: Option<i64>,
    /// The remote took a message.
    pub sent_ms: Option<i64>,
    /// It refused one.
    pub refusal_ms: Option<i64>,
}

/// Acknowledged messages that the database has lost.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Gap {
    /// The last position that the database still had.
    pub after: String,
    /// The last position that it had confirmed.
    pub through: String,
}

/// Response to `DELETE /v1/flows/{name}`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FlowRemoval {
    /// Whether the flow is gone. If not, it is ending: repeat the request.
    pub removed: bool,
    /// Messages that still wait or, once the flow is gone, that were dropped with it.
    pub messages: u64,
    /// Dead letters that were dropped with a bridge.
    pub dead_letters: u64,
}

/// Response to `GET /v1/flows/{name}/dead`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DeadLetterPage {
    /// Oldest first.
    pub letters: Vec<DeadLetter>,
    /// How many follow them.
    pub more: u64,
    /// The value of `after` for the next page. Absent when nothing follows, or when older letters must go before it can be reached.
    pub next: Option<String>,
}

/// A message that a bridge could not carry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DeadLetter {
    /// The letter's position, in 24 hexadecimal digits.
    pub id: String,
    /// The topic that the message had, or should have had, in the cluster. Absent if a client has published the letter.
    pub topic: Option<String>,
    /// Why it was not carried.
    pub reason: String,
    /// Whether it came from the remote.
    pub inbound: bool,
    /// The identity with which it was sent to the remote.
    pub message_id: Option<String>,
    /// Its RETAIN flag.
    pub retain: bool,
    /// Whether a part of it was left out, because the letter would have been too large for the cluster.
    pub cut: bool,
    /// Its Content Type.
    pub content_type: Option<String>,
    /// Its User Properties in order: name and value.
    pub user_properties: Vec<(String, String)>,
    /// Up to 4 MiB of its payload, in Base64 with padding.
    pub payload_base64: String,
    /// Bytes of the whole payload.
    pub payload_bytes: u64,
}

/// Which dead letters of a bridge to retry or drop.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct LetterChoice {
    /// Only for dropping: the letters with these ids.
    pub ids: Vec<String>,
    /// Start after the letter with this id.
    pub after: Option<String>,
    /// At most so many, oldest first.
    pub limit: Option<u64>,
}

/// What a request to retry or drop dead letters has done.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LettersSettled {
    /// How many it has handed back to the bridge, or dropped.
    pub letters: u64,
    /// How many cannot be retried.
    pub remaining: u64,
    /// The first of those.
    pub examples: Vec<RemainingLetter>,
    /// How many of the chosen letters it has not reached.
    pub more: u64,
    /// If present, repeat the request with this as `after`, and with `more` as `limit`.
    pub next: Option<String>,
}

/// A dead letter that cannot be retried.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RemainingLetter {
    /// Its id.
    pub id: String,
    /// Why not.
    pub reason: String,
}

/// What a worker publishes to its node when it has news.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct WorkerReport {
    /// How its writing goes.
    pub state: FlowState,
    /// Why it writes nothing.
    pub reason: Option<String>,
    /// What it has done since its last report.
    pub counts: FlowCounts,
    /// Rows or messages per second since its last report.
    pub messages_per_second: u64,
    /// The flow's dead letters in the database.
    pub dead_letters: Option<u64>,
    /// A gap that it has found since its last report.
    pub gap: Option<Gap>,
    /// How the replica's table differs from the primary's.
    pub replica_differences: Vec<String>,
    /// Whether it has a connection to the remote.
    pub connected: bool,
    /// Resources whose newest event has used up its retries.
    pub overdue: u64,
    /// The causes that it knows.
    pub troubles: Vec<Trouble>,
}

impl FlowKind {
    /// Its name in JSON, and its key in a definition.
    pub fn as_str(self) -> &'static str {
        match self {
            FlowKind::Postgres => "postgres",
            FlowKind::Mssql => "mssql",
            FlowKind::Mqtt => "mqtt",
            FlowKind::Amqp => "amqp",
            FlowKind::Http => "http",
            FlowKind::Archive => "archive",
            FlowKind::Publisher => "publisher",
        }
    }

    /// Whether the flow is a bridge or a publisher. Otherwise it writes a table or an archive.
    pub fn is_bridge(self) -> bool {
        match self {
            FlowKind::Postgres | FlowKind::Mssql | FlowKind::Archive => false,
            FlowKind::Mqtt | FlowKind::Amqp | FlowKind::Http | FlowKind::Publisher => true,
        }
    }
}

impl FlowState {
    /// All states.
    pub const ALL: [FlowState; 6] = [
        FlowState::Waiting,
        FlowState::Running,
        FlowState::Retrying,
        FlowState::Stopped,
        FlowState::Paused,
        FlowState::Ending,
    ];

    /// Its name in JSON and in metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            FlowState::Waiting => "waiting",
            FlowState::Running => "running",
            FlowState::Retrying => "retrying",
            FlowState::Stopped => "stopped",
            FlowState::Paused => "paused",
            FlowState::Ending => "ending",
        }
    }
}

impl FlowCounts {
    /// Adds other counts to these.
    pub fn add(&mut self, other: FlowCounts) {
        let FlowCounts {
            rows,
            archived,
            sent,
            received,
            looped,
            dead,
            left_out,
            repeated,
            qos0_written,
            qos0_dropped,
            refusals,
            connects,
            connect_failures,
            disconnects,
            last,
        } = other;
        self.rows = self.rows.saturating_add(rows);
        self.archived = self.archived.saturating_add(archived);
        self.sent = self.sent.saturating_add(sent);
        self.received = self.received.saturating_add(received);
        self.looped = self.looped.saturating_add(looped);
        self.dead = self.dead.saturating_add(dead);
        self.left_out = self.left_out.saturating_add(left_out);
        self.repeated = self.repeated.saturating_add(repeated);
        self.qos0_written = self.qos0_written.saturating_add(qos0_written);
        self.qos0_dropped = self.qos0_dropped.saturating_add(qos0_dropped);
        self.refusals = self.refusals.saturating_add(refusals);
        self.connects = self.connects.saturating_add(connects);
        self.connect_failures = self.connect_failures.saturating_add(connect_failures);
        self.disconnects = self.disconnects.saturating_add(disconnects);
        self.last = FlowMoments {
            connect_ms: self.last.connect_ms.max(last.connect_ms),
            disconnect_ms: self.last.disconnect_ms.max(last.disconnect_ms),
            sent_ms: self.last.sent_ms.max(last.sent_ms),
            refusal_ms: self.last.refusal_ms.max(last.refusal_ms),
        };
    }
}
