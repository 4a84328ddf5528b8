//! Messages between nodes, and their frames.
//!
//! Owns: [`PeerMessage`], its encoding with a version byte. Does not: read or write sockets.
//! See: docs/formats/peer-frame.md.

use core::time::Duration;
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use quorate_codec::{Text, TopicFilter, TopicName};
use quorate_state::field::Field;
use quorate_state::{
    CONTROL, ConnId, DeliverySeq, GroupId, Incarnation, LogIndex, Message, MessageRef, NodeId, Reply,
    SessionId, StreamId, StreamSeq, Timestamp,
};

use crate::action::PeerAddress;
use crate::bytes_io::{FrameSink, Malformed, Reader, copied_len, put_bytes, put_count, put_shared, reserve};
use crate::consensus::time::ToldTime;
use crate::consensus::wire;
use crate::edge::{DirectMessage, SessionDelivery};
use crate::lease_requests::RequestNumber;
use crate::limits::{
    BOUND_FILTERS_MAX, COUNTERS_MAX, GIVE_WAY_PUBLISHERS_MAX, RETAINED_FILTERS_MAX, TIMES_TOLD_MAX,
    TOLD_NODES_MAX,
};
use crate::pending_retain::Lull;
use crate::routing::Draw;
use crate::site::Word;
pub use deliveries::{Omission, Source};
pub use pulls::{PayloadPiece, Pull, Wanted};

mod deliveries;
mod pulls;

/// Version of the frame format; the first byte of every frame.
pub const FRAME_VERSION: u8 = 1;

