//! What is behind an error of TOML syntax: the parser says what it expected, this says what was written and how it is right.
//!
//! Owns: the kinds of slips that are known: quotes, invisible characters, words of other formats. Does not: parse.
//! Invariants: without a known slip the parser's own words stand.

use crate::suggestion;

/// What is wrong, and what to do.
pub struct Slip {
    /// What is wrong; `None` to leave the parser's words.
    pub message: Option<String>,
    /// What to do.
    pub hint: String,
}

/// Quotes that text programs put in place of straight ones.
const TYPOGRAPHIC: &str = "\u{201c}\u{201d}\u{201e}\u{201f}\u{2018}\u{2019}\u{201a}\u{2039}\u{203a}\u{ab}\u{bb}\u{b4}\u{2033}\u{2032}";

/// Explains an error at a byte of the text.
pub fn explained(text: &str, offset: usize, said: &str) -> Slip {
    let begin = text.get(..offset).and_then(|before| before.rfind('\n')).map_or(0, |end| end + 1);
    let line = text.get(begin..).and_then(|rest| rest.lines().next()).unwrap_or("").trim();
    let slip = |message: String, hint: String| Slip { message: Some(message), hint };
    if let Some(quote) = line.chars().find(|c| TYPOGRAPHIC.contains(*c)) {
        let straight: String = line.chars().map(|c| if TYPOGRAPHIC.contains(c) { '"' } else { c }).collect();
        return slip(format!("`{quote}` is a typographic quote"), format!("use straight ones: {straight}"));
    }
    if let Some(odd) = line.chars().find(|c| is_unseen(*c)) {
        return slip(
            format!(
                "the line has an invisible character, U+{:04X}, probably pasted from a web page or word processor",
                u32::from(odd)
            ),
            "retype the line with plain spaces".to_owned(),
        );
    }
    if said.contains("carriage return") {
        return slip(
            "the lines end in CR alone".to_owned(),
            "save the file with Unix (LF) or Windows (CRLF) line endings".to_owned(),
        );
    }
    if line.starts_with("```") {
        return slip(
            "the line is Markdown, probably copied along with the text".to_owned(),
            "remove it".to_owned(),
        );
    }
    if line.starts_with(';') || line.starts_with("//") || line.starts_with("--") {
        return slip(
            "the line is not of the form key = value".to_owned(),
            "comments begin with #".to_owned(),
        );
    }
    if said.contains("duplicate key") {
        return duplicate(text, begin, line);
    }
    match line.split_once('=') {
        Some((key, value)) => of_value(key.trim(), value.trim()),
        None => of_other_format(line),
    }
    .unwrap_or_else(|| Slip { message: None, hint: "correct the TOML syntax".to_owned() })
}

fn is_unseen(c: char) -> bool {
    matches!(c, '\u{a0}' | '\u{ad}' | '\u{2000}'..='\u{200f}' | '\u{2028}'..='\u{202f}' | '\u{2060}' | '\u{3000}' | '\u{feff}')
}

/// The key or table stands above already.
fn duplicate(text: &str, begin: usize, line: &str) -> Slip {
    let name = line.split('=').next().unwrap_or(line).trim();
    let is_table = name.starts_with('[');
    let above = text.get(..begin).unwrap_or("");
    let same = |other: &str| other.split('=').next().unwrap_or("").trim() == name;
    let lines: Vec<&str> = above.lines().collect();
    let first = lines
        .iter()
        .rposition(|other| same(other))
        .map_or(String::new(), |at| format!(" in line {}", at + 1));
    let hint = if is_table {
        format!("put all its keys below the one{first}; [[listener]] with two brackets may be repeated")
    } else {
        format!("remove this one or the one{first}")
    };
    Slip { message: Some(format!("{name} appears twice")), hint }
}

