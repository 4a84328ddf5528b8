//! Idle nodes that sleep as the daemon does.

use super::*;
use crate::consensus::time::WallTime;
use crate::ticker::Ticker;

const MS: Duration = Duration::from_millis(1);

struct Sleepers {
    world: World,
    tickers: BTreeMap<NodeId, Ticker>,
    /// The moments at which any node was awake.
    wakes: BTreeSet<Duration>,
}

impl Sleepers {
    /// Three nodes whose ticks are `apart`.
    fn awake(apart: Duration) -> Sleepers {
        let mut world = World::new(3);
        world.until("ready", World::ready);
        let tickers = (1..=3_u32).map(|id| {
            let mut ticker = Ticker::default();
            ticker.take_due(world.now + apart * id);
            (NodeId(id.into()), ticker)
        });
        Sleepers { tickers: tickers.collect(), world, wakes: BTreeSet::new() }
    }

    /// The same, long at rest.
    fn new(apart: Duration) -> Sleepers {
        let mut sleepers = Sleepers::awake(apart);
        sleepers.settle();
        sleepers
    }

    fn with_clients_on(mut self, nodes: &[u64]) -> Sleepers {
        for node in nodes {
            self.world.connect(*node, 9, &format!("idle-{node}"), DURABLE);
        }
        self.settle();
        self
    }

    fn settle(&mut self) {
        (0..5000).for_each(|_| self.advance());
        self.wakes.clear();
    }

    /// One millisecond passes.
    fn advance(&mut self) {
        self.world.now += MS;
        (1..=3).for_each(|id| self.wake(NodeId(id), None));
        while let Some((from, to, message)) = self.world.network.pop_front() {
            self.wake(to, Some(Event::Peer(from, message)));
        }
    }

    fn wake(&mut self, id: NodeId, event: Option<Event>) {
        let (member, ticker, now) =
            (&self.world.members[&id], self.tickers.get_mut(&id).unwrap(), self.world.now);
        let due = ticker.plan(member.node.rests_until());
        if member.down || (event.is_none() && now < due) {
            return;
        }
        self.wakes.insert(now);
        while ticker.take_slept(now) {
            self.world.event(id, Event::Tick);
        }
        event
            .into_iter()
            .chain(ticker.take_due(now).then_some(Event::Tick))
            .for_each(|event| self.world.event(id, event));
    }

    fn resting(&self) -> usize {
        self.world
            .members
            .values()
            .filter(|member| !member.down && member.node.rests_until().is_some())
            .count()
    }
}

#[test]
fn idle_cluster_wakes_once_for_each_beat_and_half_as_often_without_clients() {
    use limits::{BEAT, LEASE, REST_SLACK, VACANT_BEAT};
    // Node 1 leads control. The nodes with a client, the oldest that their leases get, and the wake-ups in 2 s.
    let cases: [(&[u64], _, _); 4] =
        [(&[1, 2, 3], BEAT, 20), (&[1], BEAT, 20), (&[2, 3], BEAT + REST_SLACK, 20), (&[], BEAT, 10)];
    for ((occupied, age_max, wakes), apart) in
        cases.into_iter().flat_map(|case| [0, 7, 19, 33, 48].map(|apart| (case, apart)))
    {
        let mut sleepers = Sleepers::new(MS * apart).with_clients_on(occupied);
        let elections = sleepers.world.led.len();
        for _ in 0..2000 {
            sleepers.advance();
            for (id, member) in &sleepers.world.members {
                let age = sleepers.world.now + LEASE - member.lease_until;
                assert!(
                    age <= if occupied.contains(&id.0) { age_max } else { VACANT_BEAT },
                    "{id} of {occupied:?}"
                );
            }
        }
        let seen = (sleepers.wakes.len(), sleepers.world.led.len());
        assert_eq!(seen, (wakes, elections), "clients on {occupied:?}, {apart} ms apart");
    }
}

