//! Shared subscriptions in the route table: which groups a topic matches, and which member receives a message from
//! memory.
//!
//! Owns: routes and local members per share group, [`ShareMatch`], [`Draw`]. Does not: replicate; a group with a member
//! of QoS 1 or 2 has a partition that spreads what is published with QoS 1 or 2.
//! Invariants: a group is known by its whole text, `$share/{name}/{filter}`, and matched by the filter in it; from
//! memory each matching group gives a message to one member, on one node; a member of QoS 1 or 2 has messages of QoS 1
//! and 2 from the partition alone, or it could have them twice while the group's route is new; groups come in the order
//! of their texts; a member is drawn from the table at hand-over, so no message costs a walk through its group.
//! Limits: as for other routes and subscriptions. Spec: MQTT 5, 4.8.2. See: docs/decisions/0017-share-groups.md.

use std::sync::Arc;

use quorate_codec::{QoS, TopicFilter};
use quorate_state::command::RouteTarget;
use quorate_state::topic_trie::TopicTrie;
use quorate_state::{ConnId, GroupId, NodeId, RouteTargets};

use super::LocalSubscription;
use super::route_match::Granted;
use crate::edge::{DirectDelivery, DirectMessage};
use crate::limits::SHARES_PER_FORWARD_MAX;
use crate::peer::PeerMessage;
pub(super) use members::Members;
use members::is_from_memory;

mod members;

/// Odd multiple of the golden ratio: draws that follow each other, and every second or third of them, fall evenly.
const STRIDE: u64 = 0x9E37_79B9_7F4A_7C15;

/// A number that decides who of several receives a message. Those of one publisher are spread evenly, so that every
/// member gets its share without a counter that connections would have to write to together.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Draw(pub u64);

impl Draw {
    /// The draw of the `nth` message of a publisher, which `seed` stands for.
    #[must_use]
    pub fn nth(seed: u64, nth: u64) -> Draw {
        Draw(seed.wrapping_add(nth.wrapping_mul(STRIDE)))
    }

    /// One of `count`, and the draw for a choice within it. `count` must not be 0.
    pub(super) fn pick(self, count: usize) -> (usize, Draw) {
        let product = u128::from(self.0) * count as u128;
        let [low, high] = [product & u128::from(u64::MAX), product >> 64];
        let chosen = usize::try_from(high).expect("the product's upper half is below the count");
        (chosen, Draw(u64::try_from(low).expect("a half of 128 bits has 64")))
    }

    fn choose<T>(self, all: &[T]) -> Option<&T> {
        if all.is_empty() { None } else { all.get(self.pick(all.len()).0) }
    }
}

/// Something of each share group, found by the topics that the group's filter matches.
#[derive(Debug)]
pub(super) struct ByShare<T> {
    /// By plain filter: the groups with that filter in the order of their texts, never empty, and what is stored of each.
    groups: TopicTrie<Vec<(TopicFilter, T)>>,
}

impl<T> Default for ByShare<T> {
    fn default() -> Self {
        ByShare { groups: TopicTrie::new() }
    }
}

impl<T: Default> ByShare<T> {
    /// What is stored of a group; empty and to be filled when there was nothing.
    pub(super) fn entry(&mut self, share: &TopicFilter) -> &mut T {
        let groups = self.groups.entry(plain(share), Vec::new);
        let at = match search(groups, share) {
            Ok(at) => at,
            Err(at) => {
                groups.insert(at, (share.clone(), T::default()));
                at
            }
        };
        &mut groups.get_mut(at).expect("found or inserted at this place").1
    }

    /// Lets `is_spent` change what is stored of a group, and forgets the group if it says so.
    pub(super) fn remove_if(&mut self, share: &TopicFilter, is_spent: impl FnOnce(&mut T) -> bool) {
        self.groups.remove_if(plain(share), |groups| {
            if let Ok(at) = search(groups, share)
                && groups.get_mut(at).is_some_and(|(_, stored)| is_spent(stored))
            {
                groups.remove(at);
            }
            groups.is_empty()
        });
    }
}

fn search<T>(groups: &[(TopicFilter, T)], share: &TopicFilter) -> Result<usize, usize> {
    groups.binary_search_by(|(other, _)| other.as_str().cmp(share.as_str()))
}

/// The filter within the text of a shared subscription [MQTT-4.8.2-1].
fn plain(share: &TopicFilter) -> &str {
    share.as_str().splitn(3, '/').nth(2).expect("the text of a shared subscription has a name and a filter")
}

/// A share group that matches a topic.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ShareMatch {
    /// Its whole text.
    pub share: TopicFilter,
    /// The partition that spreads messages of QoS 1 and 2 to the members; `None` when all members have QoS 0.
    pub partition: Option<GroupId>,
    /// Other nodes with members, ordered.
    nodes: Vec<NodeId>,
    /// The QoS of the first member on this node: 0 if any of them has that.
    here: Option<QoS>,
}

