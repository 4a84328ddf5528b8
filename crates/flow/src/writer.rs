//! The transaction that writes rows, dead letters and the flow's position together.
//!
//! Owns: the connection to the database, and what is known of the stored position. Does not: receive or acknowledge messages, or
//! wait between attempts; its caller acknowledges what [`Written`] covers, and decides when to try again.
//! Invariants: a transaction counts only if the stored position is the one that its batch follows, so no message with a position is
//! written twice, whoever else writes; one without a position is offered to at most one commit; nothing is written into a history
//! that the table has not adopted.
//! Limits: `DEAD_IN_A_ROW_MAX`, `MOVED_POSITIONS_MAX`. Spec: contract D16. See: docs/decisions/0057-flows-into-tables.md.

mod adopt;
mod dead;
mod rows;
mod session;

pub use adopt::{Cut, adopt, shared};
pub use dead::{Retried, Retry, retry_dead};

use crate::database::{Connector, Database, DeadLetter, Progress, Table, Trouble};
use crate::definition::TableFlow;
use crate::limits::{DEAD_IN_A_ROW_MAX, MOVED_POSITIONS_MAX};
use crate::map::Mapping;
use crate::message::Message;
use crate::origin::Origins;
use crate::position::{History, Position};
use rows::Fate;
pub use session::Session;

/// What one commit has settled.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Written {
    /// So many messages from the front of the batch may be acknowledged. Fewer than all only before [`Stop::TooManyDead`].
    pub settled: usize,
    /// Messages that became rows.
    pub rows: usize,
    /// Messages that became dead letters.
    pub dead: usize,
    /// Messages that a condition left out.
    pub left_out: usize,
    /// Messages that had been written before.
    pub repeated: usize,
    /// How many of the rows and dead letters have no position: QoS 0.
    pub unpositioned: usize,
}

/// Why nothing of a batch may be acknowledged.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Stop {
    /// The database's word. The next call connects again.
    #[error(transparent)]
    Trouble(#[from] Trouble),
    /// A later connection of the session has written.
    #[error("another process has taken the flow over, in epoch {epoch}")]
    Superseded {
        /// Its epoch.
        epoch: u64,
    },
    /// The cluster was restored, or is another one. See [`adopt`].
    #[error(
        "the table was filled from history {stored}, and this cluster has history {present}; adopt it if this cluster is to \
         continue the table"
    )]
    OtherHistory {
        /// A history that the table has.
        stored: History,
        /// The cluster's.
        present: History,
    },
    /// The database has come back without commits that it had confirmed. Said once; the next call goes on behind the gap.
    #[error(
        "the database has lost the acknowledged messages after position {after} up to {through}; use synchronous replication"
    )]
    Gap {
        /// The last position that it still has.
        after: Position,
        /// The last that it had confirmed.
        through: Position,
    },
    /// Said from now on. Resuming the flow makes a new writer.
    #[error(
        "the last {DEAD_IN_A_ROW_MAX} messages all became dead letters; correct the mapping or the table, then resume the flow"
    )]
    TooManyDead,
}

/// Writes the batches of one connection of a flow's session, one transaction at a time.
pub struct Writer<C: Connector> {
    connector: C,
    table: Table,
    mapping: Mapping,
    session: Session,
    /// Taken out for each transaction, so one that fails or is cancelled takes the connection with it.
    open: Option<(C::Database, Progress)>,
    /// The highest position that the database has confirmed.
    confirmed: Position,
    dead_in_a_row: usize,
    switched: Vec<Cut>,
}

/// How a transaction ended before its commit.
enum Prepared {
    /// It is ready to commit.
    Ready { to: Progress, fates: Vec<Fate> },
    /// It is rolled back: the stored position is not the one that the batch follows.
    Moved,
    /// It is rolled back: the flow stops after so many messages.
    Shorten(usize),
}

