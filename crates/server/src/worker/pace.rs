//! How long a publisher gives way after it has sent direct messages, here or to other nodes.
//!
//! Owns: how far each routing link is behind, and the publishers that its peer wants slowed. Does not: send anything, or drop a message.
//! Invariants: every wait has a deadline; nobody waits for a link that is down or stands still.
//! Limits: `LINK_WINDOW_BYTES`, `LINK_WAIT_MAX`, `LINK_WAIT_BYTES`, `PRESSED_PUBLISHERS_MAX`.
//! See: docs/decisions/0108-publishers-give-way-across-nodes.md.

use std::collections::{BTreeMap, VecDeque};
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::FutureExt;
use quorate_state::ConnId;
use tokio::sync::oneshot;

use crate::limits::{
    LINK_MARK_BYTES, LINK_WAIT_BYTES, LINK_WAIT_MAX, LINK_WINDOW_BYTES, PRESSED_PUBLISHERS_MAX,
    PRESSURE_LINGERS, PUBLISHER_GIVES_WAY, PUBLISHER_GIVES_WAY_MAX,
};

/// Stands for the link itself in a mark, whose number is then a count of bytes. No connection has this identifier.
pub const LINK: ConnId = ConnId(u64::MAX);

/// The direct messages on one connection to a peer. Positions count their bytes.
#[derive(Default)]
pub struct LinkPace {
    sent: u64,
    /// The position of the last mark.
    marked: u64,
    /// The peer has handed everything up to here to its connections.
    answered: u64,
    /// When the peer last answered, or the link was last within its window.
    progressed_at: Duration,
    /// In the order of their positions. It holds the turns of `LINK_WAIT_MAX` at most.
    waiting: VecDeque<Waiter>,
    /// Until when the peer wants a publisher to pause, by the hash of its client identifier.
    pressed: BTreeMap<u64, Duration>,
    /// When those that have expired were last removed.
    swept_at: Duration,
}

/// A publisher that waits for a position.
struct Waiter {
    needed: u64,
    publisher: u64,
    /// Takes the end of a pause that the peer has asked for during the wait. Dropping it releases the publisher too.
    release: oneshot::Sender<Duration>,
}

/// What a publisher waits for before it is read again.
#[derive(Default)]
pub struct GiveWay {
    /// The end of the pause that slow subscribers ask for.
    until: Duration,
    /// Links that are behind, each with a deadline.
    links: Vec<(Duration, oneshot::Receiver<Duration>)>,
}

impl LinkPace {
    /// Counts one turn of a publisher, and adds its waits to `way`. Returns the number of a mark that is to follow its messages.
    pub fn send(&mut self, publisher: u64, bytes: u64, way: &mut GiveWay, now: Duration) -> Option<u64> {
        way.pause_until(self.pause_of(publisher, now));
        // The turn itself does not count, so that a large message can be read while the one before it travels.
        let needed = self.sent.saturating_sub(LINK_WINDOW_BYTES);
        if self.answered >= needed {
            self.progressed_at = now;
        } else if now < self.progressed_at + LINK_WAIT_MAX {
            let gone = self.waiting.iter().take_while(|waiter| waiter.release.is_closed()).count();
            self.waiting.drain(..gone);
            let (release, released) = oneshot::channel();
            self.waiting.push_back(Waiter { needed, publisher, release });
            way.links.push(((now + longest_wait(bytes)).min(self.progressed_at + LINK_WAIT_MAX), released));
        }
        self.sent += bytes;
        (self.sent - self.marked >= LINK_MARK_BYTES).then(|| {
            self.marked = self.sent;
            self.marked
        })
    }

    /// The peer has answered a mark. One of an earlier connection may name any position.
    pub fn answer(&mut self, position: u64, now: Duration) {
        if position <= self.marked {
            (self.answered, self.progressed_at) = (self.answered.max(position), now);
            while self.waiting.front().is_some_and(|waiter| waiter.needed <= self.answered)
                && let Some(waiter) = self.waiting.pop_front()
            {
                let _told_unless_late = waiter.release.send(self.pause_of(waiter.publisher, now));
            }
        }
    }

