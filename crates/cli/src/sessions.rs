//! `quorate sessions`: find sessions, show one, close its connection, end it.
//!
//! Owns: the flags, the layout. Does not: choose sessions; the server does.
//! Invariants: a purge says what is lost before it asks.

use std::time::Duration;

use clap::{Args, Subcommand};
use quorate_api::{Kicked, Purged, PurgedPage, SessionExplanation, SessionPage, SessionSummary};
use serde::Serialize;

use crate::exit::{Failure, Outcome};
use crate::http::{Method, ask};
use crate::operator::{AdminArgs, ConfirmArgs, Query, agree};
use crate::output::{self, Output};
use crate::paging::Pages;
use crate::queues::age;
use crate::table::{Table, bytes, thousands};
use crate::watch::WatchFlags;
use crate::{duration, explain, http};

/// Flags of `quorate sessions`.
#[derive(Args, Debug)]
pub struct SessionsArgs {
    #[command(subcommand)]
    action: Action,
}

#[derive(Subcommand, Debug)]
enum Action {
    /// List sessions, by client identifier
    List(ListArgs),
    /// Same as `quorate explain session`
    Show(OneArgs),
    /// Disconnect a client; a durable session is kept
    Kick(OneArgs),
    /// Delete sessions with their queues and subscriptions, and disconnect their clients
    Purge(PurgeArgs),
}

/// Which sessions.
#[derive(Args, Debug)]
struct Choice {
    /// Only client identifiers with this prefix
    #[arg(long, value_name = "TEXT")]
    prefix: Option<String>,
    /// Only connected sessions
    #[arg(long, conflicts_with_all = ["offline", "offline_for"])]
    online: bool,
    /// Only offline sessions
    #[arg(long)]
    offline: bool,
    /// Only sessions offline at least this long, such as 30d
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    offline_for: Option<Duration>,
    /// Only sessions with at least N queued messages
    #[arg(long, value_name = "N")]
    min_queued: Option<u64>,
    /// Only sessions connected to this node
    #[arg(long, value_name = "NAME")]
    node: Option<String>,
}

impl Choice {
    fn query(&self) -> Query {
        Query::new("/v1/sessions")
            .with("prefix", self.prefix.as_deref())
            .with("online", (self.online || self.offline).then_some(self.online))
            .with("offline_for_s", self.offline_for.map(|time| time.as_secs()))
            .with("min_queued", self.min_queued)
            .with("node", self.node.as_deref())
    }

    /// Whether nothing is chosen.
    fn is_empty(&self) -> bool {
        let texts = self.prefix.is_none() && self.node.is_none() && self.min_queued.is_none();
        texts && !self.online && !self.offline && self.offline_for.is_none()
    }
}

#[derive(Args, Debug)]
struct ListArgs {
    #[command(flatten)]
    choice: Choice,
    /// Start after this client identifier
    #[arg(long, value_name = "CLIENT_ID")]
    after: Option<String>,
    /// Maximum rows; 0 for all
    #[arg(long, value_name = "N", default_value_t = 1000)]
    limit: usize,
    #[command(flatten)]
    watch: WatchFlags,
    #[command(flatten)]
    admin: AdminArgs,
}

#[derive(Args, Debug)]
struct OneArgs {
    /// Client identifier
    client_id: String,
    #[command(flatten)]
    admin: AdminArgs,
}

#[derive(Args, Debug)]
struct PurgeArgs {
    /// Client identifier; omit to select with the options
    #[arg(
        required_unless_present_any = ["prefix", "online", "offline", "offline_for", "min_queued", "node"],
        conflicts_with_all = ["prefix", "online", "offline", "offline_for", "min_queued", "node"]
    )]
    client_id: Option<String>,
    #[command(flatten)]
    choice: Choice,
    /// Only show what would be lost
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    admin: AdminArgs,
    #[command(flatten)]
    confirm: ConfirmArgs,
}

/// Runs the command.
pub async fn run(args: SessionsArgs) -> Outcome {
    match args.action {
        Action::List(args) => list(args).await,
        Action::Show(OneArgs { client_id, admin }) => {
            explain::show(&admin.admin, &client_id, admin.output).await
        }
        Action::Kick(args) => kick(args).await,
        Action::Purge(args) => purge(args).await,
    }
}

