//! Room for large packets while they are being read.
//!
//! Owns: [`LargePackets`], the room of all connections; [`Reserved`], that of one. Does not: read, or decode.
//! Invariants: whoever has room has it for a whole packet, so what is begun can always be ended; room is given in the order in
//! which it was asked for, and who has something else to do meanwhile asks anew.
//! Limits: `LARGE_PACKET_BYTES` are read without asking; `memory::shares` says how much room there is.

use std::sync::Arc;

use bytes::BytesMut;
use quorate_codec::announced_len;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::limits::{CLIENT_READ_BYTES, LARGE_PACKET_BYTES, LARGE_READ_BYTES_MAX};
use crate::net::read_buffer;

/// Bytes of a permit.
const UNIT_BYTES: usize = 4096;

/// So much of a packet tells its length.
const FIXED_HEADER_BYTES_MAX: usize = 5;

/// The room of all connections.
pub struct LargePackets {
    free: Arc<Semaphore>,
    units_max: usize,
}

/// The room that one connection has; none at first.
#[derive(Default)]
pub struct Reserved(Option<Box<(usize, OwnedSemaphorePermit)>>);

impl LargePackets {
    /// Room for so many bytes.
    pub fn new(bytes_max: usize) -> LargePackets {
        let units_max = (bytes_max / UNIT_BYTES).clamp(1, Semaphore::MAX_PERMITS);
        LargePackets { free: Arc::new(Semaphore::new(units_max)), units_max }
    }

    /// Waits for room for a packet of so many bytes. Nothing is lost when the caller gives up.
    pub async fn reserve(&self, bytes: usize, reserved: &mut Reserved) {
        reserved.0 = None;
        let units = (bytes / UNIT_BYTES).clamp(1, self.units_max);
        let permits = self.free.clone().acquire_many_owned(u32::try_from(units).unwrap_or(u32::MAX));
        // The semaphore is never closed.
        reserved.0 = permits.await.ok().map(|permits| Box::new((bytes, permits)));
    }
}

impl Reserved {
    /// Bytes of the large packet that `input` begins with, if there is no room for it yet. What is not needed any more is
    /// given back.
    pub fn lacks(&mut self, input: &[u8]) -> Option<usize> {
        let packet = announced_len(input).filter(|bytes| *bytes > LARGE_PACKET_BYTES);
        let has = self.0.as_deref().map(|(bytes, _)| *bytes);
        if has.is_some() && has != packet {
            self.0 = None;
        }
        packet.filter(|bytes| has != Some(*bytes))
    }

    /// Whether this connection has room, and none is left for others. A waiter takes what is free, even if that is too little.
    pub fn is_contended(&self) -> bool {
        self.0.as_deref().is_some_and(|(_, permits)| permits.semaphore().available_permits() == 0)
    }

    /// How much to read at once of the packet that has room. The read ends just behind it, because the start of the next one is copied.
    pub fn read_bytes(&self, input: &[u8]) -> Option<usize> {
        let missing = self.0.as_deref()?.0.checked_sub(input.len()).filter(|missing| *missing > 0)?;
        Some((missing + FIXED_HEADER_BYTES_MAX).min(LARGE_READ_BYTES_MAX))
    }

    /// Grows `input` to the reserved size, and a last read beyond it. Growing with each read would copy the packet twice.
    pub fn allocate(&self, input: &mut BytesMut) {
        let Some((bytes, _)) = self.0.as_deref() else { return };
        let additional = (bytes + CLIENT_READ_BYTES).saturating_sub(input.len());
        if !input.try_reclaim(additional) {
            read_buffer::replace(input, additional);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The beginning of a PUBLISH of so many bytes behind its fixed header.
    fn publish(remaining: usize) -> Vec<u8> {
        let byte = |place: usize| u8::try_from((remaining >> (7 * place)) & 0x7f).unwrap();
        vec![0x30, byte(0) | 0x80, byte(1) | 0x80, byte(2), 0, 1]
    }

    #[tokio::test]
    async fn room_is_given_for_whole_packets_and_comes_back_with_the_next_one() {
        let large = LargePackets::new(2_000_000);
        let (mut first, mut second) = (Reserved::default(), Reserved::default());
        assert_eq!(first.lacks(&publish(1000)), None, "a small one needs none");
        let bytes = first.lacks(&publish(1_500_000)).expect("it is large");
        large.reserve(bytes, &mut first).await;
        assert_eq!(first.lacks(&publish(1_500_000)), None);
        assert_eq!(first.read_bytes(&[]), Some(LARGE_READ_BYTES_MAX));
        assert_eq!(first.read_bytes(&vec![0; bytes - 100]), Some(100 + FIXED_HEADER_BYTES_MAX));
        assert_eq!([first.read_bytes(&vec![0; bytes]), second.read_bytes(&[])], [None, None]);
        let other = second.lacks(&publish(1_000_000)).expect("it is large");
        tokio::select! {
            biased;
            () = large.reserve(other, &mut second) => panic!("there is no room for both"),
            is_contended = async { first.is_contended() } => assert!(is_contended),
        }
        assert!(!first.is_contended(), "the other has given up");
        assert_eq!(first.lacks(&[0xc0]), None, "the packet is over");
        large.reserve(other, &mut second).await;
        assert_eq!(second.lacks(&publish(1_000_000)), None);
        assert_eq!(second.lacks(&publish(900_000)), Some(900_004), "room is for one packet");
        large.reserve(usize::MAX, &mut first).await;
        assert!(first.0.is_some(), "more than there is counts as all of it");
    }
}
