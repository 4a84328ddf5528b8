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
    /// One session: who holds it, what waits for it, what was dropped, and why nothing is delivered
    Session(session::SessionArgs),
    /// A node: what is wrong with it, and what to do
    Node(diagnosis::NodeArgs),
    /// A group: why a node leads it or does not, and who lags
    Group(diagnosis::GroupArgs),
    /// A message: who would receive it, and why a client would not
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
