//! One token: its three parts, and what its claims say.
//!
//! Does not: choose the issuer or the key. Invariants: no error quotes the token.
//! Limits: `TOKEN_BYTES_MAX`, `TOKEN_EARLY_S_MAX`, `ROLES_PER_HOLDER_MAX`. Spec: RFC 7515, 7.1; RFC 7519, 4.1.

use data_encoding::BASE64URL_NOPAD;
use jsonwebtoken::DecodingKey;
use quorate_access::limits::{ROLES_PER_HOLDER_MAX, TOKEN_BYTES_MAX, TOKEN_EARLY_S_MAX};
use quorate_access::{Algorithm, Audience, Identity, Issuer, IssuerKey, Name, Policy, WallTime};
use serde_json::{Map, Value};

/// Why a token proves nothing. The text is for operators.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum TokenError {
    /// It is too long, or no signed JWT.
    #[error("the token {0}")]
    Form(&'static str),
    /// No issuer takes it.
    #[error("no issuer is defined for the token's iss")]
    UnknownIssuer,
    /// Its `alg` is not the issuer's.
    #[error("issuer {} accepts only {}, and the token has another alg", .0, .1.name())]
    Algorithm(Name, Algorithm),
    /// No valid key could have signed it.
    #[error("issuer {0} has no valid key for the token's kid")]
    UnknownKey(Name),
    /// A secret that this node lacks may have signed it.
    #[error("this node lacks a secret of issuer {0}, and no other secret signed the token")]
    MissingSecret(Name),
    /// No valid key signed it.
    #[error("no valid key of issuer {0} signed the token")]
    Signature(Name),
    /// A claim is missing or has the wrong type.
    #[error("the token's {claim} must be {expected}")]
    Claim {
        /// The claim.
        claim: &'static str,
        /// Its type.
        expected: &'static str,
    },
    /// It is meant for another service.
    #[error("the token's aud does not match the audience of issuer {0}")]
    Audience(Name),
    /// Its `exp` has passed.
    #[error("the token has expired")]
    Expired,
    /// Its `nbf` is in the future.
    #[error("the token is not valid yet: compare the clocks of the issuer and this node")]
    Early,
}

const MALFORMED: TokenError = TokenError::Form("is not a signed JWT");

/// Whether a password has the shape of a JWT, valid or not: three parts, of which the first is a JSON object.
pub fn looks_like_token(password: &[u8]) -> bool {
    let mut parts = password.split(|byte| *byte == b'.');
    let start = parts.next().and_then(|header| BASE64URL_NOPAD.decode(header.get(..4)?).ok());
    start.is_some_and(|start| start.starts_with(b"{")) && parts.count() == 2
}

/// Whether checking a token may take a public key, which is too slow for the threads that serve clients.
pub fn takes_public_key(token: &[u8]) -> bool {
    Token::parse(token)
        .ok()
        .and_then(|token| token.algorithm())
        .is_some_and(|algorithm| !algorithm.is_shared())
}

/// A token whose signature has not been checked.
pub(super) struct Token<'a> {
    header: Map<String, Value>,
    claims: Map<String, Value>,
    signed: &'a str,
    signature: &'a str,
}

