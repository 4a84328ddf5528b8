//! `quorate flow replay`: brings archived messages, or the rest of a lost site, back, into a table or into topics.
//!
//! Owns: the flags, a replay's name, its pace and its counts. Does not: read objects or write rows; `quorate_flow` does.
//! Invariants: the same flags name the same replay, which continues where it was; a damaged object is passed over only on request, and
//! is then counted.

pub mod rest;
mod topics;

use std::num::NonZeroU32;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::anyhow;
use clap::Args;
use quorate_client::topic_filter;
use quorate_codec::TopicFilter;
use quorate_flow::archive::{Header, Reader, Span};
use quorate_flow::definition::{TableFlow, Work};
use quorate_flow::message::Message;
use quorate_flow::position::Position;
use quorate_flow::server::Server;
use quorate_flow::writer::{Session, Stop, Writer};
use serde::Serialize;
use tokio::time::{Instant, sleep_until};

use self::topics::{Broker, BrokerArgs, Way};
use super::archive::{Archived, Part, SpanArgs, failure};
use super::database;
use crate::access::store::counted;
use crate::exit::{Failure, Outcome};
use crate::operator::{AdminArgs, ConfirmArgs, agree};
use crate::output;
use crate::table::{printable, thousands};

/// With `--rate`, messages leave in so many portions a second.
const PORTIONS_PER_S: u32 = 10;

/// Flags of `quorate flow replay`.
#[derive(Args, Debug)]
#[command(after_help = "\
A replay that was interrupted continues when you repeat the command with the same --from, --to, --filter, --into and --label. It then \
writes no row twice; into topics or a remote it repeats at most one object. It does not look at the rows that a table has already, so delete \
those of the span first, unless the flow has a `key`.")]
pub struct ReplayArgs {
    /// Name of the flow
    #[arg(required_unless_present = "rest")]
    name: Option<String>,
    /// Take the messages from this file of `quorate site rejoin`, not from the archive. Without a flow, add --into topics
    #[arg(long, value_name = "FILE", conflicts_with_all = ["from", "to", "history", "label", "skip_damaged"])]
    pub rest: Option<PathBuf>,
    #[command(flatten)]
    span: SpanArgs,
    /// Only messages whose topic matches; may be repeated
    #[arg(long = "filter", value_name = "FILTER", value_parser = topic_filter)]
    filters: Vec<TopicFilter>,
    /// target for the flow's own table or remote, table:NAME for another table in its schema, topics, or topics:PREFIX
    #[arg(long, value_name = "TARGET", default_value = "target", value_parser = target)]
    into: Target,
    /// At most so many messages per second
    #[arg(long, value_name = "NUMBER")]
    rate: Option<NonZeroU32>,
    /// Any word; with another word, the same messages are replayed again
    #[arg(long, value_name = "WORD")]
    label: Option<String>,
    /// Count damaged and missing objects, and continue behind them
    #[arg(long)]
    skip_damaged: bool,
    /// Read and count the messages, and write nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    broker: BrokerArgs,
    #[command(flatten)]
    confirm: ConfirmArgs,
    #[command(flatten)]
    admin: AdminArgs,
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum Target {
    /// The flow's table or remote.
    Own,
    Table(String),
    Topics(String),
}

/// What this run has done.
#[derive(Default, Serialize)]
struct Counts {
    messages: u64,
    rows: u64,
    dead_letters: u64,
    left_out: u64,
    objects_skipped: u64,
    continued: bool,
    dry_run: bool,
}

struct Replay<'a> {
    args: &'a ReplayArgs,
    counts: Counts,
    /// When the next portion may leave.
    due: Instant,
}

