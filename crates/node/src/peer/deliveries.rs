//! The list of deliveries in a `Deliver` frame.
//!
//! Invariants: a decoded delivery has its message, unless that is to be read from the log. See: docs/formats/peer-frame.md.

use bytes::{BufMut, Bytes, BytesMut};
use quorate_codec::{PacketId, QoS};
use quorate_connection::limits::SHARED_PAYLOAD_BYTES_MIN;
use quorate_state::site::Origin;
use quorate_state::{
    ConnId, DeliverySeq, GroupId, LogIndex, Message, MessagePosition, SessionId, SiteTerm, StreamSeq,
};

use super::{put_expiry, read_expiry};
use crate::bytes_io::{Malformed, Reader, put_count, reserve};
use crate::consensus::log::{Place, Position};
use crate::edge::SessionDelivery;
use crate::limits::PINNED_FRAME_RATIO_MAX;

type Item = (ConnId, SessionId, SessionDelivery);

/// In place of the number of an earlier delivery: a place in the log follows.
const IN_LOG: u32 = u32::MAX;

/// A delivery whose message is not written with it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Omission {
    /// The delivery, counted from 0.
    pub item: usize,
    /// Where the receiver finds the message.
    pub source: Source,
}

/// Where an omitted message is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Source {
    /// With this earlier delivery of the frame.
    Item(usize),
    /// In the receiver's replica of the partition.
    Log(Place),
}

pub(super) fn put(out: &mut BytesMut, items: &[Item], omissions: &[Omission]) {
    let mut omissions = omissions.iter().peekable();
    let sources = (0..).map(move |item| Some(omissions.next_if(|omission| omission.item == item)?.source));
    let all = items.iter().zip(sources);
    let carried =
        all.clone().map(|((_, _, delivery), source)| delivery.message.as_ref().filter(|_| source.is_none()));
    reserve(out, carried.map(|message| message.map_or(0, Message::encoded_len)));
    put_count(out, items.len());
    for ((conn, session, delivery), source) in all {
        out.put_u64_le(conn.0);
        out.put_u64_le(session.0);
        put_delivery(out, delivery, source);
    }
}

pub(super) fn read(reader: &mut Reader) -> Result<(Vec<Item>, Vec<Omission>), Malformed> {
    let (frame_bytes, mut items, mut omissions) = (reader.0.len(), Vec::new(), Vec::new());
    for _ in 0..reader.count(32, "delivery count")? {
        let conn = ConnId(reader.u64("connection")?);
        let session = SessionId(reader.u64("session")?);
        items.push((conn, session, read_delivery(reader, frame_bytes, &items, &mut omissions)?));
    }
    Ok((items, omissions))
}

pub(super) fn put_delivery(out: &mut BytesMut, delivery: &SessionDelivery, source: Option<Source>) {
    out.put_u64_le(delivery.seq.0);
    out.put_u16_le(delivery.packet_id.get());
    let received = u8::from(delivery.message.is_none() && source.is_none());
    let flags = u8::from(delivery.retain) << 2 | u8::from(delivery.dup) << 3 | received << 4;
    let present = u8::from(delivery.position.is_some()) << 5 | u8::from(delivery.origin.is_some()) << 6;
    out.put_u8(delivery.qos as u8 | flags | present | u8::from(source.is_some()) << 7);
    if let Some(position) = delivery.position {
        out.put_u64_le(position.index.0);
        out.put_u32_le(position.offset);
    }
    if let Some(origin) = delivery.origin {
        origin.encode(out);
    }
    put_expiry(out, delivery.expiry_s);
    put_count(out, delivery.identifiers.len());
    for identifier in &delivery.identifiers {
        out.put_u32_le(*identifier);
    }
    if let Some(source) = source {
        put_source(out, source);
    } else if let Some(message) = &delivery.message {
        put_count(out, message.encoded_len());
        message.encode(out);
    }
}

fn put_source(out: &mut BytesMut, source: Source) {
    match source {
        Source::Item(item) => put_count(out, item),
        Source::Log(Place { entry, offset, bytes }) => {
            out.put_u32_le(IN_LOG);
            out.put_u64_le(entry.term);
            out.put_u64_le(entry.index);
            out.put_u32_le(offset);
            out.put_u32_le(bytes);
        }
    }
}

