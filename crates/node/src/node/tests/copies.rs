//! Bursts of messages to many durable sessions, and their backlogs.

use super::*;

const PARTITIONS: [GroupId; 4] = [GroupId(1), GroupId(2), GroupId(3), GroupId(4)];
/// Copies that a broadcast makes in each partition.
const COPIES: u64 = 5;
const STEP: u64 = 2 * COPIES;
const BURST: u64 = 100;
const FLEET: u64 = 4 * (COPIES + 1);

fn fleet() -> impl Iterator<Item = String> {
    let of = |group| (0..).map(|number| format!("d{number}")).filter(move |id| home(id) == group);
    PARTITIONS.into_iter().flat_map(move |group| of(group).take(COPIES as usize + 1))
}

/// Node 1 has publishers on connections 1 and 2. The subscribers of `all` are on node 2.
fn with_fleet() -> World {
    let mut world = World::new(3);
    world.members.values_mut().for_each(|member| member.node.config.copies_per_step_max = 4 * STEP);
    world.until("ready", World::ready);
    for (id, conn) in fleet().zip(1..) {
        world.connect(2, conn, &id, DURABLE);
        world.subscribe(2, conn, "all");
    }
    world.connect(1, 1, "first", SessionExpiry::AtClose);
    world.connect(1, 2, "second", SessionExpiry::AtClose);
    world
}

/// All publishes reach node 1 before its next turn.
fn burst(world: &mut World, conn: u64, count: u64, groups: &[GroupId]) {
    for number in 1..=count {
        let targets = groups.iter().map(|group| (*group, publish_command(number, "all", false))).collect();
        let event = Event::Client(ConnId(conn), ClientRequest::Publish { number, targets, retain: None });
        world.members.get_mut(&NodeId(1)).unwrap().node.step(event, world.now);
    }
    world.turn(NodeId(1));
}

/// Delivers frames, without a tick, until the condition holds.
fn drain_until(world: &mut World, condition: impl Fn(&World) -> bool) {
    while !condition(world) {
        let (from, to, message) = world.network.pop_front().expect("a frame on its way");
        world.event(to, Event::Peer(from, message));
    }
}

#[track_caller]
fn assert_applied_in_steps(world: &World, copies: u64) {
    for (id, member) in &world.members {
        assert_eq!(copies_made(&member.node), copies, "node {id}");
        assert!(member.most_copies < 2 * STEP, "node {id} made {} in a turn", member.most_copies);
        assert_eq!(member.node.line.bytes(), 0);
    }
}

#[test]
fn burst_is_applied_in_steps_and_in_order() {
    // The node holds back only what goes to most partitions. The rest is left to the leader.
    for groups in [&PARTITIONS[..], &PARTITIONS[..1]] {
        let mut world = with_fleet();
        burst(&mut world, 1, BURST, groups);
        world.drain();
        assert_applied_in_steps(&world, BURST * COPIES * groups.len() as u64);
        assert_eq!(world.applied(1, 1).len(), BURST as usize * groups.len());
        assert_eq!(world.delivered(2, 1), (1..=10).map(|number| number.to_string()).collect::<Vec<_>>());
    }
}

#[test]
fn other_clients_of_the_node_do_not_wait_for_the_whole_burst() {
    for groups in [&PARTITIONS[..], &PARTITIONS[..1]] {
        let mut world = with_fleet();
        burst(&mut world, 1, BURST, &PARTITIONS);
        burst(&mut world, 2, 1, groups);
        drain_until(&mut world, |world| world.applied(1, 2).len() == groups.len());
        assert!(world.applied(1, 1).iter().all(|number| *number <= 4), "{:?}", world.applied(1, 1));
    }
}