impl<'a> Token<'a> {
    pub(super) fn parse(bytes: &'a [u8]) -> Result<Token<'a>, TokenError> {
        const _: () = assert!(TOKEN_BYTES_MAX == 32 << 10, "the error names the limit");
        if bytes.len() > TOKEN_BYTES_MAX {
            return Err(TokenError::Form("is longer than 32 KiB"));
        }
        let (signed, signature) =
            str::from_utf8(bytes).ok().and_then(|text| text.rsplit_once('.')).ok_or(MALFORMED)?;
        let (header, claims) = signed.split_once('.').ok_or(MALFORMED)?;
        let (header, claims) = object(header).zip(object(claims)).ok_or(MALFORMED)?;
        if header.contains_key("crit") {
            return Err(TokenError::Form("requires an extension (crit) that Quorate does not know"));
        }
        Ok(Token { header, claims, signed, signature })
    }

    pub(super) fn algorithm(&self) -> Option<Algorithm> {
        Algorithm::named(self.header.get("alg")?.as_str()?)
    }

    pub(super) fn key_id(&self) -> Option<&str> {
        self.header.get("kid")?.as_str()
    }

    pub(super) fn iss(&self) -> Option<&str> {
        self.claims.get("iss")?.as_str()
    }

    pub(super) fn is_signed_by(&self, key: &DecodingKey, algorithm: Algorithm) -> bool {
        let verify =
            |algorithm| jsonwebtoken::crypto::verify(self.signature, self.signed.as_bytes(), key, algorithm);
        algorithm.name().parse().and_then(verify).unwrap_or(false)
    }

    /// The identity that the claims state, once `key` is known to have signed them.
    pub(super) fn identity(
        &self,
        policy: &Policy,
        (name, issuer): (&Name, &Issuer),
        key: &IssuerKey,
        now: WallTime,
    ) -> Result<Identity, TokenError> {
        let until = self.time("exp")?;
        if until <= now {
            return Err(TokenError::Expired);
        }
        if self.claims.contains_key("nbf") && self.time("nbf")?.0 > now.0.saturating_add(TOKEN_EARLY_S_MAX) {
            return Err(TokenError::Early);
        }
        if !self.is_meant_for(issuer.audience.as_deref()) {
            return Err(TokenError::Audience(name.clone()));
        }
        let subject = self.claims.get("sub").and_then(|subject| subject.as_str()?.parse().ok());
        let subject = subject.ok_or(TokenError::Claim { claim: "sub", expected: "a valid user name" })?;
        let granted = policy.granted(&Audience::Issuer(name.clone()));
        let roles = issuer.roles_claim.as_deref().map(|claim| self.roles(claim, granted)).transpose()?;
        Ok(Identity::Token { subject, issuer: name.clone(), key: issuer.key_fingerprint(key), roles, until })
    }

    fn time(&self, claim: &'static str) -> Result<WallTime, TokenError> {
        let seconds = self.claims.get(claim).and_then(Value::as_f64);
        let time = seconds.and_then(|seconds| std::time::Duration::try_from_secs_f64(seconds.floor()).ok());
        let time = time.ok_or(TokenError::Claim { claim, expected: "a number of seconds since 1970" })?;
        Ok(WallTime(time.as_secs()))
    }

    fn is_meant_for(&self, audience: Option<&str>) -> bool {
        match (self.claims.get("aud"), audience) {
            (None, None) => true,
            (Some(Value::Array(all)), Some(audience)) => all.iter().any(|one| one == audience),
            (Some(one), Some(audience)) => one == audience,
            (None, Some(_)) | (Some(_), None) => false,
        }
    }

    /// The roles in a claim: a list, or words as in `scope`. Dots in the claim's name may lead into nested objects.
    fn roles(&self, claim: &str, granted: &[Name]) -> Result<Box<[Name]>, TokenError> {
        let nested = || {
            let mut path = claim.split('.');
            let outer = self.claims.get(path.next()?)?;
            path.try_fold(outer, |value, key| value.get(key))
        };
        let claimed: Option<Vec<&str>> = match self.claims.get(claim).or_else(nested) {
            None | Some(Value::Null) => Some(Vec::new()),
            Some(Value::String(words)) => Some(words.split_whitespace().collect()),
            Some(Value::Array(list)) => list.iter().map(Value::as_str).collect(),
            Some(_) => None,
        };
        let claimed =
            claimed.ok_or(TokenError::Claim { claim: "roles claim", expected: "text or a list of texts" })?;
        // Roles that are not granted yet count once they are, as far as there is room for them.
        let held = granted.iter().filter(|role| claimed.contains(&role.as_str())).cloned();
        let others =
            claimed.iter().filter_map(|role| role.parse().ok()).filter(|role| !granted.contains(role));
        Ok(held.chain(others).take(ROLES_PER_HOLDER_MAX).collect())
    }
}

fn object(part: &str) -> Option<Map<String, Value>> {
    serde_json::from_slice(&BASE64URL_NOPAD.decode(part.as_bytes()).ok()?).ok()
}
