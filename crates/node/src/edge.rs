//! What passes between [`crate::Node`] and a [`crate::Client`], and from client to client on one node.
//!
//! Owns: the requests of a client connection to its node, the node's events to it, and direct deliveries.
//! Does not: act. Limits: the shell bounds the queues that carry these; see each type.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use quorate_codec::{PacketId, QoS, ReasonCode, Text, TopicFilter};
use quorate_state::command::{SessionExpiry, SubscribeFilter};
use quorate_state::control::History;
use quorate_state::once::Once;
use quorate_state::resource::{MessageClaim, Verdict};
use quorate_state::site::Origin;
use quorate_state::{
    ConnId, DeliverySeq, Epoch, GroupId, Identity, LogIndex, Message, MessagePosition, NodeId, PublishTarget,
    SessionId, SubscriptionList, Will,
};

use crate::durable::Durable;
use crate::lease_requests::RequestNumber;
use crate::limits::QUEUED_COPY_BYTES_MAX;
use crate::peer::PeerMessage;
use crate::pending_retain::PendingRetain;

/// Number of a QoS 1 publish, or of a publish to be retained, on its connection; counts from 1.
pub type PublishNumber = u64;

/// A client connection asks its node for something. The shell hands these over in order, in a bounded queue that
/// makes the connection wait when full.
#[derive(Debug)]
pub enum ClientRequest {
    /// CONNECT was read and accepted by policy. Answer: `Connected` or `Refused`.
    Connect(Box<ConnectRequest>),
    /// A publish for these groups, each with the command already encoded. Answer: one `PublishApplied` per group.
    Publish {
        /// Number on this connection.
        number: PublishNumber,
        /// Group and encoded `Command::Publish`.
        targets: Vec<(GroupId, Bytes)>,
        /// Set if it is to be retained.
        retain: Option<PendingRetain>,
    },
    /// A QoS 2 publish of a durable session, for its home partition. Answer: `PublishApplied`. The node hands it to direct
    /// receivers itself when it was not applied before, even if the connection has ended by then.
    PublishOnce {
        /// Number on this connection.
        number: PublishNumber,
        /// Home partition.
        group: GroupId,
        /// Encoded `Command::PublishOnce`.
        command: Bytes,
        /// The message, when there are direct receivers.
        direct: Option<Arc<DirectMessage>>,
        /// Set if it is to be retained.
        retain: Option<PendingRetain>,
    },
    /// A publish with an identifier, for the partition that decides on it. Answer: `PublishApplied`. Direct receivers get it as with
    /// `PublishOnce`.
    PublishIdentified {
        /// Number on this connection.
        number: PublishNumber,
        /// The publish.
        publish: Box<IdentifiedPublish>,
    },
    /// A retained message of QoS 1 or 2 has left for its direct receivers. No answer: it only wakes the node, where a flush may wait.
    HandedOver(PendingRetain),
    /// SUBSCRIBE. Answer: `Subscribed`, after the cluster barrier, then `Retained` messages.
    Subscribe {
        /// Packet identifier.
        packet_id: PacketId,
        /// Filters in packet order, those refused by the connection already taken out.
        filters: Vec<SubscribeFilter>,
    },
    /// UNSUBSCRIBE. Answer: `Unsubscribed`.
    Unsubscribe {
        /// Packet identifier.
        packet_id: PacketId,
        /// Filters in packet order.
        filters: Vec<TopicFilter>,
    },
    /// A repeated QoS 2 PUBLISH of a durable session is refused, unless an earlier copy was taken. Answer: `PublishApplied`, with
    /// `PublishOutcome::Duplicate` if one was.
    Recall {
        /// Number of the publish on this connection.
        number: PublishNumber,
        /// Its packet identifier.
        packet_id: PacketId,
    },
    /// A worker replaces the note of its flow's session. Answer: `PublishApplied`, and none if the connection has lost the session.
    Note {
        /// Number of the publish on this connection.
        number: PublishNumber,
        /// The note.
        note: Text,
        /// Also frees the packet identifiers of all QoS 2 publishes that are not released.
        resets: bool,
    },
    /// A publisher's worker is about to send a message. Answered as `Note`.
    Claim {
        /// Number of the publish on this connection.
        number: PublishNumber,
        /// The message.
        claim: MessageClaim,
    },
    /// PUBREL of a durable session. Answer: `Released`.
    Release {
        /// Packet identifier of the client's QoS 2 PUBLISH.
        packet_id: PacketId,
    },
    /// The client has received QoS 2 deliveries of its durable session (PUBREC). Answer: `Received`.
    Received {
        /// Packet identifiers, in order.
        packet_ids: Vec<PacketId>,
    },
    /// The client acknowledged deliveries of its durable session.
    Acknowledged {
        /// Packet identifiers, in order.
        packet_ids: Vec<PacketId>,
    },
    /// Deliveries of the session's partition were not sent, because the client has no right to them.
    Declined {
        /// Packet identifiers, in order.
        packet_ids: Vec<PacketId>,
    },
    /// A large session was resumed, and its CONNACK has had time to leave: the node may now count the routes of its filters.
    RouteResumed,
    /// Answer to `ClientEvent::RetainedGiven`: the client has room for more.
    RetainedTaken,
    /// Answer to `ClientEvent::DeliveriesPaused`: the connection holds no message of its partition.
    DeliveriesWritten {
        /// It has begun to send a message in pieces, and waits for the next.
        lacks_payload: bool,
    },
    /// The connection is over; nothing was or will be acknowledged on it from now on.
    Closed {
        /// Session expiry from DISCONNECT.
        expiry: Option<SessionExpiry>,
        /// The will is deleted: the client sent DISCONNECT with Normal disconnection, or has lost the right to it.
        normal: bool,
    },
    /// As `Closed`, and it was the cluster that ended the connection: the node is taken out of service, or stops.
    SentAway,
}

