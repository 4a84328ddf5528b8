//! What happens to a running node when somebody removes its data folder.
#![allow(clippy::unwrap_used)]

use quorate_tests::{Cluster, wait_for};

#[test]
fn node_whose_data_folder_is_removed_ends_at_once_and_joins_anew() {
    let mut cluster = Cluster::start("folder-removed", 3).unwrap();
    cluster.kill(1).unwrap();
    cluster.restart(1).unwrap();
    cluster.wait_ready(1).unwrap();
    cluster.wipe(1).unwrap();
    let code = wait_for("the node to end", || cluster.exit_code(1).unwrap()).unwrap();
    assert_eq!(code, 74);
    let log = cluster.log().unwrap();
    assert!(log.contains("was removed or moved while the node ran"), "{log}");
    cluster.restart(1).unwrap();
    cluster.wait_ready(1).unwrap();
}

#[test]
fn node_that_looks_in_the_middle_of_the_removal_says_the_same() {
    let mut cluster = Cluster::start("folder-half-removed", 3).unwrap();
    cluster.kill(1).unwrap();
    cluster.restart(1).unwrap();
    cluster.wait_ready(1).unwrap();
    std::fs::remove_dir_all(cluster.dir().join(&cluster.node(1).name).join("data/bodies")).unwrap();
    assert_eq!(wait_for("the node to end", || cluster.exit_code(1).unwrap()).unwrap(), 74);
    let log = cluster.log().unwrap();
    assert!(log.contains("was removed or moved while the node ran"), "{log}");
}
