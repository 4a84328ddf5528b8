//! `quorate completions` and `quorate man`: the command line described for shells and people, from its own definition.
//!
//! Owns: completions, man pages, and the text of docs/operations/cli.md. Does not: describe anything by hand.
//! Invariants: what is hidden from `--help` is hidden here; every command and option has help, which a test holds.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, anyhow};
use clap::{Arg, ArgAction, Args, Command};
use clap_complete::Shell;

use crate::exit::{Exit, Failure, Outcome};
use crate::message_printer::FormatFlags;
use crate::mqtt_flags::ConnectFlags;
use crate::operator::AdminArgs;
use crate::output;
use crate::publish::SourceFlags;
use crate::tls_flags::TlsFlags;
use crate::watch::WatchFlags;

/// Flags of `quorate completions`.
#[derive(Args, Debug)]
#[command(after_help = "\
bash: quorate completions bash > /usr/share/bash-completion/completions/quorate
zsh:  quorate completions zsh > \"${fpath[1]}/_quorate\"
fish: quorate completions fish > ~/.config/fish/completions/quorate.fish")]
pub struct CompletionsArgs {
    /// Shell
    #[arg(value_enum)]
    shell: Shell,
}

/// Flags of `quorate man`.
#[derive(Args, Debug)]
pub struct ManArgs {
    /// Command to describe, such as `cluster drain`; omit for the main page
    #[arg(value_name = "COMMAND", conflicts_with = "dir")]
    command: Vec<String>,
    /// Write all pages to this directory
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// Print the text of docs/operations/cli.md
    #[arg(long, hide = true, conflicts_with_all = ["command", "dir"])]
    markdown: bool,
}

/// Prints completions.
pub fn completions(args: CompletionsArgs, mut command: Command) -> Outcome {
    let mut text = Vec::new();
    clap_complete::generate(args.shell, &mut command, "quorate", &mut text);
    Ok(output::print(&String::from_utf8_lossy(&text))?)
}

/// Prints or writes man pages.
pub fn man(args: ManArgs, mut command: Command) -> Outcome {
    command.build();
    if args.markdown {
        return Ok(output::print(&markdown(&command))?);
    }
    let pages = pages(&command, "quorate");
    if let Some(dir) = args.dir {
        fs::create_dir_all(&dir).with_context(|| format!("create {}", dir.display()))?;
        for (name, command) in pages {
            let file = dir.join(format!("{name}.1"));
            fs::write(&file, page(&name, command)?).with_context(|| format!("write {}", file.display()))?;
        }
        return Ok(());
    }
    let wanted: Vec<&str> =
        std::iter::once("quorate").chain(args.command.iter().map(String::as_str)).collect();
    let found = pages.into_iter().find(|(name, _)| *name == wanted.join("-"));
    let (name, command) = found.ok_or_else(|| {
        Failure::new(Exit::Usage, anyhow!("{:?} is not a command", args.command.join(" ")))
            .hint("`quorate help` lists the commands")
    })?;
    Ok(output::print(&String::from_utf8_lossy(&page(&name, command)?))?)
}

/// Commands that a person sees, without `help`.
fn visible(command: &Command) -> impl Iterator<Item = &Command> {
    command.get_subcommands().filter(|below| !below.is_hide_set() && below.get_name() != "help")
}

/// The command and all below it, each with the name of its page.
fn pages<'a>(command: &'a Command, name: &str) -> Vec<(String, &'a Command)> {
    let below = visible(command).flat_map(|below| pages(below, &format!("{name}-{}", below.get_name())));
    std::iter::once((name.to_owned(), command)).chain(below).collect()
}

fn page(name: &str, command: &Command) -> anyhow::Result<Vec<u8>> {
    let mut text = Vec::new();
    let man = clap_mangen::Man::new(command.clone()).title(name.to_uppercase()).section("1");
    man.render(&mut text).with_context(|| format!("render the page {name}"))?;
    Ok(text)
}

