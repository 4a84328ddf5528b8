//! Rules: `allow|deny publish|subscribe PATTERN`.
//!
//! Owns: their syntax. Does not: decide; see `rights`.

use std::fmt;
use std::str::FromStr;

use thiserror::Error;

use crate::pattern::{Pattern, PatternError};

/// Allows or denies one action on some topics.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Rule {
    /// Whether the rule gives the right or takes it.
    pub permission: Permission,
    /// The right.
    pub action: Action,
    /// The topics.
    pub pattern: Pattern,
}

/// The effect of a rule. The one that prevails sorts first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Permission {
    /// Takes the right, whatever other rules say.
    Deny,
    /// Gives the right.
    Allow,
}

/// The thing that a client wants to do with a topic.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Action {
    /// Publish, or leave a will.
    Publish,
    /// Subscribe, and receive messages.
    Subscribe,
}

/// Why a text is not a [`Rule`].
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum RuleError {
    /// The first word is wrong.
    #[error("a rule begins with `allow` or `deny`, not {0:?}")]
    Permission(String),
    /// The second word is wrong.
    #[error("the second word of a rule is `publish` or `subscribe`, not {0:?}")]
    Action(String),
    /// The filter has white space that a reader would not see, and that would silently disable a deny rule.
    #[error("the filter begins or ends with white space")]
    Padded,
    /// The filter is wrong.
    #[error(transparent)]
    Pattern(PatternError),
}

impl FromStr for Rule {
    type Err = RuleError;

    fn from_str(text: &str) -> Result<Rule, RuleError> {
        let (permission, rest) = first_word(text);
        let permission = match permission {
            "allow" => Permission::Allow,
            "deny" => Permission::Deny,
            other => return Err(RuleError::Permission(other.to_owned())),
        };
        let (action, pattern) = first_word(rest);
        let action = match action {
            "publish" => Action::Publish,
            "subscribe" => Action::Subscribe,
            other => return Err(RuleError::Action(other.to_owned())),
        };
        if pattern.trim() != pattern {
            return Err(RuleError::Padded);
        }
        Ok(Rule { permission, action, pattern: pattern.parse().map_err(RuleError::Pattern)? })
    }
}

/// Splits at the first run of blanks; people align the columns of their rules.
pub(crate) fn first_word(text: &str) -> (&str, &str) {
    const BLANKS: [char; 2] = [' ', '\t'];
    let text = text.trim_start_matches(BLANKS);
    let (word, rest) = text.split_once(BLANKS).unwrap_or((text, ""));
    (word, rest.trim_start_matches(BLANKS))
}

impl fmt::Display for Rule {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let permission = match self.permission {
            Permission::Allow => "allow",
            Permission::Deny => "deny",
        };
        let action = match self.action {
            Action::Publish => "publish",
            Action::Subscribe => "subscribe",
        };
        write!(formatter, "{permission} {action} {}", self.pattern)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_parse_or_say_which_part_is_wrong() {
        let check = |text: &str, expected: Result<&str, &str>| {
            let parsed = text.parse::<Rule>().map(|rule| rule.to_string()).map_err(|error| error.to_string());
            assert_eq!(parsed.as_deref().map_err(String::as_str), expected, "{text:?}");
        };
        check("allow publish plant/%u/#", Ok("allow publish plant/%u/#"));
        check("  deny \t subscribe   living room/+", Ok("deny subscribe living room/+"));
        check("Allow publish a", Err("a rule begins with `allow` or `deny`, not \"Allow\""));
        check("allow read a", Err("the second word of a rule is `publish` or `subscribe`, not \"read\""));
        check("deny publish a ", Err("the filter begins or ends with white space"));
        check("deny publish \u{a0}a", Err("the filter begins or ends with white space"));
        check("deny publish", Err("topic is empty"));
    }
}
