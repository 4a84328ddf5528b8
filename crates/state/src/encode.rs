//! Encoding of commands.
//!
//! Owns: the bytes of a [`Command`]. Does not: frame them; see `entry`.
//! Invariants: decoding what was encoded gives the same value. See: docs/formats/entry.md.

use bytes::{BufMut, Bytes, BytesMut};
use quorate_codec::{PacketId, QoS, Text};

use crate::command::{
    AdvertisedListener, BackupStep, Command, Duty, Identity, LeaderCommand, Message, NodeRecord,
    PublishTarget, RetainedReceiver, RouteTarget, SessionExpiry, SubscribeFilter, Voucher, Will,
};
use crate::config::SessionLimits;
use crate::field::Field;
use crate::flow::FlowSession;
use crate::ids::{
    BackupId, Epoch, GroupId, Incarnation, LogIndex, NodeId, Owner, SessionId, StreamSeq, WillId,
};
use crate::once::Once;
use crate::reply::{expiry, owner, put_expiry, put_owner};
use crate::resource::{MessageClaim, ResourceEvent};
use crate::site::MirrorEpoch;
use crate::site::Origin;
use crate::subscription_list::{put_subscribe_filter, subscribe_filter};
use crate::wire::{DecodeError, Reader, put_count, put_optional_u32, put_text, qos_bits};

pub(crate) mod definitions;
pub(crate) mod member;
mod message;
mod share;

pub use message::MessageOutline;
pub(crate) use message::MessageView;
pub(crate) use share::ShareDispatch;

/// First byte of each command.
pub(crate) mod tag {
    pub(crate) const PUBLISH: u8 = 1;
    pub(crate) const CONNECT: u8 = 2;
    pub(crate) const DISCONNECT: u8 = 3;
    pub(crate) const SUBSCRIBE: u8 = 4;
    pub(crate) const UNSUBSCRIBE: u8 = 5;
    pub(crate) const ACKNOWLEDGE: u8 = 6;
    pub(crate) const ENQUEUE: u8 = 7;
    pub(crate) const PURGE: u8 = 8;
    pub(crate) const NODE_DOWN: u8 = 9;
    pub(crate) const PUBLISH_ONCE: u8 = 10;
    pub(crate) const RELEASE: u8 = 11;
    pub(crate) const RECEIVE: u8 = 12;
    pub(crate) const PUBLISH_WILL: u8 = 13;
    pub(crate) const SENT_AWAY: u8 = 14;
    pub(crate) const AWAIT_WILLS: u8 = 15;
    pub(crate) const SHARE_JOIN: u8 = 16;
    pub(crate) const SHARE_OFFLINE: u8 = 17;
    pub(crate) const SHARE_LEAVE: u8 = 18;
    pub(crate) const SHARE_CONFIRM: u8 = 19;
    pub(crate) const SHARE_DELIVER: u8 = 20;
    pub(crate) const SHARE_SETTLED: u8 = 21;
    pub(crate) const SHARE_RETURN: u8 = 22;
    pub(crate) const WILLS_HANDED_OVER: u8 = 23;
    pub(crate) const BACKUP: u8 = 24;
    pub(crate) const SET_LIMITS: u8 = 25;
    pub(crate) const DEFER_LIVE: u8 = 26;
    pub(crate) const PURGE_OFFLINE: u8 = 27;
    pub(crate) const PURGE_OWNED: u8 = 28;
    pub(crate) const RECALL: u8 = 29;
    pub(crate) const DECLINE: u8 = 30;
    pub(crate) const PREFETCH: u8 = 31;
    pub(crate) const ROUTE_ADD: u8 = 32;
    pub(crate) const ROUTE_REMOVE: u8 = 33;
    pub(crate) const NODE_UP: u8 = 34;
    pub(crate) const NODE_JOIN: u8 = 35;
    pub(crate) const NODE_LOST: u8 = 36;
    pub(crate) const PLACE: u8 = 37;
    pub(crate) const NODE_FORGET: u8 = 38;
    pub(crate) const NODE_DUTY: u8 = 39;
    pub(crate) const FINALIZE: u8 = 40;
    pub(crate) const NODE_LISTENERS: u8 = 41;
    pub(crate) const NODE_REMOVE: u8 = 42;
    pub(crate) const MEMBERS: u8 = 43;
    pub(crate) const DEFINE: u8 = 44;
    pub(crate) const SITE: u8 = 45;
    pub(crate) const FORWARD: u8 = 46;
    pub(crate) const SET_FLOW: u8 = 48;
    pub(crate) const AWAIT_FLOW: u8 = 49;
    pub(crate) const FLOW_SEEDED: u8 = 50;
    pub(crate) const FLOW_NOTE: u8 = 51;
    pub(crate) const PUBLISH_IDENTIFIED: u8 = 52;
    pub(crate) const ASK_OUTBOX: u8 = 53;
    pub(crate) const TAKE_EVENT: u8 = 54;
    pub(crate) const CLAIM_MESSAGE: u8 = 55;
    pub(crate) const SUBSCRIBE_ROUTED: u8 = 56;
    pub(crate) const CHECK_ROUTE: u8 = 57;
    pub(crate) const ENQUEUE_SHARED: u8 = 58;
    pub(crate) const PURGE_RETAINED: u8 = 59;
}

const PUBLISH_STORE_RETAINED: u8 = 0b01;
const PUBLISH_FAN_OUT: u8 = 0b10;

/// In the byte of [`put_flag_and_voucher`], for a CONNECT and a session.
pub(crate) const POSITIONS: u8 = 0b10_0000;