/// A message between two nodes.
#[derive(Debug)]
pub enum PeerMessage {
    /// Raft, for one group.
    Raft(GroupId, Box<raft::eraftpb::Message>),
    /// A piece of a stream, to the group's leader.
    StreamAppend {
        /// Destination group.
        group: GroupId,
        /// Stream.
        stream: StreamId,
        /// Sequence of the first command.
        first: StreamSeq,
        /// All replies up to here have been seen.
        confirmed: StreamSeq,
        /// Encoded commands.
        commands: Vec<Bytes>,
    },
    /// From the leader: the stream is applied up to here, with the replies that are not plain success.
    StreamApplied {
        /// Group.
        group: GroupId,
        /// Stream.
        stream: StreamId,
        /// The replies are those after this command: one that knows less of the stream must not take the others for success.
        /// `None` before level 2.
        after: Option<StreamSeq>,
        /// Last applied.
        applied: StreamSeq,
        /// Replies in order.
        replies: Vec<(StreamSeq, Reply)>,
    },
    /// From the leader, or from a node that is none: go back to `expected`; sent to a wrong or new leader.
    StreamReject {
        /// Group.
        group: GroupId,
        /// Stream.
        stream: StreamId,
        /// The next sequence it would take; 0 when this node does not lead the group.
        expected: StreamSeq,
        /// Who leads, as far as this node knows.
        leader: Option<NodeId>,
    },
    /// Messages of durable sessions for connections of the receiving node.
    Deliver {
        /// Partition.
        group: GroupId,
        /// Incarnation of the receiving node that the connections are of.
        incarnation: Incarnation,
        /// Connection, session, delivery.
        items: Vec<(ConnId, SessionId, SessionDelivery)>,
        /// The items whose message the frame omits, in their order. If it is in the log, the item lacks it, but is no PUBREL.
        omissions: Vec<Omission>,
    },
    /// A gap was seen: send all that is in flight for the session from here on.
    Resync {
        /// Partition.
        group: GroupId,
        /// Session.
        session: SessionId,
        /// First missing.
        from: DeliverySeq,
    },
    /// Send these deliveries again: their node had no room for them. Not before level 3.
    Pull(Incarnation, Pull),
    /// The answer to a pull for a part of a payload.
    PayloadPiece(Box<PayloadPiece>),
    /// Close the connection, of that incarnation, and confirm.
    CloseConn {
        /// Incarnation.
        incarnation: Incarnation,
        /// Connection.
        conn: ConnId,
        /// Reason for DISCONNECT.
        reason: u8,
    },
    /// The connection is closed, or was never there: nothing will be acknowledged on it.
    ConnClosed {
        /// Incarnation.
        incarnation: Incarnation,
        /// Connection.
        conn: ConnId,
    },
    /// To the control leader: renew my lease.
    LeaseRequest {
        /// Incarnation.
        incarnation: Incarnation,
        /// Echoed.
        number: RequestNumber,
        /// Control log applied up to here.
        applied: LogIndex,
        /// The sender's term in control, if the request also confirms the leader of that term. Not before level 3.
        confirms: Option<u64>,
    },
    /// From the control leader: granted.
    LeaseGrant {
        /// Incarnation.
        incarnation: Incarnation,
        /// Echo.
        number: RequestNumber,
    },
    /// To the control leader: routes applied up to here.
    ControlApplied(LogIndex),
    /// From the control leader: every live node has applied control up to here.
    Barrier(LogIndex),
    /// Ask a node to answer when it has these routes, and the retained messages that it has routed without them are stored. Not before
    /// level 3.
    RetainedFlush {
        /// Echoed.
        query: u64,
        /// Streams into control, each with the position of its last route.
        routes: Vec<(StreamId, StreamSeq)>,
        /// Only messages for these partitions count.
        groups: Vec<GroupId>,
        /// A read follows, so the answer must travel behind the live copies of those messages.
        precedes_read: bool,
    },
    /// Ask a partition's leader to answer when all that is now in one of its outboxes is applied. Not before level 3.
    OutboxFlush {
        /// Partition.
        group: GroupId,
        /// Destination of the outbox.
        to: GroupId,
        /// Echoed.
        query: u64,
    },
    /// Answer to `RetainedFlush` and `OutboxFlush`.
    Flushed {
        /// Echo.
        query: u64,
        /// Set if a `RetainedFlush` found no message underway, to any partition.
        lull: Option<Lull>,
    },
    /// Ask for the position up to which a partition's retained messages count for a new subscription.
    RetainedBoundQuery {
        /// Partition.
        group: GroupId,
        /// Echoed.
        query: u64,
        /// If there are any, and nothing is retained for them, the answer is position 0. Not before level 3.
        filters: Vec<TopicFilter>,
        /// The sender's term in the partition, if it votes there. It travels only with filters.
        confirms: Option<u64>,
    },
    /// Everything acknowledged before the question is at or before this position.
    RetainedBound {
        /// Echo.
        query: u64,
        /// Position in the partition's log.
        index: LogIndex,
    },
    /// Ask for retained messages of a partition.
    RetainedQuery {
        /// Partition.
        group: GroupId,
        /// Echoed.
        query: u64,
        /// Filter.
        filter: TopicFilter,
        /// Continue after this topic.
        after: Option<TopicName>,
        /// Leave out what came after this position.
        until: LogIndex,
    },
    /// One page of retained messages.
    RetainedPage {
        /// Echo.
        query: u64,
        /// Encoded messages with their remaining lifetime in seconds.
        messages: Vec<(Bytes, Option<u32>)>,
        /// Ask again after this topic; `None` when done.
        next: Option<TopicName>,
    },
    /// Ask for retained messages of a partition, for several filters at once. Not before level 3.
    RetainedRead {
        /// Partition.
        group: GroupId,
        /// Echoed.
        query: u64,
        /// At most `RETAINED_FILTERS_MAX`.
        filters: Vec<RetainedWish>,
        /// Continue after this topic in the first of them.
        after: Option<TopicName>,
        /// How much the answer may hold.
        room: RetainedRoom,
    },
    /// The answer.
    RetainedFound {
        /// Echo.
        query: u64,
        /// What was found.
        found: RetainedFound,
    },
    /// A message for the direct subscriptions of the receiving node. Travels on the routing link.
    Forward(Arc<DirectMessage>),
    /// A message for one member, at the receiving node, of each of these share groups. Travels on the routing link.
    ForwardShared {
        /// Decides which member.
        draw: Draw,
        /// Whole texts of the groups; at most `SHARES_PER_FORWARD_MAX`.
        shares: Vec<TopicFilter>,
        /// The message.
        message: Arc<DirectMessage>,
    },
    /// Counters of the sender, for the topics below `$SYS`. Travels on the routing link. At most COUNTERS_MAX.
    Counters {
        /// Name and value; names that the receiver does not know are ignored.
        values: Vec<(String, u64)>,
    },
    /// The answer tells that everything has come that was forwarded before it. Travels on the routing link, not before level 2.
    Mark {
        /// Echoed: the connection that waits.
        conn: ConnId,
        /// Echoed: which of its marks this is.
        number: u64,
    },
    /// The answer to a mark. Travels on the routing link.
    MarkAnswer {
        /// Echo.
        conn: ConnId,
        /// Echo.
        number: u64,
    },
    /// Publishers whose forwarded messages fill a mailbox: the hash of each client identifier, and how long it is to pause. At most
    /// `GIVE_WAY_PUBLISHERS_MAX`. Travels on the routing link, not before level 3.
    GiveWay(Vec<(u64, Duration)>),
    /// The sender's disk has little room, or hung lately: it is not to lead. Said again and again while it is so; not before level 2.
    DiskUnfit,
    /// To a node that looks for a leader of control although there is one: it may not know that one yet, and so have no link to it. Not
    /// before level 2.
    Nodes {
        /// Position in the log of control.
        index: LogIndex,
        /// Who the nodes of the cluster are there; at most `TOLD_NODES_MAX`.
        nodes: Vec<PeerAddress>,
    },
    /// What the sender knows of the replicated time of groups; at most `TIMES_TOLD_MAX`. Not before level 3.
    Times(Vec<(GroupId, ToldTime)>),
    /// To a replica of a flow's partition: a standby waits for the session of this client identifier. Not before level 3.
    FlowAwaited(Text),
    /// The answer, when the sender no longer knows of a worker that has the session.
    FlowFree(Text),
    /// About the other site. Not before level 3.
    Site(Word),
    /// A question of the admin API that the receiving node is to answer. Travels on the routing link.
    Inquiry {
        /// Echoed.
        number: u64,
        /// What is asked: for the shells of both nodes.
        body: Bytes,
    },
    /// The answer. Travels on the routing link.
    InquiryAnswer {
        /// Echo.
        number: u64,
        /// What is answered: for the shells of both nodes.
        body: Bytes,
    },
}

