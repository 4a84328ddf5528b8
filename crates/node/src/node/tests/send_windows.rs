//! More data for a peer than its link may queue.

use quorate_state::hash::partition_of_share;

use super::*;

const WINDOW_BYTES: usize = 64 * 1024;
pub(super) const MESSAGE_BYTES: usize = 40 * 1024;

/// What two kinds of traffic may queue, each with the message that overdraws its window.
const ROUND_BYTES_MAX: usize = 2 * (WINDOW_BYTES + MESSAGE_BYTES);

pub(super) const GROUP: GroupId = GroupId(1);
pub(super) const PUBLISHER: u64 = 1000;

/// Three nodes, named by their part in `GROUP`.
pub(super) struct Trio {
    pub(super) world: World,
    pub(super) leader: u64,
    pub(super) follower: u64,
    third: u64,
}

impl Trio {
    pub(super) fn new(level: u32) -> Trio {
        let memory = MemoryShares { send_window_bytes: WINDOW_BYTES, ..MemoryShares::default() };
        let mut world =
            World::with_memory((1..=3).map(|id| NodeRecord { level, ..record(id) }).collect(), 42, memory);
        world.until("ready", World::ready);
        let settled = world.now + Duration::from_secs(5);
        world.until("settled", |world| world.now >= settled);
        for node in 1..=3 {
            world.connect(node, PUBLISHER, &format!("pub-{node}"), SessionExpiry::AtClose);
        }
        let leader = world.members[&NodeId(1)].node.leader_of(GROUP).unwrap().0;
        Trio { world, leader, follower: leader % 3 + 1, third: (leader + 1) % 3 + 1 }
    }

    /// Gives the follower durable subscribers, as connections from 1 on.
    pub(super) fn subscribe(&mut self, count: u64, filter: impl Fn(u64) -> String) {
        for conn in 1..=count {
            self.world.connect(self.follower, conn, &client_in_group(conn), DURABLE);
            self.world.subscribe(self.follower, conn, &filter(conn));
        }
    }

    pub(super) fn publish_large(&mut self, node: u64, number: u64, topic: &str, retain: bool) {
        let targets = vec![(GROUP, publish_command_with(large(number), topic, retain))];
        self.world.request(node, PUBLISHER, ClientRequest::Publish { number, targets, retain: None });
        self.world.drain();
    }

    fn slow_down(&mut self, from: u64, to: u64) {
        self.world.slow.insert((NodeId(from), NodeId(to)), false);
        self.world.sent_bytes.clear();
    }

    /// Closes the follower's window for entries, so that deliveries cannot refer to its log.
    pub(super) fn leave_follower_behind(&mut self) {
        self.slow_down(self.leader, self.follower);
        (101..=102).for_each(|number| self.publish_large(self.leader, number, "nobody", false));
        self.world.sent_bytes.clear();
    }

    /// Drains the slow link until its sender has no more for it. Returns the bytes of each round.
    fn rounds(&mut self) -> Vec<usize> {
        let (link, mut rounds) = (*self.world.slow.keys().next().unwrap(), Vec::new());
        loop {
            rounds.push(self.world.sent_bytes.remove(&link).unwrap_or(0));
            if self.world.slow.insert(link, false) == Some(false) {
                return rounds;
            }
            self.world.event(link.0, Event::LinkDrained(link.1));
            self.world.drain();
        }
    }

    pub(super) fn assert_delivered(&self, node: u64, conn: u64, numbers: impl IntoIterator<Item = u64>) {
        let delivered = self.world.delivered(node, conn);
        assert!(
            delivered.iter().cloned().eq(numbers.into_iter().map(large)),
            "{conn} has {}",
            delivered.len()
        );
    }
}

pub(super) fn large(number: u64) -> String {
    format!("{number:<MESSAGE_BYTES$}")
}

fn client_in_group(number: u64) -> String {
    (0..1000).map(|salt| format!("device-{number}-{salt}")).find(|name| home(name) == GROUP).unwrap()
}

#[test]
fn follower_behind_a_slow_link_gets_its_entries_window_by_window_and_holds_up_nobody() {
    let mut trio = Trio::new(quorate_state::LEVEL);
    trio.slow_down(trio.leader, trio.follower);
    (1..=100).for_each(|number| trio.publish_large(trio.leader, number, "a", false));
    assert_eq!(trio.world.applied(trio.leader, PUBLISHER).len(), 100);
    let rounds = trio.rounds();
    assert!(rounds.iter().all(|bytes| *bytes <= WINDOW_BYTES + limits::ENTRY_BYTES_MAX), "{rounds:?}");
    assert_eq!(rounds.iter().sum::<usize>() / MESSAGE_BYTES, 100, "each is sent once");
    let applied = |node| trio.world.members[&NodeId(node)].node.groups[&GROUP].applied();
    assert_eq!(applied(trio.follower), applied(trio.leader));
}

#[test]
fn commands_wait_in_their_stream() {
    let mut trio = Trio::new(quorate_state::LEVEL);
    trio.slow_down(trio.follower, trio.leader);
    (1..=50).for_each(|number| trio.publish_large(trio.follower, number, "a", false));
    let rounds = trio.rounds();
    assert!(rounds.iter().all(|bytes| *bytes <= WINDOW_BYTES + crate::stream::SEND_BYTES_MAX), "{rounds:?}");
    assert_eq!(trio.world.applied(trio.follower, PUBLISHER), Vec::from_iter(1..=50));
}

