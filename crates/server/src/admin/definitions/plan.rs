//! From a request and the stored documents to the edits that control is asked for.
//!
//! Owns: comparing, pruning, and collecting the problems of documents. Does not: wait, hash a password, or hold a lock.
//! Invariants: a definition that would be stored as it already is gets no edit; only the kinds that the request names are pruned.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;
use quorate_access::{Policy, Verifier};
use quorate_api::definitions::{Change, Changed, Definition, DefinitionsChange, KINDS, Problem};
use quorate_state::definitions::{DefinitionKey, Edit, Revision};
use serde_json::{Value, json};

use crate::access::definitions::{Definitions, key};
use crate::access::documents::fields::{Flaw, Read};
use crate::access::documents::subject::{Subject, unknown_kind};
use crate::access::documents::{Before, Meaning, Meanings, problems};

/// A verifier of the password in each written document that has one.
pub type Hashed = BTreeMap<DefinitionKey, Verifier>;

/// A request, with its definitions under the keys that store them.
pub struct Request {
    /// The revision that it is meant for.
    pub revision: Option<Revision>,
    /// Nothing is to be changed.
    pub dry_run: bool,
    /// None of its definitions may exist yet.
    pub adds_only: bool,
    /// It may remove flows, with whatever waits for them.
    pub removes_flows: bool,
    /// The definitions, as they were spelled.
    pub written: BTreeMap<DefinitionKey, Definition>,
    prune: Vec<String>,
    /// What is wrong at any revision.
    problems: Vec<Problem>,
}

/// The stored documents that a request depends on.
pub struct Base {
    /// Their revision.
    pub revision: Revision,
    /// The documents that it names or prunes; all documents while one is unreadable.
    pub documents: BTreeMap<DefinitionKey, Bytes>,
    is_damaged: bool,
}

/// What a request does to a [`Base`].
#[derive(Default)]
pub struct Plan {
    /// The edits, in the order of their keys.
    pub edits: Vec<Edit>,
    /// Their meaning.
    pub meanings: Meanings,
    problems: Vec<Problem>,
}

impl Request {
    /// Sorts a request.
    pub fn new(change: DefinitionsChange) -> Request {
        let DefinitionsChange { revision, dry_run, prune, definitions } = change;
        let unknown = prune.iter().filter(|kind| !KINDS.contains(&kind.as_str()));
        let mut found: Vec<_> = unknown.map(|kind| problems::of_flaw(kind, "", unknown_kind(kind))).collect();
        let mut written = BTreeMap::new();
        for definition in definitions {
            let Definition { kind, name, .. } = &definition;
            // A definition without a subject can still be removed, if it is stored.
            let key = Subject::read(kind, name).map(|subject| subject.key());
            match key.or_else(|flaw| self::key(kind, name).ok_or(flaw)) {
                Ok(key) if written.contains_key(&key) => {
                    let flaw = Flaw::new("the change has this definition twice", "merge the two");
                    found.push(problems::of_flaw(kind, name, flaw));
                }
                Ok(key) => written.extend([(key, definition)]),
                Err(flaw) => found.push(problems::of_flaw(kind, name, flaw)),
            }
        }
        Request {
            revision: revision.map(Revision),
            dry_run,
            adds_only: false,
            removes_flows: false,
            written,
            prune,
            problems: found,
        }
    }

    fn prunes(&self, key: &DefinitionKey) -> bool {
        self.prune.iter().any(|kind| kind == key.kind.as_str())
    }
}

impl Base {
    /// Copies what the request needs, so that the plan can be made without the lock.
    pub fn of(definitions: &Definitions, request: &Request) -> Base {
        let is_damaged = !definitions.unreadable().is_empty();
        let named = request.written.keys().filter_map(|key| Some((key, definitions.stored(key)?)));
        let pruned =
            (is_damaged || !request.prune.is_empty()).then(|| definitions.documents(Bound::Unbounded));
        let pruned = pruned.into_iter().flatten().filter(|(key, _)| is_damaged || request.prunes(key));
        let documents = named.chain(pruned).map(|(key, document)| (key.clone(), document.clone())).collect();
        Base { revision: definitions.revision, documents, is_damaged }
    }

