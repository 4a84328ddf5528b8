//! Workers, nodes and databases fail while messages arrive, and each acknowledged message still becomes one row.

use quorate_api::flows::FlowState;
use quorate_tests::flows::{Database, process};
use quorate_tests::wait_for;

use crate::feed::Feed;
use crate::plant::Plant;

#[test]
fn killed_or_stopped_worker_and_killed_node_leave_each_row_once_in_postgres() {
    let Some(plant) = Plant::postgres("flow-kills", 3) else { return };
    lose_workers(plant);
}

#[test]
fn killed_or_stopped_worker_and_killed_node_leave_each_row_once_in_tdsim() {
    lose_workers(Plant::tdsim("flow-kills-tds", 3));
}

fn lose_workers(mut plant: Plant<impl Database>) {
    plant.add("readings", "");
    let feed = Feed::start("readings", plant.cluster.ports_from(0));
    feed.wait_written(&plant);

    let (place, killed) = plant.cluster.flow_worker("readings").unwrap();
    process::signal(killed, "KILL").unwrap();
    feed.wait_written(&plant);
    wait_for("a new child", || plant.cluster.flow_child(place, "readings").filter(|pid| *pid != killed))
        .unwrap();

    let (place, stopped) = plant.cluster.flow_worker("readings").unwrap();
    let node = &plant.cluster.node(place).name;
    process::signal(stopped, "STOP").unwrap();
    let taken = plant.cluster.wait_flow("readings", "to be taken over", |status| {
        status.node.as_ref().is_some_and(|working| working != node)
    });
    // Before anything may fail: a stopped child would not end with its node.
    process::signal(stopped, "CONT").unwrap();
    taken.unwrap();
    feed.wait_written(&plant);

    let (place, orphan) = plant.cluster.flow_worker("readings").unwrap();
    plant.cluster.kill(place).unwrap();
    process::wait_ended(orphan).unwrap();
    feed.wait_written(&plant);
    feed.judge(&plant);
    plant.cluster.check_log().unwrap();
}

#[test]
fn postgres_that_is_stopped_or_killed_goes_unnoticed_by_publishers() {
    let Some(mut plant) = Plant::postgres("flow-outage", 1) else { return };
    plant.add("readings", "");
    let feed = Feed::start("readings", vec![plant.port()]);
    feed.wait_written(&plant);
    plant.database.stop().unwrap();
    outlast_outage(&mut plant, &feed);
    plant.database.kill().unwrap();
    outlast_outage(&mut plant, &feed);
    assert_eq!(feed.judge(&plant), 0, "publishes failed");
    assert_eq!(plant.cluster.flow_status("readings").unwrap().gap, None);
}

#[test]
fn tdsim_that_fails_within_transactions_goes_unnoticed_by_publishers() {
    let mut plant = Plant::tdsim("flow-outage-tds", 1);
    plant.add("readings", "");
    let feed = Feed::start("readings", vec![plant.port()]);
    feed.wait_written(&plant);
    // A bare COMMIT would also match the READ COMMITTED that every connection begins with.
    for fault in ["drop-after COMMIT TRANSACTION", "drop-before COMMIT TRANSACTION", "error:1205 INSERT"] {
        plant.database.ask(&format!("fault {fault}")).unwrap();
        feed.wait_written(&plant);
    }
    // The commit without an answer had taken effect.
    plant.cluster.wait_flow("readings", "to skip repeats", |status| status.counts.repeated > 0).unwrap();
    plant.database.kill().unwrap();
    outlast_outage(&mut plant, &feed);
    assert_eq!(feed.judge(&plant), 0, "publishes failed");
}

fn outlast_outage(plant: &mut Plant<impl Database>, feed: &Feed) {
    assert!(plant.wait_state("readings", FlowState::Retrying).reason.is_some());
    plant.wait_metric("readings", "worker_state state=\"retrying\"", 1.0);
    feed.wait_acknowledged();
    assert_eq!(plant.cluster.get(0, "/readyz").unwrap().0, 200);
    plant.database.restart().unwrap();
    feed.wait_written(plant);
}

#[test]
fn postgres_that_comes_back_without_its_last_commits_is_reported_with_the_range() {
    let Some(mut plant) = Plant::postgres("flow-gap", 1) else { return };
    // The first worker remembers what it has committed. The second is replaced, and only its session knows.
    let names = ["remembering", "replaced"];
    for name in names {
        plant.add(name, "");
        plant.publish(name, 0..10);
    }
    names.iter().for_each(|name| plant.expect(name, 0..10));
    plant.database.stop().unwrap();
    plant.database.save_copy().unwrap();
    plant.database.restart().unwrap();
    names.iter().for_each(|name| plant.publish(name, 10..20));
    names.iter().for_each(|name| plant.expect(name, 0..20));
    let ranges = names.map(|name| (plant.place(name, 9), plant.place(name, 19)));

    plant.database.stop().unwrap();
    process::signal(plant.cluster.flow_worker("replaced").unwrap().1, "KILL").unwrap();
    plant.database.restore_copy().unwrap();
    plant.database.restart().unwrap();
    names.iter().for_each(|name| plant.publish(name, 20..30));
    for (name, (after, through)) in names.into_iter().zip(ranges) {
        plant.expect(name, (0..10).chain(20..30));
        let status = plant.cluster.wait_flow(name, "to report a gap", |status| status.gap.is_some()).unwrap();
        let gap = status.gap.unwrap();
        assert_eq!((&gap.after, &gap.through), (&after, &through), "{name}");
        plant.wait_logged(&[name, &after, &through]);
        plant.wait_metric(name, "gaps_total", 1.0);
        let shown = plant.run(&format!("flow status {name}"), 0).0;
        assert!(shown.contains(&after) && shown.contains(&through), "{shown}");
    }
}
