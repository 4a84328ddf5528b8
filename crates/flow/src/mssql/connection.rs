//! A flow's connection to the primary, and its transaction.
//!
//! Owns: the promise that a transaction goes on after a refused row. Does not: decide what is written, or retry.
//! Invariants: no row is written outside a transaction.
//! Limits: a copy of what the open transaction has written stays in memory.
//!
//! A savepoint takes back most refused rows. But SQL Server ends the whole transaction for some: a trigger that raises an error,
//! a conversion that fails, certain errors of a bulk insert. The connection then begins again and repeats its journal. The
//! position is compared again with it, so a writer that came between is noticed.

use std::ops::Range;

use jiff::Timestamp;
use tiberius::ColumnData;

use super::catalog;
use super::failure::Task;
use super::limits::PARAMETERS_MAX;
use super::link::{Link, text};
use super::shared;
use super::sql::{self, Names};
use super::target::Target;
use crate::database::{Database, DeadLetter, Progress, StoredLetter, Table, Trouble};
use crate::position::Position;
use crate::value::{Kind, Row};

/// A connection to the SQL Server that takes writes, for one flow.
pub struct Connection {
    link: Link,
    table: Table,
    names: Names,
    kinds: Vec<Kind>,
    rows: Target,
    dead: Target,
    /// What the open transaction has done.
    journal: Vec<Step>,
    /// Whether the open transaction has made sure that `rows` still describes the table.
    has_seen_columns: bool,
}

enum Step {
    Advance { from: Position, to: Progress },
    Rows(Vec<Row>),
    Dead(Vec<Row>),
    Delete { ids: Vec<i64>, count: u64 },
}

impl Connection {
    /// Compares the three tables with what the flow needs.
    pub(super) async fn open(mut link: Link, table: &Table) -> Result<Connection, Trouble> {
        let names = Names::of(table);
        let columns = catalog::existing_columns(&mut link, &names.rows).await?;
        let rows = Target::new(&mut link, &names.rows, columns, &table.columns, &table.key).await?;

        let columns = catalog::existing_columns(&mut link, &names.position).await?;
        let mut problems = catalog::shared_problems(&columns, &sql::POSITION_COLUMNS);
        problems.extend(catalog::index_problems(&mut link, &names.position, &["flow", "history"]).await?);
        catalog::refuse(&link, &names.position, &problems)?;

        let columns = catalog::existing_columns(&mut link, &names.dead).await?;
        catalog::refuse(&link, &names.dead, &catalog::shared_problems(&columns, &sql::DEAD_COLUMNS))?;
        let filled = sql::DEAD_COLUMNS.iter().skip(sql::DEAD_COLUMNS_OF_SERVER);
        let filled: Vec<_> = filled.map(|(name, ..)| ((*name).to_owned(), Kind::Text)).collect();
        let dead = Target::new(&mut link, &names.dead, columns, &filled, &[]).await?;

        let (table, kinds) = (table.clone(), rows.kinds());
        Ok(Connection { link, table, names, kinds, rows, dead, journal: Vec::new(), has_seen_columns: false })
    }

    /// Follows an `ALTER TABLE`. Values are checked here, so without this a widened column would go on refusing them.
    async fn see_columns(&mut self) -> Result<(), Trouble> {
        let name = &self.names.rows;
        let columns = catalog::existing_columns(&mut self.link, name).await?;
        if !self.rows.has_columns(&columns) {
            self.rows =
                Target::new(&mut self.link, name, columns, &self.table.columns, &self.table.key).await?;
        }
        if self.rows.kinds() != self.kinds {
            return Err(Trouble::Passing(
                self.link.says(&format!("a column of {name} has changed its type")),
            ));
        }
        self.has_seen_columns = true;
        Ok(())
    }

    async fn update_position(&mut self, from: Position, to: &Progress) -> Result<bool, Trouble> {
        let mut cells = shared::progress_cells(self.table.owner(), to)?;
        cells.extend([shared::number(from.index)?, shared::number(from.offset.into())?]);
        Ok(self.link.number::<u64>(&self.names.advance(), cells).await? == 1)
    }

    async fn insert_letters(&mut self, rows: &[Row]) -> Result<(), Trouble> {
        let refused =
            |why| Trouble::Lasting(self.link.says(&format!("{} refuses a letter: {why}", self.names.dead)));
        let cells = self.dead.convert(rows).map_err(refused)?;
        self.dead.send(&mut self.link, Task::Other, cells).await
    }

    async fn delete_letters(&mut self, ids: &[i64]) -> Result<u64, Trouble> {
        let mut count = 0;
        for ids in ids.chunks(PARAMETERS_MAX - 1) {
            let mut cells = vec![text(self.table.flow.as_str())];
            cells.extend(ids.iter().map(|id| ColumnData::I64(Some(*id))));
            count += self.link.number::<u64>(&self.names.delete_dead(ids.len()), cells).await?;
        }
        Ok(count)
    }

