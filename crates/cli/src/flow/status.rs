//! `quorate flow status`: one flow as the cluster sees it, and as the database of a table does.
//!
//! Owns: the flags, the layout. Invariants: a database that cannot be asked does not make the command fail.
//! Limits: FLOW_STATUS_WAIT_MAX.

use clap::Args;
use quorate_api::flows::{FlowBacklog, FlowCounts, FlowKind, FlowStatus, Gap};
use serde::Serialize;

use super::cluster;
use super::database::{self, Stored};
use crate::access::store::counted;
use crate::exit::Outcome;
use crate::limits::FLOW_STATUS_WAIT_MAX;
use crate::operator::AdminArgs;
use crate::output::{self, Output};
use crate::queues::age;
use crate::table::{bytes, list, printable, thousands};
use crate::watch::WatchFlags;

/// Flags of `quorate flow status`.
#[derive(Args, Debug)]
#[command(after_help = "\
The database of a table is asked too, if this command's environment has the flow's connection string. The exit code is 0 whatever state the \
flow and the database are in.")]
pub struct StatusArgs {
    /// Name of the flow
    name: String,
    #[command(flatten)]
    watch: WatchFlags,
    #[command(flatten)]
    admin: AdminArgs,
}

#[derive(Serialize)]
struct Report {
    #[serde(flatten)]
    status: FlowStatus,
    database: Option<Stored>,
    /// Why `database` is null, unless the flow is a bridge.
    database_error: Option<String>,
}

