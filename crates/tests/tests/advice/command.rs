//! A `quorate` command line, as written for a reader and as adapted to a test's nodes.

use std::collections::BTreeSet;
use std::fmt;

/// Commands whose next word is part of the name.
pub const GROUPS: [&str; 19] = [
    "ban",
    "cert",
    "cluster",
    "config",
    "dead",
    "explain",
    "flow",
    "front-door",
    "import",
    "issuer",
    "policy",
    "retained",
    "role",
    "sessions",
    "site",
    "subscriptions",
    "token",
    "trace",
    "user",
];

/// Flags that only select the node or skip a prompt.
const INCIDENTAL: [&str; 4] = ["--admin", "--yes", "-h", "-p"];

#[derive(Clone, PartialEq, Eq)]
pub struct Command {
    /// Arguments, without the program's name.
    pub words: Vec<String>,
    /// The flags as written, before any adaptation.
    flags: BTreeSet<String>,
}

impl Command {
    /// Splits a line as a shell does, up to a comment, pipe, redirection or further command.
    pub fn parse(line: &str) -> Command {
        let mut words = vec![String::new()];
        let mut quote = None;
        for character in line.chars() {
            match (character, quote) {
                ('|' | '>' | '&' | ';', None) => break,
                ('#', None) if words.last().unwrap().is_empty() => break,
                (' ' | '\n', None) => words.push(String::new()),
                ('\'' | '"', None) => quote = Some(character),
                (_, Some(open)) if character == open => quote = None,
                _ => words.last_mut().unwrap().push(character),
            }
        }
        words.retain(|word| !word.is_empty());
        let flags = words.iter().filter(|word| word.starts_with('-') && !INCIDENTAL.contains(&word.as_str()));
        Command { flags: flags.cloned().collect(), words }
    }

    fn name(&self) -> &[String] {
        let groups = self.words.iter().take_while(|word| GROUPS.contains(&word.as_str())).count();
        &self.words[..self.words.len().min(groups + 1)]
    }

    /// Whether it begins with these words.
    pub fn is(&self, name: &str) -> bool {
        self.words.starts_with(&Command::parse(name).words)
    }

    /// Whether it only names a command, as prose does.
    pub fn is_mention(&self) -> bool {
        self.words == self.name() || self.has("--help")
    }

    /// Whether running this command tries `advised`: same name and same flags, whatever their values.
    pub fn covers(&self, advised: &Command) -> bool {
        self.name().starts_with(advised.name()) && (advised.is_mention() || self.flags == advised.flags)
    }

    pub fn has(&self, word: &str) -> bool {
        self.words.iter().any(|given| given == word)
    }

    pub fn value(&self, flag: &str) -> Option<&str> {
        self.words.iter().skip_while(|word| *word != flag).nth(1).map(String::as_str)
    }

    /// Sets a flag's value, adding the flag if it is absent.
    pub fn with(mut self, flag: &str, value: impl ToString) -> Command {
        if !self.has(flag) {
            self.words.push(flag.to_owned());
        }
        self.replacing(flag, value)
    }

    /// Sets a flag's value only if the flag is present.
    pub fn replacing(mut self, flag: &str, value: impl ToString) -> Command {
        if let Some(at) = self.words.iter().position(|word| word == flag) {
            self.words.splice(at + 1..self.words.len().min(at + 2), [value.to_string()]);
        }
        self
    }

    /// Fills in placeholders.
    pub fn filling(mut self, values: &[(&str, &str)]) -> Command {
        for word in &mut self.words {
            if let Some((_, value)) = values.iter().find(|(placeholder, _)| placeholder == word) {
                *word = (*value).to_owned();
            }
        }
        self
    }
}

impl From<&str> for Command {
    fn from(line: &str) -> Command {
        Command::parse(line)
    }
}

impl fmt::Debug for Command {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "quorate {}", self.words.join(" "))
    }
}

#[test]
fn command_covers_only_advice_with_its_name_and_flags() {
    let run = Command::parse("cluster remove n4 --wait --yes # comment").with("--timeout", "1m");
    for advised in ["cluster", "cluster remove", "cluster remove n5 --wait"] {
        assert!(run.covers(&advised.into()), "{advised}");
    }
    for advised in
        ["cluster state", "cluster remove n4", "cluster remove n4 --cancel", "cluster join n4 --wait"]
    {
        assert!(!run.covers(&advised.into()), "{advised}");
    }
}