impl<C: Connector> Writer<C> {
    /// A writer that has not connected yet. `confirmed` is the last position that earlier writers of this history are known to have
    /// committed.
    pub fn new(connector: C, flow: &TableFlow, session: Session, confirmed: Position) -> Writer<C> {
        let (table, mapping) = (flow.table(), flow.mapping.clone());
        Writer {
            connector,
            table,
            mapping,
            session,
            open: None,
            confirmed,
            dead_in_a_row: 0,
            switched: Vec::new(),
        }
    }

    /// The same writer after unplanned site switches, the last one first. A table that has one of these histories adopts the
    /// present one without an operator: the switch was fenced, so it cannot be a test.
    #[must_use]
    pub fn after_switches(mut self, switched: &[Cut]) -> Writer<C> {
        self.switched = switched.to_vec();
        self
    }

    /// The same writer for a replay, which has a position of its own under this name.
    #[must_use]
    pub fn for_replay(mut self, name: &str) -> Writer<C> {
        self.table.replay = Some(name.to_owned());
        self
    }

    /// The position that is stored, while the writer is connected.
    pub fn stored(&self) -> Option<Position> {
        self.open.as_ref().map(|(_, progress)| progress.position)
    }

    /// The highest position that the database has confirmed.
    pub fn confirmed(&self) -> Position {
        self.confirmed
    }

    /// Whether it writes nothing more, and says [`Stop::TooManyDead`].
    pub fn has_stopped(&self) -> bool {
        self.dead_in_a_row >= DEAD_IN_A_ROW_MAX
    }

    /// Writes messages in the order received. An empty batch only connects.
    ///
    /// # Errors
    /// Offer the batch again later, with or without further messages behind it. If the outcome of a commit is unknown, the
    /// messages without a position have been taken out of it. After a cancelled call the caller must take them out.
    pub async fn write(&mut self, batch: &mut Vec<Message>) -> Result<Written, Stop> {
        if self.has_stopped() {
            return Err(Stop::TooManyDead);
        }
        let (mut database, mut progress) = match self.open.take() {
            Some(open) => open,
            None => {
                let mut database = self.connector.connect(&self.table).await?;
                self.mapping.check(database.kinds()).map_err(|unfit| Trouble::Lasting(unfit.to_string()))?;
                let progress = self.read_progress(&mut database).await?;
                (database, progress)
            }
        };
        let (mut settled, mut moves) = (batch.len(), 0);
        let written = loop {
            let fresh = Message::fresh(batch.iter().take(settled), progress.position);
            let repeated = settled - fresh.len();
            if fresh.is_empty() {
                break Written { settled, repeated, ..Written::default() };
            }
            let messages: Vec<&Message> = fresh.iter().map(|(_, message)| *message).collect();
            match self.prepare(&mut database, &progress, &messages).await? {
                Prepared::Shorten(count) => settled = fresh.get(count).map_or(settled, |(place, _)| *place),
                Prepared::Moved if moves < MOVED_POSITIONS_MAX => {
                    moves += 1;
                    progress = self.read_progress(&mut database).await?;
                }
                Prepared::Moved => {
                    let why = "the stored position keeps changing: another process writes this flow";
                    return Err(Trouble::Passing(why.to_owned()).into());
                }
                Prepared::Ready { to, fates } => {
                    let written =
                        tally(Written { settled, repeated, ..Written::default() }, &messages, &fates);
                    if let Err(trouble) = database.commit().await {
                        batch.retain(|message| message.position.is_some());
                        return Err(trouble.into());
                    }
                    self.dead_in_a_row = fates.iter().fold(self.dead_in_a_row, Fate::lengthen);
                    (self.confirmed, progress) = (to.position, to);
                    break written;
                }
            }
        };
        self.open = Some((database, progress));
        Ok(written)
    }

