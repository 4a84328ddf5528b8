//! The bytes of an object: two members of gzip, which unpack to JSON Lines. The first holds the header, and the second the messages.
//!
//! The header is not compressed, so the first bytes of an object are enough to read it.
//! Invariants: a change of any byte is noticed; the same messages behind the same header give the same bytes.
//! Limits: `HEADER_BYTES_MAX`, `OBJECT_BYTES_MAX`. Spec: RFC 1952. See: docs/operations/archive.md.

use std::fmt::Display;
use std::io::{Read, Write};
use std::str::FromStr;

use data_encoding::HEXLOWER;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use flate2::{Compression, Crc};
use jiff::Timestamp;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use sha2::{Digest, Sha256};

use super::limits::OBJECT_BYTES_MAX;
use crate::line;
use crate::message::Message;
use crate::position::Position;

/// How a member without a time or a name begins, up to the length of its one stored block.
const STORED_MEMBER: [u8; 11] = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 0xff, 1];

/// What an object says of itself.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Header {
    /// Its place in the chain, from 0.
    pub number: u64,
    /// It has the flow's messages after this position. That is the `last` of its predecessor, unless the archive lacks some.
    #[serde(with = "spelled")]
    pub after: Position,
    /// The last position in it or, if it has only messages of QoS 0, `after`.
    #[serde(with = "spelled")]
    pub last: Position,
    /// How many messages it has.
    pub messages: u64,
    /// How many the objects before it have.
    pub messages_before: u64,
    /// The earliest time in it.
    #[serde(with = "spelled")]
    pub earliest: Timestamp,
    /// The latest time in it or in any object before it.
    #[serde(with = "spelled")]
    pub latest: Timestamp,
    /// Of all bytes behind the header.
    pub sha256: String,
}

/// Serde for a value that is written as its text.
pub mod spelled {
    use super::{Deserialize, Deserializer, Display, Error, FromStr, Serializer};

    pub fn serialize<S: Serializer>(value: &impl Display, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(value)
    }

    pub fn deserialize<'de, T: FromStr<Err: Display>, D: Deserializer<'de>>(from: D) -> Result<T, D::Error> {
        String::deserialize(from)?.parse().map_err(D::Error::custom)
    }
}

/// The object that follows `before` with these messages, of which there is at least one.
pub fn encode(before: Option<&Header>, after: Position, messages: &[Message]) -> (Header, Vec<u8>) {
    let mut lines = Vec::new();
    messages.iter().for_each(|message| line::write(message, &mut lines));
    let mut packer = GzEncoder::new(Vec::new(), Compression::fast());
    let body = packer.write_all(&lines).and_then(|()| packer.finish()).expect("memory takes any write");
    let times = messages.iter().map(|message| message.received);
    let header = Header {
        number: before.map_or(0, |before| before.number + 1),
        after,
        last: messages.iter().rev().find_map(|message| message.position).unwrap_or(after),
        messages: messages.len() as u64,
        messages_before: before.map_or(0, Header::messages_through),
        earliest: times.clone().min().unwrap_or_default(),
        latest: times.chain(before.map(|before| before.latest)).max().unwrap_or_default(),
        sha256: HEXLOWER.encode(&Sha256::digest(&body)),
    };
    let mut text = serde_json::to_vec(&header).expect("a header has only strings and numbers");
    text.push(b'\n');
    (header, [stored(&text), body].concat())
}

/// Reads the header at the start of an object. Returns it and the bytes behind it, or says what is wrong.
pub fn header(bytes: &[u8]) -> Result<(Header, &[u8]), String> {
    let text = bytes.strip_prefix(&STORED_MEMBER).and_then(|rest| {
        let (length, rest) = rest.split_first_chunk()?;
        rest.get(2..2 + usize::from(u16::from_le_bytes(*length)))
    });
    let text = text.ok_or("it does not begin with a header")?;
    let body = bytes.strip_prefix(&stored(text)[..]).ok_or("its header does not match its checksum")?;
    Ok((serde_json::from_slice(text).map_err(|error| format!("its header is invalid: {error}"))?, body))
}

/// Reads a whole object, or says what is wrong.
pub fn decode(bytes: &[u8]) -> Result<(Header, Vec<Message>), String> {
    let (header, body) = header(bytes)?;
    if HEXLOWER.encode(&Sha256::digest(body)) != header.sha256 {
        return Err("its messages do not match their checksum".to_owned());
    }
    let mut lines = Vec::new();
    let unpacked = GzDecoder::new(body).take(OBJECT_BYTES_MAX).read_to_end(&mut lines);
    unpacked.map_err(|error| format!("it cannot be unpacked: {error}"))?;
    let read = |(place, line)| line::read(line).map_err(|why| format!("line {}: {why}", place + 2));
    let messages: Vec<Message> =
        lines.split_inclusive(|byte| *byte == b'\n').enumerate().map(read).collect::<Result<_, _>>()?;
    if messages.len() as u64 != header.messages {
        return Err(format!("it has {} messages, and its header says {}", messages.len(), header.messages));
    }
    Ok((header, messages))
}

impl Header {
    /// How many messages it and the objects before it have.
    pub fn messages_through(&self) -> u64 {
        self.messages_before.saturating_add(self.messages)
    }
}

/// A member of gzip that holds a short text as it is.
fn stored(text: &[u8]) -> Vec<u8> {
    let (length, mut crc) = (u16::try_from(text.len()).unwrap_or(u16::MAX), Crc::new());
    crc.update(text);
    let (lengths, ending) =
        ([length, !length].map(u16::to_le_bytes), [crc.sum(), length.into()].map(u32::to_le_bytes));
    [&STORED_MEMBER, lengths.as_flattened(), text, ending.as_flattened()].concat()
}
