//! Any JSON as a flow's definition, and any bytes as a payload: a problem, a reason, or a row that a database can take.
//!
//! Input: the definition, a line feed, the payload.
#![cfg_attr(not(test), no_main)]

use bytes::Bytes;
use quorate_codec::{QoS, Text, TopicName};
use quorate_flow::definition::Flow;
use quorate_flow::message::Message;
use quorate_flow::value::{Kind, Value};

#[cfg(not(test))]
libfuzzer_sys::fuzz_target!(|input: &[u8]| fuzz(input));

pub(crate) fn fuzz(input: &[u8]) {
    map(input);
}

fn map(input: &[u8]) {
    let mut parts = input.splitn(2, |byte| *byte == b'\n');
    let (Some(document), Some(payload)) = (parts.next(), parts.next()) else { return };
    let Ok(document) = serde_json::from_slice::<serde_json::Value>(document) else { return };
    let flow = match Flow::read("f", &document) {
        Ok(flow) => flow.into_table(),
        Err(problems) => return assert!(!problems.is_empty()),
    };
    let Some(flow) = flow else { return };
    let message = Message {
        position: None,
        origin: None,
        topic: TopicName::new(Text::from_static("plant/7/temp")).unwrap(),
        qos: QoS::AtMostOnce,
        retain: false,
        properties: Vec::new(),
        more: None,
        payload: Bytes::copy_from_slice(payload),
        received: Default::default(),
    };
    let kinds: Vec<Kind> = flow.mapping.columns().map(|(_, kind)| kind).collect();
    assert_eq!(flow.mapping.check(&kinds), Ok(()));
    let Ok(Some(row)) = flow.mapping.row(&message, &kinds) else { return };
    assert_eq!(row.len(), kinds.len());
    assert!(flow.key.iter().all(|index| row[*index] != Value::Null));
    for (value, kind) in row.into_iter().zip(kinds) {
        assert!(match (value, kind) {
            (Value::Float(float), Kind::Float) => float.is_finite(),
            (Value::Decimal { digits, scale }, Kind::Decimal) => digits.abs() < 10i128.pow(38) && scale <= 38,
            (Value::Text(text), Kind::Text) => !text.contains('\0'),
            (Value::Json(text), Kind::Json) =>
                serde_json::from_str::<Box<serde_json::value::RawValue>>(&text).is_ok(),
            (Value::Null, _)
            | (Value::Boolean(_), Kind::Boolean)
            | (Value::Integer(_), Kind::Integer)
            | (Value::Bytes(_), Kind::Bytes)
            | (Value::Time(_), Kind::Time)
            | (Value::Uuid(_), Kind::Uuid) => true,
            _ => false,
        });
    }
}
