//! Mailboxes: what waits for client connections, and which connections there are.
//!
//! Owns: [`Mailbox`] (one per connection) and [`Mailboxes`] (all of this node). Does not: know what the events mean.
//! Invariants: events of the node are never dropped and stay in order; so do direct deliveries, unless dropped.
//! Limits: `MAILBOX_DIRECT_MESSAGES_MAX` and `MAILBOX_DIRECT_BYTES_MAX` for direct deliveries, or their share of the memory and, when
//! all of them hold much, `MAILBOX_PRESSED_BYTES`: they are dropped and counted when full, and from a quarter full on hold up the publisher a little while the receiver makes progress; events are
//! bounded by the windows of the connection.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard, RwLock};
use quorate_node::client::Deadline;
use quorate_node::edge::{ClientEvent, DirectDelivery};
use quorate_node::limits::QUEUED_COPY_BYTES_MAX;
use quorate_state::ConnId;

use crate::limits::{
    LIGHT_TURN_BYTES_MAX, MAILBOX_DIRECT_BYTES_MAX, MAILBOX_DIRECT_MESSAGES_MAX, MAILBOX_PRESSED_BYTES,
    MAILBOX_PRESSES_FROM_PART, MAILBOX_UNCOPIED_MAX, PRESSED_MESSAGE_BYTES, PRESSED_MESSAGE_TIME,
    PUBLISHER_GIVES_WAY, PUBLISHER_GIVES_WAY_MAX, RECEIVER_STANDS_STILL,
};

/// What waits for one connection.
#[derive(Default)]
pub struct Mailbox {
    content: Mutex<Content>,
    /// Something has arrived since its connection last looked. Used only under the lock; inside, it would cost a word.
    has_news: AtomicBool,
    /// Its connection is to check whether it may stay.
    nudged: AtomicBool,
    /// When its connection last took in direct deliveries, in milliseconds since the start of the process.
    progress_ms: AtomicU64,
    /// PUBLISH packets that its client has sent, and the bytes of their payloads.
    published: [AtomicU64; 2],
    room: Arc<MailboxRoom>,
}

/// How much all mailboxes may hold.
struct MailboxRoom {
    /// Bytes of direct deliveries in all of them.
    held_bytes: AtomicUsize,
    /// Of one.
    each_bytes_max: usize,
    /// Of all of them, from which on each may hold less.
    all_bytes_max: usize,
}

impl Default for MailboxRoom {
    fn default() -> Self {
        MailboxRoom {
            held_bytes: AtomicUsize::new(0),
            each_bytes_max: MAILBOX_DIRECT_BYTES_MAX,
            all_bytes_max: usize::MAX,
        }
    }
}

impl MailboxRoom {
    /// What one mailbox may hold now.
    fn bytes_max(&self) -> usize {
        if self.held_bytes.load(Ordering::Relaxed) < self.all_bytes_max {
            self.each_bytes_max
        } else {
            MAILBOX_PRESSED_BYTES
        }
    }
}

impl Drop for Mailbox {
    fn drop(&mut self) {
        if let Some(direct) = &self.content.get_mut().direct {
            self.room.held_bytes.fetch_sub(direct.bytes, Ordering::Relaxed);
        }
    }
}

/// What came of putting direct deliveries in.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Pushed {
    /// Dropped, because a mailbox was full.
    pub dropped: u64,
    /// Publishers that are to give way, and for how long, because a mailbox is backed up and its connection makes progress.
    pub pauses: Vec<(u64, Duration)>,
}

#[derive(Default)]
struct Content {
    events: Vec<ClientEvent>,
    /// Made with the first direct delivery. Most publishers and durable sessions never get one.
    direct: Option<Box<Direct>>,
    /// The connection's task, from the time it waits until something arrives.
    waker: Option<Waker>,
}

#[derive(Default)]
struct Direct {
    deliveries: Vec<DirectDelivery>,
    bytes: usize,
    /// Deliveries dropped because there was no room.
    dropped: u64,
    /// When the last of the publishers that give way has had its turn.
    paused_until: Deadline,
}

