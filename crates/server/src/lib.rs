//! The daemon as a library: sockets, TLS, threads and admin HTTP around the pure node.
//!
//! The crate is divided into rooms. Each imports only the rooms after it, which `cargo xtask tidy` checks:
//! `serve`, `admin`, `watch`, `inquiry`, `clients`, `peers`, `worker`, `disk`, `access`, `inbox`, `status`, `net`,
//! `process`, `limits`.
//!
//! Owns: everything in `quorate serve` that touches the operating system. Does not: decide anything about messages,
//! sessions or consensus; `quorate-node` does. Entry points: [`serve()`], [`serve::daemon::Daemon`].
//! Invariants: every queue is bounded and states what happens when it is full; the code that starts a thread or task ends it.
//! See: ARCHITECTURE.md, docs/decisions/0053-server-rooms.md, docs/decisions/0006-threads-and-runtime.md.
#![cfg_attr(test, allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::cast_possible_truncation))]

pub mod access;
pub mod admin;
pub mod clients;
pub mod disk;
pub mod inbox;
pub mod inquiry;
pub mod limits;
pub mod net;
pub mod peers;
pub mod process;
pub mod serve;
pub mod status;
#[cfg(test)]
mod testing;
pub mod watch;
pub mod worker;

pub use disk::{backup, rescue};
pub use net::tls::TlsFiles;
pub use process::exit;
pub use serve::arbiter::{ArbiterOptions, arbitrate};
pub use serve::{ServeError, ServeOptions, serve};
