//! `quorate arbiter`: the third voter of two sites, in the foreground.
//!
//! Owns: the flags. Does not: run it; the server library does, and its exit codes are passed on.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::Args;
use quorate_server::{ArbiterOptions, TlsFiles, arbitrate};

use crate::exit::{Exit, Failure, Outcome};

/// Flags of `quorate arbiter`.
#[derive(Args, Debug)]
#[command(after_help = "\
Run it at a third place that both sites can reach, and name it in their site.arbiter. It stores one small file. \
Exit codes are those of `quorate serve`.")]
pub struct ArbiterArgs {
    /// Address and port to listen on
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:7884")]
    bind: SocketAddr,
    /// Directory for its file
    #[arg(long, value_name = "DIR", default_value = "./quorate-arbiter")]
    data_dir: PathBuf,
    /// Authority of a site's certificates; repeat it if the sites have different ones
    #[arg(long, value_name = "FILE", required = true)]
    ca_file: Vec<PathBuf>,
    /// Certificate for the name `arbiter`, from an authority that both sites trust
    #[arg(long, value_name = "FILE")]
    cert_file: PathBuf,
    /// Its private key
    #[arg(long, value_name = "FILE")]
    key_file: PathBuf,
    /// Stop when standard input closes
    #[arg(long, hide = true)]
    exit_with_parent: bool,
}

/// Runs the command until the arbiter ends.
pub fn run(args: ArbiterArgs) -> Outcome {
    let options = ArbiterOptions {
        bind: args.bind,
        data_dir: args.data_dir,
        tls: TlsFiles { authorities: args.ca_file, cert: args.cert_file, key: args.key_file },
        exit_when_stdin_closes: args.exit_with_parent,
    };
    arbitrate(options).map_err(|error| Failure::new(Exit::Daemon(error.exit_code()), error))
}
