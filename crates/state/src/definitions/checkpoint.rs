//! Definitions as checkpoint records: one for each document, and one for each change record.
//!
//! See: docs/formats/checkpoint.md.

use bytes::{Bytes, BytesMut};
use quorate_codec::Text;

use super::{ChangeRecord, DefinitionKey, Definitions, Revision, own_record};
use crate::changes::Changes;
use crate::encode::definitions::{change_record, put_change_record};
use crate::record::{Key, KeyReader, RestoreError, kind};
use crate::wire::Reader;

/// Between kind and name. No text contains it, and it sorts first, so keys sort as [`DefinitionKey`] does.
const SEPARATOR: &str = "\0";

impl Definitions {
    /// Adds the records that changed since the last call.
    pub(crate) fn changes(&mut self, changes: &mut Changes) {
        for key in std::mem::take(&mut self.dirty_documents) {
            changes.push((document_key(&key), self.documents.get(&key).map(|document| document.to_vec())));
        }
        for revision in std::mem::take(&mut self.dirty_records) {
            let at = self.records.binary_search_by_key(&revision, |record| record.revision).ok();
            changes.push((record_key(revision), at.and_then(|at| self.records.get(at)).map(record_content)));
        }
    }

    /// All records, in byte order of their keys.
    pub(crate) fn records(&self) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
        let documents = self.documents.iter().map(|(key, document)| (document_key(key), document.to_vec()));
        documents
            .chain(self.records.iter().map(|record| (record_key(record.revision), record_content(record))))
    }

    pub(crate) fn restore_document(
        &mut self,
        key: &mut KeyReader<'_>,
        content: &Bytes,
    ) -> Result<(), RestoreError> {
        let parts = key.text()?.split_once(SEPARATOR);
        let filed = parts.and_then(|(kind, name)| self.own_key(kind, Text::parse(name).ok()?));
        let filed = filed.ok_or(RestoreError::Key { kind: kind::DEFINITION })?;
        self.set(filed, Some(Bytes::copy_from_slice(content)));
        Ok(())
    }

    pub(crate) fn restore_change(
        &mut self,
        key: &mut KeyReader<'_>,
        content: &Bytes,
    ) -> Result<(), RestoreError> {
        let mut reader = Reader::new(content);
        let record = change_record(&mut reader).and_then(|record| reader.done().map(|()| record));
        let record = record.map_err(key.content())?;
        if Revision(key.u64()?) != record.revision {
            return Err(RestoreError::Key { kind: kind::CHANGE });
        }
        self.records.push_back(own_record(&record));
        Ok(())
    }

    /// The state is about to be stored whole.
    pub(crate) fn forget_marks(&mut self) {
        self.dirty_documents.clear();
        self.dirty_records.clear();
    }
}

fn document_key(key: &DefinitionKey) -> Vec<u8> {
    Key::new(kind::DEFINITION).text(&[key.kind.as_str(), key.name.as_str()].join(SEPARATOR)).finish()
}

fn record_key(revision: Revision) -> Vec<u8> {
    Key::new(kind::CHANGE).u64(revision.0).finish()
}

fn record_content(record: &ChangeRecord) -> Vec<u8> {
    let mut out = BytesMut::new();
    put_change_record(&mut out, record);
    out.into()
}
