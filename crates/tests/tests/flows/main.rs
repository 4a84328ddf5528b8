//! Flows as their users see them: nodes, their workers, a real PostgreSQL, and the stand-in for SQL Server.
//!
//! Owns: the cases, each with a cluster and a database of its own. Does not: repeat how values are read, which the tests of
//! `quorate-flow` do, or run for long, which the acceptance tests do.
//! Invariants: a test that needs PostgreSQL says "skipped" without it. Spec: contract D16.
#![allow(clippy::unwrap_used, clippy::indexing_slicing)]

mod archive;
mod backlog;
mod changes;
mod client;
mod dead;
mod failures;
mod feed;
mod messages;
mod plant;
mod positions;
mod replay;
mod restore;
mod trouble;
mod workers;
