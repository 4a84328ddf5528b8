//! The memory of a queue: small chunks, which never move or change once they are full.
//!
//! Owns: the chunks. Does not: know positions or records.
//! Invariants: a push allocates one chunk of messages at most. A broadcast makes the queues of a whole fleet grow in the same turn, so
//! none may double. Limits: `QUEUE_CHUNK_MESSAGES`. See: docs/decisions/0078-queues-in-shared-chunks.md.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use super::Queued;
use crate::limits::QUEUE_CHUNK_MESSAGES as CHUNK;

/// First in, first out.
#[derive(Clone, Default, Debug)]
pub(super) struct Chunks {
    full: VecDeque<Arc<[Queued; CHUNK]>>,
    /// How many have left the first of those.
    taken: usize,
    /// The newest ones, fewer than a chunk.
    rest: VecDeque<Queued>,
}

impl Chunks {
    pub(super) const EMPTY: Self = Self { full: VecDeque::new(), taken: 0, rest: VecDeque::new() };

    pub(super) fn len(&self) -> usize {
        self.full.len() * CHUNK - self.taken + self.rest.len()
    }

    pub(super) fn front(&self) -> Option<&Queued> {
        self.full.front().map_or_else(|| self.rest.front(), |first| first.get(self.taken))
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Queued> {
        self.full.iter().flat_map(|chunk| chunk.iter()).skip(self.taken).chain(&self.rest)
    }

    pub(super) fn push(&mut self, queued: Queued) {
        self.rest.push_back(queued);
        if self.rest.len() == CHUNK {
            let chunk = self.rest.make_contiguous().first_chunk().expect("it has that many");
            self.full.push_back(Arc::new(*chunk));
            self.rest.clear();
        }
    }

    pub(super) fn pop(&mut self) -> Option<Queued> {
        let Some(first) = self.full.front() else { return self.rest.pop_front() };
        let queued = first.get(self.taken).copied();
        self.taken += 1;
        if self.taken == CHUNK {
            self.full.pop_front();
            self.taken = 0;
        }
        queued
    }

    /// Removes so many from the front.
    pub(super) fn remove_front(&mut self, count: usize) {
        let end = self.taken + count;
        let chunks = self.full.len().min(end / CHUNK);
        self.full.drain(..chunks);
        self.taken = end - chunks * CHUNK;
        if self.full.is_empty() {
            self.rest.drain(..std::mem::take(&mut self.taken));
        }
    }

    /// A part, counted from the front. It shares the full chunks, so less than one chunk is copied.
    pub(super) fn slice(&self, range: Range<usize>) -> Self {
        let (start, end) = (self.taken + range.start, self.taken + range.end);
        let full: VecDeque<_> = self.full.range(start / CHUNK..end / CHUNK).cloned().collect();
        let (taken, from) = if full.is_empty() { (0, start % CHUNK) } else { (start % CHUNK, 0) };
        let rest = match self.full.get(end / CHUNK) {
            Some(last) => last.iter().take(end % CHUNK).skip(from).copied().collect(),
            None => self.rest.range(from..end % CHUNK).copied().collect(),
        };
        Self { full, taken, rest }
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::message;
    use super::*;

    #[test]
    fn every_slice_has_its_messages_and_copies_less_than_a_chunk() {
        for (pushed, popped) in [(5, 2), (CHUNK, 0), (3 * CHUNK, 1), (3 * CHUNK + 7, CHUNK + 9)] {
            let all: Vec<_> = (0..pushed as u64).map(message).collect();
            let (mut chunks, (gone, left)) = (Chunks::default(), all.split_at(popped));
            all.iter().for_each(|queued| chunks.push(*queued));
            gone.iter().for_each(|queued| assert_eq!(chunks.pop(), Some(*queued)));
            for range in (0..=left.len()).flat_map(|end| (0..=end).map(move |start| start..end)) {
                let (slice, expected) = (chunks.slice(range.clone()), &left[range.clone()]);
                assert!(slice.iter().eq(expected), "{pushed} {popped} {range:?}");
                assert_eq!((slice.len(), slice.front()), (expected.len(), expected.first()));
                assert!(slice.rest.len() < CHUNK);
                assert!(slice.full.iter().all(|chunk| Arc::strong_count(chunk) == 2));
            }
        }
    }
}
