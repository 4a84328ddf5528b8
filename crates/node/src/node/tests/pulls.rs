//! More deliveries than a node has memory for.

use super::*;

const ALLOWANCE_BYTES: usize = 200_000;
const GROUP: GroupId = GroupId(1);
const PUBLISHER: u64 = 1000;

/// Durable clients of `GROUP` on a node that does not lead it, as connections from 1 on. Each subscribes to `all` and to its number.
struct Fleet {
    world: World,
    leader: u64,
    node: u64,
    size: u64,
    published: u64,
    /// How many of its events each connection has written to its socket.
    written: BTreeMap<u64, usize>,
}

impl Fleet {
    fn new(size: u64, level: u32) -> Fleet {
        let memory = MemoryShares { deliveries_bytes_max: ALLOWANCE_BYTES, ..MemoryShares::default() };
        let mut world =
            World::with_memory((1..=3).map(|id| NodeRecord { level, ..record(id) }).collect(), 42, memory);
        world.until("settled", |world| world.ready() && world.now >= Duration::from_secs(10));
        let leader = world.members[&NodeId(1)].node.leader_of(GROUP).unwrap().0;
        let node = leader % 3 + 1;
        world.connect(node, PUBLISHER, "pub", SessionExpiry::AtClose);
        for conn in 1..=size {
            world.connect(node, conn, &client(conn), DURABLE);
            let filters = vec![subscription("all"), subscription(&conn.to_string())];
            world.request(node, conn, ClientRequest::Subscribe { packet_id: PacketId::MIN, filters });
        }
        world.drain();
        Fleet { world, leader, node, size, published: 0, written: BTreeMap::new() }
    }

    fn publish(&mut self, topic: &str, count: u64, bytes: usize) {
        for number in self.published + 1..=self.published + count {
            let targets =
                vec![(GROUP, publish_command_with(format!("{number} {}", filling_of(bytes)), topic, false))];
            self.world.request(
                self.node,
                PUBLISHER,
                ClientRequest::Publish { number, targets, retain: None },
            );
        }
        self.published += count;
        self.world.drain();
    }

    fn unwritten(&self, conn: u64) -> &[ClientEvent] {
        &self.world.events(self.node, conn)[self.written.get(&conn).copied().unwrap_or(0)..]
    }

    fn unwritten_bytes(&self) -> usize {
        (1..=self.size).flat_map(|conn| self.unwritten(conn)).filter_map(payload).map(Bytes::len).sum()
    }

    /// The client reads what it has. Returns whether the node waited for that.
    fn read(&mut self, conn: u64) -> bool {
        let pauses = self
            .unwritten(conn)
            .iter()
            .filter(|event| matches!(event, ClientEvent::DeliveriesPaused))
            .count();
        assert!(pauses <= 1);
        self.written.insert(conn, self.world.events(self.node, conn).len());
        if pauses == 1 {
            let lacks_payload = self.payloads(conn).last().is_some_and(|(_, missing)| *missing > 0);
            self.world.request(self.node, conn, ClientRequest::DeliveriesWritten { lacks_payload });
        }
        pauses == 1
    }

    /// All clients read until nothing more comes. Returns the most bytes that they held together.
    fn read_all(&mut self) -> usize {
        let mut most = 0;
        loop {
            self.world.drain();
            most = most.max(self.unwritten_bytes());
            if (1..=self.size).filter(|conn| self.read(*conn)).count() == 0 {
                return most;
            }
        }
    }

    fn acknowledge(&mut self, conn: u64) {
        let packet_ids = deliveries(self.world.events(self.node, conn)).map(|one| one.packet_id).collect();
        self.world.request(self.node, conn, ClientRequest::Acknowledged { packet_ids });
        self.world.drain();
    }

    /// What a connection has been given of each payload, and how much of it is missing.
    fn payloads(&self, conn: u64) -> Vec<(Vec<u8>, usize)> {
        let mut all: Vec<(Vec<u8>, usize)> = Vec::new();
        for event in self.world.events(self.node, conn) {
            let Some(part) = payload(event) else { continue };
            if let ClientEvent::Deliver(delivery) = event {
                all.push((part.to_vec(), delivery.missing_bytes as usize));
            } else {
                let (begun, missing) = all.last_mut().unwrap();
                begun.extend_from_slice(part);
                *missing -= part.len();
            }
        }
        all
    }

    /// The messages that a connection has whole.
    fn numbers(&self, conn: u64) -> Vec<u64> {
        let number = |(payload, _): (Vec<u8>, usize)| {
            let payload = String::from_utf8(payload).unwrap();
            let (number, filling) = payload.split_once(' ').unwrap();
            assert!(filling == filling_of(filling.len()), "the payload of {number} is damaged");
            number.parse().unwrap()
        };
        self.payloads(conn).into_iter().filter(|(_, missing)| *missing == 0).map(number).collect()
    }