#[test]
fn nodes_are_in_step_within_two_beats_of_coming_to_rest() {
    for apart in (0..50).step_by(7) {
        let mut sleepers = Sleepers::awake(MS * apart);
        while sleepers.resting() < 3 {
            sleepers.advance();
        }
        (0..450).for_each(|_| sleepers.advance());
        sleepers.wakes.clear();
        (0..1000).for_each(|_| sleepers.advance());
        assert_eq!(sleepers.wakes.len(), 5, "{apart} ms apart");
    }
}

#[test]
fn first_client_brings_the_usual_beat_back_within_a_tick() {
    for offset_ms in (0..200).step_by(20) {
        let mut sleepers = Sleepers::new(MS * 7);
        (0..offset_ms).for_each(|_| sleepers.advance());
        // As in the daemon, the node first makes up for its ticks.
        sleepers.wake(NodeId(2), Some(Event::Tick));
        assert_eq!(sleepers.resting(), 3);
        sleepers.world.connect(2, 1, "device", DURABLE);
        for since_ms in 0..1500 {
            sleepers.advance();
            let age = sleepers.world.now + limits::LEASE - sleepers.world.members[&NodeId(2)].lease_until;
            assert!(since_ms < 50 || age <= limits::BEAT + limits::TICK / 2, "{age:?} at {offset_ms}");
        }
    }
}

#[test]
fn client_ends_the_rest_of_all_replicas() {
    let mut sleepers = Sleepers::new(MS * 7);
    assert_eq!(sleepers.resting(), 3);
    sleepers.world.connect(2, 1, "device", DURABLE);
    assert_eq!(sleepers.resting(), 0);
}

#[test]
fn silent_node_ends_the_rest_before_anything_is_due() {
    for (silent, occupied) in (1..=3).map(NodeId).flat_map(|id| [(id, &[1, 2, 3][..]), (id, &[])]) {
        let mut sleepers = Sleepers::new(MS * 19).with_clients_on(occupied);
        let elections = sleepers.world.led.len();
        sleepers.world.members.get_mut(&silent).unwrap().down = true;
        (0..550).for_each(|_| sleepers.advance());
        assert_eq!((sleepers.resting(), sleepers.world.led.len()), (0, elections), "node {silent}");
        (0..450).for_each(|_| sleepers.advance());
        let survivors = sleepers.world.members.values().filter(|member| !member.down);
        assert_eq!(survivors.map(|member| member.node.leads.len()).sum::<usize>(), 5, "node {silent}");
    }
}

#[test]
fn leader_that_oversleeps_a_little_still_gives_up_a_silent_node_on_time() {
    use limits::{LEADER_STALL_MIN, LEASE_WAIT, TICK};
    for occupied in [&[1, 2, 3][..], &[]] {
        for (late, is_on_time) in [(LEADER_STALL_MIN, true), (LEADER_STALL_MIN + MS, false)] {
            let mut sleepers = Sleepers::new(MS * 19).with_clients_on(occupied);
            while sleepers.wakes.is_empty() {
                sleepers.advance();
            }
            let due = sleepers.world.now + LEASE_WAIT + TICK;
            sleepers.world.members.get_mut(&NodeId(3)).unwrap().down = true;
            sleepers.world.now = sleepers.world.members[&NodeId(1)].node.rests_until().unwrap() + late - MS;
            while sleepers.world.now < due {
                sleepers.advance();
            }
            let leader = &sleepers.world.members[&NodeId(1)].node;
            let given_up = [2, 3].map(|id| leader.has_given_up(NodeId(id)));
            assert_eq!(given_up, [false, is_on_time], "{late:?} late, clients on {occupied:?}");
        }
    }
}

