//! `quorate cluster`: takes nodes out of service, moves leadership, restarts node after node, lets nodes come and go, puts new
//! formats into use.
//!
//! Owns: the subcommands and their answers. Does not: decide; the cluster does. The steps of a rolling restart: see
//! `rolling`.
//! Invariants: nothing is changed by a dry run.

mod limits;
mod membership;
mod progress;
mod request;
mod rolling;
mod view;

use std::io::IsTerminal;
use std::time::Duration;

use clap::{Args, Subcommand};
use quorate_api::duty::{
    DrainAnswer, DrainRequest, DrainState, Duty, Handover, LevelState, TransferAnswer, TransferRequest,
};

use crate::exit::{Exit, Failure, Outcome};
use crate::http::{self, Method};
use crate::operator::{self, ConfirmArgs};
use crate::output::{Output, show};
use crate::table::{Table, list};
use request::{drain_path, post, seconds, transfer_path};

/// Flags of `quorate cluster`.
#[derive(Args, Debug)]
pub struct ClusterArgs {
    #[command(subcommand)]
    command: ClusterCommand,
    /// Admin address of any node
    #[arg(long, global = true, value_name = "URL", default_value = "http://127.0.0.1:9883")]
    admin: String,
    /// Output format
    #[arg(long, global = true, value_enum, default_value_t)]
    output: Output,
}

#[derive(Subcommand, Debug)]
enum ClusterCommand {
    /// Take a node out of service: refuse new clients, move leadership, disconnect clients after the grace period
    Drain(DrainArgs),
    /// Put a node back into service
    Undrain {
        /// Node name
        node: String,
    },
    /// Show a node's drain state, connections and led groups
    DrainStatus {
        /// Node name
        node: String,
    },
    /// Move all leadership off a node, or let it lead again
    Transfer(TransferArgs),
    /// Restart nodes one at a time, with health checks around each step
    RollingRestart(rolling::RollingArgs),
    /// Show members, replica placement and moves in progress
    Members,
    /// Show how to add a node, check its configuration, or wait for it to join
    Join(membership::JoinArgs),
    /// Move a member's replicas to other nodes, then remove it permanently
    Remove(membership::RemoveArgs),
    /// Remove a member permanently once its replacement has joined
    Replace(membership::ReplaceArgs),
    /// Show or change the cluster-wide session limits
    Limits(limits::LimitsArgs),
    /// Show the format level in use and the level each node supports
    Level,
    /// Switch to the highest level that all nodes support; this rules out a downgrade
    Finalize {
        /// Only show what would happen
        #[arg(long)]
        dry_run: bool,
        /// Skip the confirmation, which appears only on a terminal
        #[arg(long)]
        yes: bool,
    },
}

#[derive(Args, Debug)]
struct DrainArgs {
    /// Node name
    node: String,
    /// Time before clients are disconnected
    #[arg(long, value_name = "TIME", value_parser = crate::duration::parse, default_value = "10s")]
    grace: Duration,
    /// Only show what would happen
    #[arg(long)]
    dry_run: bool,
    /// Wait until the node has no connections and leads no groups
    #[arg(long)]
    wait: bool,
}

#[derive(Args, Debug)]
struct TransferArgs {
    /// Node that must stop leading
    #[arg(long, value_name = "NODE", conflicts_with = "to", required_unless_present = "to")]
    from: Option<String>,
    /// Node that may lead again
    #[arg(long, value_name = "NODE")]
    to: Option<String>,
    /// Only show what would happen
    #[arg(long)]
    dry_run: bool,
}

/// Runs the command.
pub async fn run(args: ClusterArgs) -> Outcome {
    let ClusterArgs { command, admin, output } = args;
    match command {
        ClusterCommand::Drain(args) => drain(&admin, output, args).await,
        ClusterCommand::Undrain { node } => {
            let state: DrainState = http::ask(Method::Delete, &admin, &drain_path(&node), None).await?;
            show(output, &state, state_text(&state))
        }
        ClusterCommand::DrainStatus { node } => {
            let state = rolling::drain_state(&admin, &node).await?;
            show(output, &state, state_text(&state))
        }
        ClusterCommand::Transfer(args) => transfer(&admin, output, args).await,
        ClusterCommand::RollingRestart(args) => rolling::run(&admin, output, args).await,
        ClusterCommand::Members => membership::members(&admin, output).await,
        ClusterCommand::Join(args) => membership::join(&admin, output, args).await,
        ClusterCommand::Remove(args) => membership::remove(&admin, output, args).await,
        ClusterCommand::Replace(args) => membership::replace(&admin, output, args).await,
        ClusterCommand::Limits(args) => limits::run(&admin, output, args).await,
        ClusterCommand::Level => {
            let level: LevelState = http::ask(Method::Get, &admin, "/v1/cluster/level", None).await?;
            show(output, &level, level_text(&level))
        }
        ClusterCommand::Finalize { dry_run, yes } => {
            // Scripts have always done it without a word.
            if !dry_run && std::io::stdin().is_terminal() {
                operator::agree(ConfirmArgs { yes }, "switch to the new level, which rules out a downgrade")?;
            }
            finalize(&admin, output, dry_run).await
        }
    }
}

