//! Roles: named sets of rules and quotas.
//!
//! Owns: a role as operators define it, and its index. Does not: know who holds a role.
//! Invariants: an indexed role never changes, so connections share it; a change of the definition makes a new one.
//! Limits: `RULES_PER_ROLE_MAX`.

use std::collections::BTreeSet;
use std::num::NonZeroU64;

use crate::client_binding::ClientBinding;
use crate::name::Name;
use crate::pattern::Level;
use crate::pattern_tree::{PatternTree, Placeholders, Relation};
use crate::rule::{Action, Rule};

/// The rights and quotas that a grant confers.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Role {
    /// The rules. They have no order.
    pub rules: BTreeSet<Rule>,
    /// Grants every unshared subscription, as Mosquitto does. The rules still decide each delivery.
    pub wide: bool,
    /// Restricts the client identifiers of its holders.
    pub client_id: Option<ClientBinding>,
    /// Bounds for each holder.
    pub quota: Quota,
}

/// Bounds on one client; `None` sets no bound.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Quota {
    /// Messages published per second and connection.
    pub messages_per_s: Option<NonZeroU64>,
    /// Payload bytes published per second and connection.
    pub bytes_per_s: Option<NonZeroU64>,
    /// Connections of one user to one node.
    pub connections: Option<NonZeroU64>,
    /// Subscriptions of one session.
    pub subscriptions: Option<NonZeroU64>,
}

impl Quota {
    /// The lower value of each bound.
    pub(crate) fn strictest(self, other: Quota) -> Quota {
        let lower = |ours: Option<NonZeroU64>, theirs| ours.into_iter().chain(theirs).min();
        Quota {
            messages_per_s: lower(self.messages_per_s, other.messages_per_s),
            bytes_per_s: lower(self.bytes_per_s, other.bytes_per_s),
            connections: lower(self.connections, other.connections),
            subscriptions: lower(self.subscriptions, other.subscriptions),
        }
    }
}

/// A role, ready for decisions.
#[derive(Debug)]
pub(crate) struct IndexedRole {
    pub(crate) name: Name,
    pub(crate) wide: bool,
    pub(crate) client_id: Option<ClientBinding>,
    pub(crate) quota: Quota,
    /// Whether a rule contains `%u`.
    pub(crate) uses_user: bool,
    /// Whether a rule contains `%c`.
    pub(crate) uses_client: bool,
    /// Sorted, so deny rules come first. The trees hold positions in it.
    rules: Box<[Rule]>,
    publish: PatternTree<usize>,
    subscribe: PatternTree<usize>,
}

impl IndexedRole {
    pub(crate) fn new(name: Name, role: Role) -> IndexedRole {
        let Role { rules, wide, client_id, quota } = role;
        let rules: Box<[Rule]> = rules.into_iter().collect();
        let mut by_pattern: Vec<(usize, &Rule)> = rules.iter().enumerate().collect();
        by_pattern.sort_by_key(|(_, rule)| &rule.pattern);
        let (mut publish, mut subscribe) = (PatternTree::default(), PatternTree::default());
        for (position, rule) in by_pattern {
            match rule.action {
                Action::Publish => publish.insert(&rule.pattern, position),
                Action::Subscribe => subscribe.insert(&rule.pattern, position),
            }
        }
        let uses = |level| rules.iter().any(|rule| rule.pattern.levels().contains(&level));
        let (uses_user, uses_client) = (uses(Level::User), uses(Level::Client));
        IndexedRole { name, wide, client_id, quota, uses_user, uses_client, rules, publish, subscribe }
    }

    /// The role as it was defined.
    pub(crate) fn definition(&self) -> Role {
        let rules = self.rules.iter().cloned().collect();
        Role { rules, wide: self.wide, client_id: self.client_id.clone(), quota: self.quota }
    }

    /// A rule with this relation to the filter: a deny rule if there is one, and always the same one.
    pub(crate) fn prevailing(
        &self,
        action: Action,
        relation: Relation,
        filter: &str,
        placeholders: Placeholders<'_>,
    ) -> Option<&Rule> {
        let tree = match action {
            Action::Publish => &self.publish,
            Action::Subscribe => &self.subscribe,
        };
        let mut first = usize::MAX;
        tree.search(relation, filter, placeholders, &mut |position| first = first.min(*position));
        self.rules.get(first)
    }
}
