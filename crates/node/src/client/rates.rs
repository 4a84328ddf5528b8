//! How fast one connection publishes, against the quotas of its roles and the rates of topic rules.
//!
//! Owns: the meters. Does not: refuse a message or stop the reading.
//! Invariants: a client may use one second's worth at once; a message that is refused for a rate is not charged to that rate.
//! Limits: RATE_BURST, QUOTA_DEBT_MAX; one meter for each topic rule with a rate that the client has used.

use core::time::Duration;
use std::collections::BTreeMap;
use std::num::NonZeroU64;

use quorate_access::Quota;
use quorate_codec::TopicFilter;

use super::limits::{QUOTA_DEBT_MAX, RATE_BURST};

/// The meters of one connection. Each is the time at which all that it was charged is paid for.
#[derive(Debug, Default)]
pub(super) struct Rates {
    messages: Duration,
    bytes: Duration,
    topics: BTreeMap<TopicFilter, Duration>,
}

impl Rates {
    /// Charges a message to the quotas of the roles.
    pub(super) fn charge(&mut self, quota: &Quota, bytes: usize, now: Duration) {
        if let Some(rate) = quota.messages_per_s {
            self.messages = charged(self.messages, 1, rate, now);
        }
        if let Some(rate) = quota.bytes_per_s {
            self.bytes = charged(self.bytes, bytes as u64, rate, now);
        }
    }

    /// How long the client would have to rest to be within its quotas again.
    pub(super) fn debt(&self, now: Duration) -> Duration {
        self.messages.max(self.bytes).saturating_sub(now + RATE_BURST)
    }

    /// Whether reading later has not sufficed.
    pub(super) fn is_overdrawn(&self, now: Duration) -> bool {
        self.debt(now) >= QUOTA_DEBT_MAX
    }

    /// Charges a message to the rate of a topic rule; false if it is one too many.
    pub(super) fn take(&mut self, filter: &TopicFilter, rate: NonZeroU64, now: Duration) -> bool {
        let meter = self.topics.get_mut(filter);
        let paid_at = charged(meter.as_deref().copied().unwrap_or_default(), 1, rate, now);
        if paid_at > now + RATE_BURST {
            return false;
        }
        match meter {
            Some(meter) => *meter = paid_at,
            None => drop(self.topics.insert(filter.copied(), paid_at)),
        }
        true
    }

    /// The quotas have changed. A debt from one that was raised or removed must not keep the client waiting.
    pub(super) fn forgive(&mut self, now: Duration) {
        let paid_at_most = now + RATE_BURST;
        (self.messages, self.bytes) = (self.messages.min(paid_at_most), self.bytes.min(paid_at_most));
    }

    /// Drops the meters of topic rules that hold nothing: their rules may be gone.
    pub(super) fn forget_paid(&mut self, now: Duration) {
        self.topics.retain(|_, paid_at| *paid_at > now);
    }
}

fn charged(paid_at: Duration, amount: u64, rate: NonZeroU64, now: Duration) -> Duration {
    paid_at.max(now).saturating_add(Duration::from_nanos(amount.saturating_mul(1_000_000_000) / rate))
}
