//! Growing a buffer that frames or packets are split off.

use bytes::BytesMut;

/// Moves the unread bytes to a new buffer with room for exactly `additional` more.
///
/// `BytesMut::reserve` may instead double the old buffer and copy all of it, including what was consumed.
pub fn replace(input: &mut BytesMut, additional: usize) {
    let mut larger = BytesMut::with_capacity(input.len() + additional);
    larger.extend_from_slice(input);
    *input = larger;
}
