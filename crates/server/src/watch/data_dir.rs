//! Ends the node when its data folder is not where it was.
//!
//! A removed folder lives on in the files that the process has open, and takes writes and syncs as if nothing had happened. All of it is lost
//! with the process, and a removed folder on a second node would take the majority with it. So the node must not count what it writes there.
//! Owns: the check. Does not: get anything back. With an empty folder the next start joins anew, as after a lost disk.
//! Invariants: a folder that cannot be looked at is taken to be there; what is wrong with a disk shows when it is written.
//! See: docs/operations/failure-behaviour.md.

use std::path::PathBuf;
use std::sync::Arc;

use quorate_storage::identity::DirectoryLock;

use crate::disk::data_dir::{BODIES, CHECKPOINTS, LOG};
use crate::process::exit::{ExitCode, WAS_REMOVED, stop_now};

/// The data folder of a running node.
pub struct FolderWatch {
    /// Where it is.
    pub path: PathBuf,
    /// Taken when the node started.
    pub lock: Arc<DirectoryLock>,
}

impl FolderWatch {
    /// What is missing, in words; `None` while all is in place.
    fn loss(&self) -> Option<String> {
        if !self.lock.is_in_place().unwrap_or(true) {
            return Some("the data folder".to_owned());
        }
        let is_gone = |part: &&str| matches!(self.path.join(part).try_exists(), Ok(false));
        let lost = [LOG, BODIES, CHECKPOINTS].into_iter().find(is_gone)?;
        Some(format!("the folder {lost} in the data folder"))
    }

    /// Ends the process if something is missing. Blocks while the disk does not answer.
    pub fn look(&self) {
        if let Some(loss) = self.loss() {
            let path = self.path.display();
            let reason = format!(
                "{loss} {path} {WAS_REMOVED}, so further writes would be lost. If it \
                 was moved, move it back before the next start. If it is gone, start the node with an empty \
                 data folder: it rejoins and gets its data from the others"
            );
            stop_now(ExitCode::Disk, &reason);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use quorate_storage::disk::os::OsDisk;
    use quorate_storage::{Disk, identity};

    use super::*;
    use crate::testing::TestFolder;

    fn watch(folder: &Path) -> FolderWatch {
        let disk = OsDisk::new(folder).unwrap();
        for part in [LOG, BODIES, CHECKPOINTS] {
            disk.create_directory(part).unwrap();
        }
        let lock = Arc::new(identity::lock(&disk).unwrap());
        FolderWatch { path: folder.to_owned(), lock }
    }

    #[test]
    fn folder_that_is_removed_moved_or_replaced_is_noticed() {
        let folder = TestFolder::new();
        let data = folder.path().join("data");
        let aside = folder.path().join("aside");
        let first = watch(&data);
        assert_eq!(first.loss(), None);
        fs::rename(&data, &aside).unwrap();
        assert_eq!(first.loss().unwrap(), "the data folder");
        let second = watch(&data);
        assert_eq!(second.loss(), None);
        assert_eq!(first.loss().unwrap(), "the data folder", "another folder is in its place");
        fs::remove_dir_all(data.join(LOG)).unwrap();
        assert_eq!(second.loss().unwrap(), "the folder log in the data folder");
        fs::remove_dir_all(&data).unwrap();
        assert_eq!(second.loss().unwrap(), "the data folder");
    }
}