fn path(client_id: &str) -> String {
    format!("/v1/sessions/{}", http::percent_encoded(client_id))
}

async fn list(args: ListArgs) -> Outcome {
    args.watch.show(args.admin.output, async || frame(&args).await).await
}

/// One list, as text or JSON.
async fn frame(args: &ListArgs) -> Outcome<String> {
    let pages =
        Pages::new(Method::Get, &args.admin.admin, args.choice.query()).range(args.after.clone(), args.limit);
    pages.render(args.admin.output, |all: &SessionPage| render(&all.sessions)).await
}

fn render(sessions: &[SessionSummary]) -> String {
    let headings = [
        "CLIENT",
        "NODE",
        "KIND",
        ">SUBSCRIPTIONS",
        ">QUEUED",
        ">BYTES",
        ">INFLIGHT",
        ">PARTITION",
        ">OFFLINE FOR",
    ];
    let mut table = Table::new(&headings);
    for session in sessions {
        // Those of a transient session are on its node, and not counted here.
        let counted = |count: String| if session.durable { count } else { "-".to_owned() };
        table.row(vec![
            session.client_id.clone(),
            session.node.clone().unwrap_or_else(|| "-".to_owned()),
            if session.durable { "durable" } else { "transient" }.to_owned(),
            counted(thousands(session.subscriptions)),
            counted(thousands(session.queued_messages)),
            counted(bytes(session.queued_bytes)),
            counted(thousands(session.inflight)),
            session.partition.to_string(),
            session.offline_s.map_or_else(|| "-".to_owned(), |seconds| age(Some(seconds * 1000))),
        ]);
    }
    table.render()
}

async fn kick(args: OneArgs) -> Outcome {
    let OneArgs { client_id, admin } = args;
    let kicked: Kicked = ask(Method::Post, &admin.admin, &format!("{}/kick", path(&client_id)), None).await?;
    match admin.output {
        Output::Json => output::print_json(&kicked)?,
        Output::Text => {
            let node = kicked.node.as_deref().unwrap_or("its node");
            let text = match kicked.kicked {
                true => format!("{node} is closing the connection of {client_id:?}\n"),
                false => format!("{client_id:?} has no connection\n"),
            };
            output::print(&text)?;
        }
    }
    Ok(())
}

async fn purge(args: PurgeArgs) -> Outcome {
    let PurgeArgs { client_id, choice, dry_run, admin, confirm } = args;
    let Some(client_id) = client_id else { return purge_chosen(&choice, dry_run, &admin, confirm).await };
    if !confirm.yes || dry_run {
        let known = explain::ask(&admin.admin, &client_id).await?;
        if dry_run {
            return Ok(output::print(&format!("would {}\n", loss(&known)))?);
        }
        agree(confirm, &loss(&known))?;
    }
    let purged: Purged = ask(Method::Delete, &admin.admin, &path(&client_id), None).await?;
    match admin.output {
        Output::Json => output::print_json(&purged)?,
        Output::Text => output::print(&match purged.existed {
            true => format!("the session of {client_id:?} has ended\n"),
            false => format!("{client_id:?} has no session\n"),
        })?,
    }
    Ok(())
}

/// Ends all sessions that are chosen, page by page. What the purge would take away is counted first.
async fn purge_chosen(choice: &Choice, dry_run: bool, admin: &AdminArgs, confirm: ConfirmArgs) -> Outcome {
    if choice.is_empty() {
        return Err(Failure::usage("no sessions were selected for purging").hint("--prefix '' selects all"));
    }
    if !confirm.yes || dry_run {
        let mut found = Found::default();
        Pages::new(Method::Get, &admin.admin, choice.query())
            .for_each(|page: SessionPage| found.add(&page.sessions))
            .await?;
        if dry_run {
            return match admin.output {
                Output::Json => Ok(output::print_json(&found)?),
                Output::Text => Ok(output::print(&format!("would {}\n", found.loss()))?),
            };
        }
        if found.sessions == 0 {
            return Ok(output::print("no sessions match\n")?);
        }
        agree(confirm, &found.loss())?;
    }
    let all: PurgedPage = Pages::new(Method::Delete, &admin.admin, choice.query()).collect().await?;
    match admin.output {
        Output::Json => Ok(output::print_json(&all)?),
        Output::Text => Ok(output::print(&format!("{} sessions have ended\n", thousands(all.ended)))?),
    }
}

