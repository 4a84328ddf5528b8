//! What a partition knows of a flow: the terms of its session, how far it has come, and its worker's note.
//!
//! Owns: these, and their bytes. Does not: read a definition or change a session; see `partition::flow`.
//! Invariants: topics are covered only while the flow awaits retained messages.
//! Limits: `FLOW_COVERED_TOPICS_MAX`. See: docs/decisions/0058-flow-sessions.md.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{BufMut, Bytes, BytesMut};
use quorate_codec::{QoS, Text, TopicFilter};

use crate::ids::{LogIndex, MessagePosition};
use crate::limits::FLOW_COVERED_TOPICS_MAX;
use crate::resource::Mark;
use crate::wire::{DecodeError, Reader, put_count, put_text};

/// What the client identifier of a flow's session begins with. The flow's name follows.
pub const CLIENT_ID_PREFIX: &str = "flow/";

/// What follows the name in the client identifier of the session that keeps a bridge's dead letters.
pub const DEAD_LETTERS_SUFFIX: &str = "/dead";

/// The session that a flow is to have.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FlowSession {
    /// Its client identifier.
    pub client_id: Text,
    /// `None` ends it.
    pub terms: Option<FlowTerms>,
}

/// What a flow's definition asks of its session.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct FlowTerms {
    /// Its subscriptions.
    pub filters: Vec<TopicFilter>,
    /// A new subscription also gets the retained messages.
    pub retained: bool,
    /// The bound of its queue.
    pub backlog: FlowBacklog,
    /// How its messages are queued and sent.
    pub kind: FlowKind,
}

/// Where a flow's messages go, as far as its session depends on that.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum FlowKind {
    /// Into a table: every message, however late, with QoS 1.
    #[default]
    Table,
    /// To another system: messages keep their expiry, and those that the flow has published itself are left out.
    Bridge {
        /// Messages of QoS 2 keep that QoS.
        exactly_once: bool,
    },
    /// As a bridge with QoS 2, but its messages are the events of resources.
    Publisher,
}

/// How many messages may be queued or in flight for a flow, and what happens then.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct FlowBacklog {
    /// `None` for as many as any session may have.
    pub messages_max: Option<u64>,
    /// The oldest messages make room. Otherwise publishers are refused.
    pub drops: bool,
}

/// The part of a session that makes it a flow's.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(crate) struct Flow {
    pub(crate) backlog: FlowBacklog,
    pub(crate) kind: FlowKind,
    /// The last message that a worker has acknowledged. A database that has less has lost commits.
    pub(crate) acknowledged: MessagePosition,
    /// Some subscription has yet to get its retained messages.
    pub(crate) awaits_retained: bool,
    /// Topics whose retained message the flow must not get: it has that one, or a newer one.
    covered: BTreeSet<Box<str>>,
    /// Those of them that the checkpoint lacks.
    unsaved: Vec<Box<str>>,
    /// What a worker has left for the next one. It has a record of its own, which an acknowledgement does not rewrite.
    pub(crate) note: Text,
    /// The checkpoint has another note.
    pub(crate) note_is_unsaved: bool,
    /// Of a publisher: the resources that have had an event. Each has a record of its own.
    pub(crate) resources: BTreeMap<u64, Mark>,
    /// Those of them that have changed since the checkpoint.
    pub(crate) unsaved_resources: BTreeSet<u64>,
}

impl Flow {
    /// Notes that the flow gets a message on this topic. Returns whether it is the first since it awaits retained ones.
    pub(crate) fn cover(&mut self, topic: &str) -> bool {
        if !self.awaits_retained || self.covered.contains(topic) {
            return false;
        }
        if self.covered.len() < FLOW_COVERED_TOPICS_MAX {
            self.covered.insert(topic.into());
            self.unsaved.push(topic.into());
        }
        true
    }

    pub(crate) fn covered(&self) -> impl Iterator<Item = &str> {
        self.covered.iter().map(|topic| &**topic)
    }

    pub(crate) fn restore_covered(&mut self, topic: &str) {
        self.covered.insert(topic.into());
    }

    pub(crate) fn take_unsaved(&mut self) -> Vec<Box<str>> {
        std::mem::take(&mut self.unsaved)
    }

