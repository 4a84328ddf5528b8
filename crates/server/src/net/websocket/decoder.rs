//! A client's frames, decoded as their bytes arrive.
//!
//! Invariants: the result does not depend on how the bytes are cut; at most one header or control frame is held; nothing after a Close
//! frame or an error is read. Spec: RFC 6455, 5.

use std::io::Cursor;

use bytes::BytesMut;
use tokio_tungstenite::tungstenite::protocol::frame::FrameHeader;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{CloseCode, Control, Data, OpCode};

/// The longest header, and the longest body of a control frame, that RFC 6455 allows.
const LONGEST_HEADER: usize = 14;
const LONGEST_CONTROL: usize = 125;

/// A frame whose header has been read.
struct Frame {
    opcode: OpCode,
    /// Rotated, so that it begins at the next byte.
    mask: [u8; 4],
    left: usize,
}

pub(super) struct Decoder {
    frame: Option<Frame>,
    /// The beginning of a header, or of a control frame's body.
    held: Vec<u8>,
    /// The size so far of a message that awaits further frames.
    fragmented_bytes: Option<usize>,
    message_bytes_max: usize,
    closed: Option<Vec<u8>>,
}

impl Decoder {
    pub(super) fn new(message_bytes_max: usize) -> Decoder {
        Decoder { frame: None, held: Vec::new(), fragmented_bytes: None, message_bytes_max, closed: None }
    }

    /// Once the client has closed or broken a rule: the body of the Close frame that answers it.
    pub(super) fn closed(&self) -> Option<&[u8]> {
        self.closed.as_deref()
    }

    pub(super) fn is_within_message(&self) -> bool {
        self.fragmented_bytes.is_some() || matches!(self.frame, Some(Frame { opcode: OpCode::Data(_), .. }))
    }

    /// Whether a message, a frame or a header has begun and not ended.
    pub(super) fn awaits_more(&self) -> bool {
        self.fragmented_bytes.is_some() || self.frame.is_some() || !self.held.is_empty()
    }

    /// Appends the data in `wire` to `data`, and calls `pinged` with the body of each Ping.
    pub(super) fn decode(&mut self, mut wire: &[u8], data: &mut BytesMut, mut pinged: impl FnMut(&[u8])) {
        while !wire.is_empty() && self.closed.is_none() {
            if self.frame.is_none() {
                match self.read_header(&mut wire) {
                    Ok(frame) => self.frame = frame,
                    Err(code) => self.closed = Some(close_body(code)),
                }
            }
            self.read_body(&mut wire, data);
            let Some(Frame { opcode, .. }) = self.frame.take_if(|frame| frame.left == 0) else { return };
            match opcode {
                OpCode::Control(Control::Ping) => pinged(&self.held),
                OpCode::Control(Control::Close) => self.closed = Some(answer_to_close(&self.held)),
                _ => (),
            }
            self.held.clear();
        }
    }

    fn read_header(&mut self, wire: &mut &[u8]) -> Result<Option<Frame>, CloseCode> {
        let had = self.held.len();
        self.held.extend_from_slice(wire.get(..LONGEST_HEADER).unwrap_or(wire));
        let mut cursor = Cursor::new(&self.held);
        let Some((header, bytes)) = FrameHeader::parse(&mut cursor).map_err(|_| CloseCode::Protocol)? else {
            return Ok(None);
        };
        let header_bytes = usize::try_from(cursor.position()).expect("a place in a slice");
        *wire = wire.split_at(header_bytes - had).1;
        self.held.clear();
        self.admit(&header, usize::try_from(bytes).unwrap_or(usize::MAX)).map(Some)
    }

    fn admit(&mut self, header: &FrameHeader, bytes: usize) -> Result<Frame, CloseCode> {
        let FrameHeader { is_final, rsv1: false, rsv2: false, rsv3: false, opcode, mask: Some(mask) } =
            *header
        else {
            return Err(CloseCode::Protocol);
        };
        match (opcode, self.fragmented_bytes) {
            (OpCode::Control(_), _) if is_final && bytes <= LONGEST_CONTROL => (),
            (OpCode::Data(Data::Binary), None) | (OpCode::Data(Data::Continue), Some(_)) => {
                let message_bytes = self.fragmented_bytes.unwrap_or(0).saturating_add(bytes);
                if message_bytes > self.message_bytes_max {
                    return Err(CloseCode::Size);
                }
                self.fragmented_bytes = (!is_final).then_some(message_bytes);
            }
            // [MQTT-6.0.0-1] data must be binary, or the connection is closed.
            (OpCode::Data(Data::Text), None) => return Err(CloseCode::Unsupported),
            _ => return Err(CloseCode::Protocol),
        }
        Ok(Frame { opcode, mask, left: bytes })
    }

    fn read_body(&mut self, wire: &mut &[u8], data: &mut BytesMut) {
        let Some(frame) = &mut self.frame else { return };
        let (body, rest) = wire.split_at(frame.left.min(wire.len()));
        let all: &mut [u8] = if let OpCode::Data(_) = frame.opcode {
            // Once for all the frames of this read.
            data.reserve(wire.len());
            data.extend_from_slice(body);
            data
        } else {
            self.held.extend_from_slice(body);
            &mut self.held
        };
        unmask(all.split_at_mut(all.len() - body.len()).1, &mut frame.mask);
        frame.left -= body.len();
        *wire = rest;
    }
}

fn unmask(bytes: &mut [u8], mask: &mut [u8; 4]) {
    let ((words, rest), key) = (bytes.as_chunks_mut(), u32::from_ne_bytes(*mask));
    for word in words {
        *word = (u32::from_ne_bytes(*word) ^ key).to_ne_bytes();
    }
    rest.iter_mut().zip(*mask).for_each(|(byte, key)| *byte ^= key);
    mask.rotate_left(rest.len());
}

