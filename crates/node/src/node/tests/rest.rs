//! Idle nodes that sleep as the daemon does.

use super::*;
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
    fn new(apart: Duration) -> Sleepers {
        let mut world = World::new(3);
        world.until("ready", World::ready);
        let tickers = (1..=3_u32).map(|id| {
            let mut ticker = Ticker::default();
            ticker.take_due(world.now + apart * id);
            (NodeId(id.into()), ticker)
        });
        let mut sleepers = Sleepers { tickers: tickers.collect(), world, wakes: BTreeSet::new() };
        (0..5000).for_each(|_| sleepers.advance());
        sleepers.wakes.clear();
        sleepers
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
fn idle_cluster_wakes_once_for_each_beat_and_keeps_its_leases_as_long() {
    for apart in [0, 7, 19, 33, 48] {
        let mut sleepers = Sleepers::new(MS * apart);
        let elections = sleepers.world.led.len();
        for _ in 0..2000 {
            sleepers.advance();
            let least = sleepers.world.now + limits::LEASE - limits::BEAT;
            assert!(sleepers.world.members.values().all(|member| member.lease_until >= least));
        }
        assert_eq!((sleepers.wakes.len(), sleepers.world.led.len()), (20, elections), "{apart} ms apart");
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
    for silent in [1, 2, 3].map(NodeId) {
        let mut sleepers = Sleepers::new(MS * 19);
        let elections = sleepers.world.led.len();
        sleepers.world.members.get_mut(&silent).unwrap().down = true;
        (0..550).for_each(|_| sleepers.advance());
        assert_eq!((sleepers.resting(), sleepers.world.led.len()), (0, elections), "node {silent}");
        (0..450).for_each(|_| sleepers.advance());
        let survivors = sleepers.world.members.values().filter(|member| !member.down);
        assert_eq!(survivors.map(|member| member.node.leads.len()).sum::<usize>(), 5, "node {silent}");
    }
}
