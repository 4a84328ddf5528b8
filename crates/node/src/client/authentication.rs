//! Authentication: who a connecting client is, and what vouches for that.
//!
//! Owns: the choice between certificate name and user name; the refusal of anonymous clients.
//! Does not: verify certificates (the listener does, in the TLS handshake) or passwords (they are ignored).
//! Spec: MQTT 5, 3.1.3.5 and 3.1.4.

use quorate_codec::{Connect, ReasonCode, Text};
use quorate_state::{Identity, Voucher};

use super::{Client, Phase, own_text};

/// Where the principal of a connection comes from.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Principal {
    /// The user name in CONNECT; anonymous without one.
    #[default]
    UserName,
    /// The certificate of the client, whatever user name comes in CONNECT. Without a name in it CONNECT is refused with
    /// Not authorized (0x87) [MQTT-3.1.4-2].
    Certificate(Option<Text>),
}

impl Client {
    /// Whom the client speaks for. A user name that nobody has checked owns nothing: clients change theirs with each version of their
    /// program.
    pub(super) fn principal_of(&self, connect: &Connect) -> Result<Identity, ReasonCode> {
        let principal = match &self.phase {
            Phase::Opening(Principal::Certificate(name)) => {
                let name = name.clone().ok_or(ReasonCode::NOT_AUTHORIZED)?;
                return Ok(Identity { name, voucher: Voucher::Certificate });
            }
            Phase::Opening(Principal::UserName)
            | Phase::Requested { .. }
            | Phase::Open { .. }
            | Phase::Closed => connect.username.as_ref().map(own_text),
        };
        if principal.is_none() && !self.config.anonymous_allowed {
            return Err(ReasonCode::NOT_AUTHORIZED);
        }
        Ok(Identity { name: principal.unwrap_or_default(), voucher: Voucher::Nothing })
    }
}
