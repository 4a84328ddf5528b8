//! The bytes that wait for a client.
//!
//! A large payload stays shared, and is copied piece by piece as the client takes it. Otherwise one broadcast would take its size in memory for
//! every subscriber. The end of one payload may be missing yet; it leaves a *gap*.
//! Invariants: bytes leave in the order of their packets, so nothing passes a gap.
//! Limits: `SHARED_PAYLOAD_BYTES_MIN`, `OUTPUT_PIECE_BYTES`.

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};
use quorate_codec::PacketId;

#[derive(Debug, Default)]
pub(crate) struct Output {
    /// What leaves next.
    front: BytesMut,
    backlog: Option<Box<Backlog>>,
}

/// Everything from the first shared payload or the gap on.
#[derive(Debug, Default)]
struct Backlog {
    /// Payloads, and the packets between them.
    parts: VecDeque<Bytes>,
    /// With the gap.
    parts_bytes: usize,
    gap: Option<Gap>,
    /// Packets after the last payload.
    end: BytesMut,
}

#[derive(Clone, Copy, Debug)]
struct Gap {
    /// Of the message that it belongs to.
    packet_id: PacketId,
    parts_before: usize,
    bytes: usize,
}

impl Backlog {
    /// The bytes before the gap, or all.
    fn ready_len(&self) -> usize {
        match self.gap {
            Some(gap) => self.parts.iter().take(gap.parts_before).map(Bytes::len).sum(),
            None => self.parts_bytes + self.end.len(),
        }
    }

    /// Ends the packets so far, before a payload of so many bytes.
    fn begin_payload(&mut self, bytes: usize) {
        self.parts_bytes += self.end.len() + bytes;
        self.parts.push_back(self.end.split().freeze());
    }
}

impl Output {
    /// With the gap.
    pub(crate) fn len(&self) -> usize {
        self.front.len() + self.backlog.as_ref().map_or(0, |backlog| backlog.parts_bytes + backlog.end.len())
    }

    /// The bytes that can leave now.
    pub(crate) fn ready_len(&self) -> usize {
        self.front.len() + self.backlog.as_deref().map_or(0, Backlog::ready_len)
    }

    /// The message whose payload has the gap.
    pub(crate) fn incomplete(&self) -> Option<PacketId> {
        Some(self.backlog.as_ref()?.gap?.packet_id)
    }

    /// Where the next packet is written.
    pub(crate) fn end(&mut self) -> &mut BytesMut {
        self.backlog.as_mut().map_or(&mut self.front, |backlog| &mut backlog.end)
    }

    /// Appends a payload without copying it.
    pub(crate) fn share(&mut self, payload: &Bytes) {
        let backlog = self.backlog.get_or_insert_default();
        backlog.begin_payload(payload.len());
        backlog.parts.push_back(payload.clone());
    }

    /// Appends a gap for the rest of a message's payload.
    pub(crate) fn leave_gap(&mut self, packet_id: PacketId, bytes: usize) {
        let backlog = self.backlog.get_or_insert_default();
        backlog.begin_payload(bytes);
        let earlier = backlog.gap.replace(Gap { packet_id, parts_before: backlog.parts.len(), bytes });
        assert!(earlier.is_none(), "a gap is filled before the next one is left");
    }

    /// Puts the next piece into the gap. Returns whether it fits.
    pub(crate) fn fill_gap(&mut self, piece: Bytes) -> bool {
        let Some(backlog) = &mut self.backlog else { return false };
        let Some(gap) = backlog.gap.filter(|gap| piece.len() <= gap.bytes) else { return false };
        let rest = Gap { parts_before: gap.parts_before + 1, bytes: gap.bytes - piece.len(), ..gap };
        backlog.gap = (rest.bytes > 0).then_some(rest);
        backlog.parts.insert(gap.parts_before, piece);
        true
    }

    /// The first bytes. They are topped up to `wanted` once half is gone, so that the buffer can be reused.
    pub(crate) fn front(&mut self, wanted: usize) -> &mut BytesMut {
        if self.backlog.is_none() || self.front.len() > wanted / 2 {
            return &mut self.front;
        }
        self.front.reserve(wanted.min(self.ready_len()) - self.front.len());
        while self.front.len() < wanted
            && let Some(backlog) = &mut self.backlog
            && backlog.gap.is_none_or(|gap| gap.parts_before > 0)
        {
            if let Some(part) = backlog.parts.front_mut() {
                let piece = part.split_to(part.len().min(wanted - self.front.len()));
                self.front.extend_from_slice(&piece);
                backlog.parts_bytes -= piece.len();
                if part.is_empty() {
                    backlog.parts.pop_front();
                    backlog.gap.iter_mut().for_each(|gap| gap.parts_before -= 1);
                }
            } else {
                self.front.extend_from_slice(&backlog.end);
                self.backlog = None;
            }
        }
        &mut self.front
    }

    /// Also without capacity: a buffer that was consumed to its end reports none, and still holds its memory.
    pub(crate) fn release_buffer(&mut self) {
        if self.len() == 0 {
            *self = Output::default();
        } else if self.ready_len() == 0 {
            self.front = BytesMut::new();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_size_of_write_takes_what_one_buffer_would_hold() {
        for (wanted, step) in (1..30).flat_map(|wanted| (1..30).map(move |step| (wanted, step))) {
            let (mut output, mut added, mut taken) = (Output::default(), Vec::new(), Vec::new());
            for round in 0..255_u8 {
                let bytes: Bytes = (0..round % 23).filter(|_| round < 20).map(|byte| byte + round).collect();
                added.extend_from_slice(&bytes);
                if round % 5 < 2 {
                    output.share(&bytes)
                } else {
                    output.end().extend_from_slice(&bytes)
                }
                let front = output.front(wanted);
                taken.extend(front.split_to(step.min(front.len())));
                output.release_buffer();
                assert_eq!(output.len(), added.len() - taken.len());
            }
            assert_eq!(taken, added, "pieces of {wanted}, writes of {step}");
        }
    }

    #[test]
    fn nothing_passes_a_gap_until_it_is_filled() {
        for wanted in 1..12 {
            let take_ready = |output: &mut Output| {
                let (ready, mut taken) = (output.ready_len(), Vec::new());
                while output.ready_len() > 0 {
                    taken.extend(output.front(wanted).split());
                    output.release_buffer();
                }
                assert!(output.front(usize::MAX).is_empty() && taken.len() == ready);
                String::from_utf8(taken).unwrap()
            };
            let mut output = Output::default();
            output.share(&"ab".into());
            output.end().extend_from_slice(b"c");
            output.leave_gap(PacketId::MIN, 4);
            output.end().extend_from_slice(b"h");
            output.share(&"ij".into());
            assert!(output.fill_gap("d".into()));
            assert_eq!((output.len(), take_ready(&mut output)), (10, "abcd".into()));
            assert!(!output.fill_gap("long".into()) && output.fill_gap("ef".into()));
            assert_eq!((output.incomplete(), take_ready(&mut output)), (Some(PacketId::MIN), "ef".into()));
            assert!(output.fill_gap("g".into()) && !output.fill_gap("x".into()));
            assert_eq!((output.incomplete(), take_ready(&mut output)), (None, "ghij".into()));
            assert_eq!(output.len(), 0);
        }
    }
}
