//! `/v1/definitions`, and [`change()`], through which every route changes definitions.
//!
//! Owns: validating and proposing changes. Does not: know what a document means; `access::documents` does.
//! Limits: [`limits`]. See: docs/decisions/0056-definitions.md.

mod author;
pub mod change;
pub mod flows;
pub mod limits;
pub mod passwords;
pub mod plan;
pub mod purge;
pub mod read;
pub mod resources;
mod summary;
pub mod write;

pub use crate::admin::definitions::author::Author;
pub use crate::admin::definitions::change::{add, change};
