//! Frames on their way to a peer's socket. Small fields are copied into one buffer; large entries stay where they are.
//!
//! Invariants: reading gives the bytes that a single buffer would hold. See: docs/decisions/0072-large-entries-are-not-copied.md.

use std::collections::VecDeque;
use std::io::IoSlice;

use bytes::{Buf, Bytes, BytesMut};
use quorate_node::FrameSink;

use crate::net::frame::{self, FrameKind};

/// Whole frames, which are read as one [`Buf`].
#[derive(Default)]
pub struct FrameQueue {
    copied: BytesMut,
    shared: VecDeque<Shared>,
    shared_bytes: usize,
    /// Copied bytes that were read.
    passed: usize,
}

/// A byte string that belongs between two copied bytes.
struct Shared {
    /// Copied bytes before it, including those that were read.
    at: usize,
    bytes: Bytes,
}

impl FrameQueue {
    /// As [`frame::append`].
    pub(super) fn append(&mut self, kind: FrameKind, encode: impl FnOnce(&mut FrameQueue)) -> bool {
        let (count, shared_bytes) = (self.shared.len(), self.shared_bytes);
        let start = frame::begin(&mut self.copied, kind);
        encode(self);
        let fits = frame::end(&mut self.copied, start, self.shared_bytes - shared_bytes);
        if !fits {
            self.shared.truncate(count);
            self.shared_bytes = shared_bytes;
        }
        fits
    }

    /// The unread bytes in their order. No piece is empty.
    fn pieces(&self) -> impl Iterator<Item = &[u8]> {
        let mut from = 0;
        let ends = self.shared.iter().map(|shared| (shared.at - self.passed, &*shared.bytes));
        ends.chain([(self.copied.len(), [].as_slice())])
            .flat_map(move |(to, shared)| {
                let copied = self.copied.get(std::mem::replace(&mut from, to)..to);
                [copied.expect("shared strings are in the order of their places"), shared]
            })
            .filter(|piece| !piece.is_empty())
    }
}

impl FrameSink for FrameQueue {
    fn buffer(&mut self) -> &mut BytesMut {
        &mut self.copied
    }

    fn share(&mut self, bytes: &Bytes) {
        self.shared_bytes += bytes.len();
        self.shared.push_back(Shared { at: self.passed + self.copied.len(), bytes: bytes.clone() });
    }
}

impl Buf for FrameQueue {
    fn remaining(&self) -> usize {
        self.copied.len() + self.shared_bytes
    }

    fn chunk(&self) -> &[u8] {
        self.pieces().next().unwrap_or_default()
    }

    fn chunks_vectored<'a>(&'a self, slices: &mut [IoSlice<'a>]) -> usize {
        let mut count = 0;
        for (slice, piece) in slices.iter_mut().zip(self.pieces()) {
            *slice = IoSlice::new(piece);
            count += 1;
        }
        count
    }

    fn advance(&mut self, mut count: usize) {
        while let Some(shared) = self.shared.front_mut() {
            let of_copied = count.min(shared.at - self.passed);
            let of_shared = (count - of_copied).min(shared.bytes.len());
            self.copied.advance(of_copied);
            shared.bytes.advance(of_shared);
            self.passed += of_copied;
            self.shared_bytes -= of_shared;
            count -= of_copied + of_shared;
            if !shared.bytes.is_empty() {
                return;
            }
            self.shared.pop_front();
        }
        self.copied.advance(count);
        self.passed = 0;
    }
}

#[cfg(test)]
mod tests {
    use bytes::BufMut;
    use quorate_node::limits::UNCOPIED_ENTRY_BYTES_MIN;
    use quorate_node::peer::PeerMessage;
    use quorate_state::{GroupId, Incarnation, NodeId, StreamId, StreamSeq};

    use super::*;
    use crate::limits::FRAME_BYTES_MAX;

    fn stream_append(commands: &[Bytes]) -> PeerMessage {
        PeerMessage::StreamAppend {
            group: GroupId(1),
            stream: StreamId::Node(NodeId(2), Incarnation(3)),
            first: StreamSeq(5),
            confirmed: StreamSeq(4),
            commands: commands.to_vec(),
        }
    }

    fn command(length: usize) -> Bytes {
        (0..=250).cycle().take(length).collect()
    }

    #[test]
    fn any_size_of_write_reads_what_one_buffer_would_hold() {
        let large = UNCOPIED_ENTRY_BYTES_MIN;
        let messages: [&[usize]; 4] = [&[3], &[large, large + 1, 0, large - 1], &[], &[7, 2 * large]];
        for write_bytes in [1, 5, 4096, large, large + 4, usize::MAX] {
            let (mut queue, mut expected, mut read) = (FrameQueue::default(), BytesMut::new(), Vec::new());
            let mut write = |queue: &mut FrameQueue| {
                let mut slices = [IoSlice::new(&[]); 3];
                let count = queue.chunks_vectored(&mut slices);
                assert_eq!(&*slices[0], queue.chunk());
                let before = read.len();
                read.extend(slices[..count].iter().flat_map(|slice| slice.iter()).take(write_bytes));
                queue.advance(read.len() - before);
            };
            for lengths in messages {
                let message = stream_append(&lengths.iter().copied().map(command).collect::<Vec<_>>());
                assert!(queue.append(FrameKind::Message, |sink| message.encode(sink)));
                assert!(frame::append(&mut expected, FrameKind::Message, |sink| message.encode(sink)));
                write(&mut queue);
            }
            while queue.has_remaining() {
                write(&mut queue);
            }
            assert!(read == expected, "writes of {write_bytes}");
        }
    }

    #[test]
    fn large_command_is_not_copied_and_is_let_go_once_written() {
        let (mut queue, commands) = (FrameQueue::default(), [command(UNCOPIED_ENTRY_BYTES_MIN)]);
        assert!(queue.append(FrameKind::Message, |sink| stream_append(&commands).encode(sink)));
        assert!(queue.pieces().any(|piece| piece.as_ptr() == commands[0].as_ptr()));
        assert!(queue.copied.capacity() < 1024);
        queue.advance(queue.remaining());
        assert!(commands[0].is_unique());
    }

    #[test]
    fn frame_that_is_too_long_with_its_shared_bytes_leaves_nothing() {
        let (mut queue, piece) = (FrameQueue::default(), command(1 << 20));
        assert!(queue.append(FrameKind::Message, |sink| sink.share(&Bytes::from_static(b"kept"))));
        assert!(!queue.append(FrameKind::Message, |sink| {
            sink.buffer().put_u8(1);
            (0..FRAME_BYTES_MAX.div_ceil(piece.len())).for_each(|_| sink.share(&piece));
        }));
        assert_eq!(queue.copy_to_bytes(queue.remaining()), b"\x04\0\0\0kept".as_slice());
    }
}
