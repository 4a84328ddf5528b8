//! `quorate publishers`: which clients publish most.
//!
//! Owns: the flags and the layout. Does not: count; the nodes do. Limits: at most 100 lines.

use clap::Args;
use quorate_api::usage::{Publisher, Publishers};

use crate::exit::Outcome;
use crate::http::{Method, ask};
use crate::operator::{AdminArgs, Query, warn_incomplete};
use crate::output::{self, Output};
use crate::table::{Table, rate, rate_bytes};
use crate::watch::WatchFlags;

/// Flags of `quorate publishers`.
#[derive(Args, Debug)]
pub struct PublishersArgs {
    /// Number of rows, at most 100
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u16).range(1..=100))]
    top: u16,
    #[command(flatten)]
    watch: WatchFlags,
    #[command(flatten)]
    admin: AdminArgs,
}

/// Runs the command.
pub async fn run(args: PublishersArgs) -> Outcome {
    args.watch.show(args.admin.output, async || frame(&args).await).await
}

async fn frame(args: &PublishersArgs) -> Outcome<String> {
    let query = Query::new("/v1/publishers").with("top", Some(args.top));
    let found: Publishers = ask(Method::Get, &args.admin.admin, query.as_str(), None).await?;
    warn_incomplete(&[], found.complete);
    Ok(match args.admin.output {
        Output::Json => output::json(&found)?,
        Output::Text => table(&found.publishers).render(),
    })
}

/// As `quorate top` shows them, too.
pub fn table(publishers: &[Publisher]) -> Table {
    let mut table = Table::new(&["PUBLISHER", "NODE", ">MESSAGES/S", ">BYTES/S"]);
    for publisher in publishers {
        table.row(vec![
            publisher.client_id.clone(),
            publisher.node.clone().unwrap_or_else(|| "?".to_owned()),
            rate(publisher.messages_per_s),
            rate_bytes(publisher.bytes_per_s),
        ]);
    }
    table
}
