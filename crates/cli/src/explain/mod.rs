//! `quorate explain`: diagnoses a session, a node, a group or a message.
//!
//! Owns: the subcommands. Does not: judge; it shows the findings of the server.

mod diagnosis;
mod message;
mod session;

use clap::{Args, Subcommand};

use crate::exit::Outcome;
pub use session::{ask, show};

/// Flags of `quorate explain`.
#[derive(Args, Debug)]
pub struct ExplainArgs {
    #[command(subcommand)]
    subject: Subject,
}

#[derive(Subcommand, Debug)]
enum Subject {
    /// Show a session's connection, queue and drops, and why delivery has stalled
    Session(session::SessionArgs),
    /// Show a node's problems and how to fix them
    Node(diagnosis::NodeArgs),
    /// Show a group's leader and lagging replicas, with reasons
    Group(diagnosis::GroupArgs),
    /// Show who would receive a message, or why a client would not
    Message(message::MessageArgs),
}

/// Runs the command. A client identifier without a session is an answer, not a failure.
pub async fn run(args: ExplainArgs) -> Outcome {
    match args.subject {
        Subject::Session(args) => show(&args.admin, &args.client_id, args.output).await,
        Subject::Node(args) => diagnosis::node(args).await,
        Subject::Group(args) => diagnosis::group(args).await,
        Subject::Message(args) => message::run(args).await,
    }
}