impl Direct {
    /// False if there is no room.
    fn push(&mut self, mut delivery: DirectDelivery, bytes_max: usize) -> bool {
        let bytes = direct_bytes(&delivery);
        // While there is room at all, one message is never too large: it would never come.
        let alone = self.deliveries.is_empty() && bytes_max > MAILBOX_PRESSED_BYTES;
        let fits = alone || self.bytes.saturating_add(bytes) <= bytes_max;
        if self.deliveries.len() >= MAILBOX_DIRECT_MESSAGES_MAX || !fits {
            return false;
        }
        if self.deliveries.len() >= MAILBOX_UNCOPIED_MAX {
            delivery.compact();
        }
        self.bytes += bytes;
        self.deliveries.push(delivery);
        true
    }

    fn is_backed_up(&self, bytes_max: usize) -> bool {
        self.deliveries.len() >= MAILBOX_DIRECT_MESSAGES_MAX / MAILBOX_PRESSES_FROM_PART
            || self.bytes >= bytes_max / MAILBOX_PRESSES_FROM_PART
    }

    /// Puts the publisher of so many messages and bytes behind those that give way already; how long it waits.
    /// A light one does not, unless all together send too much.
    fn pause_for(&mut self, (messages, bytes): (usize, usize), now: Duration) -> Option<Duration> {
        let messages = u32::try_from(messages.max(bytes / PRESSED_MESSAGE_BYTES)).unwrap_or(u32::MAX);
        let until = self.paused_until.time().unwrap_or(now).max(now) + PRESSED_MESSAGE_TIME * messages;
        let until = until.min(now + PUBLISHER_GIVES_WAY_MAX);
        self.paused_until = Deadline::at(until);
        let pause = (until - now).min(PUBLISHER_GIVES_WAY * messages);
        (pause >= PUBLISHER_GIVES_WAY || bytes > LIGHT_TURN_BYTES_MAX)
            .then_some(pause.max(PUBLISHER_GIVES_WAY))
    }
}

impl Mailbox {
    fn with_room(room: Arc<MailboxRoom>) -> Mailbox {
        let mut mailbox = Mailbox::default();
        mailbox.room = room;
        mailbox
    }

    /// Whether the connection was asked to check whether it may stay since the last call.
    pub fn take_nudge(&self) -> bool {
        self.nudged.load(Ordering::Relaxed) && self.nudged.swap(false, Ordering::AcqRel)
    }

    /// Puts events of the node in.
    pub fn push_events(&self, events: impl Iterator<Item = ClientEvent>) {
        let mut content = self.content.lock();
        content.events.extend(events);
        self.announce(content);
    }

    /// Puts direct deliveries in.
    pub fn push_direct(
        &self,
        deliveries: impl Iterator<Item = DirectDelivery>,
        pushed: &mut Pushed,
        now: Duration,
    ) {
        let (mut turn, mut dropped) = ((0, 0), 0);
        let bytes_max = self.room.bytes_max();
        let progress = Duration::from_millis(self.progress_ms.load(Ordering::Relaxed));
        let makes_progress = now.saturating_sub(progress) < RECEIVER_STANDS_STILL;
        let mut content = self.content.lock();
        let direct = content.direct.get_or_insert_default();
        let before = direct.bytes;
        let publisher_of = |delivery: &DirectDelivery| delivery.message.message.publisher;
        let mut deliveries = deliveries.peekable();
        while let Some(delivery) = deliveries.next() {
            let publisher = publisher_of(&delivery);
            turn = (turn.0 + 1, turn.1 + delivery.message.bytes());
            dropped += u64::from(!direct.push(delivery, bytes_max));
            // A link brings the turns of several publishers together.
            if deliveries.peek().is_none_or(|next| publisher_of(next) != publisher) {
                let turn = std::mem::take(&mut turn);
                if makes_progress && direct.is_backed_up(bytes_max) {
                    pushed.pauses.extend(direct.pause_for(turn, now).map(|pause| (publisher, pause)));
                }
            }
        }
        self.room.held_bytes.fetch_add(direct.bytes - before, Ordering::Relaxed);
        direct.dropped += dropped;
        pushed.dropped += dropped;
        self.announce(content);
    }

