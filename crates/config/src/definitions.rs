//! Files of definitions: TOML tables `[KIND.NAME]`, read into the documents of the admin API.
//!
//! Owns: the file format, resolving `password_file` and `password_variable`, and the place of each value.
//! Does not: know which kinds and keys exist. The node validates documents, and [`Definitions::locate`] places its findings.
//! Invariants: every error has a file, a line and a column. No error and no `Debug` output contains a password.
//! Limits: `DEFINITIONS_FILE_BYTES_MAX`. See: docs/operations/definitions.md.

mod document;
mod input;
mod slips;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ffi::OsString;
use std::fmt;
use std::path::{Path, PathBuf};

use serde_json::Value;
use toml::de::{DeTable, DeValue};

use crate::error::ConfigError;
use document::{Flaw, Member, Offsets};
pub use input::{PasswordError, read_password, read_text};

/// Looks up a variable of the environment.
type Environment<'a> = &'a dyn Fn(&str) -> Option<OsString>;

/// The definitions of some files, each of them once.
#[derive(Default)]
pub struct Definitions {
    files: Vec<File>,
    definitions: BTreeMap<(String, String), Definition>,
}

struct File {
    path: PathBuf,
    text: String,
    /// The offset at which each line begins.
    lines: Vec<usize>,
}

struct Definition {
    document: Value,
    /// Index into `files`.
    file: usize,
    offsets: Offsets,
}

/// Reads files of definitions. Relative paths in a file start from its folder.
///
/// # Errors
/// Every error of every file, ordered by place.
pub fn read(paths: &[impl AsRef<Path>]) -> Result<Definitions, Vec<ConfigError>> {
    read_in(paths, None, &|name| std::env::var_os(name))
}

/// Reads the definitions of one kind. The others need only be valid TOML, and their passwords are not looked up.
///
/// # Errors
/// As [`read`].
pub fn read_kind(paths: &[impl AsRef<Path>], kind: &str) -> Result<Definitions, Vec<ConfigError>> {
    read_in(paths, Some(kind), &|name| std::env::var_os(name))
}

fn read_in(
    paths: &[impl AsRef<Path>],
    only: Option<&str>,
    environment: Environment<'_>,
) -> Result<Definitions, Vec<ConfigError>> {
    let mut all = Definitions::default();
    let mut errors = Vec::new();
    for path in paths.iter().map(AsRef::as_ref) {
        match read_text(path) {
            Ok(text) => errors.extend(all.add(File::new(path, &text), only, environment)),
            Err(error) => errors.push(error),
        }
    }
    if errors.is_empty() { Ok(all) } else { Err(errors) }
}

impl Definitions {
    /// Kind, name and document of each definition. A user's document may contain its password.
    pub fn documents(&self) -> impl Iterator<Item = (&str, &str, &Value)> {
        self.definitions.iter().map(|((kind, name), found)| (kind.as_str(), name.as_str(), &found.document))
    }

    /// Places a problem that the node has found, or returns `None` if no file has this definition.
    ///
    /// `path` leads to a value in the document, such as `["rules", "2"]`. If the value is absent, the place is that of the
    /// nearest value that encloses it.
    #[must_use]
    pub fn locate(
        &self,
        kind: &str,
        name: &str,
        path: &[String],
        message: &str,
        hint: &str,
    ) -> Option<ConfigError> {
        let definition = self.definitions.get(&(kind.to_owned(), name.to_owned()))?;
        let flaw = Flaw::new(definition.offsets.of(path), message, hint);
        Some(self.files.get(definition.file)?.error(flaw))
    }

