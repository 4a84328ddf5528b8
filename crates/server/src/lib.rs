//! The daemon as a library: configuration, sockets, TLS, threads, admin HTTP around the pure node.
//!
//! Owns: everything of `quorate serve` that touches the operating system. Does not: decide anything about messages,
//! sessions or consensus; `quorate-node` does. Entry points: [`serve`], [`config::load`], [`daemon::Daemon`].
//! Invariants: all queues are bounded and say what happens when full; whoever starts a thread or task ends it.
//! Limits: see `limits`. See: ARCHITECTURE.md, docs/decisions/0006-threads-and-runtime.md.
#![cfg_attr(test, allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::cast_possible_truncation))]

pub mod admin;
mod base64;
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
pub use process::exit;
pub use quorate_config as config;
pub use serve::{ServeError, ServeOptions, serve};
