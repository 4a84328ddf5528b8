//! What happens to a running node when somebody removes its data folder.

use quorate_tests::{Cluster, wait_for};

/// Removes a folder of the second node, and checks that the node ends and says why.
fn remove_under_running_node(name: &str, folder: &str) -> Cluster {
    let mut cluster = Cluster::start(name, 3).unwrap();
    // Only a restarted node is a child of the test, with an exit code to read.
    cluster.kill(1).unwrap();
    cluster.restart(1).unwrap();
    cluster.wait_ready(1).unwrap();
    std::fs::remove_dir_all(cluster.dir().join(&cluster.node(1).name).join(folder)).unwrap();
    let code = wait_for("the node to end", || cluster.exit_code(1).unwrap()).unwrap();
    assert_eq!(code, 74);
    let log = cluster.log().unwrap();
    assert!(log.contains("was removed or moved while the node ran"), "{log}");
    cluster
}

#[test]
fn node_whose_data_folder_is_removed_ends_at_once_and_joins_anew() {
    let mut cluster = remove_under_running_node("folder-removed", "data");
    cluster.restart(1).unwrap();
    cluster.wait_ready(1).unwrap();
}

#[test]
fn node_that_loses_a_part_of_its_data_folder_ends_too() {
    remove_under_running_node("folder-half-removed", "data/bodies");
}
