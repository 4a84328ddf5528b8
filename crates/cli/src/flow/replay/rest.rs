//! `quorate flow replay --rest`: brings in the messages that only a lost site had.
//!
//! Owns: which lines of the file go where. Invariants: into a table it continues the flow's own position in the old history, so it
//! adds exactly what that site had not written, however often it runs; the file is checked whole before anything is written.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::Path;

use anyhow::{Context, anyhow};
use quorate_flow::database::Database;
use quorate_flow::definition::{Flow, TableFlow};
use quorate_flow::message::Message;
use quorate_flow::position::{History, Position};
use quorate_flow::rest::RestLine;
use quorate_flow::writer::{self, Session, Writer};

use super::topics::{Broker, Way};
use super::{Counts, Replay, ReplayArgs, Target};
use crate::exit::{Failure, Outcome};
use crate::flow::{cluster, database};
use crate::limits::REST_BATCH_BYTES;
use crate::operator::agree;
use crate::output;
use crate::table::printable;

/// The lines of a file that a replay takes.
struct Lines<'a> {
    file: &'a Path,
    lines: std::iter::Enumerate<std::io::Split<BufReader<File>>>,
    args: &'a ReplayArgs,
    /// With its partition.
    flow: Option<(&'a Flow, u32)>,
    history: Option<History>,
}

/// Replays from a file of `quorate site rejoin`.
pub async fn run(args: &ReplayArgs, file: &Path) -> Outcome {
    let (counts, is_table) = bring_in(args, file).await?;
    output::show(args.admin.output, &counts, counts.told(is_table))
}

/// Returns the counts, and whether they are of a table.
async fn bring_in(args: &ReplayArgs, file: &Path) -> Outcome<(Counts, bool)> {
    let admin = &args.admin.admin;
    let flow = match &args.name {
        Some(name) => Some((cluster::definition(admin, name).await?, cluster::status(admin, name).await?)),
        None => None,
    };
    let taker = flow.as_ref().map(|(flow, status)| (flow, status.partition));
    let mut replay = Replay::new(args);
    let (mut lines, mut count) = (Lines::open(file, args, taker)?, 0);
    while let Some(messages) = lines.next()? {
        count += messages.len() as u64;
    }
    let (way, table) = match (&args.into, &flow) {
        (Target::Topics(prefix), _) => (Way::Prefix(prefix), None),
        (Target::Own, Some((flow, _))) if flow.bridge().is_some() => (Way::Bridge(&flow.name), None),
        (Target::Own, Some((flow, status))) => {
            let table = flow
                .clone()
                .into_table()
                .ok_or_else(|| Failure::usage("the flow has no table").hint("add --into topics"))?;
            (Way::Prefix(""), Some((table, status)))
        }
        (Target::Own | Target::Table(_), _) => {
            return Err(Failure::usage("a rest goes to a flow's own target, or into topics")
                .hint("name the flow, or add --into topics"));
        }
    };
    let Some(history) = lines.history.filter(|_| !args.dry_run) else {
        return Ok((Counts { messages: count, ..replay.counts }, table.is_some()));
    };
    agree(args.confirm, &printable(format!("replay the messages of {}", file.display())))?;
    let mut lines = Lines::open(file, args, taker)?;
    if let Some((table, status)) = &table {
        adopt(table, status, history).await?;
        // No worker of the old site may write behind this one.
        let session = Session { history, partition: status.partition, epoch: i64::MAX.unsigned_abs() };
        let mut writer = Writer::new(database::open(table)?, table, session, Position::START);
        while let Some(messages) = lines.next()? {
            replay.write(&mut writer, messages).await?;
        }
    } else {
        let mut broker = Broker::connect(&args.broker).await?;
        while let Some(mut messages) = lines.next()? {
            replay.counts.messages += messages.len() as u64;
            while !messages.is_empty() {
                broker.publish(replay.portion(&mut messages).await, way).await?;
            }
        }
        broker.close().await;
    }
    Ok((replay.counts, table.is_some()))
}

/// The present history must know where it begins before the old one's position moves behind the cut.
async fn adopt(table: &TableFlow, status: &quorate_api::flows::FlowStatus, old: History) -> Outcome {
    let (history, ancestors) = (cluster::history(&status.history)?, cluster::ancestors(status)?);
    let mut database = database::connect(table).await?;
    let stored = database.progress().await.map_err(database::failure)?;
    if old == history
        || !stored.iter().any(|row| row.history == old) && !ancestors.iter().any(|cut| cut.history == old)
    {
        let why = anyhow!("the file has history {old}, which is no earlier one of this flow");
        return Err(Failure::from(why).hint("ask the active site, with the file of its last rejoin"));
    }
    let session = Session { history, partition: status.partition, epoch: 0 };
    writer::adopt(&mut database, session, &ancestors).await.map_err(database::failure)?;
    // The old site may never have written a row.
    writer::adopt(&mut database, Session { history: old, ..session }, &[])
        .await
        .map_err(database::failure)?;
    Ok(())
}

impl<'a> Lines<'a> {
    fn open(file: &'a Path, args: &'a ReplayArgs, flow: Option<(&'a Flow, u32)>) -> Outcome<Lines<'a>> {
        let opened = File::open(file).with_context(|| format!("open {}", file.display()))?;
        Ok(Lines { file, lines: BufReader::new(opened).split(b'\n').enumerate(), args, flow, history: None })
    }

    /// The next messages that the replay takes.
    fn next(&mut self) -> Outcome<Option<Vec<Message>>> {
        let (mut messages, mut bytes) = (Vec::new(), 0);
        while bytes < REST_BATCH_BYTES
            && let Some((number, text)) = self.lines.next()
        {
            let text = text.with_context(|| format!("read {}", self.file.display()))?;
            let text = text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&text).trim_ascii();
            if text.is_empty() {
                continue;
            }
            let wrong = |why: String| {
                Failure::usage(printable(format!("{}:{}: {why}", self.file.display(), number + 1)))
            };
            let line = RestLine::read(text).map_err(wrong)?;
            if *self.history.get_or_insert(line.history) != line.history {
                return Err(wrong("another history than the lines before".to_owned())
                    .hint("replay each file by itself"));
            }
            if self.takes(&line) {
                bytes += text.len();
                messages.push(line.message);
            }
        }
        Ok(Some(messages).filter(|messages| !messages.is_empty()))
    }

    fn takes(&self, line: &RestLine) -> bool {
        let (topic, filters) = (&line.message.topic, &self.args.filters);
        let is_wanted = match self.flow {
            Some((flow, partition)) => {
                line.partition == partition
                    && line.is_routed
                    && flow.topics.iter().any(|filter| filter.matches(topic))
            }
            None => !line.is_copy && !topic.is_dollar(),
        };
        is_wanted && (filters.is_empty() || filters.iter().any(|filter| filter.matches(topic)))
    }
}
