//! The rights of one connection, and the decisions that follow from them.
//!
//! Owns: how the rules of several roles combine. Does not: follow changes of the policy; its holder asks for new rights
//! after each change and at [`Rights::until`].
//! Invariants: a deny rule of any role beats the allow rules of all; without a matching rule the answer is no. A granted
//! subscription does not imply the right to each of its messages, unless it is shared.

use std::fmt;
use std::sync::Arc;

use quorate_codec::{TopicFilter, TopicName};

use crate::name::Name;
use crate::pattern_tree::{Placeholders, Relation};
use crate::role::{IndexedRole, Quota};
use crate::rule::{Action, Permission, Rule};
use crate::wall_time::WallTime;

/// The things that one connection may do, under the policy that admitted it.
#[derive(Clone, Debug)]
pub struct Rights {
    pub(crate) user: Option<Name>,
    /// Kept only if a rule needs it.
    pub(crate) client_id: Option<Box<str>>,
    /// Sorted by name.
    pub(crate) roles: Box<[Arc<IndexedRole>]>,
    pub(crate) until: WallTime,
}

/// An answer with its reason.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Decision<'a> {
    /// A rule allows or denies it.
    Rule {
        /// The role that has the rule.
        role: &'a Name,
        /// The rule.
        rule: &'a Rule,
    },
    /// A role grants every subscription.
    Wide {
        /// The role.
        role: &'a Name,
    },
    /// No rule allows it.
    NoRule,
}

impl Decision<'_> {
    /// Whether the answer is yes.
    #[must_use]
    pub fn is_allowed(self) -> bool {
        match self {
            Decision::Rule { rule, .. } => rule.permission == Permission::Allow,
            Decision::Wide { .. } => true,
            Decision::NoRule => false,
        }
    }

    fn is_deny_rule(self) -> bool {
        matches!(self, Decision::Rule { rule, .. } if rule.permission == Permission::Deny)
    }
}

impl fmt::Display for Decision<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verdict = if self.is_allowed() { "allowed" } else { "denied" };
        match self {
            Decision::Rule { role, rule } => write!(formatter, "{verdict} by `{rule}` in role {role}"),
            Decision::Wide { role } => write!(formatter, "{verdict} because role {role} is wide"),
            Decision::NoRule => write!(formatter, "{verdict} because no rule allows it"),
        }
    }
}

impl Rights {
    /// Whether the client may publish to a topic, or leave a will on it.
    #[must_use]
    pub fn publish(&self, topic: &TopicName) -> Decision<'_> {
        self.decide(Action::Publish, Relation::Covers, topic.as_str())
    }

    /// Whether a message on this topic may be delivered to the client.
    #[must_use]
    pub fn receive(&self, topic: &TopicName) -> Decision<'_> {
        self.decide(Action::Subscribe, Relation::Covers, topic.as_str())
    }

    /// Whether the client may subscribe. One allow rule must cover the whole filter, and no deny rule may: a durable
    /// subscription costs a log entry per message, even if none can be delivered.
    #[must_use]
    pub fn subscribe(&self, filter: &TopicFilter) -> Decision<'_> {
        if let Some((_, filter)) = filter.shared() {
            // A message that the chosen member may not receive would be lost to its whole group.
            let overlap = self.decide(Action::Subscribe, Relation::Overlaps, filter.as_str());
            if overlap.is_deny_rule() {
                return overlap;
            }
            return self.decide(Action::Subscribe, Relation::Covers, filter.as_str());
        }
        let decision = self.decide(Action::Subscribe, Relation::Covers, filter.as_str());
        match self.roles.iter().find(|role| role.wide) {
            Some(role) if !decision.is_allowed() => Decision::Wide { role: &role.name },
            Some(_) | None => decision,
        }
    }

    /// The strictest bounds among the client's roles.
    #[must_use]
    pub fn quota(&self) -> Quota {
        self.roles.iter().map(|role| role.quota).fold(Quota::default(), Quota::strictest)
    }

    /// The client's roles, in order of their names.
    pub fn roles(&self) -> impl Iterator<Item = &Name> {
        self.roles.iter().map(|role| &role.name)
    }

    /// When the client's credential or token ends, and these rights with it.
    #[must_use]
    pub fn until(&self) -> WallTime {
        self.until
    }

    fn decide(&self, action: Action, relation: Relation, filter: &str) -> Decision<'_> {
        let placeholders =
            Placeholders { user: self.user.as_ref().map(Name::as_str), client: self.client_id.as_deref() };
        let mut decision = Decision::NoRule;
        for role in &self.roles {
            let Some(rule) = role.prevailing(action, relation, filter, placeholders) else { continue };
            let found = Decision::Rule { role: &role.name, rule };
            if found.is_deny_rule() {
                return found;
            }
            if decision == Decision::NoRule {
                decision = found;
            }
        }
        decision
    }
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroU64;

    use super::*;
    use crate::role::Role;
    use crate::testing::{filter, name, role, topic};

    fn rights(roles: impl IntoIterator<Item = (&'static str, Role)>) -> Rights {
        let roles =
            roles.into_iter().map(|(text, role)| Arc::new(IndexedRole::new(name(text), role))).collect();
        Rights { user: Some(name("bob")), client_id: Some("pump-1".into()), roles, until: WallTime::NEVER }
    }

    #[test]
    fn deny_in_one_role_beats_allow_in_another_and_is_named() {
        let rights = rights([
            ("a", role(&["allow publish plant/#", "allow publish home/%u/%c"])),
            ("b", role(&["deny publish plant/+/valve"])),
        ]);
        let check = |text, expected: &str| assert_eq!(rights.publish(&topic(text)).to_string(), expected);
        check("plant/1/valve", "denied by `deny publish plant/+/valve` in role b");
        check("plant/1/lamp", "allowed by `allow publish plant/#` in role a");
        check("home/bob/pump-1", "allowed by `allow publish home/%u/%c` in role a");
        check("home/eve/pump-1", "denied because no rule allows it");
        assert_eq!(rights.receive(&topic("plant/1/lamp")), Decision::NoRule);
    }

    #[test]
    fn subscription_needs_one_allow_for_all_of_it_and_a_shared_one_no_deny_inside() {
        let rights = rights([("a", role(&["allow subscribe plant/#", "deny subscribe plant/secret/#"]))]);
        let check =
            |text, expected| assert_eq!(rights.subscribe(&filter(text)).is_allowed(), expected, "{text}");
        check("plant/#", true);
        check("#", false);
        check("plant/secret/+", false);
        check("$share/g/plant/#", false);
        check("$share/g/plant/open/#", true);
        assert!(!rights.receive(&topic("plant/secret/1")).is_allowed());
    }

    #[test]
    fn wide_role_grants_unshared_subscriptions_but_no_deliveries() {
        let rights = rights([("a", Role { wide: true, ..role(&["allow subscribe plant/#"]) })]);
        assert_eq!(rights.subscribe(&filter("#")).to_string(), "allowed because role a is wide");
        assert_eq!(rights.subscribe(&filter("$share/g/#")), Decision::NoRule);
        assert_eq!(rights.receive(&topic("home")), Decision::NoRule);
    }

    #[test]
    fn quota_is_the_strictest_of_each_bound() {
        let quota = |messages, connections| Quota {
            messages_per_s: NonZeroU64::new(messages),
            connections: NonZeroU64::new(connections),
            ..Quota::default()
        };
        let with = |quota| Role { quota, ..Role::default() };
        assert_eq!(rights([("a", with(quota(10, 0))), ("b", with(quota(50, 2)))]).quota(), quota(10, 2));
    }
}
