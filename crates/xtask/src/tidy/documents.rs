//! Rules on documents: links resolve, named documents exist, the code map is whole.
//!
//! Owns: the links of every Markdown file and the `docs/….md` paths that comments name.
//! Does not: fetch anything; links to other sites are not followed.
//! Invariants: code blocks are not searched for links.

use super::finding::Finding;
use super::source::{Source, is_word};
use super::source_rules::{machine_folders, names_machine_path};
use crate::markdown::{code_spans, has_anchor, links, prose};
use crate::tree::TextFile;

/// Findings in documents, and in comments that name documents. `exists` takes a path relative to the root.
pub fn check(markdown: &[TextFile], sources: &[Source], exists: &dyn Fn(&str) -> bool) -> Vec<Finding> {
    let mut findings = Vec::new();
    for file in markdown {
        for (number, line) in file.text.lines().enumerate() {
            if machine_folders().iter().any(|folder| names_machine_path(line, folder)) {
                findings.push(finding(
                    file,
                    number + 1,
                    "machine-path",
                    "names a folder of one machine".into(),
                ));
            }
        }
        for (number, line) in prose(&file.text) {
            for target in links(line) {
                findings.extend(broken_link(file, markdown, number, &target, exists));
            }
            for path in named_documents(line).chain(named_sources(line)).filter(|path| !exists(path)) {
                findings.push(finding(file, number, "link", format!("{path} does not exist")));
            }
        }
    }
    for source in sources {
        for (number, line) in source.numbered_lines() {
            for path in named_documents(&line.comment).filter(|path| !exists(path)) {
                let message = format!("{path} does not exist");
                findings.push(Finding { path: source.path.clone(), line: number, rule: "link", message });
            }
        }
    }
    findings
}

/// Every crate has its place in the code map of ARCHITECTURE.md.
pub fn check_code_map(markdown: &[TextFile], crates: &[String]) -> Vec<Finding> {
    let map = markdown.iter().find(|file| file.path == "ARCHITECTURE.md");
    let text = map.map_or("", |file| file.text.as_str());
    let missing = crates.iter().filter(|name| !text.contains(&format!("`crates/{name}`")));
    let message = |name: &String| format!("the code map does not name `crates/{name}`");
    let found = missing.map(|name| Finding {
        path: "ARCHITECTURE.md".into(),
        line: 0,
        rule: "code-map",
        message: message(name),
    });
    found.collect()
}

fn finding(file: &TextFile, line: usize, rule: &'static str, message: String) -> Finding {
    Finding { path: file.path.clone(), line, rule, message }
}

fn broken_link(
    file: &TextFile,
    markdown: &[TextFile],
    line: usize,
    target: &str,
    exists: &dyn Fn(&str) -> bool,
) -> Option<Finding> {
    if target.contains("://") || target.starts_with("mailto:") {
        return None;
    }
    let (path, anchor) = target.split_once('#').unwrap_or((target, ""));
    let resolved = if path.is_empty() { file.path.clone() } else { resolve(&file.path, path) };
    if !exists(&resolved) {
        return Some(finding(file, line, "link", format!("{target} does not exist")));
    }
    let document = markdown.iter().find(|other| other.path == resolved)?;
    let found = has_anchor(&document.text, anchor);
    (!found).then(|| finding(file, line, "link", format!("{target}: no such heading")))
}

/// A path as seen from the file that names it, relative to the root.
fn resolve(from: &str, path: &str) -> String {
    let mut parts: Vec<&str> = from.split('/').collect();
    parts.pop();
    for part in path.split('/') {
        match part {
            "." | "" => {}
            ".." => {
                parts.pop();
            }
            name => parts.push(name),
        }
    }
    parts.join("/")
}

/// Every `docs/….md` that a text names.
fn named_documents(text: &str) -> impl Iterator<Item = String> + '_ {
    text.match_indices("docs/").filter_map(|(position, _)| {
        let before = text.get(..position).and_then(|before| before.chars().next_back());
        let rest = text.get(position..)?;
        let path: String = rest.chars().take_while(|c| is_word(*c) || matches!(c, '/' | '.' | '-')).collect();
        let path = path.trim_end_matches('.');
        let starts = !before.is_some_and(|c| is_word(c) || matches!(c, '/' | '.' | '-'));
        (starts && path.ends_with(".md")).then(|| path.to_string())
    })
}

/// Every code span that is a plain path below `crates/` or `deploy/`.
fn named_sources(line: &str) -> impl Iterator<Item = String> + '_ {
    let paths = code_spans(line).filter(|span| span.starts_with("crates/") || span.starts_with("deploy/"));
    // Capitals may be a placeholder, as in `interface/VERSION.txt`.
    let is_plain =
        |path: &&str| path.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9' | '_' | '-' | '.' | '/'));
    paths.filter(is_plain).map(str::to_owned)
}
