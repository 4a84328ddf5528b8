//! A message as a flow receives it.

use bytes::Bytes;
use jiff::Timestamp;
use quorate_codec::{Publish, PublishProperties, QoS, Text, TopicName};

use crate::origin::Origin;
use crate::position::Position;
use crate::property::POSITION;

/// One message of a flow's session.
#[derive(Clone, PartialEq, Debug)]
pub struct Message {
    /// Its place in the log. A QoS 0 message has none.
    pub position: Option<Position>,
    /// Set if another partition of a site has passed it on.
    pub origin: Option<Origin>,
    /// Topic name.
    pub topic: TopicName,
    /// QoS of the delivery.
    pub qos: QoS,
    /// RETAIN flag.
    pub retain: bool,
    /// The publisher's user properties, in order.
    pub properties: Vec<(Text, Text)>,
    /// The publisher's other properties, if it set any. An archive keeps them.
    pub more: Option<Box<PublishProperties>>,
    /// Application payload.
    pub payload: Bytes,
    /// When the flow received it.
    pub received: Timestamp,
}

impl Message {
    /// Reads a PUBLISH of a flow's session.
    ///
    /// # Errors
    /// What the broker did wrong.
    pub fn of(publish: Publish, received: Timestamp) -> Result<Message, &'static str> {
        let Publish { qos, retain, topic, properties, payload, .. } = publish;
        let (topic, qos) = (topic.ok_or("a message has no topic")?, qos.level());
        let mut all = properties.map(|properties| *properties).unwrap_or_default();
        let (mut properties, mut position, mut origin) =
            (std::mem::take(&mut all.user_properties), None, None);
        if qos != QoS::AtMostOnce {
            let first = properties.first().filter(|(name, _)| name.as_str() == POSITION);
            let mut words = first.into_iter().flat_map(|(_, value)| value.as_str().split(' '));
            position =
                Some(words.next().and_then(|word| word.parse().ok()).ok_or("a message has no position")?);
            origin =
                words.next().map(str::parse).transpose().map_err(|_| "a message has a malformed origin")?;
            properties.remove(0);
        }
        Ok(Message {
            position,
            origin,
            topic,
            qos,
            retain,
            properties,
            more: Message::more_of(all),
            payload,
            received,
        })
    }

    /// The value of [`Message::more`] for the properties of a PUBLISH.
    pub fn more_of(properties: PublishProperties) -> Option<Box<PublishProperties>> {
        let PublishProperties { payload_is_utf8, response_topic, correlation_data, content_type, .. } =
            properties;
        let more = PublishProperties {
            payload_is_utf8,
            response_topic,
            correlation_data,
            content_type,
            ..Default::default()
        };
        (more != PublishProperties::default()).then(|| Box::new(more))
    }

    /// The messages that are not at or before `last`, each with its place in the batch. A batch may hold a redelivery behind its original.
    pub fn fresh<'a>(
        batch: impl Iterator<Item = &'a Message>,
        mut last: Position,
    ) -> Vec<(usize, &'a Message)> {
        let is_fresh = |(_, message): &(usize, &Message)| {
            let Some(position) = message.position else { return true };
            let is_new = position > last;
            last = last.max(position);
            is_new
        };
        batch.enumerate().filter(is_fresh).collect()
    }
}
