//! Tokens (JWT): from the bytes that a client sends to a proven identity.
//!
//! Owns: the choice of issuer and key, the signature check, and this node's shared secrets. Does not: give rights;
//! `Policy::admit` does. `watch::key_sets` fetches keys, and `watch::token_secrets` compares secrets between nodes.
//! Invariants: the issuer's definition fixes the algorithm. No claim counts before the signature is checked, except `iss`,
//! which selects the issuer. No error quotes a token. `jsonwebtoken` checks only signatures: its checks of claims read the
//! clock themselves and accept a token for 60 s after its end.
//! Limits: `TOKEN_BYTES_MAX`; one token costs at most `KEYS_PER_ISSUER_MAX` signature checks. Spec: RFC 7519, RFC 8725.
//! See: docs/operations/tokens.md.

pub mod document;
pub mod public_key;
pub mod secrets;
#[cfg(test)]
mod tests;
mod token;

use jsonwebtoken::DecodingKey;
use parking_lot::Mutex;
use quorate_access::{Algorithm, Identity, Issuer, IssuerKey, KeyMaterial, Name, Policy, WallTime};
use quorate_api::Clause;

use crate::access::issuers::secrets::Secrets;
use crate::access::issuers::token::Token;
pub use crate::access::issuers::token::{TokenError, looks_like_token, takes_public_key};

/// The part of the issuers that is not replicated.
#[derive(Default)]
pub struct Issuers {
    /// The shared secrets that this node holds.
    pub secrets: Secrets,
    /// Whether they are enough to take clients; `None` while no issuer has a shared secret.
    pub readiness: Mutex<Option<Clause>>,
}

impl Issuers {
    /// The identity that a token proves.
    ///
    /// # Errors
    /// Why it proves none. The client learns only 0x87.
    pub fn verify(&self, policy: &Policy, token: &[u8], now: WallTime) -> Result<Identity, TokenError> {
        let token = Token::parse(token)?;
        let (name, issuer) = issuer_of(policy, &token)?;
        let key = self.signing_key(name, issuer, &token, now)?;
        token.identity(policy, (name, issuer), key, now)
    }

    fn signing_key<'a>(
        &self,
        name: &Name,
        issuer: &'a Issuer,
        token: &Token<'_>,
        now: WallTime,
    ) -> Result<&'a IssuerKey, TokenError> {
        let may_have_signed = |key: &&IssuerKey| {
            key.id.as_deref().zip(token.key_id()).is_none_or(|(ours, theirs)| ours == theirs)
        };
        let mut error = TokenError::UnknownKey(name.clone());
        let mut lacks_secret = false;
        for key in issuer.valid_keys(now).filter(may_have_signed) {
            let decoding_key = match &key.material {
                KeyMaterial::Secret(fingerprint) => self.secrets.key(name, issuer, *fingerprint),
                KeyMaterial::Rsa { modulus, exponent } => {
                    Some(DecodingKey::from_rsa_raw_components(modulus, exponent))
                }
                KeyMaterial::Point(point) if issuer.algorithm == Algorithm::EdDsa => {
                    Some(DecodingKey::from_ed_der(point))
                }
                KeyMaterial::Point(point) => Some(DecodingKey::from_ec_der(point)),
            };
            match decoding_key {
                Some(decoding_key) if token.is_signed_by(&decoding_key, issuer.algorithm) => return Ok(key),
                Some(_) => error = TokenError::Signature(name.clone()),
                None => lacks_secret = true,
            }
        }
        Err(if lacks_secret { TokenError::MissingSecret(name.clone()) } else { error })
    }
}

/// The issuer with the token's `iss` and algorithm. An issuer without `iss` gets only the tokens that no other claims.
fn issuer_of<'a>(policy: &'a Policy, token: &Token<'_>) -> Result<(&'a Name, &'a Issuer), TokenError> {
    let is_defined = |iss: &&str| policy.issuers().any(|(_, issuer)| issuer.iss.as_deref() == Some(*iss));
    let iss = token.iss().filter(is_defined);
    let mut error = TokenError::UnknownIssuer;
    for (name, issuer) in policy.issuers().filter(|(_, issuer)| issuer.iss.as_deref() == iss) {
        if token.algorithm() == Some(issuer.algorithm) {
            return Ok((name, issuer));
        }
        error = TokenError::Algorithm(name.clone(), issuer.algorithm);
    }
    Err(error)
}