impl ClientRequest {
    /// Whether its answer will need a lease that its connection has not waited for yet.
    pub(crate) fn precedes_its_lease(&self) -> bool {
        match self {
            Self::Connect(_)
            | Self::Publish { .. }
            | Self::Subscribe { .. }
            | Self::Unsubscribe { .. }
            | Self::Recall { .. }
            | Self::Note { .. }
            | Self::Claim { .. }
            | Self::Release { .. } => true,
            Self::PublishOnce { .. }
            | Self::PublishIdentified { .. }
            | Self::Received { .. }
            | Self::Acknowledged { .. }
            | Self::Declined { .. }
            | Self::HandedOver(_)
            | Self::RouteResumed
            | Self::RetainedTaken
            | Self::DeliveriesWritten { .. }
            | Self::Closed { .. }
            | Self::SentAway => false,
        }
    }

    /// Bytes of messages that it holds, about.
    #[must_use]
    pub fn bytes(&self) -> usize {
        match self {
            ClientRequest::Connect(connect) => {
                connect.will.as_ref().map_or(0, |will| will.message.payload.len())
            }
            // Most targets share one command.
            ClientRequest::Publish { targets, .. } => targets.first().map_or(0, |(_, command)| command.len()),
            ClientRequest::PublishOnce { command, .. } => command.len(),
            ClientRequest::PublishIdentified { publish, .. } => publish.message.encoded_len(),
            ClientRequest::Note { note, .. } => note.len(),
            ClientRequest::Subscribe { .. }
            | ClientRequest::Unsubscribe { .. }
            | ClientRequest::Recall { .. }
            | ClientRequest::Claim { .. }
            | ClientRequest::Release { .. }
            | ClientRequest::Declined { .. }
            | ClientRequest::Received { .. }
            | ClientRequest::Acknowledged { .. }
            | ClientRequest::HandedOver(_)
            | ClientRequest::RouteResumed
            | ClientRequest::RetainedTaken
            | ClientRequest::DeliveriesWritten { .. }
            | ClientRequest::SentAway
            | ClientRequest::Closed { .. } => 0,
        }
    }
}