    /// Adds the definitions of a file, and returns its errors.
    fn add(&mut self, file: File, only: Option<&str>, environment: Environment<'_>) -> Vec<ConfigError> {
        let mut flaws = Vec::new();
        let (root, syntax) = DeTable::parse_recoverable(&file.text);
        let is_parsed = syntax.is_empty();
        flaws.extend(syntax.iter().map(|error| slips::explained(&file.text, error)));
        let tables = if is_parsed { tables(root.get_ref(), &mut flaws) } else { Vec::new() };
        for Table { kind, name, offset, members } in tables {
            if only.is_some_and(|only| only != kind) {
                continue;
            }
            let (mut document, mut offsets) = document::convert(kind, offset, &members, &mut flaws);
            if kind == "user" {
                let folder = file.path.parent().unwrap_or(Path::new(""));
                flaws.extend(
                    document::resolve_password(&mut document, &mut offsets, folder, environment).err(),
                );
            }
            match self.definitions.entry((kind.to_owned(), name.to_owned())) {
                Entry::Vacant(entry) => {
                    entry.insert(Definition { document: document.into(), file: self.files.len(), offsets });
                }
                Entry::Occupied(entry) => {
                    let first = self.files.get(entry.get().file).unwrap_or(&file);
                    let (line, _) = first.position(entry.get().offsets.of(&[]));
                    let hint = format!("remove this one or the one at {}:{line}", first.path.display());
                    flaws.push(Flaw::new(offset, format!("{kind} {name:?} is defined twice"), hint));
                }
            }
        }
        flaws.sort_by_key(|flaw| flaw.offset);
        let mut errors: Vec<ConfigError> = flaws.into_iter().map(|flaw| file.error(flaw)).collect();
        if !is_parsed {
            // Further syntax errors of a line follow from its first.
            errors.dedup_by_key(|error| error.line);
        }
        drop(root);
        self.files.push(file);
        errors
    }
}

impl fmt::Debug for Definitions {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_set().entries(self.definitions.keys()).finish()
    }
}

impl File {
    fn new(path: &Path, text: &str) -> File {
        let text = text.strip_prefix('\u{feff}').unwrap_or(text).to_owned();
        let lines = std::iter::once(0).chain(text.match_indices('\n').map(|(end, _)| end + 1)).collect();
        File { path: path.to_owned(), text, lines }
    }

    /// Line and column, from 1.
    fn position(&self, offset: usize) -> (usize, usize) {
        let line = self.lines.partition_point(|start| *start <= offset);
        let start = self.lines.get(line - 1).copied().unwrap_or(0);
        (line, self.text.get(start..offset).map_or(0, |before| before.chars().count()) + 1)
    }

    fn error(&self, Flaw { offset, message, hint }: Flaw) -> ConfigError {
        let (line, column) = self.position(offset);
        ConfigError { file: self.path.clone(), line, column, message, hint }
    }
}

/// One `[KIND.NAME]` of a file.
struct Table<'a> {
    kind: &'a str,
    name: &'a str,
    offset: usize,
    members: Vec<Member<'a>>,
}

fn tables<'a>(root: &'a DeTable<'a>, flaws: &mut Vec<Flaw>) -> Vec<Table<'a>> {
    let mut tables = Vec::new();
    for (key, value) in root {
        let (kind, offset): (&str, _) = (key.get_ref(), key.span().start);
        let DeValue::Table(named) = value.get_ref() else {
            let hint = match value.get_ref() {
                DeValue::Array(items) if items.iter().any(|item| item.get_ref().is_table()) => {
                    format!(
                        "write [{kind}.NAME], with single brackets; a node's configuration does not belong here"
                    )
                }
                _ => "put it below a heading such as [user.NAME], [role.NAME] or [policy]".to_owned(),
            };
            flaws.push(Flaw::new(offset, format!("`{kind}` is not a definition"), hint));
            continue;
        };
        let mut loose = Vec::new();
        for (key, value) in named {
            match value.get_ref() {
                DeValue::Table(table) => {
                    let members = table.iter().collect();
                    tables.push(Table { kind, name: key.get_ref(), offset: key.span().start, members });
                }
                _ => loose.push((key, value)),
            }
        }
        if kind == "policy" && !loose.is_empty() {
            tables.push(Table { kind, name: "settings", offset, members: loose });
        } else if !loose.is_empty() {
            let hint = format!("write [{kind}.NAME]; a node's configuration does not belong in this file");
            flaws.push(Flaw::new(offset, format!("[{kind}] has keys, but no name"), hint));
        }
    }
    tables.sort_by_key(|table| table.offset);
    tables
}
