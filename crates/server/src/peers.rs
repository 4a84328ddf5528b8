//! Protocols between nodes: incoming messages, bootstrap, join, repair and witnesses.
//!
//! Owns: both sides of each exchange. Does not: dial, frame or encrypt; `net` does.

pub mod bootstrap;
pub mod certificates;
pub mod inquiries;
pub mod join;
pub mod receiver;
pub mod repair;
pub mod witness;
