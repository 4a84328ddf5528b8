//! The subscriptions of one session.
//!
//! Owns: the map, and its encoded list while the map is unchanged. Does not: match topics; the partition's trie does.
//! Invariants: borrowing the map mutably drops the list, so the list is never stale; it plays no part in equality.
//! Limits: `KEPT_LIST_FILTERS_MIN`. See: docs/decisions/0070-resumed-subscriptions.md.

use std::collections::BTreeMap;
use std::ops::{Bound, Deref, DerefMut};

use quorate_codec::{QoS, SubscriptionOptions, TopicFilter};

use crate::limits::KEPT_LIST_FILTERS_MIN;
use crate::subscription_list::SubscriptionList;

/// A subscription in a session.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) struct Subscription {
    pub(crate) options: SubscriptionOptions,
    pub(crate) identifier: Option<u32>,
}

impl Subscription {
    /// Whether its partition gets the messages for it: those of QoS 0 the connection's node gets, and those of shared
    /// subscriptions the partition of the share group.
    pub(crate) fn is_fed_here(&self, filter: &TopicFilter) -> bool {
        self.options.qos != QoS::AtMostOnce && !filter.is_shared()
    }
}

/// Subscriptions by filter.
#[derive(Clone, Default, Debug)]
pub(crate) struct Subscriptions {
    by_filter: BTreeMap<TopicFilter, Subscription>,
    /// What the last CONNECT got, or empty.
    kept: SubscriptionList,
}

impl Subscriptions {
    /// The shared ones. They are neighbours, so the others cost nothing.
    pub(crate) fn shared(&self) -> impl Iterator<Item = (&TopicFilter, &Subscription)> {
        let from_first = self.by_filter.range::<str, _>((Bound::Included("$share/"), Bound::Unbounded));
        from_first.take_while(|(filter, _)| filter.is_shared())
    }

    /// All of them, for a connection. Every replica applies each CONNECT, so a long list is encoded once and kept.
    pub(crate) fn list(&mut self) -> SubscriptionList {
        if !self.kept.is_empty() {
            return self.kept.clone();
        }
        let all = self.by_filter.iter().map(|(filter, one)| (filter, one.options, one.identifier));
        let list = SubscriptionList::new(all);
        if list.len() >= KEPT_LIST_FILTERS_MIN {
            self.kept = list.clone();
        }
        list
    }
}

impl Deref for Subscriptions {
    type Target = BTreeMap<TopicFilter, Subscription>;

    fn deref(&self) -> &Self::Target {
        &self.by_filter
    }
}

impl DerefMut for Subscriptions {
    fn deref_mut(&mut self) -> &mut Self::Target {
        self.kept = SubscriptionList::default();
        &mut self.by_filter
    }
}

impl PartialEq for Subscriptions {
    fn eq(&self, other: &Self) -> bool {
        self.by_filter == other.by_filter
    }
}

#[cfg(test)]
mod tests {
    use quorate_codec::{RetainHandling, Text};

    use super::*;

    fn filter(number: usize) -> TopicFilter {
        TopicFilter::new(Text::parse(&format!("plant/{number:04}")).unwrap()).unwrap()
    }

    fn subscriptions(count: usize) -> Subscriptions {
        let options = SubscriptionOptions {
            qos: QoS::AtLeastOnce,
            no_local: false,
            retain_as_published: false,
            retain_handling: RetainHandling::Always,
        };
        let mut all = Subscriptions::default();
        all.extend((0..count).map(|number| (filter(number), Subscription { options, identifier: None })));
        all
    }

    #[test]
    fn only_a_long_list_is_kept_and_it_does_not_affect_equality() {
        for (count, kept) in [(KEPT_LIST_FILTERS_MIN - 1, 0), (KEPT_LIST_FILTERS_MIN, KEPT_LIST_FILTERS_MIN)]
        {
            let mut all = subscriptions(count);
            assert_eq!((all.list().len(), all.kept.len()), (count, kept));
            assert_eq!(all, subscriptions(count));
        }
    }

    #[test]
    fn shared_subscriptions_are_found_between_their_neighbours() {
        let mut all = subscriptions(1);
        let subscription = all[&filter(0)];
        for text in ["#", "$SYS/#", "$share-a", "$share/a/#", "$share/b/x", "$share0"] {
            all.insert(TopicFilter::new(Text::parse(text).unwrap()).unwrap(), subscription);
        }
        assert!(all.shared().map(|(filter, _)| filter.as_str()).eq(["$share/a/#", "$share/b/x"]));
    }

    #[test]
    fn list_shows_every_change_since_it_was_kept() {
        let mut all = subscriptions(KEPT_LIST_FILTERS_MIN + 1);
        assert_eq!(all.list().iter().next().unwrap().filter, filter(0));
        all.remove(&filter(0));
        assert_eq!(all.list().iter().next().unwrap().filter, filter(1));
        all.get_mut(&filter(1)).unwrap().identifier = Some(7);
        assert_eq!(all.list().iter().next().unwrap().identifier, Some(7));
    }
}