/// The frequent commands as apply needs them; the others decoded.
#[derive(Debug)]
pub(crate) enum CommandView<'a> {
    Connect {
        connect: Connect,
        will: Option<(u32, MessageView<'a>)>,
    },
    Publish {
        message: MessageView<'a>,
        store_retained: bool,
        fan_out: bool,
        /// It is a [`Command::Forward`].
        has_origin: bool,
    },
    Acknowledge {
        session: SessionId,
        epoch: Epoch,
        packet_ids: Reader<'a>,
    },
    Receive {
        session: SessionId,
        epoch: Epoch,
        packet_ids: Reader<'a>,
    },
    Enqueue {
        session: SessionId,
        epoch: Epoch,
        messages: Vec<(QoS, Option<u32>, MessageView<'a>)>,
    },
    EnqueueShared {
        receivers: Vec<RetainedReceiver>,
        message: MessageView<'a>,
    },
    PublishOnce {
        session: SessionId,
        epoch: Epoch,
        packet_id: PacketId,
        targets: Vec<PublishTarget>,
        message: MessageView<'a>,
    },
    PublishIdentified {
        once: Once,
        targets: Vec<PublishTarget>,
        message: MessageView<'a>,
    },
    ShareDeliver {
        deliver: ShareDispatch,
        message: MessageView<'a>,
    },
    TakeEvent {
        event: ResourceEvent,
        messages: Vec<MessageView<'a>>,
    },
    Other(Command),
}

impl<'a> CommandView<'a> {
    /// Reads a command only if its kind can move many messages.
    pub(crate) fn read_if_copying(reader: Reader<'a>) -> Option<Self> {
        let mut head = reader;
        let copies = matches!(head.u8(), Ok(tag::PUBLISH | tag::FORWARD | tag::CONNECT | tag::ACKNOWLEDGE));
        copies.then(|| Self::read(reader).ok())?
    }

    /// Reads a command that fills the window.
    pub(crate) fn read(mut reader: Reader<'a>) -> Result<Self, DecodeError> {
        let start = reader;
        match reader.u8()? {
            tag @ (tag::PUBLISH | tag::FORWARD) => {
                let (store_retained, fan_out) = publish_flags(&mut reader)?;
                let has_origin = tag == tag::FORWARD;
                if has_origin {
                    Origin::read(&mut reader)?;
                }
                Ok(Self::Publish { message: MessageView::read(reader)?, store_retained, fan_out, has_origin })
            }
            tag::CONNECT => {
                let (connect, has_will) = connect(&mut reader)?;
                let will = if has_will { Some((reader.u32()?, MessageView::read(reader)?)) } else { None };
                if !has_will {
                    reader.done()?;
                }
                Ok(Self::Connect { connect, will })
            }
            tag::ACKNOWLEDGE => {
                let (session, epoch) = session_epoch(&mut reader)?;
                Ok(Self::Acknowledge { session, epoch, packet_ids: reader })
            }
            tag::RECEIVE => {
                let (session, epoch) = session_epoch(&mut reader)?;
                Ok(Self::Receive { session, epoch, packet_ids: reader })
            }
            tag::PUBLISH_ONCE => {
                let (session, epoch) = session_epoch(&mut reader)?;
                let packet_id = reader.packet_id()?;
                let targets = list(&mut reader, publish_target)?;
                let message = MessageView::read(reader)?;
                Ok(Self::PublishOnce { session, epoch, packet_id, targets, message })
            }
            tag::ENQUEUE => {
                let (session, epoch) = session_epoch(&mut reader)?;
                let messages = enqueued(&mut reader, MessageView::read)?;
                Ok(Self::Enqueue { session, epoch, messages })
            }
            tag::ENQUEUE_SHARED => {
                let receivers = list(&mut reader, retained_receiver)?;
                Ok(Self::EnqueueShared { receivers, message: MessageView::read(reader)? })
            }
            tag::PUBLISH_IDENTIFIED => {
                let (once, targets) = (Once::read(&mut reader)?, list(&mut reader, publish_target)?);
                Ok(Self::PublishIdentified { once, targets, message: MessageView::read(reader)? })
            }
            tag::SHARE_DELIVER => {
                let deliver = ShareDispatch::read(&mut reader)?;
                Ok(Self::ShareDeliver { deliver, message: MessageView::read(reader)? })
            }
            tag::TAKE_EVENT => {
                let (event, messages) =
                    (ResourceEvent::read(&mut reader)?, framed(&mut reader, MessageView::read)?);
                reader.done().map(|()| Self::TakeEvent { event, messages })
            }
            _ => Command::read(start).map(Self::Other),
        }
    }
}

fn publish_flags(reader: &mut Reader<'_>) -> Result<(bool, bool), DecodeError> {
    let at = reader.at();
    let flags = reader.u8()?;
    if flags & !(PUBLISH_STORE_RETAINED | PUBLISH_FAN_OUT) != 0 {
        return Err(DecodeError::Tag { tag: flags, at });
    }
    Ok((flags & PUBLISH_STORE_RETAINED != 0, flags & PUBLISH_FAN_OUT != 0))
}

fn publish_target(reader: &mut Reader<'_>) -> Result<PublishTarget, DecodeError> {
    let group = GroupId(reader.u32()?);
    let (store_retained, fan_out) = publish_flags(reader)?;
    Ok(PublishTarget { group, store_retained, fan_out })
}

fn put_targets(out: &mut BytesMut, targets: &[PublishTarget]) {
    put_count(out, targets.len());
    for target in targets {
        out.put_u32_le(target.group.0);
        let [_, flags] = publish_head(target.store_retained, target.fan_out);
        out.put_u8(flags);
    }
}

/// What comes before the message in an encoded [`Command::Publish`].
pub(crate) fn publish_head(store_retained: bool, fan_out: bool) -> [u8; 2] {
    let store_retained = if store_retained { PUBLISH_STORE_RETAINED } else { 0 };
    let fan_out = if fan_out { PUBLISH_FAN_OUT } else { 0 };
    [tag::PUBLISH, store_retained | fan_out]
}

/// Whether the command that begins so retains its message; `None` unless it is a [`Command::Publish`] or a [`Command::Forward`].
pub(crate) fn head_retains(head: &[u8]) -> Option<bool> {
    match head {
        [tag::PUBLISH | tag::FORWARD, flags, ..] => Some(flags & PUBLISH_STORE_RETAINED != 0),
        _ => None,
    }
}

/// What comes before the message in an encoded [`Command::Forward`].
pub(crate) fn put_forward_head(out: &mut BytesMut, origin: Origin, store_retained: bool, fan_out: bool) {
    let [_, flags] = publish_head(store_retained, fan_out);
    out.put_slice(&[tag::FORWARD, flags]);
    origin.encode(out);
}

fn put_packet_ids(out: &mut BytesMut, packet_ids: &[PacketId]) {
    packet_ids.iter().for_each(|packet_id| out.put_u16_le(packet_id.get()));
}

/// The packet identifiers that fill the window.
fn packet_ids(reader: &mut Reader<'_>) -> Result<Vec<PacketId>, DecodeError> {
    let mut packet_ids = Vec::with_capacity(reader.remaining() / 2);
    while !reader.is_empty() {
        packet_ids.push(reader.packet_id()?);
    }
    Ok(packet_ids)
}

fn session_epoch(reader: &mut Reader<'_>) -> Result<(SessionId, Epoch), DecodeError> {
    Ok((SessionId(reader.u64()?), Epoch(reader.u64()?)))
}

/// The messages of an Enqueue, each read by `message` from its own window.
fn enqueued<'a, M>(
    reader: &mut Reader<'a>,
    message: impl Fn(Reader<'a>) -> Result<M, DecodeError>,
) -> Result<Vec<(QoS, Option<u32>, M)>, DecodeError> {
    let mut messages = Vec::new();
    for _ in 0..reader.length()? {
        let qos = reader.qos()?;
        let identifier = reader.optional_u32()?;
        let length = reader.length()?;
        messages.push((qos, identifier, message(reader.window(length)?)?));
    }
    reader.done()?;
    Ok(messages)
}

fn retained_receiver(reader: &mut Reader<'_>) -> Result<RetainedReceiver, DecodeError> {
    let (session, epoch) = session_epoch(reader)?;
    Ok(RetainedReceiver { session, epoch, qos: reader.qos()?, identifier: reader.optional_u32()? })
}

/// A list of messages, each behind its length.
fn framed<'a, M>(
    reader: &mut Reader<'a>,
    message: impl Fn(Reader<'a>) -> Result<M, DecodeError>,
) -> Result<Vec<M>, DecodeError> {
    list(reader, |reader| {
        let length = reader.length()?;
        message(reader.window(length)?)
    })
}

impl Command {
    /// Whether an encoded command only retains a QoS 0 message.
    #[must_use]
    pub fn only_retains_qos_0(command: &Bytes) -> bool {
        command.starts_with(&[tag::PUBLISH, PUBLISH_STORE_RETAINED])
            && matches!(
                CommandView::read(Reader::new(command)),
                Ok(CommandView::Publish { message, .. }) if message.qos == QoS::AtMostOnce
            )
    }

    /// Writes the command; its length is not written.
    pub fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Forward { origin, message, store_retained, fan_out } => {
                put_forward_head(out, *origin, *store_retained, *fan_out);
                message.encode(out);
            }
            Self::Publish { message, store_retained, fan_out } => {
                out.put_slice(&publish_head(*store_retained, *fan_out));
                message.encode(out);
            }
            Self::PublishOnce { session, epoch, packet_id, targets, message } => {
                put_session(out, tag::PUBLISH_ONCE, *session, *epoch);
                out.put_u16_le(packet_id.get());
                put_targets(out, targets);
                message.encode(out);
            }
            Self::PublishIdentified { once, targets, message } => {
                out.put_u8(tag::PUBLISH_IDENTIFIED);
                once.encode(out);
                put_targets(out, targets);
                message.encode(out);
            }
            Self::AskOutbox { to } => {
                out.put_u8(tag::ASK_OUTBOX);
                out.put_u32_le(to.0);
            }
            Self::Release { session, epoch, packet_id } => {
                put_session(out, tag::RELEASE, *session, *epoch);
                out.put_u16_le(packet_id.get());
            }
            Self::Receive { session, epoch, packet_ids } => {
                put_session(out, tag::RECEIVE, *session, *epoch);
                put_packet_ids(out, packet_ids);
            }
            Self::Connect {
                client_id,
                owner,
                clean_start,
                expiry,
                receive_max,
                principal,
                positions,
                will,
            } => {
                let positions = if *positions { POSITIONS } else { 0 };
                out.put_slice(&[
                    tag::CONNECT,
                    put_flag_and_voucher(*clean_start, principal.voucher) | positions,
                ]);
                put_owner(out, *owner);
                put_expiry(out, *expiry);
                out.put_u16_le(*receive_max);
                put_text(out, client_id.as_str());
                put_text(out, principal.name.as_str());
                put_issuer(out, principal.voucher, &principal.issuer);
                out.put_u8(u8::from(will.is_some()));
                if let Some(Will { delay_s, message }) = will {
                    out.put_u32_le(*delay_s);
                    let author = (principal.voucher != Voucher::Unsaid).then_some((client_id, principal));
                    message.encode_by(author, out);
                }
            }
            Self::PublishWill { will, targets } => {
                out.put_u8(tag::PUBLISH_WILL);
                out.put_u64_le(will.0);
                put_targets(out, targets);
            }
            Self::WillsHandedOver { wills } => {
                out.put_u8(tag::WILLS_HANDED_OVER);
                put_count(out, wills.len());
                wills.iter().for_each(|will| out.put_u64_le(will.0));
            }
            Self::DeferLive { session, epoch, defer } => {
                put_session(out, tag::DEFER_LIVE, *session, *epoch);
                out.put_u8(u8::from(*defer));
            }
            Self::SetFlow(session) => {
                out.put_u8(tag::SET_FLOW);
                session.encode(out);
            }
            Self::AwaitFlow { client_id, posted } => {
                out.put_u8(tag::AWAIT_FLOW);
                put_text(out, client_id.as_str());
                out.put_u64_le(posted.0);
            }
            Self::FlowSeeded { session, epoch } => put_session(out, tag::FLOW_SEEDED, *session, *epoch),
            Self::FlowNote { session, epoch, note, resets } => {
                put_session(out, tag::FLOW_NOTE, *session, *epoch);
                put_text(out, note.as_str());
                out.put_u8(u8::from(*resets));
            }
            Self::TakeEvent { event, messages } => {
                out.put_u8(tag::TAKE_EVENT);
                event.encode(out);
                put_count(out, messages.len());
                for message in messages {
                    put_count(out, message.encoded_len());
                    message.encode(out);
                }
            }
            Self::ClaimMessage { session, epoch, claim } => {
                put_session(out, tag::CLAIM_MESSAGE, *session, *epoch);
                claim.encode(out);
            }
            Self::SentAway { session, epoch } => put_session(out, tag::SENT_AWAY, *session, *epoch),
            Self::AwaitWills { session, epoch } => put_session(out, tag::AWAIT_WILLS, *session, *epoch),
            Self::Disconnect { session, epoch, expiry, normal } => {
                put_session(out, tag::DISCONNECT, *session, *epoch);
                out.put_u8(u8::from(*normal));
                out.put_u8(u8::from(expiry.is_some()));
                if let Some(expiry) = expiry {
                    put_expiry(out, *expiry);
                }
            }
            Self::Subscribe { session, epoch, filters, routed_after } => {
                put_session(
                    out,
                    routed_after.map_or(tag::SUBSCRIBE, |_| tag::SUBSCRIBE_ROUTED),
                    *session,
                    *epoch,
                );
                put_count(out, filters.len());
                filters.iter().for_each(|filter| put_subscribe_filter(out, filter));
                routed_after.iter().for_each(|seq| out.put_u64_le(seq.0));
            }
            Self::CheckRoute { filter } => {
                out.put_u8(tag::CHECK_ROUTE);
                put_text(out, filter.as_str());
            }
            Self::Unsubscribe { session, epoch, filters } => {
                put_session(out, tag::UNSUBSCRIBE, *session, *epoch);
                put_count(out, filters.len());
                filters.iter().for_each(|filter| put_text(out, filter.as_str()));
            }
            Self::Acknowledge { session, epoch, packet_ids } => {
                put_session(out, tag::ACKNOWLEDGE, *session, *epoch);
                put_packet_ids(out, packet_ids);
            }
            Self::Prefetch { session, epoch } => put_session(out, tag::PREFETCH, *session, *epoch),
            Self::Decline { session, epoch, packet_ids } => {
                put_session(out, tag::DECLINE, *session, *epoch);
                put_packet_ids(out, packet_ids);
            }
            Self::Recall { session, epoch, packet_id } => {
                put_session(out, tag::RECALL, *session, *epoch);
                out.put_u16_le(packet_id.get());
            }
            Self::Enqueue { session, epoch, messages } => {
                put_session(out, tag::ENQUEUE, *session, *epoch);
                put_count(out, messages.len());
                for (qos, identifier, message) in messages {
                    out.put_u8(qos_bits(*qos));
                    put_optional_u32(out, *identifier);
                    put_count(out, message.encoded_len());
                    message.encode(out);
                }
            }
            Self::EnqueueShared { receivers, message } => {
                out.put_u8(tag::ENQUEUE_SHARED);
                put_count(out, receivers.len());
                for receiver in receivers {
                    out.put_u64_le(receiver.session.0);
                    out.put_u64_le(receiver.epoch.0);
                    out.put_u8(qos_bits(receiver.qos));
                    put_optional_u32(out, receiver.identifier);
                }
                message.encode(out);
            }
            Self::PurgeOffline { client_id, seconds } => {
                out.put_u8(tag::PURGE_OFFLINE);
                put_text(out, client_id.as_str());
                out.put_u64_le(*seconds);
            }
            Self::PurgeRetained { topic, index } => {
                out.put_u8(tag::PURGE_RETAINED);
                put_text(out, topic.as_str());
                out.put_u64_le(index.0);
            }
            Self::PurgeOwned { client_id, principal } => {
                out.put_u8(tag::PURGE_OWNED);
                put_text(out, client_id.as_str());
                put_text(out, principal.as_str());
            }
            Self::Purge { client_id } => {
                out.put_u8(tag::PURGE);
                put_text(out, client_id.as_str());
            }
            Self::ShareJoin { .. }
            | Self::ShareOffline { .. }
            | Self::ShareLeave { .. }
            | Self::ShareConfirm { .. }
            | Self::ShareDeliver { .. }
            | Self::ShareSettled { .. }
            | Self::ShareReturn { .. } => share::encode(self, out),
            Self::NodeDown { node, incarnation } => put_node(out, tag::NODE_DOWN, *node, *incarnation),
            Self::RouteAdd { filter, target } => put_route(out, tag::ROUTE_ADD, filter.as_str(), *target),
            Self::RouteRemove { filter, target } => {
                put_route(out, tag::ROUTE_REMOVE, filter.as_str(), *target)
            }
            Self::NodeUp { node } => {
                out.put_u8(tag::NODE_UP);
                put_node_record(out, node);
            }
            Self::NodeJoin { node } => {
                out.put_u8(tag::NODE_JOIN);
                put_node_record(out, node);
            }
            Self::NodeLost { node, incarnation } => put_node(out, tag::NODE_LOST, *node, *incarnation),
            Self::Place { group, voters } => {
                out.put_u8(tag::PLACE);
                out.put_u32_le(group.0);
                put_count(out, voters.len());
                voters.iter().for_each(|voter| out.put_u64_le(voter.0));
            }
            Self::NodeForget { node } => {
                out.put_u8(tag::NODE_FORGET);
                out.put_u64_le(node.0);
            }
            Self::NodeDuty { node, duty } => {
                out.put_u8(tag::NODE_DUTY);
                out.put_u64_le(node.0);
                put_duty(out, *duty);
            }
            Self::NodeListeners { node, listeners } => {
                out.put_u8(tag::NODE_LISTENERS);
                out.put_u64_le(node.0);
                put_listeners(out, listeners);
            }
            Self::Backup { backup, step } => {
                out.put_u8(tag::BACKUP);
                out.put_u64_le(backup.0);
                put_backup_step(out, *step);
            }
            Self::SetLimits { limits, replaces } => {
                out.put_u8(tag::SET_LIMITS);
                limits.encode(out);
                replaces.encode(out);
            }
            Self::Site(command) => {
                out.put_u8(tag::SITE);
                command.to_bytes().put(out);
            }
            Self::Define(proposal) => {
                out.put_u8(tag::DEFINE);
                definitions::put_proposal(out, proposal);
            }
            Self::Finalize { level } => {
                out.put_u8(tag::FINALIZE);
                out.put_u32_le(*level);
            }
            Self::NodeRemove { node, removal } => {
                out.put_u8(tag::NODE_REMOVE);
                out.put_u64_le(node.0);
                member::put_removal(out, removal);
            }
            Self::Members { group, index, voters, learners } => {
                out.put_u8(tag::MEMBERS);
                out.put_u32_le(group.0);
                out.put_u64_le(index.0);
                member::put_nodes(out, voters);
                member::put_nodes(out, learners);
            }
        }
    }

    /// Length of what [`Self::encode`] writes.
    #[must_use]
    pub fn encoded_len(&self) -> usize {
        match self {
            Self::Publish { message, .. } => 2 + message.encoded_len(),
            Self::PublishIdentified { once, targets, message } => {
                30 + once.holds.map_or(0, |_| 18) + 5 * targets.len() + message.encoded_len()
            }
            Self::EnqueueShared { receivers, message } => {
                let identifiers = receivers.iter().filter_map(|receiver| receiver.identifier).count();
                5 + 18 * receivers.len() + 4 * identifiers + message.encoded_len()
            }
            Self::Acknowledge { packet_ids, .. } => 17 + 2 * packet_ids.len(),
            Self::Connect { client_id, principal, will: None, .. } if principal.voucher != Voucher::Token => {
                38 + client_id.as_str().len() + principal.name.as_str().len()
            }
            Self::Disconnect { expiry, .. } => 19 + if expiry.is_some() { 5 } else { 0 },
            Self::RouteAdd { filter, .. } | Self::RouteRemove { filter, .. } => 12 + filter.as_str().len(),
            Self::Subscribe { filters, routed_after, .. } => {
                let bytes =
                    |one: &SubscribeFilter| 4 + one.filter.as_str().len() + one.identifier.map_or(0, |_| 4);
                21 + filters.iter().map(bytes).sum::<usize>() + routed_after.map_or(0, |_| 8)
            }
            Self::NodeDown { .. } | Self::NodeLost { .. } => 17,
            // The rest is rare: writing it is the simplest way to be right.
            rare => {
                let mut out = BytesMut::new();
                rare.encode(&mut out);
                out.len()
            }
        }
    }

    /// Reads the one command that fills `data`, and leaves `data` empty. Payloads share its storage.
    ///
    /// # Errors
    /// When the bytes are not exactly one command; `data` is then left as it was.
    pub fn decode(data: &mut Bytes) -> Result<Self, DecodeError> {
        let command = Self::read(Reader::new(data))?;
        data.clear();
        Ok(command)
    }

    /// Reads a command that fills the window.
    pub(crate) fn read(mut reader: Reader<'_>) -> Result<Self, DecodeError> {
        let at = reader.at();
        let command = match reader.u8()? {
            tag::PUBLISH => {
                let (store_retained, fan_out) = publish_flags(&mut reader)?;
                return Ok(Self::Publish { message: Message::read(reader)?, store_retained, fan_out });
            }
            tag::FORWARD => {
                let (store_retained, fan_out) = publish_flags(&mut reader)?;
                let origin = Origin::read(&mut reader)?;
                return Ok(Self::Forward {
                    origin,
                    message: Message::read(reader)?,
                    store_retained,
                    fan_out,
                });
            }
            tag::ENQUEUE => {
                let (session, epoch) = session_epoch(&mut reader)?;
                let messages = enqueued(&mut reader, Message::read)?;
                Self::Enqueue { session, epoch, messages }
            }
            tag::ENQUEUE_SHARED => {
                let receivers = list(&mut reader, retained_receiver)?;
                return Ok(Self::EnqueueShared { receivers, message: Message::read(reader)? });
            }
            tag::ACKNOWLEDGE => {
                let (session, epoch) = session_epoch(&mut reader)?;
                Self::Acknowledge { session, epoch, packet_ids: packet_ids(&mut reader)? }
            }
            tag::RECEIVE => {
                let (session, epoch) = session_epoch(&mut reader)?;
                Self::Receive { session, epoch, packet_ids: packet_ids(&mut reader)? }
            }
            tag::PREFETCH => {
                let (session, epoch) = session_epoch(&mut reader)?;
                Self::Prefetch { session, epoch }
            }
            tag::DECLINE => {
                let (session, epoch) = session_epoch(&mut reader)?;
                Self::Decline { session, epoch, packet_ids: packet_ids(&mut reader)? }
            }
            tag::RECALL => {
                let (session, epoch) = session_epoch(&mut reader)?;
                Self::Recall { session, epoch, packet_id: reader.packet_id()? }
            }
            tag::RELEASE => {
                let (session, epoch) = session_epoch(&mut reader)?;
                Self::Release { session, epoch, packet_id: reader.packet_id()? }
            }
            tag::PUBLISH_ONCE => {
                let (session, epoch) = session_epoch(&mut reader)?;
                let packet_id = reader.packet_id()?;
                let targets = list(&mut reader, publish_target)?;
                let message = Message::read(reader)?;
                return Ok(Self::PublishOnce { session, epoch, packet_id, targets, message });
            }
            tag::CONNECT => {
                let (connect, has_will) = connect(&mut reader)?;
                let will = if has_will {
                    let delay_s = reader.u32()?;
                    let message = Message::read(reader)?;
                    // The message is all that is left.
                    reader = reader.end();
                    Some(Will { delay_s, message })
                } else {
                    None
                };
                let Connect { client_id, owner, clean_start, expiry, receive_max, principal, positions } =
                    connect;
                Self::Connect {
                    client_id,
                    owner,
                    clean_start,
                    expiry,
                    receive_max,
                    principal,
                    positions,
                    will,
                }
            }
            tag::PUBLISH_IDENTIFIED => {
                let (once, targets) = (Once::read(&mut reader)?, list(&mut reader, publish_target)?);
                return Ok(Self::PublishIdentified { once, targets, message: Message::read(reader)? });
            }
            tag::ASK_OUTBOX => Self::AskOutbox { to: GroupId(reader.u32()?) },
            tag::PUBLISH_WILL => {
                let will = WillId(reader.u64()?);
                Self::PublishWill { will, targets: list(&mut reader, publish_target)? }
            }
            tag::WILLS_HANDED_OVER => {
                Self::WillsHandedOver { wills: list(&mut reader, |reader| reader.u64().map(WillId))? }
            }
            tag::DEFER_LIVE => {
                let (session, epoch) = session_epoch(&mut reader)?;
                Self::DeferLive { session, epoch, defer: reader.flag()? }
            }
            tag::SET_FLOW => Self::SetFlow(Box::new(FlowSession::read(&mut reader)?)),
            tag::AWAIT_FLOW => {
                Self::AwaitFlow { client_id: reader.text()?, posted: StreamSeq(reader.u64()?) }
            }
            tag::FLOW_SEEDED => {
                let (session, epoch) = session_epoch(&mut reader)?;
                Self::FlowSeeded { session, epoch }
            }
            tag::FLOW_NOTE => {
                let (session, epoch) = session_epoch(&mut reader)?;
                Self::FlowNote { session, epoch, note: reader.text()?, resets: reader.flag()? }
            }
            tag::TAKE_EVENT => Self::TakeEvent {
                event: ResourceEvent::read(&mut reader)?,
                messages: framed(&mut reader, Message::read)?,
            },
            tag::CLAIM_MESSAGE => {
                let (session, epoch) = session_epoch(&mut reader)?;
                Self::ClaimMessage { session, epoch, claim: MessageClaim::read(&mut reader)? }
            }
            tag::SENT_AWAY => {
                let (session, epoch) = session_epoch(&mut reader)?;
                Self::SentAway { session, epoch }
            }
            tag::AWAIT_WILLS => {
                let (session, epoch) = session_epoch(&mut reader)?;
                Self::AwaitWills { session, epoch }
            }
            tag::DISCONNECT => {
                let (session, epoch) = session_epoch(&mut reader)?;
                let normal = reader.flag()?;
                let expiry = if reader.flag()? { Some(expiry(&mut reader)?) } else { None };
                Self::Disconnect { session, epoch, expiry, normal }
            }
            tag @ (tag::SUBSCRIBE | tag::SUBSCRIBE_ROUTED) => {
                let (session, epoch) = session_epoch(&mut reader)?;
                let filters = list(&mut reader, subscribe_filter)?;
                let routed_after =
                    (tag == tag::SUBSCRIBE_ROUTED).then(|| reader.u64().map(StreamSeq)).transpose()?;
                Self::Subscribe { session, epoch, filters, routed_after }
            }
            tag::CHECK_ROUTE => Self::CheckRoute { filter: reader.topic_filter()? },
            tag::UNSUBSCRIBE => {
                let (session, epoch) = session_epoch(&mut reader)?;
                Self::Unsubscribe { session, epoch, filters: list(&mut reader, Reader::topic_filter)? }
            }
            tag::PURGE_OFFLINE => Self::PurgeOffline { client_id: reader.text()?, seconds: reader.u64()? },
            tag::PURGE_RETAINED => {
                Self::PurgeRetained { topic: reader.topic_name()?, index: LogIndex(reader.u64()?) }
            }
            tag::PURGE_OWNED => Self::PurgeOwned { client_id: reader.text()?, principal: reader.text()? },
            tag::PURGE => Self::Purge { client_id: reader.text()? },
            tag::NODE_DOWN => {
                let (node, incarnation) = node(&mut reader)?;
                Self::NodeDown { node, incarnation }
            }
            tag @ tag::SHARE_JOIN..=tag::SHARE_RETURN => return share::read(tag, reader),
            tag::ROUTE_ADD => {
                let (filter, target) = (reader.topic_filter()?, route_target(&mut reader)?);
                Self::RouteAdd { filter, target }
            }
            tag::ROUTE_REMOVE => {
                let (filter, target) = (reader.topic_filter()?, route_target(&mut reader)?);
                Self::RouteRemove { filter, target }
            }
            tag::NODE_UP => Self::NodeUp { node: node_record(&mut reader)? },
            tag::NODE_JOIN => Self::NodeJoin { node: node_record(&mut reader)? },
            tag::NODE_LOST => {
                let (node, incarnation) = node(&mut reader)?;
                Self::NodeLost { node, incarnation }
            }
            tag::PLACE => {
                let group = GroupId(reader.u32()?);
                Self::Place { group, voters: list(&mut reader, |reader| reader.u64().map(NodeId))? }
            }
            tag::NODE_FORGET => Self::NodeForget { node: NodeId(reader.u64()?) },
            tag::NODE_DUTY => Self::NodeDuty { node: NodeId(reader.u64()?), duty: duty(&mut reader)? },
            tag::NODE_LISTENERS => {
                Self::NodeListeners { node: NodeId(reader.u64()?), listeners: listeners(&mut reader)? }
            }
            tag::BACKUP => Self::Backup { backup: BackupId(reader.u64()?), step: backup_step(&mut reader)? },
            tag::SET_LIMITS => Self::SetLimits {
                limits: SessionLimits::decode(&mut reader)?,
                replaces: SessionLimits::decode(&mut reader)?,
            },
            tag::SITE => Self::Site(field(&mut reader)?),
            tag::DEFINE => Self::Define(Box::new(definitions::proposal(&mut reader)?)),
            tag::FINALIZE => Self::Finalize { level: reader.u32()? },
            tag::NODE_REMOVE => {
                Self::NodeRemove { node: NodeId(reader.u64()?), removal: member::removal(&mut reader)? }
            }
            tag::MEMBERS => Self::Members {
                group: GroupId(reader.u32()?),
                index: LogIndex(reader.u64()?),
                voters: member::nodes(&mut reader)?,
                learners: member::nodes(&mut reader)?,
            },
            tag => return Err(DecodeError::Tag { tag, at }),
        };
        reader.done()?;
        Ok(command)
    }
}