/// A message that is to be taken only once.
#[derive(Clone, PartialEq, Debug)]
pub struct IdentifiedPublish {
    /// The partition that knows its identifier.
    pub group: GroupId,
    /// The identifier. The node fills in how many other partitions hold.
    pub once: Once,
    /// Where it goes if it is new.
    pub targets: Vec<PublishTarget>,
    /// It has direct receivers too.
    pub has_direct: bool,
    /// Set if it is to be retained.
    pub retain: Option<PendingRetain>,
    /// The message.
    pub message: Message,
}

/// What a CONNECT asks of the node.
#[derive(Clone, PartialEq, Debug)]
pub struct ConnectRequest {
    /// Client identifier (assigned one when the client sent none).
    pub client_id: Text,
    /// Clean Start.
    pub clean_start: bool,
    /// Session expiry.
    pub expiry: SessionExpiry,
    /// Receive Maximum of the client.
    pub receive_max: u16,
    /// Whom the client speaks for.
    pub principal: Identity,
    /// The client asks for the position of each message.
    pub positions: bool,
    /// The will.
    pub will: Option<Will>,
}

/// A node tells a client connection something. The shell delivers these in order; their number is bounded by the
/// windows of the connection.
#[derive(Debug)]
pub enum ClientEvent {
    /// The session is this connection's: send CONNACK.
    Connected {
        /// Session Present. Durable, because a promise rests on it.
        session_present: Durable<bool>,
        /// Home partition.
        group: GroupId,
        /// Session.
        session: SessionId,
        /// Epoch.
        epoch: Epoch,
        /// Session expiry in force.
        expiry: SessionExpiry,
        /// The subscriptions of a resumed session.
        subscriptions: SubscriptionList,
        /// Set if its messages come with their positions.
        lineage: Option<Box<Lineage>>,
    },
    /// CONNECT cannot be served: send CONNACK with the reason and close.
    Refused(ReasonCode),
    /// One of the targets of a publish has applied it, or refused it for the reason.
    PublishApplied {
        /// Number of the publish.
        number: Durable<PublishNumber>,
        /// What became of it.
        outcome: PublishOutcome,
    },
    /// The packet identifier of a QoS 2 PUBLISH is free: send PUBCOMP.
    Released {
        /// Packet identifier.
        packet_id: Durable<PacketId>,
        /// It was in use.
        found: bool,
    },
    /// QoS 2 deliveries count as received by the client for ever: send PUBREL for each.
    Received {
        /// Packet identifiers, in order.
        packet_ids: Durable<Vec<PacketId>>,
    },
    /// What other nodes had forwarded before `LocalChange::Mark` of this number has come.
    Marked(u64),
    /// The request for the lease that `ClientOutput::needs_lease` named was granted.
    LeaseGranted,
    /// SUBSCRIBE is in force on the whole cluster: send SUBACK.
    Subscribed {
        /// Packet identifier.
        packet_id: Durable<PacketId>,
        /// Per filter.
        reasons: Vec<ReasonCode>,
        /// Retained messages may come for it or for an earlier one, and then `RetainedEnded`.
        retained: bool,
    },
    /// UNSUBSCRIBE is in force: send UNSUBACK.
    Unsubscribed {
        /// Packet identifier.
        packet_id: Durable<PacketId>,
        /// Per filter, whether it existed.
        existed: Vec<bool>,
    },
    /// A message of the durable session.
    Deliver(SessionDelivery),
    /// More of the payload of the last `Deliver`.
    Piece(Bytes),
    /// A retained message for a subscription, outside the durable session (QoS 0, or a transient session).
    Retained {
        /// QoS to deliver with.
        qos: QoS,
        /// Subscription Identifier.
        identifier: Option<u32>,
        /// Remaining lifetime in seconds.
        expiry_s: Option<u32>,
        /// The message.
        message: Message,
    },
    /// A page of retained messages ends, and there may be more. Answer: `ClientRequest::RetainedTaken`, when they are on
    /// their way to the client.
    RetainedGiven,
    /// The node is short of room for deliveries. Further ones may wait for `ClientRequest::DeliveriesWritten`.
    DeliveriesPaused,
    /// So many retained messages are entering the queue of the durable session, and will come as `Deliver`.
    RetainedEnqueued(usize),
    /// No more retained messages come, for any SUBSCRIBE that was answered.
    RetainedEnded,
    /// Answer to `ClientRequest::Closed` and `SentAway`: the session's partition has applied all that the connection asked for, its end
    /// last. A client that said DISCONNECT sees its socket closed after that, and finds its session as it left it.
    Ended,
    /// Close now with this reason; answer `ClientRequest::Closed` or `SentAway` at once.
    Close(ReasonCode),
}

