//! A backup holds servers, resources, waiting events and their order, and no password that can be read without the key.

use std::process::Command;

use quorate_api::flows::Cause;
use quorate_tests::access::Administer;
use quorate_tests::fault::lacking;
use quorate_tests::flows::PASSWORD;
use quorate_tests::publisher::{FLOW, Makerspace, event, payload, post};
use serde_json::{Value, json};

#[test]
fn wiped_cluster_publishes_again_from_its_backup_and_its_key() {
    if lacking("a broker with passwords", &["mosquitto_passwd"]) {
        return;
    }
    let Some(mut space) = Makerspace::start("publisher-restore", 3, "").unwrap() else { return };
    space.define(1, &Value::Null).unwrap();
    post(&space.cluster, 0, 1, &event(0)).unwrap();
    space.wait_heard(1, 0).unwrap();
    space.cluster.wait_flow_dry(FLOW).unwrap();
    space.broker.stop().unwrap();
    let passwords = space.broker.folder().join("passwords");
    std::fs::write(&passwords, format!("door:{PASSWORD}\n")).unwrap();
    assert!(Command::new("mosquitto_passwd").arg("-U").arg(&passwords).status().unwrap().success());
    space.broker.configure("password_file passwords").unwrap();

    let cluster = &mut space.cluster;
    cluster.demand("PUT /mqtt/servers/1", &json!({ "username": "door", "password": PASSWORD })).unwrap();
    (1..4).for_each(|number| drop(post(cluster, number, 1, &event(number)).unwrap()));
    let shown = cluster.demand("GET /v1/definitions?kind=flow", &Value::Null).unwrap();
    assert_eq!(shown["definitions"][0]["document"]["remote"]["password"], "sealed");
    let (backup, key_file) = (cluster.dir().join("backup"), cluster.dir().join("secrets.key"));
    assert!(cluster.operate(0, &["backup", backup.to_str().unwrap()]).unwrap().status.success());
    let (stored, key) = (std::fs::read(&backup).unwrap(), std::fs::read_to_string(&key_file).unwrap());
    let stored = String::from_utf8_lossy(&stored);
    assert!(stored.contains("\"sealed:") && !stored.contains(PASSWORD) && !stored.contains(key.trim()));

    cluster.kill_all().unwrap();
    for place in 0..3 {
        cluster.wipe(place).unwrap();
        cluster.run(&format!("restore backup --config {}", cluster.config_file(place).display())).unwrap();
    }
    (0..3).for_each(|place| cluster.restart(place).unwrap());
    space.broker.restart().unwrap();
    assert_eq!(space.wait_heard(1, 3).unwrap(), [0, 1, 2, 3].map(payload));
    let cluster = &space.cluster;
    let outcomes = [2, 3, 4].map(|number| post(cluster, number, 1, &event(number)).unwrap());
    assert_eq!(outcomes, ["outdated", "repeated", "queued"]);
    assert_eq!(space.wait_heard(1, 4).unwrap().len(), 5);

    // Another key opens nothing, and beside the old one it seals.
    let new = "n".repeat(40);
    std::fs::write(&key_file, &new).unwrap();
    let test = || cluster.demand("POST /mqtt/servers/1/test", &Value::Null).unwrap();
    assert_eq!(test()["cause"], json!(Cause::Credentials));
    std::fs::write(&key_file, format!("{new}\n{key}")).unwrap();
    assert_eq!(test()["success"], true);
    cluster.demand("PUT /mqtt/servers/1", &json!({ "password": PASSWORD })).unwrap();
    std::fs::write(&key_file, &new).unwrap();
    assert_eq!(test()["success"], true);
    std::fs::remove_file(&key_file).unwrap();
    assert_eq!(
        cluster.call("PUT /mqtt/servers/1", &json!({ "password": "a" })).unwrap().code(),
        "secrets_key_missing"
    );
}
