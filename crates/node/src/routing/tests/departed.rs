//! Connections with many subscriptions that close together.

use super::*;
use crate::limits::DEPARTED_PER_TICK_MAX;

const OWN: usize = DEPARTED_PER_TICK_MAX - 1;

fn open(routing: &mut Routing, conn: u64) {
    let own = (0..OWN).map(|number| format!("{conn}/{number}"));
    for text in own.chain(["+/0", "$share/g/+/0"].map(str::to_owned)) {
        routing.apply_local(ConnId(conn), add(&text, ZERO, "", conn));
    }
}

#[test]
fn subscriptions_end_at_once_and_are_freed_in_steps() {
    let (mut routing, mut alone, mut cache) =
        (Routing::new(ME, 4), Routing::new(ME, 4), RouteCache::default());
    (1..=4).for_each(|conn| open(&mut routing, conn));
    open(&mut alone, 4);
    assert_eq!(cache.lookup(&routing, "3/0").local.len(), 4);
    (1..=3).for_each(|conn| routing.apply_local(ConnId(conn), LocalChange::RemoveAll));
    for waiting in [2, 1, 0] {
        assert_eq!(
            (routing.local.len(), routing.needs_sweep()),
            (alone.local.len() + waiting * OWN, waiting > 0)
        );
        for name in ["2/7", "3/0", "4/7"] {
            let (found, expected) = (cache.lookup(&routing, name), alone.matches(name));
            assert_eq!((&found.local, &found.shares), (&expected.local, &expected.shares), "{name}");
        }
        assert_eq!(routing.local_subscriptions(), alone.local_subscriptions());
        routing.sweep();
    }
    assert_eq!(routing.transient_subscriptions(), alone.transient_subscriptions());
}

#[test]
fn clients_that_come_and_go_between_sweeps_do_not_grow_the_table() {
    let mut routing = Routing::new(ME, 4);
    for conn in 1..=5 {
        open(&mut routing, conn);
        assert_eq!(routing.local.len(), OWN + 1);
        routing.apply_local(ConnId(conn), LocalChange::RemoveAll);
    }
}
