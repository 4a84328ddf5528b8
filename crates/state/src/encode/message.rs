//! Encoding of a [`Message`], and of the author that a will carries.
//!
//! Invariants: a message is the last field of what carries it, so a reference to it needs no length inside. See: docs/formats/entry.md.

use bytes::{BufMut, Bytes, BytesMut};
use quorate_codec::{QoS, Text, TopicName};

use super::{flag_and_voucher, issuer, put_flag_and_voucher, put_issuer};
use crate::command::{Identity, Message, WillAuthor};
use crate::ids::MessageRef;
use crate::wire::{DecodeError, Reader, put_count, put_text, qos_bits, qos_of_bits};

const MESSAGE_RETAIN: u8 = 0b0_0100;
const MESSAGE_EXPIRY: u8 = 0b0_1000;
const MESSAGE_PUBLISHER: u8 = 0b1_0000;
const MESSAGE_AUTHOR: u8 = 0b10_0000;

/// Flags, expiry, publisher, and the lengths of topic and properties.
const FIXED_BYTES_MAX: usize = 1 + 4 + 8 + 2 + 4;

impl Message {
    /// Writes the message; its length is not written.
    pub fn encode(&self, out: &mut BytesMut) {
        self.encode_by(None, out);
    }

    /// Writes the message, and for a will the client identifier and principal of its author.
    pub(super) fn encode_by(&self, author: Option<(&Text, &Identity)>, out: &mut BytesMut) {
        let mut flags = qos_bits(self.qos);
        flags |= if author.is_some() { MESSAGE_AUTHOR } else { 0 };
        flags |= if self.retain { MESSAGE_RETAIN } else { 0 };
        flags |= if self.expiry_s.is_some() { MESSAGE_EXPIRY } else { 0 };
        flags |= if self.publisher != 0 { MESSAGE_PUBLISHER } else { 0 };
        out.put_u8(flags);
        if let Some((client_id, principal)) = author {
            out.put_u8(put_flag_and_voucher(false, principal.voucher));
            put_text(out, client_id.as_str());
            put_text(out, principal.name.as_str());
            put_issuer(out, principal.voucher, &principal.issuer);
        }
        if let Some(expiry_s) = self.expiry_s {
            out.put_u32_le(expiry_s);
        }
        if self.publisher != 0 {
            out.put_u64_le(self.publisher);
        }
        put_text(out, self.topic.as_str());
        put_count(out, self.properties.len());
        out.put_slice(&self.properties);
        out.put_slice(&self.payload);
    }

    /// Length of what [`Self::encode`] writes.
    #[must_use]
    pub fn encoded_len(&self) -> usize {
        let expiry = if self.expiry_s.is_some() { 4 } else { 0 };
        let publisher = if self.publisher == 0 { 0 } else { 8 };
        7 + expiry + publisher + self.topic.as_str().len() + self.properties.len() + self.payload.len()
    }

    /// A copy that shares no storage, so that it keeps no larger buffer in memory.
    #[must_use]
    pub fn copied(&self) -> Self {
        let [properties, payload] =
            [&self.properties, &self.payload].map(|bytes| Bytes::copy_from_slice(bytes));
        Self { topic: self.topic.copied(), properties, payload, ..*self }
    }

    /// Reads a message that fills `data`: the part of an entry that a `MessageRef` points to. Topic, properties and
    /// payload share the storage of `data`.
    ///
    /// # Errors
    /// When the bytes are not a message.
    pub fn decode(data: &Bytes) -> Result<Self, DecodeError> {
        Self::read(Reader::new(data))
    }

    /// Reads a message that fills the window.
    pub(super) fn read(mut reader: Reader<'_>) -> Result<Self, DecodeError> {
        let Head { qos, retain, expiry_s, publisher } = Head::read(&mut reader)?;
        let topic = reader.topic_name()?;
        let properties = reader.length()?;
        let properties = reader.shared(properties)?;
        let payload = reader.shared(reader.remaining())?;
        Ok(Self { topic, qos, retain, expiry_s, publisher, properties, payload })
    }
}

/// The fields before the topic.
struct Head {
    qos: QoS,
    retain: bool,
    expiry_s: Option<u32>,
    publisher: u64,
}

impl Head {
    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let at = reader.at();
        let flags = reader.u8()?;
        let qos = qos_of_bits(flags & 0b11)
            .filter(|_| flags >> 6 == 0)
            .ok_or(DecodeError::Tag { tag: flags, at })?;
        if flags & MESSAGE_AUTHOR != 0 {
            WillAuthor::read(reader)?;
        }
        let expiry_s = if flags & MESSAGE_EXPIRY != 0 { Some(reader.u32()?) } else { None };
        let publisher = if flags & MESSAGE_PUBLISHER != 0 { reader.u64()? } else { 0 };
        Ok(Self { qos, retain: flags & MESSAGE_RETAIN != 0, expiry_s, publisher })
    }
}

/// What a list shows of a message. Its first bytes have that, however large it is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MessageOutline {
    /// QoS it was published with.
    pub qos: QoS,
    /// Length of its payload.
    pub payload_bytes: usize,
}