    /// The client reads until nothing more comes.
    fn read_on(&mut self, conn: u64) {
        while self.read(conn) {
            self.world.drain();
        }
    }

    fn assert_all_have_all(&self) {
        (1..=self.size)
            .for_each(|conn| assert_eq!(self.numbers(conn), Vec::from_iter(1..=self.published), "{conn}"));
    }

    fn is_idle(&self) -> bool {
        self.world
            .members
            .values()
            .all(|member| member.node.allowance.is_idle() && member.node.pulls.is_empty())
    }
}

fn client(number: u64) -> String {
    (0..1000).map(|salt| format!("device-{number}-{salt}")).find(|name| home(name) == GROUP).unwrap()
}

/// Letters with a prime period, so that a piece in the wrong place shows.
fn filling_of(bytes: usize) -> String {
    ('a'..='w').cycle().take(bytes).collect()
}

fn payload(event: &ClientEvent) -> Option<&Bytes> {
    match event {
        ClientEvent::Deliver(delivery) => Some(&delivery.message.as_ref()?.payload),
        ClientEvent::Piece(piece) => Some(piece),
        _ => None,
    }
}

fn deliveries(events: &[ClientEvent]) -> impl Iterator<Item = &crate::edge::SessionDelivery> {
    events
        .iter()
        .filter_map(|event| if let ClientEvent::Deliver(delivery) = event { Some(delivery) } else { None })
}

#[test]
fn slow_fleet_gets_everything_in_order_within_the_allowance() {
    for bytes in [7000, 50_000] {
        let mut fleet = Fleet::new(30, 3);
        fleet.publish("all", 10, bytes);
        fleet.world.sent_bytes.clear();
        let most = fleet.read_all();
        assert!(most <= ALLOWANCE_BYTES + 30 * limits::CONNECTION_DELIVERY_BYTES_MIN, "{most}");
        assert!(fleet.world.sent_bytes.values().sum::<usize>() <= 310 * bytes, "each is pulled once");
        fleet.assert_all_have_all();
        (1..=30).for_each(|conn| fleet.acknowledge(conn));
        assert!(fleet.is_idle());
    }
}

#[test]
fn nothing_is_pulled_below_level_3_nor_a_payload_that_many_share() {
    for (level, bytes) in [(2, 50_000), (3, 300_000)] {
        let mut fleet = Fleet::new(limits::PAYLOAD_SHARERS_MIN as u64, level);
        fleet.publish("all", 3, bytes);
        fleet.assert_all_have_all();
    }
}

#[test]
fn stalled_clients_hold_up_nobody_and_each_has_something_to_take() {
    let mut fleet = Fleet::new(20, 3);
    for conn in 1..=20 {
        fleet.publish(&conn.to_string(), 1, ALLOWANCE_BYTES);
        fleet.read(conn);
    }
    fleet.world.drain();
    assert!((2..=20).all(|conn| fleet.payloads(conn).len() == 1), "only output has a deadline");
    assert!(fleet.unwritten_bytes() <= ALLOWANCE_BYTES + 20 * limits::CONNECTION_DELIVERY_BYTES_MIN);
    fleet.publish("20", 1, 1_000_000);
    fleet.read_on(20);
    assert_eq!(fleet.numbers(20), [20, 21]);
    for conn in 1..=20 {
        fleet.world.request(fleet.node, conn, ClientRequest::Closed { expiry: None, normal: true });
    }
    fleet.world.drain();
    assert!(fleet.is_idle());
}

#[test]
fn large_message_waits_for_room_only_while_others_free_it_quickly() {
    let mut fleet = Fleet::new(3, 3);
    let tick = |fleet: &mut Fleet| {
        fleet.world.event(NodeId(fleet.node), Event::Tick);
        fleet.world.drain();
    };
    fleet.publish("1", 3, 1_000_000);
    fleet.read_on(1);
    tick(&mut fleet);
    for (conn, bytes) in [(1, 1_000_000), (2, 1_000_000), (3, 200_000)] {
        fleet.publish(&conn.to_string(), 1, bytes);
        assert!(fleet.read(conn));
        fleet.world.drain();
    }
    let begun = |fleet: &Fleet| [1, 2, 3].map(|conn| fleet.payloads(conn).len());
    assert_eq!(begun(&fleet), [4, 0, 1]);
    tick(&mut fleet);
    assert_eq!(begun(&fleet), [4, 1, 1], "the first client has stalled");
}