#[test]
fn later_requests_of_a_publisher_do_not_put_its_whole_burst_before_other_clients() {
    let (packet_id, wanted) = (PacketId::MIN, subscription("replies"));
    for request in [
        ClientRequest::Unsubscribe { packet_id, filters: vec![wanted.filter.clone()] },
        ClientRequest::Subscribe { packet_id, filters: vec![wanted] },
        ClientRequest::Release { packet_id },
    ] {
        let mut world = with_fleet();
        burst(&mut world, 1, BURST, &PARTITIONS);
        world.request(1, 1, request);
        burst(&mut world, 2, 1, &PARTITIONS[..1]);
        drain_until(&mut world, |world| world.applied(1, 2) == [1]);
        assert!(world.applied(1, 1).iter().all(|number| *number <= 4), "{:?}", world.applied(1, 1));
        world.until("the request's answer", |world| {
            use ClientEvent::{Released, Subscribed, Unsubscribed};
            let mut events = world.events(1, 1).iter();
            events.any(|event| matches!(event, Released { .. } | Subscribed { .. } | Unsubscribed { .. }))
        });
        assert_applied_in_steps(&world, (BURST * 4 + 1) * COPIES);
    }
}

#[test]
fn publish_stays_behind_the_broadcasts_of_its_own_connection() {
    let mut world = with_fleet();
    burst(&mut world, 1, 9, &PARTITIONS);
    world.publish(1, 1, 10, "all", PARTITIONS[0], false);
    world.drain();
    assert_eq!(world.delivered(2, 1)[8..], ["9", "10"]);
}

#[test]
fn broadcasts_of_a_closed_connection_precede_those_of_the_next() {
    let mut world = with_fleet();
    burst(&mut world, 1, 9, &PARTITIONS);
    world.request(1, 1, ClientRequest::Closed { expiry: None, normal: true });
    burst(&mut world, 2, 1, &PARTITIONS);
    world.drain();
    assert_eq!(world.delivered(2, 1)[8..], ["9", "1"]);
    assert_applied_in_steps(&world, 10 * COPIES * 4);
}

#[test]
fn replica_that_missed_a_burst_catches_up_in_steps() {
    let mut world = with_fleet();
    world.cut.extend([1, 2].map(|from| (NodeId(from), NodeId(3))));
    burst(&mut world, 1, BURST, &PARTITIONS);
    world.until("all acknowledged", |world| world.applied(1, 1).len() as u64 == BURST * 4);
    assert_eq!(copies_made(&world.members[&NodeId(3)].node), 0);
    world.cut.clear();
    world.until("caught up", |world| copies_made(&world.members[&NodeId(3)].node) == BURST * COPIES * 4);
    assert_applied_in_steps(&world, BURST * COPIES * 4);
}

#[test]
fn replica_that_has_written_but_not_applied_asks_not_to_lead() {
    let mut world = with_fleet();
    let (slow, other) = (NodeId(3), NodeId(1));
    let group = *PARTITIONS.iter().find(|group| !world.members[&slow].node.leads.contains(group)).unwrap();
    world.hung.insert(slow, None);
    burst(&mut world, 1, BURST, &[group]);
    world.drain();
    let node = &mut world.members.get_mut(&slow).unwrap().node;
    node.step(Event::Persisted(world.hung[&slow].unwrap()), world.now);
    let told = [world.now, world.now + limits::APPLY_LAG_TIME_MAX].map(|now| {
        node.step(Event::Tick, now);
        node.turn(now);
        node.actions
            .drain(..)
            .any(|action| matches!(action, Action::Send(to, PeerMessage::DiskUnfit) if to == other))
    });
    assert_eq!(told, [false, true]);
}

#[test]
fn heir_that_has_written_but_not_applied_does_not_campaign_at_once() {
    for (waited, campaigns) in [(Duration::ZERO, true), (limits::APPLY_LAG_TIME_MAX, false)] {
        let mut world = with_fleet();
        let (leader, slow) = (NodeId(2), NodeId(3));
        let node = &world.members[&leader].node;
        let group = *node.leads.iter().find(|id| node.heir(&node.groups[*id]) == Some(slow)).unwrap();
        world.hung.insert(slow, None);
        burst(&mut world, 1, BURST, &[group]);
        world.drain();
        let node = &mut world.members.get_mut(&slow).unwrap().node;
        node.step(Event::Persisted(world.hung[&slow].unwrap()), world.now);
        node.step(Event::Tick, world.now);
        world.now += waited;
        node.step(Event::PeerDown(leader), world.now);
        node.step(Event::Tick, world.now);
        world.hung.clear();
        world.kill(leader.0);
        world.turn(slow);
        world.drain();
        assert_eq!(world.members[&slow].node.groups[&group].leader() == Some(slow), campaigns);
        world.until("a leader", |world| {
            [NodeId(1), slow].iter().any(|id| world.members[id].node.leads.contains(&group))
        });
    }
}

