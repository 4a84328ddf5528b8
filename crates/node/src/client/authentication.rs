//! Authentication: who a client is, and what vouches for that.
//!
//! Owns: the choice between certificate name and user name; the logins that the shell is asked to judge; re-authentication; whom a
//! session belongs to. Does not: verify certificates (the listener does, in the TLS handshake), passwords or tokens (the shell does,
//! and in `open` they are ignored); decide what the client may do (see `admission`).
//! Invariants: one login is out at a time; re-authentication never changes the principal; only in `enforce` does a password or a
//! token own a session.
//! Spec: MQTT 5, 3.1.3.5, 3.1.4 and 4.12.

use core::time::Duration;

use quorate_access::{Identity, Mode, Refusal};
use quorate_codec::{Connect, ReasonCode, Text};
use quorate_connection::AuthStep;
use quorate_state::Voucher;

use super::admission::Rejection;
use super::denial::Denial;
use super::login::{Login, Verdict};
use super::{Client, Context, Phase, text};
use crate::edge::ClientOutput;

/// Where the principal of a connection comes from.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Principal {
    /// The user name in CONNECT; anonymous without one.
    #[default]
    UserName,
    /// The certificate of the client, whatever user name comes in CONNECT. Without a name in it CONNECT is refused with
    /// Not authorized (0x87) [MQTT-3.1.4-2].
    Certificate(Option<Text>),
    /// The node itself: the client is a process that it has started to work a flow, and may do nothing else.
    Node,
}

impl Client {
    /// A CONNECT came outside `open`: asks the shell to judge its proof, if it has one.
    pub(super) fn log_in(
        &mut self,
        mut connect: Box<Connect>,
        context: &Context<'_>,
        out: &mut ClientOutput,
        now: Duration,
    ) {
        let by_certificate = self.gate.claim.is_by_certificate();
        let (data, password) = (connect.authentication_data.take(), connect.password.take());
        let login = match connect.authentication_method.clone() {
            // [MQTT-4.12.0-1]
            Some(_) if by_certificate => {
                return self.refuse_connect(ReasonCode::BAD_AUTHENTICATION_METHOD, out);
            }
            Some(method) => Login::Start { method, data },
            None if password.is_some() && !by_certificate => {
                Login::Password { user: connect.username.clone(), password }
            }
            None => {
                let proof = self.identity_without_login("the client gave a user name and no password");
                return self.admit(connect, proof, context, out, now);
            }
        };
        // A banned address or client identifier must not cost a password hash.
        if context.policy.mode() == Mode::Enforce
            && let Err(refusal @ Refusal::Banned(_)) = self.rights_as(&Identity::Anonymous, context)
        {
            return self.admit(connect, Err(refusal.into()), context, out, now);
        }
        self.phase = Phase::Proving(connect);
        out.login = Some(Box::new(login));
    }

    /// AUTH was read.
    pub(super) fn continue_login(step: AuthStep, out: &mut ClientOutput) {
        let AuthStep { method, data, begins } = step;
        out.login =
            Some(Box::new(if begins { Login::Start { method, data } } else { Login::Continue { data } }));
    }

    pub(super) fn obey_verdict(
        &mut self,
        verdict: Verdict,
        context: &Context<'_>,
        out: &mut ClientOutput,
        now: Duration,
    ) {
        let (proof, data) = match verdict {
            Verdict::Challenge(data) => return self.connection.challenge(data, now),
            Verdict::Proven { identity, data } => (Ok(identity), data),
            Verdict::Refused { reason, claimed, why } => {
                (Err(Rejection::new(reason, why).of(claimed.as_deref())), None)
            }
        };
        match std::mem::replace(&mut self.phase, Phase::Closed) {
            Phase::Proving(connect) => {
                self.phase = Phase::Opening(Principal::UserName);
                self.conclude_login(connect, proof, context, out, now);
            }
            phase @ Phase::Open { .. } => {
                self.phase = phase;
                self.reauthenticate(proof, context, out, now);
            }
            phase @ (Phase::Opening(_) | Phase::Requested { .. } | Phase::Closed) => {
                return self.phase = phase;
            }
        }
        // Nothing is sent if the client was refused above.
        self.connection.authenticated(data);
    }

