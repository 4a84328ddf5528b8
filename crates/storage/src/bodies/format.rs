//! The bytes of a body file: its header, its table and the checksum of each body.
//!
//! Does not: read or write a file. See: docs/formats/log-record.md.

use bytes::Bytes;

use crate::field::{array, length_u32, put, u32_at, u64_at};
use crate::limits::BODIES_PER_FILE_MAX;
use crate::{Group, Index};

/// Magic of a body file.
const BODY_MAGIC: [u8; 8] = *b"QBODIES\0";

/// Version of the body file format.
const BODY_VERSION: u8 = 1;

/// Bytes before the table.
pub const BODY_HEADER_BYTES: usize = 64;

/// Bytes of one row of the table.
pub const BODY_ROW_BYTES: usize = 24;

/// Place of a body.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BodyPosition {
    pub index: Index,
    pub file: u32,
    pub offset: u32,
    pub bytes: u32,
    checksum: u32,
}

const _: () = assert!(size_of::<BodyPosition>() == 24);

impl BodyPosition {
    /// Offset of the first byte after the body.
    pub fn end(&self) -> u64 {
        u64::from(self.offset) + u64::from(self.bytes)
    }

    /// Whether this is the body that was written here.
    pub fn matches(&self, group: Group, body: &[u8]) -> bool {
        self.checksum == body_checksum(group, self.index, body)
    }
}

fn body_checksum(group: Group, index: Index, body: &[u8]) -> u32 {
    let crc = crc32c::crc32c_append(crc32c::crc32c(&group.to_le_bytes()), &index.to_le_bytes());
    crc32c::crc32c_append(crc, body)
}

/// Header and table of a file, and where its bodies follow them.
pub fn encode_table(group: Group, number: u32, bodies: &[(Index, Bytes)]) -> (Vec<u8>, Vec<BodyPosition>) {
    let mut offset = table_end(bodies.len());
    let mut bytes = vec![0; offset];
    let mut rows = Vec::with_capacity(bodies.len());
    for (slot, (index, body)) in bodies.iter().enumerate() {
        let checksum = body_checksum(group, *index, body);
        let position = BodyPosition {
            index: *index,
            file: number,
            offset: length_u32(offset),
            bytes: length_u32(body.len()),
            checksum,
        };
        let row = BODY_HEADER_BYTES + slot * BODY_ROW_BYTES;
        put(&mut bytes, row, &index.to_le_bytes());
        put(&mut bytes, row + 8, &position.offset.to_le_bytes());
        put(&mut bytes, row + 12, &position.bytes.to_le_bytes());
        put(&mut bytes, row + 16, &checksum.to_le_bytes());
        offset += body.len();
        rows.push(position);
    }
    put(&mut bytes, 0, &BODY_MAGIC);
    put(&mut bytes, 8, &[BODY_VERSION]);
    put(&mut bytes, 12, &group.to_le_bytes());
    put(&mut bytes, 16, &number.to_le_bytes());
    put(&mut bytes, 20, &length_u32(bodies.len()).to_le_bytes());
    put(&mut bytes, 24, &(offset as u64).to_le_bytes());
    let table_crc = crc32c::crc32c(bytes.get(BODY_HEADER_BYTES..).unwrap_or_default());
    put(&mut bytes, 32, &table_crc.to_le_bytes());
    let header_crc = crc32c::crc32c(bytes.get(..36).unwrap_or_default());
    put(&mut bytes, 36, &header_crc.to_le_bytes());
    (bytes, rows)
}

/// Where the table of a body file ends.
pub fn table_end(count: usize) -> usize {
    BODY_HEADER_BYTES + count * BODY_ROW_BYTES
}

/// Rows of a table with its header, if both are whole.
pub fn decode_table(bytes: &[u8], group: Group, number: u32, length: u64) -> Option<Vec<BodyPosition>> {
    let count = decode_header(bytes, group, number, length)?;
    let table = bytes.get(BODY_HEADER_BYTES..table_end(count))?;
    let whole = u32_at(bytes, 32)? == crc32c::crc32c(table);
    table
        .chunks_exact(BODY_ROW_BYTES)
        .map(|row| decode_row(row, number))
        .collect::<Option<_>>()
        .filter(|_| whole)
}

/// The version of a header that is whole but not of this program's version: it is not damage.
pub fn other_version(header: &[u8]) -> Option<u8> {
    let whole =
        array(header, 0) == Some(BODY_MAGIC) && u32_at(header, 36) == Some(crc32c::crc32c(header.get(..36)?));
    header.get(8).copied().filter(|version| whole && *version != BODY_VERSION)
}

/// Number of bodies, if the header is that of this file and the file has its full length.
pub fn decode_header(header: &[u8], group: Group, number: u32, length: u64) -> Option<usize> {
    let intact = array(header, 0) == Some(BODY_MAGIC)
        && header.get(8) == Some(&BODY_VERSION)
        && u32_at(header, 12) == Some(group)
        && u32_at(header, 16) == Some(number)
        && u64_at(header, 24) == Some(length)
        && u32_at(header, 36) == Some(crc32c::crc32c(header.get(..36)?));
    let count = usize::try_from(u32_at(header, 20)?).ok()?;
    (intact && count <= BODIES_PER_FILE_MAX).then_some(count)
}

pub fn decode_row(row: &[u8], file: u32) -> Option<BodyPosition> {
    Some(BodyPosition {
        index: u64_at(row, 0)?,
        file,
        offset: u32_at(row, 8)?,
        bytes: u32_at(row, 12)?,
        checksum: u32_at(row, 16)?,
    })
}
