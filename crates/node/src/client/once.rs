//! The user property `quorate-once`: the identifier of a message that is to be taken only once.
//!
//! Owns: reading it, the scope in which an identifier counts, its hash, and which partition knows it. Does not: decide.
//! Invariants: only workers and the HTTP listener can give one; equal scopes and identifiers give the same hash and partition on every
//! node and for ever, so a change is a format change. See: docs/decisions/0060-once.md.

use quorate_access::Identity;
use quorate_codec::{Publish, QoS, ReasonCode, Text};
use quorate_connection::PublishToken;
use quorate_state::Message;
use quorate_state::hash::partition_of_topic;
use quorate_state::once::{Once, OnceHash};
use sha2::{Digest, Sha256};

use super::{Client, Phase};
use crate::edge::IdentifiedPublish;
use crate::pending_retain::PendingRetain;
use crate::routing::RouteMatch;

/// As the first user property, with the value `SECONDS:IDENTIFIER`.
const PROPERTY: &str = "quorate-once";

/// The Reason String of the answer to a repeat.
pub(super) const REPEATED: Text = Text::from_static("repeated");

/// What the property says.
#[derive(Debug)]
pub(super) struct Identifier {
    lifetime_s: u32,
    text: Box<str>,
}

impl Client {
    /// Takes the property out of a message, if it means something on this connection.
    ///
    /// # Errors
    /// The reason to refuse a message whose property cannot be read: to take it could take it twice.
    pub(super) fn take_identifier(&self, publish: &mut Publish) -> Result<Option<Identifier>, ReasonCode> {
        let Some(properties) = publish.properties.as_mut().filter(|_| self.takes_once()) else {
            return Ok(None);
        };
        if properties.user_properties.first().is_none_or(|(name, _)| name.as_str() != PROPERTY) {
            return Ok(None);
        }
        let (_, value) = properties.user_properties.remove(0);
        let read = value.as_str().split_once(':').and_then(|(seconds, text)| {
            let lifetime_s = seconds.parse().ok().filter(|seconds| *seconds > 0 && !text.is_empty())?;
            Some(Identifier { lifetime_s, text: text.into() })
        });
        read.map(Some).ok_or(ReasonCode::IMPLEMENTATION_SPECIFIC_ERROR)
    }

    /// A message for the partition that knows its identifier. That is the same one for all messages whose order is kept.
    pub(super) fn identified(
        &self,
        identifier: &Identifier,
        (message, retain): (Message, Option<PendingRetain>),
        route: &RouteMatch,
        token: &PublishToken,
    ) -> IdentifiedPublish {
        let (scope, group, holds) = match self.phase {
            Phase::Open { durable: Some(home) } if self.works_flow() => {
                let holds = (token.qos() == QoS::ExactlyOnce).then_some((
                    home.session,
                    home.epoch,
                    token.packet_id(),
                ));
                (format!("flow\0{}", self.client_id().unwrap_or_default()), home.group, holds)
            }
            Phase::Open { .. }
            | Phase::Opening(_)
            | Phase::Proving(_)
            | Phase::Requested { .. }
            | Phase::Closed => {
                let scope = format!(
                    "user\0{}\0{}\0{}",
                    self.issuer(),
                    self.gate.user().unwrap_or_default(),
                    message.topic.as_str()
                );
                let group = partition_of_topic(&scope, self.config.partitions);
                (scope, group, None)
            }
        };
        let once = Once {
            hash: hash(&scope, &identifier.text),
            lifetime_s: identifier.lifetime_s,
            elsewhere: 0,
            holds,
        };
        let targets = route.targets(&message, self.config.partitions);
        IdentifiedPublish { group, once, targets, has_direct: route.has_direct(message.qos), retain, message }
    }

    /// Two issuers may use one name for different people.
    fn issuer(&self) -> &str {
        match self.gate.identity() {
            Some(Identity::Token { issuer, .. }) => issuer.as_str(),
            Some(Identity::Anonymous | Identity::Password { .. } | Identity::Certificate { .. }) | None => "",
        }
    }
}

/// No MQTT string has U+0000, so the parts cannot be confused. The hash is one that nobody can make collide with another scope's.
fn hash(scope: &str, identifier: &str) -> OnceHash {
    let digest = Sha256::new().chain_update(scope).chain_update([0]).chain_update(identifier).finalize();
    OnceHash(*digest.first_chunk().expect("SHA-256 has 32 bytes"))
}
