//! `quorate flow adopt`: lets a restored cluster continue the table that its parent has filled.
//!
//! Owns: showing what would happen, and consent. Does not: find the position; `quorate_flow::writer` does.
//! Invariants: nothing is written without consent: a test restore must never write into the real table.

use anyhow::anyhow;
use clap::Args;
use quorate_api::Kicked;
use quorate_api::flows::FlowStatus;
use quorate_flow::database::{Database, Progress};
use quorate_flow::position::{History, Position};
use quorate_flow::writer::{self, Cut, Session};
use serde_json::json;

use super::{cluster, database};
use crate::access::store::counted;
use crate::exit::{Failure, Outcome};
use crate::http::{self, Method};
use crate::operator::{AdminArgs, ConfirmArgs, agree};
use crate::output;
use crate::table::printable;

/// Flags of `quorate flow adopt`.
#[derive(Args, Debug)]
#[command(after_help = "\
A restored cluster has a new history, and its flows write nothing until it is adopted. Adopt it only if the original cluster no \
longer writes to the table. The command connects to the database with the variables and files of its own environment.")]
pub struct AdoptArgs {
    /// Name of the flow
    name: String,
    #[command(flatten)]
    confirm: ConfirmArgs,
    #[command(flatten)]
    admin: AdminArgs,
}

/// Runs the command.
pub async fn run(args: AdoptArgs) -> Outcome {
    let AdoptArgs { name, confirm, admin } = &args;
    let flow = cluster::definition(&admin.admin, name).await?.into_table().ok_or_else(|| {
        Failure::usage(format!("flow {name} has no table to adopt"))
            .hint("a restored cluster continues its bridges and archives by itself")
    })?;
    let status = cluster::status(&admin.admin, name).await?;
    let history = cluster::history(&status.history)?;
    let ancestors = cluster::ancestors(&status)?;
    let stored = database::connect(&flow).await?.progress().await.map_err(database::failure)?;

    let present = stored.iter().find(|row| row.history == history);
    if stored.is_empty() || present.is_some() {
        let why = if stored.is_empty() {
            "has no position in the table yet"
        } else {
            "already continues in this history"
        };
        let text = format!("nothing to adopt: flow {name} {why}\n");
        return show(&args, history, present.map(|row| row.position), false, text);
    }
    check_partition(&stored, &ancestors, &status)?;
    eprint!("{}", preview(history, &ancestors, &stored));
    agree(*confirm, &printable(format!("let this cluster continue the table {}", status.target)))?;

    // A new connection: the question may have been open for a long time.
    let session = Session { history, partition: status.partition, epoch: 0 };
    let adopted = writer::adopt(&mut database::connect(&flow).await?, session, &ancestors).await;
    let position = adopted.map_err(database::failure)?.position;
    let text = format!("adopted history {history}: flow {name} continues after position {position}\n");
    show(&args, history, Some(position), true, text)?;
    let kick = format!("/v1/sessions/{}/kick", http::percent_encoded(&format!("flow/{name}")));
    if http::ask::<Kicked>(Method::Post, &admin.admin, &kick, None).await.is_err() {
        eprintln!("warning: the worker could not be told; it finds the new position at its next attempt");
    }
    Ok(())
}

/// An index of another partition's log says nothing about this one's, and would skip messages.
fn check_partition(stored: &[Progress], ancestors: &[Cut], status: &FlowStatus) -> Outcome {
    let mut inherited = stored.iter().filter(|row| is_inherited(row, ancestors));
    match inherited.find(|row| row.partition != status.partition) {
        None => Ok(()),
        Some(row) => Err(Failure::from(anyhow!(
            "the stored position counts in partition {}, but the flow's session is in partition {}",
            row.partition,
            status.partition
        ))
        .hint("give the flow a new name")),
    }
}

fn is_inherited(row: &Progress, ancestors: &[Cut]) -> bool {
    ancestors.iter().any(|cut| cut.history == row.history)
}

fn preview(history: History, ancestors: &[Cut], stored: &[Progress]) -> String {
    let mut lines = vec![("history", history.to_string())];
    lines.extend(ancestors.is_empty().then(|| ("parent", "none: this cluster was not restored".to_owned())));
    for (generation, Cut { history, index, .. }) in ancestors.iter().enumerate() {
        lines.push((
            if generation == 0 { "parent" } else { "ancestor" },
            format!("{history}, cut at index {index}"),
        ));
    }
    for Progress { history, position, messages, .. } in stored {
        lines.push((
            "table has",
            format!("{position} in history {history}, after {}", counted(*messages, "message")),
        ));
    }
    lines.push(("continues", format!("after position {}", writer::shared(stored, ancestors))));
    let mut text: String = lines.iter().map(|(name, value)| format!("{name:<14}{value}\n")).collect();
    if !stored.iter().any(|row| is_inherited(row, ancestors)) {
        text.push_str("warning: this cluster was not restored from the one that filled the table; its whole backlog will be added\n");
    }
    text
}

fn show(
    args: &AdoptArgs,
    history: History,
    position: Option<Position>,
    adopted: bool,
    text: String,
) -> Outcome {
    let (history, position) = (history.to_string(), position.map(|position| position.to_string()));
    let document = json!({ "flow": args.name, "history": history, "position": position, "adopted": adopted });
    output::show(args.admin.output, &document, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn preview_shows_where_the_table_continues_and_warns_of_a_stranger() {
        let position = Position { index: 80, offset: 1 };
        let stored = [Progress {
            history: History(1),
            partition: 3,
            epoch: 9,
            position,
            messages: 1500,
            origins: Default::default(),
        }];
        let parent = [Cut { history: History(1), index: 50, is_switched: false }];
        assert_eq!(
            preview(History(2), &parent, &stored),
            "history       0000000000000002\n\
             parent        0000000000000001, cut at index 50\n\
             table has     000000000000005000000001 in history 0000000000000001, after 1,500 messages\n\
             continues     after position 0000000000000032ffffffff\n"
        );
        assert!(preview(History(2), &[], &stored).contains("position 000000000000000000000000\nwarning: "));
        let status = |partition| FlowStatus { partition, ..FlowStatus::default() };
        assert!(check_partition(&stored, &parent, &status(3)).is_ok());
        assert!(check_partition(&stored, &parent, &status(4)).is_err());
    }
}