#[test]
fn session_expires_at_rest_within_a_beat() {
    // Heartbeats and reviews wake the partition too, so the deadline must fall between them.
    let cases: [(&[u64], _); 2] = [(&[1, 2, 3], 125), (&[], 225)];
    for ((occupied, late_ms), offset_ms) in
        cases.into_iter().flat_map(|case| [0, 50, 100, 150].map(|ms| (case, ms)))
    {
        let mut sleepers = Sleepers::new(MS * 7).with_clients_on(occupied);
        (0..offset_ms).for_each(|_| sleepers.advance());
        sleepers.world.connect(2, 1, "device", SessionExpiry::After(3));
        sleepers.world.request(2, 1, ClientRequest::Closed { expiry: None, normal: true });
        let sessions = |sleepers: &Sleepers| {
            let group = &sleepers.world.members[&NodeId(1)].node.groups[&home("device")];
            group.machine().partition().unwrap().counts().sessions
        };
        let others = sessions(&sleepers) - 1;
        (0..500).for_each(|_| sleepers.advance());
        (1..=3).for_each(|node| sleepers.world.event(NodeId(node), Event::DiskLow(false)));
        (501..3000).for_each(|_| sleepers.advance());
        assert_eq!((sleepers.resting(), sessions(&sleepers)), (3, others + 1));
        (0..late_ms).for_each(|_| sleepers.advance());
        assert_eq!(sessions(&sleepers), others, "offset {offset_ms} ms");
    }
}

#[test]
fn node_at_rest_keeps_telling_that_its_disk_is_low() {
    let mut sleepers = Sleepers::new(MS * 7);
    let leads = |sleepers: &Sleepers| sleepers.world.members[&NodeId(2)].node.leads.len();
    sleepers.world.event(NodeId(2), Event::DiskLow(true));
    (0..3000).for_each(|_| sleepers.advance());
    let elections = sleepers.world.led.len();
    (0..8000).for_each(|_| sleepers.advance());
    assert_eq!((sleepers.resting(), leads(&sleepers), sleepers.world.led.len()), (3, 0, elections));
    sleepers.world.event(NodeId(2), Event::DiskLow(false));
    (0..5000).for_each(|_| sleepers.advance());
    assert!(leads(&sleepers) > 0, "the others hand its groups back");
}

#[test]
fn wall_clock_that_is_set_ends_the_rest() {
    let mut sleepers = Sleepers::new(MS * 7);
    for (shown_ms, resting) in [(0, 3), (5, 3), (3_600_000, 2)] {
        let node = &mut sleepers.world.members.get_mut(&NodeId(1)).unwrap().node;
        node.step(Event::WallClock(WallTime(shown_ms)), sleepers.world.now);
        assert_eq!(sleepers.resting(), resting, "at {shown_ms}");
    }
}

#[test]
fn resting_cluster_removes_expired_retained_messages_and_rests_again() {
    let mut sleepers = Sleepers::new(MS * 7);
    let count = 3 * quorate_state::limits::RETAINED_EXPIRED_AT_ONCE_MAX as u64;
    sleepers.wake(NodeId(1), Some(Event::Tick));
    sleepers.world.connect(1, 1, "publisher", SessionExpiry::AtClose);
    for number in 1..=count {
        let message =
            Message { expiry_s: Some(7), ..message_with("on".into(), &format!("t/{number}"), true) };
        let publish =
            ClientRequest::Publish { number, targets: vec![(GroupId(1), command_of(message))], retain: None };
        sleepers
            .world
            .members
            .get_mut(&NodeId(1))
            .unwrap()
            .node
            .step(Event::Client(ConnId(1), publish), sleepers.world.now);
    }
    sleepers.world.turn(NodeId(1));
    for retained in [count, 0] {
        sleepers.settle();
        for member in sleepers.world.members.values() {
            let partition = member.node.groups[&GroupId(1)].machine().partition().unwrap();
            assert_eq!(partition.counts().retained, retained);
        }
    }
    sleepers.settle();
    assert_eq!(sleepers.resting(), 3);
}
