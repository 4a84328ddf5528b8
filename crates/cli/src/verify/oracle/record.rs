//! The records that the oracle keeps of publishers and connections.
//!
//! Owns: counts, gaps and sets of sequence numbers. Does not: judge them.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_codec::QoS;

pub struct PublisherRecord {
    pub qos: QoS,
    /// Messages published; their sequences are 0 to this − 1.
    pub published: u64,
    pub acked: BitSet,
    pub refused: u64,
    /// Sends beyond the first, by sequence.
    pub resends: BTreeMap<u64, u64>,
    pub link: Link,
    pub gap: Gap,
}

impl PublisherRecord {
    pub fn new(qos: QoS) -> PublisherRecord {
        let (acked, resends) = (BitSet::default(), BTreeMap::new());
        let (link, gap) = (Link::default(), Gap::default());
        PublisherRecord { qos, published: 0, acked, refused: 0, resends, link, gap }
    }
}

/// Connections of one client.
#[derive(Default)]
pub struct Link {
    pub connects: u64,
    pub sessions_lost: u64,
}

impl Link {
    pub fn reconnects(&self) -> u64 {
        self.connects.saturating_sub(1)
    }
}

/// Longest time without progress while something was waiting for it.
#[derive(Default)]
pub struct Gap {
    last: Duration,
    pub longest: Duration,
}

impl Gap {
    /// Progress at `now` on something that began to wait at `since`.
    pub fn progress(&mut self, since: Duration, now: Duration) {
        self.longest = self.longest.max(now.saturating_sub(self.last.max(since)));
        self.last = now;
    }
}

/// A growing set of small numbers, one bit each.
#[derive(Default, Clone)]
pub struct BitSet {
    words: Vec<u64>,
    pub count: u64,
}

impl BitSet {
    /// Adds `number`; true when it was not there.
    pub fn insert(&mut self, number: u64) -> bool {
        let Ok(at) = usize::try_from(number / 64) else { return false };
        if at >= self.words.len() {
            self.words.resize(at + 1, 0);
        }
        let Some(word) = self.words.get_mut(at) else { return false };
        let bit = 1_u64 << (number % 64);
        let new = *word & bit == 0;
        *word |= bit;
        self.count += u64::from(new);
        new
    }

    fn missing_words<'a>(&'a self, other: &'a BitSet) -> impl Iterator<Item = u64> + 'a {
        self.words.iter().enumerate().map(|(at, word)| word & !other.words.get(at).copied().unwrap_or(0))
    }

    pub fn count_not_in(&self, other: &BitSet) -> u64 {
        self.missing_words(other).map(|word| u64::from(word.count_ones())).sum()
    }

    pub fn first_not_in(&self, other: &BitSet) -> Option<u64> {
        let (at, word) = (0_u64..).zip(self.missing_words(other)).find(|(_, word)| *word != 0)?;
        Some(at * 64 + u64::from(word.trailing_zeros()))
    }
}
