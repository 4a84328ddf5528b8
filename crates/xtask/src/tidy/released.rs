//! Programs written against a release keep working: every entry of a released interface still exists.
//!
//! Does not: run the program; `ci` checks that the current list describes it.

use super::finding::Finding;
use crate::interface::{CURRENT, FOLDER, entries};
use crate::tree::{TextFile, text_of};

/// Reports the entries of the released lists that the current list lacks.
pub fn check(lists: &[TextFile]) -> Vec<Finding> {
    let current = entries(text_of(lists, CURRENT));
    let releases: Vec<_> =
        lists.iter().filter(|list| list.path.starts_with(FOLDER) && list.path != CURRENT).collect();
    if releases.is_empty() {
        return vec![Finding::new(FOLDER, 0, "released", "the list of the last release is missing")];
    }
    let mut findings = Vec::new();
    for release in releases {
        let missing = &entries(&release.text) - &current;
        for (number, entry) in (1..).zip(release.text.lines()).filter(|(_, entry)| missing.contains(entry)) {
            let message = format!("`{entry}` was released and must not change or disappear");
            findings.push(Finding::new(&release.path, number, "released", message));
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tidy::testing::{assert_messages, files};

    fn against_release(current: &str) -> Vec<Finding> {
        check(&files(&[
            (CURRENT, current),
            (&format!("{FOLDER}/1.0.0.txt"), "# Note\nexit 2\nmetric a gauge\n"),
        ]))
    }

    #[test]
    fn addition_passes() {
        assert_messages(&against_release("exit 2\nexit 3\nmetric a gauge"), &[]);
    }

    #[test]
    fn removed_or_changed_entry_is_flagged() {
        assert_messages(&against_release("exit 27\nmetric a counter"), &["`exit 2`", "`metric a gauge`"]);
    }

    #[test]
    fn missing_release_list_is_flagged() {
        assert_messages(&check(&files(&[(CURRENT, "exit 2")])), &["is missing"]);
    }
}
