//! Retained messages that are routed, and not stored or not handed over yet.
//!
//! Owns: a token for each, which travels with the message and is dropped with it, wherever that happens.
//! Does not: wait; see `node/retained_flush`.
//! Invariants: a token is taken together with the routes, so a cut after a change of the routes has every message that was routed before it.
//! Limits: a cut is no longer than the number of those messages. See: docs/decisions/0082-retained-messages-are-flushed.md.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use quorate_state::{GroupId, Incarnation};

/// Lives until a retained message is stored in this partition and handed to its direct receivers, or refused or given up.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PendingRetain(Arc<GroupId>);

impl PendingRetain {
    /// The partition of the message's topic.
    #[must_use]
    pub fn group(&self) -> GroupId {
        *self.0
    }
}

/// The retained messages that were pending on a node at one moment.
#[derive(Clone, Default, Debug)]
pub struct RetainCut {
    tokens: Vec<Weak<GroupId>>,
    /// All that the node had routed until then.
    routed: u64,
}

/// A node had no retained message underway. If two of its lulls are equal, it had none in between either.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Lull {
    /// The count begins anew with each process.
    pub incarnation: Incarnation,
    /// The retained messages that it had routed.
    pub routed: u64,
}

impl RetainCut {
    /// Whether one of them is still on its way to one of these partitions.
    pub(crate) fn is_pending(&self, groups: &[GroupId]) -> bool {
        self.tokens.iter().filter_map(Weak::upgrade).any(|group| groups.contains(&group))
    }

    /// The lull of that moment, if there was one.
    pub(crate) fn lull(&self, incarnation: Incarnation) -> Option<Lull> {
        self.tokens.is_empty().then_some(Lull { incarnation, routed: self.routed })
    }
}

/// Gives out the tokens of one node.
#[derive(Default, Debug)]
pub(crate) struct PendingRetains {
    /// A partition's messages since the last cut share one token.
    open: BTreeMap<GroupId, Weak<GroupId>>,
    /// The tokens of the last cut.
    earlier: Vec<Weak<GroupId>>,
    routed: u64,
}

impl PendingRetains {
    pub(crate) fn begin(&mut self, group: GroupId) -> PendingRetain {
        self.routed += 1;
        let open = self.open.entry(group).or_default();
        PendingRetain(open.upgrade().unwrap_or_else(|| {
            let token = Arc::new(group);
            *open = Arc::downgrade(&token);
            token
        }))
    }

    pub(crate) fn cut(&mut self) -> RetainCut {
        self.earlier.extend(std::mem::take(&mut self.open).into_values());
        self.earlier.retain(|token| token.strong_count() > 0);
        RetainCut { tokens: self.earlier.clone(), routed: self.routed }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: GroupId = GroupId(1);
    const B: GroupId = GroupId(2);

    #[test]
    fn cut_has_all_earlier_messages_and_no_later_one() {
        let mut retains = PendingRetains::default();
        let (first, second) = (retains.begin(A), retains.begin(A));
        let early = retains.cut();
        let third = retains.begin(A);
        let late = retains.cut();
        let _fourth = retains.begin(A);
        drop((first, third));
        assert_eq!(
            [early.is_pending(&[A]), late.is_pending(&[A]), late.is_pending(&[B])],
            [true, true, false]
        );
        drop(second);
        assert_eq!([early.is_pending(&[A]), late.is_pending(&[A])], [false, false]);
        assert_eq!(retains.cut().tokens.len(), 1, "stored messages are forgotten");
    }
}
