//! The tour of the publisher.
//!
//! Invariants: the page's blocks run unchanged; only the cluster's ports are the test's own.

use std::path::Path;

use quorate_tests::Cluster;
use quorate_tests::fault::lacking;

use crate::foreign::Shell;
use crate::{Scenario, sources};

pub const TOUR: Scenario = Scenario { test: "manual_switches_a_machine_on_and_off", commands: &["curl -sS"] };

#[test]
fn manual_switches_a_machine_on_and_off() {
    if lacking("the tour of the publisher", &["curl", "jq"]) {
        return;
    }
    let cluster = Cluster::start("advice-publisher", 1).unwrap();
    let (port, admin) = (cluster.node(0).mqtt_port, &cluster.node(0).admin);
    let ports = format!(
        "quorate() {{ case $1 in\n\
         sub) command quorate \"$@\" -h 127.0.0.1 -p {port} ;;\n\
         *) command quorate \"$@\" --admin http://{admin} ;;\n\
         esac; }}\n"
    );
    let page = sources::read(Path::new("docs/operations/publisher.md"));
    let page = page.replace("127.0.0.1:9883", admin).replace("\"port\": 1883", &format!("\"port\": {port}"));
    let (mut shell, mut printed) = (Shell::new(&TOUR, cluster.dir()), String::new());
    for (language, block) in sources::blocks(&page) {
        if language == "sh" {
            printed = shell.run(&format!("{ports}{block}"));
            cluster.wait_flow_dry("server-1").unwrap();
        } else if language == "text" {
            assert!(block.lines().all(|line| printed.contains(line)), "{printed}");
        }
    }
    assert!(printed.contains("no problems found"), "{printed}");
}