fn list<'a, T>(
    reader: &mut Reader<'a>,
    item: impl Fn(&mut Reader<'a>) -> Result<T, DecodeError>,
) -> Result<Vec<T>, DecodeError> {
    let mut items = Vec::new();
    for _ in 0..reader.length()? {
        items.push(item(reader)?);
    }
    Ok(items)
}

/// The fields of a [`Command::Connect`] without its will.
#[derive(Debug)]
pub(crate) struct Connect {
    pub(crate) client_id: Text,
    pub(crate) owner: Owner,
    pub(crate) clean_start: bool,
    pub(crate) expiry: SessionExpiry,
    pub(crate) receive_max: u16,
    pub(crate) principal: Identity,
    pub(crate) positions: bool,
}

/// Reads a CONNECT up to its will; whether it has one.
fn connect(reader: &mut Reader<'_>) -> Result<(Connect, bool), DecodeError> {
    let (clean_start, voucher, positions) = flag_and_voucher(reader)?;
    let owner = owner(reader)?;
    let expiry = expiry(reader)?;
    let receive_max = reader.u16()?;
    let client_id = reader.text()?;
    let principal = Identity { name: reader.text()?, voucher, issuer: issuer(reader, voucher)? };
    let has_will = reader.flag()?;
    Ok((Connect { client_id, owner, clean_start, expiry, receive_max, principal, positions }, has_will))
}

