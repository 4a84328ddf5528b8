//! How much is read for an entry or a body that the cache lacks.
//!
//! Owns: telling a drain from a session that takes one entry in many, and both from single reads. Does not: cache, or check.
//! Limits: READ_AHEAD_BYTES, DRAIN_GAP_MAX, STRIDE_GAP_MAX. See: docs/decisions/0104-reading-ahead-follows-the-reader.md.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;

use bytes::Bytes;

use crate::Group;
use crate::disk::{DiskFile, read_up_to};
use crate::field::memory;
use crate::limits::{DRAIN_GAP_MAX, READ_AHEAD_BYTES, SINGLE_READ_BYTES, STRIDE_GAP_MAX};

/// How a read lies to the one before it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Pattern {
    /// It continues there: most of what follows will be wanted.
    Drain,
    /// It is further on. Little of what follows will be wanted, but a device is asked best for much at once.
    Stride,
    /// It is elsewhere.
    Single,
}

impl Pattern {
    /// Bytes that are worth checking and caching.
    pub fn bytes(self) -> u64 {
        match self {
            Self::Drain => READ_AHEAD_BYTES,
            Self::Stride | Self::Single => SINGLE_READ_BYTES,
        }
    }

    /// The pattern of one who takes only a part of each entry, and so wants little of what follows.
    pub fn of_parts(self) -> Self {
        if self == Self::Drain { Self::Stride } else { self }
    }

    /// Reads these offsets, as far as the file has them.
    pub fn read(self, file: &dyn DiskFile, offsets: Range<u64>) -> io::Result<Span> {
        let Range { start, end } = offsets;
        let length = memory(end - start);
        if self == Self::Stride {
            // The advice looks at each page that it names, and costs more than the read if all are cached.
            let mut bytes = vec![0; length];
            if file.read_cached_at(start, &mut bytes) {
                return Ok(Span { start, bytes: bytes.into() });
            }
            file.will_need(start, READ_AHEAD_BYTES);
        }
        Ok(Span { start, bytes: read_up_to(file, start, length)?.into() })
    }
}

/// The last read of each group. Its entries, or its bodies, are numbered in their order.
#[derive(Default)]
pub struct LastReads(BTreeMap<Group, Range<u64>>);

impl LastReads {
    /// The pattern of a read that begins at `first`.
    pub fn pattern(&self, group: Group, first: u64) -> Pattern {
        let earlier = self.0.get(&group).filter(|last| last.start < first);
        match earlier.map(|last| first.saturating_sub(last.end)) {
            Some(..=DRAIN_GAP_MAX) => Pattern::Drain,
            Some(gap) if gap <= STRIDE_GAP_MAX => Pattern::Stride,
            _ => Pattern::Single,
        }
    }

    /// Notes a read of `count` entries or bodies.
    pub fn note(&mut self, group: Group, first: u64, count: usize) {
        self.0.insert(group, first..first + count as u64);
    }

    /// Notes a read of one, and gives its pattern.
    pub fn note_one(&mut self, group: Group, number: u64) -> Pattern {
        let pattern = self.pattern(group, number);
        self.note(group, number, 1);
        pattern
    }
}

/// Bytes of a file that were read together.
pub struct Span {
    start: u64,
    bytes: Bytes,
}

impl Span {
    /// The bytes at these offsets of the file; `None` if some were not read.
    pub fn get(&self, offsets: Range<u64>) -> Option<&[u8]> {
        let place = |offset: u64| offset.checked_sub(self.start).map(memory);
        self.bytes.get(place(offsets.start)?..place(offsets.end)?)
    }

    /// The same as a copy. A slice would keep the whole span in memory, uncounted, for as long as the cache or a delivery holds it.
    pub fn part(&self, offsets: Range<u64>) -> Option<Bytes> {
        let part = self.get(offsets)?;
        Some(if part.len() == self.bytes.len() { self.bytes.clone() } else { Bytes::copy_from_slice(part) })
    }
}

#[cfg(test)]
mod tests {
    use parking_lot::Mutex;

    use super::*;

    /// The system has the bytes from here on in memory.
    const CACHED: u64 = 1 << 20;

    /// Endless zeros, and the offsets and lengths that were said to be needed.
    #[derive(Default)]
    struct Advised(Mutex<Vec<(u64, u64)>>);

    impl DiskFile for Advised {
        fn read_at(&self, _offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
            Ok(buffer.len())
        }

        fn read_cached_at(&self, offset: u64, _buffer: &mut [u8]) -> bool {
            offset >= CACHED
        }

        fn will_need(&self, offset: u64, length: u64) {
            self.0.lock().push((offset, length));
        }

        fn write_at(&self, _offset: u64, _bytes: &[u8]) -> io::Result<()> {
            unreachable!("a read writes nothing")
        }

        fn sync_data(&self) -> io::Result<()> {
            unreachable!("a read writes nothing")
        }

        fn len(&self) -> io::Result<u64> {
            Ok(u64::MAX)
        }

        fn truncate(&self, _length: u64) -> io::Result<()> {
            unreachable!("a read writes nothing")
        }
    }

    #[test]
    fn stride_alone_asks_the_device_for_more_than_it_reads() {
        for (pattern, start, read, advice) in [
            (Pattern::Drain, 500, READ_AHEAD_BYTES, None),
            (Pattern::Drain.of_parts(), 500, SINGLE_READ_BYTES, Some((500, READ_AHEAD_BYTES))),
            (Pattern::Stride, 500, SINGLE_READ_BYTES, Some((500, READ_AHEAD_BYTES))),
            (Pattern::Stride, CACHED, SINGLE_READ_BYTES, None),
            (Pattern::Single, 500, SINGLE_READ_BYTES, None),
        ] {
            let file = Advised::default();
            let span = pattern.read(&file, start..start + pattern.bytes()).unwrap();
            assert_eq!(span.bytes.len() as u64, read, "{pattern:?}");
            assert_eq!(*file.0.lock(), advice.as_slice(), "{pattern:?}");
        }
    }

    #[test]
    fn pattern_depends_on_the_gap_after_the_last_read_of_the_group() {
        let mut reads = LastReads::default();
        reads.note(1, 100, 900);
        for (group, first, pattern) in [
            (1, 99, Pattern::Single),
            (1, 100, Pattern::Single),
            // The cache has dropped it again.
            (1, 101, Pattern::Drain),
            (1, 1000 + DRAIN_GAP_MAX, Pattern::Drain),
            (1, 1001 + DRAIN_GAP_MAX, Pattern::Stride),
            (1, 1000 + STRIDE_GAP_MAX, Pattern::Stride),
            (1, 1001 + STRIDE_GAP_MAX, Pattern::Single),
            (2, 1000, Pattern::Single),
        ] {
            assert_eq!(reads.pattern(group, first), pattern, "{first} of group {group}");
        }
    }
}
