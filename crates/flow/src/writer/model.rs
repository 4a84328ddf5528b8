//! A database in memory for the tests of `writer`: transactions, a table that refuses negative numbers, and faults on demand.

use std::sync::{Arc, Mutex, MutexGuard};

use jiff::Timestamp;

use crate::database::{Connector, Database, DeadLetter, Progress, StoredLetter, Table, Trouble};
use crate::position::Position;
use crate::value::{Kind, Row, Value};

#[derive(Clone, Default, Debug)]
pub(super) struct Tables {
    pub(super) rows: Vec<Row>,
    pub(super) dead: Vec<StoredLetter>,
    pub(super) progress: Vec<Progress>,
    last_id: i64,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) committed: Tables,
    /// The connection breaks at the statement after so many. A commit is two: it may take effect and not be answered.
    pub(super) breaks_after: Option<usize>,
    /// The planted bug: `advance` does not compare.
    pub(super) skips_comparison: bool,
    pub(super) takes_negative: bool,
    pub(super) statements: usize,
}

#[derive(Clone, Default)]
pub(super) struct Model(Arc<Mutex<State>>);

pub(super) struct Connection {
    model: Model,
    key: Vec<usize>,
    kinds: Vec<Kind>,
    /// Transactions of the tests do not overlap, so a copy of everything will do.
    transaction: Option<Tables>,
}

impl Model {
    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }

    fn statement(&self) -> Result<MutexGuard<'_, State>, Trouble> {
        let mut state = self.state();
        state.statements += 1;
        let breaks = state.breaks_after == Some(0);
        state.breaks_after = state.breaks_after.and_then(|left| left.checked_sub(1));
        if breaks { Err(Trouble::Passing("the connection broke".to_owned())) } else { Ok(state) }
    }
}

impl Connector for Model {
    type Database = Connection;

    async fn connect(&self, table: &Table) -> Result<Connection, Trouble> {
        drop(self.statement()?);
        let kinds = vec![Kind::Integer; table.columns.len()];
        Ok(Connection { model: self.clone(), key: table.key.clone(), kinds, transaction: None })
    }
}

impl Database for Connection {
    fn kinds(&self) -> &[Kind] {
        &self.kinds
    }

    async fn progress(&mut self) -> Result<Vec<Progress>, Trouble> {
        assert!(self.transaction.is_none());
        Ok(self.model.statement()?.committed.progress.clone())
    }

    async fn add_progress(&mut self, progress: &Progress) -> Result<(), Trouble> {
        assert!(self.transaction.is_none());
        let stored = &mut self.model.statement()?.committed.progress;
        if stored.iter().all(|row| row.history != progress.history) {
            stored.push(progress.clone());
        }
        Ok(())
    }

    async fn begin(&mut self) -> Result<(), Trouble> {
        assert!(self.transaction.replace(self.model.statement()?.committed.clone()).is_none());
        Ok(())
    }

    async fn advance(&mut self, from: Position, to: &Progress) -> Result<bool, Trouble> {
        let skips = self.model.statement()?.skips_comparison;
        let fits = |row: &Progress| skips || (row.position == from && row.epoch <= to.epoch);
        let stored = &mut self.transaction.as_mut().unwrap().progress;
        Ok(stored
            .iter_mut()
            .find(|row| row.history == to.history && fits(row))
            .map(|row| row.clone_from(to))
            .is_some())
    }

    async fn write_rows(&mut self, rows: &[Row]) -> Result<(), Trouble> {
        let takes_negative = self.model.statement()?.takes_negative;
        if !takes_negative && rows.iter().flatten().any(|value| matches!(value, Value::Integer(..0))) {
            return Err(Trouble::Unfit("negative\0".repeat(1000)));
        }
        let same =
            |one: &Row, other: &Row| !self.key.is_empty() && self.key.iter().all(|at| one[*at] == other[*at]);
        let stored = &mut self.transaction.as_mut().unwrap().rows;
        for (place, row) in rows.iter().enumerate() {
            if !self.key.is_empty() {
                assert!(!rows[..place].iter().any(|earlier| same(earlier, row)), "one key twice");
                stored.retain(|old| !same(old, row));
            }
            stored.push(row.clone());
        }
        Ok(())
    }

    async fn write_dead(&mut self, letters: &[DeadLetter]) -> Result<(), Trouble> {
        drop(self.model.statement()?);
        let tables = self.transaction.as_mut().unwrap();
        for letter in letters {
            tables.last_id += 1;
            tables.dead.push(StoredLetter {
                id: tables.last_id,
                at: Timestamp::UNIX_EPOCH,
                letter: letter.clone(),
            });
        }
        Ok(())
    }

    async fn read_dead(&mut self, after: i64, most: usize) -> Result<Vec<StoredLetter>, Trouble> {
        let state = self.model.statement()?;
        Ok(state.committed.dead.iter().filter(|stored| stored.id > after).take(most).cloned().collect())
    }

    async fn delete_dead(&mut self, ids: &[i64]) -> Result<u64, Trouble> {
        drop(self.model.statement()?);
        let dead = &mut self.transaction.as_mut().unwrap().dead;
        Ok(dead.extract_if(.., |stored| ids.contains(&stored.id)).count() as u64)
    }

    async fn delete_rows(&mut self, _: &str, _: std::ops::Range<Timestamp>) -> Result<u64, Trouble> {
        Err(Trouble::Lasting("the model has no times".to_owned()))
    }

    async fn commit(&mut self) -> Result<(), Trouble> {
        self.model.statement()?.committed = self.transaction.take().unwrap();
        self.model.statement().map(drop)
    }

    async fn rollback(&mut self) -> Result<(), Trouble> {
        self.transaction.take().unwrap();
        self.model.statement().map(drop)
    }
}
