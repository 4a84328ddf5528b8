//! `quorate flow check`: whether a flow could work, tried step by step from this command's environment.
//!
//! Owns: the steps, their verdicts and the layout. Does not: write to the database, or send a message to a remote.
//! Invariants: an error in one flow does not keep the others from being checked.

use std::path::{Path, PathBuf};

use anyhow::anyhow;
use clap::Args;
use quorate_api::flows::FlowStatus;
use quorate_api::limits::ONCE_IDENTIFIERS_MAX;
use quorate_flow::archive::{Shelf, Store};
use quorate_flow::database::{Connector, Database, Progress, Trouble};
use quorate_flow::definition::archive::Archive;
use quorate_flow::definition::{Bridge, Engine, Flow, Once, TableFlow, Work};
use quorate_flow::server::Server;
use serde::Serialize;
use serde_json::json;

use super::database::{SECRET_HINT, Stored, engine_key, engine_name, table_name};
use super::{cluster, files};
use crate::access::store::{counted, some_of};
use crate::exit::{Failure, Outcome};
use crate::operator::AdminArgs;
use crate::output::{self, Output};
use crate::table::{list, printable, thousands};
use crate::terminal::Tone;

/// Flags of `quorate flow check`.
#[derive(Args, Debug)]
#[command(after_help = "\
An argument is a file if it exists, contains a / or ends in .toml. Files need no cluster. For a name, the stored position is also \
compared with the cluster's. The command connects to the database, or to the remote of a bridge, with the variables and files of its \
own environment. It writes nothing and sends no message.

Exit codes:
  0  no errors; there may be warnings
  1  at least one error
  2  a file is invalid")]
pub struct CheckArgs {
    /// TOML files with definitions, or names of the cluster's flows
    #[arg(value_name = "FILE|NAME", required = true)]
    flows: Vec<PathBuf>,
    #[command(flatten)]
    admin: AdminArgs,
}

/// What was found of one flow.
#[derive(Serialize)]
struct Report {
    name: String,
    kind: &'static str,
    target: String,
    #[serde(skip)]
    heading: String,
    steps: Vec<Step>,
    database: Option<Stored>,
}

