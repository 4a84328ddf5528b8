//! Patterns: topic filters in which a level may stand for the user name (`%u`) or the client identifier (`%c`).
//!
//! Owns: their syntax. Does not: match; see `pattern_tree`.
//! Invariants: a pattern prints as a text that parses to the same pattern. `%%` is a literal percent sign.
//! Spec: MQTT 5, 4.7.

use std::fmt;
use std::str::FromStr;

use quorate_codec::{Text, TextError, TopicError, TopicFilter};
use thiserror::Error;

/// The topics that a rule is about.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Pattern(Box<[Level]>);

/// One level of a pattern. Literals sort last, which `pattern_tree` relies on.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Level {
    /// `#`
    Rest,
    /// `+`
    Any,
    /// `%u`
    User,
    /// `%c`
    Client,
    Literal(Box<str>),
}

/// Why a text is not a [`Pattern`].
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum PatternError {
    /// MQTT cannot carry the text.
    #[error(transparent)]
    Text(TextError),
    /// The text is not a topic filter.
    #[error(transparent)]
    Filter(TopicError),
    /// The text names a share group.
    #[error("rules apply to topics, not to share groups: leave out `$share/NAME/`")]
    Shared,
    /// A placeholder shares its level with other text. Taking it literally would silently disable a deny rule.
    #[error("%u and %c must be a whole level, unlike in {level:?}; write %% for a percent sign")]
    PartialPlaceholder {
        /// The level as written.
        level: String,
    },
}

impl Pattern {
    /// The pattern for exactly the topics of a filter; it has no placeholders.
    ///
    /// # Errors
    /// [`PatternError::Shared`].
    pub fn literal(filter: &TopicFilter) -> Result<Pattern, PatternError> {
        Pattern::from_filter(filter, |level| Ok(Level::Literal(level.into())))
    }

    /// Translates each level that is not a wildcard.
    pub(crate) fn from_filter(
        filter: &TopicFilter,
        mut translate: impl FnMut(&str) -> Result<Level, PatternError>,
    ) -> Result<Pattern, PatternError> {
        if filter.is_shared() {
            return Err(PatternError::Shared);
        }
        let levels = filter.levels().map(|level| match level {
            "#" => Ok(Level::Rest),
            "+" => Ok(Level::Any),
            other => translate(other),
        });
        Ok(Pattern(levels.collect::<Result<_, _>>()?))
    }

    pub(crate) fn levels(&self) -> &[Level] {
        &self.0
    }

    /// The filter of all topics that the pattern can match for some client.
    pub(crate) fn filter(&self) -> String {
        let levels = self.0.iter().map(|level| match level {
            Level::Rest => "#",
            Level::Any | Level::User | Level::Client => "+",
            Level::Literal(text) => text,
        });
        levels.collect::<Vec<_>>().join("/")
    }

    /// The same pattern with `+` in place of a placeholder.
    pub(crate) fn with_any_for(&self, placeholder: &Level) -> Pattern {
        let replace = |level: &Level| if level == placeholder { Level::Any } else { level.clone() };
        Pattern(self.0.iter().map(replace).collect())
    }
}

/// Checks the rules of topic filters.
pub(crate) fn parse_filter(text: &str) -> Result<TopicFilter, PatternError> {
    TopicFilter::new(Text::parse(text).map_err(PatternError::Text)?).map_err(PatternError::Filter)
}

impl FromStr for Pattern {
    type Err = PatternError;

    fn from_str(text: &str) -> Result<Pattern, PatternError> {
        Pattern::from_filter(&parse_filter(text)?, |level| match level {
            "%u" => Ok(Level::User),
            "%c" => Ok(Level::Client),
            _ if level.split("%%").any(has_placeholder) => {
                Err(PatternError::PartialPlaceholder { level: level.to_owned() })
            }
            _ => Ok(Level::Literal(level.replace("%%", "%").into())),
        })
    }
}

pub(crate) fn has_placeholder(text: &str) -> bool {
    text.contains("%u") || text.contains("%c")
}

impl fmt::Display for Pattern {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (position, level) in self.0.iter().enumerate() {
            if position > 0 {
                formatter.write_str("/")?;
            }
            match level {
                Level::Rest => formatter.write_str("#")?,
                Level::Any => formatter.write_str("+")?,
                Level::User => formatter.write_str("%u")?,
                Level::Client => formatter.write_str("%c")?,
                // Only an ambiguous percent sign is doubled, so the text never grows beyond what was parsed.
                Level::Literal(text) => {
                    let mut characters = text.chars().peekable();
                    while let Some(character) = characters.next() {
                        if character == '%' && matches!(characters.peek(), Some('%' | 'u' | 'c')) {
                            formatter.write_str("%")?;
                        }
                        write!(formatter, "{character}")?;
                    }
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::filter;

    #[test]
    fn patterns_print_as_they_were_written() {
        for text in ["#", "a/+/%u/%c/#", "/", "$SYS/#", "tank/50%", "a b/%20", "%%u", "%%%%c/x"] {
            assert_eq!(text.parse::<Pattern>().unwrap().to_string(), text);
        }
    }

    #[test]
    fn literal_filter_with_a_percent_sign_never_becomes_a_placeholder() {
        for text in ["%u", "a/%c", "%%u", "dev-%u", "%%", "%"] {
            let pattern = Pattern::literal(&filter(text)).unwrap();
            assert_eq!(pattern.to_string().parse(), Ok(pattern), "{text}");
        }
    }

    #[test]
    fn wrong_patterns_are_refused_with_their_cause() {
        let check = |text: &str, expected| assert_eq!(text.parse::<Pattern>(), Err(expected), "{text}");
        let partial = |level: &str| PatternError::PartialPlaceholder { level: level.to_owned() };
        check("a/dev-%u", partial("dev-%u"));
        check("%c%u", partial("%c%u"));
        check("%%%u", partial("%%%u"));
        check("$share/g/a", PatternError::Shared);
        check("a/#/b", PatternError::Filter(TopicError::WildcardPlace));
        check("", PatternError::Filter(TopicError::Empty));
        check("a\0", PatternError::Text(TextError::Null));
    }
}