/// Sets of options that many commands take. docs/operations/cli.md describes each set once.
fn shared_options() -> [(&'static str, Vec<String>); 6] {
    fn of<A: Args>() -> Vec<String> {
        let mut command = A::augment_args(Command::new("shared").disable_help_flag(true));
        command.build();
        rows(&command)
    }
    let tls = of::<TlsFlags>();
    let mut connection = of::<ConnectFlags>();
    connection.retain(|row| !tls.contains(row));
    [
        ("Admin", of::<AdminArgs>()),
        ("Watch", of::<WatchFlags>()),
        ("Connection", connection),
        ("TLS", tls),
        ("Payload", of::<SourceFlags>()),
        ("Format", of::<FormatFlags>()),
    ]
}

/// The text of docs/operations/cli.md.
fn markdown(top: &Command) -> String {
    let mut text = "\
# Command line

Every command and option of `quorate`, generated from `--help` by `cargo xtask fix`. See also [exit codes](exit-codes.md).

## Global options
"
    .to_owned();
    let global = rows(top);
    text.push_str(&table(&global));
    let shared = shared_options();
    for (_, command) in pages(top, "quorate").into_iter().filter(|(_, page)| !page.has_subcommands()) {
        let mut own = rows(command);
        own.retain(|row| !global.contains(row));
        let mut links = Vec::new();
        for (name, set) in &shared {
            if set.iter().all(|row| own.contains(row)) {
                own.retain(|row| !set.contains(row));
                links.push(format!("[{name}](#{}-options)", name.to_lowercase()));
            }
        }
        text.push_str(&introduction(command, &links));
        text.push_str(&table(&own));
    }
    for (name, set) in &shared {
        text.push_str(&format!("\n## {name} options\n{}", table(set)));
    }
    text
}

/// The heading, purpose and usage of a command, with links to the shared options that it takes.
fn introduction(command: &Command, links: &[String]) -> String {
    let name = command.get_bin_name().unwrap_or("quorate");
    let about = command.get_about().map(ToString::to_string).unwrap_or_default();
    let shared =
        if links.is_empty() { String::new() } else { format!(" Shared options: {}.", links.join(", ")) };
    let usage = command.clone().render_usage().to_string();
    let usage = usage.trim_start_matches("Usage: ").trim();
    format!("\n## `{name}`\n{about}.{shared}\n```\n{usage}\n```\n")
}

/// One table row for each visible option.
fn rows(command: &Command) -> Vec<String> {
    let visible = command.get_arguments().filter(|arg| !arg.is_hide_set() && !is_of_clap(arg));
    visible.map(|arg| format!("| {} | {} |\n", spelled(arg), meaning(arg).replace('|', "\\|"))).collect()
}

fn table(rows: &[String]) -> String {
    if rows.is_empty() {
        String::new()
    } else {
        format!("| option | meaning |\n|---|---|\n{}", rows.concat())
    }
}

fn is_of_clap(arg: &Arg) -> bool {
    matches!(
        arg.get_action(),
        ArgAction::Help | ArgAction::HelpShort | ArgAction::HelpLong | ArgAction::Version
    )
}

fn spelled(arg: &Arg) -> String {
    let names =
        [arg.get_short().map(|short| format!("-{short}")), arg.get_long().map(|long| format!("--{long}"))];
    let mut spelled: Vec<String> = names.into_iter().flatten().collect();
    spelled.extend(arg.get_visible_aliases().unwrap_or_default().iter().map(|alias| format!("--{alias}")));
    let values: Vec<&str> = match arg.get_value_names() {
        Some(names) if arg.get_action().takes_values() => names.iter().map(|name| name.as_str()).collect(),
        _ => Vec::new(),
    };
    match (spelled.last_mut(), values.join(" ")) {
        (_, values) if values.is_empty() => {}
        (Some(last), values) => *last = format!("{last} {values}"),
        (None, values) => spelled.push(values),
    }
    format!("`{}`", spelled.join(", "))
}

fn meaning(arg: &Arg) -> String {
    let mut meaning = arg.get_help().map(ToString::to_string).unwrap_or_default();
    let quoted =
        |words: Vec<String>| words.iter().map(|word| format!("`{word}`")).collect::<Vec<_>>().join(", ");
    let takes_values = arg.get_action().takes_values() && !arg.is_hide_possible_values_set();
    let possible = arg.get_possible_values();
    if takes_values && !possible.is_empty() {
        let names =
            possible.iter().filter(|value| !value.is_hide_set()).map(|value| value.get_name().to_owned());
        meaning.push_str(&format!(": {}", quoted(names.collect())));
    }
    let defaults = arg.get_default_values();
    if takes_values && !defaults.is_empty() {
        let values = defaults.iter().map(|value| value.to_string_lossy().into_owned());
        meaning.push_str(&format!(". Default: {}", quoted(values.collect())));
    }
    meaning
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::CommandLine;
    use clap::{CommandFactory, ValueEnum};

    /// The command line with everything that clap fills in itself.
    fn built() -> Command {
        let mut command = CommandLine::command();
        command.build();
        command
    }

    fn check_help(command: &Command) {
        let name = command.get_bin_name().unwrap_or("quorate").to_owned();
        assert!(command.get_about().is_some(), "{name} has no help");
        for arg in command.get_arguments().filter(|arg| !arg.is_hide_set()) {
            assert!(
                arg.get_help().is_some_and(|help| !help.to_string().is_empty()),
                "{name}: {arg} has no help"
            );
        }
        visible(command).for_each(check_help);
    }

    #[test]
    fn every_command_and_option_has_help() {
        check_help(&built());
    }

    #[test]
    fn description_in_the_documents_is_up_to_date() {
        let written = include_str!("../../../docs/operations/cli.md");
        let now = markdown(&built());
        let differs = written.lines().zip(now.lines()).find(|(written, now)| written != now);
        assert!(
            written == now,
            "docs/operations/cli.md is old, run `cargo xtask fix`; first at: {differs:?}"
        );
    }

    #[test]
    fn every_option_is_described_and_every_shared_set_is_linked() {
        let top = built();
        let text = markdown(&top);
        for (name, command) in pages(&top, "quorate") {
            for row in rows(command) {
                assert!(text.contains(&row), "{name}: {row}");
            }
        }
        for (name, _) in shared_options() {
            assert!(text.matches(&format!("[{name}](#")).count() > 1, "{name}");
        }
    }

    #[test]
    fn every_command_has_a_page_and_every_shell_completions() {
        let command = built();
        let pages = pages(&command, "quorate");
        assert!(pages.iter().any(|(name, _)| name == "quorate-cluster-drain"), "{pages:?}");
        for (name, command) in &pages {
            let text = String::from_utf8(page(name, command).unwrap()).unwrap();
            assert!(text.contains(".SH SYNOPSIS"), "{name}");
        }
        for shell in Shell::value_variants() {
            let mut text = Vec::new();
            clap_complete::generate(*shell, &mut CommandLine::command(), "quorate", &mut text);
            assert!(String::from_utf8(text).unwrap().contains("rolling-restart"), "{shell}");
        }
    }
}
