//! Tests of the mapping, through definitions as an operator writes them.

mod messages;
mod properties;
mod values;

use bytes::Bytes;
use jiff::Timestamp;
use quorate_codec::{QoS, Text, TopicName};

use crate::definition::Flow;
use crate::map::{Mapping, Unfit};
use crate::message::Message;
use crate::position::Position;
use crate::value::{Kind, Row, Value};

/// A value, or a part of the reason.
type Expected = Result<Value, &'static str>;

/// The mapping of a flow with these keys beside `from` and `to`.
fn mapping(keys: &str) -> Mapping {
    let document = format!("from.topics = ['#']\nto = {{ postgres = 'env:URL', table = 't' }}\n{keys}");
    Flow::read("f", &toml::from_str(&document).unwrap()).unwrap().into_table().unwrap().mapping
}

fn message(payload: impl AsRef<[u8]>) -> Message {
    let property = |name, value| (Text::from_static(name), Text::from_static(value));
    Message {
        position: Some(Position { index: 9, offset: 1 }),
        topic: TopicName::new(Text::from_static("plant/7//temp")).unwrap(),
        qos: QoS::AtLeastOnce,
        retain: false,
        properties: [("unit", "C"), ("unit", "C"), ("by", "a"), ("by", "b")]
            .map(|(name, value)| property(name, value))
            .into(),
        payload: Bytes::copy_from_slice(payload.as_ref()),
        more: None,
        received: Timestamp::from_second(1_800_000_000).unwrap(),
        origin: None,
    }
}

/// The row for a table that has the kinds of the definition.
fn row(mapping: &Mapping, message: &Message) -> Result<Option<Row>, Unfit> {
    mapping.row(message, &mapping.columns().map(|(_, kind)| kind).collect::<Vec<Kind>>())
}

/// Maps a message into the one column `c`.
#[track_caller]
fn check(column: &str, message: &Message, expected: Expected) {
    match (row(&mapping(&format!("columns.c = {column}")), message), expected) {
        (Ok(row), Ok(value)) => assert_eq!(row, Some(vec![value]), "{column} of {:?}", message.payload),
        (Err(unfit), Err(part)) => {
            let reason = unfit.to_string();
            assert!(reason.starts_with("column `c` ("), "{reason}");
            assert!(reason.contains(part), "{column} of {:?}: {reason}", message.payload);
        }
        (found, expected) => panic!("{column} of {:?}: {found:?}, not {expected:?}", message.payload),
    }
}

fn text(text: &str) -> Expected {
    Ok(Value::Text(text.to_owned()))
}

fn json(text: &str) -> Expected {
    Ok(Value::Json(text.to_owned()))
}

fn integer(number: i64) -> Expected {
    Ok(Value::Integer(number))
}
