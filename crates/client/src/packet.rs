//! Constructors for the packets and strings that clients commonly send.

use bytes::Bytes;
use quorate_codec::{
    Disconnect, PacketId, Publish, PublishQoS, QoS, ReasonCode, Text, TopicFilter, TopicName,
};

/// A text of the wire, or why `text` cannot be one.
pub fn text(text: &str) -> Result<Text, String> {
    Text::new(Bytes::copy_from_slice(text.as_bytes())).map_err(|error| format!("{text:?}: {error}"))
}

/// A topic name, or why it is not one.
pub fn topic_name(name: &str) -> Result<TopicName, String> {
    TopicName::new(text(name)?).map_err(|error| format!("{name:?} is not a topic name: {error}"))
}

/// A topic filter, or why it is not one.
pub fn topic_filter(filter: &str) -> Result<TopicFilter, String> {
    TopicFilter::new(text(filter)?).map_err(|error| format!("{filter:?} is not a topic filter: {error}"))
}

/// A DISCONNECT with this reason.
pub fn disconnect_packet(reason: ReasonCode) -> Disconnect {
    Disconnect {
        reason,
        session_expiry_s: None,
        reason_string: None,
        server_reference: None,
        user_properties: Vec::new(),
    }
}

/// A PUBLISH without properties, as first sent.
pub fn publish_packet(topic: TopicName, payload: Bytes, qos: PublishQoS) -> Publish {
    Publish { dup: false, qos, retain: false, topic: Some(topic), properties: None, payload }
}

/// The QoS of a PUBLISH with its packet identifier; QoS 0 has none.
pub fn publish_qos(qos: QoS, packet_id: PacketId) -> PublishQoS {
    match qos {
        QoS::AtMostOnce => PublishQoS::AtMostOnce,
        QoS::AtLeastOnce => PublishQoS::AtLeastOnce(packet_id),
        QoS::ExactlyOnce => PublishQoS::ExactlyOnce(packet_id),
    }
}
