//! `quorate site watch`: runs a command where the site is active.
//!
//! Owns: when it runs, and its environment. Invariants: one run at a time; a run that fails is repeated while the site is active.
//! Limits: `SITE_COMMAND_WAIT_MAX`.

use std::ffi::OsString;
use std::process::Stdio;
use std::time::Duration;

use anyhow::Context;
use clap::Args;
use quorate_api::site::{SiteRole, SiteState};
use tokio::process::Command;
use tokio::time::{Instant, sleep, timeout};

use super::status::state;
use crate::duration;
use crate::exit::Outcome;
use crate::limits::{SITE_COMMAND_PAUSE, SITE_COMMAND_WAIT_MAX, SITE_LOOK_EVERY};

/// Flags of `quorate site watch`.
#[derive(Args, Debug)]
#[command(after_help = "\
Run one at each site. The command gets QUORATE_SITE (the name), QUORATE_SITE_TERM, and QUORATE_SITE_LEASE_MS: how long \
the site is certain to stay the only active one, or 0 if nothing fences. A command that fails is run again after a \
second, and one that takes over a minute is killed.")]
pub struct WatchArgs {
    /// Run the command this often while the site is active; by default, once in each site term
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    every: Option<Duration>,
    /// Admin address of a node of this site; repeat it, so that the watch outlasts the loss of one
    #[arg(long, value_name = "URL", default_value = "http://127.0.0.1:9883")]
    admin: Vec<String>,
    /// The command and its arguments
    #[arg(last = true, required = true, value_name = "COMMAND")]
    command: Vec<OsString>,
}

/// Runs until it is interrupted.
pub async fn run(args: WatchArgs) -> Outcome {
    let (mut last, mut is_first): (Option<(u64, Instant)>, bool) = (None, true);
    loop {
        let mut answer = None;
        for admin in &args.admin {
            answer = Some(state(admin).await);
            if matches!(&answer, Some(Ok(site)) if site.has_quorum) {
                break;
            }
        }
        // A mistake in the flags shows at once. Later, nodes come and go.
        let site =
            if std::mem::take(&mut is_first) { answer.transpose()? } else { answer.and_then(Result::ok) };
        let is_due = |site: &SiteState| {
            last.is_none_or(|(term, at)| {
                term != site.term || args.every.is_some_and(|every| at.elapsed() >= every)
            })
        };
        if let Some(site) = site.filter(|site| site.role == SiteRole::Active && site.serves && is_due(site)) {
            let began = Instant::now();
            if succeeds(&args.command, &site).await? {
                last = Some((site.term, began));
            } else {
                sleep(SITE_COMMAND_PAUSE).await;
            }
        }
        sleep(SITE_LOOK_EVERY).await;
    }
}

async fn succeeds(words: &[OsString], site: &SiteState) -> Outcome<bool> {
    let (program, arguments) = words.split_first().context("the command is missing")?;
    let lease =
        Duration::try_from_secs_f64(site.lease_seconds.filter(|_| site.is_fencing).unwrap_or_default());
    let mut command = Command::new(program);
    command.args(arguments).stdin(Stdio::null()).kill_on_drop(true);
    command.env("QUORATE_SITE", &site.name).env("QUORATE_SITE_TERM", site.term.to_string());
    command.env("QUORATE_SITE_LEASE_MS", lease.unwrap_or_default().as_millis().to_string());
    let mut child = command.spawn().with_context(|| format!("run {}", program.display()))?;
    match timeout(SITE_COMMAND_WAIT_MAX, child.wait()).await {
        Ok(Ok(status)) if status.success() => return Ok(true),
        Ok(status) => eprintln!(
            "warning: the command has failed ({}); trying again",
            status.context("wait for the command")?
        ),
        Err(_) => eprintln!(
            "warning: the command was killed after {} s; trying again",
            SITE_COMMAND_WAIT_MAX.as_secs()
        ),
    }
    Ok(false)
}
