//! Purges with a condition, which may no longer hold when they are applied.

use super::*;

#[test]
fn purge_of_offline_sessions_spares_a_client_that_has_returned() {
    let mut group = new();
    let held = group.connect("c", 1);
    let purge = || Command::PurgeOffline { client_id: text("c"), seconds: 0 };
    assert_eq!(replies(&group.one(purge())), [Reply::refused(NO_SESSION)]);
    group.disconnect(held);
    assert_eq!(group.machine.counts().sessions, 1);
    group.one(purge());
    assert_eq!(group.machine.counts().sessions, 0);
}

#[test]
fn purge_of_a_removed_user_spares_a_session_that_is_now_another_principals() {
    let mut group = new();
    group.connect("c", 1);
    let purge = |principal| Command::PurgeOwned { client_id: text("c"), principal };
    assert_eq!(replies(&group.one(purge(text("removed")))), [Reply::refused(NO_SESSION)]);
    let principal = group.machine.sessions.by_client("c").unwrap().identity().name;
    group.one(purge(principal));
    assert_eq!(group.machine.counts().sessions, 0);
}

#[test]
fn purge_of_long_offline_sessions_spares_a_client_that_came_and_left() {
    let mut group = new();
    let purge = |seconds| Command::PurgeOffline { client_id: text("c"), seconds };
    group.offline_subscriber("c");
    group.wait_s(60);
    let held = group.connect("c", 2);
    group.disconnect(held);
    group.one(publish("t/1", "kept"));
    group.wait_s(59);
    for seconds in [60, u64::MAX] {
        assert_eq!(replies(&group.one(purge(seconds))), [Reply::refused(NO_SESSION)]);
    }
    assert_eq!(group.machine.counts().queued_messages, 1);
    group.wait_s(1);
    assert_eq!(replies(&group.one(purge(60))), []);
    assert_eq!(group.machine.counts().sessions, 0);
    group.machine.check();
}

#[test]
fn purge_of_a_retained_message_spares_the_one_that_has_replaced_it() {
    let mut group = new();
    let purge_listed = |group: &Driven<Partition>| {
        let listed = group.machine.retained(&filter("a"), None, look(1), Timestamp(0));
        Command::PurgeRetained { topic: topic("a"), index: listed.items[0].1.index }
    };
    group.one(retain("a", "old"));
    let stale = purge_listed(&group);
    // The same payload is a new message too.
    group.one(retain("a", "old"));
    assert_eq!(replies(&group.one(stale)), [Reply::refused(NO_SUCH_RETAINED)]);
    assert_eq!(group.machine.counts().retained, 1);

    let current = purge_listed(&group);
    assert_eq!(replies(&group.one(current.clone())), []);
    assert_eq!((group.machine.counts().retained, group.machine.live_from(LogIndex(0))), (0, None));
    assert_eq!(replies(&group.one(current)), [Reply::refused(NO_SUCH_RETAINED)]);
    group.machine.check();
}
