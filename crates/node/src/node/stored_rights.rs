//! The rights of a client that is not connected: the owner of a stored session, or the author of a will that is due.
//!
//! Does not: know which credential or address the client used, so neither an ended credential nor a banned network counts.
//! Spec: contract D18.

use quorate_access::{Holder, Mode, Name, Offer, Policy, Refusal, Rights, WallTime};
use quorate_state::{Identity, Message, Voucher, WillAuthor};

/// The rights that a stored identity has now. A name without proof counts as that user's: in `report`, sessions record no proof.
///
/// # Errors
/// Why the client would be refused.
pub fn rights_of(
    policy: &Policy,
    identity: &Identity,
    client_id: &str,
    now: WallTime,
) -> Result<Rights, Refusal> {
    let name = |text: &quorate_codec::Text| text.as_str().parse::<Name>().map_err(|_| Refusal::Credential);
    let holder = match identity.voucher {
        Voucher::Unsaid | Voucher::Nothing if identity.name.as_str().is_empty() => Holder::Anonymous,
        Voucher::Unsaid | Voucher::Nothing | Voucher::Password => Holder::Password(name(&identity.name)?),
        // Its definition gives a flow its topics; no rule does.
        Voucher::Flow => return Err(Refusal::Credential),
        Voucher::Certificate => Holder::Certificate(name(&identity.name)?),
        Voucher::Token => Holder::Token { subject: name(&identity.name)?, issuer: name(&identity.issuer)? },
    };
    policy.rights_of(&holder, client_id, None, now)
}

/// Whether a will that is due may still be published.
#[must_use]
pub fn permits_will(policy: &Policy, author: &WillAuthor, will: &Message, now: WallTime) -> bool {
    if policy.mode() != Mode::Enforce {
        return true;
    }
    let rights = rights_of(policy, &author.principal, author.client_id.as_str(), now);
    let offer = Offer { topic: &will.topic, qos: will.qos, retain: will.retain, payload: &will.payload };
    rights.is_ok_and(|rights| rights.publish(&will.topic).is_allowed()) && policy.judge(&offer).is_ok()
}

#[cfg(test)]
mod tests {
    use quorate_access::{Changes, Role, User};
    use quorate_codec::{QoS, Text, TopicName};

    use super::*;

    #[test]
    fn due_will_needs_the_rights_that_its_author_has_now() {
        let (bob, device): (Name, Name) = ("bob".parse().unwrap(), "device".parse().unwrap());
        let role = Role { rules: ["allow publish state/%u/%c".parse().unwrap()].into(), ..Role::default() };
        let user = User { roles: [device.clone()].into(), ..User::default() };
        let mut policy = Policy::default();
        let permits = |policy: &Policy, client_id: &'static str, voucher| {
            let principal = Identity::new(Text::from_static("bob"), voucher);
            let will = Message {
                topic: TopicName::new(Text::from_static("state/bob/pump")).unwrap(),
                qos: QoS::AtLeastOnce,
                retain: true,
                expiry_s: None,
                publisher: 0,
                properties: Default::default(),
                payload: "offline".into(),
            };
            let author = WillAuthor { client_id: Text::from_static(client_id), principal };
            permits_will(policy, &author, &will, WallTime(0))
        };
        assert!(permits(&policy, "pump", Voucher::Nothing), "`open` checks nothing");

        let (users, roles) = ([(bob.clone(), Some(user.clone()))].into(), [(device, Some(role))].into());
        policy.apply(Changes { users, roles, mode: Some(Mode::Enforce), ..Changes::default() }).unwrap();
        assert!(permits(&policy, "pump", Voucher::Password));
        assert!(permits(&policy, "pump", Voucher::Certificate));
        assert!(!permits(&policy, "valve", Voucher::Password), "%c is another client");

        for changed in [Some(User { disabled: true, ..user }), None] {
            policy.apply(Changes { users: [(bob.clone(), changed)].into(), ..Changes::default() }).unwrap();
            assert!(!permits(&policy, "pump", Voucher::Password));
        }
    }
}