/// A filter whose retained messages are wanted.
#[derive(Clone, PartialEq, Debug)]
pub struct RetainedWish {
    /// Filter.
    pub filter: TopicFilter,
    /// Leave out what came after this position.
    pub until: LogIndex,
}

/// How much an answer with retained messages may hold.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RetainedRoom {
    /// Messages; at least 1.
    pub messages: u32,
    /// Their bytes. A message that does not fit waits for another question; 0: one message, however large it is.
    pub bytes: u32,
}

/// Retained messages for several filters, as far as one went.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct RetainedFound {
    /// In the order of the filters.
    pub messages: Vec<RetainedMessage>,
    /// So many of the filters are done, from the first on.
    pub done: u32,
    /// In the one after them, continue after this topic.
    pub after: Option<TopicName>,
    /// The next message of that filter, if it exceeds the room by itself.
    pub large: Option<Box<LargeRetained>>,
}

/// A retained message that is named instead of sent, so that a node fetches it once for all its connections.
#[derive(Clone, PartialEq, Debug)]
pub struct LargeRetained {
    /// Topic.
    pub topic: TopicName,
    /// Where it is stored, which tells it from the topic's other values.
    pub stored: MessageRef,
}

/// A retained message that was found.
#[derive(Clone, PartialEq, Debug)]
pub struct RetainedMessage {
    /// For which of the filters, counted from 0.
    pub filter: u32,
    /// Encoded message.
    pub body: Bytes,
    /// Remaining lifetime in seconds.
    pub expiry_s: Option<u32>,
}

impl PeerMessage {
    /// Whether the message must not wait behind large ones: leases and all that Raft says in control. A node whose lease is renewed too
    /// late is declared down. They may overtake others, but not each other: nothing that a node does for clients rests on the order
    /// between the two.
    #[must_use]
    pub fn is_urgent(&self) -> bool {
        matches!(
            self,
            PeerMessage::Raft(CONTROL, _)
                | PeerMessage::LeaseRequest { .. }
                | PeerMessage::LeaseGrant { .. }
                | PeerMessage::ControlApplied(_)
                | PeerMessage::Barrier(_)
                | PeerMessage::Site(Word::Member { .. } | Word::Doubt(_) | Word::Assured(_))
        )
    }

    /// The client's message that it forwards.
    #[must_use]
    pub fn forwarded(&self) -> Option<&Message> {
        let (PeerMessage::Forward(direct) | PeerMessage::ForwardShared { message: direct, .. }) = self else {
            return None;
        };
        Some(&direct.message)
    }

    /// Whether it only tells a partition's follower how far the log is committed. No acknowledgement waits for that.
    #[must_use]
    pub fn is_commit_notice(&self) -> bool {
        let PeerMessage::Raft(group, message) = self else { return false };
        *group != CONTROL
            && message.get_msg_type() == raft::eraftpb::MessageType::MsgAppend
            && message.entries.is_empty()
    }

