//! The shapes that move messages: who publishes where, who subscribes to what, in which order.
//!
//! Owns: the stages of a measurement. Does not: the inner loops.
//! Invariants: the tasks of a measurement are joined before it returns.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use anyhow::Context;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::measurement::{Bench, Stage, failed};
use super::plan::Plan;
use super::publisher::{self, Published};
use super::retain;
use super::subscriber::{self, Received, Session};
use super::summary::Summary;
use crate::exit::Outcome;

type Subscribers = JoinSet<Outcome<Received>>;

/// The shapes whose subscribers stay connected.
pub async fn flow(bench: &Arc<Bench>) -> Outcome<Summary> {
    let plan = Plan::new(bench.args.shape, bench.id, bench.args.publishers, bench.args.subscribers);
    let session = if bench.args.persistent { Session::Persistent } else { Session::Transient };
    let mut subscribers = subscribe(bench, &plan, session).await?;
    let published = publish(bench, &plan).await?;
    bench.delivered_all(published.accepted().saturating_mul(plan.copies)).await;
    bench.stage.send_replace(Stage::Ending);
    let received = join(&mut subscribers).await?;
    if bench.args.persistent {
        remove_sessions(bench, &plan).await?;
    }
    delete_retained(bench, &plan).await?;
    Ok(Summary::of_load(&bench.args, &plan, published, received))
}

/// Subscribers leave, messages are queued for them, they come back.
pub async fn queue_drain(bench: &Arc<Bench>) -> Outcome<Summary> {
    let plan = Plan::new(bench.args.shape, bench.id, bench.args.publishers, bench.args.subscribers);
    let mut leaving = JoinSet::new();
    for (at, filter) in plan.filters.iter().enumerate() {
        leaving.spawn(subscriber::subscribe_and_leave(bench.clone(), at, filter.clone()));
    }
    while let Some(left) = leaving.join_next().await {
        left.context("subscribe")??;
    }
    let published = publish(bench, &plan).await?;
    let drain_from = bench.now_ns();
    let mut subscribers = subscribe(bench, &plan, Session::Resumed).await?;
    bench.delivered_all(published.accepted().saturating_mul(plan.copies)).await;
    bench.stage.send_replace(Stage::Ending);
    let mut received = join(&mut subscribers).await?;
    // The rate of the drain counts from the moment the subscribers came back.
    received.from_ns = drain_from;
    remove_sessions(bench, &plan).await?;
    delete_retained(bench, &plan).await?;
    Ok(Summary::of_load(&bench.args, &plan, published, received))
}

/// Starts the subscribers and waits until all are subscribed.
async fn subscribe(bench: &Arc<Bench>, plan: &Plan, session: Session) -> Outcome<Subscribers> {
    let (ready, mut subscribed) = watch::channel(0_usize);
    let ready = Arc::new(ready);
    let mut subscribers = Subscribers::new();
    for (at, filter) in plan.filters.iter().enumerate() {
        subscribers.spawn(subscriber::run(bench.clone(), at, filter.clone(), session, ready.clone()));
    }
    loop {
        let missing = *subscribed.borrow_and_update() < plan.filters.len();
        if !missing {
            return Ok(subscribers);
        }
        tokio::select! {
            changed = subscribed.changed() => changed.context("wait for the subscribers")?,
            Some(ended) = subscribers.join_next() => {
                ended.context("subscribe")??;
            }
        }
    }
}

/// Runs the publishers from the first connection to the last acknowledgement.
async fn publish(bench: &Arc<Bench>, plan: &Plan) -> Outcome<Published> {
    let (ready, mut connected) = watch::channel(0_usize);
    let ready = Arc::new(ready);
    let mut publishers = JoinSet::new();
    for (at, topic) in plan.topics.iter().enumerate() {
        let share = share_of(bench.args.messages, at, plan.topics.len());
        publishers.spawn(publisher::run(
            bench.clone(),
            at,
            topic.clone(),
            share,
            plan.topics.len(),
            ready.clone(),
        ));
    }
    while *connected.borrow_and_update() < plan.topics.len() {
        tokio::select! {
            changed = connected.changed() => changed.context("wait for the publishers")?,
            Some(ended) = publishers.join_next() => {
                ended.context("publish")??;
            }
        }
    }
    bench.delivered.store(0, Ordering::Relaxed);
    bench.stage.send_replace(bench.measuring());
    let mut total = Published::default();
    while let Some(published) = publishers.join_next().await {
        total.merge(&published.context("publish")??);
    }
    Ok(total)
}

/// Part of `messages` that publisher `at` of `count` sends.
pub fn share_of(messages: Option<u64>, at: usize, count: usize) -> Option<u64> {
    let (at, count) = (u64::try_from(at).ok()?, u64::try_from(count).ok()?);
    let messages = messages?;
    Some(messages.checked_div(count)? + u64::from(at < messages.checked_rem(count)?))
}

async fn join(subscribers: &mut Subscribers) -> Outcome<Received> {
    let mut total = Received::default();
    while let Some(received) = subscribers.join_next().await {
        total.merge(&received.context("receive")??);
    }
    Ok(total)
}

async fn remove_sessions(bench: &Arc<Bench>, plan: &Plan) -> Outcome {
    let mut removing = JoinSet::new();
    for at in 0..plan.filters.len() {
        removing.spawn(subscriber::remove_session(bench.clone(), at));
    }
    while let Some(removed) = removing.join_next().await {
        removed.context("remove a session")??;
    }
    Ok(())
}

async fn delete_retained(bench: &Bench, plan: &Plan) -> Outcome {
    for (at, topic) in plan.topics.iter().enumerate().filter(|_| bench.args.retained) {
        retain::delete(bench, at, topic).await.map_err(|error| failed("delete a retained message", error))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_add_up_to_the_messages() {
        for (messages, count) in [(10, 3), (2, 3), (0, 1), (9, 9)] {
            let shares: u64 = (0..count).filter_map(|at| share_of(Some(messages), at, count)).sum();
            assert_eq!(shares, messages);
        }
        assert_eq!(share_of(None, 0, 1), None);
    }
}
