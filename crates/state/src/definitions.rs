//! What operators define: documents under a kind and a name, one revision for all of them, and who changed what.
//!
//! Owns: the documents, the revision, the latest change records, and the rule by which a proposal is taken.
//! Does not: read a document. The proposing node has validated it against the revision that it replaces.
//! Invariants: a proposal is applied whole or not at all, and only to the revision before its own; the last record holds the
//! current revision. Limits: `DEFINITION_*`, `DEFINITIONS_*`, `CHANGE_RECORDS_MAX`. See: docs/decisions/0056-definitions.md.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;

use bytes::Bytes;
use quorate_codec::Text;

use crate::flow::FlowSession;
use crate::limits::{
    CHANGE_RECORD_BYTES_MAX, CHANGE_RECORDS_MAX, DEFINITION_CHANGE_BYTES_MAX, DEFINITION_EDITS_MAX,
    DEFINITION_KEY_BYTES_MAX, DEFINITIONS_BYTES_MAX, DEFINITIONS_MAX,
};

mod checkpoint;
#[cfg(test)]
mod tests;

/// Why control refuses a proposal that does not follow the current revision.
pub const CONFLICT: &str = "another change of the definitions came first";

/// The number of changes that the definitions have seen.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Revision(pub u64);

impl Revision {
    /// The revision that the next change makes.
    #[must_use]
    pub fn next(self) -> Revision {
        Revision(self.0.saturating_add(1))
    }
}

impl fmt::Display for Revision {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(formatter)
    }
}

/// Where a document is filed.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct DefinitionKey {
    /// What it defines, such as `user`.
    pub kind: Text,
    /// Its name within the kind.
    pub name: Text,
}

/// A document to set, or with `None` to remove.
pub type Edit = (DefinitionKey, Option<Bytes>);

/// One change, for the audit log.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ChangeRecord {
    /// The revision that the change made.
    pub revision: Revision,
    /// Seconds since 1970, by the clock of the node that proposed it.
    pub at_s: u64,
    /// Its author.
    pub who: Text,
    /// Where the request came from.
    pub from: Text,
    /// A summary, without secrets.
    pub what: Text,
}

/// A change that a node asks control for. Without edits it only checks that `record.revision` is the next one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Proposal {
    /// The record of the change, with the revision that it is to make.
    pub record: ChangeRecord,
    /// The edits, in ascending order of their keys.
    pub edits: Vec<Edit>,
    /// The sessions that flows have after the change. Control hands them to their partitions, also if there are no edits.
    pub flows: Vec<FlowSession>,
}

/// What a reader of the definitions needs in order to follow control.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DefinitionsUpdate {
    /// The revision after this update.
    pub revision: Revision,
    /// The edits and records replace everything known before.
    pub whole: bool,
    /// The edits.
    pub edits: Vec<Edit>,
    /// Their records, oldest first.
    pub records: Vec<ChangeRecord>,
}

/// The definitions of a cluster.
#[derive(Clone, Debug, Default)]
pub struct Definitions {
    documents: BTreeMap<DefinitionKey, Bytes>,
    /// Of all keys and documents.
    bytes: usize,
    records: VecDeque<ChangeRecord>,
    dirty_documents: BTreeSet<DefinitionKey>,
    dirty_records: BTreeSet<Revision>,
}

impl Proposal {
    /// The revision that the definitions have once control has taken this proposal.
    #[must_use]
    pub fn outcome(&self) -> Revision {
        let Revision(next) = self.record.revision;
        Revision(next.saturating_sub(u64::from(self.edits.is_empty())))
    }

    /// Why no revision would take this proposal.
    #[must_use]
    pub fn excess(&self) -> Option<&'static str> {
        let ChangeRecord { who, from, what, .. } = &self.record;
        let bytes: usize = self.edits.iter().map(|(key, document)| size(key, document.as_ref())).sum();
        if self.edits.len() > DEFINITION_EDITS_MAX || bytes > DEFINITION_CHANGE_BYTES_MAX {
            Some("the change is too large: split it into several")
        } else if self.edits.iter().any(|(key, _)| key.bytes() > DEFINITION_KEY_BYTES_MAX) {
            Some("the name of a definition is too long")
        } else if who.as_str().len() + from.as_str().len() + what.as_str().len() > CHANGE_RECORD_BYTES_MAX {
            Some("the description of the change is too long")
        } else if !self.edits.is_sorted_by(|(earlier, _), (later, _)| earlier < later) {
            Some("the change names a definition twice")
        } else {
            None
        }
    }
}