#[test]
fn message_whose_topic_is_too_long_for_a_small_piece_waits_for_room() {
    let (mut fleet, topic) = (Fleet::new(4, 3), "t".repeat(60_000));
    fleet.publish("1", 1, ALLOWANCE_BYTES);
    for conn in 2..=4 {
        let filters = vec![subscription(&topic)];
        fleet.world.request(fleet.node, conn, ClientRequest::Subscribe { packet_id: PacketId::MIN, filters });
    }
    fleet.world.drain();
    fleet.publish(&topic, 1, 20_000);
    assert!((2..=4).all(|conn| fleet.read(conn)));
    fleet.world.drain();
    assert_eq!([2, 3, 4].map(|conn| fleet.payloads(conn).len()), [1, 1, 0]);
    fleet.read_all();
    assert!((2..=4).all(|conn| fleet.numbers(conn) == [2]));
}

#[test]
fn rest_of_a_declined_message_is_not_pulled() {
    let mut fleet = Fleet::new(1, 3);
    fleet.publish("all", 3, ALLOWANCE_BYTES);
    fleet.read(1);
    fleet.world.drain();
    fleet.written.insert(1, fleet.world.events(fleet.node, 1).len());
    fleet.acknowledge(1);
    fleet.world.request(fleet.node, 1, ClientRequest::DeliveriesWritten { lacks_payload: false });
    fleet.read_all();
    assert_eq!(fleet.numbers(1), [1, 3]);
}

#[test]
fn pull_that_is_answered_twice_gives_its_piece_once() {
    let mut fleet = Fleet::new(1, 3);
    fleet.publish("all", 3, ALLOWANCE_BYTES);
    let mut pulls = Vec::new();
    while fleet.read(1) {
        for (from, to, message) in &fleet.world.network {
            if let PeerMessage::Pull(incarnation, pull) = message {
                pulls.push((*from, *to, *incarnation, *pull));
            }
        }
        for (from, to, incarnation, pull) in &pulls {
            fleet.world.network.push_front((*from, *to, PeerMessage::Pull(*incarnation, *pull)));
        }
        fleet.world.drain();
    }
    assert!(pulls.len() > 4);
    fleet.assert_all_have_all();
}

#[test]
fn spare_memory_widens_the_allowance() {
    let mut fleet = Fleet::new(20, 3);
    fleet.world.event(NodeId(fleet.node), Event::SpareMemory(4 * ALLOWANCE_BYTES));
    for conn in 1..=20 {
        fleet.publish(&conn.to_string(), 1, 100_000);
        fleet.read(conn);
    }
    fleet.world.drain();
    let whole: Vec<u64> = (1..=20).flat_map(|conn| fleet.numbers(conn)).collect();
    assert_eq!(
        whole,
        [1, 2, 3, 4, 5, 6, 7],
        "five are pushed, two are pulled whole, and the others in pieces"
    );
}

#[test]
fn pull_survives_its_loss_and_the_death_of_its_leader() {
    for (kills, bytes) in [(false, 50_000), (true, 50_000), (false, 150_000), (true, 150_000)] {
        let mut fleet = Fleet::new(1, 3);
        fleet.publish("all", 10, bytes);
        assert!(fleet.read(1));
        fleet.world.drain();
        assert!(fleet.read(1));
        fleet.world.network.clear();
        if kills {
            fleet.world.kill(fleet.leader);
        }
        let (node, before) = (fleet.node, fleet.world.events(fleet.node, 1).len());
        fleet.world.until("the answer", |world| world.events(node, 1).len() > before);
        fleet.read_all();
        fleet.assert_all_have_all();
    }
}

#[test]
fn messages_that_are_pushed_during_the_last_pull_follow_it() {
    // The third large one has no room, and takes the two before it along.
    for (bytes, given_with_the_pull) in [(10, 7), (60_000, 4)] {
        let mut fleet = Fleet::new(1, 3);
        fleet.publish("all", 4, 40_000);
        assert_eq!(fleet.numbers(1), [1, 2, 3]);
        fleet.acknowledge(1);
        fleet.read(1);
        let pull = std::mem::take(&mut fleet.world.network);
        fleet.publish("all", 3, bytes);
        fleet.world.network.extend(pull);
        fleet.world.drain();
        assert_eq!(fleet.numbers(1), Vec::from_iter(1..=given_with_the_pull));
        fleet.read_all();
        fleet.assert_all_have_all();
    }
}

#[test]
fn backlog_that_comes_before_connack_is_pulled_after_it() {
    let mut fleet = Fleet::new(1, 3);
    fleet.publish("all", 10, 50_000);
    fleet.world.begin_connect(fleet.node, 2, &client(1), DURABLE);
    fleet.world.drain();
    fleet.world.request(fleet.node, 1, ClientRequest::Closed { expiry: None, normal: false });
    fleet.size = 2;
    fleet.read_all();
    assert_eq!(fleet.numbers(2), Vec::from_iter(1..=10));
}
