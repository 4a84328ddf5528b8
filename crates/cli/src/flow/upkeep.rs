//! `quorate flow verify` and `quorate flow prune`.
//!
//! Owns: the flags, consent, and the words for the outcome. Does not: read or delete objects; `quorate_flow::archive` does.
//! Invariants: no object is pruned that the flow's table still needs.

use std::time::Duration;

use anyhow::anyhow;
use clap::Args;
use jiff::Timestamp;
use quorate_flow::archive::{self, Verified};
use quorate_flow::database::Database;
use quorate_flow::definition::{Flow, TableFlow};
use quorate_flow::position::{History, Position};
use serde_json::json;

use super::archive::{Archived, SpanArgs, failure};
use super::{cluster, database};
use crate::access::store::counted;
use crate::exit::{Failure, Outcome};
use crate::operator::{AdminArgs, ConfirmArgs, agree};
use crate::output;
use crate::table::printable;

/// Flags of `quorate flow verify`.
#[derive(Args, Debug)]
#[command(after_help = "\
It reads every object, compares it with its checksum, and checks that none is missing. The exit code is 1 if it finds a fault.")]
pub struct VerifyArgs {
    /// Name of the flow
    name: String,
    #[command(flatten)]
    span: SpanArgs,
    #[command(flatten)]
    admin: AdminArgs,
}

/// Flags of `quorate flow prune`.
#[derive(Args, Debug)]
#[command(after_help = "\
It deletes the rows that are older than the `keep` of the flow's `to`, after it has read their messages back from the archive. Then it \
removes the objects that are older than the archive's `keep`, except the newest of each history and those that the table still needs.")]
pub struct PruneArgs {
    /// Name of the flow
    name: String,
    /// Only this history; by default, the cluster's and those from which it was restored
    #[arg(long, value_name = "HISTORY")]
    history: Option<History>,
    /// Count the rows and objects, and remove none
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirm: ConfirmArgs,
    #[command(flatten)]
    admin: AdminArgs,
}

/// Runs `quorate flow verify`.
pub async fn verify(VerifyArgs { name, span, admin }: VerifyArgs) -> Outcome {
    let (bounds, archived) = (span.span()?, Archived::open(&admin.admin, &name).await?);
    let (mut documents, mut text, mut all_faults) = (Vec::new(), String::new(), 0);
    for part in span.parts(&archived).await? {
        let acknowledged =
            cluster::acknowledged(&archived.status).filter(|(history, _)| *history == part.history);
        let verified = archive::verify(part.shelf, bounds, acknowledged.map(|(_, position)| position)).await;
        let Verified { objects, messages, faults, examples } = verified.map_err(failure)?;
        let (history, whole) = (part.history.to_string(), counted(objects, "whole object"));
        text += &format!(
            "history {history}: {whole} with {}, {}\n",
            counted(messages, "message"),
            counted(faults, "fault")
        );
        text.extend(examples.iter().map(|example| format!("  {}\n", printable(example.clone()))));
        documents.push(json!({ "history": history, "objects": objects, "messages": messages, "faults": faults, "examples": examples }));
        all_faults += faults;
    }
    output::show(admin.output, &json!({ "flow": name, "histories": documents }), text)?;
    if all_faults == 0 {
        Ok(())
    } else {
        Err(Failure::from(anyhow!("{} found", counted(all_faults, "fault"))))
    }
}

/// Runs `quorate flow prune`.
pub async fn prune(PruneArgs { name, history, dry_run, confirm, admin }: PruneArgs) -> Outcome {
    let archived = Archived::open(&admin.admin, &name).await?;
    let table = archived.flow.clone().into_table();
    let ago =
        |keep_s: u32| Timestamp::now().checked_sub(Duration::from_secs(keep_s.into())).unwrap_or_default();
    let objects_before = archived.flow.archive.as_ref().and_then(|archive| archive.keep_s).map(ago);
    let rows_before = table.as_ref().and_then(|table| table.target.keep_s).map(ago);
    let doomed = [("rows", rows_before), ("archived messages", objects_before)];
    let doomed: Vec<String> = doomed
        .iter()
        .filter_map(|(what, before)| Some(format!("{what} from before {:.0}", (*before)?)))
        .collect();
    if doomed.is_empty() {
        return Err(Failure::usage(format!("flow {name} keeps everything for ever"))
            .hint("set `keep` in its `archive` or its `to`"));
    }
    let (parts, current) = (archived.parts(history).await?, cluster::history(&archived.status.history)?);
    if !dry_run {
        agree(confirm, &format!("remove flow {name}'s {}", doomed.join(" and its ")))?;
    }
    let (mut objects, mut rows, mut written) = (0, 0, None);
    if let Some(table) = &table {
        let mut database = database::connect(table).await?;
        let progress = database.progress().await.map_err(database::failure)?;
        written = Some(
            progress.iter().find(|row| row.history == current).map_or(Position::START, |row| row.position),
        );
        if let Some((before, column)) = rows_before.zip(table.mapping.received_column()) {
            check_only_writer(&admin.admin, table).await?;
            for part in &parts {
                let pruned =
                    archive::prune_rows(part.shelf.clone(), (&mut database, column), before, dry_run).await;
                rows += pruned.map_err(|why| anyhow!(printable(why.to_string())))?;
            }
        }
    }
    for (part, before) in parts.into_iter().zip(objects_before.iter().cycle()) {
        let needed_after = written.filter(|_| part.history == current);
        objects += archive::prune(part.shelf, *before, needed_after, dry_run).await.map_err(failure)?;
    }
    let verb = if dry_run { "would remove" } else { "removed" };
    let document = json!({ "flow": name, "objects": objects, "rows": rows, "dry_run": dry_run });
    output::show(
        admin.output,
        &document,
        format!("{verb} {} and {}\n", counted(rows, "row"), counted(objects, "object")),
    )
}

/// Rows are deleted by their time, whichever flow has written them.
async fn check_only_writer(admin: &str, own: &TableFlow) -> Outcome {
    let place = |flow: &TableFlow| (flow.target.primary.clone(), database::table_name(flow));
    let mut others = cluster::definitions(admin).await?.into_iter().filter_map(Flow::into_table);
    match others.find(|other| other.name != own.name && place(other) == place(own)) {
        Some(other) => Err(Failure::usage(format!(
            "flow {} writes the same table, and its rows would be deleted too",
            other.name
        ))
        .hint("give each flow a table of its own, or remove `keep` from `to`")),
        None => Ok(()),
    }
}
