//! Users and their credentials.
//!
//! Invariants: a disabled user has no valid credential. Limits: `CREDENTIALS_PER_USER_MAX`, `ROLES_PER_HOLDER_MAX`.

use crate::name::Name;
use crate::scram_keys::Salt;
use crate::verifier::Verifier;
use crate::wall_time::WallTime;

/// Somebody who logs in by password, or by a certificate with this name.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct User {
    /// Roles granted to this user alone.
    pub roles: Box<[Name]>,
    /// The passwords and secrets. There are several during a rotation.
    pub credentials: Box<[Credential]>,
    /// Refuses the name, however it is proved.
    pub disabled: bool,
}

/// One password or secret of a user.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Credential {
    /// The means to check it.
    pub verifier: Verifier,
    /// The first second in which it is no longer valid.
    pub until: WallTime,
}

impl User {
    /// The verifiers that can prove this user now.
    pub fn verifiers(&self, now: WallTime) -> impl Iterator<Item = &Verifier> {
        let is_valid = move |credential: &&Credential| !self.disabled && now < credential.until;
        self.credentials.iter().filter(is_valid).map(|credential| &credential.verifier)
    }

    /// The salt that a further SCRAM credential must use. SCRAM announces one salt before the client reveals which secret it
    /// has, so the old and the new secret of a rotation both work only if they share it.
    #[must_use]
    pub fn scram_salt(&self) -> Option<Salt> {
        self.credentials.iter().find_map(|credential| Some(credential.verifier.scram_keys()?.salt))
    }

    /// Whether all SCRAM credentials share their salt and iteration count.
    pub(crate) fn has_one_scram_salt(&self) -> bool {
        let keys = self.credentials.iter().filter_map(|credential| credential.verifier.scram_keys());
        let mut parameters = keys.map(|keys| (keys.salt, keys.iterations));
        parameters.next().is_none_or(|first| parameters.all(|other| other == first))
    }
}
