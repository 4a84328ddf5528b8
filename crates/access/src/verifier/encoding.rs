//! The text of a verifier, as it stands in definitions and in Mosquitto's password files.
//!
//! | scheme | text; binary fields are base64 |
//! |---|---|
//! | generated secret | `$secret$ITERATIONS:SALT$STORED_KEY:SERVER_KEY$DIGEST` |
//! | SCRAM (RFC 5803) | `SCRAM-SHA-256$ITERATIONS:SALT$STORED_KEY:SERVER_KEY` |
//! | Argon2id (PHC) | `$argon2id$v=19$m=KIB,t=PASSES,p=LANES$SALT$HASH`, unpadded |
//! | Mosquitto 1 | `$6$SALT$HASH` |
//! | Mosquitto 2 | `$7$ITERATIONS$SALT$HASH` |
//!
//! Invariants: a verifier that parses is within the limits. Errors never quote the text, which may be a password by mistake.

use std::ops::RangeInclusive;
use std::str::FromStr;

use data_encoding::{BASE64, BASE64_NOPAD};
use thiserror::Error;

use super::{Argon2Cost, SaltedHash, Scheme, Verifier};
use crate::limits::{ARGON2_MEMORY_BYTES_MAX, ARGON2_PASSES_MAX, HASH_BYTES_MAX, PBKDF2_ITERATIONS_MAX};
use crate::scram_keys::{Salt, ScramKeys};

/// A shorter hash would let wrong passwords match by chance.
const ARGON2_HASH_BYTES: RangeInclusive<usize> = 16..=HASH_BYTES_MAX;
const SHA512_BYTES: RangeInclusive<usize> = 64..=64;
const SALT_BYTES: RangeInclusive<usize> = 8..=HASH_BYTES_MAX;

/// Why a text is not a [`Verifier`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
pub enum VerifierError {
    /// It has no known form.
    #[error(
        "this is not a password hash in a known format ($argon2id$, $6$, $7$, $secret$ or SCRAM-SHA-256)"
    )]
    Format,
    /// A salt, hash or key is wrong.
    #[error("a part of the password hash is not base64, or has the wrong length")]
    Bytes,
    /// A cost parameter is wrong.
    #[error("the cost parameters of the password hash are invalid")]
    Cost,
    /// Checking it would take too much memory or time.
    #[error(
        "the password hash is too expensive: the limits are {} MiB and {ARGON2_PASSES_MAX} passes for Argon2id, and \
         {PBKDF2_ITERATIONS_MAX} iterations otherwise",
        ARGON2_MEMORY_BYTES_MAX >> 20
    )]
    TooExpensive,
}

impl Verifier {
    /// The text to store. It allows guessing a weak password offline, so it belongs in no log.
    #[must_use]
    pub fn encode(&self) -> String {
        let scram = |ScramKeys { salt, iterations, stored, server }: &ScramKeys| {
            format!(
                "{iterations}:{}${}:{}",
                BASE64.encode(&salt.0),
                BASE64.encode(stored),
                BASE64.encode(server)
            )
        };
        let salted = |SaltedHash { salt, hash }: &SaltedHash| {
            format!("{}${}", BASE64.encode(salt), BASE64.encode(hash))
        };
        match &self.0 {
            Scheme::Secret { digest, keys } => format!("$secret${}${}", scram(keys), BASE64.encode(digest)),
            Scheme::Scram(keys) => format!("SCRAM-SHA-256${}", scram(keys)),
            Scheme::Argon2id(Argon2Cost { memory_kib, passes, lanes }, known) => {
                format!(
                    "$argon2id$v=19$m={memory_kib},t={passes},p={lanes}${}",
                    salted(known).replace('=', "")
                )
            }
            Scheme::Sha512(known) => format!("$6${}", salted(known)),
            Scheme::Pbkdf2Sha512(iterations, known) => format!("$7${iterations}${}", salted(known)),
        }
    }
}

impl FromStr for Verifier {
    type Err = VerifierError;

    fn from_str(text: &str) -> Result<Verifier, VerifierError> {
        let fields: Vec<&str> = text.splitn(7, '$').collect();
        Ok(Verifier(match *fields.as_slice() {
            ["", "secret", parameters, keys, digest] => {
                Scheme::Secret { digest: array(digest)?, keys: scram_keys(parameters, keys)? }
            }
            ["SCRAM-SHA-256", parameters, keys] => Scheme::Scram(scram_keys(parameters, keys)?),
            ["", "argon2id", "v=19", cost, salt, hash] => {
                let known = salted_hash(salt, hash, ARGON2_HASH_BYTES)?;
                Scheme::Argon2id(argon2_cost(cost, known.hash.len())?, known)
            }
            ["", "6", salt, hash] => Scheme::Sha512(salted_hash(salt, hash, SHA512_BYTES)?),
            ["", "7", iterations, salt, hash] => Scheme::Pbkdf2Sha512(
                cost(iterations, PBKDF2_ITERATIONS_MAX)?,
                salted_hash(salt, hash, SHA512_BYTES)?,
            ),
            _ => return Err(VerifierError::Format),
        }))
    }
}

fn scram_keys(parameters: &str, keys: &str) -> Result<ScramKeys, VerifierError> {
    let (iterations, salt) = parameters.split_once(':').ok_or(VerifierError::Format)?;
    let (stored, server) = keys.split_once(':').ok_or(VerifierError::Format)?;
    let iterations = cost(iterations, PBKDF2_ITERATIONS_MAX)?;
    Ok(ScramKeys { salt: Salt(array(salt)?), iterations, stored: array(stored)?, server: array(server)? })
}

fn argon2_cost(text: &str, hash_bytes: usize) -> Result<Argon2Cost, VerifierError> {
    let split = || {
        let (memory, rest) = text.strip_prefix("m=")?.split_once(",t=")?;
        Some((memory, rest.split_once(",p=")?))
    };
    let (memory, (passes, lanes)) = split().ok_or(VerifierError::Cost)?;
    let memory_kib = cost(memory, ARGON2_MEMORY_BYTES_MAX >> 10)?;
    // Each lane needs 8 KiB.
    let cost = Argon2Cost {
        memory_kib,
        passes: cost(passes, ARGON2_PASSES_MAX)?,
        lanes: cost(lanes, memory_kib / 8)?,
    };
    cost.parameters(hash_bytes).map(|_| cost).ok_or(VerifierError::Cost)
}

fn cost(text: &str, max: u32) -> Result<u32, VerifierError> {
    match text.parse() {
        Ok(0) | Err(_) => Err(VerifierError::Cost),
        Ok(number) if number > max => Err(VerifierError::TooExpensive),
        Ok(number) => Ok(number),
    }
}

fn salted_hash(
    salt: &str,
    hash: &str,
    hash_bytes: RangeInclusive<usize>,
) -> Result<SaltedHash, VerifierError> {
    Ok(SaltedHash { salt: bytes(salt, SALT_BYTES)?, hash: bytes(hash, hash_bytes)? })
}

fn array<const N: usize>(text: &str) -> Result<[u8; N], VerifierError> {
    (*bytes(text, N..=N)?).try_into().map_err(|_| VerifierError::Bytes)
}

fn bytes(text: &str, length: RangeInclusive<usize>) -> Result<Box<[u8]>, VerifierError> {
    let bytes = BASE64_NOPAD.decode(text.trim_end_matches('=').as_bytes()).ok();
    bytes.filter(|bytes| length.contains(&bytes.len())).map(Vec::into_boxed_slice).ok_or(VerifierError::Bytes)
}