    /// The peer wants these publishers to pause.
    pub fn press(&mut self, pauses: &[(u64, Duration)], now: Duration) {
        if now >= self.swept_at + PUBLISHER_GIVES_WAY_MAX {
            self.pressed.retain(|_, until| now < *until + PRESSURE_LINGERS);
            self.swept_at = now;
        }
        for (publisher, pause) in pauses {
            if self.pressed.len() < PRESSED_PUBLISHERS_MAX || self.pressed.contains_key(publisher) {
                let until = self.pressed.entry(*publisher).or_default();
                *until = (*until).max(now + PUBLISHER_GIVES_WAY_MAX.min(*pause));
            }
        }
    }

    /// When the pause of a publisher ends; zero if it has none.
    fn pause_of(&self, publisher: u64, now: Duration) -> Duration {
        let until = self.pressed.get(&publisher).filter(|until| now < **until + PRESSURE_LINGERS);
        until.map_or(Duration::ZERO, |until| (*until).max(now + PUBLISHER_GIVES_WAY))
    }
}

/// In proportion to what a publisher has sent, which spares those that send little.
fn longest_wait(bytes: u64) -> Duration {
    let part = |bytes: u64| u32::try_from(bytes.min(LINK_WAIT_BYTES)).expect("the limit is small");
    LINK_WAIT_MAX * part(bytes) / part(LINK_WAIT_BYTES)
}

impl GiveWay {
    /// The wait lasts at least until this time.
    pub fn pause_until(&mut self, until: Duration) {
        self.until = self.until.max(until);
    }

    /// `None` if there is nothing to wait for. In a box, or every connection would have room for it.
    pub fn if_needed(self) -> Option<Box<GiveWay>> {
        (!self.until.is_zero() || !self.links.is_empty()).then(|| Box::new(self))
    }

    /// Adds the waits of a later turn.
    pub fn extend(&mut self, later: GiveWay) {
        self.pause_until(later.until);
        self.links.extend(later.links);
    }

    /// Whether it still waits for a link.
    pub fn awaits_link(&self) -> bool {
        !self.links.is_empty()
    }

    /// Whether a subscriber has asked for a pause.
    pub fn has_pause(&self) -> bool {
        !self.until.is_zero()
    }

    /// Ready when a link has caught up, which may have brought a pause.
    pub fn poll_release(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let before = self.links.len();
        self.links.retain_mut(|(_, released)| {
            let polled = released.poll_unpin(context);
            if let Poll::Ready(Ok(paused_until)) = polled {
                self.until = self.until.max(paused_until);
            }
            polled.is_pending()
        });
        if self.links.len() < before { Poll::Ready(()) } else { Poll::Pending }
    }

