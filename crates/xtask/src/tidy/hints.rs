//! Hints name pages that the user has: messages, help, the dashboard and `deploy/` refer only to the installed manual.
//!
//! Invariants: a page is named by its path from the root, which is also its path below `/usr/share/doc/quorate`.

use super::finding::Finding;
use super::source::{Source, is_word};
use crate::markdown::has_anchor;
use crate::tree::TextFile;

/// Crates whose messages are for contributors, who have the whole repository.
const DEVELOPMENT: [&str; 4] = ["faults", "sim", "tests", "xtask"];

/// Checks the strings of `sources` and the whole text of `shipped`.
pub fn check(pages: &[TextFile], sources: &[Source], shipped: &[TextFile]) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut check_line = |path: &str, number, text: &str| {
        for name in named_pages(text).filter(|name| !is_installed(name, pages)) {
            let message =
                format!("{name} is not in the manual; name an existing page by its full path, docs/…");
            findings.push(Finding::new(path, number, "hint", message));
        }
    };
    for source in
        sources.iter().filter(|source| source.crate_folder().is_some_and(|name| !DEVELOPMENT.contains(&name)))
    {
        for (number, line) in source.production_lines() {
            check_line(&source.path, number, line.raw.strip_suffix(&line.comment).unwrap_or(&line.raw));
        }
    }
    for file in shipped {
        (1..).zip(file.text.lines()).for_each(|(number, line)| check_line(&file.path, number, line));
    }
    findings
}

/// Skips Markdown links: they belong to generated pages, where `documents` checks them.
fn named_pages(text: &str) -> impl Iterator<Item = &str> {
    let words = text.split(' ').filter(|word| !word.contains("]("));
    let names = words.flat_map(|word| word.split(|c| !is_word(c) && !matches!(c, '/' | '.' | '-' | '#')));
    names.map(|name| name.trim_end_matches('.')).filter(|name| name.ends_with(".md") || name.contains(".md#"))
}

fn is_installed(name: &str, pages: &[TextFile]) -> bool {
    let name = name.rsplit("/share/doc/quorate/").next().unwrap_or(name);
    let (path, anchor) = name.split_once('#').unwrap_or((name, ""));
    pages.iter().any(|page| page.path == path && page.is_manual() && has_anchor(&page.text, anchor))
}

#[cfg(test)]
mod tests {
    use crate::tidy::testing::{assert_messages, files, server_sources};

    fn check(hint: &str, expected: &[&str]) {
        let pages = files(&[("docs/a.md", "# Two words"), ("fuzz/README.md", "")]);
        let sources = server_sources(&[("a.rs", &format!("const HINT: &str = \"{hint}\"; // other.md"))]);
        assert_messages(&super::check(&pages, &sources, &[]), expected);
        assert_messages(&super::check(&pages, &[], &files(&[("deploy/unit", hint)])), expected);
    }

    #[test]
    fn installed_page_passes() {
        check("see docs/a.md. Or (docs/a.md#two-words), file:/usr/share/doc/quorate/docs/a.md", &[]);
    }

    #[test]
    fn page_or_section_that_the_user_cannot_find_is_flagged() {
        for name in ["a.md", "docs/b.md", "docs/a.md#gone", "fuzz/README.md"] {
            check(&format!("see {name}."), &[name]);
        }
    }
}
