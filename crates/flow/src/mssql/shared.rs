//! The rows of the two tables that all flows share: positions and dead letters.
//!
//! Owns: their conversion from and to the columns that `sql` declares. Does not: begin or end transactions.
//! Invariants: a dead letter reads back as it was written, but for `received`, which is cut to 100 ns.

use quorate_codec::{QoS, Text, TopicName};
use tiberius::ColumnData;

use super::failure::Task;
use super::link::{Cells, Link, Record, text};
use super::sql::Names;
use super::time;
use crate::database::{DeadLetter, Progress, StoredLetter, Trouble};
use crate::message::Message;
use crate::position::Position;
use crate::value::{Row, Value};

/// The flow's rows in the table of positions.
pub async fn progress(link: &mut Link, names: &Names, flow: &str) -> Result<Vec<Progress>, Trouble> {
    let read = |mut record: Record| {
        Some(Progress {
            history: record.text()?.parse().ok()?,
            partition: record.number()?,
            epoch: record.number()?,
            position: Position { index: record.number()?, offset: record.number()? },
            messages: record.number()?,
            origins: record.text()?.parse().ok()?,
        })
    };
    let records = link.request(Task::Other, &names.progress(), vec![text(flow)]).await?;
    records.into_iter().map(read).collect::<Option<_>>().ok_or_else(|| damaged(link, &names.position))
}

/// The parameters of [`Names::add_progress`].
pub fn progress_cells<'a>(flow: &'a str, progress: &Progress) -> Result<Cells<'a>, Trouble> {
    let Progress { history, partition, epoch, position, messages, ref origins } = *progress;
    let numbers = [partition.into(), epoch, position.index, position.offset.into(), messages];
    let names = [Ok(text(flow)), Ok(text(history.to_string()))];
    names.into_iter().chain(numbers.map(number)).chain([Ok(text(origins.to_string()))]).collect()
}

/// A number as a parameter.
pub fn number(value: u64) -> Result<ColumnData<'static>, Trouble> {
    Ok(ColumnData::I64(Some(bigint(value)?)))
}

/// A dead letter as a row of the columns that the flow fills.
pub fn letter_row(flow: &str, letter: &DeadLetter) -> Result<Row, Trouble> {
    let message = &letter.message;
    let (index, offset) = match message.position {
        Some(position) => (Value::Integer(bigint(position.index)?), Value::Integer(position.offset.into())),
        None => (Value::Null, Value::Null),
    };
    let pairs = message.properties.iter().map(|(name, value)| vec![name.as_str(), value.as_str()]);
    Ok(vec![
        Value::Text(flow.to_owned()),
        Value::Text(letter.history.to_string()),
        index,
        offset,
        Value::Text(message.topic.as_str().to_owned()),
        Value::Integer(message.qos as i64),
        Value::Boolean(message.retain),
        Value::Text(pairs.collect::<serde_json::Value>().to_string()),
        Value::Bytes(message.payload.clone()),
        Value::Time(time::not_before_year_1(message.received)),
        Value::Text(letter.reason.clone()),
    ])
}

/// Up to `most` of the flow's dead letters with an id above `after`.
pub async fn letters(
    link: &mut Link,
    names: &Names,
    flow: &str,
    after: i64,
    most: usize,
) -> Result<Vec<StoredLetter>, Trouble> {
    let sql = names.read_dead(i32::try_from(most).unwrap_or(i32::MAX));
    let records = link.request(Task::Other, &sql, vec![text(flow), ColumnData::I64(Some(after))]).await?;
    records.into_iter().map(letter).collect::<Option<_>>().ok_or_else(|| damaged(link, &names.dead))
}

fn letter(mut record: Record) -> Option<StoredLetter> {
    let (id, at, history) = (record.number()?, time::instant(&record.cell()?)?, record.text()?.parse().ok()?);
    let message = Message {
        position: record.number().zip(record.number()).map(|(index, offset)| Position { index, offset }),
        topic: TopicName::new(Text::try_from(record.text()?).ok()?).ok()?,
        qos: QoS::from_value(record.number()?)?,
        retain: record.flag()?,
        properties: properties(&record.text()?)?,
        payload: record.bytes()?.into(),
        more: None,
        received: time::instant(&record.cell()?)?,
        origin: None,
    };
    Some(StoredLetter { id, at, letter: DeadLetter { history, message, reason: record.text()? } })
}

fn properties(json: &str) -> Option<Vec<(Text, Text)>> {
    let pairs: Vec<(String, String)> = serde_json::from_str(json).ok()?;
    pairs.into_iter().map(|(name, value)| Text::try_from(name).ok().zip(Text::try_from(value).ok())).collect()
}

fn bigint(value: u64) -> Result<i64, Trouble> {
    i64::try_from(value).map_err(|_| Trouble::Lasting(format!("{value} is too large for a flow's position")))
}

fn damaged(link: &Link, table: &str) -> Trouble {
    Trouble::Lasting(link.says(&format!("{table} has a row that no flow has written; correct or delete it")))
}
