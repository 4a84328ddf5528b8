//! `quorate flow run`: the workers of some flows in one process, started by hand or as the child of a node.
//!
//! Owns: the flags, the process's log, which workers run, and when the process ends. Does not: work a flow; `quorate_flow::worker` does.
//! Invariants: no log filter lets the libraries that talk to other systems log, because their lines may quote values and secrets.
//! The password comes from a file. A worker that comes or goes does not disturb the others. Limits: FLOW_REFUSED_PAUSE.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::rc::Rc;

use anyhow::{Context, anyhow};
use bytes::Bytes;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{ArgGroup, Args};
use quorate_client::Route;
use quorate_config::log_filter::{FILTER_HINT, normalised};
use quorate_config::{LogFormat, LogSettings};
use quorate_flow::worker::{self, Process, Refused, Settings};
use quorate_server::process::logging::LogLevel;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet, LocalSet};
use tokio::time::sleep;

use crate::exit::{Exit, Failure, Outcome};
use crate::limits::FLOW_REFUSED_PAUSE;
use crate::login;
use crate::table::printable;
use crate::tls_flags::TlsFlags;

/// Log targets that stay off, with all that begin like them.
const SILENT_LIBRARIES: [&str; 8] = [
    "h2",
    "hyper",
    "object_store",
    "reqwest",
    "tiberius",
    "tokio_postgres",
    "tokio_tungstenite",
    "tungstenite",
];

/// Flags of `quorate flow run`.
#[derive(Args, Debug)]
#[command(group = ArgGroup::new("route").args(["brokers", "unix"]).required(true), after_help = "\
The nodes run the workers of a flow themselves, unless its definition has worker = \"USER\". For such a flow, start this command \
as that user, where the flow's secrets are. Of several processes one works a flow, and the others stand by. Give MQTT bridges \
that meet each other to one process, because they count copies together.

It logs to standard error, and waits for brokers and databases that are away. SIGTERM and SIGINT stop it with exit code 0. It gives \
up a flow that the cluster does not have, or for which it refuses the login. The exit code is 1 when no flow is left.")]
pub struct RunArgs {
    /// Names of the flows
    #[arg(value_name = "NAME", required_unless_present = "listed")]
    names: Vec<String>,
    /// MQTT addresses, which are tried in turn
    #[arg(long, value_name = "HOST:PORT,…", value_delimiter = ',', value_parser = broker)]
    brokers: Vec<String>,
    /// Connect to a Unix socket instead
    #[arg(long, value_name = "PATH")]
    unix: Option<PathBuf>,
    /// User name: the flow's `worker`
    #[arg(long, short, value_name = "NAME")]
    username: Option<String>,
    /// File containing the password; - for standard input
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    #[command(flatten)]
    tls: TlsFlags,
    /// Format of the log
    #[arg(long, value_name = "FORMAT", default_value = "text")]
    #[arg(value_parser = PossibleValuesParser::new(["text", "json"]).map(|word| log_format(&word)))]
    log_format: LogFormat,
    /// Level or filter of the log, such as info,quorate_flow=debug
    #[arg(long, value_name = "FILTER", default_value = "info", value_parser = log_filter)]
    log_level: String,
    /// Stop cleanly when standard input closes
    #[arg(long, hide = true)]
    child: bool,
    /// Work the flows that the last line of standard input names
    #[arg(long, hide = true, requires = "child", conflicts_with = "names")]
    listed: bool,
}

/// Runs the command until it is stopped or refused.
pub async fn run(args: RunArgs) -> Outcome {
    let settings = settings(&args)?;
    // The access system's name for a log line at each step of an event.
    let debugs = std::env::var("DEBUG_MODE")
        .is_ok_and(|value| ["true", "1"].contains(&value.trim().to_ascii_lowercase().as_str()));
    let level =
        format!("{}{}", args.log_level, if debugs { ",quorate_flow::bridge::lanes=debug" } else { "" });
    let log = LogLevel::start(&LogSettings { format: args.log_format, level });
    LocalSet::new().run_until(work(Rc::new(Process::new(settings)), &args, &log)).await
}

fn settings(args: &RunArgs) -> Outcome<Settings> {
    if args.unix.is_some() && args.tls.is_given() {
        return Err(Failure::usage("TLS is not supported on a Unix socket")
            .hint("omit --cafile, --capath and --tls-use-os-certs"));
    }
    let tcp = |address: &String| Route::Tcp { address: address.clone(), from: None, proxy: None };
    Ok(Settings {
        routes: args.brokers.iter().map(tcp).chain(args.unix.clone().map(Route::Unix)).collect(),
        tls: args.tls.load().map_err(|error| Failure::new(Exit::Usage, error))?,
        user: args.username.as_deref().map(quorate_client::text).transpose().map_err(Failure::usage)?,
        password: args.password_file.as_deref().map(login::password_from).transpose()?.map(Bytes::from),
    })
}

