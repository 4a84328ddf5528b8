//! Checks the proof that a client offers, and gives the gate its verdict.
//!
//! Owns: the choice among password, SCRAM and token; the delay of failures.
//! Does not: admit a proven client; the gate does, under the policy of that moment.
//! Invariants: a wrong password, an unknown user and a disabled user get the same reason code equally late, except in mode
//! `report`, which refuses nobody. No verdict quotes a proof. The definitions are never locked while a slow hash runs.
//! Limits: `FAILED_LOGIN_STEP`, and those of `pool` and `handshake_threads`. Spec: MQTT 5, 3.1.3.5 and 4.12.

use std::sync::Arc;

use bytes::Bytes;
use quorate_access::scram::{self, Challenge, ClientFirst, DecoyKey, ScramError};
use quorate_access::{Identity, Mode, Name, Policy, WallTime};
use quorate_codec::{ReasonCode, Text};
use quorate_node::client::{Login, Verdict};
use tokio::time::{Instant, sleep_until};

use crate::access::Access;
use crate::access::issuers::{looks_like_token, takes_public_key};
use crate::access::logins::passwords::{Claim, Finding};
use crate::access::logins::random;
use crate::limits::FAILED_LOGIN_STEP;
use crate::process::handshake_threads::HandshakeThreads;
use crate::status::metrics::Metrics;
use crate::status::metrics::access::{LoginMethod, LoginResult};

#[cfg(test)]
mod tests;

/// The Authentication Method for a token.
const TOKEN_METHOD: &str = "JWT";

/// Everything that a login is checked with.
#[derive(Clone, Copy)]
pub struct Examiner<'a> {
    /// Users, issuers and the state of logins.
    pub access: &'a Arc<Access>,
    /// Where public keys are used.
    pub threads: &'a HandshakeThreads,
    /// Counters.
    pub metrics: &'a Arc<Metrics>,
    /// Reads the calendar time.
    pub calendar: fn() -> WallTime,
}

/// A SCRAM exchange that waits for the client's proof.
pub struct Exchange {
    challenge: Challenge,
    user: Name,
}

/// A verdict, and the exchange that a challenge leaves open.
pub type Answer = (Verdict, Option<Exchange>);

