//! Samples the node every second and turns changes into events.
//!
//! Owns: the task, which also resends unanswered marks and ends a temporary log filter. Does not: diagnose; see `admin::why`.
//! Invariants: an event is noted when something changes, not while it lasts.
//! Limits: one event for each reason of drops in `BULK_EVENTS_EVERY`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_api::Readiness;

use crate::inbox::question::{Question, ask_own};
use crate::inquiry::disconnects::find_rival;
use crate::limits::{BULK_EVENTS_EVERY, DISK_SLOW, LOOK_EVERY};
use crate::process::clock::until_beat;
use crate::process::logging::LogLevel;
use crate::status::events::NodeEvent;
use crate::status::history::Sample;
use crate::watch::context::WatchContext;

/// What was so at the last look.
#[derive(Default)]
struct Before {
    leased: Option<bool>,
    failed: Option<Vec<String>>,
    disk: Disk,
    /// Counts when they were last told, and when that was.
    told: BTreeMap<(&'static str, &'static str), (u64, Duration)>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
enum Disk {
    #[default]
    Sound,
    Slow,
    Full,
}

/// Looks every second until the node has stopped.
pub async fn run(context: Arc<WatchContext>, log: Arc<LogLevel>) {
    context.diagnostics.events.note(&NodeEvent::Started);
    let mut before = Before::default();
    loop {
        let history = &context.diagnostics.history;
        let (clauses, names) = ask_own(&context.inbox, Question::Sample).await.unzip();
        if let Some(names) = names {
            history.learn_names(names);
        }
        let readiness = context.health.judge(clauses);
        let now = context.clock.now();
        if let Some(filter) = log.look(now) {
            tracing::info!(filter, "previous log filter restored");
            context.diagnostics.events.note(&NodeEvent::LogLevelChanged(filter));
        }
        history.remember(Sample::at(&context.metrics, now));
        context.router.send_marks(None);
        context.diagnostics.client_log.look(now);
        tell_contests(&context, now).await;
        before.look(&context, &readiness, now);
        tokio::time::sleep(until_beat(LOOK_EVERY)).await;
    }
}

/// Two programs with one client identifier throw each other out for ever: neither of them says so.
async fn tell_contests(context: &WatchContext, now: Duration) {
    for mut contest in context.diagnostics.disconnects.contests(now) {
        find_rival(&context.inquiry, &mut contest).await;
        let (client_id, takeovers) = (contest.client_id.as_str(), contest.takeovers);
        let addresses = contest.addresses.join(", ");
        tracing::warn!(client_id, takeovers, addresses, "a client identifier is being taken over repeatedly");
        context.diagnostics.events.note(&NodeEvent::Contested(contest));
    }
}

impl Before {
    fn look(&mut self, context: &WatchContext, readiness: &Readiness, now: Duration) {
        let mut found = Vec::new();
        let leased = now < context.health.lease.state.read().until;
        if let Some(event) = self.lease(leased) {
            found.push(event);
        }
        if let Some(event) = self.readiness(readiness) {
            found.push(event);
        }
        if let Some(event) =
            self.disk(context.metrics.log_waits_for_space.value() > 0, context.metrics.sync_underway())
        {
            found.push(event);
        }
        found.extend(self.bulk("dropped", context.metrics.drops(), now, NodeEvent::Dropped));
        found.extend(self.bulk("refused", context.metrics.refusals(), now, NodeEvent::Refused));
        found.iter().for_each(|event| context.diagnostics.events.note(event));
    }

    /// The first lease of a start is no news.
    fn lease(&mut self, leased: bool) -> Option<NodeEvent> {
        let before = self.leased.filter(|_| self.leased.is_some());
        if before.is_none() && !leased {
            return None;
        }
        self.leased = Some(leased);
        match (before?, leased) {
            (true, false) => Some(NodeEvent::LeaseLost),
            (false, true) => Some(NodeEvent::LeaseRegained),
            _ => None,
        }
    }

