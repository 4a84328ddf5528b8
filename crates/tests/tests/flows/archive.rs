//! Archives: each message is stored once, and a table that is behind gets what it lacks from there.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use quorate_api::flows::FlowState;
use quorate_tests::access::Administer;
use quorate_tests::flows::{Database, ObjectStore, PASSWORD, StoreKind, process};
use quorate_tests::wait_for;
use serde_json::Value;

use crate::plant::Plant;

impl<D: Database> Plant<D> {
    /// The line `archive = …` for a folder beside the cluster's data, which this creates.
    pub fn archive(&self, more: &str) -> String {
        let folder = self.cluster.dir().join("archive");
        fs::create_dir_all(&folder).unwrap();
        format!("archive = {{ url = \"{}\"{more} }}", folder.display())
    }

    /// The objects of a flow in that folder, oldest first.
    pub fn objects(&self, name: &str) -> Vec<PathBuf> {
        fn below(path: &Path) -> Vec<PathBuf> {
            let Ok(entries) = fs::read_dir(path) else { return vec![path.to_owned()] };
            entries.flat_map(|entry| below(&entry.unwrap().path())).collect()
        }
        let mut objects = below(&self.cluster.dir().join("archive").join(name));
        objects.retain(|path| path.extension().is_some_and(|ending| ending == "gz"));
        objects.sort();
        objects
    }

    /// Their payloads, as `gzip` unpacks them.
    fn archived(&self, name: &str) -> Vec<u64> {
        let unpacked = Command::new("gzip").arg("-dc").args(self.objects(name)).output().unwrap();
        assert!(unpacked.status.success());
        let lines = serde_json::Deserializer::from_slice(&unpacked.stdout).into_iter::<Value>();
        lines.filter_map(|line| line.unwrap()["payload"].as_str()?.parse().ok()).collect()
    }

    /// Adds a flow that only archives `NAME/+`.
    pub fn add_archive(&self, name: &str, archive: &str) {
        self.cluster.apply_flow(name, &format!("from = {{ topics = [\"{name}/+\"] }}\n{archive}")).unwrap();
    }
}

#[test]
fn objects_hold_each_message_once_in_order_while_the_worker_is_killed() {
    let plant = Plant::tdsim("archive-kills", 1);
    plant.add_archive("raw", &plant.archive(""));
    for round in 0..6 {
        plant.cluster.wait_flow_dry("raw").unwrap();
        let (worker, objects) = (plant.cluster.flow_worker("raw").unwrap().1, plant.objects("raw").len());
        // In turn it dies before and just after it stores an object.
        plant.publish("raw", round * 300..(round + 1) * 300);
        if round % 2 == 1 {
            wait_for("an object", || (plant.objects("raw").len() > objects).then_some(())).unwrap();
        }
        process::signal(worker, "KILL").unwrap();
        process::wait_ended(worker).unwrap();
    }
    plant.cluster.wait_flow_dry("raw").unwrap();
    assert_eq!(plant.archived("raw"), Vec::from_iter(0..1800));
    assert_eq!(plant.json("flow verify raw", 0)["histories"][0]["messages"], 1800);
    assert!(plant.run("flow status raw", 0).0.contains("archive       /"));
}

#[test]
fn stores_of_both_clouds_take_the_objects_and_the_queue_holds_while_they_stand_still() {
    for kind in [StoreKind::S3, StoreKind::Azure] {
        let Some(store) = ObjectStore::start("archive-cloud", kind).unwrap() else { return };
        let plant = Plant::tdsim("archive-cloud", 1);
        plant.add("n", &store.archive());
        plant.publish("n", 0..100);
        plant.expect("n", 0..100);
        store.signal("STOP").unwrap();
        plant.publish("n", 100..200);
        plant.wait_backlog("n", 100);
        process::signal(plant.cluster.flow_worker("n").unwrap().1, "KILL").unwrap();
        assert_eq!(plant.count("n"), 100, "the table gets nothing that the archive lacks");
        store.signal("CONT").unwrap();
        plant.expect("n", 0..200);
        assert_eq!(plant.json("flow verify n", 0)["histories"][0]["messages"], 200, "{kind:?}");
        plant.run("flow check n", 0);

        plant.add_archive("lost", &store.archive().replace("://plant", "://absent"));
        let status = plant.wait_stopped("lost", "://absent");
        assert!(!format!("{status:?}{}", plant.cluster.log().unwrap()).contains(PASSWORD));
    }
}

#[test]
fn restored_database_becomes_complete_without_a_command() {
    let Some(mut plant) = Plant::postgres("archive-refill", 1) else { return };
    plant.add("n", &plant.archive(""));
    plant.publish("n", 0..100);
    plant.expect("n", 0..100);
    plant.database.stop().unwrap();
    plant.database.save_copy().unwrap();
    plant.database.restart().unwrap();
    for hundred in [100, 200] {
        plant.publish("n", hundred..hundred + 100);
        plant.expect("n", 0..hundred + 100);
    }
    plant.database.stop().unwrap();
    plant.database.restore_copy().unwrap();
    plant.database.restart().unwrap();
    plant.publish("n", 300..400);
    plant.expect("n", 0..400);
    assert_eq!(plant.cluster.flow_status("n").unwrap().gap, None);
}

