//! `quorate flow`: the commands about flows, which write messages into database tables or carry them over bridges.
//!
//! Owns: one file per command, and their runtime. `cluster`, `files` and `database` are the three places where they look.
//! Does not: define flows; `quorate apply` does.
//! Invariants: no connection string is printed. Text from a message or a database cannot control the terminal.
//! See: docs/operations/flows.md.

mod adopt;
mod archive;
mod check;
pub mod cluster;
mod database;
mod dead;
mod files;
mod import;
mod letters;
mod list;
mod pause;
mod probe;
mod remove;
mod replay;
mod run;
mod status;
mod tables;
mod upkeep;

use anyhow::Context;
use clap::{Args, Subcommand};

use crate::exit::Outcome;

/// Flags of `quorate flow`.
#[derive(Args, Debug)]
#[command(after_help = "\
A flow is a table [flow.NAME] in a file of definitions. `quorate apply FILE` creates or changes it. docs/operations/flows.md \
describes flows.")]
pub struct FlowArgs {
    #[command(subcommand)]
    action: Action,
}

#[derive(Subcommand, Debug)]
enum Action {
    /// Print the SQL that creates the tables of flows
    Tables(tables::TablesArgs),
    /// Check the connection of flows, and their tables and stored position
    Check(check::CheckArgs),
    /// List the flows with their state, backlog and dead letters
    List(list::ListArgs),
    /// Show what the cluster, and a table's database, know of a flow
    Status(status::StatusArgs),
    /// Stop a flow; its messages wait in its backlog
    Pause(pause::PauseArgs),
    /// Continue a paused flow, or make a stopped one try again now
    Resume(pause::PauseArgs),
    /// Let a restored cluster continue a flow's table
    Adopt(adopt::AdoptArgs),
    /// List, retry and drop the messages that a flow could not write or carry
    Dead(dead::DeadArgs),
    /// Bring archived messages back, into a table or into topics
    Replay(Box<replay::ReplayArgs>),
    /// Read a flow's archive back, and name what is damaged or missing
    Verify(upkeep::VerifyArgs),
    /// Remove a flow's old rows, and the old objects of its archive
    Prune(upkeep::PruneArgs),
    /// Remove a flow after it has written its backlog
    Remove(remove::RemoveArgs),
    /// Print flows for the bridges of a Mosquitto configuration
    Import(import::ImportArgs),
    /// Run workers of flows that the nodes do not run themselves
    Run(Box<run::RunArgs>),
    /// Log in at the server of a publisher, for a node
    #[command(hide = true)]
    Probe(probe::ProbeArgs),
}

impl FlowArgs {
    /// `quorate flow run`.
    pub fn worker(args: run::RunArgs) -> FlowArgs {
        FlowArgs { action: Action::Run(Box::new(args)) }
    }

    /// Whether the command asks no admin listener.
    pub fn is_tokenless(&self) -> bool {
        matches!(&self.action, Action::Import(_) | Action::Probe(_) | Action::Run(_) | Action::Tables(_))
            || matches!(&self.action, Action::Check(args) if args.has_only_files())
    }
}

/// Runs the command on one thread: a worker has one transaction at a time, and a node may have a hundred workers.
pub fn run(args: FlowArgs) -> Outcome {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().context("start the runtime")?;
    let outcome = runtime.block_on(Box::pin(act(args.action)));
    // A thread may still be resolving a host name: do not wait for it.
    runtime.shutdown_background();
    outcome
}

async fn act(action: Action) -> Outcome {
    match action {
        Action::Tables(args) => tables::run(&args),
        Action::Check(args) => check::run(args).await,
        Action::List(args) => list::run(args).await,
        Action::Status(args) => status::run(args).await,
        Action::Pause(args) => pause::pause(args).await,
        Action::Resume(args) => pause::resume(args).await,
        Action::Adopt(args) => adopt::run(args).await,
        Action::Dead(args) => dead::run(args).await,
        Action::Replay(args) => match &args.rest {
            Some(file) => replay::rest::run(&args, file).await,
            None => replay::run(*args).await,
        },
        Action::Verify(args) => upkeep::verify(args).await,
        Action::Prune(args) => upkeep::prune(args).await,
        Action::Remove(args) => remove::run(args).await,
        Action::Import(args) => import::run(&args),
        Action::Run(args) => run::run(*args).await,
        Action::Probe(args) => probe::run(args).await,
    }
}
