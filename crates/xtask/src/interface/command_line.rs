//! Commands, arguments and flags, read from the `--help` of every command.
//!
//! Does not: see hidden flags; record the names of placeholders, on which no script depends.

use std::path::Path;
use std::process::Command;

use anyhow::Result;

use crate::process::output;

/// The entries of all commands.
pub fn entries(binary: &Path) -> Result<Vec<String>> {
    let mut entries = Vec::new();
    let mut commands = vec!["quorate".to_owned()];
    while let Some(command) = commands.pop() {
        let help = output(Command::new(binary).args(command.split(' ').skip(1)).arg("--help").env_clear())?;
        commands.extend(subcommands(&help).map(|name| format!("{command} {name}")));
        entries.push(format!("command {command}"));
        entries.extend(options(&command, &help));
    }
    Ok(entries)
}

fn indent(line: &str) -> usize {
    line.len() - line.trim_start().len()
}

fn subcommands(help: &str) -> impl Iterator<Item = &str> {
    let section = help.lines().skip_while(|line| *line != "Commands:").take_while(|line| !line.is_empty());
    let names = section.filter(|line| indent(line) == 2).filter_map(|line| line.split_whitespace().next());
    names.filter(|name| *name != "help")
}

fn options(command: &str, help: &str) -> Vec<String> {
    let mut entries = Vec::new();
    let mut position = 0;
    let mut lines = help.lines().skip_while(|line| !line.starts_with("Usage:")).peekable();
    while let Some(line) = lines.next() {
        let (head, first) = line.trim().split_once("  ").unwrap_or((line.trim(), ""));
        if !matches!(indent(line), 2 | 6) || !is_option_head(head) {
            continue;
        }
        let mut description = vec![first.trim()];
        while let Some(line) = lines.next_if(|line| line.is_empty() || indent(line) > 6) {
            description.push(line.trim());
        }
        let mut names: Vec<&str> =
            head.split([' ', ',', '[', '.']).filter(|word| word.starts_with('-')).collect();
        let text = description.join(" ");
        // Every option has a description; a bare flag is the end of a wrapped sentence.
        if text.trim().is_empty() {
            continue;
        }
        let name = if let Some(name) = names.pop() {
            entries.push(format!("flag {command} {name}{}", if head.contains('<') { " VALUE" } else { "" }));
            let aliases = names.into_iter().chain(bracketed(&text, "[alias"));
            entries.extend(aliases.map(|alias| format!("alias {command} {name} {alias}")));
            name.to_owned()
        } else {
            position += 1;
            entries.push(format!("argument {command} ${position}"));
            format!("${position}")
        };
        let listed = description.iter().skip_while(|line| **line != "Possible values:");
        let listed = listed.filter_map(|line| line.strip_prefix("- ")?.split(':').next());
        let values = listed.chain(bracketed(&text, "[possible values"));
        entries.extend(values.map(|value| format!("value {command} {name} {value}")));
    }
    entries
}

/// Tells `-o, --output <FORM>` from a line of prose that happens to start with a flag.
fn is_option_head(text: &str) -> bool {
    let names = text.split(['<', '[']).next().unwrap_or(text);
    !text.is_empty()
        && !text.ends_with([',', ')'])
        && names.split_whitespace().all(|name| name.starts_with('-'))
}

/// The items of a note such as `[possible values: a, b]`.
fn bracketed<'a>(text: &'a str, start: &str) -> impl Iterator<Item = &'a str> {
    let list = text.split_once(start).and_then(|(_, rest)| rest.split_once(": ")?.1.split(']').next());
    list.into_iter().flat_map(|list| list.split(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    const HELP: &str = "\
Usage: q [OPTIONS] <SHELL>

Commands:
  check  Check a file, and
         nothing else
  help   Print this message

Arguments:
  <SHELL>  The shell [possible
           values: bash, zsh]

Options:
  -o, --output <FORM>
          Conflicts with
          --other

          Possible values:
          - json: For programs
      --pid  A switch [aliases: --server-pid]

Notes:
  --pid needs Linux and
  --output
";

    #[test]
    fn both_layouts_of_help_are_read() {
        assert_eq!(Vec::from_iter(subcommands(HELP)), ["check"]);
        let expected = [
            "argument q $1",
            "value q $1 bash",
            "value q $1 zsh",
            "flag q --output VALUE",
            "alias q --output -o",
            "value q --output json",
            "flag q --pid",
            "alias q --pid --server-pid",
        ];
        assert_eq!(options("q", HELP), expected);
    }
}