/// Stopping drops a worker wherever it is. That is safe: it acknowledges only what the other side has.
async fn work(process: Rc<Process>, args: &RunArgs, log: &LogLevel) -> Outcome {
    let mut terminate = signal(SignalKind::terminate()).context("listen for SIGTERM")?;
    let mut interrupt = signal(SignalKind::interrupt()).context("listen for SIGINT")?;
    let mut hang_up = signal(SignalKind::hangup()).context("listen for SIGHUP")?;
    // Each worker is a task, so that a wake-up polls no other.
    let mut workers = JoinSet::new();
    for flow in args.names.iter().cloned().collect::<BTreeSet<_>>() {
        let process = process.clone();
        workers.spawn_local(async move {
            let Err(refused) = worker::run(&process, &flow).await;
            refused
        });
    }
    let mut listed = Listed::default();
    let mut lines = if args.child { lines_of_input() } else { watch::channel(String::new()).1 };
    let refused: Refused = loop {
        tokio::select! {
            Some(ended) = workers.join_next() => match ended.context("work a flow")? {
                refused if workers.is_empty() => break refused,
                refused => tracing::error!(reason = %refused, "giving up a flow; the others continue"),
            },
            Some(ended) = listed.tasks.join_next() => {
                if !ended.as_ref().is_err_and(tokio::task::JoinError::is_cancelled) {
                    ended.context("work a bridge")?;
                }
            }
            line = lines.changed(), if args.child => match line {
                Ok(()) if args.listed => listed.follow(&process, &lines.borrow_and_update()),
                Ok(()) => {}
                Err(_) => return Ok(()),
            },
            _ = terminate.recv() => return Ok(()),
            _ = interrupt.recv() => return Ok(()),
            _ = hang_up.recv() => log.reopen(),
        }
    };
    if args.child {
        // Standard error is the node's log. A child that outlives its flow for a moment is no cause for a warning.
        tracing::info!(reason = %refused, "the node has refused the flow's worker");
        return Err(Failure::silent(Exit::Failed));
    }
    Err(Failure::from(anyhow!(printable(refused.to_string())))
        .hint("`quorate flow list` shows the flows; check --username and --password-file"))
}

/// The workers that a node has asked for.
#[derive(Default)]
struct Listed {
    tasks: JoinSet<()>,
    running: BTreeMap<String, AbortHandle>,
}

impl Listed {
    /// Starts and drops workers until they are those of this line.
    fn follow(&mut self, process: &Rc<Process>, line: &str) {
        let names: BTreeSet<&str> = line.split_whitespace().collect();
        self.running
            .iter()
            .filter(|(name, _)| !names.contains(name.as_str()))
            .for_each(|(_, task)| task.abort());
        self.running.retain(|name, _| names.contains(name.as_str()));
        for name in names {
            self.running
                .entry(name.to_owned())
                .or_insert_with(|| self.tasks.spawn_local(persist(process.clone(), name.to_owned())));
        }
    }
}

/// Works a flow until the future is dropped. A flow that is refused may be defined again before the list changes.
async fn persist(process: Rc<Process>, flow: String) {
    loop {
        let Err(refused) = worker::run(&process, &flow).await;
        sleep(FLOW_REFUSED_PAUSE).await;
        // Still here: the flow was not about to end.
        tracing::warn!(flow, reason = %refused, "the node has refused the flow's worker; trying again");
    }
}

/// The last line of standard input. The channel closes with it.
fn lines_of_input() -> watch::Receiver<String> {
    let (sender, lines) = watch::channel(String::new());
    std::thread::spawn(move || {
        std::io::stdin().lines().map_while(Result::ok).for_each(|line| drop(sender.send_replace(line)));
    });
    lines
}

/// The worker would try a malformed address for ever.
pub fn broker(text: &str) -> Result<String, &'static str> {
    match text.trim().rsplit_once(':') {
        Some((host, port))
            if !host.is_empty() && !host.contains(['/', '@']) && port.parse::<u16>().is_ok() =>
        {
            Ok(text.trim().to_owned())
        }
        _ => Err("expected HOST:PORT, such as 127.0.0.1:1883"),
    }
}

fn log_format(word: &str) -> LogFormat {
    if word == "json" { LogFormat::Json } else { LogFormat::Text }
}

/// The filter with those libraries off. The most specific directive wins, so those that name a module of theirs are left out.
/// So are conditions on spans, which let every target through while their span lasts.
fn log_filter(text: &str) -> Result<String, String> {
    let filter = normalised(text).map_err(|problem| format!("{problem}; {FILTER_HINT}"))?;
    let is_harmless = |directive: &&str| {
        let names_client = SILENT_LIBRARIES.iter().any(|client| directive.trim().starts_with(client));
        !names_client && !directive.contains(['[', ']']) && normalised(directive).is_ok()
    };
    let mut directives: Vec<String> = filter.split(',').filter(is_harmless).map(str::to_owned).collect();
    if directives.is_empty() {
        directives.push("info".to_owned());
    }
    directives.extend(SILENT_LIBRARIES.map(|client| format!("{client}=off")));
    Ok(directives.join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_filter_lets_the_libraries_log() {
        for (asked, kept) in [
            ("TRACE", "trace"),
            ("warn,quorate_flow=debug", "warn,quorate_flow=debug"),
            ("debug,tiberius=trace,tokio_postgres::query=debug", "debug"),
            ("tiberius::tds::stream=trace", "info"),
            ("warn,hyper_util=trace,tungstenite::protocol=trace", "warn"),
            ("warn,[span{a=b}]=trace,tiberius::tds=trace", "warn"),
        ] {
            let filter = log_filter(asked).unwrap();
            assert_eq!(filter, format!("{kept},{}=off", SILENT_LIBRARIES.join("=off,")));
            assert!(normalised(&filter).is_ok(), "the log would fall back to a filter without them");
        }
        assert!(log_filter("wran").unwrap_err().contains("not a log level"));
    }

    #[test]
    fn broker_needs_a_host_and_a_port() {
        for address in ["n1:1883", " 127.0.0.1:1883", "[::1]:8883"] {
            assert_eq!(broker(address).as_deref(), Ok(address.trim()));
        }
        for address in ["", "n1", ":1883", "n1:mqtt", "mqtt://n1:1883"] {
            assert!(broker(address).is_err(), "{address}");
        }
    }
}
