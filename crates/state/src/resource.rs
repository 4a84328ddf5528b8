//! What a publisher's session remembers of a resource, so that its events leave in the order in which they happened.
//!
//! Owns: the judgement of a new event and of a worker's claim, and their bytes. Does not: queue; see `partition::resource`.
//! Invariants: an event that happened before the newest one is never queued; no message is cleared after a later one of its resource.
//! Limits: `EVENT_IDS_MAX`. See: docs/decisions/0062-publisher.md.

use bytes::{BufMut, Bytes, BytesMut};
use quorate_codec::Text;

use crate::flow::{position, put_position};
use crate::ids::MessagePosition;
use crate::limits::EVENT_IDS_MAX;
use crate::wire::{DecodeError, Reader, put_count, put_text};

/// An event of a resource, for one publisher. Its messages follow it in the command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ResourceEvent {
    /// The client identifier of the publisher's session.
    pub client_id: Text,
    /// The resource.
    pub resource: u64,
    /// When it happened, in milliseconds since 1970.
    pub at_ms: u64,
    /// A hash of its id; `None` if it has none.
    pub id: Option<u64>,
    /// It is queued even if it seems older than the newest one.
    pub is_forced: bool,
    /// The resource's earlier messages need not be sent, if they allow that.
    pub replaces: bool,
}

/// What became of an event.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum EventOutcome {
    /// Its messages are in the queue.
    Queued,
    /// It was taken before.
    Repeated,
    /// A later event of its resource was taken before it.
    Outdated,
}

/// A worker's wish to send a message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MessageClaim {
    /// The message's resource.
    pub resource: u64,
    /// Its position.
    pub position: MessagePosition,
    /// A later event may replace it.
    pub is_replaceable: bool,
}

/// The answer to a claim.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// Send it, and never give it up.
    Newest,
    /// Send it. A later event waits behind it.
    Followed,
    /// Do not send it: it was replaced, or a later message may have left already.
    Passed,
}

/// How far a resource has come.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(crate) struct Mark {
    /// When its newest event happened.
    at_ms: u64,
    /// The ids of the events of that moment, the newest last. 0 stands for none.
    ids: Vec<u64>,
    /// The first message of the newest event.
    newest: MessagePosition,
    /// Replaceable messages before this one are not sent.
    replaced_before: MessagePosition,
    /// The last message that was cleared for sending.
    cleared: MessagePosition,
}

impl Mark {
    pub(crate) fn judge(&self, event: &ResourceEvent) -> EventOutcome {
        // Times may be as coarse as seconds, so a late copy can tie with the events that followed it.
        let is_known =
            |id| self.ids.last() == Some(&id) || event.at_ms == self.at_ms && self.ids.contains(&id);
        if event.id.is_some_and(is_known) {
            EventOutcome::Repeated
        } else if event.at_ms < self.at_ms && !event.is_forced {
            EventOutcome::Outdated
        } else {
            EventOutcome::Queued
        }
    }

    /// The event was queued, with its first message at this position.
    pub(crate) fn note(&mut self, event: &ResourceEvent, first: MessagePosition) {
        if event.at_ms > self.at_ms {
            (self.at_ms, self.ids) = (event.at_ms, Vec::new());
        }
        self.ids.drain(..(self.ids.len() + 1).saturating_sub(EVENT_IDS_MAX));
        self.ids.push(event.id.unwrap_or(0));
        self.newest = first;
        if event.replaces {
            self.replaced_before = first;
        }
    }

    pub(crate) fn claim(&mut self, claim: MessageClaim) -> Verdict {
        if claim.position < self.cleared || claim.is_replaceable && claim.position < self.replaced_before {
            return Verdict::Passed;
        }
        self.cleared = claim.position;
        if claim.position < self.newest { Verdict::Followed } else { Verdict::Newest }
    }

    pub(crate) fn record(&self) -> Vec<u8> {
        let mut out = BytesMut::new();
        out.put_u64_le(self.at_ms);
        put_count(&mut out, self.ids.len());
        self.ids.iter().for_each(|id| out.put_u64_le(*id));
        for position in [self.newest, self.replaced_before, self.cleared] {
            put_position(&mut out, position);
        }
        out.into()
    }

    pub(crate) fn of_record(content: &Bytes) -> Result<Self, DecodeError> {
        let reader = &mut Reader::new(content);
        let at_ms = reader.u64()?;
        let ids = (0..reader.length()?).map(|_| reader.u64()).collect::<Result<_, _>>()?;
        let (newest, replaced_before, cleared) = (position(reader)?, position(reader)?, position(reader)?);
        reader.done().map(|()| Self { at_ms, ids, newest, replaced_before, cleared })
    }
}

impl ResourceEvent {
    pub(crate) fn encode(&self, out: &mut BytesMut) {
        put_text(out, self.client_id.as_str());
        [self.resource, self.at_ms, self.id.unwrap_or(0)]
            .into_iter()
            .for_each(|number| out.put_u64_le(number));
        out.put_slice(&[u8::from(self.is_forced), u8::from(self.replaces)]);
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            client_id: reader.text()?,
            resource: reader.u64()?,
            at_ms: reader.u64()?,
            id: Some(reader.u64()?).filter(|id| *id != 0),
            is_forced: reader.flag()?,
            replaces: reader.flag()?,
        })
    }
}

impl MessageClaim {
    pub(crate) fn encode(self, out: &mut BytesMut) {
        out.put_u64_le(self.resource);
        put_position(out, self.position);
        out.put_u8(u8::from(self.is_replaceable));
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self { resource: reader.u64()?, position: position(reader)?, is_replaceable: reader.flag()? })
    }
}

impl EventOutcome {
    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        one_of(reader, [Self::Queued, Self::Repeated, Self::Outdated])
    }
}

impl Verdict {
    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        one_of(reader, [Self::Newest, Self::Followed, Self::Passed])
    }
}

/// Reads the number of a variant.
fn one_of<T: Copy>(reader: &mut Reader<'_>, variants: [T; 3]) -> Result<T, DecodeError> {
    let (at, tag) = (reader.at(), reader.u8()?);
    variants.get(usize::from(tag)).copied().ok_or(DecodeError::Tag { tag, at })
}
