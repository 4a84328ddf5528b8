//! Names of users, roles and issuers.
//!
//! Invariants: a name is not empty, has no control character and no white space at either end, so it reads the same in a
//! file, a table and a log. Names are compared byte by byte. Limits: `NAME_BYTES_MAX`.

use std::borrow::Borrow;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use thiserror::Error;

use crate::limits::NAME_BYTES_MAX;

/// The name of a user, role or issuer. Clones share the text.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Name(Arc<str>);

/// Why a text is not a [`Name`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
pub enum NameError {
    /// It has no characters.
    #[error("the name is empty")]
    Empty,
    /// It exceeds the limit.
    #[error("the name is longer than {NAME_BYTES_MAX} bytes")]
    TooLong,
    /// It has a character that cannot be shown.
    #[error("the name contains the control character {0:?}")]
    Control(char),
    /// It has white space that a reader would not see.
    #[error("the name begins or ends with white space")]
    Padded,
}

impl Name {
    /// The name as a string.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for Name {
    type Err = NameError;

    fn from_str(text: &str) -> Result<Name, NameError> {
        if text.is_empty() {
            Err(NameError::Empty)
        } else if text.len() > NAME_BYTES_MAX {
            Err(NameError::TooLong)
        } else if let Some(control) = text.chars().find(|character| character.is_control()) {
            Err(NameError::Control(control))
        } else if text.trim() != text {
            Err(NameError::Padded)
        } else {
            Ok(Name(text.into()))
        }
    }
}

impl Borrow<str> for Name {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Name {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.pad(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_that_would_mislead_a_reader_are_refused() {
        let check = |text: &str, expected| assert_eq!(text.parse::<Name>().err(), expected, "{text:?}");
        check("Zoë O'Neil/ops+1", None);
        check(&"x".repeat(NAME_BYTES_MAX), None);
        check(&"x".repeat(NAME_BYTES_MAX + 1), Some(NameError::TooLong));
        check("", Some(NameError::Empty));
        check("bob\r", Some(NameError::Control('\r')));
        check("\u{1b}[2Jbob", Some(NameError::Control('\u{1b}')));
        check("bob\u{a0}", Some(NameError::Padded));
    }
}
