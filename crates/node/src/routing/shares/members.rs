//! The members of share groups that are connections of this node.
//!
//! Owns: their lists. Does not: choose among them. Invariants: no list is empty, and each is in the order of [`rank`].

use std::collections::BTreeMap;

use quorate_codec::{QoS, TopicFilter};
use quorate_state::ConnId;

use super::ByShare;
use crate::routing::LocalSubscription;

#[derive(Debug, Default)]
pub(in crate::routing) struct Members {
    /// By the group's whole text, which each message looks up.
    lists: BTreeMap<TopicFilter, Vec<LocalSubscription>>,
    /// The same groups, to match topics.
    index: ByShare<()>,
}

impl Members {
    /// Adds a member; returns the subscription that its connection had in this group.
    pub(in crate::routing) fn join(
        &mut self,
        share: &TopicFilter,
        new: LocalSubscription,
    ) -> Option<LocalSubscription> {
        self.index.entry(share);
        let members = self.lists.entry(share.clone()).or_default();
        let old = place_of(members, new.conn).map(|at| members.remove(at));
        members.insert(members.partition_point(|other| rank(other) < rank(&new)), new);
        old
    }

    pub(in crate::routing) fn leave(
        &mut self,
        share: &TopicFilter,
        conn: ConnId,
    ) -> Option<LocalSubscription> {
        let members = self.lists.get_mut(share)?;
        let left = members.remove(place_of(members, conn)?);
        if members.is_empty() {
            self.lists.remove(share);
            self.index.remove_if(share, |()| true);
        }
        Some(left)
    }

    pub(in crate::routing) fn member(&self, share: &TopicFilter, conn: ConnId) -> Option<&LocalSubscription> {
        let members = self.lists.get(share)?;
        members.get(place_of(members, conn)?)
    }

    /// The members that may have a message of this QoS from memory.
    pub(super) fn candidates(&self, share: &TopicFilter, qos: QoS) -> &[LocalSubscription] {
        let members = self.lists.get(share).map_or(&[][..], Vec::as_slice);
        members.split_at(members.partition_point(|member| is_from_memory(member.qos, qos))).0
    }

    /// Calls `visit` for each group that matches, with the QoS of its first member.
    pub(super) fn match_topic(&self, topic: &str, mut visit: impl FnMut(&TopicFilter, QoS)) {
        self.index.groups.match_topic(topic, |groups| {
            for (share, _) in groups {
                let first = self.lists.get(share).and_then(|members| members.first());
                visit(share, first.expect("a group is indexed while it has members").qos);
            }
        });
    }
}

/// Members of QoS 0 come first.
fn rank(member: &LocalSubscription) -> (bool, ConnId) {
    (member.qos != QoS::AtMostOnce, member.conn)
}

fn place_of(members: &[LocalSubscription], conn: ConnId) -> Option<usize> {
    [false, true]
        .into_iter()
        .find_map(|is_higher| members.binary_search_by_key(&(is_higher, conn), rank).ok())
}

/// Whether a member may have a message past its group's partition.
pub(super) fn is_from_memory(granted: QoS, published: QoS) -> bool {
    granted.min(published) == QoS::AtMostOnce
}
