//! Encoding of replies: kept ones are part of a checkpoint, and they travel from leader to source.
//!
//! Owns: the bytes of a [`Reply`]. Does not: keep replies. See: docs/formats/entry.md.

use bytes::{BufMut, Bytes, BytesMut};
use quorate_codec::Text;

use crate::command::SessionExpiry;
use crate::effect::{Reply, SubscribeResult};
use crate::flow::{position, put_position};
use crate::ids::{
    ConnId, DeliverySeq, Epoch, GroupId, Incarnation, MessagePosition, NodeId, Owner, SessionId,
    ShareVersion, StreamSeq,
};
use crate::resource::{EventOutcome, Verdict};
use crate::subscription_list::SubscriptionList;
use crate::wire::{DecodeError, Reader, put_count, put_text};

const REJECTED: u8 = 1;
const CONNECTED: u8 = 2;
const CONNECT_REFUSED: u8 = 3;
const SUBSCRIBED: u8 = 4;
const UNSUBSCRIBED: u8 = 5;
const FENCED: u8 = 6;
const JOINED: u8 = 7;
const REFUSED: u8 = 8;
const DUPLICATE: u8 = 9;
const NOT_FOUND: u8 = 10;
const UNSETTLED: u8 = 11;
const SHARE_JOINED: u8 = 12;
/// As `CONNECTED`, and wills are owed.
const CONNECTED_OWING: u8 = 13;
/// Before either of those, with the position that a flow has acknowledged, and its note.
const OF_FLOW: u8 = 14;
const IDENTIFIED: u8 = 15;
const OUTBOX_APPLIED: u8 = 16;
const EVENT: u8 = 17;
const CLAIMED: u8 = 18;