#[test]
fn partitions_take_turns_to_drop_what_a_lower_limit_leaves_no_room_for() {
    let mut world = with_fleet();
    burst(&mut world, 1, BURST, &PARTITIONS);
    world.drain();
    let replaces = world.members[&NodeId(1)].node.config.partition.session_limits();
    let limits = SessionLimits { queue_messages_max: 10, ..replaces };
    world.operate(1, Operation::SetLimits { limits, replaces }).unwrap();
    // Each session has ten messages in flight and keeps ten; eight drops count as a copy.
    let of_partition = (COPIES + 1) * (BURST - 20) / 8;
    world.until("all have dropped", |world| {
        world.members.values().all(|member| copies_made(&member.node) == (BURST * COPIES + of_partition) * 4)
    });
    assert!(world.members.values().all(|member| member.most_copies == of_partition));
}

#[test]
fn long_line_stops_the_intake_until_it_has_moved() {
    let mut world = with_fleet();
    world.members.get_mut(&NodeId(1)).unwrap().node.config.memory.stream_bytes_max = 1024;
    burst(&mut world, 1, BURST, &PARTITIONS);
    assert!(world.members[&NodeId(1)].node.congested());
    world.drain();
    assert!(!world.members[&NodeId(1)].node.congested());
}

/// The fleet has missed a burst, and has sent its CONNECTs to node 1, on the connections from 100.
fn with_returning_fleet() -> World {
    let mut world = with_fleet();
    (1..=FLEET).for_each(|conn| world.request(2, conn, ClientRequest::Closed { expiry: None, normal: true }));
    burst(&mut world, 1, BURST, &PARTITIONS);
    world.drain();
    fleet().zip(100..).for_each(|(id, conn)| world.begin_connect(1, conn, &id, DURABLE));
    world
}

#[test]
fn backlogs_of_a_returning_fleet_are_sent_in_steps_that_others_can_pass() {
    let mut world = with_returning_fleet();
    let last = 100 + FLEET - 1;
    // The first window follows CONNECT, and the others follow acknowledgements.
    for round in 1..=3 {
        world.publish(1, 2, round, "other", PARTITIONS[3], false);
        drain_until(&mut world, |world| world.applied(1, 2).contains(&round));
        assert_eq!(world.delivered(1, last).len() as u64, (round - 1) * 10);
        world.drain();
        assert_applied_in_steps(&world, BURST * COPIES * 4 + round * FLEET * 9);
        for conn in 100..=last {
            assert_eq!(world.delivered(1, conn), (1..=round * 10).map(|n| n.to_string()).collect::<Vec<_>>());
            let packet_ids =
                (round * 10 - 9..=round * 10).map(|id| PacketId::new(id as u16).unwrap()).collect();
            world.request(1, conn, ClientRequest::Acknowledged { packet_ids });
        }
    }
}

#[test]
fn sessions_with_several_filters_resume_in_steps_that_others_can_pass() {
    let mut world = with_fleet();
    for conn in 1..=FLEET {
        world.subscribe(2, conn, "more");
        world.drain();
        world.request(2, conn, ClientRequest::Closed { expiry: None, normal: true });
    }
    world.drain();
    fleet().zip(100..).for_each(|(id, conn)| world.begin_connect(1, conn, &id, DURABLE));
    world.publish(1, 2, 1, "other", PARTITIONS[3], false);
    drain_until(&mut world, |world| world.applied(1, 2) == [1]);
    let is_back = |world: &World, conn| matches!(world.events(1, conn), [ClientEvent::Connected { .. }, ..]);
    assert!(!is_back(&world, 100 + FLEET - 1));
    world.drain();
    assert!((100..100 + FLEET).all(|conn| is_back(&world, conn)));
}

