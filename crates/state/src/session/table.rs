//! The sessions of a partition by number, side by side in memory.
//!
//! A broadcast visits them in order of their numbers. With an allocation each, those of all partitions would mix, and every visit would
//! wait for memory. Owns: where each session lies. Does not: iterate; places differ between replicas.
//! Invariants: all pages but the last are full, and none is empty. Growth moves one page at most. Limits: `SESSIONS_PER_PAGE`.
//! See: docs/decisions/0099-state-is-laid-out-for-the-cache.md.

use std::collections::HashMap; // lookup only

use super::Session;
use crate::hash::NumberState;
use crate::ids::SessionId;
use crate::limits::SESSIONS_PER_PAGE as PAGE;

#[derive(Clone, Default, Debug)]
pub(super) struct Table {
    places: HashMap<SessionId, usize, NumberState>,
    pages: Vec<Vec<Session>>,
    /// The place after the session that was changed last. A broadcast wants that one next, and saves the look into `places`.
    next: usize,
}

impl Table {
    pub(super) fn len(&self) -> usize {
        self.places.len()
    }

    pub(super) fn get(&self, id: SessionId) -> Option<&Session> {
        let place = self.places.get(&id)?;
        self.pages.get(place / PAGE)?.get(place % PAGE)
    }

    pub(super) fn get_mut(&mut self, id: SessionId) -> Option<&mut Session> {
        let is_next = self.at(self.next).is_some_and(|session| session.id == id);
        let place = if is_next { self.next } else { *self.places.get(&id)? };
        self.next = place + 1;
        self.at(place)
    }

    /// Adds a session, or replaces the one with its number.
    pub(super) fn insert(&mut self, session: Session) {
        if let Some(present) = self.get_mut(session.id) {
            *present = session;
            return;
        }
        self.places.insert(session.id, self.places.len());
        match self.pages.last_mut().filter(|page| page.len() < PAGE) {
            Some(page) => page.push(session),
            None => self.pages.push(vec![session]),
        }
    }

    /// Takes a session out. The last one moves into its place, so memory shrinks with their number.
    pub(super) fn remove(&mut self, id: SessionId) -> Option<Session> {
        let place = self.places.remove(&id)?;
        let last = self.pages.last_mut().and_then(Vec::pop).expect("each place has a session");
        self.pages.pop_if(|page| page.is_empty());
        if last.id == id {
            return Some(last);
        }
        self.places.insert(last.id, place);
        Some(std::mem::replace(self.at(place).expect("only the last place is gone"), last))
    }

    fn at(&mut self, place: usize) -> Option<&mut Session> {
        self.pages.get_mut(place / PAGE)?.get_mut(place % PAGE)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::testing::{Random, text};

    #[test]
    fn sessions_are_found_however_they_have_moved_and_pages_go_with_them() {
        let (mut random, mut table, mut plain) = (Random(1), Table::default(), BTreeMap::new());
        for percent_inserted in [90, 50, 10, 70, 0] {
            for step in 0..4000 {
                let id = SessionId(random.below(3 * PAGE as u64));
                if random.chance(percent_inserted) {
                    let session = Session::new(id, &text(&step.to_string()), &text("").into());
                    table.insert(session.clone());
                    plain.insert(id, session);
                } else {
                    assert_eq!(table.remove(id), plain.remove(&id));
                }
                let other = SessionId(random.below(3 * PAGE as u64));
                assert_eq!(table.get(other), plain.get(&other));
                assert_eq!(table.get_mut(other), plain.get_mut(&other));
                assert_eq!((table.len(), table.pages.len()), (plain.len(), plain.len().div_ceil(PAGE)));
            }
        }
        assert_eq!(table.len(), 0);
    }
}