fn read_source(reader: &mut Reader) -> Result<Source, Malformed> {
    match reader.u32("omitted message")? {
        IN_LOG => {
            let entry = Position { term: reader.u64("place")?, index: reader.u64("place")? };
            Ok(Source::Log(Place { entry, offset: reader.u32("place")?, bytes: reader.u32("place")? }))
        }
        item => Ok(Source::Item(item as usize)),
    }
}

/// A delivery outside a list, which cannot omit its message.
pub(super) fn read_whole_delivery(reader: &mut Reader) -> Result<SessionDelivery, Malformed> {
    let mut omissions = Vec::new();
    let delivery = read_delivery(reader, reader.0.len(), &[], &mut omissions)?;
    omissions.is_empty().then_some(delivery).ok_or(Malformed("omitted message"))
}

fn read_delivery(
    reader: &mut Reader,
    frame_bytes: usize,
    earlier: &[Item],
    omissions: &mut Vec<Omission>,
) -> Result<SessionDelivery, Malformed> {
    let seq = DeliverySeq(reader.u64("delivery")?);
    let low = reader.u8("packet identifier")?;
    let high = reader.u8("packet identifier")?;
    let packet_id = PacketId::new(u16::from_le_bytes([low, high])).ok_or(Malformed("packet identifier"))?;
    let flags = reader.u8("delivery flags")?;
    let qos = match flags & 3 {
        0 => QoS::AtMostOnce,
        1 => QoS::AtLeastOnce,
        2 => QoS::ExactlyOnce,
        _ => return Err(Malformed("delivery flags")),
    };
    let position = if flags & 32 == 0 {
        None
    } else {
        Some(MessagePosition { index: LogIndex(reader.u64("position")?), offset: reader.u32("position")? })
    };
    let origin = if flags & 64 == 0 {
        None
    } else {
        let (group, term) = (GroupId(reader.u32("origin")?), SiteTerm(reader.u64("origin")?));
        Some(Origin { group, term, seq: StreamSeq(reader.u64("origin")?) })
    };
    let expiry_s = read_expiry(reader)?;
    let mut identifiers = Vec::new();
    for _ in 0..reader.count(4, "identifier count")? {
        identifiers.push(reader.u32("identifier")?);
    }
    let message = match (flags & 16 != 0, flags & 128 != 0) {
        (false, false) => Some(
            Message::decode(&unpinned(reader.bytes("message")?, frame_bytes))
                .map_err(|_| Malformed("message"))?,
        ),
        (false, true) => {
            let source = read_source(reader)?;
            omissions.push(Omission { item: earlier.len(), source });
            match source {
                Source::Item(item) => {
                    let message = earlier.get(item).and_then(|(_, _, delivery)| delivery.message.clone());
                    Some(message.ok_or(Malformed("omitted message"))?)
                }
                Source::Log(_) => None,
            }
        }
        (true, false) => None,
        (true, true) => return Err(Malformed("delivery flags")),
    };
    Ok(SessionDelivery {
        seq,
        packet_id,
        qos,
        retain: flags & 4 != 0,
        dup: flags & 8 != 0,
        identifiers,
        expiry_s,
        position,
        origin,
        message,
        leaves_room: false,
        missing_bytes: 0,
    })
}

/// A slow client holds on to a shared payload, and would keep the messages of other clients in memory with it.
fn unpinned(message: Bytes, frame_bytes: usize) -> Bytes {
    let pins_too_much =
        (SHARED_PAYLOAD_BYTES_MIN..frame_bytes / PINNED_FRAME_RATIO_MAX).contains(&message.len());
    if pins_too_much { Bytes::copy_from_slice(&message) } else { message }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_shared_payload_in_a_much_larger_frame_is_copied() {
        let frame = Bytes::from(vec![7; 8 * SHARED_PAYLOAD_BYTES_MIN]);
        for (bytes, is_copied) in [(100, false), (frame.len() / 8, true), (frame.len() / 4, false)] {
            let message = unpinned(frame.slice(..bytes), frame.len());
            assert_eq!((frame.is_unique(), message.len()), (is_copied, bytes));
        }
    }
}
