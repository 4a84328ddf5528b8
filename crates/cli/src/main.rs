//! `quorate`: the broker, its clients, its verifier and its operator commands in one program.
//!
//! Owns: the command line, the runtime of the client commands, the exit code.
//! Does not: contain a command; each has its file.
//! Invariants: a failure is printed once, on standard error, with a hint where there is one.
#![cfg_attr(test, allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::cast_possible_truncation))]

mod access;
mod arbiter;
mod backup;
mod bench;
mod cert;
mod cluster;
mod command_words;
mod config;
mod dev;
mod doctor;
mod duration;
mod exit;
mod explain;
mod flow;
mod front_door;
mod http;
mod issuer;
mod limits;
mod login;
mod manual;
mod message_format;
mod message_printer;
mod mqtt_flags;
mod mqtt_property;
mod mqtt_url;
mod operate;
mod operator;
mod output;
mod paging;
mod publish;
mod publishers;
mod queues;
mod rescue;
mod restore;
mod retained;
mod rr;
mod serve;
mod sessions;
mod site;
mod status;
mod subscribe;
mod subscriptions;
mod table;
mod terminal;
mod tls_flags;
mod token;
mod top;
mod trace;
mod utc;
mod verify;
mod watch;

use std::ffi::OsString;
use std::process::ExitCode;

use anyhow::Context;
use clap::{Args, CommandFactory, Parser, Subcommand};

use exit::{EXIT_CODES_HELP, Failure, Outcome};
use terminal::Tone;

/// Messages are freed on other threads than they were allocated on: see docs/decisions/0015-mimalloc-in-the-binary.md.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Where to find the pages that help texts and hints name.
const MANUAL_HELP: &str = "\
Paths that start with docs/ refer to the manual. The package installs it in /usr/share/doc/quorate/docs; it is also \
in the source tree. Start with docs/operations/README.md.";

/// MQTT broker cluster that loses nothing it has acknowledged.
#[derive(Parser, Debug)]
#[command(name = "quorate", version, after_help = format!("{EXIT_CODES_HELP}\n\n{MANUAL_HELP}"), max_term_width = 120)]
struct CommandLine {
    /// File containing the admin token [default: $QUORATE_ADMIN_TOKEN_FILE]
    #[arg(long, global = true, value_name = "FILE")]
    token_file: Option<std::path::PathBuf>,
    /// CA certificates (PEM) for https:// admin addresses [default: $QUORATE_ADMIN_CAFILE, else the system's]
    #[arg(long, global = true, value_name = "FILE")]
    cafile: Option<std::path::PathBuf>,
    /// When to use colour
    #[arg(long, global = true, value_enum, value_name = "WHEN", default_value_t)]
    color: terminal::Color,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand, Debug)]
enum Command {
    /// Run a node
    Serve(serve::ServeArgs),
    /// Run a local development cluster
    Dev(dev::DevArgs),
    /// Publish messages
    Pub(publish::PublishArgs),
    /// Subscribe and print messages
    Sub(subscribe::SubscribeArgs),
    /// Publish a request and print the response
    Rr(rr::RequestArgs),
    /// Show nodes, groups, leaders, lag, sessions and backlog
    Status(status::StatusArgs),
    /// Show the cluster live: nodes, rates, longest queues, events
    Top(top::TopArgs),
    /// Diagnose a session, node, group or message
    Explain(explain::ExplainArgs),
    /// Show live packets for a client or topic filter
    Trace(trace::TraceArgs),
    /// Show a node's recent events
    Events(operate::EventsArgs),
    /// Show or change a node's log filter
    LogLevel(operate::LogLevelArgs),
    /// Reload a node's configuration
    Reload(operate::ReloadArgs),
    /// Drain, restart, add and remove nodes; change limits; finish an upgrade
    Cluster(cluster::ClusterArgs),
    /// Add, change and remove users and their credentials
    User(access::user::UserArgs),
    /// Add, change, grant and remove roles, which allow topics
    Role(access::role::RoleArgs),
    /// Add, list and remove tokens for the admin listener
    Token(token::TokenArgs),
    /// Ban a user, a client identifier or a network
    Ban(access::ban::BanArgs),
    /// Show, test and import the access rules; change the mode; list refusals and changes
    Policy(access::policy::PolicyArgs),
    /// Apply files of definitions: users, roles, grants, topic rules, bans, issuers, flows
    Apply(access::apply::ApplyArgs),
    /// Check, watch, pause and remove flows: writers of database tables, and bridges
    Flow(flow::FlowArgs),
    /// Check a node's configuration, disk, certificates, clock, limits and peers
    Doctor(doctor::DoctorArgs),
    /// Back up the whole cluster to a file
    Backup(backup::BackupArgs),
    /// List, show, disconnect and purge sessions
    Sessions(sessions::SessionsArgs),
    /// List subscriptions
    Subscriptions(subscriptions::SubscriptionsArgs),
    /// List, read and delete retained messages
    Retained(retained::RetainedArgs),
    /// Show the longest queues
    Queues(queues::QueuesArgs),
    /// Show the busiest publishers
    Publishers(publishers::PublishersArgs),
    /// Show clients that read or acknowledge too slowly
    SlowConsumers(queues::TopArgs),
    /// Build a backup from the surviving nodes of a cluster that has lost its majority
    Rescue(rescue::RescueArgs),
    /// Show and switch the two sites of a cluster
    Site(site::SiteArgs),
    /// Run the third voter of two sites
    Arbiter(arbiter::ArbiterArgs),
    /// Restore a backup onto a new cluster's node, or inspect it
    Restore(restore::RestoreArgs),
    /// Check a cluster's delivery guarantees while you inject faults
    Verify(verify::VerifyArgs),
    /// Measure throughput, latency and memory
    Bench(bench::BenchArgs),
    /// Check a configuration file, or generate one for a load balancer
    Config(config::ConfigArgs),
    /// Create certificates for nodes, listeners and clients
    Cert(cert::CertArgs),
    /// Print the fingerprints of shared secrets for tokens
    Issuer(issuer::IssuerArgs),
    /// Print shell completions
    Completions(manual::CompletionsArgs),
    /// Print or write man pages
    Man(manual::ManArgs),
}

