//! The request for a message or a batch.
//!
//! Owns: the headers, the JSON of a batch, and the topic in a URL. Does not: read a clock or send.
//! Invariants: text from a message is percent-encoded, so it cannot end a header or change a path; payloads stay exact; a repeated
//! request has the same `Idempotency-Key`, and one with another body has another.
//! See: docs/operations/http.md.

use std::fmt::Write;
use std::time::SystemTime;

use bytes::Bytes;
use data_encoding::{BASE64, HEXLOWER};
use http_body_util::Full;
use hyper::header::{CONTENT_LENGTH, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use hyper::{Method, Request, Uri};
use quorate_client::unique;
use quorate_codec::{PublishProperties, Text};
use serde::Serialize;
use sha2::{Digest, Sha256};

use super::site::Site;
use crate::bridge::outbox::Outgoing;
use crate::definition::webhook::TOPIC;
use crate::limits::VIA_CLUSTERS_MAX;
use crate::property;
use crate::writer::Session;

/// A request, which can be sent more than once.
pub type Post = Request<Full<Bytes>>;

/// Writes the requests of a flow.
pub struct Author {
    flow: String,
    session: Session,
    is_batched: bool,
    /// Makes identities for messages of QoS 0, which have no position: a random number and a count.
    unplaced: (u64, u64),
}

/// A message that is ready to be posted.
pub struct Parcel {
    id: String,
    message: Outgoing,
    /// Its payload, or its entry in a batch.
    body: Bytes,
}

/// A message in a batch.
#[derive(Serialize)]
struct Entry<'a> {
    id: &'a str,
    topic: &'a str,
    qos: u8,
    retain: bool,
    via: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    content_type: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    response_topic: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    correlation_base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    expiry_s: Option<u32>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    properties: Vec<[&'a str; 2]>,
    #[serde(skip_serializing_if = "Option::is_none")]
    payload: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    payload_base64: Option<String>,
}

impl Parcel {
    /// Its share of a request's body.
    pub fn bytes(&self) -> usize {
        self.body.len()
    }
}

impl Author {
    pub fn new(flow: &str, session: Session, is_batched: bool) -> Author {
        Author { flow: flow.to_owned(), session, is_batched, unplaced: (unique(), 0) }
    }

    pub fn parcel(&mut self, message: Outgoing) -> Parcel {
        let id = message.id.as_ref().map(|id| encoded(id.as_str(), b"")).unwrap_or_else(|| {
            self.unplaced.1 += 1;
            format!("qos0-{:016x}-{:016x}", self.unplaced.0, self.unplaced.1)
        });
        let body = if self.is_batched { entry(&id, &message) } else { message.payload.clone() };
        Parcel { id, message, body }
    }

    /// The request for these messages, or why they can have none. Without batches there is one message.
    pub fn post<'a>(
        &self,
        site: &Site<'_>,
        mut parcels: impl Iterator<Item = &'a Parcel>,
        now: SystemTime,
    ) -> Result<Post, String> {
        let mut headers = HeaderMap::with_capacity(site.headers.len() + 20);
        headers.extend(site.headers.iter().map(|(name, value)| (name.clone(), value.clone())));
        let path = &site.endpoint.path;
        let (target, key, body) = if self.is_batched {
            let (key, body) = self.batch(parcels, &mut headers);
            (path.clone(), key, body)
        } else {
            let parcel = parcels.next().ok_or("there is no message")?;
            describe(parcel, &mut headers);
            (target(path, parcel.message.topic.as_str())?, parcel.id.clone(), parcel.body.clone())
        };
        set(&mut headers, "quorate-flow", &self.flow);
        set(&mut headers, "quorate-epoch", &self.session.epoch.to_string());
        set(&mut headers, "idempotency-key", &key);
        if let Some(signer) = &site.signer {
            let timestamp_s = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs();
            set(&mut headers, "webhook-id", &key);
            set(&mut headers, "webhook-timestamp", &timestamp_s.to_string());
            set(&mut headers, "webhook-signature", &signer.sign(&key, timestamp_s, &body));
        }
        // Some servers answer 411 to an empty POST without it.
        headers.insert(CONTENT_LENGTH, body.len().into());
        let mut post = Request::new(Full::new(body));
        *post.uri_mut() = Uri::try_from(target).map_err(|error| format!("its topic fits no URL: {error}"))?;
        (*post.method_mut(), *post.headers_mut()) = (Method::POST, headers);
        Ok(post)
    }

    /// Returns the batch's key and body.
    fn batch<'a>(
        &self,
        parcels: impl Iterator<Item = &'a Parcel>,
        headers: &mut HeaderMap,
    ) -> (String, Bytes) {
        let (mut body, mut passed) = (Vec::new(), Vec::new());
        for parcel in parcels {
            body.push(if body.is_empty() { b'[' } else { b',' });
            body.extend_from_slice(&parcel.body);
            for cluster in parcel.message.via.as_str().split(',') {
                if passed.len() < VIA_CLUSTERS_MAX && !passed.contains(&cluster) {
                    passed.push(cluster);
                }
            }
        }
        body.push(b']');
        let text = |string: String| property::text(&string, usize::from(u16::MAX));
        let via = property::passing(Some(&text(passed.join(","))), &text(self.session.history.to_string()));
        set(headers, "quorate-via", via.as_str());
        headers.entry(CONTENT_TYPE).or_insert(HeaderValue::from_static("application/json"));
        (format!("batch-{}", HEXLOWER.encode(&Sha256::digest(&body))), body.into())
    }
}

