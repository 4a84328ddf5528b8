//! The memory of cached answers with many receivers.

use super::*;
use crate::limits::LARGE_ANSWERS_RECEIVERS_MAX;

const FLEET: usize = 1000;

/// `N` in the filter stands for the number of each connection.
fn with_fleet(text: &str) -> Routing {
    let text = |conn: u64| text.replace('N', &conn.to_string());
    let mut routing = Routing::new(ME, 4);
    (1..=FLEET as u64).for_each(|conn| routing.apply_local(ConnId(conn), add(&text(conn), ZERO, "", conn)));
    routing
}

#[test]
fn publishers_share_a_large_answer_and_an_idle_one_does_not_keep_it() {
    for text in ["+", "$share/N/+"] {
        let (mut routing, mut idle, mut busy) =
            (with_fleet(text), RouteCache::default(), RouteCache::default());
        let old = Arc::downgrade(&idle.lookup(&routing, "a"));
        assert!(Arc::ptr_eq(&busy.lookup(&routing, "b"), &old.upgrade().unwrap()), "{text}");
        routing.apply_local(ConnId(1), LocalChange::RemoveAll);
        assert_eq!(busy.lookup(&routing, "b"), routing.matches("b"));
        assert_eq!(old.strong_count(), 0, "{text}");
        assert_eq!(idle.lookup(&routing, "a"), routing.matches("a"));
    }
}

#[test]
fn large_answers_that_differ_stay_apart_and_within_their_bound() {
    let (mut routing, room) = (with_fleet("$share/N/+"), LARGE_ANSWERS_RECEIVERS_MAX.div_ceil(FLEET));
    let mut publishers: Vec<_> = (1..room as u64 + 10).map(|conn| (conn, RouteCache::default())).collect();
    for (conn, _) in &publishers {
        routing.apply_local(ConnId(*conn), add(&conn.to_string(), ZERO, "", *conn));
    }
    for _ in 0..2 {
        let mut answers = Vec::new();
        for (conn, cache) in &mut publishers {
            let answer = cache.lookup(&routing, &conn.to_string());
            assert_eq!((answer.local[0].conn(), answer.receivers()), (ConnId(*conn), FLEET + 1));
            answers.push(Arc::downgrade(&answer));
        }
        assert!(answers.iter().filter(|answer| answer.strong_count() > 0).count() <= room);
    }
}
