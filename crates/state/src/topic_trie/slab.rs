//! Values in numbered places; free places are used again.
//!
//! Invariants: all pages but the last are full, so growth moves one page at most. One array would copy a million values in one turn.
//! No place has the number `u32::MAX`.

use crate::limits::TRIE_NODES_PER_PAGE as PAGE;

#[derive(Clone, Debug)]
pub(super) struct Slab<T> {
    pages: Vec<Vec<Option<T>>>,
    free: Vec<u32>,
}

impl<T> Slab<T> {
    pub(super) fn new() -> Self {
        Self { pages: Vec::new(), free: Vec::new() }
    }

    pub(super) fn len(&self) -> usize {
        self.places() - self.free.len()
    }

    pub(super) fn insert(&mut self, value: T) -> u32 {
        if let Some(index) = self.free.pop() {
            *self.place(index) = Some(value);
            return index;
        }
        let index = u32::try_from(self.places()).ok().filter(|index| *index != u32::MAX);
        match self.pages.last_mut().filter(|page| page.len() < PAGE) {
            Some(page) => page.push(Some(value)),
            None => self.pages.push(vec![Some(value)]),
        }
        index.expect("memory ends before four thousand million places")
    }

    pub(super) fn remove(&mut self, index: u32) -> T {
        let value = self.place(index).take().expect("the place is in use");
        self.free.push(index);
        value
    }

    pub(super) fn at(&self, index: u32) -> &T {
        let page = self.pages.get(index as usize / PAGE);
        page.and_then(|page| page.get(index as usize % PAGE)?.as_ref()).expect("the place is in use")
    }

    pub(super) fn at_mut(&mut self, index: u32) -> &mut T {
        self.place(index).as_mut().expect("the place is in use")
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (u32, &T)> {
        (0_u32..).zip(self.pages.iter().flatten()).filter_map(|(index, place)| Some((index, place.as_ref()?)))
    }

    fn places(&self) -> usize {
        self.pages.last().map_or(0, |last| (self.pages.len() - 1) * PAGE + last.len())
    }

    fn place(&mut self, index: u32) -> &mut Option<T> {
        let page = self.pages.get_mut(index as usize / PAGE);
        page.and_then(|page| page.get_mut(index as usize % PAGE)).expect("the place was handed out")
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn values_keep_their_places_across_pages_and_free_ones_are_used_first() {
        let (mut slab, mut plain) = (Slab::new(), BTreeMap::new());
        for value in 0..5 * PAGE {
            assert_eq!(plain.insert(slab.insert(value), value), None);
            if value % 3 == 1 {
                let (index, old) = plain.pop_first().unwrap();
                assert_eq!(slab.remove(index), old);
            }
            assert_eq!(slab.len(), plain.len());
        }
        assert!(slab.iter().eq(plain.iter().map(|(index, value)| (*index, value))));
        assert!(plain.iter().all(|(index, value)| slab.at(*index) == value && slab.at_mut(*index) == value));
        assert_eq!(slab.pages.len(), 4);
        assert!(slab.pages.iter().all(|page| page.capacity() <= PAGE));
    }
}
