//! What a message is known by while one partition passes it on to another.
//!
//! Owns: [`Origin`] and its bytes. Does not: drop a repeat; the writer of a flow does.
//! Invariants: a message keeps its origin through a takeover, although it gets another position; the origins that one partition
//! gives for another only grow. Spec: contract D16. See: docs/decisions/0063-second-site.md.

use std::fmt;

use bytes::{BufMut, BytesMut};

use crate::ids::{GroupId, MessageRef, SiteTerm, StreamSeq};
use crate::wire::{DecodeError, Reader};

/// Where a message stood in an outbox.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Origin {
    /// The partition that has passed it on.
    pub group: GroupId,
    /// The reign in which it did. After a promotion, lost numbers are given again.
    pub term: SiteTerm,
    /// Its number in the outbox.
    pub seq: StreamSeq,
}

impl Origin {
    /// The length of its encoding.
    pub const BYTES: u32 = 20;

    /// Where the origin of a forwarded message lies: right before it.
    #[must_use]
    pub fn before(message: MessageRef) -> MessageRef {
        MessageRef { offset: message.offset.saturating_sub(Self::BYTES), bytes: Self::BYTES, ..message }
    }

    /// Appends the origin.
    pub fn encode(self, out: &mut BytesMut) {
        out.put_u32_le(self.group.0);
        out.put_u64_le(self.term.0);
        out.put_u64_le(self.seq.0);
    }

    /// Reads what [`Self::encode`] wrote.
    #[must_use]
    pub fn decode(bytes: &bytes::Bytes) -> Option<Origin> {
        Self::read(&mut Reader::new(bytes)).ok()
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Origin, DecodeError> {
        Ok(Origin {
            group: GroupId(reader.u32()?),
            term: SiteTerm(reader.u64()?),
            seq: StreamSeq(reader.u64()?),
        })
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}:{}:{}", self.group.0, self.term.0, self.seq.0)
    }
}