fn of_value(key: &str, value: &str) -> Option<Slip> {
    let bare = value.split(" #").next().unwrap_or(value).trim();
    let slip = |message: &str, right: String| {
        Some(Slip { message: Some(message.to_owned()), hint: format!("write {key} = {right}") })
    };
    if bare.is_empty() {
        return slip("the key has no value", "\"…\", or remove the line".to_owned());
    }
    if bare.starts_with('"') && bare.contains('\\') {
        let single = bare.replace('"', "'");
        return slip("in double quotes \\ begins an escape, such as \\n", single);
    }
    if bare.starts_with(['"', '\'', '[', '{']) {
        return None;
    }
    match bare.to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" => {
            return slip("booleans are written as lowercase true or false", "true".to_owned());
        }
        "false" | "no" | "off" => {
            return slip("booleans are written as lowercase true or false", "false".to_owned());
        }
        _ => (),
    }
    if suggestion::has_unit(bare) || bare.chars().any(|c| c.is_ascii_alphabetic() || "/:.".contains(c)) {
        return slip("the value needs quotes", format!("\"{}\"", bare.trim_matches(['"', '\''])));
    }
    None
}

/// Lines of YAML, JSON and others.
fn of_other_format(line: &str) -> Option<Slip> {
    let name = |key: &str| !key.is_empty() && key.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    let quoted = |value: &str| match value.parse::<f64>().is_ok() || ["true", "false"].contains(&value) {
        true => value.to_owned(),
        false => format!("\"{}\"", value.trim_matches(['"', '\''])),
    };
    if line.starts_with('{') {
        let message = Some("this looks like JSON, but the configuration is TOML".to_owned());
        return Some(Slip { message, hint: "write tables as [node] and keys as name = \"n1\"".to_owned() });
    }
    let (key, value) = line.split_once([':', ' ', '\t'])?;
    let (key, value) = (key.trim().trim_matches('"'), value.trim().trim_end_matches(','));
    if !name(key) {
        return None;
    }
    let hint = match value {
        "" => format!("write [{key}] for a table, or {key} = … for a value"),
        _ => format!("write {key} = {}", quoted(value)),
    };
    Some(Slip { message: Some("there is no = between key and value".to_owned()), hint })
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use crate::parse;

    #[test]
    fn slips_of_syntax_are_named_with_what_is_right() {
        for (text, place, words) in [
            ("[node]\nname = n1\n", "q.toml:2:", "the value needs quotes; write name = \"n1\""),
            ("[node]\ndata_dir = /var/lib/quorate\n", "q.toml:2:", "write data_dir = \"/var/lib/quorate\""),
            ("[node]\nstop_grace = 30s # soon\n", "q.toml:2:", "write stop_grace = \"30s\""),
            ("[limits]\nanonymous = True\n", "q.toml:2:", "write anonymous = true"),
            ("[limits]\nanonymous = no\n", "q.toml:2:", "write anonymous = false"),
            ("[node]\nname = \u{201c}n1\u{201d}\n", "q.toml:2:", "use straight ones: name = \"n1\""),
            ("[node]\nname\u{a0}= \"n1\"\n", "q.toml:2:", "U+00A0"),
            ("[node]\nname: n1\n", "q.toml:2:", "write name = \"n1\""),
            ("[node]\nname \"n1\"\n", "q.toml:2:", "write name = \"n1\""),
            ("; old\n[node]\n", "q.toml:1:", "comments begin with #"),
            (
                "[node]\nname = \"a\"\nname = \"b\"\n",
                "q.toml:3:",
                "name appears twice; remove this one or the one in line 2",
            ),
            ("[node]\n[log]\n[node]\n", "q.toml:3:", "below the one in line 1"),
            ("[node]\ndata_dir = \"C:\\data\"\n", "q.toml:2:", "write data_dir = 'C:\\data'"),
            ("{\n  \"node\": {}\n}\n", "q.toml:1:", "this looks like JSON"),
            ("```toml\n[node]\n", "q.toml:1:", "the line is Markdown"),
            ("[node]\rname = \"n1\"\r", "q.toml:1:", "the lines end in CR alone"),
            ("[node]\nname =\n", "q.toml:2:", "the key has no value"),
        ] {
            let errors = parse(Path::new("q.toml"), text).unwrap_err();
            let said: Vec<String> = errors.iter().map(ToString::to_string).collect();
            assert!(said[0].starts_with(place) && said[0].contains(words), "{text}\n{said:#?}");
        }
    }

    #[test]
    fn line_is_told_of_once() {
        let errors = parse(Path::new("q.toml"), "[node]\nname = my own node\nzone = b c\n").unwrap_err();
        let lines: Vec<usize> = errors.iter().map(|error| error.line).collect();
        assert_eq!(lines, [2, 3]);
    }
}