#[test]
fn gap_from_before_the_archive_is_still_reported() {
    let Some(mut plant) = Plant::postgres("archive-gap", 1) else { return };
    plant.add("n", "");
    plant.publish("n", 0..10);
    plant.expect("n", 0..10);
    plant.database.stop().unwrap();
    plant.database.save_copy().unwrap();
    plant.database.restart().unwrap();
    plant.publish("n", 10..20);
    plant.expect("n", 0..20);
    let lost = (plant.place("n", 9), plant.place("n", 19));
    plant.cluster.apply_flow("n", &plant.keys("n", &plant.archive(""))).unwrap();
    plant.publish("n", 20..30);
    plant.expect("n", 0..30);
    plant.database.stop().unwrap();
    plant.database.restore_copy().unwrap();
    plant.database.restart().unwrap();
    plant.publish("n", 30..40);
    plant.expect("n", (0..10).chain(20..40));
    let gap = plant.cluster.wait_flow("n", "to report a gap", |it| it.gap.is_some()).unwrap().gap.unwrap();
    assert_eq!((gap.after, gap.through), lost);
}

#[test]
fn messages_wait_in_the_archive_while_the_database_is_away() {
    let Some(mut plant) = Plant::postgres("archive-away", 1) else { return };
    plant.add("n", &format!("{}\nbacklog = {{ messages = 400, full = \"archive\" }}", plant.archive("")));
    plant.wait_state("n", FlowState::Running);
    plant.database.kill().unwrap();
    for hundred in 0..12 {
        plant.publish("n", hundred * 100..(hundred + 1) * 100);
        plant.wait_backlog("n", 1);
    }
    process::signal(plant.cluster.flow_worker("n").unwrap().1, "KILL").unwrap();
    let removal = plant.cluster.demand("DELETE /v1/flows/n", &Value::Null).unwrap();
    assert_eq!(removal["removed"], false, "the table is behind");
    plant.database.restart().unwrap();
    plant.database.wait_count("n", 1200).unwrap();
    plant.wait_backlog("n", 0);
    assert_eq!((plant.numbers("n"), plant.archived("n")), (Vec::from_iter(0..1200), Vec::from_iter(0..1200)));
}

#[test]
fn prune_removes_what_is_older_than_keep_and_leaves_an_archive_that_continues() {
    let plant = Plant::tdsim("archive-prune", 1);
    plant.add("n", &plant.archive(", keep = \"1s\""));
    for ten in [0, 10, 20] {
        plant.publish("n", ten..ten + 10);
        plant.expect("n", 0..ten + 10);
    }
    let old = plant.objects("n").len() - 1;
    wait_for("objects to age", || (plant.json("flow prune n --dry-run", 0)["objects"] == old).then_some(()))
        .unwrap();
    plant.run("flow prune n", 2);
    assert_eq!(
        (plant.json("flow prune n --yes", 0)["objects"].as_u64(), plant.objects("n").len()),
        (Some(old as u64), 1)
    );
    plant.publish("n", 30..40);
    plant.expect("n", 0..40);
    plant.run("flow verify n", 0);
    assert!(plant.archived("n").ends_with(&Vec::from_iter(29..40)));
}

#[test]
fn folder_that_is_not_there_stops_the_flow_and_is_not_created() {
    let plant = Plant::tdsim("archive-absent", 1);
    let folder = plant.cluster.dir().join("unmounted");
    plant.add_archive("raw", &format!("archive = \"{}\"", folder.display()));
    plant.publish("raw", 0..10);
    plant.wait_stopped("raw", "does not exist");
    plant.run("flow check raw", 1);
    fs::create_dir(folder).unwrap();
    plant.cluster.wait_flow_dry("raw").unwrap();
    assert_eq!(plant.json("flow verify raw", 0)["histories"][0]["messages"], 10);
}

fn old_rows_go_only_if_they_are_archived<D: Database>(plant: &Plant<D>) {
    plant.sql(&format!("CREATE TABLE n (n bigint, at {})", plant.dialect("timestamptz", "datetime2")));
    let to = plant.database.to("n").replace(" }", ", keep = \"1s\" }");
    let columns = r#"columns = { n = { from = "payload", type = "integer" }, at = "received" }"#;
    let keys = format!("from = {{ topics = [\"n/+\"] }}\n{to}\n{columns}\n{}", plant.archive(""));
    plant.cluster.add_flow("n", &keys, &plant.database).unwrap();
    plant.sql("INSERT INTO n (n, at) VALUES (-1, '2001-01-01T00:00:00')");
    plant.publish("n", 0..20);
    plant.wait_written("n", 21);
    wait_for("rows to age", || (plant.json("flow prune n --dry-run", 0)["rows"] == 20).then_some(()))
        .unwrap();

    let object = plant.objects("n").remove(0);
    let whole = fs::read(&object).unwrap();
    fs::write(&object, &whole[..whole.len() - 1]).unwrap();
    assert!(plant.run("flow prune n --yes", 1).1.contains("is damaged"));
    fs::write(&object, whole).unwrap();
    plant.sql("INSERT INTO n (n, at) SELECT -2, at FROM n WHERE n = 5");
    assert!(plant.run("flow prune n --yes", 1).1.contains("21 rows"));
    assert_eq!(plant.count("n"), 22);

    plant.sql("DELETE FROM n WHERE n = -2");
    assert_eq!(plant.json("flow prune n --yes", 0)["rows"], 20);
    plant.publish("n", 20..30);
    plant.wait_written("n", 11);
    wait_for("the next rows to go", || {
        plant.run("flow prune n --yes", 0);
        (plant.sql("SELECT n FROM n") == ["-1"]).then_some(())
    })
    .unwrap();
}

#[test]
fn old_rows_of_postgres_go_only_if_they_are_archived() {
    Plant::postgres("archive-rows", 1).inspect(old_rows_go_only_if_they_are_archived);
}

#[test]
fn old_rows_of_sql_server_go_only_if_they_are_archived() {
    old_rows_go_only_if_they_are_archived(&Plant::tdsim("archive-rows-mssql", 1));
}
