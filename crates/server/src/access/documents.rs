//! The meaning of definitions: from a JSON document to the types of `quorate_access`, and back.
//!
//! Owns: [`Meaning`], and the documents that are too small for a file of their own. Does not: know the stored definitions, or
//! judge how definitions fit together; `Policy` does.
//! Invariants: equal meanings have equal stored documents, byte for byte, so applying the same twice changes nothing. A stored
//! document reads back as the meaning that it was written from. A shown document has no hash or password, and writing it back changes nothing.

pub mod fields;
pub mod flow;
pub mod problems;
pub mod resource;
mod role;
pub mod subject;
#[cfg(test)]
mod tests;
pub mod time;
pub mod topic;
pub mod user;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use quorate_access::{
    Audience, Ban, BanTarget, Changes, DeniedV3, Issuer, Mode, Name, Role, TopicRule, User, Verifier,
    WallTime,
};
use quorate_api::definitions::Problem;
use quorate_api::publisher::Resource;
use quorate_codec::TopicFilter;
use quorate_state::definitions::DefinitionKey;
use serde_json::{Value, json};

use crate::access::admin_tokens::{AdminToken, TokenProblem};
use crate::access::documents::fields::{Fields, Flaw, Read, moment, object, strings, text, word};
use crate::access::documents::flow::FlowDefinition;
use crate::access::documents::subject::Subject;
use crate::access::issuers;

const DENIED_V3: [(&str, DeniedV3); 2] = [("close", DeniedV3::Close), ("acknowledge", DeniedV3::Acknowledge)];

/// What a definition is to be. `None` is a definition that does not exist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Meaning {
    /// The settings of the policy.
    Settings(Option<(Mode, DeniedV3)>),
    /// A user.
    User(Name, Option<User>),
    /// A role.
    Role(Name, Option<Role>),
    /// The roles of an audience. A grant without roles does not exist.
    Grant(Audience, Box<[Name]>),
    /// A topic rule.
    Topic(TopicFilter, Option<TopicRule>),
    /// A ban, with its reason.
    Ban(BanTarget, Option<(Ban, String)>),
    /// An issuer, with its document.
    Issuer(Name, Option<(Issuer, Value)>),
    /// A token for the admin listener.
    Token(Name, Option<AdminToken>),
    /// A flow.
    Flow(String, Option<Box<FlowDefinition>>),
    /// A resource of the publisher.
    Resource(u64, Option<Arc<Resource>>),
}

/// What a written document may refer to.
#[derive(Clone, Copy, Default)]
pub struct Before<'a> {
    /// The stored document that it replaces.
    pub stored: Option<&'a Value>,
    /// A verifier of the password in it.
    pub hashed: Option<&'a Verifier>,
}

impl Meaning {
    /// Reads a document; `None` removes the definition.
    pub fn read(subject: Subject, document: Option<&Value>, before: Before<'_>) -> Read<Meaning> {
        let Before { stored, hashed } = before;
        Ok(match subject {
            Subject::Settings => Meaning::Settings(document.map(|new| settings(new, stored)).transpose()?),
            Subject::User(name) => {
                let old = stored.and_then(|old| user::read(old, &[], None).ok()).unwrap_or_default();
                Meaning::User(
                    name,
                    document.map(|new| user::read(new, &old.credentials, hashed)).transpose()?,
                )
            }
            Subject::Role(name) => Meaning::Role(name, document.map(role::read).transpose()?),
            Subject::Grant(audience) => {
                Meaning::Grant(audience, document.map(grant).transpose()?.unwrap_or_default())
            }
            Subject::Topic(filter) => Meaning::Topic(filter, document.map(topic::read).transpose()?),
            Subject::Ban(target) => Meaning::Ban(target, document.map(ban).transpose()?),
            Subject::Issuer(name) => {
                Meaning::Issuer(name, document.map(|new| issuer(new, stored)).transpose()?)
            }
            Subject::Token(name) => {
                let token = document.map(|new| token(&name, new, stored)).transpose()?;
                Meaning::Token(name, token)
            }
            Subject::Flow(name) => {
                let flow = document.map(|new| flow::read(&name, new, stored)).transpose()?;
                Meaning::Flow(name, flow.map(Box::new))
            }
            Subject::Resource(id) => {
                Meaning::Resource(id, document.map(resource::read).transpose()?.map(Arc::new))
            }
        })
    }

