//! `/v1/publishers` and `/v1/retained/usage`: who publishes most, and below which topics most is retained, over the whole cluster.
//!
//! Owns: putting the answers of the nodes together. Does not: count; see `inquiry::usage`. Limits: `ADMIN_TOP_MAX` entries.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use axum::Json;
use axum::extract::State;
use quorate_api::ErrorBody;
use quorate_api::usage::{Publisher, Publishers, RetainedUsage, TopicUsage};
use serde::Deserialize;

use crate::admin::error::{ApiError, ApiQuery};
use crate::admin::gather::{Gathered, Places, ask_all, gather, named};
use crate::admin::state::AdminState;
use crate::inquiry::message::{Answer, Inquiry};
use crate::limits::ADMIN_TOP_MAX;

/// How many, and how deep.
#[derive(Debug, Default, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub struct UsageQuery {
    /// Number of entries, at most 100; default 20.
    top: Option<usize>,
    /// Number of topic levels to group by, at most 8; default 1. Only for retained messages.
    levels: Option<usize>,
}

/// Entries of an answer that does not say how many.
const TOP: usize = 20;

/// Levels that can be told apart.
const LEVELS_MAX: usize = 8;

impl UsageQuery {
    fn top(&self) -> usize {
        self.top.unwrap_or(TOP).clamp(1, ADMIN_TOP_MAX)
    }
}

/// The busiest publishers, sampled for one second.
#[utoipa::path(get, path = "/v1/publishers", params(UsageQuery), responses(
    (status = 200, description = "Publishers", body = Publishers),
    (status = 503, description = "The node does not answer in time", body = ErrorBody)
))]
pub async fn publishers(
    State(admin): State<AdminState>,
    ApiQuery(query): ApiQuery<UsageQuery>,
) -> Result<Json<Publishers>, ApiError> {
    let top = query.top();
    let places = Places::of(&admin).await?;
    let nodes = places.names.keys().map(|node| (*node, (), Inquiry::Publishers { top }));
    let (mut found, mut complete) = (Vec::new(), true);
    for ((), answer) in ask_all(&admin.inquiry, nodes).await {
        match answer {
            Some(Answer::Publishers(rows)) => found.extend(rows),
            _ => complete = false,
        }
    }
    let rank = |publisher: &Publisher| Reverse((publisher.messages_per_s, publisher.bytes_per_s));
    let order = |left: &Publisher, right: &Publisher| {
        rank(left).partial_cmp(&rank(right)).unwrap_or(std::cmp::Ordering::Equal)
    };
    found.sort_by(|(.., left), (.., right)| order(left, right));
    found.truncate(top);
    let (rows, all_named) = named(&admin.inquiry, &places, found).await;
    let mut publishers: Vec<Publisher> =
        rows.into_iter().map(|(client_id, publisher)| Publisher { client_id, ..publisher }).collect();
    publishers.sort_by(order);
    Ok(Json(Publishers { publishers, complete: complete && all_named }))
}

/// Retained messages, grouped by topic prefix.
#[utoipa::path(get, path = "/v1/retained/usage", params(UsageQuery), responses(
    (status = 200, description = "Usage by topic prefix", body = RetainedUsage),
    (status = 503, description = "The node does not answer in time", body = ErrorBody)
))]
pub async fn retained(
    State(admin): State<AdminState>,
    ApiQuery(query): ApiQuery<UsageQuery>,
) -> Result<Json<RetainedUsage>, ApiError> {
    let levels = query.levels.unwrap_or(1).clamp(1, LEVELS_MAX);
    let places = Places::of(&admin).await?;
    let groups = places.all();
    let found = gather(&admin.inquiry, &places, &groups, |groups| Inquiry::RetainedUsage { groups, levels });
    let Gathered { answers, incomplete: missing_partitions } = found.await;
    let (mut all, mut complete) = (BTreeMap::<String, (u64, u64)>::new(), missing_partitions.is_empty());
    for answer in answers {
        let Answer::RetainedUsage(rows, whole) = answer else { continue };
        complete &= whole;
        for (topic, messages, bytes) in rows {
            let sum = all.entry(topic).or_default();
            *sum = (sum.0 + messages, sum.1 + bytes);
        }
    }
    let row = |(topic, (messages, bytes)): (String, (u64, u64))| TopicUsage {
        filter: format!("{topic}/#"),
        messages,
        bytes,
    };
    let mut topics: Vec<TopicUsage> = all.into_iter().map(row).collect();
    topics.sort_by(|left, right| right.bytes.cmp(&left.bytes).then_with(|| left.filter.cmp(&right.filter)));
    topics.truncate(query.top());
    Ok(Json(RetainedUsage { topics, missing_partitions, complete }))
}
