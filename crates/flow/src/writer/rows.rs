//! Messages into rows, within a transaction: finds those that do not fit, and writes all others in order.
//!
//! Owns: the halving of a refused batch, and "the newest wins" among rows with one key. Does not: write dead letters or commit.
//! Invariants: a row is refused only when it was offered alone, after all rows before it.
//! Limits: one refused row costs at most two statements for each halving of its batch.

use std::borrow::Cow;
use std::collections::HashSet;
use std::hash::{Hash, Hasher};

use crate::database::{Database, Table, Trouble};
use crate::limits::REASON_BYTES_MAX;
use crate::map::Mapping;
use crate::message::Message;
use crate::value::{Row, Value};

/// What became of a message.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Fate {
    /// It is a row, or was replaced by a later one with its key.
    Row,
    /// A condition left it out.
    LeftOut,
    /// A lost site has written it under another position.
    Repeated,
    /// It does not fit, for this reason.
    Dead(String),
}

impl Fate {
    fn dead(reason: &str) -> Fate {
        let mut reason = reason.replace('\0', "\u{fffd}");
        while reason.len() > REASON_BYTES_MAX {
            reason.pop();
        }
        Fate::Dead(reason)
    }

    pub(super) fn reason(&self) -> Option<&str> {
        match self {
            Fate::Dead(reason) => Some(reason),
            Fate::Row | Fate::LeftOut | Fate::Repeated => None,
        }
    }

    /// The number of dead letters in a row after one more message.
    pub(super) fn lengthen(run: usize, fate: &Fate) -> usize {
        match fate {
            Fate::Row => 0,
            Fate::LeftOut | Fate::Repeated => run,
            Fate::Dead(_) => run + 1,
        }
    }
}

/// Writes what fits, and gives the fate of each message. After `refusals_max` refusals in a row it gives up, and the fates end with
/// the last of them.
pub(super) async fn write(
    database: &mut impl Database,
    table: &Table,
    mapping: &Mapping,
    messages: &[&Message],
    refusals_max: usize,
) -> Result<Vec<Fate>, Trouble> {
    let (mut rows, mut places) = (Vec::with_capacity(messages.len()), Vec::with_capacity(messages.len()));
    let mut fates = Vec::with_capacity(messages.len());
    for (place, message) in messages.iter().enumerate() {
        fates.push(match mapping.row(message, database.kinds()) {
            Ok(Some(row)) => match empty_key(table, &row) {
                Some(column) => {
                    Fate::dead(&format!("the column {column} is part of the key, and has no value"))
                }
                None => {
                    rows.push(row);
                    places.push(place);
                    Fate::Row
                }
            },
            Ok(None) => Fate::LeftOut,
            Err(unfit) => Fate::dead(&unfit.to_string()),
        });
    }
    // The front of the batch is on top.
    let mut parts = vec![(rows.as_slice(), places.as_slice())];
    let mut refusals = 0;
    while let Some((rows, places)) = parts.pop().filter(|(rows, _)| !rows.is_empty()) {
        match (database.write_rows(&newest(rows, &table.key)).await, places) {
            (Ok(()), _) => refusals = 0,
            (Err(Trouble::Unfit(reason)), [place]) => {
                fates.splice(place..=place, [Fate::dead(&reason)]);
                refusals += 1;
                if refusals >= refusals_max {
                    fates.truncate(place + 1);
                    break;
                }
            }
            (Err(Trouble::Unfit(_)), _) => {
                let (rows, places) = (rows.split_at(rows.len() / 2), places.split_at(rows.len() / 2));
                parts.extend([(rows.1, places.1), (rows.0, places.0)]);
            }
            (Err(trouble @ (Trouble::Passing(_) | Trouble::Lasting(_))), _) => return Err(trouble),
        }
    }
    Ok(fates)
}

/// A key column without a value. In SQL null equals nothing, so such a row would never be replaced.
fn empty_key<'a>(table: &'a Table, row: &Row) -> Option<&'a str> {
    let column = table.key.iter().find(|column| row.get(**column) == Some(&Value::Null))?;
    table.columns.get(*column).map(|(name, _)| name.as_str())
}

/// The last row of each key, in order.
fn newest<'a>(rows: &'a [Row], key: &[usize]) -> Cow<'a, [Row]> {
    if key.is_empty() {
        return Cow::Borrowed(rows);
    }
    let mut seen = HashSet::with_capacity(rows.len());
    let last: Vec<&Row> = rows.iter().rev().filter(|row| seen.insert(Key { row, columns: key })).collect();
    if last.len() == rows.len() { Cow::Borrowed(rows) } else { last.into_iter().rev().cloned().collect() }
}

/// The key of a row. A database may find keys equal that differ here; it then refuses them together, and halving parts them.
struct Key<'a> {
    row: &'a Row,
    columns: &'a [usize],
}

impl Key<'_> {
    fn values(&self) -> impl Iterator<Item = &Value> {
        self.columns.iter().filter_map(|column| self.row.get(*column))
    }
}

impl PartialEq for Key<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.values().eq(other.values())
    }
}

// No value is NaN.
impl Eq for Key<'_> {}

impl Hash for Key<'_> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        for value in self.values() {
            match value {
                Value::Null => {}
                Value::Boolean(value) => value.hash(state),
                Value::Integer(value) => value.hash(state),
                // Adding zero gives the two zeros, which are equal, the same bits.
                Value::Float(value) => (value + 0.0).to_bits().hash(state),
                Value::Decimal { digits, scale } => (digits, scale).hash(state),
                Value::Text(value) | Value::Json(value) => value.hash(state),
                Value::Bytes(value) => value.hash(state),
                Value::Time(value) => value.hash(state),
                Value::Uuid(value) => value.hash(state),
            }
        }
    }
}