impl Examiner<'_> {
    /// Checks one step of a login. `exchange` is what the previous step left open. May be cancelled at any point.
    pub async fn answer(self, login: Login, exchange: Option<Exchange>) -> Answer {
        let arrived = Instant::now();
        let mut done = arrived;
        let (method, verdict) = match (login, exchange) {
            (Login::Password { user, password }, _) => {
                self.password_or_token(user, password.unwrap_or_default(), &mut done).await
            }
            (Login::Start { method, data }, _) if method.as_str() == scram::METHOD => {
                match self.challenge(&data.unwrap_or_default()) {
                    Ok((message, exchange)) => return (Verdict::Challenge(message), Some(exchange)),
                    Err(error) => (LoginMethod::Scram, refused(reason_of(error), None, error)),
                }
            }
            (Login::Start { method, data }, _) if method.as_str() == TOKEN_METHOD => {
                (LoginMethod::Token, self.token(data.unwrap_or_default()).await)
            }
            (Login::Start { .. }, _) => {
                let why =
                    format!("the authentication method is neither {} nor {TOKEN_METHOD}", scram::METHOD);
                return (refused(ReasonCode::BAD_AUTHENTICATION_METHOD, None, why), None);
            }
            (Login::Continue { data }, Some(exchange)) => {
                (LoginMethod::Scram, self.finish(exchange, &data.unwrap_or_default()))
            }
            (Login::Continue { .. }, None) => {
                return (refused(ReasonCode::PROTOCOL_ERROR, None, "AUTH answers no challenge"), None);
            }
        };
        if let Verdict::Proven { identity: Identity::Password { user, credential }, .. } = &verdict {
            self.access.logins.passwords.known.note_use((user.clone(), *credential), (self.calendar)());
        }
        let result = match &verdict {
            Verdict::Proven { .. } | Verdict::Challenge(_) => LoginResult::Proven,
            Verdict::Refused { reason: ReasonCode::SERVER_BUSY, .. } => LoginResult::Busy,
            Verdict::Refused { .. } => LoginResult::Failed,
        };
        self.metrics.access.login(method, result);
        if result != LoginResult::Proven && self.is_enforcing() {
            sleep_until(failure_moment(arrived, done.max(Instant::now()))).await;
        }
        (verdict, None)
    }

    fn is_enforcing(self) -> bool {
        self.access.definitions.read().policy.mode() == Mode::Enforce
    }

    /// A password may look like a token by chance, so a token that fails is tried as a password too.
    async fn password_or_token(
        self,
        user: Option<Text>,
        password: Bytes,
        done: &mut Instant,
    ) -> (LoginMethod, Verdict) {
        let as_token =
            if looks_like_token(&password) { Some(self.token(password.clone()).await) } else { None };
        if let Some(proven @ Verdict::Proven { .. }) = as_token {
            return (LoginMethod::Token, proven);
        }
        match (self.password(user, password, done).await, as_token) {
            (Verdict::Refused { reason, claimed, .. }, Some(Verdict::Refused { why, .. }))
                if reason != ReasonCode::SERVER_BUSY =>
            {
                (LoginMethod::Token, refused(ReasonCode::NOT_AUTHORIZED, claimed, why))
            }
            (verdict, _) => (LoginMethod::Password, verdict),
        }
    }

    /// Moves `done` to the time at which a slow check would have found the password wrong.
    async fn password(self, claimed: Option<Text>, password: Bytes, done: &mut Instant) -> Verdict {
        let now = (self.calendar)();
        let name = claimed.as_ref().map_or("", Text::as_str);
        let user = name.parse::<Name>().ok();
        let (verifiers, why) = {
            let policy = &self.access.definitions.read().policy;
            let verifiers = policy.user(name).map(|user| user.verifiers(now).cloned().collect());
            (verifiers, failure_cause(policy, name, now))
        };
        let claim = Claim {
            claimed: Bytes::copy_from_slice(name.as_bytes()),
            password,
            user: user.clone().zip(verifiers),
        };
        // Some clients send their token as the user name.
        let claimed = claimed.filter(|name| !looks_like_token(name.as_str().as_bytes()));
        match (self.access.logins.passwords.check(claim, now, self.metrics).await, user) {
            (Ok(Finding::Right(credential)), Some(user)) => {
                return Verdict::Proven { identity: Identity::Password { user, credential }, data: None };
            }
            (Ok(Finding::Right(_)), None) => (),
            (Ok(Finding::Wrong(at)), _) => *done = at,
            (Err(busy), _) => return refused(ReasonCode::SERVER_BUSY, claimed, busy),
        }
        refused(ReasonCode::BAD_USER_NAME_OR_PASSWORD, claimed, why)
    }

    /// The policy and the time are those of the moment at which the token has its turn.
    async fn token(self, token: Bytes) -> Verdict {
        let (access, calendar, is_slow) = (self.access.clone(), self.calendar, takes_public_key(&token));
        let verify =
            move || match access.issuers.verify(&access.definitions.read().policy, &token, calendar()) {
                Ok(identity) => Verdict::Proven { identity, data: None },
                Err(error) => refused(ReasonCode::NOT_AUTHORIZED, None, error),
            };
        if !is_slow {
            return verify();
        }
        let verdict = self.threads.run(false, verify).await;
        verdict
            .unwrap_or_else(|_| refused(ReasonCode::SERVER_BUSY, None, "the check of the token did not end"))
    }

    fn challenge(self, message: &[u8]) -> Result<(Bytes, Exchange), ScramError> {
        let first = ClientFirst::parse(message)?;
        let user = first.user().clone();
        let decoys = self.access.logins.decoys.get_or_init(|| DecoyKey(random()));
        let (challenge, message) = first.challenge(&self.access.definitions.read().policy, decoys, random());
        Ok((message.into(), Exchange { challenge, user }))
    }

    fn finish(self, Exchange { challenge, user }: Exchange, message: &[u8]) -> Verdict {
        let (policy, now) = (&self.access.definitions.read().policy, (self.calendar)());
        let claimed = || Text::parse(user.as_str()).ok();
        match challenge.finish(message, policy, now) {
            Ok((identity, signature)) => Verdict::Proven { identity, data: Some(signature.into()) },
            Err(error @ ScramError::Proof) => {
                let lacks_keys = policy.user(user.as_str()).is_some_and(|user| user.scram_salt().is_none());
                let why = match lacks_keys {
                    true => "the user has no credential that works with SCRAM",
                    false => failure_cause(policy, user.as_str(), now),
                };
                refused(reason_of(error), claimed(), why)
            }
            Err(error) => refused(reason_of(error), claimed(), error),
        }
    }
}

fn refused(reason: ReasonCode, claimed: Option<Text>, why: impl ToString) -> Verdict {
    Verdict::Refused { reason, claimed, why: why.to_string() }
}

fn reason_of(error: ScramError) -> ReasonCode {
    match error {
        ScramError::Malformed | ScramError::Mismatch => ReasonCode::PROTOCOL_ERROR,
        ScramError::Unsupported => ReasonCode::NOT_AUTHORIZED,
        ScramError::Proof => ReasonCode::BAD_USER_NAME_OR_PASSWORD,
    }
}

/// What operators are told if no credential of this user matches.
fn failure_cause(policy: &Policy, name: &str, now: WallTime) -> &'static str {
    match policy.user(name) {
        None if name.is_empty() => "the client sent a password without a user name",
        None => "the user does not exist",
        Some(user) if user.disabled => "the user is disabled",
        Some(user) if user.verifiers(now).next().is_none() => "the user has no valid credential",
        Some(_) => "the password is wrong",
    }
}

/// When to answer a failure that was found at `done`: the next whole step after the login arrived.
fn failure_moment(arrived: Instant, done: Instant) -> Instant {
    let steps = (done - arrived).as_millis() / FAILED_LOGIN_STEP.as_millis() + 1;
    arrived + FAILED_LOGIN_STEP.saturating_mul(u32::try_from(steps).unwrap_or(1))
}
