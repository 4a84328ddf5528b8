//! What a checkpoint has to write.
//!
//! Owns: the changed records of a group, as they were at one entry. Does not: find or store them.
//! Invariants: the blocks of queues can be many times larger than all else, so only the thread that writes them encodes them.
//! See: docs/decisions/0078-queues-in-shared-chunks.md.

use std::collections::BTreeSet;

use crate::queue::Block;

/// A key, and its content or `None` for deletion.
type Change = (Vec<u8>, Option<Vec<u8>>);

/// Changed records.
#[derive(Default, Debug)]
pub struct Changes {
    /// Keys and contents, one after another. Thousands of small allocations would be cold when the worker makes them, for another thread
    /// has freed their predecessors.
    encoded: Vec<u8>,
    /// The length of each key and content.
    lengths: Vec<(usize, Option<usize>)>,
    /// Written after those.
    blocks: Vec<(Vec<u8>, Block)>,
}

impl Changes {
    /// The changes that replace a checkpoint which may have these keys with these records.
    pub(crate) fn rewritten(
        mut keys: BTreeSet<Vec<u8>>,
        records: impl Iterator<Item = (Vec<u8>, Vec<u8>)>,
    ) -> Self {
        let mut changes = Self::default();
        for (key, content) in records {
            keys.remove(&key);
            changes.push((key, Some(content)));
        }
        changes.extend(keys.into_iter().map(|key| (key, None)));
        changes
    }

    pub(crate) fn push(&mut self, (key, content): Change) {
        self.lengths.push((key.len(), content.as_ref().map(Vec::len)));
        self.encoded.extend(key);
        self.encoded.extend(content.unwrap_or_default());
    }

    pub(crate) fn push_block(&mut self, key: Vec<u8>, block: Option<Block>) {
        match block {
            Some(block) => self.blocks.push((key, block)),
            None => self.push((key, None)),
        }
    }

    pub(crate) fn into_keys(self) -> impl Iterator<Item = Vec<u8>> {
        let keys: Vec<_> = self.records().map(|(key, _)| key).collect();
        keys.into_iter().chain(self.blocks.into_iter().map(|(key, _)| key))
    }

    /// The size of all keys and contents, once encoded.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.encoded.len()
            + self.blocks.iter().map(|(key, block)| key.len() + block.encoded_len()).sum::<usize>()
    }

    /// Each key, with its content or `None` for deletion. This can take too long for a thread that serves clients.
    #[must_use]
    pub fn encode(self) -> Vec<Change> {
        let mut changes: Vec<Change> = self.records().collect();
        changes.extend(self.blocks.into_iter().map(|(key, block)| (key, Some(block.encode()))));
        changes
    }

    fn records(&self) -> impl Iterator<Item = Change> {
        let mut rest = self.encoded.as_slice();
        let mut take = move |length| rest.split_off(..length).expect("so much was pushed").to_vec();
        self.lengths.iter().map(move |(key, content)| (take(*key), content.map(&mut take)))
    }
}

impl Extend<Change> for Changes {
    fn extend<T: IntoIterator<Item = Change>>(&mut self, changes: T) {
        changes.into_iter().for_each(|change| self.push(change));
    }
}
