//! A backlog's bound holds while nothing is written: it refuses publishers, or drops the oldest messages and says which.

use quorate_tests::raw::{Connect, Packet, Raw};
use quorate_tests::wait_for;

use crate::plant::Plant;

const QUOTA_EXCEEDED: u8 = 0x97;

#[test]
fn full_backlog_warns_then_refuses_publishers_and_loses_nothing() {
    let Some(plant) = Plant::postgres("flow-refuse", 1) else { return };
    plant.add("readings", "backlog = { messages = 10 }\npaused = true");
    for (numbers, percent) in [(0..5, "percent=50"), (5..8, "percent=80")] {
        plant.publish("readings", numbers);
        plant.wait_logged(&["WARN", "readings", percent]);
    }
    plant.publish("readings", 8..10);
    let (mut publisher, _) = Raw::connect(plant.port(), &Connect::transient("publisher")).unwrap();
    for packet_id in 1..=3 {
        publisher.publish("readings/a", b"99", false, Some(packet_id)).unwrap();
        assert_eq!(publisher.read().unwrap(), Some(Packet::Puback { packet_id, reason: QUOTA_EXCEEDED }));
    }
    publisher.publish_acked("elsewhere", b"is not refused", false).unwrap();

    for (metric, value) in
        [("refused_total", 3.0), ("dropped_total", 0.0), ("backlog_messages", 10.0), ("backlog_ratio", 1.0)]
    {
        plant.wait_metric("readings", metric, value);
    }
    let backlog = plant.wait_backlog("readings", 10);
    assert_eq!((backlog.messages_max, backlog.percent, backlog.refused, backlog.drops), (10, 100, 3, false));
    let lags =
        || plant.cluster.metric(0, "quorate_flow_lag_seconds").ok()?.into_values().find(|lag| *lag > 0.0);
    wait_for("the flow to lag", lags).unwrap();

    plant.run("flow resume readings", 0);
    plant.expect("readings", 0..10);
    publisher.publish_acked("readings/a", b"10", false).unwrap();
    plant.expect("readings", 0..11);
    plant.wait_metric("readings", "lag_seconds", 0.0);
    plant.wait_metric("readings", "backlog_ratio", 0.0);
}

#[test]
fn full_backlog_that_drops_keeps_the_newest_and_logs_the_range() {
    let Some(plant) = Plant::postgres("flow-drop", 1) else { return };
    plant.add("readings", "backlog = { messages = 10, full = \"drop\" }\npaused = true");
    // The worker takes the first half of the backlog even while it is paused, and what it holds is not dropped.
    plant.cluster.flow_worker("readings").unwrap();
    plant.publish("readings", 0..25);
    let backlog = plant.wait_backlog("readings", 10);
    assert_eq!((backlog.dropped, backlog.refused, backlog.drops), (15, 0, true));
    plant.wait_metric("readings", "dropped_total", 15.0);

    plant.run("flow resume readings", 0);
    plant.expect("readings", (0..5).chain(20..25));
    assert_eq!(plant.cluster.flow_status("readings").unwrap().gap, None, "the database has lost nothing");

    let drops = wait_for("15 dropped messages in the log", || {
        let log = plant.cluster.log().ok()?;
        let lines = log.lines().filter(|line| line.contains("a flow's backlog is full"));
        let drops: Vec<_> =
            lines.map(|line| ["messages", "first", "last"].map(|name| field(line, name))).collect();
        (drops.iter().map(|[count, ..]| count.parse::<u64>().unwrap()).sum::<u64>() == 15).then_some(drops)
    });
    let mut before = plant.place("readings", 4);
    for [_, first, last] in drops.unwrap() {
        assert!(before < first && first <= last && last.len() == 24, "{before}, then {first} to {last}");
        before = last;
    }
    assert!(before < plant.place("readings", 20));
}

fn field(line: &str, name: &str) -> String {
    let value = line.split_whitespace().find_map(|word| word.strip_prefix(name)?.strip_prefix('='));
    value.unwrap_or_else(|| panic!("no {name} in {line}")).trim_matches('"').to_owned()
}
