//! The tour of archives.
//!
//! Invariants: the page's blocks run unchanged; only the cluster's ports are the test's own.

use std::path::Path;

use quorate_tests::Cluster;
use quorate_tests::device::Device;
use quorate_tests::fault::lacking;

use crate::foreign::Shell;
use crate::{Scenario, sources};

pub const TOUR: Scenario = Scenario {
    test: "manual_archives_a_message_and_replays_it",
    commands: &["mkdir archive", "gzip -dc", "jq -c"],
};

#[test]
fn manual_archives_a_message_and_replays_it() {
    if lacking("the tour of archives", &["gzip", "jq"]) {
        return;
    }
    let cluster = Cluster::start("advice-archive", 1).unwrap();
    let (port, admin) = (cluster.node(0).mqtt_port, &cluster.node(0).admin);
    let device = Device::start("device", &[port], &["again/#"]).unwrap();
    let ports = format!(
        "quorate() {{ case \"$1 $2\" in\n\
         pub*) command quorate \"$@\" -h 127.0.0.1 -p {port} ;;\n\
         'flow replay') command quorate \"$@\" --admin http://{admin} --broker 127.0.0.1:{port} ;;\n\
         *) command quorate \"$@\" --admin http://{admin} ;;\n\
         esac; }}\n"
    );
    let page = sources::read(Path::new("docs/operations/archive.md"));
    let (mut shell, mut printed) = (Shell::new(&TOUR, cluster.dir()), String::new());
    for (_, block) in sources::blocks(&page).filter(|(language, _)| *language == "sh") {
        printed = shell.run(&format!("{ports}{block}"));
        cluster.wait_flow_dry("raw").unwrap();
    }
    assert!(printed.contains(r#""payload":"231""#) && printed.contains("0 faults"), "{printed}");
    device.wait_received(1).unwrap();
    assert_eq!(device.lines(), ["again/plant/oven 231"]);
}
