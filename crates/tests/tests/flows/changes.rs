//! What an operator does to a flow: change its topics, pause it, remove it; and the ways to remove it that are refused.

use quorate_tests::access::{Administer, change};
use quorate_tests::flows::{Database, process};
use quorate_tests::raw::{Connect, Raw};
use quorate_tests::wait_for;
use serde_json::Value;

use crate::plant::Plant;

#[test]
fn added_or_removed_topic_counts_on_every_node_when_apply_returns() {
    let Some(plant) = Plant::postgres("flow-topics", 3) else { return };
    let cluster = &plant.cluster;
    // They are connected beforehand, so that nothing lies between the end of the command and their messages.
    let connect = |port| wait_for("a node", || Raw::connect(port, &Connect::transient("")).ok()).unwrap().0;
    let mut publishers: Vec<Raw> = cluster.ports_from(0).into_iter().map(connect).collect();
    cluster.add_user("absent", &[]).unwrap();
    plant.create_table("readings");
    cluster.write_flow("readings", &plant.keys("readings", "")).unwrap();
    cluster.create_tables("readings", &plant.database).unwrap();

    let (mut n, mut expected) = (0_u64, Vec::new());
    for more in ["", "paused = true", "paused = false\nworker = \"absent\""] {
        for round in 0..12 {
            let has_extra = round % 2 == 0;
            let topics = if has_extra { &["readings/+", "extra/+"][..] } else { &["readings/+"] };
            let file = cluster.write_flow("readings", &plant.keys_from("readings", topics, more)).unwrap();
            let applied = cluster.operate(round % 3, &["apply", file.to_str().unwrap()]).unwrap();
            assert!(applied.status.success(), "{applied:?}");
            for first in ["extra", "readings"] {
                for other in [round + 1, round + 2] {
                    let topic = format!("{first}/{n}");
                    publishers[other % 3].publish_acked(&topic, n.to_string().as_bytes(), false).unwrap();
                    expected.extend((has_extra || first == "readings").then_some(n));
                    n += 1;
                }
            }
        }
        if more.is_empty() {
            plant.expect("readings", expected.clone());
        }
    }
    // The last two passes have written nothing. What they queued stays, even if its topic was removed since.
    plant.wait_backlog("readings", expected.len() as u64 * 2 / 3);
    cluster.apply_flow("readings", &plant.keys("readings", "")).unwrap();
    plant.expect("readings", expected);
    cluster.check_log().unwrap();
}

#[test]
fn paused_flow_keeps_its_messages_through_apply_and_restart_until_resumed() {
    let Some(mut plant) = Plant::postgres("flow-pause", 1) else { return };
    plant.add("readings", "");
    plant.publish("readings", 0..10);
    plant.expect("readings", 0..10);
    for (metric, value) in [("paused", 0.0), ("has_worker", 1.0), ("worker_state state=\"running\"", 1.0)] {
        plant.wait_metric("readings", metric, value);
    }
    assert_eq!(plant.json("flow pause readings", 0)["state"], "paused");
    plant.publish("readings", 10..20);
    plant.wait_metric("readings", "paused", 1.0);
    plant.cluster.apply_flow("readings", &plant.keys("readings", "backlog = { messages = 500 }")).unwrap();

    let child = wait_for("a child", || plant.cluster.flow_child(0, "readings")).unwrap();
    plant.cluster.stop(0).unwrap();
    process::wait_ended(child).unwrap();
    plant.cluster.restart(0).unwrap();
    plant.cluster.wait_ready(0).unwrap();
    plant.publish("readings", 20..30);
    assert_eq!(plant.wait_backlog("readings", 20).messages_max, 500);
    assert_eq!(plant.json("flow list", 0)["flows"][0]["state"], "paused");
    assert_eq!(plant.count("readings"), 10);

    plant.run("flow resume readings", 0);
    plant.expect("readings", 0..30);
    let status = plant.json("flow status readings", 0);
    let stored = &status["database"]["positions"][0];
    assert_eq!(stored["position"], plant.place("readings", 29), "{status}");
    assert_eq!(stored["position"], status["backlog"]["position"], "{status}");
    assert_eq!(stored["history"], status["history"], "{status}");
    plant.cluster.check_log().unwrap();
}

#[test]
fn flow_ends_only_by_remove_after_it_has_run_dry_or_with_its_backlog_counted() {
    let Some(mut plant) = Plant::postgres("flow-remove", 1) else { return };
    let node = plant.cluster.node(0).pid;
    assert_eq!(process::children(node), [0; 0], "a node without flows has no child");
    plant.add("dry", "");
    plant.add("dropped", "paused = true");
    plant.publish("dropped", 0..7);
    plant.publish("dry", 0..10);
    plant.expect("dry", 0..10);

    let said = plant.run("apply dry.toml --prune --yes", 2).1;
    assert!(said.contains("quorate flow remove dropped"), "{said}");
    let removal = change(&[("flow", "dropped", Value::Null)]);
    assert_eq!(plant.cluster.call("POST /v1/definitions", &removal).unwrap().status, 400);
    let purged = plant.cluster.operate(0, &["sessions", "purge", "flow/dropped", "--yes"]).unwrap();
    assert!(!purged.status.success(), "{purged:?}");
    plant.cluster.operate(0, &["sessions", "purge", "--prefix", "flow/", "--yes"]).unwrap();
    plant.run("flow remove dropped --drop", 2);
    plant.wait_backlog("dropped", 7);

    let removed = plant.json("flow remove dropped --drop --yes", 0);
    assert!(removed["removed"] == true && removed["messages"] == 7, "{removed}");
    assert_eq!(plant.count("dropped"), 0);

    plant.database.stop().unwrap();
    plant.publish("dry", 10..20);
    let command =
        format!("flow remove dry --yes --output json --admin http://{}", plant.cluster.admin_address());
    let mut removing = plant.cluster.spawn(&command).unwrap();
    let is_ending = |definitions: &Value| definitions["definitions"][0]["document"]["ending"] == true;
    let definition = || plant.cluster.demand("GET /v1/definitions?kind=flow&name=dry", &Value::Null).ok();
    wait_for("the flow to be ending", || definition().filter(is_ending)).unwrap();
    // The answer to a removal comes after the flow has stopped taking messages.
    let waiting = plant.cluster.demand("DELETE /v1/flows/dry", &Value::Null).unwrap();
    assert!(waiting["removed"] == false && waiting["messages"] == 10, "{waiting}");
    plant.publish("dry", 20..30);
    plant.database.restart().unwrap();
    assert!(wait_for("the removal", || removing.try_wait().unwrap()).unwrap().success());
    assert_eq!(plant.numbers("dry"), Vec::from_iter(0..20));

    assert_eq!(plant.json("flow list", 0)["flows"], Value::Array(Vec::new()));
    assert_eq!(plant.cluster.get(0, "/v1/flows/dry").unwrap().0, 404);
    assert_eq!(plant.json("sessions list --prefix flow/", 0)["sessions"], Value::Array(Vec::new()));
    wait_for("the children to end", || process::children(node).is_empty().then_some(())).unwrap();
    let has_series = || plant.cluster.get(0, "/metrics").unwrap().1.contains("flow=\"dry\"");
    wait_for("the flow's metrics to go", || (!has_series()).then_some(())).unwrap();

    // The stored position is from before the removal, and must not hide what comes now.
    plant.cluster.apply_flow("dry", &plant.keys("dry", "")).unwrap();
    plant.publish("dry", 30..40);
    plant.expect("dry", (0..20).chain(30..40));
}
