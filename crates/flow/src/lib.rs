//! Flows: the messages of a session become rows of a table, each exactly once (contract D16), or cross a bridge to another system.
//!
//! Owns: what a flow's definition means, the mapping from a message to a row, the transaction that writes rows together with the
//! flow's position, the clients of the databases, the bridges, the templates of the publisher, and the worker that joins them to a session.
//! Does not: know `node`, `state` or `storage`.
//! Invariants: a message's text reaches a database only as a bound value; no password is part of an error or of `Debug` output.
//! Limits: see `limits`. See: docs/decisions/0057-flows-into-tables.md.
#![cfg_attr(test, allow(clippy::unwrap_used, clippy::indexing_slicing))]

#[cfg(feature = "worker")]
pub mod archive;
#[cfg(feature = "worker")]
pub mod bridge;
pub mod database;
pub mod definition;
pub mod letter;
pub mod letters;
pub mod limits;
mod line;
pub mod map;
pub mod message;
#[cfg(feature = "mssql")]
pub mod mssql;
pub mod origin;
pub mod position;
#[cfg(feature = "postgres")]
pub mod postgres;
pub mod property;
pub mod publisher;
pub mod rest;
pub mod seal;
pub mod secret;
#[cfg(all(feature = "mssql", feature = "postgres"))]
pub mod server;
pub mod value;
#[cfg(feature = "worker")]
pub mod worker;
pub mod writer;
