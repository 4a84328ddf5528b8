//! The subscriptions of a resumed session on their way into the routing table.
//!
//! Owns: those that are not indexed yet. Does not: set the pace; the connection asks for each step.
//! Invariants: a subscription is either indexed or here, and matches alike in both places; none here is shared or transient.
//! Limits: `RESUMED_AT_ONCE_MAX`, `UNINDEXED_SESSIONS_MAX`. See: docs/decisions/0070-resumed-subscriptions.md.

use quorate_state::command::SubscribeFilter;
use quorate_state::{ConnId, SubscriptionList};

use super::{LocalSubscription, OwnSubscription, Routing};
use crate::limits::{RESUMED_AT_ONCE_MAX, UNINDEXED_SESSIONS_MAX};

/// The end of a connection's list, from `first` on.
#[derive(Debug)]
pub(super) struct Unindexed {
    conn: ConnId,
    client: u64,
    durable: bool,
    list: SubscriptionList,
    first: usize,
}

impl Unindexed {
    pub(super) fn len(&self) -> usize {
        self.list.len() - self.first
    }

    pub(super) fn subscriptions(&self) -> impl Iterator<Item = OwnSubscription> {
        self.list.range(self.first..self.list.len()).map(|one| self.local(&one).own(one.filter))
    }

    pub(super) fn match_topic(&self, topic: &str, found: &mut Vec<LocalSubscription>) {
        self.list.match_topic(self.first, topic, |one| found.push(self.local(&one)));
    }

    fn local(&self, subscription: &SubscribeFilter) -> LocalSubscription {
        LocalSubscription::new(self.conn, subscription, self.client, self.durable)
    }
}

impl Routing {
    /// Puts the subscriptions of a connection in force.
    pub(super) fn resume(&mut self, conn: ConnId, list: SubscriptionList, client: u64, durable: bool) {
        let is_large = list.len() > RESUMED_AT_ONCE_MAX;
        let may_wait = is_large && durable && self.unindexed.len() < UNINDEXED_SESSIONS_MAX;
        let count = if may_wait { list.shared().end } else { list.len() };
        self.unindexed.insert(conn, Unindexed { conn, client, durable, list, first: 0 });
        self.index(conn, count);
    }

    /// Indexes up to `count` more of them.
    pub(super) fn index(&mut self, conn: ConnId, count: usize) {
        let Some(mut rest) = self.unindexed.remove(&conn) else { return };
        let end = rest.first + count.min(rest.len());
        for subscription in rest.list.range(rest.first..end) {
            self.add_local(conn, &subscription, rest.client, rest.durable);
            self.filters.entry(conn).or_default().insert(subscription.filter);
        }
        rest.first = end;
        if rest.len() > 0 {
            self.unindexed.insert(conn, rest);
        }
    }
}
