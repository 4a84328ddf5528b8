//! Who and what takes most, of what is on this node.
//!
//! Owns: counting publishes over a short time, adding up retained messages. Does not: keep counts while nobody asks.
//! Limits: `PUBLISHERS_SAMPLE`, `USAGE_TOPICS_MAX`, WALK_TIME.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use quorate_api::usage::Publisher;
use quorate_state::{ConnId, GroupId, TopicUsage};
use tokio::time::Instant;

use crate::inbox::question::{NoAnswer, look};
use crate::inquiry::context::{InquiryContext, names};
use crate::limits::{ADMIN_TOP_MAX, PUBLISHERS_SAMPLE, USAGE_TOLD_MAX, USAGE_TOPICS_MAX, WALK_TIME};

/// What each connection has sent so far.
async fn published(context: &InquiryContext) -> BTreeMap<ConnId, [u64; 2]> {
    let mut all = BTreeMap::new();
    for shard in context.router.mailboxes.shards() {
        all.extend(context.router.mailboxes.published(shard));
        // There may be many connections: others are to have their turn.
        tokio::task::yield_now().await;
    }
    all
}

/// Connections that publish most, each with group and number of its session.
pub async fn publishers(
    context: &InquiryContext,
    top: usize,
) -> Result<Vec<(u32, u64, Publisher)>, NoAnswer> {
    let (before, from) = (published(context).await, Instant::now());
    tokio::time::sleep(PUBLISHERS_SAMPLE).await;
    let now = published(context).await;
    let seconds = from.elapsed().as_secs_f64();
    let sent = now.into_iter().map(|(conn, now)| {
        let before = before.get(&conn).copied().unwrap_or_default();
        let [messages, bytes] = [0, 1].map(|at: usize| {
            now.get(at).copied().unwrap_or(0).saturating_sub(before.get(at).copied().unwrap_or(0))
        });
        (conn, messages, bytes)
    });
    let mut sent: Vec<(ConnId, u64, u64)> = sent.filter(|(_, messages, _)| *messages > 0).collect();
    sent.sort_by_key(|(conn, messages, bytes)| (Reverse((*messages, *bytes)), *conn));
    sent.truncate(top.min(ADMIN_TOP_MAX));
    let conns: Vec<ConnId> = sent.iter().map(|(conn, ..)| *conn).collect();
    let (held, names) = look(&context.inbox, move |node, _| {
        (conns.into_iter().map(|conn| node.holder(conn)).collect::<Vec<_>>(), names(node))
    })
    .await?;
    let name = names.get(&context.node).cloned();
    let rows = sent.into_iter().zip(held).filter_map(|((_, messages, bytes), held)| {
        let held = held?;
        let publisher = Publisher {
            client_id: String::new(),
            node: name.clone(),
            messages_per_s: messages as f64 / seconds,
            bytes_per_s: bytes as f64 / seconds,
        };
        Some((held.group.0, held.session.0, publisher))
    });
    Ok(rows.collect())
}

/// Retained messages of these groups by the beginnings of their topics, those with most bytes first; whether all were looked at.
pub async fn retained(
    context: &InquiryContext,
    groups: Vec<GroupId>,
    levels: usize,
) -> Result<(Vec<(String, u64, u64)>, bool), NoAnswer> {
    let _place = context.walks.acquire().await.map_err(|_| NoAnswer)?;
    let end = Instant::now() + WALK_TIME;
    let mut all = TopicUsage::new();
    let (mut after, mut whole) = (None, true);
    loop {
        let (groups, from) = (groups.clone(), after.take());
        let (part, resume) =
            look(&context.inbox, move |node, _| node.retained_usage(&groups, levels, from.as_ref())).await?;
        for (topic, (messages, bytes)) in part {
            let sum = all.entry(topic).or_default();
            *sum = (sum.0 + messages, sum.1 + bytes);
        }
        if all.len() > USAGE_TOPICS_MAX {
            all =
                largest(all, USAGE_TOPICS_MAX / 2).into_iter().map(|(topic, m, b)| (topic, (m, b))).collect();
            whole = false;
        }
        after = resume;
        if after.is_none() || Instant::now() >= end {
            whole &= after.is_none();
            return Ok((largest(all, USAGE_TOLD_MAX), whole));
        }
    }
}

/// Those with most bytes first.
fn largest(all: TopicUsage, max: usize) -> Vec<(String, u64, u64)> {
    let mut rows: Vec<_> =
        all.into_iter().map(|(topic, (messages, bytes))| (topic, messages, bytes)).collect();
    rows.sort_by(|left, right| (right.2, right.1).cmp(&(left.2, left.1)).then_with(|| left.0.cmp(&right.0)));
    rows.truncate(max);
    rows
}
