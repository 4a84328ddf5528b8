//! `quorate site switch`, `promote` and `leave`.
//!
//! Owns: the question, and the wait until the change is complete. Invariants: an interrupted command leaves the change running.
//! Limits: `SITE_CHANGE_WAIT_MAX`.

use anyhow::anyhow;
use clap::Args;
use quorate_api::site::{LeaveRequest, PromoteRequest, SiteRole, SiteState};
use serde::Serialize;
use tokio::time::{Instant, sleep};

use super::status::{self, state};
use crate::exit::{Failure, Outcome};
use crate::http::{self, Method};
use crate::limits::{SITE_CHANGE_WAIT_MAX, SITE_LOOK_EVERY};
use crate::operator::{AdminArgs, ConfirmArgs, agree};
use crate::output;
use crate::table::printable;

/// Flags of `quorate site switch`.
#[derive(Args, Debug)]
#[command(after_help = "\
Run it at the active site. Clients are disconnected, and resume their sessions at the other site. If the standby has not \
caught up after 30 s, the switch is called off.")]
pub struct SwitchArgs {
    #[command(flatten)]
    confirm: ConfirmArgs,
    #[command(flatten)]
    asked: AdminArgs,
}

/// Flags of `quorate site promote`.
#[derive(Args, Debug)]
#[command(after_help = "\
Run it at the site that is to become active. With an arbiter it waits until the other site's lease has certainly ended, \
which takes up to 12 s.")]
pub struct PromoteArgs {
    /// Vouch that the other site is off, in place of an arbiter. If it is not, both sites acknowledge until they meet
    #[arg(long)]
    old_site_is_off: bool,
    #[command(flatten)]
    confirm: ConfirmArgs,
    #[command(flatten)]
    asked: AdminArgs,
}

/// Flags of `quorate site leave`.
#[derive(Args, Debug)]
pub struct LeaveArgs {
    /// Vouch that a standby which cannot be reached will never be promoted
    #[arg(long)]
    standby_is_gone: bool,
    #[command(flatten)]
    confirm: ConfirmArgs,
    #[command(flatten)]
    asked: AdminArgs,
}

/// What a promotion has done.
#[derive(Serialize)]
struct Promoted {
    /// Messages that the other site acknowledged within so many seconds before the command may be missing.
    lag_seconds: Option<f64>,
    site: SiteState,
}

pub async fn switch(args: SwitchArgs) -> Outcome {
    let admin = &args.asked.admin;
    let other = state(admin).await?.partner.unwrap_or_else(|| "the standby".to_owned());
    agree(args.confirm, &printable(format!("disconnect all clients and make {other} the active site")))?;
    let before = post(admin, "switch", &()).await?;
    let mut has_begun = false;
    let after = wait(admin, |now| {
        has_begun |= now.role == SiteRole::Switching;
        let is_handed_over = now.other.as_ref().is_some_and(|other| other.serves && other.term > before.term);
        is_handed_over || has_begun && now.role == SiteRole::Active
    })
    .await?;
    if after.role == SiteRole::Active {
        let why = anyhow!(printable(format!(
            "the switch was called off, because {other} did not catch up; this site is still active"
        )));
        return Err(Failure::from(why).hint("`quorate site status` shows the lag"));
    }
    status::show(&args.asked, &after)
}

pub async fn promote(args: PromoteArgs) -> Outcome {
    let admin = &args.asked.admin;
    let request = PromoteRequest { old_site_is_off: args.old_site_is_off, dry_run: true };
    let seen = post(admin, "promote", &request).await?;
    agree(args.confirm, &printable(format!("{}; make {} the active site", loss(&seen), seen.name)))?;
    let before = post(admin, "promote", &PromoteRequest { dry_run: false, ..request }).await?;
    let site = wait(admin, |now| {
        now.term > before.term && (now.serves || now.other.is_some() && now.role == SiteRole::Fenced)
    })
    .await?;
    if !site.serves {
        return Err(
            Failure::from(anyhow!("the other site has taken over first")).hint("see `quorate site status`")
        );
    }
    let text = printable(format!("{} is active in term {}; {}", site.name, site.term, loss(&before))) + "\n";
    output::show(args.asked.output, &Promoted { lag_seconds: before.lag_seconds, site }, text)
}

pub async fn leave(args: LeaveArgs) -> Outcome {
    let admin = &args.asked.admin;
    agree(
        args.confirm,
        "give the standby up; it stops following, and only an empty cluster can take its place",
    )?;
    post(admin, "leave", &LeaveRequest { standby_is_gone: args.standby_is_gone }).await?;
    status::show(&args.asked, &wait(admin, |now| now.partner.is_none()).await?)
}

/// Orders a change. Returns the site as it was before.
pub async fn post(admin: &str, change: &str, body: &impl Serialize) -> Outcome<SiteState> {
    http::ask(Method::Post, admin, &format!("/v1/site/{change}"), Some(&output::json(body)?)).await
}

/// Asks until the site is as wanted. A node that does not answer for a moment is asked again.
pub async fn wait(admin: &str, mut is_done: impl FnMut(&SiteState) -> bool) -> Outcome<SiteState> {
    let until = Instant::now() + SITE_CHANGE_WAIT_MAX;
    loop {
        match state(admin).await {
            Ok(now) if is_done(&now) => return Ok(now),
            _ if Instant::now() < until => sleep(SITE_LOOK_EVERY).await,
            Ok(now) => {
                let why = anyhow!(
                    "after {} s the site is still {}",
                    SITE_CHANGE_WAIT_MAX.as_secs(),
                    now.role.name()
                );
                return Err(Failure::from(why)
                    .hint("the change continues: `quorate site status` shows what it waits for"));
            }
            Err(failure) => return Err(failure),
        }
    }
}

fn loss(state: &SiteState) -> String {
    match (state.role, state.lag_seconds) {
        (SiteRole::New, _) => "it has no standby yet".to_owned(),
        (_, Some(lag)) => format!("what the other site acknowledged in the last {lag:.1} s may be missing"),
        (_, None) => "what the other site acknowledged since this one was active is missing".to_owned(),
    }
}
