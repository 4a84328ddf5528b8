//! Publishers that send direct messages faster than another node, or its subscriber, takes them.
//! See: docs/decisions/0108-publishers-give-way-across-nodes.md.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use quorate_tests::raw::{Connect, Raw, publish_bytes};
use quorate_tests::{Cluster, DEADLINE, let_pass, wait_at_most};

const PAUSES: &str = "quorate_client_pauses_total";
const LINK_WAITS: &str = "quorate_client_link_waits_total";

fn connect(cluster: &Cluster, place: usize, client_id: &str) -> Raw {
    cluster.connect(place, &Connect::transient(client_id)).unwrap().0
}

/// Of the publisher's node, and of the series whose labels contain `labels`.
fn total(cluster: &Cluster, name: &str, labels: &str) -> f64 {
    let series = cluster.metric(0, name).unwrap().into_iter();
    series.filter(|(key, _)| key.contains(labels)).map(|(_, value)| value).reduce(|a, b| a + b).unwrap()
}

/// Publishes at QoS 0 on the first node, as fast as it is read, until `work` returns.
fn flood(cluster: &Cluster, payload_bytes: usize, work: impl FnOnce()) {
    /// Ends the flood on a panic too.
    struct Done<'a>(&'a AtomicBool);
    impl Drop for Done<'_> {
        fn drop(&mut self) {
            self.0.store(true, Ordering::Relaxed);
        }
    }
    let (mut camera, is_done) = (connect(cluster, 0, "camera"), AtomicBool::new(false));
    let packet = publish_bytes("frames", &vec![7; payload_bytes], false, None);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Ordering::Relaxed) {
                camera.send(&packet).unwrap();
            }
        });
        let _done = Done(&is_done);
        work();
    });
}

#[test]
fn publisher_waits_for_a_link_instead_of_overflowing_it() {
    let cluster = Cluster::start("forwarding-link", 3).unwrap();
    // It reads nothing, so that only the link slows the publisher.
    let mut screen = connect(&cluster, 1, "screen");
    screen.subscribe("frames").unwrap();
    let sent = || total(&cluster, "quorate_forwards_out_total", "");
    flood(&cluster, 1_000_000, || {
        let has_waited = || (sent() > 200.0 && total(&cluster, LINK_WAITS, "") > 0.0).then_some(());
        wait_at_most(DEADLINE, "a wait, and three times the link's queue", has_waited).unwrap();
    });
    assert_eq!(total(&cluster, "quorate_messages_dropped_total", "link_full"), 0.0);
}

#[test]
fn slow_subscriber_slows_its_publisher_on_another_node() {
    let cluster = Cluster::start("forwarding-subscriber", 3).unwrap();
    let mut screen = connect(&cluster, 1, "screen");
    screen.subscribe("frames").unwrap();
    flood(&cluster, 500_000, || {
        let end = Instant::now() + DEADLINE;
        while total(&cluster, PAUSES, "") == 0.0 {
            assert!(Instant::now() < end, "the publisher never paused");
            assert_eq!(screen.receive().unwrap().payload.len(), 500_000);
            let_pass(Duration::from_millis(10));
        }
    });
}
