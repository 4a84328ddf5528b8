//! Bindings of client identifiers to users, such as `%u-*`.
//!
//! Owns: their syntax and matching. `%u` is the user name, `%%` a percent sign, and one `*` any text.
//! Invariants: a `*` in a user name is an ordinary character; a binding with `%u` admits no anonymous client.

use std::fmt;
use std::str::FromStr;

use thiserror::Error;

/// The client identifiers that the holders of a role may use.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClientBinding(Box<str>);

/// Why a text is not a [`ClientBinding`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
pub enum ClientBindingError {
    /// No client could connect.
    #[error("the client identifier is empty")]
    Empty,
    /// There are several wildcards.
    #[error("the client identifier may contain only one *")]
    Wildcards,
    /// A percent sign is followed by neither `u` nor another one.
    #[error("the only placeholder in a client identifier is %u; write %% for a percent sign")]
    Placeholder,
}

impl ClientBinding {
    /// Whether this user may use this client identifier.
    #[must_use]
    pub fn admits(&self, user: Option<&str>, client_id: &str) -> bool {
        let expand = |text: &str| {
            let parts = text.split("%%").map(|part| match user {
                Some(user) => Some(part.replace("%u", user)),
                None => (!part.contains("%u")).then(|| part.to_owned()),
            });
            Some(parts.collect::<Option<Vec<_>>>()?.join("%"))
        };
        match self.0.split_once('*') {
            None => expand(&self.0).is_some_and(|whole| whole == client_id),
            Some((prefix, suffix)) => expand(prefix).zip(expand(suffix)).is_some_and(|(prefix, suffix)| {
                client_id.strip_prefix(&prefix).is_some_and(|rest| rest.ends_with(&suffix))
            }),
        }
    }
}

impl FromStr for ClientBinding {
    type Err = ClientBindingError;

    fn from_str(text: &str) -> Result<ClientBinding, ClientBindingError> {
        if text.is_empty() {
            Err(ClientBindingError::Empty)
        } else if text.matches('*').count() > 1 {
            Err(ClientBindingError::Wildcards)
        } else if text.split("%%").flat_map(|part| part.split("%u")).any(|part| part.contains('%')) {
            Err(ClientBindingError::Placeholder)
        } else {
            Ok(ClientBinding(text.into()))
        }
    }
}

impl fmt::Display for ClientBinding {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn binding_admits_only_the_identifiers_of_its_user() {
        let check = |binding: &str, user, client_id, expected| {
            let admits = binding.parse::<ClientBinding>().unwrap().admits(user, client_id);
            assert_eq!(admits, expected, "{binding} for {user:?} as {client_id}");
        };
        check("%u-*", Some("bob"), "bob-1", true);
        check("%u-*", Some("bob"), "bobby-1", false);
        check("%u-*", None, "-1", false);
        check("%u", Some("bob"), "bob-1", false);
        check("%u", Some("*"), "bob", false);
        check("%u*%u", Some("bob"), "bob", false);
        check("%%u-%u", Some("%%"), "%u-%%", true);
        check("guest-*", None, "guest-7", true);
    }

    #[test]
    fn wrong_bindings_are_refused() {
        let check = |text: &str, expected| assert_eq!(text.parse::<ClientBinding>(), Err(expected));
        check("", ClientBindingError::Empty);
        check("*-%u-*", ClientBindingError::Wildcards);
        check("%c", ClientBindingError::Placeholder);
        check("%*u", ClientBindingError::Placeholder);
    }
}
