//! Inquiries and their answers, as nodes exchange them in JSON.
//!
//! Invariants: the names of variants and fields are part of the peer protocol.

use std::collections::{BTreeMap, BTreeSet};

use quorate_api::flows::FlowBacklog;
use quorate_api::usage::Publisher;
use quorate_api::{
    QueueLength, RetainedMessage, RetainedSummary, SessionExplanation, SessionSummary, SlowConsumer,
};
use quorate_node::node::BacklogOrder;
use serde::{Deserialize, Serialize};

use crate::access::refusals::Report;
use crate::status::disconnects::EndSeen;
use crate::status::flows::Heard;

/// What is asked of a node.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Inquiry {
    /// Sessions of these groups.
    Sessions {
        /// Groups.
        groups: Vec<u32>,
        /// Which of them.
        filter: SessionsWanted,
        /// After this client identifier.
        after: Option<String>,
        /// At most so many.
        max: usize,
    },
    /// Subscriptions of these groups' sessions.
    Subscriptions {
        /// Groups.
        groups: Vec<u32>,
        /// Which of them.
        wanted: SubscriptionsWanted,
        /// After this place.
        after: Option<SubscriptionPlace>,
        /// At most so many.
        max: usize,
    },
    /// Subscriptions of these connections of the node asked, as [`Answer::OfConnections`].
    OfConnections {
        /// Connections.
        connections: Vec<ConnectionWanted>,
        /// Which of their subscriptions.
        wanted: SubscriptionsWanted,
        /// At most so many in all.
        max: usize,
    },
    /// Whether a connection of the node asked has a subscription that matches a topic.
    HasSubscriber {
        /// Topic.
        topic: String,
    },
    /// Retained messages of these groups.
    Retained {
        /// Groups.
        groups: Vec<u32>,
        /// Topic filter.
        filter: String,
        /// After this topic.
        after: Option<String>,
        /// At most so many.
        max: usize,
    },
    /// The retained message of a topic.
    RetainedMessage {
        /// Topic.
        topic: String,
    },
    /// Longest queues of these groups' sessions.
    Queues {
        /// Groups.
        groups: Vec<u32>,
        /// Of clients whose identifiers begin with this.
        #[serde(default)]
        prefix: String,
        /// Those with most bytes, instead of most messages.
        #[serde(default)]
        by_bytes: bool,
        /// At most so many.
        top: usize,
    },
    /// Connected durable sessions of these groups for which most waits.
    SlowSessions {
        /// Groups.
        groups: Vec<u32>,
        /// Of clients whose identifiers begin with this.
        #[serde(default)]
        prefix: String,
        /// At most so many.
        top: usize,
    },
    /// Connections of transient sessions on the node asked, for which most waits.
    SlowConnections {
        /// At most so many.
        top: usize,
    },
    /// Connections of the node asked whose clients publish most.
    Publishers {
        /// At most so many.
        top: usize,
    },
    /// What is retained in these groups, by the first levels of the topics.
    RetainedUsage {
        /// Groups.
        groups: Vec<u32>,
        /// Levels.
        levels: usize,
    },
    /// Client identifiers of sessions by their numbers.
    ClientIds {
        /// Group and session.
        sessions: Vec<(u32, u64)>,
    },
    /// How long ago entries of groups that the node asked leads were written.
    Ages {
        /// Group and log index.
        entries: Vec<(u32, u64)>,
    },
    /// All that is known of a client identifier.
    Explain {
        /// Client identifier.
        client_id: String,
    },
    /// Who holds the session of a client identifier, of the leader of its home partition.
    Owner {
        /// Client identifier.
        client_id: String,
    },
    /// How connections of a client to the node asked ended lately.
    Ends {
        /// Client identifier.
        client_id: String,
    },
    /// Close a connection of the node asked, on an operator's behalf.
    Close {
        /// Incarnation.
        incarnation: u64,
        /// Connection.
        conn: u64,
    },
    /// Which of the issuers' shared secrets the node asked holds.
    TokenSecrets,
    /// What the node asked knows of flows.
    Flows,
    /// What the node asked has refused, or would have.
    Refusals,
    /// When a user's credentials last proved a login on the node asked.
    LastUses {
        /// The user.
        user: String,
    },
    /// The sessions in these groups that belong to some principals.
    SessionsOf {
        /// Groups.
        groups: Vec<u32>,
        /// The principals.
        principals: BTreeSet<String>,
        /// After this client identifier.
        after: Option<String>,
        /// At most so many.
        max: usize,
    },
}

/// A principal, and a session that belongs to it.
pub type OwnedSession = (String, SessionSummary);

/// Which sessions.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct SessionsWanted {
    /// Client identifiers that begin with this.
    pub prefix: String,
    /// With a connection, or without.
    pub online: Option<bool>,
    /// With at least so many queued messages.
    pub min_queued: u64,
    /// With a connection on this node.
    pub node: Option<u64>,
}

/// Which subscriptions.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct SubscriptionsWanted {
    /// Of this client.
    pub client_id: Option<String>,
    /// With this filter.
    pub filter: Option<String>,
    /// That match this topic.
    pub matches: Option<String>,
}

/// A connection whose subscriptions are wanted.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ConnectionWanted {
    /// Incarnation of its node.
    pub incarnation: u64,
    /// Its number.
    pub conn: u64,
    /// Those after this filter.
    pub after: Option<String>,
}

/// What was found of a connection.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ConnectionFound {
    /// Subscriptions in byte order of the filters.
    pub terms: Vec<SubscriptionTerms>,
    /// There are more: the limits were reached. It is the last one in the answer then.
    pub more: bool,
}

