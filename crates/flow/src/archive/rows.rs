//! Deletes a table's old rows, after their messages were read back from the archive.
//!
//! Owns: the spans of whole seconds that are deleted, and the bookmark from which the next run reads.
//! Invariants: a span is deleted only if the archive has all of it, and only if the table has no more rows in it than the archive has
//! messages. Limits: `ROWS_DELETED_MAX`, `CLOCK_DIFFERENCE_MAX`.

use std::collections::BTreeMap;
use std::ops::Range;

use jiff::Timestamp;

use super::limits::{CLOCK_DIFFERENCE_MAX, ROWS_DELETED_MAX};
use super::{Bound, Fault, Reader, Shelf, Span};
use crate::database::{Database, Trouble};
use crate::position::Position;

/// It holds the second up to which rows are deleted.
const BOOKMARK: &str = "rows-pruned";

/// Why deleting rows has stopped. What was deleted before stays so.
#[derive(Debug, thiserror::Error)]
pub enum NotPruned {
    /// The archive cannot be read back.
    #[error(transparent)]
    Archive(Fault),
    /// The database's word.
    #[error(transparent)]
    Database(Trouble),
    /// Not all of these rows can be the flow's.
    #[error(
        "the table has {rows} rows from {} to {}, and the archive only {messages} messages; delete the rows that were replayed or that \
         something else has written",
        span.start, span.end
    )]
    Unarchived {
        /// Their times.
        span: Range<Timestamp>,
        /// The table's rows.
        rows: u64,
        /// The archive's messages.
        messages: u64,
    },
}

struct Pruning<'a, D> {
    shelf: Shelf,
    database: &'a mut D,
    column: &'a str,
    is_dry_run: bool,
    /// Earlier seconds are done, or not whole in the archive.
    from_s: i64,
    /// The messages of each later second.
    seconds: BTreeMap<i64, u64>,
    deleted: u64,
}

/// Deletes the rows whose `column` is older than `before`. Returns how many. A dry run rolls each deletion back.
///
/// # Errors
/// See [`NotPruned`].
pub async fn prune_rows(
    shelf: Shelf,
    (database, column): (&mut impl Database, &str),
    before: Timestamp,
    is_dry_run: bool,
) -> Result<u64, NotPruned> {
    let from_s = shelf.bookmark(BOOKMARK).await.map_err(NotPruned::Archive)?.cast_signed();
    let span = Span { from: Some(Bound::Time(time(from_s))), to: Some(Bound::Time(before)) };
    let mut reader = Reader::open(shelf.clone(), span, None).await.map_err(NotPruned::Archive)?;
    let mut pruning =
        Pruning { shelf, database, column, is_dry_run, from_s, seconds: BTreeMap::new(), deleted: 0 };
    let (mut reached, mut latest_s) = (Position::START, from_s);
    while let Some((header, messages)) = reader.next().await.map_err(NotPruned::Archive)? {
        let earliest_s = header.earliest.as_second();
        // Messages before this object are not in the archive, or were read by an earlier run.
        if reached < header.after && earliest_s >= pruning.from_s {
            pruning.delete(latest_s.min(before.as_second())).await?;
            pruning.from_s = earliest_s + i64::from(header.number == 0 || reached > Position::START);
        }
        for message in messages {
            *pruning.seconds.entry(message.received.as_second()).or_default() += 1;
        }
        (reached, latest_s) = (header.last, header.latest.as_second());
        let whole_s =
            earliest_s.saturating_sub_unsigned(CLOCK_DIFFERENCE_MAX.as_secs()).min(before.as_second());
        if pruning.messages(whole_s) >= ROWS_DELETED_MAX / 2 {
            pruning.delete(whole_s).await?;
        }
    }
    pruning.delete((latest_s + 1).min(before.as_second())).await?;
    Ok(pruning.deleted)
}

impl<D: Database> Pruning<'_, D> {
    fn messages(&self, end_s: i64) -> u64 {
        self.seconds.range(self.from_s..end_s.max(self.from_s)).map(|(_, count)| count).sum()
    }

    /// Deletes the rows of all seconds before this one.
    async fn delete(&mut self, last_end_s: i64) -> Result<(), NotPruned> {
        while let Some(span_s) = self.next_span(last_end_s) {
            let (span, messages) = (time(span_s.start)..time(span_s.end), self.messages(span_s.end));
            self.database.begin().await.map_err(NotPruned::Database)?;
            let rows =
                self.database.delete_rows(self.column, span.clone()).await.map_err(NotPruned::Database)?;
            if rows > messages || self.is_dry_run {
                self.database.rollback().await.map_err(NotPruned::Database)?;
            } else {
                self.database.commit().await.map_err(NotPruned::Database)?;
                self.shelf
                    .set_bookmark(BOOKMARK, span_s.end.cast_unsigned())
                    .await
                    .map_err(NotPruned::Archive)?;
            }
            if rows > messages {
                return Err(NotPruned::Unarchived { span, rows, messages });
            }
            self.deleted += rows;
            (self.from_s, self.seconds) = (span_s.end, self.seconds.split_off(&span_s.end));
        }
        Ok(())
    }

    /// The seconds of the next transaction: from one with a message to one behind another.
    fn next_span(&self, end_s: i64) -> Option<Range<i64>> {
        let mut seconds = self.seconds.range(self.from_s..end_s.max(self.from_s));
        let (&first, &(mut sum)) = seconds.next()?;
        let fitting = seconds.take_while(|(_, count)| {
            sum += **count;
            sum <= ROWS_DELETED_MAX
        });
        Some(first..fitting.last().map_or(first, |(second, _)| *second) + 1)
    }
}

fn time(second: i64) -> Timestamp {
    Timestamp::from_second(second).unwrap_or(Timestamp::MAX)
}
