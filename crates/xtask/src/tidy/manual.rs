//! The manual's lists of keys, flags, metrics and exit codes match the program, in both directions.
//!
//! Owns: the page that holds each list, and the shape of its rows; keys and metrics that other pages mention.
//! Does not: compare descriptions or defaults; check limits, which `limits` does.

use std::collections::BTreeSet;

use super::finding::Finding;
use super::source::is_word;
use crate::interface::entries;
use crate::markdown::{cell, code_spans, prose};
use crate::tree::{TextFile, text_of};

const KEYS: &str = "docs/configuration.md";
const FLAGS: &str = "docs/operations/cli.md";
const METRICS: &str = "docs/metrics.md";
const EXIT_CODES: &str = "docs/operations/exit-codes.md";

/// Endings that make `node.rs` a file name rather than a key of `[node]`.
const EXTENSIONS: [&str; 8] = ["rs", "md", "json", "toml", "pem", "key", "log", "js"];

/// Values of the Helm chart that look like configuration keys.
const CHART_VALUES: [&str; 1] = ["cluster.founders"];

/// Names on a page, each with its line.
type Listed = Vec<(usize, String)>;

/// Compares the pages with `interface`, the current list of `cargo xtask interface`.
pub fn check(pages: &[TextFile], interface: &str) -> Vec<Finding> {
    let entries = entries(interface);
    let of_kind = |kind| entries.iter().filter_map(move |entry| entry.strip_prefix(kind));
    // The fields of an inline table are described in the row of its key.
    let keys = of_kind("key ").filter(|key| key.matches('.').count() == 1).collect();
    let flags = of_kind("flag ").chain(of_kind("alias ")).flat_map(|entry| entry.split(' '));
    let flags = flags.filter(|word| is_flag(word)).collect();
    let metrics = of_kind("metric ").filter_map(|entry| entry.split(' ').next()).collect();
    let is_metric = |word: &str| word.starts_with("quorate_") || word.starts_with("process_");
    let is_code = |word: &str| word.parse::<u8>().is_ok();

    let mut findings = compare(KEYS, &listed_keys(text_of(pages, KEYS)), &keys);
    findings.extend(compare(FLAGS, &first_cells(text_of(pages, FLAGS), is_flag), &flags));
    findings.extend(compare(METRICS, &first_cells(text_of(pages, METRICS), is_metric), &metrics));
    findings.extend(compare(
        EXIT_CODES,
        &first_cells(text_of(pages, EXIT_CODES), is_code),
        &of_kind("exit ").collect(),
    ));
    for page in pages.iter().filter(|page| page.describes_present()) {
        for (number, line) in prose(&page.text) {
            let unknown = code_spans(line)
                .filter(|span| is_unknown_key(span, &keys) || is_unknown_metric(span, &metrics));
            findings.extend(unknown.map(|name| not_in_program(&page.path, number, name)));
        }
    }
    findings.dedup();
    findings
}

fn compare(page: &str, listed: &Listed, known: &BTreeSet<&str>) -> Vec<Finding> {
    let missing = known.iter().filter(|name| !listed.iter().any(|(_, listed)| listed == *name));
    let missing = missing.map(|name| Finding::new(page, 0, "manual", format!("`{name}` needs a row")));
    let unknown = listed.iter().filter(|(_, name)| !known.contains(name.as_str()));
    missing.chain(unknown.map(|(line, name)| not_in_program(page, *line, name))).collect()
}

fn not_in_program(page: &str, line: usize, name: &str) -> Finding {
    Finding::new(page, line, "manual", format!("the program has no `{name}`"))
}

/// The page leaves out the two flags that every program has.
fn is_flag(word: &str) -> bool {
    word.starts_with('-') && word.ends_with(is_word) && !matches!(word, "--help" | "--version")
}