impl Reply {
    /// Writes the reply; its length is not written.
    pub fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Rejected(reason) => out.put_slice(&[REJECTED, reason.value()]),
            Self::ConnectRefused(reason) => out.put_slice(&[CONNECT_REFUSED, reason.value()]),
            Self::Connected {
                session,
                epoch,
                session_present,
                previous,
                subscriptions,
                next_delivery,
                expiry,
                version,
                owes_wills,
                acknowledged,
                note,
            } => {
                if let Some(position) = acknowledged {
                    out.put_u8(OF_FLOW);
                    put_position(out, *position);
                    put_text(out, note.as_str());
                }
                out.put_u8(if *owes_wills { CONNECTED_OWING } else { CONNECTED });
                out.put_u64_le(session.0);
                out.put_u64_le(epoch.0);
                out.put_u8(u8::from(*session_present));
                put_count(out, previous.len());
                previous.iter().for_each(|owner| put_owner(out, *owner));
                out.put_u64_le(next_delivery.0);
                put_expiry(out, *expiry);
                subscriptions.put(out);
                out.put_u64_le(version.0);
            }
            Self::Subscribed(results) => {
                out.put_u8(SUBSCRIBED);
                put_count(out, results.len());
                for result in results {
                    out.put_u8(result.reason.value());
                    out.put_u8(u8::from(result.existed));
                    out.put_u64_le(result.route.map_or(0, |route| route.0));
                    out.put_u64_le(result.version.0);
                }
            }
            Self::Unsubscribed(existed) => {
                out.put_u8(UNSUBSCRIBED);
                put_count(out, existed.len());
                existed.iter().for_each(|existed| out.put_u8(u8::from(*existed)));
            }
            Self::ShareJoined { route } => {
                out.put_u8(SHARE_JOINED);
                out.put_u64_le(route.0);
            }
            Self::Identified { repeated, retained } => {
                out.put_slice(&[IDENTIFIED, u8::from(*repeated), u8::from(retained.is_some())]);
                if let Some((group, seq)) = retained {
                    out.put_u32_le(group.0);
                    out.put_u64_le(seq.0);
                }
            }
            Self::OutboxApplied(seq) => {
                out.put_u8(OUTBOX_APPLIED);
                out.put_u64_le(seq.0);
            }
            Self::Event(outcome) => out.put_slice(&[EVENT, *outcome as u8]),
            Self::Claimed(verdict) => out.put_slice(&[CLAIMED, *verdict as u8]),
            Self::Fenced => out.put_u8(FENCED),
            Self::Duplicate => out.put_u8(DUPLICATE),
            Self::NotFound => out.put_u8(NOT_FOUND),
            Self::Unsettled => out.put_u8(UNSETTLED),
            Self::Joined { node } => {
                out.put_u8(JOINED);
                out.put_u64_le(node.0);
            }
            Self::Refused(why) => {
                out.put_u8(REFUSED);
                put_text(out, why.as_str());
            }
        }
    }

    /// Reads a reply that fills `data`.
    ///
    /// # Errors
    /// When the bytes are not exactly one reply.
    pub fn decode(data: &Bytes) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(data);
        let reply = Self::read(&mut reader)?;
        reader.done()?;
        Ok(reply)
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let at = reader.at();
        match reader.u8()? {
            REJECTED => Ok(Self::Rejected(reader.reason()?)),
            CONNECT_REFUSED => Ok(Self::ConnectRefused(reader.reason()?)),
            tag @ (CONNECTED | CONNECTED_OWING) => Self::read_connected(reader, tag, None, Text::default()),
            OF_FLOW => {
                let (acknowledged, note, at) = (position(reader)?, reader.text()?.copied(), reader.at());
                match reader.u8()? {
                    tag @ (CONNECTED | CONNECTED_OWING) => {
                        Self::read_connected(reader, tag, Some(acknowledged), note)
                    }
                    tag => Err(DecodeError::Tag { tag, at }),
                }
            }
            SUBSCRIBED => {
                let mut results = Vec::new();
                for _ in 0..reader.length()? {
                    let reason = reader.reason()?;
                    let existed = reader.flag()?;
                    let route = Some(StreamSeq(reader.u64()?)).filter(|route| route.0 != 0);
                    let version = ShareVersion(reader.u64()?);
                    results.push(SubscribeResult { reason, existed, route, version });
                }
                Ok(Self::Subscribed(results))
            }
            UNSUBSCRIBED => {
                let mut existed = Vec::new();
                for _ in 0..reader.length()? {
                    existed.push(reader.flag()?);
                }
                Ok(Self::Unsubscribed(existed))
            }
            SHARE_JOINED => Ok(Self::ShareJoined { route: StreamSeq(reader.u64()?) }),
            IDENTIFIED => {
                let repeated = reader.flag()?;
                let retained = if reader.flag()? {
                    Some((GroupId(reader.u32()?), StreamSeq(reader.u64()?)))
                } else {
                    None
                };
                Ok(Self::Identified { repeated, retained })
            }
            OUTBOX_APPLIED => Ok(Self::OutboxApplied(StreamSeq(reader.u64()?))),
            EVENT => Ok(Self::Event(EventOutcome::read(reader)?)),
            CLAIMED => Ok(Self::Claimed(Verdict::read(reader)?)),
            FENCED => Ok(Self::Fenced),
            DUPLICATE => Ok(Self::Duplicate),
            NOT_FOUND => Ok(Self::NotFound),
            UNSETTLED => Ok(Self::Unsettled),
            JOINED => Ok(Self::Joined { node: NodeId(reader.u64()?) }),
            REFUSED => Ok(Self::Refused(reader.text()?.copied())),
            tag => Err(DecodeError::Tag { tag, at }),
        }
    }

    fn read_connected(
        reader: &mut Reader<'_>,
        tag: u8,
        acknowledged: Option<MessagePosition>,
        note: Text,
    ) -> Result<Self, DecodeError> {
        let session = SessionId(reader.u64()?);
        let epoch = Epoch(reader.u64()?);
        let session_present = reader.flag()?;
        let mut previous = Vec::new();
        for _ in 0..reader.length()? {
            previous.push(owner(reader)?);
        }
        let next_delivery = DeliverySeq(reader.u64()?);
        let expiry = expiry(reader)?;
        let subscriptions = SubscriptionList::read(reader)?;
        let version = ShareVersion(reader.u64()?);
        Ok(Self::Connected {
            session,
            epoch,
            session_present,
            previous,
            subscriptions,
            next_delivery,
            expiry,
            version,
            owes_wills: tag == CONNECTED_OWING,
            acknowledged,
            note,
        })
    }

    /// A refusal in the program's own words.
    pub(crate) fn refused(why: &'static str) -> Self {
        Self::Refused(crate::wire::text_of(why))
    }
}

pub(crate) fn put_owner(out: &mut BytesMut, owner: Owner) {
    out.put_u64_le(owner.node.0);
    out.put_u64_le(owner.incarnation.0);
    out.put_u64_le(owner.conn.0);
}

pub(crate) fn owner(reader: &mut Reader<'_>) -> Result<Owner, DecodeError> {
    let node = NodeId(reader.u64()?);
    let incarnation = Incarnation(reader.u64()?);
    Ok(Owner { node, incarnation, conn: ConnId(reader.u64()?) })
}

pub(crate) fn put_expiry(out: &mut BytesMut, expiry: SessionExpiry) {
    let (tag, seconds) = match expiry {
        SessionExpiry::AtClose => (0, 0),
        SessionExpiry::After(seconds) => (1, seconds),
        SessionExpiry::Never => (2, 0),
    };
    out.put_u8(tag);
    out.put_u32_le(seconds);
}

pub(crate) fn expiry(reader: &mut Reader<'_>) -> Result<SessionExpiry, DecodeError> {
    let at = reader.at();
    let tag = reader.u8()?;
    let seconds = reader.u32()?;
    match tag {
        0 => Ok(SessionExpiry::AtClose),
        1 => Ok(SessionExpiry::After(seconds)),
        2 => Ok(SessionExpiry::Never),
        tag => Err(DecodeError::Tag { tag, at }),
    }
}
