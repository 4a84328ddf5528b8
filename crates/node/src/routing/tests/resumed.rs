//! A resumed session against one that has made the same subscriptions one by one.

use super::*;
use crate::limits::UNINDEXED_SESSIONS_MAX;

const CONN: ConnId = ConnId(1);

/// The same subscriptions as one change, and as many.
fn changes() -> (LocalChange, Vec<LocalChange>) {
    let many =
        (0..RESUMED_AT_ONCE_MAX).flat_map(|number| ["!", "a", "b"].map(|top| format!("{top}/{number}")));
    let texts: BTreeSet<String> =
        many.chain(["$share/g/a/1", "+/1", "b/#", "z"].map(str::to_owned)).collect();
    let each: Vec<_> =
        texts.iter().zip(1..).map(|(text, id)| add(text, ZERO, &format!("durable id{id}"), 7)).collect();
    let all = each.iter().cloned().map(|change| match change {
        LocalChange::Add { subscription, .. } => subscription,
        _ => unreachable!(),
    });
    (LocalChange::AddAll { subscriptions: Vec::from_iter(all).into(), client: 7, durable: true }, each)
}

#[test]
fn resumed_subscriptions_are_in_force_and_can_be_changed_at_every_step_of_their_indexing() {
    let lasts = [
        LocalChange::Index,
        LocalChange::Remove(filter("z")),
        add("z", ONE, "durable", 7),
        LocalChange::RemoveAll,
    ];
    for (steps, last) in (0..5).flat_map(|steps| lasts.iter().map(move |last| (steps, last))) {
        let (mut resumed, mut plain, (all, each)) = (Routing::new(ME, 4), Routing::new(ME, 4), changes());
        resumed.apply_local(CONN, all);
        each.into_iter().for_each(|change| plain.apply_local(CONN, change));
        let mut cache = RouteCache::default();
        for change in
            [LocalChange::Resumed].into_iter().chain(vec![LocalChange::Index; steps]).chain([last.clone()])
        {
            resumed.apply_local(CONN, change.clone());
            plain.apply_local(CONN, change);
            for name in ["!/1", "a/1", "a/99", "b", "b/1", "b/99", "z", "y"] {
                let (found, expected) = (cache.lookup(&resumed, name), plain.matches(name));
                assert_eq!(
                    (&found.local, &found.shares),
                    (&expected.local, &expected.shares),
                    "{name}, {steps}, {last:?}"
                );
            }
            assert_eq!(resumed.subscriptions_of(CONN), plain.subscriptions_of(CONN));
            assert_eq!(resumed.local_subscriptions(), plain.local_subscriptions());
        }
        assert_eq!(resumed.unindexed.is_empty(), steps >= 2 || *last != LocalChange::Index);
    }
}

#[test]
fn storm_of_large_sessions_leaves_few_lists_to_search() {
    let mut routing = Routing::new(ME, 4);
    (1..=20).for_each(|conn| routing.apply_local(ConnId(conn), changes().0));
    assert_eq!((routing.unindexed.len(), routing.matches("z").local.len()), (UNINDEXED_SESSIONS_MAX, 20));
}