/// What gives the positions of a session their meaning.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Lineage {
    /// The cluster's history.
    pub history: History,
    /// Earlier ones, the parent first, each with the last entry of the session's partition that the next has too.
    pub ancestors: Vec<(History, LogIndex)>,
    /// How many of them lead here by site switches alone.
    pub switched: usize,
    /// Of a flow's session: the last message that a worker has acknowledged.
    pub acknowledged: Option<MessagePosition>,
    /// Of a flow's session: what a worker has left for the next one.
    pub note: Text,
}

/// What a partition did with a publish.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PublishOutcome {
    /// Applied it.
    Applied,
    /// Nothing: this QoS 2 PUBLISH was applied before.
    Duplicate,
    /// Nothing: a message with this identifier was taken before.
    Repeated,
    /// Judged the claim in it.
    Claimed(Verdict),
    /// Refused it, for this reason.
    Rejected(ReasonCode),
}

/// A message of a durable session with the packet identifier its partition gave it.
#[derive(Clone, Debug)]
pub struct SessionDelivery {
    /// Position in the deliveries on this connection.
    pub seq: DeliverySeq,
    /// Packet identifier.
    pub packet_id: PacketId,
    /// QoS.
    pub qos: QoS,
    /// RETAIN flag.
    pub retain: bool,
    /// DUP flag.
    pub dup: bool,
    /// Subscription identifiers.
    pub identifiers: Vec<u32>,
    /// Remaining lifetime in seconds.
    pub expiry_s: Option<u32>,
    /// The position of the message, if the client has asked for it.
    pub position: Option<MessagePosition>,
    /// For the flow of a site into a table: where another partition has passed it on.
    pub origin: Option<Origin>,
    /// The message; `None` when the client has received it already (QoS 2): then PUBREL is to be sent.
    pub message: Option<Message>,
    /// The window is far from full, so acknowledgements can wait. The client's node sets this; it is in no frame.
    pub leaves_room: bool,
    /// The bytes of the payload that follow as `ClientEvent::Piece`. The client's node sets this too.
    pub missing_bytes: u32,
}

/// A message handed directly to the connections of a node: QoS 0, and all QoS of transient sessions. Never through
/// a group.
#[derive(Debug)]
pub struct DirectMessage {
    /// The message, as published. RETAIN is the publisher's flag.
    pub message: Message,
    /// Shared by all connections for which the message waits.
    copy: OnceLock<Arc<DirectMessage>>,
}

impl DirectMessage {
    /// Takes a message without copying it.
    #[must_use]
    pub fn new(message: Message) -> DirectMessage {
        DirectMessage { message, copy: OnceLock::new() }
    }

    /// Bytes of its topic, properties and payload.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.message.topic.text().len() + self.message.properties.len() + self.message.payload.len()
    }

    /// A small message is copied, once: it shares the storage of all that its publisher sent with it, and would keep that in memory. A large
    /// one is much of that storage.
    pub(crate) fn compacted(self: &Arc<Self>) -> Arc<Self> {
        if self.bytes() > QUEUED_COPY_BYTES_MAX {
            return Arc::clone(self);
        }
        Arc::clone(self.copy.get_or_init(|| Arc::new(DirectMessage::new(self.message.copied()))))
    }
}