async fn drain(admin: &str, output: Output, args: DrainArgs) -> Outcome {
    let request = DrainRequest { dry_run: args.dry_run, grace_s: seconds(args.grace) };
    let answer: DrainAnswer = post(admin, &drain_path(&args.node), &request).await?;
    show(output, &answer, drain_text(&answer))?;
    if args.dry_run && !answer.blockers.is_empty() {
        return Err(Failure::silent(Exit::Failed));
    }
    if args.wait && !args.dry_run {
        rolling::wait_until_quiescent(admin, &args.node, args.grace).await?;
        eprintln!("{} is drained", args.node);
    }
    Ok(())
}

async fn transfer(admin: &str, output: Output, args: TransferArgs) -> Outcome {
    if let Some(node) = &args.to {
        let path = transfer_path(node);
        let state: DrainState = http::ask(Method::Delete, admin, &path, None).await?;
        return show(output, &state, state_text(&state));
    }
    let node = args.from.unwrap_or_default();
    let request = TransferRequest { dry_run: args.dry_run };
    let answer: TransferAnswer = post(admin, &transfer_path(&node), &request).await?;
    show(output, &answer, transfer_text(&answer))?;
    if answer.left.is_empty() {
        return Ok(());
    }
    Err(Failure::silent(Exit::Failed)
        .hint("run the command again; the node will not take over any more groups"))
}

async fn finalize(admin: &str, output: Output, dry_run: bool) -> Outcome {
    let level: LevelState = if dry_run {
        http::ask(Method::Get, admin, "/v1/cluster/level", None).await?
    } else {
        http::ask(Method::Post, admin, "/v1/cluster/finalize", None).await?
    };
    show(output, &level, level_text(&level))
}

fn state_text(state: &DrainState) -> String {
    let duty = match state.duty {
        Duty::Full => "in service".to_owned(),
        Duty::Follow => "in service, leads nothing".to_owned(),
        Duty::Drain => format!("out of service for {} s", state.since_ms / 1000),
    };
    let connections = state.connections.map_or_else(|| "?".to_owned(), |count| count.to_string());
    format!("{}: {duty}; client connections {connections}; leads groups {}\n", state.node, list(&state.leads))
}

fn drain_text(answer: &DrainAnswer) -> String {
    let mut text = match (answer.dry_run, answer.blockers.is_empty()) {
        (true, true) => format!("{} can be taken out of service\n", answer.node),
        (true, false) => format!("{} cannot be taken out of service\n", answer.node),
        (false, _) => format!("{} is being taken out of service\n", answer.node),
    };
    for blocker in &answer.blockers {
        text.push_str(&format!("  {}; {}\n", blocker.message, blocker.hint));
    }
    if let Some(connections) = answer.would.connections {
        text.push_str(&format!("  client connections to move: {connections}\n"));
    }
    text.push_str(&handovers_text(&answer.would.targets));
    text
}

fn transfer_text(answer: &TransferAnswer) -> String {
    let mut text = match (answer.dry_run, answer.left.is_empty()) {
        (true, _) => format!("{} would lead nothing\n", answer.node),
        (false, true) => format!("{} leads nothing\n", answer.node),
        (false, false) => format!("{} still leads groups\n", answer.node),
    };
    text.push_str(&handovers_text(&answer.moved));
    for left in &answer.left {
        text.push_str(&format!("  group {} stays: {}\n", left.group, left.reason));
    }
    text
}

fn handovers_text(all: &[Handover]) -> String {
    let line =
        |one: &Handover| format!("  group {} to {}\n", one.group, one.to.as_deref().unwrap_or("nobody"));
    all.iter().map(line).collect()
}

fn level_text(level: &LevelState) -> String {
    let mut table = Table::new(&["NODE", "VERSION", ">SPEAKS LEVEL"]);
    for node in &level.supported {
        table.row(vec![node.node.clone(), node.version.clone(), node.level.to_string()]);
    }
    let mut text = format!("level in use: {}\n{}", level.level, table.render());
    for blocker in &level.blockers {
        text.push_str(&format!("{}\n", blocker.message));
    }
    if level.can_finalize {
        text.push_str("a higher level is available: quorate cluster finalize\n");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_say_in_words_what_happened() {
        let state = DrainState {
            node: "n2".to_owned(),
            duty: Duty::Drain,
            draining: true,
            since_ms: 4200,
            connections: Some(3),
            leads: vec![1, 4],
            ..DrainState::default()
        };
        let text = state_text(&state);
        assert_eq!(text, "n2: out of service for 4 s; client connections 3; leads groups 1, 4\n");
        let to = Some("n3".to_owned());
        let answer = TransferAnswer {
            node: "n2".to_owned(),
            dry_run: false,
            moved: vec![Handover { group: 1, to }],
            left: Vec::new(),
        };
        assert_eq!(transfer_text(&answer), "n2 leads nothing\n  group 1 to n3\n");
    }
}
