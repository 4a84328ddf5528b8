//! `quorate cluster limits`: shows the limits that each session has, and changes them.
//!
//! Owns: saying what a change costs before it is made. Does not: read values; the cluster does, by the rules of the configuration.
//! Invariants: nothing is lost without having been asked for.

use std::fmt::Write as _;

use clap::Args;
use quorate_api::SessionPage;
use quorate_api::limits::SessionLimits;

use crate::exit::Outcome;
use crate::http::{self, Method};
use crate::operator::{self, ConfirmArgs, Query};
use crate::output::{Output, show};
use crate::paging::Pages;
use crate::table;

#[derive(Args, Debug)]
pub struct LimitsArgs {
    /// Limits to change, such as `queue_bytes_max=1GiB`; omit to show all
    #[arg(value_name = "KEY=VALUE", value_parser = change)]
    changes: Vec<(String, String)>,
    /// Only show what would be lost
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirm: ConfirmArgs,
}

/// What goes when limits are lowered.
#[derive(Default, Debug, PartialEq, Eq)]
struct Losses {
    /// Sessions that have been without a connection for longer than the new limit.
    sessions: u64,
    /// Queues that are beyond the new limit.
    queues: u64,
}

/// Runs the command.
pub async fn run(admin: &str, output: Output, args: LimitsArgs) -> Outcome {
    let before: SessionLimits = http::ask(Method::Get, admin, PATH, None).await?;
    if args.changes.is_empty() {
        return show(output, &before, text(&before));
    }
    let body = |dry_run: bool| {
        let all = args.changes.iter().map(|(key, value)| (key.clone(), json(value)));
        let mut all: serde_json::Map<String, serde_json::Value> = all.collect();
        all.extend(dry_run.then(|| ("dry_run".to_owned(), true.into())));
        serde_json::Value::Object(all).to_string()
    };
    let after: SessionLimits = http::ask(Method::Post, admin, PATH, Some(&body(true))).await?;
    let losses = losses(admin, &before, &after).await?;
    if let Some(cost) = losses.text() {
        if args.dry_run {
            eprintln!("this would {cost}");
        } else {
            operator::agree(args.confirm, &cost)?;
        }
    }
    if args.dry_run {
        return show(output, &after, text(&after));
    }
    let after: SessionLimits = http::ask(Method::Post, admin, PATH, Some(&body(false))).await?;
    show(output, &after, text(&after))?;
    eprintln!(
        "also update [limits] in the configuration files, so that a cluster bootstrapped from them gets these values"
    );
    Ok(())
}

const PATH: &str = "/v1/cluster/limits";

fn change(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').ok_or("write KEY=VALUE, such as session_expiry_max=1d")?;
    let key = key.trim().trim_start_matches("limits.");
    Ok((key.to_owned(), value.trim().trim_matches('"').to_owned()))
}

/// As the configuration has it: numbers without quotes.
fn json(value: &str) -> serde_json::Value {
    value.parse::<u64>().map_or_else(|_| value.into(), Into::into)
}

/// Looks at the sessions that lower limits may concern.
async fn losses(admin: &str, before: &SessionLimits, after: &SessionLimits) -> Outcome<Losses> {
    let shorter = after.session_expiry_max_s < before.session_expiry_max_s;
    let smaller = after.queue_messages_max < before.queue_messages_max
        || after.queue_bytes_max < before.queue_bytes_max;
    let mut losses = Losses::default();
    if !shorter && !smaller {
        return Ok(losses);
    }
    let query = Query::new("/v1/sessions").with("min_queued", (!shorter).then_some(1));
    Pages::new(Method::Get, admin, query).for_each(|page| losses.add(&page, after)).await?;
    Ok(losses)
}

impl Losses {
    fn add(&mut self, page: &SessionPage, limits: &SessionLimits) {
        for session in &page.sessions {
            if session.offline_s.is_some_and(|offline_s| offline_s >= u64::from(limits.session_expiry_max_s))
            {
                self.sessions += 1;
            } else if session.queued_messages > limits.queue_messages_max
                || session.queued_bytes > limits.queue_bytes_max
            {
                self.queues += 1;
            }
        }
    }

