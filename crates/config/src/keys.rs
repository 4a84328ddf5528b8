//! The keys: one file for each section of the configuration file.
//!
//! Owns: the type, bounds and parsing of each key. Does not: check relations between sections.

pub mod admin;
pub mod listener;
pub mod telemetry;