/// Replays from the flow's archive.
pub async fn run(args: ReplayArgs) -> Outcome {
    let name = args.name.as_deref().unwrap_or_default();
    let (span, archived) = (args.span.span()?, Archived::open(&args.admin.admin, name).await?);
    let (table, whither) = match &args.into {
        Target::Own if archived.flow.bridge().is_some() => {
            (None, format!("its remote {}", archived.status.target))
        }
        Target::Own | Target::Table(_) => {
            let table = table_of(&archived, &args.into)?;
            let whither = format!("the table {}", database::table_name(&table));
            (Some(table), whither)
        }
        Target::Topics(prefix) => {
            topics::check_no_loop(&args.admin.admin, &archived, (prefix, &args.filters)).await?;
            (None, format!("the topics {prefix}…"))
        }
    };
    let parts = args.span.parts(&archived).await?;
    if !args.dry_run {
        agree(args.confirm, &printable(format!("replay the archive of flow {name} into {whither}")))?;
    }
    let mut replay = Replay::new(&args);
    for part in parts {
        match (&table, &args.into) {
            (Some(table), _) if !args.dry_run => {
                replay.fill_table((part, span), table, archived.status.partition).await?
            }
            (_, Target::Topics(prefix)) if !args.dry_run => {
                replay.publish((part, span), Way::Prefix(prefix)).await?
            }
            (None, Target::Own) if !args.dry_run => replay.publish((part, span), Way::Bridge(name)).await?,
            _ => replay.count(part, span).await?,
        }
    }
    output::show(args.admin.output, &replay.counts, replay.counts.told(table.is_some()))
}

impl<'a> Replay<'a> {
    fn new(args: &'a ReplayArgs) -> Self {
        Replay { args, counts: Counts { dry_run: args.dry_run, ..Counts::default() }, due: Instant::now() }
    }

    async fn count(&mut self, part: Part, span: Span) -> Outcome {
        let mut reader = Reader::open(part.shelf, span, part.shared).await.map_err(failure)?;
        while let Some((_, messages)) = self.next(&mut reader).await? {
            self.counts.messages += messages.len() as u64;
        }
        Ok(())
    }

    /// The replay has a row of its own in the table of positions, which each transaction advances.
    async fn fill_table(&mut self, (part, span): (Part, Span), table: &TableFlow, partition: u32) -> Outcome {
        let session = Session { history: part.history, partition, epoch: 0 };
        let mut writer = Writer::new(database::open(table)?, table, session, Position::START)
            .for_replay(&self.name(&part, span));
        writer.write(&mut Vec::new()).await.map_err(stopped)?;
        let stored = writer.stored().filter(|stored| *stored > Position::START);
        self.counts.continued |= stored.is_some();
        let mut reader = Reader::open(part.shelf, span, stored.max(part.shared)).await.map_err(failure)?;
        while let Some((_, messages)) = self.next(&mut reader).await? {
            self.write(&mut writer, messages).await?;
        }
        Ok(())
    }

    async fn write(&mut self, writer: &mut Writer<Server>, mut messages: Vec<Message>) -> Outcome {
        while !messages.is_empty() {
            let written = writer.write(&mut self.portion(&mut messages).await).await.map_err(stopped)?;
            if writer.has_stopped() {
                return Err(stopped(Stop::TooManyDead));
            }
            self.counts.messages += (written.settled - written.repeated) as u64;
            self.counts.rows += written.rows as u64;
            self.counts.dead_letters += written.dead as u64;
            self.counts.left_out += written.left_out as u64;
        }
        Ok(())
    }

    /// The replay has a bookmark in the archive, which it moves when the broker has acknowledged an object.
    async fn publish(&mut self, (part, span): (Part, Span), way: Way<'_>) -> Outcome {
        let (name, mut broker) = (self.name(&part, span), Broker::connect(&self.args.broker).await?);
        let bookmark = part.shelf.bookmark(&name).await.map_err(failure)?;
        part.shelf.set_bookmark(&name, bookmark).await.map_err(failure)?;
        self.counts.continued |= bookmark > 0;
        let mut reader = Reader::open(part.shelf.clone(), span, part.shared).await.map_err(failure)?;
        reader.skip_to(bookmark);
        while let Some((header, mut messages)) = self.next(&mut reader).await? {
            // A bridge also archives what is handed back to it: dead letters, and replays.
            messages.retain(|message| !message.topic.is_dollar());
            if messages.is_empty() {
                continue;
            }
            self.counts.messages += messages.len() as u64;
            while !messages.is_empty() {
                broker.publish(self.portion(&mut messages).await, way).await?;
            }
            part.shelf.set_bookmark(&name, header.number + 1).await.map_err(failure)?;
        }
        broker.close().await;
        Ok(())
    }

