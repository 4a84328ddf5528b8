//! The receivers of one topic, and what each of them gets.
//!
//! Owns: [`RouteMatch`], and how the overlapping subscriptions of a connection combine. Does not: find them; see `routing`.
//! Spec: MQTT 5, 3.3.4, 3.8.3.1.

use std::sync::Arc;

use quorate_codec::QoS;
use quorate_state::{ConnId, GroupId, Message, NodeId, PublishTarget};

use super::{Draw, LocalSubscription, Routing, ShareMatch, retained_partition, shares};
use crate::edge::{DirectDelivery, DirectMessage};
use crate::peer::PeerMessage;

/// The partitions that a message goes to, when durable subscriptions of `fan_out` match it: of `partitions` in all, one
/// holds the retained message of the topic.
fn publish_targets(message: &Message, fan_out: &[GroupId], partitions: u32) -> Vec<PublishTarget> {
    let target = |group: &GroupId| PublishTarget { group: *group, store_retained: false, fan_out: true };
    let mut targets: Vec<PublishTarget> = fan_out.iter().map(target).collect();
    if message.retain {
        let group = retained_partition(message.topic.as_str(), partitions);
        match targets.iter_mut().find(|target| target.group == group) {
            Some(target) => target.store_retained = true,
            None => targets.push(PublishTarget { group, store_retained: true, fan_out: false }),
        }
    }
    targets
}

/// Who receives messages of one topic, at one version of the routes.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct RouteMatch {
    /// Version of the routes this answer belongs to.
    pub version: u64,
    /// Partitions with durable subscriptions of QoS 1 or 2, or share groups, that match, ordered.
    pub partitions: Vec<GroupId>,
    /// Other nodes with connections that take messages of every QoS directly, ordered.
    pub nodes: Vec<NodeId>,
    /// Further nodes, with connections that take messages of QoS 0 directly and no others, ordered.
    pub nodes_qos0: Vec<NodeId>,
    /// Connections of this node with a matching subscription, ordered.
    pub local: Vec<LocalMatch>,
    /// Share groups that match, in the order of their texts.
    pub shares: Vec<ShareMatch>,
}

impl RouteMatch {
    /// The partitions that this message goes to.
    #[must_use]
    pub fn targets(&self, message: &Message, partitions: u32) -> Vec<PublishTarget> {
        // Durable subscriptions take messages of QoS 0 directly.
        let fan_out = if message.qos == QoS::AtMostOnce { &[] } else { &self.partitions[..] };
        publish_targets(message, fan_out, partitions)
    }

    /// Whether anyone is to receive a message of this QoS directly.
    #[must_use]
    pub fn has_direct(&self, qos: QoS) -> bool {
        let shared = || self.shares.iter().any(|share| share.is_direct(qos));
        self.other_nodes(qos).next().is_some() || !self.local.is_empty() || shared()
    }

    /// Other nodes that are to have a message of this QoS. One that goes to partitions is not sent to the nodes of their
    /// sessions as well: it would arrive after the partition's copy, and be a second one if the client has lowered its
    /// subscription to QoS 0 by then.
    fn other_nodes(&self, qos: QoS) -> impl Iterator<Item = NodeId> {
        let lowest = if qos == QoS::AtMostOnce { &self.nodes_qos0[..] } else { &[] };
        self.nodes.iter().chain(lowest).copied()
    }

    /// The connections and share groups in it, which decide its size.
    pub(super) fn receivers(&self) -> usize {
        self.local.len() + self.shares.len()
    }

    /// Whether there is no receiver at all of a message of QoS 1 or 2.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.partitions.is_empty() && !self.has_direct(QoS::AtLeastOnce)
    }

    /// Hands a message to all who receive it directly: connections of this node, other nodes, and of each share group
    /// the present member that the draw chooses. Returns how many groups have lost their last such member since the match.
    pub fn hand_over(
        &self,
        routing: &Routing,
        message: Arc<DirectMessage>,
        draw: Draw,
        direct: &mut Vec<(ConnId, DirectDelivery)>,
        forwards: &mut Vec<(NodeId, PeerMessage)>,
    ) -> u64 {
        let nodes = self.other_nodes(message.message.qos);
        forwards.extend(nodes.map(|node| (node, PeerMessage::Forward(Arc::clone(&message)))));
        let shared = (!self.shares.is_empty()).then(|| Arc::clone(&message));
        deliver(&self.local, message, direct);
        shared.map_or(0, |message| {
            shares::dispatch(&routing.share_members, &self.shares, &message, draw, direct, forwards)
        })
    }
}