/// A flag, and what vouches for an identity, in one byte: it is the flag alone where nobody said, as below level 3.
pub(crate) fn put_flag_and_voucher(flag: bool, voucher: Voucher) -> u8 {
    let voucher = match voucher {
        Voucher::Unsaid => 0,
        Voucher::Nothing => 0b010,
        Voucher::Certificate => 0b100,
        Voucher::Password => 0b110,
        Voucher::Token => 0b1000,
        Voucher::Flow => 0b1010,
    };
    u8::from(flag) | voucher
}

/// Reads what [`put_flag_and_voucher`] gives, and [`POSITIONS`].
pub(crate) fn flag_and_voucher(reader: &mut Reader<'_>) -> Result<(bool, Voucher, bool), DecodeError> {
    let at = reader.at();
    let byte = reader.u8()?;
    let voucher = match byte & !(1 | POSITIONS) {
        0 => Voucher::Unsaid,
        0b010 => Voucher::Nothing,
        0b100 => Voucher::Certificate,
        0b110 => Voucher::Password,
        0b1000 => Voucher::Token,
        0b1010 => Voucher::Flow,
        _ => return Err(DecodeError::Tag { tag: byte, at }),
    };
    Ok((byte & 1 != 0, voucher, byte & POSITIONS != 0))
}

