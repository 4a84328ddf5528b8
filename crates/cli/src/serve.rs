//! `quorate serve`: one node in the foreground.
//!
//! Owns: the flags. Does not: run the node; the server library does, and its exit codes are passed on.

use std::path::PathBuf;

use clap::Args;
use quorate_server::{ServeOptions, serve};

use crate::exit::{Exit, Failure, Outcome};

/// Flags of `quorate serve`.
#[derive(Args, Debug)]
#[command(after_help = "\
Without --config, runs a single node on 127.0.0.1 with its data in ./quorate-data: MQTT on port 1883, WebSocket on \
8083, admin HTTP on 9883.

SIGTERM and SIGINT stop the node cleanly. SIGHUP reloads the configuration and the listeners' certificates; changed \
certificate files are also detected automatically.

Exit codes:
  0   stopped on request
  65  the log, a checkpoint or the identity is corrupt
  67  the node was removed from its cluster
  69  a listener, a certificate or the data directory is unusable or held by another process
  70  internal error
  74  a disk write or sync failed; the log is verified at the next start
  78  invalid configuration")]
pub struct ServeArgs {
    /// Configuration file
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Stop cleanly when standard input closes
    #[arg(long, hide = true)]
    exit_with_parent: bool,
}

/// Runs the command until the node ends.
pub fn run(args: ServeArgs) -> Outcome {
    let options = ServeOptions { config: args.config, exit_when_stdin_closes: args.exit_with_parent };
    serve(options).map_err(|error| Failure::new(Exit::Daemon(error.exit_code()), error))
}
