//! What a connection has yet to pull, and how much of it fits into one pull.
//!
//! Invariants: the pieces of a payload follow each other without a gap. Limits: `PULL_BYTES_MAX`, `PIECES_MAX`.
//! See: docs/decisions/0097-large-messages-are-pulled-in-pieces.md.

use std::collections::VecDeque;

use quorate_state::{DeliverySeq, Message};

use crate::edge::SessionDelivery;
use crate::limits::{DELIVERY_MEMORY_BYTES, PIECES_MAX, PULL_BYTES_MAX};
use crate::peer::Wanted;

/// About the bytes that a delivery takes in its connection.
#[derive(Clone, Copy, Debug)]
pub(super) struct Size {
    /// All but the payload. It comes with every piece.
    head: u32,
    payload: u32,
}

impl Size {
    pub(super) fn of(delivery: &SessionDelivery) -> Size {
        let message = delivery.message.as_ref();
        let payload = message.map_or(0, |message| message.payload.len());
        let head = message.map_or(0, Message::encoded_len) - payload + DELIVERY_MEMORY_BYTES;
        Size { head: narrow(head), payload: narrow(payload) }
    }

    pub(super) fn total(self) -> u32 {
        self.head.saturating_add(self.payload)
    }
}

/// Consecutive deliveries that were dropped for lack of memory.
#[derive(Debug)]
pub(super) struct Owed {
    sizes: VecDeque<Size>,
    first: DeliverySeq,
    /// What the connection has been given of the first one's payload.
    given_bytes: u32,
}

impl Owed {
    pub(super) fn new(first: DeliverySeq) -> Owed {
        Owed { sizes: VecDeque::new(), first, given_bytes: 0 }
    }

    pub(super) fn len(&self) -> usize {
        self.sizes.len()
    }

    pub(super) fn first(&self) -> DeliverySeq {
        self.first
    }

    pub(super) fn push(&mut self, delivery: &SessionDelivery) {
        if self.sizes.is_empty() {
            self.first = delivery.seq;
        }
        self.sizes.push_back(Size::of(delivery));
    }

    /// The memory that the next pull takes at least, if no piece is to be below `piece_bytes_min`.
    pub(super) fn least_bytes(&self, piece_bytes_min: usize) -> Option<usize> {
        let Size { head, payload } = *self.sizes.front()?;
        let piece = (payload as usize).div_ceil(PIECES_MAX).max(piece_bytes_min);
        Some(head as usize + piece.min((payload - self.given_bytes) as usize))
    }

    /// The next pull within so much memory, which must be at least [`Owed::least_bytes`], and the memory that it takes.
    pub(super) fn plan(&self, room_bytes: usize) -> (Wanted, usize) {
        if let Some(size) = self.sizes.front()
            && (self.given_bytes > 0 || size.total() as usize > room_bytes)
        {
            let bytes = (size.payload - self.given_bytes).min(narrow(room_bytes - size.head as usize));
            return (Wanted::Piece { offset: self.given_bytes, bytes }, size.head as usize + bytes as usize);
        }
        let (mut count, mut bytes) = (0, 0);
        for size in self.sizes.iter().map(|size| size.total() as usize) {
            if count > 0 && bytes + size > room_bytes.min(PULL_BYTES_MAX) {
                break;
            }
            (count, bytes) = (count + 1, bytes + size);
        }
        (Wanted::Deliveries(count), bytes)
    }

    /// How many deliveries remain once this has been given.
    pub(super) fn len_after(&self, wanted: Wanted) -> usize {
        match wanted {
            Wanted::Deliveries(count) => self.len() - count as usize,
            Wanted::Piece { bytes, .. } => self.len() - usize::from(bytes == self.missing_bytes()),
        }
    }

    /// The first delivery has been given.
    pub(super) fn pop(&mut self) {
        self.sizes.pop_front();
        (self.first, self.given_bytes) = (DeliverySeq(self.first.0 + 1), 0);
    }

    /// The next piece has been given. Returns how much of its payload is still missing.
    pub(super) fn advance(&mut self, bytes: u32) -> u32 {
        self.given_bytes += bytes;
        let missing_bytes = self.missing_bytes();
        if missing_bytes == 0 {
            self.pop();
        }
        missing_bytes
    }

    /// Forgets the rest of a payload that is begun.
    pub(super) fn skip_begun(&mut self) {
        if self.given_bytes > 0 {
            self.pop();
        }
    }

    /// Of the first delivery's payload.
    pub(super) fn missing_bytes(&self) -> u32 {
        self.sizes.front().map_or(0, |size| size.payload - self.given_bytes)
    }
}

fn narrow(bytes: usize) -> u32 {
    u32::try_from(bytes).unwrap_or(u32::MAX)
}