/// Only a token has an issuer.
pub(crate) fn put_issuer(out: &mut BytesMut, voucher: Voucher, issuer: &str) {
    if voucher == Voucher::Token {
        put_text(out, issuer);
    }
}

pub(crate) fn issuer(reader: &mut Reader<'_>, voucher: Voucher) -> Result<Text, DecodeError> {
    if voucher == Voucher::Token { reader.text() } else { Ok(Text::default()) }
}

fn put_backup_step(out: &mut BytesMut, step: BackupStep) {
    match step {
        BackupStep::Hold { ms } => {
            out.put_u8(1);
            out.put_u32_le(ms);
        }
        BackupStep::Cut { node } => {
            out.put_u8(2);
            out.put_u64_le(node.0);
        }
        BackupStep::Release => out.put_u8(3),
    }
}

fn backup_step(reader: &mut Reader<'_>) -> Result<BackupStep, DecodeError> {
    let at = reader.at();
    Ok(match reader.u8()? {
        1 => BackupStep::Hold { ms: reader.u32()? },
        2 => BackupStep::Cut { node: NodeId(reader.u64()?) },
        3 => BackupStep::Release,
        tag => return Err(DecodeError::Tag { tag, at }),
    })
}

fn put_session(out: &mut BytesMut, tag: u8, session: SessionId, epoch: Epoch) {
    out.put_u8(tag);
    out.put_u64_le(session.0);
    out.put_u64_le(epoch.0);
}

