//! How `quorate sub` and `rr` print a message: the plain forms, and `-F` formats as mosquitto_sub knows them.
//!
//! Owns: parsing a format once, writing a message by it. Does not: buffer, flush or read a clock.
//! Invariants: payload bytes leave unchanged, except in %x, %X, %j and %J.
//! Limits: FORMAT_WIDTH_MAX.

mod json;
mod local_time;
#[cfg(test)]
mod tests;

use std::io::{self, Write};

use jiff::ZonedDateTime;
use quorate_codec::{Publish, PublishProperties, TopicName};

use crate::limits::FORMAT_WIDTH_MAX;
pub use json::Layout;
use json::qos_and_id;

/// A parsed format.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MessageFormat {
    form: Form,
    newline: bool,
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum Form {
    /// The payload alone.
    Payload,
    /// Topic and payload, as `-v` shows them.
    Verbose,
    /// What `-F` says.
    Parts(Vec<Part>, Layout),
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum Part {
    Text(String),
    Field(Field, Width),
    /// `@X`: what strftime makes of `%X`.
    Time(char),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Field {
    Topic,
    Payload,
    HexLower,
    HexUpper,
    QoS,
    Retain,
    PacketId,
    Length,
    /// The message as JSON, the payload as a string of it.
    Json,
    /// The message as JSON, the payload as a part of the document.
    JsonPayload,
    ContentType,
    CorrelationData,
    Expiry,
    FormatIndicator,
    UserProperties,
    ResponseTopic,
    SubscriptionIdentifiers,
    TopicAlias,
    DateTime,
    UnixTime,
}

/// Flags and widths between `%` and its letter.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct Width {
    min: usize,
    max: Option<usize>,
    left: bool,
    zeros: bool,
}

/// Whether everything asked for could be shown.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Shown {
    /// Yes.
    Whole,
    /// `%J` met a payload that is no JSON document.
    WithoutJson,
}

impl MessageFormat {
    /// Payload, or topic and payload.
    pub fn plain(verbose: bool, newline: bool) -> MessageFormat {
        MessageFormat { form: if verbose { Form::Verbose } else { Form::Payload }, newline }
    }

    /// Parses `%` sequences, `@` sequences, and the escapes `\n`, `\t`, `\r`, `\v`, `\0`, `\a`, `\e`, `\\`.
    pub fn parse(format: &str, newline: bool, layout: Layout) -> Result<MessageFormat, String> {
        let mut parts = Vec::new();
        let mut text = String::new();
        let mut rest = format.chars();
        while let Some(character) = rest.next() {
            let part = match character {
                '%' => field(&mut rest)?,
                '@' => match rest.next() {
                    Some('@') => None,
                    Some(conversion) => Some(Part::Time(conversion)),
                    None => return Err("-F: @ must be followed by a letter or another @".to_owned()),
                },
                '\\' => {
                    text.push(escape(rest.next())?);
                    continue;
                }
                _ => None,
            };
            match part {
                None => text.push(character),
                Some(part) => {
                    if !text.is_empty() {
                        parts.push(Part::Text(std::mem::take(&mut text)));
                    }
                    parts.push(part);
                }
            }
        }
        if !text.is_empty() {
            parts.push(Part::Text(text));
        }
        Ok(MessageFormat { form: Form::Parts(parts, layout), newline })
    }

    /// Writes one message that came `now`.
    pub fn write(
        &self,
        publish: &Publish,
        topic: &TopicName,
        now: &ZonedDateTime,
        out: &mut impl Write,
    ) -> io::Result<Shown> {
        let payload = &publish.payload;
        let mut shown = Shown::Whole;
        match &self.form {
            // As mosquitto_sub: what is empty leaves no trace, not even a newline, unless a topic tells of it.
            Form::Payload if payload.is_empty() => return Ok(shown),
            Form::Verbose if payload.is_empty() && !self.newline => return Ok(shown),
            Form::Payload => out.write_all(payload)?,
            Form::Verbose => {
                write!(out, "{} ", topic.as_str())?;
                out.write_all(if payload.is_empty() { b"(null)" } else { payload })?;
            }
            Form::Parts(parts, layout) => {
                for part in parts {
                    match part {
                        Part::Text(text) => out.write_all(text.as_bytes())?,
                        Part::Time(conversion) => {
                            write!(out, "{}", local_time::conversion(*conversion, now))?
                        }
                        Part::Field(Field::Json, _) => {
                            write!(out, "{}", json::with_text(publish, topic, now, *layout))?;
                        }
                        Part::Field(Field::JsonPayload, _) => {
                            match json::with_document(publish, topic, now, *layout) {
                                Some(document) => write!(out, "{document}")?,
                                None => shown = Shown::WithoutJson,
                            }
                        }
                        Part::Field(field, width) => write_field(*field, *width, publish, topic, now, out)?,
                    }
                }
            }
        }
        if self.newline {
            out.write_all(b"\n")?;
        }
        Ok(shown)
    }
}

