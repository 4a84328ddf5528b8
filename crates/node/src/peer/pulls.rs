//! The frames of a node that is short of memory for deliveries: its pulls, and the pieces that it gets.
//!
//! See: docs/formats/peer-frame.md.

use bytes::{BufMut, BytesMut};
use quorate_state::{ConnId, DeliverySeq, GroupId, Incarnation, Message, SessionId};

use super::PeerMessage;
use super::deliveries::{put_delivery, read_whole_delivery};
use crate::bytes_io::{Malformed, Reader, reserve};
use crate::edge::SessionDelivery;

/// Asks again for what was delivered to one connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Pull {
    /// Partition.
    pub group: GroupId,
    /// Session.
    pub session: SessionId,
    /// The connection, by which deliveries are numbered.
    pub conn: ConnId,
    /// The first delivery.
    pub from: DeliverySeq,
    /// How much.
    pub wanted: Wanted,
}

/// How much a [`Pull`] asks for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Wanted {
    /// So many consecutive deliveries.
    Deliveries(u32),
    /// A part of one delivery's payload.
    Piece {
        /// Where it begins.
        offset: u32,
        /// Its length.
        bytes: u32,
    },
}

/// A delivery with only a part of its payload.
#[derive(Debug)]
pub struct PayloadPiece {
    /// Incarnation of the receiving node.
    pub incarnation: Incarnation,
    /// The connection that has pulled.
    pub conn: ConnId,
    /// Where the part begins.
    pub offset: u32,
    /// The delivery.
    pub delivery: SessionDelivery,
}

pub(super) fn put_pull(out: &mut BytesMut, incarnation: Incarnation, pull: &Pull) {
    out.put_u8(if matches!(pull.wanted, Wanted::Deliveries(_)) { 38 } else { 39 });
    out.put_u64_le(incarnation.0);
    out.put_u32_le(pull.group.0);
    out.put_u64_le(pull.session.0);
    out.put_u64_le(pull.conn.0);
    out.put_u64_le(pull.from.0);
    match pull.wanted {
        Wanted::Deliveries(count) => out.put_u32_le(count),
        Wanted::Piece { offset, bytes } => {
            out.put_u32_le(offset);
            out.put_u32_le(bytes);
        }
    }
}

pub(super) fn read_pull(reader: &mut Reader, is_for_piece: bool) -> Result<PeerMessage, Malformed> {
    let incarnation = Incarnation(reader.u64("incarnation")?);
    let pull = Pull {
        group: GroupId(reader.u32("group")?),
        session: SessionId(reader.u64("session")?),
        conn: ConnId(reader.u64("connection")?),
        from: DeliverySeq(reader.u64("delivery")?),
        wanted: if is_for_piece {
            Wanted::Piece { offset: reader.u32("offset")?, bytes: reader.u32("length")? }
        } else {
            Wanted::Deliveries(reader.u32("delivery count")?)
        },
    };
    Ok(PeerMessage::Pull(incarnation, pull))
}

pub(super) fn put_piece(out: &mut BytesMut, piece: &PayloadPiece) {
    reserve(out, piece.delivery.message.as_ref().map(Message::encoded_len));
    out.put_u8(40);
    out.put_u64_le(piece.incarnation.0);
    out.put_u64_le(piece.conn.0);
    out.put_u32_le(piece.offset);
    put_delivery(out, &piece.delivery, None);
}

pub(super) fn read_piece(reader: &mut Reader) -> Result<PeerMessage, Malformed> {
    Ok(PeerMessage::PayloadPiece(Box::new(PayloadPiece {
        incarnation: Incarnation(reader.u64("incarnation")?),
        conn: ConnId(reader.u64("connection")?),
        offset: reader.u32("offset")?,
        delivery: read_whole_delivery(reader)?,
    })))
}