    /// The chosen messages of the next object.
    async fn next(&mut self, reader: &mut Reader) -> Outcome<Option<(Header, Vec<Message>)>> {
        let filters = &self.args.filters;
        loop {
            match reader.next().await {
                Ok(mut next) => {
                    if let Some((_, messages)) = next.as_mut().filter(|_| !filters.is_empty()) {
                        messages
                            .retain(|message| filters.iter().any(|filter| filter.matches(&message.topic)));
                    }
                    return Ok(next);
                }
                Err(fault) if fault.is_of_one_object() && self.args.skip_damaged => {
                    eprintln!("warning: {}", printable(fault.to_string()));
                    self.counts.objects_skipped += 1;
                }
                Err(fault) if fault.is_of_one_object() => {
                    return Err(
                        failure(fault).hint("restore it and repeat the command, or add --skip-damaged")
                    );
                }
                Err(fault) => return Err(failure(fault)),
            }
        }
    }

    /// Takes the next messages, when the rate allows them.
    async fn portion(&mut self, messages: &mut Vec<Message>) -> Vec<Message> {
        let Some(rate) = self.args.rate else { return std::mem::take(messages) };
        let count =
            rate.get().div_ceil(PORTIONS_PER_S).min(u32::try_from(messages.len()).unwrap_or(u32::MAX));
        sleep_until(self.due).await;
        self.due = Instant::now() + Duration::from_secs(count.into()) / rate.get();
        messages.drain(..count as usize).collect()
    }

    /// It is stored, so the same flags must give the same name in every version.
    fn name(&self, part: &Part, span: Span) -> String {
        let ReplayArgs { name, filters, into, label, .. } = self.args;
        let mut filters: Vec<&str> = filters.iter().map(TopicFilter::as_str).collect();
        filters.sort_unstable();
        let into = match into {
            Target::Own => ("target", None),
            Target::Table(name) => ("table", Some(name.as_str())),
            Target::Topics(prefix) => ("topics", Some(prefix.as_str())),
        };
        let [from, to] = [span.from, span.to].map(|bound| bound.map(|bound| bound.to_string()));
        let flags = serde_json::json!([name, part.history.to_string(), from, to, filters, into, label]);
        format!("replay+{:016x}", xxhash_rust::xxh3::xxh3_64(flags.to_string().as_bytes()))
    }
}

impl Counts {
    fn told(&self, is_table: bool) -> String {
        let verb = if self.dry_run { "would replay" } else { "replayed" };
        let mut text = format!("{verb} {}", counted(self.messages, "message"));
        if is_table && !self.dry_run {
            let (rows, dead) = (counted(self.rows, "row"), counted(self.dead_letters, "dead letter"));
            text += &format!(": {rows}, {dead}, {} left out", thousands(self.left_out));
        }
        if self.objects_skipped > 0 {
            text += &format!("; skipped {}", counted(self.objects_skipped, "damaged or missing object"));
        }
        if self.continued {
            text += "\nthis continued an earlier replay with the same flags; to start over, give it a new --label";
        }
        text + "\n"
    }
}

fn table_of(archived: &Archived, into: &Target) -> Outcome<TableFlow> {
    let Work::Table(table) = &archived.flow.work else {
        return Err(Failure::usage(format!("flow {} has no table", archived.flow.name))
            .hint("add --into topics:PREFIX"));
    };
    let mut table = TableFlow::clone(table);
    if let Target::Table(name) = into {
        table.target.table.clone_from(name);
    }
    Ok(table)
}

fn stopped(stop: Stop) -> Failure {
    match stop {
        Stop::Trouble(trouble) => database::failure(trouble),
        Stop::TooManyDead => Failure::from(anyhow!("the replay has stopped, because so many messages in a row became dead letters"))
            .hint("correct the mapping or the table, and repeat the command; `quorate flow dead list NAME` shows the reasons"),
        other => Failure::from(anyhow!(printable(other.to_string()))),
    }
}

fn target(text: &str) -> Result<Target, &'static str> {
    match text.split_once(':').map_or((text, None), |(kind, rest)| (kind, Some(rest))) {
        ("target", None) => Ok(Target::Own),
        ("table", None | Some("")) => Err("the table's name is missing"),
        ("table", Some(name)) => Ok(Target::Table(name.to_owned())),
        ("topics", Some(prefix))
            if prefix.starts_with('$') || prefix.contains(['+', '#']) || !prefix.ends_with('/') =>
        {
            Err("a prefix ends with /, has no wildcards, and does not begin with $")
        }
        ("topics", prefix) => Ok(Target::Topics(prefix.unwrap_or_default().to_owned())),
        _ => Err("expected target, table:NAME, topics or topics:PREFIX"),
    }
}
