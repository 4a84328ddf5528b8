//! Encoding of a proposal to change the definitions, and of its record.
//!
//! See: docs/formats/entry.md.

use bytes::{BufMut, BytesMut};

use crate::definitions::{ChangeRecord, DefinitionKey, Proposal, Revision};
use crate::flow::FlowSession;
use crate::wire::{DecodeError, Reader, put_count, put_text};

pub(super) fn put_proposal(out: &mut BytesMut, proposal: &Proposal) {
    put_change_record(out, &proposal.record);
    put_count(out, proposal.edits.len());
    for (key, document) in &proposal.edits {
        put_text(out, key.kind.as_str());
        put_text(out, key.name.as_str());
        out.put_u8(u8::from(document.is_some()));
        if let Some(document) = document {
            put_count(out, document.len());
            out.put_slice(document);
        }
    }
    // They fill the rest of the command.
    proposal.flows.iter().for_each(|session| session.encode(out));
}

pub(super) fn proposal(reader: &mut Reader<'_>) -> Result<Proposal, DecodeError> {
    let record = change_record(reader)?;
    let mut edits = Vec::new();
    for _ in 0..reader.length()? {
        let key = DefinitionKey { kind: reader.text()?, name: reader.text()? };
        let length = if reader.flag()? { Some(reader.length()?) } else { None };
        edits.push((key, length.map(|length| reader.shared(length)).transpose()?));
    }
    let mut flows = Vec::new();
    while !reader.is_empty() {
        flows.push(FlowSession::read(reader)?);
    }
    Ok(Proposal { record, edits, flows })
}

pub(crate) fn put_change_record(out: &mut BytesMut, record: &ChangeRecord) {
    out.put_u64_le(record.revision.0);
    out.put_u64_le(record.at_s);
    for text in [&record.who, &record.from, &record.what] {
        put_text(out, text.as_str());
    }
}

pub(crate) fn change_record(reader: &mut Reader<'_>) -> Result<ChangeRecord, DecodeError> {
    let (revision, at_s) = (Revision(reader.u64()?), reader.u64()?);
    Ok(ChangeRecord { revision, at_s, who: reader.text()?, from: reader.text()?, what: reader.text()? })
}