fn escape(character: Option<char>) -> Result<char, String> {
    match character {
        Some('n') => Ok('\n'),
        Some('t') => Ok('\t'),
        Some('r') => Ok('\r'),
        Some('v') => Ok('\x0b'),
        Some('0') => Ok('\0'),
        Some('a') => Ok('\x07'),
        Some('e') => Ok('\x1b'),
        Some('\\') => Ok('\\'),
        other => Err(format!("-F: unknown escape \\{}", other.map(String::from).unwrap_or_default())),
    }
}

/// What stands after `%`: flags, width, `.` and greatest width, letter. `None` for a second `%`.
fn field(rest: &mut std::str::Chars<'_>) -> Result<Option<Part>, String> {
    let mut width = Width { left: take(rest, '-'), zeros: take(rest, '0'), ..Width::default() };
    width.min = number(rest)?;
    if take(rest, '.') {
        width.max = Some(number(rest)?);
    }
    let field = match rest.next() {
        Some('%') => return Ok(None),
        Some('t') => Field::Topic,
        Some('p') => Field::Payload,
        Some('x') => Field::HexLower,
        Some('X') => Field::HexUpper,
        Some('q') => Field::QoS,
        Some('r') => Field::Retain,
        Some('m') => Field::PacketId,
        Some('l') => Field::Length,
        Some('j') => Field::Json,
        Some('J') => Field::JsonPayload,
        Some('C') => Field::ContentType,
        Some('D') => Field::CorrelationData,
        Some('E') => Field::Expiry,
        Some('F') => Field::FormatIndicator,
        Some('P') => Field::UserProperties,
        Some('R') => Field::ResponseTopic,
        Some('S') => Field::SubscriptionIdentifiers,
        Some('A') => Field::TopicAlias,
        Some('I') => Field::DateTime,
        Some('U') => Field::UnixTime,
        other => {
            return Err(format!("-F: unknown sequence %{}", other.map(String::from).unwrap_or_default()));
        }
    };
    Ok(Some(Part::Field(field, width)))
}

fn take(rest: &mut std::str::Chars<'_>, wanted: char) -> bool {
    match rest.as_str().strip_prefix(wanted) {
        Some(after) => {
            *rest = after.chars();
            true
        }
        None => false,
    }
}

fn number(rest: &mut std::str::Chars<'_>) -> Result<usize, String> {
    let text = rest.as_str();
    let end = text.find(|character: char| !character.is_ascii_digit()).unwrap_or(text.len());
    let (digits, after) = text.split_at(end);
    *rest = after.chars();
    match digits.parse() {
        Ok(number) if number <= FORMAT_WIDTH_MAX => Ok(number),
        Err(_) if digits.is_empty() => Ok(0),
        _ => Err(format!("-F: the maximum width is {FORMAT_WIDTH_MAX}, not {digits}")),
    }
}

