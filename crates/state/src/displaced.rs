//! Connections that lost their session and may still be open.
//!
//! Owns: who must be known to be closed before a client's next connection may be answered, and the will that is published
//! if such a connection turns out to have ended without a word.
//! Does not: close them; the nodes do.
//! Invariants: a connection is here from the command that took its session away until its node says that it is closed,
//! or is declared dead; every entry is indexed by its client.
//! Limits: [`DISPLACED_MAX`] per client identifier. Spec: contract D11.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{BufMut, Bytes, BytesMut};
use quorate_codec::Text;

use crate::hash::client_hash;
use crate::ids::{Epoch, Incarnation, MessageRef, NodeId, Owner};
use crate::limits::DISPLACED_MAX;
use crate::reply::{owner, put_owner};
use crate::will::{OwedWill, message_ref, put_message_ref};
use crate::wire::{DecodeError, Reader, put_text};

/// All such connections of a partition, by the epoch they had.
#[derive(Clone, Default, Debug)]
pub(crate) struct Displaced {
    connections: BTreeMap<Epoch, Lost>,
    by_client: BTreeMap<Text, BTreeSet<Epoch>>,
    /// Epochs that differ from the checkpoint.
    dirty: BTreeSet<Epoch>,
}

/// A connection that lost its session.
#[derive(Clone, PartialEq, Debug)]
struct Lost {
    client_id: Text,
    owner: Owner,
    /// Its will, unless that was cancelled with the session's move.
    will: Option<OwedWill>,
    /// The client has connected again since.
    is_back: bool,
}

/// How the record of such a connection says that it has a will.
mod has_will {
    pub(super) const NONE: u8 = 0;
    /// Its CONNECT was written below level 3.
    pub(super) const ALONE: u8 = 1;
    /// The client's next connection waits for it.
    pub(super) const AWAITED: u8 = 2;
    /// As `AWAITED`, and that connection is there.
    pub(super) const AWAITED_NOW: u8 = 3;
}

impl Displaced {
    /// Whether one more of this client would be too many.
    pub(crate) fn is_full(&self, client_id: &str) -> bool {
        self.of(client_id).count() >= DISPLACED_MAX
    }

    /// The connections of a client, oldest first.
    pub(crate) fn of(&self, client_id: &str) -> impl Iterator<Item = Owner> {
        let epochs = self.by_client.get(client_id).into_iter().flatten();
        epochs.filter_map(|epoch| self.connections.get(epoch)).map(|lost| lost.owner)
    }

    /// All of them, oldest first.
    pub(crate) fn owners(&self) -> impl Iterator<Item = Owner> {
        self.connections.values().map(|lost| lost.owner)
    }

    /// A connection has lost its session.
    pub(crate) fn insert(&mut self, epoch: Epoch, client_id: Text, owner: Owner, will: Option<OwedWill>) {
        self.by_client.entry(client_id.clone()).or_default().insert(epoch);
        self.connections.insert(epoch, Lost { client_id, owner, will, is_back: false });
        self.dirty.insert(epoch);
    }

    /// The client has connected again.
    pub(crate) fn client_is_back(&mut self, client_id: &str) {
        for epoch in self.by_client.get(client_id).into_iter().flatten() {
            if let Some(lost) = self.connections.get_mut(epoch)
                && lost.will.is_some_and(|will| will.client.is_some())
                && !std::mem::replace(&mut lost.is_back, true)
            {
                self.dirty.insert(*epoch);
            }
        }
    }

    /// The connection that had this epoch is closed; gives back its will, and whether the client has connected again.
    pub(crate) fn closed(&mut self, epoch: Epoch) -> Option<(OwedWill, bool)> {
        let Lost { client_id, will, is_back, .. } = self.connections.remove(&epoch)?;
        self.dirty.insert(epoch);
        if let Some(epochs) = self.by_client.get_mut(&client_id) {
            epochs.remove(&epoch);
            if epochs.is_empty() {
                self.by_client.remove(&client_id);
            }
        }
        will.map(|will| (will, is_back))
    }