    /// Appends version, kind and fields; the shell puts the length before it.
    pub fn encode(&self, sink: &mut impl FrameSink) {
        let out = sink.buffer();
        out.put_u8(FRAME_VERSION);
        match self {
            PeerMessage::Raft(group, message) => {
                out.put_u8(1);
                out.put_u32_le(group.0);
                wire::encode(message, sink);
            }
            PeerMessage::StreamAppend { group, stream, first, confirmed, commands } => {
                out.put_u8(2);
                put_stream(out, *group, *stream);
                out.put_u64_le(first.0);
                out.put_u64_le(confirmed.0);
                reserve(out, commands.iter().map(copied_len));
                put_count(out, commands.len());
                for command in commands {
                    put_shared(sink, command);
                }
            }
            PeerMessage::StreamApplied { group, stream, after, applied, replies } => {
                out.put_u8(if after.is_some() { 23 } else { 3 });
                put_stream(out, *group, *stream);
                if let Some(after) = after {
                    out.put_u64_le(after.0);
                }
                out.put_u64_le(applied.0);
                put_count(out, replies.len());
                for (seq, reply) in replies {
                    out.put_u64_le(seq.0);
                    let mut encoded = BytesMut::new();
                    reply.encode(&mut encoded);
                    put_bytes(out, &encoded);
                }
            }
            PeerMessage::StreamReject { group, stream, expected, leader } => {
                out.put_u8(4);
                put_stream(out, *group, *stream);
                out.put_u64_le(expected.0);
                out.put_u64_le(leader.map_or(0, |leader| leader.0));
            }
            PeerMessage::Deliver { group, incarnation, items, omissions } => {
                out.put_u8(5);
                out.put_u32_le(group.0);
                out.put_u64_le(incarnation.0);
                deliveries::put(out, items, omissions);
            }
            PeerMessage::Resync { group, session, from } => {
                out.put_u8(6);
                out.put_u32_le(group.0);
                out.put_u64_le(session.0);
                out.put_u64_le(from.0);
            }
            PeerMessage::Pull(incarnation, pull) => pulls::put_pull(out, *incarnation, pull),
            PeerMessage::PayloadPiece(piece) => pulls::put_piece(out, piece),
            PeerMessage::CloseConn { incarnation, conn, reason } => {
                out.put_u8(7);
                out.put_u64_le(incarnation.0);
                out.put_u64_le(conn.0);
                out.put_u8(*reason);
            }
            PeerMessage::ConnClosed { incarnation, conn } => {
                out.put_u8(8);
                out.put_u64_le(incarnation.0);
                out.put_u64_le(conn.0);
            }
            PeerMessage::LeaseRequest { incarnation, number, applied, confirms } => {
                out.put_u8(if confirms.is_some() { 30 } else { 9 });
                out.put_u64_le(incarnation.0);
                out.put_u64_le(number.0);
                out.put_u64_le(applied.0);
                confirms.iter().for_each(|term| out.put_u64_le(*term));
            }
            PeerMessage::LeaseGrant { incarnation, number } => {
                out.put_u8(10);
                out.put_u64_le(incarnation.0);
                out.put_u64_le(number.0);
            }
            PeerMessage::ControlApplied(index) => {
                out.put_u8(11);
                out.put_u64_le(index.0);
            }
            PeerMessage::Barrier(index) => {
                out.put_u8(12);
                out.put_u64_le(index.0);
            }
            PeerMessage::RetainedFlush { query, routes, groups, precedes_read } => {
                out.put_u8(34);
                out.put_u64_le(*query);
                put_count(out, routes.len());
                for (stream, seq) in routes {
                    put_stream(out, CONTROL, *stream);
                    out.put_u64_le(seq.0);
                }
                put_count(out, groups.len());
                groups.iter().for_each(|group| out.put_u32_le(group.0));
                out.put_u8(u8::from(*precedes_read));
            }
            PeerMessage::OutboxFlush { group, to, query } => {
                out.put_u8(35);
                out.put_u32_le(group.0);
                out.put_u32_le(to.0);
                out.put_u64_le(*query);
            }
            PeerMessage::Flushed { query, lull } => {
                out.put_u8(if lull.is_some() { 37 } else { 36 });
                out.put_u64_le(*query);
                if let Some(Lull { incarnation, routed }) = lull {
                    out.put_u64_le(incarnation.0);
                    out.put_u64_le(*routed);
                }
            }
            PeerMessage::RetainedBoundQuery { group, query, filters, confirms } => {
                out.put_u8(if filters.is_empty() { 18 } else { 31 });
                out.put_u32_le(group.0);
                out.put_u64_le(*query);
                if !filters.is_empty() {
                    put_count(out, filters.len());
                    filters.iter().for_each(|filter| put_bytes(out, filter.as_str().as_bytes()));
                    out.put_u64_le(confirms.unwrap_or(0));
                }
            }
            PeerMessage::RetainedBound { query, index } => {
                out.put_u8(19);
                out.put_u64_le(*query);
                out.put_u64_le(index.0);
            }
            PeerMessage::RetainedQuery { group, query, filter, after, until } => {
                out.put_u8(13);
                out.put_u32_le(group.0);
                out.put_u64_le(*query);
                out.put_u64_le(until.0);
                put_bytes(out, filter.as_str().as_bytes());
                put_topic(out, after.as_ref());
            }
            PeerMessage::RetainedPage { query, messages, next } => {
                out.put_u8(14);
                out.put_u64_le(*query);
                put_count(out, messages.len());
                for (message, expiry_s) in messages {
                    put_bytes(out, message);
                    put_expiry(out, *expiry_s);
                }
                put_topic(out, next.as_ref());
            }
            PeerMessage::RetainedRead { group, query, filters, after, room } => {
                out.put_u8(25);
                out.put_u32_le(group.0);
                out.put_u64_le(*query);
                put_count(out, filters.len());
                for RetainedWish { filter, until } in filters {
                    put_bytes(out, filter.as_str().as_bytes());
                    out.put_u64_le(until.0);
                }
                put_topic(out, after.as_ref());
                out.put_u32_le(room.messages);
                out.put_u32_le(room.bytes);
            }
            PeerMessage::RetainedFound { query, found } => {
                out.put_u8(26);
                out.put_u64_le(*query);
                put_count(out, found.messages.len());
                for RetainedMessage { filter, body, expiry_s } in &found.messages {
                    out.put_u32_le(*filter);
                    put_bytes(out, body);
                    put_expiry(out, *expiry_s);
                }
                out.put_u32_le(found.done);
                put_topic(out, found.after.as_ref());
                put_topic(out, found.large.as_ref().map(|large| &large.topic));
                if let Some(large) = &found.large {
                    out.put_u64_le(large.stored.index.0);
                    out.put_u32_le(large.stored.offset);
                    out.put_u32_le(large.stored.bytes);
                }
            }
            PeerMessage::Forward(direct) => {
                out.put_u8(15);
                direct.message.encode(out);
            }
            PeerMessage::ForwardShared { draw, shares, message } => {
                out.put_u8(16);
                out.put_u64_le(draw.0);
                put_count(out, shares.len());
                for share in shares {
                    put_bytes(out, share.as_str().as_bytes());
                }
                message.message.encode(out);
            }
            PeerMessage::Counters { values } => {
                out.put_u8(17);
                put_count(out, values.len());
                for (name, value) in values {
                    put_bytes(out, name.as_bytes());
                    out.put_u64_le(*value);
                }
            }
            PeerMessage::Mark { conn, number } => {
                out.put_u8(20);
                out.put_u64_le(conn.0);
                out.put_u64_le(*number);
            }
            PeerMessage::MarkAnswer { conn, number } => {
                out.put_u8(21);
                out.put_u64_le(conn.0);
                out.put_u64_le(*number);
            }
            PeerMessage::GiveWay(pauses) => {
                out.put_u8(41);
                put_count(out, pauses.len());
                for (publisher, pause) in pauses {
                    out.put_u64_le(*publisher);
                    out.put_u32_le(u32::try_from(pause.as_micros()).unwrap_or(u32::MAX));
                }
            }
            PeerMessage::FlowAwaited(client_id) => {
                out.put_u8(42);
                put_bytes(out, client_id.as_str().as_bytes());
            }
            PeerMessage::FlowFree(client_id) => {
                out.put_u8(43);
                put_bytes(out, client_id.as_str().as_bytes());
            }
            PeerMessage::DiskUnfit => out.put_u8(22),
            PeerMessage::Site(word) => {
                out.put_u8(29);
                word.put(out);
            }
            PeerMessage::Nodes { index, nodes } => {
                out.put_u8(24);
                out.put_u64_le(index.0);
                put_count(out, nodes.len());
                for PeerAddress { node, name, address } in nodes {
                    out.put_u64_le(node.0);
                    put_bytes(out, name.as_bytes());
                    put_bytes(out, address.as_bytes());
                }
            }
            PeerMessage::Times(times) => {
                out.put_u8(28);
                put_count(out, times.len());
                for (group, told) in times {
                    out.put_u32_le(group.0);
                    out.put_u64_le(told.time.0);
                    out.put_u8(u8::from(told.ran));
                }
            }
            PeerMessage::Inquiry { number, body } => {
                out.put_u8(32);
                out.put_u64_le(*number);
                put_bytes(out, body);
            }
            PeerMessage::InquiryAnswer { number, body } => {
                out.put_u8(33);
                out.put_u64_le(*number);
                put_bytes(out, body);
            }
        }
    }