/// The body of a Close frame without a reason.
pub(super) fn close_body(code: CloseCode) -> Vec<u8> {
    u16::from(code).to_be_bytes().into()
}

/// A well-formed Close is echoed.
fn answer_to_close(body: &[u8]) -> Vec<u8> {
    match body.split_first_chunk() {
        None if body.is_empty() => Vec::new(),
        Some((_, reason)) if str::from_utf8(reason).is_err() => close_body(CloseCode::Unsupported),
        Some((code, _)) if CloseCode::from(u16::from_be_bytes(*code)).is_allowed() => body.into(),
        _ => close_body(CloseCode::Protocol),
    }
}

#[cfg(test)]
mod tests {
    use tokio_tungstenite::tungstenite::protocol::frame;

    use super::*;

    /// Masked by the library. `first` is the header's first byte.
    fn masked(first: u8, body: &[u8]) -> Vec<u8> {
        let (header, mut wire) =
            (FrameHeader { mask: Some([1, 22, 133, 244]), ..FrameHeader::default() }, Vec::new());
        frame::Frame::from_payload(header, body.to_vec().into()).format(&mut wire).unwrap();
        wire[0] = first;
        wire
    }

    /// Data, the bodies of pings, and the answering Close, which must be the same for any size of read.
    fn decoded(frames: &[Vec<u8>]) -> (BytesMut, Vec<Vec<u8>>, Option<Vec<u8>>) {
        let in_reads_of = |bytes| {
            let (mut decoder, mut data, mut pings) = (Decoder::new(70_000), BytesMut::new(), Vec::new());
            for wire in frames.concat().chunks(bytes) {
                decoder.decode(wire, &mut data, |ping| pings.push(ping.to_vec()));
                assert!(decoder.held.len() <= LONGEST_CONTROL);
            }
            (data, pings, decoder.closed)
        };
        let whole = in_reads_of(usize::MAX);
        (1..20).for_each(|bytes| assert!(in_reads_of(bytes) == whole, "reads of {bytes}"));
        whole
    }

    #[test]
    fn messages_of_every_length_encoding_become_one_stream() {
        let bodies =
            [0, 1, 125, 126, 65_535, 70_000].map(|bytes| Vec::from_iter((0..=250).cycle().take(bytes)));
        let (data, _, closed) = decoded(&bodies.each_ref().map(|body| masked(0x82, body)));
        assert!(data == bodies.concat() && closed.is_none());
    }

    #[test]
    fn control_frames_may_come_between_fragments() {
        let frames = [
            (0x02, "abcde"),
            (0x89, "first"),
            (0x00, ""),
            (0x8a, "pong"),
            (0x80, "f"),
            (0x82, "g"),
            (0x89, ""),
        ];
        let frames = frames.map(|(first, body)| masked(first, body.as_bytes()));
        assert_eq!(decoded(&frames), ("abcdefg".into(), vec![b"first".to_vec(), vec![]], None));
    }

    #[test]
    fn message_lasts_from_its_first_header_to_its_last_byte() {
        let mut decoder = Decoder::new(10);
        for (first, expected) in [
            (0x82, [true, false]),
            (0x89, [false; 2]),
            (0x02, [true; 2]),
            (0x89, [true; 2]),
            (0x80, [true, false]),
        ] {
            let wire = masked(first, b"ab");
            let within = <[&[u8]; 2]>::from(wire.split_at(wire.len() - 1)).map(|part| {
                decoder.decode(part, &mut BytesMut::new(), |_| ());
                decoder.is_within_message()
            });
            assert_eq!(within, expected, "{first:#x}");
        }
    }

    #[test]
    fn close_is_echoed_and_ends_the_stream() {
        for body in [&b""[..], b"\x03\xe9", b"\x0f\xa0bye"] {
            let frames = [masked(0x82, b"a"), masked(0x88, body), masked(0x82, b"b")];
            assert_eq!(decoded(&frames), ("a".into(), vec![], Some(body.into())));
        }
    }

    #[test]
    fn each_violation_ends_the_stream_with_its_code() {
        for (what, frames, code) in [
            ("text", vec![masked(0x81, b"x")], 1003),
            ("no mask", vec![vec![0x82, 1, b'x']], 1002),
            ("reserved bit 1", vec![masked(0xc2, b"x")], 1002),
            ("reserved bit 2", vec![masked(0xa2, b"x")], 1002),
            ("reserved bit 3", vec![masked(0x92, b"x")], 1002),
            ("reserved data", vec![masked(0x83, b"x")], 1002),
            ("reserved control", vec![masked(0x8b, b"x")], 1002),
            ("stray continuation", vec![masked(0x80, b"x")], 1002),
            ("message within a message", vec![masked(0x02, b""), masked(0x82, b"x")], 1002),
            ("fragmented ping", vec![masked(0x09, b"x")], 1002),
            ("long ping", vec![masked(0x89, &[b'x'; 126])], 1002),
            ("half a close code", vec![masked(0x88, b"\x03")], 1002),
            ("close code 1005", vec![masked(0x88, b"\x03\xed")], 1002),
            ("reason that is not UTF-8", vec![masked(0x88, b"\x03\xe8\xff")], 1003),
            ("large fragments", vec![masked(0x02, b"a"), masked(0x80, &vec![b'x'; 70_000])], 1009),
            ("largest length", vec![masked(0x02, b"a"), vec![0x80], vec![0xff; 13]], 1009),
        ] {
            let (data, pings, closed) = decoded(&[frames.concat(), masked(0x82, b"x")]);
            assert_eq!(closed, Some(close_body(code.into())), "{what}");
            assert!(!data.contains(&b'x') && pings.is_empty(), "{what}");
        }
    }
}