    pub(crate) fn change_mark(&mut self, resource: u64) -> &mut Mark {
        self.unsaved_resources.insert(resource);
        self.resources.entry(resource).or_default()
    }

    /// Stops awaiting retained messages. Returns the topics that were covered.
    pub(crate) fn stop_awaiting(&mut self) -> BTreeSet<Box<str>> {
        (self.awaits_retained, self.unsaved) = (false, Vec::new());
        std::mem::take(&mut self.covered)
    }

    /// Content of its checkpoint record. Each covered topic has a record of its own.
    pub(crate) fn record(&self) -> Vec<u8> {
        let mut out = BytesMut::new();
        self.backlog.encode(&mut out);
        put_position(&mut out, self.acknowledged);
        out.put_u8(u8::from(self.awaits_retained));
        self.kind.encode(&mut out);
        out.into()
    }

    /// Content of the record of its note; `None` while that is empty.
    pub(crate) fn note_record(&self) -> Option<Vec<u8>> {
        (!self.note.is_empty()).then(|| self.note.as_bytes().to_vec())
    }

    pub(crate) fn of_record(content: &Bytes) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(content);
        let (backlog, acknowledged) = (FlowBacklog::read(&mut reader)?, position(&mut reader)?);
        let (awaits_retained, kind) = (reader.flag()?, FlowKind::read(&mut reader)?);
        let flow = Self { backlog, kind, acknowledged, awaits_retained, ..Self::default() };
        reader.done().map(|()| flow)
    }
}

impl FlowSession {
    pub(crate) fn encode(&self, out: &mut BytesMut) {
        put_text(out, self.client_id.as_str());
        out.put_u8(u8::from(self.terms.is_some()));
        let Some(FlowTerms { filters, retained, backlog, kind }) = &self.terms else { return };
        put_count(out, filters.len());
        filters.iter().for_each(|filter| put_text(out, filter.as_str()));
        out.put_u8(u8::from(*retained));
        backlog.encode(out);
        kind.encode(out);
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let client_id = reader.text()?;
        if !reader.flag()? {
            return Ok(Self { client_id, terms: None });
        }
        let filters = (0..reader.length()?).map(|_| reader.topic_filter()).collect::<Result<_, _>>()?;
        let (retained, backlog) = (reader.flag()?, FlowBacklog::read(reader)?);
        let terms = FlowTerms { filters, retained, backlog, kind: FlowKind::read(reader)? };
        Ok(Self { client_id, terms: Some(terms) })
    }
}

impl FlowKind {
    /// The highest QoS with which a worker gets messages.
    pub(crate) fn qos(self) -> QoS {
        match self {
            Self::Table | Self::Bridge { exactly_once: false } => QoS::AtLeastOnce,
            Self::Bridge { exactly_once: true } | Self::Publisher => QoS::ExactlyOnce,
        }
    }

    pub(crate) fn is_bridge(self) -> bool {
        self != Self::Table
    }

    fn encode(self, out: &mut BytesMut) {
        out.put_u8(match self {
            Self::Table => 0,
            Self::Bridge { exactly_once: false } => 1,
            Self::Bridge { exactly_once: true } => 2,
            Self::Publisher => 3,
        });
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let at = reader.at();
        match reader.u8()? {
            0 => Ok(Self::Table),
            1 => Ok(Self::Bridge { exactly_once: false }),
            2 => Ok(Self::Bridge { exactly_once: true }),
            3 => Ok(Self::Publisher),
            tag => Err(DecodeError::Tag { tag, at }),
        }
    }
}

impl FlowBacklog {
    fn encode(self, out: &mut BytesMut) {
        out.put_u64_le(self.messages_max.unwrap_or(0));
        out.put_u8(u8::from(self.drops));
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self { messages_max: Some(reader.u64()?).filter(|most| *most > 0), drops: reader.flag()? })
    }
}

pub(crate) fn put_position(out: &mut BytesMut, position: MessagePosition) {
    out.put_u64_le(position.index.0);
    out.put_u32_le(position.offset);
}

pub(crate) fn position(reader: &mut Reader<'_>) -> Result<MessagePosition, DecodeError> {
    Ok(MessagePosition { index: LogIndex(reader.u64()?), offset: reader.u32()? })
}
