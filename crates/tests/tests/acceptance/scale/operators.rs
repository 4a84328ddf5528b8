//! An operator's commands on a large cluster: how long they take, and how long they hold its clients up.
//! See: docs/benchmarks.md, "Operating a large cluster".

use quorate_tests::raw::{Connect, publish_bytes};

use super::{
    FILTERS_PER_SESSION, Run, connect, publish, publish_packets, scattered, subscribe, visit_sessions,
};
use crate::backup::{quorate, text};

impl Run {
    /// Creates so many offline sessions, and a retained message for each of their filters. Gives the number of filters.
    fn fill(&self, count: usize) -> usize {
        let topics = count * FILTERS_PER_SESSION;
        visit_sessions(&self.cluster, count, |number, raw, _| {
            let filters = (0..FILTERS_PER_SESSION).map(|part| format!("orders/{number}/{part}"));
            assert_eq!(subscribe(raw, filters), 1);
        });
        let states: Vec<String> = scattered(topics).map(|number| format!("plant/{number}/state")).collect();
        publish(&self.cluster, &states, true, 0);
        topics
    }

    /// Times and watches a command that succeeds. Gives what it prints.
    fn command(&mut self, what: &str, words: &[&str]) -> String {
        let words: Vec<&str> = what.split(' ').chain(words.iter().copied()).collect();
        let output = self.time_and_watch(what, |cluster| cluster.operate(0, &words).unwrap());
        assert!(output.status.success(), "{words:?}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }

    /// Lists all rows, of which so many must begin with `prefix`.
    fn list(&mut self, what: &str, prefix: &str, expected: usize) {
        let table = self.command(what, &["--limit", "0"]);
        assert_eq!(table.lines().filter(|row| row.starts_with(prefix)).count(), expected, "{what}");
    }

    /// Deletes what a flag selects, which must be so many.
    fn delete(&mut self, what: &str, [flag, value]: [&str; 2], expected: usize) {
        let report = self.command(what, &[flag, value, "--yes"]).replace(',', "");
        assert!(report.starts_with(&format!("{expected} ")), "{what}: {report}");
    }
}

#[test]
#[ignore = "minutes long; see CONTRIBUTING.md"]
fn fleet_is_listed_backed_up_copied_to_a_new_disk_and_deleted() {
    for count in [10_000, 100_000] {
        let mut run = Run::start("operated", count);
        let topics = run.fill(count);

        let file = run.cluster.dir().join("fleet.backup");
        run.command("backup", &[text(&file)]);
        run.list("sessions list", "pump-", count);
        run.list("subscriptions list", "pump-", topics);
        run.list("retained list", "plant/", topics);
        run.cluster.kill(2).unwrap();
        run.cluster.wipe(2).unwrap();
        run.time_and_watch("new disk", |cluster| {
            cluster.restart(2).and_then(|()| cluster.wait_ready(2)).unwrap();
        });
        run.delete("retained delete", ["--filter", "plant/#"], topics);
        run.delete("sessions purge", ["--prefix", "pump-"], count);
        run.end();
    }
}

#[test]
#[ignore = "minutes long; see CONTRIBUTING.md"]
fn fleet_is_restored_with_its_backlogs() {
    let payloads: Vec<Vec<u8>> = (0..10).map(|round| format!("{round:01000}").into_bytes()).collect();
    for count in [10_000, 100_000] {
        let mut run = Run::start("restored", count);
        let topics = run.fill(count);
        let orders: Vec<String> = (0..count).map(|number| format!("orders/{number}/0")).collect();
        for payload in &payloads {
            publish_packets(
                &run.cluster,
                &orders,
                |topic, id| publish_bytes(topic, payload, false, Some(id)),
                0,
            );
        }
        let file = run.cluster.dir().join("fleet.backup");
        run.command("backup", &[text(&file)]);

        run.cluster.kill_all().unwrap();
        for place in 0..3 {
            run.cluster.wipe(place).unwrap();
            let config = run.cluster.config_file(place);
            run.time("restore", |_| quorate(&["restore", text(&file), "--config", text(&config)]));
        }
        run.start_again();
        run.list("retained list", "plant/", topics);
        run.time("resume each", |cluster| {
            visit_sessions(cluster, count, |number, raw, present| {
                assert!(present, "session {number}");
                for payload in &payloads {
                    let message = raw.receive().unwrap();
                    assert_eq!((&message.topic, &message.payload), (&orders[number], payload));
                }
            });
        });
        run.end();
    }
}

/// The larger size is far beyond the cache.
#[test]
#[ignore = "minutes long; see CONTRIBUTING.md"]
fn large_retained_messages_are_listed_and_deleted() {
    let picture = vec![7; 64 * 1024];
    for count in [2000, 20_000] {
        let mut run = Run::start("pictures", count);
        let topics: Vec<String> = scattered(count).map(|number| format!("camera/{number}")).collect();
        publish_packets(&run.cluster, &topics, |topic, id| publish_bytes(topic, &picture, true, Some(id)), 0);
        // The work that follows the publishes is not the list's.
        run.watch("before", |_| ());
        run.list("retained list", "camera/", count);
        run.delete("retained delete", ["--filter", "camera/#"], count);
        run.end();
    }
}

#[test]
#[ignore = "minutes long; see CONTRIBUTING.md"]
fn gateways_with_a_million_filters_are_purged() {
    for count in [100, 1000] {
        let mut run = Run::start("purged", count);
        for number in 0..count {
            let (mut raw, _) = connect(&run.cluster, number, &Connect::durable(&format!("gateway-{number}")));
            assert_eq!(subscribe(&mut raw, (0..1000).map(|part| format!("plant/{number}/{part}"))), 1);
            raw.disconnect().unwrap();
        }
        // The work that follows the subscriptions is not the purge's.
        run.watch("before", |_| ());
        run.delete("sessions purge", ["--prefix", "gateway-"], count);
        run.end();
    }
}