#[derive(Debug, Serialize)]
struct Step {
    name: &'static str,
    verdict: Verdict,
    text: String,
    hint: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
enum Verdict {
    Ok,
    Warning,
    Error,
}

impl CheckArgs {
    /// Whether no flow is named that only the cluster knows.
    pub fn has_only_files(&self) -> bool {
        self.flows.iter().all(|word| is_file(word))
    }
}

/// Runs the command.
pub async fn run(args: CheckArgs) -> Outcome {
    let AdminArgs { admin, output } = &args.admin;
    let (paths, names): (Vec<&PathBuf>, Vec<&PathBuf>) = args.flows.iter().partition(|word| is_file(word));
    let of_files = if paths.is_empty() { Vec::new() } else { files::read(&paths)? };
    let mut flows: Vec<(Flow, Option<FlowStatus>)> = of_files.into_iter().map(|flow| (flow, None)).collect();
    for name in names.iter().map(|name| name.to_string_lossy()) {
        flows.push((cluster::definition(admin, &name).await?, Some(cluster::status(admin, &name).await?)));
    }
    let mut others = if names.is_empty() { Vec::new() } else { cluster::definitions(admin).await? };
    others.retain(|other| flows.iter().all(|(flow, _)| flow.name != other.name));
    others.extend(flows.iter().map(|(flow, _)| flow.clone()));
    let mut reports = Vec::new();
    for (flow, status) in &flows {
        let mut report = match &flow.work {
            Work::Table(table) => examine(table, status.as_ref()).await,
            Work::Bridge(bridge) => examine_bridge(flow, bridge, status.as_ref(), &others).await,
            Work::Archive => {
                let target: String = flow.archive.iter().map(|archive| archive.url.as_str()).collect();
                let (name, heading) = (flow.name.clone(), format!("archive in {target}"));
                Report { name, kind: "archive", target, heading, steps: Vec::new(), database: None }
            }
        };
        if let Some(archive) = &flow.archive {
            report.steps.push(examine_archive(&flow.name, archive).await);
        }
        if *output == Output::Text {
            output::print(&render(&report))?;
        }
        reports.push(report);
    }
    let steps = reports.iter().flat_map(|report| &report.steps);
    let errors = steps.filter(|step| step.verdict == Verdict::Error).count() as u64;
    match output {
        Output::Json => output::print_json(&json!({ "errors": errors, "flows": reports }))?,
        Output::Text if errors == 0 => output::print("no errors found\n")?,
        Output::Text => {}
    }
    if errors == 0 { Ok(()) } else { Err(Failure::from(anyhow!("{} found", counted(errors, "error")))) }
}

/// A mistyped file name must not be sent to a cluster as the name of a flow.
fn is_file(word: &Path) -> bool {
    let text = word.to_string_lossy();
    word.is_file() || text.contains('/') || text.to_ascii_lowercase().ends_with(".toml")
}

async fn examine(flow: &TableFlow, status: Option<&FlowStatus>) -> Report {
    let (name, kind, target) = (flow.name.clone(), engine_key(flow.target.engine), table_name(flow));
    let heading = format!("table {target} in {}", engine_name(flow.target.engine));
    let mut report = Report { name, kind, target, heading, steps: Vec::new(), database: None };
    let last = take_steps(flow, status, &mut report).await.err();
    report.steps.extend(last);
    report
}

/// Ends with the step after which no other can be taken.
async fn take_steps(flow: &TableFlow, status: Option<&FlowStatus>, report: &mut Report) -> Result<(), Step> {
    let (target, table, steps) = (&flow.target, flow.table(), &mut report.steps);
    let server = Server::open(target).map_err(|trouble| Step::error("secret", trouble).hint(SECRET_HINT))?;
    steps.push(Step::ok("secret", format!("{} holds a valid connection string", target.primary)));

    let database = server.connect(&table).await.map_err(|trouble| refused(&trouble))?;
    steps.push(Step::ok("database", "it takes writes and has the three tables"));
    steps.push(match flow.mapping.check(database.kinds()) {
        Ok(()) => Step::ok(
            "columns",
            format!("the types fit the mapping ({})", counted(table.columns.len() as u64, "column")),
        ),
        Err(unfit) => Step::error("columns", unfit),
    });
    drop(database);

    let found = server.inspect(&table, status.and_then(cluster::acknowledged)).await;
    let found = found.map_err(|trouble| Step::error("position", trouble))?;
    let stored = Stored::from(&found);
    steps.push(match &target.replica {
        Some(replica) if !stored.replica => Step::warning(
            "read from",
            format!("{}: the replica in {replica} is absent, behind or does not answer", stored.source()),
        ),
        _ => Step::ok("read from", stored.source()),
    });
    steps.extend(stored.position_lines().into_iter().map(|line| Step::ok("position", line)));
    steps.extend(status.and_then(|status| disagreement(&found.progress, status)));
    steps.push(dead_letters(&flow.name, stored.dead_letters));
    report.database = Some(stored);

    if target.engine == Engine::SqlServer && target.replica.is_some() {
        let differences =
            server.compare_replica(&table).await.map_err(|trouble| Step::error("replica", trouble))?;
        // An empty connection string stands for no replica, which has no differences either.
        if differences.is_empty() && found.is_replica {
            steps.push(Step::ok("replica", "its table has the primary's columns"));
        }
        steps.extend(differences.into_iter().map(|difference| Step::error("replica", difference)));
    }
    Ok(())
}

async fn examine_bridge(
    flow: &Flow,
    bridge: &Bridge,
    status: Option<&FlowStatus>,
    others: &[Flow],
) -> Report {
    let mut steps = vec![match Box::pin(quorate_flow::bridge::check(&flow.name, bridge)).await {
        Ok(found) => Step::ok("remote", found),
        Err(setback) => Step::error("remote", setback),
    }];
    steps.extend(bridge.once().map(once_rate));
    steps.extend(meeting(flow, others));
    steps.extend(status.and_then(|status| status.dead_letters).map(|count| dead_letters(&flow.name, count)));
    let (kind, target) = (bridge.protocol(), bridge.remote());
    let heading = format!("{} bridge with {target}", kind.to_uppercase());
    Report { name: flow.name.clone(), kind, target, heading, steps, database: None }
}

async fn examine_archive(flow: &str, archive: &Archive) -> Step {
    match async { Shelf::histories(&Store::open(archive)?, flow).await }.await {
        Ok(histories) if histories.is_empty() => {
            Step::ok("archive", "it can be listed, and has nothing of this flow yet")
        }
        Ok(histories) => {
            Step::ok("archive", format!("it can be listed, and has history {}", list(&histories)))
        }
        Err(fault) => Step::error("archive", fault),
    }
}

fn once_rate(once: &Once) -> Step {
    let rate = counted(ONCE_IDENTIFIERS_MAX / u64::from(once.lifetime_s.max(1)), "message");
    let store = thousands(ONCE_IDENTIFIERS_MAX);
    Step::ok(
        "once",
        format!(
            "allows {rate} per second on average, if nothing else uses the cluster's {store} identifiers"
        ),
    )
}

/// MQTT bridges that meet each other count copies together, so they must run in one process. The nodes see to that for their own.
fn meeting(flow: &Flow, others: &[Flow]) -> Option<Step> {
    let meets = |other: &&Flow| match (flow.bridge(), other.bridge()) {
        (Some(Bridge::Mqtt(own)), Some(Bridge::Mqtt(its))) => other.name != flow.name && own.meets(its),
        _ => false,
    };
    let met: Vec<&Flow> = others.iter().filter(meets).collect();
    let names = some_of(&met.iter().map(|other| other.name.clone()).collect::<Vec<_>>());
    let apart = || {
        Step::warning("loops", format!("it meets {names}, and copies are counted only within one process"))
    };
    if met.is_empty() {
        None
    } else if met.iter().any(|other| other.worker != flow.worker) {
        Some(apart().hint("give these bridges the same `worker`, or none"))
    } else if flow.worker.is_some() {
        Some(apart().hint("name these bridges together in one `quorate flow run`"))
    } else {
        Some(Step::ok("loops", format!("it meets {names}; the nodes run them in one process")))
    }
}

fn dead_letters(flow: &str, count: u64) -> Step {
    match count {
        0 => Step::ok("dead letters", "none"),
        count => Step::warning("dead letters", thousands(count))
            .hint(format!("`quorate flow dead list {flow}` shows them")),
    }
}

fn refused(trouble: &Trouble) -> Step {
    let step = Step::error("database", trouble);
    // Both clients use these words for a missing table.
    if step.text.contains("table ") && step.text.contains("does not exist") {
        return step.hint("`quorate flow tables FILE` prints the SQL that creates the tables");
    }
    step
}

/// What would stop the flow's worker, or shows that the database has lost messages.
fn disagreement(stored: &[Progress], status: &FlowStatus) -> Option<Step> {
    let (history, acknowledged) = cluster::acknowledged(status)?;
    match stored.iter().find(|row| row.history == history) {
        None if stored.is_empty() => None,
        None => Some(
            Step::error(
                "history",
                format!("the table was filled from another history than this cluster's, {history}"),
            )
            .hint(format!(
                "if this cluster is to continue the table, run `quorate flow adopt {}`",
                status.name
            )),
        ),
        Some(row) if row.partition != status.partition => Some(
            Step::error(
                "history",
                format!(
                    "the position counts in partition {}, but the flow's session is in partition {}",
                    row.partition, status.partition
                ),
            )
            .hint("give the flow a new name"),
        ),
        Some(row) if row.position < acknowledged && status.archive.is_some() => Some(Step::warning(
            "history",
            format!(
                "this database lacks the messages up to {acknowledged}; the worker writes them from the archive"
            ),
        )),
        Some(row) if row.position < acknowledged => Some(
            Step::error(
                "history",
                format!("the flow has acknowledged messages up to {acknowledged}, which this database lacks"),
            )
            .hint("check that this is the database of the flow's worker; if it is, it has lost commits"),
        ),
        Some(_) => None,
    }
}

impl Step {
    fn ok(name: &'static str, text: impl ToString) -> Step {
        Step { name, verdict: Verdict::Ok, text: text.to_string(), hint: None }
    }