    /// Reads what control holds; `None` for a definition that was removed.
    pub fn read_stored(key: &DefinitionKey, document: Option<&[u8]>) -> Read<Meaning> {
        let subject = Subject::read(key.kind.as_str(), key.name.as_str())?;
        if matches!(subject, Subject::Ban(_)) && subject.key() != *key {
            return Err(Flaw::new("the name is not in its stored form", "remove the definition").into());
        }
        let document = document.map(serde_json::from_slice::<Value>).transpose();
        let document = document.map_err(|_| Flaw::new("the document is not JSON", "write it again"))?;
        // An issuer keeps its fetched keys only if they are in the stored document.
        let stored = document.as_ref().filter(|_| matches!(subject, Subject::Issuer(_)));
        Meaning::read(subject, document.as_ref(), Before { stored, hashed: None })
    }

    /// The document to store; `None` if the definition does not exist.
    pub fn stored(&self) -> Option<Value> {
        match self {
            Meaning::Settings(settings) => settings.map(|(mode, denied_v3)| {
                let word = DENIED_V3.iter().find(|(_, known)| *known == denied_v3).map(|(word, _)| word);
                json!({ "mode": mode.as_str(), "denied_v3": word })
            }),
            Meaning::User(_, user) => user.as_ref().map(user::stored),
            Meaning::Role(_, role) => role.as_ref().map(role::stored),
            Meaning::Grant(_, roles) => strings(roles).map(|roles| json!({ "roles": roles })),
            Meaning::Topic(_, rule) => rule.as_ref().map(topic::stored),
            Meaning::Ban(_, ban) => ban.as_ref().map(|(ban, reason)| {
                let reason = (!reason.is_empty()).then(|| reason.as_str().into());
                object([("until", time::end(ban.until).map(Value::from)), ("reason", reason)])
            }),
            Meaning::Issuer(_, issuer) => issuer.as_ref().map(|(_, document)| document.clone()),
            Meaning::Token(_, token) => token.as_ref().map(AdminToken::stored),
            Meaning::Flow(_, flow) => flow.as_ref().map(|flow| flow.document.clone()),
            Meaning::Resource(_, resource) => resource.as_deref().map(|resource| json!(resource)),
        }
    }

    /// The document to show; `None` if the definition does not exist.
    pub fn shown(&self) -> Option<Value> {
        match self {
            Meaning::User(_, user) => user.as_ref().map(user::shown),
            Meaning::Token(_, token) => token.as_ref().map(AdminToken::shown),
            Meaning::Flow(_, definition) => {
                definition.as_ref().map(|definition| flow::shown(&definition.document))
            }
            Meaning::Settings(_)
            | Meaning::Role(..)
            | Meaning::Grant(..)
            | Meaning::Topic(..)
            | Meaning::Ban(..)
            | Meaning::Resource(..)
            | Meaning::Issuer(..) => self.stored(),
        }
    }
}

/// Meanings, sorted into what the policy, the admin tokens, the flows and the publisher take.
#[derive(Default)]
pub struct Meanings {
    /// For the policy.
    pub policy: Changes,
    /// For the admin tokens.
    pub tokens: Vec<(Name, Option<AdminToken>)>,
    /// For the flows.
    pub flows: Vec<(String, Option<Box<FlowDefinition>>)>,
    /// For the publisher.
    pub resources: BTreeMap<u64, Option<Arc<Resource>>>,
}