    /// What it means; `None` when nothing is lost.
    fn text(&self) -> Option<String> {
        let count = |count: u64, one: &str, many: &str| match count {
            0 => None,
            1 => Some(format!("1 {one}")),
            count => Some(format!("{} {many}", table::thousands(count))),
        };
        let sessions = count(self.sessions, "session", "sessions")
            .map(|sessions| format!("end {sessions} without a connection for longer than that"));
        let queues = count(self.queues, "queue", "queues")
            .map(|queues| format!("drop the oldest messages of {queues}"));
        let all: Vec<String> = sessions.into_iter().chain(queues).collect();
        (!all.is_empty()).then(|| all.join(" and "))
    }
}

/// As the section of a configuration.
fn text(limits: &SessionLimits) -> String {
    let time = unit(limits.session_expiry_max_s.into(), &[("d", 86_400), ("h", 3600), ("m", 60), ("s", 1)]);
    let bytes = unit(
        limits.queue_bytes_max,
        &[("TiB", 1 << 40), ("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10), ("B", 1)],
    );
    let mut text = String::from("[limits]\n");
    let lines = [
        ("session_expiry_max", format!("{time:?}")),
        ("queue_messages_max", limits.queue_messages_max.to_string()),
        ("queue_bytes_max", format!("{bytes:?}")),
        ("inflight_max", limits.inflight_max.to_string()),
        ("subscriptions_max", limits.subscriptions_max.to_string()),
        ("overflow", format!("{:?}", limits.overflow)),
    ];
    for (key, value) in lines {
        let _cannot_fail = writeln!(text, "{key} = {value}");
    }
    text
}

/// A number in the largest unit that gives it exactly.
fn unit(number: u64, units: &[(&str, u64)]) -> String {
    let fits = units.iter().find(|(_, size)| number >= *size && number.is_multiple_of(*size));
    fits.map_or_else(|| number.to_string(), |(unit, size)| format!("{}{unit}", number / size))
}

#[cfg(test)]
mod tests {
    use quorate_api::SessionSummary;

    use super::*;

    #[test]
    fn changes_are_written_as_in_the_configuration() {
        assert_eq!(
            change("limits.queue_bytes_max = \"1GiB\""),
            Ok(("queue_bytes_max".to_owned(), "1GiB".to_owned()))
        );
        assert!(change("queue_bytes_max").is_err());
        assert_eq!((json("7"), json("7d")), (7.into(), "7d".into()));
    }

    #[test]
    fn limits_are_shown_as_a_section_of_the_configuration() {
        let limits = SessionLimits {
            session_expiry_max_s: 129_600,
            queue_messages_max: 1000,
            queue_bytes_max: 16 << 30,
            inflight_max: 256,
            subscriptions_max: 10_000,
            overflow: "drop-oldest".to_owned(),
        };
        let wanted = "[limits]\nsession_expiry_max = \"36h\"\nqueue_messages_max = 1000\nqueue_bytes_max = \"16GiB\"\n\
                      inflight_max = 256\nsubscriptions_max = 10000\noverflow = \"drop-oldest\"\n";
        assert_eq!(text(&limits), wanted);
    }

    #[test]
    fn whoever_lowers_a_limit_is_told_what_it_costs() {
        let session = |offline_s, queued_messages, queued_bytes| SessionSummary {
            offline_s,
            queued_messages,
            queued_bytes,
            ..SessionSummary::default()
        };
        let sessions = vec![
            session(Some(100), 9, 9),
            session(Some(99), 9, 9),
            session(None, 1, 50),
            session(None, 3, 5),
        ];
        let limits = SessionLimits {
            session_expiry_max_s: 100,
            queue_messages_max: 3,
            queue_bytes_max: 20,
            ..SessionLimits::default()
        };
        let mut losses = Losses::default();
        losses.add(&SessionPage { sessions, ..SessionPage::default() }, &limits);
        assert_eq!(losses, Losses { sessions: 1, queues: 2 });
        let told = "end 1 session without a connection for longer than that and drop the oldest messages of 2 queues";
        assert_eq!(losses.text().as_deref(), Some(told));
        assert_eq!(Losses::default().text(), None);
    }
}
