//! A restored cluster gives old positions to other messages. Its flows write nothing until `adopt`, and then each message once.

use quorate_tests::access::Administer;
use quorate_tests::raw::{Connect, Raw};

use crate::plant::Plant;

/// At the backup, `current` has written everything and the others are behind. Only `behind` writes nothing after it.
const FLOWS: [&str; 3] = ["current", "caught_up", "behind"];

#[test]
fn restored_flows_write_nothing_until_adopted_then_nothing_twice_and_all_that_is_new() {
    let Some(mut plant) = Plant::postgres("flow-restore", 3) else { return };
    for name in FLOWS {
        plant.add(name, "");
        plant.publish(name, 0..50);
    }
    FLOWS.iter().for_each(|name| plant.expect(name, 0..50));
    plant.run("flow pause caught_up", 0);
    plant.run("flow pause behind", 0);
    FLOWS.iter().for_each(|name| plant.publish(name, 50..100));
    plant.expect("current", 0..100);
    plant.run("backup backup", 0);

    plant.run("flow resume caught_up", 0);
    // One at a time, so that each takes an entry: the stored positions end far beyond those of the new messages.
    let (mut publisher, _) = Raw::connect(plant.port(), &Connect::transient("publisher")).unwrap();
    for n in 100..150 {
        for name in FLOWS {
            publisher.publish_acked(&format!("{name}/a"), n.to_string().as_bytes(), false).unwrap();
        }
    }
    plant.expect("current", 0..150);
    plant.expect("caught_up", 0..150);
    let old = plant.cluster.flow_status("current").unwrap().history;
    let written = || FLOWS.map(|name| format!("SELECT COUNT(*) FROM {name};")).concat();
    let everything =
        format!("{} SELECT * FROM quorate_position ORDER BY flow; TABLE quorate_dead;", written());
    plant.cluster.kill_all().unwrap();
    let before = plant.sql(&everything);

    for place in 0..3 {
        plant.cluster.wipe(place).unwrap();
        let config = plant.cluster.config_file(place);
        plant.cluster.run(&format!("restore backup --config {}", config.display())).unwrap();
    }
    (0..3).for_each(|place| plant.cluster.restart(place).unwrap());
    (0..3).for_each(|place| plant.cluster.wait_ready(place).unwrap());
    plant.cluster.wait_settled().unwrap();
    for name in FLOWS {
        plant.publish(name, 150..200);
        plant.cluster.demand(&format!("POST /v1/flows/{name}/resume"), &serde_json::Value::Null).unwrap();
    }
    for name in FLOWS {
        let status = plant.wait_stopped(name, "adopt");
        assert!(status.history != old && status.ancestors[0].history == old, "{status:?}");
        plant.run(&format!("flow adopt {name}"), 2);
    }
    assert_eq!(plant.sql(&everything), before, "written without `adopt`");

    for name in FLOWS {
        assert_eq!(plant.json(&format!("flow adopt {name} --yes"), 0)["adopted"], true);
    }
    plant.expect("current", 0..200);
    plant.expect("caught_up", 0..200);
    // What came after the backup and was not written is lost with the old cluster.
    plant.expect("behind", (0..100).chain(150..200));
    assert!(plant.place("current", 150) < plant.place("current", 149), "no position was given again");

    plant.run("flow adopt current --yes", 0);
    plant.publish("current", 200..210);
    plant.expect("current", 0..210);
    for name in FLOWS {
        assert_eq!(plant.cluster.flow_status(name).unwrap().gap, None, "{name}");
    }
}