fn main() -> ExitCode {
    match command_words::arrange(std::env::args_os(), CommandLine::command).and_then(begin) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            let exit = failure.exit;
            tell(failure);
            exit.into()
        }
    }
}

fn begin(words: Vec<OsString>) -> Outcome {
    // Defining all commands takes megabytes, which a node and each of its workers would keep for as long as they run.
    if let Some(args) = parse_alone(&["serve"], &words) {
        return serve::run(args);
    }
    if let Some(args) = parse_alone(&["flow", "run"], &words) {
        return flow::run(flow::FlowArgs::worker(args));
    }
    let CommandLine { token_file, cafile, color, command } = CommandLine::parse_from(words);
    color.choose();
    http::use_cafile(cafile);
    // The environment may name a token that does not exist yet, or no longer: `dev --secure` makes it after its nodes have started.
    let is_tokenless = match &command {
        Command::Flow(args) => args.is_tokenless(),
        other => matches!(
            other,
            Command::Serve(_) | Command::Arbiter(_) | Command::Pub(_) | Command::Sub(_) | Command::Rr(_)
        ),
    };
    if !matches!(command, Command::Dev(_)) && (token_file.is_some() || !is_tokenless) {
        http::use_token_file(token_file)?;
    }
    run(command)
}

/// The flags of the command with this name. `None` leaves the words to the whole definition: for another command, help, a mistake,
/// or an option of all commands.
fn parse_alone<Flags: Args>(name: &[&str], words: &[OsString]) -> Option<Flags> {
    let (_, flags) = words.get(1..)?.split_at_checked(name.len()).filter(|(first, _)| *first == name)?;
    let definition = Flags::augment_args(clap::Command::new("quorate").no_binary_name(true));
    Flags::from_arg_matches(&definition.try_get_matches_from(flags).ok()?).ok()
}

/// Says on standard error why a command did not succeed, and what to do about it.
fn tell(Failure { exit, error, hint }: Failure) {
    if error.as_ref().is_some_and(|error| error.is::<output::ReaderGone>()) {
        return;
    }
    let hint = hint.or_else(|| error.as_ref().and(exit.hint()).map(str::to_owned));
    if let Some(error) = error {
        anstream::eprintln!("{} {}", Tone::Bad.paint("error:"), whole_text(&error));
    }
    if let Some(hint) = hint {
        anstream::eprintln!("{} {hint}", Tone::Heading.paint("hint:"));
    }
}

