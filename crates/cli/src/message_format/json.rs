//! A message as a JSON document: %j and %J of `sub`, laid out as mosquitto_sub does.
//!
//! Owns: keys and their order, the layout. Does not: change the numbers and strings of a payload that is JSON.
//! Limits: JSON_NESTING_MAX for a payload in %J.

use std::fmt::Write;

use jiff::ZonedDateTime;
use quorate_codec::{Publish, PublishProperties, PublishQoS, TopicName};
use serde::de::IgnoredAny;

use super::local_time;
use crate::limits::JSON_NESTING_MAX;

/// White space of a document.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Layout {
    /// None.
    Compact,
    /// One member a line, as `--pretty` asks for.
    Pretty,
}

/// The message with its payload as a string. Bytes that are no UTF-8 are replaced.
pub fn with_text(publish: &Publish, topic: &TopicName, now: &ZonedDateTime, layout: Layout) -> String {
    let payload = match publish.payload.as_ref() {
        [] => "null".to_owned(),
        payload => quoted(&String::from_utf8_lossy(payload)),
    };
    lay_out(&document(publish, topic, now, &payload), layout)
}

/// The message with its payload as a part of the document; `None` when it is no JSON.
pub fn with_document(
    publish: &Publish,
    topic: &TopicName,
    now: &ZonedDateTime,
    layout: Layout,
) -> Option<String> {
    let payload = match publish.payload.as_ref() {
        [] => "null",
        payload => std::str::from_utf8(payload).ok().filter(|text| is_json(text))?,
    };
    Some(lay_out(&document(publish, topic, now, payload), layout))
}

fn is_json(text: &str) -> bool {
    serde_json::from_str::<IgnoredAny>(text).is_ok() && nesting(text) <= JSON_NESTING_MAX
}

fn document(publish: &Publish, topic: &TopicName, now: &ZonedDateTime, payload: &str) -> String {
    let (qos, packet_id) = qos_and_id(publish);
    let mut document = format!(
        r#"{{"tst":"{}","topic":{},"qos":{qos},"retain":{},"payloadlen":{}"#,
        local_time::microseconds(now),
        quoted(topic.as_str()),
        u8::from(publish.retain),
        publish.payload.len()
    );
    if qos > 0 {
        append(&mut document, "mid", packet_id);
    }
    if let Some(properties) = publish.properties.as_deref().map(members).filter(|members| members.len() > 2) {
        append(&mut document, "properties", properties);
    }
    append(&mut document, "payload", payload);
    document.push('}');
    document
}

/// Appends a member to an object that is still open.
fn append(object: &mut String, name: &str, value: impl std::fmt::Display) {
    let comma = if object.ends_with('{') { "" } else { "," };
    // Writing to a string does not fail.
    let _ = write!(object, "{comma}{}:{value}", quoted(name));
}

/// The properties as an object. A name that comes twice among user properties is in it twice.
fn members(properties: &PublishProperties) -> String {
    let mut object = "{".to_owned();
    if let Some(utf8) = properties.payload_is_utf8 {
        append(&mut object, "payload-format-indicator", u8::from(utf8));
    }
    if let Some(seconds) = properties.message_expiry_s {
        append(&mut object, "message-expiry-interval", seconds);
    }
    if let Some(text) = &properties.content_type {
        append(&mut object, "content-type", quoted(text.as_str()));
    }
    if let Some(topic) = &properties.response_topic {
        append(&mut object, "response-topic", quoted(topic.as_str()));
    }
    if let Some(data) = &properties.correlation_data {
        append(&mut object, "correlation-data", quoted(&String::from_utf8_lossy(data)));
    }
    for identifier in &properties.subscription_identifiers {
        append(&mut object, "subscription-identifier", identifier);
    }
    if let Some(alias) = properties.topic_alias {
        append(&mut object, "topic-alias", alias);
    }
    if !properties.user_properties.is_empty() {
        let mut pairs = "{".to_owned();
        for (name, value) in &properties.user_properties {
            append(&mut pairs, name.as_str(), quoted(value.as_str()));
        }
        append(&mut object, "user-properties", pairs + "}");
    }
    object + "}"
}

fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

/// Arrays and objects within each other, at most.
fn nesting(json: &str) -> usize {
    let (mut depth, mut deepest) = (0_usize, 0);
    each_token(json, |token| match token {
        "{" | "[" => {
            depth += 1;
            deepest = deepest.max(depth);
        }
        "}" | "]" => depth = depth.saturating_sub(1),
        _ => {}
    });
    deepest
}

/// Calls `take` with each token of a valid document: a bracket, a comma, a colon, a string, or a number or word.
fn each_token<'a>(json: &'a str, mut take: impl FnMut(&'a str)) {
    let mut rest = json.trim_start();
    while let Some(first) = rest.chars().next() {
        let end = match first {
            '"' => string_end(rest),
            '{' | '}' | '[' | ']' | ',' | ':' => 1,
            _ => rest.find(|c: char| c.is_ascii_whitespace() || "{}[],:\"".contains(c)).unwrap_or(rest.len()),
        };
        let (token, after) = rest.split_at_checked(end).unwrap_or((rest, ""));
        take(token);
        rest = after.trim_start();
    }
}

/// Where the string ends with which `text` begins, after its closing quote.
fn string_end(text: &str) -> usize {
    let mut escaped = false;
    for (at, byte) in text.bytes().enumerate().skip(1) {
        match byte {
            _ if escaped => escaped = false,
            b'\\' => escaped = true,
            b'"' => return at + 1,
            _ => {}
        }
    }
    text.len()
}

/// A valid document with the white space of `layout`: members of objects have a line each, those of arrays share one.
fn lay_out(json: &str, layout: Layout) -> String {
    let mut out = String::with_capacity(json.len());
    let mut open: Vec<bool> = Vec::new();
    each_token(json, |token| {
        if layout == Layout::Compact {
            out.push_str(token);
            return;
        }
        let line = |out: &mut String, depth: usize| {
            out.push('\n');
            out.extend(std::iter::repeat_n('\t', depth));
        };
        let in_object = open.last() == Some(&true);
        match token {
            "}" => {
                open.pop();
                line(&mut out, open.len());
            }
            "]" => {
                open.pop();
            }
            _ => {}
        }
        // The first member of an object, or the one after a comma.
        if in_object && token != "}" && out.ends_with(['{', ',']) {
            line(&mut out, open.len());
        }
        out.push_str(token);
        match token {
            "{" => open.push(true),
            "[" => open.push(false),
            ":" => out.push('\t'),
            "," if !in_object => out.push(' '),
            _ => {}
        }
    });
    out
}

/// The QoS and packet identifier as numbers; the identifier is 0 at QoS 0.
pub fn qos_and_id(publish: &Publish) -> (u8, u16) {
    match publish.qos {
        PublishQoS::AtMostOnce => (0, 0),
        PublishQoS::AtLeastOnce(id) => (1, id.get()),
        PublishQoS::ExactlyOnce(id) => (2, id.get()),
    }
}