/// What is chosen, and what they have.
#[derive(Default, Serialize)]
struct Found {
    sessions: u64,
    connected: u64,
    queued_messages: u64,
    subscriptions: u64,
    /// The first ones.
    client_ids: Vec<String>,
}

impl Found {
    fn add(&mut self, sessions: &[SessionSummary]) {
        for session in sessions {
            self.sessions += 1;
            self.connected += u64::from(session.owner.is_some());
            self.queued_messages += session.queued_messages + session.inflight;
            self.subscriptions += session.subscriptions;
            if self.client_ids.len() < NAMED {
                self.client_ids.push(session.client_id.clone());
            }
        }
    }

    fn loss(&self) -> String {
        let names: Vec<String> = self.client_ids.iter().map(|client_id| format!("{client_id:?}")).collect();
        let more = if self.sessions > NAMED as u64 { ", ..." } else { "" };
        if names.is_empty() {
            return "purge nothing: no sessions match".to_owned();
        }
        format!(
            "purge {} sessions, {} of them connected, with {} undelivered messages and {} subscriptions: {}{more}",
            thousands(self.sessions),
            thousands(self.connected),
            thousands(self.queued_messages),
            thousands(self.subscriptions),
            names.join(", ")
        )
    }
}

/// Sessions that are named before many are purged.
const NAMED: usize = 5;

/// What a purge would take away.
fn loss(known: &SessionExplanation) -> String {
    let client_id = &known.client_id;
    let Some(session) = &known.session else {
        return format!("purge the session of {client_id:?}, which has none");
    };
    if !session.durable {
        let node = session.owner.as_ref().map_or("its node", |owner| owner.node.name.as_str());
        return format!("purge the transient session of {client_id:?}, with its connection on {node}");
    }
    let waiting = session.queue.messages + session.inflight.sent + session.inflight.held;
    let connection = match &session.owner {
        Some(owner) => format!("its connection on {}", owner.node.name),
        None => "no connection".to_owned(),
    };
    format!(
        "purge the session of {client_id:?}, with {} undelivered messages, {} subscriptions and {connection}",
        thousands(waiting),
        thousands(session.subscription_count)
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_api::{SessionNode, SessionOwner, SessionState};

    #[test]
    fn purge_says_what_is_lost() {
        let mut known = SessionExplanation { client_id: "c".to_owned(), ..SessionExplanation::default() };
        assert_eq!(loss(&known), "purge the session of \"c\", which has none");
        let mut session = SessionState { durable: true, subscription_count: 2, ..SessionState::default() };
        (session.queue.messages, session.inflight.held) = (1500, 3);
        known.session = Some(session.clone());
        let text =
            "purge the session of \"c\", with 1,503 undelivered messages, 2 subscriptions and no connection";
        assert_eq!(loss(&known), text);
        let node = SessionNode { name: "n2".to_owned(), ..SessionNode::default() };
        session.owner = Some(SessionOwner { node, ..SessionOwner::default() });
        known.session = Some(session);
        assert!(loss(&known).ends_with("and its connection on n2"));
        known.session.as_mut().unwrap().durable = false;
        assert_eq!(loss(&known), "purge the transient session of \"c\", with its connection on n2");
    }

    #[test]
    fn table_shows_who_is_where_with_how_much() {
        let sessions = [
            SessionSummary {
                client_id: "plant-1".to_owned(),
                node: Some("n2".to_owned()),
                owner: Some(2),
                durable: true,
                subscriptions: 3,
                queued_messages: 1200,
                queued_bytes: 4096,
                inflight: 10,
                partition: 7,
                offline_s: None,
            },
            SessionSummary { client_id: "x".to_owned(), offline_s: Some(7200), ..SessionSummary::default() },
        ];
        let text = render(&sessions);
        let lines: Vec<Vec<&str>> = text.lines().map(|line| line.split_whitespace().collect()).collect();
        assert_eq!(lines[1], ["plant-1", "n2", "durable", "3", "1,200", "4.0", "KiB", "10", "7", "-"]);
        assert_eq!(lines[2], ["x", "-", "transient", "-", "-", "-", "-", "0", "2", "h"]);
    }
}
