//! `[secrets]`: the key under which the passwords of the publisher's servers are stored.

use std::path::{Path, PathBuf};

use crate::reader::{Reader, Section};

/// The key for stored passwords.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SecretSettings {
    /// The file with the key, which is the same on every node.
    pub key_file: Option<PathBuf>,
}

pub(crate) fn read_secrets(
    reader: &mut Reader<'_>,
    mut section: Section<'_, '_>,
    base: &Path,
) -> SecretSettings {
    let key_file = section.path(reader, "key_file", base);
    section.finish(reader);
    SecretSettings { key_file }
}
