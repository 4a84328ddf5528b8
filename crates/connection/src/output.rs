//! The bytes that wait for a client.
//!
//! A large payload stays shared, and is copied piece by piece as the client takes it. Otherwise one broadcast would take its size in memory for
//! every subscriber.
//! Invariants: bytes leave in the order in which they were added. Limits: `SHARED_PAYLOAD_BYTES_MIN`, `OUTPUT_PIECE_BYTES`.

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};

#[derive(Debug, Default)]
pub(crate) struct Output {
    /// What leaves next.
    front: BytesMut,
    backlog: Option<Box<Backlog>>,
}

/// Everything from the first shared payload on.
#[derive(Debug, Default)]
struct Backlog {
    /// Payloads, and the packets between them.
    parts: VecDeque<Bytes>,
    parts_bytes: usize,
    /// Packets after the last payload.
    end: BytesMut,
}

impl Output {
    pub(crate) fn len(&self) -> usize {
        self.front.len() + self.backlog.as_ref().map_or(0, |backlog| backlog.parts_bytes + backlog.end.len())
    }

    /// Where the next packet is written.
    pub(crate) fn end(&mut self) -> &mut BytesMut {
        self.backlog.as_mut().map_or(&mut self.front, |backlog| &mut backlog.end)
    }

    /// Appends a payload without copying it.
    pub(crate) fn share(&mut self, payload: &Bytes) {
        let backlog = self.backlog.get_or_insert_default();
        backlog.parts_bytes += backlog.end.len() + payload.len();
        backlog.parts.extend([backlog.end.split().freeze(), payload.clone()]);
    }

    /// The first bytes. They are topped up to `wanted` once half is gone, so that the buffer can be reused.
    pub(crate) fn front(&mut self, wanted: usize) -> &mut BytesMut {
        if self.backlog.is_none() || self.front.len() > wanted / 2 {
            return &mut self.front;
        }
        self.front.reserve(wanted.min(self.len()) - self.front.len());
        while self.front.len() < wanted
            && let Some(backlog) = &mut self.backlog
        {
            if let Some(part) = backlog.parts.front_mut() {
                let piece = part.split_to(part.len().min(wanted - self.front.len()));
                self.front.extend_from_slice(&piece);
                backlog.parts_bytes -= piece.len();
                if part.is_empty() {
                    backlog.parts.pop_front();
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
}
