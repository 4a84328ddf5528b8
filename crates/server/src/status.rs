//! Measurements and records of this node: metrics, events, traces, free memory and disk space.
//!
//! Owns: the values. Does not: poll for them; the tasks in `watch` do.

pub mod client_log;
pub mod diagnostics;
pub mod disconnects;
pub mod events;
pub mod figures;
pub mod flows;
pub mod headroom;
pub mod history;
pub mod load_average;
pub mod memory;
pub mod metrics;
pub mod opentelemetry;
pub mod packet_trace;
pub mod resources;
pub mod split_cluster;
pub mod startup;