/// SUBSCRIBEs or UNSUBSCRIBEs for the same filters, which reach node 2 before its next turn.
fn change_subscriptions(world: &mut World, conns: &[u64], filters: &[String], in_packet: usize, adds: bool) {
    for conn in conns {
        for (filters, id) in filters.chunks(in_packet).zip(1..) {
            let filters = filters.iter().map(|filter| subscription(&format!("{conn}/{filter}")));
            let packet_id = PacketId::new(id).unwrap();
            let request = match adds {
                true => ClientRequest::Subscribe { packet_id, filters: filters.collect() },
                false => {
                    ClientRequest::Unsubscribe { packet_id, filters: filters.map(|one| one.filter).collect() }
                }
            };
            world
                .members
                .get_mut(&NodeId(2))
                .unwrap()
                .node
                .step(Event::Client(ConnId(*conn), request), world.now);
        }
    }
    world.turn(NodeId(2));
}

/// The packet identifiers of a connection's SUBACKs or UNSUBACKs on node 2.
fn answered(world: &World, conn: u64, adds: bool) -> Vec<u16> {
    let id = |event: &ClientEvent| match event {
        ClientEvent::Subscribed { packet_id, .. } if adds => Some(packet_id.get().get()),
        ClientEvent::Unsubscribed { packet_id, .. } if !adds => Some(packet_id.get().get()),
        _ => None,
    };
    world.events(2, conn).iter().filter_map(id).collect()
}

fn subscriptions_on(world: &World, node: u64) -> u64 {
    let groups = world.members[&NodeId(node)].node.status(false, world.now).groups;
    groups.iter().filter_map(|group| group.counts).map(|counts| counts.subscriptions).sum()
}

#[test]
fn fleet_changes_its_subscriptions_in_steps_that_others_can_pass() {
    const FILTERS: u64 = 8;
    let filters: Vec<String> = (0..FILTERS).map(|number| number.to_string()).collect();
    let conns: Vec<u64> = (1..=FLEET).collect();
    for in_packet in [1, filters.len()] {
        let mut world = with_fleet();
        world.connect(2, 99, "bystander", SessionExpiry::AtClose);
        for (adds, number) in [(true, 1), (false, 2)] {
            let (before, earlier) = (subscriptions_on(&world, 2), answered(&world, FLEET, adds).len());
            change_subscriptions(&mut world, &conns, &filters, in_packet, adds);
            world.publish(2, 99, number, "other", PARTITIONS[3], false);
            drain_until(&mut world, |world| world.applied(2, 99).contains(&number));
            let changed = subscriptions_on(&world, 2).abs_diff(before);
            assert!(changed <= FLEET * FILTERS / 2, "{changed} came before the publish");

            let ids: Vec<u16> = (1..).take(filters.len() / in_packet).collect();
            world.until("all answers", |world| {
                conns.iter().all(|conn| answered(world, *conn, adds).len() >= earlier + ids.len())
            });
            for conn in &conns {
                let mut answered = answered(&world, *conn, adds).split_off(earlier);
                answered.sort_unstable();
                assert_eq!(answered, ids, "connection {conn}");
            }
            world.drain();
            assert_eq!(subscriptions_on(&world, 2).abs_diff(before), FLEET * FILTERS);
        }
        let of_packet = quorate_state::Partition::copies_of_subscriptions(in_packet - 1);
        for member in world.members.values() {
            assert_eq!((member.most_copies, member.node.line.bytes()), (of_packet, 0), "a packet in a turn");
        }
    }
}

/// Node 2 has connections 1 to 11. Steps have their usual size, so only control's entries hold subscriptions back.
fn with_sessions(expiry: SessionExpiry) -> World {
    let mut world = World::new(3);
    world.until("ready", World::ready);
    for conn in 1..=11 {
        world.connect(2, conn, &format!("c{conn}"), expiry);
    }
    world
}

/// Eight filters, of which so many fill an entry of control.
fn long_filters(in_entry: usize) -> Vec<String> {
    let long = "x".repeat(limits::CONTROL_ENTRY_BYTES_MAX / in_entry);
    (0..8).map(|number| format!("{long}/{number}")).collect()
}

/// The filters of a connection that have left the line of node 2.
fn routed(world: &World, conn: u64) -> usize {
    world.members[&NodeId(2)].node.connections.all[&ConnId(conn)].filters.len()
}

