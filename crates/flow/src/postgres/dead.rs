//! A flow's rows in the table of dead letters.
//!
//! Owns: how a message is stored there. Properties are a JSON array of pairs, and times are cut to microseconds.
//! Invariants: any message can be stored and read back. If the database's encoding is not Unicode, all text is stored as ASCII:
//! `ä` is `#e4;` in a topic, where `#` cannot otherwise occur, `\u00e4` in the properties, and `\u{e4}` in the reason.
//! Limits: `DEAD_CHUNK_BYTES`.

use std::time::SystemTime;

use bytes::Bytes;
use quorate_codec::{QoS, Text, TopicName};
use tokio_postgres::types::Type;

use super::backend::Backend;
use super::encode::{self, Column, Format};
use super::fault::Fault;
use super::limits::DEAD_CHUNK_BYTES;
use super::rows;
use super::schema::qualified;
use crate::database::{DEAD_TABLE, DeadLetter, StoredLetter};
use crate::message::Message;
use crate::position::Position;
use crate::value::{Row, Value};

/// The columns that [`DeadLetters::row`] fills.
const FILLED: [(&str, Format); 11] = [
    ("flow", Format::Text),
    ("history", Format::Text),
    ("log_index", Format::Int8),
    ("log_offset", Format::Int8),
    ("topic", Format::Text),
    ("qos", Format::Int2),
    ("retain", Format::Bool),
    ("properties", Format::Json),
    ("payload", Format::Bytea),
    ("received", Format::Timestamptz),
    ("reason", Format::Text),
];

pub(super) struct DeadLetters {
    /// Quoted.
    table: String,
    flow: String,
    holds_unicode: bool,
}

impl DeadLetters {
    pub fn new(backend: &Backend, schema: &str, flow: &str) -> DeadLetters {
        let holds_unicode = backend.server.holds_unicode;
        DeadLetters { table: qualified(Some(schema), DEAD_TABLE), flow: flow.to_owned(), holds_unicode }
    }

    pub async fn write(&self, backend: &mut Backend, letters: &[DeadLetter]) -> Result<(), Fault> {
        if letters.is_empty() {
            return Ok(());
        }
        let columns = FILLED.map(|(name, format)| Column { name: name.to_owned(), format, cast: None });
        let insert = rows::insert(&self.table, &columns);
        let entered = backend.enter().await?;
        let mut rest = letters;
        while !rest.is_empty() {
            let mut bytes = 0;
            let fitting = rest.iter().take_while(|letter| {
                bytes += size(letter);
                bytes <= DEAD_CHUNK_BYTES
            });
            let (chunk, later) = rest.split_at(fitting.count().max(1));
            let chunk: Vec<_> = chunk.iter().map(|letter| self.row(letter)).collect();
            rows::execute(backend, &insert, &encode::arrays(&columns, &chunk).map_err(Fault::lasting)?)
                .await?;
            rest = later;
        }
        backend.leave(entered).await
    }

    pub async fn read(
        &self,
        backend: &mut Backend,
        after: i64,
        most: usize,
    ) -> Result<Vec<StoredLetter>, Fault> {
        let query = format!(
            "SELECT id, at, history, log_index, log_offset, topic, qos, retain, properties::text AS properties, \
             payload, received, reason FROM {} WHERE flow = $1 AND id > $2 ORDER BY id LIMIT $3",
            self.table
        );
        let most = i64::try_from(most).unwrap_or(i64::MAX);
        let entered = backend.enter().await?;
        let parameters = [(&self.flow as _, Type::TEXT), (&after as _, Type::INT8), (&most as _, Type::INT8)];
        let rows = backend.client().query_typed(&query, &parameters).await?;
        backend.leave(entered).await?;
        let read = |row: &tokio_postgres::Row| {
            let id = row.try_get("id")?;
            let damaged = || {
                format!("the row of {} with id {id} is not a valid message; correct or delete it", self.table)
            };
            stored(id, row).ok_or_else(|| Fault::lasting(damaged()))
        };
        rows.iter().map(read).collect()
    }

    pub async fn delete(&self, backend: &mut Backend, ids: &[i64]) -> Result<u64, Fault> {
        let delete = format!("DELETE FROM {} WHERE flow = $1 AND id = ANY ($2)", self.table);
        let entered = backend.enter().await?;
        let parameters = [(&self.flow as _, Type::TEXT), (&ids as _, Type::INT8_ARRAY)];
        let deleted = backend.client().execute_typed(&delete, &parameters).await?;
        backend.leave(entered).await?;
        Ok(deleted)
    }

