//! A message for the client, as the broker hands it to a connection.

use bytes::Bytes;
use quorate_codec::{PublishParts, PublishQoS, TopicName};

use crate::topic_alias::Naming;

/// A message to send to the client.
#[derive(Clone, Copy, Debug)]
pub struct Delivery<'a> {
    /// Topic name.
    pub topic: &'a TopicName,
    /// QoS, with the packet identifier.
    pub qos: PublishQoS,
    /// DUP flag, not for QoS 0 [MQTT-3.3.1-2].
    pub dup: bool,
    /// RETAIN flag.
    pub retain: bool,
    /// Subscription identifiers.
    pub identifiers: &'a [u32],
    /// Remaining lifetime in seconds.
    pub expiry_s: Option<u32>,
    /// Forwarded properties, as `PublishProperties::encode_forwarded` writes them.
    pub forwarded: &'a [u8],
    /// Payload. A large one is shared until the client takes it.
    pub payload: &'a Bytes,
    /// If `payload` is only the beginning: the bytes that [`crate::Connection::continue_payload`] will bring. Not for QoS 0.
    pub missing_bytes: usize,
}

/// Why a message was not sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NotSent {
    /// Above the client's Maximum Packet Size [MQTT-3.1.2-24].
    TooLarge,
    /// As many are unacknowledged as the client allows [MQTT-3.3.4-9].
    WindowFull,
    /// The connection is not open; or not any more, because the packet identifier is in use [MQTT-2.2.1-4].
    Closed,
}

pub(crate) fn parts<'a>(delivery: &Delivery<'a>, naming: Naming) -> PublishParts<'a> {
    let (topic, topic_alias) = match naming {
        Naming::Name => (Some(delivery.topic), None),
        Naming::Set(alias) => (Some(delivery.topic), Some(alias)),
        Naming::Alias(alias) => (None, Some(alias)),
    };
    PublishParts {
        dup: delivery.dup && delivery.qos.packet_id().is_some(),
        qos: delivery.qos,
        retain: delivery.retain,
        topic,
        topic_alias,
        message_expiry_s: delivery.expiry_s,
        subscription_identifiers: delivery.identifiers,
        forwarded: delivery.forwarded,
        payload: delivery.payload,
    }
}
