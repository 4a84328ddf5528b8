//! Frames between nodes: `u32 length, u8 version, u8 kind, fields`, little endian; the length counts what follows it.
//!
//! Owns: the length, and the kinds from 128 on, which are the shell's own. Kinds below are messages of the node, which
//! writes version and kind itself. Does not: know the fields.
//! Invariants: a length is checked before anything is allocated for it. See: docs/formats/peer-frame.md.

use bytes::{Buf, BufMut, Bytes, BytesMut};

use crate::limits::{FRAME_BYTES_MAX, PEER_READ_AHEAD_BYTES_MAX, PEER_READ_BYTES};
use crate::net::read_buffer;

/// Version of frames with kinds of the shell.
pub const FRAME_VERSION: u8 = 1;

const LENGTH_BYTES: usize = 4;
const KIND_BYTES: usize = 2;

/// What a frame carries.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FrameKind {
    /// Nothing: shows that the link is alive.
    KeepAlive,
    /// Who the sender is; the first frame in both directions.
    Hello,
    /// A message of the node; its payload begins with version and kind, which the node checks.
    Message,
    /// The Raft message that announces a snapshot.
    SnapshotBegin,
    /// A chunk of a snapshot: see docs/formats/snapshot.md.
    SnapshotChunk,
    /// The receiver has staged the snapshot.
    SnapshotStaged,
    /// A node asks to join.
    JoinRequest,
    /// Answer to a join request.
    JoinAnswer,
    /// A node wants a part of a backup.
    BackupRequest,
    /// Why it does not get it.
    BackupRefused,
    /// A node asks for a record that is damaged there.
    RepairRequest,
    /// Whether the other one has it, then its payload in pieces.
    RepairAnswer,
    /// A node that starts asks what was seen of it.
    WitnessRequest,
    /// What was seen of it.
    WitnessAnswer,
    /// A node that starts asks for the state of a group, up to an entry that nobody has for it.
    StateRequest,
    /// Instead of a Hello: the identity of who asks is gone for good.
    Gone,
    /// The settings that the first nodes must have alike, as in `founding.json`.
    Settings,
    /// Where the sender listens for other nodes, as `host:port`.
    Address,
    /// Who the sender is; the first frame in both directions of a connection that leaves the site.
    SiteGreeting,
    /// A message on such a connection.
    SiteMessage,
}

/// Kinds of the shell; all below the first are messages of the node.
const KINDS: [(FrameKind, u8); 19] = [
    (FrameKind::KeepAlive, FIRST_SHELL_KIND),
    (FrameKind::Hello, 129),
    (FrameKind::SnapshotBegin, 130),
    (FrameKind::SnapshotChunk, 131),
    (FrameKind::SnapshotStaged, 132),
    (FrameKind::JoinRequest, 133),
    (FrameKind::JoinAnswer, 134),
    (FrameKind::BackupRequest, 135),
    (FrameKind::BackupRefused, 136),
    (FrameKind::RepairRequest, 137),
    (FrameKind::RepairAnswer, 138),
    (FrameKind::Gone, 139),
    (FrameKind::WitnessRequest, 140),
    (FrameKind::WitnessAnswer, 141),
    (FrameKind::StateRequest, 142),
    (FrameKind::Settings, 143),
    (FrameKind::Address, 144),
    (FrameKind::SiteGreeting, 145),
    (FrameKind::SiteMessage, 146),
];

const FIRST_SHELL_KIND: u8 = 128;

impl FrameKind {
    /// The code of a kind of the shell.
    fn code(self) -> Option<u8> {
        KINDS.iter().find(|(kind, _)| *kind == self).map(|(_, code)| *code)
    }

    fn of(code: u8) -> Option<FrameKind> {
        if code < FIRST_SHELL_KIND {
            return Some(FrameKind::Message);
        }
        KINDS.iter().find(|(_, known)| *known == code).map(|(kind, _)| *kind)
    }
}

/// A frame that was received.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Frame {
    /// What it carries.
    pub kind: FrameKind,
    /// The payload; shares the read buffer.
    pub payload: Bytes,
}