impl Meanings {
    /// Reads stored documents: the meanings of the readable ones, and the problems of the others.
    pub fn of_stored(documents: &BTreeMap<DefinitionKey, Bytes>) -> (Meanings, Vec<Problem>) {
        let (mut meanings, mut unreadable) = (Meanings::default(), Vec::new());
        for (key, document) in documents {
            let problem = |flaw| problems::of_flaw(key.kind.as_str(), key.name.as_str(), flaw);
            match Meaning::read_stored(key, Some(document)) {
                Ok(meaning) => meanings.add(meaning),
                Err(flaws) => unreadable.extend(flaws.into_iter().map(problem)),
            }
        }
        (meanings, unreadable)
    }

    /// Adds one. It replaces an earlier one of the same subject.
    pub fn add(&mut self, meaning: Meaning) {
        let policy = &mut self.policy;
        match meaning {
            Meaning::Settings(settings) => {
                let (mode, denied_v3) = settings.unwrap_or_default();
                (policy.mode, policy.denied_v3) = (Some(mode), Some(denied_v3));
            }
            Meaning::User(name, user) => policy.users.extend([(name, user)]),
            Meaning::Role(name, role) => policy.roles.extend([(name, role)]),
            Meaning::Grant(audience, roles) => policy.grants.extend([(audience, roles)]),
            Meaning::Topic(filter, rule) => policy.topic_rules.extend([(filter, rule)]),
            Meaning::Ban(target, ban) => policy.bans.extend([(target, ban.map(|(ban, _)| ban))]),
            Meaning::Issuer(name, issuer) => {
                policy.issuers.extend([(name, issuer.map(|(issuer, _)| issuer))])
            }
            Meaning::Token(name, token) => self.tokens.push((name, token)),
            Meaning::Flow(name, flow) => self.flows.push((name, flow)),
            Meaning::Resource(id, resource) => self.resources.extend([(id, resource)]),
        }
    }
}

/// A key that is left out keeps its value, so a file about `denied_v3` cannot open the cluster.
fn settings(document: &Value, stored: Option<&Value>) -> Read<(Mode, DeniedV3)> {
    let unreadable = (Mode::Enforce, DeniedV3::default());
    let old = stored.map(|old| settings(old, None).unwrap_or(unreadable)).unwrap_or_default();
    let mut fields = Fields::of(document);
    let mode = fields.optional("mode", word(&Mode::ALL.map(|mode| (mode.as_str(), mode))));
    let denied_v3 = fields.optional("denied_v3", word(&DENIED_V3));
    fields.finish().map(|()| (mode.unwrap_or(old.0), denied_v3.unwrap_or(old.1)))
}

fn grant(document: &Value) -> Read<Box<[Name]>> {
    let mut fields = Fields::of(document);
    let roles = fields.optional("roles", user::role_names);
    fields.finish().map(|()| roles.unwrap_or_default())
}

fn ban(document: &Value) -> Read<(Ban, String)> {
    let mut fields = Fields::of(document);
    let until = fields.optional("until", moment).unwrap_or(WallTime::NEVER);
    let reason = fields.optional("reason", text).unwrap_or_default();
    fields.finish().map(|()| (Ban { until }, reason.to_owned()))
}

fn issuer(document: &Value, stored: Option<&Value>) -> Read<(Issuer, Value)> {
    let document = issuers::document::to_store(document, stored);
    Ok((issuers::document::issuer(&document)?, document))
}

fn token(name: &Name, document: &Value, stored: Option<&Value>) -> Read<AdminToken> {
    let flaw = |TokenProblem { path, message }| Flaw {
        path: Some(path).filter(|key| !key.is_empty()).into_iter().collect(),
        message,
        hint: "a token has a role, a hash, and optionally an end".to_owned(),
    };
    AdminToken::read(name.as_str(), document, stored)
        .map_err(|problems| problems.into_iter().map(flaw).collect())
}
