//! The queue of a session: references to messages that wait for room in the inflight window.
//!
//! Owns: the order of the references, their number and bytes, and which blocks of them a checkpoint must write.
//! Does not: hold bodies, apply quotas or know about expiry.
//! Invariants: positions only grow; an empty queue keeps no chunks.
//! Limits: QUEUE_BLOCK_MESSAGES per block; about 25 bytes per reference: five million take 126 MB.

use std::ops::Range;

use bytes::{BufMut, Bytes, BytesMut};
use quorate_codec::{QoS, Vacant};

use crate::expiry::Expires;
use crate::ids::{LogIndex, MessageRef};
use crate::limits::QUEUE_BLOCK_MESSAGES;
use crate::wire::{DecodeError, Reader, put_count, qos_bits, qos_of_bits};
use chunks::Chunks;

mod chunks;

/// One message for one session.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Queued {
    pub(crate) message: MessageRef,
    pub(crate) expires: Expires,
    /// Number of a set of subscription identifiers of the session.
    pub(crate) identifiers: u16,
    flags: u8,
}

const _: () = assert!(size_of::<Queued>() == 24, "queues hold millions of these");

const FLAG_RETAIN: u8 = 0b100;
const FLAG_DUP: u8 = 0b1000;
const FLAG_RECEIVED: u8 = 0b1_0000;
const FLAG_SHARED: u8 = 0b10_0000;
const FLAG_ORIGIN: u8 = 0b100_0000;

impl Queued {
    const ENCODED_BYTES: usize = 23;

    pub(crate) fn new(
        message: MessageRef,
        qos: QoS,
        retain: bool,
        expires: Expires,
        identifiers: u16,
    ) -> Self {
        let flags = qos_bits(qos) | if retain { FLAG_RETAIN } else { 0 };
        Self { message, expires, identifiers, flags }
    }

    pub(crate) fn qos(&self) -> QoS {
        qos_of_bits(self.flags & 0b11).expect("flags are built from a QoS")
    }

    /// The same with at most this QoS.
    pub(crate) fn capped(self, qos: QoS) -> Self {
        Self { flags: (self.flags & !0b11) | qos_bits(self.qos().min(qos)), ..self }
    }

    pub(crate) fn retain(&self) -> bool {
        self.flags & FLAG_RETAIN != 0
    }

    /// Sent on an earlier connection.
    pub(crate) fn dup(&self) -> bool {
        self.flags & FLAG_DUP != 0
    }

    pub(crate) fn set_dup(&mut self) {
        self.flags |= FLAG_DUP;
    }

    /// The client has it: what is left to send is PUBREL. It refers to no message any more.
    pub(crate) fn is_received(&self) -> bool {
        self.flags & FLAG_RECEIVED != 0
    }

    /// As a message of a share group.
    pub(crate) fn shared(mut self) -> Self {
        self.flags |= FLAG_SHARED;
        self
    }

    /// It came from a share group, which is to be told what becomes of it.
    pub(crate) fn is_shared(&self) -> bool {
        self.flags & FLAG_SHARED != 0
    }

    /// Notes whether its entry has an origin before the message.
    pub(crate) fn with_origin(mut self, has_origin: bool) -> Self {
        self.flags |= if has_origin { FLAG_ORIGIN } else { 0 };
        self
    }

    pub(crate) fn has_origin(&self) -> bool {
        self.flags & FLAG_ORIGIN != 0
    }

    pub(crate) fn set_received(&mut self) {
        self.flags |= FLAG_RECEIVED;
        self.flags &= !(FLAG_SHARED | FLAG_ORIGIN);
        self.message = MessageRef { index: LogIndex(0), offset: 0, bytes: 0 };
        self.expires = Expires::NEVER;
        self.identifiers = 0;
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        // One check of capacity rather than six.
        let mut bytes = [0; Self::ENCODED_BYTES];
        let mut fields = bytes.as_mut_slice();
        fields.put_u64_le(self.message.index.0);
        fields.put_u32_le(self.message.offset);
        fields.put_u32_le(self.message.bytes);
        fields.put_u32_le(self.expires.0);
        fields.put_u16_le(self.identifiers);
        fields.put_u8(self.flags);
        out.extend_from_slice(&bytes);
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let message =
            MessageRef { index: LogIndex(reader.u64()?), offset: reader.u32()?, bytes: reader.u32()? };
        let expires = Expires(reader.u32()?);
        let identifiers = reader.u16()?;
        let at = reader.at();
        let flags = reader.u8()?;
        if qos_of_bits(flags & 0b11).is_none() || flags >> 7 != 0 {
            return Err(DecodeError::Tag { tag: flags, at });
        }
        Ok(Self { message, expires, identifiers, flags })
    }
}

/// The part of a queue that one record holds, as it was at one moment.
#[derive(Debug)]
pub(crate) struct Block {
    first: u64,
    messages: Chunks,
}