/// Why bytes from a peer are no frame.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    /// Longer than allowed here, or too short for its head.
    #[error("a frame of {0} bytes is outside the limits")]
    Length(usize),
    /// Another version.
    #[error("unknown frame version {0}")]
    Version(u8),
    /// Unknown kind.
    #[error("unknown frame kind {0}")]
    Kind(u8),
}

/// Appends a frame whose payload `encode` writes. Leaves `out` as it was and returns false when the frame is above
/// `FRAME_BYTES_MAX`.
pub fn append(out: &mut BytesMut, kind: FrameKind, encode: impl FnOnce(&mut BytesMut)) -> bool {
    let start = begin(out, kind);
    encode(out);
    end(out, start, 0)
}

/// Begins a frame, and returns where it starts.
pub(super) fn begin(out: &mut BytesMut, kind: FrameKind) -> usize {
    let start = out.len();
    out.put_u32_le(0);
    if let Some(code) = kind.code() {
        out.put_u8(FRAME_VERSION);
        out.put_u8(code);
    }
    start
}

/// Ends the frame at `start`, of which `shared_bytes` are kept outside `out`. Removes it and returns false when it is too long.
pub(super) fn end(out: &mut BytesMut, start: usize, shared_bytes: usize) -> bool {
    let length = out.len().saturating_sub(start + LENGTH_BYTES) + shared_bytes;
    let head = u32::try_from(length).ok().filter(|_| length <= FRAME_BYTES_MAX);
    let (Some(head), Some(place)) = (head, out.get_mut(start..start + LENGTH_BYTES)) else {
        out.truncate(start);
        return false;
    };
    place.copy_from_slice(&head.to_le_bytes());
    true
}

/// Takes the next whole frame off `input`. `None`: more bytes are needed.
pub fn take(input: &mut BytesMut, bytes_max: usize) -> Result<Option<Frame>, FrameError> {
    let Some(head) = input.first_chunk::<LENGTH_BYTES>() else { return Ok(None) };
    let length = usize::try_from(u32::from_le_bytes(*head)).map_err(|_| FrameError::Length(usize::MAX))?;
    if length < KIND_BYTES || length > bytes_max {
        return Err(FrameError::Length(length));
    }
    if input.len() < LENGTH_BYTES + length {
        return Ok(None);
    }
    input.advance(LENGTH_BYTES);
    let mut payload = input.split_to(length).freeze();
    let (version, code) = match payload.first_chunk::<KIND_BYTES>() {
        Some([version, code]) => (*version, *code),
        None => return Err(FrameError::Length(length)),
    };
    let kind = FrameKind::of(code).ok_or(FrameError::Kind(code))?;
    if kind != FrameKind::Message {
        if version != FRAME_VERSION {
            return Err(FrameError::Version(version));
        }
        payload.advance(KIND_BYTES);
    }
    Ok(Some(Frame { kind, payload }))
}

/// Makes room for the next read of a link. Frames share the buffer, so more room means a new one and a copy of what has come: the old
/// one is used up first, and a large frame gets all of its room at once.
///
/// A frame longer than `PEER_READ_BYTES` gets a buffer of about its own size, so that an entry can stay in it.
pub fn make_room(input: &mut BytesMut) {
    if input.is_empty() && input.try_reclaim(PEER_READ_BYTES) {
        if input.capacity() > PEER_READ_BYTES {
            *input = BytesMut::with_capacity(PEER_READ_BYTES);
        }
        return;
    }
    let missing = missing(input);
    if input.capacity() - input.len() >= missing.clamp(1, PEER_READ_BYTES) {
        return;
    }
    let ahead = missing.min(PEER_READ_AHEAD_BYTES_MAX.max(input.len()));
    // With the next frame's length, that frame too is read into the right buffer.
    read_buffer::replace(input, (ahead + LENGTH_BYTES).max(PEER_READ_BYTES.saturating_sub(input.len())));
}

