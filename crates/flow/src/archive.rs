//! Archives: a flow's messages as a chain of objects in S3, Azure Blob Storage or a folder.
//!
//! Owns: the format, the names, and reading and writing them. Does not: receive or acknowledge messages; see `worker`.
//! Invariants: an object is never changed; its name follows from its predecessor alone, so of two writers only one creates it, and no
//! message is in two objects of a history. Limits: see `limits`. See: docs/decisions/0061-archives.md.

mod chain;
mod limits;
mod object;
mod reader;
mod rows;
mod shelf;
mod store;
#[cfg(test)]
mod tests;
mod upkeep;

pub use chain::{Appended, Chain};
pub use object::Header;
pub use reader::{Bound, Reader, Span};
pub use rows::{NotPruned, prune_rows};
pub use shelf::{Manifest, Shelf};
pub use store::Store;
pub use upkeep::{Verified, prune, verify};

/// Why an archive cannot be read or written. The text says what and where, and holds no secret.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Fault {
    /// The store is away or slow.
    #[error("{0}")]
    Passing(String),
    /// Somebody has to act: a secret is missing, access is denied, or the format is newer than this program.
    #[error("{0}")]
    Lasting(String),
    /// An object is not what was written.
    #[error("the object {place} is damaged: {why}")]
    Damaged {
        /// Its URL.
        place: String,
        /// How that shows.
        why: String,
    },
    /// An object of the chain is not there.
    #[error("object number {number} is missing from {place}")]
    Missing {
        /// The URL of its folder.
        place: String,
        /// Its number.
        number: u64,
    },
}

impl Fault {
    /// Whether it concerns one object, so that a reader can continue behind it.
    pub fn is_of_one_object(&self) -> bool {
        matches!(self, Fault::Damaged { .. } | Fault::Missing { .. })
    }
}