impl Block {
    pub(crate) fn encoded_len(&self) -> usize {
        size_of::<u64>() + size_of::<u32>() + self.messages.len() * Queued::ENCODED_BYTES
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = BytesMut::with_capacity(self.encoded_len());
        out.put_u64_le(self.first);
        put_count(&mut out, self.messages.len());
        self.messages.iter().for_each(|queued| queued.encode(&mut out));
        out.into()
    }
}

/// References in order, with a position each.
#[derive(Clone, Default, Debug)]
pub(crate) struct Queue {
    messages: Chunks,
    head: u64,
    tail: u64,
    bytes: u64,
    /// Blocks that the checkpoint has.
    stored: Range<u64>,
    /// The checkpoint has everything before this position.
    stored_to: u64,
}

impl PartialEq for Queue {
    fn eq(&self, other: &Self) -> bool {
        (self.head, self.tail, self.bytes) == (other.head, other.tail, other.bytes)
            && self.iter().eq(other.iter())
    }
}

impl Vacant for Queue {
    fn vacant<'a>() -> &'a Self {
        const { &Self { messages: Chunks::EMPTY, head: 0, tail: 0, bytes: 0, stored: 0..0, stored_to: 0 } }
    }

    fn is_vacant(&self) -> bool {
        // A drained queue still has its positions.
        self.tail == 0
    }
}

impl Queue {
    pub(crate) fn len(&self) -> u64 {
        self.tail - self.head
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.head == self.tail
    }

    /// Sum of the message sizes.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(crate) fn positions(&self) -> Range<u64> {
        self.head..self.tail
    }

    pub(crate) fn front(&self) -> Option<&Queued> {
        self.messages.front()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Queued> {
        self.messages.iter()
    }

    pub(crate) fn push(&mut self, queued: Queued) {
        self.messages.push(queued);
        self.tail += 1;
        self.bytes += u64::from(queued.message.bytes);
    }

    pub(crate) fn pop(&mut self) -> Option<Queued> {
        let queued = self.messages.pop()?;
        self.advance(1, queued.message.bytes.into());
        Some(queued)
    }

    /// Removes messages from the front until `goes` says no. Returns their number and bytes.
    pub(crate) fn remove_while(&mut self, mut goes: impl FnMut(&Queued) -> bool) -> (u64, u64) {
        let (mut count, mut bytes) = (0, 0);
        self.iter().take_while(|queued| goes(queued)).for_each(|queued| {
            count += 1;
            bytes += u64::from(queued.message.bytes);
        });
        self.messages.remove_front(count);
        self.advance(count as u64, bytes);
        (count as u64, bytes)
    }

    fn advance(&mut self, count: u64, bytes: u64) {
        self.head += count;
        self.bytes -= bytes;
        if self.head == self.tail {
            self.messages = Chunks::EMPTY;
            // The next message begins a new block.
            self.tail = self.tail.next_multiple_of(QUEUE_BLOCK_MESSAGES);
            self.head = self.tail;
        }
    }

    /// All blocks, as records: block number and content.
    pub(crate) fn records(&self) -> impl Iterator<Item = (u64, Vec<u8>)> {
        self.blocks_from(self.head).map(|(number, block)| (number, block.encode()))
    }

    /// The blocks that have this position or later ones, with their numbers.
    fn blocks_from(&self, position: u64) -> impl Iterator<Item = (u64, Block)> {
        let place = |position: u64| usize::try_from(position - self.head).expect("the queue is in memory");
        block_numbers(&(position..self.tail)).map(move |number| {
            let first = self.head.max(number * QUEUE_BLOCK_MESSAGES);
            let end = self.tail.min((number + 1) * QUEUE_BLOCK_MESSAGES);
            (number, Block { first, messages: self.messages.slice(place(first)..place(end)) })
        })
    }

    /// Calls `put` for the blocks whose record must be written (content) or deleted (`None`), and notes that it was.
    pub(crate) fn changes(&mut self, mut put: impl FnMut(u64, Option<Block>)) {
        let live =
            if self.is_empty() { self.stored.end..self.stored.end } else { block_numbers(&self.positions()) };
        for number in self.stored.start..self.stored.end.min(live.start) {
            put(number, None);
        }
        for (number, block) in self.blocks_from(self.stored_to.max(self.head)) {
            put(number, Some(block));
        }
        self.stored = live;
        self.stored_to = self.tail;
    }

    /// Numbers of the blocks that the checkpoint has.
    pub(crate) fn stored_blocks(&self) -> Range<u64> {
        self.stored.clone()
    }

    /// A queue whose blocks are still to be given, by [`Self::restore_block`] in ascending order.
    pub(crate) fn restored(positions: Range<u64>) -> Self {
        let stored = block_numbers(&positions);
        let Range { start, end } = positions;
        Self { head: start, tail: end, stored_to: end, stored, ..Self::default() }
    }

    /// Adds a block's content; what has been taken from the queue since it was written is left out.
    pub(crate) fn restore_block(&mut self, content: &Bytes) -> Result<(), DecodeError> {
        let mut reader = Reader::new(content);
        let first = reader.u64()?;
        let count = u64::from(reader.u32()?);
        for position in first..first.saturating_add(count) {
            let queued = Queued::decode(&mut reader)?;
            // Nothing fits after a gap, so the queue is then not whole.
            if position < self.tail && position == self.head + self.messages.len() as u64 {
                self.bytes += u64::from(queued.message.bytes);
                self.messages.push(queued);
            }
        }
        reader.done()
    }

    /// Whether all positions are there: false after a restore with missing blocks.
    pub(crate) fn is_whole(&self) -> bool {
        self.messages.len() as u64 == self.len()
    }
}

