//! The log file when standard error is one: where it was, and opening it again after it has been moved away.
//!
//! Owns: [`LogFile`]. Does not: open the first one, which whoever starts the program does; rotate.
//! Invariants: standard error is always open; when the file cannot be opened again, the log goes on where it was.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// Where standard error leads to.
#[derive(Clone, Debug, Default)]
pub struct LogFile(Option<PathBuf>);

impl LogFile {
    /// Of this process. Only Linux tells; elsewhere nothing is opened again.
    pub fn of_standard_error() -> LogFile {
        let path = std::fs::read_link("/proc/self/fd/2").ok();
        LogFile(path.filter(|path| path.is_absolute() && path.is_file()))
    }

    /// Opens the file again under the name that it had, unless it is still there. Gives its name when it was opened.
    ///
    /// # Errors
    /// When it cannot be opened.
    pub fn reopen(&self) -> io::Result<Option<&Path>> {
        let Some(path) = &self.0 else { return Ok(None) };
        if same(path)? {
            return Ok(None);
        }
        let file = OpenOptions::new().append(true).create(true).open(path)?;
        rustix::stdio::dup2_stderr(&file)?;
        Ok(Some(path))
    }
}

/// Whether the name still leads to the file that is open.
fn same(path: &Path) -> io::Result<bool> {
    let open = File::open("/proc/self/fd/2").and_then(|file| file.metadata())?;
    Ok(std::fs::metadata(path).is_ok_and(|there| (there.dev(), there.ino()) == (open.dev(), open.ino())))
}