    /// The client has published.
    pub fn published(&self, messages: u64, bytes: u64) {
        for (sum, more) in self.published.iter().zip([messages, bytes]) {
            sum.fetch_add(more, Ordering::Relaxed);
        }
    }

    /// The connection has taken in direct deliveries.
    pub fn progressed(&self, now: Duration) {
        self.progress_ms.store(u64::try_from(now.as_millis()).unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    /// Takes the events out.
    pub fn take_events(&self) -> Vec<ClientEvent> {
        std::mem::take(&mut self.content.lock().events)
    }

    /// Takes the direct deliveries out.
    pub fn take_direct(&self) -> Vec<DirectDelivery> {
        let mut content = self.content.lock();
        let Some(direct) = &mut content.direct else { return Vec::new() };
        self.room.held_bytes.fetch_sub(std::mem::take(&mut direct.bytes), Ordering::Relaxed);
        std::mem::take(&mut direct.deliveries)
    }

    /// Ready if something was put in since it was last ready. Only the connection's task polls it.
    pub fn poll_arrival(&self, context: &mut Context<'_>) -> Poll<()> {
        let mut content = self.content.lock();
        if self.has_news.swap(false, Ordering::Relaxed) {
            return Poll::Ready(());
        }
        if !content.waker.as_ref().is_some_and(|waker| waker.will_wake(context.waker())) {
            content.waker = Some(context.waker().clone());
        }
        Poll::Pending
    }

    /// Wakes the connection once the lock is free.
    fn announce(&self, mut content: MutexGuard<'_, Content>) {
        self.has_news.store(true, Ordering::Relaxed);
        let waker = content.waker.take();
        drop(content);
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

/// Memory that a delivery holds, about.
fn direct_bytes(delivery: &DirectDelivery) -> usize {
    delivery.message.bytes() + size_of::<DirectDelivery>()
}

/// Marks the deliveries of each connection that gets much of what was read. They are sorted by connection.
fn mark_compact_runs(deliveries: &mut [(ConnId, DirectDelivery)]) {
    for run in deliveries.chunk_by_mut(|(left, _), (right, _)| left == right) {
        if run.iter().map(|(_, delivery)| delivery.message.bytes()).sum::<usize>() > QUEUED_COPY_BYTES_MAX {
            run.iter_mut().for_each(|(_, delivery)| delivery.is_compact = true);
        }
    }
}

const SHARDS: usize = 64;

/// The mailboxes of all connections of this node.
pub struct Mailboxes {
    shards: Vec<RwLock<HashMap<ConnId, Arc<Mailbox>>>>,
    next: AtomicU64,
    room: Arc<MailboxRoom>,
}

impl Default for Mailboxes {
    fn default() -> Self {
        Mailboxes {
            shards: (0..SHARDS).map(|_| RwLock::default()).collect(),
            next: AtomicU64::new(1),
            room: Arc::default(),
        }
    }
}

impl Mailboxes {
    /// Asks the connections of one shard to check whether they may stay.
    pub fn nudge(&self, shard: usize) {
        let Some(shard) = self.shards.get(shard) else { return };
        // any order: each connection checks only itself.
        for mailbox in shard.read().values() {
            mailbox.nudged.store(true, Ordering::Release);
            mailbox.announce(mailbox.content.lock());
        }
    }

    /// Each may hold so many bytes of direct deliveries, until all together hold so many.
    pub fn new(each_bytes_max: usize, all_bytes_max: usize) -> Mailboxes {
        let room = MailboxRoom { held_bytes: AtomicUsize::new(0), each_bytes_max, all_bytes_max };
        Mailboxes { room: Arc::new(room), ..Mailboxes::default() }
    }

    /// A new connection with its mailbox. Identifiers are never used again in this process.
    pub fn open(&self) -> (ConnId, Arc<Mailbox>) {
        let conn = ConnId(self.next.fetch_add(1, Ordering::Relaxed));
        let mailbox = Arc::new(Mailbox::with_room(self.room.clone()));
        if let Some(shard) = self.shard(conn)
            && let Entry::Vacant(place) = shard.write().entry(conn)
        {
            place.insert(mailbox.clone());
        }
        (conn, mailbox)
    }

    /// The connection is over.
    pub fn close(&self, conn: ConnId) {
        if let Some(shard) = self.shard(conn) {
            shard.write().remove(&conn);
        }
    }

    /// The mailbox of a connection that is still there.
    pub fn of(&self, conn: ConnId) -> Option<Arc<Mailbox>> {
        self.shard(conn)?.read().get(&conn).cloned()
    }

    /// The parts in which the mailboxes are kept, for [`Mailboxes::slow`].
    pub fn shards(&self) -> std::ops::Range<usize> {
        0..self.shards.len()
    }

    /// Connections of one part with direct deliveries that wait, or were dropped: how many of each.
    pub fn slow(&self, shard: usize) -> Vec<(ConnId, usize, u64)> {
        let Some(shard) = self.shards.get(shard) else { return Vec::new() };
        // any order: whoever asks sorts.
        let all = shard.read();
        let waiting = all.iter().filter_map(|(conn, mailbox)| {
            mailbox
                .content
                .lock()
                .direct
                .as_ref()
                .map(|direct| (*conn, direct.deliveries.len(), direct.dropped))
        });
        waiting.filter(|(_, waiting, dropped)| *waiting > 0 || *dropped > 0).collect()
    }

    /// Connections of one part that have published: how many messages and bytes.
    pub fn published(&self, shard: usize) -> Vec<(ConnId, [u64; 2])> {
        let Some(shard) = self.shards.get(shard) else { return Vec::new() };
        // any order: whoever asks sorts.
        let all = shard.read();
        let sums = all.iter().map(|(conn, mailbox)| {
            (*conn, mailbox.published.each_ref().map(|sum| sum.load(Ordering::Relaxed)))
        });
        sums.filter(|(_, [messages, _])| *messages > 0).collect()
    }

    /// Connections now.
    pub fn count(&self) -> usize {
        self.shards.iter().map(|shard| shard.read().len()).sum()
    }

    /// Puts events into their mailboxes: one lock per connection. Events for connections that are gone are dropped.
    pub fn deliver_events(&self, events: &mut Vec<(ConnId, ClientEvent)>) {
        events.sort_by_key(|(conn, _)| *conn);
        let mut events = events.drain(..).peekable();
        while let Some((conn, first)) = events.next() {
            let rest =
                std::iter::from_fn(|| events.next_if(|(next, _)| *next == conn).map(|(_, event)| event));
            let run = std::iter::once(first).chain(rest);
            match self.of(conn) {
                Some(mailbox) => mailbox.push_events(run),
                None => run.for_each(drop),
            }
        }
    }

    /// Puts direct deliveries into their mailboxes: one lock per connection.
    pub fn deliver_direct(&self, deliveries: &mut Vec<(ConnId, DirectDelivery)>, now: Duration) -> Pushed {
        deliveries.sort_by_key(|(conn, _)| *conn);
        mark_compact_runs(deliveries);
        let mut all = Pushed::default();
        let mut deliveries = deliveries.drain(..).peekable();
        while let Some((conn, first)) = deliveries.next() {
            let rest = std::iter::from_fn(|| {
                deliveries.next_if(|(next, _)| *next == conn).map(|(_, delivery)| delivery)
            });
            let run = std::iter::once(first).chain(rest);
            match self.of(conn) {
                Some(mailbox) => mailbox.push_direct(run, &mut all, now),
                None => run.for_each(drop),
            }
        }
        all
    }

    fn shard(&self, conn: ConnId) -> Option<&RwLock<HashMap<ConnId, Arc<Mailbox>>>> {
        let shards = u64::try_from(SHARDS).unwrap_or(1);
        self.shards.get(usize::try_from(conn.0 % shards).unwrap_or(0))
    }
}

#[cfg(test)]
mod tests {
    use quorate_codec::ReasonCode;

    use super::*;

    fn close(reason: u8) -> ClientEvent {
        ClientEvent::Close(ReasonCode::from_value(reason).unwrap())
    }

    fn push(mailbox: &Mailbox, count: usize, now: Duration) -> Pushed {
        push_all(mailbox, std::iter::repeat_with(direct).take(count), now)
    }

    fn push_all(mailbox: &Mailbox, all: impl Iterator<Item = DirectDelivery>, now: Duration) -> Pushed {
        let mut pushed = Pushed::default();
        mailbox.push_direct(all, &mut pushed, now);
        pushed
    }

    fn direct() -> DirectDelivery {
        direct_from(0)
    }

    fn direct_from(publisher: u64) -> DirectDelivery {
        let message = quorate_state::Message {
            topic: quorate_codec::TopicName::new(quorate_codec::Text::from_static("t")).unwrap(),
            qos: quorate_codec::QoS::AtLeastOnce,
            retain: false,
            expiry_s: None,
            publisher,
            properties: bytes::Bytes::new(),
            payload: bytes::Bytes::new(),
        };
        let message = Arc::new(quorate_node::edge::DirectMessage::new(message));
        DirectDelivery {
            qos: quorate_codec::QoS::AtLeastOnce,
            retain: false,
            identifiers: Vec::new(),
            message,
            is_compact: false,
        }
    }

    #[test]
    fn every_arrival_wakes_a_waiting_connection_and_is_kept_for_a_busy_one() {
        struct Wakes(AtomicUsize);
        impl std::task::Wake for Wakes {
            fn wake(self: Arc<Self>) {
                self.0.fetch_add(1, Ordering::Relaxed);
            }
        }
        let (mailboxes, wakes) = (Mailboxes::default(), Arc::new(Wakes(AtomicUsize::new(0))));
        let ((_, mailbox), waker) = (mailboxes.open(), Waker::from(wakes.clone()));
        let has_news = || mailbox.poll_arrival(&mut Context::from_waker(&waker)).is_ready();
        let arrivals: [&dyn Fn(); 3] = [
            &|| mailbox.push_events([ClientEvent::Ended].into_iter()),
            &|| assert_eq!(push(&mailbox, 1, Duration::ZERO).dropped, 0),
            &|| mailboxes.shards().for_each(|shard| mailboxes.nudge(shard)),
        ];
        for arrive in arrivals {
            assert!(!has_news());
            for expected in [1, 0] {
                arrive();
                assert_eq!((wakes.0.swap(0, Ordering::Relaxed), has_news()), (expected, true));
            }
        }
    }

    #[test]
    fn backlog_of_single_messages_holds_few_buffers_and_a_burst_is_not_copied() {
        let mailboxes = Mailboxes::default();
        let ((conn, mailbox), (other, _)) = (mailboxes.open(), mailboxes.open());
        let (single, burst) = (direct(), direct());
        let sharing = |delivery: &DirectDelivery| Arc::strong_count(&delivery.message) - 1;
        for _ in 0..1000 {
            mailboxes.deliver_direct(&mut vec![(conn, single.clone())], Duration::ZERO);
        }
        let mut mixed = vec![(other, burst.clone()); QUEUED_COPY_BYTES_MAX + 1];
        mixed.push((conn, single.clone()));
        mailboxes.deliver_direct(&mut mixed, Duration::ZERO);
        assert_eq!((sharing(&single), sharing(&burst)), (MAILBOX_UNCOPIED_MAX, QUEUED_COPY_BYTES_MAX + 1));
        let taken = mailbox.take_direct();
        assert_eq!((taken.len(), &taken[1000].message.message), (1001, &single.message.message));
    }

    #[test]
    fn backed_up_mailbox_presses_while_its_connection_makes_progress() {
        let mailbox = Mailbox::default();
        let now = Duration::from_secs(10);
        let push = |count, now| push(&mailbox, count, now);
        mailbox.progressed(now);
        let most = MAILBOX_DIRECT_MESSAGES_MAX;
        assert_eq!(push(most / MAILBOX_PRESSES_FROM_PART - 1, now), Pushed::default());
        assert_eq!(push(most / 2, now), Pushed { dropped: 0, pauses: vec![(0, PUBLISHER_GIVES_WAY_MAX)] });
        assert_eq!(
            push(1, now + RECEIVER_STANDS_STILL).pauses,
            [],
            "nobody gives way to one that stands still"
        );
        assert!(push(most, now).dropped > 0);
        mailbox.take_direct();
        assert_eq!(push(1, now), Pushed::default());
    }

    #[test]
    fn of_a_links_publishers_only_those_that_fill_a_mailbox_are_named() {
        let (mailboxes, now) = (Mailboxes::default(), Duration::from_secs(10));
        let ((slow, mailbox), (other, quick)) = (mailboxes.open(), mailboxes.open());
        push(&mailbox, MAILBOX_DIRECT_MESSAGES_MAX / 2, now);
        [mailbox, quick].iter().for_each(|mailbox| mailbox.progressed(now));
        let turns = [(slow, 7, 1000), (other, 8, 1000), (slow, 9, 1)];
        let deliveries = turns.map(|(conn, publisher, count)| vec![(conn, direct_from(publisher)); count]);
        let pauses = mailboxes.deliver_direct(&mut deliveries.concat(), now).pauses;
        assert_eq!(pauses, [(7, PRESSED_MESSAGE_TIME * 1000), (9, PUBLISHER_GIVES_WAY)]);
    }

    #[test]
    fn many_publishers_take_turns_and_one_with_a_single_message_is_spared() {
        let (mut direct, now) = (Direct::default(), Duration::from_secs(10));
        let mut pause_ms = || direct.pause_for((200, 0), now).unwrap_or_default().as_millis();
        let pauses: Vec<u128> = (0..200).map(|_| pause_ms()).collect();
        assert_eq!([pauses[1], pauses[9], pauses[49], pauses[199]], [2, 10, 50, 100]);
        assert_eq!(direct.pause_for((1, 0), now), Some(PUBLISHER_GIVES_WAY));
    }

    #[test]
    fn slow_subscriber_holds_up_a_heavy_publisher_but_no_light_one_at_a_moderate_rate() {
        let (mut direct, start) = (Direct::default(), Duration::from_secs(10));
        let mut times = (0..).map(|turn| start + 2 * PRESSED_MESSAGE_TIME * turn);
        assert!(times.by_ref().take(10_000).all(|now| direct.pause_for((1, 100), now).is_none()));
        let heavy = direct.pause_for((1, LIGHT_TURN_BYTES_MAX + 1), times.next().unwrap());
        assert_eq!(heavy, Some(PUBLISHER_GIVES_WAY));
    }

    #[test]
    fn large_message_counts_by_its_size() {
        let (mut direct, now) = (Direct::default(), Duration::from_secs(10));
        let pauses = [(); 2].map(|()| direct.pause_for((1, 1000 * PRESSED_MESSAGE_BYTES), now));
        assert_eq!(pauses, [1000, 2000].map(|messages| Some(PRESSED_MESSAGE_TIME * messages)));
    }

    #[test]
    fn many_slow_connections_do_not_take_the_room_of_those_that_keep_up() {
        let bytes = direct_bytes(&direct());
        // Each may hold what a pressed one may, twice over; all together as much as four of these.
        let mailboxes = Mailboxes::new(MAILBOX_PRESSED_BYTES * 2, MAILBOX_PRESSED_BYTES * 8);
        let now = Duration::from_secs(1);
        let fill = |mailbox: &Mailbox| {
            let count = MAILBOX_PRESSED_BYTES * 2 / bytes + 10;
            push(mailbox, count, now);
            mailbox.content.lock().direct.as_ref().map_or(0, |direct| direct.bytes) / bytes
        };
        let opened: Vec<_> = (0..8).map(|_| mailboxes.open()).collect();
        let held: Vec<usize> = opened.iter().map(|(_, mailbox)| fill(mailbox)).collect();
        let (each, pressed) = (MAILBOX_PRESSED_BYTES * 2 / bytes, MAILBOX_PRESSED_BYTES / bytes);
        assert_eq!(held[..4], [each; 4]);
        assert_eq!(held[7], pressed, "{held:?}");
        let (_, keeps_up) = mailboxes.open();
        let pushed = push(&keeps_up, 10, now);
        assert_eq!(pushed.dropped, 0);
        for (conn, mailbox) in opened {
            mailboxes.close(conn);
            drop(mailbox);
        }
        assert_eq!(fill(&keeps_up), each, "there is room again");
        keeps_up.take_direct();
        assert_eq!(mailboxes.room.held_bytes.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn message_that_is_larger_than_a_mailbox_fits_alone() {
        let (_, mailbox) = Mailboxes::new(MAILBOX_PRESSED_BYTES * 2, MAILBOX_PRESSED_BYTES * 4).open();
        let large = || {
            let mut delivery = direct();
            let message = quorate_state::Message {
                payload: vec![0; MAILBOX_PRESSED_BYTES * 4].into(),
                ..delivery.message.message.clone()
            };
            delivery.message = Arc::new(quorate_node::edge::DirectMessage::new(message));
            delivery
        };
        let now = Duration::from_secs(1);
        let push = || push_all(&mailbox, [large(), large()].into_iter(), now).dropped;
        assert_eq!((push(), mailbox.take_direct().len()), (1, 1));
        let (_, pressed) = Mailboxes::new(MAILBOX_PRESSED_BYTES, 0).open();
        assert_eq!(push_all(&pressed, [large()].into_iter(), now).dropped, 1);
    }

    #[test]
    fn events_reach_their_connection_in_order_and_others_are_dropped() {
        let mailboxes = Mailboxes::default();
        let (a, first) = mailboxes.open();
        let (b, second) = mailboxes.open();
        mailboxes.deliver_events(&mut vec![
            (b, close(0x80)),
            (a, close(0x81)),
            (ConnId(99), close(0x82)),
            (b, close(0x83)),
        ]);
        let reasons = |mailbox: &Mailbox| -> Vec<String> {
            mailbox.take_events().iter().map(|event| format!("{event:?}")).collect()
        };
        assert_eq!(reasons(&first), [format!("{:?}", close(0x81))]);
        assert_eq!(reasons(&second), [format!("{:?}", close(0x80)), format!("{:?}", close(0x83))]);
        mailboxes.close(a);
        assert!(mailboxes.of(a).is_none());
        assert_eq!(mailboxes.count(), 1);
    }

    #[test]
    fn connections_with_what_waits_or_was_dropped_are_found() {
        let mailboxes = Mailboxes::default();
        let (idle, (waits, mailbox), (lost, full)) = (mailboxes.open(), mailboxes.open(), mailboxes.open());
        let now = Duration::from_secs(1);
        push(&mailbox, 3, now);
        push(&full, MAILBOX_DIRECT_MESSAGES_MAX + 5, now);
        full.take_direct();
        let mut found: Vec<_> = mailboxes.shards().flat_map(|shard| mailboxes.slow(shard)).collect();
        found.sort();
        assert_eq!(found, [(waits, 3, 0), (lost, 0, 5)]);
        drop(idle);
    }
}
