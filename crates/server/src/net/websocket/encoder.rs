//! Frames around a connection's output. A server masks nothing, so a body is written from where it is.
//!
//! Invariants: a message is one frame of whole packets, which simple clients expect; control frames wait for its end.
//! Limits: `WEBSOCKET_COPIED_BYTES_MAX`, `WEBSOCKET_PONG_BYTES_MAX`. Spec: RFC 6455, 5.

use bytes::{Buf, BufMut, BytesMut};
use tokio_tungstenite::tungstenite::protocol::frame::FrameHeader;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{Control, Data, OpCode};

use crate::limits::{WEBSOCKET_COPIED_BYTES_MAX, WEBSOCKET_PONG_BYTES_MAX};

#[derive(Default)]
pub(super) struct Encoder {
    /// What leaves first: control frames, then the beginning of a message.
    head: BytesMut,
    /// The bytes of that message that are still in the output.
    left: usize,
    /// Control frames that follow it.
    control: BytesMut,
}

impl Encoder {
    pub(super) fn pong(&mut self, body: &[u8]) {
        if self.control.len() >= WEBSOCKET_PONG_BYTES_MAX {
            // RFC 6455, 5.5.3: it is enough to answer the latest.
            self.control.clear();
        }
        put_frame(&mut self.control, OpCode::Control(Control::Pong), body, 0);
    }

    pub(super) fn close(&mut self, body: &[u8]) {
        put_frame(&mut self.control, OpCode::Control(Control::Close), body, 0);
    }

    /// The bytes to write next. The last packet ends `following` bytes after `output`.
    pub(super) fn next<'a>(&'a mut self, output: &'a mut impl Buf, following: usize) -> Option<&'a [u8]> {
        if self.head.is_empty() && self.left == 0 {
            self.head = std::mem::take(&mut self.control);
            if output.has_remaining() {
                let copied = output.remaining().min(WEBSOCKET_COPIED_BYTES_MAX);
                self.left = output.remaining() - copied + following;
                put_frame(&mut self.head, OpCode::Data(Data::Binary), (&mut *output).take(copied), self.left);
            }
        }
        let body = Buf::chunk(&*output);
        let bytes = if self.head.is_empty() { body.get(..self.left).unwrap_or(body) } else { &self.head };
        (!bytes.is_empty()).then_some(bytes)
    }

    /// So many of them were written.
    pub(super) fn advance(&mut self, count: usize, output: &mut impl Buf) {
        if self.head.is_empty() {
            output.advance(count);
            self.left -= count;
        } else {
            self.head.advance(count);
        }
    }
}

/// Appends a frame, except for the last `left` bytes of its body.
fn put_frame(out: &mut BytesMut, opcode: OpCode, body: impl Buf, left: usize) {
    let (header, bytes) =
        (FrameHeader { opcode, ..FrameHeader::default() }, (body.remaining() + left) as u64);
    out.reserve(header.len(bytes) + body.remaining());
    header.format(bytes, &mut out.writer()).expect("the buffer grows");
    out.put(body);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(encoder: &mut Encoder, output: &[u8], following: usize, step: usize) -> Vec<u8> {
        let (mut output, mut wire) = (BytesMut::from(output), Vec::new());
        while let Some(bytes) = encoder.next(&mut output, following) {
            let count = step.min(bytes.len());
            wire.extend_from_slice(&bytes[..count]);
            encoder.advance(count, &mut output);
        }
        wire
    }

    #[test]
    fn pong_and_later_packets_wait_for_the_end_of_a_message() {
        for step in 1..10 {
            let mut encoder = Encoder::default();
            assert_eq!(written(&mut encoder, b"ab", 3, step), b"\x82\x05ab");
            encoder.pong(b"p");
            assert_eq!(written(&mut encoder, b"c", 4, step), b"c");
            assert_eq!(written(&mut encoder, b"deXY", 0, step), b"de\x8a\x01p\x82\x02XY");
        }
    }

    #[test]
    fn large_message_is_one_frame_and_leaves_no_buffer() {
        let (mut encoder, body) = (Encoder::default(), Vec::from_iter((0..=250).cycle().take(0x2_0001)));
        assert!(
            written(&mut encoder, &body, 0, 5000)
                == [&[0x82, 127, 0, 0, 0, 0, 0, 2, 0, 1], &body[..]].concat()
        );
        assert!(!encoder.head.try_reclaim(1));
    }

    #[test]
    fn client_that_pings_without_reading_gets_only_the_latest_pongs() {
        let mut encoder = Encoder::default();
        (0..10_000).for_each(|number| encoder.pong(number.to_string().as_bytes()));
        let wire = written(&mut encoder, b"", 0, 100);
        assert!(wire.len() <= WEBSOCKET_PONG_BYTES_MAX + 6 && wire.ends_with(b"\x8a\x049999"));
    }

    #[test]
    fn close_is_not_written_into_an_abandoned_message() {
        let mut encoder = Encoder::default();
        written(&mut encoder, b"ab", 3, 100);
        encoder.close(b"");
        assert_eq!(written(&mut encoder, b"", 0, 100), b"");
    }
}
