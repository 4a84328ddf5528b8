//! The names of a session's principal, in two words. Every replica holds them for every session.
//!
//! Owns: [`PrincipalNames`]. Does not: know what vouches for them.
//! Invariants: they keep no log entry in memory; an anonymous principal allocates nothing.

use quorate_codec::Text;

use crate::command::{Identity, Voucher};

/// No text contains it.
const SEPARATOR: char = '\0';

/// The name, and the issuer if there is one.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct PrincipalNames(Box<str>);

impl PrincipalNames {
    pub(crate) fn of(Identity { name, issuer, .. }: &Identity) -> Self {
        Self(if issuer.is_empty() {
            name.as_str().into()
        } else {
            format!("{name}{SEPARATOR}{issuer}").into()
        })
    }

    pub(crate) fn name(&self) -> &str {
        self.0.split_once(SEPARATOR).map_or(&self.0, |(name, _)| name)
    }

    pub(crate) fn issuer(&self) -> &str {
        self.0.split_once(SEPARATOR).map_or("", |(_, issuer)| issuer)
    }

    pub(crate) fn vouched_by(&self, voucher: Voucher) -> Identity {
        let text = |part| Text::parse(part).expect("it was a text");
        Identity { name: text(self.name()), voucher, issuer: text(self.issuer()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::text;

    #[test]
    fn identity_comes_back_unchanged() {
        let longest = "n".repeat(usize::from(u16::MAX));
        let parts = ["", "pump \"ü\"\n", &longest];
        for (name, issuer) in parts.into_iter().flat_map(|name| parts.map(|issuer| (name, issuer))) {
            let identity = Identity { name: text(name), voucher: Voucher::Token, issuer: text(issuer) };
            assert_eq!(PrincipalNames::of(&identity).vouched_by(Voucher::Token), identity);
        }
    }
}