#[test]
fn messages_of_a_share_group_wait_in_their_outbox() {
    let mut trio = Trio::new(quorate_state::LEVEL);
    let share_home = |filter: &str| {
        partition_of_share(&TopicFilter::new(text(filter)).unwrap(), cluster_config().partitions)
    };
    let filter = (0..1000).map(|salt| format!("$share/g{salt}/a")).find(|filter| share_home(filter) == GROUP);
    let leader_of = |name: &str| trio.world.members[&NodeId(1)].node.leader_of(home(name));
    let member = (0..1000)
        .map(|salt| format!("member-{salt}"))
        .find(|name| leader_of(name) == Some(NodeId(trio.follower)));
    trio.world.connect(trio.follower, 1, &member.unwrap(), DURABLE);
    trio.world.subscribe(trio.follower, 1, &filter.unwrap());
    trio.slow_down(trio.leader, trio.follower);
    (1..=8).for_each(|number| trio.publish_large(trio.leader, number, "a", false));
    trio.assert_delivered(trio.follower, 1, 1..=2);
    trio.rounds();
    trio.assert_delivered(trio.follower, 1, 1..=8);
}

#[test]
fn broadcast_crosses_a_link_once_for_all_subscribers_from_level_3_on() {
    for (level, copies) in [(2, 30), (3, 1)] {
        let mut trio = Trio::new(level);
        trio.subscribe(30, |_| "firmware".to_owned());
        trio.leave_follower_behind();
        (1..=5).for_each(|number| trio.publish_large(trio.leader, number, "firmware", false));
        let rounds = trio.rounds();
        assert!(rounds.iter().all(|bytes| *bytes <= ROUND_BYTES_MAX), "{rounds:?}");
        assert_eq!(rounds.iter().sum::<usize>() / MESSAGE_BYTES, 5 * (copies + 1), "with the log's copy");
        (1..=30).for_each(|conn| trio.assert_delivered(trio.follower, conn, 1..=5));
    }
}

/// The first five of six subscribers have a large message each, and the window has closed behind two.
fn with_closed_window() -> Trio {
    let mut trio = Trio::new(quorate_state::LEVEL);
    trio.subscribe(6, |conn| format!("to/{conn}"));
    trio.leave_follower_behind();
    (1..=5).for_each(|conn| trio.publish_large(trio.leader, conn, &format!("to/{conn}"), false));
    trio.assert_delivered(trio.follower, 3, []);
    trio
}

#[test]
fn small_message_passes_the_large_ones_of_other_sessions_but_not_those_of_its_own() {
    let mut trio = with_closed_window();
    trio.world.publish(trio.leader, PUBLISHER, 6, "to/5", GROUP, false);
    trio.world.publish(trio.leader, PUBLISHER, 7, "to/6", GROUP, false);
    trio.world.drain();
    trio.assert_delivered(trio.follower, 5, []);
    assert_eq!(trio.world.delivered(trio.follower, 6), ["7"]);
    trio.rounds();
    assert_eq!(trio.world.delivered(trio.follower, 5), [large(5), "6".to_owned()]);
}

#[test]
fn client_that_moves_does_not_wait_for_the_link_to_its_old_node() {
    let mut trio = with_closed_window();
    trio.world.begin_connect(trio.third, 4, &client_in_group(4), DURABLE);
    trio.world.drain();
    trio.world.request(trio.follower, 4, ClientRequest::Closed { expiry: None, normal: false });
    trio.world.drain();
    trio.assert_delivered(trio.third, 4, [4]);
    trio.rounds();
    trio.assert_delivered(trio.follower, 5, [5]);
}

/// Twenty clients of the follower have asked for a large retained message over a slow link.
fn with_retained_readers() -> Trio {
    let mut trio = Trio::new(quorate_state::LEVEL);
    let mut topics = (0..1000).map(|number| format!("firmware/{number}"));
    let topic = topics.find(|topic| partition_of_topic(topic, cluster_config().partitions) == GROUP).unwrap();
    trio.publish_large(trio.leader, 1, &topic, true);
    trio.slow_down(trio.leader, trio.follower);
    for conn in 1..=20 {
        trio.world.connect(trio.follower, conn, &format!("device-{conn}"), SessionExpiry::AtClose);
        trio.world.subscribe(trio.follower, conn, &topic);
    }
    trio
}

#[test]
fn retained_message_is_not_sent_for_clients_that_have_left() {
    let mut trio = with_retained_readers();
    for conn in 1..=20 {
        trio.world.request(trio.follower, conn, ClientRequest::Closed { expiry: None, normal: false });
    }
    let later = trio.world.now + 2 * limits::RETAINED_UNREPEATED_MAX;
    trio.world.until("forgotten", |world| world.now >= later);
    let rounds = trio.rounds();
    assert!(rounds[1..].iter().sum::<usize>() < MESSAGE_BYTES, "{rounds:?}");
}

#[test]
fn retained_message_waits_for_the_link_and_is_sent_once_however_often_it_is_asked_for() {
    let mut trio = with_retained_readers();
    let later = trio.world.now + 2 * limits::RETAINED_UNREPEATED_MAX;
    trio.world.until("asked again", |world| world.now >= later);
    let rounds = trio.rounds();
    assert!(rounds.iter().all(|bytes| *bytes <= ROUND_BYTES_MAX), "{rounds:?}");
    assert!(rounds.iter().sum::<usize>() < 22 * MESSAGE_BYTES, "{rounds:?}");
    for conn in 1..=20 {
        let events = trio.world.events(trio.follower, conn).iter();
        assert_eq!(events.filter(|event| matches!(event, ClientEvent::Retained { .. })).count(), 1);
    }
}
