//! `quorate site rejoin`: saves what only a fenced site has, then lets it follow.
//!
//! Owns: the file of the rest. Invariants: the site's state is dropped only when that file is whole and durable.

use std::fs::{self, OpenOptions};
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow};
use clap::Args;
use quorate_api::site::SiteRole;
use quorate_flow::rest::RestLine;
use serde::Serialize;

use super::change::{post, wait};
use crate::access::store::counted;
use crate::backup::{partial_of, store, sync_folder};
use crate::exit::{Failure, Outcome};
use crate::http::{self, Opened};
use crate::operator::{AdminArgs, ConfirmArgs, agree};
use crate::output;

/// Flags of `quorate site rejoin`.
#[derive(Args, Debug)]
#[command(after_help = "\
Run it at the fenced site. The file has one line of JSON for each message that the active site lacks; \
`quorate flow replay --rest FILE` brings them in. The site then drops its state, and is filled from the active one.")]
pub struct RejoinArgs {
    /// New file for the messages that only this site has
    #[arg(long, value_name = "FILE", required_unless_present = "discard_rest")]
    rest: Option<PathBuf>,
    /// Give those messages up
    #[arg(long, conflicts_with = "rest")]
    discard_rest: bool,
    #[command(flatten)]
    confirm: ConfirmArgs,
    #[command(flatten)]
    asked: AdminArgs,
}

#[derive(Serialize)]
struct Rejoined {
    messages: Option<u64>,
    role: SiteRole,
}

pub async fn run(args: RejoinArgs) -> Outcome {
    let admin = &args.asked.admin;
    if let Some(file) = args.rest.as_ref().filter(|file| file.exists()) {
        return Err(Failure::usage(format!("{} already exists", file.display())).hint("choose another name"));
    }
    agree(args.confirm, "replace this site's state with the active site's")?;
    let (mut messages, mut text) = (None, String::new());
    if let Some(file) = &args.rest {
        let partial = partial_of(file)?;
        // Perhaps it was never made.
        let count = save(admin, &partial, file).await.inspect_err(|_| drop(fs::remove_file(&partial)))?;
        (messages, text) =
            (Some(count), format!("saved {} to {}\n", counted(count, "message"), file.display()));
    }
    post(admin, "rejoin", &()).await?;
    // A large fill outlasts the wait, and needs no command.
    let filled = wait(admin, |now| now.role == SiteRole::Standby).await;
    let role = filled.map_or(SiteRole::Filling, |site| site.role);
    text += match role {
        SiteRole::Standby => "this site is the standby\n",
        _ => "this site is being filled: `quorate site status` shows when it is the standby\n",
    };
    output::show(args.asked.output, &Rejoined { messages, role }, text)
}

/// Returns how many messages the file has, without their copies.
async fn save(admin: &str, partial: &Path, file: &Path) -> Outcome<u64> {
    match http::open(admin, "/v1/site/rest", "{}").await.map_err(http::unreached)? {
        Opened::Stream(mut answer) => store(&mut answer, partial).await?,
        Opened::Other(response) => return Err(http::refusal(admin, &response)),
    }
    let reading = || format!("read {} back", partial.display());
    let stored = OpenOptions::new().read(true).write(true).open(partial).with_context(reading)?;
    let (mut count, mut bytes) = (0, 0);
    for line in BufReader::new(&stored).split(b'\n') {
        let line = line.with_context(reading)?;
        if line.is_empty() {
            stored.set_len(bytes).and_then(|()| stored.sync_all()).with_context(reading)?;
            fs::rename(partial, file).with_context(|| format!("rename it to {}", file.display()))?;
            return sync_folder(file).map(|()| count);
        }
        let Ok(read) = RestLine::read(&line) else { break };
        (count, bytes) = (count + u64::from(!read.is_copy), bytes + line.len() as u64 + 1);
    }
    Err(Failure::from(anyhow!("the rest has not arrived whole, and nothing was dropped"))
        .hint("repeat the command"))
}