    /// When it is over, unless a link catches up first.
    pub fn deadline(&self) -> Duration {
        self.links.iter().map(|(deadline, _)| *deadline).fold(self.until, Duration::max)
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot::error::TryRecvError;

    use super::*;

    const NOW: Duration = Duration::from_secs(10);
    const MS: Duration = Duration::from_millis(1);

    fn send(pace: &mut LinkPace, publisher: u64, bytes: u64, now: Duration) -> GiveWay {
        let mut way = GiveWay::default();
        pace.send(publisher, bytes, &mut way, now);
        way
    }

    /// A link that is one mark beyond its window.
    fn behind() -> LinkPace {
        let mut pace = LinkPace::default();
        assert!(send(&mut pace, 1, LINK_WINDOW_BYTES + LINK_MARK_BYTES, NOW).if_needed().is_none());
        pace
    }

    fn release(way: &mut GiveWay) -> bool {
        way.poll_release(&mut Context::from_waker(std::task::Waker::noop())).is_ready()
    }

    fn waits(way: &mut GiveWay) -> bool {
        way.links.iter_mut().any(|(_, released)| released.try_recv() == Err(TryRecvError::Empty))
    }

    #[test]
    fn marks_that_were_sent_release_all_publishers_in_order_and_bound_the_backlog() {
        for bytes in [100, 5000, LINK_MARK_BYTES - 1, LINK_WINDOW_BYTES, 20 * LINK_WINDOW_BYTES] {
            let (mut pace, mut marks) = (LinkPace::default(), VecDeque::new());
            let mut ways: [GiveWay; 5] = Default::default();
            while pace.sent < 10 * LINK_WINDOW_BYTES.max(5 * bytes) {
                for way in &mut ways {
                    if !waits(way) {
                        *way = GiveWay::default();
                        marks.extend(pace.send(1, bytes, way, NOW));
                    }
                }
                assert!(pace.sent - pace.answered <= LINK_WINDOW_BYTES + 6 * bytes, "turns of {bytes}");
                if ways.iter_mut().all(waits) {
                    pace.answer(marks.pop_front().expect("nobody waits without a mark"), NOW);
                    assert!(pace.waiting.iter().all(|waiter| waiter.needed > pace.answered));
                }
            }
        }
    }

    #[test]
    fn light_publisher_waits_briefly_and_nobody_waits_for_a_link_that_stands_still() {
        let mut pace = behind();
        let mut deadline = |bytes, now| send(&mut pace, 1, bytes, now).links.first().map(|(at, _)| *at - now);
        assert!(deadline(100, NOW) < Some(MS));
        assert_eq!(deadline(LINK_WAIT_BYTES / 2, NOW), Some(LINK_WAIT_MAX / 2));
        assert_eq!(deadline(u32::MAX.into(), NOW + MS), Some(LINK_WAIT_MAX - MS));
        assert_eq!(deadline(LINK_WAIT_BYTES, NOW + LINK_WAIT_MAX), None);
        pace.answer(1, NOW + LINK_WAIT_MAX);
        assert!(waits(&mut send(&mut pace, 1, 1, NOW + LINK_WAIT_MAX)), "it moves again");
    }

    #[test]
    fn end_of_the_link_releases_and_an_answer_beyond_its_marks_does_not() {
        let mut pace = behind();
        let mut way = send(&mut pace, 1, 1, NOW);
        pace.answer(u64::MAX, NOW);
        assert!(waits(&mut way));
        drop(pace);
        assert!(!waits(&mut way));
    }

    #[test]
    fn only_pressed_publishers_pause_and_only_until_the_pressure_has_passed() {
        let mut pace = LinkPace::default();
        pace.press(&[(1, 30 * MS), (1, 5 * MS), (2, Duration::from_secs(60))], NOW);
        let mut pause = |publisher, now| send(&mut pace, publisher, 1, now).until.saturating_sub(now);
        assert_eq!([1, 2, 3].map(|of| pause(of, NOW)), [30 * MS, PUBLISHER_GIVES_WAY_MAX, Duration::ZERO]);
        assert_eq!(pause(1, NOW + 30 * MS), PUBLISHER_GIVES_WAY, "the next request may be on its way");
        assert_eq!(pause(1, NOW + 30 * MS + PRESSURE_LINGERS), Duration::ZERO);
    }

    #[test]
    fn pause_that_is_asked_for_during_a_wait_follows_it() {
        let mut pace = behind();
        let ways = [1, 2].map(|publisher| send(&mut pace, publisher, 1, NOW));
        pace.press(&[(2, 30 * MS)], NOW);
        pace.answer(pace.marked, NOW);
        let ends = ways.map(|mut way| (release(&mut way), release(&mut way), way.deadline()));
        assert_eq!(ends, [(true, false, Duration::ZERO), (true, false, NOW + 30 * MS)]);
    }

    #[test]
    fn waits_for_two_links_and_a_pause_end_with_the_last_of_them() {
        let (mut one, mut other) = (behind(), behind());
        let mut way = send(&mut one, 1, LINK_WAIT_BYTES, NOW);
        way.extend(send(&mut other, 1, LINK_WAIT_BYTES / 2, NOW));
        way.extend(GiveWay { until: NOW + MS, links: Vec::new() });
        assert_eq!((release(&mut way), way.deadline()), (false, NOW + LINK_WAIT_MAX));
        one.answer(one.marked, NOW);
        assert_eq!((release(&mut way), way.deadline()), (true, NOW + LINK_WAIT_MAX / 2));
        drop(other);
        assert_eq!((release(&mut way), way.deadline()), (true, NOW + MS));
    }

    #[test]
    fn publishers_that_have_stopped_waiting_are_forgotten() {
        let mut pace = behind();
        (0..100).for_each(|publisher| drop(send(&mut pace, publisher, 1, NOW)));
        assert_eq!(pace.waiting.len(), 1);
    }

    #[test]
    fn pressed_publishers_are_limited_and_forgotten() {
        let mut pace = LinkPace::default();
        pace.press(&Vec::from_iter((0..=PRESSED_PUBLISHERS_MAX as u64).map(|one| (one, MS))), NOW);
        assert_eq!(pace.pressed.len(), PRESSED_PUBLISHERS_MAX);
        pace.press(&[(u64::MAX, MS)], NOW + PUBLISHER_GIVES_WAY_MAX);
        assert_eq!(pace.pressed.len(), 1);
    }
}