    /// Decodes what `encode` wrote. Byte strings share the input.
    ///
    /// # Errors
    /// [`Malformed`] for anything else: the link is then closed.
    pub fn decode(frame: Bytes) -> Result<PeerMessage, Malformed> {
        let mut reader = Reader(frame);
        if reader.u8("frame version")? != FRAME_VERSION {
            return Err(Malformed("frame version"));
        }
        let kind = reader.u8("frame kind")?;
        let message = match kind {
            1 => {
                let group = GroupId(reader.u32("group")?);
                return Ok(PeerMessage::Raft(group, Box::new(wire::decode(reader.0)?)));
            }
            2 => read_append(&mut reader)?,
            3 => read_applied(&mut reader, false)?,
            23 => read_applied(&mut reader, true)?,
            4 => {
                let (group, stream) = read_stream(&mut reader)?;
                let expected = StreamSeq(reader.u64("expected")?);
                let leader = Some(NodeId(reader.u64("leader")?)).filter(|leader| leader.0 != 0);
                PeerMessage::StreamReject { group, stream, expected, leader }
            }
            5 => {
                let group = GroupId(reader.u32("group")?);
                let incarnation = Incarnation(reader.u64("incarnation")?);
                let (items, omissions) = deliveries::read(&mut reader)?;
                PeerMessage::Deliver { group, incarnation, items, omissions }
            }
            6 => PeerMessage::Resync {
                group: GroupId(reader.u32("group")?),
                session: SessionId(reader.u64("session")?),
                from: DeliverySeq(reader.u64("delivery")?),
            },
            38 | 39 => pulls::read_pull(&mut reader, kind == 39)?,
            40 => pulls::read_piece(&mut reader)?,
            7 => PeerMessage::CloseConn {
                incarnation: Incarnation(reader.u64("incarnation")?),
                conn: ConnId(reader.u64("connection")?),
                reason: reader.u8("reason")?,
            },
            8 => PeerMessage::ConnClosed {
                incarnation: Incarnation(reader.u64("incarnation")?),
                conn: ConnId(reader.u64("connection")?),
            },
            kind @ (9 | 30) => PeerMessage::LeaseRequest {
                incarnation: Incarnation(reader.u64("incarnation")?),
                number: RequestNumber(reader.u64("number")?),
                applied: LogIndex(reader.u64("applied")?),
                confirms: (kind == 30).then(|| reader.u64("term")).transpose()?,
            },
            10 => PeerMessage::LeaseGrant {
                incarnation: Incarnation(reader.u64("incarnation")?),
                number: RequestNumber(reader.u64("number")?),
            },
            11 => PeerMessage::ControlApplied(LogIndex(reader.u64("applied")?)),
            12 => PeerMessage::Barrier(LogIndex(reader.u64("applied")?)),
            34 => read_retained_flush(&mut reader)?,
            35 => PeerMessage::OutboxFlush {
                group: GroupId(reader.u32("group")?),
                to: GroupId(reader.u32("destination")?),
                query: reader.u64("query")?,
            },
            36 => PeerMessage::Flushed { query: reader.u64("query")?, lull: None },
            37 => PeerMessage::Flushed {
                query: reader.u64("query")?,
                lull: Some(Lull {
                    incarnation: Incarnation(reader.u64("incarnation")?),
                    routed: reader.u64("count")?,
                }),
            },
            kind @ (18 | 31) => PeerMessage::RetainedBoundQuery {
                group: GroupId(reader.u32("group")?),
                query: reader.u64("query")?,
                filters: if kind == 31 { read_bound_filters(&mut reader)? } else { Vec::new() },
                confirms: if kind == 31 { Some(reader.u64("term")?).filter(|term| *term > 0) } else { None },
            },
            19 => PeerMessage::RetainedBound {
                query: reader.u64("query")?,
                index: LogIndex(reader.u64("index")?),
            },
            13 => PeerMessage::RetainedQuery {
                group: GroupId(reader.u32("group")?),
                query: reader.u64("query")?,
                until: LogIndex(reader.u64("until")?),
                filter: read_filter(&mut reader)?,
                after: read_topic(&mut reader)?,
            },
            14 => {
                let query = reader.u64("query")?;
                let mut messages = Vec::new();
                for _ in 0..reader.count(5, "message count")? {
                    messages.push((reader.bytes("message")?, read_expiry(&mut reader)?));
                }
                PeerMessage::RetainedPage { query, messages, next: read_topic(&mut reader)? }
            }
            15 => {
                let message = Message::decode(&reader.0).map_err(|_| Malformed("message"))?;
                return Ok(PeerMessage::Forward(Arc::new(DirectMessage::new(message))));
            }
            16 => {
                let draw = Draw(reader.u64("draw")?);
                let mut shares = Vec::new();
                for _ in 0..reader.count(4, "share count")? {
                    shares.push(read_filter(&mut reader)?);
                }
                let message = Message::decode(&reader.0).map_err(|_| Malformed("message"))?;
                let message = Arc::new(DirectMessage::new(message));
                return Ok(PeerMessage::ForwardShared { draw, shares, message });
            }
            17 => read_counters(&mut reader)?,
            20 => {
                let conn = ConnId(reader.u64("connection")?);
                PeerMessage::Mark { conn, number: reader.u64("number")? }
            }
            21 => {
                let conn = ConnId(reader.u64("connection")?);
                PeerMessage::MarkAnswer { conn, number: reader.u64("number")? }
            }
            41 => read_give_way(&mut reader)?,
            42 => PeerMessage::FlowAwaited(read_text(&mut reader, "client identifier")?),
            43 => PeerMessage::FlowFree(read_text(&mut reader, "client identifier")?),
            22 => PeerMessage::DiskUnfit,
            24 => read_nodes(&mut reader)?,
            25 => read_retained_read(&mut reader)?,
            26 => read_retained_found(&mut reader)?,
            29 => PeerMessage::Site(Word::take(&mut reader.0).ok_or(Malformed("word about sites"))?),
            28 => read_times(&mut reader)?,
            32 => {
                let number = reader.u64("inquiry")?;
                PeerMessage::Inquiry { number, body: reader.bytes("inquiry")? }
            }
            33 => {
                let number = reader.u64("inquiry answer")?;
                PeerMessage::InquiryAnswer { number, body: reader.bytes("inquiry answer")? }
            }
            _ => return Err(Malformed("frame kind")),
        };
        reader.finish("trailing bytes in a frame")?;
        Ok(message)
    }
}

