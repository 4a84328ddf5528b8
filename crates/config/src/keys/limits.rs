//! `[limits]`: bounds for clients, sessions and memory.

use std::time::Duration;

use quorate_codec::limits::PACKET_BYTES_MAX;
use quorate_state::Overflow;

use crate::limits::MEMORY_BYTES_MIN;
use crate::reader::{Reader, Section};
use crate::units::MIB;

/// Bounds for clients and their sessions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LimitSettings {
    /// Longest session expiry that is granted.
    pub session_expiry_max: Duration,
    /// Messages queued for one session.
    pub queue_messages_max: u64,
    /// Bytes queued for one session.
    pub queue_bytes_max: u64,
    /// QoS 1 messages in flight to one client; its Receive Maximum lowers it.
    pub inflight_max: u16,
    /// QoS 1 messages in flight from one client: the Receive Maximum that the server announces.
    pub receive_max: u16,
    /// Largest packet accepted.
    pub packet_bytes_max: u32,
    /// Topic aliases a client may use.
    pub topic_alias_max: u16,
    /// Subscriptions of one session.
    pub subscriptions_max: u32,
    /// Longest keep-alive; MQTT 5 clients are told.
    pub keep_alive_max: Duration,
    /// How long a client may take to send CONNECT.
    pub connect_timeout: Duration,
    /// What a session does when its queue is full.
    pub overflow: Overflow,
    /// Memory that the process keeps within; `None` for what the system allows it.
    pub memory_bytes: Option<u64>,
    /// Clients without credentials are accepted.
    pub anonymous: bool,
}

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

impl Default for LimitSettings {
    fn default() -> Self {
        LimitSettings {
            session_expiry_max: 7 * DAY,
            queue_messages_max: 10_000_000,
            queue_bytes_max: 16 * 1024 * MIB,
            inflight_max: 256,
            receive_max: 1024,
            packet_bytes_max: 4 * 1024 * 1024,
            topic_alias_max: 64,
            subscriptions_max: 10_000,
            keep_alive_max: Duration::from_secs(65_535),
            connect_timeout: Duration::from_secs(5),
            overflow: Overflow::RejectPublisher,
            memory_bytes: None,
            anonymous: true,
        }
    }
}

pub(crate) fn read_limits(
    reader: &mut Reader<'_>,
    mut section: Section<'_, '_>,
    defaults: LimitSettings,
) -> LimitSettings {
    let narrow =
        |value: Option<u64>, default: u16| value.and_then(|v| u16::try_from(v).ok()).unwrap_or(default);
    let second = Duration::from_secs(1);
    let overflows = [
        ("drop-oldest", Overflow::DropOldest),
        ("drop-newest", Overflow::DropNewest),
        ("reject-publisher", Overflow::RejectPublisher),
    ];
    let queue_bytes_max =
        section.bytes(reader, "queue_bytes_max", 1024, 1 << 50).unwrap_or(defaults.queue_bytes_max);
    let packet_default = u32::try_from(queue_bytes_max).unwrap_or(u32::MAX).min(defaults.packet_bytes_max);
    let limits = LimitSettings {
        session_expiry_max: section
            .duration(reader, "session_expiry_max", second, 366 * DAY)
            .unwrap_or(defaults.session_expiry_max),
        queue_messages_max: section
            .number(reader, "queue_messages_max", 1, 1_000_000_000)
            .unwrap_or(defaults.queue_messages_max),
        queue_bytes_max,
        inflight_max: narrow(section.number(reader, "inflight_max", 1, 65_535), defaults.inflight_max),
        receive_max: narrow(section.number(reader, "receive_max", 1, 65_535), defaults.receive_max),
        packet_bytes_max: section
            .bytes(reader, "packet_bytes_max", 1024, u64::from(PACKET_BYTES_MAX))
            .and_then(|value| u32::try_from(value).ok())
            .unwrap_or(packet_default),
        topic_alias_max: narrow(
            section.number(reader, "topic_alias_max", 0, 65_535),
            defaults.topic_alias_max,
        ),
        subscriptions_max: section
            .number(reader, "subscriptions_max", 1, 1_000_000)
            .and_then(|value| u32::try_from(value).ok())
            .unwrap_or(defaults.subscriptions_max),
        keep_alive_max: section
            .duration(reader, "keep_alive_max", second, Duration::from_secs(65_535))
            .unwrap_or(defaults.keep_alive_max),
        connect_timeout: section
            .duration(reader, "connect_timeout", Duration::from_millis(100), Duration::from_secs(60))
            .unwrap_or(defaults.connect_timeout),
        memory_bytes: section.bytes(reader, "memory_bytes", MEMORY_BYTES_MIN, 1 << 50),
        overflow: section.choice(reader, "overflow", &overflows).unwrap_or(defaults.overflow),
        anonymous: section.boolean(reader, "anonymous").unwrap_or(defaults.anonymous),
    };
    if u64::from(limits.packet_bytes_max) > limits.queue_bytes_max {
        let place = section.place_of("packet_bytes_max");
        reader.error(
            &place,
            "`limits.packet_bytes_max` is above `limits.queue_bytes_max`",
            "a queue must hold at least one packet: raise queue_bytes_max or lower packet_bytes_max",
        );
    }
    section.finish(reader);
    limits
}