/// Who receives a message from memory.
enum Receiver<'a> {
    Member(&'a LocalSubscription),
    /// One of the members of that node, to be chosen there.
    Node(NodeId, Draw),
}

impl ShareMatch {
    /// Whether a message of this QoS goes to a member from memory, past any partition.
    #[must_use]
    pub fn is_direct(&self, qos: QoS) -> bool {
        let anybody = !self.nodes.is_empty() || self.here.is_some_and(|granted| is_from_memory(granted, qos));
        anybody && (qos == QoS::AtMostOnce || self.partition.is_none())
    }

    /// All nodes with members have the same chance: how many members another one has is not known here.
    fn receiver<'a>(&self, candidates: &'a [LocalSubscription], draw: Draw) -> Option<Receiver<'a>> {
        let here = usize::from(!candidates.is_empty());
        let count = self.nodes.len() + here;
        if count == 0 {
            return None;
        }
        let (chosen, rest) = draw.pick(count);
        match self.nodes.get(chosen) {
            Some(node) => Some(Receiver::Node(*node, rest)),
            None => rest.choose(candidates).map(Receiver::Member),
        }
    }
}

/// The groups that match `topic`, with their routes.
pub(super) fn matches(
    routes: &ByShare<RouteTargets>,
    members: &Members,
    topic: &str,
    me: NodeId,
) -> Vec<ShareMatch> {
    let mut found = Vec::new();
    routes.groups.match_topic(topic, |groups| {
        for (share, targets) in groups {
            let partition = targets.iter().find_map(|target| match target {
                RouteTarget::Partition(group) => Some(*group),
                RouteTarget::Node(_) | RouteTarget::NodeQos0(_) => None,
            });
            let nodes = targets.iter().filter_map(|target| match target {
                RouteTarget::Node(node) if *node != me => Some(*node),
                RouteTarget::Node(_) | RouteTarget::NodeQos0(_) | RouteTarget::Partition(_) => None,
            });
            found.push(ShareMatch { share: share.clone(), partition, nodes: nodes.collect(), here: None });
        }
    });
    found.sort_unstable_by(|left, right| left.share.as_str().cmp(right.share.as_str()));
    members.match_topic(topic, |share, qos| {
        let here = Some(qos);
        match found.binary_search_by(|known| known.share.as_str().cmp(share.as_str())) {
            Ok(at) => found.get_mut(at).expect("found at this place").here = here,
            Err(at) => found
                .insert(at, ShareMatch { share: share.clone(), partition: None, nodes: Vec::new(), here }),
        }
    });
    found
}

/// A member's other subscriptions have nothing to do with its share.
fn delivery(member: &LocalSubscription, message: &Arc<DirectMessage>) -> (ConnId, DirectDelivery) {
    (member.conn, Granted::by(member).delivery(Arc::clone(message)))
}

/// Gives a message to one member of each of these groups that has it from memory. Returns how many have no such member any more.
pub(super) fn dispatch(
    members: &Members,
    shares: &[ShareMatch],
    message: &Arc<DirectMessage>,
    draw: Draw,
    direct: &mut Vec<(ConnId, DirectDelivery)>,
    forwards: &mut Vec<(NodeId, PeerMessage)>,
) -> u64 {
    let mut deserted = 0;
    let mut elsewhere: Vec<(NodeId, Draw, TopicFilter)> = Vec::new();
    let qos = message.message.qos;
    for share in shares.iter().filter(|share| share.is_direct(qos)) {
        match share.receiver(members.candidates(&share.share, qos), draw) {
            Some(Receiver::Member(member)) => direct.push(delivery(member, message)),
            Some(Receiver::Node(node, draw)) => elsewhere.push((node, draw, share.share.clone())),
            None => deserted += 1,
        }
    }
    elsewhere.sort_by_key(|(node, draw, _)| (*node, draw.0));
    for group in elsewhere.chunk_by(|left, right| (left.0, left.1) == (right.0, right.1)) {
        for part in group.chunks(SHARES_PER_FORWARD_MAX) {
            let Some((node, draw, _)) = part.first() else { continue };
            let shares = part.iter().map(|(_, _, share)| share.clone()).collect();
            let message = Arc::clone(message);
            forwards.push((*node, PeerMessage::ForwardShared { draw: *draw, shares, message }));
        }
    }
    deserted
}

/// Copies of a forwarded message that no member received.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ShareDrops {
    /// The chosen member is still fenced from the sender.
    pub early: u64,
    /// The group's last member here left, or raised its QoS, while the message was underway.
    pub deserted: u64,
}

/// Gives a message to one local member of each of these groups. Returns how many have none that may have it from memory.
pub(super) fn deliver(
    members: &Members,
    message: &Arc<DirectMessage>,
    shares: &[TopicFilter],
    draw: Draw,
    out: &mut Vec<(ConnId, DirectDelivery)>,
) -> u64 {
    let mut deserted = 0;
    for share in shares {
        match draw.choose(members.candidates(share, message.message.qos)) {
            Some(member) => out.push(delivery(member, message)),
            None => deserted += 1,
        }
    }
    deserted
}
