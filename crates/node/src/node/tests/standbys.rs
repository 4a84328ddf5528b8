//! A worker that asks for a session in use is refused when asking again is worthwhile.

use quorate_state::definitions::Proposal;
use quorate_state::flow::{FlowSession, FlowTerms};

use super::definitions::change;
use super::*;
use crate::limits::{REST_REVIEW_EVERY, STANDBY_WAIT, STANDBYS_MAX, TICK};

const FLOW: &str = "flow/f";
const LETTERS: &str = "flow/f/dead";

/// A cluster whose flow is worked through the leader of its partition.
struct Worked {
    world: World,
    leader: u64,
    /// Another node with a replica of that partition.
    follower: u64,
    /// The node without one.
    outsider: u64,
}

impl Worked {
    fn new() -> Worked {
        let mut world = World::new(4);
        world.until("ready", World::ready);
        let Operation::Define(proposal) = change(1) else { unreachable!() };
        let session =
            |client_id| FlowSession { client_id: text(client_id), terms: Some(FlowTerms::default()) };
        let flows = vec![session(FLOW), session(LETTERS)];
        assert_eq!(world.operate(1, Operation::Define(Proposal { flows, ..proposal })), Ok(()));
        assert_eq!(world.operate(1, Operation::SettleFlow(text(FLOW))), Ok(()));
        let node = |id: u64| &world.members[&NodeId(id)].node;
        let outsider = (1..=4).find(|id| node(*id).is_worked(FLOW).is_none()).unwrap();
        let leader = (1..=4).find(|id| node(*id).leads.contains(&home(FLOW))).unwrap();
        let follower = (1..=4).find(|id| ![outsider, leader].contains(id)).unwrap();
        world.ask_for_flow(leader, 1);
        world.until("a worker", |world| {
            world.members[&NodeId(follower)].node.is_worked(FLOW) == Some(true)
                && matches!(world.events(leader, 1), [ClientEvent::Connected { .. }, ..])
        });
        Worked { world, leader, follower, outsider }
    }
}

impl World {
    fn ask_for_flow(&mut self, node: u64, conn: u64) {
        self.ask_as_worker(node, conn, FLOW);
    }

    fn ask_as_worker(&mut self, node: u64, conn: u64, client_id: &str) {
        let connect = ConnectRequest {
            client_id: text(client_id),
            clean_start: false,
            expiry: DURABLE,
            receive_max: 10,
            principal: Identity::new(text(client_id), Voucher::Flow),
            will: None,
            positions: true,
        };
        self.request(node, conn, ClientRequest::Connect(Box::new(connect)));
    }

    fn is_told_taken(&self, node: u64, conn: u64) -> bool {
        matches!(self.events(node, conn), [ClientEvent::Refused(ReasonCode::CLIENT_IDENTIFIER_NOT_VALID)])
    }

    /// Lets time pass until the standby is refused, and returns how much.
    fn await_refusal(&mut self, node: u64, conn: u64) -> Duration {
        let began = self.now;
        self.until("the refusal", |world| world.is_told_taken(node, conn));
        self.now - began
    }

    fn expect_no_answer(&mut self, node: u64, conn: u64, time: Duration) {
        let end = self.now + time;
        self.until("the end of the wait", |world| world.now >= end);
        assert!(self.events(node, conn).is_empty(), "node {node}: {:?}", self.events(node, conn));
    }
}

#[test]
fn standby_on_any_node_is_refused_as_soon_as_the_session_is_free_and_then_gets_it() {
    for place in 0..3 {
        let Worked { mut world, leader, follower, outsider } = Worked::new();
        let node = [leader, follower, outsider][place];
        world.ask_for_flow(node, 2);
        world.expect_no_answer(node, 2, STANDBY_WAIT / 2);
        world.request(leader, 1, ClientRequest::Closed { expiry: None, normal: false });
        assert!(world.await_refusal(node, 2) <= 3 * TICK, "place {place}");
        world.ask_for_flow(node, 3);
        world.until("the session", |world| {
            matches!(world.events(node, 3), [ClientEvent::Connected { .. }, ..])
        });
    }
}

#[test]
fn standbys_of_a_node_are_refused_together_when_their_wait_is_over() {
    let Worked { mut world, follower, outsider, .. } = Worked::new();
    for node in [follower, outsider] {
        world.ask_for_flow(node, 2);
        world.expect_no_answer(node, 2, STANDBY_WAIT / 2);
        world.ask_for_flow(node, 3);
        world.expect_no_answer(node, 2, STANDBY_WAIT / 2 - TICK);
        assert!(world.await_refusal(node, 2) <= REST_REVIEW_EVERY + 2 * TICK);
        assert!(world.is_told_taken(node, 3));
    }
}

#[test]
fn standby_asks_again_at_once_when_the_node_that_was_to_tell_it_is_gone() {
    let falls_silent: fn(&mut World, u64) =
        |world, node| world.members.get_mut(&NodeId(node)).unwrap().down = true;
    for fail in [World::kill, falls_silent] {
        let Worked { mut world, leader, outsider, .. } = Worked::new();
        world.ask_for_flow(outsider, 2);
        world.expect_no_answer(outsider, 2, 4 * TICK);
        fail(&mut world, leader);
        assert!(world.await_refusal(outsider, 2) < STANDBY_WAIT / 2);
    }
}

#[test]
fn node_that_is_cut_off_keeps_no_standby() {
    let Worked { mut world, follower, .. } = Worked::new();
    world.ask_for_flow(follower, 2);
    world.cut.extend(
        (1..=4).flat_map(|other| [(follower, other), (other, follower)]).map(|(a, b)| (NodeId(a), NodeId(b))),
    );
    assert!(world.await_refusal(follower, 2) <= limits::LEASE + 2 * TICK);
}

#[test]
fn standby_beyond_the_limit_is_refused_at_once_until_another_has_left() {
    let Worked { mut world, follower, .. } = Worked::new();
    let last = 1 + u64::try_from(STANDBYS_MAX).unwrap();
    (2..=last + 1).for_each(|conn| world.ask_for_flow(follower, conn));
    assert!(world.events(follower, last).is_empty() && world.is_told_taken(follower, last + 1));
    world.request(follower, 2, ClientRequest::Closed { expiry: None, normal: false });
    assert!(matches!(world.events(follower, 2), [ClientEvent::Ended]));
    world.ask_for_flow(follower, last + 2);
    world.expect_no_answer(follower, last + 2, TICK);
}

#[test]
fn second_visit_to_dead_letters_is_refused_at_once() {
    let Worked { mut world, .. } = Worked::new();
    assert_eq!(world.operate(1, Operation::SettleFlow(text(LETTERS))), Ok(()));
    world.ask_as_worker(1, 2, LETTERS);
    world.until("a visit", |world| matches!(world.events(1, 2), [ClientEvent::Connected { .. }, ..]));
    for node in 1..=4 {
        world.ask_as_worker(node, 3, LETTERS);
        assert!(world.await_refusal(node, 3) <= TICK, "node {node}");
    }
}
