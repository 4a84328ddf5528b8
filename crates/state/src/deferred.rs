//! Live messages that wait while the retained messages of a new subscription enter a session's queue.
//!
//! Owns: their order, size and encoding. Does not: decide when they wait or move; see `delivery`.
//! Invariants: only a session with a connection defers; a deferred message is as durable as a queued one.
//! Limits: DEFERRED_MESSAGES_MAX, and the session's quotas. See: docs/decisions/0054-retained-before-live.md.

use bytes::BytesMut;

use crate::queue::Queued;
use crate::wire::{DecodeError, Reader, put_count};

/// References in order of arrival.
#[derive(Clone, PartialEq, Default, Debug)]
pub(crate) struct Deferred {
    messages: Vec<Queued>,
    bytes: u64,
}

impl Deferred {
    pub(crate) fn messages(&self) -> &[Queued] {
        &self.messages
    }

    /// Sum of the message sizes.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(crate) fn push(&mut self, queued: Queued) {
        self.bytes += u64::from(queued.message.bytes);
        self.messages.push(queued);
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        put_count(out, self.messages.len());
        self.messages.iter().for_each(|queued| queued.encode(out));
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let mut deferred = Self::default();
        for _ in 0..reader.u32()? {
            deferred.push(Queued::decode(reader)?);
        }
        Ok(deferred)
    }
}
