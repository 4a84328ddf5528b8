//! When this node last gave a backup, which outlives its process.
//!
//! Owns: the file. Does not: take backups. Invariants: a file that cannot be read counts as none.
//! See: docs/formats/data-directory.md.

use std::io;

use quorate_storage::{Disk, small_file};

/// Seconds since 1970, as text.
const FILE: &str = "last-backup";

/// Largest file.
const FILE_BYTES_MAX: usize = 32;

/// When that was, in seconds since 1970; 0 for never.
pub fn read(disk: &dyn Disk) -> u64 {
    let bytes = small_file::read(disk, FILE, FILE_BYTES_MAX).ok().flatten().unwrap_or_default();
    std::str::from_utf8(&bytes).ok().and_then(|text| text.trim().parse().ok()).unwrap_or_default()
}

/// Remembers that one was given.
pub fn note(disk: &dyn Disk, at_s: u64) -> io::Result<()> {
    small_file::write(disk, FILE, format!("{at_s}\n").as_bytes())
}

#[cfg(test)]
mod tests {
    use quorate_storage::disk::memory::MemoryDisk;

    use super::*;

    #[test]
    fn time_of_the_last_backup_is_kept() {
        let disk = MemoryDisk::new();
        assert_eq!(read(&disk), 0);
        note(&disk, 7).unwrap();
        note(&disk, 1_766_600_000).unwrap();
        assert_eq!(read(&disk), 1_766_600_000);
        disk.replace(FILE, b"soon".to_vec());
        assert_eq!(read(&disk), 0);
    }
}
