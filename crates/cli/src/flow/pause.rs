//! `quorate flow pause` and `quorate flow resume`.
//!
//! Owns: the flags, the words for the outcome. Does not: wait for the worker.

use clap::Args;
use quorate_api::flows::FlowStatus;

use super::cluster;
use crate::access::store::counted;
use crate::exit::Outcome;
use crate::http::{self, Method};
use crate::operator::AdminArgs;
use crate::output;

/// Flags of `quorate flow pause` and `quorate flow resume`.
#[derive(Args, Debug)]
pub struct PauseArgs {
    /// Name of the flow
    name: String,
    #[command(flatten)]
    admin: AdminArgs,
}

/// Runs `quorate flow pause`.
pub async fn pause(args: PauseArgs) -> Outcome {
    let (status, name) = (post(&args, "pause").await?, &args.name);
    output::show(args.admin.output, &status, format!("paused flow {name}\n"))?;
    if let Some(backlog) = &status.backlog {
        let full = if backlog.drops { "the oldest are dropped" } else { "publishers are refused" };
        let bound = counted(backlog.messages_max, "message");
        eprintln!("its messages wait until `quorate flow resume {name}`; beyond {bound}, {full}");
    }
    Ok(())
}

/// Runs `quorate flow resume`.
pub async fn resume(args: PauseArgs) -> Outcome {
    let status = post(&args, "resume").await?;
    output::show(args.admin.output, &status, format!("resumed flow {}\n", args.name))
}

async fn post(args: &PauseArgs, verb: &str) -> Outcome<FlowStatus> {
    http::ask(Method::Post, &args.admin.admin, &format!("{}/{verb}", cluster::path(&args.name)), None).await
}
