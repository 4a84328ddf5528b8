//! The subscriptions of closed connections on their way out of the routing table.
//!
//! Owns: those that are still indexed. Does not: set the pace; the shell sweeps once in a tick.
//! Invariants: none of them matches, and none is shared. Each new subscription removes one, so the table never holds more than were in use together.
//! Limits: `DEPARTED_AT_ONCE_MAX`, `DEPARTED_PER_TICK_MAX`. See: docs/decisions/0074-routes-end-in-steps.md.

use std::collections::BTreeMap;

use quorate_codec::TopicFilter;
use quorate_state::ConnId;

use super::{LocalSubscription, Routing};
use crate::limits::{DEPARTED_AT_ONCE_MAX, DEPARTED_PER_TICK_MAX};

#[derive(Debug, Default)]
pub(super) struct Departed {
    /// No list is empty.
    filters: BTreeMap<ConnId, Vec<TopicFilter>>,
    /// A connection with many filters has closed, and no sweep has come to its end since. Further ones wait.
    is_busy: bool,
}

impl Departed {
    pub(super) fn leave_out(&self, found: &mut Vec<LocalSubscription>) {
        if !self.filters.is_empty() {
            found.retain(|subscription| !self.filters.contains_key(&subscription.conn));
        }
    }

    fn pop(&mut self) -> Option<(ConnId, TopicFilter)> {
        let mut first = self.filters.first_entry()?;
        let next = (*first.key(), first.get_mut().pop()?);
        if first.get().is_empty() {
            first.remove();
        }
        Some(next)
    }
}

impl Routing {
    /// Whether [`Routing::sweep`] would change anything.
    #[must_use]
    pub fn needs_sweep(&self) -> bool {
        self.departed.is_busy
    }

    /// Frees some subscriptions of closed connections. No answer changes.
    pub fn sweep(&mut self) {
        self.remove_departed(DEPARTED_PER_TICK_MAX);
        self.departed.is_busy = !self.departed.filters.is_empty();
    }

    /// Ends the indexed subscriptions of a connection; returns whether it had any.
    pub(super) fn remove_connection(&mut self, conn: ConnId) -> bool {
        let Some(filters) = self.filters.remove(&conn) else { return false };
        let waits =
            filters.len() > DEPARTED_AT_ONCE_MAX && std::mem::replace(&mut self.departed.is_busy, true);
        let mut later = Vec::with_capacity(if waits { filters.len() } else { 0 });
        for filter in filters {
            if waits && !filter.is_shared() {
                later.push(filter);
            } else {
                self.remove_subscriber(conn, &filter);
            }
        }
        if !later.is_empty() {
            self.departed.filters.insert(conn, later);
        }
        true
    }

    pub(super) fn remove_departed(&mut self, count: usize) {
        for _ in 0..count {
            let Some((conn, filter)) = self.departed.pop() else { return };
            self.remove_subscriber(conn, &filter);
        }
    }
}
