//! The parts of Markdown that the rules read: headings, code blocks, code spans and table rows.

/// Lines outside code blocks, with their number from 1.
pub fn prose(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut fenced = false;
    (1..).zip(text.lines()).filter(move |(_, line)| {
        let fence = line.trim_start().starts_with("```");
        fenced ^= fence;
        !fence && !fenced
    })
}

/// The contents of the code spans in a line.
pub fn code_spans(line: &str) -> impl Iterator<Item = &str> {
    line.split('`').skip(1).step_by(2)
}

/// A cell of a table row, counted from 0. Empty if the line has no such cell.
pub fn cell(line: &str, column: usize) -> &str {
    line.strip_prefix('|').and_then(|row| row.split(" |").nth(column)).map_or("", str::trim)
}

/// Whether a page has a heading with this anchor. The empty anchor is the top of the page.
pub fn has_anchor(text: &str, anchor: &str) -> bool {
    anchor.is_empty() || prose(text).any(|(_, line)| heading_anchor(line).as_deref() == Some(anchor))
}

/// The anchor that a heading gets: lower case, spaces as hyphens, no punctuation.
fn heading_anchor(line: &str) -> Option<String> {
    let title = line.strip_prefix('#')?.trim_start_matches('#').trim();
    let kept = title.to_lowercase();
    let kept = kept.chars().filter(|c| c.is_alphanumeric() || matches!(c, '_' | ' ' | '-'));
    Some(kept.map(|c| if c == ' ' { '-' } else { c }).collect())
}

/// Targets of the inline links of a line.
pub fn links(line: &str) -> Vec<String> {
    let mut targets = Vec::new();
    let mut rest = line;
    while let Some((_, behind)) = rest.split_once("](") {
        let target = behind.split([')', ' ']).next().unwrap_or_default();
        targets.push(target.to_string());
        rest = behind;
    }
    targets
}
