//! A group's state as the contents of a backup.
//!
//! Owns: their order and size: bodies, records, the end. Does not: read or write anything itself.
//! Limits: `CHUNK_BYTES`, and one body or record more. See: docs/formats/backup.md.

use bytes::Bytes;
use quorate_node::machine::Machine;
use quorate_state::LogIndex;
use quorate_storage::AppliedMark;
use quorate_storage::snapshot::Content;

use crate::disk::snapshots::CHUNK_BYTES;

/// Gives all of a group to `put`. `records` are those of `machine`; `body` reads what an entry holds.
///
/// # Errors
/// The first one of `body` or `put`.
pub fn put_all<E>(
    machine: &Machine,
    mark: AppliedMark,
    records: Vec<(Bytes, Bytes)>,
    mut body: impl FnMut(LogIndex) -> Result<Bytes, E>,
    mut put: impl FnMut(Content) -> Result<(), E>,
) -> Result<(), E> {
    let (mut bodies, mut bytes, mut count) = (Vec::new(), 0, 0);
    // What is alive is not stored: it is counted from the state.
    let live_from = |from| machine.partition().and_then(|partition| partition.live_from(from));
    let mut next = live_from(LogIndex(1));
    while let Some(index) = next {
        let content = body(index)?;
        bytes += content.len();
        count += 1;
        bodies.push((index.0, content));
        if bytes >= CHUNK_BYTES {
            put(Content::Bodies(std::mem::take(&mut bodies)))?;
            bytes = 0;
        }
        next = live_from(LogIndex(index.0 + 1));
    }
    if !bodies.is_empty() {
        put(Content::Bodies(bodies))?;
    }
    let total = u64::try_from(records.len()).unwrap_or(u64::MAX);
    let (mut chunk, mut bytes) = (Vec::new(), 0);
    for (key, value) in records {
        bytes += key.len() + value.len();
        chunk.push((key, value));
        if bytes >= CHUNK_BYTES {
            put(Content::Records(std::mem::take(&mut chunk)))?;
            bytes = 0;
        }
    }
    if !chunk.is_empty() {
        put(Content::Records(chunk))?;
    }
    put(Content::End { mark, bodies: count, records: total })
}
