//! Plain English in the manual: the wording that STYLE.md rules out.
//!
//! Owns: the banned phrases, and the test for a clause that serves as the subject of a sentence.
//! Does not: parse English; read code spans, code blocks or link targets.
//! Invariants: a phrase is found even if a line break divides it. A question may start with "What" or "Who", and so may a
//! link text, or a heading, label or table cell that is not a sentence.

use super::finding::Finding;
use crate::markdown;
use crate::tree::TextFile;

/// Banned phrases, each group with its remedy.
const PHRASES: [(&[&str], &str); 7] = [
    (&["whoever"], "name the subject"),
    (&["meanwhile"], "say during what, or write \"until then\""),
    (&["anew"], "write \"again\" or a verb with re-"),
    (&["unaided"], "write \"automatically\""),
    (&["go on", "goes on", "going on", "went on", "gone on"], "write \"continue\""),
    (&["is to be", "are to be", "was to be", "were to be"], "write \"must\" or \"will\""),
    (&["before, it", "before, they"], "describe the present; git has the history"),
];

/// Words that make a clause the subject when they start a statement.
const CLAUSE_OPENERS: [&str; 3] = ["what", "whatever", "who"];

/// A word with its punctuation, and its line.
type Word = (usize, String);

/// Reports banned wording in the pages of the manual.
pub fn check(pages: &[TextFile]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for page in pages.iter().filter(|page| page.is_manual()) {
        for block in blocks(&page.text) {
            let found = banned_phrases(&block).into_iter().chain(clause_subjects(&block));
            findings.extend(found.map(|(line, message)| Finding::new(&page.path, line, "prose", message)));
        }
    }
    findings
}

fn banned_phrases(block: &[Word]) -> Vec<(usize, String)> {
    let mut found = Vec::new();
    for (start, (line, _)) in block.iter().enumerate() {
        let words: Vec<&str> = block.iter().skip(start).take(3).map(|(_, word)| word.as_str()).collect();
        let text = words.join(" ").replace('[', "").to_lowercase();
        for (phrases, remedy) in PHRASES {
            let matching = phrases.iter().filter(|phrase| {
                text.strip_prefix(**phrase).is_some_and(|rest| !rest.starts_with(char::is_alphanumeric))
            });
            found.extend(matching.map(|phrase| (*line, format!("\"{phrase}\": {remedy}"))));
        }
    }
    found
}

fn clause_subjects(block: &[Word]) -> impl Iterator<Item = (usize, String)> {
    let sentences = block.split_inclusive(|(_, word)| word.ends_with(['.', ';', '?', '!']));
    sentences.enumerate().filter_map(|(index, sentence)| {
        let ((line, first), (_, last)) = (sentence.first()?, sentence.last()?);
        // The last sentence of a table cell has no full stop.
        let is_statement = last.ends_with(['.', ';']) || (index > 0 && !last.ends_with('?'));
        (is_statement && CLAUSE_OPENERS.contains(&first.to_lowercase().as_str()))
            .then(|| (*line, format!("a statement starts with \"{first} …\": name the subject")))
    })
}

/// The words of each paragraph, heading, list item and table cell.
fn blocks(text: &str) -> Vec<Vec<Word>> {
    let mut blocks = Vec::new();
    let mut block = Vec::new();
    let (mut continues_at, mut in_code) = (0, false);
    for (number, line) in markdown::prose(text).filter(|(_, line)| !line.trim().is_empty()) {
        let line = line.trim_start_matches([' ', '>']);
        let unnumbered = line.trim_start_matches(|c: char| c.is_ascii_digit());
        let item = ["- ", "* ", ". "].iter().find_map(|marker| unnumbered.strip_prefix(marker));
        if number != continues_at || item.is_some() || line.starts_with(['#', '|']) {
            blocks.push(std::mem::take(&mut block));
            in_code = false;
        }
        continues_at = if line.starts_with('#') { 0 } else { number + 1 };
        for word in without_markup(item.unwrap_or(line), &mut in_code).split_whitespace() {
            match word {
                "|" => blocks.push(std::mem::take(&mut block)),
                word => block.push((number, word.to_owned())),
            }
        }
    }
    blocks.push(block);
    blocks
}

/// Drops emphasis, quotes, link targets and the contents of code spans. `in_code` carries a span over a line break.
fn without_markup(line: &str, in_code: &mut bool) -> String {
    let mut text = String::new();
    let mut chars = line.chars().peekable();
    while let Some(c) = chars.next() {
        match c {
            '`' => {
                *in_code = !*in_code;
                text.push(c);
            }
            _ if *in_code => {}
            ']' if chars.peek() == Some(&'(') => while chars.next_if(|c| *c != ')').is_some() {},
            '*' | '"' | ']' | '(' | ')' => {}
            _ => text.push(c),
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use crate::tidy::testing::{assert_messages, files};

    fn check(text: &str, expected: &[&str]) {
        assert_messages(&super::check(&files(&[("docs/x.md", text)])), expected);
    }

    #[test]
    fn banned_phrase_is_flagged_in_any_case_and_across_lines() {
        check("Meanwhile, it joins [anew](x.md) (unaided).", &["meanwhile", "anew", "unaided"]);
        check("The node goes\non.", &["goes on"]);
        check("| a | whoever is to be told |", &["whoever", "is to be"]);
        check("Before, it waited.", &["before, it"]);
        check("Nodes go online before it starts. Let it go. On Linux, run cargo on it.", &[]);
    }

    #[test]
    fn clause_as_subject_is_flagged() {
        check("# Title\nWhat was refused\nis in the log.", &["What"]);
        check("It stops; what was sent is kept.", &["what"]);
        check("Steps:\n1. **Who** asks is told.", &["Who"]);
        check("| a | the limit. What exceeds it is dropped |", &["What"]);
    }

    #[test]
    fn questions_headings_and_labels_pass() {
        check("Read on; [what it does](x.md).", &[]);
        check("## What is open\nIt shows what failed. Who leads?\n\n| What to do |\n\nWhat to check:", &[]);
    }

    #[test]
    fn code_and_link_targets_are_not_prose() {
        check("Avoid `go\non anew` [here](anew.md).\n```\nmeanwhile\n```", &[]);
    }

    #[test]
    fn only_the_manual_is_checked() {
        let findings = super::check(&files(&[("README.md", "Start\nanew."), ("fuzz/x.md", "anew")]));
        let places: Vec<_> = findings.iter().map(|found| (found.path.as_str(), found.line)).collect();
        assert_eq!(places, [("README.md", 2)]);
    }
}
