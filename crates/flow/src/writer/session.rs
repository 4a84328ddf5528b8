//! Who writes into a table.
//!
//! Owns: [`Session`]. Does not: fence an older one; the writer does.

use crate::position::History;

/// The flow's session, as the connection that holds it knows it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Session {
    /// The cluster's history.
    pub history: History,
    /// The session's home partition.
    pub partition: u32,
    /// The connection's epoch.
    pub epoch: u64,
}
