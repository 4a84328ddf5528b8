//! The data directory and the threads that write it: log, checkpoints, snapshots and backups.
//!
//! Owns: every write to the data directory. Does not: step the node; results go to the worker through `inbox`.

pub mod backup;
pub mod checkpoint_writer;
pub mod checkpoints;
pub mod compaction;
pub mod damaged;
pub mod data_dir;
pub mod disk_full;
pub mod founding;
pub mod log_queue;
pub mod log_source;
pub mod log_writer;
pub mod rescue;
pub mod scrub;
pub mod snapshots;
