//! A flow's rows in the table of positions.
//!
//! Owns: reading, adding and advancing them. Does not: judge a position.
//! Invariants: no statement blocks on a row that a stopped owner has locked. Limits: `POSITION_WAIT_MAX`.

use tokio::time::{Instant, sleep};
use tokio_postgres::types::Type;

use super::backend::Backend;
use super::fault::Fault;
use super::limits::{POSITION_PAUSE, POSITION_WAIT_MAX};
use super::schema::{literal, qualified};
use crate::database::{POSITION_TABLE, Progress};
use crate::position::{History, Position};

pub(super) struct Positions {
    /// Quoted.
    table: String,
    flow: String,
}

impl Positions {
    pub fn new(schema: &str, flow: &str) -> Positions {
        Positions { table: qualified(Some(schema), POSITION_TABLE), flow: flow.to_owned() }
    }

    pub async fn read(&self, backend: &mut Backend) -> Result<Vec<Progress>, Fault> {
        let query = format!(
            "SELECT history, partition, epoch, log_index, log_offset, messages, origins FROM {} WHERE flow = $1 \
             ORDER BY history COLLATE \"C\"",
            self.table
        );
        let entered = backend.enter().await?;
        let rows = backend.client().query_typed(&query, &[(&self.flow, Type::TEXT)]).await?;
        backend.leave(entered).await?;
        let damaged = || {
            Fault::lasting(format!(
                "a row of {} has a malformed history, number or origin; correct it",
                self.table
            ))
        };
        rows.iter().map(|row| progress(row).ok_or_else(damaged)).collect()
    }

    pub async fn add(&self, backend: &mut Backend, progress: &Progress) -> Result<(), Fault> {
        let Progress {
            history,
            partition,
            epoch,
            position: Position { index, offset },
            messages,
            ref origins,
        } = *progress;
        let (table, flow, row) = (&self.table, literal(&self.flow), self.row(history));
        // ON CONFLICT alone would wait for a transaction that is updating the row.
        let insert = format!(
            "INSERT INTO {table} (flow, history, partition, epoch, log_index, log_offset, messages, origins, at) \
             SELECT {flow}, '{history}', {partition}, {epoch}, {index}, {offset}, {messages}, '{origins}', now() \
             WHERE NOT EXISTS (SELECT FROM {table} WHERE {row}) ON CONFLICT (flow, history) DO NOTHING"
        );
        backend.begin()?;
        backend.count(&insert).await?;
        backend.commit().await
    }

    /// The values are written into the statement, so that it can share a message with BEGIN. None comes from a publisher.
    pub async fn advance(&self, backend: &mut Backend, from: Position, to: &Progress) -> Result<bool, Fault> {
        let Progress {
            history,
            partition,
            epoch,
            position: Position { index, offset },
            messages,
            ref origins,
        } = *to;
        let table = &self.table;
        let expected = format!(
            "SELECT flow, history FROM {table} WHERE {} AND epoch <= {epoch} AND log_index = {} AND log_offset = {}",
            self.row(history),
            from.index,
            from.offset
        );
        let update = format!(
            "UPDATE {table} SET partition = {partition}, epoch = {epoch}, log_index = {index}, log_offset = {offset}, \
             messages = {messages}, origins = '{origins}', at = now() WHERE (flow, history) = ({expected} FOR UPDATE SKIP LOCKED)"
        );
        let deadline = Instant::now() + POSITION_WAIT_MAX;
        while backend.count(&update).await? == 0 {
            if backend.count(&expected).await? == 0 {
                return Ok(false);
            }
            // The row is as expected, so it was skipped because it is locked.
            if Instant::now() > deadline {
                return Err(Fault::passing(format!(
                    "another transaction has held the flow's row of {table} for {} s; look for it in pg_stat_activity",
                    POSITION_WAIT_MAX.as_secs()
                )));
            }
            backend.end_stalled().await?;
            sleep(POSITION_PAUSE).await;
        }
        Ok(true)
    }

    fn row(&self, history: History) -> String {
        format!("flow = {} AND history = '{history}'", literal(&self.flow))
    }
}

fn progress(row: &tokio_postgres::Row) -> Option<Progress> {
    let number = |index: usize| u64::try_from(row.try_get::<_, i64>(index).ok()?).ok();
    Some(Progress {
        history: row.try_get::<_, &str>(0).ok()?.parse().ok()?,
        partition: number(1)?.try_into().ok()?,
        epoch: number(2)?,
        position: Position { index: number(3)?, offset: number(4)?.try_into().ok()? },
        messages: number(5)?,
        origins: row.try_get::<_, &str>(6).ok()?.parse().ok()?,
    })
}
