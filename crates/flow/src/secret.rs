//! The secrets that a definition names, and how a worker looks them up.
//!
//! Invariants: an error never quotes a secret; a file is read for each use, so it can change without a restart.
//! Limits: `SECRET_BYTES_MAX`.

use std::fmt;
use std::io::Read;
use std::path::{Path, PathBuf};

use crate::limits::SECRET_BYTES_MAX;
use crate::seal::Keys;

/// The variable in which a worker finds the path of the key file. A node sets it for its own workers.
pub const KEY_FILE_VARIABLE: &str = "QUORATE_SECRETS_KEY_FILE";

/// Where the process of a flow finds a connection string, a password or a key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Secret {
    /// In this environment variable.
    Env(String),
    /// In this file.
    File(PathBuf),
    /// In the definition, under the key of the nodes. It is empty in a definition that was shown.
    Sealed(String),
}

impl fmt::Display for Secret {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Secret::Env(name) => write!(formatter, "env:{name}"),
            Secret::File(path) => write!(formatter, "file:{}", path.display()),
            Secret::Sealed(_) => formatter.write_str("the definition"),
        }
    }
}

impl Secret {
    /// Its text, without the byte-order mark and the line end that editors add.
    ///
    /// # Errors
    /// Why it cannot be read. The caller names the secret.
    pub fn read(&self) -> Result<String, String> {
        let bytes = match self {
            Secret::Sealed(sealed) if sealed.is_empty() => {
                return Err(
                    "only the nodes can open it; `quorate doctor --flow NAME` says how they fare".to_owned()
                );
            }
            Secret::Sealed(sealed) => {
                let file = std::env::var_os(KEY_FILE_VARIABLE)
                    .ok_or("it is sealed, and this node has no `secrets.key_file`")?;
                return load_keys(file.as_ref())?.open(sealed);
            }
            Secret::Env(name) => {
                let unset = "the variable is not set; set it for the worker, which by default has the environment of its node";
                std::env::var_os(name).ok_or(unset)?.into_encoded_bytes()
            }
            Secret::File(path) => {
                let mut bytes = Vec::new();
                let read = std::fs::File::open(path)
                    .and_then(|file| file.take(SECRET_BYTES_MAX + 1).read_to_end(&mut bytes));
                read.map_err(|error| error.to_string())?;
                bytes
            }
        };
        if bytes.len() as u64 > SECRET_BYTES_MAX {
            return Err(format!("it is longer than {SECRET_BYTES_MAX} bytes"));
        }
        let text = String::from_utf8(bytes).ok().filter(|text| !text.contains('\0'));
        let text = text.ok_or("it is not UTF-8; save it in that encoding")?;
        Ok(text.trim_start_matches('\u{feff}').trim().to_owned())
    }
}

/// Reads the key file of a node.
///
/// # Errors
/// What is wrong with it.
pub fn load_keys(file: &Path) -> Result<Keys, String> {
    let keys = Secret::File(file.to_owned()).read().and_then(|text| Keys::parse(&text));
    keys.map_err(|why| format!("cannot use the key file {}: {why}", file.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_reads_as_people_save_it_and_errors_quote_none_of_it() {
        let path = std::env::temp_dir().join(format!("quorate-flow-secret-{}", std::process::id()));
        let saved = |bytes: &[u8]| {
            std::fs::write(&path, bytes).unwrap();
            Secret::File(path.clone()).read()
        };
        assert_eq!(saved(b"\xef\xbb\xbfhost=db password=marked\r\n").unwrap(), "host=db password=marked");
        for wrong in [&b"m\0a\0r\0k\0"[..], b"password=marked\xe9", &b"marked".repeat(20_000)] {
            let error = saved(wrong).unwrap_err();
            assert!(!error.contains("marked"), "{error}");
        }
        std::fs::remove_file(path).unwrap();
    }
}
