//! The keys of one kind of record that the next checkpoint must write or delete.
//!
//! Owns: [`DirtyKeys`]. Does not: hold the records.
//! Invariants: a record that comes and goes between two checkpoints is in neither, not even as a deletion.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

/// Each key, and whether the last checkpoint has it.
#[derive(Clone, Debug)]
pub(crate) struct DirtyKeys<K>(BTreeMap<K, bool>);

impl<K> Default for DirtyKeys<K> {
    fn default() -> Self {
        DirtyKeys(BTreeMap::new())
    }
}

impl<K: Ord> DirtyKeys<K> {
    /// A record was created, or changed if it `existed`.
    pub(crate) fn put(&mut self, key: K, existed: bool) {
        // Until its first change, a record is as the checkpoint has it.
        self.0.entry(key).or_insert(existed);
    }

    /// A record that existed is gone.
    pub(crate) fn delete(&mut self, key: K) {
        match self.0.entry(key) {
            Entry::Occupied(is_stored) if !is_stored.get() => _ = is_stored.remove(),
            entry => _ = entry.or_insert(true),
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// The keys in order. From now on the checkpoint counts as up to date.
    pub(crate) fn take(&mut self) -> impl Iterator<Item = K> + use<K> {
        std::mem::take(&mut self.0).into_keys()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn touched_key_is_left_out_only_if_neither_checkpoint_has_it() {
        const STEPS: u32 = 7;
        for history in 0..3_u32.pow(STEPS) {
            let (mut dirty, mut exists, mut is_stored, mut is_touched) =
                (DirtyKeys::default(), false, false, false);
            for step in 0..STEPS {
                match history / 3_u32.pow(step) % 3 {
                    0 => {
                        dirty.put("key", exists);
                        (exists, is_touched) = (true, true);
                    }
                    1 if exists => {
                        dirty.delete("key");
                        (exists, is_touched) = (false, true);
                    }
                    _ => {
                        let is_due = is_touched && (exists || is_stored);
                        assert_eq!(
                            dirty.take().count(),
                            usize::from(is_due),
                            "history {history}, step {step}"
                        );
                        (is_stored, is_touched) = (exists, false);
                    }
                }
            }
        }
    }
}
