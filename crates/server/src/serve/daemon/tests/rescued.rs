//! Clusters that have lost their majority, and go on from what is left, with real sockets and disks.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::*;
use crate::disk::backup::restore::restore;
use crate::disk::rescue::{RescueError, Rescued, rescue};

/// Stops the nodes. The others' folders are gone; gives that of the first one.
fn lose_two(nodes: Vec<Running>, configs: &[Config]) -> PathBuf {
    nodes.into_iter().for_each(Running::stop);
    for config in configs.get(1..).unwrap() {
        std::fs::remove_dir_all(&config.node.data_dir).unwrap();
    }
    configs[0].node.data_dir.clone()
}

/// All files of a folder with what they hold.
fn content(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files.extend(content(&path));
        } else {
            files.insert(path.clone(), std::fs::read(&path).unwrap());
        }
    }
    files
}

/// Three nodes with a session that waits for messages, another one in a share group, and a retained message.
fn run(configs: &[Config]) -> Vec<Running> {
    let nodes = start_all(configs);
    let mut away = TestClient::connect(nodes[1].mqtt(), "away", Some(3600));
    away.subscribe("a/#");
    let mut member = TestClient::connect(nodes[2].mqtt(), "member", Some(3600));
    member.subscribe("$share/g/a/#");
    drop((away, member));
    let mut publisher = TestClient::connect(nodes[0].mqtt(), "pub", None);
    for payload in ["one", "two", "three"] {
        publisher.publish("a/1", payload, false);
    }
    publisher.publish("r", "kept", true);
    nodes
}

#[test]
fn third_of_a_cluster_has_everything_for_a_new_one() {
    let folder = TestFolder::new();
    let configs = three(&folder);
    let nodes = run(&configs);
    let file = folder.path().join("rescued");
    let running = rescue(std::slice::from_ref(&configs[0].node.data_dir), &file);
    assert!(running.is_err_and(|error| error.to_string().contains("stop it first")));
    let left = lose_two(nodes, &configs);
    let before = content(&left);
    let rescued = rescue(std::slice::from_ref(&left), &file).unwrap();
    assert!(content(&left) == before, "the folder is only read");
    assert!(rescued.groups.iter().all(|group| group.is_whole()), "{rescued:?}");
    assert_eq!((rescued.summary.subscriptions, rescued.summary.retained), (2, 1));
    assert!(!folder.path().join("rescued.partial").exists());

    let config = config(&folder, "new1");
    restore(&file, &config).unwrap();
    let node = Running::start(&config);
    node.wait_until_ready();
    let mut away = TestClient::connect(node.mqtt(), "away", Some(3600));
    assert!(away.session_present);
    assert_eq!([away.message(), away.message(), away.message()], ["one", "two", "three"]);
    let mut member = TestClient::connect(node.mqtt(), "member", Some(3600));
    assert_eq!([member.message(), member.message(), member.message()], ["one", "two", "three"]);
    let mut publisher = TestClient::connect(node.mqtt(), "pub", None);
    publisher.publish("a/1", "four", false);
    assert_eq!(away.message(), "four", "control has its route");
    away.subscribe("r");
    assert_eq!(away.message(), "kept");
    node.stop();
}

/// Tries a rescue of a damaged copy of a folder. What is missing is in the report.
fn try_damaged(left: &Path, copy: &Path, file: &Path) -> Result<Rescued, RescueError> {
    let rescued = rescue(&[copy.to_owned()], file);
    if let Ok(rescued) = &rescued {
        let says_so = rescued.groups.iter().any(|group| !group.is_whole())
            || rescued.folders.iter().any(|folder| !folder.damage.is_empty());
        let (summary, wanted) = (&rescued.summary, (2, 1));
        let found = (summary.subscriptions, summary.retained);
        let queued = summary.queued_messages + summary.inflight;
        assert!(says_so || (found == wanted && queued >= 3), "{}: {rescued:?}", left.display());
    }
    rescued
}

#[test]
fn damaged_folder_gives_what_is_whole_and_says_what_is_not() {
    let folder = TestFolder::new();
    let configs = three(&folder);
    let left = lose_two(run(&configs), &configs);
    let (copy, file) = (folder.path().join("copy"), folder.path().join("rescued"));
    let (mut given, mut refused) = (0, Vec::new());
    for (path, bytes) in content(&left) {
        let name = path.strip_prefix(&left).unwrap().to_owned();
        if bytes.is_empty() || name.to_string_lossy().contains("spare") {
            continue;
        }
        let used = bytes.iter().rposition(|byte| *byte != 0).unwrap_or(0) + 1;
        let mut flipped = bytes.clone();
        flipped[used / 2] ^= 0x10;
        for damaged in [Some(flipped), None] {
            let _absent = std::fs::remove_dir_all(&copy);
            for (from, content) in content(&left) {
                let to = copy.join(from.strip_prefix(&left).unwrap());
                std::fs::create_dir_all(to.parent().unwrap()).unwrap();
                std::fs::write(to, content).unwrap();
            }
            match &damaged {
                Some(damaged) => std::fs::write(copy.join(&name), damaged).unwrap(),
                None => std::fs::remove_file(copy.join(&name)).unwrap(),
            }
            match try_damaged(&name, &copy, &file) {
                Ok(_) => given += 1,
                Err(error) => refused.push(format!("{}: {error}", name.display())),
            }
        }
    }
    // The log of a young cluster has all that is in the checkpoints, and of everything else there are two copies.
    assert!(refused.is_empty(), "{given} {refused:#?}");
}