    fn warning(name: &'static str, text: impl ToString) -> Step {
        Step { verdict: Verdict::Warning, ..Step::ok(name, text) }
    }

    fn error(name: &'static str, text: impl ToString) -> Step {
        Step { verdict: Verdict::Error, ..Step::ok(name, text) }
    }

    fn hint(self, hint: impl Into<String>) -> Step {
        Step { hint: Some(hint.into()), ..self }
    }
}

fn render(report: &Report) -> String {
    let mut lines = printable(format!("flow {}: {}", report.name, report.heading)) + "\n";
    for Step { name, verdict, text, hint } in &report.steps {
        let verdict = match verdict {
            Verdict::Ok => Tone::Good.paint("ok     "),
            Verdict::Warning => Tone::Odd.paint("warning"),
            Verdict::Error => Tone::Bad.paint("error  "),
        };
        lines.push_str(&format!("  {verdict}  {name:<14}{}\n", printable(text.clone())));
        lines.extend(hint.iter().map(|hint| format!("           hint: {}\n", printable(hint.clone()))));
    }
    lines
}

#[cfg(test)]
mod tests {
    use quorate_api::flows::FlowBacklog;
    use quorate_flow::position::{History, Position};

    use super::*;

    #[test]
    fn stored_position_is_compared_with_the_cluster() {
        let at = |index| Position { index, offset: 0 };
        let backlog = Some(FlowBacklog { position: at(9).to_string(), ..FlowBacklog::default() });
        let status =
            FlowStatus { history: History(2).to_string(), partition: 3, backlog, ..FlowStatus::default() };
        let row = |history, partition, index| Progress {
            history: History(history),
            partition,
            epoch: 1,
            position: at(index),
            messages: 0,
            origins: Default::default(),
        };
        let said = |stored: &[Progress]| disagreement(stored, &status).map(|step| step.text);
        assert_eq!(said(&[]), None);
        assert_eq!(said(&[row(1, 3, 1), row(2, 3, 9)]), None);
        assert!(said(&[row(1, 3, 50)]).unwrap().contains("another history"));
        assert!(said(&[row(2, 4, 9)]).unwrap().contains("partition 4"));
        assert!(said(&[row(2, 3, 8)]).unwrap().contains("lacks"));
    }

    #[test]
    fn report_has_a_line_for_each_step_and_escapes_the_server() {
        let missing = Trouble::Lasting("table \x1b[2J does not exist".to_owned());
        let steps = vec![Step::ok("secret", "fine"), refused(&missing)];
        let report = Report {
            name: "a".into(),
            kind: "postgres",
            target: "t".into(),
            heading: "table t in PostgreSQL".into(),
            steps,
            database: None,
        };
        assert_eq!(
            anstream::adapter::strip_str(&render(&report)).to_string(),
            "flow a: table t in PostgreSQL\n  ok       secret        fine\n  error    database      table \\u{1b}[2J does not exist\n           \
             hint: `quorate flow tables FILE` prints the SQL that creates the tables\n"
        );
    }

    #[test]
    fn missing_file_is_not_taken_for_a_name() {
        assert!(is_file(Path::new("absent.TOML")) && is_file(Path::new("./absent")));
        assert!(!is_file(Path::new("plant.readings")));
    }
}