/// A place in a list of subscriptions: a client, and the last filter of it unless the client is done with.
pub type SubscriptionPlace = (String, Option<String>);

/// What is answered.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Answer {
    /// To [`Inquiry::Sessions`].
    Sessions(Rows<SessionSummary, String>),
    /// To [`Inquiry::Subscriptions`].
    Subscriptions(Rows<SubscriptionFound, SubscriptionPlace>),
    /// To [`Inquiry::OfConnections`]: of the first ones, in the order in which they were given, as far as the limits allow.
    OfConnections(Vec<ConnectionFound>),
    /// To [`Inquiry::HasSubscriber`].
    HasSubscriber(bool),
    /// To [`Inquiry::Retained`].
    Retained(Rows<RetainedSummary, String>),
    /// To [`Inquiry::RetainedMessage`].
    RetainedMessage(Option<RetainedMessage>),
    /// To [`Inquiry::Queues`]; whether all sessions were looked at.
    Queues(Vec<QueueLength>, bool),
    /// To [`Inquiry::SlowSessions`]; whether all sessions were looked at.
    SlowSessions(Vec<SlowConsumer>, bool),
    /// To [`Inquiry::SlowConnections`]: each with group and number of its session; the client identifier is still missing.
    SlowConnections(Vec<(u32, u64, SlowConsumer)>),
    /// To [`Inquiry::Publishers`]: each with group and number of its session; the client identifier is still missing.
    Publishers(Vec<(u32, u64, Publisher)>),
    /// To [`Inquiry::RetainedUsage`]: beginnings of topics with messages and bytes; whether all was looked at.
    RetainedUsage(Vec<(String, u64, u64)>, bool),
    /// To [`Inquiry::ClientIds`], in the same order; absent for sessions that are gone.
    ClientIds(Vec<Option<String>>),
    /// To [`Inquiry::Ages`], in the same order, in milliseconds; absent when not known.
    Ages(Vec<Option<u64>>),
    /// To [`Inquiry::Explain`].
    Explanation(Box<SessionExplanation>),
    /// To [`Inquiry::Owner`]; absent when there is no such session.
    Owner(Option<SessionHolder>),
    /// To [`Inquiry::Ends`], newest first; and why the node takes no messages of clients in, if so.
    Ends(Vec<EndSeen>, Option<String>),
    /// To [`Inquiry::Close`]: whether there was such a connection.
    Closed(bool),
    /// To [`Inquiry::TokenSecrets`]: their fingerprints.
    TokenSecrets(Vec<String>),
    /// To [`Inquiry::Flows`].
    Flows(FlowsSeen),
    /// To [`Inquiry::Refusals`].
    Refusals(Report),
    /// To [`Inquiry::LastUses`]: the id of each credential that was used, and the time in seconds since 1970.
    LastUses(Vec<(String, u64)>),
    /// To [`Inquiry::SessionsOf`].
    SessionsOf(Rows<OwnedSession, String>),
    /// The node has no replica of the group, or does not lead it.
    NotHere,
    /// The node does not answer in time.
    Busy,
    /// The node does not know this inquiry, or cannot read it: it runs another version.
    Unknown,
}

/// Rows of a list, complete up to `resume`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Rows<T, K> {
    /// In order.
    pub rows: Vec<T>,
    /// There may be more after this; absent at the end.
    pub resume: Option<K>,
}

/// A subscription, or the connection that knows those of a transient session.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SubscriptionFound {
    /// Client identifier.
    pub client_id: String,
    /// Node, incarnation and number of the connection.
    pub owner: Option<(u64, u64, u64)>,
    /// Absent for a transient session.
    pub terms: Option<SubscriptionTerms>,
}

/// A subscription without its client.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SubscriptionTerms {
    /// Topic filter.
    pub filter: String,
    /// Granted QoS.
    pub qos: u8,
    /// No Local.
    pub no_local: bool,
    /// Retain As Published.
    pub retain_as_published: bool,
    /// Retain Handling, when known.
    pub retain_handling: Option<u8>,
    /// Subscription identifier.
    pub identifier: Option<u32>,
}

/// What a node knows of flows.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct FlowsSeen {
    /// For each flow, and each `NAME/dead`, whose partition it leads, the session; `None` if the partition has none.
    pub sessions: BTreeMap<String, Option<FlowSession>>,
    /// What workers have told it.
    pub heard: BTreeMap<String, Heard>,
    /// Why a template has failed on an event there lately, by flow.
    pub template_faults: BTreeMap<String, String>,
    /// Why the node takes no events.
    pub shortage: Option<String>,
}

/// A flow's session.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct FlowSession {
    /// The last entry that the replica has applied.
    pub applied: u64,
    /// The node of its worker's connection.
    pub worker_at: Option<u64>,
    /// Whether it has subscriptions. Without any, its backlog only shrinks.
    pub is_subscribed: bool,
    /// What waits for it.
    pub backlog: FlowBacklog,
}

/// Who holds a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionHolder {
    /// Node, incarnation and number of its connection; absent while it has none.
    pub owner: Option<(u64, u64, u64)>,
}

/// By what the sessions of an inquiry are chosen.
pub(crate) fn order_of(inquiry: &Inquiry) -> BacklogOrder {
    match inquiry {
        Inquiry::Queues { by_bytes: true, .. } => BacklogOrder::QueuedBytes,
        Inquiry::Queues { .. } => BacklogOrder::Queued,
        _ => BacklogOrder::Unacknowledged,
    }
}