    /// Reads where this history stands. A flow that has never written begins it.
    async fn read_progress(&mut self, database: &mut C::Database) -> Result<Progress, Stop> {
        let Session { history, partition, epoch } = self.session;
        let mut stored = database.progress().await?;
        if stored.is_empty() {
            let (position, origins) = (Position::START, Origins::default());
            let first = Progress { history, partition, epoch, position, messages: 0, origins };
            database.add_progress(&first).await?;
            stored = database.progress().await?;
        }
        let has = |history| stored.iter().any(|row| row.history == history);
        if !has(history) && self.switched.iter().any(|cut| has(cut.history)) {
            stored.push(adopt(database, self.session, &self.switched).await?);
        }
        let Some(progress) = stored.iter().find(|row| row.history == history).cloned() else {
            let gone = || Trouble::Passing("the flow's position was deleted while it began".to_owned());
            return Err(Stop::OtherHistory {
                stored: stored.first().ok_or_else(gone)?.history,
                present: history,
            });
        };
        if progress.partition != partition {
            let stored = progress.partition;
            let why = format!(
                "the stored position counts in partition {stored}, but the flow's session is in partition {partition}; \
                 give the flow a new name"
            );
            return Err(Trouble::Lasting(why).into());
        }
        if progress.epoch > epoch {
            return Err(Stop::Superseded { epoch: progress.epoch });
        }
        let through = std::mem::replace(&mut self.confirmed, progress.position);
        if progress.position < through {
            return Err(Stop::Gap { after: progress.position, through });
        }
        Ok(progress)
    }

    /// Does all of a transaction but its commit. The position comes first: its lock keeps every other writer out.
    async fn prepare(
        &self,
        database: &mut C::Database,
        from: &Progress,
        messages: &[&Message],
    ) -> Result<Prepared, Trouble> {
        let is_repeated =
            |message: &Message| message.origin.is_some_and(|origin| from.origins.covers(origin));
        let new: Vec<&Message> = messages.iter().copied().filter(|message| !is_repeated(message)).collect();
        let to = Progress {
            epoch: self.session.epoch,
            position: messages.iter().rev().find_map(|message| message.position).unwrap_or(from.position),
            messages: from.messages + new.iter().filter(|message| message.position.is_some()).count() as u64,
            origins: from.origins.iter().chain(new.iter().filter_map(|message| message.origin)).collect(),
            ..*from
        };
        database.begin().await?;
        if !database.advance(from.position, &to).await? {
            database.rollback().await?;
            return Ok(Prepared::Moved);
        }
        let mut of_new =
            rows::write(database, &self.table, &self.mapping, &new, DEAD_IN_A_ROW_MAX).await?.into_iter();
        let fates: Vec<Fate> = (messages.iter())
            .map_while(|message| if is_repeated(message) { Some(Fate::Repeated) } else { of_new.next() })
            .collect();
        let mut run = self.dead_in_a_row;
        let last = fates.iter().position(|fate| {
            run = Fate::lengthen(run, fate);
            run >= DEAD_IN_A_ROW_MAX
        });
        if let Some(count) = last.map(|last| last + 1).filter(|count| *count < messages.len()) {
            database.rollback().await?;
            return Ok(Prepared::Shorten(count));
        }
        let letters: Vec<DeadLetter> = (messages.iter().zip(&fates))
            .filter_map(|(message, fate)| {
                let reason = fate.reason()?.to_owned();
                Some(DeadLetter { history: from.history, message: (*message).clone(), reason })
            })
            .collect();
        if !letters.is_empty() {
            database.write_dead(&letters).await?;
        }
        Ok(Prepared::Ready { to, fates })
    }
}

fn tally(mut written: Written, messages: &[&Message], fates: &[Fate]) -> Written {
    for (message, fate) in messages.iter().zip(fates) {
        match fate {
            Fate::Row => written.rows += 1,
            Fate::Dead(_) => written.dead += 1,
            Fate::LeftOut => written.left_out += 1,
            Fate::Repeated => written.repeated += 1,
        }
        written.unpositioned += usize::from(message.position.is_none() && *fate != Fate::LeftOut);
    }
    written
}

#[cfg(test)]
mod model;
#[cfg(test)]
mod tests;
