//! The system calls of the doctor that tests replace.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::time::{Duration, Instant};

use super::process;

/// What the doctor asks the operating system, so that a test can answer in its place.
pub trait Host: Send + Sync {
    /// Writes into a file, makes it durable, and says how long that took.
    fn write_durably(&self, file: &File, bytes: &[u8], offset: u64) -> io::Result<Duration>;

    /// Files that a process may have open.
    fn files_max(&self, pid: u32) -> Option<u64>;
}

/// The real operating system.
pub struct ThisHost;

impl Host for ThisHost {
    fn write_durably(&self, file: &File, bytes: &[u8], offset: u64) -> io::Result<Duration> {
        let begun = Instant::now();
        file.write_all_at(bytes, offset)?;
        file.sync_data()?;
        Ok(begun.elapsed())
    }

    fn files_max(&self, pid: u32) -> Option<u64> {
        process::files_limit(pid)
    }
}