impl DefinitionKey {
    fn bytes(&self) -> usize {
        self.kind.as_str().len() + self.name.as_str().len()
    }
}

impl Definitions {
    /// The current revision; 0 before the first change.
    #[must_use]
    pub fn revision(&self) -> Revision {
        self.records.back().map_or_else(Revision::default, |record| record.revision)
    }

    /// Everything, for a reader that starts over. It shares the storage of the documents.
    #[must_use]
    pub fn whole(&self) -> DefinitionsUpdate {
        let edits = self.documents.iter().map(|(key, document)| (key.clone(), Some(document.clone())));
        let records = self.records.iter().cloned().collect();
        DefinitionsUpdate { revision: self.revision(), whole: true, edits: edits.collect(), records }
    }

    /// Takes a proposal, and returns what changed, if anything.
    pub(crate) fn apply(&mut self, proposal: &Proposal) -> Result<Option<DefinitionsUpdate>, &'static str> {
        self.check(proposal)?;
        if proposal.edits.is_empty() {
            return Ok(None);
        }
        let mut edits: Vec<Edit> = Vec::with_capacity(proposal.edits.len());
        for (key, document) in &proposal.edits {
            // Copies, because a slice would keep the whole entry in memory.
            let key = self.own_key(key.kind.as_str(), key.name.copied()).expect("the kind was a text");
            let document = document.as_deref().map(Bytes::copy_from_slice);
            self.set(key.clone(), document.clone());
            self.dirty_documents.insert(key.clone());
            edits.push((key, document));
        }
        let record = own_record(&proposal.record);
        self.dirty_records.insert(record.revision);
        self.records.push_back(record.clone());
        if self.records.len() > CHANGE_RECORDS_MAX {
            self.dirty_records.extend(self.records.pop_front().map(|oldest| oldest.revision));
        }
        Ok(Some(DefinitionsUpdate { revision: record.revision, whole: false, edits, records: vec![record] }))
    }

    fn check(&self, proposal: &Proposal) -> Result<(), &'static str> {
        if let Some(why) = proposal.excess() {
            return Err(why);
        }
        match proposal.record.revision.cmp(&self.revision().next()) {
            std::cmp::Ordering::Less => return Err(CONFLICT),
            std::cmp::Ordering::Greater => return Err("the change follows a revision that does not exist"),
            std::cmp::Ordering::Equal => {}
        }
        let (mut count, mut bytes) = (self.documents.len(), self.bytes);
        for (key, document) in &proposal.edits {
            if let Some(old) = self.documents.get(key) {
                (count, bytes) = (count - 1, bytes - size(key, Some(old)));
            }
            if let Some(new) = document {
                (count, bytes) = (count + 1, bytes + size(key, Some(new)));
            }
        }
        if count > DEFINITIONS_MAX || bytes > DEFINITIONS_BYTES_MAX {
            return Err("the cluster has too many definitions: remove some, or grant roles to an issuer");
        }
        Ok(())
    }

    /// A key that shares its kind with the other documents of that kind.
    fn own_key(&self, kind: &str, name: Text) -> Option<DefinitionKey> {
        let first = DefinitionKey { kind: Text::parse(kind).ok()?, name: Text::default() };
        let known = self.documents.range(&first..).next().map(|(key, _)| &key.kind);
        let kind = known.filter(|known| **known == first.kind).cloned().unwrap_or(first.kind);
        Some(DefinitionKey { kind, name })
    }

    fn set(&mut self, key: DefinitionKey, document: Option<Bytes>) {
        if let Some(old) = self.documents.remove(&key) {
            self.bytes -= size(&key, Some(&old));
        }
        if let Some(document) = document {
            self.bytes += size(&key, Some(&document));
            self.documents.insert(key, document);
        }
    }
}

fn size(key: &DefinitionKey, document: Option<&Bytes>) -> usize {
    key.bytes() + document.map_or(0, Bytes::len)
}

fn own_record(record: &ChangeRecord) -> ChangeRecord {
    let [who, from, what] = [&record.who, &record.from, &record.what].map(Text::copied);
    ChangeRecord { who, from, what, ..*record }
}
