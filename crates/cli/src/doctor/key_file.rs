//! `secrets.key_file`: whether the node could seal and open passwords.

use std::path::Path;

use quorate_flow::secret::load_keys;

use super::finding::Finding;

/// What is wrong with the file.
pub fn check(file: &Path) -> Option<Finding> {
    let hint = "copy the file from another node, or from where it is kept beside the backups";
    load_keys(file).err().map(|why| Finding::error("key_file_unusable", "secrets.key_file", why, hint))
}
