//! Fixtures for the tests of this crate.

use quorate_codec::{Text, TopicFilter, TopicName};

use crate::{
    Applicant, Changes, Credential, Identity, Name, Policy, Refusal, Rights, Role, Salt, User, Verifier,
    WallTime,
};

pub(crate) const NOW: WallTime = WallTime(1_000);
pub(crate) const SALT: Salt = Salt([7; 16]);

pub(crate) const PASSWORD: &str = "grüße 1";
/// Written for `PASSWORD` by `mosquitto_passwd` 2.0.11.
pub(crate) const PBKDF2: &str = "$7$101$vw5ZJ7v54ZZ7RfJI$5PDtp57mzzJKmagAR0BDUQWHIDSixrrPSS2ZruWTix0L7r/CedMhgO0FANmxg3uv5skZd+lgY1hUFFhxpsQv3g==";

pub(crate) fn name(text: &str) -> Name {
    text.parse().unwrap()
}

pub(crate) fn names(texts: &[&str]) -> Box<[Name]> {
    texts.iter().copied().map(name).collect()
}

pub(crate) fn topic(text: &str) -> TopicName {
    TopicName::new(Text::parse(text).unwrap()).unwrap()
}

pub(crate) fn filter(text: &str) -> TopicFilter {
    TopicFilter::new(Text::parse(text).unwrap()).unwrap()
}

pub(crate) fn role(rules: &[&str]) -> Role {
    Role { rules: rules.iter().map(|rule| rule.parse().unwrap()).collect(), ..Role::default() }
}

/// A user without roles.
pub(crate) fn user_with(credentials: &[(&Verifier, WallTime)]) -> User {
    let credentials =
        credentials.iter().map(|&(verifier, until)| Credential { verifier: verifier.clone(), until });
    User { credentials: credentials.collect(), ..User::default() }
}

pub(crate) fn set_user(policy: &mut Policy, text: &str, user: Option<User>) {
    policy.apply(Changes { users: [(name(text), user)].into(), ..Changes::default() }).unwrap();
}

pub(crate) fn certificate(text: &str) -> Identity {
    Identity::Certificate { name: name(text) }
}

pub(crate) fn admit(policy: &Policy, identity: &Identity, client_id: &str) -> Result<Rights, Refusal> {
    policy.admit(&Applicant { identity, client_id, address: None }, NOW)
}
