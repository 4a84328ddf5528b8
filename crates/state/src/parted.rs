//! Wills of connections that the cluster ended itself, while it gives their clients time to come back.
//!
//! Owns: one for each client identifier, and when it is due. Does not: decide that the cluster ended a connection; see
//! `partition/will.rs`. The session may be gone already: it ends with its connection, or by time.
//! Invariants: each has a timer; one is due no earlier than its client's time is over.
//! Limits: as many as there were sessions when their nodes died, for `RETURN_MS` or their delay. Spec: contract D12.
//! See: docs/decisions/0047-old-will-first.md.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{BufMut, Bytes, BytesMut};
use quorate_codec::Text;

use crate::ids::{MessageRef, Timestamp};
use crate::will::{OwedWill, message_ref, put_message_ref};
use crate::wire::{DecodeError, Reader};

/// Such a will.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) struct PartedWill {
    pub(crate) owed: OwedWill,
    /// A client that is back by then cancels it, whatever becomes of its session.
    pub(crate) until: Timestamp,
    /// When it is due if nobody comes.
    pub(crate) due: Timestamp,
}

/// All of a partition.
#[derive(Clone, Default, Debug)]
pub(crate) struct PartedWills {
    by_client: BTreeMap<Text, PartedWill>,
    timers: BTreeSet<(Timestamp, Text)>,
    /// Client identifiers whose will differs from the checkpoint.
    dirty: BTreeSet<Text>,
}

impl PartedWills {
    /// Gives back the one that was there before: a client has one connection at a time, so there should be none.
    pub(crate) fn insert(&mut self, client_id: Text, will: PartedWill) -> Option<PartedWill> {
        let before = self.take(client_id.as_str());
        self.timers.insert((will.due, client_id.clone()));
        self.dirty.insert(client_id.clone());
        self.by_client.insert(client_id, will);
        before
    }

    pub(crate) fn take(&mut self, client_id: &str) -> Option<PartedWill> {
        let (client_id, will) = self.by_client.remove_entry(client_id)?;
        self.timers.remove(&(will.due, client_id.clone()));
        self.dirty.insert(client_id);
        Some(will)
    }

    /// Gives every client until then to come back.
    pub(crate) fn prolong(&mut self, until: Timestamp) {
        for (client_id, will) in self.by_client.clone() {
            self.insert(
                client_id,
                PartedWill { until: until.max(will.until), due: until.max(will.due), ..will },
            );
        }
    }

    /// Leaves out those whose message is gone; how many.
    pub(crate) fn drop_where(&mut self, gone: impl Fn(MessageRef) -> bool) -> u64 {
        let lost = self.by_client.iter().filter(|(_, will)| gone(will.owed.message));
        let lost: Vec<Text> = lost.map(|(client_id, _)| client_id.clone()).collect();
        lost.iter().filter(|client_id| self.take(client_id.as_str()).is_some()).count() as u64
    }

    pub(crate) fn len(&self) -> usize {
        self.by_client.len()
    }

    /// When the first one is due.
    pub(crate) fn next(&self) -> Option<Timestamp> {
        self.timers.first().map(|timer| timer.0)
    }

    /// Takes the first one that is due.
    pub(crate) fn pop_due(&mut self, now: Timestamp) -> Option<PartedWill> {
        let (due, client_id) = self.timers.first()?;
        if *due > now {
            return None;
        }
        let client_id = client_id.clone();
        self.take(client_id.as_str())
    }

    pub(crate) fn messages(&self) -> impl Iterator<Item = MessageRef> {
        self.by_client.values().map(|will| will.owed.message)
    }

    pub(crate) fn records(&self) -> impl Iterator<Item = (&str, Vec<u8>)> {
        self.by_client.iter().map(|(client_id, will)| (client_id.as_str(), encode(*will)))
    }

    /// Those that differ from the checkpoint, with their content or `None`; from now on the checkpoint has them.
    pub(crate) fn changes(&mut self) -> impl Iterator<Item = (Text, Option<Vec<u8>>)> {
        let dirty = std::mem::take(&mut self.dirty);
        dirty.into_iter().map(|client_id| {
            let content = self.by_client.get(client_id.as_str()).map(|will| encode(*will));
            (client_id, content)
        })
    }

    pub(crate) fn restore(&mut self, client_id: Text, content: &Bytes) -> Result<(), DecodeError> {
        let mut reader = Reader::new(content);
        let (until, due) = (Timestamp(reader.u64()?), Timestamp(reader.u64()?));
        let message = message_ref(&mut reader)?;
        let client = Some(reader.u64()?);
        reader.done()?;
        self.insert(client_id, PartedWill { owed: OwedWill { message, client }, until, due });
        self.dirty.clear();
        Ok(())
    }

    /// Panics when an invariant does not hold.
    pub(crate) fn check(&self) {
        assert_eq!(self.timers.len(), self.by_client.len(), "every will that waits has one timer");
        for (client_id, will) in &self.by_client {
            assert!(
                self.timers.contains(&(will.due, client_id.clone())),
                "will of {client_id} has its timer"
            );
            assert!(will.due >= will.until, "a client has its time");
        }
    }
}

fn encode(will: PartedWill) -> Vec<u8> {
    let mut out = BytesMut::with_capacity(40);
    out.put_u64_le(will.until.0);
    out.put_u64_le(will.due.0);
    put_message_ref(&mut out, will.owed.message);
    out.put_u64_le(will.owed.client.unwrap_or_default());
    out.into()
}