/// One direct delivery to one connection of this node. Mailboxes are bounded: when full, the message is dropped for
/// that session and counted.
#[derive(Clone, Debug)]
pub struct DirectDelivery {
    /// QoS to deliver with: the lower of the message's and the subscription's.
    pub qos: QoS,
    /// RETAIN flag to deliver with (Retain As Published).
    pub retain: bool,
    /// Subscription identifiers of all matching subscriptions of the session.
    pub identifiers: Vec<u32>,
    /// The message.
    pub message: Arc<DirectMessage>,
    /// It can wait without a copy: it is one, or much of what shares its storage waits for the same connection.
    pub is_compact: bool,
}

impl DirectDelivery {
    /// To be called before it waits for long.
    pub fn compact(&mut self) {
        if !std::mem::replace(&mut self.is_compact, true) {
            self.message = self.message.compacted();
        }
    }
}

/// A change of one connection's subscriptions in the node's routing table.
#[derive(Clone, PartialEq, Debug)]
pub enum LocalChange {
    /// As `Add`, for all subscriptions of a resumed session. They are in force at once, but only the first are indexed.
    AddAll {
        /// The subscriptions.
        subscriptions: SubscriptionList,
        /// Hash of the client identifier, for No Local.
        client: u64,
        /// Whether the session is durable.
        durable: bool,
    },
    /// Indexes the next `RESUMED_AT_ONCE_MAX` of those.
    Index,
    /// A subscription was made, or replaced the one with the same filter.
    Add {
        /// Filter, options with the QoS granted, identifier.
        subscription: SubscribeFilter,
        /// Hash of the client identifier ([`quorate_state::hash::client_hash`]), for No Local.
        client: u64,
        /// The session outlives the connection: its partition delivers what is left at QoS 1 or above.
        durable: bool,
    },
    /// The session was on another connection before, perhaps of another node: what was forwarded here before now may have
    /// been delivered there. See [`crate::Routing::fence`].
    Resumed,
    /// The connection is about to subscribe, and first wants to be behind everything that other nodes forwarded until now: the
    /// answer is `ClientEvent::Marked` with this number. One at a time, counted from 1. See [`crate::Routing::mark`].
    Mark(u64),
    /// A subscription has ended.
    Remove(TopicFilter),
    /// The connection is over.
    RemoveAll,
}

/// What a [`crate::Client`] wants done after it handled something. The shell drains it after each call.
#[derive(Debug, Default)]
pub struct ClientOutput {
    /// Changes of the connection's subscriptions in [`crate::Routing`]: applied before `requests` are handed over, so
    /// that a subscription is in force here before the node announces it.
    pub local: Vec<LocalChange>,
    /// Requests to the node, in order. They leave after `direct` and `forwards`.
    pub requests: Vec<ClientRequest>,
    /// Direct deliveries to connections of this node.
    pub direct: Vec<(ConnId, DirectDelivery)>,
    /// Direct messages for other nodes: `Forward` and `ForwardShared`.
    pub forwards: Vec<(NodeId, PeerMessage)>,
    /// Acknowledgements wait for the grant of this request for the lease: the answer is `ClientEvent::LeaseGranted`. See
    /// [`crate::lease_requests::Waiters`].
    pub needs_lease: Option<RequestNumber>,
    /// A proof to check: the answer is [`crate::Client::handle_verdict`].
    pub login: Option<Box<crate::client::Login>>,
    /// What the gate refused in this call, or in `report` would have refused.
    pub denials: Vec<crate::client::Denial>,
    /// What a flow's worker has reported, oldest first.
    pub flow_reports: Vec<Bytes>,
    /// Messages dropped by this call, by reason: counted in the metrics.
    pub dropped: Vec<(quorate_state::effect::DropReason, u64)>,
}