    /// Whom the client speaks for. A user name that nobody has checked owns nothing: clients change theirs with each version of their
    /// program. In `report` a checked one owns nothing either, because that would refuse clients which `open` accepts.
    pub(super) fn principal_of(&self, connect: &Connect) -> Result<quorate_state::Identity, ReasonCode> {
        let of = |name: &str, voucher| quorate_state::Identity::new(text(name), voucher);
        let claim = &self.gate.claim;
        if claim.is_by_certificate() {
            return Ok(of(claim.name().unwrap_or_default(), Voucher::Certificate));
        }
        Ok(match self.gate.identity() {
            Some(Identity::Password { user, .. }) if self.gate.enforces() => {
                of(user.as_str(), Voucher::Password)
            }
            Some(Identity::Token { subject, issuer, .. }) if self.gate.enforces() => {
                quorate_state::Identity {
                    issuer: text(issuer.as_str()),
                    ..of(subject.as_str(), Voucher::Token)
                }
            }
            Some(Identity::Password { user: name, .. } | Identity::Token { subject: name, .. }) => {
                of(name.as_str(), Voucher::Nothing)
            }
            Some(Identity::Anonymous | Identity::Certificate { .. }) | None => {
                if connect.username.is_none() && !self.config.anonymous_allowed {
                    return Err(ReasonCode::NOT_AUTHORIZED);
                }
                let name = connect.username.as_ref().map(Text::copied).unwrap_or_default();
                quorate_state::Identity::new(name, Voucher::Nothing)
            }
        })
    }

    fn conclude_login(
        &mut self,
        connect: Box<Connect>,
        proof: Result<Identity, Rejection>,
        context: &Context<'_>,
        out: &mut ClientOutput,
        now: Duration,
    ) {
        // The node may have lost its lease while the proof was checked, and then its policy may be stale.
        if self.turns_away(context, out, now) {
            return;
        }
        let is_nameless = self.gate.claim.name().is_none() && connect.authentication_method.is_none();
        let proof = match proof {
            // A password that is no token and belongs to no name says nothing.
            Err(rejection) if is_nameless && rejection.reason == ReasonCode::BAD_USER_NAME_OR_PASSWORD => {
                self.identity_without_login(&rejection.why)
            }
            proof => proof,
        };
        self.admit(connect, proof, context, out, now);
    }

    /// A failure closes the connection [MQTT-4.12.1-2].
    fn reauthenticate(
        &mut self,
        proof: Result<Identity, Rejection>,
        context: &Context<'_>,
        out: &mut ClientOutput,
        now: Duration,
    ) {
        let rejection = match proof {
            Ok(identity) if self.gate.identity().is_some_and(|known| is_same_principal(known, &identity)) => {
                return self.readmit(Some(identity), context, out, now);
            }
            Ok(_) => {
                Rejection::new(ReasonCode::NOT_AUTHORIZED, "the client re-authenticated as somebody else")
            }
            Err(rejection) => rejection,
        };
        // DISCONNECT has no code for a wrong password.
        let told = [ReasonCode::PROTOCOL_ERROR, ReasonCode::SERVER_BUSY];
        let reason =
            if told.contains(&rejection.reason) { rejection.reason } else { ReasonCode::NOT_AUTHORIZED };
        out.denials.push(Denial { enforced: true, ..self.connect_denial(rejection) });
        self.close(reason, out);
    }
}

/// The credential, the key and the end may differ: that is how they are rotated. Two issuers may use one name for different people.
fn is_same_principal(known: &Identity, proved: &Identity) -> bool {
    let issuer = |identity: &Identity| match identity {
        Identity::Token { issuer, .. } => Some(issuer.clone()),
        Identity::Anonymous | Identity::Password { .. } | Identity::Certificate { .. } => None,
    };
    known.principal() == proved.principal() && issuer(known) == issuer(proved)
}
