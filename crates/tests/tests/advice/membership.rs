//! Adding, replacing and removing nodes.

use quorate_api::membership::{Member, Membership};
use quorate_tests::{Cluster, wait_for};

use crate::Scenario;
use crate::operator::{Operator, assert_message_survived, store_message};

pub const MEMBERSHIP: Scenario = Scenario {
    test: "nodes_join_leave_and_are_replaced_without_losing_data",
    commands: &["cluster join", "cluster members", "cluster remove", "cluster replace"],
};

/// Exit code of a node that was removed.
const REMOVED: i32 = 67;

fn member(cluster: &Cluster, name: &str) -> Option<Member> {
    let (_, body) = cluster.get(0, "/v1/cluster/membership").unwrap();
    serde_json::from_str::<Membership>(&body).unwrap().members.into_iter().rfind(|member| member.name == name)
}

#[test]
fn nodes_join_leave_and_are_replaced_without_losing_data() {
    let mut cluster = Cluster::start("advice-membership", 3).unwrap();
    let mut operator = Operator::new(&MEMBERSHIP, &cluster);
    cluster.prepare(2).unwrap();
    store_message(&cluster);

    operator.expect("cluster join n4", "[cluster]");
    operator.run("cluster join n4 --config n4/quorate.toml");
    cluster.restart(3).unwrap();
    operator.run("cluster join n4 --wait");
    operator.expect("cluster members", "n4");
    assert!(member(&cluster, "n4").unwrap().placed > 0);

    // The removal waits for n5, which has not started, so there is time to cancel it.
    operator.run("cluster replace n2 n5");
    wait_for("the removal to be recorded", || member(&cluster, "n2")?.removal).unwrap();
    operator.run("cluster remove n2 --cancel");
    wait_for("the removal to be cancelled", || member(&cluster, "n2").filter(|n2| n2.removal.is_none()))
        .unwrap();

    operator.run("cluster remove n4 --dry-run");
    assert!(member(&cluster, "n4").unwrap().removal.is_none());
    operator.run("cluster remove n4 --wait");
    assert!(member(&cluster, "n4").is_none());
    assert_eq!(wait_for("n4 to exit", || cluster.exit_code(3).unwrap()).unwrap(), REMOVED);

    let mut replacing = operator.start("cluster replace n2 n5 --wait");
    replacing.until("the removal to be recorded", |_| member(&cluster, "n2").unwrap().removal.is_some());
    cluster.restart(4).unwrap();
    replacing.succeed();
    assert!(member(&cluster, "n2").is_none());
    cluster.wait_ended(1).unwrap();
    assert_message_survived(&cluster, 4);
}

#[test]
fn copied_configuration_replaces_a_member_only_on_command() {
    let mut cluster = Cluster::start("advice-copied", 3).unwrap();
    store_message(&cluster);
    let original = member(&cluster, "n2").unwrap().id;
    cluster.kill(1).unwrap();
    cluster.wipe(1).unwrap();
    let peer_port = cluster.node(1).mqtt_port + 10_000;
    cluster
        .configure(1, |text| text.replace(&format!(":{peer_port}\""), &format!(":{}\"", peer_port + 2)))
        .unwrap();
    cluster.restart(1).unwrap();
    wait_for("the refusal with its hint", || cluster.log().unwrap().find("cluster replace")).unwrap();
    assert_eq!(member(&cluster, "n2").unwrap().id, original);

    let replaced = cluster.operate(0, &["cluster", "replace", "n2", "n2", "--yes"]).unwrap();
    assert!(replaced.status.success(), "{replaced:?}");
    cluster.wait_ready(1).unwrap();
    assert_ne!(member(&cluster, "n2").unwrap().id, original);
    assert_message_survived(&cluster, 1);
}
