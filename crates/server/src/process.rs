//! Facilities of the process: clock, exit codes, logging and the memory budget.
//!
//! Owns: the settings that exist once per process. Does not: know the node.

pub mod clock;
pub mod exit;
pub mod logging;
pub mod memory_budget;