    /// A stored document.
    pub fn document(&self, key: &DefinitionKey) -> Option<Value> {
        serde_json::from_slice(self.documents.get(key)?).ok()
    }

    /// The effect of an edit.
    pub fn changed(&self, (key, document): &Edit) -> Changed {
        let change = match document {
            None => Change::Removed,
            Some(_) if self.documents.contains_key(key) => Change::Changed,
            Some(_) => Change::Added,
        };
        Changed { kind: key.kind.as_str().to_owned(), name: key.name.as_str().to_owned(), change }
    }
}

impl Plan {
    /// Reads the documents of a request and compares them with the stored ones.
    pub fn new(request: &Request, base: &Base, hashed: &Hashed) -> Plan {
        let mut plan = Plan { problems: request.problems.clone(), ..Plan::default() };
        for (key, Definition { kind, name, document }) in &request.written {
            if document.is_null() && base.documents.contains_key(key) {
                plan.remove(key);
                continue;
            }
            let stored = base.document(key);
            let before = Before { stored: stored.as_ref(), hashed: hashed.get(key) };
            let written = Some(document).filter(|document| !document.is_null());
            match read(key, written, before) {
                Ok(meaning) => plan.set(key, meaning, base),
                Err(flaws) => {
                    plan.problems.extend(flaws.into_iter().map(|flaw| problems::of_flaw(kind, name, flaw)));
                    // With an empty document in its place, those who refer to it are not blamed as well.
                    if let Ok(empty) = read(key, Some(&json!({})), Before::default()) {
                        plan.meanings.add(empty);
                    }
                }
            }
        }
        for key in
            base.documents.keys().filter(|key| request.prunes(key) && !request.written.contains_key(key))
        {
            plan.remove(key);
        }
        plan.edits.sort_by(|(left, _), (right, _)| left.cmp(right));
        if base.is_damaged && plan.problems.is_empty() {
            plan.problems = plan.problems_of_all(base);
        }
        plan
    }

    /// Everything that is wrong. `policy` is that of the base.
    pub fn problems(&self, request: &Request, base: &Base, policy: &Policy) -> Vec<Problem> {
        let written = |key: &DefinitionKey| match request.written.get(key) {
            Some(definition) => Some(&definition.document),
            None => request.prunes(key).then_some(&Value::Null),
        };
        let misfits = if base.is_damaged { Vec::new() } else { policy.problems(&self.meanings.policy) };
        let misfits = misfits.iter().map(|misfit| problems::of_misfit(misfit, written));
        self.problems.iter().cloned().chain(misfits).collect()
    }

    fn set(&mut self, key: &DefinitionKey, meaning: Meaning, base: &Base) {
        let document = meaning.stored().map(|document| Bytes::from(document.to_string()));
        if document.as_ref() != base.documents.get(key) {
            self.edits.push((key.clone(), document));
            self.meanings.add(meaning);
        }
    }

    fn remove(&mut self, key: &DefinitionKey) {
        self.edits.push((key.clone(), None));
        if let Ok(meaning) = Meaning::read_stored(key, None) {
            self.meanings.add(meaning);
        }
    }

    /// While a document is unreadable there is no policy to check against, and a change has to repair it.
    fn problems_of_all(&self, base: &Base) -> Vec<Problem> {
        let mut documents = base.documents.clone();
        for (key, document) in &self.edits {
            documents.remove(key);
            documents.extend(document.clone().map(|document| (key.clone(), document)));
        }
        let (meanings, mut found) = Meanings::of_stored(&documents);
        let misfits = Policy::default().problems(&meanings.policy);
        found.extend(misfits.iter().map(|misfit| problems::of_misfit(misfit, |_| None)));
        found
    }
}

fn read(key: &DefinitionKey, document: Option<&Value>, before: Before<'_>) -> Read<Meaning> {
    Meaning::read(Subject::read(key.kind.as_str(), key.name.as_str())?, document, before)
}

#[cfg(test)]
mod tests;
