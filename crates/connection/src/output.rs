//! The bytes that wait for a client.
//!
//! A large payload stays shared, and is written from where it is. Otherwise one broadcast would take its size in memory for
//! every subscriber. The end of one payload may be missing yet; it leaves a *gap*.
//! Invariants: bytes leave in the order of their packets, so nothing passes a gap.
//! Limits: `SHARED_PAYLOAD_BYTES_MIN`.

use std::collections::VecDeque;
use std::io::IoSlice;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use quorate_codec::PacketId;

/// As a [`Buf`], it has the bytes that can leave now.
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

    /// The same as slices.
    fn ready(&self) -> impl Iterator<Item = &[u8]> {
        let parts = self.parts.iter().take(self.gap.map_or(usize::MAX, |gap| gap.parts_before));
        parts.map(|part| &**part).chain(self.gap.is_none().then_some(&*self.end))
    }

    /// Removes up to `count` of those bytes from the parts, and returns how many are left to remove.
    fn advance(&mut self, mut count: usize) -> usize {
        while self.gap.is_none_or(|gap| gap.parts_before > 0)
            && let Some(part) = self.parts.front_mut()
        {
            let of_part = count.min(part.len());
            part.advance(of_part);
            (self.parts_bytes, count) = (self.parts_bytes - of_part, count - of_part);
            if !part.is_empty() {
                break;
            }
            self.parts.pop_front();
            self.gap.iter_mut().for_each(|gap| gap.parts_before -= 1);
        }
        count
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

    /// Copies all bytes that can leave now into one buffer.
    pub(crate) fn joined(&mut self) -> &mut BytesMut {
        let mut joined = std::mem::take(&mut self.front);
        joined.put(&mut *self);
        self.front = joined;
        &mut self.front
    }

    /// The bytes that can leave now, in order. No slice is empty.
    fn slices(&self) -> impl Iterator<Item = &[u8]> {
        let backlog = self.backlog.iter().flat_map(|backlog| backlog.ready());
        std::iter::once(&*self.front).chain(backlog).filter(|slice| !slice.is_empty())
    }

    /// Also without capacity: a buffer that was consumed to its end reports none, and still holds its memory.
    pub(crate) fn release_buffer(&mut self) {
        if self.len() == 0 {
            *self = Output::default();
        } else if self.front.is_empty() {
            self.front = BytesMut::new();
        }
    }
}

impl Buf for Output {
    fn remaining(&self) -> usize {
        self.front.len() + self.backlog.as_deref().map_or(0, Backlog::ready_len)
    }

    fn chunk(&self) -> &[u8] {
        self.slices().next().unwrap_or_default()
    }

    fn chunks_vectored<'a>(&'a self, slices: &mut [IoSlice<'a>]) -> usize {
        slices.iter_mut().zip(self.slices()).map(|(slice, bytes)| *slice = IoSlice::new(bytes)).count()
    }

    fn advance(&mut self, count: usize) {
        let of_front = count.min(self.front.len());
        self.front.advance(of_front);
        let mut left = count - of_front;
        if let Some(backlog) = self.backlog.as_mut().filter(|_| self.front.is_empty()) {
            left = backlog.advance(left);
            if backlog.parts.is_empty() && backlog.gap.is_none() {
                self.front = std::mem::take(&mut backlog.end);
                self.backlog = None;
            }
        }
        self.front.advance(left);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes what a vectored write of so many slices and bytes would.
    fn write(output: &mut Output, slices: usize, bytes: usize) -> Vec<u8> {
        let mut slices = vec![IoSlice::new(&[]); slices];
        let count = output.chunks_vectored(&mut slices);
        assert_eq!((&*slices[0], count > 0), (output.chunk(), output.has_remaining()));
        let written: Vec<u8> = slices[..count].iter().flat_map(|slice| slice.to_vec()).take(bytes).collect();
        output.advance(written.len());
        output.release_buffer();
        written
    }

    #[test]
    fn any_size_of_write_takes_what_one_buffer_would_hold() {
        for (slices, step) in (1..5).flat_map(|slices| (1..60).map(move |step| (slices, step))) {
            let (mut output, mut added, mut taken) = (Output::default(), Vec::new(), Vec::new());
            for round in 0..255_u8 {
                let bytes: Bytes = (0..round % 23).filter(|_| round < 20).map(|byte| byte + round).collect();
                added.extend_from_slice(&bytes);
                if round % 5 < 2 {
                    output.share(&bytes)
                } else {
                    output.end().extend_from_slice(&bytes)
                }
                if usize::from(round) == step {
                    assert_eq!(output.joined(), &added[taken.len()..]);
                }
                taken.extend(write(&mut output, slices, step));
                assert_eq!(output.len(), added.len() - taken.len());
            }
            assert_eq!(taken, added, "writes of {slices} slices, {step} bytes");
        }
    }

    #[test]
    fn nothing_passes_a_gap_until_it_is_filled() {
        for step in 1..12 {
            let take_ready = |output: &mut Output| {
                let (ready, mut taken) = (output.remaining(), Vec::new());
                while output.remaining() > 0 {
                    taken.extend(write(output, 3, step));
                }
                assert!(output.joined().is_empty() && taken.len() == ready);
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
