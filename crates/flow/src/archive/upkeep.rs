//! Reads a shelf back to check it, and removes its old objects.
//!
//! Invariants: pruning notes the new beginning before it deletes anything, so a pruned object is never taken for a missing one; it
//! leaves the last object, from which the next one gets its name. Limits: `FAULTS_NAMED_MAX`.

use jiff::Timestamp;

use super::limits::FAULTS_NAMED_MAX;
use super::reader::search;
use super::{Fault, Header, Manifest, Reader, Shelf, Span};
use crate::position::Position;

/// What reading a shelf back has found.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Verified {
    /// Objects that are whole.
    pub objects: u64,
    /// Their messages within the span.
    pub messages: u64,
    /// Objects that are damaged or missing, and places where messages are missing between objects.
    pub faults: u64,
    /// The first of those, in words.
    pub examples: Vec<String>,
}

/// Reads the objects of a span, and checks each and their chain. `acknowledged` is a position that the shelf must have reached.
///
/// # Errors
/// The store's, or the manifest's.
pub async fn verify(shelf: Shelf, span: Span, acknowledged: Option<Position>) -> Result<Verified, Fault> {
    let (place, manifest) = (shelf.place(), shelf.manifest().await?);
    let lacks = |after, through| format!("{place} lacks the messages after position {after} up to {through}");
    let mut reader = Reader::open(shelf, span, None).await?;
    let mut reached = manifest.map(|manifest| manifest.after).filter(|_| span.from.is_none());
    let mut verified = Verified::default();
    loop {
        match reader.next().await {
            Ok(Some((header, messages))) => {
                if let Some(before) = reached.replace(header.last).filter(|before| *before < header.after) {
                    verified.note(lacks(before, header.after));
                }
                verified.objects += 1;
                verified.messages += messages.len() as u64;
            }
            Ok(None) => break,
            Err(fault) if fault.is_of_one_object() => {
                reached = None;
                verified.note(fault.to_string());
            }
            Err(fault) => return Err(fault),
        }
    }
    if let Some((last, acknowledged)) =
        reached.zip(acknowledged).filter(|(last, it)| last < it && span.to.is_none())
    {
        verified.note(lacks(last, acknowledged));
    }
    Ok(verified)
}

/// Removes the objects whose messages are all older than `before`, and none with a position after `needed_after`. Returns how many.
///
/// # Errors
/// The store's, or the manifest's. Pruning again finishes the work.
pub async fn prune(
    mut shelf: Shelf,
    before: Timestamp,
    needed_after: Option<Position>,
    is_dry_run: bool,
) -> Result<u64, Fault> {
    let (Some(manifest), Some(oldest), Some(last)) =
        (shelf.manifest().await?, shelf.oldest().await?, shelf.last().await?)
    else {
        return Ok(0);
    };
    let is_old =
        |header: &Header| header.latest < before && needed_after.is_none_or(|after| header.last <= after);
    let first = search(&mut shelf, manifest.first..last, is_old).await?;
    if !is_dry_run {
        if first > manifest.first {
            let after = shelf.header(first - 1).await?.last;
            shelf.replace_manifest(&Manifest { first, after, ..manifest }).await?;
        }
        for number in oldest..first {
            shelf.delete(number).await?;
        }
    }
    Ok(first.saturating_sub(oldest))
}

impl Verified {
    fn note(&mut self, fault: String) {
        self.faults += 1;
        if self.examples.len() < FAULTS_NAMED_MAX {
            self.examples.push(fault);
        }
    }
}
