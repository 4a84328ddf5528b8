//! Doctored trees for the tests of the rules.

use super::finding::Finding;
use super::source::{self, Source};
use crate::tree::TextFile;

/// Files from pairs of path and content.
pub fn files(files: &[(&str, &str)]) -> Vec<TextFile> {
    files.iter().map(|(path, text)| TextFile { path: (*path).into(), text: (*text).into() }).collect()
}

/// Sources whose paths are relative to `crates/server/src`.
pub fn server_sources(sources: &[(&str, &str)]) -> Vec<Source> {
    let mut files = files(sources);
    for file in &mut files {
        file.path.insert_str(0, "crates/server/src/");
    }
    source::read(&files)
}

/// Asserts that there is exactly one finding for each expected text, and that its message contains the text.
#[track_caller]
pub fn assert_messages(findings: &[Finding], expected: &[&str]) {
    assert_eq!(findings.len(), expected.len(), "expected {expected:?}, found {findings:#?}");
    for (finding, text) in findings.iter().zip(expected) {
        assert!(finding.message.contains(text), "expected {text:?} in {finding}");
    }
}