fn put_node(out: &mut BytesMut, tag: u8, node: NodeId, incarnation: Incarnation) {
    out.put_u8(tag);
    out.put_u64_le(node.0);
    out.put_u64_le(incarnation.0);
}

fn node(reader: &mut Reader<'_>) -> Result<(NodeId, Incarnation), DecodeError> {
    Ok((NodeId(reader.u64()?), Incarnation(reader.u64()?)))
}

fn put_route(out: &mut BytesMut, tag: u8, filter: &str, target: RouteTarget) {
    out.put_u8(tag);
    put_text(out, filter);
    put_route_target(out, target);
}

pub(crate) fn put_route_target(out: &mut BytesMut, target: RouteTarget) {
    match target {
        RouteTarget::Partition(group) => {
            out.put_u8(0);
            out.put_u64_le(u64::from(group.0));
        }
        RouteTarget::Node(node) => {
            out.put_u8(1);
            out.put_u64_le(node.0);
        }
        RouteTarget::NodeQos0(node) => {
            out.put_u8(2);
            out.put_u64_le(node.0);
        }
    }
}

pub(crate) fn route_target(reader: &mut Reader<'_>) -> Result<RouteTarget, DecodeError> {
    let at = reader.at();
    let tag = reader.u8()?;
    let number = reader.u64()?;
    match (tag, u32::try_from(number)) {
        (0, Ok(group)) => Ok(RouteTarget::Partition(GroupId(group))),
        (1, _) => Ok(RouteTarget::Node(NodeId(number))),
        (2, _) => Ok(RouteTarget::NodeQos0(NodeId(number))),
        _ => Err(DecodeError::Tag { tag, at }),
    }
}

