//! The keys: one file for each section of the configuration file.
//!
//! Owns: the type, bounds and parsing of each key. Does not: check relations between sections.

pub mod admin;
pub mod cluster;
pub mod limits;
pub mod listener;
pub mod log;
pub mod node;
pub mod peer;
pub mod secrets;
pub mod site;
pub mod storage;
pub mod sys;
pub mod telemetry;
