//! The replicated state machines: what every replica of a group computes alike.
//!
//! Owns: the state of a partition ([`Partition`]) and of the control group ([`Control`]), the commands that
//! change them and the effects that come out.
//! Does not: replicate, persist, send, read a clock or draw a random number. Time is the stamp in the entry.
//! Invariants: `apply` is total and deterministic: equal state and equal entry give equal state and equal effects.
//! Limits: see `limits`. Every change to what is encoded here is a format change.
//! See: docs/decisions/0001-session-homed-partitions.md, docs/formats/entry.md.
#![cfg_attr(test, allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::cast_possible_truncation))]

pub mod command;
pub mod config;
pub mod control;
pub mod definitions;
pub mod effect;
pub mod entry;
pub mod field;
pub mod fit;
pub mod flow;
pub mod hash;
pub mod ids;
pub mod limits;
pub mod machine;
pub mod once;
pub mod partition;
pub mod resource;
pub mod site;
pub mod small_map;
pub mod topic_trie;

mod changes;
mod deferred;
mod delivery;
mod dirty_keys;
mod dispatch;
mod displaced;
mod drops;
mod encode;
mod expiry;
mod group_state;
mod hold;
mod identifiers;
mod inbound;
mod inflight;
mod joined_shares;
mod live;
mod outbox;
mod owed;
mod parted;
mod principal;
mod queue;
mod queue_size;
mod record;
mod reply;
mod retained;
mod route_targets;
mod session;
mod session_subscriptions;
mod share;
mod stream;
mod subscription;
mod subscription_list;
mod taken;
#[cfg(test)]
mod testing;
mod will;
mod wire;

pub use changes::Changes;
pub use command::{
    Batch, Command, Identity, LeaderCommand, Message, PublishTarget, Segment, ShareMember, Voucher, Will,
    WillAuthor,
};
pub use config::{Overflow, PartitionConfig, SessionLimits};
pub use control::{ClusterConfig, Control, LEVEL, NodeStatus};
pub use effect::{Effect, Reply};
pub use encode::MessageOutline;
pub use entry::{BatchBuilder, BatchView};
pub use ids::*;
pub use machine::Machine;
pub use outbox::{Awaited, OutboxItem};
pub use partition::{
    Counts, FLOW_SESSION, FlowDetail, InflightDetail, NO_SESSION, NO_SUCH_RETAINED, OldestInflight,
    Partition, SessionDetail, SessionInfo, SessionRef, ShareInfo, ShareMemberInfo,
};
pub use record::RestoreError;
pub use retained::{RetainedItem, RetainedLook, RetainedSlice, TopicUsage};
pub use route_targets::RouteTargets;
pub use subscription_list::SubscriptionList;
pub use topic_trie::TopicTrie;
pub use wire::DecodeError;