/// Bytes that the frame at the front of `input` still lacks; 0 while its length has not come.
fn missing(input: &[u8]) -> usize {
    let Some((head, rest)) = input.split_first_chunk::<LENGTH_BYTES>() else { return 0 };
    (u32::from_le_bytes(*head) as usize).saturating_sub(rest.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads at most `read_bytes`, and returns whether that took more room.
    fn read(wire: &mut BytesMut, input: &mut BytesMut, read_bytes: usize) -> bool {
        let before = input.capacity();
        make_room(input);
        let count = read_bytes.min(wire.len()).min(input.capacity() - input.len());
        assert!(count > 0, "a read without room looks like the end of the link");
        input.put_slice(&wire.split_to(count));
        input.capacity() != before
    }

    /// How often the buffer is replaced while such frames come in such reads, and are all kept.
    fn new_buffers(frames: usize, payload_bytes: usize, read_bytes: usize) -> usize {
        let mut wire = BytesMut::new();
        for _ in 0..frames {
            assert!(append(&mut wire, FrameKind::SnapshotChunk, |out| out.put_bytes(7, payload_bytes)));
        }
        let (mut input, mut kept, mut buffers) = (BytesMut::new(), Vec::new(), 0);
        while !wire.is_empty() {
            buffers += usize::from(read(&mut wire, &mut input, read_bytes));
            kept.extend(std::iter::from_fn(|| take(&mut input, FRAME_BYTES_MAX).unwrap()));
        }
        assert_eq!(kept.len(), frames);
        buffers
    }

    #[test]
    fn small_frames_use_a_buffer_up_and_a_large_one_moves_once() {
        assert_eq!(new_buffers(2 * PEER_READ_BYTES / 128, 122, 128), 2);
        assert_eq!(new_buffers(1, 1 << 20, 16 << 10), 2);
        assert!(new_buffers(1, 4 * PEER_READ_AHEAD_BYTES_MAX, 16 << 10) <= 5);
    }

    #[test]
    fn large_frame_has_a_buffer_of_its_own_size_whatever_came_before() {
        for (before, read_bytes) in [(1, 1), (70_000, 16 << 10), (1 << 20, 5000), (5 << 20, usize::MAX)] {
            let (mut input, mut last) = (BytesMut::new(), None);
            for payload_bytes in [before, 200_000] {
                drop(last.take());
                let mut wire = BytesMut::new();
                assert!(append(&mut wire, FrameKind::Message, |out| out.put_bytes(7, payload_bytes + 2)));
                while !wire.is_empty() {
                    read(&mut wire, &mut input, read_bytes);
                }
                last = take(&mut input, FRAME_BYTES_MAX).unwrap();
            }
            assert_eq!(last.unwrap().payload, vec![7; 200_002]);
            assert!(input.try_reclaim(200_000) && input.capacity() < 200_100, "after {before}");
        }
    }

    #[test]
    fn frames_survive_any_cut() {
        let mut wire = BytesMut::new();
        assert!(append(&mut wire, FrameKind::Message, |out| out.put_slice(b"\x01\x05one")));
        assert!(append(&mut wire, FrameKind::KeepAlive, |_| ()));
        for cut in 0..wire.len() {
            let mut input = BytesMut::from(&wire[..cut]);
            let mut frames = Vec::new();
            while let Some(frame) = take(&mut input, 100).unwrap() {
                frames.push(frame);
            }
            input.extend_from_slice(&wire[cut..]);
            while let Some(frame) = take(&mut input, 100).unwrap() {
                frames.push(frame);
            }
            assert_eq!(frames.len(), 2);
            assert_eq!(
                frames[0],
                Frame { kind: FrameKind::Message, payload: Bytes::from_static(b"\x01\x05one") }
            );
            assert_eq!(frames[1].kind, FrameKind::KeepAlive);
        }
    }

    #[test]
    fn bytes_that_are_no_frame_are_refused() {
        for (bytes, error) in [
            (&[1, 0, 0, 0, 1][..], FrameError::Length(1)),
            (&[101, 0, 0, 0, 1, 2], FrameError::Length(101)),
            (&[2, 0, 0, 0, 9, 129], FrameError::Version(9)),
            (&[2, 0, 0, 0, 1, 199], FrameError::Kind(199)),
        ] {
            assert_eq!(take(&mut BytesMut::from(bytes), 100), Err(error));
        }
    }

    #[test]
    fn too_long_payload_leaves_the_buffer_alone() {
        let mut out = BytesMut::from(&b"kept"[..]);
        assert!(!append(&mut out, FrameKind::Message, |out| out.put_bytes(0, FRAME_BYTES_MAX + 1)));
        assert_eq!(&out[..], b"kept");
    }
}
