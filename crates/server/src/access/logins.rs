//! The state of logins on this node, and slow password hashes on request.
//!
//! Owns: the pool of hashes, the last use of each credential, and the connections of each user. Does not: judge a login; `examiner` does.
//! Limits: those of `pool`.

pub mod examiner;
mod known;
mod passwords;
pub mod per_user;
mod pool;

use std::sync::OnceLock;

use aws_lc_rs::digest;
use parking_lot::RwLock;
use quorate_access::scram::DecoyKey;
use quorate_access::{Fingerprint, Name, Salt, Verifier, WallTime};

use crate::access::definitions::Definitions;
use crate::access::logins::passwords::Passwords;
use crate::access::logins::per_user::PerUser;
pub use crate::access::logins::pool::Busy;
use crate::access::logins::pool::Pool;

/// The memory that [`Verifier::argon2id`] takes.
const CHOSEN_PASSWORD_BYTES: u32 = 19 << 20;

/// The state of logins on this node.
pub struct Logins {
    /// The connections of each user.
    pub per_user: PerUser,
    passwords: Passwords,
    decoys: OnceLock<DecoyKey>,
}

/// Random bytes that are fit for secrets.
pub fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    aws_lc_rs::rand::fill(&mut bytes)
        .expect("AWS-LC aborts the process rather than return without randomness");
    bytes
}

impl Default for Logins {
    fn default() -> Logins {
        Logins::with_pool(Pool::default())
    }
}

impl Logins {
    fn with_pool(pool: Pool) -> Logins {
        Logins {
            per_user: PerUser::default(),
            passwords: Passwords::new(pool, random()),
            decoys: OnceLock::new(),
        }
    }

    /// Derives the SCRAM salts of unknown users from something that all nodes share and no client knows.
    pub fn derive_decoys_from(&self, shared: &[u8]) {
        let hash = digest::digest(&digest::SHA256, &[b"quorate-scram-decoys", shared].concat());
        self.decoys.get_or_init(|| DecoyKey(hash.as_ref().try_into().expect("SHA-256 has 32 bytes")));
    }

    /// Runs slow work that takes this much memory in the pool of password hashes.
    ///
    /// # Errors
    /// The pool has no capacity.
    pub async fn compute<T: Send + 'static>(
        &self,
        memory_bytes: u32,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Busy> {
        self.passwords.pool.turn(memory_bytes).await?.run(work).await
    }

    /// The verifier for a password that a person chose.
    ///
    /// # Errors
    /// The pool has no capacity.
    pub async fn hash(&self, password: String) -> Result<Verifier, Busy> {
        let work = move || Verifier::argon2id(&password, Salt(random()));
        self.compute(CHOSEN_PASSWORD_BYTES, work).await?.ok_or(Busy)
    }

    /// Whether a password matches a verifier. This is no use of the credential.
    ///
    /// # Errors
    /// The pool has no capacity.
    pub async fn verify(&self, verifier: Verifier, password: String) -> Result<bool, Busy> {
        if !verifier.is_slow() {
            return Ok(verifier.verify(password.as_bytes()));
        }
        self.compute(verifier.memory_bytes(), move || verifier.verify(password.as_bytes())).await
    }

    /// When a credential last proved its user on this node, since the node started.
    pub fn last_use(&self, user: &Name, credential: Fingerprint) -> Option<WallTime> {
        self.passwords.known.last_use(&(user.clone(), credential))
    }

    /// Forgets the credentials that no longer exist, in steps between which other tasks run.
    pub async fn sweep(&self, definitions: &RwLock<Definitions>) {
        let mut after = None;
        loop {
            after = self.passwords.known.sweep(&definitions.read().policy, after);
            if after.is_none() {
                return;
            }
            tokio::task::yield_now().await;
        }
    }
}

#[cfg(test)]
mod tests {
    /// Only a variable in `.cargo/config.toml` says so, and a new version of the library could ignore it.
    #[test]
    fn random_bytes_do_not_depend_on_cpu_jitter() {
        assert!(aws_lc_rs::try_fips_cpu_jitter_entropy().is_err());
    }
}