/// Adds the headers of a message that travels alone.
fn describe(Parcel { id, message, .. }: &Parcel, headers: &mut HeaderMap) {
    let PublishProperties { content_type, response_topic, correlation_data, user_properties, .. } =
        &message.properties;
    set(headers, "quorate-id", id);
    set(headers, "quorate-topic", &encoded(message.topic.as_str(), b"/"));
    set(headers, "quorate-qos", &(message.qos.level() as u8).to_string());
    set(headers, "quorate-retain", if message.retain { "true" } else { "false" });
    set(headers, "quorate-via", message.via.as_str());
    if !user_properties.is_empty() {
        let pair =
            |(name, value): &(Text, Text)| [name, value].map(|text| encoded(text.as_str(), b"")).join("=");
        set(headers, "quorate-properties", &user_properties.iter().map(pair).collect::<Vec<_>>().join("&"));
    }
    if let Some(topic) = response_topic {
        set(headers, "quorate-response-topic", &encoded(topic.as_str(), b"/"));
    }
    if let Some(correlation) = correlation_data {
        set(headers, "quorate-correlation", &BASE64.encode(correlation));
    }
    if let Some(expiry_s) = message.properties.message_expiry_s {
        set(headers, "quorate-expiry", &expiry_s.to_string());
    }
    let content_type = content_type.as_ref().map(Text::as_str);
    if let Some(content_type) = content_type {
        set(headers, "quorate-content-type", &encoded(content_type, b"/"));
    }
    if !headers.contains_key(CONTENT_TYPE) {
        let is_text = message.properties.payload_is_utf8 == Some(true);
        let default = if is_text { "text/plain; charset=utf-8" } else { "application/octet-stream" };
        set(headers, "content-type", content_type.filter(|given| is_media_type(given)).unwrap_or(default));
    }
}

fn entry(id: &str, Outgoing { topic, qos, retain, via, properties, payload, .. }: &Outgoing) -> Bytes {
    let text = str::from_utf8(payload).ok();
    let entry = Entry {
        id,
        topic: topic.as_str(),
        qos: qos.level() as u8,
        retain: *retain,
        via: via.as_str(),
        content_type: properties.content_type.as_ref().map(Text::as_str),
        response_topic: properties.response_topic.as_ref().map(|topic| topic.as_str()),
        correlation_base64: properties.correlation_data.as_ref().map(|bytes| BASE64.encode(bytes)),
        expiry_s: properties.message_expiry_s,
        properties: properties
            .user_properties
            .iter()
            .map(|(name, value)| [name.as_str(), value.as_str()])
            .collect(),
        payload: text,
        payload_base64: text.is_none().then(|| BASE64.encode(payload)),
    };
    serde_json::to_vec(&entry).expect("strings and numbers are JSON").into()
}

/// Path and query, with the topic in place.
fn target(template: &str, topic: &str) -> Result<String, String> {
    let Some((before, _)) = template.split_once(TOPIC) else { return Ok(template.to_owned()) };
    // No encoding helps here: proxies decode a path before they resolve its dots.
    if !before.contains('?') && topic.split(['/', '\\']).any(|level| matches!(level, "." | "..")) {
        return Err(
            "its topic has a level `.` or `..`, which could lead the request to another path".to_owned()
        );
    }
    Ok(template.replace(TOPIC, &encoded(topic, b"")))
}

