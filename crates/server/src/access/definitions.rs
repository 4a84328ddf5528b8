//! The definitions as this node reads them.
//!
//! Owns: the stored documents, their meaning as a [`Policy`], as admin tokens and as flows, and the change records.
//! Does not: validate or propose a change; see `admin::definitions`.
//! Invariants: the policy is that of all documents or, if one cannot be read, one that admits nobody: skipping a document could
//! skip a deny rule or a ban. The mode stays as stored, and is `enforce` if it cannot be read. Admin tokens that can be read go on
//! working, so that an administrator can repair the definitions.
//! Limits: those of the store. An update costs time in proportion to its edits, unless a document is unreadable.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use ipnet::IpNet;
use quorate_access::{Ban, BanTarget, Changes, Mode, Policy, WallTime};
use quorate_api::definitions::Problem;
use quorate_api::publisher::Resource;
use quorate_codec::Text;
use quorate_flow::definition::Flow;
use quorate_node::client::Flows;
use quorate_state::definitions::{ChangeRecord, DefinitionKey, DefinitionsUpdate, Edit, Revision};
use quorate_state::limits::CHANGE_RECORDS_MAX;
use serde_json::Value;

use crate::access::admin_tokens::AdminTokens;
use crate::access::documents::flow::{FlowDefinition, dead_name};
use crate::access::documents::{Meaning, Meanings, problems};

/// The definitions as this node reads them.
#[derive(Default)]
pub struct Definitions {
    /// Their revision.
    pub revision: Revision,
    /// Who may do what over MQTT.
    pub policy: Policy,
    /// Who may do what on the admin listener.
    pub admin_tokens: AdminTokens,
    /// The flows, by name.
    pub flows: BTreeMap<String, Flow>,
    /// The same flows, as the connections of their workers need them.
    pub flow_entries: Flows,
    /// The resources of the publisher, by id.
    pub resources: BTreeMap<u64, Arc<Resource>>,
    /// They share their storage with control.
    documents: BTreeMap<DefinitionKey, Bytes>,
    /// Oldest first.
    records: VecDeque<ChangeRecord>,
    unreadable: Vec<Problem>,
}

impl Definitions {
    /// Follows control.
    pub fn update(&mut self, update: DefinitionsUpdate) {
        let DefinitionsUpdate { revision, whole, edits, records } = update;
        self.revision = revision;
        if whole {
            self.documents.clear();
            self.records.clear();
        }
        self.records.extend(records);
        self.records.drain(..self.records.len().saturating_sub(CHANGE_RECORDS_MAX));
        let is_applied = !whole && self.unreadable.is_empty() && self.apply(&edits).is_some();
        for (key, document) in edits {
            match document {
                Some(document) => self.documents.insert(key, document),
                None => self.documents.remove(&key),
            };
        }
        if !is_applied {
            self.read_all();
        }
    }

    /// What is wrong with the stored documents. While there is anything, the policy admits nobody.
    pub fn unreadable(&self) -> &[Problem] {
        &self.unreadable
    }

    /// A stored document, with the hashes in it.
    pub fn document(&self, kind: &str, name: &str) -> Option<Value> {
        serde_json::from_slice(self.stored(&key(kind, name)?)?).ok()
    }

    /// The bytes of a stored document.
    pub fn stored(&self, key: &DefinitionKey) -> Option<&Bytes> {
        self.documents.get(key)
    }

    /// The stored documents from a key on, in order.
    pub fn documents(&self, from: Bound<&DefinitionKey>) -> impl Iterator<Item = (&DefinitionKey, &Bytes)> {
        self.documents.range((from, Bound::Unbounded))
    }

    /// The records that control keeps, oldest first.
    pub fn records(&self) -> impl DoubleEndedIterator<Item = &ChangeRecord> {
        self.records.iter()
    }

    /// Applies all edits, or none.
    fn apply(&mut self, edits: &[Edit]) -> Option<()> {
        let mut meanings = Meanings::default();
        for (key, document) in edits {
            meanings.add(Meaning::read_stored(key, document.as_deref()).ok()?);
        }
        self.policy.apply(meanings.policy).ok()?;
        for (name, token) in meanings.tokens {
            self.admin_tokens.set(name, token);
        }
        self.set_flows(meanings.flows);
        self.set_resources(meanings.resources);
        Some(())
    }

    fn set_flows(&mut self, flows: Vec<(String, Option<Box<FlowDefinition>>)>) {
        for (name, definition) in flows {
            self.flows.remove(&name);
            self.flow_entries.remove(name.as_str());
            self.flow_entries.remove(&dead_name(&name));
            if let Some(FlowDefinition { flow, entry, dead_entry, .. }) =
                definition.map(|definition| *definition)
            {
                if let Some(entry) = dead_entry {
                    self.flow_entries.insert(dead_name(&name).into(), entry);
                }
                self.flow_entries.insert(name.as_str().into(), entry);
                self.flows.insert(name, flow);
            }
        }
    }

    fn set_resources(&mut self, resources: BTreeMap<u64, Option<Arc<Resource>>>) {
        for (id, resource) in resources {
            match resource {
                Some(resource) => self.resources.insert(id, resource),
                None => self.resources.remove(&id),
            };
        }
    }

    fn read_all(&mut self) {
        let (meanings, mut unreadable) = Meanings::of_stored(&self.documents);
        let is_mode_known = unreadable.iter().all(|problem| problem.kind != "policy");
        let mode = if is_mode_known { meanings.policy.mode } else { Some(Mode::Enforce) };
        self.admin_tokens = AdminTokens::default();
        for (name, token) in meanings.tokens {
            self.admin_tokens.set(name, token);
        }
        (self.flows, self.flow_entries, self.resources) = Default::default();
        self.set_flows(meanings.flows);
        self.set_resources(meanings.resources);
        self.policy = Policy::default();
        if unreadable.is_empty() {
            let misfits = self.policy.apply(meanings.policy).err().unwrap_or_default();
            unreadable = misfits.iter().map(|misfit| problems::of_misfit(misfit, |_| None)).collect();
        }
        if let Some(Problem { kind, name, path, message, .. }) = unreadable.first() {
            self.policy = closed(mode);
            tracing::error!(
                revision = self.revision.0,
                problems = unreadable.len(),
                kind,
                name,
                path = path.join("."),
                problem = message,
                "a stored definition cannot be read, so the policy admits nobody; replace or remove the definition"
            );
        } else if !self.unreadable.is_empty() {
            tracing::info!(revision = self.revision.0, "all stored definitions can be read again");
        }
        self.unreadable = unreadable;
    }
}

/// The key of a definition; `None` if no definition can have it.
pub fn key(kind: &str, name: &str) -> Option<DefinitionKey> {
    Some(DefinitionKey { kind: Text::parse(kind).ok()?, name: Text::parse(name).ok()? })
}

/// A policy that grants nothing and bans every address. Without the bans, clients with certificates would be admitted, and lose
/// their stored subscriptions for lack of rights.
fn closed(mode: Option<Mode>) -> Policy {
    let everywhere = [IpNet::V4(Default::default()), IpNet::V6(Default::default())];
    let bans = everywhere.map(|network| (BanTarget::Network(network), Some(Ban { until: WallTime::NEVER })));
    let mut policy = Policy::default();
    policy.apply(Changes { bans: bans.into(), mode, ..Changes::default() }).expect("bans refer to nothing");
    policy
}

#[cfg(test)]
mod tests;