/// The direct deliveries of a message to connections of this node, in order of the connections; not those by shares.
pub(super) fn deliver(
    local: &[LocalMatch],
    message: Arc<DirectMessage>,
    out: &mut Vec<(ConnId, DirectDelivery)>,
) {
    let Message { publisher, qos, .. } = message.message;
    let mut all =
        local.iter().filter_map(|matched| Some((matched.conn, matched.granted_directly(publisher, qos)?)));
    // The last one takes the caller's reference: counting references is a tenth of a direct message's cost.
    let Some((last_conn, last)) = all.next_back() else { return };
    out.extend(all.map(|(conn, granted)| (conn, granted.delivery(Arc::clone(&message)))));
    out.push((last_conn, last.delivery(message)));
}

/// One connection of this node with all of its subscriptions that match a topic, taken together.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct LocalMatch {
    /// The connection.
    pub(super) conn: ConnId,
    /// Hash of its client identifier.
    client: u64,
    /// Whether its session is durable.
    durable: bool,
    /// For messages of other clients.
    others: Granted,
    /// For messages of the client itself.
    own: Own,
}

/// What overlapping subscriptions grant together: [MQTT-3.3.4-2] the highest QoS, [MQTT-3.3.4-4] all identifiers.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Granted {
    qos: QoS,
    retain_as_published: bool,
    identifiers: Vec<u32>,
    /// What the subscriptions of QoS 0 alone grant, when higher ones match too and it has identifiers. The partition
    /// of a durable session does not know these subscriptions, so their identifiers go out with a further copy
    /// [MQTT-3.3.4-5].
    further: Option<Box<Granted>>,
}

/// What No Local leaves of the match for the client's own messages [MQTT-3.8.3-3].
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Own {
    /// No subscription has No Local.
    AsOthers,
    /// All have it.
    Nothing,
    /// Some have it; this is what the rest grants.
    Less(Box<Granted>),
}

impl LocalMatch {
    /// The connection.
    #[must_use]
    pub fn conn(&self) -> ConnId {
        self.conn
    }

    /// `subscriptions` are those of one connection that match.
    pub(super) fn combine(subscriptions: &[LocalSubscription]) -> Option<LocalMatch> {
        let first = subscriptions.first()?;
        let others = Granted::of(subscriptions.iter())?;
        let own = if subscriptions.iter().any(|subscription| subscription.no_local) {
            let rest = subscriptions.iter().filter(|subscription| !subscription.no_local);
            Granted::of(rest).map_or(Own::Nothing, |granted| Own::Less(Box::new(granted)))
        } else {
            Own::AsOthers
        };
        Some(LocalMatch { conn: first.conn, client: first.client, durable: first.durable, others, own })
    }

    /// As [`LocalMatch::granted_to`], without what its partition delivers.
    fn granted_directly(&self, publisher: u64, qos: QoS) -> Option<&Granted> {
        let granted = self.granted_to(publisher)?;
        // The session's partition knows nothing of what `further` adds.
        if self.durable && granted.qos.min(qos) != QoS::AtMostOnce {
            granted.further.as_deref()
        } else {
            Some(granted)
        }
    }

    /// What the connection is to receive of a message by `publisher`.
    fn granted_to(&self, publisher: u64) -> Option<&Granted> {
        if publisher != self.client {
            return Some(&self.others);
        }
        match &self.own {
            Own::AsOthers => Some(&self.others),
            Own::Nothing => None,
            Own::Less(granted) => Some(granted),
        }
    }
}

impl Granted {
    pub(super) fn by(only: &LocalSubscription) -> Granted {
        let LocalSubscription { qos, retain_as_published, identifier, .. } = *only;
        Granted { qos, retain_as_published, identifiers: Vec::from_iter(identifier), further: None }
    }

    fn of<'a>(subscriptions: impl Iterator<Item = &'a LocalSubscription> + Clone) -> Option<Granted> {
        let lowest = |subscription: &&LocalSubscription| subscription.qos == QoS::AtMostOnce;
        let mut all = Granted::sum(subscriptions.clone())?;
        if all.qos != QoS::AtMostOnce {
            let further = Granted::sum(subscriptions.filter(lowest));
            all.further = further.filter(|further| !further.identifiers.is_empty()).map(Box::new);
        }
        Some(all)
    }

    pub(super) fn delivery(&self, message: Arc<DirectMessage>) -> DirectDelivery {
        DirectDelivery {
            qos: self.qos.min(message.message.qos),
            retain: message.message.retain && self.retain_as_published,
            identifiers: self.identifiers.clone(),
            message,
            is_compact: false,
        }
    }

    /// `None` for no subscriptions.
    fn sum<'a>(subscriptions: impl Iterator<Item = &'a LocalSubscription>) -> Option<Granted> {
        let mut granted: Option<Granted> = None;
        for subscription in subscriptions {
            let sum = granted.get_or_insert(Granted {
                qos: QoS::AtMostOnce,
                retain_as_published: false,
                identifiers: Vec::new(),
                further: None,
            });
            sum.qos = sum.qos.max(subscription.qos);
            sum.retain_as_published |= subscription.retain_as_published;
            sum.identifiers.extend(subscription.identifier);
        }
        granted
    }
}
