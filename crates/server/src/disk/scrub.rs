//! Scrubbing: a slow walk over the disk that finds damage before a read does.
//!
//! Owns: the pace of the walk. Does not: fetch payloads; the log asks `peers::repair`.
//! Limits: `storage.scrub_bytes_per_second`. See: docs/decisions/0037-damaged-records.md.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_node::Event;
use quorate_state::{GroupId, LogIndex};
use quorate_storage::scrub::{Damage, Scrub};
use quorate_storage::{Group, Index, LogReader, Offer};
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use crate::inbox::Inbox;
use crate::inbox::question::{LiveIndex, Question, ask};
use crate::limits::{SCRUB_PAUSE_MIN, SCRUB_WALK_BYTES_MIN};
use crate::process::exit::{ExitCode, chain, stop_now};
use crate::status::metrics::Metrics;

/// Walks over the whole disk, again and again, at most so many bytes a second; 0 for never. Ends with the task.
pub async fn scrub(
    reader: LogReader,
    bytes_per_second: u64,
    inbox: Arc<Inbox<Question>>,
    metrics: Arc<Metrics>,
) {
    if bytes_per_second == 0 {
        return;
    }
    loop {
        let mut walk = Scrub::new(reader.clone());
        let (mut left, begun_walk) = (0, Instant::now());
        loop {
            let (begun, own, worker) = (Instant::now(), reader.clone(), inbox.clone());
            let stepped = spawn_blocking(move || {
                let step = walk.step();
                let left = step
                    .as_ref()
                    .ok()
                    .and_then(Option::as_ref)
                    .map_or(0, |step| mend(&own, &worker, &step.damage));
                (walk, step, left)
            });
            let Ok((returned, step, unmended)) = stepped.await else { return };
            walk = returned;
            left += unmended;
            match step {
                Ok(Some(step)) => {
                    metrics.scrub_bytes.add(step.bytes);
                    let due = Duration::from_secs_f64(step.bytes as f64 / bytes_per_second as f64);
                    sleep(due.saturating_sub(begun.elapsed())).await;
                }
                Ok(None) => break,
                Err(error) if error.is_no_space() => {
                    tracing::warn!(reason = chain(&error), "disk scrub ended early: no space left");
                    break;
                }
                // A disk that cannot be read or written: the log would meet it next.
                Err(error) => stop_now(ExitCode::Disk, &chain(&error)),
            }
        }
        metrics.damage_left.set(left);
        metrics.scrub_passes.add(1);
        sleep(pause_after(begun_walk.elapsed(), left, bytes_per_second)).await;
    }
}

/// At least half of the time nothing is read. Only damage that is left is a reason to read a small log every second.
fn pause_after(walk: Duration, damage_left: u64, bytes_per_second: u64) -> Duration {
    let period_s = if damage_left == 0 { 2 * SCRUB_WALK_BYTES_MIN / bytes_per_second } else { 0 };
    Duration::from_secs(period_s).saturating_sub(walk).max(walk).max(SCRUB_PAUSE_MIN)
}

/// Mends what a walk has found; gives the number of places that stay damaged.
fn mend(reader: &LogReader, inbox: &Arc<Inbox<Question>>, damage: &[Damage]) -> u64 {
    let mut left = 0;
    for damage in damage {
        let offer = match damage {
            Damage::Entry { group, index } => match reader.mend(*group, *index) {
                Some(Offer::NobodyHas) if do_without(reader, inbox, *group, *index) => Some(Offer::Taken),
                offer => offer,
            },
            Damage::Body { group, index } => reader.mend_body(*group, *index),
            Damage::Mended { file } => {
                tracing::warn!(file, "damaged bytes with known contents were rewritten");
                Some(Offer::Taken)
            }
            Damage::Unknown { file, offset } => {
                tracing::error!(
                    file,
                    offset,
                    "damaged data cannot be identified: the node will rejoin at its next start"
                );
                None
            }
        };
        if offer != Some(Offer::Taken) {
            tracing::warn!(?damage, "damage found that cannot be repaired now");
            left += 1;
        }
    }
    left
}

/// Lets the log of a group begin after an entry that nobody has any more, if nothing here needs it: its checkpoint has what the entry
/// says, and no session its message. A follower that needs it gets a snapshot. False if something does.
fn do_without(reader: &LogReader, inbox: &Arc<Inbox<Question>>, group: Group, index: Index) -> bool {
    let (id, at) = (GroupId(group), LogIndex(index));
    let floors = ask(inbox, |answer| Question::Floors { wanted: vec![(id, at)], answer });
    let is_checkpointed = floors.is_ok_and(|floors| floors.first().is_some_and(|floor| *floor >= at));
    if !is_checkpointed || LiveIndex::new(inbox.clone()).contains(id, at) {
        return false;
    }
    if let Some(term) = reader.term(group, index) {
        inbox.report(Event::Compacted { group: id, index: at, term });
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_log_rests_unless_it_is_damaged() {
        for (walk_s, left, speed, pause_s) in [
            (0, 0, 4 << 20, 64),
            (10, 0, 4 << 20, 54),
            (100, 0, 4 << 20, 100),
            (0, 1, 4 << 20, 1),
            (0, 0, 1 << 30, 1),
        ] {
            assert_eq!(pause_after(Duration::from_secs(walk_s), left, speed), Duration::from_secs(pause_s));
        }
    }
}