fn run(command: Command) -> Outcome {
    match command {
        Command::Serve(args) => serve::run(args),
        Command::Arbiter(args) => arbiter::run(args),
        Command::Site(args) => block_on(site::run(args)),
        Command::Config(args) => block_on(config::run(args)),
        Command::Cert(args) => cert::run(args),
        Command::Issuer(args) => issuer::run(args),
        Command::Flow(args) => flow::run(args),
        Command::Rescue(args) => rescue::run(args),
        Command::Restore(args) => restore::run(args),
        Command::Completions(args) => manual::completions(args, CommandLine::command()),
        Command::Man(args) => manual::man(args, CommandLine::command()),
        Command::Dev(args) => block_on(dev::run(args)),
        Command::Pub(args) => block_on(publish::run(args)),
        Command::Sub(args) => block_on(subscribe::run(args)),
        Command::Rr(args) => block_on(rr::run(args)),
        Command::Status(args) => block_on(status::run(args)),
        Command::Top(args) => block_on(top::run(args)),
        Command::Explain(args) => block_on(explain::run(args)),
        Command::Trace(args) => block_on(trace::run(args)),
        Command::Events(args) => block_on(operate::events(args)),
        Command::LogLevel(args) => block_on(operate::log_level(args)),
        Command::Reload(args) => block_on(operate::reload(args)),
        Command::Cluster(args) => block_on(cluster::run(args)),
        Command::User(args) => block_on(access::user::run(args)),
        Command::Role(args) => block_on(access::role::run(args)),
        Command::Token(args) => block_on(token::run(args)),
        Command::Ban(args) => block_on(access::ban::run(args)),
        Command::Policy(args) => block_on(access::policy::run(args)),
        Command::Apply(args) => block_on(access::apply::run(args)),
        Command::Doctor(args) => block_on(doctor::run(args)),
        Command::Backup(args) => block_on(backup::run(args)),
        Command::Sessions(args) => block_on(sessions::run(args)),
        Command::Subscriptions(args) => block_on(subscriptions::run(args)),
        Command::Retained(args) => block_on(retained::run(args)),
        Command::Queues(args) => block_on(queues::run(args)),
        Command::Publishers(args) => block_on(publishers::run(args)),
        Command::SlowConsumers(args) => block_on(queues::run_slow(args)),
        Command::Verify(args) => block_on(verify::run(args)),
        Command::Bench(args) => block_on(bench::run(args)),
    }
}

/// An error with its causes, each said once: some errors name their cause themselves, or repeat what they were made for.
fn whole_text(error: &anyhow::Error) -> String {
    let mut parts: Vec<String> = Vec::new();
    for cause in error.chain().map(ToString::to_string) {
        match parts.last_mut() {
            Some(last) if last.ends_with(&cause) => {}
            Some(last) if cause.starts_with(last.as_str()) => *last = cause,
            _ => parts.push(cause),
        }
    }
    parts.join(": ")
}