/// The matching words in the first column of all tables.
fn first_cells(page: &str, matches: impl Fn(&str) -> bool) -> Listed {
    let words = prose(page)
        .flat_map(|(number, row)| cell(row, 0).split([' ', ',', '`']).map(move |word| (number, word)));
    words.filter(|(_, word)| matches(word)).map(|(number, word)| (number, word.to_owned())).collect()
}

/// The rows below each heading that names a TOML table, as `table.key`.
fn listed_keys(page: &str) -> Listed {
    let mut listed = Vec::new();
    let mut table = None;
    for (number, line) in prose(page) {
        if line.starts_with("## ") {
            table =
                code_spans(line).find(|span| span.starts_with('[')).map(|span| span.trim_matches(['[', ']']));
        } else if let Some(table) = table {
            listed.extend(code_spans(cell(line, 0)).map(|key| (number, format!("{table}.{key}"))));
        }
    }
    listed
}

fn is_unknown_key(span: &str, keys: &BTreeSet<&str>) -> bool {
    let name = span.split([' ', '=']).next().unwrap_or(span);
    let Some((table, key)) = name.split_once('.') else { return false };
    let is_table = keys.iter().any(|known| known.split('.').next() == Some(table));
    is_table
        && key.chars().all(is_word)
        && !EXTENSIONS.contains(&key)
        && !CHART_VALUES.contains(&name)
        && !keys.contains(name)
}

fn is_unknown_metric(span: &str, metrics: &BTreeSet<&str>) -> bool {
    let name = span.split([' ', '{']).next().unwrap_or(span);
    let mut families =
        ["", "_bucket", "_sum", "_count"].iter().filter_map(|suffix| name.strip_suffix(suffix));
    let is_whole_name = name.starts_with("quorate_") && !name.ends_with('_') && name.chars().all(is_word);
    // The tables of a flow.
    let is_table = ["quorate_position", "quorate_dead"].contains(&name);
    is_whole_name && !is_table && !families.any(|family| metrics.contains(family))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tidy::testing::{assert_messages, files};

    const INTERFACE: &str =
        "key node.name\nflag q --qos VALUE\nalias q --qos -q\nmetric quorate_a histogram\nexit 2\n";
    const PAGES: [(&str, &str); 5] = [
        (KEYS, "## Reload\n| `other` | x |\n## `[node]`\n| key | default |\n| `name` | `n1` |\n"),
        (FLAGS, "|---|---|\n| `-q, --qos QOS` | x |\n"),
        (METRICS, "| `quorate_a` | histogram |\n"),
        (EXIT_CODES, "| code | meaning |\n| 2 | usage |\n"),
        ("README.md", "`node.name = 1`, `node.rs`, `quorate_a_sum{x}`, `quorate_*.deb`\n"),
    ];

    #[test]
    fn matching_lists_pass() {
        assert_messages(&check(&files(&PAGES), INTERFACE), &[]);
    }

    #[test]
    fn entry_without_a_row_is_flagged() {
        let interface = format!("{INTERFACE}key cluster.name\nflag q --new\nmetric quorate_b gauge\nexit 3");
        let expected = ["`cluster.name` needs", "`--new` needs", "`quorate_b` needs", "`3` needs"];
        assert_messages(&check(&files(&PAGES), &interface), &expected);
    }

    #[test]
    fn name_that_the_program_lacks_is_flagged() {
        for (path, line, name) in [
            (KEYS, "| `zone` | x |", "node.zone"),
            (FLAGS, "| `--old` | x |", "--old"),
            (METRICS, "| `quorate_b` | gauge |", "quorate_b"),
            (EXIT_CODES, "| 9 | x |", "9"),
            ("README.md", "Set `node.nmae`.", "node.nmae"),
            ("README.md", "Watch `quorate_b`.", "quorate_b"),
        ] {
            let mut pages = files(&PAGES);
            pages.iter_mut().find(|page| page.path == path).unwrap().text.push_str(line);
            assert_messages(&check(&pages, INTERFACE), &[&format!("has no `{name}`")]);
        }
    }
}
