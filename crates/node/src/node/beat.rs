//! When heartbeats and the renewal of the lease leave, and how long an idle node may sleep between them.
//!
//! Owns: the beat; whether the node is at rest. Does not: sleep, or count ticks; the shell does.
//! Invariants: rest ends long before an election or the end of a lease is due, so neither is late.
//! Limits: `REST_AFTER`, `REST_REVIEW_EVERY`, `REST_SLACK`, `VACANT_BEAT`. See: docs/decisions/0077-idle-nodes-wake-together.md.

use core::time::Duration;

use quorate_state::CONTROL;
use raft::eraftpb::MessageType;

use super::Node;
use crate::consensus::group::{Group, Heartbeat};
use crate::event::Event;
use crate::limits::{BEAT, LEASE, REST_AFTER, REST_REVIEW_EVERY, REST_SLACK, TICK, VACANT_BEAT};
use crate::peer::PeerMessage;
use crate::stream::NodeStream;
use crate::ticker::is_tick_for;

#[derive(Debug)]
pub(super) struct Beat {
    at: Duration,
    /// Whether the last beat included quiet partitions.
    was_full: bool,
    /// When the node last had anything to do but beat.
    stirred_at: Duration,
    /// When a tick last reviewed all groups.
    reviewed_at: Duration,
    /// When control's heartbeat last came to this node at rest.
    called_at: Option<Duration>,
}

impl Beat {
    pub(super) fn new(now: Duration) -> Beat {
        Beat { at: now, was_full: true, stirred_at: now, reviewed_at: now, called_at: None }
    }

    /// The heartbeats of a tick. They go by the time, because the ticks of a node at rest come together.
    pub(super) fn tick(&mut self, period: Duration, now: Duration) -> Heartbeat {
        if !is_tick_for(self.at + period, now) {
            return Heartbeat::None;
        }
        // After a longer pause, quiet partitions cannot wait for the next beat.
        let is_late = now > self.at + BEAT + TICK / 2;
        self.was_full = is_late || !self.was_full;
        // A node that had to wake itself is out of step. Its next beat comes early, with control's next heartbeat.
        let is_alone = now >= self.at + period + REST_SLACK;
        self.at =
            self.called_at.take().filter(|at| is_alone && !is_tick_for(*at + period, now)).unwrap_or(now);
        if self.was_full { Heartbeat::All } else { Heartbeat::UnlessQuiet }
    }

    /// A peer's message that is more than a heartbeat is answered at once, or leads to a write, which is an event of its own.
    pub(super) fn note(&mut self, event: &Event, now: Duration) {
        match event {
            Event::Peer(_, PeerMessage::Raft(CONTROL, message))
                if message.get_msg_type() == MessageType::MsgHeartbeat && self.is_at_rest(now) =>
            {
                self.called_at = Some(now);
            }
            Event::Tick | Event::WallClock(_) | Event::SpareMemory(_) | Event::Peer(..) => (),
            _ => self.stir(now),
        }
    }

    fn is_at_rest(&self, now: Duration) -> bool {
        now >= self.stirred_at + REST_AFTER
    }

    /// Ends the rest.
    pub(super) fn stir(&mut self, now: Duration) {
        self.stirred_at = now;
    }
}

impl Node {
    /// At rest: until when the shell need not wake for a tick. Whenever it wakes, it first steps the ticks that it has slept through.
    pub fn rests_until(&self) -> Option<Duration> {
        // The others leave it to control's heartbeat to wake them, so their own leave with the answer.
        let slack = if self.leads.contains(&CONTROL) { Duration::ZERO } else { REST_SLACK };
        self.is_at_rest().then(|| self.beat.at + self.beat_period() + slack)
    }

    fn is_at_rest(&self) -> bool {
        self.beat.is_at_rest(self.now)
    }

    /// From the last beat to the next. A node without connections leaves out the beats that skip quiet partitions.
    pub(super) fn beat_period(&self) -> Duration {
        let is_vacant = self.is_at_rest() && self.connections.all.is_empty();
        if is_vacant && self.beat.was_full { VACANT_BEAT } else { BEAT }
    }

    /// Ends the rest if something is overdue. Returns whether this tick reviews all groups.
    pub(super) fn tick_rest(&mut self, now: Duration) -> bool {
        let is_calm = self.config.site.is_none()
            && self.lease.holds(now + LEASE / 2)
            && !self.lease_table.as_ref().is_some_and(|table| table.is_one_ending(now))
            && self.groups.values().all(Group::is_calm)
            && !self.streams.values().any(NodeStream::holds_commands);
        if !is_calm {
            self.beat.stir(now);
        }
        let reviews = !self.is_at_rest() || now >= self.beat.reviewed_at + REST_REVIEW_EVERY;
        if reviews {
            self.beat.reviewed_at = now;
        }
        reviews
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn beat_that_ends_a_long_pause_includes_quiet_partitions() {
        for (after_ms, is_full) in [(100, false), (125, false), (126, true), (190, true)] {
            let heartbeat = Beat::new(Duration::ZERO).tick(BEAT, Duration::from_millis(after_ms));
            assert_eq!(heartbeat == Heartbeat::All, is_full, "after {after_ms} ms");
        }
    }
}