/// Runs a command to its end on a runtime of its own.
fn block_on(command: impl Future<Output = Outcome>) -> Outcome {
    let runtime =
        tokio::runtime::Builder::new_multi_thread().enable_all().build().context("start the runtime")?;
    let outcome = runtime.block_on(command);
    // A thread may wait for standard input: do not wait for it.
    runtime.shutdown_background();
    outcome
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        CommandLine::command().debug_assert();
    }

    #[test]
    fn an_error_names_each_cause_once() {
        let said = std::io::Error::other("address in use");
        let error = anyhow::Error::new(said).context("listen on port 1: address in use").context("start");
        assert_eq!(whole_text(&error), "start: listen on port 1: address in use");
        let error = anyhow::Error::new(std::io::Error::other("no space")).context("write FILE");
        assert_eq!(whole_text(&error), "write FILE: no space");
        let repeated =
            anyhow::Error::msg("refused").context("connect to a:1: refused").context("connect to a:1");
        assert_eq!(whole_text(&repeated), "connect to a:1: refused");
    }

    fn parse(line: &str) -> Result<CommandLine, clap::Error> {
        let words = std::iter::once("quorate").chain(line.split(' ')).map(Into::into);
        CommandLine::try_parse_from(command_words::arrange(words, CommandLine::command).unwrap())
    }

    #[test]
    fn a_command_alone_has_the_flags_that_it_has_among_all() {
        let alone = |line: &str| {
            let words: Vec<OsString> =
                std::iter::once("quorate").chain(line.split(' ')).map(Into::into).collect();
            let worker = parse_alone(&["flow", "run"], &words).map(flow::FlowArgs::worker);
            let command = parse_alone(&["serve"], &words).map(Command::Serve).or(worker.map(Command::Flow));
            command.map(|command| format!("{command:?}"))
        };
        for line in [
            "serve",
            "serve --config a.toml --exit-with-parent",
            "flow run --unix flows.sock --child --listed --log-format json",
            "flow run a b --brokers n1:8883,n2:8883 -u writer --cafile ca.pem",
        ] {
            assert_eq!(alone(line), Some(format!("{:?}", parse(line).unwrap().command)), "{line}");
        }
        for line in [
            "status",
            "flow",
            "flow list",
            "flow run a",
            "serve --help",
            "serve --config",
            "serve --color never",
            "--color never serve",
            "flow run a --unix flows.sock --token-file token",
        ] {
            assert_eq!(alone(line), None, "{line}");
        }
    }

    #[test]
    fn flags_of_mosquitto_are_understood() {
        for line in [
            "pub -h localhost -p 1883 -t a -m hello -q 1 -r -i me -c -V mqttv5 -u user -P secret -k 30",
            "pub -t a -n",
            "pub -t a -l",
            "pub -t a -s",
            "pub -t a -f /dev/null -d --quiet",
            "pub -t a -m -1 -D publish user-property a b",
            "pub -L mqtt://localhost/a -m x --repeat 3 --repeat-delay 0.1",
            "pub -t a -m x --will-topic gone --will-payload bye --will-qos 1 --will-retain",
            "sub -h localhost -p 1883 -t a/# -t b/+ -q 1 -v -i me -c -C 5 -W 10 -x 60",
            "sub -t a -F %t -N -R -E -T b -U c --retained-only --remove-retained",
            "sub -L mqtt://localhost/a",
            "sub -t a -v -F %p --pretty --retain-as-published --random-filter 0.5",
            "sub -U a -E",
            "pub -t a -m x -A 127.0.0.1 --nodelay --proxy socks5h://gate:1080 --psk 12 --psk-identity me -S",
            "pub -t a -m x --capath / --insecure --tls-version tlsv1.3 --tls-alpn mqtt --tls-use-os-certs --keyform pem",
            "pub --unix /tmp/socket -t a -m x -q 0 -q 1 --ciphers HIGH",
            "pub -t -a -m -t -u -x -P -m -i -o",
            "rr -t a -e b -m x -W 5 -R -v -N -F %j --pretty -D publish user-property a -b -q 1",
            "sessions purge c -y",
            "sessions purge --offline-for 30d --prefix test- --dry-run",
            "retained delete --filter a/# --older-than 1d -y",
            "queues --prefix a --older-than 2h",
            "user add a b --role r --role s --password-file - --scram --for 90d",
            "user grant bob a b",
            "role grant sensor --to issuer:corp",
            "ban add network:192.0.2.0/24 --until 2030-01-01T00:00:00Z",
            "policy mode enforce",
            "policy test connect",
            "policy test publish a --user bob --issuer corp --role r",
            "policy import mosquitto --acl-file acl",
            "apply a.toml b.toml --prune --revision 3",
            "flow run a --unix flows.sock --child --log-format json --log-level warn",
            "flow run a --brokers n1:8883,n2:8883 -u writer --password-file f --cafile ca.pem",
            "flow tables a.toml b.toml --flow a",
            "flow check a.toml b --output json",
            "flow dead drop a --id 1 2 --id 3 -y",
            "flow remove a --drop --yes",
            "bench storm -u bob --password-file bob.secret",
            "rescue data backup",
            "rescue data/n1 data/n3 backup --force --output json",
            "restore backup --check",
            "restore backup --config quorate.toml --output json",
        ] {
            if let Err(error) = parse(line) {
                panic!("{line}: {error}");
            }
        }
    }

    #[test]
    fn wrong_command_lines_are_refused() {
        for line in [
            "pub -m x",
            "pub -t a",
            "pub -t a -m x -n",
            "sub",
            "sub -t a --random-filter 101",
            "rr -t a -m x",
            "bench",
            "explain",
            "explain session",
            "bench sideways",
            "sessions",
            "sessions list --online --offline",
            "sessions purge",
            "queues --top 101",
            "retained get",
            "retained delete",
            "retained delete a --filter b",
            "sessions purge c --offline",
            "user add bob --password secret",
            "user add bob --scram",
            "role add-rule sensor allow publish a",
            "role grant sensor --to bob",
            "ban add bob",
            "policy mode closed",
            "policy test publish",
            "policy import mosquitto",
            "pub -t a -n -P x --password-file f",
            "apply",
            "flow run a",
            "flow run a --brokers n1:1883 --unix flows.sock",
            "flow run a --brokers n1:1883 -u writer -P secret",
            "flow dead drop a --yes",
            "flow dead drop a --id 1 --all",
            "rescue data",
            "restore",
            "restore backup",
        ] {
            assert!(parse(line).is_err(), "{line}");
        }
    }
}