fn read_counters(reader: &mut Reader) -> Result<PeerMessage, Malformed> {
    let count = reader.count(12, "counter count")?;
    if count > COUNTERS_MAX {
        return Err(Malformed("counter count"));
    }
    let mut values = Vec::with_capacity(count);
    for _ in 0..count {
        let name = read_text(reader, "counter name")?;
        values.push((name.as_str().to_owned(), reader.u64("counter")?));
    }
    Ok(PeerMessage::Counters { values })
}

fn read_give_way(reader: &mut Reader) -> Result<PeerMessage, Malformed> {
    let count = reader.count(12, "publisher count")?;
    if count > GIVE_WAY_PUBLISHERS_MAX {
        return Err(Malformed("publisher count"));
    }
    let pause = |_| Ok((reader.u64("publisher")?, Duration::from_micros(reader.u32("pause")?.into())));
    (0..count).map(pause).collect::<Result<_, _>>().map(PeerMessage::GiveWay)
}

fn read_nodes(reader: &mut Reader) -> Result<PeerMessage, Malformed> {
    let index = LogIndex(reader.u64("position")?);
    let count = reader.count(16, "node count")?;
    if count > TOLD_NODES_MAX {
        return Err(Malformed("node count"));
    }
    let mut nodes = Vec::with_capacity(count);
    for _ in 0..count {
        let node = NodeId(reader.u64("node")?);
        let [name, address] = [read_text(reader, "node name")?, read_text(reader, "node address")?]
            .map(|text| text.as_str().to_owned());
        nodes.push(PeerAddress { node, name, address });
    }
    Ok(PeerMessage::Nodes { index, nodes })
}

