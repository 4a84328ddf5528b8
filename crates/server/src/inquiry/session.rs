//! Explains or sums up one session from this node's replica.
//!
//! Owns: the translation into the API's types. Does not: judge; see `session_findings`. Limits: `ADMIN_SUBSCRIPTIONS_MAX`.

use quorate_access::{Mode, Policy};
use quorate_api::{
    DroppedCount, InflightState, OldestMessage, QueueState, SessionExplanation, SessionNode, SessionOwner,
    SessionState, SessionSummary, SubscriptionState,
};
use quorate_codec::Text;
use quorate_node::node::stored_rights::rights_of;
use quorate_node::node::{NodeStatus, ReplicaView, SessionRow, SessionView};
use quorate_state::command::SessionExpiry;
use quorate_state::{InflightDetail, NodeId, SessionDetail, Timestamp};

use crate::access::wall_time;
use crate::disk::founding::overflow_name;
use crate::inbox::question::{NoAnswer, Question, ask_bounded};
use crate::inquiry::context::{InquiryContext, Names};
use crate::inquiry::decision;
use crate::inquiry::session_findings::findings;
use crate::limits::ADMIN_SUBSCRIPTIONS_MAX;
use crate::status::metrics::reason_name;

/// What is known here of a client identifier; the explanation when there is a replica of its home partition.
pub async fn explain_here(
    context: &InquiryContext,
    client_id: String,
) -> Result<(SessionView, NodeStatus, Option<SessionExplanation>), NoAnswer> {
    let asked = client_id.clone();
    let view = ask_bounded(&context.inbox, |answer| Question::Session { client_id: asked, answer }).await?;
    let status = ask_bounded(&context.inbox, Question::Status).await?;
    let explained = view.replica.as_ref().map(|replica| {
        let mut explained = explanation(&status, client_id, &view, replica);
        if let Some((state, detail)) = explained.session.as_mut().zip(replica.session.as_ref()) {
            decide(&context.access.definitions.read().policy, detail, &mut state.subscriptions);
        }
        explained
    });
    Ok((view, status, explained))
}

fn explanation(
    status: &NodeStatus,
    client_id: String,
    view: &SessionView,
    replica: &ReplicaView,
) -> SessionExplanation {
    let mut explanation = SessionExplanation {
        client_id,
        partition: view.partition.0,
        leader: view.leader.map(|leader| node_of(status, leader)),
        read_from: node_of(status, status.id),
        leading: replica.leading,
        applied: replica.applied.0,
        committed: replica.committed.0,
        session: replica.session.as_ref().map(|session| state(status, session, replica.now)),
        findings: Vec::new(),
    };
    explanation.findings = findings(&explanation);
    explanation
}

/// Adds the rule that decides about each subscription. A session does not store the roles that a token claimed, so its holder
/// counts with all roles of the issuer.
fn decide(policy: &Policy, detail: &SessionDetail, shown: &mut [SubscriptionState]) {
    // No rule decides about a flow: its definition gives it its topics.
    if policy.mode() == Mode::Open || detail.flow.is_some() {
        return;
    }
    let rights = rights_of(policy, &detail.info.identity, detail.info.client_id.as_str(), wall_time());
    for (shown, subscription) in shown.iter_mut().zip(&detail.subscriptions) {
        shown.access = Some(match &rights {
            Ok(rights) => decision::of_rule(rights.subscribe(&subscription.filter)),
            Err(refusal) => decision::of_refusal(refusal),
        });
    }
}

/// Name and admin URL of a node.
pub fn node_of(status: &NodeStatus, node: NodeId) -> SessionNode {
    let record = status.nodes.iter().map(|(record, _)| record).find(|record| record.id == node);
    let text = |text: &Text| text.as_str().to_owned();
    SessionNode {
        id: node.0,
        name: record.map(|record| text(&record.name)).unwrap_or_default(),
        admin: record.map(|record| text(&record.admin)).filter(|admin| !admin.is_empty()),
    }
}

fn state(status: &NodeStatus, detail: &SessionDetail, now: Timestamp) -> SessionState {
    let info = &detail.info;
    let seconds = |from: Timestamp, to: Timestamp| to.0.saturating_sub(from.0) / 1000;
    let subscriptions = detail.subscriptions.iter().take(ADMIN_SUBSCRIPTIONS_MAX);
    SessionState {
        session: info.session.0,
        epoch: info.epoch.0,
        principal: info.principal.as_str().to_owned(),
        durable: info.durable,
        owner: info.owner.map(|owner| SessionOwner {
            node: node_of(status, owner.node),
            incarnation: owner.incarnation.0,
            connection: owner.conn.0,
        }),
        offline_s: info.offline_since.map(|since| seconds(since, now)),
        expiry_s: match info.expiry {
            SessionExpiry::AtClose => Some(0),
            SessionExpiry::After(expiry_s) => Some(expiry_s),
            SessionExpiry::Never => None,
        },
        ends_in_s: detail.ends.map(|end| seconds(now, end)),
        subscription_count: detail.subscriptions.len() as u64,
        subscriptions: subscriptions
            .map(|subscription| SubscriptionState {
                filter: subscription.filter.as_str().to_owned(),
                qos: subscription.options.qos as u8,
                no_local: subscription.options.no_local,
                identifier: subscription.identifier,
                access: None,
            })
            .collect(),
        queue: QueueState {
            messages: info.queued_messages,
            bytes: info.queued_bytes,
            messages_max: detail.queue_messages_max,
            bytes_max: detail.queue_bytes_max,
            overflow: overflow_name(detail.overflow).to_owned(),
        },
        inflight: inflight(&detail.inflight, detail.window, detail.receive_max),
        inbound: detail.inbound as u64,
        dropped: detail
            .dropped
            .iter()
            .map(|(reason, count)| DroppedCount { reason: reason_name(*reason).to_owned(), count: *count })
            .collect(),
        refused: detail.refused,
    }
}

fn inflight(inflight: &InflightDetail, window: u16, receive_max: u16) -> InflightState {
    InflightState {
        sent: inflight.sent,
        held: inflight.held,
        window,
        receive_max,
        sent_bytes: inflight.sent_bytes,
        sent_bytes_max: inflight.sent_bytes_max,
        awaiting_puback: inflight.awaiting_puback,
        awaiting_pubrec: inflight.awaiting_pubrec,
        awaiting_pubcomp: inflight.awaiting_pubcomp,
        oldest: inflight.oldest.map(|oldest| OldestMessage {
            packet_id: oldest.packet_id.get(),
            qos: oldest.qos as u8,
            entry: oldest.entry.map(|index| index.0),
            sent_before: oldest.sent_before,
        }),
    }
}

/// A session as a list shows it.
pub fn summary(names: &Names, SessionRow { partition, info, offline_ms }: &SessionRow) -> SessionSummary {
    SessionSummary {
        client_id: info.client_id.as_str().to_owned(),
        partition: partition.0,
        owner: info.owner.map(|owner| owner.node.0),
        durable: info.durable,
        subscriptions: info.subscriptions as u64,
        queued_messages: info.queued_messages,
        queued_bytes: info.queued_bytes,
        inflight: info.inflight as u64,
        node: info.owner.and_then(|owner| names.get(&owner.node).cloned()),
        offline_s: offline_ms.map(|ms| ms / 1000),
    }
}
