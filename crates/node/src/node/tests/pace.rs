//! Deliveries whose bodies are on the disk.

use super::*;

const QUEUED: u64 = 2_000;

/// A cluster that keeps no entry in memory, with a session that has `QUEUED` messages, each in an entry of its own.
fn with_backlog() -> World {
    let memory = MemoryShares { entries_bytes_max: 0, ..MemoryShares::default() };
    let mut world = World::with_memory((1..=3).map(record).collect(), 42, memory);
    world.until("ready", World::ready);
    world.connect(1, 1, "sub", DURABLE);
    world.subscribe(1, 1, "a/#");
    world.request(1, 1, ClientRequest::Closed { expiry: None, normal: true });
    world.connect(2, 2, "pub", SessionExpiry::AtClose);
    (1..=QUEUED).for_each(|number| publish(&mut world, number));
    world
}

fn publish(world: &mut World, number: u64) {
    world.publish(2, 2, number, "a/b", home("sub"), false);
    world.drain();
}

/// Resumes the session with a window for all that is queued.
fn resume(world: &mut World, node: u64, conn: u64) {
    let connect = ConnectRequest {
        client_id: text("sub"),
        clean_start: false,
        expiry: DURABLE,
        receive_max: u16::MAX,
        principal: Identity::new(text(""), Voucher::Nothing),
        will: None,
        positions: true,
    };
    world.request(node, conn, ClientRequest::Connect(Box::new(connect)));
}

fn assert_gets_all(world: &mut World, node: u64, conn: u64, count: u64) {
    world.until("all delivered", |world| world.delivered(node, conn).len() as u64 >= count);
    let expected: Vec<String> = (1..=count).map(|number| number.to_string()).collect();
    assert_eq!(world.delivered(node, conn), expected);
}

#[test]
fn wide_window_is_read_over_several_turns_and_arrives_in_order() {
    let mut world = with_backlog();
    resume(&mut world, 1, 3);
    publish(&mut world, QUEUED + 1);
    assert_gets_all(&mut world, 1, 3, QUEUED + 1);

    // The next connection gets all of it again.
    world.request(1, 3, ClientRequest::Closed { expiry: None, normal: false });
    resume(&mut world, 3, 4);
    assert_gets_all(&mut world, 3, 4, QUEUED + 1);

    let most = world.members.values().map(|member| member.most_reads).max().unwrap();
    let bound = (limits::PASSES_PER_TURN_MAX + 1) * limits::DELIVERY_READS_PER_PASS_MAX;
    assert!((1..=bound).contains(&most), "{most} reads in one turn");
}

#[test]
fn new_leader_reads_a_wide_window_over_several_turns() {
    let mut world = with_backlog();
    let leader = world.members[&NodeId(1)].node.leader_of(home("sub")).unwrap().0;
    let node = if leader == 1 { 3 } else { 1 };
    resume(&mut world, node, 3);
    assert_gets_all(&mut world, node, 3, QUEUED);
    world.kill(leader);
    let survivors = |world: &World| {
        world.members.values().filter(|member| !member.down).map(|member| member.most_reads).max().unwrap()
    };
    world.until("the new leader sends again", |world| survivors(world) > limits::DELIVERY_READS_PER_PASS_MAX);
    assert!(survivors(&world) < usize::try_from(QUEUED).unwrap() / 2);
    assert_gets_all(&mut world, node, 3, QUEUED);
}
