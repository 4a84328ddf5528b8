//! The kind and name of a definition, and what they refer to.
//!
//! Invariants: a subject has one stored name however it was spelled, so that no two documents define the same thing.

use std::net::IpAddr;

use ipnet::IpNet;
use quorate_access::{Audience, BanTarget, Name, NameError};
use quorate_api::definitions::{KINDS, SETTINGS};
use quorate_codec::{Text, TopicFilter};
use quorate_state::definitions::DefinitionKey;
use quorate_state::limits::DEFINITION_KEY_BYTES_MAX;

use crate::access::documents::fields::Flaw;
use crate::access::documents::{resource, topic};

/// What a document defines.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Subject {
    /// The mode and the other settings of the policy.
    Settings,
    /// A user.
    User(Name),
    /// A role.
    Role(Name),
    /// The roles of an audience.
    Grant(Audience),
    /// A topic rule.
    Topic(TopicFilter),
    /// A ban.
    Ban(BanTarget),
    /// An issuer of tokens.
    Issuer(Name),
    /// A token for the admin listener.
    Token(Name),
    /// A flow. Reading its document checks its name.
    Flow(String),
    /// A resource of the publisher.
    Resource(u64),
}

impl Subject {
    /// Reads a kind and a name.
    pub fn read(kind: &str, name: &str) -> Result<Subject, Flaw> {
        if kind.len() + name.len() > DEFINITION_KEY_BYTES_MAX {
            let message = format!("kind and name are longer than {DEFINITION_KEY_BYTES_MAX} bytes");
            return Err(Flaw::new(message, "choose a shorter name"));
        }
        Text::parse(name).map_err(|error| Flaw::new(error.to_string(), "choose another name"))?;
        Ok(match kind {
            "policy" if name == SETTINGS => Subject::Settings,
            "policy" => return Err(Flaw::new("the policy has no such part", "its only name is `settings`")),
            "user" => Subject::User(plain(name)?),
            "role" => Subject::Role(plain(name)?),
            "grant" => Subject::Grant(audience(name)?),
            "topic" => Subject::Topic(ruled_filter(name)?),
            "ban" => Subject::Ban(ban_target(name)?),
            "issuer" => Subject::Issuer(plain(name)?),
            "token" => Subject::Token(plain(name)?),
            "flow" => Subject::Flow(name.to_owned()),
            resource::KIND => Subject::Resource(resource::id(name)?),
            _ => return Err(unknown_kind(kind)),
        })
    }

    /// Where its document is stored.
    pub fn key(&self) -> DefinitionKey {
        let (kind, name) = match self {
            Subject::Settings => ("policy", SETTINGS.to_owned()),
            Subject::User(name) => ("user", name.to_string()),
            Subject::Role(name) => ("role", name.to_string()),
            Subject::Grant(audience) => ("grant", audience.to_string()),
            Subject::Topic(filter) => ("topic", filter.as_str().to_owned()),
            Subject::Ban(BanTarget::User(name)) => ("ban", format!("user:{name}")),
            Subject::Ban(BanTarget::Client(client_id)) => ("ban", format!("client:{client_id}")),
            Subject::Ban(BanTarget::Network(network)) => ("ban", format!("network:{network}")),
            Subject::Issuer(name) => ("issuer", name.to_string()),
            Subject::Token(name) => ("token", name.to_string()),
            Subject::Flow(name) => ("flow", name.clone()),
            Subject::Resource(id) => (resource::KIND, id.to_string()),
        };
        DefinitionKey { kind: Text::from_static(kind), name: Text::parse(&name).unwrap_or_default() }
    }
}

/// The flaw of a kind that does not exist.
pub fn unknown_kind(kind: &str) -> Flaw {
    Flaw::new(format!("unknown kind {kind:?}"), format!("the kinds are {}", KINDS.join(", ")))
}

/// Reads the name of a user, role, issuer or token.
pub fn plain(name: &str) -> Result<Name, Flaw> {
    name.parse().map_err(|error: NameError| Flaw::new(error.to_string(), "choose another name"))
}

fn audience(name: &str) -> Result<Audience, Flaw> {
    match (name, name.strip_prefix("issuer:")) {
        ("everyone", _) => Ok(Audience::Everyone),
        ("anonymous", _) => Ok(Audience::Anonymous),
        ("certificate", _) => Ok(Audience::Certificate),
        (_, Some(issuer)) => plain(issuer).map(Audience::Issuer),
        (_, None) => Err(Flaw::new(
            "a grant goes to everyone, anonymous, certificate or issuer:NAME",
            "to give roles to one user, list them in that user's `roles`",
        )),
    }
}

/// A placeholder or a blank would be taken literally, and the rule would silently match nothing.
fn ruled_filter(name: &str) -> Result<TopicFilter, Flaw> {
    if name.split('/').any(|level| matches!(level, "%u" | "%c")) {
        return Err(Flaw::new("a topic rule has no placeholders", "write + in place of %u or %c"));
    }
    if name.trim() != name {
        return Err(Flaw::new("the filter begins or ends with white space", "remove it"));
    }
    topic::filter(name)
}

fn ban_target(name: &str) -> Result<BanTarget, Flaw> {
    match name.split_once(':') {
        Some(("user", user)) => plain(user).map(BanTarget::User),
        Some(("client", client_id)) if !client_id.is_empty() => Ok(BanTarget::Client(client_id.into())),
        Some(("network", text)) => network(text).map(BanTarget::Network),
        _ => Err(Flaw::new(
            "the name does not say what is banned",
            "write user:NAME, client:ID or network:CIDR",
        )),
    }
}

fn network(text: &str) -> Result<IpNet, Flaw> {
    const HINT: &str = "write an address or a network, such as network:192.0.2.0/24";
    let parsed = text.parse::<IpNet>().ok().or_else(|| text.parse::<IpAddr>().ok().map(IpNet::from));
    let network = parsed.ok_or_else(|| Flaw::new("this is not an IP address or network", HINT))?.trunc();
    if network.addr().to_canonical() != network.addr() {
        return Err(Flaw::new("this is an IPv4 network in IPv6 notation", HINT));
    }
    Ok(network)
}
