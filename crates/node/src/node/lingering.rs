//! Filters of closed connections that still count for their routes of QoS 0.
//!
//! Owns: until when they do, and whose they were. Does not: count or withdraw routes; see `local_routes`.
//! Invariants: each filter that was put in comes out once, when it is due or when its client claims it.

use core::time::Duration;
use std::collections::BTreeMap;

use quorate_codec::TopicFilter;
use quorate_state::ConnId;

/// When the filters of a connection are due.
type Due = (Duration, ConnId);

#[derive(Debug, Default)]
pub(super) struct Lingering {
    /// The hash of each connection's client identifier, and its filters: sorted, and at least one.
    left: BTreeMap<Due, (u64, Vec<TopicFilter>)>,
    /// The last of these for each client.
    latest: BTreeMap<u64, Due>,
    filters: usize,
}

impl Lingering {
    pub(super) fn len(&self) -> usize {
        self.filters
    }

    /// Takes the sorted filters of a client's connection.
    pub(super) fn push(&mut self, due: Due, client: u64, filters: Vec<TopicFilter>) {
        if !filters.is_empty() {
            self.filters += filters.len();
            self.left.insert(due, (client, filters));
            self.latest.insert(client, due);
        }
    }

    /// Takes out those of the sorted `wanted` filters that the client's last connection has left; returns the other wanted ones.
    pub(super) fn claim<'a>(
        &mut self,
        client: u64,
        wanted: impl Iterator<Item = &'a TopicFilter>,
    ) -> Vec<&'a TopicFilter> {
        let last = self.latest.remove(&client).and_then(|due| self.left.remove_entry(&due));
        let Some((due, (_, left))) = last else { return wanted.collect() };
        self.filters -= left.len();
        let mut left = left.into_iter().peekable();
        let (mut unclaimed, mut missing) = (Vec::new(), Vec::new());
        for filter in wanted {
            unclaimed.extend(std::iter::from_fn(|| left.next_if(|old| old < filter)));
            if left.next_if_eq(filter).is_none() {
                missing.push(filter);
            }
        }
        unclaimed.extend(left);
        self.push(due, client, unclaimed);
        missing
    }

    /// A filter whose time is over.
    pub(super) fn pop_due(&mut self, now: Duration) -> Option<TopicFilter> {
        let mut first = self.left.first_entry().filter(|first| first.key().0 <= now)?;
        let (_, filters) = first.get_mut();
        let filter = filters.pop();
        self.filters -= 1;
        if filters.is_empty() {
            let (due, (client, _)) = first.remove_entry();
            if self.latest.get(&client) == Some(&due) {
                self.latest.remove(&client);
            }
        }
        filter
    }
}

#[cfg(test)]
mod tests {
    use quorate_codec::Text;

    use super::*;

    fn filters(names: &str) -> Vec<TopicFilter> {
        names.split(' ').map(|name| TopicFilter::new(Text::parse(name).unwrap()).unwrap()).collect()
    }

    fn due(seconds: u64) -> Due {
        (Duration::from_secs(seconds), ConnId(seconds))
    }

    fn all_due(lingering: &mut Lingering, seconds: u64) -> Vec<TopicFilter> {
        let mut all: Vec<_> =
            std::iter::from_fn(|| lingering.pop_due(Duration::from_secs(seconds))).collect();
        all.sort();
        all
    }

    #[test]
    fn client_claims_its_own_filters_and_the_rest_stays_until_it_is_due() {
        let mut lingering = Lingering::default();
        lingering.push(due(5), 1, filters("a b d f"));
        lingering.push(due(6), 2, filters("c"));
        assert_eq!(lingering.claim(1, filters("b c d e").iter()), Vec::from_iter(&filters("c e")));
        assert_eq!((lingering.len(), all_due(&mut lingering, 4)), (3, vec![]));
        assert_eq!(all_due(&mut lingering, 5), filters("a f"));
        assert_eq!(all_due(&mut lingering, 6), filters("c"));
        assert_eq!((lingering.len(), lingering.left.len(), lingering.latest.len()), (0, 0, 0));
    }

    #[test]
    fn end_of_an_earlier_connections_filters_leaves_the_later_ones_to_be_claimed_once() {
        let mut lingering = Lingering::default();
        lingering.push(due(5), 1, filters("a"));
        lingering.push(due(6), 1, filters("a b"));
        assert_eq!(all_due(&mut lingering, 5), filters("a"));
        assert_eq!(lingering.claim(1, filters("a b").iter()).len(), 0);
        assert_eq!(lingering.claim(1, filters("a b").iter()).len(), 2);
        assert_eq!(all_due(&mut lingering, 6), []);
    }
}