    pub async fn count(&self, backend: &mut Backend) -> Result<u64, Fault> {
        let query = format!("SELECT count(*) FROM {} WHERE flow = $1", self.table);
        let entered = backend.enter().await?;
        let row = backend.client().query_typed_one(&query, &[(&self.flow, Type::TEXT)]).await?;
        backend.leave(entered).await?;
        Ok(row.try_get::<_, i64>(0)?.unsigned_abs())
    }

    fn row(&self, letter: &DeadLetter) -> Row {
        let message = &letter.message;
        let pairs = message.properties.iter().map(|(name, value)| vec![name.as_str(), value.as_str()]);
        let properties = pairs.collect::<serde_json::Value>().to_string();
        let json_escape =
            |c: char| c.encode_utf16(&mut [0; 2]).iter().map(|unit| format!("\\u{unit:04x}")).collect();
        let index = message.position.and_then(|position| i64::try_from(position.index).ok());
        vec![
            Value::Text(self.flow.clone()),
            Value::Text(letter.history.to_string()),
            index.map_or(Value::Null, Value::Integer),
            message.position.map_or(Value::Null, |position| Value::Integer(position.offset.into())),
            Value::Text(self.storable(message.topic.as_str(), |c| format!("#{:x};", u32::from(c)))),
            Value::Integer(message.qos as i64),
            Value::Boolean(message.retain),
            Value::Json(self.storable(&properties, json_escape)),
            Value::Bytes(message.payload.clone()),
            Value::Time(message.received),
            Value::Text(self.storable(&letter.reason, |c| c.escape_unicode().to_string())),
        ]
    }

    /// Escapes the characters that the database may refuse.
    fn storable(&self, text: &str, escape: impl Fn(char) -> String) -> String {
        let mut out = String::with_capacity(text.len());
        for character in text.chars() {
            if character != '\0' && (self.holds_unicode || character.is_ascii()) {
                out.push(character);
            } else {
                out.push_str(&escape(character));
            }
        }
        out
    }
}

fn size(letter: &DeadLetter) -> usize {
    let message = &letter.message;
    let properties: usize = message.properties.iter().map(|(name, value)| name.len() + value.len()).sum();
    message.topic.as_str().len() + properties + message.payload.len() + letter.reason.len()
}

fn stored(id: i64, row: &tokio_postgres::Row) -> Option<StoredLetter> {
    let text = |name: &str| row.try_get::<_, &str>(name).ok();
    let number = |name: &str| row.try_get::<_, Option<i64>>(name).ok();
    let time = |name: &str| row.try_get::<_, SystemTime>(name).ok()?.try_into().ok();
    let position = match number("log_index")?.zip(number("log_offset")?) {
        Some((index, offset)) => {
            Some(Position { index: index.try_into().ok()?, offset: offset.try_into().ok()? })
        }
        None => None,
    };
    let pairs: Vec<(String, String)> = serde_json::from_str(text("properties")?).ok()?;
    let pairs = pairs.iter().map(|(name, value)| Text::parse(name).ok().zip(Text::parse(value).ok()));
    let message = Message {
        position,
        topic: topic(text("topic")?)?,
        qos: QoS::from_value(row.try_get::<_, i16>("qos").ok()?.try_into().ok()?)?,
        retain: row.try_get("retain").ok()?,
        properties: pairs.collect::<Option<_>>()?,
        payload: Bytes::copy_from_slice(row.try_get("payload").ok()?),
        more: None,
        received: time("received")?,
        origin: None,
    };
    let letter =
        DeadLetter { history: text("history")?.parse().ok()?, message, reason: text("reason")?.to_owned() };
    Some(StoredLetter { id, at: time("at")?, letter })
}

fn topic(stored: &str) -> Option<TopicName> {
    let mut pieces = stored.split('#');
    let mut topic = pieces.next()?.to_owned();
    for piece in pieces {
        let (code, rest) = piece.split_once(';')?;
        topic.push(char::from_u32(u32::from_str_radix(code, 16).ok()?)?);
        topic.push_str(rest);
    }
    TopicName::new(Text::parse(&topic).ok()?).ok()
}