fn read_retained_read(reader: &mut Reader) -> Result<PeerMessage, Malformed> {
    let group = GroupId(reader.u32("group")?);
    let query = reader.u64("query")?;
    let count = reader.count(12, "filter count")?;
    if count > RETAINED_FILTERS_MAX {
        return Err(Malformed("filter count"));
    }
    let mut filters = Vec::with_capacity(count);
    for _ in 0..count {
        filters.push(RetainedWish { filter: read_filter(reader)?, until: LogIndex(reader.u64("until")?) });
    }
    let after = read_topic(reader)?;
    let room = RetainedRoom { messages: reader.u32("room")?, bytes: reader.u32("room")? };
    Ok(PeerMessage::RetainedRead { group, query, filters, after, room })
}

fn read_retained_flush(reader: &mut Reader) -> Result<PeerMessage, Malformed> {
    let query = reader.u64("query")?;
    let mut routes = Vec::new();
    for _ in 0..reader.count(17, "route count")? {
        let (CONTROL, stream) = read_stream(reader)? else { return Err(Malformed("group of a route")) };
        routes.push((stream, StreamSeq(reader.u64("position")?)));
    }
    let groups = (0..reader.count(4, "group count")?).map(|_| reader.u32("group").map(GroupId));
    let groups = groups.collect::<Result<_, _>>()?;
    let precedes_read = match reader.u8("read flag")? {
        0 => false,
        1 => true,
        _ => return Err(Malformed("read flag")),
    };
    Ok(PeerMessage::RetainedFlush { query, routes, groups, precedes_read })
}

fn read_bound_filters(reader: &mut Reader) -> Result<Vec<TopicFilter>, Malformed> {
    let count = reader.count(5, "filter count")?;
    if !(1..=BOUND_FILTERS_MAX).contains(&count) {
        return Err(Malformed("filter count"));
    }
    (0..count).map(|_| read_filter(reader)).collect()
}

