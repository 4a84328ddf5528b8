//! The definition of a flow: what the document `[flow.NAME]` may say, and what that means.
//!
//! Owns: reading the document, which arrives as JSON of the same shape as the TOML. Does not: look up secrets, see the table, or use
//! a clock or any input and output.
//! Invariants: every problem is reported at once, with its path. No problem quotes a value. Limits: see [`limits`].
//! See: docs/operations/flow-reference.md.

pub mod amqp;
pub mod archive;
mod bridge;
mod columns;
mod conditions;
mod endpoint;
mod fields;
pub mod limits;
pub mod mqtt;
mod once;
pub mod profile;
pub mod publisher;
pub mod rule;
mod table;
mod target;
#[cfg(test)]
mod tests;
pub mod webhook;

use std::num::NonZeroU64;

use quorate_codec::TopicFilter;
use serde_json::Value;

use crate::definition::archive::Archive;
pub use crate::definition::bridge::Bridge;
pub use crate::definition::endpoint::{Endpoint, Scheme, TlsFiles};
pub use crate::definition::fields::Problem;
use crate::definition::fields::{Fields, Read, filter_of, flag, list, problem, text, word};
use crate::definition::limits::{FLOW_NAME_BYTES_MAX, FLOW_TOPICS_MAX};
use crate::definition::mqtt::MqttBridge;
pub use crate::definition::once::{Identifier, Once};
use crate::definition::publisher::Publisher;
pub use crate::definition::table::TableFlow;
pub use crate::definition::target::{Engine, Target};
pub use crate::secret::Secret;

const FROM_EXAMPLE: &str = r#"{ topics = ["plant/+/temp"] }"#;

/// A flow, as its definition describes it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Flow {
    /// Its name.
    pub name: String,
    /// What it subscribes to, without a shared filter. Empty only for a publisher, and for a bridge that sends nothing.
    pub topics: Vec<TopicFilter>,
    /// Whether it also takes what is retained when it begins.
    pub retained: bool,
    /// What it does with messages.
    pub work: Work,
    /// Where it stores each message first.
    pub archive: Option<Archive>,
    /// The bound on waiting messages.
    pub backlog: Backlog,
    /// Whether messages wait instead of being written.
    pub paused: bool,
    /// Whether it takes no new messages, because it is about to be removed.
    pub ending: bool,
    /// The user whose processes work it; `None` if the nodes do.
    pub worker: Option<String>,
}

/// What a flow does with messages.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Work {
    /// It writes them into a table.
    Table(Box<TableFlow>),
    /// It carries them to or from another system.
    Bridge(Box<Bridge>),
    /// It only archives them.
    Archive,
}

/// How many messages may wait for a flow, and what happens then.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Backlog {
    /// `None` for as many as the cluster allows a session. Never `None` with [`Full::Drop`].
    pub messages: Option<NonZeroU64>,
    /// What happens at the bound.
    pub full: Full,
}

/// What happens when a backlog is full.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum Full {
    /// Publishers are refused, and nothing is lost.
    #[default]
    Refuse,
    /// Waiting messages are dropped and counted.
    Drop,
    /// Messages wait for the table in the archive. If that is away too, publishers are refused.
    Archive,
}

