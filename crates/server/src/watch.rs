//! Periodic tasks that watch the node, and the readiness verdict.
//!
//! Owns: the tasks. Does not: hold the values that lower rooms read; those are in `status` and `clients::admission`.

pub mod admission;
pub mod context;
pub mod data_dir;
pub mod disk_space;
pub mod flows;
pub mod health;
pub mod key_sets;
pub mod memory;
pub mod sampler;
pub mod split_cluster;
pub mod sys_topics;
pub mod token_secrets;
