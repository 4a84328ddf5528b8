//! Facilities of the process: clock, exit codes, logging, the memory budget, threads for handshakes, and children.
//!
//! Owns: the settings that exist once per process. Does not: know the node.

pub mod clock;
pub mod exit;
pub mod handshake_threads;
pub mod logging;
pub mod memory_budget;
pub mod program;
pub mod scheduler;