    /// Leaves out the wills whose message is gone; how many.
    pub(crate) fn drop_wills_where(&mut self, gone: impl Fn(MessageRef) -> bool) -> u64 {
        let held = self.connections.values_mut();
        held.filter_map(|lost| lost.will.take_if(|will| gone(will.message))).count() as u64
    }

    /// Wills of such connections.
    pub(crate) fn wills(&self) -> impl Iterator<Item = OwedWill> {
        self.connections.values().filter_map(|lost| lost.will)
    }

    /// The highest incarnation of any node that had such a connection.
    pub(crate) fn incarnation_max(&self) -> Option<Incarnation> {
        self.connections.values().map(|lost| lost.owner.incarnation).max()
    }

    /// A node's incarnation, and those before it, are dead: so are these connections.
    pub(crate) fn of_dead(&self, node: NodeId, incarnation: Incarnation) -> Vec<Epoch> {
        let dead = |owner: &Owner| owner.node == node && owner.incarnation <= incarnation;
        self.connections.iter().filter(|(_, lost)| dead(&lost.owner)).map(|(epoch, _)| *epoch).collect()
    }

    pub(crate) fn records(&self) -> impl Iterator<Item = (Epoch, Vec<u8>)> {
        self.connections.iter().map(|(epoch, connection)| (*epoch, encode(connection)))
    }

    /// Epochs that differ from the checkpoint, with their content or `None`; from now on the checkpoint has them.
    pub(crate) fn changes(&mut self) -> impl Iterator<Item = (Epoch, Option<Vec<u8>>)> {
        let dirty = std::mem::take(&mut self.dirty);
        dirty.into_iter().map(|epoch| (epoch, self.connections.get(&epoch).map(encode)))
    }

    pub(crate) fn restore(&mut self, epoch: Epoch, content: &Bytes) -> Result<(), DecodeError> {
        let mut reader = Reader::new(content);
        let owner = owner(&mut reader)?;
        let client_id = reader.text()?.copied();
        let at = reader.at();
        let kind = reader.u8()?;
        let client = match kind {
            has_will::NONE | has_will::ALONE => None,
            has_will::AWAITED | has_will::AWAITED_NOW => Some(client_hash(client_id.as_str())),
            tag => return Err(DecodeError::Tag { tag, at }),
        };
        let has_will = kind != has_will::NONE;
        let will =
            if has_will { Some(OwedWill { message: message_ref(&mut reader)?, client }) } else { None };
        reader.done()?;
        self.insert(epoch, client_id, owner, will);
        if let Some(lost) = self.connections.get_mut(&epoch) {
            lost.is_back = kind == has_will::AWAITED_NOW;
        }
        self.dirty.clear();
        Ok(())
    }

    /// Panics when an invariant does not hold.
    pub(crate) fn check(&self, last: Epoch) {
        let indexed: usize = self.by_client.values().map(BTreeSet::len).sum();
        assert_eq!(indexed, self.connections.len(), "every displaced connection is indexed once");
        for (epoch, Lost { client_id, .. }) in &self.connections {
            assert!(*epoch <= last, "a displaced connection had an epoch that was given");
            let indexed = self.by_client.get(client_id).is_some_and(|epochs| epochs.contains(epoch));
            assert!(indexed, "displaced connection of {client_id} is indexed");
        }
    }
}

fn encode(lost: &Lost) -> Vec<u8> {
    let mut out = BytesMut::new();
    put_owner(&mut out, lost.owner);
    put_text(&mut out, lost.client_id.as_str());
    out.put_u8(match lost.will {
        None => has_will::NONE,
        Some(OwedWill { client: None, .. }) => has_will::ALONE,
        Some(_) if lost.is_back => has_will::AWAITED_NOW,
        Some(_) => has_will::AWAITED,
    });
    if let Some(will) = lost.will {
        put_message_ref(&mut out, will.message);
    }
    out.into()
}
