//! A hidden command that only a node starts: one login at a publisher's server, for `POST /mqtt/servers/ID/test`.
//!
//! It reads the flow's document from standard input, and prints the answer to that request.

use anyhow::Context;
use clap::Args;
use quorate_api::publisher::ServerTest;
use quorate_flow::bridge::{Failure, check_broker};
use quorate_flow::definition::Flow;

use crate::exit::Outcome;
use crate::output;

/// Its flags.
#[derive(Args, Debug)]
pub struct ProbeArgs {
    /// Name of the flow
    name: String,
}

/// Runs the command.
pub async fn run(ProbeArgs { name }: ProbeArgs) -> Outcome {
    let document = serde_json::from_reader(std::io::stdin().lock()).context("read the flow's document")?;
    let flow = Flow::read(&name, &document).ok();
    let (remote, _) =
        flow.as_ref().and_then(Flow::publisher).context("the document is not that of a publisher")?;
    Ok(output::print_json(&match check_broker(&name, remote).await {
        Ok(message) => ServerTest { success: true, message, cause: None },
        Err(Failure { cause, setback, .. }) => {
            ServerTest { success: false, message: setback.to_string(), cause: Some(cause) }
        }
    })?)
}
