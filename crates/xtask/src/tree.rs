//! The text files of the repository.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

/// Folders that hold nothing of ours.
const FOLDERS_SKIPPED: [&str; 4] = ["target", ".git", "quorate-data", "quorate-dev"];

/// A text file of the repository.
pub struct TextFile {
    /// Path relative to the root, with `/`.
    pub path: String,
    /// Its content.
    pub text: String,
}

impl TextFile {
    /// Whether the file is a page of the manual, which the packages install.
    pub fn is_manual(&self) -> bool {
        self.path.ends_with(".md") && (self.path.starts_with("docs/") || !self.path.contains('/'))
    }

    /// Whether the page describes today's program. The changelog and the decision records also name things that were
    /// removed or never built.
    pub fn describes_present(&self) -> bool {
        self.is_manual() && self.path != "CHANGELOG.md" && !self.path.starts_with("docs/decisions/")
    }
}

/// The content of the file at `path`; empty if there is no such file.
pub fn text_of<'a>(files: &'a [TextFile], path: &str) -> &'a str {
    files.iter().find(|file| file.path == path).map_or("", |file| &file.text)
}

/// Reads a file.
pub fn read(path: &Path) -> Result<String> {
    fs::read_to_string(path).with_context(|| format!("read {}", path.display()))
}

/// Writes a file.
pub fn write(path: &Path, text: &str) -> Result<()> {
    fs::write(path, text).with_context(|| format!("write {}", path.display()))
}

/// Every file with this extension below `root`, sorted by path.
pub fn text_files(root: &Path, extension: &str) -> Result<Vec<TextFile>> {
    files_where(root, |path| Path::new(path).extension().is_some_and(|found| found == extension))
}

/// Every file below `root` whose relative path is wanted, sorted by path. Bytes that are not UTF-8 are replaced.
pub fn files_where(root: &Path, wanted: impl Fn(&str) -> bool) -> Result<Vec<TextFile>> {
    let mut files = Vec::new();
    let mut folders = vec![root.to_path_buf()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(&folder).with_context(|| format!("list {}", folder.display()))? {
            let path = entry.with_context(|| format!("list {}", folder.display()))?.path();
            let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            if path.is_dir() {
                if !FOLDERS_SKIPPED.contains(&name.as_str()) {
                    folders.push(path);
                }
            } else if wanted(&relative(root, &path)) {
                let bytes = fs::read(&path).with_context(|| format!("read {}", path.display()))?;
                let text = String::from_utf8_lossy(&bytes).into_owned();
                files.push(TextFile { path: relative(root, &path), text });
            }
        }
    }
    files.sort_by(|a, b| a.path.cmp(&b.path));
    Ok(files)
}

fn relative(root: &Path, path: &Path) -> String {
    let inside: PathBuf = path.strip_prefix(root).unwrap_or(path).to_path_buf();
    inside.to_string_lossy().replace('\\', "/")
}