fn read_retained_found(reader: &mut Reader) -> Result<PeerMessage, Malformed> {
    let query = reader.u64("query")?;
    let mut messages = Vec::new();
    for _ in 0..reader.count(9, "message count")? {
        let filter = reader.u32("filter")?;
        let (body, expiry_s) = (reader.bytes("message")?, read_expiry(reader)?);
        messages.push(RetainedMessage { filter, body, expiry_s });
    }
    let (done, after) = (reader.u32("done")?, read_topic(reader)?);
    let large = read_large_retained(reader)?.map(Box::new);
    Ok(PeerMessage::RetainedFound { query, found: RetainedFound { messages, done, after, large } })
}

fn read_large_retained(reader: &mut Reader) -> Result<Option<LargeRetained>, Malformed> {
    let Some(topic) = read_topic(reader)? else { return Ok(None) };
    let index = LogIndex(reader.u64("index")?);
    let stored = MessageRef { index, offset: reader.u32("offset")?, bytes: reader.u32("length")? };
    Ok(Some(LargeRetained { topic, stored }))
}

fn read_times(reader: &mut Reader) -> Result<PeerMessage, Malformed> {
    let count = reader.count(13, "time count")?;
    if count > TIMES_TOLD_MAX {
        return Err(Malformed("time count"));
    }
    let mut times = Vec::with_capacity(count);
    for _ in 0..count {
        let group = GroupId(reader.u32("group")?);
        let time = Timestamp(reader.u64("time")?);
        times.push((group, ToldTime { time, ran: reader.u8("time flag")? != 0 }));
    }
    Ok(PeerMessage::Times(times))
}

fn put_stream(out: &mut BytesMut, group: GroupId, stream: StreamId) {
    out.put_u32_le(group.0);
    match stream {
        StreamId::Node(node, incarnation) => {
            out.put_u8(0);
            out.put_u64_le(node.0);
            out.put_u64_le(incarnation.0);
        }
        StreamId::Group(group) => {
            out.put_u8(1);
            out.put_u32_le(group.0);
        }
    }
}

fn read_stream(reader: &mut Reader) -> Result<(GroupId, StreamId), Malformed> {
    let group = GroupId(reader.u32("group")?);
    let stream = match reader.u8("stream kind")? {
        0 => StreamId::Node(NodeId(reader.u64("node")?), Incarnation(reader.u64("incarnation")?)),
        1 => StreamId::Group(GroupId(reader.u32("source group")?)),
        _ => return Err(Malformed("stream kind")),
    };
    Ok((group, stream))
}

fn read_append(reader: &mut Reader) -> Result<PeerMessage, Malformed> {
    let (group, stream) = read_stream(reader)?;
    let first = StreamSeq(reader.u64("first")?);
    let confirmed = StreamSeq(reader.u64("confirmed")?);
    let mut commands = Vec::new();
    for _ in 0..reader.count(4, "command count")? {
        commands.push(reader.bytes("command")?);
    }
    Ok(PeerMessage::StreamAppend { group, stream, first, confirmed, commands })
}

fn read_applied(reader: &mut Reader, says_after: bool) -> Result<PeerMessage, Malformed> {
    let (group, stream) = read_stream(reader)?;
    let after = if says_after { Some(StreamSeq(reader.u64("after")?)) } else { None };
    let applied = StreamSeq(reader.u64("applied")?);
    let mut replies = Vec::new();
    for _ in 0..reader.count(12, "reply count")? {
        let seq = StreamSeq(reader.u64("reply position")?);
        let encoded = reader.bytes("reply")?;
        replies.push((seq, Reply::decode(&encoded).map_err(|_| Malformed("reply"))?));
    }
    Ok(PeerMessage::StreamApplied { group, stream, after, applied, replies })
}

fn put_expiry(out: &mut BytesMut, expiry_s: Option<u32>) {
    match expiry_s {
        None => out.put_u8(0),
        Some(seconds) => {
            out.put_u8(1);
            out.put_u32_le(seconds);
        }
    }
}

fn read_expiry(reader: &mut Reader) -> Result<Option<u32>, Malformed> {
    if reader.u8("expiry flag")? == 0 { Ok(None) } else { reader.u32("expiry").map(Some) }
}

fn put_topic(out: &mut BytesMut, topic: Option<&TopicName>) {
    put_bytes(out, topic.map_or(b"", |topic| topic.as_str().as_bytes()));
}

fn read_topic(reader: &mut Reader) -> Result<Option<TopicName>, Malformed> {
    let text = read_text(reader, "topic")?;
    if text.is_empty() {
        return Ok(None);
    }
    TopicName::new(text).map(Some).map_err(|_| Malformed("topic"))
}

fn read_filter(reader: &mut Reader) -> Result<TopicFilter, Malformed> {
    let text = read_text(reader, "filter")?;
    TopicFilter::new(text).map_err(|_| Malformed("filter"))
}

fn read_text(reader: &mut Reader, what: &'static str) -> Result<Text, Malformed> {
    Text::new(reader.bytes(what)?).map_err(|_| Malformed(what))
}