    fn readiness(&mut self, readiness: &Readiness) -> Option<NodeEvent> {
        let failed: Vec<String> = readiness.failed().map(|clause| clause.name.clone()).collect();
        if self.failed.as_ref() == Some(&failed) {
            return None;
        }
        let first = self.failed.replace(failed.clone()).is_none();
        match failed.is_empty() {
            true => Some(NodeEvent::Ready),
            // Nobody is ready as soon as it starts.
            false if first => None,
            false => {
                Some(NodeEvent::NotReady(readiness.failed().map(|clause| clause.reason.clone()).collect()))
            }
        }
    }

    fn disk(&mut self, full: bool, underway: Option<Duration>) -> Option<NodeEvent> {
        let slow = underway.filter(|time| *time >= DISK_SLOW);
        let disk = match (full, slow) {
            (true, _) => Disk::Full,
            (false, Some(_)) => Disk::Slow,
            (false, None) => Disk::Sound,
        };
        if std::mem::replace(&mut self.disk, disk) == disk {
            return None;
        }
        Some(match disk {
            Disk::Full => NodeEvent::DiskFull,
            Disk::Slow => NodeEvent::DiskSlow(slow.unwrap_or_default()),
            Disk::Sound => NodeEvent::DiskRecovered,
        })
    }

    /// What came in bulk since it was last told; the first of a reason is told at once.
    fn bulk(
        &mut self,
        what: &'static str,
        counts: impl IntoIterator<Item = (&'static str, u64)>,
        now: Duration,
        event: fn(&'static str, u64) -> NodeEvent,
    ) -> Vec<NodeEvent> {
        let mut events = Vec::new();
        for (reason, count) in counts {
            let told = self.told.get(&(what, reason)).copied();
            let (before, at) = told.unwrap_or((0, Duration::ZERO));
            if count > before && (told.is_none() || now.saturating_sub(at) >= BULK_EVENTS_EVERY) {
                events.push(event(reason, count - before));
                self.told.insert((what, reason), (count, now));
            }
        }
        events
    }
}

#[cfg(test)]
mod tests {
    use quorate_api::Clause;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn clause(name: &str, ok: bool) -> Clause {
        if ok { Clause::met(name) } else { Clause::failed(name, format!("reason of {name}")) }
    }

    #[test]
    fn changes_are_told_once() {
        let mut before = Before::default();
        let lease: Vec<_> = [false, true, true, false, false, true].map(|leased| before.lease(leased)).into();
        let (lost, regained) = (Some(NodeEvent::LeaseLost), Some(NodeEvent::LeaseRegained));
        assert_eq!(lease, [None, None, None, lost, None, regained]);
        let looks = [
            [clause("lease", false), clause("votes", true)],
            [clause("lease", true), clause("votes", true)],
            [clause("lease", true), clause("votes", true)],
            [clause("lease", false), clause("votes", false)],
            [clause("lease", false), clause("votes", false)],
        ];
        let readiness: Vec<_> = looks.map(|clauses| before.readiness(&Readiness::of(clauses.into()))).into();
        let reasons = vec!["reason of lease".to_owned(), "reason of votes".to_owned()];
        let (ready, not_ready) = (Some(NodeEvent::Ready), Some(NodeEvent::NotReady(reasons)));
        assert_eq!(readiness, [None, ready, None, not_ready, None]);
        let disk = [(false, None), (false, Some(SECOND)), (true, Some(SECOND)), (true, None), (false, None)];
        let disk: Vec<_> = disk.map(|(full, underway)| before.disk(full, underway)).into();
        let slow = Some(NodeEvent::DiskSlow(SECOND));
        assert_eq!(disk, [None, slow, Some(NodeEvent::DiskFull), None, Some(NodeEvent::DiskRecovered)]);
    }

    #[test]
    fn drops_are_told_at_once_and_then_in_bulk() {
        let mut before = Before::default();
        let mut told = |count: u64, at: u32| {
            before.bulk("dropped", vec![("queue_bytes", count)], SECOND * at, NodeEvent::Dropped)
        };
        let dropped = |count: u64| vec![NodeEvent::Dropped("queue_bytes", count)];
        assert_eq!(told(0, 1), []);
        assert_eq!(told(3, 2), dropped(3));
        assert_eq!(told(9, 3), []);
        assert_eq!(told(10, 12), dropped(7));
        assert_eq!(told(10, 99), []);
    }
}