#[test]
fn durable_subscriptions_wait_while_control_has_a_full_entry_but_a_single_one_passes() {
    let conns: Vec<u64> = (1..=10).collect();
    for (expiry, expected) in [(DURABLE, [8, 0, 0, 1]), (SessionExpiry::AtClose, [8, 8, 8, 1])] {
        let mut world = with_sessions(expiry);
        change_subscriptions(&mut world, &conns, &long_filters(8), 8, true);
        change_subscriptions(&mut world, &[11], &["one".to_owned()], 1, true);
        assert_eq!([1, 2, 10, 11].map(|conn| routed(&world, conn)), expected);
        world.until("all SUBACKs", |world| (1..=11).all(|conn| answered(world, conn, true) == [1]));
    }
}

#[test]
fn subscriptions_of_a_connection_leave_the_line_together() {
    let mut world = with_sessions(DURABLE);
    let conns: Vec<u64> = (1..=10).collect();
    change_subscriptions(&mut world, &conns, &long_filters(40), 1, true);
    assert_eq!([1, 10].map(|conn| routed(&world, conn)), [8, 1]);
    world.until("all SUBACKs", |world| conns.iter().all(|conn| answered(world, *conn, true).len() == 8));
}

#[test]
fn client_does_not_wait_for_its_own_subscriptions_until_another_waits() {
    let mut world = with_sessions(DURABLE);
    let filters = long_filters(4);
    change_subscriptions(&mut world, &[1], &filters, 2, true);
    assert_eq!(routed(&world, 1), 8);
    change_subscriptions(&mut world, &[2], &filters, 2, true);
    change_subscriptions(&mut world, &[1], &filters, 2, false);
    assert_eq!([1, 2].map(|conn| routed(&world, conn)), [8, 0]);
    world.until("their turns", |world| [1, 2].map(|conn| routed(world, conn)) == [0, 8]);
}

#[test]
fn connect_in_the_line_is_refused_when_its_node_is_declared_dead() {
    let mut world = with_returning_fleet();
    world.members.get_mut(&NodeId(1)).unwrap().node.give_up_incarnation();
    world.turn(NodeId(1));
    assert!(matches!(
        world.events(1, 100 + FLEET - 1),
        [ClientEvent::Refused(ReasonCode::SERVER_UNAVAILABLE)]
    ));
}

#[test]
fn deliveries_that_a_link_has_lost_are_resent_in_steps() {
    let mut world = with_fleet();
    burst(&mut world, 1, 10, &PARTITIONS);
    while let Some((from, to, message)) = world.network.pop_front() {
        if !matches!(message, PeerMessage::Deliver { .. }) {
            world.event(to, Event::Peer(from, message));
        }
    }
    for leader in [NodeId(1), NodeId(3)] {
        let node = &mut world.members.get_mut(&leader).unwrap().node;
        node.step(Event::PeerUp(NodeId(2)), world.now);
        node.turn(world.now);
        let resent = node.actions.iter().map(|action| match action {
            Action::Send(_, PeerMessage::Deliver { items, .. }) => items.len() as u64,
            _ => 0,
        });
        assert_eq!(resent.sum::<u64>(), STEP);
        world.turn(leader);
    }
    world.drain();
    for conn in 1..=FLEET {
        assert_eq!(world.delivered(2, conn), (1..=10).map(|number| number.to_string()).collect::<Vec<_>>());
    }
}

#[test]
fn status_counts_both_commands_of_a_retained_broadcast_in_the_line() {
    let [plain, retained] = [false, true].map(|retain| publish_command(1, "all", retain));
    let [once, twice] = [&plain, &retained].map(|second| {
        let mut world = with_fleet();
        let commands = [&plain, second, &plain, &plain].map(Bytes::clone);
        let targets = PARTITIONS.into_iter().zip(commands).collect();
        let node = &mut world.members.get_mut(&NodeId(1)).unwrap().node;
        node.step(
            Event::Client(ConnId(1), ClientRequest::Publish { number: 1, targets, retain: None }),
            world.now,
        );
        node.status(false, world.now).stream_bytes
    });
    assert_eq!(twice - once, retained.len());
}