/// A name and its value.
type Line = (&'static str, String);

/// Runs the command.
pub async fn run(args: StatusArgs) -> Outcome {
    args.watch.show(args.admin.output, async || frame(&args.admin, &args.name).await).await
}

async fn frame(AdminArgs { admin, output }: &AdminArgs, name: &str) -> Outcome<String> {
    let status = cluster::status(admin, name).await?;
    let stored = stored(admin, &status).await;
    let report =
        Report { status, database_error: stored.as_ref().err().cloned(), database: stored.ok().flatten() };
    Ok(match output {
        Output::Json => output::json(&report)?,
        Output::Text => render(&report),
    })
}

async fn stored(admin: &str, status: &FlowStatus) -> Result<Option<Stored>, String> {
    let read = async {
        match cluster::definition(admin, &status.name).await?.into_table() {
            Some(flow) => database::inspect(&flow, cluster::acknowledged(status)).await.map(Some),
            None => Ok(None),
        }
    };
    match tokio::time::timeout(FLOW_STATUS_WAIT_MAX, read).await {
        Ok(read) => {
            read.map_err(|failure| failure.error.map(|error| format!("{error:#}")).unwrap_or_default())
        }
        Err(_) => Err(format!("no answer within {} s", FLOW_STATUS_WAIT_MAX.as_secs())),
    }
}

fn render(report: &Report) -> String {
    let text = |lines: Vec<Line>| -> String {
        lines.into_iter().map(|(name, value)| format!("{name:<14}{}\n", printable(value))).collect()
    };
    if report.status.kind.is_bridge() || report.status.kind == FlowKind::Archive {
        return text(of_cluster(&report.status));
    }
    format!("{}\n{}", text(of_cluster(&report.status)), text(of_database(report)))
}

fn of_cluster(status: &FlowStatus) -> Vec<Line> {
    let mut lines = vec![("flow", status.name.clone()), ("state", status.state.as_str().to_owned())];
    lines.extend(status.reason.clone().map(|reason| ("reason", reason)));
    let target = format!("{} ({})", status.target, status.kind.as_str());
    let unit = if status.kind.is_bridge() {
        lines.push(("remote", target));
        let ways = [("topics out", &status.topics), ("topics in", &status.inbound_topics)];
        lines.extend(
            ways.into_iter()
                .filter(|(_, topics)| !topics.is_empty())
                .map(|(way, topics)| (way, list(topics))),
        );
        "message"
    } else if status.kind == FlowKind::Archive {
        lines.push(("topics", list(&status.topics)));
        "message"
    } else {
        lines.extend([("topics", list(&status.topics)), ("table", target)]);
        "row"
    };
    lines.extend(status.archive.clone().map(|url| ("archive", url)));
    let worker = |node| format!("connected to {node}, {}/s", counted(status.messages_per_second, unit));
    lines.push(("worker", status.node.as_ref().map_or_else(|| "none".to_owned(), worker)));
    match &status.backlog {
        Some(backlog) => lines.extend(of_backlog(backlog)),
        None => lines.push(("backlog", "unknown".to_owned())),
    }
    lines.push(("history", format!("{}, partition {}", status.history, status.partition)));
    lines.extend(
        status
            .ancestors
            .iter()
            .map(|cut| ("restored from", format!("{} at index {}", cut.history, cut.index))),
    );
    lines.extend(of_counts(status));
    lines.extend(status.dead_letters.map(|count| ("dead letters", thousands(count))));
    lines.extend(status.gap.iter().map(|Gap { after, through }| {
        ("gap", format!("the database has lost the messages after position {after} up to {through}"))
    }));
    lines.extend(status.replica_differences.iter().map(|difference| ("replica", difference.clone())));
    lines
}

fn of_backlog(backlog: &FlowBacklog) -> Vec<Line> {
    let oldest = if backlog.messages == 0 { String::new() } else { format!(", lag {}", age(backlog.lag_ms)) };
    let waiting = format!(
        "{}, {}, {} % full{oldest}",
        counted(backlog.messages, "message"),
        bytes(backlog.bytes),
        backlog.percent
    );
    let full = if backlog.drops { "the oldest are dropped" } else { "publishers are refused" };
    let bound =
        format!("{} or {}, then {full}", counted(backlog.messages_max, "message"), bytes(backlog.bytes_max));
    let mut lines = vec![("backlog", waiting), ("bound", bound)];
    lines.extend((backlog.dropped > 0).then(|| ("dropped", counted(backlog.dropped, "message"))));
    lines.extend((backlog.refused > 0).then(|| ("refused", counted(backlog.refused, "message"))));
    lines.push(("acknowledged", backlog.position.clone()));
    lines
}

fn of_counts(status: &FlowStatus) -> Vec<Line> {
    let FlowCounts {
        rows,
        archived,
        sent,
        received,
        looped,
        dead,
        left_out,
        repeated,
        qos0_written,
        qos0_dropped,
        ..
    } = status.counts;
    let (rows, dead) = (counted(rows, "row"), counted(dead, "dead letter"));
    let [sent, received, looped, left_out, repeated] =
        [sent, received, looped, left_out, repeated].map(thousands);
    let skipped = format!("{left_out} left out, {repeated} repeated (since the nodes started)");
    let mut lines =
        Vec::from_iter(status.archive.as_ref().map(|_| ("archived", counted(archived, "message"))));
    if status.kind.is_bridge() {
        let carried =
            ("carried", format!("{sent} sent, {received} received, {dead}; {looped} looped, {skipped}"));
        let dropped = (qos0_dropped > 0).then(|| ("QoS 0", format!("{} dropped", thousands(qos0_dropped))));
        return lines.into_iter().chain([carried]).chain(dropped).collect();
    }
    lines.extend(
        (status.kind != FlowKind::Archive).then(|| ("written", format!("{rows}, {dead}; {skipped}"))),
    );
    if qos0_written > 0 || qos0_dropped > 0 {
        lines.push((
            "QoS 0",
            format!("{} written, {} dropped", thousands(qos0_written), thousands(qos0_dropped)),
        ));
    }
    lines
}

fn of_database(report: &Report) -> Vec<Line> {
    let Some(stored) = &report.database else {
        return vec![(
            "database",
            format!("not read by this command: {}", report.database_error.as_deref().unwrap_or_default()),
        )];
    };
    let mut lines = vec![("database", format!("read from {}", stored.source()))];
    lines.extend(stored.position_lines().into_iter().map(|line| ("position", line)));
    lines.push(("dead letters", thousands(stored.dead_letters)));
    lines
}

#[cfg(test)]
mod tests {
    use quorate_api::flows::FlowState;

    use super::*;

    #[test]
    fn both_views_are_shown_and_a_missing_one_is_explained() {
        let backlog = FlowBacklog {
            messages: 1200,
            bytes: 2048,
            percent: 12,
            lag_ms: Some(7000),
            dropped: 1,
            ..FlowBacklog::default()
        };
        let status = FlowStatus {
            state: FlowState::Stopped,
            reason: Some("no table \x1b".into()),
            backlog: Some(backlog),
            ..FlowStatus::default()
        };
        let mut report = Report { status, database: None, database_error: Some("X is not set".into()) };
        let text = render(&report);
        for line in [
            "state         stopped",
            "reason        no table \\u{1b}",
            "worker        none",
            "backlog       1,200 messages, 2.0 KiB, 12 % full, lag 7 s",
            "dropped       1 message",
            "database      not read by this command: X is not set",
        ] {
            assert!(text.lines().any(|shown| shown == line), "{line} in\n{text}");
        }
        report.database =
            Some(Stored { server: "db:5432".into(), replica: true, dead_letters: 2, positions: Vec::new() });
        let text = render(&report);
        assert!(
            text.contains("read from the replica db:5432\nposition      none")
                && text.ends_with("letters  2\n"),
            "{text}"
        );
    }
}