impl MessageOutline {
    /// The outline of a message of this topic, from as little of it as `read` need give. `None` if that gives nothing, or no message.
    pub fn of(
        message: MessageRef,
        topic: &TopicName,
        read: impl Fn(MessageRef) -> Option<Bytes>,
    ) -> Option<Self> {
        let of_first = |bytes: u32| {
            let first = read(MessageRef { bytes, ..message })?;
            Self::read(Reader::new(&first), usize::try_from(message.bytes).ok()?)
        };
        let usual = u32::try_from(FIXED_BYTES_MAX + topic.as_str().len()).ok()?;
        // The author of a will comes before its topic, and has no such bound.
        of_first(usual.min(message.bytes))
            .or_else(|| (usual < message.bytes).then(|| of_first(message.bytes))?)
    }

    fn read(mut reader: Reader<'_>, message_bytes: usize) -> Option<Self> {
        let Head { qos, .. } = Head::read(&mut reader).ok()?;
        reader.str().ok()?;
        let properties = reader.length().ok()?;
        Some(Self { qos, payload_bytes: message_bytes.checked_sub(reader.at())?.checked_sub(properties)? })
    }
}

impl WillAuthor {
    /// The author of the will in `data`, which [`Message::decode`] reads. A will left below level 3 has none, and passes for an
    /// anonymous client's.
    ///
    /// # Errors
    /// When the bytes are not a message.
    pub fn decode(data: &Bytes) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(data);
        if reader.u8()? & MESSAGE_AUTHOR == 0 { Ok(Self::default()) } else { Self::read(&mut reader) }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let (_, voucher, _) = flag_and_voucher(reader)?;
        let (client_id, name) = (reader.text()?, reader.text()?);
        Ok(Self { client_id, principal: Identity { name, voucher, issuer: issuer(reader, voucher)? } })
    }
}

/// A message as apply needs it: nothing is copied or counted.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MessageView<'a> {
    pub(crate) topic: &'a str,
    pub(crate) qos: QoS,
    pub(crate) retain: bool,
    pub(crate) expiry_s: Option<u32>,
    pub(crate) publisher: u64,
    pub(crate) payload_is_empty: bool,
    /// Where the message is in the entry.
    pub(crate) offset: usize,
    pub(crate) bytes: usize,
}

impl<'a> MessageView<'a> {
    /// Reads a message that fills the window.
    pub(super) fn read(mut reader: Reader<'a>) -> Result<Self, DecodeError> {
        let offset = reader.at();
        let bytes = reader.remaining();
        let Head { qos, retain, expiry_s, publisher } = Head::read(&mut reader)?;
        let topic = reader.str()?;
        let properties = reader.length()?;
        reader.bytes(properties)?;
        let payload_is_empty = reader.is_empty();
        Ok(Self { topic, qos, retain, expiry_s, publisher, payload_is_empty, offset, bytes })
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;
    use crate::command::Voucher;
    use crate::ids::LogIndex;
    use crate::testing::{message, text};

    /// The outline of a message as it was stored, and the most bytes that were read for it.
    fn outline(stored: &Bytes, topic: &TopicName) -> (Option<MessageOutline>, u32) {
        let (bytes, most) = (u32::try_from(stored.len()).unwrap(), Cell::new(0));
        let read = |part: MessageRef| {
            most.set(most.get().max(part.bytes));
            Some(stored.slice(..part.bytes as usize))
        };
        (MessageOutline::of(MessageRef { index: LogIndex(1), offset: 0, bytes }, topic, read), most.get())
    }

    #[test]
    fn outline_needs_neither_properties_nor_payload_unless_the_message_is_a_will() {
        let (client_id, principal) = (text(&"é".repeat(40)), Identity::new(text("plant"), Voucher::Password));
        let properties = Bytes::from(vec![1; 300]);
        let full =
            Message { expiry_s: Some(9), publisher: 7, properties, ..message("a/b", &"x".repeat(5000)) };
        for message in [message("a/b", ""), message("a/b", "x"), Message { qos: QoS::ExactlyOnce, ..full }] {
            for author in [None, Some((&client_id, &principal))] {
                let mut stored = BytesMut::new();
                message.encode_by(author, &mut stored);
                let (found, read) = outline(&stored.freeze(), &message.topic);
                assert_eq!(
                    found,
                    Some(MessageOutline { qos: message.qos, payload_bytes: message.payload.len() })
                );
                assert!(author.is_some() || read <= 22, "{read} bytes");
            }
        }
    }

    #[test]
    fn message_that_ends_within_its_properties_has_no_outline() {
        let message = Message { properties: Bytes::from(vec![1; 30]), ..message("a/b", "") };
        let mut stored = BytesMut::new();
        message.encode(&mut stored);
        let stored = stored.freeze();
        for length in 0..stored.len() {
            assert_eq!(outline(&stored.slice(..length), &message.topic).0, None, "{length} bytes");
        }
    }
}
