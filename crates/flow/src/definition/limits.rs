//! Bounds on a flow's definition, each with its reason.

/// Longest name of a flow, schema, table or column. PostgreSQL cuts longer names off without an error.
pub const FLOW_NAME_BYTES_MAX: usize = 63;

/// Longest string in a definition. Sources are repeated in the reason of every dead letter.
pub const FLOW_TEXT_BYTES_MAX: usize = 1024;

/// Most topic filters of a flow. At their longest they fit one SUBSCRIBE of about 64 KiB.
pub const FLOW_TOPICS_MAX: usize = 64;

/// Most columns of a flow: well below the 1,024 of a table in SQL Server.
pub const FLOW_COLUMNS_MAX: usize = 256;

/// Most columns of a key: what an index of SQL Server before 2016 takes.
pub const FLOW_KEY_COLUMNS_MAX: usize = 16;

/// Most entries of `require`, of `where`, and of one list in `where`. Each costs time for every message.
pub const FLOW_CONDITIONS_MAX: usize = 64;

/// Most digits of a number with a fraction or an exponent. A document's parser rounds it to an `f64`, which keeps 15.
pub const FLOW_FLOAT_DIGITS_MAX: usize = 15;

/// Longest definition, as JSON. A worker gets it in one property of CONNACK, which holds 65,535 bytes.
pub const FLOW_DOCUMENT_BYTES_MAX: usize = 60 * 1024;

/// Most flows of a cluster that write tables. Each is a process on every node, and a label of its metrics.
pub const FLOWS_MAX: usize = 100;

/// Most bridges of a cluster. They share one process on each node, and each standby asks for its session once a second.
pub const BRIDGES_MAX: usize = 500;

/// Most addresses of one remote broker.
pub const REMOTE_ADDRESSES_MAX: usize = 16;

/// Most entries of a webhook's `headers`, `allow` and `dead_statuses`. Many servers take only 100 headers.
pub const WEBHOOK_ENTRIES_MAX: usize = 32;

/// Most messages in one request. The session of a bridge has hardly more in flight.
pub const WEBHOOK_BATCH_MAX: u16 = 1000;

/// Largest body of a batch. A worker holds it twice, beside its messages.
pub const WEBHOOK_BATCH_BYTES_MAX: usize = 16 << 20;

/// Most unsettled messages on a link of AMQP. The session of a bridge has no more in flight.
pub const AMQP_INFLIGHT_MAX: u16 = 1024;

// The bounds below are those that AWS IoT Core and Azure IoT Hub publish. docs/operations/cloud-brokers.md names the sources.

/// Longest client identifier, at both services.
pub const CLOUD_CLIENT_ID_BYTES_MAX: usize = 128;

/// Largest payload at AWS IoT. With the bounds on topic and properties, a packet stays below the service's 146 KiB.
pub const AWS_PAYLOAD_BYTES_MAX: u32 = 128 * 1024;

/// Longest topic or filter at AWS IoT.
pub const AWS_TOPIC_BYTES_MAX: usize = 256;

/// Most levels of a topic or filter at AWS IoT: seven slashes.
pub const AWS_TOPIC_LEVELS_MAX: usize = 8;

/// Most bytes in all user properties of a message at AWS IoT, and in its correlation data.
pub const AWS_PROPERTY_BYTES_MAX: usize = 8 * 1024;

/// Longest content type at AWS IoT.
pub const AWS_CONTENT_TYPE_BYTES_MAX: usize = 256;

/// Most subscriptions of a connection to AWS IoT.
pub const AWS_SUBSCRIPTIONS_MAX: usize = 50;

/// Most unacknowledged messages on a connection to AWS IoT.
pub const AWS_INFLIGHT_MAX: u16 = 100;

/// Most messages in a second on a connection to AWS IoT. It discards further ones.
pub const AWS_PUBLISHES_PER_S_MAX: u32 = 100;

/// Shortest keep-alive at AWS IoT.
pub const AWS_KEEP_ALIVE_S_MIN: u16 = 30;

/// Longest keep-alive at AWS IoT.
pub const AWS_KEEP_ALIVE_S_MAX: u16 = 1200;

/// Longest expiry of a session or a message at AWS IoT.
pub const AWS_EXPIRY_S_MAX: u32 = 7 * 86_400;

/// Longest life of a WebSocket at AWS IoT.
pub const AWS_WEBSOCKET_S_MAX: u32 = 86_400;

/// Largest message at IoT Hub: its payload, and the names and values of its properties.
pub const HUB_MESSAGE_BYTES_MAX: u32 = 256 * 1024;

/// Longest keep-alive at IoT Hub.
pub const HUB_KEEP_ALIVE_S_MAX: u16 = 1177;

/// Shortest life of a token for IoT Hub. The bound is ours: a connection must carry something in half of it.
pub const HUB_TOKEN_S_MIN: u32 = 5;

/// How long messages gather for one object of an archive, unless its definition says otherwise. A store charges for each request.
pub const ARCHIVE_EVERY_S: u32 = 1;

/// Most resources of a cluster. A change of a server's forbidden fields tries the templates of all that use it.
pub const RESOURCES_MAX: usize = 10_000;