pub(crate) fn put_node_record(out: &mut BytesMut, node: &NodeRecord) {
    out.put_u64_le(node.id.0);
    out.put_slice(&node.disk);
    out.put_u64_le(node.incarnation.0);
    for text in [&node.name, &node.peer, &node.mqtt, &node.admin, &node.zone, &node.version] {
        put_text(out, text.as_str());
    }
    out.put_u32_le(node.level);
}

pub(crate) fn put_listeners(out: &mut BytesMut, listeners: &[AdvertisedListener]) {
    put_count(out, listeners.len());
    for listener in listeners {
        put_text(out, listener.name.as_str());
        put_text(out, listener.address.as_str());
    }
}

pub(crate) fn listeners(reader: &mut Reader<'_>) -> Result<Vec<AdvertisedListener>, DecodeError> {
    list(reader, |reader| Ok(AdvertisedListener { name: reader.text()?, address: reader.text()? }))
}

pub(crate) fn put_duty(out: &mut BytesMut, duty: Duty) {
    let (tag, grace_s) = match duty {
        Duty::Full => (0, 0),
        Duty::Follow => (1, 0),
        Duty::Drain { grace_s } => (2, grace_s),
    };
    out.put_u8(tag);
    out.put_u32_le(grace_s);
}

pub(crate) fn duty(reader: &mut Reader<'_>) -> Result<Duty, DecodeError> {
    let at = reader.at();
    let (tag, grace_s) = (reader.u8()?, reader.u32()?);
    match tag {
        0 => Ok(Duty::Full),
        1 => Ok(Duty::Follow),
        2 => Ok(Duty::Drain { grace_s }),
        _ => Err(DecodeError::Tag { tag, at }),
    }
}

