//! Tells the log when the backlog of a flow fills, and what it has dropped.
//!
//! Owns: the task. Does not: bound a backlog; the flow's partition does.
//! Invariants: only the leader of that partition tells; it warns once of each level, until the backlog has fallen well below it; a
//! node without flows does nothing. Limits: `LOOK_EVERY`, `FLOW_WARNED_PERCENTS`.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::time::sleep;

use crate::inquiry::flows::{Lag, sessions};
use crate::limits::{FLOW_WARNED_PERCENTS, LOOK_EVERY};
use crate::watch::context::WatchContext;

/// By how many percent a backlog must fall below a level before the log warns of that level again.
const HYSTERESIS_PERCENT: u64 = 10;

/// Runs until the task is dropped.
pub async fn watch(context: Arc<WatchContext>) {
    let mut changed = context.access.changed.subscribe();
    let mut warned: BTreeMap<String, u64> = BTreeMap::new();
    loop {
        let flows: Vec<String> = context.access.definitions.read().flows.keys().cloned().collect();
        for (flow, range) in
            context.diagnostics.flows.take_dropped(|name| flows.iter().any(|flow| flow == name))
        {
            let (messages, first, last) = (range.messages, range.first.to_string(), range.last.to_string());
            tracing::warn!(flow, messages, first, last, "a flow's backlog is full; it dropped messages");
        }
        if flows.is_empty() {
            warned.clear();
            if changed.changed().await.is_err() {
                return;
            }
            continue;
        }
        if let Ok(led) = sessions(&context.inquiry, Lag::Unwanted).await {
            warned.retain(|flow, _| led.contains_key(flow));
            for (flow, backlog) in
                led.into_iter().filter_map(|(flow, session)| Some((flow, session?.backlog)))
            {
                let (percent, messages) = (backlog.percent, backlog.messages);
                let then = if backlog.drops { "drops the oldest messages" } else { "refuses publishers" };
                if passes_level(warned.entry(flow.clone()).or_default(), percent) {
                    tracing::warn!(flow, percent, messages, when_full = then, "a flow's backlog is filling");
                }
            }
        }
        sleep(LOOK_EVERY).await;
    }
}

/// Whether a backlog has reached a level above the one last warned of.
fn passes_level(warned: &mut u64, percent: u64) -> bool {
    let level =
        |percent| FLOW_WARNED_PERCENTS.into_iter().filter(|level| *level <= percent).max().unwrap_or(0);
    let is_higher = level(percent) > *warned;
    *warned = if is_higher { level(percent) } else { level(percent + HYSTERESIS_PERCENT).min(*warned) };
    is_higher
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_level_is_told_once_until_the_backlog_has_fallen_well_below_it() {
        let mut warned = 0;
        let told = [10, 50, 49, 51, 85, 100, 99, 100, 30, 55]
            .into_iter()
            .filter(|percent| passes_level(&mut warned, *percent));
        assert_eq!(told.collect::<Vec<_>>(), [50, 85, 100, 55]);
    }
}
