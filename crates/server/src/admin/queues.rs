//! `/v1/queues` and `/v1/slow-consumers`: where messages wait, and for whom, over the whole cluster.
//!
//! Owns: the choice of the first ones out of what the nodes say. Does not: rank; each node gives its own first ones.
//! Limits: `ADMIN_TOP_MAX` entries.

use std::cmp::Reverse;

use axum::Json;
use axum::extract::State;
use quorate_api::{ErrorBody, LongestQueues, QueueLength, SlowConsumer, SlowConsumers};
use serde::Deserialize;

use crate::admin::error::{ApiError, ApiQuery};
use crate::admin::gather::{Gathered, Places, ask_all, gather, named};
use crate::admin::state::AdminState;
use crate::inquiry::message::{Answer, Inquiry};
use crate::limits::ADMIN_TOP_MAX;

/// How many.
#[derive(Debug, Default, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub struct TopQuery {
    /// Number of entries, at most 100; default 20.
    top: Option<usize>,
    /// Only client identifiers with this prefix.
    prefix: Option<String>,
    /// Of the top entries, only those whose oldest message has waited at least this many seconds.
    older_than_s: Option<u64>,
    /// Rank queues by messages or by bytes.
    #[serde(default)]
    by: By,
}

/// By what queues are long.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, utoipa::ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum By {
    /// Messages.
    #[default]
    Messages,
    /// Bytes.
    Bytes,
}

/// Entries of an answer that does not say how many.
const TOP: usize = 20;

impl TopQuery {
    fn top(&self) -> usize {
        self.top.unwrap_or(TOP).clamp(1, ADMIN_TOP_MAX)
    }

    fn prefix(&self) -> String {
        self.prefix.clone().unwrap_or_default()
    }

    /// Whether something that has waited for so long is wanted. What is not known is not.
    fn is_old(&self, age_ms: Option<u64>) -> bool {
        self.older_than_s.is_none_or(|least| age_ms.is_some_and(|age| age / 1000 >= least))
    }
}

/// The longest queues of the cluster, longest first.
#[utoipa::path(get, path = "/v1/queues", params(TopQuery), responses(
    (status = 200, description = "Queues", body = LongestQueues),
    (status = 503, description = "The node does not answer in time", body = ErrorBody)
))]
pub async fn queues(
    State(admin): State<AdminState>,
    ApiQuery(query): ApiQuery<TopQuery>,
) -> Result<Json<LongestQueues>, ApiError> {
    let top = query.top();
    let places = Places::of(&admin).await?;
    let groups = places.all();
    let found = gather(&admin.inquiry, &places, &groups, |groups| Inquiry::Queues {
        groups,
        prefix: query.prefix(),
        by_bytes: query.by == By::Bytes,
        top,
    });
    let Gathered { answers, incomplete } = found.await;
    let mut queues: Vec<QueueLength> = Vec::new();
    let mut whole = true;
    for answer in answers {
        if let Answer::Queues(rows, all) = answer {
            queues.extend(rows);
            whole &= all;
        }
    }
    queues.retain(|queue| query.is_old(queue.oldest_ms));
    queues.sort_by(|left, right| {
        let rank = |queue: &QueueLength| {
            Reverse(match query.by {
                By::Messages => (queue.messages, queue.bytes),
                By::Bytes => (queue.bytes, queue.messages),
            })
        };
        rank(left).cmp(&rank(right)).then_with(|| left.client_id.cmp(&right.client_id))
    });
    queues.truncate(top);
    Ok(Json(LongestQueues { queues, incomplete_groups: incomplete, complete: whole }))
}

/// Connected clients that read or acknowledge too slowly, largest backlog first.
#[utoipa::path(get, path = "/v1/slow-consumers", params(TopQuery), responses(
    (status = 200, description = "Consumers", body = SlowConsumers),
    (status = 503, description = "The node does not answer in time", body = ErrorBody)
))]
pub async fn slow_consumers(
    State(admin): State<AdminState>,
    ApiQuery(query): ApiQuery<TopQuery>,
) -> Result<Json<SlowConsumers>, ApiError> {
    let top = query.top();
    let places = Places::of(&admin).await?;
    let groups = places.all();
    let sessions = gather(&admin.inquiry, &places, &groups, |groups| Inquiry::SlowSessions {
        groups,
        prefix: query.prefix(),
        top,
    });
    let (Gathered { answers, incomplete }, transient) =
        tokio::join!(sessions, transient_consumers(&admin, &places, top));
    let (mut consumers, mut whole) = transient;
    for answer in answers {
        if let Answer::SlowSessions(rows, all) = answer {
            consumers.extend(rows);
            whole &= all;
        }
    }
    consumers.retain(|consumer| {
        consumer.client_id.starts_with(&query.prefix()) && query.is_old(consumer.oldest_unacked_ms)
    });
    consumers.sort_by(|left, right| {
        let rank = |consumer: &SlowConsumer| Reverse((consumer.queued, consumer.inflight, consumer.dropped));
        rank(left).cmp(&rank(right)).then_with(|| left.client_id.cmp(&right.client_id))
    });
    consumers.truncate(top);
    Ok(Json(SlowConsumers { consumers, incomplete_groups: incomplete, complete: whole }))
}

/// Those of transient sessions: their nodes know what waits, their home partitions who they are. Whether all nodes answered.
async fn transient_consumers(admin: &AdminState, places: &Places, top: usize) -> (Vec<SlowConsumer>, bool) {
    let nodes = places.names.keys().map(|node| (*node, (), Inquiry::SlowConnections { top }));
    let mut found = Vec::new();
    let mut whole = true;
    for ((), answer) in ask_all(&admin.inquiry, nodes).await {
        match answer {
            Some(Answer::SlowConnections(rows)) => found.extend(rows),
            _ => whole = false,
        }
    }
    found.sort_by_key(|(_, _, consumer)| Reverse((consumer.queued, consumer.dropped)));
    found.truncate(top);
    let (rows, all_named) = named(&admin.inquiry, places, found).await;
    let consumers = rows.into_iter().map(|(client_id, consumer)| SlowConsumer { client_id, ..consumer });
    (consumers.collect(), whole && all_named)
}
