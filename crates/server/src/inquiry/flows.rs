//! What this node knows of flows: the sessions in the partitions that it leads, and what workers have told it.
//!
//! Does not: ask other nodes, or judge; see `admin::flows`. Limits: `FLOWS_MAX`, `BRIDGES_MAX`, `FLOW_SESSIONS_LOOKED_MAX`.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_api::flows::FlowBacklog;
use quorate_node::Node;
use quorate_state::Overflow;

use crate::access::documents::flow::{client_id, session_names};
use crate::inbox::question::{NoAnswer, look};
use crate::inquiry::context::InquiryContext;
use crate::inquiry::message::{FlowSession, FlowsSeen};
use crate::limits::FLOW_SESSIONS_LOOKED_MAX;
use crate::status::flows::Heard;

/// Whether the age of the oldest message is wanted. Finding it may read the disk.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Lag {
    /// It is.
    Wanted,
    /// It is left out.
    Unwanted,
}

/// All that this node knows.
pub async fn seen(context: &InquiryContext) -> Result<FlowsSeen, NoAnswer> {
    let revision = context.access.definitions.read().revision;
    Ok(FlowsSeen {
        sessions: sessions(context, Lag::Wanted).await?,
        heard: heard(context),
        template_faults: context.diagnostics.flows.template_faults(revision, context.clock.now()),
        shortage: context.resources.held_reason(),
    })
}

/// What workers have told this node, for every defined flow.
pub fn heard(context: &InquiryContext) -> BTreeMap<String, Heard> {
    let of = |name: String| (name.clone(), context.diagnostics.flows.heard(&name, context.clock.now()));
    names(context).into_iter().map(of).collect()
}

/// The sessions of flows, and of their dead letters, whose partitions this node leads.
pub async fn sessions(
    context: &InquiryContext,
    lag: Lag,
) -> Result<BTreeMap<String, Option<FlowSession>>, NoAnswer> {
    let mut led = BTreeMap::new();
    // Only a flow's own session has a lag worth a read.
    let wanted: Vec<_> = context
        .access
        .definitions
        .read()
        .flows
        .values()
        .flat_map(|flow| session_names(flow).zip([lag, Lag::Unwanted]))
        .collect();
    for some in wanted.chunks(FLOW_SESSIONS_LOOKED_MAX).map(<[_]>::to_vec) {
        let found = look(&context.inbox, move |node, now| {
            let find = |(name, lag): (String, Lag)| {
                session(node, client_id(&name).as_str(), lag, now).map(|found| (name, found))
            };
            some.into_iter().filter_map(find).collect::<Vec<_>>()
        });
        led.extend(found.await?);
    }
    Ok(led)
}

fn names(context: &InquiryContext) -> Vec<String> {
    context.access.definitions.read().flows.keys().cloned().collect()
}

/// `None` unless this node leads the partition.
fn session(node: &Node, client_id: &str, lag: Lag, now: Duration) -> Option<Option<FlowSession>> {
    let view = node.session(client_id, now);
    let replica = view.replica.filter(|replica| replica.leading)?;
    let Some((flow, detail)) = replica.session.and_then(|detail| Some((detail.flow?, detail))) else {
        return Some(None);
    };
    let info = &detail.info;
    let percent = |part: u64, whole: u64| part.saturating_mul(100).checked_div(whole).unwrap_or(100).min(100);
    let messages = info.queued_messages + info.inflight as u64;
    let backlog = FlowBacklog {
        messages,
        bytes: info.queued_bytes + detail.inflight.sent_bytes,
        messages_max: detail.queue_messages_max,
        bytes_max: detail.queue_bytes_max,
        percent: percent(messages, detail.queue_messages_max)
            .max(percent(info.queued_bytes, detail.queue_bytes_max)),
        drops: detail.overflow == Overflow::DropOldest,
        lag_ms: match flow.oldest {
            None => Some(0),
            Some(_) if lag == Lag::Unwanted => None,
            Some(oldest) => node.entry_ages(&[(view.partition, oldest)], now).pop().flatten(),
        },
        dropped: detail.dropped.iter().map(|(_, count)| count).sum(),
        refused: detail.refused,
        position: flow.acknowledged.to_string(),
    };
    let worker_at = info.owner.map(|owner| owner.node.0);
    Some(Some(FlowSession {
        applied: replica.applied.0,
        worker_at,
        is_subscribed: info.subscriptions > 0,
        backlog,
    }))
}
