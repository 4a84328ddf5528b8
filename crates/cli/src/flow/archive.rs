//! A flow's archive, as a command reaches it from its own environment.
//!
//! Owns: the flags that choose messages, and which histories a command reads. Does not: know the format.
//! Invariants: a message that a restored cluster has archived again is read once.

use anyhow::anyhow;
use clap::Args;
use jiff::Timestamp;
use quorate_api::flows::FlowStatus;
use quorate_flow::archive::{Bound, Fault, Shelf, Span, Store};
use quorate_flow::database::Progress;
use quorate_flow::definition::Flow;
use quorate_flow::position::{History, Position};
use quorate_flow::writer;

use super::cluster;
use crate::exit::{Failure, Outcome};
use crate::table::{list, printable};

/// Which part of an archive a command reads.
#[derive(Args, Debug)]
pub struct SpanArgs {
    /// Start at this time (such as 2026-01-31T12:00:00Z) or position; by default, at the oldest message
    #[arg(long, value_name = "TIME|POSITION", value_parser = bound)]
    from: Option<Bound>,
    /// End at this time or position, which is included; by default, at the newest message
    #[arg(long, value_name = "TIME|POSITION", value_parser = bound)]
    to: Option<Bound>,
    /// Only this history; by default, the cluster's and those from which it was restored
    #[arg(long, value_name = "HISTORY")]
    pub history: Option<History>,
}

/// A flow with an archive.
pub struct Archived {
    pub flow: Flow,
    pub status: FlowStatus,
    store: Store,
}

/// One history of an archive.
pub struct Part {
    pub history: History,
    pub shelf: Shelf,
    /// The earlier parts have its messages up to this position.
    pub shared: Option<Position>,
}

impl SpanArgs {
    /// The span, unless it is empty by its very bounds.
    pub fn span(&self) -> Outcome<Span> {
        match (self.from, self.to) {
            (Some(Bound::Time(from)), Some(Bound::Time(to))) if from > to => {}
            (Some(Bound::Position(from)), Some(Bound::Position(to))) if from > to => {}
            (from, to) => return Ok(Span { from, to }),
        }
        Err(Failure::usage("--from is later than --to").hint("swap them"))
    }

    /// The histories to read, oldest first. A position means something in only one.
    pub async fn parts(&self, archived: &Archived) -> Outcome<Vec<Part>> {
        let has_position = [self.from, self.to].iter().any(|bound| matches!(bound, Some(Bound::Position(_))));
        let current = cluster::history(&archived.status.history)?;
        archived.parts(self.history.or(has_position.then_some(current))).await
    }
}

impl Archived {
    /// Asks the cluster for the flow. It does not reach the store yet.
    pub async fn open(admin: &str, name: &str) -> Outcome<Archived> {
        let flow = cluster::definition(admin, name).await?;
        let archive = flow.archive.as_ref().ok_or_else(|| {
            Failure::usage(format!("flow {name} has no archive")).hint("add `archive` to its definition")
        })?;
        let hint = "this command reads the archive itself: give it the same variables and files as the flow's worker";
        let store =
            Store::open(archive).map_err(|fault| Failure::usage(printable(fault.to_string())).hint(hint))?;
        Ok(Archived { status: cluster::status(admin, name).await?, flow, store })
    }

    /// One history, or the cluster's own with its ancestors, oldest first.
    pub async fn parts(&self, only: Option<History>) -> Outcome<Vec<Part>> {
        let name = &self.flow.name;
        let stored = Shelf::histories(&self.store, name).await.map_err(failure)?;
        let part = |history, shared| Part { history, shelf: Shelf::new(&self.store, name, history), shared };
        let ancestors = if only.is_some() { Vec::new() } else { cluster::ancestors(&self.status)? };
        let newest = only.map_or_else(|| cluster::history(&self.status.history), Ok)?;
        let (mut parts, mut reached) = (Vec::new(), Vec::new());
        let line: Vec<History> =
            [newest].into_iter().chain(ancestors.iter().map(|cut| cut.history)).collect();
        for (generation, &history) in line.iter().enumerate().rev().filter(|(_, it)| stored.contains(it)) {
            let shared = writer::shared(&reached, ancestors.get(generation..).unwrap_or_default());
            let mut part = part(history, Some(shared).filter(|shared| *shared > Position::START));
            if generation > 0
                && let Some(last) = part.shelf.last().await.map_err(failure)?
            {
                let position = part.shelf.header(last).await.map_err(failure)?.last;
                reached.push(Progress {
                    history,
                    partition: 0,
                    epoch: 0,
                    position,
                    messages: 0,
                    origins: Default::default(),
                });
            }
            parts.push(part);
        }
        if parts.is_empty() {
            let failure =
                Failure::from(anyhow!("{} has nothing of history {newest}", self.store.place(name)));
            return Err(failure.hint(if stored.is_empty() {
                format!("`quorate flow status {name}` shows whether the flow runs; its workers must share this archive")
            } else {
                format!("it has history {}; choose one with --history", list(&stored))
            }));
        }
        Ok(parts)
    }
}

/// An archive's fault as the failure of a command.
pub fn failure(fault: Fault) -> Failure {
    let failure = Failure::from(anyhow!(printable(fault.to_string())));
    match fault {
        Fault::Passing(_) => failure.hint("it is safe to repeat the command"),
        Fault::Lasting(_) | Fault::Damaged { .. } | Fault::Missing { .. } => failure,
    }
}

fn bound(text: &str) -> Result<Bound, &'static str> {
    let time = text.parse::<Timestamp>().map(Bound::Time);
    time.or_else(|_| text.parse().map(Bound::Position))
        .map_err(|_| "expected a time with its zone, such as 2026-01-31T12:00:00Z, or a position of 24 hexadecimal digits")
}
