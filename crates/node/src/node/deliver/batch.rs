//! The deliveries of one partition for one node, gathered for a frame.
//!
//! Invariants: a repeat names an earlier delivery that carries its message. Limits: `DELIVER_BYTES_MAX`, and the send windows.

use std::collections::BTreeMap;

use quorate_state::{ConnId, Message, MessageRef, SessionId};

use crate::consensus::log::Place;
use crate::edge::SessionDelivery;
use crate::peer::{Omission, Source};

/// Bytes that fill a frame. Messages that may be repeated do not count, or a large one would end its frame before any repeat.
const DELIVER_BYTES_MAX: usize = 256 * 1024;

/// About what a delivery takes in a frame, besides its message.
const DELIVERY_OVERHEAD_BYTES: usize = 48;

#[derive(Debug, Default)]
pub(in crate::node) struct DeliveryBatch {
    pub(super) items: Vec<(ConnId, SessionId, SessionDelivery)>,
    pub(super) omissions: Vec<Omission>,
    /// The first item with each message that may be repeated.
    carriers: BTreeMap<MessageRef, usize>,
    bytes: usize,
}

impl DeliveryBatch {
    /// A message that a further delivery can repeat.
    pub(super) fn message(&self, message: MessageRef) -> Option<&Message> {
        self.items.get(*self.carriers.get(&message)?)?.2.message.as_ref()
    }

    /// Adds a delivery, with the place of its message if that may be repeated. Returns the bytes that this adds to the frame.
    pub(super) fn push(
        &mut self,
        delivery: (ConnId, SessionId, SessionDelivery),
        place: Option<MessageRef>,
    ) -> usize {
        let (item, mut bytes) =
            (self.items.len(), delivery.2.message.as_ref().map_or(0, Message::encoded_len));
        match place.map(|place| *self.carriers.entry(place).or_insert(item)) {
            None => self.bytes += bytes,
            Some(carrier) if carrier == item => {}
            Some(carrier) => {
                self.omissions.push(Omission { item, source: Source::Item(carrier) });
                bytes = 0;
            }
        }
        self.items.push(delivery);
        self.bytes += DELIVERY_OVERHEAD_BYTES;
        bytes + DELIVERY_OVERHEAD_BYTES
    }

    /// Adds a delivery whose message the receiver has in its log. Returns the bytes that this adds to the frame.
    pub(super) fn push_reference(
        &mut self,
        delivery: (ConnId, SessionId, SessionDelivery),
        place: Place,
    ) -> usize {
        self.omissions.push(Omission { item: self.items.len(), source: Source::Log(place) });
        self.items.push(delivery);
        self.bytes += DELIVERY_OVERHEAD_BYTES + size_of::<Place>();
        DELIVERY_OVERHEAD_BYTES + size_of::<Place>()
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes >= DELIVER_BYTES_MAX
    }
}