/// Percent-encodes all but the unreserved characters of RFC 3986 and those in `kept`.
fn encoded(text: &str, kept: &[u8]) -> String {
    let mut encoded = String::with_capacity(text.len());
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) || kept.contains(&byte) {
            encoded.push(byte.into());
        } else {
            let _ = write!(encoded, "%{byte:02X}");
        }
    }
    encoded
}

fn is_media_type(text: &str) -> bool {
    text.contains('/') && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"/-+._;= ".contains(&byte))
}

/// Every caller passes printable ASCII.
fn set(headers: &mut HeaderMap, name: &'static str, value: &str) {
    if let Ok(value) = HeaderValue::from_str(value) {
        headers.insert(HeaderName::from_static(name), value);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use quorate_client::topic_name;
    use quorate_codec::PublishQoS;
    use serde_json::json;

    use super::*;
    use crate::bridge::webhook::site::testing::{site, webhook};
    use crate::position::History;

    fn decoded(text: &str) -> String {
        let mut pieces = text.split('%');
        let mut bytes = pieces.next().unwrap().as_bytes().to_vec();
        for piece in pieces {
            bytes.push(u8::from_str_radix(&piece[..2], 16).unwrap());
            bytes.extend(piece[2..].bytes());
        }
        String::from_utf8(bytes).unwrap()
    }

    fn post(url: &str, topic: &str, properties: PublishProperties) -> Result<Post, String> {
        let mut author = Author::new("hook", Session { history: History(1), partition: 2, epoch: 3 }, false);
        let parcel = author.parcel(Outgoing {
            event: None,
            topic: topic_name(topic).unwrap(),
            qos: PublishQoS::AtMostOnce,
            dup: false,
            is_resent: false,
            retain: false,
            id: None,
            via: Text::from_static("aa"),
            link: None,
            properties,
            payload: Bytes::new(),
        });
        author.post(&site(&webhook(&json!({ "http": url }))), [&parcel].into_iter(), SystemTime::UNIX_EPOCH)
    }

    proptest! {
        #[test]
        fn any_text_stays_text(topic in "x[\r\n\t\u{7f}\"'%?&=:/ é\u{2028}a]{0,12}", text in "[\u{1}-\u{ff}]{0,12}") {
            let given = Text::parse(&text).unwrap();
            let user_properties = vec![(given.clone(), given.clone())];
            let properties = PublishProperties { user_properties, content_type: Some(given), ..Default::default() };
            let post = post("http://h/in/{topic}/end?a=1", &topic, properties).unwrap();
            for value in post.headers().values() {
                prop_assert!(value.as_bytes().iter().all(|byte| (b' '..=b'~').contains(byte) && !b"\"'\\".contains(byte)));
            }
            let header = |name: &str| post.headers()[name].to_str().unwrap();
            let path: Vec<String> = post.uri().path().split('/').map(decoded).collect();
            prop_assert_eq!(path, ["", "in", &topic, "end"]);
            prop_assert_eq!(post.uri().query(), Some("a=1"));
            prop_assert_eq!(decoded(header("quorate-topic")), topic);
            prop_assert_eq!(&decoded(header("quorate-content-type")), &text);
            let pair: Vec<String> = header("quorate-properties").split(['=', '&']).map(decoded).collect();
            prop_assert_eq!(pair, [text.clone(), text]);
        }
    }

    #[test]
    fn topic_that_could_leave_the_path_or_is_too_long_has_no_request() {
        let target = |url: &str, topic: &str| {
            post(url, topic, PublishProperties::default()).map(|post| post.uri().to_string())
        };
        for topic in ["..", ".", "a/../../admin", "a\\..\\b", &"é".repeat(30_000)] {
            assert!(target("http://h/in/{topic}", topic).is_err(), "{topic}");
        }
        assert_eq!(target("http://h/in/{topic}", "a..b/%2e%2e").unwrap(), "/in/a..b%2F%252e%252e");
        assert_eq!(target("http://h/in?t={topic}", "../a").unwrap(), "/in?t=..%2Fa");
        assert_eq!(target("http://h", "..").unwrap(), "/");
    }
}