pub(crate) fn node_record(reader: &mut Reader<'_>) -> Result<NodeRecord, DecodeError> {
    let id = NodeId(reader.u64()?);
    let disk = reader.array()?;
    let incarnation = Incarnation(reader.u64()?);
    let name = reader.text()?;
    let peer = reader.text()?;
    let mqtt = reader.text()?;
    let admin = reader.text()?;
    let zone = reader.text()?;
    let version = reader.text()?;
    let level = reader.u32()?;
    Ok(NodeRecord { id, name, disk, incarnation, peer, mqtt, admin, zone, version, level })
}

/// Reads a value that has its length before it.
fn field<T: Field>(reader: &mut Reader<'_>) -> Result<T, DecodeError> {
    let length = reader.length()?;
    T::of_bytes(&reader.shared(length)?)
}

const LEADER_OUTBOX_APPLIED: u8 = 1;
const LEADER_TICK: u8 = 2;
const LEADER_NODE_LOST: u8 = 3;
const LEADER_TAKEOVER: u8 = 4;
const LEADER_MIRROR: u8 = 5;

impl LeaderCommand {
    pub(crate) fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::OutboxApplied { to, seq } => {
                out.put_u8(LEADER_OUTBOX_APPLIED);
                out.put_u32_le(to.0);
                out.put_u64_le(seq.0);
            }
            Self::Takeover(takeover) => {
                out.put_u8(LEADER_TAKEOVER);
                takeover.to_bytes().put(out);
            }
            Self::Mirror(epoch) => {
                out.put_u8(LEADER_MIRROR);
                out.put_u64_le(epoch.0);
            }
            Self::Tick => out.put_u8(LEADER_TICK),
            Self::NodeLost { node, incarnation } => {
                out.put_u8(LEADER_NODE_LOST);
                out.put_u64_le(node.0);
                out.put_u64_le(incarnation.0);
            }
        }
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let at = reader.at();
        match reader.u8()? {
            LEADER_OUTBOX_APPLIED => {
                Ok(Self::OutboxApplied { to: GroupId(reader.u32()?), seq: StreamSeq(reader.u64()?) })
            }
            LEADER_TICK => Ok(Self::Tick),
            LEADER_TAKEOVER => field(reader).map(Self::Takeover),
            LEADER_MIRROR => Ok(Self::Mirror(MirrorEpoch(reader.u64()?))),
            LEADER_NODE_LOST => {
                Ok(Self::NodeLost { node: NodeId(reader.u64()?), incarnation: Incarnation(reader.u64()?) })
            }
            tag => Err(DecodeError::Tag { tag, at }),
        }
    }
}
