//! When TCP is to acknowledge a client's bytes at once, because no answer will carry that acknowledgement.
//!
//! Owns: the decision. Does not: touch the socket. Limits: `QUICK_ACKS_MAX`. See: docs/decisions/0111-quick-acks.md.

use crate::limits::QUICK_ACKS_MAX;

/// Bytes were read since the last write.
const OWED: u8 = 0x80;
const _: () = assert!(QUICK_ACKS_MAX < OWED);

/// [`OWED`], and how many quick acknowledgements are left. A connection's task has room for one byte.
#[derive(Default)]
pub struct QuickAcks(u8);

impl QuickAcks {
    /// The socket was read, and then written.
    pub fn moved(&mut self, read: usize, written: usize) {
        if written > 0 {
            self.0 &= !OWED;
        } else if read > 0 {
            self.0 |= OWED;
        }
    }

    /// The client has shown that it sends more than acknowledgements, so its next bytes may be urgent.
    pub fn refill(&mut self) {
        self.0 = (self.0 & OWED) | QUICK_ACKS_MAX;
    }

    /// Whether to acknowledge now, before the connection waits.
    pub fn take(&mut self, answer_follows: bool) -> bool {
        let (is_owed, left) = (self.0 & OWED != 0, self.0 & !OWED);
        let is_due = is_owed && !answer_follows && left > 0;
        self.0 = if answer_follows { QUICK_ACKS_MAX } else { left - u8::from(is_due) };
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many of 200 unanswered reads are acknowledged.
    fn acknowledged(acks: &mut QuickAcks) -> usize {
        let mut read = || {
            acks.moved(4, 0);
            acks.take(false)
        };
        (0..200).filter(|_| read()).count()
    }

    #[test]
    fn only_a_read_without_an_answer_is_acknowledged_and_only_once() {
        let mut acks = QuickAcks::default();
        acks.moved(20, 0);
        assert!(!acks.take(true), "the answer will carry it");
        assert!(!acks.take(false), "nothing was read since");
        acks.moved(2, 0);
        acks.moved(0, 2);
        assert!(!acks.take(false), "a write has carried it");
        acks.moved(4, 0);
        acks.moved(0, 0);
        acks.refill();
        assert!(acks.take(false));
        assert!(!acks.take(false));
    }

    #[test]
    fn client_that_only_acknowledges_gets_none_until_it_asks_or_publishes() {
        let mut acks = QuickAcks::default();
        acks.take(true);
        assert_eq!(acknowledged(&mut acks), usize::from(QUICK_ACKS_MAX));
        assert_eq!(acknowledged(&mut acks), 0);
        acks.take(true);
        assert_eq!(acknowledged(&mut acks), usize::from(QUICK_ACKS_MAX));
        acks.refill();
        assert_eq!(acknowledged(&mut acks), usize::from(QUICK_ACKS_MAX));
    }
}