fn block_numbers(positions: &Range<u64>) -> Range<u64> {
    if positions.is_empty() {
        return 0..0;
    }
    positions.start / QUEUE_BLOCK_MESSAGES..positions.end.div_ceil(QUEUE_BLOCK_MESSAGES)
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, VecDeque};

    use super::*;

    pub(super) fn message(number: u64) -> Queued {
        let message = MessageRef { index: LogIndex(number), offset: 7, bytes: 10 };
        Queued::new(message, QoS::AtLeastOnce, number.is_multiple_of(2), Expires(9), 3)
    }

    fn restored(queue: &Queue, store: &BTreeMap<u64, Vec<u8>>) -> Queue {
        let mut copy = Queue::restored(queue.positions());
        for content in store.values() {
            copy.restore_block(&Bytes::copy_from_slice(content)).unwrap();
        }
        copy
    }

    #[test]
    fn queue_with_changes_applied_to_a_store_restores_equal() {
        let mut queue = Queue::default();
        let mut store: BTreeMap<u64, Vec<u8>> = BTreeMap::new();
        let mut seed = 3_u64;
        let mut next = 0;
        let mut expected: VecDeque<u64> = VecDeque::new();
        for round in 0..400_u64 {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            let pushes = (seed >> 33) % 900;
            let pops = if round % 7 == 0 { u64::MAX } else { (seed >> 50) % 900 };
            for _ in 0..pushes {
                queue.push(message(next));
                expected.push_back(next);
                next += 1;
            }
            for _ in 0..pops {
                let popped = queue.pop();
                assert_eq!(popped.map(|queued| queued.message.index.0), expected.pop_front());
                if popped.is_none() {
                    break;
                }
            }
            if round % 3 == 0 {
                queue.changes(|number, content| {
                    match content {
                        Some(block) => store.insert(number, block.encode()),
                        None => store.remove(&number),
                    };
                });
                let copy = restored(&queue, &store);
                assert_eq!(copy, queue);
                assert!(copy.is_whole());
                assert_eq!(copy.stored_blocks().count(), store.len());
                assert!(store.len() as u64 <= queue.len() / QUEUE_BLOCK_MESSAGES + 2);
            }
            assert_eq!(queue.len(), expected.len() as u64);
            assert_eq!(queue.bytes(), 10 * queue.len());
        }
    }

    #[test]
    fn removing_many_leaves_what_as_many_pops_leave() {
        for (pushed, popped) in [(5, 2), (62, 0), (62, 1), (100, 40)] {
            let mut whole = Queue::default();
            (0..pushed).for_each(|number| whole.push(message(number)));
            (0..popped).for_each(|_| _ = whole.pop());
            let mut expected = whole.clone();
            for count in 0..=whole.len() {
                let mut queue = whole.clone();
                assert_eq!(
                    queue.remove_while(|queued| queued.message.index.0 < popped + count),
                    (count, 10 * count)
                );
                assert!(queue == expected && queue.is_whole(), "{pushed} {popped} {count}");
                assert_eq!(queue.pop(), expected.pop());
            }
        }
    }

    #[test]
    fn changes_after_one_push_on_a_long_backlog_writes_one_block() {
        let mut queue = Queue::default();
        for number in 0..100_000 {
            queue.push(message(number));
        }
        queue.changes(|_, _| {});
        queue.push(message(100_000));
        let mut written = 0;
        queue.changes(|_, content| written += usize::from(content.is_some()));
        assert_eq!(written, 1);
        queue.changes(|_, _| panic!("nothing changed"));
    }

    #[test]
    fn blocks_that_are_encoded_later_are_those_of_their_checkpoint() {
        let (mut queue, mut changes) = (Queue::default(), crate::Changes::default());
        (0..1_100).for_each(|number| queue.push(message(number)));
        queue.pop();
        let expected: Vec<_> =
            queue.records().map(|(number, content)| (vec![number as u8], Some(content))).collect();
        queue.changes(|number, block| changes.push_block(vec![number as u8], block));
        for number in 1_100..3_000 {
            queue.push(message(number));
            queue.pop();
        }
        assert_eq!(changes.bytes(), 3 * (1 + 12) + 1_099 * 23);
        assert_eq!(changes.encode(), expected);
    }

    #[test]
    fn is_whole_with_a_missing_block_is_false() {
        let mut queue = Queue::default();
        for number in 0..2_000 {
            queue.push(message(number));
        }
        let mut store: BTreeMap<u64, Vec<u8>> = queue.records().collect();
        assert!(restored(&queue, &store).is_whole());
        store.remove(&1);
        assert!(!restored(&queue, &store).is_whole());
    }
}