impl Flow {
    /// Reads the document of the flow with this name.
    ///
    /// # Errors
    /// Everything that is wrong with the name and the document; at least one problem.
    pub fn read(name: &str, document: &Value) -> Result<Flow, Vec<Problem>> {
        let mut fields = Fields::of(document, "the keys `from`, `to` and `columns`");
        fields.note(&[], check_name(name).err().unwrap_or_default());
        let has = |path| document.pointer(path).is_some();
        let bridge = |(topics, bridge)| (topics, Work::Bridge(Box::new(bridge)));
        let is_mqtt = has("/remote") || has("/topics") && !has("/from");
        let read = if has("/publisher") {
            mqtt::read_publisher(name, document, &mut fields)
                .map(|mqtt| bridge((Vec::new(), Bridge::Mqtt(mqtt))))
        } else if is_mqtt {
            mqtt::read(&mut fields).map(|mqtt| bridge((mqtt.outbound_filters(), Bridge::Mqtt(mqtt))))
        } else if has("/from/amqp") {
            amqp::source(&mut fields).map(|source| bridge((Vec::new(), Bridge::AmqpIn(source))))
        } else if has("/to/mqtt") || has("/from/mqtt") {
            let mend = format!("write `remote = {}` and `topics`", mqtt::REMOTE_EXAMPLE);
            return Err(problem("a bridge to a broker has neither `from` nor `to`", mend));
        } else {
            let topics = fields.required("from", FROM_EXAMPLE, from);
            if has("/to/amqp") {
                topics.zip(fields.required("to", "", amqp::target).map(Bridge::AmqpOut)).map(bridge)
            } else if has("/to/http") {
                topics.zip(fields.required("to", "", webhook::read).map(Bridge::Webhook)).map(bridge)
            } else if has("/archive") && !has("/to") && !has("/columns") {
                topics.map(|topics| (topics, Work::Archive))
            } else if document.get("to").is_some_and(Value::is_string) || has("/to/archive") {
                let mend = r#"name a database or a remote in it; for an archive alone, write `archive = "s3://…"` instead"#;
                let mut problems = problem("expected a table with a target", mend);
                problems.iter_mut().for_each(|problem| problem.path.push("to".to_owned()));
                return Err(problems);
            } else {
                let table = table::read(name, document, topics.as_deref(), &mut fields);
                topics.zip(table.map(|table| Work::Table(Box::new(table))))
            }
        };
        let retained = fields.optional("retained", flag).unwrap_or(is_mqtt);
        let backlog = fields.optional("backlog", backlog).unwrap_or_default();
        let archive = fields.optional("archive", archive::read);
        let is_no_table = matches!(read, Some((_, Work::Bridge(_) | Work::Archive)));
        if backlog.full == Full::Archive && (is_no_table || !has("/archive")) {
            let what = "only a flow into a table that has an `archive` can wait there";
            fields.note(&["backlog", "full"], problem(what, "add that key, or write \"refuse\""));
        }
        if let Some((_, Work::Table(table))) = read.as_ref().filter(|_| archive.is_some() || !has("/archive"))
        {
            fields.note(&["to", "keep"], table.check_keep(archive.as_ref()));
        }
        let paused = fields.optional("paused", flag).unwrap_or_default();
        let ending = fields.optional("ending", flag).unwrap_or_default();
        let worker = fields.optional("worker", text).map(str::to_owned);
        let name = name.to_owned();
        fields.finish(read.map(|(topics, work)| Flow {
            name,
            topics,
            retained,
            work,
            archive,
            backlog,
            paused,
            ending,
            worker,
        }))
    }

    /// Its bridge, if it is one.
    pub fn bridge(&self) -> Option<&Bridge> {
        match &self.work {
            Work::Bridge(bridge) => Some(bridge),
            Work::Table(_) | Work::Archive => None,
        }
    }

    /// Its remote and what else it has as a publisher, if it is one.
    pub fn publisher(&self) -> Option<(&MqttBridge, &Publisher)> {
        let Bridge::Mqtt(mqtt) = self.bridge()? else { return None };
        Some((mqtt, mqtt.publisher.as_ref()?))
    }

    /// The part that writes a table, if it writes one.
    pub fn into_table(self) -> Option<TableFlow> {
        match self.work {
            Work::Table(table) => Some(*table),
            Work::Bridge(_) | Work::Archive => None,
        }
    }
}

/// The name becomes part of a client identifier, of topics and of URLs.
fn check_name(name: &str) -> Read<()> {
    let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
    if is_plain && name.starts_with(char::is_alphanumeric) && name.len() <= FLOW_NAME_BYTES_MAX {
        return Ok(());
    }
    let mend = format!(
        "use up to {FLOW_NAME_BYTES_MAX} letters, digits, `-`, `_` and `.`, beginning with a letter or digit"
    );
    Err(problem("the flow's name is not valid", mend))
}

fn from(value: &Value) -> Read<Vec<TopicFilter>> {
    let mut fields = Fields::of(value, FROM_EXAMPLE);
    let topics = fields.required("topics", r#"["plant/+/temp"]"#, |value| {
        list(value, FLOW_TOPICS_MAX, |value| filter_of(text(value)?))
    });
    if topics.as_ref().is_some_and(Vec::is_empty) {
        fields.note(&["topics"], problem("the array is empty", "add a topic filter"));
    }
    fields.finish(topics)
}

fn backlog(value: &Value) -> Read<Backlog> {
    let count = |value: &Value| {
        let count = value.as_u64().and_then(NonZeroU64::new);
        count.ok_or_else(|| problem("expected a whole number of at least 1", "write it without quotes"))
    };
    let mut fields = Fields::of(value, r#"{ messages = 1_000_000, full = "refuse" }"#);
    let messages = fields.optional("messages", count);
    let full = fields
        .optional("full", word(&[("refuse", Full::Refuse), ("drop", Full::Drop), ("archive", Full::Archive)]))
        .unwrap_or_default();
    if full == Full::Drop && !fields.has("messages") {
        fields.note(&["full"], problem("dropping needs a bound", "add `messages`"));
    }
    fields.finish(Some(Backlog { messages, full }))
}
