//! Checksums of the blocks of an entry, with which a part of it can be read alone.
//!
//! The checksum on disk covers a whole entry, which may hold thousands of messages. These are made in memory, from bytes that matched it.
//! Does not: report damage; the caller then reads the whole entry, which does.
//! Limits: BLOCK_BYTES. See: docs/decisions/0107-messages-are-read-by-blocks.md.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use crate::disk::DiskFile;
use crate::limits::BLOCK_BYTES;
use crate::read_ahead::Pattern;

/// What an entry's data must look like, block by block.
#[derive(Clone, Debug)]
pub struct Blocks {
    data_bytes: usize,
    checksums: Arc<[u32]>,
}

impl Blocks {
    /// Of data that has been checked.
    pub fn of(data: &[u8]) -> Self {
        Self { data_bytes: data.len(), checksums: data.chunks(BLOCK_BYTES).map(crc32c::crc32c).collect() }
    }

    /// The length of that data.
    pub fn data_bytes(&self) -> usize {
        self.data_bytes
    }

    /// The memory that the checksums take.
    pub fn bytes(&self) -> u64 {
        size_of_val(&*self.checksums) as u64
    }

    /// Reads a part of the data, which begins at `start` of the file. `None` if it has no such part, or a block is not as it was.
    pub fn read(
        &self,
        file: &dyn DiskFile,
        start: u64,
        part: &Range<usize>,
        pattern: Pattern,
    ) -> Option<Bytes> {
        if part.is_empty() || part.end > self.data_bytes {
            return None;
        }
        let numbers = part.start / BLOCK_BYTES..part.end.div_ceil(BLOCK_BYTES);
        let in_file = |offsets: Range<usize>| start + offsets.start as u64..start + offsets.end as u64;
        let offsets = in_file(numbers.start * BLOCK_BYTES..self.data_bytes.min(numbers.end * BLOCK_BYTES));
        let span = pattern.of_parts().read(file, offsets.clone()).ok()?;
        let found = span.get(offsets)?.chunks(BLOCK_BYTES).map(crc32c::crc32c);
        found.eq(self.checksums.get(numbers)?.iter().copied()).then(|| span.part(in_file(part.clone())))?
    }
}
