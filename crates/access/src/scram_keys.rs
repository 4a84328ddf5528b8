//! The keys that a SCRAM-SHA-256 server keeps in place of a password.
//!
//! Does not: exchange messages; see `scram`. Spec: RFC 5802, section 3; RFC 7677.

use hmac::{Hmac, KeyInit, Mac};
use sha2::{Digest, Sha256};

/// Iterations for new keys: the minimum that RFC 7677 recommends. The client pays for them at each login.
pub(crate) const ITERATIONS: u32 = 4_096;

/// A SHA-256 hash or HMAC.
pub(crate) type Key = [u8; 32];

/// Random bytes that make equal passwords look different.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Salt(pub [u8; 16]);

#[derive(Clone, PartialEq, Eq)]
pub(crate) struct ScramKeys {
    pub(crate) salt: Salt,
    pub(crate) iterations: u32,
    /// StoredKey, which checks the client's proof.
    pub(crate) stored: Key,
    /// ServerKey, which signs the server's answer.
    pub(crate) server: Key,
}

impl ScramKeys {
    pub(crate) fn derive(password: &[u8], salt: Salt, iterations: u32) -> ScramKeys {
        let salted = pbkdf2::pbkdf2_hmac_array::<Sha256, 32>(password, &salt.0, iterations);
        let stored = Sha256::digest(hmac(&salted, b"Client Key")).into();
        ScramKeys { salt, iterations, stored, server: hmac(&salted, b"Server Key") }
    }
}

pub(crate) fn hmac(key: &Key, message: &[u8]) -> Key {
    let mac = Hmac::<Sha256>::new_from_slice(key).expect("HMAC takes a key of any length");
    mac.chain_update(message).finalize().into_bytes().into()
}
