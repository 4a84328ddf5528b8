//! A message as one line of JSON.
//!
//! Invariants: every message reads back as it was; a payload that is UTF-8 stays readable. See: docs/operations/archive.md.

use std::borrow::Cow;

use bytes::Bytes;
use data_encoding::BASE64;
use quorate_client::{text, topic_name};
use quorate_codec::{PublishProperties, QoS, Text, TopicName};
use serde::{Deserialize, Serialize};

use crate::message::Message;

type Word<'a> = Cow<'a, str>;

#[derive(Serialize, Deserialize)]
struct Line<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    position: Option<String>,
    time: String,
    topic: Word<'a>,
    qos: u8,
    retain: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    payload: Option<Word<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    payload_base64: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    user_properties: Vec<(Word<'a>, Word<'a>)>,
    #[serde(skip_serializing_if = "Option::is_none")]
    content_type: Option<Word<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    payload_is_utf8: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    response_topic: Option<Word<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    correlation_data_base64: Option<String>,
}

/// Appends a message and a line end.
pub fn write(message: &Message, out: &mut Vec<u8>) {
    let (payload, more) = (str::from_utf8(&message.payload).ok(), message.more.as_deref());
    let pairs = message.properties.iter();
    let line = Line {
        position: message.position.map(|position| position.to_string()),
        time: message.received.to_string(),
        topic: message.topic.as_str().into(),
        qos: message.qos as u8,
        retain: message.retain,
        payload: payload.map(Cow::from),
        payload_base64: payload.is_none().then(|| BASE64.encode(&message.payload)),
        user_properties: pairs.map(|(name, value)| (name.as_str().into(), value.as_str().into())).collect(),
        content_type: more.and_then(|more| more.content_type.as_ref()).map(Text::as_str).map(Cow::from),
        payload_is_utf8: more.and_then(|more| more.payload_is_utf8),
        response_topic: more
            .and_then(|more| more.response_topic.as_ref())
            .map(TopicName::as_str)
            .map(Cow::from),
        correlation_data_base64: more.and_then(|more| Some(BASE64.encode(more.correlation_data.as_ref()?))),
    };
    serde_json::to_writer(&mut *out, &line).expect("a line has only strings, numbers and lists");
    out.push(b'\n');
}

/// Reads a line, or says what is wrong with it.
pub fn read(line: &[u8]) -> Result<Message, String> {
    let line: Line<'_> =
        serde_json::from_slice(line).map_err(|error| format!("{:?} error in JSON", error.classify()))?;
    let decode = |text: String| BASE64.decode(text.as_bytes()).map(Bytes::from).map_err(|_| "invalid Base64");
    let more = PublishProperties {
        content_type: line.content_type.as_deref().map(text).transpose()?,
        payload_is_utf8: line.payload_is_utf8,
        response_topic: line.response_topic.as_deref().map(topic_name).transpose()?,
        correlation_data: line.correlation_data_base64.map(decode).transpose()?,
        ..PublishProperties::default()
    };
    let pairs = line.user_properties.iter();
    Ok(Message {
        position: line.position.map(|text| text.parse()).transpose().map_err(|_| "invalid position")?,
        topic: topic_name(&line.topic)?,
        qos: *[QoS::AtMostOnce, QoS::AtLeastOnce, QoS::ExactlyOnce]
            .get(usize::from(line.qos))
            .ok_or("invalid QoS")?,
        retain: line.retain,
        properties: pairs
            .map(|(name, value)| Ok((text(name)?, text(value)?)))
            .collect::<Result<_, String>>()?,
        more: Message::more_of(more),
        payload: match (line.payload, line.payload_base64) {
            (Some(payload), None) => payload.into_owned().into(),
            (None, Some(payload)) => decode(payload)?,
            _ => return Err("not exactly one payload".to_owned()),
        },
        received: line.time.parse().map_err(|_| "invalid time")?,
        origin: None,
    })
}
