//! What a collector says to a batch of spans.
//!
//! Owns: whether the batch is to come again and when, and how many of its spans were refused. Does not: wait or send.
//! Limits: `EXPORT_ANSWER_BYTES_MAX` of an answer are read, `EXPORT_TRIES_MAX`, `EXPORT_PAUSE_MAX`. Spec: OTLP 1, "OTLP/HTTP response".

use std::time::Duration;

use hyper::StatusCode;

use crate::limits::{EXPORT_PAUSE_MAX, EXPORT_PAUSE_MIN};

/// Spans that the collector refused out of a batch that it took, and why.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Refused {
    /// How many.
    pub spans: u64,
    /// In the words of the collector; may be a warning when none was refused.
    pub why: String,
}

/// How long to wait until a batch is sent again that got this answer to its `attempt`-th try, from 0; `None` when it would never be taken.
pub fn pause(status: StatusCode, retry_after: Option<&str>, attempt: u32) -> Option<Duration> {
    const PASSING: [StatusCode; 4] = [
        StatusCode::TOO_MANY_REQUESTS,
        StatusCode::BAD_GATEWAY,
        StatusCode::SERVICE_UNAVAILABLE,
        StatusCode::GATEWAY_TIMEOUT,
    ];
    // A date instead of seconds is left aside: it would need that both clocks are right.
    let asked = retry_after.and_then(|text| text.trim().parse().ok()).map(Duration::from_secs);
    let own = EXPORT_PAUSE_MIN.saturating_mul(1 << attempt.min(16));
    PASSING.contains(&status).then(|| asked.unwrap_or(own).min(EXPORT_PAUSE_MAX))
}

/// Reads ExportTraceServiceResponse. What is not understood says nothing.
pub fn refused(body: &[u8]) -> Refused {
    let mut refused = Refused::default();
    for (field, value) in Fields(body) {
        if let (1, Value::Bytes(partial)) = (field, value) {
            for field in Fields(partial) {
                match field {
                    (1, Value::Number(spans)) => refused.spans = spans,
                    (2, Value::Bytes(why)) => refused.why = String::from_utf8_lossy(why).into_owned(),
                    _ => {}
                }
            }
        }
    }
    refused
}

#[derive(Clone, Copy)]
enum Value<'a> {
    Number(u64),
    Bytes(&'a [u8]),
    /// Of a fixed size.
    Other,
}

/// The fields of a message of protobuf, up to the first that is none.
struct Fields<'a>(&'a [u8]);

impl<'a> Fields<'a> {
    fn varint(&mut self) -> Option<u64> {
        let mut number = 0;
        for shift in (0..64).step_by(7) {
            let (byte, rest) = self.0.split_first()?;
            self.0 = rest;
            number |= u64::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Some(number);
            }
        }
        None
    }

    fn take(&mut self, length: u64) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(usize::try_from(length).ok()?)?;
        self.0 = rest;
        Some(taken)
    }
}

impl<'a> Iterator for Fields<'a> {
    type Item = (u64, Value<'a>);

    fn next(&mut self) -> Option<Self::Item> {
        let key = self.varint()?;
        let value = match key & 7 {
            0 => Value::Number(self.varint()?),
            1 => self.take(8).map(|_| Value::Other)?,
            2 => {
                let length = self.varint()?;
                Value::Bytes(self.take(length)?)
            }
            5 => self.take(4).map(|_| Value::Other)?,
            _ => return None,
        };
        Some((key >> 3, value))
    }
}

#[cfg(test)]
mod tests {
    use opentelemetry_proto::tonic::collector::trace::v1::{
        ExportTracePartialSuccess, ExportTraceServiceResponse,
    };
    use prost::Message;

    use super::*;

    #[test]
    fn batch_comes_again_only_after_a_passing_answer_and_when_it_was_asked_to() {
        let seconds = |status: u16, after, attempt| {
            pause(StatusCode::from_u16(status).unwrap(), after, attempt).map(|pause| pause.as_secs())
        };
        for status in [429, 502, 503, 504] {
            assert_eq!([0, 1, 2].map(|attempt| seconds(status, None, attempt)), [Some(1), Some(2), Some(4)]);
            assert_eq!(seconds(status, Some("7"), 0), Some(7));
        }
        assert_eq!([400, 401, 404, 413, 500, 501].map(|status| seconds(status, Some("7"), 0)), [None; 6]);
        assert_eq!(seconds(503, Some("Sat, 19 Dec 2026 00:00:00 GMT"), 1), Some(2));
        assert_eq!(seconds(503, Some("86400"), 0), Some(EXPORT_PAUSE_MAX.as_secs()));
        assert_eq!(seconds(503, None, u32::MAX), Some(EXPORT_PAUSE_MAX.as_secs()));
    }

    #[test]
    fn refused_spans_are_read_from_the_answer() {
        let partial = ExportTracePartialSuccess { rejected_spans: 300, error_message: "too old".to_owned() };
        let answer = ExportTraceServiceResponse { partial_success: Some(partial) }.encode_to_vec();
        assert_eq!(refused(&answer), Refused { spans: 300, why: "too old".to_owned() });
        for length in 0..answer.len() {
            assert!(refused(&answer[..length]).spans <= 300);
        }
        for body in [&b""[..], b"{}", b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff", b"OK"] {
            assert_eq!(refused(body), Refused::default());
        }
    }
}
