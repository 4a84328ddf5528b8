//! `quorate rescue`: a backup from the data folders that are left of a cluster which has lost its majority.
//!
//! Owns: the flags, the words of the report. Does not: read a folder or write the file; the server library does, and its exit codes are
//! passed on. See: docs/operations/lost-majority.md.

use std::path::PathBuf;

use clap::Args;
use quorate_server::exit::ExitCode;
use quorate_server::rescue::{GroupReport, Rescued, rescue};

use crate::exit::{Exit, Failure, Outcome};
use crate::output::{self, Output};
use crate::table::{Table, bytes, thousands};
use crate::utc::utc;

/// Flags of `quorate rescue`.
#[derive(Args, Debug)]
#[command(after_help = "\
Use rescue when a cluster has permanently lost its majority. Stop the surviving nodes and pass every data directory \
you can read. Rescue takes each group from its most recent copy and does not modify the directories. Then create a \
new cluster from the file with `quorate restore`. See docs/operations/lost-majority.md.

Exit codes:
  0   success; the report lists anything missing
  65  too little is readable to build a backup
  69  a directory is in use, or does not belong to a node of this cluster
  74  reading a directory or writing the file failed")]
pub struct RescueArgs {
    /// Data directories of stopped nodes
    #[arg(value_name = "DATA_DIR", required = true, num_args = 1..)]
    folders: Vec<PathBuf>,
    /// File to write. It contains the cluster's messages, so only its owner can read it
    #[arg(value_name = "FILE", required = true)]
    file: PathBuf,
    /// Overwrite an existing file
    #[arg(long)]
    force: bool,
    /// Output format
    #[arg(long, value_enum, default_value_t)]
    output: Output,
}

/// Runs the command.
pub fn run(args: RescueArgs) -> Outcome {
    if args.file.is_dir() {
        return Err(Failure::usage(format!(
            "{} is a directory, but the last argument must be the file to write",
            args.file.display()
        )));
    }
    if args.file.exists() && !args.force {
        return Err(Failure::usage(format!("{} already exists", args.file.display()))
            .hint("choose another name, or overwrite it with --force"));
    }
    let rescued = rescue(&args.folders, &args.file).map_err(|error| {
        let code = error.exit_code();
        let failure = Failure::new(Exit::Daemon(code), error);
        match code {
            ExitCode::Corrupt => {
                failure.hint("add the data directories of other nodes, which may hold the missing data")
            }
            ExitCode::Unavailable => failure.hint("see docs/operations/lost-majority.md"),
            _ => failure,
        }
    })?;
    match args.output {
        Output::Json => output::print_json(&rescued)?,
        Output::Text => output::print(&text(&rescued))?,
    }
    eprintln!(
        "written to {}: restore it on the initial nodes of a new cluster; see docs/operations/lost-majority.md",
        args.file.display()
    );
    Ok(())
}

fn text(rescued: &Rescued) -> String {
    let of = &rescued.summary;
    let mut text = format!(
        "cluster {}: {} sessions, {} subscriptions, {} queued messages, {} retained, {}\n",
        of.cluster,
        thousands(of.sessions),
        thousands(of.subscriptions),
        thousands(of.queued_messages),
        thousands(of.retained),
        bytes(of.bytes),
    );
    for folder in &rescued.folders {
        for damage in &folder.damage {
            text.push_str(&format!("{} is damaged: {damage}\n", folder.folder.display()));
        }
    }
    let newest = rescued.groups.iter().filter_map(|group| group.last_at_unix_ms).max();
    let incomplete: Vec<&GroupReport> = rescued.groups.iter().filter(|group| !group.is_whole()).collect();
    if incomplete.is_empty() {
        text.push_str("every group is complete, as far as these directories show\n");
    } else {
        let mut table = Table::new(&["GROUP", "FROM", "LAST ENTRY", "MISSING"]);
        for group in incomplete {
            table.row(vec![
                name(group.group),
                group.node.clone().unwrap_or_else(|| "-".to_owned()),
                group.last_at_unix_ms.map_or_else(|| "?".to_owned(), utc),
                missing(group),
            ]);
        }
        text.push_str(&table.render());
    }
    if let Some(newest) = newest {
        text.push_str(&format!(
            "the newest entry dates from {}: anything that other nodes acknowledged later is not in the file\n",
            utc(newest)
        ));
    }
    text
}

fn name(group: u32) -> String {
    if group == 0 { "control".to_owned() } else { group.to_string() }
}

/// What a group lacks.
fn missing(group: &GroupReport) -> String {
    if group.node.is_none() {
        return "everything: no directory has a readable copy".to_owned();
    }
    let all = [
        (group.missing_commands, "commands that other groups refer to"),
        (group.unreadable_entries, "its last entries, from the first damaged one onwards"),
        (group.lost_messages, "deliveries of damaged messages"),
    ];
    let all = all.into_iter().filter(|(count, _)| *count > 0);
    all.map(|(count, what)| format!("{} {what}", thousands(count))).collect::<Vec<_>>().join("; ")
}

#[cfg(test)]
mod tests {
    use quorate_server::backup::verify::Summary;

    use super::*;

    #[test]
    fn report_names_the_groups_that_lack_something_and_since_when() {
        let whole = GroupReport {
            group: 1,
            node: Some("n1".to_owned()),
            last_at_unix_ms: Some(1_790_000_000_000),
            ..GroupReport::default()
        };
        let behind = GroupReport {
            group: 2,
            node: Some("n1".to_owned()),
            last_at_unix_ms: Some(1_789_000_000_000),
            missing_commands: 3,
            lost_messages: 1_000,
            ..GroupReport::default()
        };
        let summary = Summary { cluster: "plant".to_owned(), ..Summary::default() };
        let mut rescued = Rescued { summary, folders: Vec::new(), groups: vec![whole, behind] };
        let report = text(&rescued);
        assert!(report.contains("2026-09-1"), "{report}");
        assert!(report.contains("3 commands that other groups refer to; 1,000 deliveries"), "{report}");
        assert!(!report.lines().any(|line| line.starts_with("1 ")), "{report}");
        rescued.groups.remove(1);
        assert!(text(&rescued).contains("every group is complete"));
        rescued.groups[0].node = None;
        assert!(text(&rescued).contains("everything: no directory"));
    }
}
