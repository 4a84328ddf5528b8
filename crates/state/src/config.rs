//! Settings of a partition's state.
//!
//! Owns: cluster-wide bounds per session and per partition. Does not: read configuration.
//! Invariants: equal on all replicas of a group at every entry; a difference would make replicas differ. What an operator changes
//! later comes as an entry.

use bytes::{BufMut, BytesMut};

use crate::ids::GroupId;
use crate::wire::{DecodeError, Reader};

/// What happens to a message for a session whose queue is full.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Overflow {
    /// The oldest queued messages make room, so no publisher waits for an absent subscriber.
    #[default]
    DropOldest,
    /// The new message is not queued for this session.
    DropNewest,
    /// The publisher gets 0x97 and the message is queued for no session of the partition.
    RejectPublisher,
}

/// The bounds of each session that an operator can change while the cluster runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SessionLimits {
    /// See [`PartitionConfig::session_expiry_max_s`].
    pub session_expiry_max_s: u32,
    /// See [`PartitionConfig::queue_messages_max`].
    pub queue_messages_max: u64,
    /// See [`PartitionConfig::queue_bytes_max`].
    pub queue_bytes_max: u64,
    /// See [`PartitionConfig::inflight_max`].
    pub inflight_max: u16,
    /// See [`PartitionConfig::subscriptions_per_session_max`].
    pub subscriptions_max: u64,
    /// See [`PartitionConfig::overflow`].
    pub overflow: Overflow,
}

impl SessionLimits {
    pub(crate) fn encode(&self, out: &mut BytesMut) {
        out.put_u32_le(self.session_expiry_max_s);
        out.put_u64_le(self.queue_messages_max);
        out.put_u64_le(self.queue_bytes_max);
        out.put_u16_le(self.inflight_max);
        out.put_u64_le(self.subscriptions_max);
        out.put_u8(match self.overflow {
            Overflow::DropOldest => 0,
            Overflow::DropNewest => 1,
            Overflow::RejectPublisher => 2,
        });
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            session_expiry_max_s: reader.u32()?,
            queue_messages_max: reader.u64()?,
            queue_bytes_max: reader.u64()?,
            inflight_max: reader.u16()?,
            subscriptions_max: reader.u64()?,
            overflow: {
                let at = reader.at();
                match reader.u8()? {
                    0 => Overflow::DropOldest,
                    1 => Overflow::DropNewest,
                    2 => Overflow::RejectPublisher,
                    tag => return Err(DecodeError::Tag { tag, at }),
                }
            },
        })
    }

    /// Content of the checkpoint record.
    pub(crate) fn record(&self) -> Vec<u8> {
        let mut out = BytesMut::new();
        self.encode(&mut out);
        out.into()
    }

    /// What [`Self::record`] gave.
    pub(crate) fn of_record(content: &bytes::Bytes) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(content);
        let limits = Self::decode(&mut reader)?;
        reader.done().map(|()| limits)
    }
}

/// Cluster settings of a partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PartitionConfig {
    /// The partition, 1 or higher.
    pub group: GroupId,
    /// Partitions of the cluster: says where a share group is at home. Never changes.
    pub partitions: u32,
    /// Longest session expiry in seconds; `u32::MAX` for none. "Never" counts as this.
    pub session_expiry_max_s: u32,
    /// Sessions in this partition, connected or not. About 500 bytes each.
    pub sessions_max: u64,
    /// Queued messages per session. 24 bytes of memory each.
    pub queue_messages_max: u64,
    /// Queued bytes per session (encoded messages, which are on disk once however many sessions queue them).
    pub queue_bytes_max: u64,
    /// Unacknowledged messages per session, if the client's Receive Maximum allows as many. 40 bytes each.
    pub inflight_max: u16,
    /// Subscriptions per session. About 200 bytes each.
    pub subscriptions_per_session_max: usize,
    /// Topics with a retained message in this partition. About 150 bytes each.
    pub retained_max: usize,
    /// What happens when a queue is full.
    pub overflow: Overflow,
}

impl PartitionConfig {
    /// The default settings for a partition.
    #[must_use]
    pub fn new(group: GroupId) -> Self {
        Self {
            group,
            partitions: 1,
            session_expiry_max_s: 7 * 24 * 3600,
            sessions_max: 1_000_000,
            queue_messages_max: 1_000_000,
            queue_bytes_max: 1 << 30,
            inflight_max: 1024,
            subscriptions_per_session_max: 1_000,
            retained_max: 1_000_000,
            overflow: Overflow::default(),
        }
    }

    /// The bounds of each session.
    #[must_use]
    pub fn session_limits(&self) -> SessionLimits {
        SessionLimits {
            session_expiry_max_s: self.session_expiry_max_s,
            queue_messages_max: self.queue_messages_max,
            queue_bytes_max: self.queue_bytes_max,
            inflight_max: self.inflight_max,
            subscriptions_max: self.subscriptions_per_session_max as u64,
            overflow: self.overflow,
        }
    }

    /// The same with other bounds of each session.
    #[must_use]
    pub fn with(self, limits: SessionLimits) -> Self {
        let SessionLimits {
            session_expiry_max_s,
            queue_messages_max,
            queue_bytes_max,
            inflight_max,
            subscriptions_max,
            overflow,
        } = limits;
        Self {
            session_expiry_max_s,
            queue_messages_max,
            queue_bytes_max,
            inflight_max,
            subscriptions_per_session_max: usize::try_from(subscriptions_max).unwrap_or(usize::MAX),
            overflow,
            ..self
        }
    }
}