    /// Puts the transaction back to where it was before the rows that the server has just refused.
    async fn take_back(&mut self) -> Result<(), Trouble> {
        match self.link.number::<i64>(sql::STATE, Vec::new()).await? {
            1 => return self.link.batch(sql::UNDO).await.map(drop),
            0 => {}
            _ => drop(self.link.batch(sql::ROLLBACK).await?),
        }
        self.link.batch(sql::BEGIN).await?;
        let journal = std::mem::take(&mut self.journal);
        for step in &journal {
            if !self.repeat(step).await? {
                let why =
                    "a refused row ended the transaction, and another session has changed the tables since";
                return Err(Trouble::Passing(self.link.says(why)));
            }
        }
        self.journal = journal;
        Ok(())
    }

    /// Does a step again, and says whether its outcome is the same.
    async fn repeat(&mut self, step: &Step) -> Result<bool, Trouble> {
        match step {
            Step::Advance { from, to } => self.update_position(*from, to).await,
            Step::Rows(rows) => {
                let Ok(cells) = self.rows.convert(rows) else { return Ok(false) };
                match self.rows.send(&mut self.link, Task::Rows, cells).await {
                    Err(Trouble::Unfit(_)) => Ok(false),
                    outcome => outcome.map(|()| true),
                }
            }
            Step::Dead(rows) => self.insert_letters(rows).await.map(|()| true),
            Step::Delete { ids, count } => Ok(self.delete_letters(ids).await? == *count),
        }
    }

    /// Begins or ends a transaction.
    async fn turn(&mut self, statement: &str) -> Result<(), Trouble> {
        (self.journal, self.has_seen_columns) = (Vec::new(), false);
        self.link.batch(statement).await.map(drop)
    }
}

impl Database for Connection {
    fn kinds(&self) -> &[Kind] {
        &self.kinds
    }

    async fn progress(&mut self) -> Result<Vec<Progress>, Trouble> {
        shared::progress(&mut self.link, &self.names, self.table.owner()).await
    }

    async fn add_progress(&mut self, progress: &Progress) -> Result<(), Trouble> {
        let cells = shared::progress_cells(self.table.owner(), progress)?;
        self.link.request(Task::Other, &self.names.add_progress(), cells).await.map(drop)
    }

    async fn begin(&mut self) -> Result<(), Trouble> {
        self.turn(sql::BEGIN).await
    }

    async fn advance(&mut self, from: Position, to: &Progress) -> Result<bool, Trouble> {
        let has_advanced = self.update_position(from, to).await?;
        if has_advanced {
            self.journal.push(Step::Advance { from, to: to.clone() });
        }
        Ok(has_advanced)
    }

    async fn write_rows(&mut self, rows: &[Row]) -> Result<(), Trouble> {
        if !self.has_seen_columns {
            self.see_columns().await?;
        }
        let cells = self.rows.convert(rows).map_err(Trouble::Unfit)?;
        // This fails outside a transaction, so no row is ever committed by itself.
        self.link.batch(sql::SAVE).await?;
        let outcome = self.rows.send(&mut self.link, Task::Rows, cells).await;
        match (&outcome, self.journal.last_mut()) {
            (Ok(()), Some(Step::Rows(earlier))) => earlier.extend_from_slice(rows),
            (Ok(()), _) => self.journal.push(Step::Rows(rows.to_vec())),
            (Err(Trouble::Unfit(_)), _) => self.take_back().await?,
            (Err(Trouble::Passing(_) | Trouble::Lasting(_)), _) => {}
        }
        outcome
    }

    async fn write_dead(&mut self, letters: &[DeadLetter]) -> Result<(), Trouble> {
        let rows = letters.iter().map(|letter| shared::letter_row(&self.table.flow, letter));
        let rows = rows.collect::<Result<Vec<Row>, Trouble>>()?;
        self.insert_letters(&rows).await?;
        self.journal.push(Step::Dead(rows));
        Ok(())
    }

    async fn read_dead(&mut self, after: i64, most: usize) -> Result<Vec<StoredLetter>, Trouble> {
        shared::letters(&mut self.link, &self.names, &self.table.flow, after, most).await
    }

    async fn delete_dead(&mut self, ids: &[i64]) -> Result<u64, Trouble> {
        let count = self.delete_letters(ids).await?;
        self.journal.push(Step::Delete { ids: ids.to_vec(), count });
        Ok(count)
    }

    async fn delete_rows(&mut self, column: &str, span: Range<Timestamp>) -> Result<u64, Trouble> {
        // Every type of time reads this form, whatever the language of the login.
        let cells = [span.start, span.end].map(|at| text(at.strftime("%Y-%m-%dT%H:%M:%S").to_string()));
        self.link.number(&self.names.delete_rows(column), cells.into()).await
    }

    async fn commit(&mut self) -> Result<(), Trouble> {
        self.turn(sql::COMMIT).await
    }

    async fn rollback(&mut self) -> Result<(), Trouble> {
        self.turn(sql::ROLLBACK).await
    }
}
