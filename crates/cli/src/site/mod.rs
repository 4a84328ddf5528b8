//! `quorate site`: the two sites of a cluster.
//!
//! Owns: the subcommands. Does not: decide; the site refuses what is unsafe.

mod change;
mod rejoin;
mod status;
mod watch;

use clap::{Args, Subcommand};

use crate::exit::Outcome;
use crate::operator::AdminArgs;

/// Flags of `quorate site`.
#[derive(Args, Debug)]
pub struct SiteArgs {
    #[command(subcommand)]
    command: SiteCommand,
}

#[derive(Subcommand, Debug)]
enum SiteCommand {
    /// Show this site's role, the other site, and the lag
    Status(AdminArgs),
    /// Hand over from the active site to the standby, without loss
    Switch(change::SwitchArgs),
    /// Make this site the active one, because the other is lost
    Promote(change::PromoteArgs),
    /// Save what only this fenced site has, then follow the active one
    Rejoin(rejoin::RejoinArgs),
    /// Give the standby up for good
    Leave(change::LeaveArgs),
    /// Run a command while this site is the active one
    Watch(watch::WatchArgs),
}

/// Runs the command.
pub async fn run(args: SiteArgs) -> Outcome {
    match args.command {
        SiteCommand::Status(args) => status::show(&args, &status::state(&args.admin).await?),
        SiteCommand::Switch(args) => change::switch(args).await,
        SiteCommand::Promote(args) => change::promote(args).await,
        SiteCommand::Rejoin(args) => rejoin::run(args).await,
        SiteCommand::Leave(args) => change::leave(args).await,
        SiteCommand::Watch(args) => watch::run(args).await,
    }
}