fn write_field(
    field: Field,
    width: Width,
    publish: &Publish,
    topic: &TopicName,
    now: &ZonedDateTime,
    out: &mut impl Write,
) -> io::Result<()> {
    let none = PublishProperties::default();
    let properties = publish.properties.as_deref().unwrap_or(&none);
    let (qos, packet_id) = qos_and_id(publish);
    match field {
        Field::Topic => width.text(Some(topic.as_str()), out),
        Field::Payload => width.bytes(&publish.payload, 1, out, |out, bytes| out.write_all(bytes)),
        Field::HexLower => width.bytes(&publish.payload, 2, out, |out, bytes| {
            bytes.iter().try_for_each(|byte| write!(out, "{byte:02x}"))
        }),
        Field::HexUpper => width.bytes(&publish.payload, 2, out, |out, bytes| {
            bytes.iter().try_for_each(|byte| write!(out, "{byte:02X}"))
        }),
        Field::QoS => write!(out, "{qos}"),
        Field::Retain => write!(out, "{}", u8::from(publish.retain)),
        Field::PacketId => width.number(Some(packet_id.into()), out),
        Field::Length => width.number(Some(publish.payload.len() as u64), out),
        Field::ContentType => width.text(properties.content_type.as_ref().map(|text| text.as_str()), out),
        Field::ResponseTopic => {
            width.text(properties.response_topic.as_ref().map(|topic| topic.as_str()), out)
        }
        Field::CorrelationData => properties.correlation_data.iter().try_for_each(|data| out.write_all(data)),
        Field::Expiry => width.number(properties.message_expiry_s.map(u64::from), out),
        Field::FormatIndicator => width.number(properties.payload_is_utf8.map(u64::from), out),
        Field::TopicAlias => width.number(properties.topic_alias.map(|alias| u16::from(alias).into()), out),
        Field::SubscriptionIdentifiers => match properties.subscription_identifiers.as_slice() {
            [] => width.number(None, out),
            [one] => width.number(Some((*one).into()), out),
            all => {
                let all: Vec<String> = all.iter().map(u32::to_string).collect();
                width.text(Some(&all.join(" ")), out)
            }
        },
        Field::UserProperties => {
            let pairs = properties.user_properties.iter();
            let pairs: Vec<String> =
                pairs.map(|(name, value)| format!("{}:{}", name.as_str(), value.as_str())).collect();
            write!(out, "{}", pairs.join(" "))
        }
        Field::DateTime => width.text(Some(&local_time::seconds(now)), out),
        Field::UnixTime => {
            let time = now.timestamp();
            write!(out, "{}.{:09}", time.as_second(), time.subsec_nanosecond())
        }
        // Written by the caller, which knows their layout.
        Field::Json | Field::JsonPayload => Ok(()),
    }
}

impl Width {
    /// A text, cut at the greatest width and filled up with blanks; only blanks when there is none.
    fn text(self, text: Option<&str>, out: &mut impl Write) -> io::Result<()> {
        let text = text.unwrap_or_default();
        let end = self.max.and_then(|max| text.char_indices().nth(max)).map_or(text.len(), |(at, _)| at);
        let shown = text.get(..end).unwrap_or(text);
        match self.left {
            true => write!(out, "{shown:<0$}", self.min),
            false => write!(out, "{shown:>0$}", self.min),
        }
    }

    /// A number, filled up with blanks or zeros; only these when there is none.
    fn number(self, number: Option<u64>, out: &mut impl Write) -> io::Result<()> {
        let digits = number.map(|number| number.to_string()).unwrap_or_default();
        match (self.left, self.zeros) {
            (true, _) => write!(out, "{digits:<0$}", self.min),
            (false, true) => write!(out, "{digits:0>0$}", self.min),
            (false, false) => write!(out, "{digits:>0$}", self.min),
        }
    }

    /// Bytes that take `columns` each. With a width they take exactly that: cut or filled up, as mosquitto_sub does.
    fn bytes<W: Write>(
        self,
        bytes: &[u8],
        columns: usize,
        out: &mut W,
        write: impl Fn(&mut W, &[u8]) -> io::Result<()>,
    ) -> io::Result<()> {
        if self.min == 0 {
            return write(out, bytes);
        }
        let shown = bytes.get(..self.min / columns).unwrap_or(bytes);
        let missing = self.min - shown.len() * columns;
        let filling = if self.zeros && !self.left { "0" } else { " " }.repeat(missing);
        if !self.left {
            out.write_all(filling.as_bytes())?;
        }
        write(out, shown)?;
        if self.left {
            out.write_all(filling.as_bytes())?;
        }
        Ok(())
    }
}
